//! Converts the arguments of string functions and operators to strings, and plans pattern operators as calls.

use arrow::datatypes::DataType;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{BinaryExpr, Expr, Like, Operator, cast, lit};
use stevedore_compute::functions::{VARIANT_COMPARED_TEXT, VARIANT_TEXT};

use super::Context;

/// Functions that take string arguments.
const OF_TEXT: &[&str] = &[
    "upper",
    "lower",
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

/// The function that converts the VARIANT operands of `expr` to strings.
pub(super) fn text_conversion(expr: &Expr) -> &'static str {
    let only_compares = match expr {
        Expr::BinaryExpr(binary) => binary.op != Operator::StringConcat,
        Expr::ScalarFunction(call) => {
            matches!(call.name(), "starts_with" | "ends_with" | "contains" | "regexp_like")
        }
        other => matches!(other, Expr::Like(_) | Expr::SimilarTo(_)),
    };
    if only_compares { VARIANT_COMPARED_TEXT } else { VARIANT_TEXT }
}

pub(super) fn rewrite(cx: &Context<'_>, mut expr: Expr) -> DfResult<Expr> {
    let conversion = text_conversion(&expr);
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
        cx.wrap(conversion, operand)?;
    }
    match expr {
        Expr::SimilarTo(Like { negated, expr, pattern, escape_char, .. }) => {
            let escape = lit(escape_char.unwrap_or('\\').to_string());
            let matches = cx.call("__similar_to", vec![*expr, *pattern, escape])?;
            Ok(if negated { !matches } else { matches })
        }
        Expr::BinaryExpr(binary) if binary.op == Operator::StringConcat => Ok(concatenation(cx, binary)),
        Expr::ScalarFunction(call)
            if call.name() == "character_length"
                && call.args.iter().any(|value| cx.type_of(value).is_some_and(|ty| ty.is_nested())) =>
        {
            cx.call("length", call.args)
        }
        Expr::BinaryExpr(binary) => regex_match(cx, binary),
        other => Ok(other),
    }
}

/// DataFusion casts an operand of `||` only if the other one is a string.
fn concatenation(cx: &Context<'_>, mut binary: BinaryExpr) -> Expr {
    let needs_cast = |operand: &Expr| {
        cx.type_of(operand)
            .is_some_and(|ty| ty.is_primitive() || matches!(ty, DataType::Boolean | DataType::Null))
    };
    if needs_cast(&binary.right) && needs_cast(&binary.left) {
        for operand in [&mut binary.left, &mut binary.right] {
            **operand = cast(std::mem::take(operand), DataType::Utf8);
        }
    }
    Expr::BinaryExpr(binary)
}

/// `~` and its variants have the syntax and limits of `regexp_like`.
fn regex_match(cx: &Context<'_>, binary: BinaryExpr) -> DfResult<Expr> {
    let (flags, negated) = match binary.op {
        Operator::RegexMatch => ("c", false),
        Operator::RegexIMatch => ("i", false),
        Operator::RegexNotMatch => ("c", true),
        Operator::RegexNotIMatch => ("i", true),
        _ => return Ok(Expr::BinaryExpr(binary)),
    };
    let matches = cx.call("regexp_like", vec![*binary.left, *binary.right, lit(flags)])?;
    Ok(if negated { !matches } else { matches })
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
