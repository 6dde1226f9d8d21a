//! Automatic table maintenance: compacts small files, expires old snapshots, and deletes their files.
//!
//! The leader checks a table when it has changed, or when its last check said so. Work that is due becomes a job
//! (`compaction`) or a small commit (`history`). Neither makes a statement fail or run again: loads get the workers first, and a
//! compaction yields to a job that changes rows. Maintenance also updates the version hint, which points readers of a
//! table's directory to its current version.

pub mod compaction;
pub mod descriptions;
mod expiry;
mod hints;
pub mod history;
mod imports;
mod table;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use stevedore_cluster::{background, watched};
use stevedore_state::catalog::{self, Table};
use stevedore_tables::committer::{Moment, UnusedJournal};
use stevedore_tables::context::Context;
use stevedore_tables::staging::Staging;
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::TableId;
use tokio::sync::{Mutex, Semaphore};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

pub use self::hints::write_last_hints;
use self::table::MaintainedTable;

/// The minimum interval between the checks of a table.
const EVERY: Duration = Duration::from_secs(1);
const EVERY_MS: i64 = EVERY.as_millis() as i64;
const STAGED_TABLES_EVERY: Duration = Duration::from_secs(3_600);
/// Tables checked concurrently.
const CONCURRENCY: usize = 4;

/// Deletes files that tables no longer need, once they have no readers. Each coordinator deletes the files that its own
/// commits made unused, which it tracks in a journal.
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
    started_ms: UnixMillis,
    checks: Semaphore,
    /// Limits the concurrent listings of table directories.
    listings: Arc<Semaphore>,
    hint_writes: Semaphore,
    last_moment: Mutex<Option<Moment>>,
}

impl TableMaintenance {
    pub(crate) fn new(context: Context) -> Self {
        Self {
            started_ms: context.replica.now_ms(),
            context,
            checks: Semaphore::new(CONCURRENCY),
            listings: Arc::new(Semaphore::new(CONCURRENCY)),
            hint_writes: Semaphore::new(hints::CONCURRENCY),
            last_moment: Mutex::default(),
        }
    }

    /// Runs until the term ends.
    pub(crate) async fn run(self, term: CancellationToken) {
        let _imports = AbortOnDropHandle::new(tokio::spawn(imports::record_all(self.context.clone())));
        let _staged = AbortOnDropHandle::new(tokio::spawn(remove_staged_tables(self.context.clone())));
        let shared = Arc::new(self);
        // The owner of an external catalog maintains its tables.
        let select = |table: Table| (!table.is_external()).then_some(table.id);
        let maintain = |table: TableId| shared.clone().maintain(table);
        term.run_until_cancelled(background::for_each(
            &shared.context.replica,
            watched::tables(),
            select,
            maintain,
        ))
        .await;
    }

    async fn maintain(self: Arc<Self>, table: TableId) {
        tokio::join!(
            hints::keep_current(&self.context, &self.hint_writes, table),
            MaintainedTable::new(&self, table).run()
        );
    }

    /// Reads all live jobs, so the tables that are checked in the same second share it.
    async fn moment(&self) -> Result<Moment> {
        let mut last = self.last_moment.lock().await;
        let second = self.context.replica.now_ms() / EVERY_MS;
        if let Some(moment) = last.filter(|moment| moment.now_ms / EVERY_MS == second) {
            return Ok(moment);
        }
        let moment = history::moment(&self.context).await?;
        *last = Some(moment);
        Ok(moment)
    }
}

async fn remove_staged_tables(context: Context) {
    let mut rounds = context.replica.timer().interval(STAGED_TABLES_EVERY);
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
