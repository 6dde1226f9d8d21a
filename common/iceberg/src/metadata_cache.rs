//! A cache of parsed metadata files, manifest lists and manifests, keyed by location.
//!
//! These files are immutable, so entries never go stale. Concurrent requests for a file share one read. Memory is bounded: the
//! least recently used entries are evicted first.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use iceberg::io::FileIO;
use iceberg::spec::{Manifest, ManifestFile, Snapshot, TableMetadata};
use moka::future::Cache;
use moka::policy::EvictionPolicy;

use crate::table_metadata::{self, History, off_the_runtime};
use crate::{manifest, manifest_list};

/// Estimated sizes of the parsed forms, in bytes: any file, a snapshot, a schema column, a list or manifest entry, and the
/// statistics of one column of a data file.
const FILE_BYTES: usize = 4096;
const SNAPSHOT_BYTES: usize = 3072;
const COLUMN_BYTES: usize = 768;
const ENTRY_BYTES: usize = 1024;
const STATISTICS_BYTES: usize = 384;

#[derive(Debug)]
pub struct MetadataCache {
    tables: Files<TableMetadata>,
    heads: Files<TableMetadata>,
    lists: Files<Vec<ManifestFile>>,
    manifests: Files<Manifest>,
}

struct Files<T>(Cache<String, Arc<T>>);

impl<T> std::fmt::Debug for Files<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} files", self.0.entry_count())
    }
}

impl<T: Send + Sync + 'static> Files<T> {
    fn new(limit: u64, bytes: fn(&T) -> usize) -> Self {
        // A file larger than the limit is cached too; otherwise each statement would parse it several times.
        let weight = move |_: &String, file: &Arc<T>| {
            u32::try_from(((FILE_BYTES + bytes(file)) as u64).min(limit / 2)).unwrap_or(u32::MAX)
        };
        Self(
            Cache::builder()
                .eviction_policy(EvictionPolicy::lru())
                .max_capacity(limit)
                .weigher(weight)
                .build(),
        )
    }

    /// A failed read is reported only to the caller that started it. Callers that waited for it read the file themselves.
    async fn get_or_read<'a>(
        &self,
        location: &str,
        read: impl Fn() -> BoxFuture<'a, iceberg::Result<T>>,
    ) -> iceberg::Result<Arc<T>> {
        let mut failure = None;
        let first = async { read().await.map(Arc::new).map_err(|error| failure = Some(error)).ok() };
        match (self.0.optionally_get_with_by_ref(location, first).await, failure) {
            (Some(file), _) => Ok(file),
            (None, Some(error)) => Err(error),
            (None, None) => read().await.map(Arc::new),
        }
    }
}

fn table_bytes(table: &TableMetadata) -> usize {
    let columns: usize = table.schemas_iter().map(|schema| schema.field_id_to_name_map().len()).sum();
    table.snapshots().len() * SNAPSHOT_BYTES + columns * COLUMN_BYTES
}

fn manifest_bytes(manifest: &Manifest) -> usize {
    let columns = manifest.metadata().schema().field_id_to_name_map().len();
    columns * COLUMN_BYTES + manifest.entries().len() * (ENTRY_BYTES + columns * STATISTICS_BYTES)
}

/// Boxed, so that the cache's code is compiled only in this crate.
type Reading<'a, T> = BoxFuture<'a, iceberg::Result<Arc<T>>>;

impl MetadataCache {
    /// Creates a cache of roughly `limit` bytes.
    pub fn new(limit: u64) -> Self {
        Self {
            tables: Files::new(limit / 4, table_bytes),
            heads: Files::new(limit / 16, table_bytes),
            lists: Files::new(limit / 16, |list| list.len() * ENTRY_BYTES),
            manifests: Files::new(limit / 8 * 5, manifest_bytes),
        }
    }

