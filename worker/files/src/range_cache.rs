//! Keeps byte ranges of immutable data files on the worker's disk, for work that reads the same ranges repeatedly.
//! It also keeps data that is derived from such files, as lists of *parts* that are read separately.
//!
//! The ranges are appended to one file without a name, encrypted with a key that exists only in memory. The file and the key are
//! discarded after `LIFETIME`, so erased rows cannot be recovered from the disk. A full cache admits nothing until then:
//! eviction would make a repeated scan that exceeds the cache miss every time.
//!
//! Never fails a read. A range that cannot be stored or authenticated is read from its store.

use std::collections::{HashMap, HashSet};
use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::rand::{SecureRandom, SystemRandom};
use bytes::Bytes;
use parking_lot::Mutex;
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
    by_owner: HashMap<Arc<str>, Owned>,
}

#[derive(Debug, Default)]
struct Owned {
    ranges: HashMap<FileRange, Range<u64>>,
    /// The offset of each part, and the end of the last.
    parts: HashMap<String, Arc<[u64]>>,
    seen: HashSet<String>,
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

    /// Returns the offset of each part, and the end of the last.
    fn append(&self, parts: &[&[u8]], max_bytes: u64) -> Option<Vec<u64>> {
        /// Larger writes would only take more memory.
        const WRITE_BYTES: usize = 256 << 10;
        let length: usize = parts.iter().map(|part| part.len() + AES_256_GCM.tag_len()).sum();
        let mut written = {
            let mut index = self.index.lock();
            let end = index.end + MIN_ENTRY_BYTES.max(length as u64);
            if end > max_bytes {
                return None;
            }
            std::mem::replace(&mut index.end, end)
        };
        let (mut offsets, mut sealed) = (vec![written], Vec::new());
        for (index, part) in parts.iter().enumerate() {
            let start = sealed.len();
            sealed.reserve(part.len() + AES_256_GCM.tag_len());
            sealed.extend_from_slice(part);
            let nonce = nonce_at(offsets[index]);
            let tag = self.key.seal_in_place_separate_tag(nonce, Aad::empty(), &mut sealed[start..]).ok()?;
            sealed.extend_from_slice(tag.as_ref());
            offsets.push(written + sealed.len() as u64);
            if sealed.len() >= WRITE_BYTES || index + 1 == parts.len() {
                self.file.write_all_at(&sealed, written).ok()?;
                written += sealed.len() as u64;
                sealed.clear();
            }
        }
        Some(offsets)
    }

    /// Replaces the content of `buffer`.
    fn read(&self, stored: Range<u64>, buffer: &mut Vec<u8>) -> Option<()> {
        buffer.resize((stored.end - stored.start) as usize, 0);
        self.file.read_exact_at(buffer, stored.start).ok()?;
        let length = self.key.open_in_place(nonce_at(stored.start), Aad::empty(), buffer).ok()?.len();
        buffer.truncate(length);
        Some(())
    }
}

/// The result of [`CachedRanges::parts`].
#[derive(Debug)]
pub struct CachedParts {
    file: Arc<CacheFile>,
    offsets: Arc<[u64]>,
}

impl CachedParts {
    /// Returns `None` if the part cannot be read or authenticated. Blocks.
    pub fn read<'b>(&self, part: usize, buffer: &'b mut Vec<u8>) -> Option<&'b [u8]> {
        self.file.read(*self.offsets.get(part)?..*self.offsets.get(part + 1)?, buffer)?;
        Some(buffer)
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

    /// Whether this name was passed here before.
    pub fn has_seen(&self, name: &str) -> bool {
        !self.with_owned(|owned| owned.seen.insert(name.to_owned()))
    }

    pub fn has_room(&self, bytes: u64) -> bool {
        bytes == 0 || self.file.index.lock().end + bytes <= self.max_bytes
    }

    pub fn parts(&self, name: &str) -> Option<CachedParts> {
        let offsets = self.with_owned(|owned| owned.parts.get(name).cloned())?;
        Some(CachedParts { file: Arc::clone(&self.file), offsets })
    }

    /// Stores nothing if the cache is full. Blocks.
    pub fn insert_parts(&self, name: String, parts: Vec<Vec<u8>>) {
        if let Some(offsets) =
            self.file.append(&Vec::from_iter(parts.iter().map(Vec::as_slice)), self.max_bytes)
        {
            self.with_owned(|owned| owned.parts.insert(name, offsets.into()));
        }
    }

    fn with_owned<T>(&self, work: impl FnOnce(&mut Owned) -> T) -> T {
        work(self.file.index.lock().by_owner.entry(Arc::clone(&self.owner)).or_default())
    }

    async fn get(&self, key: &FileRange) -> Option<Bytes> {
        let stored = self.with_owned(|owned| owned.ranges.get(key).cloned())?;
        let (file, mut content) = (Arc::clone(&self.file), Vec::new());
        spawn_blocking(move || file.read(stored, &mut content).map(|()| content.into())).await.ok()?
    }

    async fn insert(&self, key: FileRange, content: Bytes) {
        let (file, max_bytes) = (Arc::clone(&self.file), self.max_bytes);
        if let Ok(Some(offsets)) = spawn_blocking(move || file.append(&[&content], max_bytes)).await {
            self.with_owned(|owned| owned.ranges.insert(key, offsets[0]..offsets[1]));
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
