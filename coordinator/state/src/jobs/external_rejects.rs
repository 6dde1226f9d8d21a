//! REJECTS for a table of an external catalog. Feature level 3.
//!
//! No commit spans two catalogs. The command that settles the external commit marks the job's rejected rows as pending and leaves
//! the job in Purging. Another command adds them to the rejects table and clears the mark, so they are added exactly once.

use stevedore_types::ids::JobId;
use stevedore_types::{Error, Result};

use super::Job;
use super::commit::{check_layout, swap_metadata_location};
use crate::changes::TableCommit;
use crate::keys::{self, Key};
use crate::result::{CommandResult, TableCommitOutcome};
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet, refuse};
use crate::{catalog, external_catalogs};

fn key(job: JobId) -> Key {
    keys::sent_job(job).u8(b'r')
}

pub fn are_pending(view: &dyn ReadView, job: JobId) -> Result<bool> {
    Ok(view.get(&key(job))?.is_some())
}

/// For a job that commits. Returns whether it has rejected rows that need a commit of their own.
pub(super) fn mark_pending(writes: &mut WriteSet<'_>, job: &Job) -> Result<bool> {
    let Some(table) = job.table.filter(|_| job.errors > 0) else { return Ok(false) };
    let is_pending = writes.level()? >= 3
        && external_catalogs::link(writes.view(), table)?.is_some()
        && super::load_options(writes.view(), job.id)?.rejects.is_some();
    if is_pending {
        writes.put(key(job.id), &())?;
    }
    Ok(is_pending)
}

pub(crate) fn commit(writes: &mut WriteSet<'_>, job: JobId, target: &TableCommit) -> Outcome<CommandResult> {
    if !are_pending(writes.view(), job)? {
        return Ok(CommandResult::Done);
    }
    let table = catalog::table_by_id(writes.view(), target.table)?;
    let Some(table) = table.filter(|table| table.dropped_on_ms.is_none()) else {
        return refuse(Error::not_found("the rejects table was dropped"));
    };
    if table.metadata_location != target.expected_location {
        let current_location = table.metadata_location;
        return Ok(CommandResult::TableCommit(TableCommitOutcome::Moved { current_location }));
    }
    check_layout(&table, target, job)?;
    let epoch = table.epoch;
    swap_metadata_location(writes, job, table, target)?;
    writes.delete(key(job));
    Ok(CommandResult::TableCommit(TableCommitOutcome::Committed { epoch }))
}
