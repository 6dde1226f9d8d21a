//! Lets a query be cancelled, and other queries run, while its operators compute.
//!
//! Each operator checks for cancellation around each batch, charges its memory to the query, and periodically yields its
//! thread. A join whose filter matches nothing returns no batches at all, so it runs on its own thread and its filter checks
//! too.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use arrow::array::RecordBatch;
use arrow::datatypes::{DataType, Schema};
use datafusion::common::internal_err;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::joins::utils::JoinFilter;
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::StreamExt;

use super::control::Control;
use super::wrapped_exec::{Plan, wrap};

/// The maximum time that an operator may produce batches without yielding.
const TIME_SLICE: Duration = Duration::from_millis(20);

/// Wraps an operator so that it fails soon after the query is stopped. It must run on a multi-threaded runtime.
pub fn interruptible(operator: Plan, control: &Arc<Control>) -> DfResult<Plan> {
    let filtered = with_checked_filter(&operator, control)?;
    let (blocks, control) = (filtered.is_some(), Arc::clone(control));
    Ok(wrap(filtered.unwrap_or(operator), move |operator, partition, context| {
        let (mut input, control) = (operator.execute(partition, context)?, Arc::clone(&control));
        let mut running_since = None;
        let batches = futures::stream::poll_fn(move |context| {
            control.check()?;
            let polled = if running_since.get_or_insert_with(Instant::now).elapsed() > TIME_SLICE {
                context.waker().wake_by_ref();
                Poll::Pending
            } else {
                let mut poll = || control.usage.count_large(|| input.poll_next_unpin(context));
                if blocks { tokio::task::block_in_place(poll) } else { poll() }
            };
            running_since.take_if(|_| polled.is_pending());
            // Parent operators must not process the batch either.
            control.check()?;
            polled
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(operator.schema(), batches)))
    }))
}

/// If the node is a join with a filter, returns the join with a filter that checks for cancellation.
fn with_checked_filter(node: &Plan, control: &Arc<Control>) -> DfResult<Option<Plan>> {
    let checked = |filter: &JoinFilter| {
        let condition = Checked { condition: Arc::clone(filter.expression()), control: Arc::clone(control) };
        JoinFilter::new(Arc::new(condition), filter.column_indices().to_vec(), Arc::clone(filter.schema()))
    };
    if let Some(join) = node.downcast_ref::<NestedLoopJoinExec>()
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
    let join = node.downcast_ref::<HashJoinExec>();
    join.and_then(|join| Some(join.builder().with_filter(Some(checked(join.filter()?))).build_exec()))
        .transpose()
}

/// A join condition that fails once the query is stopped.
#[derive(Debug)]
struct Checked {
    condition: Arc<dyn PhysicalExpr>,
    control: Arc<Control>,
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
    fn data_type(&self, schema: &Schema) -> DfResult<DataType> {
        self.condition.data_type(schema)
    }

    fn nullable(&self, schema: &Schema) -> DfResult<bool> {
        self.condition.nullable(schema)
    }

    fn evaluate(&self, batch: &RecordBatch) -> DfResult<ColumnarValue> {
        self.control.check()?;
        self.condition.evaluate(batch)
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        vec![&self.condition]
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn PhysicalExpr>>,
    ) -> DfResult<Arc<dyn PhysicalExpr>> {
        let Some(condition) = children.pop() else {
            return internal_err!("a join must have exactly one condition");
        };
        Ok(Arc::new(Self { condition, control: Arc::clone(&self.control) }))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.condition.fmt_sql(f)
    }
}
