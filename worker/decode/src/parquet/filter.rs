//! Filter pushdown: prunes row groups and pages by statistics, and drops rows before the other columns are decoded.
//!
//! Takes a [`RowFilter`], the footer, any page indexes and the bytes of the filter's columns. Returns column bounds for each
//! part of the file, and the rows that pass. Filtering must never change a statement's result. A bad row counts even if the
//! filter drops it, so a file is filtered only if none of its rows can be rejected ([`ParquetFile::can_filter`]).
//!
//! ```text
//! without_hopeless ──▶ index_ranges, fetched ──▶ pruned_pages ──▶ first_part, fetched ──▶ passing_rows
//!                                                                                            │
//! RowGroupDecoder ◀── decode_parts ◀──────────────────────────── rest_part, fetched ◀────────┘
//! ```

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use ::parquet::arrow::arrow_reader::{RowSelection, RowSelector};
use ::parquet::file::metadata::{ColumnChunkMetaData, RowGroupMetaData};
use ::parquet::file::reader::ChunkReader;
use arrow::array::{
    Array, BooleanArray, BooleanBufferBuilder, RecordBatch, RecordBatchOptions, new_null_array,
};
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::{DataType, Field, Schema, TimeUnit};
use bytes::Bytes;
use stevedore_types::error::{Error, Result};
use stevedore_types::sql_type::SqlType;

use super::batch_memory::GroupReader;
use super::bounds::{Comparable, Footers, PartBounds, Segments};
use super::chunks::GroupBytes;
use super::file::{ParquetFile, RowGroupTask, join};
use super::page_index::{LeafPages, PageBounds, PageIndex};
use super::reader::Reading;
use super::row_group::RowGroupDecoder;
use super::writer::PageQuirks;
use crate::cast;
use crate::columnar::{ColumnOrigin, guarded};
use crate::parse::datetime::Zone;

/// When pages are skipped, gaps shorter than this many rows between selected rows are still decoded. The library reads through
/// gaps that are short on average, so their pages must have been fetched.
const READ_THROUGH: usize = 256;
/// A row group's page indexes are used only if they are at most 1/`INDEX_PART` of the size of its data.
const INDEX_PART: u64 = 16;

/// A statement's WHERE condition on the requested columns.
pub trait RowFilter: Send + Sync + fmt::Debug {
    /// The requested columns that the filter references.
    fn columns(&self) -> &[usize];

    /// Evaluates the filter on a batch of its columns, in their order. A row whose result is NULL does not pass.
    ///
    /// # Errors
    /// Fails if the batch does not have the expected columns, but never because of a value.
    fn passes(&self, batch: &RecordBatch) -> Result<BooleanArray>;

    /// Returns, for each part of a file, whether any of its rows may pass.
    fn may_pass(&self, bounds: &dyn PartBounds) -> Vec<bool>;
}

/// The rows of a row group that may pass according to its page indexes, and the locations of its pages.
#[derive(Debug, Clone)]
pub struct PrunedPages {
    index: PageIndex,
    rows: RowSelection,
    /// The number of rows that may pass.
    pub count: u64,
}

/// A bitmap of the evaluated rows that pass.
#[derive(Debug, Clone)]
pub struct PassedRows {
    pub(super) bits: BooleanBuffer,
    /// The number of rows that pass.
    pub count: u64,
}

/// The rows of a row group that pass, as a selection for the library.
#[derive(Debug, Clone)]
pub struct SelectedRows {
    selection: RowSelection,
    read: Option<ReadThrough>,
    /// The number of rows that pass.
    pub count: u64,
}

/// The rows to decode, and a bitmap of those to keep.
#[derive(Debug, Clone)]
pub(super) struct ReadThrough {
    pub(super) rows: RowSelection,
    pub(super) wanted: BooleanBuffer,
}

