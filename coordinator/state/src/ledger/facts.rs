//! What the ledger records from feature level 3 on: which files were not read in full, and how a job treated its files.

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::checksum::FileChecksum;
use stevedore_types::diagnostic::Note;
use stevedore_types::ids::{FileIndex, JobId};

use super::adoption::{self, AdoptedFile, Adoption};
use super::{LoadId, LoadedBy, StoreLedger, TableLedger, contents};
use crate::changes::TableCommit;
use crate::jobs::create::{require, wrong_phase};
use crate::jobs::deliveries::DeliveryStep;
use crate::jobs::{self, JobSpec, LoadOptions};
use crate::keys::{self, Key};
use crate::result::CommandResult;
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet, refuse};

/// What a load did not read of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Unread {
    /// The rest, after an error.
    Rest,
    /// Archive members, sheets or arrays that the statement did not select.
    Parts,
    /// Rows that its footer counts, but that it does not have.
    MissingRows,
    /// All of it, so it is not known to be empty. The ledger keeps no trace of such an attempt.
    All,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct JobFacts {
    /// The job had PURGE, so the names of its files are used again for other deliveries.
    pub purges: bool,
    /// The job marked its files as loaded without reading them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub adoption: Option<Adoption>,
}

/// A step of a COPY job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LoadStep {
    RecordUnread(Vec<(FileIndex, Unread)>),
    /// New deliveries have overwritten the files that PURGE had left at these paths. Those now count as purged.
    Supersede(Vec<(String, LoadId)>),
    /// ON_WARNING skips the files at these paths for a note of the listing.
    SkipListed(Vec<(String, Note)>),
    /// Workers have left out these files because of ON_WARNING.
    RecordSkipped(Vec<FileIndex>),
    Delivery(DeliveryStep),
    /// Adds the rejected rows of a committed load into an external table to its rejects table.
    CommitRejects(Box<TableCommit>),
    /// Creates the job.
    CreateAdoption {
        spec: Box<JobSpec>,
        options: Box<LoadOptions>,
        facts: JobFacts,
    },
    /// Reports claimed files as loaded, in the order of their indexes.
    AcceptAdopted {
        first: FileIndex,
        files: Vec<AdoptedFile>,
    },
    /// The checksums of files of which the job has fetched only some ranges. Feature level 6.
    RecordPartialChecksums(Vec<(FileIndex, FileChecksum)>),
    /// The job must not load a copy of a concurrent job's file. Feature level 6.
    GuardAgainstCopies,
    /// The leader has compared the job's files with the loads up to this commit. Feature level 6.
    ConfirmNoCopies {
        commit_number: u64,
    },
}

pub(crate) fn run(writes: &mut WriteSet<'_>, id: JobId, step: &LoadStep) -> Outcome<CommandResult> {
    if let LoadStep::CreateAdoption { spec, options, .. } = step {
        jobs::load_options::create_load(writes, id, spec, options)?;
    }
    let job = require(writes, id)?;
    let is_in_time = job.phase.is_loading() || matches!(step, LoadStep::CommitRejects(_));
    let Some(ledger) = TableLedger::of_job(&job).filter(|_| is_in_time) else {
        return refuse(wrong_phase(&job, "it no longer changes the ledger"));
    };
    match step {
        LoadStep::RecordUnread(files) => ledger.put_unread(writes, id, files)?,
        LoadStep::SkipListed(notes) => jobs::on_warning::put_listing_notes(writes, id, notes)?,
        LoadStep::RecordSkipped(files) => jobs::on_warning::put_skipped(writes, id, files)?,
        LoadStep::Supersede(loads) => {
            let stores = StoreLedger::of_number(writes.view(), ledger, job.store)?;
            loads.iter().try_for_each(|(path, load)| stores.supersede(writes, path, *load))?;
        }
        LoadStep::Delivery(step) => jobs::deliveries::run(writes, job, step)?,
        LoadStep::CommitRejects(table) => return jobs::external_rejects::commit(writes, id, table),
        LoadStep::CreateAdoption { facts, .. } => ledger.put_facts(writes, id, facts)?,
        LoadStep::AcceptAdopted { first, files } => adoption::accept(writes, ledger, job, *first, files)?,
        LoadStep::RecordPartialChecksums(files) => {
            for (file, checksum) in files {
                ledger.put_partial_checksum(writes, LoadId { job: id, file: *file }, checksum)?;
            }
            let checksums = files.iter().map(|(file, checksum)| (*file, checksum.value));
            contents::index_checksums(writes, &job, checksums)?;
        }
        LoadStep::GuardAgainstCopies => jobs::copy_guard::begin(writes, id)?,
        LoadStep::ConfirmNoCopies { commit_number } => jobs::copy_guard::confirm(writes, id, *commit_number)?,
    }
    Ok(CommandResult::Done)
}

impl TableLedger {
    pub fn facts(self, view: &dyn ReadView, job: JobId) -> Result<JobFacts> {
        Ok(keys::read(view, &keys::job_facts(self.table, self.generation, job))?.unwrap_or_default())
    }

    pub(crate) fn put_facts(self, writes: &mut WriteSet<'_>, job: JobId, facts: &JobFacts) -> Result<()> {
        writes.put(keys::job_facts(self.table, self.generation, job), facts)
    }

    /// Whether a load had PURGE, even if that left the file. For a load of an older release, only its job's record tells.
    pub fn had_purge(self, view: &dyn ReadView, load: &LoadedBy) -> Result<bool> {
        Ok(load.purged
            || self.facts(view, load.job)?.purges
            || jobs::job_spec(view, load.job)?.is_some_and(|spec| spec.purge))
    }

    /// Whether a committed job has removed the rows of earlier loads.
    pub fn has_removed_loads(self, view: &dyn ReadView, job: JobId) -> Result<bool> {
        Ok(view.get(&keys::committed_removal(self.table, self.generation, job))?.is_some())
    }

    pub(super) fn unread_key(self, load: LoadId) -> Key {
        keys::unread_files(self.table, self.generation).job(load.job).u32(load.file.0)
    }

    pub fn has_unread(self, view: &dyn ReadView) -> Result<bool> {
        Ok(!view.scan(&keys::unread_files(self.table, self.generation), None, 1)?.is_empty())
    }

    pub fn unread(self, view: &dyn ReadView, load: LoadId) -> Result<Option<Unread>> {
        keys::read(view, &self.unread_key(load))
    }

    /// Like [`Self::unread`], but also recognizes a truncated load of an older release while its job is recorded.
    pub fn unread_of(self, view: &dyn ReadView, load: &LoadedBy) -> Result<Option<Unread>> {
        // For a loaded file, `All` is the report of one of its byte ranges.
        let unread = self.unread(view, load.id())?.filter(|unread| *unread != Unread::All);
        if unread.is_some() || load.errors == 0 {
            // Without an error, `Rest` is from an attempt that was discarded.
            return Ok(unread.filter(|unread| *unread != Unread::Rest || load.errors > 0));
        }
        let Some(job) = jobs::job(view, load.job)? else { return Ok(None) };
        let has_file_error = jobs::file_status(view, &job, load.file)?
            .is_some_and(|file| !file.first_error.is_empty() && file.first_error_line == 0);
        Ok(has_file_error.then_some(Unread::Rest))
    }

    pub(crate) fn put_unread(
        self,
        writes: &mut WriteSet<'_>,
        job: JobId,
        files: &[(FileIndex, Unread)],
    ) -> Result<()> {
        files
            .iter()
            .try_for_each(|(file, unread)| writes.put(self.unread_key(LoadId { job, file: *file }), unread))
    }
}
