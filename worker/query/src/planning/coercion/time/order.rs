//! Orders intervals by their length. Arrow compares their fields in turn, which puts 25 hours before 1 day.

use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{Expr, SortExpr};
use stevedore_compute::functions::dates::Operation;

use super::{Context, Kind, apply, wrap};

pub(in crate::planning::coercion) fn sort_by_length(cx: &Context<'_>, keys: &mut [SortExpr]) -> DfResult<()> {
    let mut intervals = keys.iter_mut().filter(|key| Kind::of(cx, &key.expr) == Kind::Interval);
    intervals.try_for_each(|key| wrap(cx, Operation::Comparable, &mut key.expr))
}

/// Handles the ORDER BY of a call, and the functions that select the least or greatest value.
pub(super) fn rewrite(cx: &Context<'_>, mut expr: Expr) -> DfResult<Expr> {
    let (name, arguments, keys) = match &mut expr {
        Expr::ScalarFunction(call) => (call.func.name(), &mut call.args, &mut [][..]),
        Expr::AggregateFunction(call) => {
            (call.func.name(), &mut call.params.args, &mut call.params.order_by[..])
        }
        Expr::WindowFunction(call) => (call.fun.name(), &mut call.params.args, &mut call.params.order_by[..]),
        _ => return Ok(expr),
    };
    sort_by_length(cx, keys)?;
    if !matches!(name, "min" | "max" | "least" | "greatest")
        || arguments.iter().all(|argument| Kind::of(cx, argument) != Kind::Interval)
    {
        return Ok(expr);
    }
    arguments.iter_mut().try_for_each(|argument| wrap(cx, Operation::ToKey, argument))?;
    apply(cx, Operation::FromKey, vec![expr])
}
