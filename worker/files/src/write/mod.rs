//! Writes batches to the data files of a table.
//!
//! Takes batches with every table column, in order and in its natural Arrow type, with NOT NULL and VECTOR lengths already
//! enforced. Produces Parquet files in the table's data directory and, for each, the JSON of an Iceberg data file with its
//! statistics. Encoding is CPU-bound and runs off tokio's core threads, with the columns of a row group in parallel. Memory is
//! bounded by one row group per file being written, and row groups end early if all files together exceed their share.
//!
//! Never commits anything, reuses a file name, or reports a file that is not durable. Fails with retryable storage errors, or
//! with bad data if a value cannot be stored. After a failure nothing that was written counts, and [`BatchSink::abort`] removes
//! it.

mod column;
mod delete_file;
mod encode;
mod encoded_file;
mod file_names;
mod file_writer;
mod local_file;
mod memory;
mod parquet_schema;
mod partition;
mod partition_buffer;
mod partition_key;
mod partition_values;
mod source_column;
mod spill;
mod split;
mod stats;
mod storage_arrays;
mod table_layout;
mod table_writer;
mod upload;

use std::sync::Arc;

use arrow::array::RecordBatch;
use async_trait::async_trait;
pub use delete_file::DeletedRows;
pub use encode::Encoders;
pub use encoded_file::EncodedFile;
pub use file_names::{FileNames, is_written_by_worker};
pub use partition_buffer::PartitionBuffer;
pub use partition_values::TransformedField;
pub use spill::Drained;
pub use split::{Partitions, Splitter};
use stevedore_decode::parquet::{EncodedRowGroup, ParquetLayout};
use stevedore_iceberg::row_source::SegmentRegistry;
use stevedore_types::{Error, Result};
pub use storage_arrays::{foreign_types, to_storage};
pub use table_layout::{TableLayout, arrow_schema_of};
pub use table_writer::{FileOptions, TableWriter, WriteTarget};
pub use upload::send_to_holder;

/// A data file that is durable but not yet in any snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WrittenFile {
    /// Absolute location.
    pub location: String,
    /// The Iceberg data file as JSON (`stevedore_iceberg::data_file_json`).
    pub json: String,
    pub rows: u64,
    pub bytes: u64,
}

/// A destination for the rows of a table.
#[async_trait]
pub trait BatchSink: Send {
    /// Accepts the next rows, and returns when the sink can accept more.
    ///
    /// # Errors
    /// Storage errors or bad data. After an error, the sink can only be aborted.
    async fn write(&mut self, batch: RecordBatch) -> Result<()>;

    /// Set if rows must end with the source column. Their segments must be defined here before they are written.
    fn sources(&self) -> Option<&Arc<SegmentRegistry>> {
        None
    }

    /// The sink's Parquet layout, if it accepts encoded row groups.
    fn stored_layout(&self) -> Option<Arc<ParquetLayout>> {
        None
    }

    /// Accepts a row group that was encoded for [`BatchSink::stored_layout`].
    ///
    /// # Errors
    /// As [`BatchSink::write`]; internal if the sink has no layout.
    async fn write_stored(&mut self, _group: EncodedRowGroup) -> Result<()> {
        Err(Error::internal("this sink does not accept encoded row groups"))
    }

    /// Adds a position delete file to the output. It counts as a file without rows.
    async fn write_deletes(&mut self, _rows: DeletedRows) -> Result<()> {
        Err(Error::internal("this sink does not accept position deletes"))
    }

    /// Declares that all rows arrive in the Iceberg sort order with this id. Call it before the first row.
    fn declare_sorted(&mut self, _order_id: i32) {}

    /// Ends the input and waits until everything is durable.
    ///
    /// # Errors
    /// As [`BatchSink::write`].
    async fn finish(&mut self) -> Result<Vec<WrittenFile>>;

    /// Abandons the output and removes the written files, on a best-effort basis.
    async fn abort(&mut self);
}

#[cfg(test)]
mod tests;
