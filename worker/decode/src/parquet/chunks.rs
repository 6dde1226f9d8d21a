//! The bytes of a row group, as a reader for the library: ranges that were fetched, or, where a row group is
//! too large to be held, windows that are fetched as they are needed.

use std::fmt;
use std::io::Read;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

use ::parquet::errors::{ParquetError, Result};
use ::parquet::file::metadata::ColumnChunkMetaData;
use ::parquet::file::reader::{ChunkReader, Length};
use bytes::buf::Reader;
use bytes::{Buf, Bytes};
use stevedore_types::error::{Error, Result as OurResult};

use super::footer_shape::kind;
use super::page_headers::{self, PageHeader, PageLimits};
use super::writer::PageQuirks;

/// What is fetched at a time for all columns of a row group together, and for one.
const WINDOWS_BYTES: u64 = 64 << 20;
const WINDOW_BYTES: Range<u64> = 256 << 10..4 << 20;
/// No header of a dictionary takes more.
const LARGEST_HEADER: u64 = 4 << 10;

/// Reads ranges of a file; blocks until they are there.
pub trait BlockingRanges: Send + Sync {
    /// The bytes of a range.
    ///
    /// # Errors
    /// What the store says.
    fn read(&self, range: Range<u64>) -> OurResult<Bytes>;
}

/// The bytes of a row group. Reading anything else is an error. Cheap to clone.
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
    /// Takes the ranges as fetched, whatever their order.
    pub fn fetched(fetched: Vec<(Range<u64>, Bytes)>) -> Self {
        let mut chunks: Vec<(u64, Bytes)> =
            fetched.into_iter().map(|(range, bytes)| (range.start, bytes)).collect();
        chunks.sort_by_key(|(start, _)| *start);
        Self { place: ChunkLocation::Memory(Arc::new(chunks)), quirks: PageQuirks::default() }
    }

    /// Reads the columns that lie in these ranges as they are needed.
    pub(super) fn in_store(mut columns: Vec<Range<u64>>, store: Arc<dyn BlockingRanges>) -> Self {
        columns.sort_by_key(|column| column.start);
        let window = WINDOWS_BYTES / (columns.len() as u64).max(1);
        let windows = columns.iter().map(|_| Mutex::default()).collect();
        let window = window.clamp(WINDOW_BYTES.start, WINDOW_BYTES.end);
        let windows = Windows { store, columns, windows, window, failure: Mutex::default() };
        Self { place: ChunkLocation::Store(Arc::new(windows)), quirks: PageQuirks::default() }
    }

    /// The same bytes, to be read as their writer wrote them.
    pub(super) fn with_quirks(&self, quirks: PageQuirks) -> Self {
        Self { place: self.place.clone(), quirks }
    }

    /// A whole chunk, if it is in memory and can be read as it is.
    pub(super) fn held(&self, chunk: &ColumnChunkMetaData) -> Option<Bytes> {
        if matches!(self.place, ChunkLocation::Store(_)) || self.quirks != PageQuirks::default() {
            return None;
        }
        let (start, length) = chunk.byte_range();
        self.get_bytes(start, length.try_into().ok()?).ok()
    }

    /// The header of the page that begins there, where it has to be mended.
    fn mended_header(&self, start: u64) -> Option<Bytes> {
        let head = match &self.place {
            ChunkLocation::Memory(_) => self.from(start, 0).ok()?,
            ChunkLocation::Store(windows) => windows.head(start)?,
        };
        let header = PageHeader::read(&head)?;
        let at = header.compressed_at.filter(|_| !header.is_compressed)?;
        let mut mended = head.get(..header.length)?.to_vec();
        // The lower half is the type of the field, and so its value.
        let flag = mended.get_mut(at)?;
        *flag = *flag & 0xf0 | kind::TRUE;
        Some(mended.into())
    }

    /// What the store said, if it failed: an error of the library is none of the file then.
    pub(super) fn failure(&self) -> Option<Error> {
        match &self.place {
            ChunkLocation::Memory(_) => None,
            ChunkLocation::Store(windows) => {
                windows.failure.lock().unwrap_or_else(PoisonError::into_inner).take()
            }
        }
    }

    /// Refuses pages of a chunk that claim to hold more than they can, or to be larger than `largest` bytes. Chunks
    /// that are read in windows are too large to be looked at twice, but for their first page, the dictionary.
    ///
    /// # Errors
    /// What is wrong with a page.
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
        // Reading it says what is missing.
        checked.unwrap_or(Ok(()))
    }

    /// What is there from a position on: at least so many bytes.
    fn from(&self, start: u64, least: usize) -> Result<Bytes> {
        let outside = || {
            ParquetError::EOF(format!("{least} bytes at offset {start} are outside the column's byte range"))
        };
        let chunks = match &self.place {
            ChunkLocation::Memory(chunks) => chunks,
            ChunkLocation::Store(windows) => return windows.from(start, least).ok_or_else(outside),
        };
        let after = chunks.partition_point(|(first, _)| *first <= start);
        // Ranges that were joined over a gap may hold one that was fetched by itself.
        let found = chunks[..after].iter().rev().find_map(|(first, bytes)| {
            let skip = usize::try_from(start - first).ok()?;
            let rest = bytes.len().checked_sub(skip)?;
            (rest >= least.max(1)).then(|| bytes.slice(skip..))
        });
        found.ok_or_else(outside)
    }
}

/// Windows of a file, one for each column, since columns are read in order.
struct Windows {
    store: Arc<dyn BlockingRanges>,
    /// In order of their starts.
    columns: Vec<Range<u64>>,
    windows: Vec<Mutex<(u64, Bytes)>>,
    window: u64,
    failure: Mutex<Option<Error>>,
}

impl fmt::Debug for Windows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Windows({} columns)", self.columns.len())
    }
}

impl Windows {
    /// What a header that begins there may take, or less at the end of a column.
    fn head(&self, start: u64) -> Option<Bytes> {
        let column = self.columns.partition_point(|column| column.start <= start).checked_sub(1)?;
        let left = self.columns.get(column)?.end.checked_sub(start)?;
        self.from(start, usize::try_from(left.min(LARGEST_HEADER)).ok()?)
    }

    fn from(&self, start: u64, least: usize) -> Option<Bytes> {
        let column = self.columns.partition_point(|column| column.start <= start).checked_sub(1)?;
        let end = self.columns.get(column)?.end;
        let wanted = start.checked_add(least.max(1) as u64).filter(|wanted| *wanted <= end)?;
        let mut window = self.windows.get(column)?.lock().unwrap_or_else(PoisonError::into_inner);
        let held = window.0..window.0 + window.1.len() as u64;
        if !(held.contains(&start) && wanted <= held.end) {
            // The old window goes first.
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
        // The library reads headers so, and values by their length.
        if self.quirks.always_compressed
            && let Some(header) = self.mended_header(start)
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
        Ok(self.from(start, length)?.slice(..length))
    }
}

/// Reads on from a position.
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
