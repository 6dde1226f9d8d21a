//! The load history as rows: `copy_history('t')` and `system.load_history`.
//!
//! Reads the state in small steps, newest job first, so that a long history cannot exhaust a
//! coordinator's memory or occupy one of its threads.

use std::collections::BTreeSet;

use futures::StreamExt;
use stevedore_access::row_values::WITHHELD_ERROR;
use stevedore_bind::results::Value;
use stevedore_bind::rows::{MAX_ROWS, PAGE};
use stevedore_cluster::replica::Replica;
use stevedore_state::accounts::{Object, Rights};
use stevedore_state::catalog::Table;
use stevedore_state::external_catalogs;
use stevedore_state::jobs::{self, FileStatus, HistoryCursor, HistoryEntry, HistoryFile, SkipReason};
use stevedore_state::view::ReadView;
use stevedore_types::file_fate::FileFate;
use stevedore_types::file_identity::FileVersion;
use stevedore_types::ids::JobId;
use stevedore_types::privilege::Privilege;
use stevedore_types::{Error, Result};

use super::scan::{Row, RowStream, stepwise};
use crate::file_events::fates::LoadFates;

/// The database of an external table is `catalog.database`.
pub(crate) fn may_select(rights: &Rights, database: &str, table: &Table) -> Result<bool> {
    let object = match external_catalogs::split(&**rights.view(), database)? {
        Some((catalog, database)) => catalog.object(Some(database), Some(&table.name)),
        None => Object::Table(table.id),
    };
    rights.may(Privilege::Select, &object)
}

/// The details reported for a file, independent of the column layout.
struct FileDetails {
    name: String,
    status: &'static str,
    version: Option<FileVersion>,
    rows: Option<u64>,
    errors: Option<u64>,
    first_error: Option<String>,
    first_error_line: Option<u64>,
}

fn file_details(file: HistoryFile) -> FileDetails {
    match file {
        HistoryFile::Taken(file) => {
            let FileStatus { name, version, status, rows, errors, first_error, first_error_line, .. } = *file;
            FileDetails {
                name,
                status: status.as_str(),
                version: Some(version),
                rows: Some(rows),
                errors: Some(errors),
                first_error: (!first_error.is_empty()).then_some(first_error),
                first_error_line: (first_error_line > 0).then_some(first_error_line),
            }
        }
        HistoryFile::Skipped { name, reason, by } => FileDetails {
            name,
            status: reason.as_str(),
            version: None,
            rows: Some(0),
            errors: None,
            first_error: Some(match (reason, by) {
                (SkipReason::Claimed, Some(job)) => format!("not loaded: job {job} was loading it"),
                (SkipReason::Claimed, None) => "not loaded: another job was loading it".to_owned(),
                (SkipReason::AlreadyLoaded, _) => "not loaded: it was loaded before".to_owned(),
                (SkipReason::Changed, _) => {
                    "not loaded: it was loaded before, and has changed since".to_owned()
                }
                (SkipReason::Reverted, _) => "not loaded: this version was reverted".to_owned(),
                (SkipReason::Empty, _) => "not loaded: it is empty".to_owned(),
                (SkipReason::OverMaxFiles, _) => "not loaded: MAX_FILES was reached".to_owned(),
                (SkipReason::Rejected, _) => "not loaded: an earlier COPY rejected it".to_owned(),
            }),
            first_error_line: None,
        },
    }
}

fn withhold_error(entry: &mut HistoryEntry) {
    if let HistoryFile::Taken(file) = &mut entry.file
        && !file.first_error.is_empty()
    {
        WITHHELD_ERROR.clone_into(&mut file.first_error);
    }
}

/// The current state of each entry's file. The entries of a page belong to one job.
fn file_fates(view: &dyn ReadView, table: &Table, page: &[HistoryEntry]) -> Result<Vec<FileFate>> {
    let Some(first) = page.first() else { return Ok(Vec::new()) };
    let job = jobs::job(view, first.job)?.ok_or_else(|| {
        Error::internal(format!("the load history lists job {}, which has no record", first.job))
    })?;
    let fates = LoadFates::new(view, &job, Some(table))?;
    page.iter()
        .map(|entry| match &entry.file {
            HistoryFile::Taken(file) => fates.of_claimed(file),
            HistoryFile::Skipped { name, reason, .. } => fates.of_skipped(name, *reason),
        })
        .collect()
}

