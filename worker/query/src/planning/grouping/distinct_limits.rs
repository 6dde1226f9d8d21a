//! Removes the row limit from a DISTINCT whose input turned out to be sorted, for example by a window. DataFusion sets that limit
//! before it places sorts, and cannot run the combination. The LIMIT above it still applies.

use std::sync::Arc;

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result as DfResult;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::AggregateExec;
use stevedore_compute::execution::wrapped_exec::Plan;

#[derive(Debug)]
pub(super) struct DistinctLimits;

impl PhysicalOptimizerRule for DistinctLimits {
    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> DfResult<Plan> {
        let checked = plan.transform_up(|node| {
            if let Some(distinct) = node.as_any().downcast_ref::<AggregateExec>()
                && distinct.limit_options().is_some()
                && !distinct.is_unordered_unfiltered_group_by_distinct()
            {
                return Ok(Transformed::yes(Arc::new(distinct.with_new_limit_options(None)) as Plan));
            }
            Ok(Transformed::no(node))
        });
        checked.data()
    }

    fn name(&self) -> &str {
        "DistinctLimits"
    }

    fn schema_check(&self) -> bool {
        true
    }
}
