//! Lets the columns of the large side bypass an outer hash join, as in `facts LEFT JOIN names`.
//!
//! DataFusion 53 copies every column, even if each row has one match. Here the join receives only the keys and a row number. The
//! batches wait in a queue, and are copied only where rows repeat. Every row leaves such a join, in order, so the queue is short.

use std::any::Any;
use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, RecordBatch, UInt64Array};
use arrow::compute::take;
use arrow::datatypes::{DataType, Field, Schema, SchemaRef, UInt64Type};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{JoinType, internal_err};
use datafusion::error::Result as DfResult;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExprRef, PhysicalSortExpr};
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, Partitioning, PlanProperties,
};
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;

use super::wrapped_exec::Plan;

/// Copying fewer columns costs no more than numbering their rows.
const MIN_COLUMNS: usize = 4;

/// Takes an optimized plan.
pub fn bypass_probe_columns(plan: Plan) -> DfResult<Transformed<Plan>> {
    // The iterations of a recursive query would share the queues.
    if plan.exists(|operator| Ok(operator.as_any().is::<RecursiveQueryExec>()))? {
        return Ok(Transformed::no(plan));
    }
    plan.transform_up(rewrite_join)
}

fn rewrite_join(operator: Plan) -> DfResult<Transformed<Plan>> {
    let Some(join) = operator.as_any().downcast_ref::<HashJoinExec>().filter(|join| is_lookup(join)) else {
        return Ok(Transformed::no(operator));
    };
    let keys = keys_operator(join)?;
    let queues = Arc::clone(&keys.queues);
    let key_schema = keys.schema();
    let on = join
        .on()
        .iter()
        .zip(1..)
        .map(|((build, _), index)| (Arc::clone(build), column_at(&key_schema, index)));
    let build_width = join.left().schema().fields().len();
    let all_columns = || (0..join.join_schema().fields().len()).collect();
    // The row number comes first.
    let mut projection = vec![build_width];
    let mut sources = Vec::new();
    for column in join.projection.as_deref().map_or_else(all_columns, <[usize]>::to_vec) {
        if column < build_width {
            sources.push(Source::Joined(projection.len()));
            projection.push(column);
        } else {
            sources.push(Source::Queued(column - build_width));
        }
    }
    let narrow = join.builder().with_new_children(vec![Arc::clone(join.left()), Arc::new(keys)])?;
    let input = narrow.with_on(on.collect()).with_projection(Some(projection)).reset_state().build_exec()?;
    let properties = Arc::clone(operator.properties());
    Ok(Transformed::yes(Arc::new(BypassExec { input, step: Step::Restore(sources), queues, properties })))
}

/// A small query has one partition, and keeps the order of its rows.
fn is_lookup(join: &HashJoinExec) -> bool {
    *join.join_type() == JoinType::Right
        && join.filter().is_none()
        && join.fetch().is_none()
        && join.schema().fields().len() >= MIN_COLUMNS
        && join.right().schema().fields().len() >= MIN_COLUMNS
        && join.right().output_partitioning().partition_count() > 1
}

fn column_at(schema: &Schema, index: usize) -> PhysicalExprRef {
    Arc::new(Column::new(schema.field(index).name(), index))
}

fn keys_operator(join: &HashJoinExec) -> DfResult<BypassExec> {
    let input = Arc::clone(join.right());
    let keys: Vec<_> = join.on().iter().map(|(_, key)| Arc::clone(key)).collect();
    let mut fields = vec![Field::new("__row", DataType::UInt64, false)];
    for key in &keys {
        fields.push(Field::new(format!("__key_{}", fields.len()), key.data_type(&input.schema())?, true));
    }
    let schema = Arc::new(Schema::new(fields));
    // Without a declared order, the join moves the rows that have no match to the end of their batch.
    let order = [PhysicalSortExpr::new_default(column_at(&schema, 0))];
    let partitions = input.output_partitioning().partition_count();
    let properties = Arc::new(PlanProperties::new(
        EquivalenceProperties::new_with_orderings(schema, [order]),
        Partitioning::UnknownPartitioning(partitions),
        input.pipeline_behavior(),
        input.boundedness(),
    ));
    let queues = (0..partitions).map(|_| Mutex::default()).collect();
    Ok(BypassExec { input, step: Step::Enqueue(keys), queues, properties })
}

/// The index of a result column in the output of the join, or in the queued batches.
#[derive(Debug, Clone, Copy)]
enum Source {
    Joined(usize),
    Queued(usize),
}

#[derive(Debug, Default)]
struct Queue {
    /// Each with the number of its first row.
    batches: VecDeque<(u64, RecordBatch)>,
    next_number: u64,
}

