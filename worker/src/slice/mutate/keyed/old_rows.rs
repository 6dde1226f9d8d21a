//! A rebuild that keeps the lineage of rows, so that streams on the keyed table see only the rows that differ.
//!
//! Each winner takes the lineage of the old row with its key, and counts as updated unless their values have the same hash.
//! Winners and old rows are partitioned by key. The matches are partitioned again, into ranges of the change table's rows, and
//! the winners are written range by range.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{ArrayRef, Int64Array, RecordBatch};
use futures::StreamExt;
use futures::future::{ready, try_join_all};
use stevedore_query::scans::numbered_scan::Number;
use stevedore_query::scans::origins::Origins;
use stevedore_query::scans::positions::{Position, Positions, ScanScope};
use stevedore_types::schema::TableSchema;
use stevedore_types::{Error, Result};

use super::all_winners::OwnRows;
use super::columns::{KeyedRows, Rules, integers, number};
use super::encoding::Arena;
use super::groups::{Digester, PartitionQueue};
use super::output::{NewRows, OldLineage};
use super::partitions::{
    KeyBits, RecordBuffer, RunWriter, Workspace, into_partitions, take_field, write_batches,
};
use super::values::Values;
use super::{Keyed, Output};
use crate::slice::lineage::Lineage;
use crate::slice::missing;

const LINEAGE: [Number; 4] = [Number::Origin, Number::OriginRow, Number::Added, Number::Updated];

#[derive(Clone, Copy)]
struct OldRow {
    origin: i64,
    position: i64,
    added: i64,
    updated: i64,
    hash: i64,
}

impl OldRow {
    fn write(self, key: u128, records: &mut RecordBuffer) {
        let fields = [self.origin, self.position, self.added, self.updated, self.hash].map(i64::to_le_bytes);
        records.push(key, [fields.as_flattened()]);
    }

    fn read(mut payload: &[u8]) -> Self {
        let mut next = || i64::from_le_bytes(take_field(&mut payload));
        Self { origin: next(), position: next(), added: next(), updated: next(), hash: next() }
    }
}

/// Numbers the rows of the slice's share of the change table consecutively.
struct RowNumbers {
    /// By file. Empty for the files of other shares.
    of_files: Vec<Range<u64>>,
    count: u64,
}

impl RowNumbers {
    fn number(&self, position: Position) -> Result<u64> {
        let file = &self.of_files[position.file() as usize];
        let number = file.start + position.row();
        if number >= file.end {
            return Err(Error::bad_data(
                "a data file of the change table has more rows than its manifest states",
            ));
        }
        Ok(number)
    }

    fn positions(&self, numbers: &Range<u64>) -> Positions {
        let mut positions = Positions::default();
        for (index, file) in (0..).zip(&self.of_files) {
            let row = |number: u64| number.clamp(file.start, file.end) - file.start;
            positions.insert_rows(index, row(numbers.start)..row(numbers.end));
        }
        positions
    }
}

/// The number of a key's winner, and its old row.
#[derive(Default)]
struct Match {
    winner: Option<u64>,
    old: Option<OldRow>,
}

impl Match {
    /// The two kinds of payload differ in length.
    fn add(&mut self, _: &mut Arena, payload: &[u8]) {
        match <[u8; 8]>::try_from(payload) {
            Ok(number) => self.winner = Some(u64::from_le_bytes(number)),
            Err(_) => self.old = Some(OldRow::read(payload)),
        }
    }
}

/// Converts both sides to records.
struct MatchEncoder {
    rules: Arc<Rules>,
    digester: Digester,
    numbers: RowNumbers,
}

impl MatchEncoder {
    fn encode_winners(&self, batch: &RecordBatch, records: &mut RecordBuffer) -> Result<()> {
        let rows = self.rules.keyed(batch)?;
        for (key, position) in self.digester.digests(&rows.keys)?.into_iter().zip(rows.positions()) {
            records.push(key, [self.numbers.number(position)?.to_le_bytes().as_slice()]);
        }
        Ok(())
    }

