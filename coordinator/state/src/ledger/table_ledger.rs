//! What a table's ledger records by job and by load, whatever names the files have. Feature level 2.
//!
//! These records outlive the jobs, and last until TRUNCATE.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::checksum::FileChecksum;
use stevedore_types::ids::{FileIndex, JobId, TableId};

use super::{Comparison, FileLoad, LoadId, LoadOutcome, LoadedBy, Removal};
use crate::catalog::Table;
use crate::jobs::Job;
use crate::keys::{self, Key};
use crate::pipes::PipeId;
use crate::view::ReadView;
use crate::write_set::WriteSet;

const CHECKSUMS_PER_PAGE: u32 = 64;

/// The checksums of some files of a job, by file index.
pub type Checksums = BTreeMap<u32, u64>;

/// One generation of a table's ledger.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TableLedger {
    pub(crate) table: TableId,
    pub(crate) generation: u64,
}

/// How the paths of a job's files become the names that users see.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileNaming {
    /// Names are relative to this directory.
    pub folder: String,
    /// Names omit a query string.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_url: bool,
}

impl FileNaming {
    pub fn name_of<'a>(&self, path: &'a str) -> &'a str {
        let name = path.strip_prefix(&self.folder).unwrap_or(path);
        name.split_once('?').filter(|_| self.is_url).map_or(name, |(name, _)| name)
    }
}

/// A committed COPY that wrote rows with their sources.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadDetails {
    pub naming: FileNaming,
    /// The UUID of the table that has its rejected rows. Unlike an id, it is the same after a restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rejects: Option<uuid::Uuid>,
    /// The pipe whose batch it was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pipe: Option<PipeId>,
}

/// What became of a load. Most loads have no such record.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct LoadMarks {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) removal: Option<Removal>,
    /// Takes effect when that job commits in that round, so that one small command removes any number of loads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) pending: Option<(JobId, u32, Removal)>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) compared: Option<Comparison>,
}

impl TableLedger {
    pub fn of(table: &Table) -> Self {
        Self { table: table.id, generation: table.ledger_generation }
    }

    pub fn of_job(job: &Job) -> Option<Self> {
        job.table.map(|table| Self { table, generation: job.ledger_generation })
    }

    /// Returns `None` if the job wrote no rows, or did not record their sources.
    pub fn details(self, view: &dyn ReadView, job: JobId) -> Result<Option<LoadDetails>> {
        keys::read(view, &keys::load_details(self.table, self.generation, job))
    }

    pub(crate) fn put_details(
        self,
        writes: &mut WriteSet<'_>,
        job: JobId,
        details: &LoadDetails,
    ) -> Result<()> {
        writes.put(keys::load_details(self.table, self.generation, job), details)
    }

    /// Whether a load recorded the sources of its rows, and every later job has preserved them.
    pub fn has_sources(self, view: &dyn ReadView, load: &LoadedBy) -> Result<bool> {
        let dropped: Option<u64> = keys::read(view, &keys::sources_dropped(self.table, self.generation))?;
        Ok(dropped < Some(load.commit_number) && self.details(view, load.job)?.is_some())
    }

    /// Applies to all loads that have committed so far.
    pub(crate) fn drop_sources(self, writes: &mut WriteSet<'_>) -> Result<()> {
        let commit_number = writes.count(|counters| counters.commits)?;
        writes.put(keys::sources_dropped(self.table, self.generation), &commit_number)
    }

    /// Whether any load was removed or compared. If not, a file's latest load alone determines its status.
    pub(crate) fn has_marks(self, view: &dyn ReadView) -> Result<bool> {
        Ok(!view.scan(&keys::load_marks(self.table, self.generation), None, 1)?.is_empty())
    }

    fn marks_key(self, load: LoadId) -> Key {
        keys::load_marks(self.table, self.generation).job(load.job).u32(load.file.0)
    }

    fn marks(self, view: &dyn ReadView, load: LoadId) -> Result<LoadMarks> {
        let mut marks: LoadMarks = keys::read(view, &self.marks_key(load))?.unwrap_or_default();
        if let Some((job, round, removal)) = marks.pending
            && keys::read(view, &keys::committed_removal(self.table, self.generation, job))? == Some(round)
        {
            (marks.removal, marks.pending) = (Some(removal), None);
        }
        Ok(marks)
    }

    pub(crate) fn mark(
        self,
        writes: &mut WriteSet<'_>,
        load: LoadId,
        change: impl FnOnce(&mut LoadMarks),
    ) -> Result<()> {
        let mut marks = self.marks(writes.view(), load)?;
        change(&mut marks);
        writes.put(self.marks_key(load), &marks)
    }

    pub fn removal(self, view: &dyn ReadView, load: LoadId) -> Result<Option<Removal>> {
        Ok(self.marks(view, load)?.removal)
    }

