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
use crate::{manifest, manifest_list, metadata_size};

/// The estimated size of an empty file, when parsed.
const FILE_BYTES: usize = 4096;
/// Eviction is normally deferred, but not after an entry of this size.
const LARGE_BYTES: usize = 1 << 20;
/// The limit for each kind of file. Each commit adds a tiny manifest that is soon obsolete, and these must not fill the memory
/// that is meant for large tables.
const MAX_FILES: u64 = 4096;
/// A larger manifest is not cached when it is written.
const MAX_WRITTEN_BYTES: usize = 64 << 10;

#[derive(Debug)]
pub struct MetadataCache {
    tables: Files<TableMetadata>,
    heads: Files<TableMetadata>,
    lists: Files<Vec<ManifestFile>>,
    manifests: Files<Manifest>,
    /// Manifests that this process has written and not parsed yet.
    written: Files<Vec<u8>>,
}

struct Files<T> {
    /// Each file with its size in memory.
    cache: Cache<String, (Arc<T>, usize)>,
    size: fn(&T) -> usize,
}

impl<T> std::fmt::Debug for Files<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} files", self.cache.entry_count())
    }
}

impl<T: Send + Sync + 'static> Files<T> {
    fn new(limit: u64, size: fn(&T) -> usize) -> Self {
        // A file larger than the limit is cached too; otherwise each statement would parse it several times.
        let weight = move |_: &String, (_, bytes): &(Arc<T>, usize)| {
            u32::try_from(((FILE_BYTES + bytes) as u64).clamp(limit / MAX_FILES, limit / 2))
                .unwrap_or(u32::MAX)
        };
        let cache =
            Cache::builder().eviction_policy(EvictionPolicy::lru()).max_capacity(limit).weigher(weight);
        Self { cache: cache.build(), size }
    }

    async fn get_or_read<'a>(
        &self,
        key: String,
        read: impl Fn() -> BoxFuture<'a, iceberg::Result<T>>,
    ) -> iceberg::Result<Arc<T>> {
        let size = self.size;
        let measured = || {
            let reading = read();
            async move {
                let file = reading.await?;
                off_the_runtime(move || {
                    let bytes = size(&file);
                    Ok((file, bytes))
                })
                .await
            }
            .boxed()
        };
        self.get_or_read_measured(key, measured).await
    }

    /// A failed read is reported only to the caller that started it. Callers that waited for it read the file themselves.
    async fn get_or_read_measured<'a>(
        &self,
        key: String,
        read: impl Fn() -> BoxFuture<'a, iceberg::Result<(T, usize)>>,
    ) -> iceberg::Result<Arc<T>> {
        let mut failure = None;
        let first = async {
            let (file, bytes) = read().await.map_err(|error| failure = Some(error)).ok()?;
            Some((Arc::new(file), bytes))
        };
        match (self.cache.optionally_get_with(key, first).await, failure) {
            (Some((file, bytes)), _) => {
                self.make_room(bytes).await;
                Ok(file)
            }
            (None, Some(error)) => Err(error),
            (None, None) => read().await.map(|(file, _)| Arc::new(file)),
        }
    }

    async fn insert(&self, key: String, file: T, bytes: usize) {
        self.cache.insert(key, (Arc::new(file), bytes)).await;
        self.make_room(bytes).await;
    }

    async fn make_room(&self, bytes: usize) {
        if bytes >= LARGE_BYTES {
            self.cache.run_pending_tasks().await;
        }
    }
}

fn table_bytes(table: &TableMetadata) -> usize {
    metadata_size::of_table(table, metadata_size::of_json(table))
}

/// The key of a file that untrusted metadata names. The configuration of a `FileIO` identifies the table that it is confined
/// to, so one table can neither get nor replace the entries of another.
pub fn key(io: &FileIO, location: &str) -> String {
    let config = io.config().props().values();
    config.flat_map(|value| [value.as_str(), " "]).chain([location]).collect()
}

/// Boxed, so that the cache's code is compiled only in this crate.
type Reading<'a, T> = BoxFuture<'a, iceberg::Result<Arc<T>>>;

