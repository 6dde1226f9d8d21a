//! The load history as rows: `copy_history('t')` and `system.load_history`.
//!
//! Reads the state in small steps and returns pages of bounded size, newest job first, so that a long history cannot exhaust a
//! coordinator's memory or occupy one of its threads.

use std::collections::{BTreeSet, VecDeque};

use arrow::array::RecordBatch;
use arrow::compute::concat_batches;
use stevedore_cluster::replica::Replica;
use stevedore_parser::ScanFilter;
use stevedore_state::accounts::{Object, Rights};
use stevedore_state::catalog::Table;
use stevedore_state::external_catalogs;
use stevedore_state::jobs::{self, FileStatus, HistoryCursor, HistoryEntry, HistoryFile, SkipReason};
use stevedore_types::Result;
use stevedore_types::file_identity::FileVersion;
use stevedore_types::ids::{JobId, TableId};
use stevedore_types::privilege::Privilege;

use crate::access::row_values::WITHHELD_ERROR;
use crate::columns::system::{COPY_HISTORY, LOAD_HISTORY};
use crate::results::{Columns, Value, schema_of};
use crate::rows::{MAX_ROWS, PAGE, PagedScan, RowBuffer};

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

fn copy_history_row(_: &(String, Table), entry: HistoryEntry) -> Vec<Value> {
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
    ]
}

fn load_history_row((database, table): &(String, Table), entry: HistoryEntry) -> Vec<Value> {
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
    ]
}

/// A sequential scan of the histories of several tables.
pub(crate) struct HistoryScan {
    columns: Columns,
    row: fn(&(String, Table), HistoryEntry) -> Vec<Value>,
    /// Tables with their databases. The first is being read.
    tables: VecDeque<(String, Table)>,
    /// The tables whose errors are withheld, since they quote values that the user may not SELECT.
    unreadable: BTreeSet<TableId>,
    position: Position,
    /// Rows that may still be returned.
    remaining: u64,
}

/// The scan position in one table's history.
#[derive(Default)]
struct Position {
    /// Entries that were read from the state and not returned yet.
    entries: VecDeque<HistoryEntry>,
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

impl HistoryScan {
    /// `copy_history`: all rows of one table, or the newest `limit`.
    pub(crate) fn of_table(table: Table, limit: Option<u64>) -> Self {
        let all = Self::of_tables(vec![(String::new(), table)]);
        Self { columns: COPY_HISTORY, row: copy_history_row, remaining: limit.unwrap_or(u64::MAX), ..all }
    }

    /// `system.load_history`.
    pub(crate) fn of_tables(tables: Vec<(String, Table)>) -> Self {
        Self {
            columns: LOAD_HISTORY,
            row: load_history_row,
            tables: tables.into(),
            unreadable: BTreeSet::new(),
            position: Position::default(),
            remaining: u64::MAX,
        }
    }

    /// Restricts the scan for a user, who may see more tables than they can read.
    pub(crate) fn for_user(mut self, rights: &Rights) -> Result<Self> {
        for (database, table) in &self.tables {
            if !may_select(rights, database, table)? {
                self.unreadable.insert(table.id);
            }
        }
        Ok(self)
    }
}

impl PagedScan for HistoryScan {
    const NAME: &str = "the load history";
    const HINT: &str = "add WHERE or LIMIT to the SELECT that reads the history, before any join, or use \
                        copy_history('table', result_limit => 1000)";

    fn restrict(&mut self, filter: &ScanFilter) {
        if let (None, Some(limit)) = (&filter.sql, filter.limit) {
            self.remaining = self.remaining.min(limit);
        }
        let is_column = |name: &str| self.columns.iter().any(|(column, _)| *column == name);
        for (column, value) in filter.equalities.iter().filter(|(column, _)| is_column(column)) {
            match column.as_str() {
                "database" => self.tables.retain(|(database, _)| database == value),
                "table_name" => self.tables.retain(|(_, table)| table.name == *value),
                _ => {}
            }
        }
    }

    fn is_done(&self) -> bool {
        self.tables.is_empty() || self.remaining == 0
    }

    async fn next_page(&mut self, replica: &Replica) -> Result<RecordBatch> {
        let mut rows = RowBuffer::new(self.columns, MAX_ROWS);
        while let Some(table) = self.tables.front().filter(|_| self.remaining > 0) {
            let position = &mut self.position;
            if let Some(entry) = position.entries.front() {
                if !rows.push((self.row)(table, entry.clone()))? {
                    break;
                }
                position.entries.pop_front();
                self.remaining -= 1;
            } else if position.is_at_end {
                self.tables.pop_front();
                self.position = Position::default();
            } else {
                let (mut entries, after) =
                    jobs::load_history(&*replica.local(), &table.1, position.after, PAGE)?;
                entries.retain(|entry| !position.is_repetition(entry));
                if self.unreadable.contains(&table.1.id) {
                    entries.iter_mut().for_each(withhold_error);
                }
                (position.entries, position.after, position.is_at_end) =
                    (entries.into(), after, after.is_none());
                tokio::task::yield_now().await;
            }
        }
        Ok(concat_batches(&schema_of(self.columns), &rows.finish()?)?)
    }
}
