//! Overflow-checked `+`, `-`, `*` and unary minus for integers and decimals, and `/` and `%` for decimals. An overflow is an
//! error that names the operation and its values, whereas DataFusion's operators wrap around. Quotients are rounded.
//!
//! This module defines the result types. For integers it is the next wider type, up to BIGINT, and it is signed if an operand
//! is signed or the operation subtracts. For decimals it is DataFusion's. DataFusion still handles all other types (dates,
//! intervals, floating point). The planner's typing pass replaces the operators with these functions.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, ArrowPrimitiveType, AsArray, PrimitiveArray};
use arrow::compute::cast;
use arrow::compute::kernels::numeric::{
    add, add_wrapping, div, mul, mul_wrapping, neg, rem, sub, sub_wrapping,
};
use arrow::datatypes::{
    DataType, Decimal128Type, Decimal256Type, DecimalType, FieldRef, Float64Type, Int64Type, UInt64Type,
};
use arrow::error::ArrowError;
use datafusion::common::{internal_err, plan_err};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::type_coercion::binary::BinaryTypeCoercer;
use datafusion::logical_expr::{
    ColumnarValue, Expr, Operator, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};
use strum::VariantArray;

use super::kernel::scalar_of;
use super::numbers::decimals::{Decimals, Digits, MAX_DIGITS, Rounding};
use super::operands::{Operand, compute_reporting};
use crate::error::{division_by_zero, to_datafusion};
use crate::execution::control::check_planning;

/// The scale beyond which arithmetic with literals may round, which leaves 20 whole digits.
pub const ROUNDED_SCALE: u32 = 18;
/// The significant digits that [`Arithmetic::LongQuotient`] adds to those of the dividend.
const QUOTIENT_DIGITS: u32 = 11;

/// An overflow-checked operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, VariantArray)]
pub enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    /// For decimals only.
    Divide,
    /// For decimals only.
    Remainder,
    /// A product of decimals that involves a literal. Fractional digits beyond [`ROUNDED_SCALE`] give way to whole digits.
    RoundedProduct,
    /// A quotient of a decimal and a literal, with about as many digits as a DOUBLE would have.
    LongQuotient,
    /// Treated as subtraction from zero.
    Negate,
}

impl Arithmetic {
    pub const ALL: [Self; 8] = *Self::VARIANTS.as_array().unwrap();

    /// The operation for a binary operator.
    pub fn of(op: Operator) -> Option<Self> {
        Some(match op {
            Operator::Plus => Self::Add,
            Operator::Minus => Self::Subtract,
            Operator::Multiply => Self::Multiply,
            Operator::Divide => Self::Divide,
            Operator::Modulo => Self::Remainder,
            _ => return None,
        })
    }

    /// The name of the function that implements it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Add => "__add",
            Self::Subtract => "__subtract",
            Self::Multiply => "__multiply",
            Self::Divide => "__divide_decimals",
            Self::Remainder => "__remainder",
            Self::RoundedProduct => "__rounded_product",
            Self::LongQuotient => "__long_quotient",
            Self::Negate => "__negate",
        }
    }

    pub(super) fn symbol(self) -> &'static str {
        match self {
            Self::Add => "+",
            Self::Subtract | Self::Negate => "-",
            Self::Multiply | Self::RoundedProduct => "*",
            Self::Divide | Self::LongQuotient => "/",
            Self::Remainder => "%",
        }
    }

    fn operator(self) -> Operator {
        match self {
            Self::Add => Operator::Plus,
            Self::Subtract | Self::Negate => Operator::Minus,
            Self::Multiply | Self::RoundedProduct => Operator::Multiply,
            Self::Divide | Self::LongQuotient => Operator::Divide,
            Self::Remainder => Operator::Modulo,
        }
    }

    /// The result type, or `None` if this module does not handle the operation on these types.
    pub fn result(self, operands: &[DataType]) -> Option<DataType> {
        match operands {
            [operand] if self == Self::Negate => negated(operand),
            // An operand was taken for exact before its parameter had a value.
            [left, right] if left.is_floating() || right.is_floating() => Some(DataType::Float64),
            [left, right] if matches!(self, Self::RoundedProduct | Self::LongQuotient) => {
                Some(self.rounded(Digits::of(left)?, Digits::of(right)?).to_type().to_arrow())
            }
            [left, right] if left.is_integer() && right.is_integer() => {
                (!matches!(self, Self::Divide | Self::Remainder)).then(|| self.of_integers(left, right))
            }
            [left, right] if (is_decimal(left) || is_decimal(right)) => {
                let known = |ty: &DataType| is_decimal(ty) || ty.is_integer();
                if !known(left) || !known(right) {
                    return None;
                }
                BinaryTypeCoercer::new(left, &self.operator(), right).get_result_type().ok()
            }
            _ => None,
        }
    }

    fn rounded(self, left: Digits, right: Digits) -> Digits {
        let (whole, scale) = match self {
            Self::LongQuotient => (left.whole + right.scale + 1, left.scale + right.whole + QUOTIENT_DIGITS),
            _ => (left.whole + right.whole + 1, left.scale + right.scale),
        };
        let max_scale = MAX_DIGITS.saturating_sub(whole).max(left.union(right).scale).max(ROUNDED_SCALE);
        Digits { whole, scale: scale.min(max_scale) }
    }

    fn of_integers(self, left: &DataType, right: &DataType) -> DataType {
        let signed = self == Self::Subtract || left.is_signed_integer() || right.is_signed_integer();
        let wider = width(left).max(width(right)) * 2;
        match (wider, signed) {
            (2, true) => DataType::Int16,
            (2, false) => DataType::UInt16,
            (4, true) => DataType::Int32,
            (4, false) => DataType::UInt32,
            (_, true) => DataType::Int64,
            (_, false) => DataType::UInt64,
        }
    }
}

