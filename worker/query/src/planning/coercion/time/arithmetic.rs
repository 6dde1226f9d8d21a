//! `+`, `-`, `*` and `/` on dates, timestamps and intervals.

use arrow::datatypes::IntervalMonthDayNano;
use datafusion::common::ScalarValue;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, binary_expr};
use stevedore_compute::functions::dates::{AS_DATE, NANOS_PER_DAY, Operation};
use stevedore_types::sql_type::SqlType;

use super::{Context, Kind, apply, instant};

pub(super) fn rewrite(cx: &Context<'_>, binary: BinaryExpr) -> DfResult<Expr> {
    use Kind::{Date, Duration, Fractional, Integer, Interval, Null, Text, TimeOfDay, Timestamp};
    use Operator::{Divide, Minus, Multiply, Plus};
    let (left, op, right) = (*binary.left, binary.op, *binary.right);
    match (Kind::of(cx, &left), op, Kind::of(cx, &right)) {
        (Interval | Duration | TimeOfDay | Integer, Plus, Date)
        | (Interval | Duration, Plus, Timestamp | Text)
        | (Integer | Fractional | Text | Null, Multiply, Interval | Duration) => {
            rewrite(cx, BinaryExpr::new(Box::new(right), op, Box::new(left)))
        }
        (Interval | Duration, Multiply | Divide, Integer | Fractional | Text | Null) => {
            let operation = if op == Multiply { Operation::Multiply } else { Operation::Divide };
            apply(cx, operation, vec![left, number(cx, right)?])
        }
        (Date, Minus, Text) => Ok(left - cx.call(AS_DATE, vec![right])?),
        (Text, Minus, Date) => Ok(cx.call(AS_DATE, vec![left])? - right),
        (Date, Plus, TimeOfDay) => apply(cx, Operation::AtTime, vec![left, right]),
        (Date, Plus | Minus, Integer) => {
            let days = apply(cx, Operation::Days, vec![right])?;
            apply(cx, Operation::AddToDate, vec![left, signed(op, days)])
        }
        (Date, Plus | Minus, Interval) if !has_time(cx, &right) => {
            apply(cx, Operation::AddToDate, vec![left, signed(op, right)])
        }
        (Date | Timestamp | Text, Plus | Minus, Interval) if !cx.is_utc => {
            apply(cx, Operation::AddToInstant, vec![instant(cx, left)?, signed(op, right)])
        }
        (Date | Timestamp | Text, Plus | Minus, Interval | Duration)
        | (Timestamp, Minus, Date | Timestamp | Text)
        | (Date | Text, Minus, Timestamp) => Ok(binary_expr(instant(cx, left)?, op, instant(cx, right)?)),
        _ => Ok(binary_expr(left, op, right)),
    }
}

/// The factor of an interval.
pub(super) fn number(cx: &Context<'_>, mut expr: Expr) -> DfResult<Expr> {
    if !matches!(Kind::of(cx, &expr), Kind::Integer | Kind::Fractional) {
        cx.cast(&mut expr, &SqlType::Float64)?;
    }
    Ok(expr)
}

fn signed(op: Operator, interval: Expr) -> Expr {
    if op == Operator::Minus { Expr::Negative(Box::new(interval)) } else { interval }
}

/// Whether an interval is written with parts of a day, so that its sum with a DATE is a TIMESTAMP. Any other interval is checked
/// when it is added.
pub(super) fn has_time(cx: &Context<'_>, interval: &Expr) -> bool {
    let is_partial = |interval: &IntervalMonthDayNano| interval.nanoseconds % NANOS_PER_DAY != 0;
    let any = |operands: &mut dyn Iterator<Item = &Expr>| {
        operands
            .map(|operand| (Kind::of(cx, operand), operand))
            .any(|(kind, operand)| kind == Kind::Duration || kind == Kind::Interval && has_time(cx, operand))
    };
    match (interval, Operation::of(interval)) {
        (_, Some((Operation::Count(_, unit), _))) => is_partial(&unit),
        (_, Some((Operation::Divide, _))) => true,
        (_, Some((Operation::Multiply, [_, Expr::Literal(ScalarValue::Float64(Some(factor)), _)])))
            if factor.fract() != 0.0 =>
        {
            true
        }
        (Expr::Literal(ScalarValue::IntervalMonthDayNano(Some(value)), _), _) => is_partial(value),
        (Expr::Negative(inner), _) => has_time(cx, inner),
        (Expr::BinaryExpr(binary), _) => has_time(cx, &binary.left) || has_time(cx, &binary.right),
        (Expr::ScalarFunction(call), _) => any(&mut call.args.iter()),
        (Expr::Case(case), _) => {
            any(&mut case.when_then_expr.iter().map(|(_, then)| &**then).chain(case.else_expr.as_deref()))
        }
        _ => false,
    }
}
