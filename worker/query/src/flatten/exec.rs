//! The operator that runs a [`FlattenNode`].

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arrow::array::RecordBatch;
use arrow::datatypes::{Fields, Schema};
use async_trait::async_trait;
use datafusion::catalog::Session;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::Result as DfResult;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{LogicalPlan, UserDefinedLogicalNode};
use datafusion::physical_expr::EquivalenceProperties;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, Partitioning, PlanProperties,
};
use datafusion::physical_planner::{ExtensionPlanner, PhysicalPlanner};
use futures::{StreamExt, TryStreamExt, stream};
use stevedore_compute::error::to_datafusion;
use stevedore_compute::execution::wrapped_exec::{ExpressionVisitor, Plan};
use stevedore_compute::expand::{Expanded, Expander, Expansion};

use super::FlattenNode;
use crate::planning::batch_rows::DEFAULT_ROWS;

#[derive(Debug, Clone)]
pub(crate) struct FlattenExec {
    input: Plan,
    expansion: Expansion,
    /// The input rows of all partitions so far.
    rows: Arc<AtomicU64>,
    properties: Arc<PlanProperties>,
}

impl FlattenExec {
    pub(crate) fn planner() -> Arc<dyn ExtensionPlanner + Send + Sync> {
        Arc::new(Planner)
    }

    fn plan(input: Plan, expansion: &Expansion, declared: &Schema) -> Plan {
        let (given, repeated) = (input.schema(), declared.fields().len() - expansion.outputs.len());
        let fields: Fields =
            given.fields()[..repeated].iter().chain(&declared.fields()[repeated..]).cloned().collect();
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(Arc::new(Schema::new_with_metadata(fields, given.metadata().clone()))),
            Partitioning::UnknownPartitioning(input.output_partitioning().partition_count()),
            input.pipeline_behavior(),
            input.boundedness(),
        ));
        Arc::new(Self { input, expansion: expansion.clone(), rows: Arc::default(), properties })
    }

    fn expand(&self, batch: &RecordBatch) -> DfResult<impl Iterator<Item = DfResult<RecordBatch>> + use<>> {
        let (schema, rows) = (self.schema(), batch.num_rows() as u64);
        let (columns, arguments) = batch.columns().split_at(schema.fields().len());
        let repeated = columns[..columns.len() - self.expansion.outputs.len()].to_vec();
        let first = self.rows.fetch_add(rows, Ordering::Relaxed);
        let numbers = (first..first + rows).collect();
        let mut expander =
            Expander::new(&self.expansion, repeated, arguments, numbers, schema).map_err(to_datafusion)?;
        let batches =
            std::iter::from_fn(move || expander.next_number().map(|_| expander.next_batch(DEFAULT_ROWS)));
        Ok(batches.map(|expanded| {
            let Expanded { batch, errors, .. } = expanded.map_err(to_datafusion)?;
            errors.into_iter().next().map_or(Ok(batch), |(_, error)| Err(to_datafusion(error)))
        }))
    }
}

impl DisplayAs for FlattenExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {:?}", self.name(), self.expansion.outputs)
    }
}

impl ExecutionPlan for FlattenExec {
    fn name(&self) -> &str {
        "FlattenExec"
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Plan>) -> DfResult<Plan> {
        Ok(Self::plan(children.swap_remove(0), &self.expansion, &self.schema()))
    }

    fn apply_expressions(&self, _: ExpressionVisitor<'_>) -> DfResult<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DfResult<SendableRecordBatchStream> {
        let this = self.clone();
        let batches =
            self.input.execute(partition, context)?.map(move |batch| this.expand(&batch?).map(stream::iter));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches.try_flatten())))
    }
}

struct Planner;

#[async_trait]
impl ExtensionPlanner for Planner {
    async fn plan_extension(
        &self,
        _: &dyn PhysicalPlanner,
        node: &dyn UserDefinedLogicalNode,
        _: &[&LogicalPlan],
        inputs: &[Arc<dyn ExecutionPlan>],
        _: &dyn Session,
        _: &PhysicalPlanningContext,
    ) -> DfResult<Option<Plan>> {
        let found = node.as_any().downcast_ref::<FlattenNode>().zip(inputs.first());
        Ok(found.map(|(flatten, input)| {
            FlattenExec::plan(Arc::clone(input), &flatten.expansion, node.schema().as_arrow())
        }))
    }
}
