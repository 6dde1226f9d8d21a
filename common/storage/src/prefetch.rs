//! Lets format detection, inference and the load share one request for a small file.
//!
//! [`Store::prefetch`] returns a view that reads some files from memory. Those of object stores also stay in a cache of this
//! process, for the next statement that inspects or loads them. An entry belongs to one version of a file, and to the store
//! whose credentials have fetched it.

use std::collections::{HashMap, VecDeque};
use std::ops::Range;
use std::sync::{Arc, LazyLock, Weak};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use parking_lot::Mutex;
use stevedore_types::Result;
use stevedore_types::file_identity::{FileEntry, FileVersion};
use stevedore_types::store_kind::StoreKind;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::Store;
use super::backend::{Backend, BackendFile};

const CACHE_BYTES: usize = 32 << 20;
/// What an entry takes besides its path and content.
const ENTRY_BYTES: usize = 512;
/// Long enough for the statements of one command.
const LIFETIME: Duration = Duration::from_secs(60);

static RECENT: LazyLock<Mutex<RecentFiles>> = LazyLock::new(Mutex::default);

/// Equal for a store and its views. While it exists, no other store gets its address.
#[derive(Debug, Clone)]
pub(crate) struct StoreIdentity(Weak<Semaphore>);

impl StoreIdentity {
    fn key(&self, path: &str, version: &FileVersion) -> FileKey {
        (self.0.as_ptr().addr(), path.to_owned(), version.clone())
    }

    /// Removes a file from the cache, because nothing reads it after its load.
    pub(crate) fn take_recent(&self, path: &str, version: &FileVersion) -> Option<Arc<dyn BackendFile>> {
        let key = self.key(path, version);
        let bytes = RECENT.lock().remove(&key)?;
        Some(Arc::new(InMemory(bytes)))
    }
}

/// The address of a store, and a full path with its version.
type FileKey = (usize, String, FileVersion);

#[derive(Default)]
struct RecentFiles {
    contents: HashMap<FileKey, Bytes>,
    /// Oldest first. Includes the entries that were removed.
    arrivals: VecDeque<(Instant, FileKey, StoreIdentity)>,
    bytes: usize,
}

impl RecentFiles {
    fn insert(&mut self, store: StoreIdentity, key: FileKey, content: Bytes, now: Instant) {
        self.remove(&key);
        self.bytes += ENTRY_BYTES + 2 * key.1.len() + content.len();
        self.contents.insert(key.clone(), content);
        self.arrivals.push_back((now, key, store));
        self.evict(now);
    }

    fn remove(&mut self, key: &FileKey) -> Option<Bytes> {
        let content = self.contents.remove(key)?;
        self.bytes -= content.len();
        Some(content)
    }

    fn evict(&mut self, now: Instant) {
        while self.arrivals.front().is_some_and(|(at, ..)| self.bytes > CACHE_BYTES || *at + LIFETIME <= now)
            && let Some((_, key, _)) = self.arrivals.pop_front()
        {
            self.remove(&key);
            self.bytes -= ENTRY_BYTES + 2 * key.1.len();
        }
    }
}

impl Store {
    /// Reads small files together, and returns a read-only view in which they need no further request. A file that has failed
    /// returns its error when it is opened.
    pub async fn prefetch(&self, wanted: Vec<(String, FileVersion)>) -> Self {
        let identity = self.identity();
        let (mut files, mut missing, mut keys) = (HashMap::new(), Vec::new(), Vec::new());
        for (path, version) in wanted {
            let Ok(full) = self.full_path(&path) else { continue };
            let key = identity.key(&full, &version);
            let recent = RECENT.lock().contents.get(&key).cloned();
            match recent {
                Some(content) => drop(files.insert(full, (version, Ok(content)))),
                None => {
                    missing.push((path, version));
                    keys.push(key);
                }
            }
        }
        let contents = if missing.is_empty() { Vec::new() } else { self.read_small(missing).await };
        let mut has_cached = false;
        for (key, content) in keys.into_iter().zip(contents) {
            if let Ok(content) = &content
                && self.identifies_content(&key.2)
            {
                // A response may be a slice of a larger buffer.
                let content = Bytes::copy_from_slice(content);
                RECENT.lock().insert(identity.clone(), key.clone(), content, Instant::now());
                has_cached = true;
            }
            files.insert(key.1, (key.2, content));
        }
        if has_cached {
            tokio::spawn(async {
                tokio::time::sleep(LIFETIME).await;
                RECENT.lock().evict(Instant::now());
            });
        }
        Self { backend: Arc::new(Prefetched { inner: Arc::clone(&self.backend), files }), ..self.clone() }
    }

