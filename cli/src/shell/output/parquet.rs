//! Parquet output.

use std::io::Write;

use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use parquet::arrow::ArrowWriter;
use parquet::basic::Compression;
use parquet::errors::ParquetError;
use parquet::file::properties::WriterProperties;
use stevedore_types::{Error, Result};

/// A row group is flushed once this many bytes are buffered.
const ROW_GROUP: usize = 64 << 20;

/// A file that is being written.
pub(super) struct ParquetFile<'a>(ArrowWriter<&'a mut (dyn Write + Send)>);

impl<'a> ParquetFile<'a> {
    pub(super) fn new(schema: &SchemaRef, out: &'a mut (dyn Write + Send)) -> Result<Self> {
        let properties = WriterProperties::builder().set_compression(Compression::SNAPPY).build();
        ArrowWriter::try_new(out, schema.clone(), Some(properties)).map(Self).map_err(|e| failed(&e))
    }

    pub(super) fn write(&mut self, batch: &RecordBatch) -> Result<()> {
        self.0.write(batch).map_err(|e| failed(&e))?;
        if self.0.in_progress_size() >= ROW_GROUP {
            self.0.flush().map_err(|e| failed(&e))?;
        }
        Ok(())
    }

    pub(super) fn finish(mut self) -> Result<()> {
        self.0.finish().map(drop).map_err(|e| failed(&e))
    }
}

fn failed(error: &ParquetError) -> Error {
    Error::internal(format!("writing Parquet: {error}"))
}
