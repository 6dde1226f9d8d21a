//! Parquet output.

use std::io::Write;

use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use parquet::arrow::ArrowWriter;
use parquet::basic::Compression;
use parquet::file::properties::WriterProperties;
use stevedore_encode::declare_type_defined_orders;
use stevedore_types::{Error, Result};

/// A row group is flushed once this many bytes are buffered.
const ROW_GROUP: usize = 64 << 20;

/// A file that is being written.
pub(super) struct ParquetFile<'a> {
    /// Holds the bytes that have not been passed on, so that the footer can be changed.
    writer: ArrowWriter<Vec<u8>>,
    out: &'a mut (dyn Write + Send),
}

impl<'a> ParquetFile<'a> {
    pub(super) fn new(schema: &SchemaRef, out: &'a mut (dyn Write + Send)) -> Result<Self> {
        let properties = WriterProperties::builder().set_compression(Compression::SNAPPY).build();
        let writer = ArrowWriter::try_new(Vec::new(), schema.clone(), Some(properties)).map_err(failed)?;
        Ok(Self { writer, out })
    }

    pub(super) fn write(&mut self, batch: &RecordBatch) -> Result<()> {
        self.writer.write(batch).map_err(failed)?;
        if self.writer.in_progress_size() >= ROW_GROUP {
            self.writer.flush().map_err(failed)?;
        }
        self.pass_on()
    }

    pub(super) fn finish(mut self) -> Result<()> {
        let leaves = self.writer.finish().map_err(failed)?.file_metadata().schema_descr().num_columns();
        declare_type_defined_orders(self.writer.inner_mut(), leaves).map_err(failed)?;
        self.pass_on()?;
        self.out.flush().map_err(failed)
    }

    fn pass_on(&mut self) -> Result<()> {
        self.out.write_all(&std::mem::take(self.writer.inner_mut())).map_err(failed)
    }
}

fn failed(error: impl std::fmt::Display) -> Error {
    Error::internal(format!("writing Parquet: {error}"))
}
