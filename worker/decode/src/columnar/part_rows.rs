//! Tracks decoding progress within a part of a file (a row group or stripe).

use std::sync::Arc;

use arrow::array::{RecordBatch, RecordBatchOptions};
use arrow::datatypes::Schema;
use stevedore_types::error::{Error, Result};

/// A part's total rows, the rows emitted so far, and the input bytes attributed to them.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PartRows {
    all: u64,
    done: u64,
    input_bytes: u64,
}

impl PartRows {
    pub(crate) fn new(all: u64, input_bytes: u64) -> Self {
        Self { all, done: 0, input_bytes }
    }

    pub(crate) fn all(&self) -> u64 {
        self.all
    }

    /// The number of rows emitted so far, including rejected ones.
    pub(crate) fn done(&self) -> u64 {
        self.done
    }

    pub(crate) fn left(&self) -> u64 {
        self.all - self.done
    }

    /// Returns the next rows of a part from which no column is read, as a row count only.
    pub(crate) fn count(&self, batch_rows: usize) -> Result<Option<RecordBatch>> {
        if self.left() == 0 {
            return Ok(None);
        }
        let rows = self.left().min(batch_rows.max(1) as u64) as usize;
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        let empty = RecordBatch::try_new_with_options(Arc::new(Schema::empty()), vec![], &options);
        empty.map(Some).map_err(|error| Error::internal(error.to_string()))
    }

    /// Returns the input bytes attributed to the next `rows` rows. The shares add up to the total.
    pub(crate) fn share_of(&self, rows: u64) -> u64 {
        let total = u128::from(self.input_bytes);
        let upto = |row: u64| (total * u128::from(row) / u128::from(self.all.max(1))) as u64;
        upto(self.done + rows) - upto(self.done)
    }

    /// Records that `rows` more rows were emitted. `rows` must not exceed the remaining count.
    pub(crate) fn advance(&mut self, rows: u64) {
        self.done += rows;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn rows_are_counted_to_their_end_and_shares_of_bytes_add_up() {
        let mut rows = PartRows::new(7, 100);
        let mut shares = Vec::new();
        while let Some(batch) = rows.count(3).unwrap() {
            shares.push(rows.share_of(batch.num_rows() as u64));
            rows.advance(batch.num_rows() as u64);
        }
        assert_eq!((shares, rows.done(), rows.left()), (vec![42, 43, 15], 7, 0));
        assert!(PartRows::new(0, 100).count(3).unwrap().is_none());
    }
}
