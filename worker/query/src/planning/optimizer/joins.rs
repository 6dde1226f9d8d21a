//! Keeps joins from claiming properties of their inputs that their output lacks, for which DataFusion would omit a sort or end a
//! group early.
//!
//! - A constant column is no longer constant where an outer join pads it with NULL.
//! - The order of the build side restarts for each probe row, so it does not refine the order of the probe side.

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{JoinType, Statistics};
use datafusion::error::Result as DfResult;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::EquivalenceProperties;
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties,
};
use stevedore_compute::execution::wrapped_exec::Plan;

/// Runs after the build sides are chosen.
pub(super) fn hide_properties(node: Plan) -> DfResult<Transformed<Plan>> {
    let hashed = node.as_any().downcast_ref().map(HashJoinExec::join_type);
    let hidden = match hashed.or_else(|| node.as_any().downcast_ref().map(NestedLoopJoinExec::join_type)) {
        Some(JoinType::Full) => [true, true],
        Some(JoinType::Left) => [false, true],
        Some(JoinType::Right) => [true, false],
        Some(JoinType::Inner) if node.children().into_iter().all(may_be_sorted) => [true, false],
        _ => return Ok(Transformed::no(node)),
    };
    let inputs = node.children().into_iter().zip(hidden);
    let inputs =
        inputs.map(|(input, hide)| if hide { OpaqueExec::plan(input) } else { Arc::clone(input) }).collect();
    node.with_new_children(inputs).map(Transformed::yes)
}

/// The sorts that operators require are added later.
fn may_be_sorted(node: &Plan) -> bool {
    node.output_ordering().is_some()
        || node.required_input_ordering().iter().any(Option::is_some)
        || node.children().into_iter().any(may_be_sorted)
}

/// Returns its input, and declares no order and no constant or equal columns.
#[derive(Debug)]
struct OpaqueExec {
    input: Plan,
    properties: Arc<PlanProperties>,
}

impl OpaqueExec {
    fn plan(input: &Plan) -> Plan {
        let properties = input
            .properties()
            .as_ref()
            .clone()
            .with_eq_properties(EquivalenceProperties::new(input.schema()));
        Arc::new(Self { input: Arc::clone(input), properties: Arc::new(properties) })
    }
}

impl DisplayAs for OpaqueExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for OpaqueExec {
    fn name(&self) -> &str {
        "OpaqueExec"
    }

    fn as_any(&self) -> &dyn Any {
        self
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> DfResult<Plan> {
        Ok(Self::plan(&children[0]))
    }

    fn partition_statistics(&self, partition: Option<usize>) -> DfResult<Statistics> {
        self.input.partition_statistics(partition)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DfResult<SendableRecordBatchStream> {
        self.input.execute(partition, context)
    }
}
