//! Chooses the implementations of `+`, `-`, `*`, `/` and `%`.

use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::expr::Alias;
use datafusion::logical_expr::{Cast, Expr, ExprSchemable, Operator, binary_expr, cast, lit};
use stevedore_compute::functions::{Arithmetic, DIVIDE};

use super::literals::{as_written, decimal_literal, has_written_operand, reciprocal};
use super::{Context, Mixed};
use crate::planning::coercion::{chains, sites};
use crate::planning::relational::nodes::contains;

pub(super) fn rewrite(cx: &Context<'_>, mut left: Expr, op: Operator, mut right: Expr) -> DfResult<Expr> {
    let Some(operation) = Arithmetic::of(op) else { return Ok(binary_expr(left, op, right)) };
    let mut types = cx.type_of(&left).zip(cx.type_of(&right));
    if types.as_ref().is_some_and(|(l, r)| l.is_floating() != r.is_floating())
        && let Some(mixed) = Mixed::of(cx, [&mut left, &mut right])
    {
        convert(cx, operation, mixed)?;
        types = cx.type_of(&left).zip(cx.type_of(&right));
    }
    let Some((l, r)) = types.filter(|(l, r)| l.is_numeric() && r.is_numeric()) else {
        return Ok(binary_expr(left, op, right));
    };
    let is_written =
        || l.is_decimal() && has_written_operand(&left) || r.is_decimal() && has_written_operand(&right);
    match operation {
        Arithmetic::Divide if !l.is_decimal() && !r.is_decimal() => cx.call(DIVIDE, vec![left, right]),
        Arithmetic::Divide if is_of_integers(cx, &left) && is_of_integers(cx, &right) => {
            cx.call(DIVIDE, vec![left, right])
        }
        _ if l.is_floating() || r.is_floating() => {
            Ok(binary_expr(chains::with_stated_type(left, &l), op, right))
        }
        Arithmetic::Divide if is_written() => long_quotient(cx, left, right),
        Arithmetic::Divide if l.is_decimal() => {
            cx.call(operation.name(), vec![with_fixed_scale(cx, left)?, right])
        }
        Arithmetic::Multiply if is_written() => cx.call(Arithmetic::RoundedProduct.name(), vec![left, right]),
        _ if operation.result(&[l.clone(), r.clone()]).is_some() => {
            cx.call(operation.name(), vec![of_unsigned(left, &r), of_unsigned(right, &l)])
        }
        _ => Ok(binary_expr(left, op, right)),
    }
}

fn convert(cx: &Context<'_>, operation: Arithmetic, mut mixed: Mixed<'_>) -> DfResult<()> {
    if mixed.has_double() && (mixed.has_decimal() || mixed.has_big_integer()) || mixed.has_written_operand() {
        return mixed.exact_or_double(cx);
    }
    match operation {
        // Scaling, as in `nanoseconds * 0.001` or `a * 1.0 / b`, asks for an approximate result.
        Arithmetic::Multiply | Arithmetic::Divide => Ok(()),
        _ => mixed.guard_bigints(cx),
    }
}

/// Whether this is an integer or a choice of integers. `nullif(array_length(a), 0)` is a DECIMAL only because one of them is unsigned.
pub(super) fn is_of_integers(cx: &Context<'_>, expr: &Expr) -> bool {
    match (cx.type_of(expr), expr) {
        (
            Some(DataType::Decimal128(20, 0)),
            Expr::Cast(Cast { expr, .. }) | Expr::Alias(Alias { expr, .. }),
        ) => is_of_integers(cx, expr),
        (Some(DataType::Decimal128(20, 0)), _) => {
            let mut choice = expr.clone();
            let operands = sites::choices(&mut choice);
            !operands.is_empty() && operands.iter().all(|operand| is_of_integers(cx, operand))
        }
        (ty, _) => ty.is_some_and(|ty| ty.is_integer() || ty.is_null()),
    }
}

/// The optimizer reduces the scale of `round(price, 1)`, which must not shorten a quotient.
fn with_fixed_scale(cx: &Context<'_>, dividend: Expr) -> DfResult<Expr> {
    let is_round = |part: &Expr| matches!(part, Expr::ScalarFunction(call) if call.name() == "round");
    if matches!(dividend, Expr::Cast(_)) || !contains(&dividend, is_round) {
        return Ok(dividend);
    }
    // Unless its digits are a bare literal, a call has the scale of its argument.
    let unreduced = dividend.clone().transform_up(|mut part| {
        if is_round(&part)
            && let Expr::ScalarFunction(call) = &mut part
            && let Some(digits) = call.args.get_mut(1)
        {
            *digits = cast(std::mem::take(digits), DataType::Int32);
        }
        Ok(Transformed::yes(part))
    })?;
    Ok(cast(dividend, unreduced.data.get_type(cx.schema)?))
}

/// Only a constant divisor bounds the digits of a quotient. Any other quotient is the DOUBLE nearest to it.
fn long_quotient(cx: &Context<'_>, dividend: Expr, mut divisor: Expr) -> DfResult<Expr> {
    if let Some((mut factor, digits)) = reciprocal(&divisor) {
        as_written(cx, &mut factor, digits)?;
        return cx.call(Arithmetic::RoundedProduct.name(), vec![dividend, factor]);
    }
    let Some((_, digits)) = decimal_literal(&divisor) else {
        return cx.call(DIVIDE, vec![dividend, divisor]);
    };
    as_written(cx, &mut divisor, digits)?;
    cx.call(Arithmetic::LongQuotient.name(), vec![dividend, divisor])
}

/// Treats a non-negative integer literal as unsigned if the other operand is BIGINT UNSIGNED.
fn of_unsigned(expr: Expr, other: &DataType) -> Expr {
    match expr {
        Expr::Literal(ScalarValue::Int64(Some(value)), _) if *other == DataType::UInt64 && value >= 0 => {
            lit(value.unsigned_abs())
        }
        expr => expr,
    }
}
