//! Orders an ALTER TABLE that rewrites columns among the other jobs of its table.
//!
//! The rewrite waits for running jobs, and new statements wait for the rewrite. That only avoids wasted work: if a commit gets in
//! between, such as a transaction's or another engine's, the slices run again.

use stevedore_state::command::WantedColumn;
use stevedore_state::jobs::{self, JobKind};
use stevedore_tables::context::Context;
use stevedore_types::ids::{JobId, TableId};
use stevedore_types::{Error, Result};

use super::columns;
use crate::planner::plan::{ColumnRewritePlan, JobPlan};

/// How often the slices may run again.
const MAX_ROUNDS: u32 = 3;

/// Waits until the table's other jobs have ended, or `job` has. An open transaction could take arbitrarily long.
pub(super) async fn wait_for_writers(context: &Context, job: JobId, table: TableId) -> Result<()> {
    let replica = &context.replica;
    let live = jobs::live_jobs_of_table(&*replica.local(), table)?;
    for id in live {
        let other = jobs::job(&*replica.local(), id)?;
        if other.is_some_and(|other| other.kind != JobKind::AlterTable && other.transaction.is_none()) {
            tokio::select! {
                ended = replica.wait_for_job(id) => ended?,
                ended = replica.wait_for_job(job) => ended?,
            };
        }
    }
    Ok(())
}

/// Reserves new field ids for the converted and added columns.
pub(super) async fn reserve(context: &Context, job: JobId, plan: &ColumnRewritePlan) -> Result<()> {
    loop {
        let metadata = columns::metadata_of(context, job).await?;
        let converted = plan.new_fields(&metadata)?.into_iter();
        let wanted = converted
            .map(|column| WantedColumn { name: column.name, ty: column.ty, exists: false })
            .collect();
        if columns::propose(context, job, &metadata, wanted).await?.is_some() {
            return Ok(());
        }
    }
}

/// Runs the slices again on the table's current files.
///
/// # Errors
/// `conflict` after too many rounds; rejected commands.
pub(super) async fn restart(context: &Context, job: JobId, conflict: &Error) -> Result<()> {
    if jobs::job_columns(&*context.replica.local(), job)?.is_none_or(|columns| columns.rounds >= MAX_ROUNDS) {
        return Err(conflict
            .clone()
            .retryable(false)
            .hint("pause the table's other writers, and run the statement again"));
    }
    tracing::info!(%job, %conflict, "rewriting the columns again");
    let JobPlan::ColumnRewrite(plan) = JobPlan::of(context, &context.spec(job)?).await? else {
        return Err(Error::internal("a rewrite of columns has no plan"));
    };
    reserve(context, job, &plan).await?;
    columns::reopen(context, job).await
}
