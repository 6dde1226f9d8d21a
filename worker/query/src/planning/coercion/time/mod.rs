//! Dates, timestamps and intervals.
//!
//! A TIMESTAMP is an instant in microseconds. Wherever a string or a DATE is used as one, it is local time in the session's
//! zone, as in a cast. DataFusion would use UTC and nanoseconds, so these conversions are never left to it.

mod arithmetic;
mod functions;
mod nested;
mod order;
mod parameters;
mod series;
mod zones;

use std::mem::take;

use arrow::datatypes::DataType;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{Cast, Expr, Operator, cast};
pub(super) use order::sort_by_length;
pub(crate) use parameters::with_instants;
pub(crate) use series::with_series_tables;
use stevedore_compute::error::to_datafusion;
use stevedore_compute::functions::dates::{AS_DATE, AS_TIMESTAMP, Operation};
use stevedore_decode::parse::datetime::Zone;
use stevedore_types::sql_type::SqlType;
pub(super) use zones::lower_at_time_zone;

use super::{Context, Role};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Date,
    Timestamp,
    TimeOfDay,
    Interval,
    /// The difference of two timestamps.
    Duration,
    /// A string or a VARIANT.
    Text,
    Integer,
    Fractional,
    Nested,
    Null,
    Other,
}

impl Kind {
    fn of(cx: &Context<'_>, expr: &Expr) -> Self {
        match cx.type_of(expr) {
            Some(DataType::Date32 | DataType::Date64) => Self::Date,
            Some(DataType::Timestamp(..)) => Self::Timestamp,
            Some(DataType::Time32(_) | DataType::Time64(_)) => Self::TimeOfDay,
            Some(DataType::Interval(_)) => Self::Interval,
            Some(DataType::Duration(_)) => Self::Duration,
            Some(DataType::Null) => Self::Null,
            Some(ty) if ty.is_string() => Self::Text,
            Some(ty) if ty.is_integer() => Self::Integer,
            Some(ty) if ty.is_numeric() => Self::Fractional,
            Some(ty) if ty.is_nested() => Self::Nested,
            _ => Self::Other,
        }
    }
}

pub(super) fn unify(cx: &Context<'_>, role: Role, operands: &mut [&mut Expr]) -> DfResult<()> {
    let kinds: Vec<Kind> = operands.iter().map(|operand| Kind::of(cx, operand)).collect();
    if kinds.contains(&Kind::Nested) {
        return nested::unify(cx, operands);
    }
    let Some(common) =
        [Kind::Timestamp, Kind::Date, Kind::Interval].into_iter().find(|kind| kinds.contains(kind))
    else {
        return Ok(());
    };
    let compares = role != Role::Choice;
    for (operand, kind) in operands.iter_mut().zip(kinds) {
        match (common, kind) {
            (Kind::Timestamp, _) => make_instant(cx, operand)?,
            (Kind::Date, Kind::Text) => cx.wrap(AS_DATE, operand)?,
            (Kind::Date, Kind::Integer) if compares => wrap(cx, Operation::DayNumber, operand)?,
            (Kind::Interval, Kind::Interval | Kind::Duration | Kind::Text) if compares => {
                wrap(cx, Operation::Comparable, operand)?
            }
            _ => {}
        }
    }
    Ok(())
}

pub(super) fn rewrite(cx: &Context<'_>, expr: Expr) -> DfResult<Expr> {
    use Operator::{Divide, Minus, Multiply, Plus};
    match order::rewrite(cx, expr)? {
        Expr::BinaryExpr(binary) if matches!(binary.op, Plus | Minus | Multiply | Divide) => {
            arithmetic::rewrite(cx, binary)
        }
        Expr::ScalarFunction(call) => functions::rewrite(cx, call),
        // Typed literals such as `TIMESTAMPTZ '…'`, and the recursive term of a CTE.
        Expr::Cast(Cast { expr, field })
            if matches!(field.data_type(), DataType::Timestamp(..))
                && matches!(Kind::of(cx, &expr), Kind::Text | Kind::Date) =>
        {
            instant(cx, *expr)
        }
        other => Ok(other),
    }
}

/// Converts a string, a DATE or a timestamp in another unit to a TIMESTAMP.
fn instant(cx: &Context<'_>, expr: Expr) -> DfResult<Expr> {
    let timestamp = SqlType::Timestamp.to_arrow();
    match cx.type_of(&expr) {
        Some(DataType::Date32 | DataType::Date64) => apply(cx, Operation::Midnight, vec![expr]),
        Some(ty @ DataType::Timestamp(..)) if ty != timestamp => Ok(cast(expr, timestamp)),
        Some(ty) if ty.is_string() => cx.call(AS_TIMESTAMP, vec![expr]),
        _ => Ok(expr),
    }
}

fn make_instant(cx: &Context<'_>, expr: &mut Expr) -> DfResult<()> {
    *expr = instant(cx, take(expr))?;
    Ok(())
}

fn session_zone(cx: &Context<'_>) -> DfResult<Zone> {
    Zone::parse(&cx.options.timezone).map_err(to_datafusion)
}

fn apply(cx: &Context<'_>, operation: Operation, operands: Vec<Expr>) -> DfResult<Expr> {
    Ok(operation.function(session_zone(cx)?).call(operands))
}

/// Applies an operation unless the expression already ends with it.
fn wrap(cx: &Context<'_>, operation: Operation, expr: &mut Expr) -> DfResult<()> {
    if Operation::of(expr).is_none_or(|(last, _)| last != operation) {
        *expr = apply(cx, operation, vec![take(expr)])?;
    }
    Ok(())
}

/// Looks through the casts that DataFusion adds between two runs of the typing pass.
fn is_call_of(expr: &Expr, name: &str) -> bool {
    match expr {
        Expr::Cast(cast) => is_call_of(&cast.expr, name),
        Expr::ScalarFunction(call) => call.name() == name,
        _ => false,
    }
}
