//! Local files that the system has in memory.
//!
//! Reading them ahead hides no wait, and costs buffers that have left the CPU's caches when their turn comes. They are better read
//! by the thread that needs them, as it does. All other files are read ahead: a mounted folder may be as slow as an object store.

use std::fs::File;
use std::ops::Range;
use std::time::Instant;

use bytes::Bytes;
use stevedore_types::error::{Error, Result};

use super::fs::FsFile;

/// Bytes of a range that are tried, evenly apart.
const PROBES: u64 = 8;

/// A range of a pinned file that was found in the page cache.
#[derive(Debug, Clone)]
pub struct CachedRange {
    file: FsFile,
    range: Range<u64>,
}

impl CachedRange {
    /// Does not block.
    pub(super) fn find(file: &FsFile, range: Range<u64>) -> Option<Self> {
        let step = range.end.saturating_sub(range.start) / PROBES;
        let is_cached = (0..PROBES).all(|probe| is_cached(&file.file, range.start + probe * step + step / 2));
        is_cached.then(|| Self { file: file.clone(), range })
    }

    /// The bytes of a part of it, by their places in the file. Blocks where the system has to fetch some after all.
    ///
    /// # Errors
    /// Conflict if the file changed; what the system says.
    pub fn read(&self, part: Range<u64>) -> Result<Bytes> {
        if part.start < self.range.start || part.end > self.range.end {
            return Err(Error::internal(format!("byte range {part:?} is outside the cached range {:?}", self.range)));
        }
        let started = Instant::now();
        let read = self.file.read_now(part);
        metrics::histogram!("stevedore_load_phase_seconds", "phase" => "reading").record(started.elapsed());
        read
    }
}

#[cfg(target_os = "linux")]
fn is_cached(file: &File, position: u64) -> bool {
    use rustix::io::{ReadWriteFlags, preadv2};
    preadv2(file, &mut [std::io::IoSliceMut::new(&mut [0])], position, ReadWriteFlags::NOWAIT) == Ok(1)
}

/// Other systems do not tell.
#[cfg(not(target_os = "linux"))]
fn is_cached(_: &File, _: u64) -> bool {
    false
}
