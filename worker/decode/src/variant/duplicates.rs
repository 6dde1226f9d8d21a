//! Finds the members of an object that a later one with the same key replaces.

use std::collections::HashMap;
use std::hash::BuildHasher;

use foldhash::fast::FixedState;

use super::scan::{members, resolve, unescape};

/// Reuses its buffers, so that only objects with duplicate keys allocate.
#[derive(Default)]
pub struct Duplicates {
    hashes: Vec<u64>,
    key: String,
}

impl Duplicates {
    /// The positions among [`members`], in ascending order, of those whose key occurs again later.
    pub fn replaced(&mut self, object: &str) -> Vec<usize> {
        self.hashes.clear();
        for (key, _) in members(object) {
            self.hashes.push(FixedState::default().hash_one(resolve(key, &mut self.key).0));
        }
        self.hashes.sort_unstable();
        if self.hashes.is_sorted_by(|a, b| a < b) {
            return Vec::new();
        }
        let mut last = HashMap::new();
        let mut replaced: Vec<usize> = members(object)
            .enumerate()
            .filter_map(|(position, (key, _))| last.insert(unescape(key), position))
            .collect();
        replaced.sort_unstable();
        replaced
    }

    /// Like [`members`], with only the last of duplicate keys.
    pub fn distinct<'a>(&mut self, object: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
        let replaced = self.replaced(object);
        members(object)
            .enumerate()
            .filter(move |(position, _)| replaced.binary_search(position).is_err())
            .map(|(_, member)| member)
    }
}
