//! Loads a row group into a table column by column. Columns that have the same meaning in the table are verified and copied as
//! stored. The others are cast and re-encoded, and both kinds go into one row group.
//!
//! Takes the table's [`ParquetLayout`] and a row group's bytes. Returns chunks that use the table's column descriptors, with
//! statistics computed from the values. The source file's statistics are never passed on. Every value of a copied column is
//! decoded and checked first. Any obstacle, such as a rejected row or damage, only makes the row group fall back to the
//! row-by-row path, which reports the error. Memory use is the fetched bytes, one batch or page for each column in progress,
//! and the encoded chunks.

mod bounds;
mod chunks;
mod copyable;
mod encodings;
mod levels;
mod pages;
mod stats;
mod values;

use std::cmp::Reverse;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ::parquet::basic::Encoding;
use ::parquet::file::metadata::{ColumnChunkMetaData, ColumnChunkMetaDataBuilder, RowGroupMetaData};
use ::parquet::schema::types::{ColumnDescPtr, SchemaDescriptor, TypePtr};
use arrow::array::{Array, ArrayRef, AsArray, make_array, new_null_array};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::datatypes::DataType;
use stevedore_types::error::Result;

pub use self::chunks::{EncodedChunk, EncodedColumn, EncodedRowGroup, RowGroupColumn, SourceChunk};
use self::encodings::{allows_chunk, allows_page_version};
pub use self::values::Values as ColumnValues;
use self::values::{encoded, sample};
use super::chunks::GroupBytes;
use super::file::{ParquetFile, RowGroupTask};
use super::filter::PassedRows;
use super::writer::PageQuirks;
use crate::columnar::{ColumnOrigin, guarded};
use crate::parquet::passthrough::copyable::{
    CopyableColumn, Described, Verified, copyable_column, has_same_layout,
};
pub use crate::parquet::passthrough::stats::{ColumnStats, Extremes};

/// Row groups below both this row count and `MIN_BYTES` are re-encoded and merged with others, because each row group costs the
/// table's readers time. Common writers target at least this many rows (DuckDB 122,880, Polars 250,000).
pub const MIN_ROWS: u64 = 64 * 1024;
const MIN_BYTES: u64 = 8 << 20;

/// Columns smaller than this many bytes are copied without estimating what re-encoding would save.
const MIN_RECOMPRESSED: u64 = 64 << 10;
/// The bytes of values that are encoded for that estimate. This is a full page, because shorter pages compress worse.
const TRIED_BYTES: usize = 256 << 10;

/// How a table stores its columns in Parquet.
pub struct ParquetLayout {
    columns: Vec<TableColumn>,
    encoders: Arc<dyn ColumnEncoders>,
}

impl fmt::Debug for ParquetLayout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ParquetLayout({} columns)", self.columns.len())
    }
}

struct TableColumn {
    field: TypePtr,
    leaves: Vec<ColumnDescPtr>,
    /// The size of 1,000 rows when the column was last encoded, or 0 if it has not been.
    bytes_of_1000: AtomicU64,
}

impl TableColumn {
    fn note_size(&self, encoded: &RowGroupColumn, rows: u64) {
        self.bytes_of_1000.store((encoded.bytes() * 1000).div_ceil(rows.max(1)), Ordering::Relaxed);
    }
}

impl ParquetLayout {
    /// Creates the layout from a table's Parquet schema and its column encoders.
    pub fn new(schema: &SchemaDescriptor, encoders: Arc<dyn ColumnEncoders>) -> Self {
        let fields = schema.root_schema().get_fields();
        let mut columns: Vec<TableColumn> = fields
            .iter()
            .map(|field| TableColumn { field: field.clone(), leaves: Vec::new(), bytes_of_1000: 0.into() })
            .collect();
        for (leaf, descriptor) in schema.columns().iter().enumerate() {
            if let Some(column) = columns.get_mut(schema.get_column_root_idx(leaf)) {
                column.leaves.push(descriptor.clone());
            }
        }
        Self { columns, encoders }
    }

    /// Adopts the chunk of `field_id`, with its statistics, as a chunk of a flat table column, if the table would store it the
    /// same way. Intended for data files of other tables, whose values already have the column's type.
    pub fn adopt(
        &self,
        column: usize,
        group: &RowGroupMetaData,
        field_id: i32,
    ) -> Option<ColumnChunkMetaData> {
        // The page version is recorded only in the pages.
        self.adopt_unread(column, group, field_id).filter(|_| self.encoders.allow_version_2())
    }

