//! Numbers distinct keys in the order of their first appearance, and finds them in other rows.

use std::sync::OnceLock;

use arrow::array::{ArrayRef, UInt32Array};
use arrow::compute::take_arrays;
use datafusion::common::hash_utils::{RandomState, create_hashes};
use stevedore_compute::error::from_datafusion;
use stevedore_types::Result;

use super::encoding::encode;

const MIN_SLOTS: usize = 1 << 10;

type Hasher = dyn Fn(&[ArrayRef]) -> Result<Vec<u64>> + Send + Sync;

#[derive(Clone, Copy, Default)]
struct Slot {
    hash: u32,
    /// One more than the key's number. 0 in an empty slot.
    end: u32,
}

pub(super) struct KeyIndex {
    hasher: Box<Hasher>,
    /// A hash table with linear probing, at most half full.
    slots: Vec<Slot>,
    /// A Bloom filter with one word per lookup. Most rows of a search have none of the keys, and are never encoded.
    filter: OnceLock<Vec<u64>>,
    keys: Vec<u8>,
    offsets: Vec<usize>,
}

impl Default for KeyIndex {
    fn default() -> Self {
        let seed = RandomState::with_seed(uuid::Uuid::new_v4().as_u64_pair().0);
        let hasher = Box::new(move |columns: &[ArrayRef]| {
            let mut hashes = vec![0; columns.first().map_or(0, |column| column.len())];
            create_hashes(columns, &seed, &mut hashes).map_err(|e| from_datafusion(&e))?;
            Ok(hashes)
        });
        let slots = vec![Slot::default(); MIN_SLOTS];
        Self { hasher, slots, filter: OnceLock::new(), keys: Vec::new(), offsets: vec![0] }
    }
}

impl KeyIndex {
    pub(super) fn len(&self) -> usize {
        self.offsets.len() - 1
    }

    pub(super) fn bytes(&self) -> usize {
        size_of_val(&*self.slots) * 5 / 4 + self.keys.len() + size_of_val(&*self.offsets)
    }

    /// The key with this number, as [`encode`] has returned it.
    pub(super) fn encoded(&self, key: usize) -> &[u8] {
        &self.keys[self.offsets[key]..self.offsets[key + 1]]
    }

    /// Returns each row with the number of its key.
    pub(super) fn insert(&mut self, columns: &[ArrayRef]) -> Result<Vec<(usize, usize)>> {
        let (hashes, keys) = ((self.hasher)(columns)?, encode(columns)?);
        self.reserve(hashes.len());
        self.filter.take();
        let number = |(row, hash): (usize, u64)| {
            let (hash, key) = (fold(hash), keys.row(row).data());
            let slot = self.slot_of(hash, key);
            if self.slots[slot].end == 0 {
                self.keys.extend_from_slice(key);
                self.offsets.push(self.keys.len());
                self.slots[slot] = Slot { hash, end: self.len() as u32 };
            }
            (row, self.slots[slot].end as usize - 1)
        };
        Ok(hashes.into_iter().enumerate().map(number).collect())
    }

    /// Returns the rows whose keys are known, each with the number of its key.
    pub(super) fn find(&self, columns: &[ArrayRef]) -> Result<Vec<(usize, usize)>> {
        let (hashes, filter) = ((self.hasher)(columns)?, self.filter.get_or_init(|| self.build_filter()));
        let may_match = |row: &u32| {
            let hash = fold(hashes[*row as usize]);
            filter_bits(hash) & !filter[scale(hash, filter.len())] == 0
        };
        let rows = UInt32Array::from(Vec::from_iter((0..hashes.len() as u32).filter(may_match)));
        let keys = encode(&take_arrays(columns, &rows, None)?)?;
        let found = rows.values().iter().zip(&keys).filter_map(|(row, key)| {
            let slot = self.slot_of(fold(hashes[*row as usize]), key.data());
            Some((*row as usize, (self.slots[slot].end as usize).checked_sub(1)?))
        });
        Ok(found.collect())
    }

    /// The slot that has the key, or the empty one where it belongs.
    #[inline]
    fn slot_of(&self, hash: u32, key: &[u8]) -> usize {
        let has_key = |end: usize| self.encoded(end - 1) == key;
        probe(&self.slots, hash, |slot| slot.hash == hash && has_key(slot.end as usize))
    }

    fn reserve(&mut self, more: usize) {
        let needed = 2 * (self.len() + more);
        if needed <= self.slots.len() {
            return;
        }
        let mut slots = vec![Slot::default(); needed.next_power_of_two()];
        for slot in self.slots.iter().filter(|slot| slot.end != 0) {
            let index = probe(&slots, slot.hash, |_| false);
            slots[index] = *slot;
        }
        self.slots = slots;
    }

    fn build_filter(&self) -> Vec<u64> {
        let words = self.slots.len() / 4;
        let mut filter = vec![0; words];
        for slot in self.slots.iter().filter(|slot| slot.end != 0) {
            filter[scale(slot.hash, words)] |= filter_bits(slot.hash);
        }
        filter
    }
}

#[inline]
fn probe(slots: &[Slot], hash: u32, matches: impl Fn(Slot) -> bool) -> usize {
    let mut index = scale(hash, slots.len());
    while slots[index].end != 0 && !matches(slots[index]) {
        index = (index + 1) & (slots.len() - 1);
    }
    index
}

/// 2^64 divided by the golden ratio. The high bits of a product with it depend on all bits of the other factor.
const MIXER: u64 = 0x9e37_79b9_7f4a_7c15;

fn fold(hash: u64) -> u32 {
    (hash.wrapping_mul(MIXER) >> 32) as u32
}

/// Preserves the order of hashes, so that growing the table and building the filter write memory sequentially.
fn scale(hash: u32, length: usize) -> usize {
    ((u64::from(hash) * length as u64) >> 32) as usize
}

fn filter_bits(hash: u32) -> u64 {
    let mixed = u64::from(hash).wrapping_mul(MIXER);
    1 << (mixed >> 58) | 1 << (mixed >> 52 & 63) | 1 << (mixed >> 46 & 63)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;

    use arrow::array::StringArray;

    use super::*;

    #[test]
    fn keys_with_equal_hashes_stay_apart_while_the_table_grows() {
        let keys = |keys: std::ops::Range<usize>| -> [ArrayRef; 1] {
            [Arc::new(StringArray::from_iter_values(keys.map(|key| key.to_string())))]
        };
        let mut index =
            KeyIndex { hasher: Box::new(|keys| Ok(vec![3; keys[0].len()])), ..KeyIndex::default() };
        index.insert(&keys(0..400)).unwrap();
        assert_eq!(index.find(&keys(399..402)).unwrap(), [(0, 399)]);
        assert_eq!(index.insert(&keys(300..600)).unwrap(), Vec::from_iter((300..600).enumerate()));
        assert_eq!(index.find(&keys(598..602)).unwrap(), [(0, 598), (1, 599)]);
    }
}
