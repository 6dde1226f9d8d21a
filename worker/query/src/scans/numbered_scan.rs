//! Scans a table with row identifiers, for DELETE, UPDATE, MERGE INTO, streams and the `source$…` columns.
//!
//! Takes files of a table: a snapshot, a share of one, or the changed files. Returns a relation with extra columns. Two give
//! the index of each row's file and the row's position in that file. The others identify the row across rewrites
//! (`stevedore_iceberg::row_lineage`). They come from the file's lineage columns or, where those have no value, from the file
//! itself.
//!
//! The same scan of the same files always produces the same numbers, whichever files the filters prune. Each file is read from
//! start to end by one stream, and no filter is pushed into it unless only sources are requested.

use std::collections::HashMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Int64Array, RecordBatch, RecordBatchOptions, StringBuilder,
};
use arrow::buffer::BooleanBuffer;
use arrow::compute::kernels::cmp::neq;
use arrow::compute::kernels::zip::zip;
use arrow::compute::{and, filter_record_batch};
use arrow::datatypes::{DataType, Field, Int64Type, Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::Statistics;
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::{DataFusionError, Result as DfResult};
use datafusion::execution::TaskContext;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_expr::EquivalenceProperties;
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::statistics::StatisticsArgs;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties, SendableRecordBatchStream,
};
use futures::{StreamExt, TryStreamExt};
use stevedore_compute::error::to_datafusion;
use stevedore_compute::execution::wrapped_exec::{ExpressionVisitor, statistics_of};
use stevedore_files::write::is_written_by_worker;
use stevedore_iceberg::row_lineage;
use stevedore_types::schema::special_names;

use super::deletes;
use super::origins::{Origins, unique_part};
use super::positions::ScanScope;
use super::row_set::RowSet;
use super::scan::{Scan, ScanResult, scan_of};
use super::selected_rows::{Runs, SelectedRows, runs_between};
use super::source_columns::{CONCURRENT_FOOTERS, FileSources, SourceColumn, read_segments};
use super::source_filter::SourceFilter;
use super::table_files::ParquetFiles;
use super::table_scan::{FileScan, FileTotals, IcebergTable, Selection};
use crate::planning::optimizer::has_full_scans;

/// An extra column that follows the table's columns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Number {
    /// The index of the row's file.
    File,
    /// The row's position in that file.
    Row,
    /// The value of that file's source column.
    StoredSource,
    /// The file that the row was first written to, as its number in [`Origins`].
    Origin,
    /// The row's position in its origin file.
    OriginRow,
    /// The sequence number at which the row was inserted.
    Added,
    /// The sequence number at which the row last changed.
    Updated,
    /// The origin and position as a string.
    RowId,
    /// The origin as a follower stores it, under the name of its column there.
    OriginKey,
    Source(SourceColumn),
}

impl Number {
    /// The columns that every numbered table has, in order.
    pub const ALL: [Self; 7] = [
        Self::File,
        Self::Row,
        Self::StoredSource,
        Self::Origin,
        Self::OriginRow,
        Self::Added,
        Self::Updated,
    ];

    pub const fn name(self) -> &'static str {
        match self {
            Self::File => "__target_file",
            Self::Row => "__target_row",
            Self::Origin => "__target_origin",
            Self::OriginRow => "__target_origin_row",
            Self::Added => "__target_added",
            Self::Updated => "__target_updated",
            Self::RowId => "__target_row_id",
            Self::OriginKey => special_names::ORIGIN,
            Self::StoredSource => "__target_source",
            Self::Source(column) => column.name(),
        }
    }

    /// The source columns whose names a table does not use. The refresh of a keyed table also gets the origins.
    pub(super) fn hidden(table: &IcebergTable, columns: &[SourceColumn]) -> Vec<Self> {
        let origins = table.uses_order_names.then_some(Self::OriginKey);
        let is_free = |number: &Self| table.schema().column_with_name(number.name()).is_none();
        columns.iter().copied().map(Self::Source).chain(origins).filter(is_free).collect()
    }

    fn field(self) -> Field {
        match self {
            Self::Source(column) => column.field(),
            Self::RowId | Self::OriginKey => Field::new(self.name(), DataType::Utf8, false),
            _ => Field::new(self.name(), DataType::Int64, self == Self::StoredSource),
        }
    }

    fn needs_lineage(self) -> bool {
        match self {
            Self::File | Self::Row | Self::StoredSource => false,
            Self::Source(column) => column.is_from_lineage(),
            _ => true,
        }
    }

    fn needs_footer(self) -> bool {
        matches!(self, Self::Source(column) if !column.is_from_lineage())
    }
}