pub(super) fn functions() -> Vec<ScalarUDF> {
    Arithmetic::ALL.map(|operation| ScalarUDF::new_from_impl(Checked::new(operation))).into()
}

fn is_decimal(ty: &DataType) -> bool {
    matches!(ty, DataType::Decimal128(..) | DataType::Decimal256(..))
}

fn negated(ty: &DataType) -> Option<DataType> {
    match ty {
        DataType::UInt8 => Some(DataType::Int16),
        DataType::UInt16 => Some(DataType::Int32),
        DataType::UInt32 | DataType::UInt64 => Some(DataType::Int64),
        _ if ty.is_signed_integer() || is_decimal(ty) => Some(ty.clone()),
        _ => None,
    }
}

/// The width of an integer type in bytes.
fn width(ty: &DataType) -> usize {
    ty.primitive_width().unwrap_or(8)
}

/// DataFusion's `%` for integers of one type, except that it reports its bad rows.
pub(crate) fn integer_remainder(operands: &[ColumnarValue; 2]) -> DfResult<ColumnarValue> {
    Checked::new(Arithmetic::Remainder).invoke(operands, &operands[0].data_type())
}

#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct Checked {
    operation: Arithmetic,
    signature: Signature,
}

impl Checked {
    pub(super) fn new(operation: Arithmetic) -> Self {
        Self { operation, signature: Signature::user_defined(Volatility::Immutable) }
    }

