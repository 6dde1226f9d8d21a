//! Whether a keyed table is current. The commands that change its tables and end its jobs keep this up to date.

use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::{JobId, TableId};
use stevedore_types::{Error, Result};

use super::{KeyedTable, build, keyed_table, keyed_tables_of, keys, record};
use crate::alerts::{self, Sender};
use crate::catalog::Table;
use crate::jobs::Job;
use crate::jobs::end::clipped;
use crate::keys::read;
use crate::view::ReadView;
use crate::write_set::WriteSet;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KeyedStatus {
    /// The time of the oldest change that is not applied. `None` if the table is current.
    pub pending_since_ms: Option<UnixMillis>,
    /// A table has at most one live refresh.
    pub running: Option<JobId>,
    pub last_refresh: Option<Refresh>,
    /// Cleared by the next success.
    pub failure: Option<Failure>,
    pub refreshes: u64,
    pub failed_refreshes: u64,
    /// Of all refreshes.
    pub rows: RowCounts,
}

/// A refresh that has committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refresh {
    pub job: JobId,
    pub started_on_ms: UnixMillis,
    pub ended_on_ms: UnixMillis,
    pub rows: RowCounts,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowCounts {
    pub inserted: u64,
    pub updated: u64,
    pub deleted: u64,
}

impl RowCounts {
    pub fn of(job: &Job) -> Self {
        Self { inserted: job.rows, updated: job.rows_updated, deleted: job.rows_deleted }
    }

    pub fn plus(self, other: Self) -> Self {
        Self {
            inserted: self.inserted.saturating_add(other.inserted),
            updated: self.updated.saturating_add(other.updated),
            deleted: self.deleted.saturating_add(other.deleted),
        }
    }
}

/// Consecutive refreshes that have failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// Of the last one.
    pub error: Error,
    pub since_ms: UnixMillis,
    pub last_ms: UnixMillis,
    pub count: u32,
}

pub fn status(view: &dyn ReadView, table: TableId) -> Result<KeyedStatus> {
    Ok(read(view, &keys::status(table))?.unwrap_or_default())
}

pub(super) fn update(
    writes: &mut WriteSet<'_>,
    table: TableId,
    change: impl FnOnce(&mut KeyedStatus, UnixMillis),
) -> Result<()> {
    let mut status = status(writes.view(), table)?;
    change(&mut status, writes.now_ms);
    writes.put(keys::status(table), &status)
}

pub(super) fn mark_pending(writes: &mut WriteSet<'_>, table: TableId) -> Result<()> {
    update(writes, table, |status, now_ms| status.pending_since_ms = status.pending_since_ms.or(Some(now_ms)))
}

pub(super) fn fail(writes: &mut WriteSet<'_>, keyed: &KeyedTable, error: &Error) -> Result<()> {
    alerts::on_failed_refresh(writes, keyed, clipped(error.clone()).to_string())?;
    update(writes, keyed.table, |status, last_ms| {
        let (since_ms, count) = status.failure.take().map_or((last_ms, 0), |old| (old.since_ms, old.count));
        let error = error.clone();
        status.failure = Some(Failure { error, since_ms, last_ms, count: count.saturating_add(1) });
        status.failed_refreshes += 1;
    })
}

/// Records that the changes before `started_on_ms` are applied. The stream must already have its new offset.
pub(super) fn succeed(
    writes: &mut WriteSet<'_>,
    keyed: &KeyedTable,
    started_on_ms: UnixMillis,
) -> Result<()> {
    alerts::resolve(writes, &Sender::KeyedTable(keyed.table), |_, _| true)?;
    let changes = record(writes.view(), keyed.definition.change_table)?;
    let is_current =
        (changes.snapshot_id, changes.schema_id) == (keyed.offset(writes.view())?, keyed.followed_schema_id);
    update(writes, keyed.table, |status, _| {
        status.failure = None;
        status.pending_since_ms = (!is_current).then_some(started_on_ms);
    })
}

/// Called before the record of any table is replaced with `table`.
pub(crate) fn before_table_change(writes: &mut WriteSet<'_>, table: &Table) -> Result<()> {
    for keyed in keyed_tables_of(writes.view(), table.id)? {
        let version = |table: &Table| (table.snapshot_id, table.schema_id, table.dropped_on_ms);
        if version(&record(writes.view(), table.id)?) != version(table) {
            mark_pending(writes, keyed.table)?;
        }
    }
    // A dropped table misses changes.
    if table.dropped_on_ms.is_some() && keyed_table(writes.view(), table.id)?.is_some() {
        mark_pending(writes, table.id)?;
    }
    Ok(())
}

/// Called when the outcome of commits to any external table is assumed. A refresh then compares the table with its offset.
pub(crate) fn check_again(writes: &mut WriteSet<'_>, table: TableId) -> Result<()> {
    keyed_table(writes.view(), table)?.map_or(Ok(()), |_| mark_pending(writes, table))
}

/// Called when any job commits or fails. The caller of a refresh reports its failure, since it may first try again.
pub(crate) fn after_job(writes: &mut WriteSet<'_>, job: &Job) -> Result<()> {
    build::forget(writes, job.id)?;
    let keyed = job.table.map(|table| keyed_table(writes.view(), table)).transpose()?.flatten();
    let Some(keyed) = keyed else { return Ok(()) };
    if status(writes.view(), keyed.table)?.running != Some(job.id) {
        return Ok(());
    }
    update(writes, keyed.table, |status, _| status.running = None)?;
    if !job.phase.is_committed() {
        return Ok(());
    }
    let (started_on_ms, rows) = (job.created_on_ms, RowCounts::of(job));
    update(writes, keyed.table, |status, ended_on_ms| {
        status.last_refresh = Some(Refresh { job: job.id, started_on_ms, ended_on_ms, rows });
        status.refreshes += 1;
        status.rows = status.rows.plus(rows);
    })?;
    succeed(writes, &keyed, started_on_ms)
}
