//! Collects rows into batches up to a limit, so that no result can exhaust a coordinator's memory.

use arrow::array::RecordBatch;
use futures::StreamExt;
use stevedore_types::Result;

use crate::execution::Execution;
use crate::results::{Columns, Value, batch_of, schema_of};

/// Limits on the rows that one statement may read and on their text in bytes. The result is sent in one message.
pub const MAX_ROWS: usize = 100_000;
pub const MAX_BYTES: usize = 24 << 20;
/// The number of rows per batch, and of entries read from the state at a time.
pub const PAGE: usize = 1_000;

/// What a row counts towards [`MAX_BYTES`].
pub fn row_bytes(row: &[Value]) -> usize {
    row.iter().map(|value| if let Value::Text(text) = value { text.len() } else { 8 }).sum()
}

/// Collects rows into batches, up to a limit.
pub struct RowBuffer {
    columns: Columns,
    batches: Vec<RecordBatch>,
    rows: Vec<Vec<Value>>,
    count: usize,
    bytes: usize,
    max_rows: usize,
}

impl RowBuffer {
    pub fn new(columns: Columns, max_rows: usize) -> Self {
        Self { columns, batches: Vec::new(), rows: Vec::new(), count: 0, bytes: 0, max_rows }
    }

    pub fn has_room_for(&self, row: &[Value]) -> bool {
        self.count < self.max_rows && self.bytes + row_bytes(row) <= MAX_BYTES
    }

    /// Returns false if the limit is reached.
    pub fn push(&mut self, row: Vec<Value>) -> Result<bool> {
        self.bytes += row_bytes(&row);
        if self.count >= self.max_rows || self.bytes > MAX_BYTES {
            return Ok(false);
        }
        self.count += 1;
        self.rows.push(row);
        if self.rows.len() == PAGE {
            self.batches.push(batch_of(self.columns, &std::mem::take(&mut self.rows))?);
        }
        Ok(true)
    }

    pub fn finish(mut self) -> Result<Vec<RecordBatch>> {
        if !self.rows.is_empty() || self.batches.is_empty() {
            self.batches.push(batch_of(self.columns, &self.rows)?);
        }
        Ok(self.batches)
    }
}

impl Execution {
    /// A result that is too large for one message. Batches are built as the client reads them.
    pub fn streamed(columns: Columns, rows: impl Iterator<Item = Vec<Value>> + Send + 'static) -> Self {
        let batches = futures::stream::iter(rows).chunks(PAGE).map(move |rows| batch_of(columns, &rows));
        Self { schema: schema_of(columns), batches: batches.boxed(), affected: None, session_change: None }
    }
}
