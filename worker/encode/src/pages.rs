//! The pages of a chunk and their footer metadata.

use std::io;

use bytes::Bytes;
use parquet::basic::{Compression, Encoding, PageType};
use parquet::errors::Result;
use parquet::file::metadata::{ColumnChunkMetaData, PageEncodingStats};
use parquet::schema::types::ColumnDescPtr;
use stevedore_decode::parquet::{ColumnStats, EncodedChunk};

use crate::bit_packing::write_zigzag;
use crate::compress::Content;
use crate::workspace::with_compressor;

/// An upper bound on the size of a page header without statistics.
const HEADER_BYTES: usize = 40;

#[derive(Clone, Copy)]
struct PageHeader {
    page_type: PageType,
    /// Values of a data page, or entries of a dictionary.
    values: usize,
    encoding: Encoding,
}

impl PageHeader {
    /// Returns the page preceded by its header (Thrift compact protocol), and the header's length. Data pages are version 1.
    fn prepend(self, body_bytes: usize, stored: &[u8]) -> io::Result<(Bytes, usize)> {
        /// A field starts with one byte that holds its id delta and its type.
        const NEXT_INTEGER: u8 = 0x15;
        const STRUCT_5_AFTER_3: u8 = 0x2C;
        const STRUCT_7_AFTER_3: u8 = 0x4C;
        const END_OF_STRUCT: u8 = 0;
        let write_integers = |integers: &[i32], page: &mut Vec<u8>| {
            for integer in integers {
                page.push(NEXT_INTEGER);
                write_zigzag((*integer).into(), page);
            }
        };
        let integer = |size: usize| i32::try_from(size).map_err(io::Error::other);
        let (its_struct, levels): (_, &[i32]) = match self.page_type {
            PageType::DICTIONARY_PAGE => (STRUCT_7_AFTER_3, &[]),
            _ => (STRUCT_5_AFTER_3, &[Encoding::RLE as i32; 2]),
        };
        let mut page = Vec::with_capacity(HEADER_BYTES + stored.len());
        write_integers(&[self.page_type as i32, integer(body_bytes)?, integer(stored.len())?], &mut page);
        page.push(its_struct);
        write_integers(&[integer(self.values)?, self.encoding as i32], &mut page);
        write_integers(levels, &mut page);
        page.extend([END_OF_STRUCT; 2]);
        let header_bytes = page.len();
        page.extend_from_slice(stored);
        Ok((page.into(), header_bytes))
    }
}

pub(crate) struct Pages {
    compression: Compression,
    /// In file order: the dictionary, if any, comes first.
    pages: Vec<Bytes>,
    counts: Vec<PageEncodingStats>,
    /// Includes NULLs.
    values: usize,
    /// The number of values with each repetition level. Empty outside of lists.
    repetitions: Vec<i64>,
    bytes: usize,
    uncompressed_bytes: usize,
    dictionary_bytes: Option<usize>,
}

impl Pages {
    pub(crate) fn new(compression: Compression) -> Self {
        Self {
            compression,
            pages: Vec::new(),
            counts: Vec::new(),
            values: 0,
            repetitions: Vec::new(),
            bytes: 0,
            uncompressed_bytes: 0,
            dictionary_bytes: None,
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn count_repetitions(&mut self, levels: &[u8], max_level: i16) {
        if max_level > 0 {
            self.repetitions.resize(max_level as usize + 1, 0);
        }
        for (level, total) in self.repetitions.iter_mut().enumerate() {
            // Sums of bytes are vectorized best.
            let count = |part: &[u8]| part.iter().map(|found| u8::from(*found == level as u8)).sum::<u8>();
            *total += levels.chunks(128).map(|part| i64::from(count(part))).sum::<i64>();
        }
    }

    /// `body` contains the levels and the values.
    pub(crate) fn add_data(
        &mut self,
        body: &[u8],
        values: usize,
        (encoding, content): (Encoding, Content),
    ) -> Result<()> {
        let page =
            self.page(PageHeader { page_type: PageType::DATA_PAGE, values, encoding }, body, content)?;
        self.values += values;
        self.pages.push(page);
        Ok(())
    }

    pub(crate) fn add_dictionary(&mut self, body: &[u8], entries: usize) -> Result<()> {
        let header =
            PageHeader { page_type: PageType::DICTIONARY_PAGE, values: entries, encoding: Encoding::PLAIN };
        let page = self.page(header, body, Content::Numbers)?;
        self.dictionary_bytes = Some(page.len());
        self.pages.insert(0, page);
        Ok(())
    }

    /// Compresses a page and adds it to the totals.
    fn page(&mut self, header: PageHeader, body: &[u8], content: Content) -> io::Result<Bytes> {
        let (page, header_bytes) = match self.compression {
            Compression::UNCOMPRESSED => header.prepend(body.len(), body)?,
            _ => {
                with_compressor(|compressor| header.prepend(body.len(), compressor.compress(body, content)?))?
            }
        };
        self.count(header.page_type, header.encoding);
        self.bytes += page.len();
        self.uncompressed_bytes += header_bytes + body.len();
        Ok(page)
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
        facts: ColumnStats,
        byte_array_bytes: Option<usize>,
    ) -> Result<EncodedChunk> {
        let (nans, statistics) = (facts.nans(), facts.statistics(&column));
        let mut metadata = ColumnChunkMetaData::builder(column)
            .set_compression(self.compression)
            .set_encodings(self.counts.iter().map(|seen| seen.encoding).chain([Encoding::RLE]).collect())
            .set_page_encoding_stats(self.counts)
            .set_num_values(self.values.try_into()?)
            .set_repetition_level_histogram((!self.repetitions.is_empty()).then(|| self.repetitions.into()))
            .set_total_compressed_size(self.bytes.try_into()?)
            .set_total_uncompressed_size(self.uncompressed_bytes.try_into()?)
            .set_unencoded_byte_array_data_bytes(byte_array_bytes.map(i64::try_from).transpose()?)
            .set_dictionary_page_offset(self.dictionary_bytes.map(|_| 0))
            .set_data_page_offset(self.dictionary_bytes.unwrap_or(0).try_into()?);
        if let Some(statistics) = statistics {
            metadata = metadata.set_statistics(statistics);
        }
        Ok(EncodedChunk::Pages { metadata: Box::new(metadata.build()?), pages: self.pages, nans })
    }
}
