//! Commits a job in one atomic command: nothing is visible before it, and everything after it.
//!
//! The command checks all of its preconditions again. If another commit to the same table came first, it returns
//! [`CommitOutcome::Moved`] and the committer rebases. If the table was truncated, replaced, overwritten or dropped, the job is
//! aborted.

use std::collections::BTreeSet;

use stevedore_types::Error;
use stevedore_types::diagnostic::Code;
use stevedore_types::ids::JobId;

use crate::catalog::{self, Table, tables};
use crate::changes::{JobCommit, TableCommit};
use crate::jobs::create::{put, require, require_spec, wrong_phase};
use crate::jobs::end::{abort, leave_loading};
use crate::jobs::{self, Job, JobKind, JobPhase, JobSpec, copy_guard};
use crate::keys;
use crate::ledger::{JobFacts, TableLedger};
use crate::result::{CommandResult, CommitOutcome, CommitSummary};
use crate::write_set::{Outcome, WriteSet, next, refuse};
use crate::{keyed, streams, transactions};

/// Running → Committing. A load that adds columns skips this step, because its slices may have to run again up until the commit.
pub(crate) fn begin(writes: &mut WriteSet<'_>, id: JobId) -> Outcome<CommandResult> {
    let mut job = require(writes, id)?;
    if job.phase == JobPhase::Committing || job.phase.is_committed() {
        return Ok(CommandResult::Job { phase: job.phase });
    }
    if job.phase != JobPhase::Running {
        return refuse(wrong_phase(&job, "it cannot commit"));
    }
    if jobs::job_columns(writes.view(), id)?.is_some() {
        return refuse(Error::conflict(format!("job {id} brings columns: it is running until it commits")));
    }
    if jobs::job_removal(writes.view(), id)?.is_some() {
        return refuse(Error::conflict(format!("job {id} removes loads: it is running until it commits")));
    }
    if !job.all_accepted() {
        return refuse(Error::conflict(format!(
            "job {id} has {} of {} slices accepted",
            job.accepted_slices,
            job.slices - job.cut_slices
        )));
    }
    job.phase = JobPhase::Committing;
    put(writes, &job)?;
    Ok(CommandResult::Job { phase: job.phase })
}

