//! Adds the rejected rows of a load into an external table to the rejects table, after the load has committed.

use async_trait::async_trait;
use stevedore_cluster::pause_point::pause_point;
use stevedore_state::command::Command;
use stevedore_state::jobs::external_rejects::are_pending;
use stevedore_state::jobs::{Job, JobSpec};
use stevedore_tables::catalog::{Effects, TableChanges};
use stevedore_tables::commit::{Attempt, CommitRunner, Locking, Operation};
use stevedore_tables::context::Context;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::ids::{JobId, TableId};
use stevedore_types::{ErrorKind, Result};

use super::job_change::JobChange;
use crate::planner::spec::written_table;

/// Fails if the rejects table would not accept the rows, while the load can still be aborted.
pub(super) async fn check(context: &Context, change: &JobChange) -> Result<()> {
    for (table, rejects) in &change.rejects {
        let table = written_table(&*context.replica.local(), *table)?;
        let base = context.committer.load(&table.metadata_location).await?;
        let pending =
            rejects.plan(&context.committer, &base).await.map_err(|error| error.context("REJECTS"))?;
        context.committer.discard_files(&pending.written).await;
    }
    Ok(())
}

/// If the rejects table was dropped or altered since [`check`], the job gets a warning instead.
pub(super) async fn commit(context: &Context, job: &Job, spec: &JobSpec) -> Result<()> {
    if !are_pending(&*context.replica.local(), job.id)? {
        return Ok(());
    }
    pause_point("commit-external-rejects").await;
    match append(context, job, spec).await {
        Err(error) if !error.is_transient() && error.kind() != ErrorKind::Storage => {
            let text =
                format!("the load has committed, but its rejected rows were not kept: {}", error.message());
            let record = |notes| Command::RecordPurged { job: job.id, files: Vec::new(), notes };
            let notes = vec![Note::new(Code::LOST_REJECTS, text)];
            context.replica.propose(Command::with_notes(job.id, notes, record)).await.map(drop)
        }
        result => result,
    }
}

async fn append(context: &Context, job: &Job, spec: &JobSpec) -> Result<()> {
    for (table, change) in JobChange::of(context, job, spec, None).await?.rejects {
        let mut rows = RejectedRows { context, job: job.id, table, change };
        let finished = CommitRunner::new(context, Locking::Leader(table)).run(&mut rows).await?;
        let _ = finished.or_conflict(&table.to_string())?;
    }
    Ok(())
}

struct RejectedRows<'a> {
    context: &'a Context,
    job: JobId,
    table: TableId,
    change: JobChange,
}

#[async_trait]
impl Operation for RejectedRows<'_> {
    async fn plan(&mut self, attempt: &mut Attempt<'_>) -> Result<Option<Effects>> {
        let table = written_table(&*self.context.replica.local(), self.table)?;
        let base = attempt.catalog.load(&table).await?;
        let pending = self.change.plan(&self.context.committer, &base.metadata).await?;
        attempt.tables.push(TableChanges::new(base, pending));
        Ok(Some(Effects::Rejects { job: self.job, table }))
    }
}
