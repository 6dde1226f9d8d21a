//! A NULL variable has the type of its value, but gives it up for a fallback such as `coalesce(:last_run, 'never')`.

use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{Expr, lit};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use stevedore_types::sql_type::SqlType;

use super::{Context, Role};
use crate::planning::relational::nodes::contains;

/// Removes the type of constant NULLs if all other choices are strings, and one is not valid for that type.
pub(super) fn unify(cx: &Context<'_>, role: Role, operands: &mut [&mut Expr]) -> DfResult<()> {
    if role != Role::Choice || !operands.iter().any(|operand| is_call_on_null(operand)) {
        return Ok(());
    }
    let (texts, others): (Vec<_>, Vec<_>) = operands.iter_mut().partition(|operand| cx.is_text(operand));
    if texts.is_empty()
        || !others.iter().all(|other| constant_value(other).is_some_and(|value| value.is_null()))
    {
        return Ok(());
    }
    let fallbacks: Vec<ScalarValue> = texts.iter().filter_map(|text| constant_value(text)).collect();
    for null in others {
        let Some(Ok(ty)) = cx.type_of(null).as_ref().map(SqlType::from_arrow) else { continue };
        if fallbacks.iter().any(|fallback| !cx.can_cast(fallback, &ty)) {
            **null = lit(ScalarValue::Null);
        }
    }
    Ok(())
}

fn is_call_on_null(expr: &Expr) -> bool {
    let is_null = |part: &Expr| part.as_literal().is_some_and(ScalarValue::is_null);
    matches!(expr, Expr::ScalarFunction(_) | Expr::Cast(_)) && contains(expr, is_null)
}

/// `None` if the expression is not constant, or is invalid, which its evaluation reports.
fn constant_value(expr: &Expr) -> Option<ScalarValue> {
    if expr.any_column_refs() {
        return None;
    }
    let simplifier = ExprSimplifier::new(SimplifyContext::default());
    let coerced = simplifier.coerce(expr.clone(), &DFSchema::empty()).ok()?;
    simplifier.simplify(coerced).ok()?.as_literal().cloned()
}
