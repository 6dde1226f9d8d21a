//! Lets a query stop, and other queries run, while an operator computes for long without reading its input.
//!
//! DataFusion yields only where it reads. Joins, UNNEST and recursion make many rows of few, so they get a yield point. A join with
//! a filter that matches nothing does not even return batches: it runs on a thread of its own, and its filter checks the token.

use std::any::Any;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::task::Poll;

use arrow::array::RecordBatch;
use arrow::datatypes::{DataType, Schema};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{exec_err, internal_err};
use datafusion::error::Result as DfResult;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::coop::make_cooperative;
use datafusion::physical_plan::joins::utils::JoinFilter;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::unnest::UnnestExec;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use futures::StreamExt;
use tokio_util::sync::CancellationToken;

type Plan = Arc<dyn ExecutionPlan>;

/// The same plan, which fails soon after `stop` is cancelled. It must run on a runtime with several threads.
pub(super) fn interruptible(plan: Plan, stop: &CancellationToken) -> DfResult<Plan> {
    if !plan.exists(|node| Ok(multiplies_rows(node)))? {
        return Ok(plan);
    }
    let wrapped = plan.transform_up(|node| {
        // Nothing yields on a thread of its own, so the leaves below check the token too.
        if !multiplies_rows(&node) && !node.children().is_empty() {
            return Ok(Transformed::no(node));
        }
        let filtered = with_checked_filter(&node, stop)?;
        let blocks = filtered.is_some();
        let exec = InterruptExec { input: filtered.unwrap_or(node), stop: stop.clone(), blocks };
        Ok(Transformed::yes(Arc::new(exec) as Plan))
    });
    wrapped.data()
}

fn multiplies_rows(node: &Plan) -> bool {
    let node = node.as_any();
    node.is::<NestedLoopJoinExec>()
        || node.is::<HashJoinExec>()
        || node.is::<CrossJoinExec>()
        || node.is::<UnnestExec>()
        || node.is::<RecursiveQueryExec>()
}

/// If the node is a join with a filter, the same join whose filter checks the token.
fn with_checked_filter(node: &Plan, stop: &CancellationToken) -> DfResult<Option<Plan>> {
    let checked = |filter: &JoinFilter| {
        let condition = Checked { condition: Arc::clone(filter.expression()), stop: stop.clone() };
        JoinFilter::new(Arc::new(condition), filter.column_indices().to_vec(), Arc::clone(filter.schema()))
    };
    if let Some(join) = node.as_any().downcast_ref::<NestedLoopJoinExec>()
        && let Some(filter) = join.filter().map(checked)
    {
        let (left, right) = (Arc::clone(join.left()), Arc::clone(join.right()));
        let projection = join.projection().as_deref().map(<[usize]>::to_vec);
        return Ok(Some(Arc::new(NestedLoopJoinExec::try_new(
            left,
            right,
            Some(filter),
            join.join_type(),
            projection,
        )?)));
    }
    let join = node.as_any().downcast_ref::<HashJoinExec>();
    join.and_then(|join| Some(join.builder().with_filter(Some(checked(join.filter()?))).build_exec()))
        .transpose()
}

fn check(stop: &CancellationToken) -> DfResult<()> {
    if stop.is_cancelled() { exec_err!("the query was cancelled") } else { Ok(()) }
}

#[derive(Debug)]
struct InterruptExec {
    input: Plan,
    stop: CancellationToken,
    /// Whether one batch of the input can take any time.
    blocks: bool,
}

impl DisplayAs for InterruptExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for InterruptExec {
    fn name(&self) -> &str {
        "InterruptExec"
    }

    fn as_any(&self) -> &dyn Any {
        self
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Plan>) -> DfResult<Plan> {
        let Some(input) = children.pop() else { return internal_err!("InterruptExec has one input") };
        Ok(Arc::new(Self { input, stop: self.stop.clone(), blocks: self.blocks }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DfResult<SendableRecordBatchStream> {
        let mut input = self.input.execute(partition, context)?;
        let (schema, stop, blocks) = (input.schema(), self.stop.clone(), self.blocks);
        let batches = futures::stream::poll_fn(move |context| match check(&stop) {
            Err(error) => Poll::Ready(Some(Err(error))),
            Ok(()) if blocks => tokio::task::block_in_place(|| input.poll_next_unpin(context)),
            Ok(()) => input.poll_next_unpin(context),
        });
        Ok(make_cooperative(Box::pin(RecordBatchStreamAdapter::new(schema, batches))))
    }
}

/// The condition of a join, which fails once the query is stopped.
#[derive(Debug)]
struct Checked {
    condition: Arc<dyn PhysicalExpr>,
    stop: CancellationToken,
}

impl PartialEq for Checked {
    fn eq(&self, other: &Self) -> bool {
        self.condition.eq(&other.condition)
    }
}

impl Eq for Checked {}

impl Hash for Checked {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.condition.hash(state);
    }
}

impl fmt::Display for Checked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.condition, f)
    }
}

impl PhysicalExpr for Checked {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn data_type(&self, schema: &Schema) -> DfResult<DataType> {
        self.condition.data_type(schema)
    }

    fn nullable(&self, schema: &Schema) -> DfResult<bool> {
        self.condition.nullable(schema)
    }

    fn evaluate(&self, batch: &RecordBatch) -> DfResult<ColumnarValue> {
        check(&self.stop)?;
        self.condition.evaluate(batch)
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        vec![&self.condition]
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn PhysicalExpr>>,
    ) -> DfResult<Arc<dyn PhysicalExpr>> {
        let Some(condition) = children.pop() else { return internal_err!("a join has one condition") };
        Ok(Arc::new(Self { condition, stop: self.stop.clone() }))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.condition.fmt_sql(f)
    }
}
