//! Restricts filter pushdown to the conditions that mean the same below a node as above it.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::utils::split_conjunction_owned;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan};

use super::Rewrite;
use crate::planning::relational::nodes::{self, has_expression};
use crate::planning::relational::shared::is_shared;

pub(super) fn push_down(mut plan: LogicalPlan, rule: Rewrite<'_>) -> DfResult<Transformed<LogicalPlan>> {
    let mut conditions = Vec::new();
    while let LogicalPlan::Filter(filter) = plan {
        conditions.extend(split_conjunction_owned(filter.predicate).into_iter().map(with_literal_last));
        plan = Arc::unwrap_or_clone(filter.input);
    }
    let is_random = matches!(plan, LogicalPlan::Join(_)) && has_expression(&plan, Expr::is_volatile_node);
    if is_random || is_shared(&plan) {
        return nodes::filter(plan, conditions).map(Transformed::no);
    }
    let mut seen = HashSet::new();
    conditions.retain(|condition| condition.is_volatile() || seen.insert(condition.clone()));
    let (movable, kept) = conditions.into_iter().partition(|condition| can_pass(condition, &plan));
    rule(nodes::filter(plan, movable)?)?.map_data(|plan| nodes::filter(plan, kept))
}

fn can_pass(condition: &Expr, node: &LogicalPlan) -> bool {
    match node {
        LogicalPlan::TableScan(_) | LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) => true,
        // Below a join or FLATTEN, `rand() < 0.1` would keep either all rows that stem from an input row or none.
        _ if condition.is_volatile() => false,
        // A total has a row even if its input has none.
        LogicalPlan::Aggregate(aggregate) => {
            condition.any_column_refs() && !aggregate.group_expr.iter().any(Expr::is_volatile)
        }
        _ => true,
    }
}

/// The rule takes `1 = a AND a = 1` for a contradiction, and `1 < a` for no stricter than `a >= 1`.
fn with_literal_last(mut condition: Expr) -> Expr {
    if let Expr::BinaryExpr(BinaryExpr { left, op, right }) = &mut condition
        && let (Expr::Literal(..), Expr::Column(_), Some(swapped)) =
            (left.as_ref(), right.as_ref(), op.swap())
    {
        std::mem::swap(left, right);
        *op = swapped;
    }
    condition
}
