//! Stores the key ranges that grow with files and jobs as sorted, compressed blocks. The layers above see only keys and values,
//! so members may pack differently.
//!
//! In a packed range, a record holds all pairs that follow the previous record's key, up to and including its own key. A lookup
//! is therefore one forward seek. A plain record, written before packing began, follows the same rule with one pair, so both kinds
//! can be mixed. A batch rewrites the blocks that it touches, atomically.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock, RwLockUpgradableReadGuard, RwLockWriteGuard};
use stevedore_types::Result;

use super::backend::{KeyValue, Visitor, Writes};
use super::values;

mod block;
mod cache;
#[cfg(test)]
mod tests;

use block::{Block, is_block};
use cache::{Span, SpanCache};

/// The first key, last key and uncompressed block size of each packed range: jobs, the ledger, and the details of pipes and jobs.
/// The ledger has small blocks because file names arrive in any order. The bounds are part of the stored format. They exclude the
/// feature level, which every version must be able to read.
const RANGES: [(&[u8], &[u8], usize); 3] =
    [(b"J", b"K", 32 << 10), (b"L", b"M", 12 << 10), (b"i", b"k", 32 << 10)];
/// Records examined in one step of the migration.
const MIGRATION_RECORDS: usize = 2_000;
/// Records that a visit reads at a time.
const VISITED_RECORDS: usize = 64;

type Changes = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// One of [`RANGES`] in one generation.
struct PackedRange {
    first: Vec<u8>,
    last: Vec<u8>,
    block_bytes: usize,
    /// Where `plain_from` is stored.
    progress_key: Vec<u8>,
    /// No plain record precedes this key.
    plain_from: Vec<u8>,
}

pub(super) struct Packed<S> {
    store: S,
    /// In key order. The lock also protects the store: a writer prepares its blocks with the upgradable lock, and excludes
    /// readers only while it stores them.
    ranges: RwLock<Vec<PackedRange>>,
    cache: Mutex<SpanCache>,
}

/// The smallest key that is greater than `key`.
fn successor(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

fn range_of<'a>(ranges: &'a [PackedRange], key: &[u8]) -> Option<&'a PackedRange> {
    ranges.iter().find(|range| range.first.as_slice() <= key && key <= range.last.as_slice())
}

impl<S: KeyValue> Packed<S> {
    pub(super) fn new(store: S, cache_bytes: usize) -> Self {
        Self { store, ranges: RwLock::default(), cache: Mutex::new(SpanCache::new(cache_bytes)) }
    }

    fn decode(&self, key: &[u8], record: &[u8]) -> Result<Block> {
        Block::decode(key, record)
            .map_err(|e| self.damaged(format!("a block of the state cannot be read: {e}")))
    }

    /// Returns the span in which `key` is, or would be inserted.
    fn span(&self, range: &PackedRange, key: &[u8]) -> Result<Arc<Span>> {
        if let Some(span) = self.cache.lock().covering(key) {
            return Ok(span);
        }
        let (high, block, is_plain) =
            match self.store.range(Bound::Included(key), &successor(&range.last), 1)?.pop() {
                Some((high, record)) => {
                    let block = self.decode(&high, &record)?;
                    (high, block, !is_block(&record))
                }
                None => (range.last.clone().into(), Block::default(), false),
            };
        let low = block.pairs_from(b"").next().map_or(key, |(first, _)| first.min(key)).to_vec();
        let span = Arc::new(Span { low, high, block, is_plain });
        self.cache.lock().insert(Arc::clone(&span));
        Ok(span)
    }

    /// Rewrites the span of `key` with the changes that fall into it. Following spans are merged in while the result is small.
    fn rewrite(
        &self,
        range: &PackedRange,
        key: &[u8],
        changes: &mut Changes,
        records: &mut Changes,
    ) -> Result<()> {
        let (mut merged, mut span) = (Block::default(), self.span(range, key)?);
        loop {
            merge(&span, changes, &mut merged);
            records.insert(span.high.to_vec(), None);
            let min_bytes = range.block_bytes / 4 * if span.is_plain { 3 } else { 1 };
            if merged.size() == 0 || merged.size() >= min_bytes || span.high == range.last {
                break;
            }
            span = self.span(range, &successor(&span.high))?;
        }
        let mut blocks = merged.encode(range.block_bytes)?;
        // Keeping the upper bound lets appended keys fill this block instead of starting new ones.
        if let Some((key, _)) = blocks.last_mut() {
            *key = span.high.to_vec();
        }
        records.extend(blocks.into_iter().map(|(key, record)| (key, Some(record))));
        Ok(())
    }

    fn write<'a>(
        &self,
        ranges: RwLockUpgradableReadGuard<'a, Vec<PackedRange>>,
        mut changes: Changes,
    ) -> Result<RwLockWriteGuard<'a, Vec<PackedRange>>> {
        let mut records = Changes::new();
        while let Some((key, _)) = changes.first_key_value() {
            match range_of(&ranges, key) {
                Some(range) => self.rewrite(range, &key.clone(), &mut changes, &mut records)?,
                None => records.extend(changes.pop_first()),
            }
        }
        let ranges = RwLockUpgradableReadGuard::upgrade(ranges);
        let mut cache = self.cache.lock();
        records.keys().for_each(|key| cache.remove(key));
        self.store.apply(records.into_iter().collect())?;
        Ok(ranges)
    }
}

