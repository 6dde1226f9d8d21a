//! Creates jobs, and has the shared helpers that read and write a job's record.

use stevedore_types::Error;
use stevedore_types::diagnostic::Code;
use stevedore_types::file_identity::StoreIdentity;
use stevedore_types::ids::{JobId, SliceIndex};

use crate::changes::NewSlice;
use crate::jobs::{self, Job, JobKind, JobPhase, JobSpec, plan};
use crate::result::CommandResult;
use crate::write_set::{Outcome, WriteSet, next, refuse};
use crate::{catalog, external_catalogs, keys, ledger, transactions, worker_groups};

const MAX_SPEC_BYTES: usize = 60 * 1024;
const MAX_KEY_BYTES: usize = 512;

/// Returns the job, or refuses the command if it does not exist.
pub(crate) fn require(writes: &WriteSet<'_>, id: JobId) -> Outcome<Job> {
    match jobs::job(writes.view(), id)? {
        Some(job) => Ok(job),
        None => refuse(Error::not_found(format!("job {id} does not exist"))),
    }
}

pub(crate) fn require_spec(writes: &WriteSet<'_>, id: JobId) -> Outcome<JobSpec> {
    match jobs::job_spec(writes.view(), id)? {
        Some(spec) => Ok(spec),
        None => Err(Error::internal(format!("the specification of job {id} is missing")).into()),
    }
}

/// Returns the number of a store, assigning one if it has none.
pub(crate) fn intern_store(writes: &mut WriteSet<'_>, store: &StoreIdentity) -> Outcome<u32> {
    if let Some(number) = ledger::store_number(writes.view(), store)? {
        return Ok(number);
    }
    let number = writes.count(|counters| {
        counters.stores += 1;
        counters.stores
    })?;
    writes.put(ledger::store_key(store), &number)?;
    Ok(number)
}

/// The error for a step that the job's phase does not allow.
pub(crate) fn wrong_phase(job: &Job, step: &str) -> Error {
    let error = Error::conflict(format!("job {} is {}: {step}", job.id, job.phase.as_str()));
    match &job.error {
        Some(cause) => error.hint(format!("it ended with: {cause}")),
        None => error,
    }
}

/// Writes the job's record.
pub(crate) fn put(writes: &mut WriteSet<'_>, job: &Job) -> Outcome<()> {
    writes.put(keys::job(job.id), job)?;
    Ok(())
}

pub(crate) fn create(writes: &mut WriteSet<'_>, id: JobId, spec: &JobSpec) -> Outcome<CommandResult> {
    if jobs::job(writes.view(), id)?.is_some() {
        return Ok(CommandResult::JobCreated { job: id, existing: false });
    }
    if let Some(key) = &spec.idempotency_key {
        if key.is_empty() || key.len() > MAX_KEY_BYTES {
            return refuse(Error::invalid(format!("an idempotency key has 1 to {MAX_KEY_BYTES} bytes")));
        }
        if let Some(job) = jobs::job_by_key(writes.view(), key)? {
            // If the specification is missing, the job was trimmed along with its key.
            if jobs::job_spec(writes.view(), job)?.is_some_and(|known| known.request != spec.request) {
                return refuse(
                    Error::conflict(format!(
                        "the idempotency key '{key}' belongs to job {job}, which runs another statement"
                    ))
                    .hint("use a key of its own for each load"),
                );
            }
            return Ok(CommandResult::JobCreated { job, existing: true });
        }
    }
    worker_groups::check(writes, &spec.group)?;
    let ledger_generation = check_target(writes, spec)?;
    crate::keyed::check_job(writes, id, spec)?;
    let key = keys::job_spec(id);
    let encoded = keys::encode(&key, spec)?;
    if encoded.len() > MAX_SPEC_BYTES {
        return refuse(Error::exhausted(format!(
            "the statement and its plan have {} bytes, the limit is {MAX_SPEC_BYTES}",
            encoded.len()
        )));
    }
    let store = match &spec.store {
        Some(store) => intern_store(writes, store)?,
        None => 0,
    };
    if let Some(transaction) = spec.transaction {
        transactions::add_job(writes, transaction, id, spec)?;
    }
    let number = writes.count(|counters| next(&mut counters.jobs))?;
    let job = Job {
        id,
        number,
        kind: spec.kind,
        table: spec.table,
        ledger_generation,
        store,
        phase: JobPhase::Claiming,
        transaction: spec.transaction,
        group: spec.group.clone(),
        prepared: false,
        created_on_ms: writes.now_ms,
        ended_on_ms: None,
        error: None,
        committed: None,
        commit_number: 0,
        files: 0,
        bytes: 0,
        chunks: 0,
        skipped: std::collections::BTreeMap::new(),
        planned_files: 0,
        expected_parts: 0,
        planned_parts: 0,
        slices: 0,
        cut_slices: 0,
        reopening: None,
        accepted_slices: 0,
        accepted_parts: 0,
        accepted_bytes: 0,
        rows: 0,
        rows_updated: 0,
        rows_deleted: 0,
        errors: 0,
        data_files: 0,
        output_bytes: 0,
        purged: 0,
        settled_files: 0,
        settled: false,
        notes: Vec::new(),
    };
    writes.put_bytes(key, encoded);
    writes.put(keys::live_job(number), &id)?;
    writes.put(keys::job_by_number(number), &id)?;
    if let Some(table) = spec.table {
        writes.put(keys::load(table, number), &id)?;
    }
    if let Some(key) = &spec.idempotency_key {
        writes.put(keys::job_key(key), &id)?;
    }
    put(writes, &job)?;
    Ok(CommandResult::JobCreated { job: id, existing: false })
}

