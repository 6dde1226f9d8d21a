//! The chunk of a flat column: where its pages end, and which of their rows are NULL.

use std::ops::Range;

use arrow::array::{Array, BooleanBufferBuilder};
use arrow::datatypes::{DataType, TimeUnit};
use parquet::basic::{Encoding, Type as PhysicalType};
use parquet::errors::{ParquetError, Result};
use parquet::schema::types::ColumnDescPtr;
use stevedore_decode::parquet::{ColumnStats, EncodedChunk};

use crate::bit_packing::{write_bitmap, write_run};
use crate::booleans::Booleans;
use crate::byte_arrays::ByteArrays;
use crate::compress::Content;
use crate::numbers::Numbers;
use crate::pages::Pages;
use crate::sample::LeafEncoding;
use crate::workspace::{lend_buffer, return_buffer};

const PAGE_ROWS: usize = 32 << 10;
/// So much stays in the CPU's cache while it is compressed.
pub(crate) const PAGE_BYTES: usize = 256 << 10;
/// Pages are plain once the dictionary has grown beyond this.
pub(crate) const DICTIONARY_BYTES: usize = 1 << 20;

/// The values of the page under way, and the chunk's dictionary.
pub(crate) trait Values: Send {
    /// Takes the first of `rows`, at least one and about as many as fill `room` bytes; says how many. NULLs have no value.
    fn take(&mut self, array: &dyn Array, rows: Range<usize>, room: usize, facts: &mut ColumnStats) -> usize;

    /// Bytes of the values that were taken, before they are encoded.
    fn page_bytes(&self) -> usize;

    /// How many of them make a page, where there is the memory.
    fn full_page_bytes(&self) -> usize {
        PAGE_BYTES
    }

    /// Appends the values that were taken, encoded, and forgets them.
    fn end_page(&mut self, page: &mut Vec<u8>, facts: &mut ColumnStats) -> (Encoding, Content);

    /// The entries in plain encoding and their number, where pages refer to a dictionary.
    fn dictionary(&self) -> Option<(&[u8], usize)> {
        None
    }

    /// Of all pages, without their lengths. Readers make room by it.
    fn byte_array_bytes(&self) -> Option<usize> {
        None
    }

    fn memory_bytes(&self) -> usize;
}

/// Visits those of `rows` that are not NULL.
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

pub(crate) struct FlatWriter {
    column: ColumnDescPtr,
    page_bytes: usize,
    values: Box<dyn Values>,
    /// For each row of the page under way whether it has a value.
    valid: BooleanBufferBuilder,
    facts: ColumnStats,
    pages: Pages,
}

impl FlatWriter {
    /// `None` for the types that are left to the library.
    pub(crate) fn new(
        ty: &DataType,
        column: &ColumnDescPtr,
        encoding: LeafEncoding,
        pages: Pages,
        page_bytes: usize,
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
            facts: ColumnStats::default(),
            pages,
        })
    }

    pub(crate) fn write(&mut self, array: &dyn Array) -> Result<()> {
        if self.column.max_def_level() == 0 && array.null_count() > 0 {
            return Err(ParquetError::General("a required column contains NULL".into()));
        }
        self.facts.add_nulls(array.null_count());
        let mut row = 0;
        while row < array.len() {
            let rows = row..array.len().min(row + PAGE_ROWS - self.valid.len());
            let room = self.room();
            let taken = self.values.take(array, rows, room, &mut self.facts);
            match array.nulls() {
                Some(nulls) => self.valid.append_buffer(&nulls.inner().slice(row, taken)),
                None => self.valid.append_n(taken, true),
            }
            row += taken;
            if self.valid.len() == PAGE_ROWS || self.room() == 0 {
                self.end_page()?;
            }
        }
        Ok(())
    }

    /// Bytes that the page under way still takes.
    fn room(&self) -> usize {
        self.page_bytes.min(self.values.full_page_bytes()).saturating_sub(self.values.page_bytes())
    }

    fn end_page(&mut self) -> Result<()> {
        let (valid, mut page) = (self.valid.finish(), lend_buffer());
        if self.column.max_def_level() > 0 {
            page.extend_from_slice(&[0; 4]);
            match valid.count_set_bits() {
                0 => write_run(0, valid.len(), 1, &mut page),
                all if all == valid.len() => write_run(1, all, 1, &mut page),
                _ => write_bitmap(valid.values(), &mut page),
            }
            let length = page.len() as u32 - 4;
            page[..4].copy_from_slice(&length.to_le_bytes());
        }
        let encoded = self.values.end_page(&mut page, &mut self.facts);
        let added = self.pages.add_data(&page, valid.len(), encoded);
        return_buffer(page);
        added
    }

    /// The open page counts uncompressed.
    pub(crate) fn encoded_bytes(&self) -> usize {
        self.pages.bytes()
            + self.values.page_bytes()
            + self.values.dictionary().map_or(0, |(body, _)| body.len())
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.pages.bytes() + self.values.memory_bytes()
    }

    pub(crate) fn finish(mut self) -> Result<EncodedChunk> {
        if !self.valid.is_empty() {
            self.end_page()?;
        }
        if let Some((body, entries)) = self.values.dictionary() {
            self.pages.add_dictionary(body, entries)?;
        }
        self.pages.finish(self.column, self.facts, self.values.byte_array_bytes())
    }
}
