//! A choice between a VARIANT and a string is a string. If that string is then parsed as JSON, as it is for a VARIANT column,
//! the VARIANT must contribute its JSON text: without its quotes, `"12"` would become a number.

use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan};
use stevedore_compute::functions::variant::encoding::json_instead_of_text;
use stevedore_types::sql_type::SqlType;

use crate::planning::coercion::sites;
use crate::planning::rewriting::keeping_name;

/// Prepares a typed expression for a cast to `target`. Its type does not change.
pub fn fit_to_target(value: &mut Expr, target: &SqlType) {
    match (value, target) {
        (Expr::Alias(alias), _) => fit_to_target(&mut alias.expr, target),
        (value, SqlType::Variant) => {
            json_instead_of_text(value);
            sites::choices(value).into_iter().for_each(|choice| fit_to_target(choice, target));
        }
        _ => {}
    }
}

/// Applies [`fit_to_target`] to the last items of the select lists that produce the result of a query.
pub(crate) fn fit_to_targets(plan: LogicalPlan, targets: &[SqlType]) -> DfResult<LogicalPlan> {
    let fitted = plan.transform_down(|mut node| {
        match &mut node {
            LogicalPlan::Union(_)
            | LogicalPlan::Distinct(Distinct::All(_))
            | LogicalPlan::Sort(_)
            | LogicalPlan::Limit(_) => {
                return Ok(Transformed::no(node));
            }
            LogicalPlan::Projection(projection) => {
                for (value, target) in projection.expr.iter_mut().rev().zip(targets.iter().rev()) {
                    let fit = |mut value| {
                        fit_to_target(&mut value, target);
                        Ok(Transformed::yes(value))
                    };
                    *value = keeping_name(std::mem::take(value), &fit)?.data;
                }
            }
            _ => {}
        }
        Ok(Transformed::new(node, true, TreeNodeRecursion::Jump))
    });
    Ok(fitted?.data)
}
