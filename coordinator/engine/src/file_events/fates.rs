//! The current state of the files that one load has listed. Later loads and REVERT can have changed it since.

use serde::Deserialize;
use stevedore_state::catalog::Table;
use stevedore_state::jobs::{self, FileStatus, FileStatusKind, Job, SkipReason};
use stevedore_state::ledger::{LoadId, TableLedger};
use stevedore_state::view::ReadView;
use stevedore_types::Result;
use stevedore_types::file_fate::FileFate;

use super::{Event, recorded};

/// The state in which a committed job leaves a file, from the name of its status or skip reason on the wire.
pub fn fate_from_wire(name: &str) -> Option<FileFate> {
    let name = serde_json::Value::from(name);
    match FileStatusKind::deserialize(&name) {
        Ok(status) => Some(fate_when_committed(status)),
        Err(_) => SkipReason::deserialize(&name).ok().map(fate_when_skipped),
    }
}

fn fate_when_committed(status: FileStatusKind) -> FileFate {
    match status {
        FileStatusKind::Pending => FileFate::Pending,
        FileStatusKind::Loaded => FileFate::Loaded,
        FileStatusKind::PartiallyLoaded => FileFate::PartiallyLoaded,
        FileStatusKind::Failed => FileFate::Held,
        FileStatusKind::Empty => FileFate::Empty,
    }
}

fn fate_when_skipped(reason: SkipReason) -> FileFate {
    match reason {
        SkipReason::Claimed | SkipReason::OverMaxFiles => FileFate::Pending,
        SkipReason::AlreadyLoaded => FileFate::Loaded,
        SkipReason::Empty => FileFate::Empty,
        SkipReason::Changed | SkipReason::Rejected => FileFate::Held,
        SkipReason::Reverted => FileFate::Removed,
    }
}

pub(crate) struct LoadFates<'a> {
    view: &'a dyn ReadView,
    job: &'a Job,
    /// `None` if the table was dropped or truncated after the load.
    table: Option<&'a Table>,
    /// The names of skipped files are relative to this directory.
    folder: String,
}

impl<'a> LoadFates<'a> {
    pub(crate) fn new(view: &'a dyn ReadView, job: &'a Job, table: Option<&'a Table>) -> Result<Self> {
        let folder = jobs::load_options(view, job.id)?.naming.folder;
        Ok(Self { view, job, table, folder })
    }

    /// If the load has committed the file's rows, the state is that of those rows, whatever other versions have loaded since.
    pub(crate) fn of_claimed(&self, file: &FileStatus) -> Result<FileFate> {
        let fate = match fate_when_committed(file.status) {
            fate @ (FileFate::Loaded | FileFate::PartiallyLoaded) if self.job.phase.is_committed() => {
                return self.unless_removed(file, fate);
            }
            FileFate::Loaded | FileFate::PartiallyLoaded => FileFate::Pending,
            fate => fate,
        };
        let Some(other) = self.latest_result(&file.path)? else { return Ok(fate) };
        Ok(if other.supersedes(Some(&file.version), self.is_later(&other)) {
            other.status.fate()
        } else {
            fate
        })
    }

    pub(crate) fn of_skipped(&self, name: &str, reason: SkipReason) -> Result<FileFate> {
        let is_about_earlier_load = matches!(reason, SkipReason::AlreadyLoaded | SkipReason::Reverted);
        if is_about_earlier_load && self.table.is_none() {
            return Ok(FileFate::Removed);
        }
        Ok(match self.latest_result(&format!("{}{name}", self.folder))? {
            Some(other) if is_about_earlier_load || self.is_later(&other) => other.status.fate(),
            _ => fate_when_skipped(reason),
        })
    }

    fn unless_removed(&self, file: &FileStatus, fate: FileFate) -> Result<FileFate> {
        let Some(table) = self.table else { return Ok(FileFate::Removed) };
        let removal =
            TableLedger::of(table).removal(self.view, LoadId { job: self.job.id, file: file.file })?;
        Ok(if removal.is_some() { FileFate::Removed } else { fate })
    }

    /// The newest committed load of a path that did not fail.
    fn latest_result(&self, path: &str) -> Result<Option<Event>> {
        let Some(table) = self.table else { return Ok(None) };
        let events = recorded(self.view, table, self.job.store, path)?;
        Ok(events.into_iter().find(|event| event.status.is_result()))
    }

    fn is_later(&self, event: &Event) -> bool {
        event.on_ms > self.job.created_on_ms
    }
}