    /// Like [`Self::adopt`], but the caller must also check [`Self::allows_pages`] once it has read the chunk.
    pub fn adopt_unread(
        &self,
        column: usize,
        group: &RowGroupMetaData,
        field_id: i32,
    ) -> Option<ColumnChunkMetaData> {
        let leaf = self.columns.get(column).filter(|column| column.field.is_primitive())?.leaves.first()?;
        let chunk = group.columns().iter().find(|chunk| {
            let info = chunk.column_descr().self_type().get_basic_info();
            info.has_id() && info.id() == field_id
        })?;
        let is_allowed = allows_chunk(self.encoders.as_ref(), chunk);
        let is_alike = has_same_layout(chunk.column_descr(), leaf, false)
            && chunk.column_descr().logical_type_ref() == leaf.logical_type_ref();
        let statistics = chunk.statistics().filter(|_| is_allowed && is_alike)?;
        as_chunk_of(leaf, chunk).set_statistics(statistics.clone()).build().ok()
    }

    /// Whether the table's files may have the pages of the copied chunks.
    pub fn allows_pages(&self, group: &EncodedRowGroup) -> bool {
        let is_allowed =
            |chunk: &SourceChunk| allows_page_version(self.encoders.as_ref(), &chunk.metadata, &chunk.bytes);
        group.columns.iter().all(|column| match column {
            RowGroupColumn::Copied(chunks) => chunks.iter().all(is_allowed),
            RowGroupColumn::Encoded(_) => true,
        })
    }

    /// Encodes a column of a row group whose other columns are copied. CPU-bound.
    pub fn encode(&self, column: usize, values: &[ArrayRef]) -> Result<RowGroupColumn> {
        let mut encoder = self.encoders.begin(column, values.get(..1).unwrap_or_default())?;
        values.iter().try_for_each(|values| encoder.encode(values))?;
        encoder.finish().map(RowGroupColumn::Encoded)
    }
}

/// Encodes columns as a table stores them.
pub trait ColumnEncoders: Send + Sync {
    /// Whether the table's files may have pages in this encoding. RLE refers to levels: RLE values are never copied.
    fn allow(&self, encoding: Encoding) -> bool;

    /// Whether the table's files may have version 2 data pages.
    fn allow_version_2(&self) -> bool;

    /// Whether a copyable column is re-encoded if the copy would be more than a third larger.
    fn recompress(&self) -> bool;

    /// Starts a chunk for a table column. `sample` holds its first values.
    ///
    /// # Errors
    /// Fails if the column cannot be encoded.
    fn begin(&self, column: usize, sample: &[ArrayRef]) -> Result<Box<dyn ColumnEncoder>>;
}

/// Encodes one column of one row group. CPU-bound.
pub trait ColumnEncoder: Send {
    /// Encodes the next values, which have the column's SQL type. Strings may be dictionary-encoded with 32-bit keys.
    ///
    /// # Errors
    /// Fails if a value cannot be stored.
    fn encode(&mut self, values: &ArrayRef) -> Result<()>;

    /// Finishes the chunk.
    ///
    /// # Errors
    /// Fails if a value cannot be stored.
    fn finish(self: Box<Self>) -> Result<EncodedColumn>;
}

/// The target table's layout and the source of each of its columns.
#[derive(Clone)]
pub struct PassthroughTarget {
    /// How the table stores its columns.
    pub layout: Arc<ParquetLayout>,
    /// For each table column, the index of the requested column that supplies it. `None` means its default.
    pub columns: Vec<Option<usize>>,
    pub defaults: Arc<dyn ColumnDefaults>,
    /// Row groups with fewer rows are loaded row by row, unless they are large in bytes.
    pub least_rows: u64,
}

impl fmt::Debug for PassthroughTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PassthroughTarget").field("columns", &self.columns).finish_non_exhaustive()
    }
}

/// Evaluates the defaults of a table's columns.
pub trait ColumnDefaults: Send + Sync {
    /// Returns `rows` default values for a column, in its SQL type.
    ///
    /// # Errors
    /// Fails if evaluating the default fails.
    fn values(&self, column: usize, rows: usize) -> Result<ArrayRef>;

    /// Whether [`Self::accepts`] has work to do.
    fn has_checks(&self) -> bool {
        false
    }

    /// Whether a row group is known to satisfy the table's constraints. CPU-bound.
    fn accepts(&self, _group: &EncodedRowGroup, _values: &ValuesOf<'_>) -> bool {
        true
    }
}

