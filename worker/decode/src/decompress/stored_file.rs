//! The stored bytes of a file, for a thread that may block.

use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
use stevedore_types::{Error, Result};

use super::sniff::SIGNATURE_BYTES;

type ReadRange<'a> = dyn Fn(Range<u64>) -> Result<Bytes> + 'a;

/// A file that is read once, from its start to its end.
pub struct StoredFile<'a> {
    pub(crate) size: u64,
    /// Bytes that were fetched, and not consumed yet.
    pending: Bytes,
    chunks: Box<dyn Iterator<Item = Result<Bytes>> + 'a>,
    /// For the directory at the end of a zip archive.
    pub(super) read_range: Option<Box<ReadRange<'a>>>,
    /// Where to copy a zip archive that is nested, or lacks `read_range`.
    pub(super) spill_dir: &'a Path,
}

impl<'a> StoredFile<'a> {
    pub fn new(size: u64, chunks: impl Iterator<Item = Result<Bytes>> + 'a, spill_dir: &'a Path) -> Self {
        Self { size, pending: Bytes::new(), chunks: Box::new(chunks.fuse()), read_range: None, spill_dir }
    }

    pub fn with_ranges(self, read_range: impl Fn(Range<u64>) -> Result<Bytes> + 'a) -> Self {
        Self { read_range: Some(Box::new(read_range)), ..self }
    }

    /// The first bytes of a file. Reading beyond them is a cancellation.
    pub fn from_head(head: &'a Bytes, size: u64, spill_dir: &'a Path) -> Self {
        let beyond_head = || Error::cancelled("the rest of the file was not fetched");
        let is_whole = head.len() as u64 == size;
        let chunks = [Ok(head.clone())].into_iter().chain((!is_whole).then(|| Err(beyond_head())));
        Self::new(size, chunks, spill_dir).with_ranges(move |range| {
            if is_whole {
                Ok(head.slice(range.start as usize..range.end as usize))
            } else {
                Err(beyond_head())
            }
        })
    }

    pub fn from_bytes(bytes: &'a Bytes, spill_dir: &'a Path) -> Self {
        Self::from_head(bytes, bytes.len() as u64, spill_dir)
    }

    /// For tests that the size of the chunks makes no difference.
    pub fn in_pieces(bytes: &'a [u8], piece: usize) -> Self {
        let chunks = bytes.chunks(piece).map(|chunk| Ok(Bytes::copy_from_slice(chunk)));
        Self::new(bytes.len() as u64, chunks, Path::new("."))
            .with_ranges(|range| Ok(Bytes::copy_from_slice(&bytes[range.start as usize..range.end as usize])))
    }

    /// The first chunk, which is extended until it can identify the file. It is not consumed.
    pub(crate) fn head(&mut self) -> Result<Bytes> {
        while self.pending.len() < SIGNATURE_BYTES && (self.pending.len() as u64) < self.size {
            let Some(chunk) = self.chunks.next().transpose()? else { break };
            self.pending =
                if self.pending.is_empty() { chunk } else { [&self.pending[..], &chunk].concat().into() };
        }
        Ok(self.pending.clone())
    }

    pub(crate) fn has_ended(&mut self) -> Result<bool> {
        while self.pending.is_empty() {
            let Some(chunk) = self.chunks.next() else { return Ok(true) };
            self.pending = chunk?;
        }
        Ok(false)
    }

    /// Returns up to `max_bytes`, and none only at the end.
    pub(crate) fn next(&mut self, max_bytes: usize) -> Result<Bytes> {
        self.has_ended()?;
        Ok(self.pending.split_to(max_bytes.min(self.pending.len())))
    }
}
