//! The phases of a job that the leader itself carries out: claiming, committing, purging.
//!
//! Each can be run again from its start: what was done before is found in the state.

use std::collections::BTreeMap;

use futures::StreamExt;
use stevedore_state::accounts::Object;
use stevedore_state::catalog;
use stevedore_state::command::{Command, JobCommit, JobEnding, NewSlice, NewTable, TableContents};
use stevedore_state::jobs::{self, DataFiles, Job, JobColumns, JobKind, JobPhase, JobSpec, PurgeOutcome};
use stevedore_state::result::CommandResult;
use stevedore_types::ids::JobId;
use stevedore_types::privilege::Privilege;
use stevedore_types::{Error, ErrorKind, Result};
use uuid::Uuid;

use super::loaded_files::loads_of;
use super::{columns, rejected_files, table_commits, transactions, unload};
use crate::cluster::workers::WorkerCapacity;
use crate::context::Context;
use crate::jobs::planner::plan::{JobPlan, NewTablePlan};
use crate::jobs::planner::{copy, planning, slice_commands, slots};
use crate::tables::committer::{
    Append, Committer, Evolution, INSERTED_ROWS, Prepared, RewrittenRows, TRANSACTION_ID,
};

/// Files deleted between two records of it.
const PURGE_CHUNK: usize = 100;
/// Files deleted at a time.
const PURGE_CONCURRENCY: usize = 16;

/// Claiming: lists, claims, plans slices, seals.
///
/// # Errors
/// What listing says; refusals.
pub async fn claim(context: &Context, job: JobId, fleet: WorkerCapacity) -> Result<()> {
    let spec = context.spec(job)?;
    match context.plan(&spec).await? {
        JobPlan::Copy(plan) => {
            let source = context.stores.resolve(&*context.replica.local(), &plan.source)?;
            let fingerprint = rejected_files::fingerprint(context, job, &plan);
            let claimed = copy::claim_files(&context.replica, &source, job, fingerprint).await?;
            if let Some(evolution) = plan.evolution.as_ref().filter(|_| !claimed.is_empty()) {
                columns::reserve(context, job, &source, &plan, evolution).await?;
            }
            let fleet = match claimed.is_empty() {
                true => fleet,
                false => slots::for_table(fleet, &*columns::metadata_of(context, job).await?),
            };
            planning::plan_and_seal(&context.replica, &context.scheduling, fleet, job, &plan, claimed).await
        }
        plan @ (JobPlan::Query(_) | JobPlan::Unload(_) | JobPlan::Mutation(_) | JobPlan::Ingest(_)) => {
            let parts = match &plan {
                JobPlan::Unload(unload) => unload.parts,
                JobPlan::Mutation(mutation) => mutation.slices(),
                _ => 1,
            };
            let slices = (0..parts).map(|_| NewSlice { files: Vec::new(), bytes: 0 }).collect();
            let slices = slice_commands::plan_slices(&context.replica, job, slices).await?;
            context
                .replica
                .propose(Command::SealJob { job, files: 0, slices, notes: Vec::new() })
                .await
                .map(|_| ())
        }
    }
}

/// Committing: the rows of accepted slices come into their table, and the job ends with that.
///
/// # Errors
/// Conflict where the rows no longer fit the table; storage; refusals.
pub async fn commit(context: &Context, job: &Job) -> Result<()> {
    let id = job.id;
    if job.reopening.is_some() {
        return columns::reopen(context, id).await;
    }
    let brought = jobs::job_columns(&*context.replica.local(), id)?;
    let spec = context.spec(id)?;
    let adds_rows = matches!(job.kind, JobKind::Copy | JobKind::Insert) && spec.transaction.is_none();
    // Jobs that only add rows come in one command from Running into their table.
    if job.phase == JobPhase::Running && brought.is_none() && !adds_rows {
        begin(context, id).await?;
    }
    if job.kind == JobKind::Unload {
        return match context.plan(&spec).await? {
            JobPlan::Unload(plan) => unload::commit(context, job, &plan).await,
            _ => Err(Error::internal("an unload without its plan")),
        };
    }
    rejected_files::record(context, job, &spec).await?;
    let (append, how) = change_of(context, job, &spec, brought).await?;
    match (job.table, spec.transaction) {
        (Some(table), Some(transaction)) => {
            transactions::prepare(context, job, transaction, table, append, how).await
        }
        (Some(table), None) => table_commits::commit(context, id, spec, table, append, how).await,
        (None, _) => match context.plan(&spec).await?.new_table() {
            Some(new) => commit_new_table(context, id, &spec, new.clone(), append).await,
            None => Err(Error::internal("a job without a table creates none")),
        },
    }
}

