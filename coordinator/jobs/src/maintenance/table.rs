//! The maintenance of one table. Its metadata is read only after a change, or when work is due.

use std::time::Duration;

use stevedore_cluster::background::{NEVER, Pacer, untracked};
use stevedore_cluster::pause_point::pause_point;
use stevedore_cluster::supervisor::propagate_panic;
use stevedore_state::catalog::{self, Table};
use stevedore_tables::committer::{Totals, check_rewritable, options, promoted_after, sweep};
use stevedore_types::Result;
use stevedore_types::backoff::Backoff;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::TableId;
use tokio_util::task::AbortOnDropHandle;

use super::compaction::{self, Outcome};
use super::descriptions::Description;
use super::expiry::ExpirySchedule;
use super::{EVERY_MS, TableMaintenance, history};

/// The minimum interval between compactions of a table, unless its files pile up. It doubles after each failure.
const COMPACTION_BACKOFF: Backoff = Backoff::new(Duration::from_secs(10), Duration::from_secs(2_560));
/// Files have piled up if there are this many more than at the last check.
const FILE_GROWTH_THRESHOLD: u64 = 200;
/// The interval between searches of a table's directory for orphan files.
const SWEEP_EVERY_MS: i64 = 24 * 3_600_000;
/// The delay of the first search in a term. It is shorter, since a term may not last a day.
const FIRST_SWEEP_MS: i64 = 3_600_000;
/// After checks that failed.
const RETRIES: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(3_600));

/// What the last check of a table found.
#[derive(Debug, Default)]
struct Seen {
    /// The table's description in the warehouse.
    described: Option<Description>,
    /// The number of data and delete files when there was last nothing to compact.
    files: u64,
    delete_files: u64,
    position_deletes: u64,
    /// The promotion of a type whose older files were rewritten, or are being rewritten.
    promotion: Option<i64>,
    compacted_ms: i64,
    /// The running compaction, and the table's totals when it started.
    compaction: Option<(AbortOnDropHandle<Outcome>, Totals)>,
    /// The number of consecutive failed compactions, and whether the last one yielded.
    failures: u32,
    gave_way: bool,
    next_compaction_ms: UnixMillis,
    next_sweep_ms: Option<i64>,
    /// The running search for files that may be orphans.
    listing: Option<AbortOnDropHandle<Result<Vec<String>>>>,
}

pub(super) struct MaintainedTable<'a> {
    shared: &'a TableMaintenance,
    id: TableId,
    /// The table and the name of its database at the last check.
    checked: Option<(Table, String)>,
    due_ms: UnixMillis,
    failed_checks: u32,
    expiry: ExpirySchedule,
    seen: Seen,
}

impl<'a> MaintainedTable<'a> {
    pub(super) fn new(shared: &'a TableMaintenance, id: TableId) -> Self {
        Self {
            shared,
            id,
            checked: None,
            due_ms: 0,
            failed_checks: 0,
            expiry: ExpirySchedule::default(),
            seen: Seen::default(),
        }
    }

    pub(super) async fn run(mut self) {
        let mut pacer = Pacer::new(&self.shared.context.replica, format!("maintaining table {}", self.id));
        loop {
            pacer.run(self.step()).await;
        }
    }

    async fn step(&mut self) -> Result<UnixMillis> {
        let shared = self.shared;
        let replica = &shared.context.replica;
        let current = self.read_table()?;
        if current.is_none() {
            return Ok(NEVER);
        }
        if self.expiry.follow_streams(&*replica.local(), self.id)? || current != self.checked {
            self.due_ms = 0;
        }
        let now_ms = replica.now_ms();
        if self.due_ms > now_ms {
            return Ok(self.due_ms);
        }
        // One check covers all commits of a second.
        replica.timer().sleep_until_ms((now_ms / EVERY_MS + 1) * EVERY_MS).await;
        let _permit = shared.checks.acquire().await;
        pause_point("maintenance").await;
        let result = untracked(Box::pin(self.check())).await;
        match result {
            Ok(due_ms) => {
                self.due_ms = due_ms;
                self.failed_checks = 0;
            }
            Err(error) => {
                tracing::info!(table = %self.id, %error, "maintenance of a table was postponed");
                self.due_ms = replica.now_ms() + RETRIES.exponential(self.failed_checks).as_millis() as i64;
                self.failed_checks = self.failed_checks.saturating_add(1);
            }
        }
        Ok(0)
    }

    /// Returns the table and the name of its database, or `None` if it needs no maintenance.
    fn read_table(&self) -> Result<Option<(Table, String)>> {
        let view = &*self.shared.context.replica.local();
        let Some(table) = catalog::table_by_id(view, self.id)? else { return Ok(None) };
        if let Some(dropped_on_ms) = table.dropped_on_ms {
            let is_described = match &self.seen.described {
                Some(description) => description.is_dropped,
                None => dropped_on_ms < self.shared.started_ms,
            };
            if is_described {
                return Ok(None);
            }
        }
        let database = catalog::databases(view)?.into_iter().find(|database| database.id == table.database);
        Ok(Some((table, database.map(|database| database.name).unwrap_or_default())))
    }

