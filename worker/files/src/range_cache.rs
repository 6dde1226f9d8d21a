//! Keeps byte ranges of immutable data files on the worker's disk, for work that reads the same ranges repeatedly.
//!
//! The ranges are appended to one file without a name, encrypted with a key that exists only in memory. The file and the key are
//! discarded after `LIFETIME`, so erased rows cannot be recovered from the disk. A full cache admits nothing until then:
//! eviction would make a repeated scan that exceeds the cache miss every time.
//!
//! Never fails a read. A range that cannot be stored or authenticated is read from its store.

use std::collections::HashMap;
use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::rand::{SecureRandom, SystemRandom};
use tokio::task::spawn_blocking;

const LIFETIME: Duration = Duration::from_secs(60 * 60);
/// The least space that a range takes. This limits the index in memory to about a hundredth of the cache's size.
const MIN_ENTRY_BYTES: u64 = 32 << 10;

/// The location of a data file, and a range in it.
type FileRange = (String, Range<u64>);

#[derive(Debug)]
pub(crate) struct RangeCache {
    current: Arc<tokio::sync::Mutex<Option<Arc<CacheFile>>>>,
    lifetime: Duration,
}

impl Default for RangeCache {
    fn default() -> Self {
        Self { current: Arc::default(), lifetime: LIFETIME }
    }
}

impl RangeCache {
    /// Returns the ranges of one owner, who adds more while the whole cache is below `max_bytes`. `None` if the disk fails.
    pub(crate) async fn open(&self, folder: &Path, owner: &str, max_bytes: u64) -> Option<CachedRanges> {
        let mut current = self.current.lock().await;
        if current.is_none() {
            let folder = folder.to_owned();
            let file = spawn_blocking(move || CacheFile::create(&folder)).await.ok()??;
            *current = Some(Arc::new(file));
            self.discard_later();
        }
        Some(CachedRanges { file: current.clone()?, owner: owner.into(), max_bytes })
    }

    fn discard_later(&self) {
        let current = Arc::downgrade(&self.current);
        let lifetime = self.lifetime;
        tokio::spawn(async move {
            tokio::time::sleep(lifetime).await;
            let Some(current) = current.upgrade() else { return };
            let file = current.lock().await.take();
            // Closing the file frees its space, which can be slow.
            spawn_blocking(move || drop(file));
        });
    }
}

#[derive(Debug)]
struct CacheFile {
    file: File,
    key: LessSafeKey,
    index: Mutex<Index>,
}

#[derive(Debug, Default)]
struct Index {
    /// Only grows, because the offset of a range is its nonce.
    end: u64,
    by_owner: HashMap<Arc<str>, HashMap<FileRange, Range<u64>>>,
}

fn nonce_at(offset: u64) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[..size_of::<u64>()].copy_from_slice(&offset.to_le_bytes());
    Nonce::assume_unique_for_key(nonce)
}

/// All methods block.
impl CacheFile {
    fn create(folder: &Path) -> Option<Self> {
        let mut secret = [0; 32];
        SystemRandom::new().fill(&mut secret).ok()?;
        let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &secret).ok()?);
        Some(Self { file: tempfile::tempfile_in(folder).ok()?, key, index: Mutex::default() })
    }

    fn append(&self, content: &[u8], max_bytes: u64) -> Option<Range<u64>> {
        let length = content.len() + AES_256_GCM.tag_len();
        let start = {
            let mut index = self.index.lock();
            let end = index.end + MIN_ENTRY_BYTES.max(length as u64);
            if end > max_bytes {
                return None;
            }
            std::mem::replace(&mut index.end, end)
        };
        let mut sealed = Vec::with_capacity(length);
        sealed.extend_from_slice(content);
        self.key.seal_in_place_append_tag(nonce_at(start), Aad::empty(), &mut sealed).ok()?;
        self.file.write_all_at(&sealed, start).ok()?;
        Some(start..start + length as u64)
    }

    fn read(&self, stored: Range<u64>) -> Option<Bytes> {
        let mut content = vec![0; (stored.end - stored.start) as usize];
        self.file.read_exact_at(&mut content, stored.start).ok()?;
        let length = self.key.open_in_place(nonce_at(stored.start), Aad::empty(), &mut content).ok()?.len();
        content.truncate(length);
        Some(content.into())
    }
}

