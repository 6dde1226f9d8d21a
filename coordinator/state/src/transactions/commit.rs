//! Prepares the jobs of a transaction, and commits all of them in one command.

use std::collections::BTreeSet;

use stevedore_types::Error;
use stevedore_types::diagnostic::Code;
use stevedore_types::ids::TransactionId;

use super::command::{JobPreparation, entry_of};
use super::end::{close, leave_session, undo};
use super::{
    ClientTransaction, MAX_TABLES, PreparedJob, TableChangeShape, TableVersion, TransactionJob,
    TransactionPhase, TransactionTable, put, require, running_job, transaction_jobs, transaction_tables,
};
use crate::catalog::{self, Table, tables};
use crate::changes::TableCommit;
use crate::jobs::commit::finish;
use crate::jobs::create::{self, require_spec, wrong_phase};
use crate::jobs::{self, JobPhase, copy_guard};
use crate::result::TransactionOutcome;
use crate::write_set::{Outcome, WriteSet, refuse};
use crate::{keys, streams};

/// Puts a job's rows into its transaction's version of the table.
pub(crate) fn prepare(
    writes: &mut WriteSet<'_>,
    preparation: &JobPreparation,
) -> Outcome<TransactionOutcome> {
    let mut job = create::require(writes, preparation.job)?;
    let Some(id) = job.transaction else {
        return refuse(Error::invalid(format!("job {} belongs to no transaction", job.id)));
    };
    if job.prepared || job.phase.is_committed() {
        let entry = entry_of(writes, &require(writes, id)?, job.id)?.1;
        let snapshot_id = entry.prepared.and_then(|prepared| prepared.snapshot_id);
        return Ok(TransactionOutcome::Prepared { snapshot_id });
    }
    if job.phase.is_ended() {
        let error = job.error.unwrap_or_else(|| Error::cancelled(format!("job {} has ended", job.id)));
        return Ok(TransactionOutcome::RolledBack(error));
    }
    // A job that adds columns stays in Running until now, because its slices may have to run again.
    let brings_columns = jobs::job_columns(writes.view(), job.id)?.is_some();
    let is_ready = job.phase == JobPhase::Committing || (job.phase == JobPhase::Running && brings_columns);
    if !is_ready || !job.all_accepted() {
        return refuse(wrong_phase(&job, "it cannot be prepared yet"));
    }
    if preparation.new_schema_id.is_some() && !brings_columns {
        return refuse(Error::invalid(format!("job {} brings no columns", job.id)));
    }
    if job.table != Some(preparation.table) {
        return refuse(Error::invalid(format!("the preparation of job {} does not name its table", job.id)));
    }
    // A live job's transaction is always open, because a rollback ends its jobs.
    let mut record = super::require_open(writes, id)?;
    let own: Option<TransactionTable> = writes.read(&keys::transaction_table(id, preparation.table))?;
    let spec = require_spec(writes, job.id)?;
    let mut own = match own {
        Some(own) => own,
        None => {
            if record.tables >= MAX_TABLES {
                return refuse(Error::exhausted(format!(
                    "a transaction changes at most {MAX_TABLES} tables"
                )));
            }
            record.tables += 1;
            let Some(table) = catalog::table_by_id(writes.view(), preparation.table)? else {
                return refuse(
                    Error::not_found(format!("table '{}' does not exist any more", spec.table_name))
                        .diagnosed(Code::MISSING_TABLE),
                );
            };
            let kept = writes.read(&keys::kept_version(id, table.id))?;
            let version = kept.unwrap_or_else(|| TableVersion::of(&table));
            TransactionTable {
                table: table.id,
                uuid: table.uuid,
                name: spec.table_name.clone(),
                base_location: version.location.clone(),
                evolved_from: None,
                version,
                rewritten: false,
                overwritten: false,
                committed_location: None,
            }
        }
    };
    if own.version.location != preparation.expected_location {
        return Ok(TransactionOutcome::Moved { table: own.table, current_location: own.version.location });
    }
    if let Some(schema_id) = preparation.new_schema_id {
        own.evolved_from.get_or_insert(own.version.schema_id);
        own.version.schema_id = schema_id;
    }
    own.version.location.clone_from(&preparation.new_location);
    own.version.contents = preparation.contents;
    own.rewritten |= preparation.shape == TableChangeShape::Rewritten;
    own.overwritten |= preparation.shape == TableChangeShape::Overwritten;
    writes.put(keys::transaction_table(id, own.table), &own)?;

    let (index, entry) = entry_of(writes, &record, job.id)?;
    let prepared = PreparedJob {
        table: own.table,
        order: record.prepared,
        shape: preparation.shape,
        snapshot_id: preparation.contents.snapshot_id,
        written: preparation.written.clone(),
    };
    writes.put(keys::transaction_job(id, index), &TransactionJob { prepared: Some(prepared), ..entry })?;
    record.consume(&spec.consumes)?;
    record.prepared += 1;
    record.active_on_ms = record.active_on_ms.max(writes.now_ms);
    put(writes, &record)?;
    job.phase = JobPhase::Committing;
    job.prepared = true;
    create::put(writes, &job)?;
    Ok(TransactionOutcome::Prepared { snapshot_id: preparation.contents.snapshot_id })
}