    /// Computes the result, which has type `ty`.
    pub(super) fn invoke(&self, args: &[ColumnarValue], ty: &DataType) -> DfResult<ColumnarValue> {
        let constant = args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_)));
        let operands = args
            .iter()
            .map(|arg| {
                Ok(match arg {
                    ColumnarValue::Array(array) => Operand { array: Arc::clone(array), constant: false },
                    ColumnarValue::Scalar(value) => Operand { array: value.to_array()?, constant: !constant },
                })
            })
            .collect::<DfResult<Vec<_>>>()?;
        let values = self.evaluate(&operands, ty).map_err(to_datafusion)?;
        if values.data_type() != ty {
            return internal_err!("{} returned {}, expected {ty}", self.name(), values.data_type());
        }
        if constant && values.len() == 1 {
            return Ok(ColumnarValue::Scalar(scalar_of(&values)?));
        }
        Ok(ColumnarValue::Array(values))
    }

    fn evaluate(&self, operands: &[Operand], ty: &DataType) -> Result<ArrayRef> {
        let describe = |sides: &[Operand], error| match error {
            ArrowError::DivideByZero => division_by_zero(),
            ArrowError::ArithmeticOverflow(_) => self.out_of_range(sides, ty),
            error => Error::invalid(error.to_string()),
        };
        compute_reporting(operands, self.operation.operator(), ty, |sides| self.compute(sides, ty), describe)
    }

    fn out_of_range(&self, sides: &[Operand], ty: &DataType) -> Error {
        let symbol = self.operation.symbol();
        let operation = match sides {
            [left, right] => format!("{} {symbol} {}", left.text(), right.text()),
            sides => format!("{symbol}({})", sides.first().map(Operand::text).unwrap_or_default()),
        };
        let name = SqlType::from_arrow(ty).map_or_else(|_| ty.to_string(), |ty| ty.to_string());
        let wider = if is_decimal(ty) { "DOUBLE" } else { "DECIMAL(38, 0)" };
        Error::invalid(format!("{operation} is out of range for {name}"))
            .hint(format!("cast an operand to {wider}"))
    }

    /// Computes the values. Returns an arithmetic overflow error if one does not fit.
    fn compute(&self, operands: &[Operand], ty: &DataType) -> std::result::Result<ArrayRef, ArrowError> {
        match operands {
            [operand] => self.negate(operand, ty),
            [left, right] if ty.is_integer() => self.integers(left, right, ty),
            [left, right] if ty.is_floating() => self.doubles(&left.cast(ty)?, &right.cast(ty)?),
            [left, right] => self.decimals(left, right, ty),
            _ => {
                Err(ArrowError::InvalidArgumentError("an operation must have one or two operands".to_owned()))
            }
        }
    }

    fn negate(&self, operand: &Operand, ty: &DataType) -> std::result::Result<ArrayRef, ArrowError> {
        match operand.array.data_type() {
            // The minimum BIGINT is the negation of a value that does not fit in BIGINT.
            DataType::UInt64 => {
                let zero =
                    Operand { array: Arc::new(PrimitiveArray::<Int64Type>::from(vec![0])), constant: true };
                exact(Arithmetic::Subtract, &zero, operand)
            }
            from if from == ty => within_precision(neg(operand.array.as_ref())?),
            _ => neg(operand.cast(ty)?.array.as_ref()),
        }
    }

    fn integers(
        &self,
        left: &Operand,
        right: &Operand,
        ty: &DataType,
    ) -> std::result::Result<ArrayRef, ArrowError> {
        let lossy = |side: &Operand| *side.array.data_type() == DataType::UInt64 && *ty == DataType::Int64;
        if lossy(left) || lossy(right) {
            return exact(self.operation, left, right);
        }
        // The result always fits if the operands are half as wide.
        let fits = width(ty) >= 2 * width(left.array.data_type()).max(width(right.array.data_type()));
        let (left, right) = (left.cast(ty)?, right.cast(ty)?);
        match (self.operation, fits) {
            (Arithmetic::Add, true) => add_wrapping(&left, &right),
            (Arithmetic::Add, false) => add(&left, &right),
            (Arithmetic::Subtract, true) => sub_wrapping(&left, &right),
            (Arithmetic::Subtract, false) => sub(&left, &right),
            (Arithmetic::Multiply, true) => mul_wrapping(&left, &right),
            (Arithmetic::Multiply, false) => mul(&left, &right),
            (Arithmetic::Remainder, _) => rem(&left, &right),
            _ => div(&left, &right),
        }
    }

    fn doubles(&self, left: &Operand, right: &Operand) -> std::result::Result<ArrayRef, ArrowError> {
        let mut divisors = right.array.as_primitive::<Float64Type>().iter();
        match self.operation.operator() {
            Operator::Plus => add(left, right),
            Operator::Minus => sub(left, right),
            Operator::Multiply => mul(left, right),
            Operator::Modulo => rem(left, right),
            _ if divisors.any(|divisor| divisor == Some(0.0)) => Err(ArrowError::DivideByZero),
            _ => div(left, right),
        }
    }

    fn decimals(
        &self,
        left: &Operand,
        right: &Operand,
        ty: &DataType,
    ) -> std::result::Result<ArrayRef, ArrowError> {
        let (l, r) = (left.array.data_type(), right.array.data_type());
        let (l, r) = BinaryTypeCoercer::new(l, &Operator::Plus, r)
            .get_input_types()
            .map_err(|error| ArrowError::ExternalError(Box::new(error)))?;
        let (left, right) = (left.cast(&l)?, right.cast(&r)?);
        let values = match self.operation {
            Arithmetic::Add => add(&left, &right),
            Arithmetic::Subtract => sub(&left, &right),
            Arithmetic::Multiply => mul(&left, &right),
            Arithmetic::Remainder => rem(&left, &right),
            Arithmetic::RoundedProduct => Decimals::of(&left)?.product(&Decimals::of(&right)?, ty),
            _ if matches!(ty, DataType::Decimal256(..)) => div(&left, &right),
            _ => Decimals::of(&left)?.quotient(&Decimals::of(&right)?, ty, Rounding::HalfAwayFromZero),
        }?;
        let values = if values.data_type() == ty { values } else { cast(&values, ty)? };
        within_precision(values)
    }
}

