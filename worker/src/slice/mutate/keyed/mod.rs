//! Finds the winners of a change table, to refresh or verify a keyed table or to delete the other changes. See
//! `worker/src/slice/mutate/keyed/README.md`.
//!
//! Winners are chosen as positions, from the key, sequence and source columns, and only then are their values read. Slices
//! exchange nothing, so the choice must never depend on the order in which rows are read.

mod all_rows;
mod all_winners;
mod apply;
mod arrivals;
mod ascending;
mod bounds;
mod change_records;
mod columns;
mod encoding;
mod groups;
mod key_digests;
mod key_index;
mod memory;
mod newest_files;
mod old_rows;
mod output;
mod partitions;
mod pass;
mod pass_scans;
mod placeholders;
mod ranks;
mod row_marks;
mod scans;
mod values;
mod verify;
mod warnings;
mod whole_groups;
mod winner_rows;

use std::sync::Arc;

use datafusion::execution::memory_pool::MemoryReservation;
use futures::future::BoxFuture;
use stevedore_files::range_cache::CachedRanges;
use stevedore_proto::v1::{KeyedMode, KeyedWork, QuerySpec, TableScan};
use stevedore_query::scans::positions::Positions;
use stevedore_query::scans::table_files::Reuse;
use stevedore_types::Result;
use stevedore_types::plan_options::PlanOptions;

use self::all_winners::{OwnRows, Tombstones};
use self::columns::Rules;
pub(super) use self::output::Output;
use self::placeholders::PlaceholderColumn;
use self::scans::{Table, scan_of};
use self::warnings::unordered_rows_note;
use super::row_changes::RowChanges;
use crate::slice::{SliceCounters, SliceRunner, missing};

/// The data files that belong to a slice, by their indexes in the whole table.
#[derive(Clone, Copy)]
struct Share {
    part: u32,
    parts: u32,
}

impl Share {
    fn has(self, file: u32) -> bool {
        file % self.parts == self.part
    }

    fn index_of(self, file: u32) -> u32 {
        file / self.parts
    }
}

struct Keyed<'a> {
    runner: &'a SliceRunner,
    query: &'a QuerySpec,
    work: &'a KeyedWork,
    rules: Arc<Rules>,
    /// Empty without UNCHANGED VALUE.
    placeholders: Vec<PlaceholderColumn>,
    changes: Arc<Table>,
    target: Arc<Table>,
    share: Share,
    /// Set only for an incremental refresh.
    key_cache: Option<CachedRanges>,
    pass_memory: MemoryReservation,
    /// For the positions that outlast a pass.
    result_memory: MemoryReservation,
}

pub(super) fn keeps_lineage(query: &QuerySpec) -> Result<bool> {
    Ok(PlanOptions::from_settings(&query.settings)?.keeps_row_lineage)
}

/// Successive refreshes read the same small files. Rebuilds and VERIFY must notice lost or damaged files.
pub(super) fn reuse_for(work: &KeyedWork) -> Reuse {
    if work.mode() == KeyedMode::Apply { Reuse::SmallFiles } else { Reuse::Nothing }
}

fn work_of(query: &QuerySpec) -> Result<&KeyedWork> {
    query.keyed.as_ref().ok_or_else(|| missing("the definition of the keyed table"))
}

impl SliceRunner {
    /// Writes the new rows, and returns the old ones in the `target`. Boxed to save compile time.
    pub(super) fn change_by_key<'a>(
        &'a self,
        query: &'a QuerySpec,
        target: &'a TableScan,
        output: Output<'a>,
    ) -> BoxFuture<'a, Result<RowChanges>> {
        Box::pin(async move {
            let changes = self.row_changes(target, reuse_for(work_of(query)?), &mut *output.sink);
            let (changes, keyed) = futures::try_join!(changes, Keyed::open(self, query))?;
            match keyed.work.mode() {
                KeyedMode::Apply => keyed.apply_with_cache(changes, output).await,
                KeyedMode::Rebuild => keyed.rebuild(changes, output).await,
                KeyedMode::DropBeaten => keyed.drop_beaten(changes).await,
                KeyedMode::Verify | KeyedMode::Unspecified => Err(missing("a known kind of refresh")),
            }
        })
    }
}

impl<'a> Keyed<'a> {
    async fn open(runner: &'a SliceRunner, query: &'a QuerySpec) -> Result<Self> {
        let work = work_of(query)?;
        let (mut changes, target) = futures::try_join!(
            Table::open(runner, query, work, &work.changes),
            Table::open(runner, query, work, &work.target)
        )?;
        let scan = scan_of(query, &work.target)?;
        let rules = Rules::bind(work, &changes.table.metadata(), &changes.schema)?;
        if rules.follows_all_rows {
            changes.schema.columns.extend(rules.keys.iter().cloned());
        }
        Ok(Self {
            runner,
            query,
            work,
            placeholders: PlaceholderColumn::all(&changes.schema, &rules, &query.unchanged_value),
            rules: Arc::new(rules),
            changes: Arc::new(changes),
            target: Arc::new(target),
            share: Share { part: scan.part, parts: scan.parts.max(1) },
            key_cache: None,
            pass_memory: runner.engine.reservation("keys of changes"),
            result_memory: runner.engine.reservation("positions of winning changes"),
        })
    }

    async fn apply_with_cache(mut self, changes: RowChanges, output: Output<'_>) -> Result<RowChanges> {
        // The worker's memory budget, of which queries have half.
        let max_bytes = (self.runner.engine.memory_limit() as u64).saturating_mul(2);
        let owner = format!("{} {}", output.target.name, self.target.table.metadata().uuid());
        self.key_cache = self.runner.folder.cached_ranges(&owner, max_bytes).await;
        let result = self.apply(changes, output).await;
        if let (Err(_), Some(cache)) = (&result, &self.key_cache) {
            cache.clear();
        }
        result
    }

    async fn rebuild(&self, mut changes: RowChanges, mut output: Output<'_>) -> Result<RowChanges> {
        changes.remove_all();
        if keeps_lineage(self.query)? {
            let own = self.rows_to_rebuild(output.counters).await?;
            let rows = self.new_rows(changes, output.target, output.table).await?;
            return Ok(self.write_with_lineage(rows, own, &mut output).await?.changes);
        }
        let winners = self.winners_to_rebuild(output.counters).await?;
        let rows = self.new_rows(changes, output.target, output.table).await?;
        Ok(self.write_as_new(rows, winners, &mut output).await?.changes)
    }

    async fn winners_to_rebuild(&self, counters: &SliceCounters) -> Result<Positions> {
        if self.rules.follows_all_rows {
            let appended_after = PlanOptions::from_settings(&self.query.settings)?.appended_after;
            return self.rows_inserted_after(appended_after).await;
        }
        match self.winners_if_ascending().await? {
            Some(winners) => Ok(winners),
            None => Ok(self.rows_to_rebuild(counters).await?.winners),
        }
    }

    async fn rows_to_rebuild(&self, counters: &SliceCounters) -> Result<OwnRows> {
        let own = self.own_rows(Tombstones::Omit).await?;
        // A table that has rows has reported them already.
        if own.has_unordered_rows && self.target.files.is_empty() {
            counters.scanned.add_notes([unordered_rows_note()]);
        }
        Ok(own)
    }

    async fn drop_beaten(&self, mut changes: RowChanges) -> Result<RowChanges> {
        let own = self.own_rows(Tombstones::Keep).await?;
        let beaten = own.all.without(&own.winners).without(&self.own_donors().await?);
        changes.done.deleted = beaten.count();
        self.remove(changes, &beaten)
    }
}
