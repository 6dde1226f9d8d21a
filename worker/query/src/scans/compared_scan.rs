//! Returns the old side of a stream's comparison: the rows of removed files, excluding rows that only moved.
//!
//! Takes the numbered rows of the files that only the earlier snapshot has, and of the files that replace them in the later
//! one. Returns the earlier rows that were deleted or updated, with a column that distinguishes the two. The later files are
//! read first, and their rows are kept as sets of positions, keyed by the file that each row was first written to. This takes
//! at most one bit per row from the query memory pool. The query fails if the pool is exhausted.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, BooleanArray, Int64Array, RecordBatch, RecordBatchOptions};
use arrow::compute::filter_record_batch;
use arrow::datatypes::{DataType, Field, Int64Type, Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::Statistics;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::{DataFusionError, Result as DfResult};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_expr::EquivalenceProperties;
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::statistics::{StatisticsArgs, StatisticsContext};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties, SendableRecordBatchStream,
};
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use stevedore_compute::execution::wrapped_exec::ExpressionVisitor;
use tokio::sync::OnceCell;
use tokio::task::JoinSet;

use super::numbered_scan::{Number, NumberedTable};
use super::row_set::RowSet;
use super::scan::{Scan, ScanResult, scan_of};

/// The column that is true for an updated row and false for a deleted one.
pub(crate) const IS_UPDATED: &str = "__target_is_updated";

/// The rows of `old` that are missing or changed in `new`.
#[derive(Debug)]
pub(crate) struct ComparedTable {
    old: NumberedTable,
    new: NumberedTable,
    /// Rows whose last change has a later sequence number count as updated.
    since: i64,
    schema: SchemaRef,
}

impl ComparedTable {
    pub(crate) fn new(old: NumberedTable, new: NumberedTable, since: i64) -> Self {
        let flag = Arc::new(Field::new(IS_UPDATED, DataType::Boolean, false));
        let fields: Vec<_> = old.schema().fields().iter().cloned().chain([flag]).collect();
        Self { old, new, since, schema: Arc::new(Schema::new(fields)) }
    }
}

impl Scan for ComparedTable {
    async fn plan(
        &self,
        state: &dyn Session,
        projection: Option<&[usize]>,
        filters: &[Expr],
        _limit: Option<usize>,
    ) -> ScanResult {
        let flag = self.schema.fields().len() - 1;
        let wanted: Vec<usize> = projection.map(<[_]>::to_vec).unwrap_or_else(|| (0..=flag).collect());
        let mut read: Vec<usize> = wanted.iter().copied().filter(|index| *index != flag).collect();
        let mut place = 0..;
        let output = wanted.iter().map(|index| (*index != flag).then(|| place.next().unwrap_or(0))).collect();
        let mut key = |number: Number| -> DfResult<usize> {
            let index = self.schema.index_of(number.name())?;
            Ok(read.iter().position(|known| *known == index).unwrap_or_else(|| {
                read.push(index);
                read.len() - 1
            }))
        };
        let keys = [key(Number::Origin)?, key(Number::OriginRow)?];
        let old = self.old.scan(state, Some(&read), filters, None).await?;
        let numbers = [Number::Origin, Number::OriginRow, Number::Updated]
            .iter()
            .map(|number| self.new.schema().index_of(number.name()))
            .collect::<Result<Vec<_>, _>>()?;
        // Do not push the filters down here: any new row may replace an old row that matches them.
        let new = self.new.scan(state, Some(&numbers), &[], None).await?;
        let schema = Arc::new(self.schema.project(&wanted)?);
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(Arc::clone(&schema)),
            Partitioning::UnknownPartitioning(old.properties().output_partitioning().partition_count()),
            EmissionType::Incremental,
            Boundedness::Bounded,
        ));
        Ok(Arc::new(ComparedScanExec {
            old,
            new,
            since: self.since,
            later_rows: Arc::default(),
            output,
            keys,
            schema,
            properties,
        }))
    }
}

impl TableProvider for ComparedTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    scan_of!();

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> DfResult<Vec<TableProviderFilterPushDown>> {
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }
}

/// Like [`NumberedTable`]'s plan, it has no children, so that no optimizer splits its input.
struct ComparedScanExec {
    old: Arc<dyn ExecutionPlan>,
    new: Arc<dyn ExecutionPlan>,
    since: i64,
    /// The rows of the later files, once they have been read.
    later_rows: Arc<OnceCell<Arc<RowsByOrigin>>>,
    /// Indexes of the input columns. `None` is [`IS_UPDATED`].
    output: Vec<Option<usize>>,
    /// The column indexes of a row's origin file and of its position in that file.
    keys: [usize; 2],
    schema: SchemaRef,
    properties: Arc<PlanProperties>,
}

impl fmt::Debug for ComparedScanExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.fmt_as(DisplayFormatType::Default, f)
    }
}

impl DisplayAs for ComparedScanExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ComparedScanExec: old=[")?;
        self.old.fmt_as(format, f)?;
        write!(f, "], new=[")?;
        self.new.fmt_as(format, f)?;
        write!(f, "]")
    }
}