    fn encode_old(&self, values: &Values, batch: &RecordBatch, records: &mut RecordBuffer) -> Result<()> {
        let rows = self.rules.keyed(batch)?;
        let [origins, positions, added, updated, ..] = rows.rest else {
            return Err(missing("the lineage of its rows"));
        };
        let columns = [integers(origins)?, integers(positions)?, integers(added)?, integers(updated)?];
        let hashes = self.digester.digests(values.of(batch)?.columns())?;
        for (row, key) in self.digester.digests(&rows.keys)?.into_iter().enumerate() {
            let [origin, position, added, updated] = columns.map(|column| column.value(row));
            OldRow { origin, position, added, updated, hash: hashes[row] as i64 }.write(key, records);
        }
        Ok(())
    }
}

/// The keyed table's rows for the winners in one range of row numbers.
pub(super) struct OldRows {
    encoder: Arc<MatchEncoder>,
    first_number: u64,
    rows: Vec<Option<OldRow>>,
    origins: Arc<Origins>,
}

impl OldRows {
    fn with_matches(mut self, matches: &RecordBuffer) -> Self {
        for (number, payload) in matches.records() {
            self.rows[(number as u64 - self.first_number) as usize] = Some(OldRow::read(payload));
        }
        self
    }

    /// Appends the lineage and sources to winners.
    pub(super) fn with_lineage(
        &self,
        winners: &KeyedRows<'_>,
        values: &RecordBatch,
        sources: ArrayRef,
    ) -> Result<RecordBatch> {
        let mut old: Vec<Option<OldRow>> = Vec::with_capacity(values.num_rows());
        for position in winners.positions() {
            let index = self.encoder.numbers.number(position)? - self.first_number;
            old.push(self.rows.get(index as usize).copied().flatten());
        }
        let hashes = self.encoder.digester.digests(values.columns())?;
        let unchanged = old.iter().zip(hashes).map(|(row, hash)| row.filter(|row| row.hash == hash as i64));
        let lineage = Lineage {
            origins: Int64Array::from_iter(old.iter().map(|row| row.map(|row| row.origin))),
            positions: Int64Array::from_iter(old.iter().map(|row| row.map(|row| row.position))),
            added: Int64Array::from_iter(old.iter().map(|row| row.map(|row| row.added))),
            updated: Int64Array::from_iter(unchanged.map(|row| row.map(|row| row.updated))),
        };
        lineage.append_to(values, &self.origins, Some(sources))
    }
}

/// A rebuild also repairs a table whose files are lost or damaged.
fn unless_unreadable<T>(old_rows: Result<T>) -> Result<Option<T>> {
    match old_rows {
        Err(error) if !error.is_transient() => {
            tracing::warn!(%error, "rows of a keyed table are rebuilt without their lineage");
            Ok(None)
        }
        result => result.map(Some),
    }
}

/// Writes each old row that has a winner, with the winner's number as its key.
async fn write_matches(workspace: &Workspace, queue: &PartitionQueue, ranges: KeyBits) -> Result<RunWriter> {
    let mut writer = workspace.writer(ranges);
    while let Some(groups) = queue.next_groups(workspace, Match::add).await? {
        let write = move |records: &mut RecordBuffer| {
            for (winner, old) in groups.by_key.values().filter_map(|found| found.winner.zip(found.old)) {
                old.write(u128::from(winner), records);
            }
            Ok(())
        };
        writer.write(write).await?;
    }
    Ok(writer)
}

