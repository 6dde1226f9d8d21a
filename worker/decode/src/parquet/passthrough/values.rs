//! Casts one column of a row group and encodes it for the table.

use std::sync::Arc;

use ::parquet::column::page::PageReader;
use ::parquet::file::metadata::ColumnChunkMetaData;
use ::parquet::file::serialized_reader::SerializedPageReader;
use arrow::array::{Array, ArrayRef, BooleanArray};
use arrow::buffer::BooleanBuffer;
use arrow::compute::{cast, filter};

use super::{PassthroughTarget, RowGroupColumn};
use crate::parquet::batch_memory::GroupReader;
use crate::parquet::chunks::GroupBytes;
use crate::parquet::file::{ParquetFile, RowGroupTask};
use crate::parquet::flat::{self, FlatReader, MAX_PAGE_ROWS};
use crate::parquet::reader::Reading;

/// The encoder chooses its encodings from a sample of this many rows, or of fewer if they reach the byte limit.
const SAMPLE_ROWS: usize = 32 << 10;
const SAMPLE_BYTES: usize = 32 << 20;

/// Yields batches of values, or a `None` item for a batch with a bad row or damage.
pub type Values<'a> = Box<dyn Iterator<Item = Option<ArrayRef>> + 'a>;

impl ParquetFile {
    /// Returns the values of an output column in the `wanted` rows, or in all rows if that is `None`.
    pub(super) fn values(
        &self,
        task: &RowGroupTask,
        bytes: &GroupBytes,
        column: usize,
        output: usize,
        wanted: Option<&BooleanBuffer>,
    ) -> Option<Values<'_>> {
        let chunks = self.chunks_of(task.row_group, column)?;
        let mut most_levels = 0;
        for chunk in chunks {
            most_levels = most_levels.max(max_page_levels(chunk, bytes)?);
        }
        let (ty, wanted) = (self.reader.schema().fields().get(column)?.data_type(), wanted.cloned());
        let arrays: Values<'_> = match chunks {
            [chunk] if most_levels <= MAX_PAGE_ROWS && flat::can_read(chunk, ty) => {
                Box::new(FlatReader::new(chunk, bytes, task.rows, ty, wanted, &self.columns.spec)?)
            }
            _ => {
                let reading = Reading { row_group: task.row_group, bytes, rows: None, index: None };
                let reader = GroupReader::new(self, &reading, &[column]).ok()?;
                Box::new(ByLibrary { file: self, reader, wanted, left: task.rows })
            }
        };
        Some(Box::new(arrays.map(move |array| {
            let mut array = array?;
            // These are dictionary-encoded strings, which a cast does not expect.
            if array.data_type() != ty {
                if self.columns.takes_as_it_is(&array, column, output) {
                    return Some(array);
                }
                array = cast(&array, ty).ok()?;
            }
            self.columns.good_values(&array, column, output).ok()?
        })))
    }
}

struct ByLibrary<'a> {
    file: &'a ParquetFile,
    reader: GroupReader,
    wanted: Option<BooleanBuffer>,
    /// The number of unread rows in the row group.
    left: u64,
}

impl ByLibrary<'_> {
    fn wanted_of(&mut self, array: &ArrayRef) -> Option<ArrayRef> {
        let from_end = self.left as usize;
        self.left = self.left.checked_sub(array.len() as u64)?;
        let Some(wanted) = &self.wanted else { return Some(array.clone()) };
        let wanted = wanted.slice(wanted.len().checked_sub(from_end)?, array.len());
        filter(array, &BooleanArray::new(wanted, None)).ok()
    }
}

impl Iterator for ByLibrary<'_> {
    type Item = Option<ArrayRef>;

    fn next(&mut self) -> Option<Self::Item> {
        match self.reader.next(self.file) {
            // A row group that ends early is damaged.
            None => (self.left > 0).then_some(None),
            Some(batch) => Some(batch.ok().and_then(|batch| self.wanted_of(batch.columns().first()?))),
        }
    }
}

/// Takes the first batches of a column, up to and including the one that reaches the memory limit.
pub(super) fn sample(
    values: &mut dyn Iterator<Item = Option<ArrayRef>>,
    most_bytes: usize,
) -> Option<Vec<ArrayRef>> {
    let (mut sample, mut rows, mut bytes) = (Vec::new(), 0, 0);
    while rows < SAMPLE_ROWS
        && bytes < most_bytes
        && let Some(array) = values.next()
    {
        let array = array?;
        rows += array.len();
        bytes += array.to_data().get_slice_memory_size().ok()?;
        sample.push(array);
    }
    Some(sample)
}

/// Encodes the values of a column.
pub(super) fn encoded(
    target: &PassthroughTarget,
    column: usize,
    values: &mut dyn Iterator<Item = Option<ArrayRef>>,
) -> Option<RowGroupColumn> {
    let sample = sample(values, SAMPLE_BYTES)?;
    let mut encoder = target.layout.encoders.begin(column, &sample).ok()?;
    for array in sample.into_iter().map(Some).chain(values) {
        encoder.encode(&array?).ok()?;
    }
    encoder.finish().ok().map(RowGroupColumn::Encoded)
}

/// Returns the largest level count of any page in a chunk, or `None` if the total differs from the chunk's metadata. When the
/// library reads a single column, it accepts whatever the pages hold. It detects the damage only by comparison with other
/// columns.
fn max_page_levels(chunk: &ColumnChunkMetaData, bytes: &GroupBytes) -> Option<usize> {
    let mut pages = SerializedPageReader::new(Arc::new(bytes.clone()), chunk, 0, None).ok()?;
    let (mut levels, mut most) = (0, 0);
    while let Some(page) = pages.peek_next_page().ok()? {
        if !page.is_dict {
            levels += page.num_levels? as u64;
            most = most.max(page.num_levels?);
        }
        pages.skip_next_page().ok()?;
    }
    (u64::try_from(chunk.num_values()) == Ok(levels)).then_some(most)
}
