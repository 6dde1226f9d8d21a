//! Computes the checksum of a file or part from the bytes that its reader fetches, or else by reading it again. The work is
//! done on the CPU pool or on the thread that splits text.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{BoxStream, StreamExt, TryStreamExt};
use parking_lot::Mutex;
use stevedore_proto::v1::FileTask;
use stevedore_storage::Store;
use stevedore_types::Result;
use stevedore_types::checksum::Checksum;

use super::ahead::Sequential;
use super::open::open;
use super::{FileJob, FileTotals, WorkerResources, version_of};

/// Which files get a [`FileTotals::checksum`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Checksums {
    #[default]
    Never,
    /// Those whose bytes are all read in order: text, Avro, Arrow streams and small files.
    WithoutExtraReads,
    /// All that are not empty.
    Always,
}

impl Checksums {
    /// The checksum of a file in memory, if it is wanted. CPU-bound.
    pub(super) fn of(self, file: &[u8]) -> Option<u64> {
        (self != Self::Never).then(|| Checksum::of(file))
    }
}

/// The checksum of a byte range whose exact end is known only once it has been read.
#[derive(Debug)]
pub(super) struct RangeChecksum {
    checksum: Checksum,
    /// The bytes that are certain to be included, and have not been yet.
    remaining: Range<u64>,
    /// The file offset of the next byte to be pushed.
    offset: u64,
    /// The bytes after the earliest end. They hold the rest of a part's last record.
    tail: Vec<Bytes>,
}

impl RangeChecksum {
    /// Starts a checksum that covers at least `range`. Bytes are pushed from `offset`, which must not be after its start.
    pub(super) fn new(range: Range<u64>, offset: u64) -> Self {
        Self { checksum: Checksum::default(), remaining: range, offset, tail: Vec::new() }
    }

    /// Takes the next bytes of the file. CPU-bound.
    pub(super) fn push(&mut self, bytes: &Bytes) {
        let index = |at: u64| at.saturating_sub(self.offset).min(bytes.len() as u64) as usize;
        let (start, end) = (index(self.remaining.start), index(self.remaining.end));
        self.checksum.update(&bytes[start..end]);
        self.remaining.start += (end - start) as u64;
        self.offset += bytes.len() as u64;
        if end < bytes.len() {
            self.tail.push(bytes.slice(end..));
        }
    }

    /// Returns the checksum up to `end`, unless bytes before it are missing or bytes after it were included.
    pub(super) fn value(&self, end: u64) -> Option<u64> {
        let (mut checksum, mut missing) = (self.checksum.clone(), end.checked_sub(self.remaining.start)?);
        for bytes in &self.tail {
            let taken = missing.min(bytes.len() as u64);
            checksum.update(&bytes[..taken as usize]);
            missing -= taken;
        }
        (missing == 0).then(|| checksum.value())
    }
}

/// Reads a whole file only for its checksum.
pub async fn file_checksum(task: &FileTask, store: &Store, resources: &WorkerResources) -> Result<u64> {
    let file = store.open(&task.path, &version_of(task)).await?;
    let mut chunks = Sequential::new(store, resources).chunks(file, 0..task.size);
    let mut checksum = Checksum::default();
    while let Some(chunk) = chunks.try_next().await? {
        let add = move || {
            checksum.update(&chunk);
            Ok(checksum)
        };
        checksum = resources.cpu.run(add).await?;
    }
    Ok(checksum.value())
}

type Chunks = BoxStream<'static, Result<Bytes>>;

impl FileJob {
    /// Passes on the chunks of `range`. Also returns a function that yields their checksum once all have been consumed.
    pub(super) fn with_checksum(
        &self,
        chunks: Chunks,
        range: Range<u64>,
    ) -> (Chunks, impl FnOnce() -> Option<u64> + use<>) {
        let Range { start, end } = range;
        let checksum = Arc::new(Mutex::new(RangeChecksum::new(range, start)));
        let (cpu, shared) = (self.resources.cpu.clone(), Arc::clone(&checksum));
        let add = move |chunk: Bytes| {
            let (cpu, checksum) = (cpu.clone(), Arc::clone(&shared));
            let push = move || {
                checksum.lock().push(&chunk);
                Ok(chunk)
            };
            async move { cpu.run(push).await }
        };
        let chunks = if self.checksums == Checksums::Never { chunks } else { chunks.and_then(add).boxed() };
        (chunks, move || checksum.lock().value(end))
    }

    /// Adds the checksum to the totals if it is wanted and the format's reader has not computed it.
    pub(super) async fn complete_checksum(&self, totals: FileTotals) -> Result<FileTotals> {
        if totals.checksum.is_some() || self.checksums == Checksums::Never {
            return Ok(totals);
        }
        if self.hasher.as_ref().is_some_and(|hasher| hasher.finish(&self.task)) {
            return Ok(totals);
        }
        let checksum = match self.fetched.clone() {
            Some(whole) => Some(self.resources.cpu.run(move || Ok(Checksum::of(&whole))).await?),
            None if totals.bytes == 0 => Some(Checksum::default().value()),
            None if self.checksums == Checksums::Always => self.read_checksum(totals.bytes).await?,
            None => None,
        };
        Ok(FileTotals { checksum, ..totals })
    }

    async fn read_checksum(&self, bytes: u64) -> Result<Option<u64>> {
        let range = self.task.range_start..self.task.range_start + bytes;
        let reading = Sequential::new(&self.store, &self.resources);
        let _held =
            self.resources.memory.reserve_base(bytes.min(reading.memory_bytes()), &self.priority).await;
        let (mut chunks, checksum) =
            self.with_checksum(reading.chunks(open(self).await?, range.clone()), range);
        while chunks.try_next().await?.is_some() {}
        Ok(checksum())
    }
}