/// A table with numbered rows.
#[derive(Debug)]
pub(crate) struct NumberedTable {
    table: IcebergTable,
    numbers: Vec<Number>,
    schema: SchemaRef,
    /// The indexes of the files to read. Empty means all.
    only: Vec<u32>,
    sources: SourceFilter,
    origins: Arc<Origins>,
}

impl NumberedTable {
    /// Appends columns to a table.
    pub(crate) fn new(table: IcebergTable, numbers: Vec<Number>, origins: Arc<Origins>) -> Self {
        let mut fields: Vec<Arc<Field>> = table.schema().fields().iter().cloned().collect();
        fields.extend(numbers.iter().map(|number| Arc::new(number.field())));
        let schema = Arc::new(Schema::new(fields));
        Self { schema, table, numbers, only: Vec::new(), sources: SourceFilter::default(), origins }
    }

    /// Returns only the rows that are in some data files and came from some sources.
    pub(super) fn restricted(self, only: Vec<u32>, sources: SourceFilter) -> Self {
        Self { only, sources, ..self }
    }

    fn source_filter(&self, filters: &[Expr]) -> SourceFilter {
        let mut sources = self.sources.clone();
        for number in &self.numbers {
            if let Number::Source(column) = number {
                sources.restrict(*column, filters);
            }
        }
        sources
    }

    /// Returns the filters that reference only table columns, which are the ones that manifests have statistics for.
    fn of_table(&self, filters: &[Expr]) -> Vec<Expr> {
        let table = self.table.schema();
        let known =
            |filter: &&Expr| filter.column_refs().iter().all(|column| table.index_of(column.name()).is_ok());
        filters.iter().filter(known).cloned().collect()
    }
}

