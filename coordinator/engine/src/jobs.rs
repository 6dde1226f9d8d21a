//! Creates jobs for statements under the handle's id, waits for them and cancels them.
//!
//! The leader drives a job from its record alone. A client that disconnects does not affect it, and a client that returns with
//! the same handle (or idempotency key) finds it.

use std::time::Duration;

use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::proposal::JobCreated;
use stevedore_jobs::planner::plan::JobPlan;
use stevedore_jobs::planner::query_inputs;
use stevedore_jobs::schedule::TASK_SESSION_PREFIX;
use stevedore_state::command::{Command, JobEnding};
use stevedore_state::external_catalogs::was_sent;
use stevedore_state::jobs::{self, Job, JobKind, JobPhase, JobSpec, LoadOptions, LoadSession};
use stevedore_state::result::CommandResult;
use stevedore_types::ids::{JobId, derived_id};
use stevedore_types::{Error, ErrorKind, Result};
use tokio::time::timeout;
use uuid::Uuid;

use crate::core::Engine;

/// The maximum length of the statement text in a job's record, in bytes.
const MAX_STATEMENT: usize = 4 * 1024;
/// The maximum number of runs of a statement that conflicts with other changes to the same rows.
pub(crate) const MAX_RUNS: u32 = 5;
/// Ends a statement that is longer than [`MAX_STATEMENT`].
pub(crate) const TRUNCATION_MARK: char = '…';

#[derive(Debug, Clone, PartialEq)]
pub struct JobProgress {
    /// Whether it ended.
    pub ended: bool,
    /// From 0 to 1, if known.
    pub fraction: Option<f64>,
}

/// A job that was submitted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SubmittedJob {
    pub job: JobId,
    /// Whether the idempotency key was already used, so that this is the earlier job.
    pub existing: bool,
}

pub(crate) fn recorded_text(sql: &str) -> String {
    let mut text = stevedore_parser::mask_for_job(sql);
    if text.len() > MAX_STATEMENT {
        let cut = (0..=MAX_STATEMENT).rev().find(|at| text.is_char_boundary(*at)).unwrap_or(0);
        text.truncate(cut);
        text.push(TRUNCATION_MARK);
    }
    text
}

pub(crate) fn recorded_session(handle: &StatementHandle) -> LoadSession {
    let expanded = stevedore_parser::variables::inline(&handle.sql, &handle.variables);
    LoadSession {
        database: handle.database.clone(),
        user: handle.user.clone(),
        expanded_statement: expanded.as_deref().map(recorded_text),
        is_task: handle.session.starts_with(TASK_SESSION_PREFIX),
    }
}

/// The record of a job whose rows come from a query. The caller must set the target.
///
/// # Errors
/// As [`StatementHandle::group`].
pub(crate) fn query_job(kind: JobKind, handle: &StatementHandle, plan: String) -> Result<JobSpec> {
    let spec = JobSpec::without_files(kind, recorded_text(&handle.sql), plan, handle.group()?);
    Ok(JobSpec { transaction: handle.transaction_id(), asked_by: handle.asked_by.clone(), ..spec })
}

/// The job id for a run of the statement. The first run uses the handle's id, which clients know.
pub(crate) fn job_of_run(handle: Uuid, run: u32) -> JobId {
    JobId(if run == 0 { handle } else { derived_id(handle, &run.to_be_bytes()) })
}

impl Engine {
    pub(crate) async fn create_job(&self, job: JobId, spec: JobSpec) -> Result<SubmittedJob> {
        self.create_job_with(job, spec, None).await
    }

    /// `options` are those of a COPY.
    pub(crate) async fn create_job_with(
        &self,
        job: JobId,
        spec: JobSpec,
        options: Option<LoadOptions>,
    ) -> Result<SubmittedJob> {
        let command = match (spec.kind, options) {
            (_, Some(options)) => Command::CreateLoadJob { job, spec, options: Box::new(options) },
            (JobKind::Insert | JobKind::CreateTableAs, _) => {
                query_inputs::create_job_command(&self.context(), job, spec).await?
            }
            _ => Command::CreateJob { job, spec },
        };
        let JobCreated { job, existing } = self.replica.propose_for(command).await?;
        Ok(SubmittedJob { job, existing })
    }

