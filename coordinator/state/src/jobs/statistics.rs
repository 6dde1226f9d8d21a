//! When a job reached each step, and what each worker did for it. Feature level 2.
//!
//! Only reports read these records. A job that was planned at a lower level has none.

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::{JobId, WorkerId};

use super::{Job, SliceTotals};
use crate::keys;
use crate::view::ReadView;
use crate::write_set::WriteSet;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobStatistics {
    pub planned_on_ms: UnixMillis,
    pub first_leased_on_ms: Option<UnixMillis>,
    /// The last time at which no slice remained to be accepted.
    pub accepted_on_ms: Option<UnixMillis>,
    pub purged_on_ms: Option<UnixMillis>,
    /// Files of which nothing is loaded because of errors, according to the latest reports.
    pub failed_files: u64,
    pub failed_bytes: u64,
}

/// Sums over the accepted slices of a worker. They include the work of its lanes' helpers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerShare {
    pub worker: WorkerId,
    pub slices: u64,
    pub bytes: u64,
    pub rows: u64,
}

/// `None` until the job is planned.
pub fn job_statistics(view: &dyn ReadView, job: JobId) -> Result<Option<JobStatistics>> {
    keys::read(view, &keys::job_statistics(job))
}

/// The workers that have held a slice of a job, sorted by name.
pub fn worker_shares(view: &dyn ReadView, job: JobId) -> Result<Vec<WorkerShare>> {
    keys::read_all(view, &keys::worker_shares(job))
}

pub(super) fn start(writes: &mut WriteSet<'_>, job: JobId) -> Result<()> {
    if writes.level()? < 2 {
        return Ok(());
    }
    // Files may have been withheld while they were claimed.
    let earlier = job_statistics(writes.view(), job)?.unwrap_or_default();
    let statistics = JobStatistics { planned_on_ms: writes.now_ms, ..earlier };
    writes.put(keys::job_statistics(job), &statistics)
}

/// Calls `change` with the current time. Returns false if the job has no statistics.
pub(super) fn update(
    writes: &mut WriteSet<'_>,
    job: JobId,
    change: impl FnOnce(&mut JobStatistics, UnixMillis),
) -> Result<bool> {
    let Some(mut statistics) = job_statistics(writes.view(), job)? else { return Ok(false) };
    change(&mut statistics, writes.now_ms);
    writes.put(keys::job_statistics(job), &statistics)?;
    Ok(true)
}

pub(super) fn record_lease(writes: &mut WriteSet<'_>, job: JobId, worker: &WorkerId) -> Result<()> {
    let note_first = |statistics: &mut JobStatistics, now_ms| {
        statistics.first_leased_on_ms.get_or_insert(now_ms);
    };
    if writes.view().get(&keys::worker_share(job, worker))?.is_none() && update(writes, job, note_first)? {
        put_empty_share(writes, job, worker.clone())?;
    }
    Ok(())
}

/// `job` already counts the slice.
pub(super) fn record_accepted(
    writes: &mut WriteSet<'_>,
    job: &Job,
    worker: &WorkerId,
    totals: &SliceTotals,
) -> Result<()> {
    let key = keys::worker_share(job.id, worker);
    let Some(mut share) = writes.read::<WorkerShare>(&key)? else { return Ok(()) };
    share.slices += 1;
    share.bytes = share.bytes.saturating_add(totals.input_bytes);
    share.rows = share.rows.saturating_add(totals.rows);
    if job.all_accepted() {
        update(writes, job.id, |statistics, now_ms| statistics.accepted_on_ms = Some(now_ms))?;
    }
    writes.put(key, &share)
}

/// For a job whose slices all run again.
pub(super) fn reset_shares(writes: &mut WriteSet<'_>, job: JobId) -> Result<()> {
    let shares = worker_shares(writes.view(), job)?;
    shares.into_iter().try_for_each(|share| put_empty_share(writes, job, share.worker))
}

fn put_empty_share(writes: &mut WriteSet<'_>, job: JobId, worker: WorkerId) -> Result<()> {
    writes.put(keys::worker_share(job, &worker), &WorkerShare { worker, slices: 0, bytes: 0, rows: 0 })
}
