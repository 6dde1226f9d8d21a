//! Buffers writes in memory briefly and flushes them to the store on a background thread.
//!
//! The log contains every command, so the state can be visible before it is on disk. Proposers do not wait for the store, and
//! repeated writes to a key are coalesced. The whole buffer is flushed as one batch, so after a crash the store always holds
//! the state at a single applied index. Between flushes, the thread migrates old records.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use stevedore_types::{Error, Result};

use super::backend::{KeyValue, Visitor, Writes};

const WAIT: Duration = Duration::from_secs(1);
/// The pause between steps of a migration, which leaves the store to its readers.
const MIGRATION_WAIT: Duration = Duration::from_millis(50);
/// The buffer cost at which the writer flushes synchronously. The background thread is woken at half of it.
const MAX_COST: usize = 8 << 20;
/// The cost of a key, added to the size of its value. The store's write time depends more on keys than on bytes.
const KEY_WEIGHT: usize = 1 << 10;

pub(super) struct WriteBehind<S: KeyValue> {
    shared: Arc<Shared<S>>,
    /// The thread exits when the sender is dropped.
    thread: Option<(mpsc::SyncSender<()>, JoinHandle<()>)>,
}

struct Shared<S> {
    store: S,
    waiting: RwLock<Waiting>,
    /// Held while a batch is being flushed.
    leaving: Mutex<()>,
}

#[derive(Default)]
struct Waiting {
    /// Each value has the number of the batch that last wrote it. `None` marks a deleted key.
    values: BTreeMap<Bytes, (u64, Option<Bytes>)>,
    batches: u64,
    weight: usize,
    /// After the store has failed, nothing more is written.
    failure: Option<Error>,
}

impl<S: KeyValue> WriteBehind<S> {
    pub(super) fn start(store: S) -> Result<Self> {
        let shared = Arc::new(Shared { store, waiting: RwLock::default(), leaving: Mutex::default() });
        let (wake, woken) = mpsc::sync_channel(1);
        let of_thread = Arc::clone(&shared);
        let thread = std::thread::Builder::new().name("raft-state".to_owned()).spawn(move || {
            let mut wait = WAIT;
            loop {
                let is_last = woken.recv_timeout(wait) == Err(RecvTimeoutError::Disconnected);
                // A failure is reported by the next write.
                if of_thread.flush_buffer(0).is_err() || is_last {
                    return;
                }
                match of_thread.store.migrate() {
                    Ok(has_more) => wait = if has_more { MIGRATION_WAIT } else { WAIT },
                    Err(error) => of_thread.waiting.write().failure = Some(error),
                }
            }
        })?;
        Ok(Self { shared, thread: Some((wake, thread)) })
    }
}

impl<S: KeyValue> Shared<S> {
    /// Flushes the buffer if its cost exceeds `kept`. Entries leave the buffer only after the store has them.
    fn flush_buffer(&self, kept: usize) -> Result<()> {
        let _leaving = self.leaving.lock();
        let waiting = self.waiting.read();
        waiting.check()?;
        if waiting.weight <= kept {
            return Ok(());
        }
        let last = waiting.batches;
        let values = waiting.values.iter();
        let writes =
            values.map(|(key, (_, value))| (key.to_vec(), value.as_deref().map(<[u8]>::to_vec))).collect();
        drop(waiting);
        self.store.apply(writes).inspect_err(|error| self.waiting.write().failure = Some(error.clone()))?;
        let mut waiting = self.waiting.write();
        waiting.values.retain(|_, (batch, _)| *batch > last);
        waiting.weight = waiting.values.values().map(|(_, value)| cost_of(value.as_deref())).sum();
        Ok(())
    }
}

fn cost_of(value: Option<&[u8]>) -> usize {
    KEY_WEIGHT + value.map_or(0, <[u8]>::len)
}

impl Waiting {
    fn check(&self) -> Result<()> {
        self.failure.clone().map_or(Ok(()), Err)
    }
}

