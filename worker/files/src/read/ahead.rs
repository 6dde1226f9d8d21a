//! Chooses how far to read ahead of the consumer, depending on the kind of store.
//!
//! A local disk responds immediately, and data read too early has left the CPU caches by the time it is needed. An object store
//! takes tens of milliseconds per request, so more files are opened ahead and requests grow as a file is read. Requests start
//! small because a preview needs only the first rows.

use std::ops::Range;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use stevedore_proto::v1::FileTask;
use stevedore_storage::{PinnedFile, ReadAhead, Store};
use stevedore_types::file_format::{Compression, FileFormat};
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{Error, Result};
use tokio_util::task::AbortOnDropHandle;

use super::WorkerResources;

/// Enough input to keep a thread busy while the next files are opened.
const THREAD_BYTES: u64 = 8 << 20;
/// Read-ahead multipliers for object stores: one for files, and one for bytes per request.
const REMOTE_FILES: u64 = 4;
const REMOTE_CHUNKS: u64 = 8;
/// Enough groups of small files to use all the connections that a store allows, also while the oldest group is late.
const REMOTE_GROUPS: usize = 16;
/// A request may use at most 1/N of the read memory.
const MEMORY_PART: u64 = 64;

fn is_local(store: &Store) -> bool {
    store.root().kind() == StoreKind::Fs
}

/// No more files are opened once the [`estimate_size`] of those in flight adds up to this.
pub(super) fn max_size(store: &Store, resources: &WorkerResources) -> u64 {
    THREAD_BYTES * resources.cpu.threads() as u64 * if is_local(store) { 1 } else { REMOTE_FILES }
}

/// How many groups of small files may be in flight. Each keeps a thread busy for a while, so few are needed, except to hide
/// latency from a consumer that wants more than the first file.
pub(super) fn max_groups(store: &Store, resources: &WorkerResources, may_stop_early: bool) -> usize {
    let for_threads = 2 * resources.cpu.threads() + 2;
    if is_local(store) || may_stop_early { for_threads } else { for_threads.max(REMOTE_GROUPS) }
}

/// A file counts as at most two threads' worth of work, or one if it must be decompressed.
pub(super) fn estimate_size(task: &FileTask, format: &FileFormat) -> u64 {
    let threads = if format.compression.resolve(&task.path) == Compression::None { 2 } else { 1 };
    task.size.min(threads * THREAD_BYTES)
}

/// Reads a file sequentially.
pub(super) struct Sequential {
    first: ReadAhead,
    max_chunk_bytes: u64,
}

impl Sequential {
    pub(super) fn new(store: &Store, resources: &WorkerResources) -> Self {
        let (chunk_bytes, ahead) = (resources.settings.chunk_bytes, resources.settings.chunks_ahead);
        if is_local(store) {
            return Self {
                first: ReadAhead { chunk_bytes, ahead: ahead.div_ceil(2) },
                max_chunk_bytes: chunk_bytes,
            };
        }
        let max_chunk_bytes =
            (resources.memory.bytes() / MEMORY_PART).clamp(chunk_bytes, REMOTE_CHUNKS * chunk_bytes);
        Self { first: ReadAhead { chunk_bytes, ahead }, max_chunk_bytes }
    }

    /// The memory used by requests in flight and by the chunks that the consumer holds.
    pub(super) fn memory_bytes(&self) -> u64 {
        self.max_chunk_bytes * (self.first.ahead as u64 + 3)
    }

    /// Streams the bytes of a range in order.
    pub(super) fn chunks(self, file: PinnedFile, range: Range<u64>) -> BoxStream<'static, Result<Bytes>> {
        if !file.can_split() || self.max_chunk_bytes == self.first.chunk_bytes {
            return file.chunks(range, self.first);
        }
        let ahead = self.first.ahead;
        futures::stream::iter(self.requests(range))
            .map(move |request| {
                let file = file.clone();
                // Spawn a task, so that the response arrives while the consumer is busy.
                AbortOnDropHandle::new(tokio::spawn(async move { file.read_range(request).await }))
            })
            .buffered(ahead)
            .map(|read| read.map_err(|e| Error::internal(format!("reading ahead failed: {e}")))?)
            .boxed()
    }

    fn requests(self, range: Range<u64>) -> impl Iterator<Item = Range<u64>> {
        let from = move |start: u64| {
            let bytes = (start - range.start) / 2;
            let end = start + bytes.clamp(self.first.chunk_bytes, self.max_chunk_bytes);
            (start < range.end).then_some(start..end.min(range.end))
        };
        std::iter::successors(from(range.start), move |before| from(before.end))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_grow_up_to_their_limit() {
        let reading = Sequential { first: ReadAhead { chunk_bytes: 10, ahead: 4 }, max_chunk_bytes: 40 };
        let requests: Vec<Range<u64>> = reading.requests(100..325).collect();
        let starts: Vec<u64> = requests.iter().map(|request| request.start).collect();
        assert_eq!(starts, [100, 110, 120, 130, 145, 167, 200, 240, 280, 320]);
        assert!(requests.into_iter().flatten().eq(100..325));
    }
}
