//! Trimming deletes the records of old jobs in bounded batches. Only finalized jobs are trimmed, so the ledger no longer
//! depends on them.

use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::{JobId, TableId};

use crate::jobs::{self, Job};
use crate::keys;
use crate::result::CommandResult;
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet};

const MAX_LIMIT: usize = 10_000;
/// What a job's record and indexes count against the limit. Replicas must agree on it, so it stays when an index is added.
const KEYS_PER_JOB: usize = 6;
/// Per table. One that is loaded continuously is compacted thousands of times a day.
const KEPT_COMPACTIONS: usize = 100;

pub(crate) fn trim(writes: &mut WriteSet<'_>, before_ms: UnixMillis, limit: u32) -> Outcome<CommandResult> {
    let limit = usize::try_from(limit).unwrap_or(MAX_LIMIT).clamp(1, MAX_LIMIT);
    crate::warnings::trim(writes, before_ms)?;
    let mut deleted = 0;
    let mut passed: Option<Vec<u8>> = None;
    while deleted < limit {
        // Delete a job's record and indexes before its details, so that readers never see a partial job.
        let begun = writes.view().scan(&keys::trimmed_jobs(), None, 1)?.pop();
        if let Some((key, value)) = begun {
            let id: JobId = keys::decode(&key, &value)?;
            let details = writes.view().scan(&keys::job_details(id), None, limit - deleted)?;
            deleted += details.len() + 1;
            let finished = deleted <= limit;
            for (key, _) in details {
                writes.delete(key);
            }
            if finished {
                writes.delete(key);
            }
            continue;
        }
        let oldest = writes.view().scan(&keys::ended_jobs(), passed.as_deref(), 1)?.pop();
        let Some((key, value)) = oldest else { return Ok(CommandResult::Progress { done: true }) };
        passed = Some(key.to_vec());
        let id: JobId = keys::decode(&key, &value)?;
        let Some(job) = jobs::job(writes.view(), id)? else {
            writes.delete(key);
            deleted += 1;
            continue;
        };
        if job.ended_on_ms.is_none_or(|ended| ended >= before_ms) {
            return Ok(CommandResult::Progress { done: true });
        }
        writes.delete(key);
        forget(writes, &job)?;
        deleted += KEYS_PER_JOB;
    }
    Ok(CommandResult::Progress { done: false })
}

/// Ends the retention of a job, if it exists. The leader sweeps and deletes it once it is finalized. Feature level 2.
pub(crate) fn expire(writes: &mut WriteSet<'_>, id: JobId) -> Result<()> {
    jobs::job(writes.view(), id)?.map_or(Ok(()), |job| writes.put(keys::expired_job(job.number), &id))
}

/// Records a compaction that has ended, and expires the table's oldest one if there are too many. Feature level 2.
pub(super) fn add_compaction(writes: &mut WriteSet<'_>, table: TableId, job: &Job) -> Result<()> {
    let kept = writes.view().scan(&keys::compactions(table), None, KEPT_COMPACTIONS)?;
    if let Some((key, value)) = kept.into_iter().nth(KEPT_COMPACTIONS - 1) {
        expire(writes, keys::decode(&key, &value)?)?;
        writes.delete(key);
    }
    writes.put(keys::compaction(table, job.number), &job.id)
}

/// Jobs that need `ForgetJobs` once they are finalized, oldest first. `after` is the number of the last job on the previous page.
pub fn expired_jobs(view: &dyn ReadView, after: Option<u64>, limit: usize) -> Result<Vec<Job>> {
    jobs::read::jobs_in_index(view, &keys::expired_jobs(), after.map(keys::expired_job), limit)
}

/// Whether deleted jobs have left details, which the next `TrimJobs` deletes first.
pub fn has_details_to_trim(view: &dyn ReadView) -> Result<bool> {
    Ok(!view.scan(&keys::trimmed_jobs(), None, 1)?.is_empty())
}

pub(crate) fn forget_finalized(writes: &mut WriteSet<'_>, ids: &[JobId]) -> Outcome<CommandResult> {
    for id in ids {
        if let Some(job) = jobs::job(writes.view(), *id)?.filter(Job::is_finalized) {
            writes.delete(keys::ended_job(job.ended_on_ms.unwrap_or(0), job.number));
            forget(writes, &job)?;
        }
    }
    Ok(CommandResult::Done)
}

/// Deletes a job that has not ended, as if it had never existed.
pub(crate) fn forget_live(writes: &mut WriteSet<'_>, job: &Job) -> Outcome<()> {
    writes.delete(keys::live_job(job.number));
    if let Some(table) = job.table {
        writes.delete(keys::load(table, job.number));
    }
    forget(writes, job)
}

fn forget(writes: &mut WriteSet<'_>, job: &Job) -> Outcome<()> {
    if let Some(key) = jobs::job_spec(writes.view(), job.id)?.and_then(|spec| spec.idempotency_key)
        && jobs::job_by_key(writes.view(), &key)? == Some(job.id)
    {
        writes.delete(keys::job_key(&key));
    }
    writes.delete(keys::job(job.id));
    writes.delete(keys::job_spec(job.id));
    writes.delete(keys::job_by_number(job.number));
    writes.delete(keys::expired_job(job.number));
    if let Some(table) = job.table {
        writes.delete(keys::history(table, job.ledger_generation, job.number));
        writes.delete(keys::compaction(table, job.number));
    }
    writes.put(keys::trimmed_job(job.id), &job.id)?;
    Ok(())
}