/// [`ParquetFile::stored_values`] for one row group.
pub type ValuesOf<'a> = dyn Fn(usize) -> Option<ColumnValues<'a>> + 'a;

/// The plan for writing each column of a row group to the table.
#[derive(Debug)]
pub struct StoredPlan {
    columns: Vec<ColumnStrategy>,
    /// Column indexes, largest column first.
    order: Vec<usize>,
    /// The approximate size of the rebuilt columns: uncompressed for re-encoded columns, and as stored for columns that get
    /// levels added.
    encoded_bytes: u64,
    recompress: bool,
    /// The rows to write (`None` means all), and their count.
    wanted: Option<BooleanBuffer>,
    rows: u64,
}

impl StoredPlan {
    /// Copies every copyable column, because re-encoded columns must be held in memory.
    #[must_use]
    pub fn without_recompressing(self) -> Self {
        Self { recompress: false, ..self }
    }

    /// Column indexes in the order that lets threads finish at about the same time.
    pub fn order(&self) -> &[usize] {
        &self.order
    }

    /// The number of rows written to the table.
    pub fn rows(&self) -> u64 {
        self.rows
    }

    /// The 0-based numbers within the file of the rows written to the table, if the row group starts at `first_row`.
    pub fn row_numbers(&self, first_row: u64) -> Vec<Range<u64>> {
        let in_file = |(start, end): (usize, usize)| first_row + start as u64..first_row + end as u64;
        match &self.wanted {
            Some(wanted) => wanted.set_slices().map(in_file).collect(),
            None => vec![in_file((0, self.rows as usize))],
        }
    }

    /// The number of table columns.
    pub fn len(&self) -> usize {
        self.columns.len()
    }

    /// Whether the table has no columns.
    pub fn is_empty(&self) -> bool {
        self.columns.is_empty()
    }

    /// The approximate size of the rebuilt columns, which are held in addition to the fetched bytes.
    pub fn encoded_bytes(&self) -> u64 {
        self.encoded_bytes
    }
}

/// How one table column is produced. `column` indexes the file's columns, and `output` indexes the requested columns.
#[derive(Debug)]
enum ColumnStrategy {
    Copy {
        column: usize,
        output: usize,
        alike: CopyableColumn,
    },
    Encode {
        column: usize,
        output: usize,
    },
    /// The file does not have the column.
    Null {
        output: usize,
    },
    Default,
}

impl ColumnStrategy {
    /// The file column that this strategy reads.
    fn column(&self) -> Option<usize> {
        match self {
            Self::Copy { column, .. } | Self::Encode { column, .. } => Some(*column),
            Self::Null { .. } | Self::Default => None,
        }
    }
}

impl ParquetFile {
    /// Plans a column-by-column load of a row group from its metadata. Returns `None` if the row group should be loaded row by
    /// row, because no column can be copied or it is too small.
    pub fn stored_plan(&self, row_group: usize, target: &PassthroughTarget) -> Option<StoredPlan> {
        self.plan_for(row_group, target, None)
    }

    /// Like [`Self::stored_plan`], for the rows that passed a filter. Unless all rows passed, every column is re-encoded, and
    /// half of [`PassthroughTarget::least_rows`] is enough.
    pub fn filtered_plan(
        &self,
        row_group: usize,
        target: &PassthroughTarget,
        passed: &PassedRows,
    ) -> Option<StoredPlan> {
        let rows = self.metadata.row_groups().get(row_group)?.num_rows().unsigned_abs();
        if passed.bits.len() as u64 != rows {
            return None;
        }
        self.plan_for(row_group, target, Some(passed).filter(|passed| passed.count < rows))
    }

