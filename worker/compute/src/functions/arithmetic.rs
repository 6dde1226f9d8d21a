//! Division, except for the `/` of decimals, which is in [`super::checked`].

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Float64Array};
use arrow::compute::kernels::zip::zip;
use arrow::compute::{CastOptions, and, cast, cast_with_options, is_not_null, nullif, try_binary};
use arrow::datatypes::{DataType, Float64Type, Int64Type};
use arrow::error::ArrowError;
use datafusion::common::{ScalarValue, internal_err, plan_err};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{
    ColumnarValue, Expr, Operator, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use stevedore_types::Error;

use super::checked::{Arithmetic, within_precision};
use super::kernel::scalar_of;
use super::numbers::decimals::{Decimals, Digits, Rounding, overflow};
use super::operands::{Operand, compute_reporting};
use crate::error::{division_by_zero, to_datafusion};
use crate::execution::control::check_planning;

/// The name of the function that implements `/` with a DOUBLE result. It takes any number of divisors.
pub const DIVIDE: &str = "__divide";
/// The name of the function that implements `DIV`.
pub const DIV: &str = "__div";
/// The name of the function that implements `//`.
pub const FLOOR_DIV: &str = "__floor_div";

type Result<T> = std::result::Result<T, ArrowError>;

pub(super) fn functions() -> Vec<ScalarUDF> {
    let function =
        |quotient| Division { quotient, signature: Signature::user_defined(Volatility::Immutable) };
    [Quotient::Double, Quotient::Truncated, Quotient::Floor, Quotient::OrZero, Quotient::OrNull]
        .map(|quotient| ScalarUDF::new_from_impl(function(quotient)))
        .into()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Quotient {
    Double,
    Truncated,
    Floor,
    /// Like `/`, but 0 for a zero divisor.
    OrZero,
    /// Like `/`, but NULL for a zero divisor.
    OrNull,
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Division {
    quotient: Quotient,
    signature: Signature,
}

impl Quotient {
    fn of(self, left: &ArrayRef, right: &ArrayRef, ty: &DataType) -> Result<ArrayRef> {
        let rounding = match self {
            Self::Truncated => Rounding::TowardZero,
            Self::Floor => Rounding::Down,
            _ => Rounding::HalfAwayFromZero,
        };
        let types = [left.data_type(), right.data_type()];
        let is_exact = types.iter().all(|ty| Digits::of(ty).is_some());
        if !is_exact || ty.is_floating() && types.iter().all(|ty| ty.is_integer()) {
            return of_doubles(left, right, ty, rounding);
        }
        let (left, right) = (Decimals::of(left)?, Decimals::of(right)?);
        let shift = right.scale() - left.scale();
        Ok(match ty {
            DataType::Int64 => Arc::new(left.combine::<Int64Type>(&right, |left, right| {
                rounding.divide(left, shift, right)?.try_into().map_err(|_| overflow())
            })?),
            // Dividing whole numbers rounds only once.
            DataType::Float64 => {
                let [up, down] = [shift, -shift].map(|digits| 10f64.powi(digits.max(0)));
                Arc::new(left.combine::<Float64Type>(&right, |l, r| divide(l as f64 * up, r as f64 * down))?)
            }
            _ => within_precision(left.quotient(&right, ty, rounding)?)?,
        })
    }

    fn allowing_zero(self, left: &ArrayRef, right: &ArrayRef, ty: &DataType) -> Result<ArrayRef> {
        let is_zero = BooleanArray::from_unary(&doubles(right)?, |divisor| divisor == 0.0);
        let quotients = self.of(left, &nullif(right, &is_zero)?, ty)?;
        if self == Self::OrNull {
            return Ok(quotients);
        }
        zip(&and(&is_zero, &is_not_null(left)?)?, &ScalarValue::new_zero(ty)?.to_scalar()?, &quotients)
    }
}

fn doubles(numbers: &ArrayRef) -> Result<Float64Array> {
    Ok(cast(numbers, &DataType::Float64)?.as_primitive().clone())
}

fn divide(dividend: f64, divisor: f64) -> Result<f64> {
    if divisor == 0.0 { Err(ArrowError::DivideByZero) } else { Ok(dividend / divisor) }
}

fn of_doubles(left: &ArrayRef, right: &ArrayRef, ty: &DataType, rounding: Rounding) -> Result<ArrayRef> {
    let mut quotients: Float64Array = try_binary(&doubles(left)?, &doubles(right)?, divide)?;
    if rounding == Rounding::Down {
        quotients = quotients.unary(f64::floor);
    }
    cast_with_options(&quotients, ty, &CastOptions { safe: false, ..CastOptions::default() })
        .map_err(|_| overflow())
}

fn error_of(error: ArrowError) -> Error {
    match error {
        ArrowError::DivideByZero => division_by_zero(),
        ArrowError::ArithmeticOverflow(_) => Error::invalid("a quotient is out of range for its type")
            .hint("cast an operand to DOUBLE, and divide with /"),
        other => other.into(),
    }
}

impl ScalarUDFImpl for Division {
    fn name(&self) -> &str {
        match self.quotient {
            Quotient::Double => DIVIDE,
            Quotient::Truncated => DIV,
            Quotient::Floor => FLOOR_DIV,
            Quotient::OrZero => "div0",
            Quotient::OrNull => "divnull",
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    /// A parameter can be a string until the typing pass casts it.
    fn coerce_types(&self, types: &[DataType]) -> DfResult<Vec<DataType>> {
        let is_chain = self.quotient == Quotient::Double && types.len() > 2;
        if types.len() != 2 && !is_chain
            || !types.iter().all(|ty| ty.is_numeric() || ty.is_null() || ty.is_string())
        {
            let types: Vec<String> = types.iter().map(ToString::to_string).collect();
            return plan_err!("DIV requires numbers, cannot divide {}", types.join(" by "));
        }
        Ok(types.to_vec())
    }

    fn schema_name(&self, args: &[Expr]) -> DfResult<String> {
        let args: Vec<String> = args.iter().map(|arg| arg.schema_name().to_string()).collect();
        Ok(match self.quotient {
            Quotient::Double => args.join(" / "),
            Quotient::Truncated => args.join(" DIV "),
            Quotient::Floor => args.join(" // "),
            Quotient::OrZero | Quotient::OrNull => format!("{}({})", self.name(), args.join(", ")),
        })
    }

    fn return_type(&self, types: &[DataType]) -> DfResult<DataType> {
        check_planning()?;
        Ok(match self.quotient {
            Quotient::Truncated => DataType::Int64,
            Quotient::Floor if types.iter().all(|ty| ty.is_integer() && *ty != DataType::UInt64) => {
                DataType::Int64
            }
            Quotient::Floor if types.iter().all(|ty| Digits::of(ty).is_some()) => DataType::Decimal128(38, 0),
            Quotient::Double | Quotient::Floor => DataType::Float64,
            Quotient::OrZero | Quotient::OrNull => {
                Arithmetic::Divide.result(types).unwrap_or(DataType::Float64)
            }
        })
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let mut operands = ColumnarValue::values_to_arrays(&args.args)?.into_iter();
        let Some(mut quotients) = operands.next() else { return internal_err!("a division has no operands") };
        let ty = args.return_type();
        let kernel = |sides: &[Operand]| match self.quotient {
            Quotient::OrZero | Quotient::OrNull => {
                self.quotient.allowing_zero(&sides[0].array, &sides[1].array, ty)
            }
            _ => self.quotient.of(&sides[0].array, &sides[1].array, ty),
        };
        for divisors in operands {
            let sides = [quotients, divisors].map(|array| Operand { array, constant: false });
            quotients = compute_reporting(&sides, Operator::Divide, ty, kernel, |_, error| error_of(error))
                .map_err(to_datafusion)?;
        }
        if args.args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_))) {
            return Ok(ColumnarValue::Scalar(scalar_of(&quotients)?));
        }
        Ok(ColumnarValue::Array(quotients))
    }
}
