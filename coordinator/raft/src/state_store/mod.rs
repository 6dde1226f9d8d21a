//! The applied state of one member: a sled database (or an in-memory map) that holds the effects of committed entries together
//! with the applied index.
//!
//! It stores the state machine's keys and values, the applied index and term, the membership at that index, and the generations
//! that snapshots are installed into. It takes write batches in log order and snapshots, and returns views at exactly one
//! applied index. Writes need not be durable immediately because the log is, but `sync` must be called before the log is
//! compacted. The store never exposes a partial batch and never repairs itself: a failure is an error that stops the node.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use raft::eraftpb::ConfState;
use serde::{Deserialize, Serialize};
use stevedore_state::view::{KeyValue as Pair, ReadView, WriteBatch};
use stevedore_types::{Error, Result};

mod backend;
mod generation;
mod packed;
#[cfg(test)]
mod tests;
mod values;
mod write_behind;

use backend::{KeyValue, MemoryKeyValue, SledKeyValue, Writes};
use generation::Generation;
pub use generation::StateView;
use packed::Packed;

use crate::compression;

/// How much of a snapshot is written in one batch.
const INSTALL_BATCH_BYTES: usize = 1024 * 1024;

/// The cluster's members at an applied index.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    /// Members that vote.
    pub voters: Vec<u64>,
    /// Members that receive the log but do not vote.
    pub learners: Vec<u64>,
    /// The note supplied when each member was added (its address and incarnation). Opaque to this crate.
    #[serde(default)]
    pub notes: BTreeMap<u64, String>,
}

impl Membership {
    /// Whether a node is a voter or a learner.
    pub fn has(&self, node: u64) -> bool {
        self.voters.contains(&node) || self.learners.contains(&node)
    }

    pub(crate) fn conf_state(&self) -> ConfState {
        ConfState::from((self.voters.clone(), self.learners.clone()))
    }

    pub(crate) fn set_conf_state(&mut self, conf_state: &ConfState) {
        self.voters = conf_state.voters.clone();
        self.learners = conf_state.learners.clone();
        self.voters.sort_unstable();
        self.learners.sort_unstable();
        let known = |id: &u64| self.voters.contains(id) || self.learners.contains(id);
        self.notes.retain(|id, _| known(id));
    }
}

/// The meta record, which is written with every batch.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateMeta {
    /// The key prefix that the state is stored under.
    pub generation: u64,
    /// The incarnation of the member that this store belongs to.
    pub incarnation: String,
    /// The last applied log index.
    pub applied: u64,
    pub applied_term: u64,
    /// The index of the last installed snapshot, or 0 if there is none.
    pub installed: u64,
    pub membership: Membership,
}

impl StateMeta {
    fn encode(&self) -> Result<Vec<u8>> {
        serde_json::to_vec(self)
            .map_err(|e| Error::internal(format!("encoding the state's meta record failed: {e}")))
    }
}

struct Inner {
    kv: Arc<dyn KeyValue>,
    memory: Option<MemoryKeyValue>,
    current: RwLock<Arc<Generation>>,
    next_generation: Mutex<u64>,
    retired: Arc<Mutex<Vec<u64>>>,
}

/// Clones are handles to the same store.
#[derive(Clone)]
pub struct StateStore {
    inner: Arc<Inner>,
}

impl std::fmt::Debug for StateStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StateStore").field("meta", &self.meta()).finish_non_exhaustive()
    }
}

impl StateStore {
    /// Opens or creates the store in a directory.
    ///
    /// # Errors
    /// Bad data, if the store is damaged; conflict, if another process uses it; storage otherwise.
    pub fn open(folder: &Path, cache_bytes: u64) -> Result<Self> {
        let block_cache_bytes = usize::try_from(cache_bytes / 2).unwrap_or(usize::MAX);
        let store = Packed::new(SledKeyValue::open(folder, cache_bytes)?, block_cache_bytes);
        Self::over(Arc::new(write_behind::WriteBehind::start(store)?), None)
    }

    /// Creates a store that is not persisted.
    pub fn memory() -> Self {
        let memory = MemoryKeyValue::default();
        let kv = Arc::new(memory.clone());
        let retired = Arc::new(Mutex::new(Vec::new()));
        let first = Generation::new(
            Arc::clone(&kv) as Arc<dyn KeyValue>,
            StateMeta { generation: 1, ..StateMeta::default() },
            Arc::clone(&retired),
        );
        Self {
            inner: Arc::new(Inner {
                kv,
                memory: Some(memory),
                current: RwLock::new(first),
                next_generation: Mutex::new(2),
                retired,
            }),
        }
    }