    /// Does the work that is due. Returns when more is.
    async fn check(&mut self) -> Result<UnixMillis> {
        let shared = self.shared;
        let current = self.read_table()?;
        if current != self.checked {
            self.checked.clone_from(&current);
            self.expiry.make_due();
            self.seen.next_compaction_ms = 0;
        }
        let Some((table, database)) = current else { return Ok(NEVER) };
        let description = Description::of(&table, &database);
        if self.seen.described.as_ref() != Some(&description) {
            description.write(shared.context.stores.warehouse().store()).await?;
            self.seen.described = Some(description);
        }
        if table.dropped_on_ms.is_some() {
            self.seen = Seen { described: self.seen.described.take(), ..Seen::default() };
            return Ok(NEVER);
        }
        if !options::is_automatic(&table.options) {
            return Ok(NEVER);
        }
        let now_ms = shared.context.replica.now_ms();
        if self.expiry.due_ms() <= now_ms {
            self.expiry.run(&shared.context, &table, shared.moment().await?).await?;
        }
        if self.seen.next_compaction_ms <= now_ms {
            self.seen.next_compaction_ms = self.compact(&table, &database, now_ms).await?;
        }
        let next_sweep_ms = self.sweep(&table, now_ms).await?;
        Ok(next_sweep_ms.min(self.expiry.due_ms()).min(self.seen.next_compaction_ms))
    }

    /// Deletes expired load records, and the orphan files that lost writers left in the table's directory. With a record for each
    /// commit, the listing can take minutes, so it runs in the background. Returns when to call it again.
    async fn sweep(&mut self, table: &Table, now_ms: i64) -> Result<UnixMillis> {
        let seen = &mut self.seen;
        if seen.listing.is_none() && *seen.next_sweep_ms.get_or_insert(now_ms + FIRST_SWEEP_MS) <= now_ms {
            seen.next_sweep_ms = Some(now_ms + SWEEP_EVERY_MS);
            let (context, table, listings) =
                (self.shared.context.clone(), table.clone(), self.shared.listings.clone());
            seen.listing = Some(AbortOnDropHandle::new(tokio::spawn(async move {
                let _permit = listings.acquire().await;
                let (records, others) = history::old_files(&context, &table).await?;
                sweep::delete_files(&context.stores.table_store(&table.metadata_location), &records).await?;
                Ok(others)
            })));
        }
        let next_ms = seen.next_sweep_ms.unwrap_or(now_ms);
        let Some(listing) = seen.listing.take_if(|listing| listing.is_finished()) else {
            return Ok(if seen.listing.is_some() { now_ms } else { next_ms });
        };
        let old = propagate_panic(listing.await).unwrap_or(Ok(Vec::new()))?;
        let orphans = history::orphans_among(&self.shared.context, table, old).await?;
        history::delete_orphans(&self.shared.context, table, &orphans).await?;
        if !orphans.is_empty() {
            tracing::info!(table = table.name, files = orphans.len(), "deleted orphan files");
        }
        Ok(next_ms)
    }

    /// Returns when to call it again, unless the table changes first.
    async fn compact(&mut self, table: &Table, database: &str, now_ms: i64) -> Result<UnixMillis> {
        let seen = &mut self.seen;
        if let Some((compaction, found)) = seen.compaction.take_if(|(compaction, _)| compaction.is_finished())
        {
            let outcome = propagate_panic(compaction.await).unwrap_or(Outcome::Failed);
            seen.failures = if outcome == Outcome::Failed { seen.failures + 1 } else { 0 };
            seen.gave_way = outcome == Outcome::GaveWay;
            // After any other outcome there may be more to do.
            let settled = if outcome == Outcome::NothingToDo { found } else { Totals::default() };
            (seen.files, seen.delete_files) = (settled.data_files, settled.delete_files);
            seen.position_deletes = settled.position_deletes;
            seen.promotion = seen.promotion.filter(|_| outcome == Outcome::NothingToDo);
        }
        if seen.compaction.is_some() {
            return Ok(now_ms);
        }
        let context = self.shared.context.clone();
        let metadata = context.committer.load(&table.metadata_location).await?;
        if check_rewritable(&metadata).is_err() {
            return Ok(NEVER);
        }
        let totals = context.committer.totals(&metadata).await?;
        seen.files = seen.files.min(totals.data_files);
        let more = totals.data_files - seen.files;
        let promotion = promoted_after(&metadata);
        if more < compaction::MIN_SMALL_FILES as u64
            && promotion == seen.promotion
            && (totals.delete_files, totals.position_deletes) == (seen.delete_files, seen.position_deletes)
        {
            return Ok(NEVER);
        }
        let pause = COMPACTION_BACKOFF.exponential(seen.failures).as_millis() as i64;
        let is_pile = more >= FILE_GROWTH_THRESHOLD && seen.failures == 0 && !seen.gave_way;
        if !is_pile && seen.compacted_ms + pause > now_ms {
            return Ok(seen.compacted_ms + pause);
        }
        seen.compacted_ms = now_ms;
        seen.promotion = promotion;
        let (id, name, gave_way) = (table.id, format!("{database}.{}", table.name), seen.gave_way);
        let compaction = tokio::spawn(async move {
            compaction::in_background(&context, id, &name, gave_way).await.unwrap_or_else(|error| {
                tracing::info!(table = name, %error, "a compaction was postponed");
                Outcome::Failed
            })
        });
        seen.compaction = Some((AbortOnDropHandle::new(compaction), totals));
        Ok(now_ms)
    }
}
