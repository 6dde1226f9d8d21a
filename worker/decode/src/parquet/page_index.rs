//! Reads the page index of a row group: the locations of its pages and the bounds of their values.
//!
//! Takes the bytes of offset indexes and column indexes, which can be anywhere in a file. Returns a [`PageIndex`] for those
//! that match their chunks, and bounds per page. An index is untrusted: allocation is limited by its actual size, and an index
//! that contradicts the chunk's footer metadata is ignored. For pages that are read, the index is checked against their headers
//! ([`LeafPages::check`]) and levels (`CheckedPages`). Skipped pages cannot be checked, so their bounds are trusted like those
//! of row groups.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use ::parquet::arrow::arrow_reader::RowSelection;
use ::parquet::file::metadata::ColumnChunkMetaData;
use ::parquet::file::page_index::offset_index::PageLocation;
use ::parquet::file::reader::ChunkReader;
use ::parquet::file::statistics::Statistics;

use super::chunks::GroupBytes;
use super::footer_shape::{Walk, Walked, kind};
use super::page_headers::{PageHeader, PageKind, PageLimits};

/// The page locations of some leaves of a row group.
#[derive(Debug, Clone, Default)]
pub(super) struct PageIndex(HashMap<usize, Arc<LeafPages>>);

impl PageIndex {
    pub(super) fn of(&self, leaf: usize) -> Option<&Arc<LeafPages>> {
        self.0.get(&leaf)
    }

    pub(super) fn insert(&mut self, leaf: usize, pages: LeafPages) {
        self.0.insert(leaf, Arc::new(pages));
    }
}

/// The locations of a chunk's data pages. They are contiguous up to the end of the chunk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LeafPages {
    locations: Vec<PageLocation>,
    rows: u64,
}

impl LeafPages {
    /// Reads the offset index of a chunk with `rows` rows. Returns `None` if the index does not match the chunk.
    pub(super) fn read(index: &[u8], chunk: &ColumnChunkMetaData, rows: u64) -> Option<Self> {
        let locations = read_locations(index).ok()?;
        let (start, length) = chunk.byte_range();
        let (first, end) = (locations.first()?, start.checked_add(length)?);
        if first.first_row_index != 0 || u64::try_from(first.offset).ok()? < start {
            return None;
        }
        let mut at = u64::try_from(first.offset).ok()?;
        let mut row = None;
        for location in &locations {
            let size = u64::try_from(location.compressed_page_size).ok().filter(|size| *size > 0)?;
            let first_row = u64::try_from(location.first_row_index).ok()?;
            if u64::try_from(location.offset).ok()? != at || row.is_some_and(|row| row >= first_row) {
                return None;
            }
            at = at.checked_add(size).filter(|at| *at <= end)?;
            row = Some(first_row);
        }
        (at == end && row? < rows).then_some(Self { locations, rows })
    }

    pub(super) fn locations(&self) -> &[PageLocation] {
        &self.locations
    }

    /// The row count of a page.
    pub(super) fn rows(&self, page: usize) -> Option<u64> {
        let first = self.locations.get(page)?.first_row_index.unsigned_abs();
        let next = self.locations.get(page + 1).map_or(self.rows, |next| next.first_row_index.unsigned_abs());
        Some(next - first)
    }

    /// The byte range of the dictionary, which precedes the first data page.
    pub(super) fn dictionary(&self, chunk: &ColumnChunkMetaData) -> Option<Range<u64>> {
        let (start, _) = chunk.byte_range();
        let first = self.locations.first()?.offset.unsigned_abs();
        (first > start).then_some(start..first)
    }

    /// The byte ranges to fetch for the given rows.
    pub(super) fn ranges(&self, chunk: &ColumnChunkMetaData, rows: &RowSelection) -> Vec<Range<u64>> {
        let pages = rows.scan_ranges(&self.locations);
        match self.dictionary(chunk) {
            Some(dictionary) if !pages.is_empty() => std::iter::once(dictionary).chain(pages).collect(),
            _ => pages,
        }
    }

    /// Checks that the pages containing `rows` (all pages if `None`) match the index, and that their claimed sizes are possible.
    ///
    /// # Errors
    /// Describes the mismatch.
    pub(super) fn check(
        &self,
        chunk: &ColumnChunkMetaData,
        bytes: &GroupBytes,
        rows: Option<&RowSelection>,
        largest: usize,
    ) -> Result<(), String> {
        let lies = |at: u64, what: &str| format!("its page index is wrong: at byte {at}, {what}");
        let limits = PageLimits::of(chunk, largest, false);
        let header = |range: &Range<u64>| {
            let length = usize::try_from(range.end - range.start).unwrap_or(usize::MAX);
            let page = bytes.get_bytes(range.start, length).map_err(|error| error.to_string())?;
            let header = PageHeader::read(&page).ok_or_else(|| lies(range.start, "there is no page"))?;
            header.check(limits)?;
            header.check_crc(&page)?;
            let body = i64::try_from(length - header.length).unwrap_or(i64::MAX);
            if header.compressed == body {
                Ok(header)
            } else {
                Err(lies(range.start, "the page has a different size"))
            }
        };
        if let Some(dictionary) = self.dictionary(chunk)
            && header(&dictionary)?.kind != PageKind::Dictionary
        {
            return Err(lies(dictionary.start, "there is no dictionary page"));
        }
        let whole = |location: &PageLocation| {
            let start = location.offset.unsigned_abs();
            start..start + u64::from(location.compressed_page_size.unsigned_abs())
        };
        let pages: Vec<Range<u64>> = match rows {
            Some(rows) => rows.scan_ranges(&self.locations),
            None => self.locations.iter().map(whole).collect(),
        };
        let is_flat = chunk.column_descr().max_rep_level() == 0;
        for range in pages {
            let page =
                self.locations.partition_point(|location| location.offset.unsigned_abs() < range.start);
            let header = header(&range)?;
            if !matches!(header.kind, PageKind::Data | PageKind::DataV2) {
                return Err(lies(range.start, "there is no data page"));
            }
            // The rows of list pages are counted when the pages are read.
            if is_flat && u64::try_from(header.values).ok() != self.rows(page) {
                return Err(lies(range.start, "the page has a different number of rows"));
            }
        }
        Ok(())
    }
}

