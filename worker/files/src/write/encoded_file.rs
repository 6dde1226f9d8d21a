//! A Parquet file that a lane's helper has encoded. Its column chunks are appended to a data file byte for byte.

use std::io::{self, Read, Write};
use std::sync::Arc;

use bytes::{Buf, Bytes};
use iceberg::spec::Struct;
use parquet::column::writer::ColumnCloseResult;
use parquet::errors::ParquetError;
use parquet::file::metadata::{ParquetMetaDataOptions, ParquetMetaDataReader};
use parquet::file::reader::{ChunkReader, Length};
use parquet::file::writer::SerializedFileWriter;
use stevedore_iceberg::data_file_json;
use stevedore_proto::v1::EncodedEnd;
use stevedore_types::Result;

use super::TableLayout;
use super::file_writer::parquet_failed;
use super::stats::NanCounts;
use crate::spool::Spooled;

pub struct EncodedFile {
    pieces: Pieces,
    end: EncodedEnd,
}

impl EncodedFile {
    /// `pieces` are the file's bytes, in order.
    pub fn new(pieces: Vec<Spooled>, end: EncodedEnd) -> Self {
        Self { pieces: Pieces(pieces.into()), end }
    }

    pub(super) fn rows(&self) -> u64 {
        self.end.rows
    }

    pub(super) fn bytes(&self) -> u64 {
        self.pieces.len()
    }

    pub(super) fn segments(&self) -> &[u32] {
        &self.end.segments
    }

    pub(super) fn nans(&self) -> NanCounts {
        let mut nans = NanCounts::default();
        nans.add_counts(&self.end.nans);
        nans
    }

    pub(super) fn partition(&self, table: &TableLayout) -> Result<Struct> {
        let TableLayout { spec, partition_type, schema, .. } = table;
        let file = data_file_json::from_json(&self.end.data_file, spec.spec_id(), partition_type, schema)?;
        Ok(file.partition().clone())
    }

    /// Appends all row groups. Blocking.
    pub(super) fn append_to<W: Write + Send>(&self, file: &mut SerializedFileWriter<W>) -> Result<()> {
        self.pieces.append_to(file).map_err(|e| parquet_failed(&e))
    }
}

#[derive(Clone)]
struct Pieces(Arc<[Spooled]>);

impl Pieces {
    fn append_to<W: Write + Send>(&self, file: &mut SerializedFileWriter<W>) -> Result<(), ParquetError> {
        let options = ParquetMetaDataOptions::new()
            .with_schema(Arc::new(file.schema_descr().clone()))
            .with_encoding_stats_as_mask(false);
        let metadata =
            ParquetMetaDataReader::new().with_metadata_options(Some(options)).parse_and_finish(self)?;
        for group in metadata.row_groups() {
            let mut writer = file.next_row_group()?;
            for chunk in group.columns() {
                let closed = ColumnCloseResult {
                    bytes_written: chunk.compressed_size().unsigned_abs(),
                    rows_written: group.num_rows().unsigned_abs(),
                    metadata: chunk.clone(),
                    bloom_filter: None,
                    column_index: None,
                    offset_index: None,
                };
                writer.append_column(self, closed)?;
            }
            writer.close()?;
        }
        Ok(())
    }
}

impl Length for Pieces {
    fn len(&self) -> u64 {
        self.0.iter().map(Spooled::bytes).sum()
    }
}

impl ChunkReader for Pieces {
    type T = PieceReader;

    fn get_read(&self, mut start: u64) -> Result<PieceReader, ParquetError> {
        for (index, piece) in self.0.iter().enumerate() {
            if start < piece.bytes() {
                let current = piece.read_blocking()?.slice(start as usize..);
                return Ok(PieceReader { pieces: self.clone(), next: index + 1, current });
            }
            start -= piece.bytes();
        }
        Ok(PieceReader { pieces: self.clone(), next: self.0.len(), current: Bytes::new() })
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes, ParquetError> {
        let mut bytes = vec![0; length];
        self.get_read(start)?.read_exact(&mut bytes)?;
        Ok(bytes.into())
    }
}

struct PieceReader {
    pieces: Pieces,
    next: usize,
    current: Bytes,
}

impl Read for PieceReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty()
            && let Some(piece) = self.pieces.0.get(self.next)
        {
            (self.current, self.next) = (piece.read_blocking()?, self.next + 1);
        }
        (&mut self.current).reader().read(out)
    }
}
