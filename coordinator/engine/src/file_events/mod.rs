//! What loads did with a path, according to the ledger and to the records of a table's recent loads.

pub(crate) mod fates;
pub(crate) mod status;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use stevedore_state::catalog::Table;
use stevedore_state::jobs::{self, Job, JobKind, JobPhase, JobSummary, SkipReason};
use stevedore_state::ledger::{LoadOutcome, LoadedBy, Removal, TableLedger};
use stevedore_state::view::ReadView;
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::file_fate::FileFate;
use stevedore_types::file_identity::FileVersion;
use stevedore_types::ids::{FileIndex, JobId};

use self::status::FileStatus;

const RECENT_JOBS: usize = 10_000;
/// Limits for [`unrecorded`], per table.
const RECENT_LOADS: usize = 20;
const MAX_SKIPPED_GROUPS: usize = 200;
/// The files of an aborted load among which a name is looked up.
const MAX_LOOKED_UP_FILES: usize = 1_000;

#[derive(Clone)]
pub(crate) struct Event {
    pub(crate) status: FileStatus,
    pub(crate) job: JobId,
    pub(crate) file: Option<FileIndex>,
    /// 0 if it is unknown.
    pub(crate) on_ms: UnixMillis,
    pub(crate) result: Option<LoadedBy>,
}

impl Event {
    /// Whether this, the newest result of a path, replaces the state that an attempt without rows has left. It does if it came
    /// later, or if it has the rows of the same version, on which a load with FORCE can fail.
    fn supersedes(&self, attempted: Option<&FileVersion>, is_later: bool) -> bool {
        let versions = self.result.as_ref().zip(attempted);
        let is_same_version = versions.is_some_and(|(load, attempted)| load.version.same_content(attempted));
        is_later || (self.status.has_rows() && is_same_version)
    }
}

/// The events that the ledger has for a path, newest first.
pub(crate) fn recorded(view: &dyn ReadView, table: &Table, store: u32, path: &str) -> Result<Vec<Event>> {
    let ledger = TableLedger::of(table);
    let mut history = ledger.history(view, store, path)?;
    let mut events = Vec::new();
    for claim in history.claims.iter().rev() {
        let on_ms = jobs::job(view, claim.job)?.map_or(0, |job| job.created_on_ms);
        events.push(Event {
            status: FileStatus::Loading,
            job: claim.job,
            file: Some(claim.file),
            on_ms,
            result: None,
        });
    }
    history.loads.sort_by_key(|(by, _)| by.id());
    history.loads.dedup_by_key(|(by, _)| by.id());
    history.loads.sort_by_key(|(by, _)| Reverse((by.loaded_on_ms, by.commit_number)));
    for (by, outcome) in history.loads {
        let status = match (ledger.removal(view, by.id())?, outcome) {
            // The ledger soon drops a forgotten load that has been superseded.
            (Some(Removal::Forgotten), _) if !events.is_empty() => continue,
            (_, LoadOutcome::Failed) => FileStatus::Rejected,
            (_, LoadOutcome::Empty) => FileStatus::Empty,
            (Some(Removal::Forgotten), _) => FileStatus::Removed,
            (Some(Removal::Reverted), _) => FileStatus::Reverted,
            (None, _) if by.errors > 0 => FileStatus::PartiallyLoaded,
            (None, _) => FileStatus::Loaded,
        };
        events.push(Event {
            status,
            job: by.job,
            file: Some(by.file),
            on_ms: by.loaded_on_ms,
            result: Some(by),
        });
    }
    Ok(events)
}

/// The current state of the file of `events[index]`. A failure does not hold a file that another event has loaded.
pub(crate) fn fate_at(events: &[Event], index: usize) -> FileFate {
    let own = &events[index];
    let fate = own.status.fate();
    let attempted = own.result.as_ref().map(|load| &load.version);
    match events.iter().enumerate().find(|(_, event)| event.status.is_result()) {
        Some((position, result))
            if fate == FileFate::Held && result.supersedes(attempted, position < index) =>
        {
            result.status.fate()
        }
        _ => fate,
    }
}

/// The failed loads among the cluster's recent jobs. A table's history omits those that aborted before they claimed a file.
pub(crate) fn failed_loads(view: &dyn ReadView) -> Result<Vec<JobSummary>> {
    let recent = jobs::indexed_jobs(view, None, RECENT_JOBS)?.into_iter().filter_map(|job| job.summary);
    Ok(recent.filter(|job| job.has_failed && job.kind == JobKind::Copy).collect())
}

/// The latest events that may be missing from the ledger, by store and path: a file was skipped as empty or changed, or a load
/// aborted on it without a worker's report, as with ON_CHANGE = ERROR.
pub(crate) fn unrecorded(
    view: &dyn ReadView,
    table: &Table,
    failed: &[JobSummary],
) -> Result<BTreeMap<u32, BTreeMap<String, Event>>> {
    let mut events: BTreeMap<u32, BTreeMap<String, Event>> = BTreeMap::new();
    let mut groups_left = MAX_SKIPPED_GROUPS;
    let mut loads = jobs::recent_loads(view, table, RECENT_LOADS)?;
    for load in failed.iter().filter(|load| load.table == Some(table.id)).take(RECENT_LOADS) {
        loads
            .extend(jobs::job(view, load.id)?.filter(|job| job.ledger_generation == table.ledger_generation));
    }
    loads.sort_by_key(|job| Reverse(job.number));
    loads.dedup_by_key(|job| job.number);
    for job in loads {
        let mut add = |path: String, status| {
            let event =
                Event { status, job: job.id, file: None, on_ms: job.ended_on_ms.unwrap_or(0), result: None };
            events.entry(job.store).or_default().entry(path).or_insert(event);
        };
        if let Some(path) = path_in_error(view, &job)? {
            add(path, FileStatus::Rejected);
        }
        if groups_left > 0 && job.skipped.keys().any(|reason| status_of(*reason).is_some()) {
            let folder = jobs::load_options(view, job.id)?.naming.folder;
            let (groups, _) = jobs::skipped_files(view, job.id, None, groups_left)?;
            groups_left = groups_left.saturating_sub(groups.len());
            for group in groups {
                let Some(status) = status_of(group.reason) else { continue };
                group.names.iter().for_each(|name| add(format!("{folder}{name}"), status));
            }
        }
    }
    Ok(events)
}

/// The other reasons only repeat what the ledger shows, or leave the file to the next load.
fn status_of(reason: SkipReason) -> Option<FileStatus> {
    match reason {
        SkipReason::Empty => Some(FileStatus::Empty),
        SkipReason::Changed => Some(FileStatus::Skipped),
        _ => None,
    }
}

fn path_in_error(view: &dyn ReadView, job: &Job) -> Result<Option<String>> {
    let error = jobs::job_error(job).filter(|_| job.phase == JobPhase::Aborted);
    let Some(name) = error.as_ref().and_then(|error| error.file()) else { return Ok(None) };
    let naming = jobs::load_options(view, job.id)?.naming;
    // A name lacks the query string, and loads of older releases did not record their directory.
    if naming.is_url || naming.folder.is_empty() {
        let files = jobs::job_files(view, job.id, None, MAX_LOOKED_UP_FILES)?;
        if let Some((_, file)) = files.into_iter().find(|(_, file)| file.name == name) {
            return Ok(Some(file.path));
        }
    }
    Ok(Some(naming.folder + name))
}
