//! Writes the chunk of a flat column, or of one leaf of a nested column: decides page boundaries and records which rows are NULL.

use std::ops::Range;

use arrow::array::{Array, BooleanBufferBuilder};
use arrow::datatypes::{DataType, TimeUnit};
use parquet::basic::{Encoding, Type as PhysicalType};
use parquet::errors::{ParquetError, Result};
use parquet::schema::types::ColumnDescPtr;
use stevedore_decode::parquet::{ColumnStats, EncodedChunk};

use crate::bit_packing::{write_bitmap, write_hybrid, write_run};
use crate::booleans::Booleans;
use crate::byte_arrays::ByteArrays;
use crate::compress::Content;
use crate::levels::{Leaf, Levels};
use crate::numbers::Numbers;
use crate::pages::Pages;
use crate::sample::LeafEncoding;
use crate::workspace::lend_buffer;

const PAGE_ROWS: usize = 32 << 10;
/// A nested column's page ends between rows. Its size is checked after about this many bytes, within these numbers of rows.
const STEP_BYTES: usize = 32 << 10;
const STEP_ROWS: (usize, usize) = (16, 1024);
/// A page of this size stays in the CPU cache while it is compressed.
pub(crate) const PAGE_BYTES: usize = 256 << 10;
/// Pages fall back to plain encoding once the dictionary exceeds this size.
pub(crate) const DICTIONARY_BYTES: usize = 1 << 20;

/// The values of the current page, and the chunk's dictionary.
pub(crate) trait Values: Send {
    /// Takes a prefix of `rows` that fills about `remaining_page_bytes` bytes, at least one row, and returns its length. NULLs add no value.
    fn take(&mut self, array: &dyn Array, rows: Range<usize>, room: usize, facts: &mut ColumnStats) -> usize;

    /// The size of the buffered values before encoding.
    fn page_bytes(&self) -> usize;

    /// The size of a full page, if memory allows.
    fn full_page_bytes(&self) -> usize {
        PAGE_BYTES
    }

    /// Encodes the buffered values, appends them to `page` and clears the buffer.
    fn end_page(&mut self, page: &mut Vec<u8>, facts: &mut ColumnStats) -> (Encoding, Content);

    /// The plain-encoded entries and their count, if any page references the dictionary.
    fn dictionary(&self) -> Option<(&[u8], usize)> {
        None
    }

    /// The total value bytes of all pages, excluding length prefixes. Readers use it to preallocate.
    fn byte_array_bytes(&self) -> Option<usize> {
        None
    }

    fn memory_bytes(&self) -> usize;
}

/// Visits the non-NULL rows in `rows`.
#[inline(always)]
pub(crate) fn each_valid(array: &dyn Array, rows: Range<usize>, mut visit: impl FnMut(usize)) {
    match array.nulls().filter(|nulls| nulls.null_count() > 0) {
        None => {
            for row in rows {
                visit(row);
            }
        }
        Some(nulls) => {
            nulls.inner().slice(rows.start, rows.len()).set_indices().for_each(|row| visit(rows.start + row));
        }
    }
}

/// Appends repetition or definition levels and their length, if the column has such levels.
pub(crate) fn write_levels(max_level: i16, page: &mut Vec<u8>, levels: impl FnOnce(&mut Vec<u8>)) {
    if max_level > 0 {
        page.extend_from_slice(&[0; 4]);
        let start = page.len();
        levels(page);
        let length = (page.len() - start) as u32;
        page[start - 4..start].copy_from_slice(&length.to_le_bytes());
    }
}

pub(crate) struct LeafWriter {
    column: ColumnDescPtr,
    page_bytes: usize,
    values: Box<dyn Values>,
    /// The validity bitmap of the current page of a flat column.
    valid: BooleanBufferBuilder,
    /// The levels of the current page of a nested column.
    levels: Levels,
    facts: ColumnStats,
    pub(crate) pages: Pages,
}

impl LeafWriter {
    /// Returns `None` for types that the library writes.
    pub(crate) fn new(
        ty: &DataType,
        column: &ColumnDescPtr,
        encoding: LeafEncoding,
        pages: Pages,
        page_bytes: usize,
        bound_bytes: Option<usize>,
    ) -> Option<Self> {
        use DataType::{Date32, Decimal128, Int32, Int64, Timestamp};
        let values: Box<dyn Values> = match (ty, column.physical_type()) {
            (DataType::Boolean, _) => Box::new(Booleans::new()),
            (Int32 | Date32 | Decimal128(..), PhysicalType::INT32) => Box::new(Numbers::<i32>::new(encoding)),
            (Int64 | Timestamp(TimeUnit::Microsecond, _) | Decimal128(..), PhysicalType::INT64) => {
                Box::new(Numbers::<i64>::new(encoding))
            }
            (DataType::Float32, _) => Box::new(Numbers::<f32>::new(encoding)),
            (DataType::Float64, _) => Box::new(Numbers::<f64>::new(encoding)),
            (DataType::Utf8 | DataType::Binary | DataType::LargeBinary, _) => {
                Box::new(ByteArrays::new(encoding))
            }
            _ => return None,
        };
        Some(Self {
            column: column.clone(),
            page_bytes,
            values,
            valid: BooleanBufferBuilder::new(0),
            levels: Levels::default(),
            facts: ColumnStats::with_bound_bytes(bound_bytes),
            pages,
        })
    }