impl ExecutionPlan for ComparedScanExec {
    fn name(&self) -> &str {
        "ComparedScanExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn with_new_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        match children.is_empty() {
            true => Ok(self),
            false => Err(DataFusionError::Internal("ComparedScanExec takes no input".into())),
        }
    }

    /// The input's statistics are an upper bound.
    fn statistics_from_inputs(
        &self,
        _: &[Arc<Statistics>],
        args: &StatisticsArgs,
    ) -> DfResult<Arc<Statistics>> {
        let Statistics { num_rows, total_byte_size, .. } =
            Arc::unwrap_or_clone(StatisticsContext::new().compute(self.old.as_ref(), args)?).to_inexact();
        Ok(Arc::new(Statistics { num_rows, total_byte_size, ..Statistics::new_unknown(&self.schema) }))
    }

    fn apply_expressions(&self, _: ExpressionVisitor<'_>) -> DfResult<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DfResult<SendableRecordBatchStream> {
        let rows = self.old.execute(partition, Arc::clone(&context))?;
        let (new, since, later_rows) = (Arc::clone(&self.new), self.since, Arc::clone(&self.later_rows));
        let (output, keys, schema) = (self.output.clone(), self.keys, Arc::clone(&self.schema));
        let compared = async move {
            let later_rows = later_rows.get_or_try_init(|| RowsByOrigin::read(&new, since, context)).await?;
            let later_rows = Arc::clone(later_rows);
            Ok::<_, DataFusionError>(
                rows.map(move |batch| later_rows.compare(&batch?, keys, &output, &schema))
                    .try_filter(|batch| std::future::ready(batch.num_rows() > 0)),
            )
        };
        let stream = futures::stream::once(compared).try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), stream)))
    }
}

#[derive(Debug, Default)]
struct OriginRows {
    as_they_were: RowSet,
    updated: RowSet,
}

/// The rows that some files contain, by origin file.
#[derive(Debug)]
struct RowsByOrigin {
    origins: HashMap<i64, OriginRows>,
    bytes: u64,
    memory: MemoryReservation,
}

impl RowsByOrigin {
    /// Reads the lineage of all rows.
    async fn read(
        files: &Arc<dyn ExecutionPlan>,
        since: i64,
        context: Arc<TaskContext>,
    ) -> DfResult<Arc<Self>> {
        let memory = MemoryConsumer::new("stream rows held for comparison").register(context.memory_pool());
        let later_rows = Arc::new(Mutex::new(Self { origins: HashMap::new(), bytes: 0, memory }));
        let mut readers = JoinSet::new();
        for partition in 0..files.properties().output_partitioning().partition_count() {
            let mut rows = files.execute(partition, Arc::clone(&context))?;
            let later_rows = Arc::clone(&later_rows);
            readers.spawn(async move {
                while let Some(batch) = rows.next().await {
                    later_rows.lock().add(&batch?, since)?;
                }
                Ok::<_, DataFusionError>(())
            });
        }
        while let Some(read) = readers.join_next().await {
            read.map_err(|e| DataFusionError::ExecutionJoin(Box::new(e)))??;
        }
        drop(readers);
        let later_rows = Arc::into_inner(later_rows)
            .ok_or_else(|| DataFusionError::Internal("the rows of a stream are still being read".into()))?;
        Ok(Arc::new(later_rows.into_inner()))
    }

    /// Adds a batch of origins, positions and last-updated sequence numbers.
    fn add(&mut self, batch: &RecordBatch, since: i64) -> DfResult<()> {
        let [origins, rows, updated] =
            [0, 1, 2].map(|index| batch.column(index).as_primitive::<Int64Type>().values());
        let mut first = 0;
        while first < batch.num_rows() {
            let (origin, row, is_updated) = (origins[first], rows[first], updated[first] > since);
            // Rows from the same origin usually have consecutive positions.
            let continues_run = |next: &usize| {
                origins[*next] == origin
                    && rows[*next] == row + (*next - first) as i64
                    && (updated[*next] > since) == is_updated
            };
            let count = 1 + (first + 1..batch.num_rows()).take_while(continues_run).count();
            let known = self.origins.entry(origin).or_default();
            let set = if is_updated { &mut known.updated } else { &mut known.as_they_were };
            let before = set.bytes();
            let row = row.max(0).cast_unsigned();
            set.insert_range(row..row + count as u64);
            self.bytes += set.bytes() - before;
            first += count;
        }
        self.memory.try_resize(usize::try_from(self.bytes).unwrap_or(usize::MAX))
    }

    /// Returns the rows of a batch that were deleted or updated.
    fn compare(
        &self,
        batch: &RecordBatch,
        keys: [usize; 2],
        output: &[Option<usize>],
        schema: &SchemaRef,
    ) -> DfResult<RecordBatch> {
        let [origins, rows]: [&Int64Array; 2] = keys.map(|key| batch.column(key).as_primitive());
        let (mut changed, mut updated) = (Vec::new(), Vec::new());
        let mut last: Option<(i64, Option<&OriginRows>)> = None;
        for (origin, row) in origins.values().iter().zip(rows.values()) {
            let known = match last {
                Some((known, rows)) if known == *origin => rows,
                _ => self.origins.get(origin),
            };
            last = Some((*origin, known));
            let is_in = |set: fn(&OriginRows) -> &RowSet| {
                known.is_some_and(|known| set(known).contains(row.cast_unsigned()))
            };
            changed.push(!is_in(|rows| &rows.as_they_were));
            updated.push(is_in(|rows| &rows.updated));
        }
        let updated: ArrayRef = Arc::new(BooleanArray::from(updated));
        let columns = output.iter().map(|column| match column {
            Some(index) => Arc::clone(batch.column(*index)),
            None => Arc::clone(&updated),
        });
        let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
        let all = RecordBatch::try_new_with_options(Arc::clone(schema), columns.collect(), &options)?;
        Ok(filter_record_batch(&all, &BooleanArray::from(changed))?)
    }
}
