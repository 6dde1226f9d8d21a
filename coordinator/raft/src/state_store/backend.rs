//! The ordered key-value backend of the state store: sled on disk, or a map in memory.
//!
//! Point reads and batches are atomic, but range reads are not. Use a view to read several keys consistently.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use stevedore_types::{Error, Result};

use crate::log_store::{DurableDb, open_sled};

/// Rewritten blocks leave unused space faster than writes alone reclaim it.
const RECLAIM_EVERY_MS: u64 = 1_000;

/// Keys to set or delete in one batch.
pub(crate) type Writes = Vec<(Vec<u8>, Option<Vec<u8>>)>;

pub(crate) type Visitor<'a> = &'a mut dyn FnMut(&[u8], &[u8]);

pub(crate) trait KeyValue: Send + Sync + 'static {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>>;
    /// Returns up to `limit` pairs from `low` to `high` (exclusive), in order. Each pair is from some committed version.
    fn range(&self, low: Bound<&[u8]>, high: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>>;
    /// Visits about `limit` pairs between `after` and `high`, and returns the key up to which it has visited all (`None` for
    /// the whole range). It may also visit outdated pairs, and later pairs of the range.
    fn visit(&self, after: &[u8], high: &[u8], limit: usize, visit: Visitor<'_>) -> Result<Option<Bytes>> {
        let mut pairs = self.range(Bound::Excluded(after), high, limit)?;
        pairs.iter().for_each(|(key, value)| visit(key, value));
        let is_full = pairs.len() == limit;
        Ok(pairs.pop().filter(|_| is_full).map(|(key, _)| key))
    }
    /// Atomic; durable after the next `sync`.
    fn apply(&self, writes: Writes) -> Result<()>;
    fn sync(&self) -> Result<()>;
    /// Builds the error for corrupt data.
    fn damaged(&self, what: String) -> Error;
    /// Tells a backend that can [pack](super::packed) whether to do so for a generation. If not, blocks appear as records.
    fn set_packed(&self, _generation: u64, _is_packed: bool) -> Result<()> {
        Ok(())
    }
    /// Packs some of the records that were written before packing began. Returns whether there may be more.
    fn migrate(&self) -> Result<bool> {
        Ok(false)
    }
}

pub(crate) struct SledKeyValue {
    store: DurableDb,
}

impl SledKeyValue {
    pub(crate) fn open(folder: &Path, cache_bytes: u64) -> Result<Self> {
        Ok(Self { store: open_sled(folder, cache_bytes, Some(RECLAIM_EVERY_MS))? })
    }
}

impl KeyValue for SledKeyValue {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let found = self.store.db.get(key).map_err(|e| self.store.failed("reading", &e))?;
        Ok(found.map(|value| Bytes::copy_from_slice(&value)))
    }

    fn range(&self, low: Bound<&[u8]>, high: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>> {
        if limit == 0 {
            return Ok(Vec::new());
        }
        self.store
            .db
            .range::<&[u8], _>((low, Bound::Excluded(high)))
            .take(limit)
            .map(|pair| {
                let (key, value) = pair.map_err(|e| self.store.failed("reading", &e))?;
                Ok((Bytes::copy_from_slice(&key), Bytes::copy_from_slice(&value)))
            })
            .collect()
    }

    fn apply(&self, writes: Writes) -> Result<()> {
        let mut batch = sled::Batch::default();
        for (key, value) in writes {
            match value {
                Some(value) => batch.insert(key, value),
                None => batch.remove(key),
            }
        }
        self.store.db.apply_batch(batch).map_err(|e| self.store.failed("writing", &e))
    }

    fn sync(&self) -> Result<()> {
        self.store.sync()
    }

    fn damaged(&self, what: String) -> Error {
        self.store.damaged(what)
    }
}

type Map = BTreeMap<Vec<u8>, Bytes>;

/// An in-memory map. Clones share the data, like two handles to the same disk.
#[derive(Debug, Clone, Default)]
pub(crate) struct MemoryKeyValue {
    map: Arc<RwLock<Map>>,
    synced: Arc<Mutex<Option<Map>>>,
}

impl MemoryKeyValue {
    /// Starts tracking which data was synced, so that a crash can be simulated.
    pub(crate) fn track_syncs(&self) {
        *self.synced.lock() = Some(self.map.read().clone());
    }

    /// Discards unsynced writes.
    pub(crate) fn crash(&self) {
        if let Some(synced) = &*self.synced.lock() {
            *self.map.write() = synced.clone();
        }
    }
}

impl KeyValue for MemoryKeyValue {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        Ok(self.map.read().get(key).cloned())
    }

    fn range(&self, low: Bound<&[u8]>, high: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>> {
        let map = self.map.read();
        let range = map.range::<[u8], _>((low, Bound::Excluded(high)));
        Ok(range.take(limit).map(|(k, v)| (Bytes::copy_from_slice(k), v.clone())).collect())
    }

    fn apply(&self, writes: Writes) -> Result<()> {
        let mut map = self.map.write();
        for (key, value) in writes {
            match value {
                Some(value) => map.insert(key, value.into()),
                None => map.remove(&key),
            };
        }
        Ok(())
    }

    fn sync(&self) -> Result<()> {
        let mut synced = self.synced.lock();
        if synced.is_some() {
            *synced = Some(self.map.read().clone());
        }
        Ok(())
    }

    fn damaged(&self, what: String) -> Error {
        Error::bad_data(format!("the in-memory state is damaged: {what}"))
    }
}
