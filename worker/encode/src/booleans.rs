//! Encodes the values of BOOLEAN pages. Arrow and Parquet use the same bit layout.

use std::ops::Range;

use arrow::array::{Array, AsArray, BooleanBufferBuilder};
use parquet::basic::Encoding;
use stevedore_decode::parquet::ColumnStats;

use crate::compress::Content;
use crate::leaf::{Values, each_valid};

pub(crate) struct Booleans(BooleanBufferBuilder);

impl Booleans {
    pub(crate) fn new() -> Self {
        Self(BooleanBufferBuilder::new(0))
    }
}

impl Values for Booleans {
    fn take(&mut self, array: &dyn Array, rows: Range<usize>, _: usize, _: &mut ColumnStats) -> usize {
        let bits = array.as_boolean().values();
        match array.null_count() {
            0 => self.0.append_buffer(&bits.slice(rows.start, rows.len())),
            _ => each_valid(array, rows.clone(), |row| self.0.append(bits.value(row))),
        }
        rows.len()
    }

    fn page_bytes(&self) -> usize {
        self.0.len() / 8
    }

    fn end_page(&mut self, page: &mut Vec<u8>, facts: &mut ColumnStats) -> (Encoding, Content) {
        let bits = self.0.finish();
        let ones = bits.count_set_bits();
        facts.booleans((!bits.is_empty()).then_some((ones == bits.len(), ones > 0)));
        page.extend_from_slice(bits.values());
        (Encoding::PLAIN, Content::Numbers)
    }

    fn memory_bytes(&self) -> usize {
        self.0.capacity() / 8
    }
}
