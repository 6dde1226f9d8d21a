//! `__cast(expr, 'TYPE')` and `__try_cast(expr, 'TYPE')`, which every `::` and CAST is rendered as, and the functions that are
//! casts under another name: `to_timestamp`, `to_date`, ….
//!
//! The type is a literal, so the result type (including the VARIANT extension type) is known at planning time. A value that
//! cannot be cast fails the query, or becomes NULL under TRY.

mod field_cast;
mod field_format;
mod value_format;

use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::{ScalarValue, exec_datafusion_err, internal_err};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{
    Cast as CastExpr, ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl,
    Signature, Volatility,
};
use stevedore_decode::cast::check_field;
use stevedore_decode::parse::epoch_unit::Epochs;
use stevedore_decode::spec::CastOptions;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

pub use self::field_cast::cast_column;
pub use self::field_format::{Edit, FieldFormat};
use super::kernel;
use crate::error::to_datafusion;
use crate::normalize::natural_field;
use crate::row_errors::report_casts;

/// The name of the strict cast.
pub const CAST: &str = "__cast";
/// The name of the cast that returns NULL where the strict one fails.
pub const TRY_CAST: &str = "__try_cast";
/// The name of the function that [`plain_number`] calls.
pub const PLAIN_NUMBER: &str = "__plain_number";

pub(super) fn functions(options: &CastOptions) -> Vec<ScalarUDF> {
    let mut functions = vec![
        ScalarUDF::new_from_impl(CastFunction::new(CAST, None, false, options)),
        ScalarUDF::new_from_impl(CastFunction::new(TRY_CAST, None, true, options)),
    ];
    for (name, ty) in [
        ("timestamp", SqlType::Timestamp),
        ("date", SqlType::Date),
        ("variant", SqlType::Variant),
        ("int8", SqlType::Int8),
        ("int16", SqlType::Int16),
        ("int32", SqlType::Int32),
        ("int64", SqlType::Int64),
        ("uint8", SqlType::UInt8),
        ("uint16", SqlType::UInt16),
        ("uint32", SqlType::UInt32),
        ("uint64", SqlType::UInt64),
        ("float32", SqlType::Float32),
        ("float64", SqlType::Float64),
        ("double", SqlType::Float64),
        ("boolean", SqlType::Boolean),
        ("string", SqlType::String),
    ] {
        for lenient in [false, true] {
            let prefix = if lenient { "try_to_" } else { "to_" };
            functions.push(ScalarUDF::new_from_impl(CastFunction::new(
                &format!("{prefix}{name}"),
                Some(ty.clone()),
                lenient,
                options,
            )));
        }
    }
    functions
}

fn as_cast(function: &ScalarUDF, arguments: usize) -> Option<&CastFunction> {
    let function = super::dates::without_format(function).filter(|_| arguments == 1).unwrap_or(function);
    function.inner().downcast_ref()
}

/// The type that a call casts to, or `None` if it is not a cast.
pub fn target_of(call: &ScalarFunction) -> Option<SqlType> {
    as_cast(&call.func, call.args.len())?.target(call.args.get(1).and_then(Expr::as_literal)).ok()
}

/// The target and the time zone of a cast that no option of a file format affects.
pub(super) fn cast_in_sql_notation<'a>(
    function: &'a ScalarUDF,
    arguments: &[Expr],
) -> Option<(SqlType, &'a str)> {
    let cast = as_cast(function, arguments.len()).filter(|cast| cast.name != PLAIN_NUMBER)?;
    let target = cast.target(arguments.get(1).and_then(Expr::as_literal)).ok()?;
    let is_affected = cast.format.as_ref().is_some_and(|format| format.affects(&target));
    (!is_affected).then_some((target, cast.timezone.as_str()))
}

/// Returns the cast for values in a file's format, or `None` if the function is not a cast.
pub fn with_format(function: &ScalarUDF, arguments: usize, format: FieldFormat) -> Option<ScalarUDF> {
    let cast = as_cast(function, arguments)?;
    Some(ScalarUDF::new_from_impl(CastFunction { format: Some(format), ..cast.clone() }))
}

/// Rewrites a number from a file's format to a string in SQL's notation.
pub fn plain_number(value: Expr, format: FieldFormat, lenient: bool) -> Expr {
    let cast = CastFunction::new(PLAIN_NUMBER, Some(SqlType::String), lenient, &CastOptions::default());
    ScalarUDF::new_from_impl(CastFunction { format: Some(format), ..cast }).call(vec![value])
}

