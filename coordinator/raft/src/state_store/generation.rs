//! One generation of the state, and its views.
//!
//! The store holds the newest version of every key. When a key is overwritten, its previous value is kept here for as long as a
//! view needs it. A reader reads the store first and then checks for a previous value. The writer saves the previous value here
//! before it modifies the store. A view therefore always shows exactly one applied index, and readers and the writer do not
//! wait for each other.

use std::collections::{BTreeMap, VecDeque};
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use stevedore_state::view::{KeyValue as Pair, PairFilter, ReadView, SearchPage, WriteBatch};
use stevedore_types::{Error, Result};

use super::backend::KeyValue;
use super::{StateMeta, values};

#[derive(Debug)]
struct Versions {
    /// The meta record of the newest complete write. New views use it.
    published: Arc<StateMeta>,
    /// The number of open views per applied index.
    open: BTreeMap<u64, usize>,
    /// For each key, in ascending order: the index of a write and the value before that write.
    before: BTreeMap<Bytes, Vec<(u64, Option<Bytes>)>>,
    /// The same keys grouped by write, oldest first.
    order: VecDeque<(u64, Vec<Bytes>)>,
    /// The write in progress. Usually no view is open when it finishes, so its keys never have to be looked up in `before`.
    writing: Write,
}

#[derive(Debug, Default)]
struct Write {
    index: u64,
    /// Sorted keys, each with its previous value.
    keys: Vec<(Bytes, Option<Bytes>)>,
}

impl Versions {
    fn value_at(&self, key: &[u8], version: u64) -> Option<&Option<Bytes>> {
        let earlier = self.before.get(key).into_iter().flatten().find(|(write, _)| *write > version);
        earlier.map(|(_, value)| value).or_else(|| {
            let keys = &self.writing.keys;
            keys.binary_search_by(|(other, _)| other.as_ref().cmp(key)).ok().map(|place| &keys[place].1)
        })
    }

    /// Returns the keys that have previous values, starting at `low` and continuing while `within` holds. May yield duplicates.
    fn keys_from<'a>(
        &'a self,
        low: Bound<&[u8]>,
        within: impl Fn(&&Bytes) -> bool + Copy,
    ) -> impl Iterator<Item = &'a Bytes> {
        let range = (low, Bound::Unbounded);
        let first = self
            .writing
            .keys
            .partition_point(|(key, _)| !RangeBounds::<[u8]>::contains(&range, key.as_ref()));
        let writing = self.writing.keys[first..].iter().map(|(key, _)| key).take_while(within);
        self.before.range::<[u8], _>(range).map(|(key, _)| key).take_while(within).chain(writing)
    }

    /// Saves the values that a write replaced.
    fn keep(&mut self, Write { index, keys }: Write) {
        self.order.push_back((index, keys.iter().map(|(key, _)| key.clone()).collect()));
        for (key, value) in keys {
            self.before.entry(key).or_default().push((index, value));
        }
    }

    /// Drops the previous values that no view can read any more.
    fn prune(&mut self) {
        let oldest = self.open.keys().next().copied().unwrap_or(self.published.applied);
        while self.order.front().is_some_and(|(write, _)| *write <= oldest) {
            let Some((write, keys)) = self.order.pop_front() else { break };
            for key in keys {
                if let Some(values) = self.before.get_mut(&key) {
                    values.retain(|(w, _)| *w != write);
                    if values.is_empty() {
                        self.before.remove(&key);
                    }
                }
            }
        }
    }
}

/// The state under one key prefix. When it is dropped with its last view, its number is queued for sweeping.
pub(super) struct Generation {
    pub(super) number: u64,
    pub(super) is_packed: AtomicBool,
    kv: Arc<dyn KeyValue>,
    versions: Mutex<Versions>,
    /// The index of the newest write that has started. Views at or after it need no previous values.
    begun: AtomicU64,
    retired: Arc<Mutex<Vec<u64>>>,
}

impl Drop for Generation {
    fn drop(&mut self) {
        self.retired.lock().push(self.number);
    }
}

impl Generation {
    pub(super) fn new(kv: Arc<dyn KeyValue>, meta: StateMeta, retired: Arc<Mutex<Vec<u64>>>) -> Arc<Self> {
        Arc::new(Self {
            number: meta.generation,
            is_packed: AtomicBool::new(false),
            kv,
            begun: AtomicU64::new(meta.applied),
            versions: Mutex::new(Versions {
                published: Arc::new(meta),
                open: BTreeMap::new(),
                before: BTreeMap::new(),
                order: VecDeque::new(),
                writing: Write::default(),
            }),
            retired,
        })
    }

    pub(super) fn published(&self) -> Arc<StateMeta> {
        Arc::clone(&self.versions.lock().published)
    }

    pub(super) fn view(self: &Arc<Self>) -> StateView {
        let mut versions = self.versions.lock();
        let meta = Arc::clone(&versions.published);
        *versions.open.entry(meta.applied).or_default() += 1;
        drop(versions);
        StateView { generation: Arc::clone(self), meta }
    }

    fn close(&self, version: u64) {
        let mut versions = self.versions.lock();
        if let Some(count) = versions.open.get_mut(&version) {
            *count -= 1;
            if *count == 0 {
                versions.open.remove(&version);
                versions.prune();
            }
        }
    }