/// Computes a BIGINT result where one operand may be outside the BIGINT range.
fn exact(
    operation: Arithmetic,
    left: &Operand,
    right: &Operand,
) -> std::result::Result<ArrayRef, ArrowError> {
    let rows = if left.constant { right.array.len() } else { left.array.len() };
    let (l, r) = (whole_numbers(&left.array)?, whole_numbers(&right.array)?);
    let at =
        |side: &Operand, values: &[Option<i128>], row: usize| values[if side.constant { 0 } else { row }];
    let values = (0..rows).map(|row| {
        let (Some(l), Some(r)) = (at(left, &l, row), at(right, &r, row)) else { return Ok(None) };
        let value = match operation {
            Arithmetic::Add => l.checked_add(r),
            Arithmetic::Multiply => l.checked_mul(r),
            _ => l.checked_sub(r),
        };
        match value.and_then(|value| i64::try_from(value).ok()) {
            Some(value) => Ok(Some(value)),
            None => Err(ArrowError::ArithmeticOverflow(String::new())),
        }
    });
    let values: PrimitiveArray<Int64Type> = values.collect::<std::result::Result<_, _>>()?;
    Ok(Arc::new(values))
}

fn whole_numbers(array: &ArrayRef) -> std::result::Result<Vec<Option<i128>>, ArrowError> {
    if *array.data_type() == DataType::UInt64 {
        return Ok(array.as_primitive::<UInt64Type>().iter().map(|value| value.map(i128::from)).collect());
    }
    let array = cast(array, &DataType::Int64)?;
    Ok(array.as_primitive::<Int64Type>().iter().map(|value| value.map(i128::from)).collect())
}

/// Checks that no decimal exceeds its type's precision. The kernels only check for overflow of the storage type.
pub(super) fn within_precision(values: ArrayRef) -> std::result::Result<ArrayRef, ArrowError> {
    match values.data_type() {
        DataType::Decimal128(precision, scale) => digits::<Decimal128Type>(&values, *precision, *scale)?,
        DataType::Decimal256(precision, scale) => digits::<Decimal256Type>(&values, *precision, *scale)?,
        _ => {}
    }
    Ok(values)
}

fn digits<T: DecimalType + ArrowPrimitiveType>(
    values: &ArrayRef,
    precision: u8,
    scale: i8,
) -> std::result::Result<(), ArrowError> {
    // A result type below the maximum precision was given enough digits for every value.
    if precision < T::MAX_PRECISION {
        return Ok(());
    }
    for value in values.as_primitive::<T>().iter().flatten() {
        T::validate_decimal_precision(value, precision, scale)
            .map_err(|error| ArrowError::ArithmeticOverflow(error.to_string()))?;
    }
    Ok(())
}

impl ScalarUDFImpl for Checked {
    fn name(&self) -> &str {
        self.operation.name()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    /// Operands are cast during evaluation.
    fn coerce_types(&self, types: &[DataType]) -> DfResult<Vec<DataType>> {
        Ok(types.to_vec())
    }

    fn schema_name(&self, args: &[Expr]) -> DfResult<String> {
        let symbol = self.operation.symbol();
        Ok(match args {
            [left, right] => format!("{} {symbol} {}", left.schema_name(), right.schema_name()),
            args => {
                let args: Vec<String> = args.iter().map(|arg| arg.schema_name().to_string()).collect();
                format!("({symbol} {})", args.join(", "))
            }
        })
    }

    fn return_type(&self, types: &[DataType]) -> DfResult<DataType> {
        match self.operation.result(types) {
            Some(ty) => Ok(ty),
            None => {
                plan_err!("operator {} cannot be applied to these types: {types:?}", self.operation.symbol())
            }
        }
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> DfResult<FieldRef> {
        check_planning()?;
        let types: Vec<DataType> = args.arg_fields.iter().map(|field| field.data_type().clone()).collect();
        let nullable = args.arg_fields.iter().any(|field| field.is_nullable());
        let field = arrow::datatypes::Field::new(self.name(), self.return_type(&types)?, nullable);
        Ok(Arc::new(field))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        self.invoke(&args.args, args.return_field.data_type())
    }
}