impl Queue {
    fn enqueue(
        &mut self,
        batch: RecordBatch,
        keys: &[PhysicalExprRef],
        schema: SchemaRef,
    ) -> DfResult<RecordBatch> {
        let first = self.next_number;
        self.next_number += batch.num_rows() as u64;
        let mut columns = vec![Arc::new(UInt64Array::from_iter_values(first..self.next_number)) as ArrayRef];
        for key in keys {
            columns.push(key.evaluate(&batch)?.into_array(batch.num_rows())?);
        }
        if batch.num_rows() > 0 {
            self.batches.push_back((first, batch));
        }
        Ok(RecordBatch::try_new(schema, columns)?)
    }

    fn restore(
        &mut self,
        joined: &RecordBatch,
        sources: &[Source],
        schema: &SchemaRef,
    ) -> DfResult<Vec<RecordBatch>> {
        let mut rest = &joined.column(0).as_primitive::<UInt64Type>().values()[..];
        let mut restored = Vec::new();
        while let Some(next) = rest.first() {
            let Some((first, batch)) = self.batches.front().filter(|(first, _)| first <= next) else {
                return internal_err!("a join has reordered its rows");
            };
            let count = rest.partition_point(|number| *number < first + batch.num_rows() as u64);
            if count == 0 {
                self.batches.pop_front();
                continue;
            }
            let numbers = &rest[..count];
            let has_repeats = numbers.windows(2).any(|pair| pair[0] + 1 != pair[1]);
            let rows = has_repeats
                .then(|| UInt64Array::from_iter_values(numbers.iter().map(|number| number - first)));
            let columns = sources.iter().map(|source| match (*source, &rows) {
                (Source::Joined(index), _) => {
                    Ok(joined.column(index).slice(joined.num_rows() - rest.len(), count))
                }
                (Source::Queued(index), None) => {
                    Ok(batch.column(index).slice((next - first) as usize, count))
                }
                (Source::Queued(index), Some(rows)) => take(batch.column(index), rows, None),
            });
            restored.push(RecordBatch::try_new(Arc::clone(schema), columns.collect::<Result<_, _>>()?)?);
            rest = &rest[count..];
        }
        Ok(restored)
    }
}

#[derive(Debug, Clone)]
enum Step {
    /// Below the join. Returns the row number and these keys.
    Enqueue(Vec<PhysicalExprRef>),
    Restore(Vec<Source>),
}

#[derive(Debug, Clone)]
struct BypassExec {
    input: Plan,
    step: Step,
    /// One for each partition, shared by both steps.
    queues: Arc<[Mutex<Queue>]>,
    properties: Arc<PlanProperties>,
}

impl BypassExec {
    fn process(&self, partition: usize, batch: RecordBatch) -> DfResult<Vec<RecordBatch>> {
        let mut queue = self.queues[partition].lock();
        match &self.step {
            Step::Enqueue(keys) => Ok(vec![queue.enqueue(batch, keys, self.schema())?]),
            Step::Restore(sources) => queue.restore(&batch, sources, &self.schema()),
        }
    }
}

impl DisplayAs for BypassExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for BypassExec {
    fn name(&self) -> &str {
        match self.step {
            Step::Enqueue(_) => "LookupKeysExec",
            Step::Restore(_) => "LookupColumnsExec",
        }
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

    fn with_new_children(self: Arc<Self>, mut children: Vec<Plan>) -> DfResult<Plan> {
        Ok(Arc::new(Self { input: children.swap_remove(0), ..Self::clone(&self) }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DfResult<SendableRecordBatchStream> {
        let this = self.clone();
        let parts = self.input.execute(partition, context)?.map(move |batch| this.process(partition, batch?));
        let batches = parts.map_ok(|parts| stream::iter(parts).map(DfResult::Ok)).try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use arrow::compute::concat_batches;
    use datafusion::physical_plan::collect;
    use datafusion::prelude::{SessionConfig, SessionContext};

    use super::*;

    #[tokio::test]
    async fn rows_with_any_number_of_matches_keep_their_columns() {
        let config = SessionConfig::new().with_target_partitions(2).with_batch_size(16);
        let session = SessionContext::new_with_config(config);
        for (key, count) in
            [("value", 40), ("value % 30", 40), ("value % 2", 40), ("value + 99", 1), ("value", 0)]
        {
            let sql = format!(
                "SELECT b, name, c, a, k FROM (SELECT {key} AS id, -value AS name FROM range({count})) RIGHT JOIN \
                 (SELECT value AS a, [value] AS b, 'x' || value AS c, nullif(value % 50, 7) AS k FROM range(300)) \
                 ON id = k ORDER BY a, name"
            );
            let query = session.sql(&sql).await.unwrap();
            let plan = query.clone().create_physical_plan().await.unwrap();
            let plan = bypass_probe_columns(plan).unwrap();
            assert!(plan.transformed, "{sql}");
            let results =
                [collect(plan.data, session.task_ctx()).await.unwrap(), query.collect().await.unwrap()];
            let [actual, expected] = results.map(|rows| concat_batches(rows[0].schema_ref(), &rows).unwrap());
            assert_eq!(actual, expected, "{sql}");
        }
    }
}
