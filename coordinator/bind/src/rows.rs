//! Collects rows into batches up to a limit, so that no result can exhaust a coordinator's memory.

use arrow::array::RecordBatch;
use futures::StreamExt;
use stevedore_cluster::replica::Replica;
use stevedore_parser::ScanFilter;
use stevedore_types::Result;

use crate::execution::Execution;
use crate::results::{Columns, Value, batch_of, schema_of};

/// Limits on the rows that one statement may read and on their text in bytes. The result is sent in one message.
pub const MAX_ROWS: usize = 100_000;
pub const MAX_BYTES: usize = 24 << 20;
/// The number of rows per batch, and of entries read from the state at a time.
pub const PAGE: usize = 1_000;

/// A system table that may exceed these limits, and is therefore read in pages.
pub trait PagedScan: Send {
    /// The table's name and the advice in the error for a query that needs too many rows.
    const NAME: &str;
    const HINT: &str;

    /// Applies as much of a filter as needs no query engine. Call it before the first page.
    fn restrict(&mut self, filter: &ScanFilter);

    /// Whether the last page has been returned.
    fn is_done(&self) -> bool;

    /// Returns as many rows as one statement may read.
    fn next_page(&mut self, replica: &Replica) -> impl Future<Output = Result<RecordBatch>> + Send;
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

    /// Returns false if the limit is reached.
    pub fn push(&mut self, row: Vec<Value>) -> Result<bool> {
        let text = |value: &Value| if let Value::Text(text) = value { text.len() } else { 8 };
        self.bytes += row.iter().map(text).sum::<usize>();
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
    #[doc(hidden)]
    pub fn streamed(columns: Columns, rows: impl Iterator<Item = Vec<Value>> + Send + 'static) -> Self {
        let batches = futures::stream::iter(rows).chunks(PAGE).map(move |rows| batch_of(columns, &rows));
        Self { schema: schema_of(columns), batches: batches.boxed(), affected: None, session_change: None }
    }
}
