//! Keeps joins from claiming properties of their inputs that their output lacks, for which DataFusion would omit a sort or end a
//! group early.
//!
//! - A constant column is no longer constant where an outer join pads it with NULL.
//! - The order of the build side restarts for each probe row, so it does not refine the order of the probe side.

use std::fmt;
use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{JoinType, Statistics};
use datafusion::error::Result as DfResult;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::EquivalenceProperties;
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::statistics::{ChildStats, StatisticsArgs};
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties,
    replace_children_if_necessary,
};
use stevedore_compute::execution::wrapped_exec::{ExpressionVisitor, Plan};

/// Runs after the build sides are chosen.
pub(super) fn hide_properties(node: Plan) -> DfResult<Transformed<Plan>> {
    let hashed = node.downcast_ref().map(HashJoinExec::join_type);
    let hidden = match hashed.or_else(|| node.downcast_ref().map(NestedLoopJoinExec::join_type)) {
        Some(JoinType::Full) => [true, true],
        Some(JoinType::Left) => [false, true],
        Some(JoinType::Right) => [true, false],
        Some(JoinType::Inner) if node.children().into_iter().all(may_be_sorted) => [true, false],
        _ => return Ok(Transformed::no(node)),
    };
    let inputs = node.children().into_iter().zip(hidden);
    let inputs =
        inputs.map(|(input, hide)| if hide { OpaqueExec::plan(input) } else { Arc::clone(input) }).collect();
    replace_children_if_necessary(node, inputs).map(Transformed::yes)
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

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        vec![ChildStats::At(partition)]
    }

    fn statistics_from_inputs(
        &self,
        inputs: &[Arc<Statistics>],
        _: &StatisticsArgs,
    ) -> DfResult<Arc<Statistics>> {
        Ok(Arc::clone(&inputs[0]))
    }

    fn apply_expressions(&self, _: ExpressionVisitor<'_>) -> DfResult<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DfResult<SendableRecordBatchStream> {
        self.input.execute(partition, context)
    }
}
