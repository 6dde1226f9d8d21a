//! VERIFY of a keyed table: recomputes all winners, and compares them with the table by their hashes.
//!
//! One scan of each side sums the hashes in buckets. Only the buckets that differ are then compared key by key, as many at a
//! time as fit in memory. Under WITH TIES a row has no identity but its values, so it is missing or extra, and never different.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, UInt64Array};
use arrow::datatypes::{DataType, Field, Schema};
use futures::{StreamExt, stream};
use stevedore_proto::v1::QuerySpec;
use stevedore_query::scans::positions::Positions;
use stevedore_types::Result;

use super::Keyed;
use super::columns::Rules;
use super::encoding::encode;
use super::pass::Tombstones;
use super::values::Values;
use super::winners::reserve;
use crate::slice::{Checked, SliceRunner};

const BUCKETS: usize = 1 << 14;
/// The memory for a key in a hash map that is half full.
const KEY_BYTES: usize = 2 * size_of::<(u64, Sums)>();
const EXPECTED: usize = 0;
const ACTUAL: usize = 1;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Sum {
    rows: u64,
    hashes: u64,
}

/// Indexed by [`EXPECTED`] and [`ACTUAL`].
type Sums = [Sum; 2];

struct Comparison {
    rules: Arc<Rules>,
    values: [Values; 2],
    hasher: RandomState,
    buckets: Vec<Sums>,
    /// The buckets whose keys are being compared. Empty during the first scan.
    selected: Vec<bool>,
    keys: HashMap<u64, Sums>,
}

impl Comparison {
    fn add(&mut self, side: usize, batch: &RecordBatch) -> Result<()> {
        let keys = encode(&self.rules.keyed(batch)?.keys)?;
        for (key, values) in keys.iter().zip(&encode(self.values[side].of(batch)?.columns())?) {
            let hash = self.hasher.hash_one(values.data());
            let key = if self.rules.with_ties { hash } else { self.hasher.hash_one(key.data()) };
            let bucket = key as usize % BUCKETS;
            let sum = match self.selected.get(bucket) {
                None => &mut self.buckets[bucket][side],
                Some(true) => &mut self.keys.entry(key).or_default()[side],
                Some(false) => continue,
            };
            *sum = Sum { rows: sum.rows + 1, hashes: sum.hashes.wrapping_add(hash) };
        }
        Ok(())
    }

    /// Selects the next buckets that differ. Returns false if there are none.
    fn select(&mut self, max_rows: u64) -> bool {
        let mut rows = 0;
        let take = |sums: &mut Sums| {
            let is_taken = sums[EXPECTED] != sums[ACTUAL] && rows <= max_rows;
            if is_taken {
                rows += std::mem::take(sums).iter().map(|sum| sum.rows).sum::<u64>();
            }
            is_taken
        };
        self.selected = self.buckets.iter_mut().map(take).collect();
        rows > 0
    }
}

impl SliceRunner {
    pub(crate) fn verify_keyed(&self, query: QuerySpec) -> Checked {
        let fields =
            ["rows", "missing", "extra", "different"].map(|name| Field::new(name, DataType::UInt64, false));
        let schema = Arc::new(Schema::new(fields.to_vec()));
        let (runner, result) = (self.clone(), Arc::clone(&schema));
        let counts = async move {
            // The scans are separate queries, and expiry must not delete files between them.
            let _reader = runner.engine.begin_read();
            let counts = Keyed::open(&runner, &query).await?.verify().await?;
            let columns = counts.map(|count| Arc::new(UInt64Array::from(vec![count])) as ArrayRef);
            Ok(RecordBatch::try_new(result, columns.to_vec())?)
        };
        (schema, stream::once(counts).boxed())
    }
}

impl Keyed<'_> {
    async fn verify(&self) -> Result<[u64; 4]> {
        let winners = self.own_rows(Tombstones::Omit).await?.winners;
        let shared = self.shared_columns();
        let comparison = Comparison {
            rules: Arc::clone(&self.rules),
            values: [self.values(&self.changes.schema, &shared)?, self.values(&shared, &shared)?],
            hasher: RandomState::new(),
            buckets: vec![Sums::default(); BUCKETS],
            selected: Vec::new(),
            keys: HashMap::new(),
        };
        let mut comparison = self.compare(comparison, &winners).await?;
        let rows = comparison.buckets.iter().map(|sums| sums[ACTUAL].rows).sum();
        let (mut missing, mut extra, mut different) = (0, 0, 0);
        while comparison.select((self.own_memory() / KEY_BYTES) as u64) {
            reserve(&self.pass_memory, self.own_memory())?;
            comparison = self.compare(comparison, &winners).await?;
            for (_, [expected, actual]) in comparison.keys.drain() {
                missing += expected.rows.saturating_sub(actual.rows);
                extra += actual.rows.saturating_sub(expected.rows);
                different += u64::from(expected.rows == actual.rows && expected != actual);
            }
        }
        Ok([rows, missing, extra, different])
    }

    async fn compare(&self, mut comparison: Comparison, winners: &Positions) -> Result<Comparison> {
        let list = self.rules.select_keyed(comparison.values[EXPECTED].list.clone());
        let mut expected = self.read_winners(list, winners.clone()).await?;
        while let Some(batch) = expected.next_batch(self).await? {
            (comparison, ()) =
                self.on_cpu(comparison, move |comparison| comparison.add(EXPECTED, &batch)).await?;
        }
        let list = self.rules.select_keyed(comparison.values[ACTUAL].list.clone());
        let scope = self.target.files_where(|_, _| true, Vec::new());
        let (actual, _) = self.read(&self.target, list, scope).await?;
        self.fold(actual, comparison, |comparison, batch| comparison.add(ACTUAL, batch)).await
    }
}
