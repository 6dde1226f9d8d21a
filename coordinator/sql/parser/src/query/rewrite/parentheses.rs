//! Adds the parentheses that a tree needs to be parsed back unchanged.
//!
//! `sqlparser` prints operands without parentheses, and workers parse with its generic dialect, whose precedence differs from
//! ours. This pass runs last, so other rewrites can ignore both facts.

use std::ops::ControlFlow;

use sqlparser::ast::{BinaryOperator, Expr, UnaryOperator, VisitMut, VisitorMut};
use stevedore_walk::walk_mut;

use super::expressions::take;

/// How tightly an expression binds in the generic dialect, loosest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Binding {
    /// IS DISTINCT FROM, which takes everything to its right, and rare operators.
    Loosest,
    Or,
    And,
    Not,
    Is,
    Like,
    Comparison,
    BitOr,
    Shift,
    BitAnd,
    Xor,
    Sum,
    Product,
    Sign,
    TimeZone,
    /// Needs no parentheses anywhere.
    Primary,
}

impl Binding {
    fn of_operator(op: &BinaryOperator) -> Self {
        use BinaryOperator as Op;
        match op {
            Op::Or => Self::Or,
            Op::And => Self::And,
            Op::Eq | Op::NotEq | Op::Lt | Op::LtEq | Op::Gt | Op::GtEq | Op::Spaceship => Self::Comparison,
            Op::BitwiseOr => Self::BitOr,
            Op::PGBitwiseShiftLeft | Op::PGBitwiseShiftRight => Self::Shift,
            Op::BitwiseAnd => Self::BitAnd,
            Op::Xor => Self::Xor,
            Op::Plus | Op::Minus => Self::Sum,
            Op::Multiply | Op::Divide | Op::Modulo | Op::StringConcat => Self::Product,
            _ => Self::Loosest,
        }
    }
}

/// An operator and those of its operands that no bracket encloses.
struct Operation<'a> {
    binding: Binding,
    /// The operand that may bind as loosely as the operator, as on the left of `a - b - c`.
    chained: Option<&'a mut Expr>,
    others: [Option<&'a mut Expr>; 2],
}

impl<'a> Operation<'a> {
    fn of(expr: &'a mut Expr) -> Self {
        let unary =
            |binding, operand: &'a mut Expr| Self { binding, chained: Some(operand), others: [None, None] };
        let binary = |binding, left: &'a mut Expr, right: &'a mut Expr| Self {
            binding,
            chained: Some(left),
            others: [Some(right), None],
        };
        match expr {
            Expr::BinaryOp { left, op, right }
            | Expr::AnyOp { left, compare_op: op, right, .. }
            | Expr::AllOp { left, compare_op: op, right } => binary(Binding::of_operator(op), left, right),
            Expr::IsDistinctFrom(left, right) | Expr::IsNotDistinctFrom(left, right) => {
                binary(Binding::Loosest, left, right)
            }
            Expr::UnaryOp { op: UnaryOperator::Not, expr } => unary(Binding::Not, expr),
            // Signs do not chain, because `--` starts a comment.
            Expr::UnaryOp { op: UnaryOperator::Minus | UnaryOperator::Plus, expr } => {
                Self { binding: Binding::Sign, chained: None, others: [Some(expr), None] }
            }
            Expr::UnaryOp { expr, .. } => unary(Binding::Loosest, expr),
            Expr::IsNull(expr)
            | Expr::IsNotNull(expr)
            | Expr::IsTrue(expr)
            | Expr::IsNotTrue(expr)
            | Expr::IsFalse(expr)
            | Expr::IsNotFalse(expr)
            | Expr::IsUnknown(expr)
            | Expr::IsNotUnknown(expr) => unary(Binding::Is, expr),
            Expr::Like { expr, pattern, .. }
            | Expr::ILike { expr, pattern, .. }
            | Expr::SimilarTo { expr, pattern, .. } => binary(Binding::Like, expr, pattern),
            Expr::InList { expr, .. } | Expr::InSubquery { expr, .. } => unary(Binding::Comparison, expr),
            Expr::Between { expr, low, high, .. } => {
                Self { others: [Some(low), Some(high)], ..unary(Binding::Comparison, expr) }
            }
            Expr::AtTimeZone { timestamp, time_zone } => binary(Binding::TimeZone, timestamp, time_zone),
            Expr::CompoundFieldAccess { root: expr, .. } | Expr::Position { expr, .. } => {
                unary(Binding::Primary, expr)
            }
            _ => Self { binding: Binding::Primary, chained: None, others: [None, None] },
        }
    }
}

pub(super) fn add(tree: &mut impl VisitMut) {
    let _ = walk_mut(tree, &mut Parentheses);
}

struct Parentheses;

impl VisitorMut for Parentheses {
    type Break = ();

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        let Operation { binding, chained, others } = Operation::of(expr);
        // These operators have no single precedence, so assume the worst on each side.
        let binding = if binding == Binding::Loosest { Binding::Sign } else { binding };
        let chained = chained.into_iter().map(|operand| (operand, true));
        for (operand, may_equal) in
            chained.chain(others.into_iter().flatten().map(|operand| (operand, false)))
        {
            let inner = Operation::of(operand).binding;
            if inner < binding || inner == binding && !may_equal {
                *operand = Expr::Nested(Box::new(take(operand)));
            }
        }
        ControlFlow::Continue(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use sqlparser::dialect::GenericDialect;
    use sqlparser::parser::Parser;

    use super::*;

    /// Each operand position, marked by `_`.
    fn positions() -> Vec<String> {
        let binary = "OR,AND,=,<,<=>,|,<<,&,XOR,+,-,*,%,||,~,@>,&&,LIKE,NOT ILIKE,SIMILAR TO,IS DISTINCT FROM,AT TIME ZONE";
        let others = "NOT _,-_,+_,~_,_ IS NULL,_ IS NOT TRUE,_ IN (1),_ IN (SELECT 1),_ > ALL (SELECT 1),_[1],\
                      _ BETWEEN 1 AND 2,a BETWEEN _ AND 2,a BETWEEN 1 AND _,POSITION(_ IN a)";
        let sides = binary.split(',').flat_map(|op| [format!("_ {op} b"), format!("a {op} _")]);
        sides.chain(others.split(',').map(str::to_owned)).collect()
    }

    struct Unwrap;

    impl VisitorMut for Unwrap {
        type Break = ();

        fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
            if let Expr::Nested(inner) = expr {
                *expr = take(inner);
            }
            ControlFlow::Continue(())
        }
    }

    fn bare_tree(sql: &str) -> Expr {
        let mut expr = Parser::new(&GenericDialect).try_with_sql(sql).unwrap().parse_expr().unwrap();
        let _ = walk_mut(&mut expr, &mut Unwrap);
        expr
    }

    #[test]
    fn every_pair_of_operators_is_parsed_back_unchanged() {
        let positions = positions();
        for outer in &positions {
            // Consecutive subscripts are parsed as one chain.
            for inner in positions.iter().filter(|inner| *inner != "_[1]") {
                let tree = bare_tree(&outer.replace('_', &format!("({})", inner.replace('_', "c"))));
                let mut rendered = tree.clone();
                add(&mut rendered);
                assert_eq!(bare_tree(&rendered.to_string()), tree, "{rendered}");
            }
        }
    }
}
