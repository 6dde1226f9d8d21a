//! Applies the dialect's arithmetic, with overflow checks for integers and decimals.

use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, binary_expr, lit};
use stevedore_compute::functions::{Arithmetic, DIVIDE, divides_as_double};

use super::{Context, Role};

pub(super) fn unify(_: &Context<'_>, _: Role, _: &mut [&mut Expr]) -> DfResult<()> {
    Ok(())
}

pub(super) fn rewrite(cx: &Context<'_>, expr: Expr) -> DfResult<Expr> {
    match expr {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => arithmetic(cx, *left, op, *right),
        Expr::Negative(inner)
            if cx.type_of(&inner).and_then(|ty| Arithmetic::Negate.result(&[ty])).is_some() =>
        {
            cx.call(Arithmetic::Negate.name(), vec![*inner])
        }
        other => Ok(other),
    }
}

/// Replaces integer and decimal arithmetic with a function. Other operations are unchanged.
fn arithmetic(cx: &Context<'_>, left: Expr, op: Operator, right: Expr) -> DfResult<Expr> {
    if let Some(operation) = Arithmetic::of(op)
        && let (Some(l), Some(r)) = (cx.type_of(&left), cx.type_of(&right))
    {
        if op == Operator::Divide && divides_as_double(&l, &r) {
            return cx.call(DIVIDE, vec![left, right]);
        }
        if operation.result(&[l.clone(), r.clone()]).is_some() {
            return cx.call(operation.name(), vec![of_unsigned(left, &r), of_unsigned(right, &l)]);
        }
    }
    Ok(binary_expr(left, op, right))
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