    /// The jobs that have removed loads of `job`, according to its first `limit` marks. `None` stands for jobs that are no longer known.
    pub fn removers(self, view: &dyn ReadView, job: JobId, limit: usize) -> Result<BTreeSet<Option<JobId>>> {
        let mut removers = BTreeSet::new();
        for (key, value) in view.scan(&keys::load_marks(self.table, self.generation).job(job), None, limit)? {
            let stored: LoadMarks = keys::decode(&key, &value)?;
            let current = self.marks(view, LoadId { job, file: FileIndex(keys::last_u32(&key)?) })?;
            if current.removal.is_some() {
                removers.insert(stored.pending.filter(|_| current.pending.is_none()).map(|(by, ..)| by));
            }
        }
        Ok(removers)
    }

    /// Adds what became of a load. Returns `None` if it is forgotten.
    pub(crate) fn file_load(
        self,
        view: &dyn ReadView,
        by: LoadedBy,
        outcome: LoadOutcome,
    ) -> Result<Option<FileLoad>> {
        let LoadMarks { removal, compared, .. } = self.marks(view, by.id())?;
        let load = FileLoad { by, outcome, is_reverted: removal.is_some(), compared };
        Ok((removal != Some(Removal::Forgotten)).then_some(load))
    }

    pub(crate) fn checksum_page(self, job: JobId, file: FileIndex) -> Key {
        keys::checksums(self.table, self.generation, job).u32(file.0 / CHECKSUMS_PER_PAGE)
    }

    /// The checksum of the whole file that a load has read, if it is known.
    pub fn checksum(self, view: &dyn ReadView, load: LoadId) -> Result<Option<u64>> {
        let page: Option<Checksums> = keys::read(view, &self.checksum_page(load.job, load.file))?;
        Ok(page.and_then(|page| page.get(&load.file.0).copied()))
    }

    pub fn checksums(self, view: &dyn ReadView, job: JobId) -> Result<Vec<Checksums>> {
        keys::read_all(view, &keys::checksums(self.table, self.generation, job))
    }

    pub(crate) fn put_checksums(
        self,
        writes: &mut WriteSet<'_>,
        job: JobId,
        checksums: &Checksums,
    ) -> Result<()> {
        let all: Vec<(&u32, &u64)> = checksums.iter().collect();
        for run in all.chunk_by(|a, b| a.0 / CHECKSUMS_PER_PAGE == b.0 / CHECKSUMS_PER_PAGE) {
            let key = self.checksum_page(job, FileIndex(*run[0].0));
            let mut page: Checksums = writes.read(&key)?.unwrap_or_default();
            page.extend(run.iter().copied());
            writes.put(key, &page)?;
        }
        Ok(())
    }
}

/// Feature level 6: the checksums of files of which a load has fetched only some ranges.
impl TableLedger {
    pub(super) fn partial_checksum_key(self, load: LoadId) -> Key {
        keys::partial_checksums(self.table, self.generation).job(load.job).u32(load.file.0)
    }

    pub fn has_partial_checksums(self, view: &dyn ReadView) -> Result<bool> {
        Ok(!view.scan(&keys::partial_checksums(self.table, self.generation), None, 1)?.is_empty())
    }

    pub fn partial_checksum(self, view: &dyn ReadView, load: LoadId) -> Result<Option<FileChecksum>> {
        keys::read(view, &self.partial_checksum_key(load))
    }

    /// The whole or partial checksum of a loaded file of `size` bytes.
    pub fn file_checksum(self, view: &dyn ReadView, load: LoadId, size: u64) -> Result<Option<FileChecksum>> {
        match self.checksum(view, load)? {
            Some(value) => Ok(Some(FileChecksum { value, ranges: FileChecksum::whole_file(size) })),
            None => self.partial_checksum(view, load),
        }
    }

    /// The checksums of a job's whole files from `first` to `last`, and of some neighbors.
    pub fn checksums_between(
        self,
        view: &dyn ReadView,
        job: JobId,
        first: FileIndex,
        last: FileIndex,
    ) -> Result<Checksums> {
        let mut all = Checksums::new();
        for page in first.0 / CHECKSUMS_PER_PAGE..=last.0 / CHECKSUMS_PER_PAGE {
            let key = self.checksum_page(job, FileIndex(page * CHECKSUMS_PER_PAGE));
            all.extend(keys::read::<Checksums>(view, &key)?.unwrap_or_default());
        }
        Ok(all)
    }

    pub(crate) fn put_partial_checksum(
        self,
        writes: &mut WriteSet<'_>,
        load: LoadId,
        checksum: &FileChecksum,
    ) -> Result<()> {
        writes.put(self.partial_checksum_key(load), checksum)
    }
}