pub(crate) fn commit(writes: &mut WriteSet<'_>, commit: &JobCommit) -> Outcome<CommandResult> {
    let mut job = require(writes, commit.job)?;
    match (job.phase, &job.committed) {
        (JobPhase::Purging | JobPhase::Committed, Some(summary)) => {
            return Ok(CommandResult::Commit(CommitOutcome::Committed(summary.clone())));
        }
        (JobPhase::Aborted | JobPhase::Cancelled, _) => {
            let error = job.error.unwrap_or_else(|| Error::cancelled(format!("job {} has ended", job.id)));
            return Ok(CommandResult::Commit(CommitOutcome::Aborted(error)));
        }
        (JobPhase::Committing, _) if job.all_accepted() => {}
        (JobPhase::Running, _) if job.all_accepted() && commits_from_running(writes, job.id)? => {}
        _ => return refuse(wrong_phase(&job, "it cannot commit yet")),
    }
    if let Some(transaction) = job.transaction {
        return refuse(Error::conflict(format!("job {} commits with its transaction {transaction}", job.id)));
    }
    if !copy_guard::may_commit(writes.view(), job.id, &[])? {
        return refuse(copy_guard::conflict(job.id));
    }
    let spec = require_spec(writes, job.id)?;
    check_targets(&spec, commit)?;

    let mut flips: Vec<(Table, &TableCommit)> = Vec::with_capacity(commit.tables.len());
    for target in &commit.tables {
        match check_table(writes, &spec, target)? {
            Ok(table) => flips.push((table, target)),
            Err(gone) => {
                abort(writes, &mut job, gone.clone())?;
                return Ok(CommandResult::Commit(CommitOutcome::Aborted(gone)));
            }
        }
    }
    if let Some(error) = compaction_conflict(writes, &job)? {
        abort(writes, &mut job, error.clone())?;
        return Ok(CommandResult::Commit(CommitOutcome::Aborted(error)));
    }
    let build = keyed::build_of_job(writes.view(), job.id)?;
    if let Some(build) = &build
        && let Some(error) = build.conflict(writes)?
    {
        abort(writes, &mut job, error.clone())?;
        return Ok(CommandResult::Commit(CommitOutcome::Aborted(error)));
    }
    let streams = match streams::unmoved(writes.view(), &spec.consumes)? {
        Ok(streams) => streams,
        Err(lost) => {
            abort(writes, &mut job, lost.clone())?;
            return Ok(CommandResult::Commit(CommitOutcome::Aborted(lost)));
        }
    };
    for (table, target) in &flips {
        if table.metadata_location != target.expected_location {
            return Ok(CommandResult::Commit(CommitOutcome::Moved {
                table: table.id,
                current_location: table.metadata_location.clone(),
            }));
        }
        check_layout(table, target, job.id)?;
    }

    let mut snapshot_id = None;
    for (table, target) in flips {
        if Some(table.id) == job.table {
            snapshot_id = target.contents.snapshot_id;
        }
        swap_metadata_location(writes, job.id, table, target)?;
    }
    if let Some(new_table) = &commit.new_table {
        writes.owner = spec.asked_by.as_ref().map(|asked| asked.owner.clone());
        let (table, created) = match &build {
            Some(build) => build.create_table(writes, job.id, new_table)?,
            None => tables::create_table(writes, new_table)?,
        };
        if !created {
            let error = Error::already_exists(format!(
                "table '{}.{}' was created meanwhile",
                new_table.database, new_table.name
            ))
            .diagnosed(Code::EXISTING_TABLE);
            abort(writes, &mut job, error.clone())?;
            return Ok(CommandResult::Commit(CommitOutcome::Aborted(error)));
        }
        job.table = Some(table);
        snapshot_id = new_table.contents.snapshot_id;
    }
    streams::define::advance(writes, streams, &spec.consumes)?;
    let summary = finish(writes, &mut job, &spec, snapshot_id)?;
    Ok(CommandResult::Commit(CommitOutcome::Committed(summary)))
}

/// Whether a job skips the Committing phase, because slices may have to run again until it commits.
fn commits_from_running(writes: &WriteSet<'_>, job: JobId) -> Outcome<bool> {
    Ok(match jobs::job_removal(writes.view(), job)? {
        Some(removal) => removal.first_slice.is_some(),
        None => {
            jobs::job_columns(writes.view(), job)?.is_some() || copy_guard::is_guarded(writes.view(), job)?
        }
    })
}

/// Returns the conflict if the job is a compaction that must yield to a statement that depends on the files it replaces.
fn compaction_conflict(writes: &WriteSet<'_>, job: &Job) -> Outcome<Option<Error>> {
    let Some(table) = job.table.filter(|_| job.kind == JobKind::Compact) else { return Ok(None) };
    let who = match jobs::row_change(writes.view(), table)? {
        Some(change) => Some(format!("job {}", change.id)),
        None => transactions::open_rewrite(writes.view(), table)?.map(|id| format!("transaction {id}")),
    };
    let error = |who| Error::conflict(format!("{who} changes rows of the table: its files stay as they are"));
    Ok(who.map(|who| error(who).retryable(true)))
}

/// Checks that the commit names the right tables for this job.
fn check_targets(spec: &JobSpec, commit: &JobCommit) -> Outcome<()> {
    let unique: BTreeSet<_> = commit.tables.iter().map(|target| target.table).collect();
    if unique.len() != commit.tables.len() {
        return refuse(Error::invalid(format!("the commit of job {} names a table twice", commit.job)));
    }
    let complete = match (spec.kind, spec.table) {
        (JobKind::CreateTableAs, _) => commit.new_table.is_some(),
        (JobKind::Unload, _) => commit.new_table.is_none() && unique.is_empty(),
        (_, Some(table)) => commit.new_table.is_none() && unique.contains(&table),
        (_, None) => false,
    };
    if !complete {
        return refuse(Error::invalid(format!(
            "the commit of job {} does not name its table '{}'",
            commit.job, spec.table_name
        )));
    }
    Ok(())
}

