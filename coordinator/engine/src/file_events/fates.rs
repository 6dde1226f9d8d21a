//! The current state of the files that one load has listed. Later loads and REVERT can have changed it since.

use stevedore_state::catalog::Table;
use stevedore_state::jobs::{self, FileStatus, FileStatusKind, Job, SkipReason};
use stevedore_state::ledger::{LoadId, TableLedger};
use stevedore_state::view::ReadView;
use stevedore_types::Result;
use stevedore_types::file_fate::FileFate;

use super::{Event, recorded};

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
        let is_committed = self.job.phase.is_committed();
        let fate = match file.status {
            FileStatusKind::Loaded if is_committed => return self.unless_removed(file, FileFate::Loaded),
            FileStatusKind::PartiallyLoaded if is_committed => {
                return self.unless_removed(file, FileFate::PartiallyLoaded);
            }
            FileStatusKind::Pending | FileStatusKind::Loaded | FileStatusKind::PartiallyLoaded => {
                FileFate::Pending
            }
            FileStatusKind::Failed => FileFate::Held,
            FileStatusKind::Empty => FileFate::Empty,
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_derive_the_same_states_from_the_reasons_on_the_wire() {
        use SkipReason::{AlreadyLoaded, Changed, Claimed, Empty, OverMaxFiles, Rejected, Reverted};
        for reason in [AlreadyLoaded, Changed, Claimed, Empty, OverMaxFiles, Rejected, Reverted] {
            assert_eq!(FileFate::from_job_status(reason.as_str()), Some(fate_when_skipped(reason)));
        }
    }
}
