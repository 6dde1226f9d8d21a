//! Changes the expressions of a plan node without changing the names of its columns.

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan};

/// Applies `change`, which must preserve types, to each expression of one node.
pub(crate) fn rewrite_expressions(
    plan: LogicalPlan,
    change: &impl Fn(Expr) -> DfResult<Transformed<Expr>>,
) -> DfResult<Transformed<LogicalPlan>> {
    let names_its_output = matches!(
        plan,
        LogicalPlan::Projection(_)
            | LogicalPlan::Aggregate(_)
            | LogicalPlan::Window(_)
            | LogicalPlan::Distinct(_)
    );
    plan.map_expressions(|expr| if names_its_output { keeping_name(expr, change) } else { change(expr) })
}

/// Applies `change` to `expr`, or to each key of a grouping set, and keeps the names by which later nodes refer to them.
pub(crate) fn keeping_name(
    expr: Expr,
    change: &impl Fn(Expr) -> DfResult<Transformed<Expr>>,
) -> DfResult<Transformed<Expr>> {
    if matches!(expr, Expr::GroupingSet(_)) {
        return expr.map_children(|key| keeping_name(key, change));
    }
    let name = NamePreserver::new_for_projection().save(&expr);
    let changed = change(expr)?;
    Ok(if changed.transformed { changed.update_data(|expr| name.restore(expr)) } else { changed })
}
