//! The operator that runs a [`SharedNode`]. It keeps the rows in the query's memory.

use std::fmt;
use std::sync::{Arc, OnceLock};

use arrow::array::RecordBatch;
use async_trait::async_trait;
use datafusion::catalog::Session;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::{DataFusionError, Result as DfResult, SharedResult};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{LogicalPlan, UserDefinedLogicalNode};
use datafusion::physical_expr::EquivalenceProperties;
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties, execute_stream,
};
use datafusion::physical_planner::{ExtensionPlanner, PhysicalPlanner};
use futures::future::{BoxFuture, Shared};
use futures::{FutureExt, TryFutureExt, TryStreamExt, stream};
use stevedore_compute::execution::wrapped_exec::{ExpressionVisitor, Plan};

use super::SharedNode;

/// Set by the first reader. Any reader that waits for the rows drives their computation.
pub(super) type Rows = OnceLock<Shared<BoxFuture<'static, SharedResult<Arc<Batches>>>>>;

#[derive(Debug)]
pub(super) struct Batches {
    batches: Vec<RecordBatch>,
    _memory: MemoryReservation,
}

async fn collect(input: Plan, context: Arc<TaskContext>) -> DfResult<Arc<Batches>> {
    let memory = MemoryConsumer::new("SharedExec").register(context.memory_pool());
    let (mut stream, mut batches) = (execute_stream(input, context)?, Vec::new());
    while let Some(batch) = stream.try_next().await? {
        // Batches are often slices of one buffer, which must not be counted for each.
        for column in batch.columns() {
            memory.try_grow(column.to_data().get_slice_memory_size()?)?;
        }
        batches.push(batch);
    }
    Ok(Arc::new(Batches { batches, _memory: memory }))
}

#[derive(Debug)]
struct SharedExec {
    input: Plan,
    rows: Arc<Rows>,
    properties: Arc<PlanProperties>,
}

impl SharedExec {
    fn plan(input: &Plan, rows: &Arc<Rows>) -> Plan {
        let unordered = EquivalenceProperties::new(input.schema());
        let properties = PlanProperties::new(
            unordered,
            Partitioning::UnknownPartitioning(1),
            EmissionType::Final,
            Boundedness::Bounded,
        );
        Arc::new(Self { input: Arc::clone(input), rows: Arc::clone(rows), properties: Arc::new(properties) })
    }
}

impl DisplayAs for SharedExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for SharedExec {
    fn name(&self) -> &str {
        "SharedExec"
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
        Ok(Self::plan(&children[0], &self.rows))
    }

    fn apply_expressions(&self, _: ExpressionVisitor<'_>) -> DfResult<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, _: usize, context: Arc<TaskContext>) -> DfResult<SendableRecordBatchStream> {
        let start = || collect(Arc::clone(&self.input), context).map_err(Arc::new).boxed().shared();
        let rows = self.rows.get_or_init(start).clone().map_err(DataFusionError::Shared);
        let batches = rows.map_ok(|rows| {
            stream::iter((0..rows.batches.len()).map(move |index| Ok(rows.batches[index].clone())))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches.try_flatten_stream())))
    }
}

pub(crate) struct SharedPlanner;

#[async_trait]
impl ExtensionPlanner for SharedPlanner {
    async fn plan_extension(
        &self,
        _: &dyn PhysicalPlanner,
        node: &dyn UserDefinedLogicalNode,
        _: &[&LogicalPlan],
        inputs: &[Plan],
        _: &dyn Session,
        _: &PhysicalPlanningContext,
    ) -> DfResult<Option<Plan>> {
        Ok(node.as_any().downcast_ref::<SharedNode>().map(|node| SharedExec::plan(&inputs[0], &node.rows)))
    }
}
