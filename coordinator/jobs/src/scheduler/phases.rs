//! The phases of a job that the leader itself executes: claiming, committing and purging.
//!
//! Each can be repeated from its start, because earlier progress is recorded in the state.

use futures::StreamExt;
use stevedore_cluster::pause_point::pause_point;
use stevedore_cluster::worker_level;
use stevedore_cluster::workers::WorkerCapacity;
use stevedore_state::command::{Command, NewSlice};
use stevedore_state::copied_directory::{CopiedDirectory, copied_directory};
use stevedore_state::jobs::{Job, JobKind, JobPhase, PurgeOutcome};
use stevedore_state::{external_catalogs, jobs};
use stevedore_tables::context::Context;
use stevedore_tables::stores::LocationPlan;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::ids::JobId;
use stevedore_types::{Error, Result};

use super::job_change::JobChange;
use super::{
    column_rewrite, columns, deliveries, external_commits, external_rejects, rejected_files, removal,
    table_commits, transaction_commits, unload, unread_files,
};
use crate::planner::plan::JobPlan;
use crate::planner::{adoption, planning, slice_commands, slots};
use crate::selector::claims;

/// Files deleted between two progress records.
const PURGE_CHUNK: usize = 100;
const PURGE_CONCURRENCY: usize = 16;

/// Claiming: lists and claims the files, plans slices, and seals the job.
///
/// # Errors
/// Listing errors; rejected commands.
pub async fn claim(context: &Context, job: JobId, fleet: WorkerCapacity) -> Result<()> {
    claim_with(context, job, fleet, &columns::Inspections::default()).await
}

