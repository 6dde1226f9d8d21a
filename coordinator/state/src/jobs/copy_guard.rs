//! Keeps two concurrent jobs from loading the same content. Feature level 6.
//!
//! The leader compares a job's files with the committed loads before its commit. A *rival* is a live job that has read the content
//! of one of those files. If a rival commits first, the comparison is outdated, and every command that would commit the job refuses
//! it until the leader has compared again. So a commit costs one read, however many files it has.
//!
//! Only a job whose ON_WARNING stops copies is *guarded* in this way.

use serde::{Deserialize, Serialize};
use stevedore_types::ids::JobId;
use stevedore_types::{Error, Result};

use super::Job;
use crate::keys::{self, Key};
use crate::view::ReadView;
use crate::write_set::WriteSet;

#[derive(Debug, Default, Serialize, Deserialize)]
struct Guard {
    /// The number of the last commit of a rival, until the leader has compared the files after it.
    unchecked_commit: Option<u64>,
}

fn guard_key(job: JobId) -> Key {
    keys::job_details(job).u8(b'Z')
}

/// The guarded jobs of which `job` is a rival.
fn rivals_key(job: JobId) -> Key {
    keys::job_details(job).u8(b'Y')
}

pub fn is_guarded(view: &dyn ReadView, job: JobId) -> Result<bool> {
    Ok(view.get(&guard_key(job))?.is_some())
}

/// While this has a value, the job cannot commit.
pub fn unchecked_commit(view: &dyn ReadView, job: JobId) -> Result<Option<u64>> {
    let guard: Option<Guard> = keys::read(view, &guard_key(job))?;
    Ok(guard.and_then(|guard| guard.unchecked_commit))
}

/// Whether a job may commit now, in one command with jobs that precede it.
pub fn may_commit(view: &dyn ReadView, job: JobId, preceding: &[JobId]) -> Result<bool> {
    let Some(guard) = keys::read::<Guard>(view, &guard_key(job))? else { return Ok(true) };
    for other in preceding {
        if view.get(&rivals_key(*other).job(job))?.is_some() {
            return Ok(false);
        }
    }
    Ok(guard.unchecked_commit.is_none())
}

pub(crate) fn conflict(job: JobId) -> Error {
    Error::conflict(format!("a concurrent load has a file with the same content as a file of job {job}"))
        .retryable(true)
}

pub(crate) fn begin(writes: &mut WriteSet<'_>, job: JobId) -> Result<()> {
    if is_guarded(writes.view(), job)? { Ok(()) } else { writes.put(guard_key(job), &Guard::default()) }
}

pub(crate) fn confirm(writes: &mut WriteSet<'_>, job: JobId, commit_number: u64) -> Result<()> {
    if unchecked_commit(writes.view(), job)? == Some(commit_number) {
        writes.put(guard_key(job), &Guard::default())?;
    }
    Ok(())
}

/// Records that a live job has read a content that `other` has read too.
pub(crate) fn link(writes: &mut WriteSet<'_>, job: JobId, other: JobId) -> Result<()> {
    if !is_loading(writes.view(), other)? {
        return Ok(());
    }
    for (rival, guarded) in [(job, other), (other, job)] {
        if is_guarded(writes.view(), guarded)? {
            writes.put(rivals_key(rival).job(guarded), &guarded)?;
        }
    }
    Ok(())
}

/// Runs in the command that commits a job.
pub(crate) fn after_commit(writes: &mut WriteSet<'_>, job: &Job) -> Result<()> {
    // All its files may have been copies themselves.
    if job.rows == 0 {
        return Ok(());
    }
    for guarded in keys::read_all::<JobId>(writes.view(), &rivals_key(job.id))? {
        if is_loading(writes.view(), guarded)? {
            writes.put(guard_key(guarded), &Guard { unchecked_commit: Some(job.commit_number) })?;
        }
    }
    Ok(())
}

fn is_loading(view: &dyn ReadView, job: JobId) -> Result<bool> {
    Ok(super::job(view, job)?.is_some_and(|job| job.phase.is_loading()))
}
