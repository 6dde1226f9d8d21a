//! Converts the arguments of string functions and operators to strings.

use datafusion::error::Result as DfResult;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{BinaryExpr, Expr, Like, Operator};
use stevedore_compute::functions::VARIANT_TEXT;

use super::Context;

/// Functions that take string arguments.
const OF_TEXT: &[&str] = &[
    "upper",
    "lower",
    "length",
    "char_length",
    "character_length",
    "concat",
    "concat_ws",
    "substr",
    "substring",
    "trim",
    "btrim",
    "ltrim",
    "rtrim",
    "replace",
    "split_part",
    "starts_with",
    "ends_with",
    "strpos",
    "position",
    "contains",
    "reverse",
    "left",
    "right",
    "lpad",
    "rpad",
    "regexp_like",
    "regexp_match",
    "regexp_replace",
    "regexp_count",
    "ascii",
    "initcap",
    "octet_length",
    "bit_length",
    "repeat",
    "levenshtein",
    "translate",
];

pub(super) fn rewrite(cx: &Context<'_>, mut expr: Expr) -> DfResult<Expr> {
    let operands = match &mut expr {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) if is_text_operator(*op) => {
            vec![left.as_mut(), right.as_mut()]
        }
        Expr::Like(Like { expr, pattern, .. }) | Expr::SimilarTo(Like { expr, pattern, .. }) => {
            vec![expr.as_mut(), pattern.as_mut()]
        }
        Expr::ScalarFunction(ScalarFunction { func, args }) if OF_TEXT.contains(&func.name()) => {
            args.iter_mut().collect()
        }
        _ => Vec::new(),
    };
    for operand in operands.into_iter().filter(|operand| cx.is_variant(operand)) {
        cx.wrap(VARIANT_TEXT, operand)?;
    }
    Ok(expr)
}

fn is_text_operator(op: Operator) -> bool {
    matches!(
        op,
        Operator::StringConcat
            | Operator::RegexMatch
            | Operator::RegexIMatch
            | Operator::RegexNotMatch
            | Operator::RegexNotIMatch
            | Operator::LikeMatch
            | Operator::ILikeMatch
            | Operator::NotLikeMatch
            | Operator::NotILikeMatch
    )
}
