//! Compares strings with numbers by value.
//!
//! A string that is not a number fails an ordering comparison, and equals no number. As the field of a text file, it fails both.

use arrow::datatypes::DataType;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::expr::InList;
use datafusion::logical_expr::{Between, Case, Expr, lit};
use stevedore_compute::functions::numbers::decimals::{Digits, MAX_DIGITS};
use stevedore_compute::functions::numbers::keys::{EQUALITY_KEY, ORDERING_KEY};
use stevedore_types::sql_type::SqlType;

use super::numbers::literals::{decimal_literal, magnitude};
use super::text::is_field;
use super::{Context, Role, typed};

/// The type of a field beside an exact number rounds neither large integers (as DOUBLE does) nor fractions (as BIGINT does).
const FIELD_DIGITS: Digits = Digits { whole: MAX_DIGITS, scale: 10 };
/// Below this magnitude, a DOUBLE has more fractional digits than that type.
const SMALL_NUMBER: f64 = 1e5;

pub(super) fn unify(cx: &Context<'_>, role: Role, operands: &mut [&mut Expr]) -> DfResult<()> {
    if role == Role::Choice {
        return Ok(());
    }
    let (mut texts, mut numbers, mut types) = (Vec::new(), Vec::new(), Vec::new());
    let mut tests_text = false;
    for (index, operand) in operands.iter_mut().enumerate() {
        match cx.type_of(operand) {
            Some(ty) if ty.is_numeric() => {
                numbers.push(&mut **operand);
                types.push(ty);
            }
            Some(ty) if ty.is_string() && !tests_text && !cx.is_variant(operand) => {
                texts.push(&mut **operand);
                tests_text = index == 0;
            }
            Some(DataType::Null) if !matches!(operand, Expr::Placeholder(_)) => {}
            _ => return Ok(()),
        }
    }
    if texts.is_empty() || numbers.is_empty() {
        return Ok(());
    }
    let digits = types.iter().filter_map(Digits::of).reduce(Digits::union);
    if texts.iter().any(|text| is_field(text, cx.schema)) {
        let are_small =
            numbers.iter().all(|number| magnitude(number).is_some_and(|size| size < SMALL_NUMBER));
        let ty =
            digits.filter(|_| !are_small).map_or(SqlType::Float64, |all| all.union(FIELD_DIGITS).to_type());
        return texts.into_iter().try_for_each(|text| cx.cast(text, &ty));
    }
    // Converting only the literals keeps the comparison usable for pruning.
    if let Some(literals) =
        texts.iter().map(|text| numeric_literal(text, digits, &types)).collect::<Option<Vec<_>>>()
    {
        texts.into_iter().zip(literals).for_each(|(text, literal)| *text = literal);
        return Ok(());
    }
    let key = if role == Role::Equality { EQUALITY_KEY } else { ORDERING_KEY };
    for operand in texts.into_iter().chain(numbers) {
        *operand = cx.call(key, vec![std::mem::take(operand), lit(i64::from(digits.is_none()))])?;
    }
    Ok(())
}

/// The number in a string literal, for comparison with numbers of these types. `digits` describes the exact ones.
fn numeric_literal(literal: &Expr, digits: Option<Digits>, types: &[DataType]) -> Option<Expr> {
    let text = literal.as_literal()?.try_as_str()??.trim_ascii();
    match digits {
        Some(digits) => text.parse::<i64>().ok().filter(|_| digits.scale == 0).map(lit).or_else(|| {
            let (decimal, own) = decimal_literal(literal)?;
            (own.union(digits).total() <= MAX_DIGITS).then_some(decimal)
        }),
        None if types.contains(&DataType::Float64) => text.parse::<f64>().ok().map(lit),
        None => text.parse::<f32>().ok().map(lit),
    }
}

/// Splits a test of a string against both strings and numbers, which have no common type.
pub(super) fn rewrite(cx: &Context<'_>, expr: Expr) -> DfResult<Expr> {
    // Even a field is expected to hold words here, so it is not cast.
    let key = |operand| cx.call(EQUALITY_KEY, vec![operand, lit(0i64)]);
    Ok(match expr {
        Expr::InList(InList { expr, list, negated }) if needs_split(cx, &expr, &list) => {
            let (texts, numbers): (Vec<_>, Vec<_>) = list.into_iter().partition(|item| cx.is_text(item));
            let keys = numbers.into_iter().map(key).collect::<DfResult<_>>()?;
            let (texts, numbers) = (expr.clone().in_list(texts, negated), key(*expr)?.in_list(keys, negated));
            if negated { texts.and(numbers) } else { texts.or(numbers) }
        }
        Expr::Between(Between { expr, negated, low, high }) if needs_split(cx, &expr, [&*low, &*high]) => {
            let test = typed(cx, expr.clone().gt_eq(*low))?.and(typed(cx, expr.lt_eq(*high))?);
            if negated { !test } else { test }
        }
        Expr::Case(Case { expr: Some(tested), mut when_then_expr, else_expr })
            if needs_split(cx, &tested, when_then_expr.iter().map(|(when, _)| when.as_ref())) =>
        {
            for (when, _) in &mut when_then_expr {
                let (tested, value) = (tested.as_ref().clone(), std::mem::take(when.as_mut()));
                **when = if cx.is_text(&value) { tested.eq(value) } else { key(tested)?.eq(key(value)?) };
            }
            Expr::Case(Case::new(None, when_then_expr, else_expr))
        }
        other => other,
    })
}

fn needs_split<'a>(
    cx: &Context<'_>,
    tested: &Expr,
    others: impl IntoIterator<Item = &'a Expr> + Clone,
) -> bool {
    others.clone().into_iter().any(|other| cx.type_of(other).is_some_and(|ty| ty.is_numeric()))
        && others.into_iter().any(|other| cx.is_text(other))
        && cx.is_text(tested)
        && !tested.is_volatile()
}
