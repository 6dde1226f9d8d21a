//! Recovers the digits of numeric literals.
//!
//! The coordinator leaves a literal a DOUBLE only if that displays as it was written.

use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, lit};
use datafusion::sql::sqlparser::ast;
use stevedore_compute::functions::numbers::decimals::{Digits, MAX_DIGITS};
use stevedore_compute::functions::numbers::rounding::TRUNCATE;
use stevedore_compute::functions::numbers::{AS_DOUBLE, AS_WRITTEN, ROUNDED_SCALE};
use stevedore_compute::functions::{CAST, DIVIDE, TRY_CAST};

use super::Context;

/// Casts operands of arithmetic such as `1e-3` to DOUBLE, which the exponent asks for. A planned literal no longer shows it.
pub(in crate::planning::coercion) fn keep_exponents_approximate(expr: &mut ast::Expr) {
    use ast::BinaryOperator::{Divide, Minus, Modulo, Multiply, Plus};
    let ast::Expr::BinaryOp { left, op: Plus | Minus | Multiply | Divide | Modulo, right } = expr else {
        return;
    };
    for operand in [left, right].into_iter().filter(|operand| has_exponent(operand)) {
        let (expr, data_type) = (operand.clone(), ast::DataType::DoublePrecision);
        **operand = ast::Expr::Cast { kind: ast::CastKind::Cast, expr, data_type, format: None };
    }
}

fn has_exponent(expr: &ast::Expr) -> bool {
    match expr {
        ast::Expr::Nested(expr) | ast::Expr::UnaryOp { expr, .. } => has_exponent(expr),
        ast::Expr::Value(literal) => {
            matches!(&literal.value, ast::Value::Number(text, _) if text.contains(['e', 'E']))
        }
        _ => false,
    }
}

fn number(expr: &Expr) -> Option<&ScalarValue> {
    match expr {
        Expr::Literal(
            value @ (ScalarValue::Float64(_) | ScalarValue::Int64(_) | ScalarValue::UInt64(_)),
            _,
        ) => Some(value),
        Expr::ScalarFunction(call) if call.name() == AS_WRITTEN => number(call.args.first()?),
        _ => None,
    }
}

fn value_of(expr: &Expr) -> Option<f64> {
    match number(expr)? {
        ScalarValue::Float64(value) => *value,
        ScalarValue::Int64(value) => value.map(|value| value as f64),
        ScalarValue::UInt64(value) => value.map(|value| value as f64),
        _ => None,
    }
}

/// The absolute value of a numeric literal.
pub(in crate::planning::coercion) fn magnitude(expr: &Expr) -> Option<f64> {
    value_of(expr).map(f64::abs)
}

/// Parses a number without an exponent into its unscaled value and its digits.
fn parse(text: &str) -> Option<(i128, Digits)> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let unscaled = format!("{whole}{fraction}").parse().ok().filter(|_| !fraction.starts_with(['-', '+']))?;
    let whole = whole.trim_start_matches(['-', '+', '0']).len() as u32;
    Some((unscaled, Digits { whole, scale: fraction.len() as u32 }))
        .filter(|(_, all)| all.total() <= MAX_DIGITS)
}

/// The narrowest DECIMAL literal for a number or a string that holds one.
pub(in crate::planning::coercion) fn decimal_literal(expr: &Expr) -> Option<(Expr, Digits)> {
    let (unscaled, digits) = parse(expr.as_literal().or_else(|| number(expr))?.to_string().trim_ascii())?;
    Some((
        lit(ScalarValue::Decimal128(Some(unscaled), digits.total().max(1) as u8, digits.scale as i8)),
        digits,
    ))
}

