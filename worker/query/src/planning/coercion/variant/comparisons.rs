//! Two VARIANTs compare by value. A VARIANT that is compared with another type is cast to it, or to NULL if the cast fails.

use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::expr::InList;
use datafusion::logical_expr::{Between, Expr, ExprSchemable};
use stevedore_compute::functions::VARIANT_COMPARED_TEXT;
use stevedore_compute::functions::variant::encoding::Encoding;
use stevedore_types::sql_type::SqlType;

use super::{encode, to_variant, with_variants};
use crate::planning::coercion::{Context, typed};

pub(super) fn unify(cx: &Context<'_>, operands: &mut [&mut Expr]) -> DfResult<()> {
    // A column that holds a parameter has type Null until the parameter has a value.
    let is_unknown = |operand: &Expr| {
        matches!(operand, Expr::Placeholder(_))
            || operands.len() == 2 && cx.type_of(operand) == Some(DataType::Null)
    };
    if operands.iter().any(|operand| is_unknown(operand)) {
        return Ok(());
    }
    let has_nested_variants = operands
        .iter()
        .filter_map(|operand| with_variants(operand, cx.schema))
        .any(|field| field.data_type().is_nested());
    let other =
        operands.iter().filter_map(|operand| compared_as(cx, operand)).find(|ty| *ty != SqlType::Variant);
    for operand in operands {
        match &other {
            _ if has_nested_variants => by_value(cx, operand)?,
            None => by_value(cx, operand)?,
            Some(SqlType::String) if cx.is_variant(operand) => cx.wrap(VARIANT_COMPARED_TEXT, operand)?,
            Some(ty) if cx.is_variant(operand) => cx.try_cast(operand, ty)?,
            Some(_) => {}
        }
    }
    Ok(())
}

fn by_value(cx: &Context<'_>, operand: &mut Expr) -> DfResult<()> {
    to_variant(cx, operand)?;
    encode(operand, Encoding::Key, cx.schema);
    Ok(())
}

/// The type that a VARIANT is read as beside `other`. Returns `None` for NULL.
fn compared_as(cx: &Context<'_>, other: &Expr) -> Option<SqlType> {
    let (_, field) = other.to_field(cx.schema).ok()?;
    let fits_double = matches!(other, Expr::Literal(ScalarValue::Int64(Some(value)), _)
        if value.unsigned_abs() < 1 << f64::MANTISSA_DIGITS);
    match field.data_type() {
        DataType::Null => None,
        // This type rounds neither large integers (as DOUBLE does) nor fractions (as BIGINT does).
        DataType::Int64 | DataType::UInt64 if !fits_double => Some(SqlType::Decimal(38, 10)),
        DataType::Decimal128(_, scale) => Some(SqlType::Decimal(38, (*scale).max(10).unsigned_abs())),
        ty if ty.is_integer() => Some(SqlType::Float64),
        _ => SqlType::from_arrow_field(&field).ok(),
    }
}

/// Whether the comparisons of `tested` with `values` involve a VARIANT and need different types.
fn is_mixed<'a>(cx: &Context<'_>, tested: &Expr, mut values: impl Iterator<Item = &'a Expr> + Clone) -> bool {
    let mut types = values.clone().filter_map(|value| compared_as(cx, value));
    (cx.is_variant(tested) || values.any(|value| cx.is_variant(value)))
        && types.next().is_some_and(|first| types.any(|ty| ty != first))
}

/// Splits an IN, BETWEEN or CASE into comparisons that each need one type.
pub(super) fn expand(cx: &Context<'_>, expr: Expr) -> DfResult<Expr> {
    let negate = |test: Expr, negated| if negated { Expr::Not(Box::new(test)) } else { test };
    match expr {
        Expr::InList(InList { expr, list, negated }) if is_mixed(cx, &expr, list.iter()) => {
            let test = |values| typed(cx, expr.clone().in_list(values, false));
            let tests = by_type(cx, list).map(test).collect::<DfResult<Vec<_>>>()?;
            Ok(negate(tests.into_iter().reduce(Expr::or).unwrap_or_default(), negated))
        }
        Expr::Between(Between { expr, negated, low, high })
            if is_mixed(cx, &expr, [&*low, &*high].into_iter()) =>
        {
            Ok(negate(typed(cx, expr.clone().gt_eq(*low))?.and(typed(cx, expr.lt_eq(*high))?), negated))
        }
        Expr::Case(mut case) => {
            let values = case.when_then_expr.iter().map(|(when, _)| when.as_ref());
            if let Some(tested) = case.expr.take_if(|tested| is_mixed(cx, tested, values)) {
                for (when, _) in &mut case.when_then_expr {
                    **when = typed(cx, Expr::eq(*tested.clone(), std::mem::take(when)))?;
                }
            }
            Ok(Expr::Case(case))
        }
        other => Ok(other),
    }
}

fn by_type(cx: &Context<'_>, values: Vec<Expr>) -> impl Iterator<Item = Vec<Expr>> {
    let mut groups: Vec<(_, Vec<Expr>)> = Vec::new();
    for value in values {
        let ty = compared_as(cx, &value);
        match groups.iter_mut().find(|(known, _)| *known == ty) {
            Some((_, group)) => group.push(value),
            None => groups.push((ty, vec![value])),
        }
    }
    groups.into_iter().map(|(_, group)| group)
}
