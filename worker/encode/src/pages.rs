//! The finished pages of a chunk, and what the footer says of them.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use parquet::basic::{Compression, Encoding};
use parquet::column::page::{CompressedPage, Page, PageWriter};
use parquet::errors::Result;
use parquet::file::metadata::{ColumnChunkMetaData, PageEncodingStats};
use parquet::file::statistics::Statistics;
use parquet::file::writer::{SerializedPageWriter, TrackedWrite};
use parquet::schema::types::ColumnDescPtr;
use stevedore_decode::parquet::EncodedChunk;

use crate::compress::{Compressor, Content, Trials};

/// More than the header of a page without statistics takes.
const HEADER_BYTES: usize = 40;

pub(crate) struct Pages {
    compression: Compression,
    trials: Arc<Trials>,
    /// Each with its header.
    pages: VecDeque<Bytes>,
    counts: Vec<PageEncodingStats>,
    rows: usize,
    bytes: usize,
    uncompressed_bytes: usize,
    dictionary_bytes: Option<usize>,
}

impl Pages {
    pub(crate) fn new(compression: Compression, trials: Arc<Trials>) -> Self {
        Self {
            compression,
            trials,
            pages: VecDeque::new(),
            counts: Vec::new(),
            rows: 0,
            bytes: 0,
            uncompressed_bytes: 0,
            dictionary_bytes: None,
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds a data page of version 1: `body` is its levels and values.
    pub(crate) fn add_data(
        &mut self,
        body: &[u8],
        rows: usize,
        (encoding, content): (Encoding, Content),
        compressor: &mut Compressor,
    ) -> Result<()> {
        let page = Page::DataPage {
            buf: self.compressed(body, content, compressor)?,
            num_values: rows.try_into()?,
            encoding,
            def_level_encoding: Encoding::RLE,
            rep_level_encoding: Encoding::RLE,
            statistics: None,
        };
        let page = self.with_header(page, body.len())?;
        self.pages.push_back(page);
        self.rows += rows;
        Ok(())
    }

    pub(crate) fn add_dictionary(
        &mut self,
        body: &[u8],
        entries: usize,
        compressor: &mut Compressor,
    ) -> Result<()> {
        let page = Page::DictionaryPage {
            buf: self.compressed(body, Content::Numbers, compressor)?,
            num_values: entries.try_into()?,
            encoding: Encoding::PLAIN,
            is_sorted: false,
        };
        let page = self.with_header(page, body.len())?;
        self.dictionary_bytes = Some(page.len());
        self.pages.push_front(page);
        Ok(())
    }

    fn compressed(&self, body: &[u8], content: Content, compressor: &mut Compressor) -> Result<Bytes> {
        Ok(Bytes::copy_from_slice(match self.compression {
            Compression::UNCOMPRESSED => body,
            _ => compressor.compress(body, content, &self.trials)?,
        }))
    }

    fn with_header(&mut self, page: Page, uncompressed_bytes: usize) -> Result<Bytes> {
        let (page_type, encoding) = (page.page_type(), page.encoding());
        match self.counts.iter_mut().find(|seen| (seen.page_type, seen.encoding) == (page_type, encoding)) {
            Some(seen) => seen.count += 1,
            None => self.counts.push(PageEncodingStats { page_type, encoding, count: 1 }),
        }
        let mut bytes = TrackedWrite::new(Vec::with_capacity(HEADER_BYTES + page.buffer().len()));
        let written = SerializedPageWriter::new(&mut bytes)
            .write_page(CompressedPage::new(page, uncompressed_bytes))?;
        self.bytes += written.compressed_size;
        self.uncompressed_bytes += written.uncompressed_size;
        Ok(bytes.into_inner()?.into())
    }

    pub(crate) fn finish(
        self,
        column: ColumnDescPtr,
        statistics: Option<Statistics>,
        byte_array_bytes: Option<usize>,
    ) -> Result<EncodedChunk> {
        let mut metadata = ColumnChunkMetaData::builder(column)
            .set_compression(self.compression)
            .set_encodings(self.counts.iter().map(|seen| seen.encoding).chain([Encoding::RLE]).collect())
            .set_page_encoding_stats(self.counts)
            .set_num_values(self.rows.try_into()?)
            .set_total_compressed_size(self.bytes.try_into()?)
            .set_total_uncompressed_size(self.uncompressed_bytes.try_into()?)
            .set_unencoded_byte_array_data_bytes(byte_array_bytes.map(i64::try_from).transpose()?)
            .set_dictionary_page_offset(self.dictionary_bytes.map(|_| 0))
            .set_data_page_offset(self.dictionary_bytes.unwrap_or(0).try_into()?);
        if let Some(statistics) = statistics {
            metadata = metadata.set_statistics(statistics);
        }
        Ok(EncodedChunk::Pages(Box::new(metadata.build()?), self.pages.into()))
    }
}
