//! The pages of a chunk, and what the footer says of them.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use parquet::basic::{Compression, Encoding, PageType};
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::{ColumnChunkMetaData, PageEncodingStats};
use parquet::schema::types::ColumnDescPtr;
use stevedore_decode::parquet::{EncodedChunk, Facts};
use stevedore_types::Error;

use crate::bit_packing::write_zigzag;
use crate::compress::{Content, Trials};
use crate::workspace::{return_buffer, with_compressor};

/// More than the header of a page without statistics takes.
const HEADER_BYTES: usize = 40;
/// [`RawPages`] take no further page once they hold so much. A few rows of a dictionary can make any number of pages.
const RAW_BYTES: usize = 4 << 20;

/// Pages of one chunk that are yet to be compressed. That is most of the work, and needs nothing of their writer.
#[derive(Debug, Default)]
pub struct RawPages(Vec<(PageHead, Vec<u8>)>);

impl RawPages {
    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The pages for [`ColumnWriter::add_pages`](crate::ColumnWriter::add_pages). CPU work.
    ///
    /// # Errors
    /// Internal, where a page cannot be written.
    pub fn compress(self) -> stevedore_types::Result<Vec<Page>> {
        let pages: io::Result<_> = self.0.into_iter().map(|(head, body)| head.page_of_lent(body)).collect();
        pages.map_err(|e| Error::internal(format!("compressing a Parquet page: {e}")))
    }

    fn has_room(&self) -> bool {
        self.0.iter().map(|(_, body)| body.capacity()).sum::<usize>() < RAW_BYTES
    }
}

/// A page as a file has it, behind its header.
#[derive(Debug)]
pub struct Page {
    place: usize,
    stored: Bytes,
    uncompressed_bytes: usize,
}

impl Page {
    /// What it takes in a file.
    pub fn bytes(&self) -> usize {
        self.stored.len()
    }
}

/// All that it takes to make a page of its body.
#[derive(Debug)]
struct PageHead {
    /// In the chunk: 0 is the dictionary's, and data pages count from 1.
    place: usize,
    /// Rows of a data page, or entries of a dictionary.
    values: usize,
    encoding: Encoding,
    content: Content,
    /// `None`: it is not compressed.
    trials: Option<Arc<Trials>>,
}

impl PageHead {
    fn page_of_lent(&self, body: Vec<u8>) -> io::Result<Page> {
        let page = self.page_of(&body);
        return_buffer(body);
        page
    }

    fn page_of(&self, body: &[u8]) -> io::Result<Page> {
        let Some(trials) = &self.trials else { return self.with_header(body.len(), body) };
        with_compressor(|compressor| {
            self.with_header(body.len(), compressor.compress(body, self.content, trials)?)
        })
    }

    /// The header is in Thrift's compact protocol; data pages are of version 1.
    fn with_header(&self, body_bytes: usize, stored: &[u8]) -> io::Result<Page> {
        /// A field begins with a byte for how far its id is from the one before, and for its type.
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
        let (page_type, its_struct, levels): (_, _, &[i32]) = match self.place {
            0 => (PageType::DICTIONARY_PAGE, STRUCT_7_AFTER_3, &[]),
            _ => (PageType::DATA_PAGE, STRUCT_5_AFTER_3, &[Encoding::RLE as i32; 2]),
        };
        let mut page = Vec::with_capacity(HEADER_BYTES + stored.len());
        write_integers(&[page_type as i32, integer(body_bytes)?, integer(stored.len())?], &mut page);
        page.push(its_struct);
        write_integers(&[integer(self.values)?, self.encoding as i32], &mut page);
        write_integers(levels, &mut page);
        page.extend([END_OF_STRUCT; 2]);
        let uncompressed_bytes = page.len() + body_bytes;
        page.extend_from_slice(stored);
        Ok(Page { place: self.place, stored: page.into(), uncompressed_bytes })
    }
}