impl<S: KeyValue> KeyValue for WriteBehind<S> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let waiting = self.shared.waiting.read().values.get(key).map(|(_, value)| value.clone());
        waiting.map_or_else(|| self.shared.store.get(key), Ok)
    }

    fn range(&self, low: Bound<&[u8]>, high: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>> {
        // Read the buffer first: anything that is flushed in the meantime is then found in the store.
        let (mut pairs, mut deleted) = (Vec::new(), 0);
        for (key, (_, value)) in self.shared.waiting.read().values.range::<[u8], _>((low, Bound::Unbounded)) {
            if key.as_ref() >= high || pairs.len() - deleted == limit {
                break;
            }
            deleted += usize::from(value.is_none());
            pairs.push((key.clone(), value.clone()));
        }
        let stored = self.shared.store.range(low, high, limit.saturating_add(deleted))?;
        if pairs.is_empty() {
            return Ok(stored);
        }
        pairs.extend(stored.into_iter().map(|(key, value)| (key, Some(value))));
        // The sort is stable, so the buffered value wins for duplicate keys.
        pairs.sort_by(|a, b| a.0.cmp(&b.0));
        pairs.dedup_by(|a, b| a.0 == b.0);
        Ok(pairs.into_iter().filter_map(|(key, value)| Some((key, value?))).take(limit).collect())
    }

    fn visit(&self, after: &[u8], high: &[u8], limit: usize, visit: Visitor<'_>) -> Result<Option<Bytes>> {
        // The buffer comes first, as in `range`. It is small enough to be visited whole.
        let keys = (Bound::Excluded(after), Bound::Excluded(high));
        for (key, (_, value)) in self.shared.waiting.read().values.range::<[u8], _>(keys) {
            if let Some(value) = value {
                visit(key, value);
            }
        }
        self.shared.store.visit(after, high, limit, visit)
    }

    fn apply(&self, writes: Writes) -> Result<()> {
        let mut waiting = self.shared.waiting.write();
        waiting.check()?;
        waiting.batches += 1;
        let batch = waiting.batches;
        for (key, value) in writes {
            waiting.weight += cost_of(value.as_deref());
            if let Some((_, replaced)) = waiting.values.insert(key.into(), (batch, value.map(Bytes::from))) {
                waiting.weight -= cost_of(replaced.as_deref());
            }
        }
        let weight = waiting.weight;
        drop(waiting);
        if let Some((wake, _)) = self.thread.as_ref().filter(|_| weight > MAX_COST / 2) {
            // The thread may already have been woken.
            let _ = wake.try_send(());
        }
        if weight > MAX_COST { self.shared.flush_buffer(MAX_COST) } else { Ok(()) }
    }

    fn sync(&self) -> Result<()> {
        self.shared.flush_buffer(0)?;
        self.shared.store.sync()
    }

    fn damaged(&self, what: String) -> Error {
        self.shared.store.damaged(what)
    }

    fn set_packed(&self, generation: u64, is_packed: bool) -> Result<()> {
        self.shared.store.set_packed(generation, is_packed)
    }
}

impl<S: KeyValue> Drop for WriteBehind<S> {
    /// The store is closed on return, so that it can be opened again.
    fn drop(&mut self) {
        if let Some((wake, thread)) = self.thread.take() {
            drop(wake);
            let _ = thread.join();
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use proptest::prelude::*;

    use super::*;
    use crate::state_store::backend::MemoryKeyValue;

    fn all(store: &dyn KeyValue) -> Vec<(Bytes, Bytes)> {
        store.range(Bound::Unbounded, &[0xff], usize::MAX).unwrap()
    }

    proptest! {
        #[test]
        fn it_reads_as_a_store_that_is_written_at_once_and_hands_over_whole_batches(
            steps in prop::collection::vec(
                (prop::collection::vec((0..16u8, any::<Option<u8>>()), 0..8), 0..16u8, 0..8usize, prop::bool::weighted(0.2)),
                1..30,
            ),
        ) {
            let (below, model) = (MemoryKeyValue::default(), MemoryKeyValue::default());
            let store = WriteBehind::start(below.clone()).unwrap();
            let mut since_sync = vec![Vec::new()];
            for (writes, key, limit, sync) in steps {
                let writes: Writes = writes.into_iter().map(|(key, value)| (vec![key], value.map(|v| vec![v]))).collect();
                store.apply(writes.clone()).unwrap();
                model.apply(writes).unwrap();
                if sync {
                    store.sync().unwrap();
                    since_sync.clear();
                }
                since_sync.push(all(&model));
                prop_assert!(since_sync.contains(&all(&below)));
                let read = |kv: &dyn KeyValue| {
                    (kv.get(&[key]).unwrap(), kv.range(Bound::Excluded(&[key]), &[key + 9], limit).unwrap())
                };
                prop_assert_eq!(read(&store), read(&model));
            }
            drop(store);
            prop_assert_eq!(all(&below), all(&model));
        }
    }

    #[test]
    fn what_waits_is_bounded() {
        let store = WriteBehind::start(MemoryKeyValue::default()).unwrap();
        for key in 0..40 {
            store.apply(vec![(vec![key], Some(vec![0; MAX_COST / 8]))]).unwrap();
            assert!(store.shared.waiting.read().values.len() < 8);
        }
    }
}