pub(super) async fn claim_with(
    context: &Context,
    job: JobId,
    fleet: WorkerCapacity,
    inspections: &columns::Inspections,
) -> Result<()> {
    let spec = context.spec(job)?;
    match JobPlan::of(context, &spec).await? {
        JobPlan::Copy(plan) => {
            let source = context.stores.resolve(&*context.replica.local(), &plan.source)?;
            if adoption::run(&context.replica, &source, job).await? {
                return Ok(());
            }
            // The claim decides whether the files get order names.
            worker_level::raise(&context.replica, &context.directory).await?;
            let load = columns::load_of(context, job, &spec, &plan).await?;
            let claimed = claims::claim_files(&load, job).await?;
            if let Some(evolution) = plan.evolution.as_ref().filter(|_| !claimed.is_empty()) {
                columns::reserve(context, job, &source, &plan, evolution, inspections).await?;
            }
            let fleet = match claimed.is_empty() {
                true => fleet,
                false => slots::for_table(fleet, &*columns::metadata_of(context, job).await?),
            };
            planning::plan_and_seal(&context.replica, &context.scheduling, fleet, job, &plan, claimed).await
        }
        plan @ (JobPlan::Query(_)
        | JobPlan::Unload(_)
        | JobPlan::Mutation(_)
        | JobPlan::Keyed(..)
        | JobPlan::Ingest(_)
        | JobPlan::ColumnRewrite(_)
        | JobPlan::Revert(_)
        | JobPlan::RevertDeliveries(..)) => {
            let parts = match &plan {
                JobPlan::Unload(unload) => unload.parts,
                JobPlan::Mutation(mutation) | JobPlan::Keyed(mutation, _) => mutation.slices(),
                JobPlan::ColumnRewrite(rewrite) => {
                    column_rewrite::wait_for_writers(context, job, rewrite.table).await?;
                    column_rewrite::reserve(context, job, &rewrite.changes).await?;
                    rewrite.parts
                }
                JobPlan::Revert(_) | JobPlan::RevertDeliveries(..) => 0,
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

/// Committing: adds the rows of the accepted slices to their table, which ends the job.
///
/// # Errors
/// Conflict if the rows no longer fit the table; storage; rejected commands.
pub async fn commit(context: &Context, job: &Job) -> Result<()> {
    commit_with(context, job, &columns::Inspections::default()).await
}

pub(super) async fn commit_with(
    context: &Context,
    job: &Job,
    inspections: &columns::Inspections,
) -> Result<()> {
    if !deliveries::settle(context, job).await? {
        return Ok(());
    }
    let id = job.id;
    if job.reopening.is_some() {
        return columns::reopen(context, id).await;
    }
    if !columns::settle(context, job, inspections).await? {
        return Ok(());
    }
    if let Some(table) = job.table
        && external_catalogs::link(&*context.replica.local(), table)?.is_some()
    {
        return external_commits::commit(context, id, table).await;
    }
    if let Some(table) = job.table.filter(|_| job.kind == JobKind::AlterTable) {
        pause_point("commit-column-rewrite").await;
        column_rewrite::wait_for_writers(context, id, table).await?;
    }
    let brought = jobs::job_columns(&*context.replica.local(), id)?;
    let spec = context.spec(id)?;
    if !removal::prepare(context, job, &spec).await? {
        return Ok(());
    }
    // Jobs that append or remove loads can commit directly from Running, in one command.
    let is_direct =
        matches!(job.kind, JobKind::Copy | JobKind::Insert | JobKind::Revert) && spec.transaction.is_none();
    if job.phase == JobPhase::Running && brought.is_none() && !is_direct {
        table_commits::begin(context, id).await?;
    }
    if job.kind == JobKind::Unload {
        return match JobPlan::of(context, &spec).await? {
            JobPlan::Unload(plan) => unload::commit(context, job, &plan).await,
            _ => Err(Error::internal("an unload has no plan")),
        };
    }
    rejected_files::record(context, job, &spec).await?;
    let change = JobChange::of(context, job, &spec, brought).await?;
    match (job.table, spec.transaction) {
        (Some(table), Some(transaction)) => {
            transaction_commits::prepare(context, id, transaction, table, &change).await
        }
        (Some(table), None) => table_commits::commit(context, id, spec, table, change).await,
        (None, _) => match JobPlan::of(context, &spec).await?.new_table() {
            Some(new) => table_commits::commit_new_table(context, id, &spec, new, &change).await,
            None => Err(Error::internal("a job without a target cannot create a table")),
        },
    }
}

/// Whether the original of a copied data directory may load the same files. Personal stages hold the uploads of clients.
fn is_shared(place: &LocationPlan, copy: &CopiedDirectory) -> bool {
    match place {
        LocationPlan::Connection { .. } | LocationPlan::Inline { .. } => true,
        LocationPlan::Internal(_) => copy.shares_warehouse,
        LocationPlan::User(_) | LocationPlan::LaterUser { .. } => false,
    }
}

/// Purging: deletes the files that were fully loaded and are unchanged, and records that chunk by chunk. Files that the
/// store refuses to delete are kept. On the last attempt, so are files that could not be deleted for any other reason.
///
/// # Errors
/// Storage; rejected commands.
pub async fn purge(context: &Context, job: &Job, is_last_try: bool) -> Result<()> {
    let spec = context.spec(job.id)?;
    external_rejects::commit(context, job, &spec).await?;
    let (true, JobPlan::Copy(plan)) = (spec.purge, JobPlan::of(context, &spec).await?) else {
        return context.replica.propose(Command::EndPurge { job: job.id }).await.map(|_| ());
    };
    let source = context.stores.resolve(&*context.replica.local(), &plan.source)?;
    let copy =
        copied_directory(&*context.replica.local())?.filter(|copy| is_shared(&plan.source.place, copy));
    let mut after = None;
    loop {
        let (page, next) = jobs::purgeable_files(&*context.replica.local(), job, after, PURGE_CHUNK)?;
        let store = &source.store;
        let mut refusals = Vec::new();
        let (mut page, kept) = unread_files::split_off_unread(&*context.replica.local(), job, page)?;
        let mut purged: Vec<_> = kept.iter().map(|file| (file.file, PurgeOutcome::Kept)).collect();
        if let Some(copy) = &copy {
            for file in page.drain(..) {
                purged.push((file.file, PurgeOutcome::Kept));
                let cause =
                    format!("this data directory is a copy, and its original may still need '{}'", file.name);
                refusals.push(Error::conflict(cause).hint(copy.hint()));
            }
        }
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
                1 => format!("PURGE could not delete a file: {first}"),
                count => format!("PURGE could not delete {count} files: {first}"),
            };
            let notes = refusals
                .first()
                .map(note)
                .map(|text| Note::new(Code::PURGE_REFUSED, text))
                .into_iter()
                .chain(unread_files::purge_note(&kept))
                .collect();
            context
                .replica
                .propose(Command::with_notes(job.id, notes, |notes| Command::RecordPurged {
                    job: job.id,
                    files: purged,
                    notes,
                }))
                .await?;
        }
        match next {
            Some(next) => after = Some(next),
            None => break,
        }
    }
    stevedore_tables::unpurged::record(context, job, is_last_try).await?;
    context.replica.propose(Command::EndPurge { job: job.id }).await.map(|_| ())
}
