//! Reads and decompresses the pages of a column chunk.
//!
//! The library decompresses a zstd page into one buffer and copies it to another. To avoid the copy, a zstd chunk that is in
//! memory is passed to the library as uncompressed: the library locates the pages, and this module decompresses them.

use std::cell::RefCell;
use std::io::Cursor;
use std::sync::Arc;

use ::parquet::basic::Compression;
use ::parquet::column::page::{Page, PageMetadata, PageReader};
use ::parquet::errors::{ParquetError, Result};
use ::parquet::file::metadata::ColumnChunkMetaData;
use ::parquet::file::page_index::offset_index::PageLocation;
use ::parquet::file::serialized_reader::SerializedPageReader;
use bytes::{Buf, Bytes};
use zstd::bulk::Decompressor;

use super::chunks::GroupBytes;
use super::page_headers::{PageHeader, PageKind};

thread_local! {
    /// One per thread rather than per chunk, because small files have many small chunks.
    static DECOMPRESSOR: RefCell<Decompressor<'static>> = RefCell::default();
}

/// The page sizes in the headers must already have been checked. If `locations` is given, it is used to find the pages.
pub(super) fn chunk_pages(
    chunk: &ColumnChunkMetaData,
    bytes: &GroupBytes,
    rows: usize,
    locations: Option<Vec<PageLocation>>,
) -> Result<Box<dyn PageReader>> {
    let source = Arc::new(bytes.clone());
    let is_zstd = matches!(chunk.compression(), Compression::ZSTD(_));
    let Some(rest) = bytes.held(chunk).filter(|_| is_zstd && locations.is_none()) else {
        return Ok(Box::new(SerializedPageReader::new(source, chunk, rows, locations)?));
    };
    let as_stored = chunk.clone().into_builder().set_compression(Compression::UNCOMPRESSED).build()?;
    let stored = SerializedPageReader::new(source, &as_stored, rows, None)?;
    Ok(Box::new(ZstdPages { stored, rest }))
}

struct ZstdPages {
    stored: SerializedPageReader<GroupBytes>,
    /// The rest of the chunk, starting at the next page. Its header has the uncompressed size, which the library does not
    /// expose.
    rest: Bytes,
}

fn damaged() -> ParquetError {
    ParquetError::General("the header of a page is damaged".into())
}

impl ZstdPages {
    /// Returns the next page that has values, without decompressing it.
    fn next_stored(&mut self) -> Result<Option<(PageHeader, Page)>> {
        let Some(page) = self.stored.get_next_page()? else { return Ok(None) };
        loop {
            let header = PageHeader::read(&self.rest).ok_or_else(damaged)?;
            let length = header.length + usize::try_from(header.compressed)?;
            let body = self.rest.get(header.length..length).ok_or_else(damaged)?.len();
            self.rest.advance(length);
            match header.kind {
                PageKind::Other => {}
                _ if body == page.buffer().len() => return Ok(Some((header, page))),
                _ => return Err(damaged()),
            }
        }
    }

    fn decompress(header: &PageHeader, stored: &[u8]) -> Result<Bytes> {
        let size = usize::try_from(header.uncompressed)?;
        let (levels, values) = stored.split_at_checked(header.levels.try_into()?).ok_or_else(damaged)?;
        let mut page = Vec::with_capacity(size);
        page.extend_from_slice(levels);
        // An all-NULL page may have no zstd frame.
        if size > levels.len() {
            let mut behind = Cursor::new(&mut page);
            behind.set_position(levels.len() as u64);
            DECOMPRESSOR.with_borrow_mut(|zstd| zstd.decompress_to_buffer(values, &mut behind))?;
        }
        if page.len() != size {
            return Err(ParquetError::General(format!(
                "a page decompresses to {} bytes, but its header claims {size}",
                page.len()
            )));
        }
        Ok(page.into())
    }
}

impl Iterator for ZstdPages {
    type Item = Result<Page>;

