//! Finds the winners of all keys, for rebuilds, VERIFY and CHANGE_RETENTION, by partitioning the changes by key.
//!
//! A first round compares ranks, and a second the values of rows whose ranks are tied. Both must choose exactly as a
//! [pass](super::pass) does: incremental refreshes use passes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arrow::array::RecordBatch;
use datafusion::execution::memory_pool::MemoryReservation;
use datafusion::logical_expr::Expr;
use futures::future::try_join_all;
use parking_lot::Mutex;
use stevedore_query::scans::positions::{Positions, ScanScope};
use stevedore_types::Result;
use stevedore_types::schema::TableSchema;

use super::bounds::Bounds;
use super::change_records::{ChangeRecord, Greatest, write_changes};
use super::columns::Rules;
use super::encoding::{Arena, encode};
use super::groups::{Digester, Groups, PartitionQueue};
use super::memory::reserve;
use super::partitions::{RecordBuffer, RunWriter, Workspace, write_batches};
use super::ranks::{FileNames, Rank};
use super::row_marks::RowMarks;
use super::{Keyed, Share};

/// Whether a delete that wins is among the results.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Tombstones {
    Keep,
    Omit,
}

/// The rows of the slice's share of the change table.
#[derive(Default)]
pub(super) struct OwnRows {
    pub(super) all: Positions,
    pub(super) winners: Positions,
    /// Whether only their values have decided between changes that have neither a sequence nor a file.
    pub(super) has_unordered_rows: bool,
    /// Empty if the share is the whole table.
    key_bounds: Vec<Bounds>,
}

impl OwnRows {
    /// Conditions that every row with one of their keys meets.
    pub(super) fn key_conditions(&mut self, table: &TableSchema) -> Vec<Expr> {
        self.key_bounds.iter_mut().filter_map(|bounds| bounds.conditions(table)).flatten().collect()
    }
}

/// Converts batches of changes to records.
struct ChangeEncoder {
    rules: Arc<Rules>,
    digester: Digester,
    own: Mutex<OwnRows>,
    names: Mutex<FileNames>,
    name_memory: MemoryReservation,
}

type EncodeBatch = fn(&ChangeEncoder, &RecordBatch, &mut RecordBuffer) -> Result<()>;

impl ChangeEncoder {
    fn encode_own(&self, batch: &RecordBatch, records: &mut RecordBuffer) -> Result<()> {
        self.encode_ranked(batch, records)?;
        let rows = self.rules.keyed(batch)?;
        let mut own = self.own.lock();
        own.all.extend(rows.positions());
        own.key_bounds.iter_mut().zip(&rows.keys).try_for_each(|(bounds, values)| bounds.extend(values))
    }

    fn encode_ranked(&self, batch: &RecordBatch, records: &mut RecordBuffer) -> Result<()> {
        let rows = self.rules.ranked(batch)?;
        let sequences = encode(rows.sequence)?;
        let names = {
            let mut known = self.names.lock();
            let numbers = known.numbers(rows.names);
            reserve(&self.name_memory, known.bytes())?;
            numbers
        };
        let changes = (0..batch.num_rows()).map(|row| ChangeRecord {
            rank: Rank { sequence: sequences.row(row).data(), name: names[row], record: rows.record(row) },
            first: rows.keyed.position(row),
            rows: 1,
            is_delete: rows.are_deletes.value(row),
            is_unordered: false,
        });
        write_changes(self.digester.digests(&rows.keyed.keys)?.into_iter().zip(changes), records);
        Ok(())
    }

    /// Ranks the rows by their values and then their positions, so that no tie remains.
    fn encode_tied(&self, batch: &RecordBatch, records: &mut RecordBuffer) -> Result<()> {
        let rows = self.rules.ranked(batch)?;
        let values = encode(rows.values)?;
        let changes = rows.keyed.positions().enumerate().map(|(row, position)| ChangeRecord {
            rank: Rank {
                sequence: values.row(row).data(),
                name: 0,
                record: position.to_bits().cast_signed(),
            },
            first: position,
            rows: 1,
            is_delete: rows.are_deletes.value(row),
            is_unordered: self.rules.sequence.is_empty() && !rows.has_file(row),
        });
        write_changes(self.digester.digests(&rows.keyed.keys)?.into_iter().zip(changes), records);
        Ok(())
    }
}

/// Marks the rows that have the greatest rank of their keys.
struct Ranking {
    names: FileNames,
    share: Share,
    tombstones: Tombstones,
    with_ties: bool,
    winners: RowMarks,
    /// The rows for the second round, in all shares.
    tied: RowMarks,
    has_unordered_rows: AtomicBool,
}

impl Ranking {
    fn is_wanted(&self, winner: &ChangeRecord<'_>) -> bool {
        self.share.has(winner.first.file()) && (!winner.is_delete || self.tombstones == Tombstones::Keep)
    }

    /// Returns whether some keys are tied.
    fn mark_sole_winners(&self, groups: &Groups<Greatest>) -> Result<bool> {
        let mut winners = Vec::with_capacity(groups.by_key.len());
        let mut has_ties = false;
        let mut has_unordered_rows = false;
        for greatest in groups.by_key.values() {
            has_ties |= greatest.is_tied;
            has_unordered_rows |= greatest.has_unordered_rows;
            let change = greatest.record(&groups.arena);
            if !greatest.is_tied && self.is_wanted(&change) {
                winners.push((change.first, change.rows));
            }
        }
        self.has_unordered_rows.fetch_or(has_unordered_rows, Ordering::Relaxed);
        self.winners.mark(&winners)?;
        Ok(has_ties)
    }