impl Keyed<'_> {
    pub(super) async fn write_with_lineage(
        &self,
        mut rows: NewRows,
        mut own: OwnRows,
        output: &mut Output<'_>,
    ) -> Result<NewRows> {
        // Under WITH TIES, a key does not identify a row.
        if self.rules.with_ties || self.target.files.is_empty() || own.winners.is_empty() {
            return self.write_as_new(rows, own.winners, output).await;
        }
        let encoder = Arc::new(self.match_encoder());
        let count = encoder.numbers.count;
        let workspace = self.workspace(count + self.target.rows())?;
        let mut writers = workspace.writers(own.winners.count() + self.target.rows());
        let scope = self.target.files_where(|_, _| true, own.key_conditions(&self.target.schema));
        let origins =
            self.partition_old_rows(&mut writers, scope, output.table, Arc::clone(&encoder)).await?;
        self.partition_winners(&mut writers, own.winners.clone(), Arc::clone(&encoder)).await?;

        let range_bits = (workspace.tasks * workspace.task_bytes / size_of::<Option<OldRow>>()).ilog2();
        let range_rows = 1_u64 << range_bits;
        let ranges =
            KeyBits { first: range_bits, count: count.div_ceil(range_rows).next_power_of_two().ilog2() };
        let queue = PartitionQueue::from_writers(writers).await?;
        let tasks = Vec::from_iter((0..workspace.tasks).map(|_| write_matches(&workspace, &queue, ranges)));
        let writers = try_join_all(tasks).await?;

        for (index, mut matches) in (0_u64..).zip(into_partitions(writers).await?) {
            let numbers = count.min(index * range_rows)..count.min((index + 1) * range_rows);
            let winners = encoder.numbers.positions(&numbers).within(&own.winners);
            if winners.is_empty() {
                continue;
            }
            let mut old = OldRows {
                encoder: Arc::clone(&encoder),
                first_number: numbers.start,
                rows: vec![None; (numbers.end - numbers.start) as usize],
                origins: Arc::clone(&origins),
            };
            while let Some(chunk) = matches.next_chunk(&workspace).await? {
                old = workspace.cpu.run(move || Ok(old.with_matches(&chunk))).await?;
            }
            rows = self.write(rows, winners, OldLineage::Rebuilt(Arc::new(old)), output).await?;
        }
        Ok(rows)
    }

    fn match_encoder(&self) -> MatchEncoder {
        let mut numbers = RowNumbers { of_files: Vec::new(), count: 0 };
        for (index, file) in (0..).zip(&self.changes.files) {
            let start = numbers.count;
            if self.share.has(index) {
                numbers.count += file.rows;
            }
            numbers.of_files.push(start..numbers.count);
        }
        MatchEncoder { rules: Arc::clone(&self.rules), digester: Digester::random(), numbers }
    }

    async fn partition_winners(
        &self,
        writers: &mut [RunWriter],
        winners: Positions,
        encoder: Arc<MatchEncoder>,
    ) -> Result<()> {
        let (batches, _) =
            self.read(&self.changes, self.rules.select_keyed([]), ScanScope::Rows(winners)).await?;
        write_batches(writers, batches, move |batch, records| encoder.encode_winners(batch, records)).await
    }

    /// Omits the rows that cannot be read, but fails if they cannot be spilled.
    async fn partition_old_rows(
        &self,
        writers: &mut [RunWriter],
        scope: ScanScope,
        table: &TableSchema,
        encoder: Arc<MatchEncoder>,
    ) -> Result<Arc<Origins>> {
        let Some(values) = unless_unreadable(self.values(&self.target.schema, table))? else {
            return Ok(Arc::default());
        };
        let list = self.rules.select_keyed(LINEAGE.map(number).into_iter().chain(values.list.clone()));
        let Some((batches, origins)) = unless_unreadable(self.read(&self.target, list, scope).await)? else {
            return Ok(Arc::default());
        };
        let batches = batches.filter_map(|batch| ready(unless_unreadable(batch).transpose())).boxed();
        let convert = move |batch: &RecordBatch, records: &mut RecordBuffer| {
            unless_unreadable(encoder.encode_old(&values, batch, records)).map(drop)
        };
        write_batches(writers, batches, convert).await?;
        Ok(origins)
    }
}
