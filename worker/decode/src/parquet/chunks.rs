//! Exposes the bytes of a row group as a reader for the library. The bytes are prefetched ranges or, if the row group is too
//! large for memory, windows that are fetched on demand.

use std::fmt;
use std::io::Read;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use ::parquet::errors::{ParquetError, Result};
use ::parquet::file::metadata::ColumnChunkMetaData;
use ::parquet::file::reader::{ChunkReader, Length};
use bytes::buf::Reader;
use bytes::{Buf, Bytes};
use stevedore_types::error::{Error, Result as OurResult};

use super::footer_shape::kind;
use super::page_headers::{self, PageHeader, PageLimits};
use super::writer::PageQuirks;

/// The number of bytes fetched at a time: in total for all columns of a row group, and per column.
const WINDOWS_BYTES: u64 = 64 << 20;
const WINDOW_BYTES: Range<u64> = 256 << 10..4 << 20;
/// The maximum size of a dictionary page header.
const LARGEST_HEADER: u64 = 4 << 10;

/// Reads byte ranges of a file, blocking until they arrive.
pub trait BlockingRanges: Send + Sync {
    /// Reads a range.
    ///
    /// # Errors
    /// Returns the store's error.
    fn read(&self, range: Range<u64>) -> OurResult<Bytes>;
}

/// The bytes of a row group. Reading outside them is an error. Cheap to clone.
#[derive(Debug, Clone)]
pub struct GroupBytes {
    place: ChunkLocation,
    quirks: PageQuirks,
}

#[derive(Debug, Clone)]
enum ChunkLocation {
    Memory(Arc<Vec<(u64, Bytes)>>),
    Store(Arc<Windows>),
}

impl GroupBytes {
    /// Wraps fetched ranges, given in any order.
    pub fn fetched(fetched: Vec<(Range<u64>, Bytes)>) -> Self {
        let mut chunks: Vec<(u64, Bytes)> =
            fetched.into_iter().map(|(range, bytes)| (range.start, bytes)).collect();
        chunks.sort_by_key(|(start, _)| *start);
        Self { place: ChunkLocation::Memory(Arc::new(chunks)), quirks: PageQuirks::default() }
    }

    /// Reads the columns in these ranges on demand.
    pub(super) fn in_store(mut columns: Vec<Range<u64>>, store: Arc<dyn BlockingRanges>) -> Self {
        columns.sort_by_key(|column| column.start);
        let window = WINDOWS_BYTES / (columns.len() as u64).max(1);
        let windows = columns.iter().map(|_| Mutex::default()).collect();
        let window = window.clamp(WINDOW_BYTES.start, WINDOW_BYTES.end);
        let pages = columns.iter().map(|_| Mutex::default()).collect();
        let windows = Windows { store, columns, windows, window, pages, failure: Mutex::default() };
        Self { place: ChunkLocation::Store(Arc::new(windows)), quirks: PageQuirks::default() }
    }

    /// Returns the same bytes, to be read with workarounds for their writer's quirks.
    pub(super) fn with_quirks(&self, quirks: PageQuirks) -> Self {
        Self { place: self.place.clone(), quirks }
    }

    /// Returns a repaired header for the page at `start`, if it needs repair.
    fn repaired_header(&self, start: u64) -> Option<Bytes> {
        let head = match &self.place {
            ChunkLocation::Memory(_) => self.from(start, 0).ok()?,
            ChunkLocation::Store(windows) => windows.head(start, LARGEST_HEADER)?,
        };
        let header = PageHeader::read(&head)?;
        let at = header.compressed_at.filter(|_| !header.is_compressed)?;
        let mut patched = head.get(..header.length)?.to_vec();
        // The low four bits hold the field's type, which for a boolean is also its value.
        let flag = patched.get_mut(at)?;
        *flag = *flag & 0xf0 | kind::TRUE;
        Some(patched.into())
    }

