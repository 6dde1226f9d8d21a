//! Chooses the implementations of mathematical functions by the types of their arguments.

use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::common::utils::take_function_args;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{Expr, Operator, cast, lit};
use stevedore_compute::functions::numbers::decimals::{Digits, MAX_DIGITS};
use stevedore_compute::functions::numbers::powers::DECIMAL_POWER;
use stevedore_compute::functions::numbers::rounding::{ROUND, TRUNCATE};
use stevedore_compute::functions::numbers::{FLOOR_DIV, ROUNDED_SCALE};
use stevedore_compute::functions::{DIV, MAP, NUMBER};
use stevedore_types::sql_type::SqlType;

use super::literals::{has_written_operand, magnitude};
use super::{Context, Mixed, Operand, arithmetic, unify_like_arithmetic};

/// The largest power of ten that a DOUBLE holds exactly.
const EXACT_POWERS: u32 = 22;

pub(super) fn rewrite(cx: &Context<'_>, mut call: ScalarFunction) -> DfResult<Expr> {
    let args = &mut call.args;
    match (call.func.name(), args.len()) {
        ("round" | "trunc", 1 | 2) | ("floor" | "ceil", 1) => return rounding(cx, call),
        ("power" | "pow", 2) => return power(cx, call),
        ("div0" | "divnull", 2) if magnitude(&args[1]).is_some_and(|divisor| divisor > 0.0) => {
            let [dividend, divisor] = take_function_args(call.func.name(), call.args)?;
            return arithmetic::rewrite(cx, dividend, Operator::Divide, divisor);
        }
        ("div0" | "divnull", 2)
            if args.iter().any(|arg| cx.type_of(arg).is_some_and(|ty| ty.is_decimal()))
                && args.iter().all(|arg| arithmetic::is_of_integers(cx, arg)) =>
        {
            to_doubles(cx, args)?
        }
        ("div0" | "divnull", 2) if args.iter().any(has_written_operand) => to_doubles(cx, args)?,
        (DIV | FLOOR_DIV, 2) => Mixed::of(cx, args).map_or(Ok(()), |mixed| mixed.exact_or_double(cx))?,
        (MAP, _) => unify_like_arithmetic(cx, args.iter_mut().skip(1).step_by(2))?,
        // DataFusion prefers their FLOAT forms for integers.
        ("atan2" | "nanvl", 2)
            if args.iter().all(|arg| cx.type_of(arg).is_some_and(|ty| ty.is_integer())) =>
        {
            to_doubles(cx, args)?;
        }
        ("atan2" | "nanvl", 2) => Mixed::of(cx, args).map_or(Ok(()), |mixed| mixed.widen_floats(cx))?,
        _ => {}
    }
    Ok(Expr::ScalarFunction(call))
}

fn to_doubles(cx: &Context<'_>, args: &mut [Expr]) -> DfResult<()> {
    let mut others = args.iter_mut().filter(|arg| cx.type_of(arg) != Some(DataType::Float64));
    others.try_for_each(|arg| cx.cast(arg, &SqlType::Float64))
}

fn rounding(cx: &Context<'_>, mut call: ScalarFunction) -> DfResult<Expr> {
    let digits = call.args.get(1).map_or(Some(0), literal_digits);
    let is_coerced =
        matches!(call.args.get(1), Some(Expr::Cast(cast)) if *cast.field.data_type() == DataType::Int32);
    let value = &mut call.args[0];
    let Some(ty) = cx.type_of(value).filter(DataType::is_numeric) else {
        return Ok(Expr::ScalarFunction(call));
    };
    let is_literal = magnitude(value).is_some();
    let is_written = is_literal || matches!(value, Expr::ScalarFunction(call) if call.name() == NUMBER);
    let is_decimal = ty.is_decimal();
    let argument_type = ty.clone();
    let is_bigint = Operand { expr: value, ty }.is_bigint();
    let function = match call.func.name() {
        "trunc" => TRUNCATE,
        "round" if is_decimal && (digits.is_none() || has_written_operand(value)) => ROUND,
        "round" if is_decimal && is_coerced => return Ok(settle_round(Expr::ScalarFunction(call))),
        "round" if is_decimal && !is_written => {
            if let Some(digits @ Expr::Literal(..)) = call.args.get_mut(1) {
                *digits = cast(std::mem::take(digits), DataType::Int64);
            }
            return Ok(Expr::ScalarFunction(call));
        }
        "round"
            if is_written
                || !is_decimal && digits.is_some_and(|digits| digits.unsigned_abs() > EXACT_POWERS) =>
        {
            ROUND
        }
        _ if is_bigint => ROUND,
        // DataFusion would return an integer, and a DECIMAL without its scale.
        "round" if argument_type.is_integer() => {
            cx.cast(value, &SqlType::Float64)?;
            return Ok(Expr::ScalarFunction(call));
        }
        "floor" | "ceil" if is_decimal => return Ok(cast(Expr::ScalarFunction(call), argument_type)),
        _ => return Ok(Expr::ScalarFunction(call)),
    };
    if is_literal && !is_bigint {
        cx.cast(value, &SqlType::Float64)?;
    }
    call.args.resize(2, lit(0i64));
    let max_scale = digits.map_or(MAX_DIGITS, |digits| digits.max(0).unsigned_abs());
    call.args.push(lit(max_scale.to_string()));
    cx.call(function, call.args)
}

fn literal_digits(digits: &Expr) -> Option<i32> {
    match digits {
        Expr::Literal(ScalarValue::Int32(digits), _) => *digits,
        Expr::Literal(ScalarValue::Int64(digits), _) => (*digits)?.try_into().ok(),
        Expr::Cast(cast) => literal_digits(&cast.expr),
        _ => None,
    }
}

/// Gives `round(decimal, 1)` its final type, so that the next coercion matches the other operands to it.
///
/// DataFusion reduces the scale of the result only for literal digits, which a cast hides until then. Result columns have the
/// earlier type, so the typing pass calls this only in its last run.
pub(crate) fn settle_round(mut expr: Expr) -> Expr {
    if let Expr::ScalarFunction(call) = &mut expr
        && call.name() == "round"
        && let Some(digits) = call.args.get(1).and_then(literal_digits)
    {
        call.args[1] = lit(digits);
    }
    expr
}

/// The power of a DECIMAL is exact if its scale is known and leaves room for whole digits. Otherwise it is a DOUBLE.
fn power(cx: &Context<'_>, mut call: ScalarFunction) -> DfResult<Expr> {
    let base = cx.type_of(&call.args[0]).filter(DataType::is_decimal).and_then(|ty| Digits::of(&ty));
    let Some(base) = base else { return Ok(Expr::ScalarFunction(call)) };
    let exponent = &mut call.args[1];
    match exponent.as_literal().map(|value| value.to_string().parse::<u8>().map(u32::from)) {
        Some(Ok(times)) if base.scale * times <= ROUNDED_SCALE || base.total() * times <= MAX_DIGITS => {
            *exponent = lit(times.to_string());
        }
        None if base.scale == 0 && cx.type_of(exponent).is_some_and(|ty| ty.is_integer()) => {}
        _ => return Ok(Expr::ScalarFunction(call)),
    }
    cx.call(DECIMAL_POWER, call.args)
}
