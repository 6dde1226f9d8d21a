//! A writer's model of its rows: the set of possible values of each.
//!
//! An acknowledged statement took effect once. An unacknowledged one may or may not have, or may still do so later, so its row
//! is never touched again.

use std::collections::{BTreeMap, BTreeSet};

use rand::RngExt;
use rand::rngs::StdRng;

/// A statement's effect on a value. `None` means that the row does not exist.
type Effect = fn(Option<i64>) -> Option<i64>;

/// A statement that affects one row or inserts a few.
pub enum Step {
    Insert(Vec<i64>),
    Change(i64),
    Delete(i64),
    Read(i64),
}

impl Step {
    pub fn sql(&self) -> String {
        match self {
            Self::Insert(ids) => {
                let values: Vec<String> = ids.iter().map(|id| format!("({id}, 0)")).collect();
                format!("INSERT INTO written VALUES {}", values.join(", "))
            }
            Self::Change(id) => format!("UPDATE written SET row = row + 1 WHERE file = {id}"),
            Self::Delete(id) => format!("DELETE FROM written WHERE file = {id}"),
            Self::Read(id) => format!("SELECT row FROM written WHERE file = {id}"),
        }
    }
}

/// The rows of one writer; at the end, those of all writers.
pub struct Rows {
    next: i64,
    /// The possible values by id. `None` means that the row may not exist.
    possible: BTreeMap<i64, BTreeSet<Option<i64>>>,
    /// Rows whose value is known.
    certain: Vec<i64>,
}

impl Rows {
    /// Allocates ids starting at `first`.
    pub fn new(first: i64) -> Self {
        Self { next: first, possible: BTreeMap::new(), certain: Vec::new() }
    }

    pub fn next_step(&mut self, random: &mut StdRng) -> Step {
        let what = random.random_range(0..20);
        if what < 12 || self.certain.is_empty() {
            let ids = self.next..self.next + random.random_range(1..4);
            self.next = ids.end;
            return Step::Insert(ids.collect());
        }
        let id = self.certain[random.random_range(0..self.certain.len())];
        match what {
            12..15 => Step::Change(id),
            15..17 => Step::Delete(id),
            _ => Step::Read(id),
        }
    }

    /// Records a step and whether it was acknowledged.
    pub fn done(&mut self, step: &Step, answered: bool) {
        let (ids, effect): (&[i64], Effect) = match step {
            Step::Insert(ids) => (ids, |_| Some(0)),
            Step::Change(id) => (std::slice::from_ref(id), |value| value.map(|value| value + 1)),
            Step::Delete(id) => (std::slice::from_ref(id), |_| None),
            Step::Read(_) => return,
        };
        for id in ids {
            let before = self.possible.remove(id).unwrap_or_else(|| BTreeSet::from([None]));
            let mut after: BTreeSet<_> = before.iter().map(|value| effect(*value)).collect();
            if !answered {
                after.extend(before);
            }
            self.possible.insert(*id, after);
        }
        match step {
            Step::Insert(ids) if answered => self.certain.extend(ids),
            Step::Change(id) if !answered => self.certain.retain(|certain| certain != id),
            Step::Delete(id) => self.certain.retain(|certain| certain != id),
            _ => {}
        }
    }

    /// Checks the result of reading a row that no other client writes.
    pub fn check_read(&self, id: i64, found: &[Vec<String>]) {
        let found: Vec<Option<i64>> = found.iter().map(|row| Some(row[0].parse().unwrap())).collect();
        let expected: Vec<Option<i64>> = self.possible[&id].iter().copied().collect();
        assert_eq!(found, expected, "row {id}");
    }

    pub fn take(&mut self, others: Self) {
        self.possible.extend(others.possible);
    }

    /// Checks a table's contents, given the count of each (id, value) pair.
    pub fn check(&self, found: &BTreeMap<(i64, i64), usize>) {
        let mut values: BTreeMap<i64, Option<i64>> = self.possible.keys().map(|id| (*id, None)).collect();
        for ((id, value), times) in found {
            assert_eq!(*times, 1, "row {id} with value {value} is there {times} times");
            let before = values.insert(*id, Some(*value));
            assert_eq!(before, Some(None), "row {id} is there more than once, or nobody wrote it");
        }
        let wrong: Vec<_> =
            values.iter().filter(|(id, value)| !self.possible[id].contains(value)).take(5).collect();
        assert!(wrong.is_empty(), "rows with a value that no statement left, among others: {wrong:?}");
    }
}