/// Applies COMMIT atomically.
pub(crate) fn commit(
    writes: &mut WriteSet<'_>,
    id: TransactionId,
    targets: &[TableCommit],
) -> Outcome<TransactionOutcome> {
    let record = require(writes, id)?;
    match record.phase {
        TransactionPhase::Committed => return Ok(TransactionOutcome::Committed),
        TransactionPhase::Failed | TransactionPhase::RolledBack => {
            return Ok(TransactionOutcome::RolledBack(record.reason()));
        }
        TransactionPhase::Open => {}
    }
    if let Some(job) = running_job(writes.view(), id)? {
        return refuse(
            Error::conflict(format!("a statement of the transaction still runs (job {job})"))
                .hint("wait for it, or ROLLBACK"),
        );
    }
    let mut own = transaction_tables(writes.view(), id)?;
    let named: BTreeSet<_> = targets.iter().map(|target| target.table).collect();
    if named.len() != targets.len() || named != own.iter().map(|own| own.table).collect() {
        return refuse(
            Error::conflict(format!(
                "the commit of transaction {id} does not name the tables that it changed"
            ))
            .retryable(true),
        );
    }
    let mut flips: Vec<(Table, &TableCommit)> = Vec::with_capacity(targets.len());
    for own in &own {
        let target = targets.iter().find(|target| target.table == own.table);
        let Some(target) = target else { return refuse(Error::internal("a table without its commit")) };
        match check_table(writes, own, target)? {
            Ok(table) => flips.push((table, target)),
            Err(gone) => {
                undo(writes, record, TransactionPhase::RolledBack, Some(gone.clone()))?;
                return Ok(TransactionOutcome::RolledBack(gone));
            }
        }
    }
    // The slices of a prepared job cannot run again.
    for entry in transaction_jobs(writes.view(), id)? {
        if entry.prepared.is_some() && !copy_guard::may_commit(writes.view(), entry.job, &[])? {
            let conflict =
                copy_guard::conflict(entry.job).hint("nothing was changed; run the transaction again");
            undo(writes, record, TransactionPhase::RolledBack, Some(conflict.clone()))?;
            return Ok(TransactionOutcome::RolledBack(conflict));
        }
    }
    let streams = match streams::unmoved(writes.view(), &record.consumes)? {
        Ok(streams) => streams,
        Err(lost) => {
            undo(writes, record, TransactionPhase::RolledBack, Some(lost.clone()))?;
            return Ok(TransactionOutcome::RolledBack(lost));
        }
    };
    for (table, target) in &flips {
        if table.metadata_location != target.expected_location {
            return Ok(TransactionOutcome::Moved {
                table: table.id,
                current_location: table.metadata_location.clone(),
            });
        }
        if (table.schema_id, table.spec_id) != (target.schema_id, target.spec_id) {
            return refuse(Error::conflict(format!(
                "the rows of transaction {id} were written with schema {} and partition spec {} of table '{}', \
                 which has {} and {}",
                target.schema_id, target.spec_id, table.name, table.schema_id, table.spec_id
            )));
        }
    }

    // Close the transaction first, so that its own commit does not preserve older table versions for it.
    close(writes, &record)?;
    leave_session(writes, &record)?;
    let ended =
        ClientTransaction { phase: TransactionPhase::Committed, ended_on_ms: Some(writes.now_ms), ..record };
    put(writes, &ended)?;
    writes.put(keys::unswept_transaction(ended.number), &id)?;
    for own in &mut own {
        let target = targets.iter().find(|target| target.table == own.table);
        own.committed_location = target.map(|target| target.new_location.clone());
        writes.put(keys::transaction_table(id, own.table), own)?;
    }
    streams::define::advance(writes, streams, &ended.consumes)?;
    commit_jobs(writes, id, &own, &flips)?;
    for (mut table, target) in flips {
        if target.overwrite {
            tables::abort_loads(writes, &table, None, "was overwritten")?;
            table.epoch += 1;
        }
        table.metadata_location.clone_from(&target.new_location);
        table.schema_id = target.new_schema_id.unwrap_or(table.schema_id);
        table.set_contents(target.contents);
        table.updated_on_ms = writes.now_ms;
        tables::put(writes, &table)?;
    }
    Ok(TransactionOutcome::Committed)
}