/// Running → Committing.
pub(super) async fn begin(context: &Context, job: JobId) -> Result<()> {
    context.replica.propose(Command::BeginCommit { job }).await.map(|_| ())
}

/// The rows of a job whose slices are accepted, and how they come into its table.
pub(super) async fn change_of(
    context: &Context,
    job: &Job,
    spec: &JobSpec,
    brought: Option<JobColumns>,
) -> Result<(Append, WriteMode)> {
    let DataFiles { written, removed } = jobs::data_files(&*context.replica.local(), job)?;
    let append = Append {
        data_files: written.into_iter().map(Into::into).collect(),
        schema_id: brought.as_ref().map_or(spec.schema_id, |brought| brought.schema_id),
        spec_id: spec.spec_id,
        job_id: job.id.to_string(),
        commit_id: Uuid::new_v4().to_string(),
        now_ms: context.replica.now_ms(),
        summary: summary_of(job, spec),
        evolution: brought.map(|brought| Evolution { columns: brought.reserved() }),
        loads: loads_of(context, job, spec).await?,
    };
    let how = match spec.kind {
        JobKind::Copy | JobKind::CreateTableAs => WriteMode::Append,
        _ => match context.plan(spec).await? {
            JobPlan::Query(plan) if plan.overwrite => WriteMode::Overwrite,
            JobPlan::Mutation(plan) => {
                let rows =
                    if spec.kind == JobKind::Compact { RewrittenRows::Same } else { RewrittenRows::Changed };
                WriteMode::Rewrite(removed, plan.base_snapshot, rows)
            }
            _ => WriteMode::Append,
        },
    };
    Ok((append, how))
}

/// What a snapshot is to say of a job beside its numbers.
fn summary_of(job: &Job, spec: &JobSpec) -> BTreeMap<String, String> {
    let mut summary = BTreeMap::new();
    if matches!(spec.kind, JobKind::Delete | JobKind::Update | JobKind::Merge | JobKind::Compact) {
        summary.insert(INSERTED_ROWS.to_owned(), job.rows.to_string());
    }
    if let Some(transaction) = spec.transaction {
        summary.insert(TRANSACTION_ID.to_owned(), transaction.to_string());
    }
    summary
}

/// How a job's data files come into its table.
pub(super) enum WriteMode {
    /// Beside those that are there.
    Append,
    /// INSERT OVERWRITE.
    Overwrite,
    /// In the place of these files, which had these rows in that snapshot.
    Rewrite(Vec<String>, Option<i64>, RewrittenRows),
}

impl WriteMode {
    /// The version of the table after this one, with the job's rows.
    pub(super) async fn prepare(
        &self,
        committer: &Committer,
        location: &str,
        append: &Append,
    ) -> Result<Prepared> {
        match self {
            Self::Append => committer.append(location, append).await,
            Self::Overwrite => committer.overwrite(location, append).await,
            Self::Rewrite(removed, base, rows) => {
                committer.rewrite(location, append, removed, *base, *rows).await
            }
        }
    }
}

/// The version of a table after the one at `location`, with the rows of a job. `None`: they do not fit it, and the job
/// does not wait for a commit any more.
///
/// # Errors
/// Storage; refusals.
pub(super) async fn prepare(
    context: &Context,
    job: JobId,
    location: &str,
    append: &Append,
    how: &WriteMode,
) -> Result<Option<Prepared>> {
    match how.prepare(&context.committer, location, append).await {
        // The table's columns are others than those that the slices wrote: they run again.
        Err(error) if append.evolution.is_some() && error.kind() == ErrorKind::Conflict => {
            columns::reserve_again(context, job, error).await?;
            Ok(None)
        }
        // Another try would find the same: the statement has to look at the rows again.
        Err(error) if matches!(how, WriteMode::Rewrite(..)) && error.kind() == ErrorKind::Conflict => {
            let end = JobEnding::Aborted(error.retryable(true));
            context.replica.propose(Command::EndJob { job, end }).await?;
            Ok(None)
        }
        prepared => prepared.map(Some),
    }
}

/// The schema of a version whose rows brought columns.
pub(super) fn new_schema_of(prepared: &Prepared) -> Option<i32> {
    (prepared.schema_id != prepared.base_schema_id).then_some(prepared.schema_id)
}