    /// Reopens an in-memory store to simulate a process restart. With `lose_unsynced`, writes since the last sync are lost, as
    /// after a machine crash.
    ///
    /// # Errors
    /// Unsupported, if the store is not in memory; bad data, if its contents are corrupt.
    pub fn reopen_memory(&self, lose_unsynced: bool) -> Result<Self> {
        let Some(memory) = &self.inner.memory else {
            return Err(Error::not_supported("reopening a store on disk that is still open"));
        };
        if lose_unsynced {
            memory.crash();
        }
        Self::over(Arc::new(memory.clone()), Some(memory.clone()))
    }

    /// Makes an in-memory store track which data was synced. Every sync then copies the state.
    pub fn track_syncs(&self) {
        if let Some(memory) = &self.inner.memory {
            memory.track_syncs();
        }
    }

    fn over(kv: Arc<dyn KeyValue>, memory: Option<MemoryKeyValue>) -> Result<Self> {
        let meta = match kv.get(values::META)? {
            Some(bytes) => serde_json::from_slice::<StateMeta>(&bytes)
                .map_err(|e| kv.damaged(format!("its meta record cannot be read: {e}")))?,
            None => StateMeta { generation: 1, ..StateMeta::default() },
        };
        let mut leftovers = Vec::new();
        let mut newest = meta.generation;
        let mut from = b"g".to_vec();
        while let Some((key, _)) = kv.range(Bound::Included(&from), b"h", 1)?.pop() {
            let number = values::generation_of(&key)
                .ok_or_else(|| kv.damaged("a key of the state has the wrong length".to_owned()))?;
            if number != meta.generation {
                leftovers.push(number);
            }
            newest = newest.max(number);
            from = values::generation_bounds(number).1;
        }
        let retired = Arc::new(Mutex::new(leftovers));
        let current = Generation::new(Arc::clone(&kv), meta, Arc::clone(&retired));
        let store = Self {
            inner: Arc::new(Inner {
                kv,
                memory,
                current: RwLock::new(current),
                next_generation: Mutex::new(newest + 1),
                retired,
            }),
        };
        store.pack_if_allowed()?;
        Ok(store)
    }

    /// Starts packing the current generation once its feature level allows it.
    fn pack_if_allowed(&self) -> Result<()> {
        let current = self.current();
        if !self.is_packed() && compression::is_allowed(&current.view())? {
            // The level must reach the disk before anything that older versions cannot read.
            self.sync()?;
            self.inner.kv.set_packed(current.number, true)?;
            current.is_packed.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Whether a feature level that allows compression is durable.
    pub(crate) fn is_packed(&self) -> bool {
        self.current().is_packed.load(Ordering::Relaxed)
    }

    fn current(&self) -> Arc<Generation> {
        Arc::clone(&self.inner.current.read())
    }

    /// The meta record of the newest applied index.
    pub fn meta(&self) -> Arc<StateMeta> {
        self.current().published()
    }

    /// The state as of the newest applied index.
    pub fn view(&self) -> StateView {
        self.current().view()
    }

    /// Writes the effects of applied entries together with the meta record. Visible on return, durable
    /// after the next `sync`. The generation in `meta` is set here.
    ///
    /// # Errors
    /// Internal, if the applied index does not move forward; storage, if writing fails.
    pub fn write(&self, batch: &WriteBatch, mut meta: StateMeta) -> Result<()> {
        let current = self.current();
        meta.generation = current.number;
        let members_change = meta.membership != current.published().membership;
        current.write(batch, meta)?;
        self.pack_if_allowed()?;
        // Sync membership changes: a node that restarts with the old membership might wait for the vote of a removed member.
        if members_change { self.sync() } else { Ok(()) }
    }

    /// Makes everything written so far durable.
    ///
    /// # Errors
    /// Storage, if that fails.
    pub fn sync(&self) -> Result<()> {
        self.inner.kv.sync()
    }

    /// Starts installing a snapshot alongside the current state.
    pub fn begin_install(&self) -> Installation {
        let mut next = self.inner.next_generation.lock();
        let generation = *next;
        *next += 1;
        Installation { store: self.clone(), generation, writes: Vec::new(), bytes: 0, finished: false }
    }

    /// Removes up to `limit` keys of generations that are no longer in use. Returns true if more remain.
    ///
    /// # Errors
    /// Storage, if writing fails.
    pub fn sweep(&self, limit: usize) -> Result<bool> {
        let Some(number) = self.inner.retired.lock().last().copied() else { return Ok(false) };
        // Delete whole blocks.
        self.inner.kv.set_packed(number, false)?;
        let (low, high) = values::generation_bounds(number);
        let found = self.inner.kv.range(Bound::Included(&low), &high, limit)?;
        if found.len() < limit {
            self.inner.retired.lock().retain(|n| *n != number);
        }
        self.inner.kv.apply(found.into_iter().map(|(key, _)| (key.to_vec(), None)).collect())?;
        Ok(!self.inner.retired.lock().is_empty())
    }

    /// Returns the view for applying the next entry: the newest state, overlaid with the unflushed effects of earlier entries.
    pub(crate) fn overlaid<'a>(&self, effects: &'a WriteBatch) -> OverlaidView<'a> {
        OverlaidView { generation: self.current(), effects }
    }
}