/// Marks the prepared jobs as committed, in the order in which they were prepared.
fn commit_jobs(
    writes: &mut WriteSet<'_>,
    id: TransactionId,
    own: &[TransactionTable],
    flips: &[(Table, &TableCommit)],
) -> Outcome<()> {
    let mut prepared: Vec<(PreparedJob, _)> = transaction_jobs(writes.view(), id)?
        .into_iter()
        .filter_map(|entry| Some((entry.prepared?, entry.job)))
        .collect();
    prepared.sort_by_key(|(prepared, _)| prepared.order);
    for (prepared, job) in prepared {
        let Some(mut job) = jobs::job(writes.view(), job)? else {
            return Err(Error::internal(format!("a job of transaction {id} is missing")).into());
        };
        let spec = require_spec(writes, job.id)?;
        let as_built = own.iter().any(|own| {
            own.table == prepared.table && own.committed_location.as_ref() == Some(&own.version.location)
        });
        let snapshot_id = if as_built {
            prepared.snapshot_id
        } else {
            let flip = flips.iter().find(|(table, _)| table.id == prepared.table);
            flip.and_then(|(_, target)| target.contents.snapshot_id)
        };
        // The job is no longer waiting, so the job driver must pick it up for PURGE.
        job.prepared = false;
        finish(writes, &mut job, &spec, snapshot_id)?;
    }
    Ok(())
}

/// Returns the current table. The inner error means that the transaction can never commit to it.
fn check_table(
    writes: &WriteSet<'_>,
    own: &TransactionTable,
    target: &TableCommit,
) -> Outcome<Result<Table, Error>> {
    let gone = |how: &str| {
        Error::conflict(format!("table '{}' {how} while the transaction was open", own.name))
            .hint("nothing was changed; run the transaction again")
            .retryable(true)
    };
    let table = catalog::table_by_id(writes.view(), own.table)?.filter(|table| table.dropped_on_ms.is_none());
    let Some(table) = table.filter(|table| table.uuid == own.uuid && table.uuid == target.uuid) else {
        return Ok(Err(gone("was dropped")));
    };
    if table.epoch != own.version.epoch || table.epoch != target.epoch {
        return Ok(Err(gone("was truncated or overwritten")));
    }
    // Catch a conflict that the proposer missed: changes to existing rows cannot be rebased onto a newer version.
    if (own.rewritten || own.overwritten) && target.expected_location != own.base_location {
        return Ok(Err(gone("was changed by another commit")));
    }
    let evolves = own.evolved_from.is_some();
    if evolves && (own.evolved_from != Some(table.schema_id) || target.new_schema_id.is_none()) {
        return Ok(Err(gone("got other columns by another commit")));
    }
    Ok(Ok(table))
}
