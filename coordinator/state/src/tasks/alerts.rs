//! The task whose run has started a job, and the queued alerts of runs up to feature level 6: see [`crate::alerts`].

use stevedore_types::Result;
use stevedore_types::diagnostic::Code;
use stevedore_types::ids::JobId;

use super::{Notification, Run, RunState, live_task_runs, statement_id, task, task_run};
use crate::alerts::{self, Detail, Kind, Sender};
use crate::view::ReadView;
use crate::write_set::WriteSet;
use crate::{jobs, keys};

/// The feature level from which alerts report timeouts, and that a task has suspended itself.
pub(super) const STOPS_LEVEL: u32 = 4;

/// The ids that the jobs of a run's statements have, up to the current one.
fn job_ids(run: &Run) -> impl Iterator<Item = JobId> {
    (0..=run.step as usize).map(|step| JobId(statement_id(run.id, step)))
}

/// `None` if the task of a live run was dropped.
fn sender_of(view: &dyn ReadView, run: &Run) -> Result<Option<Sender>> {
    Ok(task(view, &run.name)?
        .filter(|task| task.live == Some(run.number))
        .map(|task| Sender::Task(task.name)))
}

/// `None` if no run has started the job, or its task was dropped.
pub(crate) fn run_of_job(view: &dyn ReadView, job: JobId) -> Result<Option<Run>> {
    for number in live_task_runs(view)? {
        if let Some(run) = task_run(view, number)?.filter(|run| job_ids(run).any(|id| id == job)) {
            return Ok(sender_of(view, &run)?.map(|_| run));
        }
    }
    Ok(None)
}

/// For a run that has just ended, and that its task still names.
pub(super) fn after_run(writes: &mut WriteSet<'_>, run: &Run, reports_suspension: bool) -> Result<()> {
    if !alerts::has_queues(writes)? {
        return Ok(());
    }
    let Some(integration) = run.definition.error_integration.clone() else { return Ok(()) };
    let has_timed_out = run.error.as_ref().is_some_and(|error| error.has_code(&Code::STATEMENT_TIMEOUT));
    // A user who cancels a run knows about it, but may not expect the task to stop.
    let is_failure = run.state == RunState::Failed
        || reports_suspension
        || (has_timed_out && writes.level()? >= STOPS_LEVEL);
    match (run.state, sender_of(writes.view(), run)?) {
        (_, sender) if is_failure => {
            if let Some(sender) = sender
                && alerts::raise(writes, &sender, Kind::FailedRuns, vec![failure(run)])?
            {
                return Ok(());
            }
            let notification = Notification { run: run.number, integration, created_on_ms: writes.now_ms };
            writes.put(keys::notification(run.number), &notification)
        }
        (RunState::Succeeded, Some(sender)) => {
            let has_loaded = has_loaded(writes.view(), run)?;
            alerts::resolve(writes, &sender, |kind, last_ms| {
                kind == Kind::FailedRuns
                    || (has_loaded && kind.ends_with_good_load() && Some(last_ms) < run.begun_on_ms)
            })
        }
        _ => Ok(()),
    }
}

/// Without the SQL, which can be long and is not sent.
fn failure(run: &Run) -> Detail {
    let mut run = Box::new(run.clone());
    (run.definition.body, run.definition.condition) = (String::new(), None);
    Detail::FailedRun(run)
}

/// Whether the run has loaded rows without an error. A COPY that finds no new file proves nothing, whatever follows it.
fn has_loaded(view: &dyn ReadView, run: &Run) -> Result<bool> {
    let mut loads: Vec<_> =
        job_ids(run).filter_map(|id| jobs::job(view, id).transpose()).collect::<Result<_>>()?;
    if loads.iter().any(|job| job.kind == jobs::JobKind::Copy) {
        loads.retain(|job| job.kind == jobs::JobKind::Copy);
    }
    Ok(loads.iter().any(|job| job.rows > 0) && loads.iter().all(|job| job.errors == 0))
}