    /// Takes the store's error, if a read failed. In that case a library error does not mean that the file is damaged.
    pub(super) fn failure(&self) -> Option<Error> {
        match &self.place {
            ChunkLocation::Memory(_) => None,
            ChunkLocation::Store(windows) => {
                windows.failure.lock().unwrap_or_else(PoisonError::into_inner).take()
            }
        }
    }

    /// Rejects pages that claim to hold more than is possible, or to be larger than `largest` bytes. Chunks that are read in
    /// windows are too large to read twice, so only their first page, the dictionary, is checked here. The checksums of the
    /// others are verified as they are read.
    ///
    /// # Errors
    /// Describes what is wrong with a page.
    pub(super) fn check_pages(
        &self,
        chunk: &ColumnChunkMetaData,
        largest: usize,
    ) -> std::result::Result<(), String> {
        let (start, length) = chunk.byte_range();
        let limits = PageLimits::of(chunk, largest, self.quirks.ends_by_values);
        let checked = match &self.place {
            ChunkLocation::Memory(_) => {
                let length = usize::try_from(length).unwrap_or(usize::MAX);
                self.get_bytes(start, length).map(|bytes| page_headers::check(&bytes, limits))
            }
            ChunkLocation::Store(_) => {
                let least = usize::try_from(length.min(LARGEST_HEADER)).unwrap_or(usize::MAX);
                self.from(start, least).map(|bytes| PageHeader::first(&bytes, limits).map(drop))
            }
        };
        // Missing bytes are reported when the chunk is read.
        checked.unwrap_or(Ok(()))
    }

    /// Returns the available bytes from `start`, at least `least` of them.
    fn from(&self, start: u64, least: usize) -> Result<Bytes> {
        let outside = || {
            ParquetError::EOF(format!("{least} bytes at offset {start} are outside the column's byte range"))
        };
        let chunks = match &self.place {
            ChunkLocation::Memory(chunks) => chunks,
            ChunkLocation::Store(windows) => return windows.from(start, least).ok_or_else(outside),
        };
        let after = chunks.partition_point(|(first, _)| *first <= start);
        // A range that was coalesced across a gap may contain a range that was fetched separately.
        let found = chunks[..after].iter().rev().find_map(|(first, bytes)| {
            let skip = usize::try_from(start - first).ok()?;
            let rest = bytes.len().checked_sub(skip)?;
            (rest >= least.max(1)).then(|| bytes.slice(skip..))
        });
        found.ok_or_else(outside)
    }
}

/// One window into the file for each column, because each column is read sequentially.
struct Windows {
    store: Arc<dyn BlockingRanges>,
    /// Sorted by start offset.
    columns: Vec<Range<u64>>,
    windows: Vec<Mutex<(u64, Bytes)>>,
    window: u64,
    /// For each column, the last header that was read, with the offset of its body.
    pages: Vec<Mutex<Option<(u64, PageHeader)>>>,
    failure: Mutex<Option<Error>>,
}

impl fmt::Debug for Windows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Windows({} columns)", self.columns.len())
    }
}

impl Windows {
    fn column_at(&self, offset: u64) -> Option<usize> {
        self.columns.partition_point(|column| column.start <= offset).checked_sub(1)
    }

