//! Fetches small files ahead of their inspection. Many requests are in flight, but few files are decoded at a time, because a
//! small file may decompress to a large text.

use std::sync::Arc;

use futures::stream::{self, BoxStream, StreamExt};
use stevedore_proto::v1::FileTask;
use stevedore_storage::Store;
use tokio_util::task::AbortOnDropHandle;

use crate::read::{Reservation, WorkerResources, version_of};

const SMALL_BYTES: u64 = 256 << 10;
const GROUP_FILES: usize = 32;
/// Enough to use all the connections that a store allows.
const GROUP_CONCURRENCY: usize = 8;
/// Prefetching leaves this part of the read memory to the files that are being decoded.
const FREE_MEMORY_PART: u64 = 2;

/// A file, and the store from which to read it.
pub(super) struct Prefetched {
    pub(super) task: FileTask,
    pub(super) store: Store,
    _memory: Option<Arc<Reservation>>,
}

/// Yields the files in order. While memory is short, they are left to be read one by one.
pub(super) fn prefetch(
    files: &[FileTask],
    store: &Store,
    resources: &WorkerResources,
) -> BoxStream<'static, Prefetched> {
    let groups: Vec<Vec<FileTask>> = files.chunks(GROUP_FILES).map(<[FileTask]>::to_vec).collect();
    let (store, resources) = (store.clone(), resources.clone());
    stream::iter(groups)
        .map(move |group| prefetch_group(group, store.clone(), resources.clone()))
        .buffered(GROUP_CONCURRENCY)
        .flat_map(stream::iter)
        .boxed()
}

async fn prefetch_group(
    group: Vec<FileTask>,
    mut store: Store,
    resources: WorkerResources,
) -> Vec<Prefetched> {
    let small = group.iter().filter(|task| (1..=SMALL_BYTES).contains(&task.size));
    let bytes: u64 = small.clone().map(|task| task.size).sum();
    let budget = &resources.memory;
    let mut memory = None;
    if bytes > 0 && budget.used() + bytes <= budget.bytes() - budget.bytes() / FREE_MEMORY_PART {
        memory = budget.try_reserve(bytes).map(Arc::new);
    }
    if memory.is_some() {
        let files = small.map(|task| (task.path.clone(), version_of(task))).collect();
        let source = store.clone();
        // On its own task, so that requests finish and free their connections while the consumer is busy.
        match AbortOnDropHandle::new(tokio::spawn(async move { source.prefetch(files).await })).await {
            Ok(view) => store = view,
            Err(error) => tracing::warn!(%error, "files were not prefetched"),
        }
    }
    group.into_iter().map(|task| Prefetched { task, store: store.clone(), _memory: memory.clone() }).collect()
}