impl ParquetFile {
    /// Whether it is certain that no row of this file will be rejected, whatever its values.
    pub fn can_filter(&self) -> bool {
        if self.columns.has_changes() {
            return false;
        }
        let zone = Zone::parse(&self.columns.spec.cast.timezone);
        let utc = zone.is_ok_and(|zone| zone == Zone::Utc);
        self.columns.outputs.iter().all(|output| {
            output.may_be_null()
                && match output.source {
                    ColumnOrigin::Missing => true,
                    ColumnOrigin::Rescued(_) => false,
                    ColumnOrigin::WholeRow => {
                        self.columns.columns.iter().enumerate().all(|(place, column)| {
                            let natural = column.natural_type();
                            natural.is_ok_and(|ty| always_casts(&column.source, &ty, utc))
                                && self.has_years_of_sql(place)
                        })
                    }
                    ColumnOrigin::Column(place) => {
                        let column = self.columns.columns.get(place);
                        column.is_some_and(|column| always_casts(&column.source, &output.ty, utc))
                            && self.has_years_of_sql(place)
                    }
                }
        })
    }

    /// Returns the tasks in which a row may pass.
    pub fn without_hopeless(&self, tasks: Vec<RowGroupTask>, filter: &dyn RowFilter) -> Vec<RowGroupTask> {
        let groups = self.metadata.row_groups();
        let groups: Option<Vec<&RowGroupMetaData>> =
            tasks.iter().map(|task| groups.get(task.row_group)).collect();
        let Some(groups) = groups else { return tasks };
        let keep = filter.may_pass(&Footers { file: self, groups });
        if keep.len() != tasks.len() {
            return tasks;
        }
        tasks.into_iter().zip(keep).filter_map(|(task, keep)| keep.then_some(task)).collect()
    }

    /// Returns the byte ranges of the indexes needed to prune the pages of a row group. Returns `None` if the filter's columns
    /// have no indexes, or if the indexes are implausibly large.
    pub fn index_ranges(
        &self,
        task: &RowGroupTask,
        filter: &dyn RowFilter,
        file_size: u64,
    ) -> Option<Vec<Range<u64>>> {
        if self.quirks != PageQuirks::default() {
            return None;
        }
        let group = self.metadata.row_groups().get(task.row_group)?;
        let inside = |range: &Range<u64>| range.end <= file_size;
        let mut ranges: Vec<Range<u64>> = self
            .comparable(filter)
            .filter_map(|(_, column)| {
                let chunk = group.columns().get(column.leaf)?;
                offset_index(chunk).filter(inside)?;
                column_index(chunk).filter(inside)
            })
            .collect();
        if ranges.is_empty() {
            return None;
        }
        ranges.extend(
            self.leaves_read().filter_map(|leaf| offset_index(group.columns().get(leaf)?).filter(inside)),
        );
        join(&mut ranges);
        let bytes: u64 = ranges.iter().map(|range| range.end - range.start).sum();
        (bytes <= task.input_bytes() / INDEX_PART).then_some(ranges)
    }