/// Returns the cast with a rule for converting numbers to timestamps, or `None` if the function is not a cast. TRY_CAST does
/// not take an inferred unit, because it would turn numbers in other units into NULL.
pub fn cast_with_epochs(function: &ScalarUDF, arguments: usize, epochs: &Epochs) -> Option<ScalarUDF> {
    let cast = as_cast(function, arguments)?;
    let applies = !(cast.lenient && matches!(epochs, Epochs::Inferred(_)));
    applies.then(|| ScalarUDF::new_from_impl(CastFunction { epochs: epochs.clone(), ..cast.clone() }))
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct CastFunction {
    name: String,
    /// The target type, if the function's name implies it.
    fixed: Option<SqlType>,
    lenient: bool,
    timezone: String,
    truncate: bool,
    /// Set if the value derives from the fields of files.
    format: Option<FieldFormat>,
    epochs: Epochs,
    signature: Signature,
}

impl CastFunction {
    fn new(name: &str, fixed: Option<SqlType>, lenient: bool, options: &CastOptions) -> Self {
        let arguments = if fixed.is_some() { 1 } else { 2 };
        Self {
            name: name.to_owned(),
            fixed,
            lenient,
            timezone: options.timezone.clone(),
            truncate: options.truncate,
            format: None,
            epochs: options.epochs.clone(),
            signature: Signature::any(arguments, Volatility::Immutable),
        }
    }

    fn target(&self, literal: Option<&ScalarValue>) -> Result<SqlType> {
        if let Some(ty) = &self.fixed {
            return Ok(ty.clone());
        }
        match literal.and_then(|value| value.try_as_str().flatten()) {
            Some(text) => SqlType::parse(text),
            None => Err(Error::internal(format!("the second argument of {} must be a type", self.name))),
        }
    }

    fn options(&self) -> CastOptions {
        CastOptions {
            timezone: self.timezone.clone(),
            truncate: self.truncate,
            epochs: self.epochs.clone(),
            hints_all: !self.lenient,
            ..CastOptions::default()
        }
    }
}

impl ScalarUDFImpl for CastFunction {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    /// An unaliased cast is named after its operand, as `SELECT a::INT` is in the dialect.
    fn schema_name(&self, args: &[Expr]) -> DfResult<String> {
        match (&self.fixed, args) {
            (None, [value, Expr::Literal(ty, _)]) => Ok(format!(
                "{}{}::{}",
                if self.lenient { "try " } else { "" },
                value.schema_name(),
                ty.try_as_str().flatten().unwrap_or_default()
            )),
            _ => Ok(format!(
                "{}({})",
                self.name,
                args.iter().map(|arg| arg.schema_name().to_string()).collect::<Vec<_>>().join(", ")
            )),
        }
    }

    fn return_type(&self, _: &[DataType]) -> DfResult<DataType> {
        internal_err!("the return type of {} depends on its arguments", self.name)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> DfResult<FieldRef> {
        let literal = args.scalar_arguments.get(1).copied().flatten();
        let ty = self.target(literal).map_err(to_datafusion)?;
        if let Some(value) = args.arg_fields.first()
            && *value.data_type() != DataType::Null
        {
            check_field(&natural_field(value), &ty).map_err(to_datafusion)?;
        }
        Ok(Arc::new(ty.to_field(&self.name, true)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let ty = SqlType::from_arrow_field(&args.return_field).map_err(to_datafusion)?;
        let ty = match args.args.get(1) {
            Some(ColumnarValue::Scalar(literal)) => self.target(Some(literal)).map_err(to_datafusion)?,
            _ => self.fixed.clone().unwrap_or(ty),
        };
        let (Some(value), Some(field)) = (args.args.first(), args.arg_fields.first()) else {
            return internal_err!("{} needs a value", self.name);
        };
        let (array, scalar): (ArrayRef, bool) = match value {
            ColumnarValue::Array(array) => (Arc::clone(array), false),
            ColumnarValue::Scalar(value) => (value.to_array()?, true),
        };
        let (field, options) = (kernel::typed_field(field, &array), self.options());
        let mut outcome = match &self.format {
            Some(format) if self.name == PLAIN_NUMBER => format.plain_numbers(&array, &field, &options),
            Some(format) => format.cast(&array, &field, &ty, &options),
            None => kernel::cast(&array, &field, &ty, &options),
        }
        .map_err(to_datafusion)?;
        outcome.rejects.retain(|(_, fault)| !self.lenient || field_cast::is_ambiguous(fault));
        report_casts(outcome.rejects, array.len()).map_err(to_datafusion)?;
        if scalar {
            return Ok(ColumnarValue::Scalar(kernel::scalar_of(&outcome.values)?));
        }
        Ok(ColumnarValue::Array(outcome.values))
    }

    /// Lossless casts become DataFusion's own casts, which pruning can see through.
    fn simplify(&self, mut args: Vec<Expr>, info: &SimplifyContext) -> DfResult<ExprSimplifyResult> {
        let Some(Expr::Literal(literal, _)) = args.get(1) else {
            return Ok(ExprSimplifyResult::Original(args));
        };
        let to = self.target(Some(literal)).map_err(to_datafusion)?;
        let value = args.first().ok_or_else(|| exec_datafusion_err!("{} needs a value", self.name))?;
        let from = info.get_data_type(value)?;
        if !loses_nothing(&from, &to.to_arrow()) {
            return Ok(ExprSimplifyResult::Original(args));
        }
        let value = args.swap_remove(0);
        if from == to.to_arrow() {
            return Ok(ExprSimplifyResult::Simplified(value));
        }
        Ok(ExprSimplifyResult::Simplified(Expr::Cast(CastExpr::new(Box::new(value), to.to_arrow()))))
    }
}

/// Strings are excluded, because VARIANT and VARCHAR have the same Arrow type here.
fn loses_nothing(from: &DataType, to: &DataType) -> bool {
    use DataType::{
        Boolean, Date32, Float32, Float64, Int8, Int16, Int32, Int64, UInt8, UInt16, UInt32, UInt64,
    };
    let same = from == to && matches!(from, Boolean | Date32 | DataType::Timestamp(..));
    same || (from == to && from.is_numeric())
        || matches!(
            (from, to),
            (Int8, Int16 | Int32 | Int64 | Float32 | Float64)
                | (Int16, Int32 | Int64 | Float32 | Float64)
                | (Int32, Int64 | Float64)
                | (UInt8, UInt16 | UInt32 | UInt64 | Int16 | Int32 | Int64 | Float32 | Float64)
                | (UInt16, UInt32 | UInt64 | Int32 | Int64 | Float32 | Float64)
                | (UInt32, UInt64 | Int64 | Float64)
                | (Float32, Float64)
        )
}