    fn page_at(&self, offset: u64) -> Option<MutexGuard<'_, Option<(u64, PageHeader)>>> {
        Some(self.pages.get(self.column_at(offset)?)?.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn remember_header(&self, start: u64) {
        let Some(mut page) = self.page_at(start) else { return };
        // After peeking at a header, the library opens a reader at the body, and does not use it.
        if page.is_some_and(|(body, header)| body == start && header.compressed > 0) {
            return;
        }
        // The header may extend beyond the current window.
        let mut heads = [1, self.window].into_iter().map_while(|size| self.head(start, size));
        let header = heads.find_map(|head| PageHeader::read(&head));
        *page = header.map(|header| (start + header.length as u64, header));
    }

    /// Verifies the checksum if these bytes are the body of the last header.
    fn check_body(&self, start: u64, bytes: &[u8]) -> Result<()> {
        match self.page_at(start).and_then(|page| *page) {
            Some((body, header)) if body == start && header.compressed as usize == bytes.len() => {
                header.check_body(bytes).map_err(ParquetError::General)
            }
            _ => Ok(()),
        }
    }

    /// Returns at least `size` bytes from `start`, or fewer at the end of a column.
    fn head(&self, start: u64, size: u64) -> Option<Bytes> {
        let column = self.column_at(start)?;
        let left = self.columns.get(column)?.end.checked_sub(start)?;
        self.from(start, usize::try_from(left.min(size)).ok()?)
    }

    fn from(&self, start: u64, least: usize) -> Option<Bytes> {
        let column = self.column_at(start)?;
        let end = self.columns.get(column)?.end;
        let wanted = start.checked_add(least.max(1) as u64).filter(|wanted| *wanted <= end)?;
        let mut window = self.windows.get(column)?.lock().unwrap_or_else(PoisonError::into_inner);
        let held = window.0..window.0 + window.1.len() as u64;
        if !(held.contains(&start) && wanted <= held.end) {
            // Free the old window first.
            *window = (start, Bytes::new());
            match self.store.read(start..wanted.max(end.min(start.saturating_add(self.window)))) {
                Ok(bytes) => window.1 = bytes,
                Err(error) => {
                    self.failure.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert(error);
                    return None;
                }
            }
        }
        let skip = usize::try_from(start - window.0).ok()?;
        (window.1.len() >= skip.checked_add(least.max(1))?).then(|| window.1.slice(skip..))
    }
}

impl Length for GroupBytes {
    fn len(&self) -> u64 {
        match &self.place {
            ChunkLocation::Memory(chunks) => {
                chunks.last().map_or(0, |(start, bytes)| start + bytes.len() as u64)
            }
            ChunkLocation::Store(windows) => windows.columns.last().map_or(0, |column| column.end),
        }
    }
}

impl ChunkReader for GroupBytes {
    type T = ChunkRead;

    fn get_read(&self, start: u64) -> Result<Self::T> {
        // The library reads headers through this method, and page bodies by length.
        if let ChunkLocation::Store(windows) = &self.place {
            windows.remember_header(start);
            // A second request might succeed, and the page would go unchecked.
            if windows.failure.lock().unwrap_or_else(PoisonError::into_inner).is_some() {
                return Err(ParquetError::EOF(format!("the page at offset {start} could not be fetched")));
            }
        }
        if self.quirks.always_compressed
            && let Some(header) = self.repaired_header(start)
        {
            return Ok(ChunkRead(ChunkSource::Memory(header.reader())));
        }
        Ok(match &self.place {
            ChunkLocation::Memory(_) => ChunkRead(ChunkSource::Memory(self.from(start, 0)?.reader())),
            ChunkLocation::Store(windows) => ChunkRead(ChunkSource::Store(Arc::clone(windows), start)),
        })
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes> {
        if length == 0 {
            return Ok(Bytes::new());
        }
        let bytes = self.from(start, length)?.slice(..length);
        if let ChunkLocation::Store(windows) = &self.place {
            windows.check_body(start, &bytes)?;
        }
        Ok(bytes)
    }
}

/// Reads sequentially from an offset.
pub struct ChunkRead(ChunkSource);

enum ChunkSource {
    Memory(Reader<Bytes>),
    Store(Arc<Windows>, u64),
}

impl Read for ChunkRead {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        match &mut self.0 {
            ChunkSource::Memory(bytes) => bytes.read(buffer),
            ChunkSource::Store(windows, position) => {
                let Some(bytes) = windows.from(*position, 1) else { return Ok(0) };
                let length = bytes.len().min(buffer.len());
                buffer[..length].copy_from_slice(&bytes[..length]);
                *position += length as u64;
                Ok(length)
            }
        }
    }
}