impl Scan for NumberedTable {
    async fn plan(
        &self,
        state: &dyn Session,
        projection: Option<&[usize]>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> ScanResult {
        let Some(scope) = state.config().get_extension::<ScanScope>() else {
            return self.plan_files(state, projection, filters, limit).await;
        };
        let (table, only, bounds) = match scope.as_ref() {
            ScanScope::Files(files, bounds) => (self.table.clone(), files.clone(), bounds.as_slice()),
            ScanScope::Rows(rows) => {
                (self.table.with_rows(rows).await.map_err(to_datafusion)?, rows.files(), &[][..])
            }
        };
        let limited = Self::new(table, self.numbers.clone(), Arc::clone(&self.origins))
            .restricted(only, self.sources.clone());
        limited.plan_files(state, projection, &[filters, bounds].concat(), limit).await
    }
}

impl NumberedTable {
    async fn plan_files(
        &self,
        state: &dyn Session,
        projection: Option<&[usize]>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> ScanResult {
        let width = self.schema.fields().len() - self.numbers.len();
        let wanted: Vec<usize> =
            projection.map(<[_]>::to_vec).unwrap_or_else(|| (0..self.schema.fields().len()).collect());
        let (sources, filters) = (self.source_filter(filters), self.of_table(filters));
        if self.only.is_empty() && !sources.selects_segments() && wanted.iter().all(|index| *index < width) {
            // The query uses no row identifiers.
            return self.table.scan(state, Some(&wanted), &filters, limit).await;
        }
        let mut read: Vec<usize> = wanted.iter().copied().filter(|index| *index < width).collect();
        let of_table = read.len();
        let mut place = 0..;
        let output: Vec<Output> = wanted
            .iter()
            .map(|index| match index.checked_sub(width).and_then(|number| self.numbers.get(number)) {
                Some(number) => Output::Number(*number),
                None => Output::Read(place.next().unwrap_or(0)),
            })
            .collect();
        let any = |test: fn(Number) -> bool| {
            output.iter().any(|output| matches!(output, Output::Number(number) if test(*number)))
        };
        let lineage = any(Number::needs_lineage);
        if lineage {
            read.extend(self.table.lineage_columns());
        }
        let (reads_footers, stored_source) =
            (sources.selects_segments() || any(Number::needs_footer), read.len());
        if reads_footers || any(|number| number == Number::StoredSource) {
            read.push(self.table.source_column());
        }
        let only_sources = !any(|number| !matches!(number, Number::Source(_)));
        let selection = Selection {
            filters: &filters,
            only: &self.only,
            sources: (!has_full_scans(state)).then_some(&sources),
            skips_rows: only_sources,
        };
        let (mut files, passed) =
            self.table.scan_each(state, &read, selection).await.map_err(to_datafusion)?;
        if only_sources {
            // Like a scan without these columns, return the rows of a small table in commit order.
            files.sort_by_key(|file| file.sequence);
        }
        if limit.is_none() {
            for file in &files {
                self.table.expect(&file.location, file.bytes, file.selected.as_deref());
            }
        }
        let numbering = Numbering {
            output,
            lineage: lineage.then_some(of_table),
            stored_source,
            footers: reads_footers.then(|| self.table.parquet_files()),
            uses_order_names: self.table.uses_order_names,
            sources,
            schema: Arc::new(self.schema.project(&wanted)?),
            origins: Arc::clone(&self.origins),
        };
        let threads = state.config().target_partitions().clamp(1, files.len().max(1));
        let mut partitions: Vec<Vec<FileScan>> = (0..threads).map(|_| Vec::new()).collect();
        for (turn, file) in files.into_iter().enumerate() {
            if let Some(partition) = partitions.get_mut(turn % threads) {
                partition.push(file);
            }
        }
        Ok(Arc::new(NumberedScanExec::new(partitions, passed, numbering)))
    }
}

impl TableProvider for NumberedTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    scan_of!();

    fn statistics(&self) -> Option<Statistics> {
        let column_statistics = Statistics::unknown_column(&self.schema);
        Some(Statistics { column_statistics, ..self.table.statistics()? })
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> DfResult<Vec<TableProviderFilterPushDown>> {
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }
}

/// A column of the output.
#[derive(Debug, Clone, Copy)]
enum Output {
    /// A column that was read.
    Read(usize),
    Number(Number),
}

/// Describes how to add the identifier columns to a file's batches.
#[derive(Debug)]
struct Numbering {
    output: Vec<Output>,
    /// The index of the first lineage column in the input, if those columns were read.
    lineage: Option<usize>,
    /// The index of the source column in the input, if it is needed.
    stored_source: usize,
    /// Set if the segments in the files' footers are needed.
    footers: Option<ParquetFiles>,
    uses_order_names: bool,
    sources: SourceFilter,
    schema: SchemaRef,
    origins: Arc<Origins>,
}

/// Reads files sequentially and numbers their rows. It has no children, so that no optimizer splits or filters its input.
#[derive(Debug)]
struct NumberedScanExec {
    partitions: Vec<Vec<FileScan>>,
    /// The files that were pruned because no row can match the filters.
    passed: FileTotals,
    numbering: Arc<Numbering>,
    properties: Arc<PlanProperties>,
}

impl NumberedScanExec {
    fn new(partitions: Vec<Vec<FileScan>>, passed: FileTotals, numbering: Numbering) -> Self {
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(Arc::clone(&numbering.schema)),
            Partitioning::UnknownPartitioning(partitions.len()),
            EmissionType::Incremental,
            Boundedness::Bounded,
        ));
        Self { partitions, passed, numbering: Arc::new(numbering), properties }
    }
}

