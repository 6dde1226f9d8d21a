//! VERIFY of a keyed table: recomputes all winners, and compares them with the table by their hashes.
//!
//! The hashes of both sides are partitioned by key. Under WITH TIES a row has no identity but its values, so it is missing or
//! extra, and never different.

use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, UInt64Array};
use arrow::datatypes::{DataType, Field, Schema};
use futures::future::try_join_all;
use futures::{StreamExt, stream};
use stevedore_proto::v1::QuerySpec;
use stevedore_types::Result;

use super::Keyed;
use super::all_winners::Tombstones;
use super::columns::Rules;
use super::encoding::Arena;
use super::groups::{Digester, Groups, PartitionQueue};
use super::partitions::{RecordBuffer, Workspace, take_field, write_batches};
use super::values::Values;
use crate::slice::{Checked, SliceRunner};

const EXPECTED: u8 = 0;
const ACTUAL: u8 = 1;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Sum {
    rows: u64,
    hashes: u64,
}

/// Indexed by [`EXPECTED`] and [`ACTUAL`].
type Sums = [Sum; 2];

/// The table's rows, and those that are missing, extra and different.
type Counts = [u64; 4];

/// Converts the rows of one side to records.
struct Side {
    index: u8,
    rules: Arc<Rules>,
    values: Values,
    digester: Digester,
}

impl Side {
    fn encode(&self, batch: &RecordBatch, records: &mut RecordBuffer) -> Result<()> {
        let hashes = self.digester.digests(self.values.of(batch)?.columns())?;
        let keys = match self.rules.with_ties {
            true => hashes.clone(),
            false => self.digester.digests(&self.rules.keyed(batch)?.keys)?,
        };
        for (key, hash) in keys.into_iter().zip(hashes) {
            records.push(key, [[self.index].as_slice(), (hash as u64).to_le_bytes().as_slice()]);
        }
        Ok(())
    }
}

fn add_to_sums(sums: &mut Sums, _: &mut Arena, mut payload: &[u8]) {
    let side = u8::from_le_bytes(take_field(&mut payload));
    let hash = u64::from_le_bytes(take_field(&mut payload));
    let sum = &mut sums[usize::from(side)];
    *sum = Sum { rows: sum.rows + 1, hashes: sum.hashes.wrapping_add(hash) };
}

fn add_differences(counts: Counts, groups: &Groups<Sums>) -> Counts {
    let [mut rows, mut missing, mut extra, mut different] = counts;
    for [expected, actual] in groups.by_key.values() {
        rows += actual.rows;
        missing += expected.rows.saturating_sub(actual.rows);
        extra += actual.rows.saturating_sub(expected.rows);
        different += u64::from(expected.rows == actual.rows && expected != actual);
    }
    [rows, missing, extra, different]
}

async fn count_differences(workspace: &Workspace, queue: &PartitionQueue) -> Result<Counts> {
    let mut counts = Counts::default();
    while let Some(groups) = queue.next_groups(workspace, add_to_sums).await? {
        counts = workspace.cpu.run(move || Ok(add_differences(counts, &groups))).await?;
    }
    Ok(counts)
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
    async fn verify(&self) -> Result<Counts> {
        let winners = self.own_rows(Tombstones::Omit).await?.winners;
        let rows = winners.count() + self.target.rows();
        let shared = self.shared_columns();
        let digester = Digester::random();
        let side = |index, values| Side { index, rules: Arc::clone(&self.rules), values, digester };
        let expected = side(EXPECTED, self.values(&self.changes.schema, &shared)?);
        let actual = side(ACTUAL, self.values(&shared, &shared)?);

        let list = self.rules.select_keyed(expected.values.list.clone());
        let batches = self.read_winners(list, winners).await?.into_stream(self);
        let workspace = self.workspace(rows)?;
        let mut writers = workspace.writers(rows);
        write_batches(&mut writers, batches, move |batch, records| expected.encode(batch, records)).await?;

        let list = self.rules.select_keyed(actual.values.list.clone());
        let scope = self.target.files_where(|_, _| true, Vec::new());
        let (batches, _) = self.read(&self.target, list, scope).await?;
        write_batches(&mut writers, batches, move |batch, records| actual.encode(batch, records)).await?;

        let queue = PartitionQueue::from_writers(writers).await?;
        let tasks = Vec::from_iter((0..workspace.tasks).map(|_| count_differences(&workspace, &queue)));
        let of_tasks = try_join_all(tasks).await?;
        Ok(std::array::from_fn(|index| of_tasks.iter().map(|counts| counts[index]).sum()))
    }
}