/// A snapshot that is being installed. Dropping it unfinished leaves the current state unchanged.
pub struct Installation {
    store: StateStore,
    generation: u64,
    writes: Writes,
    bytes: usize,
    finished: bool,
}

impl Installation {
    /// Packs pairs as they are added. Only for a state whose feature level allows it.
    pub(crate) fn pack(&self) -> Result<()> {
        self.store.inner.kv.set_packed(self.generation, true)
    }

    /// Adds a key-value pair. Each key may be added only once.
    ///
    /// # Errors
    /// Storage, if writing fails.
    pub fn put(&mut self, key: &Bytes, value: &Bytes) -> Result<()> {
        values::put(&*self.store.inner.kv, self.generation, key, Some(value), &mut self.writes)?;
        self.bytes += key.len() + value.len();
        if self.bytes >= INSTALL_BATCH_BYTES { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> Result<()> {
        self.bytes = 0;
        self.store.inner.kv.apply(std::mem::take(&mut self.writes))
    }

    /// Makes the installed state durable, then makes it current. Views of the old state remain valid.
    ///
    /// # Errors
    /// Storage, if writing fails.
    pub fn finish(mut self, mut meta: StateMeta) -> Result<()> {
        self.flush()?;
        meta.generation = self.generation;
        let inner = Arc::clone(&self.store.inner);
        inner.kv.sync()?;
        inner.kv.apply(vec![(values::META.to_vec(), Some(meta.encode()?))])?;
        inner.kv.sync()?;
        let installed = Generation::new(Arc::clone(&inner.kv), meta, Arc::clone(&inner.retired));
        let replaced = std::mem::replace(&mut *inner.current.write(), installed);
        drop(replaced);
        self.finished = true;
        self.store.pack_if_allowed()
    }
}

impl Drop for Installation {
    fn drop(&mut self) {
        if !self.finished {
            self.store.inner.retired.lock().push(self.generation);
        }
    }
}

pub(crate) struct OverlaidView<'a> {
    generation: Arc<Generation>,
    effects: &'a WriteBatch,
}

impl ReadView for OverlaidView<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        match self.effects.writes.get(key) {
            Some(value) => Ok(value.clone()),
            None => self.generation.newest(key),
        }
    }

    fn scan(&self, prefix: &[u8], after: Option<&[u8]>, limit: usize) -> Result<Vec<Pair>> {
        let low = match after {
            Some(after) if after >= prefix => Bound::Excluded(after),
            _ => Bound::Included(prefix),
        };
        let mut effects = self
            .effects
            .writes
            .range::<[u8], _>((low, Bound::Unbounded))
            .take_while(|(key, _)| key.starts_with(prefix))
            .peekable();
        let mut found = Vec::new();
        let mut cursor: Option<Bytes> = after.map(Bytes::copy_from_slice);
        loop {
            let wanted = limit - found.len();
            let stored = self.generation.scan_newest(prefix, cursor.as_deref(), wanted)?;
            let exhausted = stored.len() < wanted;
            cursor = stored.last().map(|(key, _)| key.clone()).or(cursor);
            for (key, value) in stored {
                while let Some((changed, new)) = effects.next_if(|(changed, _)| **changed < key) {
                    found.extend(new.clone().map(|new| (changed.clone(), new)));
                }
                match effects.next_if(|(changed, _)| **changed == key) {
                    Some((_, new)) => found.extend(new.clone().map(|new| (key, new))),
                    None => found.push((key, value)),
                }
            }
            if exhausted {
                found.extend(effects.by_ref().filter_map(|(k, v)| v.clone().map(|v| (k.clone(), v))));
            }
            if exhausted || found.len() >= limit {
                found.truncate(limit);
                return Ok(found);
            }
        }
    }
}