/// Appends the pairs of a span to `merged`, consuming the changes up to the span's end.
fn merge(span: &Span, changes: &mut Changes, merged: &mut Block) {
    let mut stored = span.block.pairs_from(b"").peekable();
    while let Some(change) = changes.first_entry().filter(|change| change.key()[..] <= span.high[..]) {
        let (changed, new) = change.remove_entry();
        while let Some((key, value)) = stored.next_if(|(key, _)| *key < changed.as_slice()) {
            merged.push(key, value);
        }
        stored.next_if(|(key, _)| *key == changed);
        if let Some(new) = new {
            merged.push(&changed, &new);
        }
    }
    stored.for_each(|(key, value)| merged.push(key, value));
}

// Results are copied, because a slice would keep its whole block in memory.
impl<S: KeyValue> KeyValue for Packed<S> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let ranges = self.ranges.read();
        let Some(range) = range_of(&ranges, key) else { return self.store.get(key) };
        let span = self.span(range, key)?;
        let pair = span.block.pairs_from(key).next().filter(|(found, _)| *found == key);
        Ok(pair.map(|(_, value)| Bytes::copy_from_slice(value)))
    }

    fn range(&self, low: Bound<&[u8]>, high: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>> {
        let ranges = self.ranges.read();
        let mut from = match low {
            Bound::Included(key) => key.to_vec(),
            Bound::Excluded(key) => successor(key),
            Bound::Unbounded => Vec::new(),
        };
        let mut found = Vec::new();
        while found.len() < limit && from.as_slice() < high {
            let wanted = limit - found.len();
            if let Some(range) = range_of(&ranges, &from) {
                let span = self.span(range, &from)?;
                let pairs = span.block.pairs_from(&from).take_while(|(key, _)| *key < high).take(wanted);
                found.extend(
                    pairs.map(|(key, value)| (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value))),
                );
                from = successor(&span.high);
            } else {
                let next = ranges.iter().find(|range| range.first > from);
                let end = next.map_or(high, |range| high.min(&range.first));
                found.extend(self.store.range(Bound::Included(&from), end, wanted)?);
                from = end.to_vec();
            }
        }
        Ok(found)
    }

    /// Bypasses the cache, from which a long search would evict the blocks that loads need.
    fn visit(&self, after: &[u8], high: &[u8], limit: usize, visit: Visitor<'_>) -> Result<Option<Bytes>> {
        let (mut from, mut visited) = (successor(after), 0);
        while from.as_slice() < high {
            let ranges = self.ranges.read();
            let records = self.store.range(Bound::Included(&from), high, VISITED_RECORDS)?;
            for (last, record) in &records {
                if range_of(&ranges, last).is_some() && is_block(record) {
                    for (key, value) in self.decode(last, record)?.pairs_from(&from) {
                        visit(key, value);
                        visited += 1;
                    }
                } else {
                    visit(last, record);
                    visited += 1;
                }
            }
            match records.get(VISITED_RECORDS - 1) {
                Some((last, _)) if visited >= limit => return Ok(Some(last.clone())),
                Some((last, _)) => from = successor(last),
                None => {
                    // The last pairs may be in a block whose key is beyond the range.
                    if let Some(range) = range_of(&ranges, high) {
                        let span = self.span(range, high)?;
                        let pairs = span.block.pairs_from(&from).take_while(|(key, _)| *key < high);
                        pairs.for_each(|(key, value)| visit(key, value));
                    }
                    break;
                }
            }
        }
        Ok(None)
    }

    fn apply(&self, writes: Writes) -> Result<()> {
        self.write(self.ranges.upgradable_read(), writes.into_iter().collect()).map(drop)
    }

    fn sync(&self) -> Result<()> {
        self.store.sync()
    }

    fn damaged(&self, what: String) -> stevedore_types::Error {
        self.store.damaged(what)
    }

    fn set_packed(&self, generation: u64, is_packed: bool) -> Result<()> {
        let mut ranges = self.ranges.write();
        let mut added = Vec::new();
        for (first, last, block_bytes) in RANGES.into_iter().filter(|_| is_packed) {
            let progress_key = values::progress_key(generation, first);
            let [first, last] = [first, last].map(|key| values::data_key(generation, key));
            let plain_from = self.store.get(&progress_key)?.map_or_else(|| first.clone(), Vec::from);
            added.push(PackedRange { first, last, block_bytes, progress_key, plain_from });
        }
        ranges.retain(|range| values::generation_of(&range.first) != Some(generation));
        ranges.extend(added);
        ranges.sort_by(|a, b| a.first.cmp(&b.first));
        Ok(())
    }

    fn migrate(&self) -> Result<bool> {
        let ranges = self.ranges.upgradable_read();
        let Some(index) = ranges.iter().position(|range| range.plain_from <= range.last) else {
            return Ok(false);
        };
        let range = &ranges[index];
        let records = self.store.range(
            Bound::Included(&range.plain_from),
            &successor(&range.last),
            MIGRATION_RECORDS,
        )?;
        let plain_from =
            successor(records.get(MIGRATION_RECORDS - 1).map_or(&range.last[..], |(key, _)| key));
        let plain = records.into_iter().filter(|(_, record)| !is_block(record));
        let mut changes: Changes = plain.map(|(key, record)| (key.into(), Some(record.into()))).collect();
        changes.insert(range.progress_key.clone(), Some(plain_from.clone()));
        self.write(ranges, changes)?[index].plain_from = plain_from;
        Ok(true)
    }
}
