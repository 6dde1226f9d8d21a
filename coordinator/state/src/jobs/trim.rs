//! Trimming deletes the records of old jobs in bounded batches. Only finalized jobs are trimmed, so the ledger no longer
//! depends on them.

use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::JobId;

use crate::jobs::{self, Job};
use crate::keys;
use crate::result::CommandResult;
use crate::write_set::{Outcome, WriteSet};

const MAX_LIMIT: usize = 10_000;

pub(crate) fn trim(writes: &mut WriteSet<'_>, before_ms: UnixMillis, limit: u32) -> Outcome<CommandResult> {
    let limit = usize::try_from(limit).unwrap_or(MAX_LIMIT).clamp(1, MAX_LIMIT);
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
        deleted += 6;
    }
    Ok(CommandResult::Progress { done: false })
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
    if let Some(table) = job.table {
        writes.delete(keys::history(table, job.ledger_generation, job.number));
    }
    writes.put(keys::trimmed_job(job.id), &job.id)?;
    Ok(())
}