    fn plan_for(
        &self,
        row_group: usize,
        target: &PassthroughTarget,
        passed: Option<&PassedRows>,
    ) -> Option<StoredPlan> {
        let group = self.metadata.row_groups().get(row_group)?;
        let all = group.num_rows().unsigned_abs();
        let (rows, is_large) = match passed {
            Some(passed) => (passed.count, passed.count > target.least_rows / 2),
            None => (all, all >= target.least_rows || group.compressed_size().unsigned_abs() >= MIN_BYTES),
        };
        // Other readers may not have workarounds for these quirks.
        if self.quirks != PageQuirks::default()
            || self.columns.has_changes()
            || target.columns.len() != target.layout.columns.len()
            || !is_large
        {
            return None;
        }
        let fields = self.metadata.file_metadata().schema_descr().root_schema().get_fields();
        let mut encoded_bytes = 0;
        let mut columns = Vec::with_capacity(target.columns.len());
        for (wanted, table) in target.columns.iter().zip(&target.layout.columns) {
            let Some(output) = *wanted else {
                columns.push(ColumnStrategy::Default);
                continue;
            };
            let wanted = self.columns.outputs.get(output)?;
            columns.push(match wanted.source {
                ColumnOrigin::WholeRow | ColumnOrigin::Rescued(_) => return None,
                ColumnOrigin::Missing if wanted.has_default() => ColumnStrategy::Default,
                ColumnOrigin::Missing => ColumnStrategy::Null { output },
                ColumnOrigin::Column(column) => {
                    let described = Described {
                        column: self.columns.columns.get(column)?,
                        field: fields.get(column)?,
                        leaves: self.leaves.get(column)?.clone(),
                    };
                    let chunks = group.columns().get(described.leaves.clone()).unwrap_or_default();
                    let encoders = target.layout.encoders.as_ref();
                    let allowed =
                        passed.is_none() && chunks.iter().all(|chunk| allows_chunk(encoders, chunk));
                    match copyable_column(&described, group, table, &wanted.ty, &self.columns.spec) {
                        Some(alike) if allowed && !alike.adds_levels => {
                            ColumnStrategy::Copy { column, output, alike }
                        }
                        Some(alike) if allowed && encoders.allow_version_2() => {
                            let size = |chunk: &ColumnChunkMetaData| chunk.compressed_size().unsigned_abs();
                            encoded_bytes += chunks.iter().map(size).sum::<u64>();
                            ColumnStrategy::Copy { column, output, alike }
                        }
                        _ => {
                            let size = |chunk: &ColumnChunkMetaData| chunk.uncompressed_size().unsigned_abs();
                            encoded_bytes += chunks.iter().map(size).sum::<u64>();
                            ColumnStrategy::Encode { column, output }
                        }
                    }
                }
            });
        }
        let copies = columns.iter().any(|way| matches!(way, ColumnStrategy::Copy { .. }));
        let mut order: Vec<usize> = (0..columns.len()).collect();
        order.sort_by_cached_key(|place| {
            Reverse(columns[*place].column().and_then(|column| self.stored_bytes(row_group, column)))
        });
        (copies || passed.is_some()).then_some(StoredPlan {
            wanted: passed.map(|passed| passed.bits.clone()),
            rows,
            order,
            columns,
            encoded_bytes,
            recompress: target.layout.encoders.recompress(),
        })
    }

    /// Produces one table column from a row group. Returns `None` if a row is bad or the column is damaged, and the row group
    /// must then be loaded row by row. CPU-bound. Columns can be produced concurrently.
    pub fn stored_column(
        &self,
        task: &RowGroupTask,
        bytes: &GroupBytes,
        plan: &StoredPlan,
        target: &PassthroughTarget,
        index: usize,
    ) -> Option<RowGroupColumn> {
        let what = || format!("row group {} of the Parquet file", task.row_group + 1);
        let make = || match plan.columns.get(index) {
            Some(ColumnStrategy::Copy { column, output, alike }) => {
                let table = target.layout.columns.get(index)?;
                let values = || self.values(task, bytes, *column, *output, None);
                let stored_bytes = self.stored_bytes(task.row_group, *column)?;
                if plan.recompress && stored_bytes >= MIN_RECOMPRESSED {
                    let mut begun = None;
                    if table.bytes_of_1000.load(Ordering::Relaxed) == 0 {
                        let mut rest = values()?;
                        let first = sample(&mut rest, TRIED_BYTES)?;
                        let rows = first.iter().map(|array| array.len() as u64).sum();
                        table.note_size(&encoded(target, index, &mut first.iter().cloned().map(Some))?, rows);
                        begun = Some((first, rest));
                    }
                    let expected =
                        table.bytes_of_1000.load(Ordering::Relaxed).saturating_mul(task.rows) / 1000;
                    if stored_bytes > expected + expected / 3 {
                        let (first, rest) = begun.or_else(|| Some((Vec::new(), values()?)))?;
                        return encoded(target, index, &mut first.into_iter().map(Some).chain(rest))
                            .inspect(|new| table.note_size(new, task.rows));
                    }
                }
                let encoders = target.layout.encoders.as_ref();
                match self.copied(task, bytes, (table, encoders), *column, *output, alike) {
                    Some(chunks) => Some(RowGroupColumn::Copied(chunks)),
                    // If a bad row caused this, its cast fails now.
                    None => encoded(target, index, &mut values()?),
                }
            }
            Some(ColumnStrategy::Encode { column, output }) => {
                let mut values = self.values(task, bytes, *column, *output, plan.wanted.as_ref())?;
                encoded(target, index, &mut values)
            }
            Some(ColumnStrategy::Null { output }) => {
                let output = self.columns.outputs.get(*output).filter(|output| output.may_be_null())?;
                let ty = output.ty.to_arrow();
                let mut values = self.pieces(plan.rows).map(|rows| Some(new_null_array(&ty, rows)));
                encoded(target, index, &mut values)
            }
            Some(ColumnStrategy::Default) => {
                let values = |rows| target.defaults.values(index, rows).ok();
                encoded(target, index, &mut self.pieces(plan.rows).map(values))
            }
            None => None,
        };
        guarded(what, || Ok(make())).ok().flatten()
    }

