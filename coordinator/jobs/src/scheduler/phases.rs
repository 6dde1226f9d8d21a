//! The phases of a job that the leader itself executes: claiming, committing and purging.
//!
//! Each can be repeated from its start, because earlier progress is recorded in the state.

use stevedore_cluster::pause_point::pause_point;
use stevedore_cluster::worker_level;
use stevedore_cluster::workers::WorkerCapacity;
use stevedore_state::command::{Command, NewSlice};
use stevedore_state::jobs::{Job, JobKind, JobPhase};
use stevedore_state::{external_catalogs, jobs};
use stevedore_tables::context::Context;
use stevedore_types::ids::JobId;
use stevedore_types::{Error, Result};

use super::job_change::JobChange;
use super::purge::Purge;
use super::{
    column_rewrite, columns, deliveries, external_commits, external_rejects, rejected_files, removal,
    table_commits, transaction_commits, unload,
};
use crate::planner::plan::JobPlan;
use crate::planner::{adoption, planning, slice_commands, slots};
use crate::selector::claims;

pub(super) async fn claim(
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
            // The claim decides whether workers must look for unwanted files.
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
                    column_rewrite::reserve(context, job, rewrite).await?;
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
pub(super) async fn commit(context: &Context, job: &Job, inspections: &columns::Inspections) -> Result<()> {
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
    let spec = context.spec(id)?;
    if job.kind == JobKind::Unload {
        let JobPlan::Unload(plan) = JobPlan::of(context, &spec).await? else {
            return Err(Error::internal("an unload has no plan"));
        };
        if job.phase == JobPhase::Running {
            unload::wait_for_earlier(context, job, &plan).await?;
            table_commits::begin(context, id).await?;
        }
        return unload::commit(context, job, &plan).await;
    }
    let brought = jobs::job_columns(&*context.replica.local(), id)?;
    if !removal::prepare(context, job, &spec).await? {
        return Ok(());
    }
    // Jobs that append or remove loads can commit directly from Running, in one command.
    let is_direct =
        matches!(job.kind, JobKind::Copy | JobKind::Insert | JobKind::Revert) && spec.transaction.is_none();
    if job.phase == JobPhase::Running && brought.is_none() && !is_direct {
        table_commits::begin(context, id).await?;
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

/// Purging: deletes or moves the files that were fully loaded and are unchanged, and records that chunk by chunk. Files that
/// the store refuses to remove are kept. On the last attempt, so are files that could not be removed for any other reason.
///
/// # Errors
/// Storage; rejected commands.
pub async fn purge(context: &Context, job: &Job, is_last_try: bool) -> Result<()> {
    let spec = context.spec(job.id)?;
    external_rejects::commit(context, job, &spec).await?;
    if let (true, JobPlan::Copy(plan)) = (spec.purge, JobPlan::of(context, &spec).await?) {
        Purge::new(context, job, &plan, is_last_try)?.run().await?;
        stevedore_tables::unpurged::record(context, job, is_last_try).await?;
    }
    context.replica.propose(Command::EndPurge { job: job.id }).await.map(|_| ())
}
