//! Keeps the rules that remove columns and nodes from removing necessary ones.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection};

use super::Rewrite;
use crate::planning::relational::{dependencies, nodes};

/// The rule drops group keys that seem to depend on others, and one of two equal projections such as `id + 1 AS id`.
pub(super) fn prune(plan: LogicalPlan, rule: Rewrite<'_>) -> DfResult<Transformed<LogicalPlan>> {
    let guarded = plan.transform_up(|mut node| {
        match &mut node {
            LogicalPlan::Aggregate(aggregate) => {
                aggregate.input = dependencies::verified(Arc::clone(&aggregate.input))?
            }
            LogicalPlan::Projection(projection) if repeats_input(projection) => {
                projection.input = nodes::extend(projection.input.as_ref().clone(), [])?.into();
            }
            _ => return Ok(Transformed::no(node)),
        }
        Ok(Transformed::yes(node))
    })?;
    rule(guarded.data)
}

fn repeats_input(projection: &Projection) -> bool {
    matches!(&*projection.input, LogicalPlan::Projection(input) if input.expr == projection.expr)
        && !projection.expr.iter().all(|item| matches!(item, Expr::Column(_)))
}