    /// Decodes the values of [`Self::stored_column`]. Returns `None` for a default, which may differ each time.
    pub fn stored_values(
        &self,
        task: &RowGroupTask,
        bytes: &GroupBytes,
        plan: &StoredPlan,
        index: usize,
    ) -> Option<ColumnValues<'_>> {
        match plan.columns.get(index)? {
            ColumnStrategy::Copy { column, output, .. } | ColumnStrategy::Encode { column, output } => {
                self.values(task, bytes, *column, *output, plan.wanted.as_ref())
            }
            ColumnStrategy::Null { output } => {
                let ty = self.columns.outputs.get(*output)?.ty.to_arrow();
                Some(Box::new(self.pieces(plan.rows).map(move |rows| Some(new_null_array(&ty, rows)))))
            }
            ColumnStrategy::Default => None,
        }
    }

    /// The part of a row group that is needed for one table column.
    pub fn column_task(&self, task: &RowGroupTask, plan: &StoredPlan, index: usize) -> RowGroupTask {
        let chunks = plan.columns.get(index).and_then(|way| self.chunks_of(task.row_group, way.column()?));
        let ranges = chunks.unwrap_or_default().iter().map(ColumnChunkMetaData::byte_range);
        RowGroupTask { byte_ranges: ranges.map(|(start, length)| start..start + length).collect(), ..*task }
    }

    fn chunks_of(&self, row_group: usize, column: usize) -> Option<&[ColumnChunkMetaData]> {
        self.metadata.row_groups().get(row_group)?.columns().get(self.leaves.get(column)?.clone())
    }

    fn stored_bytes(&self, row_group: usize, column: usize) -> Option<u64> {
        Some(
            self.chunks_of(row_group, column)?
                .iter()
                .map(|chunk| chunk.compressed_size().unsigned_abs())
                .sum(),
        )
    }

    /// Verifies a column and copies it.
    fn copied(
        &self,
        task: &RowGroupTask,
        bytes: &GroupBytes,
        (table, encoders): (&TableColumn, &dyn ColumnEncoders),
        column: usize,
        output: usize,
        alike: &CopyableColumn,
    ) -> Option<Vec<SourceChunk>> {
        let chunks = self.chunks_of(task.row_group, column)?;
        if !chunks.iter().all(|chunk| allows_page_version(encoders, chunk, bytes)) {
            return None;
        }
        let facts = match alike.by {
            Verified::Pages => {
                let (chunk, leaf) = (chunks.first()?, table.leaves.first()?);
                let largest = self.columns.spec.max_block_bytes;
                vec![Some(pages::verify_pages(chunk, bytes, leaf, task.rows, largest, encoders)?)]
            }
            Verified::Library => self.leaf_stats(task, bytes, column, output, table.leaves.len())?,
        };
        let mut copied = Vec::with_capacity(facts.len());
        for ((facts, chunk), leaf) in facts.into_iter().zip(chunks).zip(&table.leaves) {
            if facts.as_ref().is_some_and(|facts| !facts.lie_within(alike.allowed)) {
                return None;
            }
            let nans = facts.as_ref().map_or(0, |facts| facts.nans);
            let mut metadata = as_chunk_of(leaf, chunk);
            let bytes = if alike.adds_levels {
                let leveled = levels::with_levels(chunk, bytes)?;
                let length = leveled.bytes.len() as u64;
                metadata = metadata
                    .set_encodings(leveled.encodings)
                    .set_total_compressed_size(i64::try_from(length).ok()?)
                    .set_total_uncompressed_size(leveled.uncompressed_size)
                    .set_data_page_offset(leveled.data_page_offset)
                    .set_dictionary_page_offset(leveled.dictionary_page_offset);
                GroupBytes::fetched(vec![(0..length, leveled.bytes)])
            } else {
                bytes.clone()
            };
            if let Some(statistics) = facts.and_then(|facts| facts.statistics(leaf)) {
                metadata = metadata.set_statistics(statistics);
            }
            let metadata = metadata.build().ok()?;
            copied.push(SourceChunk { metadata, nans, bytes });
        }
        (copied.len() == table.leaves.len()).then_some(copied)
    }

    /// Computes the statistics of each leaf by decoding with the library. Leaves inside lists get none.
    fn leaf_stats(
        &self,
        task: &RowGroupTask,
        bytes: &GroupBytes,
        column: usize,
        output: usize,
        leaves: usize,
    ) -> Option<Vec<Option<ColumnStats>>> {
        let mut facts: Vec<Option<ColumnStats>> = (0..leaves).map(|_| Some(ColumnStats::default())).collect();
        for values in self.values(task, bytes, column, output, None)? {
            let mut rest = facts.as_mut_slice();
            add_leaves(&values?, None, &mut rest)?;
            if !rest.is_empty() {
                return None;
            }
        }
        Some(facts)
    }

    /// Splits a row count into batch sizes.
    fn pieces(&self, rows: u64) -> impl Iterator<Item = usize> {
        let batch = self.columns.spec.batch_rows.max(1) as u64;
        (0..rows.div_ceil(batch)).map(move |piece| batch.min(rows - piece * batch) as usize)
    }
}

