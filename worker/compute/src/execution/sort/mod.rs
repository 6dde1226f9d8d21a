//! The operator for sorts without a small LIMIT, which replaces DataFusion's.
//!
//! DataFusion reserves twice the size of its rows, spills all of them once some do not fit, and copies each row up to four
//! times. Here a row is copied into a sorted run, and again by one merge of the runs of all partitions. Only the runs that
//! do not fit are spilled.

mod group_limit;
mod key_order;
mod run;
mod sorter;
#[cfg(test)]
mod tests;

use std::fmt;
use std::pin::pin;
use std::sync::Arc;

use datafusion::common::Statistics;
use datafusion::common::runtime::SpawnedTask;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::error::{DataFusionError, Result as DfResult};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::LexOrdering;
use datafusion::physical_plan::limit::LocalLimitExec;
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricsSet};
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::statistics::{ChildStats, StatisticsArgs};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties,
    apply_expression_roots,
};
use futures::future::{poll_fn, try_join_all};
use futures::{TryStreamExt, stream};

use self::group_limit::GroupLimit;
pub use self::group_limit::push_down_group_limits;
use self::run::{CHUNKS_PER_RUN, Run};
use self::sorter::Sorter;
use super::control::Control;
use super::wrapped_exec::{ExpressionVisitor, Plan, statistics_of};

/// The memory for a row in DataFusion's operator for sorts with a LIMIT, apart from its values.
const TOP_ROW_OVERHEAD_BYTES: usize = 100;

/// Replaces the sorts of an optimized plan. `memory_bytes` is the memory of all queries.
pub fn replace_sorts(plan: Plan, control: &Arc<Control>, memory_bytes: usize) -> DfResult<Plan> {
    let replaced = plan.transform_down(|operator| {
        let merge = operator.downcast_ref::<SortPreservingMergeExec>();
        let below = merge.map_or(&operator, SortPreservingMergeExec::input);
        let Some(sort) = below.downcast_ref::<SortExec>() else {
            return Ok(Transformed::no(operator));
        };
        if top_rows_fit(sort, memory_bytes / 2)?
            || merge.is_some_and(|merge| merge.fetch() != sort.fetch() || merge.expr() != sort.expr())
            || sort.input().equivalence_properties().ordering_satisfy(sort.expr().clone())?
        {
            return Ok(Transformed::no(operator));
        }
        let sorted: Plan = Arc::new(MergeSortExec {
            input: Arc::clone(sort.input()),
            ordering: sort.expr().clone(),
            merges_partitions: merge.is_some(),
            group_limit: None,
            control: Arc::clone(control),
            properties: Arc::clone(operator.properties()),
            metrics: ExecutionPlanMetricsSet::new(),
        });
        Ok(Transformed::yes(match sort.fetch() {
            Some(rows) => Arc::new(LocalLimitExec::new(sorted, rows)),
            None => sorted,
        }))
    });
    replaced.data()
}

/// Under a LIMIT, DataFusion keeps only the first rows of each partition. That is faster, but it cannot spill.
fn top_rows_fit(sort: &SortExec, memory_bytes: usize) -> DfResult<bool> {
    let Some(rows) = sort.fetch() else { return Ok(false) };
    let input = statistics_of(sort.input())?;
    let sizes = input.total_byte_size.get_value().zip(input.num_rows.get_value());
    let row_bytes = sizes.and_then(|(bytes, rows)| bytes.checked_div(*rows)).unwrap_or(0);
    let kept_rows = rows.saturating_mul(sort.input().output_partitioning().partition_count());
    Ok(kept_rows.saturating_mul(row_bytes.saturating_add(TOP_ROW_OVERHEAD_BYTES)) <= memory_bytes)
}

#[derive(Debug, Clone)]
struct MergeSortExec {
    input: Plan,
    ordering: LexOrdering,
    /// Otherwise each partition is sorted separately.
    merges_partitions: bool,
    group_limit: Option<GroupLimit>,
    control: Arc<Control>,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl MergeSortExec {
    /// Once polled, reads one partition in a task of its own.
    fn collect_runs(
        &self,
        partition: usize,
        context: &Arc<TaskContext>,
    ) -> DfResult<impl Future<Output = DfResult<Vec<Run>>> + use<>> {
        let input = self.input.execute(partition, Arc::clone(context))?;
        let sorter = Sorter::new(self, partition, context);
        let control = Arc::clone(&self.control);
        let counted = async move {
            let mut runs = pin!(sorter.into_runs(input));
            poll_fn(|context| control.usage.count_large(|| runs.as_mut().poll(context))).await
        };
        Ok(async move {
            let joined = SpawnedTask::spawn(counted).join_unwind().await;
            joined.map_err(|error| DataFusionError::ExecutionJoin(Box::new(error)))?
        })
    }
}

impl DisplayAs for MergeSortExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: expr=[{}]", self.name(), self.ordering)?;
        self.group_limit.iter().try_for_each(|limit| write!(f, ", rows_per_group={}", limit.rows))
    }
}

impl ExecutionPlan for MergeSortExec {
    fn name(&self) -> &str {
        "MergeSortExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Plan>) -> DfResult<Plan> {
        let metrics = ExecutionPlanMetricsSet::new();
        Ok(Arc::new(Self { input: children.swap_remove(0), metrics, ..Self::clone(&self) }))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn apply_expressions(&self, visit: ExpressionVisitor<'_>) -> DfResult<TreeNodeRecursion> {
        apply_expression_roots(self.ordering.iter().map(|key| &key.expr), visit)
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        vec![ChildStats::At(partition.filter(|_| !self.merges_partitions))]
    }

    fn statistics_from_inputs(
        &self,
        inputs: &[Arc<Statistics>],
        _: &StatisticsArgs,
    ) -> DfResult<Arc<Statistics>> {
        Ok(Arc::clone(&inputs[0]))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DfResult<SendableRecordBatchStream> {
        let partitions = match self.merges_partitions {
            true => 0..self.input.output_partitioning().partition_count(),
            false => partition..partition + 1,
        };
        let tasks =
            partitions.map(|input| self.collect_runs(input, &context)).collect::<DfResult<Vec<_>>>()?;
        let schema = self.schema();
        let ordering = self.ordering.clone();
        let batch_rows = context.session_config().batch_size();
        let merged = stream::once(async move {
            let runs: Vec<Run> = try_join_all(tasks).await?.into_iter().flatten().collect();
            let rows = runs.iter().map(|run| run.chunk_rows * CHUNKS_PER_RUN).fold(batch_rows, usize::min);
            run::merge(runs, &schema, &ordering, rows)
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), merged.try_flatten())))
    }
}