impl DisplayAs for NumberedScanExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter) -> fmt::Result {
        let read = self.partitions.iter().flatten().fold(FileTotals::default(), |mut read, file| {
            read.count(file.rows, file.bytes);
            read
        });
        write!(f, "NumberedScanExec: files=[{read}], pruned=[{}]", self.passed)
    }
}

impl ExecutionPlan for NumberedScanExec {
    fn name(&self) -> &str {
        "NumberedScanExec"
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
            false => Err(DataFusionError::Internal("NumberedScanExec takes no input".into())),
        }
    }

    /// Reports rows and bytes, so that a join keeps the smaller side in memory.
    fn statistics_from_inputs(
        &self,
        _: &[Arc<Statistics>],
        args: &StatisticsArgs,
    ) -> DfResult<Arc<Statistics>> {
        let Numbering { output, schema, .. } = self.numbering.as_ref();
        let numbers = output.iter().filter(|output| matches!(output, Output::Number(_))).count() as u64;
        let read = |file: &FileScan| {
            let known = statistics_of(&file.plan).ok();
            known.and_then(|known| known.total_byte_size.get_value().copied()).unwrap_or(0) as u64
        };
        let count = |files: &Vec<FileScan>| {
            let rows = files.iter().map(|file| file.rows).sum::<u64>();
            (rows, rows * numbers * 8 + files.iter().map(read).sum::<u64>())
        };
        let (rows, bytes) = match args.partition() {
            Some(partition) => self.partitions.get(partition).map_or((0, 0), count),
            None => self.partitions.iter().map(count).fold((0, 0), |all, one| (all.0 + one.0, all.1 + one.1)),
        };
        let inexact = |n: u64| Precision::Inexact(usize::try_from(n).unwrap_or(usize::MAX));
        let unknown = Statistics::new_unknown(schema);
        Ok(Arc::new(Statistics { num_rows: inexact(rows), total_byte_size: inexact(bytes), ..unknown }))
    }

    fn apply_expressions(&self, _: ExpressionVisitor<'_>) -> DfResult<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DfResult<SendableRecordBatchStream> {
        let files = self.partitions.get(partition).cloned().unwrap_or_default();
        let numbering = Arc::clone(&self.numbering);
        let files = futures::stream::iter(files).map(move |file| Arc::clone(&numbering).open(file));
        let files = files.buffered(CONCURRENT_FOOTERS).try_filter_map(futures::future::ok);
        let numbering = Arc::clone(&self.numbering);
        let streams = files.map(move |file| {
            let (mut file, numbering) = (file?, Arc::clone(&numbering));
            let rows = file.scan.plan.execute(0, Arc::clone(&context))?;
            Ok::<_, DataFusionError>(rows.map(move |batch| numbering.number(&batch?, &mut file)))
        });
        let schema = Arc::clone(&self.numbering.schema);
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, streams.try_flatten())))
    }
}

/// The positions of the rows that the scan of a file returns, in order.
struct Positions {
    run: Range<u64>,
    later: Runs,
}

impl Positions {
    fn take(&mut self, rows: usize) -> Option<Int64Array> {
        let mut positions = Vec::with_capacity(rows);
        while positions.len() < rows {
            if self.run.is_empty() {
                self.run = self.later.next()?;
            }
            let end = self.run.end.min(self.run.start.saturating_add((rows - positions.len()) as u64));
            positions.extend((self.run.start..end).map(u64::cast_signed));
            self.run.start = end;
        }
        Some(positions.into())
    }
}

/// The lineage of the rows in a batch.
struct Lineage {
    origins: Int64Array,
    rows: Int64Array,
    added: Int64Array,
    updated: Int64Array,
}

/// A file that is being read.
struct OpenFile {
    scan: FileScan,
    positions: Positions,
    sources: Option<FileSources>,
}