/// Describes the location and encoding of a chunk's pages under a leaf descriptor of the table.
fn as_chunk_of(leaf: &ColumnDescPtr, chunk: &ColumnChunkMetaData) -> ColumnChunkMetaDataBuilder {
    ColumnChunkMetaData::builder(leaf.clone())
        .set_compression(chunk.compression())
        .set_num_values(chunk.num_values())
        .set_encodings_mask(*chunk.encodings_mask())
        .set_total_compressed_size(chunk.compressed_size())
        .set_total_uncompressed_size(chunk.uncompressed_size())
        .set_data_page_offset(chunk.data_page_offset())
        .set_dictionary_page_offset(chunk.dictionary_page_offset())
}

/// Adds an array's values to the statistics of its leaves, and advances `leaf_stats` past them. Leaves inside lists get no
/// statistics.
fn add_leaves(
    array: &ArrayRef,
    above: Option<&NullBuffer>,
    facts: &mut &mut [Option<ColumnStats>],
) -> Option<()> {
    let nulls = NullBuffer::union(above, array.nulls());
    match array.data_type() {
        DataType::Struct(_) => {
            for child in array.as_struct().columns() {
                add_leaves(child, nulls.as_ref(), facts)?;
            }
        }
        DataType::List(item) | DataType::FixedSizeList(item, _) | DataType::Map(item, _) => {
            let (below, rest) = std::mem::take(facts).split_at_mut_checked(leaves_below(item.data_type()))?;
            below.iter_mut().for_each(|leaf| *leaf = None);
            *facts = rest;
        }
        _ => {
            let (leaf, rest) = std::mem::take(facts).split_first_mut()?;
            *facts = rest;
            let values = match above {
                Some(_) => make_array(array.to_data().into_builder().nulls(nulls).build().ok()?),
                None => array.clone(),
            };
            leaf.as_mut()?.add(&values).ok()?;
        }
    }
    Some(())
}

fn leaves_below(data_type: &DataType) -> usize {
    match data_type {
        DataType::Struct(fields) => fields.iter().map(|field| leaves_below(field.data_type())).sum(),
        DataType::List(item) | DataType::FixedSizeList(item, _) | DataType::Map(item, _) => {
            leaves_below(item.data_type())
        }
        _ => 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_numbers_skip_the_filtered_rows() {
        let plan = |wanted| StoredPlan {
            columns: Vec::new(),
            order: Vec::new(),
            encoded_bytes: 0,
            recompress: false,
            wanted,
            rows: 3,
        };
        assert!(plan(None).row_numbers(10).into_iter().flatten().eq(10..13));
        assert_eq!(plan(Some(vec![false, true, true, false, true].into())).row_numbers(10), [11..13, 14..15]);
    }
}