    /// Writes a batch and the meta record atomically. One writer at a time.
    pub(super) fn write(&self, batch: &WriteBatch, meta: StateMeta) -> Result<()> {
        let published = self.published();
        if meta.applied <= published.applied {
            return Err(Error::internal(format!(
                "log entry {} was applied again; the state is already at {}",
                meta.applied, published.applied
            )));
        }
        let mut writes = Vec::with_capacity(batch.writes.len() + 1);
        let mut before = Vec::with_capacity(batch.writes.len());
        for (key, value) in &batch.writes {
            let value_before = values::put(&*self.kv, self.number, key, value.as_ref(), &mut writes)?;
            before.push((key.clone(), value_before));
        }
        writes.push((values::META.to_vec(), Some(meta.encode()?)));

        self.versions.lock().writing = Write { index: meta.applied, keys: before };
        self.begun.store(meta.applied, Ordering::SeqCst);
        let written = self.kv.apply(writes);
        let mut versions = self.versions.lock();
        let write = std::mem::take(&mut versions.writing);
        if written.is_err() || !versions.open.is_empty() {
            versions.keep(write);
        }
        written?;
        versions.published = Arc::new(meta);
        versions.prune();
        Ok(())
    }

    #[cfg(test)]
    pub(super) fn earlier_values(&self) -> usize {
        self.versions.lock().before.len()
    }

    /// Returns the newest value. For the writer only.
    pub(super) fn newest(&self, key: &[u8]) -> Result<Option<Bytes>> {
        values::get(&*self.kv, self.number, key)
    }

    /// Returns the newest pairs. For the writer only.
    pub(super) fn scan_newest(&self, prefix: &[u8], after: Option<&[u8]>, limit: usize) -> Result<Vec<Pair>> {
        values::scan(&*self.kv, self.number, prefix, after, limit)?
            .into_iter()
            .map(|(key, value)| value.map(|value| (key, value)))
            .collect()
    }

    fn get_at(&self, key: &[u8], version: u64) -> Result<Option<Bytes>> {
        let newest = values::get(&*self.kv, self.number, key);
        if self.begun.load(Ordering::SeqCst) > version
            && let Some(value) = self.versions.lock().value_at(key, version)
        {
            return Ok(value.clone());
        }
        newest
    }

    fn scan_at(&self, prefix: &[u8], after: Option<&[u8]>, limit: usize, version: u64) -> Result<Vec<Pair>> {
        let mut found: Vec<Pair> = Vec::new();
        let mut cursor: Option<Bytes> = after.map(Bytes::copy_from_slice);
        while found.len() < limit {
            let wanted = limit - found.len();
            let newest = values::scan(&*self.kv, self.number, prefix, cursor.as_deref(), wanted)?;
            let end = (newest.len() == wanted).then(|| newest.last().map(|(key, _)| key.clone())).flatten();
            let mut pairs: BTreeMap<Bytes, Result<Bytes>> = newest.into_iter().collect();
            if self.begun.load(Ordering::SeqCst) > version {
                let versions = self.versions.lock();
                let low = match cursor.as_deref() {
                    Some(cursor) if cursor >= prefix => Bound::Excluded(cursor),
                    _ => Bound::Included(prefix),
                };
                let within =
                    |key: &&Bytes| key.starts_with(prefix) && end.as_ref().is_none_or(|end| *key <= end);
                for key in versions.keys_from(low, within) {
                    match versions.value_at(key, version) {
                        Some(Some(value)) => drop(pairs.insert(key.clone(), Ok(value.clone()))),
                        Some(None) => drop(pairs.remove(key)),
                        None => {}
                    }
                }
            }
            for (key, value) in pairs {
                found.push((key, value?));
            }
            match end {
                Some(end) => cursor = Some(end),
                None => break,
            }
        }
        found.truncate(limit);
        Ok(found)
    }
}

/// The state at one applied index, unaffected by later writes. It is cheap to create. Hold it only briefly, because overwritten
/// values stay in memory while it is open.
pub struct StateView {
    generation: Arc<Generation>,
    meta: Arc<StateMeta>,
}

impl StateView {
    /// The applied index of this view.
    pub fn applied(&self) -> u64 {
        self.meta.applied
    }

    /// The meta record at that index.
    pub fn meta(&self) -> &StateMeta {
        &self.meta
    }
}

impl std::fmt::Debug for StateView {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StateView").field("applied", &self.meta.applied).finish_non_exhaustive()
    }
}

impl Drop for StateView {
    fn drop(&mut self) {
        self.generation.close(self.meta.applied);
    }
}

impl ReadView for StateView {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.generation.get_at(key, self.meta.applied)
    }

    fn scan(&self, prefix: &[u8], after: Option<&[u8]>, limit: usize) -> Result<Vec<Pair>> {
        self.generation.scan_at(prefix, after, limit, self.meta.applied)
    }

    fn search(&self, keys: Range<&[u8]>, limit: usize, matches: PairFilter<'_>) -> Result<SearchPage> {
        if keys.is_empty() {
            return Ok((Vec::new(), None));
        }
        let Generation { kv, number, versions, .. } = &*self.generation;
        let (mut candidates, last) = values::candidates(&**kv, *number, &keys, limit, matches)?;
        let within = |key: &&Bytes| ***key < *keys.end && last.as_ref().is_none_or(|last| *key <= last);
        // Keys that were written since may have matched before.
        candidates.extend(versions.lock().keys_from(Bound::Excluded(keys.start), within).cloned());
        candidates.sort();
        candidates.dedup();
        let mut found = Vec::new();
        for key in candidates.iter().take_while(within) {
            found
                .extend(self.get(key)?.filter(|value| matches(key, value)).map(|value| (key.clone(), value)));
        }
        Ok((found, last))
    }
}
