//! Ends transactions without a commit.

use stevedore_types::Error;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::TransactionId;

use super::{ClientTransaction, TransactionPhase, put, require, running_job, transaction, transaction_jobs};
use crate::jobs::Job;
use crate::jobs::end::{abort_by_id, clipped};
use crate::keys;
use crate::result::TransactionOutcome;
use crate::write_set::{Outcome, WriteSet};

/// Fails the transaction of a job that ended without committing, unless the statement will be retried.
pub(crate) fn lost_job(writes: &mut WriteSet<'_>, job: &Job) -> Outcome<()> {
    let Some(id) = job.transaction else { return Ok(()) };
    let error = job.error.clone().unwrap_or_else(|| Error::cancelled("a statement was cancelled"));
    // A statement that lost a race with another change reads the rows again in a new job.
    if !job.prepared && error.is_lost_race() {
        return Ok(());
    }
    match transaction(writes.view(), id)? {
        Some(record) if record.phase == TransactionPhase::Open => {
            undo(writes, record, TransactionPhase::Failed, Some(error))
        }
        _ => Ok(()),
    }
}

pub(crate) fn fail(
    writes: &mut WriteSet<'_>,
    id: TransactionId,
    error: &Error,
    told: bool,
    idle_since_ms: Option<UnixMillis>,
) -> Outcome<TransactionOutcome> {
    let mut record = require(writes, id)?;
    if let Some(since) = idle_since_ms
        && record.phase == TransactionPhase::Open
        && (record.active_on_ms > since || running_job(writes.view(), id)?.is_some())
    {
        return Ok(TransactionOutcome::Open(id));
    }
    match record.phase {
        TransactionPhase::Committed => return Ok(TransactionOutcome::Committed),
        TransactionPhase::Open => {
            record.told = told;
            undo(writes, record.clone(), TransactionPhase::Failed, Some(error.clone()))?;
        }
        TransactionPhase::Failed if told && !record.told => {
            record.told = true;
            put(writes, &record)?;
        }
        TransactionPhase::Failed | TransactionPhase::RolledBack => {}
    }
    Ok(TransactionOutcome::RolledBack(record.error.unwrap_or_else(|| error.clone())))
}

/// Rolls back a transaction. If it had already failed, the result includes the reason.
pub(crate) fn roll_back(writes: &mut WriteSet<'_>, id: TransactionId) -> Outcome<TransactionOutcome> {
    let record = require(writes, id)?;
    match record.phase {
        TransactionPhase::Committed => return Ok(TransactionOutcome::Committed),
        TransactionPhase::Open => undo(writes, record.clone(), TransactionPhase::RolledBack, None)?,
        TransactionPhase::Failed => {
            leave_session(writes, &record)?;
            put(writes, &ClientTransaction { phase: TransactionPhase::RolledBack, ..record.clone() })?;
        }
        TransactionPhase::RolledBack => {}
    }
    Ok(TransactionOutcome::RolledBack(record.reason()))
}

/// Removes a transaction from the open ones, and deletes the table versions preserved for it.
pub(super) fn close(writes: &mut WriteSet<'_>, record: &ClientTransaction) -> Outcome<()> {
    writes.delete(keys::open_transaction(record.number));
    for (key, _) in keys::scan_all(writes.view(), &keys::kept_versions(record.id))? {
        writes.delete(key);
    }
    Ok(())
}

/// Deletes an open transaction as if it had never existed. The caller must delete its jobs.
pub(crate) fn forget(writes: &mut WriteSet<'_>, record: &ClientTransaction) -> Outcome<()> {
    close(writes, record)?;
    leave_session(writes, record)?;
    for prefix in [keys::transaction_jobs(record.id), keys::transaction_tables(record.id)] {
        for (key, _) in keys::scan_all(writes.view(), &prefix)? {
            writes.delete(key);
        }
    }
    writes.delete(keys::transaction(record.id));
    Ok(())
}

/// Detaches the session from the transaction.
pub(super) fn leave_session(writes: &mut WriteSet<'_>, record: &ClientTransaction) -> Outcome<()> {
    if let Some(session) = &record.session {
        let key = keys::session_transaction(session);
        if writes.read::<TransactionId>(&key)? == Some(record.id) {
            writes.delete(key);
        }
    }
    Ok(())
}

/// Rolls back an open transaction, ending all its jobs and releasing their claims.
pub(super) fn undo(
    writes: &mut WriteSet<'_>,
    mut record: ClientTransaction,
    phase: TransactionPhase,
    error: Option<Error>,
) -> Outcome<()> {
    close(writes, &record)?;
    if phase == TransactionPhase::RolledBack {
        leave_session(writes, &record)?;
    }
    record.phase = phase;
    record.ended_on_ms = Some(writes.now_ms);
    record.error = error.map(clipped);
    // Write the record before ending the jobs, so that they see an ended transaction and leave it unchanged.
    put(writes, &record)?;
    writes.put(keys::unswept_transaction(record.number), &record.id)?;
    let ended =
        Error::cancelled(format!("its transaction {} was rolled back", record.id)).hint("nothing was loaded");
    for entry in transaction_jobs(writes.view(), record.id)? {
        abort_by_id(writes, entry.job, ended.clone())?;
    }
    Ok(())
}
