//! From batches to the data files of a table.
//!
//! Comes in: batches in the natural Arrow types of the table's columns, every column, in order, NOT NULL
//! and VECTOR lengths already enforced. Goes out: Parquet files in the table's data folder and, for each,
//! the JSON of an Iceberg data file with its statistics. Encoding is CPU work and runs off tokio's core
//! threads, the columns of a row group in parallel; memory is bounded by a row group a file being written, and
//! row groups end sooner where all files together hold more than their share.
//!
//! Must never: commit anything, reuse a file name, answer for a file that is not durable. Fails with
//! storage errors (retryable), with bad data where a value cannot be stored; then nothing that was
//! written counts, and [`BatchSink::abort`] removes it.

mod column;
mod encode;
mod file_names;
mod file_writer;
mod local_file;
mod memory;
mod parquet_schema;
mod partition;
mod partition_key;
mod partition_values;
mod spill;
mod split;
mod stats;
mod storage_arrays;
mod table_writer;
mod upload;

use std::sync::Arc;

use arrow::array::RecordBatch;
use async_trait::async_trait;
pub use encode::Encoders;
pub use file_names::FileNames;
pub(crate) use file_names::is_written_by_worker;
pub(crate) use partition_values::TransformedField;
use stevedore_decode::parquet::{EncodedRowGroup, ParquetLayout};
use stevedore_types::{Error, Result};
pub(crate) use storage_arrays::{foreign_types, to_storage};
pub use table_writer::{TableWriter, WriteTarget};

/// A data file that is durable and in no snapshot yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WrittenFile {
    /// Absolute location.
    pub location: String,
    /// The Iceberg data file as JSON (`stevedore_iceberg::data_file_json`).
    pub json: String,
    pub rows: u64,
    pub bytes: u64,
}

/// Where rows go: to data files, or to a writer that is fed by several readers.
#[async_trait]
pub trait BatchSink: Send {
    /// Takes the next rows. Returns when there is room for more.
    ///
    /// # Errors
    /// Storage, bad data. The sink can only be aborted then.
    async fn write(&mut self, batch: RecordBatch) -> Result<()>;

    /// How the sink stores rows, where it can take row groups column by column.
    fn stored_layout(&self) -> Option<Arc<ParquetLayout>> {
        None
    }

    /// Takes a row group whose columns are ready, made for [`BatchSink::stored_layout`].
    ///
    /// # Errors
    /// As [`BatchSink::write`]; internal where the sink has no layout.
    async fn write_stored(&mut self, _group: EncodedRowGroup) -> Result<()> {
        Err(Error::internal("this sink does not accept encoded row groups"))
    }

    /// Ends the rows and waits until everything is durable.
    ///
    /// # Errors
    /// As [`BatchSink::write`].
    async fn finish(&mut self) -> Result<Vec<WrittenFile>>;

    /// Gives up: removes what was written, best effort.
    async fn abort(&mut self);
}

#[cfg(test)]
mod tests;
