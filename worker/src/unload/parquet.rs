//! Encodes unloaded rows as Parquet.

use std::io;
use std::sync::Arc;

use arrow::array::RecordBatch;
use parking_lot::Mutex;
use parquet::arrow::ArrowWriter;
use parquet::errors::ParquetError;
use parquet::file::properties::WriterProperties;
use parquet::file::writer::SerializedFileWriter;
use stevedore_encode::{ColumnWriter, FileLayout, PageOptions, declare_type_defined_orders};
use stevedore_types::file_format::Compression;
use stevedore_types::{Error, Result};

use super::UnloadTarget;

/// A row group ends at this encoded size, which is what an open file holds in memory.
const ROW_GROUP_BYTES: usize = 32 << 20;
const ROW_GROUP_ROWS: usize = 1 << 20;
/// Rows are buffered up to this count or size, and that sample determines a row group's encodings.
const SAMPLE_ROWS: usize = 4096;
const SAMPLE_BYTES: usize = 256 << 10;

/// The bytes that the Parquet library has written.
#[derive(Debug, Clone, Default)]
struct Shared(Arc<Mutex<Vec<u8>>>);

impl io::Write for Shared {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        self.0.lock().extend_from_slice(data);
        Ok(data.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(super) struct ParquetEncoder {
    writer: SerializedFileWriter<Shared>,
    layout: FileLayout,
    /// The current row group: first its unencoded batches, later its column encoders.
    unencoded: Vec<RecordBatch>,
    unencoded_bytes: usize,
    columns: Vec<ColumnWriter>,
    rows: usize,
    bytes: Shared,
}

fn failed(error: ParquetError) -> Error {
    Error::internal(format!("encoding rows as Parquet: {error}"))
}

impl ParquetEncoder {
    pub(super) fn new(target: &UnloadTarget) -> Result<Self> {
        let properties = WriterProperties::builder()
            .set_created_by(format!("stevedore {}", env!("CARGO_PKG_VERSION")))
            .build();
        let bytes = Shared::default();
        let writer = ArrowWriter::try_new(bytes.clone(), target.schema.clone(), Some(properties));
        let writer = writer.map_err(|e| {
            Error::not_supported(format!("unloading these columns as Parquet: {e}"))
                .hint("cast them in the query")
        })?;
        let (writer, _) = writer.into_serialized_writer().map_err(failed)?;
        // The file's readers are unknown.
        let options =
            PageOptions { compatible: true, compressed: target.format.compression != Compression::None };
        let layout = FileLayout::new(target.schema.clone(), options)?;
        Ok(Self {
            writer,
            layout,
            unencoded: Vec::new(),
            unencoded_bytes: 0,
            columns: Vec::new(),
            rows: 0,
            bytes,
        })
    }

    pub(super) fn write(&mut self, batch: &RecordBatch) -> Result<()> {
        self.rows += batch.num_rows();
        for column in batch.columns() {
            self.unencoded_bytes += column.to_data().get_slice_memory_size()?;
        }
        self.unencoded.push(batch.clone());
        if self.rows >= SAMPLE_ROWS || self.unencoded_bytes >= SAMPLE_BYTES {
            self.encode()?;
        }
        if self.rows >= ROW_GROUP_ROWS || self.group_bytes() >= ROW_GROUP_BYTES {
            self.end_row_group()?;
        }
        Ok(())
    }

    fn encode(&mut self) -> Result<()> {
        for index in 0..self.layout.schema().fields().len() {
            let arrays: Vec<_> = self.unencoded.iter().map(|batch| batch.column(index).clone()).collect();
            if index == self.columns.len() {
                self.columns.push(self.layout.begin(index, &arrays)?);
            }
            arrays.iter().try_for_each(|array| self.columns[index].write(array))?;
        }
        self.unencoded.clear();
        self.unencoded_bytes = 0;
        Ok(())
    }

    fn end_row_group(&mut self) -> Result<()> {
        if std::mem::take(&mut self.rows) == 0 {
            return Ok(());
        }
        self.encode()?;
        let mut group = self.writer.next_row_group().map_err(failed)?;
        for column in self.columns.drain(..) {
            column.finish()?.into_iter().try_for_each(|chunk| chunk.append_to(&mut group)).map_err(failed)?;
        }
        group.close().map(drop).map_err(failed)
    }

    fn group_bytes(&self) -> usize {
        self.unencoded_bytes + self.columns.iter().map(ColumnWriter::encoded_bytes).sum::<usize>()
    }

    pub(super) fn waiting(&self) -> usize {
        self.bytes.0.lock().len()
    }

    pub(super) fn pending(&self) -> usize {
        self.waiting() + self.group_bytes()
    }

    pub(super) fn take(&mut self) -> Vec<u8> {
        std::mem::take(&mut *self.bytes.0.lock())
    }

    pub(super) fn finish(mut self) -> Result<Vec<u8>> {
        self.end_row_group()?;
        let Self { writer, bytes, .. } = self;
        let footer = writer.close().map_err(failed)?;
        let mut rest = std::mem::take(&mut *bytes.0.lock());
        declare_type_defined_orders(&mut rest, footer.file_metadata().schema_descr().num_columns())
            .map_err(failed)?;
        Ok(rest)
    }
}
