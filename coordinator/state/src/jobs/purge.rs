//! PURGE. Records the outcome for each file of a committed job, so that a new leader can continue where the previous one
//! stopped.

use stevedore_types::Error;
use stevedore_types::ids::{FileIndex, JobId};

use crate::jobs::create::{put, require, wrong_phase};
use crate::jobs::end::finish;
use crate::jobs::{self, FileStatusKind, JobPhase, PurgeOutcome};
use crate::keys;
use crate::ledger::{KnownJobs, LedgerEntry, TableLedger};
use crate::result::CommandResult;
use crate::write_set::{Outcome, WriteSet, refuse};

pub(crate) fn record(
    writes: &mut WriteSet<'_>,
    id: JobId,
    files: &[(FileIndex, PurgeOutcome)],
    notes: &[String],
) -> Outcome<CommandResult> {
    let mut job = require(writes, id)?;
    if job.phase != JobPhase::Purging {
        return refuse(wrong_phase(&job, "it purges nothing"));
    }
    let Some(ledger) = TableLedger::of_job(&job) else {
        return refuse(Error::invalid(format!("job {id} has no table")));
    };
    for (index, outcome) in files {
        let Some(status) = jobs::file_status(writes.view(), &job, *index)? else {
            return refuse(Error::not_found(format!("job {id} has no file {index}")));
        };
        if status.status != FileStatusKind::Loaded {
            return refuse(Error::conflict(format!(
                "file '{}' of job {id} is not fully loaded: it is not to be purged",
                status.name
            )));
        }
        if status.purge.is_some() {
            continue;
        }
        writes.put(keys::purged_file(id, *index), outcome)?;
        job.purged += 1;
        let key = ledger.entry_key(job.store, &status.path);
        if outcome.is_gone()
            && let Some(stored) = writes.read::<LedgerEntry>(&key)?
        {
            let mut entry =
                ledger.settle(writes, (job.store, &status.path), stored, &mut KnownJobs::default())?;
            // The recorded load may be another one that used FORCE and read the same file.
            if let Some(loaded) = &mut entry.loaded_by {
                loaded.purged |= loaded.version.same_content(&status.version);
            }
            writes.put(key, &entry)?;
        }
    }
    jobs::notes::add_all(&mut job.notes, notes);
    put(writes, &job)?;
    Ok(CommandResult::Done)
}

pub(crate) fn end(writes: &mut WriteSet<'_>, id: JobId) -> Outcome<CommandResult> {
    let mut job = require(writes, id)?;
    if job.phase != JobPhase::Committed {
        if job.phase != JobPhase::Purging {
            return refuse(wrong_phase(&job, "it purges nothing"));
        }
        job.phase = JobPhase::Committed;
        jobs::statistics::update(writes, id, |statistics, now_ms| statistics.purged_on_ms = Some(now_ms))?;
        finish(writes, &job)?;
    }
    Ok(CommandResult::Job { phase: job.phase })
}
