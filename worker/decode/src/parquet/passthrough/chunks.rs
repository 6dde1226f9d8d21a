//! Column chunks that are ready for a table's file, and how they get into it.

use std::collections::HashMap;
use std::io::{self, Read, Write};

use ::parquet::arrow::arrow_writer::ArrowColumnChunk;
use ::parquet::column::writer::ColumnCloseResult;
use ::parquet::errors::{ParquetError, Result};
use ::parquet::file::metadata::ColumnChunkMetaData;
use ::parquet::file::reader::{ChunkReader, Length};
use ::parquet::file::writer::SerializedRowGroupWriter;
use bytes::{Buf, Bytes};

use crate::parquet::chunks::GroupBytes;

/// A row group for a table.
#[derive(Debug)]
pub struct EncodedRowGroup {
    /// Its rows, all of them good.
    pub rows: u64,
    /// Its columns, in the table's order.
    pub columns: Vec<RowGroupColumn>,
    /// The bytes that were read for it.
    pub input_bytes: u64,
}

/// A column of a row group for a table.
#[derive(Debug)]
pub enum RowGroupColumn {
    /// As it was stored in the source, leaf by leaf.
    Copied(Vec<SourceChunk>),
    /// Encoded again.
    Encoded(EncodedColumn),
}

impl RowGroupColumn {
    /// What it takes in a file.
    pub fn bytes(&self) -> u64 {
        let of = |metadata: &ColumnChunkMetaData| metadata.compressed_size().unsigned_abs();
        match self {
            Self::Copied(chunks) => chunks.iter().map(|chunk| of(&chunk.metadata)).sum(),
            Self::Encoded(column) => column.chunks.iter().map(|chunk| of(chunk.metadata())).sum(),
        }
    }

    /// Makes it the next column of a row group of so many rows.
    ///
    /// # Errors
    /// Those of the file, and of the source's store.
    pub fn append_to<W: Write + Send>(
        self,
        group: &mut SerializedRowGroupWriter<'_, W>,
        rows: u64,
    ) -> Result<()> {
        match self {
            Self::Copied(chunks) => chunks
                .into_iter()
                .try_for_each(|chunk| group.append_column(&chunk.bytes, closed(chunk.metadata, rows))),
            Self::Encoded(column) => column.chunks.into_iter().try_for_each(|chunk| chunk.append_to(group)),
        }
    }
}

/// One column chunk of a source.
#[derive(Debug)]
pub struct SourceChunk {
    /// On the table's descriptor; offsets are those of the source file, or within a chunk that was made anew.
    pub metadata: ColumnChunkMetaData,
    /// NaNs among its values, where they are counted.
    pub nans: u64,
    /// What the offsets lead to.
    pub bytes: GroupBytes,
}

/// A column that was encoded.
#[derive(Debug)]
pub struct EncodedColumn {
    /// The chunks of its leaves.
    pub chunks: Vec<EncodedChunk>,
    /// NaNs by field id.
    pub nans: HashMap<i32, u64>,
}

/// The chunk of a leaf that was encoded.
#[derive(Debug)]
pub enum EncodedChunk {
    /// Of a flat column.
    Pages {
        /// Offsets count from the first page.
        metadata: Box<ColumnChunkMetaData>,
        /// With their headers.
        pages: Vec<Bytes>,
        /// NaNs among its values.
        nans: u64,
    },
    /// Written by the Parquet library.
    Library(Box<ArrowColumnChunk>),
}

impl EncodedChunk {
    fn metadata(&self) -> &ColumnChunkMetaData {
        match self {
            Self::Pages { metadata, .. } => metadata,
            Self::Library(chunk) => &chunk.close().metadata,
        }
    }

    /// Makes it the next leaf of a row group.
    ///
    /// # Errors
    /// Those of the file.
    pub fn append_to<W: Write + Send>(self, group: &mut SerializedRowGroupWriter<'_, W>) -> Result<()> {
        match self {
            Self::Pages { metadata, mut pages, .. } => {
                let rows = metadata.num_values().unsigned_abs();
                pages.reverse();
                group.append_column(&PagesLeft(pages), closed(*metadata, rows))
            }
            Self::Library(chunk) => chunk.append_to_row_group(group),
        }
    }
}

fn closed(metadata: ColumnChunkMetaData, rows: u64) -> ColumnCloseResult {
    ColumnCloseResult {
        bytes_written: metadata.compressed_size().unsigned_abs(),
        rows_written: rows,
        metadata,
        bloom_filter: None,
        column_index: None,
        offset_index: None,
    }
}

/// Pages as one run of bytes; the next one is the last.
#[derive(Clone)]
struct PagesLeft(Vec<Bytes>);

impl Read for PagesLeft {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.0.pop_if(|page| page.is_empty());
        self.0.last_mut().map_or(Ok(0), |page| page.reader().read(out))
    }
}

impl Length for PagesLeft {
    fn len(&self) -> u64 {
        self.0.iter().map(|page| page.len() as u64).sum()
    }
}

impl ChunkReader for PagesLeft {
    type T = Self;

    fn get_read(&self, start: u64) -> Result<Self> {
        let mut rest = self.clone();
        io::copy(&mut rest.by_ref().take(start), &mut io::sink())?;
        Ok(rest)
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes> {
        let mut bytes = vec![0; length];
        self.get_read(start)?.read_exact(&mut bytes).map_err(ParquetError::from)?;
        Ok(bytes.into())
    }
}
