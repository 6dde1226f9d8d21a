//! Local files that are in the page cache.
//!
//! Reading them ahead hides no latency, and the buffers have left the CPU caches by the time they are used. It is faster to
//! read them on demand, on the thread that needs them. All other files are read ahead, because a mounted directory may be as
//! slow as an object store.

use std::fs::File;
use std::ops::Range;
use std::time::Instant;

use bytes::Bytes;
use stevedore_types::error::{Error, Result};

use super::fs::FsFile;

/// Number of evenly spaced bytes that are probed in a range.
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

    /// Reads part of the range, given as file offsets. Blocks if some of it turns out not to be cached.
    ///
    /// # Errors
    /// Conflict if the file changed; I/O errors.
    pub fn read(&self, part: Range<u64>) -> Result<Bytes> {
        if part.start < self.range.start || part.end > self.range.end {
            return Err(Error::internal(format!(
                "byte range {part:?} is outside the cached range {:?}",
                self.range
            )));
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

/// Other operating systems do not report this.
#[cfg(not(target_os = "linux"))]
fn is_cached(_: &File, _: u64) -> bool {
    false
}