    pub(crate) fn write(&mut self, leaf: &Leaf<'_>, rows: usize) -> Result<()> {
        if leaf.is_flat() { self.write_flat(leaf.values) } else { self.write_nested(leaf, rows) }
    }

    fn write_nested(&mut self, leaf: &Leaf<'_>, rows: usize) -> Result<()> {
        let step =
            (rows * STEP_BYTES / leaf.values.get_buffer_memory_size().max(1)).clamp(STEP_ROWS.0, STEP_ROWS.1);
        for first in (0..rows).step_by(step) {
            for mut slots in self.levels.add(leaf, first..rows.min(first + step))? {
                while !slots.is_empty() {
                    slots.start += self.values.take(leaf.values, slots.clone(), PAGE_BYTES, &mut self.facts);
                }
            }
            if self.levels.definitions.len() >= PAGE_ROWS || self.remaining_page_bytes() == 0 {
                self.end_page()?;
            }
        }
        Ok(())
    }

    fn write_flat(&mut self, array: &dyn Array) -> Result<()> {
        if self.column.max_def_level() == 0 && array.null_count() > 0 {
            return Err(ParquetError::General("a required column contains NULL".into()));
        }
        self.facts.add_nulls(array.null_count());
        let mut row = 0;
        while row < array.len() {
            let rows = row..array.len().min(row + PAGE_ROWS - self.valid.len());
            let room = self.remaining_page_bytes();
            let taken = self.values.take(array, rows, room, &mut self.facts);
            match array.nulls() {
                Some(nulls) => self.valid.append_buffer(&nulls.inner().slice(row, taken)),
                None => self.valid.append_n(taken, true),
            }
            row += taken;
            if self.valid.len() == PAGE_ROWS || self.remaining_page_bytes() == 0 {
                self.end_page()?;
            }
        }
        Ok(())
    }

    /// The remaining capacity of the current page in bytes.
    fn remaining_page_bytes(&self) -> usize {
        self.page_bytes.min(self.values.full_page_bytes()).saturating_sub(self.values.page_bytes())
    }

    /// Returns the number of rows.
    fn end_flat_levels(&mut self, page: &mut Vec<u8>) -> usize {
        let valid = self.valid.finish();
        write_levels(self.column.max_def_level(), page, |page| match valid.count_set_bits() {
            0 => write_run(0, valid.len(), 1, page),
            all if all == valid.len() => write_run(1, all, 1, page),
            _ => write_bitmap(valid.values(), page),
        });
        valid.len()
    }

    /// Returns the number of levels.
    fn end_nested_levels(&mut self, page: &mut Vec<u8>) -> usize {
        let Levels { repetitions, definitions, nulls, .. } = &mut self.levels;
        let count = definitions.len();
        self.pages.count_repetitions(repetitions, self.column.max_rep_level());
        self.facts.add_nulls(std::mem::take(nulls));
        for (levels, max) in
            [(repetitions, self.column.max_rep_level()), (definitions, self.column.max_def_level())]
        {
            write_levels(max, page, |page| write_hybrid(levels, max.ilog2() + 1, page));
            levels.clear();
        }
        count
    }

    fn end_page(&mut self) -> Result<()> {
        let mut page = lend_buffer();
        let count = if self.valid.is_empty() {
            self.end_nested_levels(&mut page)
        } else {
            self.end_flat_levels(&mut page)
        };
        let encoded = self.values.end_page(&mut page, &mut self.facts);
        self.pages.add_data(page, count, encoded)
    }

    /// The open page is counted at its uncompressed size.
    pub(crate) fn encoded_bytes(&self) -> usize {
        self.pages.bytes()
            + self.values.page_bytes()
            + self.values.dictionary().map_or(0, |(body, _)| body.len())
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.pages.memory_bytes() + self.values.memory_bytes() + 2 * self.levels.definitions.capacity()
    }

    pub(crate) fn finish(mut self) -> Result<EncodedChunk> {
        if !self.valid.is_empty() || !self.levels.definitions.is_empty() {
            self.end_page()?;
        }
        if let Some((body, entries)) = self.values.dictionary() {
            self.pages.add_dictionary(body, entries)?;
        }
        self.pages.finish(self.column, self.facts, self.values.byte_array_bytes())
    }
}
