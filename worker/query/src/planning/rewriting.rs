//! Changes the expressions of a plan node without changing the names of its columns.

use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeContainer};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection};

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
    map_expressions(plan, |expr| if names_its_output { keeping_name(expr, change) } else { change(expr) })
}

/// Keeps the node's schema, so the new expressions may refer to columns that its input has yet to get.
pub(crate) fn map_expressions(
    plan: LogicalPlan,
    change: impl FnMut(Expr) -> DfResult<Transformed<Expr>>,
) -> DfResult<Transformed<LogicalPlan>> {
    let LogicalPlan::Projection(Projection { expr, input, schema, .. }) = plan else {
        return plan.map_expressions(change);
    };
    expr.map_elements(change)?
        .map_data(|items| Projection::try_new_with_schema(items, input, schema).map(LogicalPlan::Projection))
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