pub(crate) struct Pages {
    compression: Compression,
    trials: Arc<Trials>,
    /// In any order, and without those that were left raw and have not come back.
    pages: Vec<Page>,
    data_pages: usize,
    counts: Vec<PageEncodingStats>,
    rows: usize,
    bytes: usize,
    dictionary_bytes: Option<usize>,
}

impl Pages {
    pub(crate) fn new(compression: Compression, trials: Arc<Trials>) -> Self {
        Self {
            compression,
            trials,
            pages: Vec::new(),
            data_pages: 0,
            counts: Vec::new(),
            rows: 0,
            bytes: 0,
            dictionary_bytes: None,
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds a data page, or leaves it in `raw`. `body` is a lent buffer with its levels and values.
    pub(crate) fn add_data(
        &mut self,
        body: Vec<u8>,
        rows: usize,
        (encoding, content): (Encoding, Content),
        raw: Option<&mut RawPages>,
    ) -> Result<()> {
        self.data_pages += 1;
        self.rows += rows;
        self.count(PageType::DATA_PAGE, encoding);
        let head = self.head(self.data_pages, rows, encoding, content);
        match raw.filter(|raw| raw.has_room()) {
            Some(raw) => raw.0.push((head, body)),
            None => self.add(head.page_of_lent(body)?),
        }
        Ok(())
    }

    pub(crate) fn add_dictionary(&mut self, body: &[u8], entries: usize) -> Result<()> {
        let page = self.head(0, entries, Encoding::PLAIN, Content::Numbers).page_of(body)?;
        self.count(PageType::DICTIONARY_PAGE, Encoding::PLAIN);
        self.dictionary_bytes = Some(page.bytes());
        self.add(page);
        Ok(())
    }

    pub(crate) fn add(&mut self, page: Page) {
        self.bytes += page.bytes();
        self.pages.push(page);
    }

    fn head(&self, place: usize, values: usize, encoding: Encoding, content: Content) -> PageHead {
        let trials = (self.compression != Compression::UNCOMPRESSED).then(|| self.trials.clone());
        PageHead { place, values, encoding, content, trials }
    }

    fn count(&mut self, page_type: PageType, encoding: Encoding) {
        match self.counts.iter_mut().find(|seen| (seen.page_type, seen.encoding) == (page_type, encoding)) {
            Some(seen) => seen.count += 1,
            None => self.counts.push(PageEncodingStats { page_type, encoding, count: 1 }),
        }
    }

    pub(crate) fn finish(
        mut self,
        column: ColumnDescPtr,
        facts: Facts,
        byte_array_bytes: Option<usize>,
    ) -> Result<EncodedChunk> {
        self.pages.sort_unstable_by_key(|page| page.place);
        let places = usize::from(self.dictionary_bytes.is_none())..=self.data_pages;
        if !self.pages.iter().map(|page| page.place).eq(places) {
            return Err(ParquetError::General("it has not got back the pages that it left raw".into()));
        }
        let uncompressed_bytes: usize = self.pages.iter().map(|page| page.uncompressed_bytes).sum();
        let (nans, statistics) = (facts.nans(), facts.statistics(&column));
        let mut metadata = ColumnChunkMetaData::builder(column)
            .set_compression(self.compression)
            .set_encodings(self.counts.iter().map(|seen| seen.encoding).chain([Encoding::RLE]).collect())
            .set_page_encoding_stats(self.counts)
            .set_num_values(self.rows.try_into()?)
            .set_total_compressed_size(self.bytes.try_into()?)
            .set_total_uncompressed_size(uncompressed_bytes.try_into()?)
            .set_unencoded_byte_array_data_bytes(byte_array_bytes.map(i64::try_from).transpose()?)
            .set_dictionary_page_offset(self.dictionary_bytes.map(|_| 0))
            .set_data_page_offset(self.dictionary_bytes.unwrap_or(0).try_into()?);
        if let Some(statistics) = statistics {
            metadata = metadata.set_statistics(statistics);
        }
        let pages = self.pages.into_iter().map(|page| page.stored).collect();
        Ok(EncodedChunk::Pages { metadata: Box::new(metadata.build()?), pages, nans })
    }
}
