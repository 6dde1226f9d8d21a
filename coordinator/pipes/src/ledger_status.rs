//! What the ledger's verdict on a version of a file means for a pipe.
//!
//! This only saves jobs. A job screens its files again, may compare their content, and records what it finds in the ledger.

use stevedore_jobs::planner::source_ledger::SourceLedger;
use stevedore_state::ledger::{LoadOutcome, Verdict, Verdicts, VersionStatus};
use stevedore_state::pipes::{self, Pipe};
use stevedore_state::view::ReadView;
use stevedore_types::Result;
use stevedore_types::file_identity::{FileVersion, OnChange};
use stevedore_types::ids::JobId;

use crate::bound::BoundPipe;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LedgerStatus {
    /// The statement loads this version.
    New,
    /// The table has another version, and ON_CHANGE does not load this one.
    Changed,
    /// It would replace another version, but has no records.
    Emptied,
    ClaimedBy(JobId),
    /// It is loaded or reverted, or has no records.
    Done,
}

pub(crate) struct PipeLedger<'a> {
    view: &'a dyn ReadView,
    pipe: &'a Pipe,
    bound: &'a BoundPipe,
    verdicts: Verdicts,
}

impl<'a> PipeLedger<'a> {
    pub(crate) fn open(view: &'a dyn ReadView, pipe: &'a Pipe, bound: &'a BoundPipe) -> Result<Self> {
        let verdicts = SourceLedger::open(view, &bound.table, &bound.source)?.verdicts;
        Ok(Self { view, pipe, bound, verdicts })
    }

    pub(crate) fn verdicts(&self) -> &Verdicts {
        &self.verdicts
    }

    pub(crate) fn status(&self, path: &str, version: &FileVersion) -> Result<LedgerStatus> {
        self.interpret(&self.verdicts.of(self.view, path, version)?, path, version)
    }

    /// A listing cannot tell a purged file from an identical one that was delivered in the same second.
    pub(crate) fn status_of_listed(&self, path: &str, version: &FileVersion) -> Result<LedgerStatus> {
        let verdict = self.verdicts.of(self.view, path, version)?;
        let may_be_new = self.bound.purges
            && verdict.status == VersionStatus::Loaded
            && verdict.current().is_some_and(|load| load.by.purged && load.by.version.version.is_some());
        if may_be_new { Ok(LedgerStatus::New) } else { self.interpret(&verdict, path, version) }
    }

    fn interpret(&self, verdict: &Verdict, path: &str, version: &FileVersion) -> Result<LedgerStatus> {
        let (on_change, is_changed) = (self.bound.on_change, verdict.status == VersionStatus::Changed);
        Ok(if matches!(verdict.status, VersionStatus::Loaded | VersionStatus::Reverted) {
            LedgerStatus::Done
        } else if version.size == 0 || self.was_empty(path, version)? {
            // With a SELECT, the file may be in a partition that the pipe does not load.
            let is_empty = version.size == 0 || self.bound.transform.is_none();
            let keeps_old_rows = is_empty && is_changed && on_change == Some(OnChange::Replace);
            if keeps_old_rows {
                LedgerStatus::Emptied
            } else if version.size == 0 && !self.was_empty(path, version)? {
                // A job reports it, and applies ON_WARNING.
                LedgerStatus::New
            } else {
                LedgerStatus::Done
            }
        } else if let Some(claim) = verdict.entry.claims.first() {
            LedgerStatus::ClaimedBy(claim.job)
        } else if is_changed && !on_change.is_some_and(OnChange::loads) {
            LedgerStatus::Changed
        } else {
            LedgerStatus::New
        })
    }

    /// With the format and WHERE of another statement, a file may have been empty that is not empty for this one.
    fn was_empty(&self, path: &str, version: &FileVersion) -> Result<bool> {
        pipes::was_empty(self.view, self.pipe.id, &self.bound.digest, path, version)
    }

    /// Whether the version has content that no load has read. An empty file returns whenever the statement changes.
    pub(crate) fn is_unread(&self, path: &str, version: &FileVersion) -> Result<bool> {
        Ok(version.size > 0
            && matches!(self.status(path, version)?, LedgerStatus::New | LedgerStatus::Changed)
            && self.verdicts.attempts(self.view, path, version, LoadOutcome::Empty)?.is_empty())
    }

    pub(crate) fn has_failed(&self, path: &str, version: &FileVersion) -> Result<bool> {
        Ok(!self.verdicts.attempts(self.view, path, version, LoadOutcome::Failed)?.is_empty())
    }

    /// Whether any version of a file was loaded.
    pub(crate) fn has_load(&self, path: &str) -> Result<bool> {
        Ok(self.verdicts.ledger().entry(self.view, path)?.loaded_by.is_some())
    }
}
