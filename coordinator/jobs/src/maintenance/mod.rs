//! Automatic table maintenance: compacts small files, expires old snapshots, and deletes their files.
//!
//! The leader checks each table whose metadata has changed, and all tables periodically. Work that is due becomes a job
//! (`compaction`) or a small commit (`history`). Neither makes a statement fail or run again: loads get the workers first, and a
//! compaction yields to a job that changes rows. Maintenance also updates the version hint, which points readers of a
//! table's directory to its current version.

pub mod compaction;
pub mod descriptions;
mod hints;
pub mod history;
mod imports;

use std::collections::{BTreeSet, HashMap};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use parking_lot::Mutex;
use stevedore_cluster::pause_point::pause_point;
use stevedore_cluster::supervisor::propagate_panic;
use stevedore_state::catalog::{self, Table};
use stevedore_state::event::Event;
use stevedore_tables::committer::{
    Moment, Totals, UnusedJournal, check_rewritable, options, promoted_after, sweep,
};
use stevedore_tables::context::Context;
use stevedore_tables::staging::Staging;
use stevedore_types::Result;
use stevedore_types::backoff::Backoff;
use stevedore_types::ids::TableId;
use tokio::sync::Semaphore;
use tokio::sync::broadcast::error::RecvError;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use self::compaction::Outcome;
use self::descriptions::Description;
#[doc(hidden)]
pub use self::hints::write_last_hints;

/// How often changed tables are checked.
const EVERY: Duration = Duration::from_secs(1);
/// How often all tables are checked.
const ALL_EVERY_MS: i64 = 3_600_000;
/// The minimum interval between compactions of a table, unless its files pile up. It doubles after each failure.
const COMPACTION_BACKOFF: Backoff = Backoff::new(Duration::from_secs(10), Duration::from_secs(2_560));
/// Files have piled up if there are this many more than at the last check.
const FILE_GROWTH_THRESHOLD: u64 = 200;
/// Snapshots expire in batches of this size, so that not every commit triggers another commit.
const EXPIRY_BATCH_SIZE: usize = 50;
/// The interval after which a smaller batch expires anyway.
const EXPIRE_EVERY_MS: i64 = 600_000;
/// The interval between searches of a table's directory for orphan files.
const SWEEP_EVERY_MS: i64 = 24 * 3_600_000;
/// The delay of the first search in a term. It is shorter, since a term may not last a day.
const FIRST_SWEEP_MS: i64 = 3_600_000;
/// Tables checked concurrently.
const CONCURRENCY: usize = 4;

/// Deletes files that tables no longer need, once they have no readers. Each coordinator deletes the files that its own
/// commits made unused, which it tracks in a journal.
#[doc(hidden)]
pub async fn delete_unused(context: Context, journal: PathBuf, shutdown: CancellationToken) -> Result<()> {
    let name = journal.display().to_string();
    let mut journal = UnusedJournal::open(journal, &context.committer).await;
    let mut rounds = context.replica.timer().interval(EVERY);
    loop {
        tokio::select! {
            () = shutdown.cancelled() => return Ok(()),
            _ = rounds.tick() => {}
        }
        if let Err(error) = journal.save(&context.committer).await {
            tracing::warn!(%error, "'{name}' cannot be written: unused files may remain for days");
        }
        if !context.committer.has_unused(context.replica.now_ms()) {
            continue;
        }
        match history::moment(&context).await {
            Ok(moment) => {
                let deleted = context.committer.delete_unused(moment).await;
                metrics::counter!("stevedore_unused_files_deleted_total").increment(deleted);
            }
            Err(error) => tracing::debug!(%error, "could not delete unused files yet"),
        }
    }
}

/// The maintenance state for one term as leader.
pub(crate) struct TableMaintenance {
    context: Context,
    seen: Mutex<HashMap<TableId, Seen>>,
    /// Limits the concurrent listings of table directories.
    listings: Arc<Semaphore>,
}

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
    expired_ms: i64,
    next_sweep_ms: Option<i64>,
    /// The running search for files that may be orphans.
    listing: Option<AbortOnDropHandle<Result<Vec<String>>>>,
}

impl TableMaintenance {
    pub(crate) fn new(context: Context) -> Self {
        Self { context, seen: Mutex::default(), listings: Arc::new(Semaphore::new(CONCURRENCY)) }
    }