    /// Returns a version of a table's metadata, with at least the requested history.
    pub fn table<'a>(
        &'a self,
        io: &'a FileIO,
        location: &'a str,
        history: History,
    ) -> Reading<'a, TableMetadata> {
        Box::pin(async move {
            if let Some(whole) = self.tables.0.get(location).await {
                return Ok(whole);
            }
            let files = if history == History::Whole { &self.tables } else { &self.heads };
            files.get_or_read(location, || table_metadata::read(io, location, history).boxed()).await
        })
    }

    /// The manifests of a snapshot.
    pub fn list<'a>(
        &'a self,
        io: &'a FileIO,
        _table: &TableMetadata,
        snapshot: &'a Snapshot,
    ) -> Reading<'a, Vec<ManifestFile>> {
        let location = snapshot.manifest_list();
        let read = move || async move {
            let bytes = io.new_input(location)?.read().await?;
            off_the_runtime(move || manifest_list::parse(&bytes)).await
        };
        self.lists.get_or_read(location, move || read().boxed()).boxed()
    }

    /// Returns a manifest. It is the same for every snapshot, because the values that its entries inherit never change.
    pub fn manifest<'a>(&'a self, io: &'a FileIO, file: &'a ManifestFile) -> Reading<'a, Manifest> {
        self.manifests.get_or_read(&file.manifest_path, || manifest::load(io, file).boxed()).boxed()
    }

    /// Like [`Self::manifest`], with the schema and partition spec in the table's metadata instead of the manifest's header.
    #[doc(hidden)]
    pub fn manifest_of<'a>(
        &'a self,
        io: &'a FileIO,
        table: &'a TableMetadata,
        file: &'a ManifestFile,
    ) -> Reading<'a, Manifest> {
        self.manifests.get_or_read(&file.manifest_path, || manifest::load_of(io, table, file).boxed()).boxed()
    }

    /// Caches a table version that was just written.
    pub fn keep_table(&self, location: String, table: TableMetadata) -> BoxFuture<'_, ()> {
        self.tables.0.insert(location, Arc::new(table)).boxed()
    }

    /// Caches a manifest list that was just written.
    pub fn keep_list(&self, location: String, list: Vec<ManifestFile>) -> BoxFuture<'_, ()> {
        self.lists.0.insert(location, Arc::new(list)).boxed()
    }

    /// Evicts a cached version that was never committed.
    pub fn forget_table<'a>(&'a self, location: &'a str) -> BoxFuture<'a, ()> {
        self.tables.0.invalidate(location).boxed()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures::future::join_all;

    use super::*;

    #[tokio::test]
    async fn the_cache_stays_within_its_bytes_and_drops_what_was_used_longest_ago() {
        let files = Files::<()>::new(3 * FILE_BYTES as u64, |()| 0);
        for name in ["a", "b", "c", "a", "d"] {
            files.get_or_read(name, || async { Ok(()) }.boxed()).await.unwrap();
            files.0.run_pending_tasks().await;
        }
        assert_eq!(["a", "b", "c", "d"].map(|name| files.0.contains_key(name)), [true, false, true, true]);
    }

    #[tokio::test]
    async fn callers_at_the_same_time_share_a_read_and_a_failure_is_not_kept() {
        let files = Files::<usize>::new(1 << 20, |_| 0);
        let reads = AtomicUsize::new(0);
        let read = || {
            async {
                tokio::task::yield_now().await;
                match reads.fetch_add(1, Ordering::Relaxed) {
                    0 => Err(iceberg::Error::new(iceberg::ErrorKind::Unexpected, "away")),
                    before => Ok(before),
                }
            }
            .boxed()
        };
        assert_eq!(files.get_or_read("a", read).await.unwrap_err().message(), "away");
        let all = join_all((0..8).map(|_| files.get_or_read("a", read))).await;
        assert_eq!(all.into_iter().map(|file| *file.unwrap()).collect::<Vec<_>>(), [1; 8]);
    }
}