impl MetadataCache {
    /// Creates a cache of roughly `limit` bytes.
    pub fn new(limit: u64) -> Self {
        Self {
            tables: Files::new(limit / 4, table_bytes),
            heads: Files::new(limit / 16, table_bytes),
            lists: Files::new(limit / 16, |list| metadata_size::of_list(list)),
            manifests: Files::new(limit / 8 * 5, metadata_size::of_manifest),
            written: Files::new(limit / 32, Vec::len),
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
            if let Some((whole, _)) = self.tables.cache.get(location).await {
                return Ok(whole);
            }
            let files = if history == History::Whole { &self.tables } else { &self.heads };
            let read = || table_metadata::read_measured(io, location, history).boxed();
            files.get_or_read_measured(location.to_owned(), read).await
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
        self.lists.get_or_read(key(io, location), move || read().boxed()).boxed()
    }

    /// Returns a manifest. It is the same for every snapshot, because the values that its entries inherit never change. Its
    /// schema and partition spec are those in the table's metadata.
    pub fn manifest_of<'a>(
        &'a self,
        io: &'a FileIO,
        table: &'a TableMetadata,
        file: &'a ManifestFile,
    ) -> Reading<'a, Manifest> {
        let read = move || async move {
            match self.written.cache.remove(&key(io, &file.manifest_path)).await {
                Some((bytes, _)) => manifest::parse_of(bytes, table, file).await,
                None => manifest::load_of(io, table, file).await,
            }
        };
        self.manifests.get_or_read(key(io, &file.manifest_path), move || read().boxed()).boxed()
    }

    /// Caches the content of a manifest that was just written, if it is small.
    pub fn keep_manifest(&self, io: &FileIO, location: &str, bytes: &[u8]) -> BoxFuture<'_, ()> {
        match bytes.len() {
            size @ ..=MAX_WRITTEN_BYTES => {
                self.written.insert(key(io, location), bytes.to_vec(), size).boxed()
            }
            _ => std::future::ready(()).boxed(),
        }
    }

    /// Caches a table version that was just written.
    pub fn keep_table(&self, location: String, table: TableMetadata) -> BoxFuture<'_, ()> {
        let bytes = table_bytes(&table);
        self.tables.insert(location, table, bytes).boxed()
    }

    /// Like [`Self::keep_table`], for a caller that knows the size of the JSON.
    pub fn keep_encoded_table(
        &self,
        location: String,
        table: TableMetadata,
        json_bytes: usize,
    ) -> BoxFuture<'_, ()> {
        let bytes = metadata_size::of_table(&table, json_bytes);
        self.tables.insert(location, table, bytes).boxed()
    }

    /// Caches a manifest list that was just written.
    pub(crate) fn keep_list(&self, location: String, list: Vec<ManifestFile>) -> BoxFuture<'_, ()> {
        let bytes = metadata_size::of_list(&list);
        self.lists.insert(location, list, bytes).boxed()
    }

    /// Like [`Self::keep_list`], for a `FileIO` that is confined to a table.
    pub fn keep_list_of(&self, io: &FileIO, location: &str, list: Vec<ManifestFile>) -> BoxFuture<'_, ()> {
        self.keep_list(key(io, location), list)
    }

    /// Evicts a cached version that was never committed.
    pub fn forget_table<'a>(&'a self, location: &'a str) -> BoxFuture<'a, ()> {
        self.tables.cache.invalidate(location).boxed()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures::future::join_all;

    use super::*;

    #[tokio::test]
    async fn long_properties_count_against_the_limit() {
        let properties = [("note".to_owned(), "x".repeat(LARGE_BYTES))];
        let table = iceberg::TableCreation::builder().name("t".to_owned()).location("/t".to_owned());
        let table = table.schema(iceberg::spec::Schema::builder().build().unwrap()).properties(properties);
        let table = crate::table_updates::create(table.build()).unwrap();
        let cache = MetadataCache::new(16 * LARGE_BYTES as u64);
        for version in 0..6 {
            cache.keep_table(version.to_string(), table.clone()).await;
        }
        assert_eq!(cache.tables.cache.entry_count(), 3);
    }

    #[tokio::test]
    async fn the_cache_stays_within_its_bytes_and_drops_what_was_used_longest_ago() {
        let files = Files::<()>::new(3 * FILE_BYTES as u64, |()| 0);
        for name in ["a", "b", "c", "a", "d"] {
            files.get_or_read(name.into(), || async { Ok(()) }.boxed()).await.unwrap();
            files.cache.run_pending_tasks().await;
        }
        assert_eq!(
            ["a", "b", "c", "d"].map(|name| files.cache.contains_key(name)),
            [true, false, true, true]
        );
    }

    #[tokio::test]
    async fn tiny_files_do_not_fill_a_large_cache() {
        let files = Files::<()>::new(1 << 30, |()| 0);
        for number in 0..MAX_FILES + 10 {
            files.insert(number.to_string(), (), 0).await;
        }
        files.cache.run_pending_tasks().await;
        assert_eq!(files.cache.entry_count(), MAX_FILES);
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
        assert_eq!(files.get_or_read("a".into(), read).await.unwrap_err().message(), "away");
        let all = join_all((0..8).map(|_| files.get_or_read("a".into(), read))).await;
        assert_eq!(all.into_iter().map(|file| *file.unwrap()).collect::<Vec<_>>(), [1; 8]);
    }
}
