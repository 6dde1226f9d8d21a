//! Layers pending writes over a view. This lets the steps of a command see each other's writes, and lets several commands be
//! applied before their batch is stored.

use bytes::Bytes;
use stevedore_types::Result;

use crate::view::{KeyValue, ReadView, WriteBatch};

/// A write batch layered over a view.
pub struct Overlay<'a> {
    view: &'a dyn ReadView,
    batch: WriteBatch,
}

impl std::fmt::Debug for Overlay<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Overlay").field("writes", &self.batch.writes.len()).finish_non_exhaustive()
    }
}

impl<'a> Overlay<'a> {
    /// Creates an empty overlay on `view`.
    pub fn new(view: &'a dyn ReadView) -> Self {
        Self { view, batch: WriteBatch::default() }
    }

    /// Sets a key.
    pub fn put(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.batch.put(key, value);
    }

    /// Deletes a key.
    pub fn delete(&mut self, key: impl Into<Bytes>) {
        self.batch.delete(key);
    }

    /// Adds the writes of a batch.
    pub fn extend(&mut self, batch: WriteBatch) {
        self.batch.writes.extend(batch.writes);
    }

    /// Returns the pending writes.
    pub fn into_batch(self) -> WriteBatch {
        self.batch
    }
}

impl ReadView for Overlay<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        match self.batch.writes.get(key) {
            Some(value) => Ok(value.clone()),
            None => self.view.get(key),
        }
    }

    fn scan(&self, prefix: &[u8], after: Option<&[u8]>, limit: usize) -> Result<Vec<KeyValue>> {
        use std::ops::Bound;
        let start = match after {
            Some(after) if after >= prefix => Bound::Excluded(after),
            _ => Bound::Included(prefix),
        };
        let mut written = self
            .batch
            .writes
            .range::<[u8], _>((start, Bound::Unbounded))
            .take_while(|(key, _)| key.starts_with(prefix))
            .peekable();
        if written.peek().is_none() {
            return self.view.scan(prefix, after, limit);
        }
        // Merge the two sorted ranges. If both have a key, the pending write wins. Many deleted keys may precede a short range,
        // so use larger pages to skip them.
        let page_size = limit.max(64);
        let mut merged = Vec::new();
        let mut page: std::collections::VecDeque<KeyValue> = self.view.scan(prefix, after, page_size)?.into();
        let mut more = page.len() == page_size;
        let mut last = page.back().map(|(key, _)| key.clone());
        while merged.len() < limit {
            if page.is_empty() && more {
                page = self.view.scan(prefix, last.as_deref(), page_size)?.into();
                more = page.len() == page_size;
                last = page.back().map(|(key, _)| key.clone()).or(last);
            }
            let stored_first = match (page.front(), written.peek()) {
                (None, None) => break,
                (Some((stored, _)), Some((key, _))) => {
                    if stored == *key {
                        page.pop_front();
                        continue;
                    }
                    stored < *key
                }
                (Some(_), None) => true,
                (None, Some(_)) => false,
            };
            if stored_first {
                merged.extend(page.pop_front());
            } else if let Some((key, Some(value))) = written.next() {
                merged.push((key.clone(), value.clone()));
            }
        }
        Ok(merged)
    }
}
