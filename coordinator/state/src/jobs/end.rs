//! Ends jobs. This takes one small command regardless of the number of files: the claims of an ended job implicitly become void
//! or count as loaded, and are finalized later.

use stevedore_types::Error;
use stevedore_types::ids::JobId;

use crate::changes::JobEnding;
use crate::external_catalogs::commits::defer_ending;
use crate::jobs::create::{put, require};
use crate::jobs::{self, Job, JobKind, JobPhase};
use crate::result::CommandResult;
use crate::write_set::{Outcome, WriteSet};
use crate::{activity, keys, transactions, warnings};

const MAX_ERROR_CHARS: usize = 4000;

pub(crate) fn end(writes: &mut WriteSet<'_>, id: JobId, ending: &JobEnding) -> Outcome<CommandResult> {
    let mut job = require(writes, id)?;
    // The first ending in the log wins, and a commit counts as one. The result reports which it was.
    if job.phase.is_loading() && !defer_ending(writes, &job, ending)? {
        end_loading(writes, &mut job, ending)?;
    }
    Ok(CommandResult::Job { phase: job.phase })
}

/// Ends a job that is still loading.
pub(crate) fn end_loading(writes: &mut WriteSet<'_>, job: &mut Job, ending: &JobEnding) -> Outcome<()> {
    match ending {
        JobEnding::Aborted(error) => abort(writes, job, error.clone()),
        // The output files are being renamed. Let that finish, so that the output is complete.
        JobEnding::Cancelled if job.kind == JobKind::Unload && job.phase == JobPhase::Committing => Ok(()),
        JobEnding::Cancelled => {
            job.error = Some(Error::cancelled("the job was cancelled; nothing was loaded"));
            leave_loading(writes, job, JobPhase::Cancelled)
        }
    }
}

/// Aborts a job that is still loading.
pub(crate) fn abort(writes: &mut WriteSet<'_>, job: &mut Job, error: Error) -> Outcome<()> {
    job.error = Some(clipped(error));
    leave_loading(writes, job, JobPhase::Aborted)
}

/// Aborts a job if it is still loading.
pub(crate) fn abort_by_id(writes: &mut WriteSet<'_>, id: JobId, error: Error) -> Outcome<()> {
    match jobs::job(writes.view(), id)? {
        Some(mut job) if job.phase.is_loading() => abort(writes, &mut job, error),
        _ => Ok(()),
    }
}

/// Moves a job out of the loading phases and writes its record.
pub(crate) fn leave_loading(writes: &mut WriteSet<'_>, job: &mut Job, phase: JobPhase) -> Outcome<()> {
    job.phase = phase;
    job.ended_on_ms = Some(writes.now_ms);
    if let Some(table) = job.table {
        writes.delete(keys::load(table, job.number));
        // Even a load that claimed nothing has listed files, and can report why it skipped them.
        if job.kind == JobKind::Copy {
            jobs::history_index::add(writes, table, job)?;
        } else if job.kind == JobKind::Compact && writes.level()? >= 2 {
            jobs::trim::add_compaction(writes, table, job)?;
        }
    }
    if writes.level()? >= 2 {
        jobs::summary::record(writes, job)?;
        activity::record(writes, job)?;
    }
    warnings::publish_at_end(writes, job)?;
    crate::keyed::after_job(writes, job)?;
    if job.files == 0 {
        job.settled = true;
    } else {
        writes.put(keys::unsettled_job(job.number), &job.id)?;
    }
    finish(writes, job)?;
    if phase.is_committed() { Ok(()) } else { transactions::lost_job(writes, job) }
}

/// Writes a job that may have ended or been finalized, and updates the indexes for both.
pub(crate) fn finish(writes: &mut WriteSet<'_>, job: &Job) -> Outcome<()> {
    if job.phase.is_ended() {
        writes.delete(keys::live_job(job.number));
        if job.settled {
            writes.put(keys::ended_job(job.ended_on_ms.unwrap_or(0), job.number), &job.id)?;
        }
    }
    put(writes, job)
}

/// Truncates an error to fit in the job's record.
pub(crate) fn clipped(error: Error) -> Error {
    let text = error.to_string();
    if text.len() <= MAX_ERROR_CHARS {
        return error;
    }
    let short: String = text.chars().take(MAX_ERROR_CHARS / 4).collect();
    error.with_text(format!("{short}…"))
}
