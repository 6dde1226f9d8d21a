//! What a client does beside its transaction: it creates tables to load into, and runs jobs that commit on their own.

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::{JobId, TableId, TransactionId};

use super::{TableVersion, require_open};
use crate::result::CommandResult;
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet};
use crate::{catalog, jobs, keys};

/// Outside jobs expire on their own, because a driver's transaction may never get a record.
const RETENTION_MS: i64 = 7 * 24 * 3_600_000;
/// How many expired ones each new one deletes.
const TRIM_BATCH_SIZE: usize = 8;

pub enum OutsideWrite {
    Job(JobId),
    Truncation {
        table: String,
    },
    /// The table was dropped or replaced.
    Removal {
        table: String,
    },
}

#[derive(Serialize, Deserialize)]
struct Noted {
    job: JobId,
    /// The table that a statement empties, drops or replaces, and its epoch before.
    truncated: Option<(TableId, u64)>,
    noted_ms: UnixMillis,
}

pub(crate) fn admit_table(
    writes: &mut WriteSet<'_>,
    id: TransactionId,
    table: TableId,
) -> Outcome<CommandResult> {
    let record = require_open(writes, id)?;
    if table.0 > record.last_table
        && !is_admitted(writes.view(), id, table)?
        && let Some(table) = catalog::table_by_id(writes.view(), table)?
    {
        writes.put(keys::kept_version(id, table.id), &TableVersion::of(&table))?;
        writes.put(keys::admitted_table(id, table.id), &true)?;
    }
    Ok(CommandResult::Done)
}

pub(super) fn is_admitted(view: &dyn ReadView, id: TransactionId, table: TableId) -> Result<bool> {
    Ok(view.get(&keys::admitted_table(id, table))?.is_some())
}

pub(crate) fn note_job(
    writes: &mut WriteSet<'_>,
    id: TransactionId,
    job: JobId,
    truncated: Option<(TableId, u64)>,
) -> Outcome<CommandResult> {
    let now_ms = writes.now_ms;
    // Transaction ids sort by time.
    let oldest = writes.view().scan(&keys::all_outside_jobs(), None, TRIM_BATCH_SIZE)?;
    for (key, value) in oldest {
        let Noted { noted_ms, .. } = keys::decode(&key, &value)?;
        if noted_ms + RETENTION_MS < now_ms {
            writes.delete(key);
        }
    }
    writes.put(keys::outside_jobs(id).job(job), &Noted { job, truncated, noted_ms: now_ms })?;
    Ok(CommandResult::Done)
}

/// Returns a statement beside the transaction that has changed rows, or still may.
pub fn outside_write(view: &dyn ReadView, id: TransactionId) -> Result<Option<OutsideWrite>> {
    let writes = |job: jobs::Job| {
        job.phase.is_loading() || (job.phase.is_committed() && job.rows + job.rows_deleted > 0)
    };
    for Noted { job, truncated, .. } in keys::read_all(view, &keys::outside_jobs(id))? {
        if let Some((id, epoch)) = truncated
            && let Some(table) = catalog::table_by_id(view, id)?
            && table.epoch != epoch
        {
            return Ok(Some(match table.dropped_on_ms {
                Some(_) => OutsideWrite::Removal { table: table.name },
                None => OutsideWrite::Truncation { table: table.name },
            }));
        }
        if jobs::job(view, job)?.is_some_and(writes) {
            return Ok(Some(OutsideWrite::Job(job)));
        }
    }
    Ok(None)
}
