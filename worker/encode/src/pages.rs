//! The finished pages of a chunk, and what the footer says of them.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use parquet::basic::{Compression, Encoding, PageType};
use parquet::errors::Result;
use parquet::file::metadata::{ColumnChunkMetaData, PageEncodingStats};
use parquet::schema::types::ColumnDescPtr;
use stevedore_decode::parquet::{EncodedChunk, Facts};

use crate::bit_packing::write_zigzag;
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
        let fields = [rows.try_into()?, encoding as i32, Encoding::RLE as i32, Encoding::RLE as i32];
        let page = self.with_header(PageType::DATA_PAGE, &fields, body, content, compressor)?;
        self.count(PageType::DATA_PAGE, encoding);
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
        let fields = [entries.try_into()?, Encoding::PLAIN as i32];
        let page =
            self.with_header(PageType::DICTIONARY_PAGE, &fields, body, Content::Numbers, compressor)?;
        self.count(PageType::DICTIONARY_PAGE, Encoding::PLAIN);
        self.dictionary_bytes = Some(page.len());
        self.pages.push_front(page);
        Ok(())
    }

    /// A page, compressed, behind its header in Thrift's compact protocol. `fields` are those of the header for its type.
    fn with_header(
        &mut self,
        page_type: PageType,
        fields: &[i32],
        body: &[u8],
        content: Content,
        compressor: &mut Compressor,
    ) -> Result<Bytes> {
        /// A field begins with a byte for how far its id is from the one before, and for its type.
        const NEXT_INTEGER: u8 = 0x15;
        const STRUCT_5_AFTER_3: u8 = 0x2C;
        const STRUCT_7_AFTER_3: u8 = 0x4C;
        const END_OF_STRUCT: u8 = 0;
        let stored = match self.compression {
            Compression::UNCOMPRESSED => body,
            _ => compressor.compress(body, content, &self.trials)?,
        };
        let write_integers = |integers: &[i32], page: &mut Vec<u8>| {
            for integer in integers {
                page.push(NEXT_INTEGER);
                write_zigzag((*integer).into(), page);
            }
        };
        let mut page = Vec::with_capacity(HEADER_BYTES + stored.len());
        write_integers(&[page_type as i32, body.len().try_into()?, stored.len().try_into()?], &mut page);
        page.push(if page_type == PageType::DICTIONARY_PAGE { STRUCT_7_AFTER_3 } else { STRUCT_5_AFTER_3 });
        write_integers(fields, &mut page);
        page.extend([END_OF_STRUCT; 2]);
        self.uncompressed_bytes += page.len() + body.len();
        page.extend_from_slice(stored);
        self.bytes += page.len();
        Ok(page.into())
    }

    fn count(&mut self, page_type: PageType, encoding: Encoding) {
        match self.counts.iter_mut().find(|seen| (seen.page_type, seen.encoding) == (page_type, encoding)) {
            Some(seen) => seen.count += 1,
            None => self.counts.push(PageEncodingStats { page_type, encoding, count: 1 }),
        }
    }

    pub(crate) fn finish(
        self,
        column: ColumnDescPtr,
        facts: Facts,
        byte_array_bytes: Option<usize>,
    ) -> Result<EncodedChunk> {
        let (nans, statistics) = (facts.nans(), facts.statistics(&column));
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
        Ok(EncodedChunk::Pages { metadata: Box::new(metadata.build()?), pages: self.pages.into(), nans })
    }
}
