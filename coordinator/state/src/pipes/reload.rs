//! What tells a pipe that it is about to load its files a second time. Feature level 3.

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::JobId;

use super::progress::{Changes, request_listing};
use super::{Pipe, Scope, keys, pipes};
use crate::catalog::{self, Table};
use crate::jobs::{self, Job, JobKind, JobSpec};
use crate::keys::{decode, dropped_tables, filled_by_pipes, first_query_job, read, read_all, tables};
use crate::ledger::{LoadHistory, TableLedger};
use crate::view::ReadView;
use crate::write_set::WriteSet;

/// The earlier targets of a pipe, and the dropped tables of a name, that are considered.
const MAX_EARLIER: usize = 8;

/// A table and location that a pipe had before.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EarlierTarget {
    pub history: LoadHistory,
    /// When the pipe last loaded a file, at the time of the change.
    pub last_load_ms: Option<UnixMillis>,
}

/// Newest first. They are kept by name, so they outlast DROP PIPE.
pub fn earlier_targets(view: &dyn ReadView, pipe: &Pipe) -> Result<Vec<EarlierTarget>> {
    Ok(read(view, &keys::earlier_targets(&pipe.name))?.unwrap_or_default())
}

/// The dropped tables that had a table's name, newest first. None count once it has been truncated.
pub fn replaced_tables(view: &dyn ReadView, table: &Table) -> Result<Vec<Table>> {
    let mut found = Vec::new();
    if table.ledger_generation > 1 {
        return Ok(found);
    }
    for (key, value) in view.scan(&dropped_tables(table.database, &table.name), None, MAX_EARLIER)? {
        found.extend(catalog::table_by_id(view, decode(&key, &value)?)?);
    }
    Ok(found)
}

/// Whether a table has no rows, and no query is about to give it some.
pub fn is_empty_table(view: &dyn ReadView, table: &Table) -> Result<bool> {
    let mut is_empty = if table.is_external() { table.snapshot_id.is_none() } else { table.num_rows == 0 };
    for id in jobs::live_jobs_of_table(view, table.id)? {
        is_empty &=
            jobs::job(view, id)?.is_none_or(|job| !matches!(job.kind, JobKind::Insert | JobKind::Merge));
    }
    Ok(is_empty)
}

/// Whether a table was empty when a pipe began to load it, and has only received the files of pipes since.
pub fn is_filled_by_pipes(view: &dyn ReadView, table: &Table) -> Result<bool> {
    Ok(view.get(&filled_by_pipes(table.id, table.ledger_generation))?.is_some())
}

/// The first job that gave a table the rows of a query.
pub fn first_query(view: &dyn ReadView, table: &Table) -> Result<Option<JobId>> {
    read(view, &first_query_job(table.id, table.ledger_generation))
}

/// The first batches of several pipes may share a commit, after which none of them appears to be the first.
pub(super) fn before_batch(writes: &mut WriteSet<'_>, spec: &JobSpec) -> Result<()> {
    if writes.level()? >= 3
        && let Some(id) = spec.table
        && let Some(table) = catalog::table_by_id(writes.view(), id)?
        && table.num_rows == 0
        && !table.is_external()
    {
        writes.put(filled_by_pipes(id, table.ledger_generation), &())?;
    }
    Ok(())
}

/// Updates the origins and the pipes of a table to which a job has committed.
pub(crate) fn after_commit(
    writes: &mut WriteSet<'_>,
    job: &Job,
    spec: &JobSpec,
    ledger: TableLedger,
) -> Result<()> {
    let Some(table) = catalog::table_by_id(writes.view(), ledger.table)? else { return Ok(()) };
    crate::rebuilds::after_commit(writes, &table, job, spec)?;
    let (key, options) =
        (filled_by_pipes(table.id, table.ledger_generation), jobs::load_options(writes.view(), job.id)?);
    let adds_rows = job.rows > 0 && matches!(job.kind, JobKind::Copy | JobKind::Insert | JobKind::Merge);
    let (is_first, is_filled) =
        (table.num_rows == job.rows && !table.is_external(), writes.view().get(&key)?.is_some());
    if matches!(job.kind, JobKind::Insert | JobKind::CreateTableAs)
        && first_query(writes.view(), &table)?.is_none()
    {
        writes.put(first_query_job(table.id, table.ledger_generation), &job.id)?;
    }
    if job.kind == JobKind::Revert {
        // Files that were skipped as changed can load now.
        let mut of_table = pipes(writes.view())?.into_iter().filter(|pipe| pipe.scope.ledger.0 == table.uuid);
        of_table.try_for_each(|pipe| request_listing(writes, pipe))?;
    } else if adds_rows && (is_first || is_filled) {
        let has_location = |pipe: &Pipe| {
            spec.store.as_ref() == Some(&pipe.scope.store) && options.naming.folder == pipe.scope.folder
        };
        let is_piped = options.pipe.is_some()
            || (spec.store.is_some() && pipes(writes.view())?.iter().any(has_location));
        match (is_piped, is_filled) {
            (true, false) => writes.put(key, &())?,
            (false, true) => writes.delete(key),
            _ => {}
        }
    }
    Ok(())
}

impl Changes<'_, '_> {
    /// Remembers a scope that the pipe no longer has.
    pub(super) fn leave_scope(&mut self, scope: &Scope) -> Result<()> {
        if self.writes.level()? < 3 {
            return Ok(());
        }
        self.progress.may_reload = false;
        let (uuid, generation) = scope.ledger;
        let tables: Vec<Table> = read_all(self.writes.view(), &tables())?;
        let Some(table) = tables.iter().rfind(|table| table.uuid == uuid) else { return Ok(()) };
        let history = LoadHistory {
            table: table.id,
            generation,
            store: scope.store.clone(),
            folder: scope.folder.clone(),
        };
        let mut targets = earlier_targets(self.writes.view(), &self.pipe)?;
        let known_ms = targets
            .extract_if(.., |target| target.history == history)
            .last()
            .and_then(|target| target.last_load_ms);
        let last_load_ms = self.progress.last_load.as_ref().map(|(ms, _)| *ms).or(known_ms);
        targets.insert(0, EarlierTarget { history, last_load_ms });
        targets.truncate(MAX_EARLIER);
        self.writes.put(keys::earlier_targets(&self.pipe.name), &targets)
    }
}
