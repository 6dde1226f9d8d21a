//! The ledger records which files a table has loaded, and which jobs hold claims on them.
//!
//! There is one entry per (table, ledger generation, store, path). Its claims list the jobs that took the file. The meaning of
//! a claim depends on its job. A live job's claim holds the file. A committed job's claim is equivalent to `loaded_by` if the
//! job reported the file as loaded. Any other claim is void. Ending a job of any size is therefore one small command. Any
//! command that rewrites an entry makes this meaning explicit ([`resolve`]). `SettleLedger` does so for all files of an ended
//! job, after which the job's record can be deleted.
//!
//! Never loses a `loaded_by`, except through TRUNCATE, which starts a new generation. REVERT and ON_CHANGE = REPLACE leave entries
//! as they are, and mark the loads instead ([`TableLedger`]).

mod adoption;
pub mod aliases;
pub(crate) mod command;
pub mod contents;
pub(crate) mod facts;
mod file_links;
pub(crate) mod finalize;
pub mod layouts;
mod loads;
mod past_loads;
mod read;
mod search;
mod store_ledger;
mod table_ledger;
mod verdict;

use std::collections::BTreeMap;

pub use adoption::{AdoptedFile, Adoption, LoadHistory};
pub use command::LedgerChange;
pub use facts::{JobFacts, LoadStep, Unread};
pub use loads::{Comparison, FileLoad, LoadId, LoadOutcome, Removal, VersionStatus, latest_live};
pub(crate) use past_loads::PastLoad;
pub use read::*;
pub use search::{LatestLoads, PathHistory};
use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::file_identity::FileVersion;
use stevedore_types::ids::{FileIndex, JobId};
pub(crate) use store_ledger::OtherNames;
use store_ledger::linked_stores;
pub use store_ledger::{Rejection, StoreLedger, known_stores, store_identities};
pub use table_ledger::{Checksums, FileNaming, LoadDetails, TableLedger};
pub use verdict::{Verdict, Verdicts};

use crate::jobs::{self, FileStatusKind, Job};
use crate::view::ReadView;

/// A ledger entry as stored.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LedgerEntry {
    /// The latest committed load.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loaded_by: Option<LoadedBy>,
    /// Claims, in the order in which they were made.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub claims: Vec<Claim>,
}

impl LedgerEntry {
    /// Whether the entry has neither a load nor a claim.
    pub fn is_empty(&self) -> bool {
        self.loaded_by.is_none() && self.claims.is_empty()
    }

    /// Merges in the resolved entry of the same file under another name. The later load wins.
    pub fn merge(&mut self, other: Self) {
        let loads = self.loaded_by.take().into_iter().chain(other.loaded_by);
        self.loaded_by = loads.max_by_key(|loaded| loaded.commit_number);
        self.claims.extend(other.claims);
    }
}

/// A job's claim on a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    pub job: JobId,
    /// The file's index within the job.
    pub file: FileIndex,
}

/// A committed load of a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadedBy {
    pub job: JobId,
    /// The file's index within the job.
    pub file: FileIndex,
    /// The version that was read.
    pub version: FileVersion,
    /// Rows loaded.
    pub rows: u64,
    /// Rows rejected.
    pub errors: u64,
    /// When the job committed, or ended without a commit.
    pub loaded_on_ms: UnixMillis,
    /// The job's commit number. Among several loads, the last one in the log wins.
    pub commit_number: u64,
    /// PURGE deleted this version, so a different version at the same path is a new file.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub purged: bool,
}

impl LoadedBy {
    /// Compares this load with the file that is now at its path. A listing taken before the purge still shows the purged
    /// version, with the same modification time, and that does not count as a new file.
    pub fn verdict(&self, found: &FileVersion) -> LoadVerdict {
        if self.purged {
            if is_same_delivery(&self.version, found) { LoadVerdict::Same } else { LoadVerdict::New }
        } else if self.version.same_content(found) {
            LoadVerdict::Same
        } else {
            LoadVerdict::Changed
        }
    }
}

