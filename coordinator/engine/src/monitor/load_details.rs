//! One load: where its time went, who worked on it, and what can be done about it.

use schemars::JsonSchema;
use serde::Serialize;
use stevedore_cluster::supervisor::blocking;
use stevedore_jobs::planner::plan::{JobPlan, LoadsToRevert};
use stevedore_state::accounts::{Identity, Rights};
use stevedore_state::jobs::{self, FileStatusKind, Job, JobPhase, WorkerShare};
use stevedore_state::ledger::{LoadId, TableLedger};
use stevedore_state::view::ReadView;
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::JobId;
use stevedore_types::privilege::Privilege;
use strum::IntoStaticStr;

use super::load_files::SkipReason;
use super::load_targets::{may_on_table, table_with_load};
use super::loads::{Load, LoadReader};
use super::retry::retry_statement;
use super::{Monitor, Statement};
use crate::listing::jobs::{require_job, workers_of};

/// Files that are examined to determine a [`RevertState`].
const MAX_EXAMINED_FILES: usize = 5_000;

#[derive(Debug, Clone, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct LoadDetails {
    #[serde(flatten)]
    pub load: Load,
    /// With secrets masked, and truncated to 4 KiB.
    pub statement: String,
    /// The steps so far, in order. Empty for jobs of older releases.
    pub phases: Vec<PhaseTime>,
    /// The workers that have held slices, by name. Empty for jobs of older releases.
    pub workers: Vec<LoadWorker>,
    pub notes: Vec<String>,
    pub skipped: Vec<SkippedCount>,
    /// The Iceberg snapshot of its commit.
    pub snapshot_id: Option<String>,
    pub revert: RevertState,
    /// The statement that retries it: the same COPY, or ALTER PIPE … RETRY for all failed files of its pipe.
    pub retry: Option<Statement>,
    /// Why `retry` is null.
    pub no_retry_reason: Option<String>,
}

#[derive(Debug, Clone, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct PhaseTime {
    pub phase: Step,
    pub duration_ms: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema, IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Step {
    /// Listing and claiming files, and planning slices.
    Claiming,
    /// Until a worker gets the first slice. A REVERT counts its rows during this time.
    Waiting,
    /// Until the last slice is done.
    Running,
    /// Includes the wait for other commits, and for the job's transaction.
    Committing,
    /// Deleting loaded files. Not part of the load's `duration_ms`.
    Purging,
}

impl Step {
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// Work that idle workers contribute to a large slice counts for the worker that holds it.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct LoadWorker {
    pub name: String,
    /// Completed slices.
    pub slices: u64,
    pub running_slices: u64,
    /// Input bytes of the completed slices.
    pub bytes: u64,
    /// Rows of the completed slices, even if the job did not commit.
    pub rows: u64,
}

#[derive(Debug, Clone, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct SkippedCount {
    pub reason: SkipReason,
    pub files: u64,
}

/// Whether REVERT JOB can remove the rows of a load.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema, IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum RevertState {
    /// The user can revert it.
    Possible,
    /// Some files were reverted or replaced. The user can revert any that remain.
    PartlyReverted,
    /// All files were reverted or replaced.
    Reverted,
    /// It has no rows with a known source in a table of this cluster, or the user lacks DELETE.
    Impossible,
}

impl RevertState {
    pub fn as_str(self) -> &'static str {
        self.into()
    }

    pub fn is_possible(self) -> bool {
        matches!(self, Self::Possible | Self::PartlyReverted)
    }
}

fn phase_times(view: &dyn ReadView, job: &Job, now_ms: UnixMillis) -> Result<Vec<PhaseTime>> {
    let mut starts = vec![(Step::Claiming, job.created_on_ms)];
    let mut end_ms = job.ended_on_ms.unwrap_or(now_ms);
    if let Some(times) = jobs::job_statistics(view, job.id)? {
        starts.push((Step::Waiting, times.planned_on_ms));
        starts.extend(times.first_leased_on_ms.map(|ms| (Step::Running, ms)));
        starts.extend(times.accepted_on_ms.filter(|_| job.all_accepted()).map(|ms| (Step::Committing, ms)));
        if job.phase == JobPhase::Purging || times.purged_on_ms.is_some() {
            starts.push((Step::Purging, end_ms));
            end_ms = times.purged_on_ms.unwrap_or(now_ms);
        }
    } else if job.phase != JobPhase::Claiming && job.slices > 0 {
        return Ok(Vec::new());
    }
    let ends = starts.iter().skip(1).map(|(_, start_ms)| *start_ms).chain([end_ms]);
    // The times may come from the clocks of different coordinators.
    let elapsed = |start: UnixMillis, end: UnixMillis| u64::try_from(end - start).unwrap_or(0);
    Ok(starts
        .iter()
        .zip(ends)
        .map(|(&(phase, start), end)| PhaseTime { phase, duration_ms: elapsed(start, end) })
        .collect())
}