    /// Determines which pages of a row group may contain a row that passes. `fetched` holds the ranges from
    /// [`ParquetFile::index_ranges`]. Returns `None` if nothing is known or the indexes do not match the row group. CPU-bound.
    pub fn pruned_pages(
        &self,
        task: &RowGroupTask,
        filter: &dyn RowFilter,
        fetched: &GroupBytes,
    ) -> Option<PrunedPages> {
        let group = self.metadata.row_groups().get(task.row_group)?;
        let part = |range: Range<u64>| {
            fetched.get_bytes(range.start, usize::try_from(range.end - range.start).ok()?).ok()
        };
        let mut index = PageIndex::default();
        for leaf in self.leaves_read() {
            let Some(chunk) = group.columns().get(leaf) else { continue };
            let pages = offset_index(chunk).and_then(part);
            let pages = pages.and_then(|bytes| LeafPages::read(&bytes, chunk, task.rows));
            if let Some(pages) = pages {
                index.insert(leaf, pages);
            }
        }
        let read: Vec<(usize, Comparable<'_>, Bytes)> = self
            .comparable(filter)
            .filter_map(|(output, column)| {
                let bytes = column_index(group.columns().get(column.leaf)?).and_then(part)?;
                Some((output, column, bytes))
            })
            .collect();
        let known = read.iter().filter_map(|(output, column, bytes)| {
            let pages = index.of(column.leaf)?.as_ref();
            let bounds = PageBounds::read(bytes, group.columns().get(column.leaf)?, pages)?;
            Some((*output, column, pages, bounds))
        });
        let segments = Segments::new(group, known)?;
        let keep = filter.may_pass(&segments);
        if keep.len() != segments.len() {
            return None;
        }
        let rows = read_through(&segments.select(&keep)).0;
        let count = rows.row_count() as u64;
        Some(PrunedPages { index, rows, count })
    }

    /// The filter's columns whose bounds can be compared.
    fn comparable(&self, filter: &dyn RowFilter) -> impl Iterator<Item = (usize, Comparable<'_>)> {
        let columns = filter.columns().to_vec();
        columns.into_iter().filter_map(|output| Some((output, Comparable::of(self, output)?)))
    }

    /// Returns the part of a task that the filter reads. Returns `None` if the filter needs all the columns that are read, or
    /// the whole row.
    pub fn first_part(
        &self,
        task: &RowGroupTask,
        filter: &dyn RowFilter,
        pages: Option<&PrunedPages>,
    ) -> Option<RowGroupTask> {
        let first = self.filter_columns(filter)?;
        let is_first = |column: &&usize| first.contains(column);
        if first.is_empty() || self.columns.read.iter().all(|column| is_first(&column)) {
            return None;
        }
        Some(self.part(task, &first, pages.map(|pages| (&pages.index, &pages.rows))))
    }

    /// Returns the rest of a task for the `selected` rows or, if that is `None`, for all rows that may pass.
    pub fn rest_part(
        &self,
        task: &RowGroupTask,
        filter: &dyn RowFilter,
        pages: Option<&PrunedPages>,
        selected: Option<&SelectedRows>,
    ) -> RowGroupTask {
        let first = self.filter_columns(filter).unwrap_or_default();
        let rest: Vec<usize> =
            self.columns.read.iter().filter(|column| !first.contains(column)).copied().collect();
        self.part(
            task,
            &rest,
            pages.map(|pages| (&pages.index, selected.map_or(&pages.rows, SelectedRows::read))),
        )
    }

    /// Returns the task with all its columns, restricted to the pages that may contain a row that passes.
    pub fn pruned_task(&self, task: &RowGroupTask, pages: &PrunedPages) -> RowGroupTask {
        self.part(task, &self.columns.read, Some((&pages.index, &pages.rows)))
    }

    fn part(
        &self,
        task: &RowGroupTask,
        columns: &[usize],
        pages: Option<(&PageIndex, &RowSelection)>,
    ) -> RowGroupTask {
        let byte_ranges = match (pages, self.metadata.row_groups().get(task.row_group)) {
            (Some((index, rows)), Some(group)) => {
                let leaves = columns.iter().filter_map(|column| self.leaves.get(*column)).cloned().flatten();
                let mut ranges: Vec<Range<u64>> = leaves
                    .filter_map(|leaf| Some((leaf, group.columns().get(leaf)?)))
                    .flat_map(|(leaf, chunk)| match index.of(leaf) {
                        Some(pages) => pages.ranges(chunk, rows),
                        None => {
                            let (start, length) = chunk.byte_range();
                            std::iter::once(start..start + length).collect()
                        }
                    })
                    .collect();
                join(&mut ranges);
                ranges
            }
            _ => self.byte_ranges(task.row_group, columns),
        };
        RowGroupTask { byte_ranges, ..task.clone() }
    }

    /// The file columns that the filter references.
    fn filter_columns(&self, filter: &dyn RowFilter) -> Option<Vec<usize>> {
        let mut columns = Vec::new();
        for output in filter.columns() {
            match self.columns.outputs.get(*output)?.source {
                ColumnOrigin::Column(column) => columns.push(column),
                ColumnOrigin::Missing => {}
                ColumnOrigin::WholeRow | ColumnOrigin::Rescued(_) => return None,
            }
        }
        columns.sort_unstable();
        columns.dedup();
        Some(columns)
    }

    /// Finds the rows that pass. `fetched` holds the ranges of the task's first part. CPU-bound.
    ///
    /// # Errors
    /// Fails if the row group is damaged or its page index is wrong.
    pub fn passing_rows(
        &self,
        first: &RowGroupTask,
        fetched: &[Bytes],
        filter: &dyn RowFilter,
        pages: Option<&PrunedPages>,
    ) -> Result<PassedRows> {
        let part = || format!("row group {} of the Parquet file", first.row_group + 1);
        let damaged = |error: &dyn fmt::Display| Error::bad_data(format!("{} is damaged: {error}", part()));
        let columns = self.filter_columns(filter).unwrap_or_default();
        let bytes = first.fetched(fetched.to_vec())?;
        guarded(part, || {
            let reading = Reading {
                row_group: first.row_group,
                bytes: &bytes,
                rows: pages.map(|pages| pages.rows.clone()),
                index: pages.map(|pages| &pages.index),
            };
            let mut reader = GroupReader::new(self, &reading, &columns).map_err(|error| damaged(&error))?;
            let mut bits = BooleanBufferBuilder::new(0);
            while let Some(batch) = reader.next(self) {
                let batch = batch.map_err(|error| damaged(&error))?;
                let passed = filter.passes(&self.filter_batch(&batch, &columns, filter)?)?;
                let passed = match passed.nulls() {
                    Some(nulls) => passed.values() & nulls.inner(),
                    None => passed.values().clone(),
                };
                bits.append_buffer(&passed);
            }
            let bits = bits.finish();
            let (seen, wanted) = (bits.len() as u64, pages.map_or(first.rows, |pages| pages.count));
            if seen != wanted {
                return Err(damaged(&format!("it has {seen} rows, its footer claims {wanted}")));
            }
            Ok(PassedRows { count: bits.count_set_bits() as u64, bits })
        })
    }

    /// Returns the filter's columns, cast to the requested types.
    fn filter_batch(
        &self,
        batch: &RecordBatch,
        columns: &[usize],
        filter: &dyn RowFilter,
    ) -> Result<RecordBatch> {
        let lost = || Error::internal("a filter references a column that is not read");
        let mut fields = Vec::with_capacity(filter.columns().len());
        let mut arrays = Vec::with_capacity(filter.columns().len());
        for index in filter.columns() {
            let output = self.columns.outputs.get(*index).ok_or_else(lost)?;
            arrays.push(match output.source {
                ColumnOrigin::Column(column) => {
                    let position = columns.binary_search(&column).map_err(|_| lost())?;
                    let array = batch.columns().get(position).ok_or_else(lost)?;
                    let values = self.columns.good_values(array, column, *index)?;
                    values.ok_or_else(|| Error::internal("a row was unexpectedly rejected"))?
                }
                _ => new_null_array(&output.ty.to_arrow(), batch.num_rows()),
            });
            fields.push(output.ty.to_field(&format!("f{index}"), true));
        }
        let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
        RecordBatch::try_new_with_options(Arc::new(Schema::new(fields)), arrays, &options)
            .map_err(|error| Error::internal(format!("columns do not match their schema: {error}")))
    }

    /// Like [`ParquetFile::decode_row_group`], but decodes only the selected rows or, without a selection, those that may pass.
    /// `parts` are the parts of the task, each with its fetched bytes.
    ///
    /// # Errors
    /// Fails like `decode_row_group`, and also if the page index is wrong.
    pub fn decode_parts(
        self: &Arc<Self>,
        parts: Vec<(RowGroupTask, Vec<Bytes>)>,
        pages: Option<&PrunedPages>,
        selected: Option<SelectedRows>,
    ) -> Result<RowGroupDecoder> {
        let Some((task, _)) = parts.first() else { return Err(Error::internal("a row group has no parts")) };
        let ranges = parts.iter().flat_map(|(part, _)| part.byte_ranges.clone());
        let task = RowGroupTask { byte_ranges: ranges.collect(), ..task.clone() };
        let bytes = task.fetched(parts.into_iter().flat_map(|(_, fetched)| fetched).collect())?;
        let all = |pages: &PrunedPages| SelectedRows::read_through(pages.rows.clone(), pages.count);
        let selected = selected.or_else(|| pages.map(all));
        RowGroupDecoder::new(self.clone(), task, bytes, selected, pages.map(|pages| &pages.index))
    }
}

impl PrunedPages {
    /// Whether any rows of the row group are pruned.
    pub fn skips(&self, task: &RowGroupTask) -> bool {
        self.count < task.rows
    }
}

impl PassedRows {
    /// Converts the bitmap to a selection. `pages` are the pages that were evaluated. CPU-bound.
    pub fn selected(&self, pages: Option<&PrunedPages>) -> SelectedRows {
        let selection = RowSelection::from_filters(&[BooleanArray::new(self.bits.clone(), None)]);
        match pages {
            None => SelectedRows { selection, read: None, count: self.count },
            Some(pages) => SelectedRows::read_through(pages.rows.and_then(&selection), self.count),
        }
    }
}

impl SelectedRows {
    /// Selects rows, decoding short gaps between them as well.
    fn read_through(selection: RowSelection, count: u64) -> Self {
        let (rows, wanted) = read_through(&selection);
        let read = (wanted.count_set_bits() < wanted.len()).then_some(ReadThrough { rows, wanted });
        Self { selection, read, count }
    }

