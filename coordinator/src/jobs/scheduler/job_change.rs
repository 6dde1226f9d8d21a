//! The change that a job makes to its table once its slices are accepted.

use std::collections::BTreeMap;

use iceberg::spec::TableMetadataRef;
use stevedore_state::command::{Command, JobEnding};
use stevedore_state::jobs::{self, DataFiles, Job, JobColumns, JobKind, JobSpec};
use stevedore_types::ids::JobId;
use stevedore_types::{ErrorKind, Result};
use uuid::Uuid;

use super::columns;
use crate::context::Context;
use crate::jobs::planner::plan::JobPlan;
use crate::tables::committer::{
    Append, Committer, Evolution, INSERTED_ROWS, PendingCommit, RewrittenRows, TRANSACTION_ID,
};
use crate::tables::loaded_files::loads_of;

pub(super) struct JobChange {
    pub(super) append: Append,
    pub(super) mode: WriteMode,
}

pub(super) enum WriteMode {
    Append,
    /// INSERT OVERWRITE.
    Overwrite,
    /// Replaces these data files, which the job read in that snapshot.
    Rewrite(Vec<String>, Option<i64>, RewrittenRows),
}

impl JobChange {
    pub(super) async fn of(
        context: &Context,
        job: &Job,
        spec: &JobSpec,
        new_columns: Option<JobColumns>,
    ) -> Result<Self> {
        let DataFiles { written, removed } = jobs::data_files(&*context.replica.local(), job)?;
        let append = Append {
            data_files: written.into_iter().map(Into::into).collect(),
            schema_id: new_columns.as_ref().map_or(spec.schema_id, |new_columns| new_columns.schema_id),
            spec_id: spec.spec_id,
            job_id: job.id.to_string(),
            commit_id: Uuid::new_v4().to_string(),
            now_ms: context.replica.now_ms(),
            summary: summary_of(job, spec),
            evolution: new_columns.map(|new_columns| Evolution { columns: new_columns.reserved() }),
            loads: loads_of(context, job, spec).await?,
        };
        let mode = match spec.kind {
            JobKind::Copy | JobKind::CreateTableAs => WriteMode::Append,
            _ => match context.plan(spec).await? {
                JobPlan::Query(plan) if plan.overwrite => WriteMode::Overwrite,
                JobPlan::Mutation(plan) => {
                    let rows = if spec.kind == JobKind::Compact {
                        RewrittenRows::Same
                    } else {
                        RewrittenRows::Changed
                    };
                    WriteMode::Rewrite(removed, plan.base_snapshot, rows)
                }
                _ => WriteMode::Append,
            },
        };
        Ok(Self { append, mode })
    }

    /// # Errors
    /// Conflict if the rows no longer fit the table; storage.
    pub(super) async fn plan(&self, committer: &Committer, base: &TableMetadataRef) -> Result<PendingCommit> {
        match &self.mode {
            WriteMode::Append => committer.plan_append(base, &self.append).await,
            WriteMode::Overwrite => committer.plan_overwrite(base, &self.append).await,
            WriteMode::Rewrite(removed, snapshot, rows) => {
                committer.plan_rewrite(base, &self.append, removed, *snapshot, *rows).await
            }
        }
    }

    /// Like [`Self::plan`], but if the rows no longer fit, the job runs again or is aborted, and the result is `None`.
    pub(super) async fn plan_or_withdraw(
        &self,
        context: &Context,
        job: JobId,
        base: &TableMetadataRef,
    ) -> Result<Option<PendingCommit>> {
        match self.plan(&context.committer, base).await {
            // The table's columns differ from those that the slices wrote, so the slices run again.
            Err(error) if self.append.evolution.is_some() && error.kind() == ErrorKind::Conflict => {
                columns::reserve_again(context, job, error).await?;
                Ok(None)
            }
            // Another attempt would fail in the same way: the statement must read the rows again.
            Err(error)
                if matches!(self.mode, WriteMode::Rewrite(..)) && error.kind() == ErrorKind::Conflict =>
            {
                let end = JobEnding::Aborted(error.retryable(true));
                context.replica.propose(Command::EndJob { job, end }).await?;
                Ok(None)
            }
            pending => pending.map(Some),
        }
    }
}

/// The snapshot summary properties that describe a job, other than its counts.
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