    fn next(&mut self) -> Option<Self::Item> {
        self.get_next_page().transpose()
    }
}

impl PageReader for ZstdPages {
    fn get_next_page(&mut self) -> Result<Option<Page>> {
        let Some((header, mut page)) = self.next_stored()? else { return Ok(None) };
        let (Page::DataPage { buf, .. } | Page::DataPageV2 { buf, .. } | Page::DictionaryPage { buf, .. }) =
            &mut page;
        if header.is_compressed {
            *buf = Self::decompress(&header, buf)?;
        }
        Ok(Some(page))
    }

    fn peek_next_page(&mut self) -> Result<Option<PageMetadata>> {
        self.stored.peek_next_page()
    }

    fn skip_next_page(&mut self) -> Result<()> {
        self.next_stored().map(drop)
    }

    fn at_record_boundary(&mut self) -> Result<bool> {
        self.stored.at_record_boundary()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used)]
    use ::parquet::arrow::ArrowWriter;
    use ::parquet::basic::ZstdLevel;
    use ::parquet::file::properties::{WriterProperties, WriterVersion};
    use arrow::array::{ArrayRef, Int64Array, RecordBatch};

    use super::*;

    const ROWS: usize = 6000;

    /// A dictionary, then pages of repeated values, of NULLs and of incompressible values.
    fn file(version: WriterVersion) -> (Vec<u8>, ColumnChunkMetaData) {
        let value = |n: i64| [Some(n % 7), None, Some(n)][n as usize / 2000];
        let column: ArrayRef = Arc::new((0..ROWS as i64).map(value).collect::<Int64Array>());
        let batch = RecordBatch::try_from_iter([("a", column)]).unwrap();
        let properties = WriterProperties::builder()
            .set_writer_version(version)
            .set_compression(Compression::ZSTD(ZstdLevel::default()))
            .set_write_batch_size(500)
            .set_data_page_row_count_limit(500);
        let mut file = Vec::new();
        let mut writer = ArrowWriter::try_new(&mut file, batch.schema(), Some(properties.build())).unwrap();
        writer.write(&batch).unwrap();
        let chunk = writer.close().unwrap().row_group(0).column(0).clone();
        (file, chunk)
    }

    /// Returns our reader and the library's.
    fn readers(file: &[u8], chunk: &ColumnChunkMetaData) -> [Box<dyn PageReader>; 2] {
        let bytes = GroupBytes::fetched(vec![(0..file.len() as u64, Bytes::copy_from_slice(file))]);
        let ours = chunk_pages(chunk, &bytes, ROWS, None).unwrap();
        [ours, Box::new(SerializedPageReader::new(Arc::new(bytes), chunk, ROWS, None).unwrap())]
    }

    #[test]
    fn pages_are_the_librarys_whichever_are_skipped() {
        for version in [WriterVersion::PARQUET_1_0, WriterVersion::PARQUET_2_0] {
            let (file, chunk) = file(version);
            for skipped in 0..13 {
                let [ours, theirs] = readers(&file, &chunk).map(|mut pages| {
                    let mut read: Vec<_> = pages.by_ref().take(skipped).collect();
                    pages.peek_next_page().unwrap();
                    pages.skip_next_page().unwrap();
                    read.extend(pages);
                    read.into_iter().map(|page| page.unwrap().buffer().clone()).collect::<Vec<_>>()
                });
                assert_eq!((ours.len(), ours), (12, theirs));
            }
        }
    }

    #[test]
    fn a_page_must_become_as_large_as_it_claims() {
        for change in [2, -2] {
            let (mut file, chunk) = file(WriterVersion::PARQUET_1_0);
            let size = &mut file[chunk.data_page_offset() as usize + 3];
            *size = size.wrapping_add_signed(change);
            for mut pages in readers(&file, &chunk) {
                assert!(pages.next().unwrap().is_ok() && pages.next().unwrap().is_err());
            }
        }
    }
}