    /// Runs until the term ends.
    pub(crate) async fn run(self, term: CancellationToken) {
        tokio::join!(term.run_until_cancelled(hints::keep_current(&self.context)), self.check_tables(&term));
    }

    async fn check_tables(&self, term: &CancellationToken) {
        let _imports = AbortOnDropHandle::new(tokio::spawn(imports::record_all(self.context.clone())));
        let _staged = AbortOnDropHandle::new(tokio::spawn(remove_staged_tables(self.context.clone())));
        let mut events = self.context.replica.events();
        let mut rounds = self.context.replica.timer().interval(EVERY);
        let mut changed = BTreeSet::new();
        let mut all_at_ms = 0;
        loop {
            tokio::select! {
                () = term.cancelled() => return,
                event = events.recv() => match event {
                    Ok(Event::TableChanged { table }) => drop(changed.insert(table)),
                    Ok(_) | Err(RecvError::Closed) => {}
                    Err(RecvError::Lagged(_)) => all_at_ms = 0,
                },
                _ = rounds.tick() => {
                    let now_ms = self.context.replica.now_ms();
                    if all_at_ms <= now_ms {
                        all_at_ms = now_ms + ALL_EVERY_MS;
                        changed.extend(all_tables(&self.context).unwrap_or_default().iter().map(|table| table.id));
                    }
                    // It is safe to cancel a round when the term ends.
                    tokio::select! {
                        () = term.cancelled() => return,
                        () = self.round(&mut changed) => {}
                    }
                }
            }
        }
    }

    /// Checks the changed tables. Those with work that is due later stay in `changed`.
    async fn round(&self, changed: &mut BTreeSet<TableId>) {
        pause_point("maintenance").await;
        // At level 0, a coordinator that does not support maintenance may still become leader.
        if changed.is_empty() || self.context.replica.level().unwrap_or_default() == 0 {
            return;
        }
        let moment = match history::moment(&self.context).await {
            Ok(moment) => moment,
            Err(error) => {
                tracing::debug!(%error, "maintenance was postponed");
                return;
            }
        };
        let looks = std::mem::take(changed)
            .into_iter()
            .map(|id| async move { (id, self.check_table(id, moment).await) });
        let looks: Vec<_> = looks.collect();
        let mut looks = futures::stream::iter(looks).buffer_unordered(CONCURRENCY);
        while let Some((id, result)) = looks.next().await {
            match result {
                Ok(false) => {}
                Ok(true) => drop(changed.insert(id)),
                Err(error) => tracing::info!(table = %id, %error, "maintenance of a table was postponed"),
            }
        }
    }

    /// Does the work that is due for a table. Returns whether more will be due soon.
    async fn check_table(&self, id: TableId, moment: Moment) -> Result<bool> {
        let view = self.context.replica.local();
        // An external keyed table also reports changes, but its catalog's owner maintains it.
        let Some(table) = catalog::table_by_id(&*view, id)?.filter(|table| !table.is_external()) else {
            self.seen.lock().remove(&id);
            return Ok(false);
        };
        let database = catalog::databases(&*view)?.into_iter().find(|database| database.id == table.database);
        let database = database.map(|database| database.name).unwrap_or_default();
        drop(view);
        let mut seen = self.seen.lock().remove(&id).unwrap_or_default();
        let is_pending = self.maintain_table(&table, &database, &mut seen, moment).await;
        if table.dropped_on_ms.is_none() {
            self.seen.lock().insert(id, seen);
        }
        is_pending
    }

    async fn maintain_table(
        &self,
        table: &Table,
        database: &str,
        seen: &mut Seen,
        moment: Moment,
    ) -> Result<bool> {
        let description = Description::of(table, database);
        if seen.described.as_ref() != Some(&description) {
            description.write(self.context.stores.warehouse().store()).await?;
            seen.described = Some(description);
        }
        if table.dropped_on_ms.is_some() {
            return Ok(false);
        }
        let mut is_pending = false;
        if options::is_automatic(&table.options) {
            is_pending |= self.expire(table, seen, moment).await?;
            is_pending |= self.compact(table, database, seen, moment.now_ms).await?;
            is_pending |= self.sweep(table, seen, moment.now_ms).await?;
        }
        Ok(is_pending)
    }

