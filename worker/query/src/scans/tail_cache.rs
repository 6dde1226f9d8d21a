//! Keeps the [tails](super::table_files) of table files from one statement to the next. Table files never change, so entries
//! never go stale. The least recently used ones are evicted first.

use std::time::Duration;

use bytes::Bytes;
use moka::future::Cache;
use moka::policy::EvictionPolicy;

/// Tails contain values, which must not outlast their erasure from a table by more than this.
const LIFETIME: Duration = Duration::from_secs(60 * 60);
/// The memory of an entry, apart from its key and tail.
const ENTRY_BYTES: usize = 256;

#[derive(Clone)]
pub(crate) struct TailCache(Cache<String, Bytes>);

impl std::fmt::Debug for TailCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} tails", self.0.entry_count())
    }
}

impl TailCache {
    pub(super) fn new(max_bytes: usize) -> Self {
        let cache = Cache::builder().eviction_policy(EvictionPolicy::lru()).max_capacity(max_bytes as u64);
        Self(cache.weigher(|key: &String, tail: &Bytes| weight(key, tail)).build())
    }

    pub(super) async fn get(&self, key: &str) -> Option<Bytes> {
        self.0.get(key).await
    }

    pub(super) async fn insert(&self, key: String, tail: &[u8]) {
        // One huge footer must not evict all others.
        let max_bytes = self.0.policy().max_capacity().unwrap_or(0) / 4;
        if tail.len() as u64 <= max_bytes && !self.0.contains_key(&key) {
            // A copy, because a response can keep a much larger network buffer alive.
            self.0.insert(key, Bytes::copy_from_slice(tail)).await;
            self.0.run_pending_tasks().await;
        }
    }

    pub(crate) fn clear(&self) {
        self.0.invalidate_all();
    }

    /// Runs until the future is dropped.
    pub(crate) async fn clear_regularly(self) {
        loop {
            tokio::time::sleep(LIFETIME).await;
            self.clear();
            self.0.run_pending_tasks().await;
        }
    }
}

fn weight(key: &str, tail: &[u8]) -> u32 {
    u32::try_from(ENTRY_BYTES + key.len() + tail.len()).unwrap_or(u32::MAX)
}
