//! The pages of a chunk and their footer metadata.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use parquet::basic::{Compression, Encoding, PageType};
use parquet::errors::Result;
use parquet::file::metadata::{ColumnChunkMetaData, PageEncodingStats};
use parquet::schema::types::ColumnDescPtr;
use stevedore_decode::parquet::{ColumnStats, EncodedChunk};

use crate::bit_packing::write_zigzag;
use crate::compress::Content;
use crate::workspace::{return_buffer, with_compressor};

/// An upper bound on the size of a page header without statistics.
const HEADER_BYTES: usize = 40;
/// Compressing a page of text takes much longer than encoding it. From this size on, it is worth a job of its own.
const PENDING_PAGE_BYTES: usize = 128 << 10;

#[derive(Clone, Copy)]
struct PageHeader {
    page_type: PageType,
    /// Values of a data page, or entries of a dictionary.
    values: usize,
    encoding: Encoding,
}

impl PageHeader {
    fn compress(self, body: &[u8], content: Content) -> io::Result<(Bytes, usize)> {
        with_compressor(|compressor| self.prepend(body.len(), compressor.compress(body, content)?))
    }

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

/// A page that any thread may compress while its column continues. The column's writer compresses those that remain.
#[derive(Clone)]
pub struct PendingPage {
    header: PageHeader,
    content: Content,
    body_bytes: usize,
    state: Arc<Mutex<PageState>>,
}

enum PageState {
    Body(Vec<u8>),
    /// With the length of its header.
    Compressed(Bytes, usize),
}

impl std::fmt::Debug for PendingPage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "PendingPage({} bytes)", self.body_bytes)
    }
}

impl PendingPage {
    /// After a failure the page remains pending, so that its writer meets the error.
    pub fn compress(&self) {
        let _ = self.compressed();
    }

    fn compressed(&self) -> io::Result<(Bytes, usize)> {
        let mut state = self.state.lock();
        let (page, header_bytes) = match &*state {
            PageState::Body(body) => self.header.compress(body, self.content)?,
            PageState::Compressed(page, header_bytes) => (page.clone(), *header_bytes),
        };
        if let PageState::Body(body) =
            std::mem::replace(&mut *state, PageState::Compressed(page.clone(), header_bytes))
        {
            return_buffer(body);
        }
        Ok((page, header_bytes))
    }

    /// Does not wait for another thread.
    fn if_compressed(&self) -> Option<(Bytes, usize)> {
        match &*self.state.try_lock()? {
            PageState::Body(_) => None,
            PageState::Compressed(page, header_bytes) => Some((page.clone(), *header_bytes)),
        }
    }
}

pub(crate) struct Pages {
    compression: Compression,
    /// The data pages. Those that are pending are empty.
    pages: Vec<Bytes>,
    dictionary: Option<Bytes>,
    /// `None` if every page is compressed at once. Otherwise the pending ones, each with its index in `pages`.
    pending: Option<Vec<(usize, PendingPage)>>,
    /// The pending pages that [`Self::take_pending`] has not returned yet.
    untaken: Vec<PendingPage>,
    counts: Vec<PageEncodingStats>,
    /// Includes NULLs.
    values: usize,
    /// The number of values with each repetition level. Empty outside of lists.
    repetitions: Vec<i64>,
    bytes: usize,
    uncompressed_bytes: usize,
}

impl Pages {
    pub(crate) fn new(compression: Compression) -> Self {
        Self {
            compression,
            pages: Vec::new(),
            dictionary: None,
            pending: None,
            untaken: Vec::new(),
            counts: Vec::new(),
            values: 0,
            repetitions: Vec::new(),
            bytes: 0,
            uncompressed_bytes: 0,
        }
    }

    /// Assumes that the pending pages shrink like the others.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes + self.pending_bytes() * (self.bytes + 1) / (self.uncompressed_bytes + 1)
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.bytes + self.pending_bytes()
    }

    fn pending_bytes(&self) -> usize {
        self.pending.iter().flatten().map(|(_, page)| page.body_bytes).sum()
    }

    pub(crate) fn defer_compression(&mut self) {
        self.pending.get_or_insert_default();
    }

    /// Returns the pages that have become pending since the last call.
    pub(crate) fn take_pending(&mut self) -> Vec<PendingPage> {
        std::mem::take(&mut self.untaken)
    }

    pub(crate) fn collect_compressed(&mut self) {
        for (index, pending) in self.pending.as_mut().map(std::mem::take).unwrap_or_default() {
            match pending.if_compressed() {
                Some(page) => self.pages[index] = self.counted(page, pending.body_bytes),
                None => self.pending.get_or_insert_default().push((index, pending)),
            }
        }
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

    /// `body` contains the levels and the values. It is returned to the pool of buffers.
    pub(crate) fn add_data(
        &mut self,
        body: Vec<u8>,
        values: usize,
        (encoding, content): (Encoding, Content),
    ) -> Result<()> {
        let header = PageHeader { page_type: PageType::DATA_PAGE, values, encoding };
        self.values += values;
        self.count(header.page_type, encoding);
        let is_worth_a_job = content != Content::Numbers
            && body.len() >= PENDING_PAGE_BYTES
            && self.compression != Compression::UNCOMPRESSED;
        if let Some(pending) = self.pending.as_mut().filter(|_| is_worth_a_job) {
            let (body_bytes, state) = (body.len(), Arc::new(Mutex::new(PageState::Body(body))));
            let page = PendingPage { header, content, body_bytes, state };
            pending.push((self.pages.len(), page.clone()));
            self.untaken.push(page);
            self.pages.push(Bytes::new());
            return Ok(());
        }
        let page = self.page(header, &body, content)?;
        self.pages.push(page);
        return_buffer(body);
        Ok(())
    }

    pub(crate) fn add_dictionary(&mut self, body: &[u8], entries: usize) -> Result<()> {
        let header =
            PageHeader { page_type: PageType::DICTIONARY_PAGE, values: entries, encoding: Encoding::PLAIN };
        self.count(header.page_type, header.encoding);
        self.dictionary = Some(self.page(header, body, Content::Numbers)?);
        Ok(())
    }

    /// Compresses a page and adds it to the totals.
    fn page(&mut self, header: PageHeader, body: &[u8], content: Content) -> io::Result<Bytes> {
        let page = match self.compression {
            Compression::UNCOMPRESSED => header.prepend(body.len(), body)?,
            _ => header.compress(body, content)?,
        };
        Ok(self.counted(page, body.len()))
    }

    fn counted(&mut self, (page, header_bytes): (Bytes, usize), body_bytes: usize) -> Bytes {
        self.bytes += page.len();
        self.uncompressed_bytes += header_bytes + body_bytes;
        page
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
        facts: ColumnStats,
        byte_array_bytes: Option<usize>,
    ) -> Result<EncodedChunk> {
        for (index, pending) in self.pending.take().unwrap_or_default() {
            self.pages[index] = self.counted(pending.compressed()?, pending.body_bytes);
        }
        let dictionary_bytes = self.dictionary.as_ref().map(Bytes::len);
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
            .set_dictionary_page_offset(dictionary_bytes.map(|_| 0))
            .set_data_page_offset(dictionary_bytes.unwrap_or(0).try_into()?);
        if let Some(statistics) = statistics {
            metadata = metadata.set_statistics(statistics);
        }
        let pages = self.dictionary.into_iter().chain(self.pages).collect();
        Ok(EncodedChunk::Pages { metadata: Box::new(metadata.build()?), pages, nans })
    }
}
