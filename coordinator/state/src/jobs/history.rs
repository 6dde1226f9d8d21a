//! The load history of a table: every file that a COPY listed for it, with its outcome, newest job first.
//!
//! Takes a table and a cursor, and returns pages of bounded size. Files of a committed job include their reports. For a job
//! that did not commit, only the files that failed are included, because nothing is known about the others. Skipped files
//! include the reason. The history goes back as far as job details are retained, and TRUNCATE resets it.

use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::{FileIndex, JobId};

use crate::catalog::Table;
use crate::jobs::{self, FileStatus, FileStatusKind, Job, SkipReason};
use crate::keys;
use crate::view::ReadView;

/// Maximum number of a job's files read for one page.
const FILES_A_READ: usize = 1000;

/// A file in the load history of a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistoryEntry {
    /// The job that listed it.
    pub job: JobId,
    /// When the job committed, or otherwise ended.
    pub ended_on_ms: Option<UnixMillis>,
    /// The snapshot created by the job's commit.
    pub snapshot_id: Option<i64>,
    pub file: HistoryFile,
}

/// What a job did with a file that it listed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HistoryFile {
    /// The job claimed the file.
    Taken(Box<FileStatus>),
    /// The job skipped the file.
    Skipped {
        /// The name that users see.
        name: String,
        reason: SkipReason,
        /// The job that had claimed the file, for [`SkipReason::Claimed`].
        by: Option<JobId>,
    },
}

/// A position in the history: within a job, after a claimed file or after a chunk of skipped files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HistoryCursor {
    job_number: u64,
    place: HistoryPosition,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum HistoryPosition {
    Taken(Option<FileIndex>),
    Skipped(Option<u32>),
    End,
}

/// Returns a page of a table's load history, newest job first, and the cursor for the next page (`None` at the end). A page may
/// be empty, and may exceed `limit` by the skipped files of one command.
pub fn load_history(
    view: &dyn ReadView,
    table: &Table,
    after: Option<HistoryCursor>,
    limit: usize,
) -> Result<(Vec<HistoryEntry>, Option<HistoryCursor>)> {
    let prefix = keys::histories(table.id, table.ledger_generation);
    let key = |number: u64| keys::history(table.id, table.ledger_generation, number);
    let (after_job, place) = match after {
        None => (None, HistoryPosition::Taken(None)),
        Some(HistoryCursor { job_number, place: HistoryPosition::End }) => {
            (Some(key(job_number)), HistoryPosition::Taken(None))
        }
        // Newer jobs sort first, so scanning after the next higher number finds this job.
        Some(cursor) => (Some(key(cursor.job_number.saturating_add(1))), cursor.place),
    };
    let Some((key, value)) = view.scan(&prefix, after_job.as_deref(), 1)?.pop() else {
        return Ok((Vec::new(), None));
    };
    let number = u64::MAX - keys::last_u64(&key)?;
    let cursor = |place| Some(HistoryCursor { job_number: number, place });
    // If the cursor's job has since been trimmed, continue from the start of the next job.
    let place = match after {
        Some(cursor) if cursor.place != HistoryPosition::End && cursor.job_number != number => {
            HistoryPosition::Taken(None)
        }
        _ => place,
    };
    let Some(job) = jobs::job(view, keys::decode(&key, &value)?)? else {
        return Ok((Vec::new(), cursor(HistoryPosition::End)));
    };
    match place {
        HistoryPosition::Taken(after) => {
            let limit = limit.clamp(1, FILES_A_READ);
            let page = jobs::file_statuses(view, &job, after, limit)?;
            let next = match page.last() {
                Some(last) if page.len() == limit => HistoryPosition::Taken(Some(last.file)),
                _ => HistoryPosition::Skipped(None),
            };
            let is_told =
                |file: &FileStatus| job.phase.is_committed() || file.status == FileStatusKind::Failed;
            let entries = page.into_iter().filter(is_told);
            Ok((entries.map(|file| entry(&job, HistoryFile::Taken(Box::new(file)))).collect(), cursor(next)))
        }
        HistoryPosition::Skipped(after) => {
            let (groups, next) = jobs::skipped_files(view, job.id, after, 1)?;
            let entries = groups
                .into_iter()
                .flat_map(|group| {
                    let (reason, by) = (group.reason, group.by);
                    group.names.into_iter().map(move |name| HistoryFile::Skipped { name, reason, by })
                })
                .map(|file| entry(&job, file))
                .collect();
            Ok((
                entries,
                cursor(next.map_or(HistoryPosition::End, |chunk| HistoryPosition::Skipped(Some(chunk)))),
            ))
        }
        HistoryPosition::End => Ok((Vec::new(), None)),
    }
}

/// The last COPY jobs of a table that have ended, newest first.
pub fn recent_loads(view: &dyn ReadView, table: &Table, limit: usize) -> Result<Vec<Job>> {
    jobs::read::jobs_in_index(view, &keys::histories(table.id, table.ledger_generation), None, limit)
}

/// Whether a COPY that is newer than `job` is running on a table, or may have loaded files into it.
pub fn has_later_load(view: &dyn ReadView, table: &Table, job: &Job) -> Result<bool> {
    const MAX_RUNS: usize = 1_000;
    for id in jobs::live_jobs_of_table(view, table.id)? {
        if jobs::job(view, id)?
            .is_some_and(|live| live.kind == jobs::JobKind::Copy && live.number > job.number)
        {
            return Ok(true);
        }
    }
    let mut runs = recent_loads(view, table, MAX_RUNS)?;
    runs.retain(|run| run.number > job.number);
    Ok(runs.len() == MAX_RUNS || runs.iter().any(|run| run.phase.is_committed() && run.files > 0))
}

fn entry(job: &Job, file: HistoryFile) -> HistoryEntry {
    let committed = job.committed.as_ref();
    HistoryEntry {
        job: job.id,
        ended_on_ms: committed.map(|summary| summary.committed_on_ms).or(job.ended_on_ms),
        snapshot_id: committed.and_then(|summary| summary.snapshot_id),
        file,
    }
}