fn workers(view: &dyn ReadView, job: &Job) -> Result<Vec<LoadWorker>> {
    let running = workers_of(view, job)?;
    let describe = |WorkerShare { worker, slices, bytes, rows }| {
        let running_slices = running.get(&worker.0).copied().unwrap_or(0);
        LoadWorker { name: worker.0, slices, running_slices, bytes, rows }
    };
    Ok(jobs::worker_shares(view, job.id)?.into_iter().map(describe).collect())
}

fn revert_state(rights: &Rights, job: &Job) -> Result<RevertState> {
    let view = &**rights.view();
    let Some(table) = table_with_load(view, job)?.filter(|table| !table.is_external()) else {
        return Ok(RevertState::Impossible);
    };
    let ledger = TableLedger::of(&table);
    let removers = ledger.removers(view, job.id, MAX_EXAMINED_FILES)?;
    Ok(if !removers.is_empty() && is_all_removed(view, ledger, job, removers.last().copied().flatten())? {
        RevertState::Reverted
    } else if ledger.details(view, job.id)?.is_none() || !may_on_table(rights, Privilege::Delete, job)? {
        RevertState::Impossible
    } else if removers.is_empty() {
        RevertState::Possible
    } else {
        RevertState::PartlyReverted
    })
}

/// For a load with too many files to examine, this is known only if `remover` was a REVERT JOB.
fn is_all_removed(
    view: &dyn ReadView,
    ledger: TableLedger,
    job: &Job,
    remover: Option<JobId>,
) -> Result<bool> {
    if let Some(remover) = remover
        && let Some(spec) = jobs::job_spec(view, remover)?
        && let Some(JobPlan::Revert(plan) | JobPlan::RevertDeliveries(plan, _)) = JobPlan::inline(&spec.plan)
        && plan.loads == LoadsToRevert::Job(job.id)
    {
        return Ok(true);
    }
    if job.files as usize > MAX_EXAMINED_FILES {
        return Ok(false);
    }
    for file in jobs::file_statuses(view, job, None, MAX_EXAMINED_FILES)? {
        if matches!(file.status, FileStatusKind::Loaded | FileStatusKind::PartiallyLoaded)
            && ledger.removal(view, LoadId { job: job.id, file: file.file })?.is_none()
        {
            return Ok(false);
        }
    }
    Ok(true)
}

impl Monitor {
    /// Describes a job of any kind.
    pub async fn load(&self, who: &Identity, id: JobId) -> Result<LoadDetails> {
        let (rights, now_ms) = (self.access.rights(who).await?, self.replica.now_ms());
        let (job, spec) = require_job(&rights, id)?;
        let (statement, notes) = (spec.statement.clone(), job.notes.clone());
        let skipped = job
            .skipped
            .iter()
            .map(|(&reason, &files)| SkippedCount { reason: reason.into(), files })
            .collect();
        let snapshot_id =
            job.committed.as_ref().and_then(|commit| commit.snapshot_id).map(|id| id.to_string());
        let (phases, workers, revert, retry, stored) = blocking(move || -> Result<_> {
            let view = &**rights.view();
            Ok((
                phase_times(view, &job, now_ms)?,
                workers(view, &job)?,
                revert_state(&rights, &job)?,
                retry_statement(&rights, &job, &spec)?,
                LoadReader::new(&rights)?.read(job, spec)?,
            ))
        })
        .await??;
        Ok(LoadDetails {
            load: self.current_load(stored).await,
            statement,
            phases,
            workers,
            notes,
            skipped,
            snapshot_id,
            revert,
            no_retry_reason: retry.as_ref().err().map(ToString::to_string),
            retry: retry.ok(),
        })
    }
}
