//! Merges the partitions of a join's build side again. Where DataFusion removes a needless merge from the probe side, it removes
//! this one instead, and then rejects the plan.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::error::Result as DfResult;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::{Distribution, ExecutionPlanProperties, replace_children_if_necessary};
use stevedore_compute::execution::wrapped_exec::Plan;

pub(super) fn merge(node: Plan) -> DfResult<Transformed<Plan>> {
    let inputs: Vec<Plan> =
        match (&node.children()[..], &node.input_distribution_requirements().into_per_child()[..]) {
            ([build, probe], [Distribution::SinglePartition, _])
                if build.output_partitioning().partition_count() > 1 =>
            {
                vec![Arc::new(CoalescePartitionsExec::new(Arc::clone(build))), Arc::clone(probe)]
            }
            _ => return Ok(Transformed::no(node)),
        };
    replace_children_if_necessary(node, inputs).map(Transformed::yes)
}
