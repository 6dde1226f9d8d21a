//! The interface between the pure state machine and its storage.
//!
//! `apply` reads through a [`ReadView`] and returns a [`WriteBatch`]. The caller stores the batch and the applied index
//! atomically. Keys are ordered byte strings, and every range is read in key order, so that apply is deterministic.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use stevedore_types::Result;

/// A key-value pair.
pub type KeyValue = (Bytes, Bytes);

/// Tests a key and its value. It must not read the state.
pub type PairFilter<'a> = &'a dyn Fn(&[u8], &[u8]) -> bool;

/// The pairs that match, in key order, and the last key examined unless the range is exhausted.
pub type SearchPage = (Vec<KeyValue>, Option<Bytes>);

/// Read access to the state as of one applied index.
pub trait ReadView: Send + Sync {
    /// The value of a key.
    ///
    /// # Errors
    /// Storage, if the store cannot be read.
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>>;

    /// Up to `limit` pairs whose key starts with `prefix` and is greater than `after`, in key order.
    ///
    /// # Errors
    /// Storage, if the store cannot be read.
    fn scan(&self, prefix: &[u8], after: Option<&[u8]>, limit: usize) -> Result<Vec<KeyValue>>;

    /// Examines about `limit` pairs (at least one) that lie strictly between two keys. This is faster than a scan if few
    /// match. Where a page ends depends on the store, so `apply` must not use it.
    ///
    /// # Errors
    /// Storage, if the store cannot be read.
    fn search(&self, keys: Range<&[u8]>, limit: usize, matches: PairFilter<'_>) -> Result<SearchPage> {
        let mut pairs = self.scan(b"", Some(keys.start), limit)?;
        pairs.retain(|(key, _)| **key < *keys.end);
        let last = pairs.last().filter(|_| pairs.len() == limit).map(|(key, _)| key.clone());
        pairs.retain(|(key, value)| matches(key, value));
        Ok((pairs, last))
    }

    /// Returns the underlying view, if this one is filtered.
    fn whole(&self) -> Option<&dyn ReadView> {
        None
    }
}

impl<V: ReadView + ?Sized> ReadView for std::sync::Arc<V> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        (**self).get(key)
    }

    fn scan(&self, prefix: &[u8], after: Option<&[u8]>, limit: usize) -> Result<Vec<KeyValue>> {
        (**self).scan(prefix, after, limit)
    }

    fn search(&self, keys: Range<&[u8]>, limit: usize, matches: PairFilter<'_>) -> Result<SearchPage> {
        (**self).search(keys, limit, matches)
    }

    fn whole(&self) -> Option<&dyn ReadView> {
        (**self).whole()
    }
}

/// Writes to apply together: the last write to a key wins.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WriteBatch {
    /// New values; `None` deletes.
    pub writes: BTreeMap<Bytes, Option<Bytes>>,
}

impl WriteBatch {
    /// Sets a key.
    pub fn put(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.writes.insert(key.into(), Some(value.into()));
    }

    /// Deletes a key.
    pub fn delete(&mut self, key: impl Into<Bytes>) {
        self.writes.insert(key.into(), None);
    }

    /// Whether there is nothing to write.
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }
}