    /// Serializes a plan for the job's record.
    pub(crate) async fn store_plan(&self, job: JobId, plan: JobPlan) -> Result<String> {
        plan.store(job, self.stores.warehouse().store()).await
    }

    /// A ticket that is redeemed again finds its job, even if the objects that it names have changed.
    pub(crate) async fn job_exists(&self, handle: &StatementHandle) -> Result<bool> {
        Ok(jobs::job(&*handle.state(&self.replica).await?, JobId(handle.id))?.is_some())
    }

    /// Waits for the job to commit its rows and returns it, or returns the reason why it did not.
    pub(crate) async fn job_result(&self, id: JobId) -> Result<Job> {
        let job = self.replica.wait_for_job(id).await?;
        if let Some(doubt) = job.doubt() {
            return Err(doubt.clone());
        }
        match job.phase {
            JobPhase::Aborted => Err(jobs::job_error(&job)
                .unwrap_or_else(|| Error::internal(format!("job {id} was aborted without a reason")))),
            JobPhase::Cancelled => {
                Err(Error::cancelled(format!("job {id} was cancelled; nothing was loaded")))
            }
            _ => Ok(job),
        }
    }

    /// Waits up to `max_wait` for the job to end, and returns its progress.
    pub async fn poll_job(&self, id: Uuid, max_wait: Duration) -> Result<JobProgress> {
        match timeout(max_wait, self.replica.wait_for_job(JobId(id))).await {
            Ok(job) => job.map(|_| JobProgress { ended: true, fraction: Some(1.0) }),
            Err(_) => {
                let job = jobs::job(&*self.replica.local(), JobId(id))?;
                let fraction = match job.filter(|job| job.phase >= JobPhase::Running) {
                    Some(job) => self.progress.totals(&job).await.fraction,
                    None => None,
                };
                Ok(JobProgress { ended: false, fraction })
            }
        }
    }

    /// Cancels a job. Returns false if it had already ended or is unknown.
    ///
    /// # Errors
    /// Unavailable, or outcome unknown.
    pub async fn cancel_job(&self, job: JobId) -> Result<bool> {
        match jobs::job(&*self.replica.read().await?, job)? {
            None => return Ok(false),
            Some(known) if !known.phase.is_loading() => return Ok(false),
            Some(_) => {}
        }
        match self.replica.propose(Command::EndJob { job, end: JobEnding::Cancelled }).await {
            // The commit may have been sent to an external catalog, and only a fence can stop it.
            Ok(CommandResult::Job { phase: JobPhase::Committing })
                if was_sent(&*self.replica.read().await?, job)? =>
            {
                let job = self.replica.wait_for_job(job).await?;
                job.doubt().map_or(Ok(job.phase == JobPhase::Cancelled), |doubt| Err(doubt.clone()))
            }
            Ok(CommandResult::Job { phase }) => Ok(phase == JobPhase::Cancelled),
            Ok(_) => Ok(false),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Cancels whichever run of the statement is live.
    pub(crate) async fn cancel_runs(&self, id: Uuid) -> Result<bool> {
        for run in 0..MAX_RUNS {
            if self.cancel_job(job_of_run(id, run)).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn statement_run_ids_are_reproducible() {
        let handle = Uuid::now_v7();
        assert_eq!(job_of_run(handle, 0), JobId(handle));
        assert_eq!(job_of_run(handle, 1), job_of_run(handle, 1));
        assert_ne!(job_of_run(handle, 1), job_of_run(handle, 2));
        assert_ne!(job_of_run(handle, 1), job_of_run(Uuid::now_v7(), 1));
    }
}