/// Checks that the data files match the table's current schema and partition spec.
pub(crate) fn check_layout(table: &Table, target: &TableCommit, job: JobId) -> Outcome<()> {
    if (table.schema_id, table.spec_id) == (target.schema_id, target.spec_id) {
        return Ok(());
    }
    refuse(Error::conflict(format!(
        "the data files of job {job} were written with schema {} and partition spec {} of table '{}', \
         which has {} and {}",
        target.schema_id, target.spec_id, table.name, table.schema_id, table.spec_id
    )))
}

/// Returns the current table. The inner error means that the job can never commit to it.
pub(crate) fn check_table(
    writes: &WriteSet<'_>,
    spec: &JobSpec,
    target: &TableCommit,
) -> Outcome<Result<Table, Error>> {
    let gone = |how: &str| {
        Error::conflict(format!("table '{}' {how} while it was being loaded", spec.table_name))
            .hint("nothing was loaded; run the statement again")
    };
    let Some(table) = catalog::table_by_id(writes.view(), target.table)? else {
        return Ok(Err(gone("was dropped")));
    };
    if table.dropped_on_ms.is_some() || table.uuid != target.uuid {
        return Ok(Err(gone("was dropped")));
    }
    let planned = if Some(table.id) == spec.table { spec.epoch } else { target.epoch };
    if table.epoch != target.epoch || table.epoch != planned {
        return Ok(Err(gone("was truncated or overwritten")));
    }
    Ok(Ok(table))
}

pub(crate) fn swap_metadata_location(
    writes: &mut WriteSet<'_>,
    job: JobId,
    mut table: Table,
    target: &TableCommit,
) -> Outcome<()> {
    if target.overwrite {
        tables::abort_loads(writes, &table, Some(job), "was overwritten")?;
        table.epoch += 1;
    }
    table.metadata_location.clone_from(&target.new_location);
    table.schema_id = target.new_schema_id.unwrap_or(table.schema_id);
    table.set_contents(target.contents);
    table.updated_on_ms = writes.now_ms;
    tables::put(writes, &table)
}

/// Marks the job as committed. From now on its claims count as `loaded_by`, and the loads that it removes are gone.
pub(crate) fn finish(
    writes: &mut WriteSet<'_>,
    job: &mut Job,
    spec: &JobSpec,
    snapshot_id: Option<i64>,
) -> Outcome<CommitSummary> {
    let summary =
        CommitSummary { table: job.table, snapshot_id, rows: job.rows, committed_on_ms: writes.now_ms };
    job.committed = Some(summary.clone());
    job.commit_number = writes.count(|counters| next(&mut counters.commits))?;
    if let Some(ledger) = TableLedger::of_job(job) {
        if jobs::drops_sources(writes.view(), job.id)? {
            ledger.drop_sources(writes)?;
        }
        if let Some(details) = jobs::load_details(writes.view(), job)? {
            ledger.put_details(writes, job.id, &details)?;
        }
        if let Some(removal) = jobs::job_removal(writes.view(), job.id)? {
            writes.put(keys::committed_removal(ledger.table, ledger.generation, job.id), &removal.round)?;
        }
        if writes.level()? >= 3 {
            if spec.purge {
                ledger.put_facts(writes, job.id, &JobFacts { purges: true, adoption: None })?;
            }
            crate::pipes::after_commit(writes, job, spec, ledger)?;
            copy_guard::after_commit(writes, job)?;
            crate::ledger::layouts::after_commit(writes, job)?;
        }
    }
    let has_work = jobs::external_rejects::mark_pending(writes, job)? || (spec.purge && job.files > 0);
    let phase = if has_work { JobPhase::Purging } else { JobPhase::Committed };
    leave_loading(writes, job, phase)?;
    Ok(summary)
}
