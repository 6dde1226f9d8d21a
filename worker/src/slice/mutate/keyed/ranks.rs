//! The rank of a change (its sequence, file name and record number), and the greatest rank of each key.

use std::cmp::Ordering;
use std::collections::HashMap;

use arrow::array::StringArray;
use stevedore_query::scans::positions::Position;
use stevedore_types::uploaded_file::order_name_of_upload;

use super::encoding::{Arena, Span};

/// The approximate memory for a name, apart from its text.
pub(super) const NAME_BYTES: usize = 100;

/// The part of a loaded file's name that orders its changes.
pub(super) fn compared_name(name: &str) -> String {
    order_name_of_upload(name).unwrap_or_else(|| name.to_owned())
}

/// Numbers the names of loaded files. An unknown name is empty, and so the least.
#[derive(Default)]
pub(super) struct FileNames {
    numbers: HashMap<Box<str>, u32>,
    compared: Vec<String>,
    bytes: usize,
}

impl FileNames {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The [`compared_name`] for each number.
    pub(super) fn compared(&self) -> &[String] {
        &self.compared
    }

    pub(super) fn numbers(&mut self, names: &StringArray) -> Vec<u32> {
        // Rows from the same file are usually adjacent.
        let mut last = None;
        let numbers = names.iter().map(Option::unwrap_or_default).map(|name| match last {
            Some((known, number)) if known == name => number,
            _ => last.insert((name, self.number(name))).1,
        });
        numbers.collect()
    }

    fn number(&mut self, name: &str) -> u32 {
        if let Some(number) = self.numbers.get(name) {
            return *number;
        }
        let number = self.compared.len() as u32;
        self.compared.push(compared_name(name));
        self.numbers.insert(name.into(), number);
        self.bytes += NAME_BYTES + 2 * name.len();
        number
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Rank<'a> {
    /// Encoded, and so never empty for a change.
    pub(super) sequence: &'a [u8],
    pub(super) name: u32,
    /// 0 if unknown.
    pub(super) record: i64,
}

impl Rank<'_> {
    #[inline]
    pub(super) fn compare(self, other: Rank<'_>, names: &FileNames) -> Ordering {
        let name = |rank: Rank<'_>| &names.compared[rank.name as usize];
        self.sequence
            .cmp(other.sequence)
            .then_with(|| if self.name == other.name { Ordering::Equal } else { name(self).cmp(name(other)) })
            .then(self.record.cmp(&other.record))
    }
}

/// A change with the greatest rank of its key so far.
#[derive(Clone, Copy, Default)]
pub(super) struct Best {
    sequence: Span,
    name: u32,
    record: i64,
    pub(super) position: Position,
    pub(super) is_delete: bool,
    pub(super) holders: Holders,
}

/// How many changes have the greatest rank.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Holders {
    #[default]
    None,
    One,
    Several,
}

/// Indexed by the number of a key. A key without changes ranks below every change.
#[derive(Default)]
pub(super) struct BestRanks {
    pub(super) of_keys: Vec<Best>,
    sequences: Arena,
}

impl BestRanks {
    pub(super) fn bytes(&self) -> usize {
        size_of_val(&*self.of_keys) + self.sequences.bytes()
    }

    pub(super) fn resize(&mut self, keys: usize) {
        self.of_keys.resize(keys, Best::default());
    }

    #[inline]
    pub(super) fn rank(&self, key: usize) -> Rank<'_> {
        let Best { sequence, name, record, .. } = self.of_keys[key];
        Rank { sequence: self.sequences.get(sequence), name, record }
    }

    #[inline]
    pub(super) fn replace(&mut self, key: usize, rank: Rank<'_>, position: Position, is_delete: bool) {
        let (mut sequence, Rank { name, record, .. }) = (self.of_keys[key].sequence, rank);
        self.sequences.set(&mut sequence, rank.sequence);
        self.of_keys[key] = Best { sequence, name, record, position, is_delete, holders: Holders::One };
    }
}
