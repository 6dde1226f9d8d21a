//! The cache of stores.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use stevedore_types::Result;

use crate::{LeaseArbiter, StorageSpec, Store};

const MAX_STORES: usize = 4_096;
/// The stores of replaced credentials are never used again, and each holds an HTTP client.
const MAX_IDLE_TIME: Duration = Duration::from_secs(2 * 3_600);

type SpecDigest = [u8; 32];

/// A cache of stores, so that the slices of a job share connections. Each cache belongs to one runtime.
#[derive(Debug, Default)]
pub struct Stores {
    entries: Mutex<Entries>,
    arbiter: OnceLock<Arc<dyn LeaseArbiter>>,
}

impl Stores {
    /// Enables SFTP stores. Only the first call has an effect.
    pub fn set_lease_arbiter(&self, arbiter: Arc<dyn LeaseArbiter>) {
        let _ = self.arbiter.set(arbiter);
    }

    /// Returns the store for a spec, building it on first use.
    ///
    /// # Errors
    /// Same as [`Store::build`].
    pub fn get(&self, spec: &StorageSpec) -> Result<Store> {
        if let Some((spec, scope)) = spec.split_scope()? {
            return Ok(self.get(&spec)?.confined(scope));
        }
        let key = spec.digest();
        if let Some(store) = self.entries.lock().get(&key, Instant::now()) {
            return Ok(store);
        }
        // Building a client loads the system's certificates, which must not delay the users of other stores.
        let store = Store::build_with(spec, self.arbiter.get())?;
        Ok(self.entries.lock().insert(key, store, Instant::now()))
    }
}

#[derive(Debug)]
struct Entry {
    store: Store,
    used_at: Instant,
}

#[derive(Debug, Default)]
struct Entries(HashMap<SpecDigest, Entry>);

impl Entries {
    fn get(&mut self, key: &SpecDigest, now: Instant) -> Option<Store> {
        let entry = self.0.get_mut(key)?;
        entry.used_at = now;
        Some(entry.store.clone())
    }

    /// Returns the store to use, which a concurrent caller may have inserted first.
    fn insert(&mut self, key: SpecDigest, store: Store, now: Instant) -> Store {
        if let Some(first) = self.get(&key, now) {
            return first;
        }
        if let Some((&oldest, entry)) = self.0.iter().min_by_key(|(_, entry)| entry.used_at)
            && (self.0.len() >= MAX_STORES || now - entry.used_at > MAX_IDLE_TIME)
        {
            self.0.remove(&oldest);
        }
        self.0.insert(key, Entry { store: store.clone(), used_at: now });
        store
    }
}

#[cfg(test)]
mod tests {
    use sha2::{Digest, Sha256};

    use super::*;

    fn key(number: usize) -> SpecDigest {
        Sha256::digest(number.to_le_bytes()).into()
    }

    #[test]
    fn a_full_cache_evicts_only_the_least_recently_used_store() {
        let store = Store::in_memory();
        let start = Instant::now();
        let time = |number: usize| start + Duration::from_millis(number as u64);
        let entry = |number| (key(number), Entry { store: store.clone(), used_at: time(number) });
        let mut entries = Entries((0..MAX_STORES).map(entry).collect());
        entries.get(&key(0), time(MAX_STORES));
        entries.insert(key(MAX_STORES), store, time(MAX_STORES));
        let evicted: Vec<_> =
            (0..=MAX_STORES).filter(|number| !entries.0.contains_key(&key(*number))).collect();
        assert_eq!(evicted, [1]);
    }

    #[test]
    fn a_new_store_replaces_an_unused_one() {
        let mut entries = Entries::default();
        let start = Instant::now();
        entries.insert(key(0), Store::in_memory(), start);
        entries.insert(key(1), Store::in_memory(), start + MAX_IDLE_TIME);
        assert!(entries.0.contains_key(&key(0)));
        entries.insert(key(2), Store::in_memory(), start + 2 * MAX_IDLE_TIME);
        assert!(!entries.0.contains_key(&key(0)));
    }

    #[test]
    fn concurrent_builders_share_the_first_store() {
        let mut entries = Entries::default();
        let first = entries.insert(key(0), Store::in_memory(), Instant::now());
        let second = entries.insert(key(0), Store::in_memory(), Instant::now());
        assert!(Arc::ptr_eq(&first.backend, &second.backend));
    }
}