impl Numbering {
    /// Returns `None` if the file's footer shows that it has no wanted rows.
    async fn open(self: Arc<Self>, scan: FileScan) -> DfResult<Option<OpenFile>> {
        let mut sources = None;
        if let Some(files) = &self.footers {
            let segments = read_segments(files.clone(), scan.location.clone(), scan.bytes)
                .await
                .map_err(to_datafusion)?;
            let sources = sources.insert(FileSources::new(segments, self.uses_order_names, |segment| {
                self.sources.matches(segment)
            }));
            if self.sources.selects_segments() && !sources.has_wanted_rows() {
                files.skip(&scan.location);
                if let Some(delete) = scan.selected.as_deref().and_then(SelectedRows::unread_delete_file) {
                    files.skip(delete.entry.file_path());
                }
                return Ok(None);
            }
        }
        let later = match &scan.selected {
            Some(selected) => selected.runs().await.map_err(to_datafusion)?,
            None => runs_between(RowSet::default()),
        };
        let positions = Positions { run: 0..0, later };
        Ok(Some(OpenFile { scan, positions, sources }))
    }

    fn number(&self, batch: &RecordBatch, file: &mut OpenFile) -> DfResult<RecordBatch> {
        let OpenFile { scan: file, positions, sources } = file;
        let sources =
            sources.as_ref().map(|sources| sources.of_rows(batch.column(self.stored_source).as_primitive()));
        let sources = sources
            .transpose()
            .map_err(|e| to_datafusion(e.context(format!("reading '{}'", file.location))))?;
        let rows = batch.num_rows();
        let positions = positions
            .take(rows)
            .ok_or_else(|| DataFusionError::Internal("a scan returned unselected rows".into()))?;
        let lineage = match self.lineage {
            Some(first) => Some(self.lineage(batch, first, file, &positions)?),
            None => None,
        };
        let missing = || DataFusionError::Internal("the lineage or sources of rows were not read".into());
        let column = |output: &Output| -> DfResult<ArrayRef> {
            let number = match output {
                Output::Read(index) => return Ok(Arc::clone(batch.column(*index))),
                Output::Number(number) => number,
            };
            let lineage = || lineage.as_ref().ok_or_else(missing);
            let sources = || sources.as_ref().ok_or_else(missing);
            Ok(match number {
                Number::File => Arc::new(Int64Array::from_value(i64::from(file.place), rows)),
                Number::Row => Arc::new(positions.clone()),
                Number::Origin => Arc::new(lineage()?.origins.clone()),
                Number::OriginRow => Arc::new(lineage()?.rows.clone()),
                Number::Added => Arc::new(lineage()?.added.clone()),
                Number::Updated => Arc::new(lineage()?.updated.clone()),
                Number::RowId => self.row_ids(lineage()?),
                Number::OriginKey => self.origin_keys(lineage()?),
                Number::StoredSource => Arc::clone(batch.column(self.stored_source)),
                Number::Source(SourceColumn::File) => sources()?.names()?,
                Number::Source(SourceColumn::Row) => sources()?.records(),
                Number::Source(SourceColumn::Job) => sources()?.jobs()?,
                Number::Source(SourceColumn::FileIndex) => sources()?.file_indexes()?,
                Number::Source(SourceColumn::Updated) => {
                    Arc::new(neq(&lineage()?.added, &lineage()?.updated)?)
                }
                Number::Source(SourceColumn::Foreign) => Arc::new(self.are_foreign(lineage()?)),
            })
        };
        let columns = self.output.iter().map(column).collect::<DfResult<Vec<_>>>()?;
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        let numbered = RecordBatch::try_new_with_options(Arc::clone(&self.schema), columns, &options)?;
        let wanted = sources
            .filter(|_| self.sources.selects_segments())
            .map(|sources| sources.wanted())
            .transpose()?;
        let live = || deletes::remaining(batch, &file.keys).map_err(to_datafusion);
        let keep = match (wanted, file.keys.is_empty()) {
            (None, true) => return Ok(numbered),
            (None, false) => live()?,
            (Some(wanted), true) => wanted.as_boolean().clone(),
            (Some(wanted), false) => and(wanted.as_boolean(), &live()?)?,
        };
        Ok(filter_record_batch(&numbered, &keep)?)
    }