pub(crate) fn create_for_query(
    writes: &mut WriteSet<'_>,
    id: JobId,
    spec: &JobSpec,
) -> Outcome<CommandResult> {
    if !matches!(spec.kind, JobKind::Insert | JobKind::CreateTableAs) {
        return refuse(Error::invalid(format!("job {id} takes files, or has more than one slice")));
    }
    let created = create(writes, id, spec)?;
    let is_new =
        jobs::job(writes.view(), id)?.is_some_and(|job| job.phase == JobPhase::Claiming && job.slices == 0);
    if is_new {
        plan::plan(writes, id, SliceIndex(0), &[NewSlice { files: Vec::new(), bytes: 0 }])?;
        plan::seal(writes, id, 0, 1, &[])?;
    }
    Ok(created)
}

/// Checks that the plan's target table is still valid. Returns the table's ledger generation.
fn check_target(writes: &WriteSet<'_>, spec: &JobSpec) -> Outcome<u64> {
    if spec.kind == JobKind::Copy && spec.store.is_none() {
        return refuse(Error::invalid("a COPY names the store of its files"));
    }
    let id = match (spec.kind, spec.table) {
        (JobKind::CreateTableAs | JobKind::Unload, None) => return Ok(0),
        (JobKind::Unload, Some(_)) => return refuse(Error::invalid("an unload changes no table")),
        (JobKind::CreateTableAs, Some(_)) => {
            return refuse(Error::invalid("CREATE TABLE AS has no table before its commit"));
        }
        (_, None) => return refuse(Error::invalid("the job names no table")),
        (_, Some(id)) => id,
    };
    let table = catalog::table_by_id(writes.view(), id)?.filter(|table| table.dropped_on_ms.is_none());
    let Some(table) = table else {
        return refuse(
            Error::not_found(format!("table '{}' does not exist any more", spec.table_name))
                .diagnosed(Code::MISSING_TABLE),
        );
    };
    if let Some(link) = external_catalogs::link(writes.view(), id)? {
        let is_refresh =
            crate::keyed::keyed_table(writes.view(), id)?.is_some_and(|keyed| keyed.is_refreshed_by(spec));
        if spec.transaction.is_some() || !(spec.consumes.is_empty() || is_refresh) {
            let what = format!("transactions and streams with the external table '{}'", link.name);
            return refuse(Error::not_supported(what));
        }
        external_catalogs::define::require(writes, &link.name.catalog)?;
    }
    if table.epoch != spec.epoch {
        let error = Error::conflict(format!(
            "table '{}' was truncated or overwritten while the statement was planned",
            spec.table_name
        ));
        return refuse(error.hint("run the statement again").retryable(true));
    }
    Ok(table.ledger_generation)
}
