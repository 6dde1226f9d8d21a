//! What the ledger alone says about a version of a pipe's file.
//!
//! This only saves jobs. A job screens its files again, may compare their content, and records what it finds in the ledger.

use stevedore_state::ledger::{FileLoad, LoadOutcome, StoreLedger, VersionStatus};
use stevedore_state::pipes::Pipe;
use stevedore_state::view::ReadView;
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::file_identity::FileVersion;
use stevedore_types::ids::JobId;

use crate::bound::BoundPipe;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LedgerStatus {
    New,
    /// An attempt to load this version has failed.
    Attempted,
    Changed,
    ClaimedBy(JobId),
    /// It is loaded or reverted, or has no records.
    Done,
}

pub(crate) struct PipeLedger<'a> {
    view: &'a dyn ReadView,
    ledger: StoreLedger,
    has_marks: bool,
    created_on_ms: UnixMillis,
}

impl<'a> PipeLedger<'a> {
    pub(crate) fn open(view: &'a dyn ReadView, pipe: &Pipe, bound: &BoundPipe) -> Result<Self> {
        let ledger = StoreLedger::open(view, &bound.table, std::slice::from_ref(&bound.scope.store))?;
        Ok(Self {
            view,
            has_marks: ledger.table().has_marks(view)?,
            ledger,
            created_on_ms: pipe.created_on_ms,
        })
    }

    pub(crate) fn status(&self, path: &str, version: &FileVersion) -> Result<LedgerStatus> {
        if version.size == 0 {
            return Ok(LedgerStatus::Done);
        }
        let latest = self.ledger.entry(self.view, path)?.loaded_by;
        if let Some(latest) =
            latest.filter(|latest| VersionStatus::after(Some(latest), version) == VersionStatus::Loaded)
            && (!self.has_marks
                || self.ledger.table().file_load(self.view, latest, LoadOutcome::Loaded)?.is_some())
        {
            return Ok(LedgerStatus::Done);
        }
        let loads = self.ledger.loads(self.view, path)?;
        let ended =
            |load: &FileLoad, outcome| load.outcome == outcome && load.by.version.same_content(version);
        // With the format and WHERE of another statement, a file may have been empty that is not empty for this one.
        let is_empty =
            |load: &FileLoad| ended(load, LoadOutcome::Empty) && load.by.loaded_on_ms >= self.created_on_ms;
        let status = VersionStatus::of(&loads, version);
        Ok(
            if matches!(status, VersionStatus::Loaded | VersionStatus::Reverted) || loads.iter().any(is_empty)
            {
                LedgerStatus::Done
            } else if let Some(claim) = self.ledger.entry_with_links(self.view, path)?.claims.first() {
                LedgerStatus::ClaimedBy(claim.job)
            } else if loads.iter().any(|load| ended(load, LoadOutcome::Failed)) {
                LedgerStatus::Attempted
            } else if status == VersionStatus::Changed {
                LedgerStatus::Changed
            } else {
                LedgerStatus::New
            },
        )
    }

    /// Whether any version of a file was loaded.
    pub(crate) fn has_load(&self, path: &str) -> Result<bool> {
        Ok(self.ledger.entry(self.view, path)?.loaded_by.is_some())
    }
}
