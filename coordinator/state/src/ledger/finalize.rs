//! Finalizes ledger entries, and deletes those made obsolete by TRUNCATE. Neither has any effect that readers can observe.

use stevedore_types::ids::{FileIndex, JobId, TableId};

use crate::jobs::create::{require, wrong_phase};
use crate::ledger::{KnownJobs, LedgerEntry, LoadId, TableLedger, Unread};
use crate::result::CommandResult;
use crate::write_set::{Outcome, WriteSet, refuse};
use crate::{catalog, jobs, keys};

const MAX_LIMIT: u32 = 5000;

pub(crate) fn finalize_entries(writes: &mut WriteSet<'_>, id: JobId, limit: u32) -> Outcome<CommandResult> {
    let mut job = require(writes, id)?;
    if job.phase.is_loading() {
        return refuse(wrong_phase(&job, "its claims still hold"));
    }
    if job.settled {
        return Ok(CommandResult::Progress { done: true });
    }
    let mut known = KnownJobs::default();
    let drops_checksums = !job.phase.is_committed() && writes.level()? >= 2;
    let has_unread =
        TableLedger::of_job(&job).map_or(Ok(false), |ledger| ledger.has_unread(writes.view()))?;
    let end = job.settled_files.saturating_add(limit.clamp(1, MAX_LIMIT)).min(job.files);
    for index in job.settled_files..end {
        let Some(file) = jobs::job_file(writes.view(), id, FileIndex(index))? else { continue };
        let Some(ledger) = TableLedger::of_job(&job) else { continue };
        if drops_checksums {
            writes.delete(ledger.checksum_page(id, FileIndex(index)));
            let partial = ledger.partial_checksum_key(LoadId { job: id, file: FileIndex(index) });
            if writes.view().get(&partial)?.is_some() {
                writes.delete(partial);
            }
        }
        let key = ledger.entry_key(job.store, &file.path);
        // The entry is missing if its generation has been swept.
        let Some(stored) = writes.read::<LedgerEntry>(&key)? else { continue };
        let entry = ledger.settle(writes, (job.store, &file.path), stored, &mut known)?;
        if entry.is_empty() {
            writes.delete(key);
        } else {
            writes.put(key, &entry)?;
        }
        let load = LoadId { job: id, file: FileIndex(index) };
        if has_unread
            && let Some(unread) = ledger.unread(writes.view(), load)?
            && (unread == Unread::All || !job.phase.is_committed())
        {
            writes.delete(ledger.unread_key(load));
        }
    }
    job.settled_files = end;
    job.settled = end == job.files;
    if job.settled {
        writes.delete(keys::unsettled_job(job.number));
    }
    jobs::end::finish(writes, &job)?;
    Ok(CommandResult::Progress { done: job.settled })
}

pub(crate) fn sweep(writes: &mut WriteSet<'_>, id: TableId, limit: u32) -> Outcome<CommandResult> {
    let Some(table) = catalog::table_by_id(writes.view(), id)? else {
        writes.delete(keys::sweepable_ledger(id));
        return Ok(CommandResult::Progress { done: true });
    };
    let limit = usize::try_from(limit.clamp(1, MAX_LIMIT)).unwrap_or(1);
    let current = keys::ledger_of_generation(id, table.ledger_generation).bytes();
    let mut swept = 0;
    for (key, _) in writes.view().scan(&keys::ledger_of_table(id), None, limit)? {
        if key[..] >= current[..] {
            break;
        }
        writes.delete(key);
        swept += 1;
    }
    let done = swept < limit;
    if done {
        writes.delete(keys::sweepable_ledger(id));
    }
    Ok(CommandResult::Progress { done })
}
