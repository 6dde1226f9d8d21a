//! Encoded column chunks, and how they are appended to a table's data file.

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

/// A row group that is ready to be written to a table.
#[derive(Debug)]
pub struct EncodedRowGroup {
    /// The row count. All rows are valid.
    pub rows: u64,
    /// The columns, in table order.
    pub columns: Vec<RowGroupColumn>,
    /// The number of source bytes read for it.
    pub input_bytes: u64,
}

/// A column of an [`EncodedRowGroup`].
#[derive(Debug)]
pub enum RowGroupColumn {
    /// Copied from the source, one chunk per leaf.
    Copied(Vec<SourceChunk>),
    /// Re-encoded.
    Encoded(EncodedColumn),
}

impl RowGroupColumn {
    /// Its size in a file.
    pub fn bytes(&self) -> u64 {
        let of = |metadata: &ColumnChunkMetaData| metadata.compressed_size().unsigned_abs();
        match self {
            Self::Copied(chunks) => chunks.iter().map(|chunk| of(&chunk.metadata)).sum(),
            Self::Encoded(column) => column.chunks.iter().map(|chunk| of(chunk.metadata())).sum(),
        }
    }

    /// Appends it as the next column of a row group with `rows` rows.
    ///
    /// # Errors
    /// Fails if writing the file or reading the source's store fails.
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

/// A column chunk of a source file.
#[derive(Debug)]
pub struct SourceChunk {
    /// Uses the table's column descriptor. Offsets refer to the source file, or to the chunk itself if it was rebuilt.
    pub metadata: ColumnChunkMetaData,
    /// The number of NaN values, if they are counted.
    pub nans: u64,
    /// The bytes that the offsets refer to.
    pub bytes: GroupBytes,
}

#[derive(Debug)]
pub struct EncodedColumn {
    /// One chunk per leaf.
    pub chunks: Vec<EncodedChunk>,
    /// NaN counts by field id.
    pub nans: HashMap<i32, u64>,
}

/// The encoded chunk of one leaf.
#[derive(Debug)]
pub enum EncodedChunk {
    /// Pages that we wrote. A leaf within a list needs a histogram of its repetition levels, which gives the row count.
    Pages {
        /// Offsets are relative to the first page.
        metadata: Box<ColumnChunkMetaData>,
        /// Each page includes its header.
        pages: Vec<Bytes>,
        /// The number of NaN values.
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

    /// Appends it as the next leaf of a row group.
    ///
    /// # Errors
    /// Fails if writing the file fails.
    pub fn append_to<W: Write + Send>(self, group: &mut SerializedRowGroupWriter<'_, W>) -> Result<()> {
        match self {
            Self::Pages { metadata, mut pages, .. } => {
                let rows = metadata.repetition_level_histogram().and_then(|levels| levels.get(0));
                let rows = rows.unwrap_or(metadata.num_values()).unsigned_abs();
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

/// Pages read as one byte stream. They are stored in reverse, so the next page is the last element.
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