    /// Whether another engine first wrote each row.
    fn are_foreign(&self, lineage: &Lineage) -> BooleanArray {
        let (mut last, mut is_foreign) = (None, false);
        let of_row = |row| {
            let origin = lineage.origins.value(row);
            if last.replace(origin) != Some(origin) {
                is_foreign = self.origins.name(origin).is_some_and(|name| !is_written_by_worker(&name));
            }
            is_foreign
        };
        BooleanBuffer::collect_bool(lineage.origins.len(), of_row).into()
    }

    fn lineage(
        &self,
        batch: &RecordBatch,
        first: usize,
        file: &FileScan,
        positions: &Int64Array,
    ) -> DfResult<Lineage> {
        let rows = batch.num_rows();
        let or_else = |index: usize, otherwise: &Int64Array| -> DfResult<Int64Array> {
            let column = batch.column(first + index);
            Ok(match column.null_count() {
                0 => column.as_primitive::<Int64Type>().clone(),
                nulls if nulls == rows => otherwise.clone(),
                _ => zip(&arrow::compute::is_not_null(column)?, column, otherwise)?
                    .as_primitive::<Int64Type>()
                    .clone(),
            })
        };
        let own = self.origins.number(row_lineage::origin_name(&file.table_location, &file.location));
        let names = batch.column(first).as_string::<i32>();
        let origins = if names.null_count() == rows {
            Int64Array::from_value(own, rows)
        } else {
            // Rows from the same origin are usually adjacent.
            let mut last: Option<(&str, i64)> = None;
            let mut numbers = Vec::with_capacity(rows);
            for name in names {
                numbers.push(match (name, last) {
                    (None, _) => own,
                    (Some(name), Some((known, number))) if name == known => number,
                    (Some(name), _) => {
                        let number = self.origins.number(name);
                        last = Some((name, number));
                        number
                    }
                });
            }
            Int64Array::from(numbers)
        };
        let sequence = Int64Array::from_value(file.sequence, rows);
        Ok(Lineage {
            origins,
            rows: or_else(1, positions)?,
            added: or_else(2, &sequence)?,
            updated: or_else(3, &sequence)?,
        })
    }

    fn origin_keys(&self, lineage: &Lineage) -> ArrayRef {
        let mut keys = StringBuilder::with_capacity(lineage.origins.len(), lineage.origins.len() * 48);
        let mut known: HashMap<i64, String> = HashMap::new();
        for run in lineage.origins.values().chunk_by(|a, b| a == b) {
            let key = known.entry(run[0]).or_insert_with(|| self.origins.key(run[0]).unwrap_or_default());
            run.iter().for_each(|_| keys.append_value(key.as_str()));
        }
        Arc::new(keys.finish())
    }

    fn row_ids(&self, lineage: &Lineage) -> ArrayRef {
        use std::fmt::Write;
        let mut ids = StringBuilder::with_capacity(lineage.rows.len(), lineage.rows.len() * 40);
        let mut last: Option<(i64, Arc<str>)> = None;
        for (origin, row) in lineage.origins.values().iter().zip(lineage.rows.values()) {
            if last.as_ref().is_none_or(|(known, _)| known != origin) {
                last = self.origins.name(*origin).map(|name| (*origin, name));
            }
            let name = last.as_ref().map_or("", |(_, name)| unique_part(name));
            // Writing to a string builder cannot fail.
            let _ = write!(ids, "{name}:{row:x}");
            ids.append_value("");
        }
        Arc::new(ids.finish())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_skip_deleted_rows() {
        let mut positions = Positions { run: 0..0, later: runs_between(RowSet::from_iter([0, 1, 4, 5, 8])) };
        assert_eq!(positions.take(3), Some(vec![2, 3, 6].into()));
        assert_eq!(positions.take(2), Some(vec![7, 9].into()));
    }
}