/// The reciprocal of a literal such as 100 or 0.25, if it has few enough digits.
pub(super) fn reciprocal(expr: &Expr) -> Option<(Expr, Digits)> {
    let inverse = value_of(expr)?.recip();
    let ((left, written), (right, digits)) =
        (parse(&number(expr)?.to_string())?, parse(&inverse.to_string())?);
    let is_exact = left.checked_mul(right)? == 10i128.checked_pow(written.scale + digits.scale)?;
    (is_exact && digits.scale <= ROUNDED_SCALE).then(|| (lit(inverse), digits))
}

/// The digits of the exact value of a DOUBLE that is computed from literals and integers, such as `1 - 0.07`. Rounding the
/// DOUBLE to them removes its error.
pub(super) fn written_digits(cx: &Context<'_>, expr: &Expr) -> Option<Digits> {
    let of = |expr: &Expr| written_digits(cx, expr);
    let union = |all: Digits, expr: &Expr| Some(all.union(of(expr)?));
    let product = |l: Digits, r: Digits| Digits { whole: l.whole + r.whole, scale: l.scale + r.scale };
    let digits = match expr {
        Expr::Literal(value, _) if value.is_null() => Digits::default(),
        Expr::Literal(..) => {
            decimal_literal(expr).filter(|(_, all)| all.whole + ROUNDED_SCALE <= MAX_DIGITS)?.1
        }
        Expr::Alias(alias) => of(&alias.expr)?,
        Expr::Negative(inner) => of(inner)?,
        Expr::Cast(cast) if matches!(cast.expr.as_literal(), Some(ScalarValue::Float64(_))) => return None,
        Expr::Cast(cast) if *cast.field.data_type() == DataType::Float64 => of(&cast.expr)?,
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Multiply, right }) => {
            product(of(right)?, of(left)?)
        }
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Plus | Operator::Minus, right }) => {
            let digits = of(right)?.union(of(left)?);
            Digits { whole: digits.whole + 1, ..digits }
        }
        Expr::Case(case) => {
            let branches = case.when_then_expr.iter().map(|(_, then)| then).chain(&case.else_expr);
            branches.map(AsRef::as_ref).try_fold(Digits::default(), union)?
        }
        Expr::ScalarFunction(call) if call.name() == DIVIDE => {
            let (dividend, divisors) = call.args.split_first()?;
            let divide = |all: Digits, divisor: &Expr| Some(product(all, reciprocal(divisor)?.1));
            product(divisors.iter().try_fold(Digits::default(), divide)?, of(dividend)?)
        }
        Expr::ScalarFunction(call)
            if matches!(call.name(), AS_DOUBLE | "coalesce" | "nullif" | "greatest" | "least" | "abs") =>
        {
            call.args.iter().try_fold(Digits::default(), union)?
        }
        _ => Digits::of(&cx.type_of(expr).filter(DataType::is_integer)?)?,
    };
    (digits.scale <= ROUNDED_SCALE).then_some(digits)
}

/// Converts an expression to a DECIMAL with its [`written_digits`].
pub(super) fn as_written(cx: &Context<'_>, expr: &mut Expr, digits: Digits) -> DfResult<()> {
    *expr = cx.call(AS_WRITTEN, vec![std::mem::take(expr), lit(digits.to_type().to_string())])?;
    Ok(())
}

/// Whether the scale of a DECIMAL stems from a literal and not from a declared type. Such a scale says nothing about the digits
/// that a user wants: `100.0 * a / b` must not be rounded to a few places.
pub(super) fn has_written_operand(expr: &Expr) -> bool {
    let search = expr.apply(|expr| {
        Ok(match expr {
            Expr::ScalarFunction(call) if matches!(call.name(), AS_WRITTEN | TRUNCATE) => {
                TreeNodeRecursion::Stop
            }
            Expr::ScalarFunction(call) if matches!(call.name(), CAST | TRY_CAST) => TreeNodeRecursion::Jump,
            Expr::BinaryExpr(_) | Expr::Between(_) | Expr::InList(_) => TreeNodeRecursion::Jump,
            _ => TreeNodeRecursion::Continue,
        })
    });
    matches!(search, Ok(TreeNodeRecursion::Stop))
}