    fn mark_ties(&self, groups: &Groups<Greatest>, chunk: &RecordBuffer) -> Result<()> {
        let mut tied = Vec::new();
        for (key, payload) in chunk.records() {
            let change = ChangeRecord::read(payload);
            if let Some(greatest) = groups.by_key.get(&key)
                && greatest.is_tied
                && change.rank.compare(greatest.record(&groups.arena).rank, &self.names).is_eq()
                && (!self.with_ties || self.is_wanted(&change))
            {
                tied.push((change.first, change.rows));
            }
        }
        if self.with_ties { self.winners.mark(&tied) } else { self.tied.mark(&tied) }
    }

    async fn run_round(self: &Arc<Self>, workspace: &Workspace, writers: Vec<RunWriter>) -> Result<()> {
        let queue = PartitionQueue::from_writers(writers).await?;
        let tasks = Vec::from_iter((0..workspace.tasks).map(|_| self.run_task(workspace, &queue)));
        try_join_all(tasks).await?;
        Ok(())
    }

    async fn run_task(self: &Arc<Self>, workspace: &Workspace, queue: &PartitionQueue) -> Result<()> {
        let ranking = Arc::clone(self);
        let add = move |greatest: &mut Greatest, arena: &mut Arena, payload: &[u8]| {
            greatest.add(arena, payload, &ranking.names);
        };
        while let Some(groups) = queue.next_groups(workspace, add.clone()).await? {
            let ranking = Arc::clone(self);
            let mark = move || Ok(ranking.mark_sole_winners(&groups)?.then_some(groups));
            let Some(mut groups) = workspace.cpu.run(mark).await? else { continue };
            while let Some(chunk) = groups.partition.next_chunk(workspace).await? {
                let ranking = Arc::clone(self);
                groups =
                    workspace.cpu.run(move || ranking.mark_ties(&groups, &chunk).map(|()| groups)).await?;
            }
        }
        Ok(())
    }
}

impl Keyed<'_> {
    pub(super) async fn own_rows(&self, tombstones: Tombstones) -> Result<OwnRows> {
        let changes = &self.changes;
        let workspace = self.workspace(changes.rows())?;
        let encoder = Arc::new(self.change_encoder()?);
        let mut writers = workspace.writers(changes.rows());
        let list = self.rules.select_ranked();
        let scope = changes.files_where(|file, _| self.share.has(file), Vec::new());
        self.partition_changes(&mut writers, list.clone(), scope, &encoder, ChangeEncoder::encode_own)
            .await?;
        let mut own = std::mem::take(&mut *encoder.own.lock());
        if own.all.is_empty() {
            return Ok(own);
        }
        let scope = changes.files_where(|file, _| !self.share.has(file), own.key_conditions(&changes.schema));
        self.partition_changes(&mut writers, list, scope, &encoder, ChangeEncoder::encode_ranked).await?;

        let names = std::mem::take(&mut *encoder.names.lock());
        let ranking = Arc::new(self.ranking(names, tombstones));
        ranking.run_round(&workspace, writers).await?;
        let (ranking, tied) = self.on_cpu(ranking, |ranking| Ok(ranking.tied.take())).await?;
        if !tied.is_empty() {
            let mut writers = workspace.writers(tied.count());
            let list = self.rules.select_tied();
            let scope = ScanScope::Rows(tied);
            self.partition_changes(&mut writers, list, scope, &encoder, ChangeEncoder::encode_tied).await?;
            ranking.run_round(&workspace, writers).await?;
        }
        own.has_unordered_rows = ranking.has_unordered_rows.load(Ordering::Relaxed);
        own.winners = workspace.cpu.run(move || Ok(ranking.winners.take())).await?;
        drop(workspace);
        reserve(&self.result_memory, own.all.bytes() + own.winners.bytes())?;
        Ok(own)
    }

    fn change_encoder(&self) -> Result<ChangeEncoder> {
        let mut own = OwnRows::default();
        if self.share.parts > 1 {
            own.key_bounds = self.rules.keys.iter().map(Bounds::new).collect::<Result<_>>()?;
        }
        Ok(ChangeEncoder {
            rules: Arc::clone(&self.rules),
            digester: Digester::random(),
            own: Mutex::new(own),
            names: Mutex::default(),
            name_memory: self.runner.engine.reservation("names of loaded files"),
        })
    }

    fn ranking(&self, names: FileNames, tombstones: Tombstones) -> Ranking {
        let marks =
            |what: &str| RowMarks::new(self.changes.files.len(), self.runner.engine.reservation(what));
        Ranking {
            names,
            share: self.share,
            tombstones,
            with_ties: self.rules.with_ties,
            winners: marks("positions of winning changes"),
            tied: marks("positions of tied changes"),
            has_unordered_rows: AtomicBool::new(false),
        }
    }

    async fn partition_changes(
        &self,
        writers: &mut [RunWriter],
        list: Vec<String>,
        scope: ScanScope,
        encoder: &Arc<ChangeEncoder>,
        encode_batch: EncodeBatch,
    ) -> Result<()> {
        let (batches, _) = self.read(&self.changes, list, scope).await?;
        let encoder = Arc::clone(encoder);
        write_batches(writers, batches, move |batch, records| encode_batch(&encoder, batch, records)).await
    }
}
