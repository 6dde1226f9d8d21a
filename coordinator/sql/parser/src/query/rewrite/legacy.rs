//! Gives the operators of a [marked](crate::legacy) query the meaning that they had in 0.3.0. Workers of that version can run the result.

use sqlparser::ast::{
    BinaryOperator, CeilFloorKind, DateTimeField, Expr, OptimizerHint, OptimizerHintStyle, Select,
    TableFactor, Value, ValueWithSpan,
};

use super::expressions::{call, string, take};
use crate::query::numbers;

/// Runs before the other rewrites of an expression and its operands.
pub(super) fn rewrite_operator(expr: &mut Expr) {
    use BinaryOperator::{BitwiseXor, Divide, Minus, Modulo, Multiply, Plus, Xor};
    match expr {
        Expr::BinaryOp { op: op @ BitwiseXor, .. } => *op = Xor,
        Expr::BinaryOp { left, op: Plus | Minus | Multiply | Divide | Modulo, right } => {
            make_approximate(left);
            make_approximate(right);
        }
        Expr::SimilarTo { negated, expr: text, pattern, escape_char: None } => {
            let pattern = Box::new(take(pattern));
            *expr = Expr::RLike { negated: *negated, expr: Box::new(take(text)), pattern, regexp: false };
        }
        // These have their own syntax, but only a call can ask for its old type.
        Expr::Ceil { expr: number, field: CeilFloorKind::DateTimeField(DateTimeField::NoDateTime) } => {
            *expr = call("ceil", vec![take(number)]);
        }
        Expr::Floor { expr: number, field: CeilFloorKind::DateTimeField(DateTimeField::NoDateTime) } => {
            *expr = call("floor", vec![take(number)]);
        }
        // The zone, which had to be a literal, became part of the type of the unchanged instant.
        Expr::AtTimeZone { timestamp, time_zone } => {
            if let Expr::Value(ValueWithSpan { value: Value::SingleQuotedString(zone), .. }) = &**time_zone {
                let zoned_type = format!("Timestamp(Nanosecond, Some(\"{zone}\"))");
                *expr = call("arrow_cast", vec![take(timestamp), string(&zoned_type)]);
            }
        }
        _ => {}
    }
}

/// With an exponent, a literal such as `0.19` stays a DOUBLE beside a DECIMAL.
fn make_approximate(mut operand: &mut Expr) {
    while let Expr::Nested(inner) | Expr::UnaryOp { expr: inner, .. } = operand {
        operand = inner;
    }
    if numbers::exact(operand).is_none()
        && let Expr::Value(ValueWithSpan { value: Value::Number(digits, _), .. }) = operand
        && digits.contains('.')
        && !digits.contains(['e', 'E'])
    {
        digits.push_str("e0");
    }
}

/// Only a worker knows the columns of `*`, so it gets a hint to order them as 0.3.0 did.
pub(super) fn join_hint(select: &Select) -> Option<OptimizerHint> {
    let has_join = select
        .from
        .iter()
        .any(|from| !from.joins.is_empty() || matches!(from.relation, TableFactor::NestedJoin { .. }));
    has_join.then(|| OptimizerHint { text: " 0.3 ".to_owned(), style: OptimizerHintStyle::MultiLine })
}