/// Whether two reports of a store describe one upload. Only a request for the file returns its version id, and only a listing
/// returns fractions of a second.
fn is_same_delivery(a: &FileVersion, b: &FileVersion) -> bool {
    let is_rounded =
        |a: &FileVersion, b: &FileVersion| a.last_modified_ms == b.last_modified_ms / 1_000 * 1_000;
    a.same_content(b) && (a.last_modified_ms == b.last_modified_ms || is_rounded(a, b) || is_rounded(b, a))
}

/// The result of [`LoadedBy::verdict`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LoadVerdict {
    /// The file is already loaded.
    Same,
    /// The path was loaded, but its content has changed.
    Changed,
    /// A new file.
    New,
}

/// A cache of job lookups, for callers that resolve many entries.
#[derive(Default)]
pub(crate) struct KnownJobs(BTreeMap<JobId, Option<Job>>);

impl KnownJobs {
    pub(crate) fn job(&mut self, view: &dyn ReadView, id: JobId) -> Result<Option<Job>> {
        if let Some(known) = self.0.get(&id) {
            return Ok(known.clone());
        }
        let found = jobs::job(view, id)?;
        self.0.insert(id, found.clone());
        Ok(found)
    }
}

/// Resolves an entry by looking up the jobs of its claims. Returns `loaded_by` and the claims of jobs that are still loading.
/// `job` returns a job's record; it is a parameter so that callers that resolve many entries can cache lookups.
pub fn resolve(
    view: &dyn ReadView,
    entry: LedgerEntry,
    job: &mut dyn FnMut(JobId) -> Result<Option<Job>>,
) -> Result<LedgerEntry> {
    Ok(resolve_with_past(view, entry, job)?.0)
}

/// Like [`resolve`], but also returns the loads and attempts that the resolved entry does not show.
fn resolve_with_past(
    view: &dyn ReadView,
    entry: LedgerEntry,
    job: &mut dyn FnMut(JobId) -> Result<Option<Job>>,
) -> Result<(LedgerEntry, Vec<PastLoad>)> {
    let LedgerEntry { mut loaded_by, claims } = entry;
    let (mut live, mut past) = (Vec::new(), Vec::new());
    for claim in claims {
        let Some(job) = job(claim.job)? else { continue };
        if job.phase.is_loading() {
            live.push(claim);
            continue;
        }
        let Some(PastLoad { by, outcome }) = result_of(view, &job, claim.file)? else { continue };
        let is_latest = outcome == LoadOutcome::Loaded
            && loaded_by.as_ref().is_none_or(|current| current.commit_number < by.commit_number);
        let superseded = if is_latest { loaded_by.replace(by) } else { Some(by) };
        past.extend(superseded.map(|by| PastLoad { by, outcome }));
    }
    Ok((LedgerEntry { loaded_by, claims: live }, past))
}

/// What an ended job did with a file. Of a job that did not commit, only the files that failed are known.
fn result_of(view: &dyn ReadView, job: &Job, file: FileIndex) -> Result<Option<PastLoad>> {
    let Some(status) = jobs::file_status(view, job, file)? else { return Ok(None) };
    let outcome = match status.status {
        FileStatusKind::Failed => LoadOutcome::Failed,
        _ if !job.phase.is_committed() => return Ok(None),
        FileStatusKind::Loaded | FileStatusKind::PartiallyLoaded => LoadOutcome::Loaded,
        FileStatusKind::Empty => match TableLedger::of_job(job) {
            Some(ledger) if ledger.unread(view, LoadId { job: job.id, file })?.is_some() => return Ok(None),
            _ => LoadOutcome::Empty,
        },
        FileStatusKind::Pending => return Ok(None),
    };
    let failed_on_ms = job.ended_on_ms.filter(|_| outcome == LoadOutcome::Failed).unwrap_or(0);
    let by = LoadedBy {
        job: job.id,
        file,
        version: status.version,
        rows: if outcome == LoadOutcome::Loaded { status.rows } else { 0 },
        errors: status.errors,
        loaded_on_ms: job.committed.as_ref().map_or(failed_on_ms, |summary| summary.committed_on_ms),
        commit_number: job.commit_number,
        purged: status.purge.is_some_and(jobs::PurgeOutcome::is_gone),
    };
    Ok(Some(PastLoad { by, outcome }))
}