    pub(crate) fn identity(&self) -> StoreIdentity {
        StoreIdentity(Arc::downgrade(&self.small_reads))
    }

    /// Other stores derive a version from the size and time, which a quick rewrite can keep.
    fn identifies_content(&self, version: &FileVersion) -> bool {
        use StoreKind::{Azblob, Cos, Gcs, Memory, Oss, S3};
        matches!(self.root.kind(), S3 | Azblob | Gcs | Oss | Cos | Memory) && version.etag.is_some()
    }
}

#[derive(Debug)]
struct Prefetched {
    inner: Arc<dyn Backend>,
    /// By full path.
    files: HashMap<String, (FileVersion, Result<Bytes>)>,
}

impl Prefetched {
    fn content(&self, path: &str, version: &FileVersion) -> Option<Result<Bytes>> {
        self.files.get(path).filter(|(fetched, _)| fetched == version).map(|(_, content)| content.clone())
    }
}

#[async_trait]
impl Backend for Prefetched {
    fn check_allowed(&self, path: &str) -> Result<()> {
        self.inner.check_allowed(path)
    }

    fn list(&self, prefix: String) -> BoxStream<'static, Result<FileEntry>> {
        self.inner.list(prefix)
    }

    async fn head(&self, path: &str) -> Result<FileEntry> {
        self.inner.head(path).await
    }

    async fn open(&self, path: &str, version: &FileVersion) -> Result<Arc<dyn BackendFile>> {
        match self.content(path, version) {
            Some(content) => Ok(Arc::new(InMemory(content?))),
            None => self.inner.open(path, version).await,
        }
    }

    async fn read_at_once(&self, files: Vec<(String, FileVersion)>) -> Option<Vec<Result<Bytes>>> {
        files.iter().map(|(path, version)| self.content(path, version)).collect()
    }
}

#[derive(Debug)]
struct InMemory(Bytes);

#[async_trait]
impl BackendFile for InMemory {
    fn can_split(&self) -> bool {
        true
    }

    async fn read(&self, range: Range<u64>) -> Result<Bytes> {
        let size = self.0.len() as u64;
        Ok(self.0.slice(range.start.min(size) as usize..range.end.min(size) as usize))
    }

    async fn stream(&self) -> Result<BoxStream<'static, Result<Bytes>>> {
        Ok(stream::iter([Ok(self.0.clone())]).boxed())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    async fn read(store: &Store, file: &(String, FileVersion)) -> Result<Bytes> {
        store.open(&file.0, &file.1).await?.read_all(100).await
    }

    #[tokio::test]
    async fn inspections_and_one_load_of_the_same_store_share_a_request() {
        let store = Store::in_memory();
        store.put("a.csv", "id".into()).await.unwrap();
        let file = ("a.csv".to_owned(), store.head("a.csv").await.unwrap().version);
        store.prefetch(vec![file.clone()]).await;
        store.delete("a.csv").await.unwrap();

        assert!(read(&Store::in_memory().prefetch(vec![file.clone()]).await, &file).await.is_err());
        let newer = (file.0.clone(), FileVersion { etag: Some("other".into()), ..file.1.clone() });
        assert!(read(&store.prefetch(vec![newer.clone()]).await, &newer).await.is_err());
        assert_eq!(read(&store.prefetch(vec![file.clone()]).await, &file).await.unwrap(), "id");
        assert_eq!(read(&store.for_load(None), &file).await.unwrap(), "id");
        assert!(read(&store.for_load(None), &file).await.is_err());
    }

    #[test]
    fn the_cache_is_bounded_in_size_and_time() {
        let (mut recent, store, now) =
            (RecentFiles::default(), Store::in_memory().identity(), Instant::now());
        let version = FileVersion { size: 1 << 20, etag: None, version: None, last_modified_ms: 0 };
        let content = Bytes::from(vec![0; 1 << 20]);
        for n in 0..100 {
            recent.insert(store.clone(), store.key(&n.to_string(), &version), content.clone(), now);
        }
        assert_eq!(recent.contents.len(), 31);
        assert!(recent.remove(&store.key("99", &version)).is_some());
        recent.evict(now + LIFETIME);
        assert_eq!((recent.contents.len(), recent.bytes), (0, 0));
    }
}
