//! Keeps sorts from moving below LIMIT and OFFSET, where they would change which rows are taken and how many. Below
//! the last stage of an aggregate, a sort with a limit would count partial groups.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::error::Result as DfResult;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::projection::ProjectionExec;
use stevedore_compute::execution::wrapped_exec::Plan;

/// Puts a projection of all columns above each limit and aggregate. Sorts do not pass it, and a later rule removes it.
pub(super) fn block_sorts(node: Plan) -> DfResult<Transformed<Plan>> {
    let aggregate = node.downcast_ref::<AggregateExec>();
    let completes_groups = aggregate.is_some_and(|aggregate| *aggregate.mode() != AggregateMode::Partial);
    if !completes_groups && !node.is::<GlobalLimitExec>() {
        return Ok(Transformed::no(node));
    }
    let schema = node.schema();
    let columns = schema.fields().iter().enumerate().map(|(index, field)| {
        (Arc::new(Column::new(field.name(), index)) as Arc<dyn PhysicalExpr>, field.name().clone())
    });
    Ok(Transformed::yes(Arc::new(ProjectionExec::try_new(columns, node)?) as Plan))
}
