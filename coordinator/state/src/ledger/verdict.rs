//! What the ledger says about a version of a file. Claims, screening, pipes and VERIFY all decide by this.

use stevedore_types::Result;
use stevedore_types::file_identity::FileVersion;

use super::{FileLoad, LedgerEntry, LoadOutcome, StoreLedger, TableLedger, VersionStatus, latest_live};
use crate::view::ReadView;

#[derive(Debug, Clone)]
pub struct Verdict {
    pub status: VersionStatus,
    /// The latest load, even if it was removed, and the claims of live jobs.
    pub entry: LedgerEntry,
    /// The loads that the status depends on.
    pub loads: Vec<FileLoad>,
}

impl Verdict {
    /// Calls `other_loads` only if the latest load does not decide. `marks` is `None` if the table has none.
    pub(crate) fn of(
        view: &dyn ReadView,
        marks: Option<TableLedger>,
        entry: LedgerEntry,
        version: &FileVersion,
        other_loads: impl FnOnce() -> Result<Vec<FileLoad>>,
    ) -> Result<Self> {
        let (mut loads, outcome) = (Vec::new(), LoadOutcome::Loaded);
        match (entry.loaded_by.clone(), marks) {
            (None, _) => {}
            (Some(by), None) => loads.push(FileLoad { by, outcome, is_reverted: false, compared: None }),
            (Some(by), Some(marks)) => {
                let latest = by.id();
                loads.extend(marks.file_load(view, by, outcome)?);
                if VersionStatus::of(&loads, version) != VersionStatus::Loaded {
                    loads.extend(other_loads()?.into_iter().filter(|load| load.by.id() != latest));
                }
            }
        }
        Ok(Self { status: VersionStatus::of(&loads, version), entry, loads })
    }

    /// The last load whose rows belong in the table.
    pub fn current(&self) -> Option<&FileLoad> {
        latest_live(&self.loads)
    }

    /// The load of which a file in another store or directory is evidently a copy.
    pub fn original_of(&self, copy: &FileVersion) -> Option<&FileLoad> {
        self.loads.iter().filter(|load| load.outcome == LoadOutcome::Loaded && !load.by.purged).find(|load| {
            copy.etag.is_some() && (&load.by.version.etag, load.by.version.size) == (&copy.etag, copy.size)
        })
    }
}

/// Gives the verdicts for one listing or batch. A table's first load reads no entries.
#[derive(Debug, Clone)]
pub struct Verdicts {
    ledger: StoreLedger,
    is_empty: bool,
    has_marks: bool,
    has_links: bool,
}

impl Verdicts {
    pub fn open(view: &dyn ReadView, ledger: StoreLedger) -> Result<Self> {
        Ok(Self {
            is_empty: ledger.is_empty(view)?,
            has_marks: ledger.table().has_marks(view)?,
            has_links: ledger.has_links(view)?,
            ledger,
        })
    }

    pub fn ledger(&self) -> &StoreLedger {
        &self.ledger
    }

    pub fn is_empty(&self) -> bool {
        self.is_empty
    }

    /// Includes the loads of the symbolic links and targets that are recorded for the path.
    pub fn of(&self, view: &dyn ReadView, path: &str, version: &FileVersion) -> Result<Verdict> {
        let own = self.of_own_path(view, path, version)?;
        if own.status == VersionStatus::Loaded || !self.has_links {
            return Ok(own);
        }
        self.of_entry(view, path, version, self.ledger.entry_with_links(view, path)?)
    }

    /// For a COPY, which updates the links of its new files before it claims them.
    pub fn of_own_path(&self, view: &dyn ReadView, path: &str, version: &FileVersion) -> Result<Verdict> {
        let entry = if self.is_empty { LedgerEntry::default() } else { self.ledger.entry(view, path)? };
        self.of_entry(view, path, version, entry)
    }

    /// The verdict if the path had this entry.
    pub fn of_entry(
        &self,
        view: &dyn ReadView,
        path: &str,
        version: &FileVersion,
        entry: LedgerEntry,
    ) -> Result<Verdict> {
        let marks = self.has_marks.then(|| self.ledger.table());
        Verdict::of(view, marks, entry, version, || self.ledger.deciding_loads(view, path))
    }

    /// The attempts at this version that loaded nothing and had this outcome.
    pub fn attempts(
        &self,
        view: &dyn ReadView,
        path: &str,
        version: &FileVersion,
        outcome: LoadOutcome,
    ) -> Result<Vec<FileLoad>> {
        let mut loads = self.ledger.loads(view, path)?;
        loads.retain(|load| load.is_attempt_at(version, outcome));
        Ok(loads)
    }
}