fn copy_history_row(_: &(String, Table), entry: HistoryEntry, fate: FileFate) -> Vec<Value> {
    let HistoryEntry { job, ended_on_ms, file, .. } = entry;
    let file = file_details(file);
    let version = file.version.as_ref();
    vec![
        file.name.into(),
        version.map(|version| version.size).into(),
        version.map(|version| version.last_modified_ms).into(),
        version.and_then(|version| version.etag.clone()).into(),
        file.rows.into(),
        file.errors.into(),
        file.first_error.into(),
        file.first_error_line.into(),
        file.status.into(),
        job.to_string().into(),
        ended_on_ms.into(),
        fate.as_str().into(),
    ]
}

fn load_history_row((database, table): &(String, Table), entry: HistoryEntry, fate: FileFate) -> Vec<Value> {
    let HistoryEntry { job, ended_on_ms, snapshot_id, file } = entry;
    let file = file_details(file);
    let version = file.version.as_ref();
    vec![
        database.clone().into(),
        table.name.clone().into(),
        file.name.into(),
        file.status.into(),
        file.rows.into(),
        file.errors.into(),
        file.first_error.into(),
        file.first_error_line.into(),
        job.to_string().into(),
        version.and_then(|version| version.etag.clone()).into(),
        version.map(|version| version.size).into(),
        version.map(|version| version.last_modified_ms).into(),
        ended_on_ms.into(),
        snapshot_id.into(),
        fate.as_str().into(),
    ]
}

/// The scan position in one table's history.
#[derive(Default)]
struct Position {
    after: Option<HistoryCursor>,
    is_at_end: bool,
    latest_run: Option<JobId>,
    /// Skipped files that were already returned for a later run.
    shown: BTreeSet<(SkipReason, String)>,
}

impl Position {
    /// Whether an entry only repeats what later runs report.
    fn is_repetition(&mut self, entry: &HistoryEntry) -> bool {
        let is_latest = *self.latest_run.get_or_insert(entry.job) == entry.job;
        match &entry.file {
            HistoryFile::Taken(_) | HistoryFile::Skipped { reason: SkipReason::Claimed, .. } => false,
            HistoryFile::Skipped { reason, .. } if reason.is_routine() => !is_latest,
            HistoryFile::Skipped { name, reason, .. } => {
                if self.shown.len() >= MAX_ROWS {
                    self.shown.clear();
                }
                !self.shown.insert((*reason, name.clone()))
            }
        }
    }
}

/// Without `is_readable`, errors are withheld, since they quote values that the user may not SELECT.
fn history_rows(
    replica: &Replica,
    table: (String, Table),
    is_readable: bool,
    to_row: fn(&(String, Table), HistoryEntry, FileFate) -> Row,
) -> RowStream<'_> {
    let mut position = Position::default();
    stepwise(move || {
        if position.is_at_end {
            return Ok(None);
        }
        let view = replica.local();
        let (mut entries, after) = jobs::load_history(&*view, &table.1, position.after, PAGE)?;
        position.after = after;
        position.is_at_end = after.is_none();
        entries.retain(|entry| !position.is_repetition(entry));
        if !is_readable {
            entries.iter_mut().for_each(withhold_error);
        }
        let fates = file_fates(&*view, &table.1, &entries)?;
        Ok(Some(entries.into_iter().zip(fates).map(|(entry, fate)| to_row(&table, entry, fate)).collect()))
    })
}

/// `copy_history`: all rows of one table, or the newest `limit`.
pub(crate) fn copy_history_rows(replica: &Replica, table: Table, limit: Option<u64>) -> RowStream<'_> {
    let rows = history_rows(replica, (String::new(), table), true, copy_history_row);
    rows.take(limit.map_or(usize::MAX, |limit| limit as usize)).boxed()
}

/// `system.load_history`. The user may see more tables than they can read.
pub(super) fn load_history_rows<'a>(
    replica: &'a Replica,
    rights: &Rights,
    tables: Vec<(String, Table)>,
) -> Result<RowStream<'a>> {
    let mut histories = Vec::new();
    for (database, table) in tables {
        let is_readable = may_select(rights, &database, &table)?;
        histories.push(history_rows(replica, (database, table), is_readable, load_history_row));
    }
    Ok(futures::stream::iter(histories).flatten().boxed())
}