/// Whether CREATE OR REPLACE TABLE … AS may drop the table that has its name now. The statement was authorized for the table that
/// had it when the job began; another user may have created one since.
fn may_replace(context: &Context, job: JobId, spec: &JobSpec, new: &NewTablePlan) -> Result<bool> {
    let Some(asked) = &spec.asked_by else { return Ok(true) };
    let view = context.replica.local();
    let table = catalog::table(&*view, &new.database, &new.name)?;
    let (Some(table), Some(job)) = (table, jobs::job(&*view, job)?) else { return Ok(true) };
    Ok(table.created_on_ms < job.created_on_ms || asked.may(view, Privilege::Drop, &Object::Table(table.id)))
}

async fn commit_new_table(
    context: &Context,
    job: JobId,
    spec: &JobSpec,
    new: NewTablePlan,
    append: Append,
) -> Result<()> {
    let or_replace = new.or_replace && may_replace(context, job, spec, &new)?;
    let prepared = context.committer.append(&new.metadata_location, &append).await?;
    let uuid = Uuid::parse_str(&prepared.table_uuid)
        .map_err(|_| Error::internal(format!("'{}' is no table UUID", prepared.table_uuid)))?;
    let contents: TableContents = prepared.contents();
    let table = NewTable {
        database: new.database,
        name: new.name,
        uuid,
        metadata_location: prepared.metadata_location.clone(),
        schema_id: prepared.schema_id,
        spec_id: prepared.spec_id,
        comment: new.comment,
        transient: new.transient,
        options: new.options,
        if_not_exists: new.if_not_exists,
        or_replace,
        contents,
    };
    let command = Command::CommitJob(JobCommit { job, tables: Vec::new(), new_table: Some(table) });
    let proposal = context.replica.submit(command).await;
    match context.committer.resolve([&prepared], proposal).await? {
        CommandResult::Commit(_) => {
            tracing::info!(%job, table = spec.table_name, "created with rows");
            Ok(())
        }
        other => Err(Error::internal(format!("unexpected answer to a commit: {other:?}"))),
    }
}

/// Purging: deletes what was fully loaded and is unchanged, records it chunk by chunk. What the store refuses to delete
/// stays; so does, at the last try, what could not be deleted for another reason.
///
/// # Errors
/// Storage; refusals.
pub async fn purge(context: &Context, job: &Job, is_last_try: bool) -> Result<()> {
    let spec = context.spec(job.id)?;
    let JobPlan::Copy(plan) = context.plan(&spec).await? else {
        return context.replica.propose(Command::EndPurge { job: job.id }).await.map(|_| ());
    };
    let source = context.stores.resolve(&*context.replica.local(), &plan.source)?;
    let mut after = None;
    loop {
        let (page, next) = jobs::purgeable_files(&*context.replica.local(), job, after, PURGE_CHUNK)?;
        let store = &source.store;
        let mut refusals = Vec::new();
        let mut purged = Vec::with_capacity(page.len());
        let mut deletions = futures::stream::iter(page)
            .map(|file| async move {
                let deleted = store.delete_if_unchanged(&file.path, &file.version).await;
                (file, deleted)
            })
            .buffer_unordered(PURGE_CONCURRENCY);
        while let Some((file, deleted)) = deletions.next().await {
            let outcome = match deleted {
                Ok(true) => PurgeOutcome::Deleted,
                Ok(false) => {
                    tracing::warn!(job = %job.id, file = file.name, "not purged: the file changed after it was loaded");
                    PurgeOutcome::Changed
                }
                Err(error) if is_last_try || !error.is_retryable() => {
                    tracing::warn!(job = %job.id, file = file.name, %error, "not purged");
                    refusals.push(error);
                    PurgeOutcome::Kept
                }
                Err(error) => return Err(error),
            };
            purged.push((file.file, outcome));
        }
        if !purged.is_empty() {
            let note = |first: &Error| match refusals.len() {
                1 => format!("PURGE has not deleted a file: {first}"),
                count => format!("PURGE has not deleted {count} files: {first}"),
            };
            let notes = refusals.first().map(note).into_iter().collect();
            context.replica.propose(Command::RecordPurged { job: job.id, files: purged, notes }).await?;
        }
        match next {
            Some(next) => after = Some(next),
            None => break,
        }
    }
    context.replica.propose(Command::EndPurge { job: job.id }).await.map(|_| ())
}