/// One owner's part of the cache. Owners share no ranges, since their access to a store may differ.
#[derive(Debug, Clone)]
pub struct CachedRanges {
    file: Arc<CacheFile>,
    owner: Arc<str>,
    max_bytes: u64,
}

impl CachedRanges {
    /// Returns a range of the file at `location`, and awaits `read` only if it is not cached.
    pub async fn get_or_read<E>(
        &self,
        location: &str,
        range: Range<u64>,
        read: impl Future<Output = Result<Bytes, E>>,
    ) -> Result<Bytes, E> {
        let key = (location.to_owned(), range);
        if let Some(content) = self.get(&key).await {
            return Ok(content);
        }
        let content = read.await?;
        self.insert(key, content.clone()).await;
        Ok(content)
    }

    /// Forgets the owner's ranges. Call it after a failure, since they may be from a damaged file that is later restored.
    pub fn clear(&self) {
        self.file.index.lock().by_owner.remove(&self.owner);
    }

    async fn get(&self, key: &FileRange) -> Option<Bytes> {
        let stored = self.file.index.lock().by_owner.get(&self.owner)?.get(key)?.clone();
        let file = Arc::clone(&self.file);
        spawn_blocking(move || file.read(stored)).await.ok()?
    }

    async fn insert(&self, key: FileRange, content: Bytes) {
        let Self { file, owner, max_bytes } = self.clone();
        if let Ok(Some(stored)) = spawn_blocking(move || file.append(&content, max_bytes)).await {
            self.file.index.lock().by_owner.entry(owner).or_default().insert(key, stored);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    const CONTENT: &[u8] = b"zoe@example.org";

    async fn open(cache: &RangeCache, owner: &str) -> CachedRanges {
        cache.open(&std::env::temp_dir(), owner, 3 * MIN_ENTRY_BYTES).await.unwrap()
    }

    async fn reads_store(ranges: &CachedRanges, location: &str) -> bool {
        let mut was_read = false;
        let read = async {
            was_read = true;
            Ok::<_, ()>(Bytes::from_static(CONTENT))
        };
        assert_eq!(ranges.get_or_read(location, 0..15, read).await.unwrap(), CONTENT);
        was_read
    }

    #[tokio::test]
    async fn a_full_cache_keeps_its_ranges() {
        let cache = RangeCache::default();
        let ranges = open(&cache, "t").await;
        for round in 0..3 {
            for location in ["a", "b", "c", "d"] {
                assert_eq!(reads_store(&ranges, location).await, round == 0 || location == "d");
            }
        }
    }

    #[tokio::test]
    async fn an_unused_cache_discards_its_file_and_key() {
        let cache = RangeCache { lifetime: Duration::ZERO, ..RangeCache::default() };
        let file = Arc::downgrade(&open(&cache, "t").await.file);
        let discarded = async {
            while file.strong_count() > 0 {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), discarded).await.unwrap();
    }

    #[tokio::test]
    async fn owners_share_nothing() {
        let cache = RangeCache::default();
        let first = open(&cache, "t").await;
        let second = open(&cache, "u").await;
        assert!(reads_store(&first, "a").await);
        assert!(reads_store(&second, "a").await);
        first.clear();
        assert!(reads_store(&first, "a").await);
        assert!(!reads_store(&second, "a").await);
    }

    #[tokio::test]
    async fn the_disk_has_no_plaintext_and_damage_is_a_miss() {
        let ranges = open(&RangeCache::default(), "t").await;
        reads_store(&ranges, "a").await;
        let mut stored = [0; CONTENT.len()];
        ranges.file.file.read_exact_at(&mut stored, 0).unwrap();
        assert_ne!(stored.as_slice(), CONTENT);
        ranges.file.file.write_all_at(&[!stored[0]], 0).unwrap();
        assert!(reads_store(&ranges, "a").await);
        assert!(!reads_store(&ranges, "a").await);
    }
}