    /// The rows to decode.
    fn read(&self) -> &RowSelection {
        self.read.as_ref().map_or(&self.selection, |read| &read.rows)
    }

    /// Returns the rows to decode and, unless all are kept, a bitmap of those to keep.
    pub(super) fn into_read(self) -> (RowSelection, Option<BooleanBuffer>) {
        match self.read {
            Some(ReadThrough { rows, wanted }) => (rows, Some(wanted)),
            None => (self.selection, None),
        }
    }

    /// The indexes of the selected rows within the row group, in order.
    pub(super) fn numbers(&self) -> impl Iterator<Item = u64> + Send + use<> {
        let mut start = 0;
        let selectors: Vec<RowSelector> = self.selection.clone().into();
        selectors.into_iter().flat_map(move |selector| {
            let first = start;
            start += selector.row_count as u64;
            if selector.skip { first..first } else { first..start }
        })
    }
}

/// Extends a selection over its short gaps. Also returns a bitmap of the originally selected rows within it.
fn read_through(selection: &RowSelection) -> (RowSelection, BooleanBuffer) {
    let selectors: Vec<RowSelector> = selection.iter().copied().collect();
    let mut wanted = BooleanBufferBuilder::new(0);
    let last = selectors.len().saturating_sub(1);
    let rows = selectors.iter().enumerate().map(|(place, selector)| {
        let is_between = (1..last).contains(&place);
        let skip = selector.skip && !(is_between && selector.row_count < READ_THROUGH);
        if !skip {
            wanted.append_n(selector.row_count, !selector.skip);
        }
        RowSelector { skip, ..*selector }
    });
    let rows: RowSelection = rows.collect();
    (rows, wanted.finish())
}

/// The byte range of a chunk's offset index.
fn offset_index(chunk: &ColumnChunkMetaData) -> Option<Range<u64>> {
    index_range(chunk.offset_index_offset(), chunk.offset_index_length())
}

/// The byte range of a chunk's column index.
fn column_index(chunk: &ColumnChunkMetaData) -> Option<Range<u64>> {
    index_range(chunk.column_index_offset(), chunk.column_index_length())
}

fn index_range(offset: Option<i64>, length: Option<i32>) -> Option<Range<u64>> {
    let start = u64::try_from(offset?).ok()?;
    let length = u64::try_from(length?).ok().filter(|length| *length > 0)?;
    Some(start..start.checked_add(length)?)
}

/// Whether a cast from a field to a type succeeds for every value.
fn always_casts(from: &Field, to: &SqlType, utc: bool) -> bool {
    let same = cast::natural_type(from).is_ok_and(|natural| natural == *to);
    same && !cast::binary_variant::has_encoded(from) && always_fits_natural_type(from.data_type(), utc)
}

/// Whether every value of an Arrow type fits its natural SQL type, provided that its year is in range.
fn always_fits_natural_type(data_type: &DataType, utc: bool) -> bool {
    match data_type {
        integer if integer.is_integer() => true,
        DataType::Boolean
        | DataType::Float16
        | DataType::Float32
        | DataType::Float64
        | DataType::Decimal128(_, 0..)
        | DataType::Date32
        | DataType::Utf8
        | DataType::LargeUtf8
        | DataType::Utf8View
        | DataType::Binary
        | DataType::LargeBinary
        | DataType::BinaryView
        | DataType::FixedSizeBinary(_) => true,
        // Nanosecond timestamps have a much smaller range than microsecond ones.
        DataType::Timestamp(TimeUnit::Nanosecond, _) => true,
        DataType::Timestamp(TimeUnit::Microsecond, zone) => zone.is_some() || utc,
        DataType::Dictionary(_, values) => always_fits_natural_type(values, utc),
        DataType::List(item) | DataType::Map(item, _) => always_fits_natural_type(item.data_type(), utc),
        DataType::Struct(fields) => {
            fields.iter().all(|field| always_fits_natural_type(field.data_type(), utc))
        }
        _ => false,
    }
}