fn read_locations(index: &[u8]) -> Walked<Vec<PageLocation>> {
    let mut walk = Walk::new(index);
    let mut locations = Vec::new();
    let mut last = 0;
    while let Some((id, kind)) = walk.field(last)? {
        last = id;
        if id != 1 {
            walk.skip_field(kind)?;
            continue;
        }
        let size = list_of(&mut walk, kind, kind::STRUCT)?;
        locations = Vec::with_capacity(size);
        for _ in 0..size {
            locations.push(read_location(&mut walk)?);
        }
    }
    Ok(locations)
}

fn read_location(walk: &mut Walk<'_>) -> Walked<PageLocation> {
    let mut location = PageLocation { offset: -1, compressed_page_size: -1, first_row_index: -1 };
    let mut last = 0;
    while let Some((id, kind)) = walk.field(last)? {
        last = id;
        match (id, kind) {
            (1, kind::I64) => location.offset = walk.zigzag()?,
            (2, kind::I32) => {
                location.compressed_page_size =
                    i32::try_from(walk.zigzag()?).map_err(|_| "a size is too large")?;
            }
            (3, kind::I64) => location.first_row_index = walk.zigzag()?,
            (1..=3, _) => return Err("a field has the wrong type"),
            _ => walk.skip_field(kind)?,
        }
    }
    Ok(location)
}

/// Reads the length of a list whose items must have the type `item`.
fn list_of(walk: &mut Walk<'_>, kind: u8, item: u8) -> Walked<usize> {
    if kind != kind::LIST {
        return Err("a field has the wrong type");
    }
    let (of, size) = walk.list()?;
    // Writers use either the TRUE or the FALSE code as the boolean type.
    let same = of == item || (item == kind::TRUE && of == kind::FALSE);
    if size > 0 && !same {
        return Err("a list has the wrong element type");
    }
    usize::try_from(size).map_err(|_| "a list is too long")
}

/// The value bounds of each page of a chunk.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct PageBounds<'a> {
    /// Whether each page is all NULL. Such a page has no bounds.
    pub(super) only_nulls: Vec<bool>,
    pub(super) least: Vec<&'a [u8]>,
    pub(super) greatest: Vec<&'a [u8]>,
    pub(super) nulls: Option<Vec<i64>>,
}

impl<'a> PageBounds<'a> {
    /// Reads the bounds of a chunk's pages. Returns `None` if the index does not match the pages.
    pub(super) fn read(index: &'a [u8], chunk: &ColumnChunkMetaData, pages: &LeafPages) -> Option<Self> {
        let bounds = Self::walk(index).ok()?;
        let count = pages.locations.len();
        let fits = bounds.only_nulls.len() == count
            && bounds.least.len() == count
            && bounds.greatest.len() == count
            && bounds.nulls.as_ref().is_none_or(|nulls| nulls.len() == count);
        (fits && bounds.nulls_fit(chunk, pages)?).then_some(bounds)
    }

    /// Whether the pages' null counts are possible and add up to the chunk's null count.
    fn nulls_fit(&self, chunk: &ColumnChunkMetaData, pages: &LeafPages) -> Option<bool> {
        let of_chunk = chunk.statistics().and_then(Statistics::null_count_opt);
        let mut sum = 0u64;
        for (page, only_nulls) in self.only_nulls.iter().enumerate() {
            let rows = pages.rows(page)?;
            let nulls = match &self.nulls {
                Some(nulls) => u64::try_from(*nulls.get(page)?).ok()?,
                None if *only_nulls => rows,
                None => 0,
            };
            if nulls > rows || (*only_nulls != (nulls == rows)) {
                return Some(false);
            }
            sum = sum.checked_add(nulls)?;
        }
        Some(match (of_chunk, &self.nulls) {
            (Some(of_chunk), Some(_)) => of_chunk == sum,
            (Some(of_chunk), None) => of_chunk >= sum,
            (None, _) => true,
        })
    }

    fn walk(index: &'a [u8]) -> Walked<Self> {
        let mut walk = Walk::new(index);
        let mut bounds = Self::default();
        let mut last = 0;
        while let Some((id, kind)) = walk.field(last)? {
            last = id;
            match id {
                1 => {
                    let size = list_of(&mut walk, kind, kind::TRUE)?;
                    bounds.only_nulls =
                        (0..size).map(|_| Ok(walk.byte()? == kind::TRUE)).collect::<Walked<_>>()?;
                }
                2 | 3 => {
                    let size = list_of(&mut walk, kind, kind::BINARY)?;
                    let values = (0..size).map(|_| walk.binary()).collect::<Walked<_>>()?;
                    if id == 2 { bounds.least = values } else { bounds.greatest = values }
                }
                5 => {
                    let size = list_of(&mut walk, kind, kind::I64)?;
                    bounds.nulls = Some((0..size).map(|_| walk.zigzag()).collect::<Walked<_>>()?);
                }
                _ => walk.skip_field(kind)?,
            }
        }
        Ok(bounds)
    }
}
