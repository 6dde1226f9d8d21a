//! Splits the version 1 and version 2 pages of a flat column into levels and values.

use std::sync::Arc;

use ::parquet::basic::Encoding;
use ::parquet::column::page::{Page, PageReader};
use ::parquet::file::metadata::ColumnChunkMetaData;
use ::parquet::file::serialized_reader::SerializedPageReader;
use bytes::Bytes;

use crate::parquet::chunks::GroupBytes;
use crate::parquet::runs::count_greatest;

/// Yields the data pages of a chunk. Yields a `None` item for a damaged page, or if the row count differs from the row group's.
pub(in crate::parquet) struct FlatPages {
    /// The first page, read to check for a dictionary and not returned yet.
    first: Option<Page>,
    pages: SerializedPageReader<GroupBytes>,
    greatest_level: u32,
    rows_left: u64,
}

/// Plain-encoded dictionary entries.
pub(in crate::parquet) struct DictionaryPage {
    pub(in crate::parquet) values: Bytes,
    pub(in crate::parquet) count: usize,
}

pub(in crate::parquet) struct DataPage {
    pub(in crate::parquet) rows: usize,
    /// Run-length encoded definition levels. Empty for a required column.
    pub(super) levels: Bytes,
    pub(in crate::parquet) encoding: Encoding,
    /// The values of the non-NULL rows, and their count.
    pub(in crate::parquet) values: Bytes,
    pub(in crate::parquet) count: usize,
}

impl FlatPages {
    /// Also returns the dictionary, if the chunk has one.
    pub(in crate::parquet) fn open(
        chunk: &ColumnChunkMetaData,
        bytes: &GroupBytes,
        rows: u64,
        largest_page: usize,
    ) -> Option<(Self, Option<DictionaryPage>)> {
        let column = chunk.column_descr();
        if column.max_rep_level() != 0 || u64::try_from(chunk.num_values()) != Ok(rows) {
            return None;
        }
        bytes.check_pages(chunk, largest_page).ok()?;
        let mut pages =
            SerializedPageReader::new(Arc::new(bytes.clone()), chunk, usize::try_from(rows).ok()?, None)
                .ok()?;
        let (dictionary, first) = match pages.get_next_page().ok()? {
            Some(Page::DictionaryPage {
                buf,
                num_values,
                encoding: Encoding::PLAIN | Encoding::PLAIN_DICTIONARY,
                ..
            }) => (Some(DictionaryPage { values: buf, count: num_values as usize }), None),
            first => (None, first),
        };
        let greatest_level = u32::try_from(column.max_def_level()).ok()?;
        Some((Self { first, pages, greatest_level, rows_left: rows }, dictionary))
    }

    fn split(&mut self, page: Page) -> Option<DataPage> {
        let (rows, encoding) = (page.num_values(), page.encoding());
        self.rows_left = self.rows_left.checked_sub(rows.into())?;
        let (mut values, levels_bytes, nulls) = match page {
            Page::DataPage { buf, .. } if self.greatest_level == 0 => (buf, 0, None),
            Page::DataPage { buf, def_level_encoding: Encoding::RLE, .. } => {
                let length = u32::from_le_bytes(*buf.first_chunk()?);
                (buf.slice(4..), length, None)
            }
            Page::DataPageV2 {
                buf,
                num_nulls,
                num_rows,
                def_levels_byte_len,
                rep_levels_byte_len: 0,
                ..
            } if num_rows == rows => (buf, def_levels_byte_len, Some(num_nulls as usize)),
            _ => return None,
        };
        let levels = values.split_to(values.get(..levels_bytes as usize)?.len());
        let rows = rows as usize;
        let count = match self.greatest_level {
            0 => rows,
            greatest => count_greatest(&levels, greatest, rows)?,
        };
        nulls.is_none_or(|nulls| nulls == rows - count).then_some(DataPage {
            rows,
            levels,
            encoding,
            values,
            count,
        })
    }
}

impl Iterator for FlatPages {
    type Item = Option<DataPage>;

    fn next(&mut self) -> Option<Self::Item> {
        match self.first.take().map(Ok).or_else(|| self.pages.next()) {
            Some(page) => Some(page.ok().and_then(|page| self.split(page))),
            None => (self.rows_left > 0).then_some(None),
        }
    }
}

/// Splits off a value that has a four-byte length prefix.
#[inline(always)]
pub(in crate::parquet) fn prefixed<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, rest) = bytes.split_first_chunk::<4>()?;
    let (part, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    *bytes = rest;
    Some(part)
}
