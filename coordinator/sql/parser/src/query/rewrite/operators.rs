//! Rewrites the operators that the engine lacks, or gives another meaning.

use sqlparser::ast::{BinaryOperator, DateTimeField, Expr, UnaryOperator, Value};
use stevedore_types::{Error, Result};

use super::expressions::{call, string, take};

/// Rejects `a * b ^ c`, which is `(a * b) ^ c` in Databend and `a * (b ^ c)` in other systems.
pub(super) fn check(expr: &Expr) -> Result<()> {
    use BinaryOperator::BitwiseXor as Caret;
    if let Expr::BinaryOp { left, op: Caret, .. } = expr
        && let Expr::BinaryOp { op, .. } = left.as_ref()
        && !matches!(op, Caret | BinaryOperator::Arrow | BinaryOperator::LongArrow)
    {
        return Err(Error::invalid(format!("a {op} b ^ c is ambiguous"))
            .hint(format!("write a {op} (b ^ c) or (a {op} b) ^ c")));
    }
    Ok(())
}

/// Returns the expression that replaces an operator, whose rewritten operands it takes.
pub(super) fn replacement(expr: &mut Expr) -> Option<Expr> {
    match expr {
        Expr::RLike { negated, expr, pattern, .. } => {
            let matches = call("regexp_like", vec![take(expr), take(pattern)]);
            Some(if *negated {
                Expr::UnaryOp { op: UnaryOperator::Not, expr: Box::new(matches) }
            } else {
                matches
            })
        }
        Expr::BinaryOp { left, op: BinaryOperator::BitwiseXor, right } => {
            let doubles = [left, right].map(|operand| call("__cast", vec![take(operand), string("DOUBLE")]));
            Some(call("power", doubles.into()))
        }
        Expr::BinaryOp { left, op, right } => Some(call(function_of(op)?, vec![take(left), take(right)])),
        Expr::Interval(interval) => {
            let (size, unit) = match interval.leading_field.clone()? {
                DateTimeField::Quarter => (3, DateTimeField::Month),
                _ if is_literal(&interval.value) => return None,
                unit => (1, unit),
            };
            interval.leading_field = Some(unit);
            let size = Box::new(Expr::value(Value::Number(size.to_string(), false)));
            let count = std::mem::replace(&mut interval.value, size);
            Some(Expr::BinaryOp { left: count, op: BinaryOperator::Multiply, right: Box::new(take(expr)) })
        }
        _ => None,
    }
}

fn function_of(op: &BinaryOperator) -> Option<&'static str> {
    Some(match op {
        BinaryOperator::MyIntegerDivide => "__div",
        BinaryOperator::DuckIntegerDivide => "__floor_div",
        BinaryOperator::Arrow => "get",
        BinaryOperator::LongArrow => "get_string",
        BinaryOperator::Question => "json_exists_key",
        _ => return None,
    })
}

/// Whether this is a number or a string, with an optional sign.
fn is_literal(expr: &Expr) -> bool {
    let unsigned = match expr {
        Expr::UnaryOp { expr, .. } => expr,
        _ => expr,
    };
    matches!(unsigned, Expr::Value(literal) if matches!(literal.value, Value::Number(..) | Value::SingleQuotedString(_)))
}
