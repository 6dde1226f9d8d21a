//! Plans the reading of a file: matches columns to fields, selects row groups and computes the ranges to fetch.

use std::ops::Range;
use std::sync::Arc;

use ::parquet::arrow::arrow_reader::ArrowReaderMetadata;
use ::parquet::file::metadata::ParquetMetaData;
use arrow::datatypes::SchemaRef;
use bytes::Bytes;
use stevedore_types::error::{Error, Result};

use super::chunks::{BlockingRanges, GroupBytes};
use super::columns::resolve;
use super::row_group::RowGroupDecoder;
use super::writer::PageQuirks;
use crate::columnar::{ColumnPlan, FileColumn};
use crate::spec::DecodeSpec;

/// A file that is ready to be decoded. It is immutable and cheap to share.
pub struct ParquetFile {
    pub(super) metadata: Arc<ParquetMetaData>,
    pub(super) reader: ArrowReaderMetadata,
    pub(super) columns: ColumnPlan,
    /// The range of leaf columns for each column.
    pub(super) leaves: Vec<Range<usize>>,
    pub(super) quirks: PageQuirks,
}

/// One row group to decode.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowGroupTask {
    /// The zero-based index of the row group in the file.
    pub row_group: usize,
    pub rows: u64,
    /// The zero-based index of its first row in the file.
    pub first_row: u64,
    /// The byte ranges needed, in file order and coalesced. Empty if no column is read.
    pub byte_ranges: Vec<Range<u64>>,
}

impl RowGroupTask {
    /// The number of bytes to fetch.
    pub fn input_bytes(&self) -> u64 {
        self.byte_ranges.iter().map(|range| range.end - range.start).sum()
    }

    /// Validates and wraps the buffers fetched for this task.
    ///
    /// # Errors
    /// Fails if a range is missing or short.
    pub fn fetched(&self, fetched: Vec<Bytes>) -> Result<GroupBytes> {
        if fetched.len() != self.byte_ranges.len() {
            return Err(Error::internal(format!(
                "row group {} needs {} ranges, {} were fetched",
                self.row_group + 1,
                self.byte_ranges.len(),
                fetched.len()
            )));
        }
        for (range, bytes) in self.byte_ranges.iter().zip(&fetched) {
            if bytes.len() as u64 != range.end - range.start {
                return Err(Error::bad_data(format!(
                    "the file is truncated: requested bytes {} to {}, but got only {}",
                    range.start,
                    range.end,
                    bytes.len()
                )));
            }
        }
        Ok(GroupBytes::fetched(self.byte_ranges.iter().cloned().zip(fetched).collect()))
    }
}

/// Ranges separated by a gap of up to this size are coalesced, because another request costs more than the extra bytes.
const JOIN_GAP: u64 = 64 * 1024;

impl ParquetFile {
    /// Matches the columns of a spec to a file.
    ///
    /// # Errors
    /// Fails if a requested column is missing (MISSING_FIELD_AS = ERROR), is ambiguous, has an unsupported type or can never be
    /// cast to the requested type, or if the schema is damaged.
    pub fn open(metadata: Arc<ParquetMetaData>, spec: &DecodeSpec) -> Result<Self> {
        let (reader, columns) = resolve(&metadata, &spec.format)?;
        let (columns, leaves) = columns.into_iter().unzip();
        let quirks = PageQuirks::of(metadata.file_metadata());
        let columns = ColumnPlan::with_avro_schema(
            columns,
            &super::columns::avro_schema(&metadata, &spec.format),
            spec,
        )?;
        Ok(Self { metadata, reader, columns, leaves, quirks })
    }

    /// The schema of the decoded batches.
    pub fn schema(&self) -> &SchemaRef {
        &self.columns.schema
    }

    pub fn columns(&self) -> &[FileColumn] {
        &self.columns.columns
    }

    pub fn metadata(&self) -> &Arc<ParquetMetaData> {
        &self.metadata
    }

    /// Returns the non-empty row groups to decode. With `range`, returns only those whose first byte is in it, so ranges that
    /// partition a file cover each row group exactly once.
    pub fn plan(&self, range: Option<Range<u64>>) -> Vec<RowGroupTask> {
        let mut tasks = Vec::new();
        let mut first_row = 0;
        for (number, group) in self.metadata.row_groups().iter().enumerate() {
            let rows = group.num_rows().unsigned_abs();
            let starts = group.columns().iter().map(|column| column.byte_range().0);
            let wanted = match &range {
                None => true,
                Some(range) => starts.min().is_some_and(|start| range.contains(&start)),
            };
            // Some writers omit the pages of columns without values.
            if wanted && rows > 0 {
                let byte_ranges = self.byte_ranges(number, &self.columns.read);
                tasks.push(RowGroupTask { row_group: number, rows, first_row, byte_ranges });
            }
            first_row += rows;
        }
        tasks
    }

    /// The byte ranges of some columns of a row group, in file order and coalesced.
    pub(super) fn byte_ranges(&self, row_group: usize, columns: &[usize]) -> Vec<Range<u64>> {
        let chunks =
            self.metadata.row_groups().get(row_group).map(|group| group.columns()).unwrap_or_default();
        let leaves = columns.iter().filter_map(|column| self.leaves.get(*column)).cloned().flatten();
        let mut ranges: Vec<Range<u64>> = leaves
            .filter_map(|leaf| chunks.get(leaf))
            .map(|chunk| {
                let (start, length) = chunk.byte_range();
                start..start + length
            })
            .collect();
        join(&mut ranges);
        ranges
    }

    /// Decodes a row group from fetched bytes, one buffer for each of the task's ranges.
    ///
    /// # Errors
    /// Fails if a range is missing or short, or if the row group is damaged.
    pub fn decode_row_group(
        self: &Arc<Self>,
        task: &RowGroupTask,
        fetched: Vec<Bytes>,
    ) -> Result<RowGroupDecoder> {
        self.decode_group(task, task.fetched(fetched)?)
    }

    /// Like [`ParquetFile::decode_row_group`], but takes [`GroupBytes`].
    ///
    /// # Errors
    /// Fails if the row group is damaged.
    pub fn decode_group(self: &Arc<Self>, task: &RowGroupTask, bytes: GroupBytes) -> Result<RowGroupDecoder> {
        RowGroupDecoder::new(self.clone(), task.clone(), bytes, None, None)
    }

    /// Returns the bytes of a row group that is too large for memory. They are fetched on demand, and again each time they are
    /// used.
    pub fn in_store(&self, task: &RowGroupTask, store: Arc<dyn BlockingRanges>) -> GroupBytes {
        let leaves = self.leaves_read();
        let group = self.metadata.row_groups().get(task.row_group);
        let chunks = leaves.filter_map(|leaf| group?.columns().get(leaf));
        let ranges = chunks.map(|chunk| {
            let (start, length) = chunk.byte_range();
            start..start + length
        });
        GroupBytes::in_store(ranges.collect(), store)
    }

    /// The leaf columns to read.
    pub(super) fn leaves_read(&self) -> impl Iterator<Item = usize> {
        self.columns.read.iter().filter_map(|column| self.leaves.get(*column)).cloned().flatten()
    }
}

/// Coalesces nearby ranges.
pub(super) fn join(ranges: &mut Vec<Range<u64>>) {
    ranges.sort_by_key(|range| range.start);
    ranges.dedup_by(|next, last| {
        let close = next.start <= last.end.saturating_add(JOIN_GAP);
        if close {
            last.end = last.end.max(next.end);
        }
        close
    });
}