    async fn expire(&self, table: &Table, seen: &mut Seen, moment: Moment) -> Result<bool> {
        let context = &self.context;
        let expired = history::expired(context, table, moment).await?;
        let is_due = expired.len() >= EXPIRY_BATCH_SIZE || seen.expired_ms + EXPIRE_EVERY_MS <= moment.now_ms;
        if expired.is_empty() || !is_due {
            // Some snapshots may only be waiting for their readers to finish.
            return history::has_excess(context, table, moment.now_ms).await;
        }
        seen.expired_ms = moment.now_ms;
        let left = history::expire(context, table, &expired).await?;
        tracing::info!(
            table = table.name,
            snapshots = expired.len(),
            files = left.data.len(),
            "expired old snapshots"
        );
        metrics::counter!("stevedore_snapshots_expired_total").increment(expired.len() as u64);
        history::delete_later(context, left);
        Ok(true)
    }

    /// Deletes expired load records, and the orphan files that lost writers left in the table's directory. With a record for each
    /// commit, the listing can take minutes, so it runs in the background. Returns whether it is running.
    async fn sweep(&self, table: &Table, seen: &mut Seen, now_ms: i64) -> Result<bool> {
        if seen.listing.is_none() && *seen.next_sweep_ms.get_or_insert(now_ms + FIRST_SWEEP_MS) <= now_ms {
            seen.next_sweep_ms = Some(now_ms + SWEEP_EVERY_MS);
            let (context, table, listings) = (self.context.clone(), table.clone(), self.listings.clone());
            seen.listing = Some(AbortOnDropHandle::new(tokio::spawn(async move {
                let _permit = listings.acquire().await;
                let (records, others) = history::old_files(&context, &table).await?;
                sweep::delete_files(&context.stores.table_store(&table.metadata_location), &records).await?;
                Ok(others)
            })));
        }
        let Some(listing) = seen.listing.take_if(|listing| listing.is_finished()) else {
            return Ok(seen.listing.is_some());
        };
        let old = propagate_panic(listing.await).unwrap_or(Ok(Vec::new()))?;
        let orphans = history::orphans_among(&self.context, table, old).await?;
        history::delete_orphans(&self.context, table, &orphans).await?;
        if !orphans.is_empty() {
            tracing::info!(table = table.name, files = orphans.len(), "deleted orphan files");
        }
        Ok(false)
    }

    async fn compact(&self, table: &Table, database: &str, seen: &mut Seen, now_ms: i64) -> Result<bool> {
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
        let context = self.context.clone();
        let metadata = context.committer.load(&table.metadata_location).await?;
        if check_rewritable(&metadata).is_err() {
            return Ok(false);
        }
        let totals = context.committer.totals(&metadata).await?;
        seen.files = seen.files.min(totals.data_files);
        let more = totals.data_files - seen.files;
        let promotion = promoted_after(&metadata);
        if more < compaction::MIN_SMALL_FILES as u64
            && promotion == seen.promotion
            && (totals.delete_files, totals.position_deletes) == (seen.delete_files, seen.position_deletes)
        {
            return Ok(false);
        }
        let pause = COMPACTION_BACKOFF.exponential(seen.failures).as_millis() as i64;
        let is_pile = more >= FILE_GROWTH_THRESHOLD && seen.failures == 0 && !seen.gave_way;
        if seen.compaction.is_some() || (!is_pile && seen.compacted_ms + pause > now_ms) {
            return Ok(true);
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
        Ok(true)
    }
}

async fn remove_staged_tables(context: Context) {
    let mut rounds = context.replica.timer().interval(Duration::from_millis(ALL_EVERY_MS.unsigned_abs()));
    loop {
        rounds.tick().await;
        if let Err(error) = Staging(&context).remove_abandoned().await {
            tracing::debug!(%error, "the removal of abandoned staged tables was postponed");
        }
    }
}

fn all_tables(context: &Context) -> Result<Vec<Table>> {
    let view = context.replica.local();
    let mut tables = Vec::new();
    for database in catalog::databases(&*view)? {
        tables.extend(catalog::tables(&*view, database.id)?);
    }
    Ok(tables)
}
