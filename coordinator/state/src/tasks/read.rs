//! Read access to tasks, runs and notification integrations.

use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::TaskRun;

use super::{NotificationIntegration, Run, Task};
use crate::keys;
use crate::view::ReadView;

pub fn task(view: &dyn ReadView, name: &str) -> Result<Option<Task>> {
    keys::read(view, &keys::task(name))
}

/// All tasks, sorted by name.
pub fn tasks(view: &dyn ReadView) -> Result<Vec<Task>> {
    keys::read_all(view, &keys::tasks())
}

pub fn task_run(view: &dyn ReadView, number: TaskRun) -> Result<Option<Run>> {
    keys::read(view, &keys::task_run(number))
}

/// Runs that have not ended, oldest first.
pub fn live_task_runs(view: &dyn ReadView) -> Result<Vec<TaskRun>> {
    keys::read_all(view, &keys::live_task_runs())
}

/// Returns the runs older than `before`, newest first, for all tasks or for those named `of`.
pub fn task_runs(
    view: &dyn ReadView,
    of: Option<&str>,
    before: Option<TaskRun>,
    limit: usize,
) -> Result<Vec<Run>> {
    let (prefix, after) = match of {
        Some(name) => (keys::runs_of_name(name), before.map(|run| keys::run_of_name(name, run))),
        None => (keys::task_runs(), before.map(keys::task_run)),
    };
    let mut runs = Vec::new();
    for (key, value) in view.scan(&prefix, after.as_deref(), limit)? {
        match of {
            None => runs.push(keys::decode(&key, &value)?),
            Some(_) => runs.extend(task_run(view, keys::decode(&key, &value)?)?),
        }
    }
    Ok(runs)
}

/// The latest failed run of a task, unless it has expired or many runs have followed it.
pub fn last_failed_run(view: &dyn ReadView, task: &Task) -> Result<Option<Run>> {
    /// Runs whose condition was false may have followed it.
    const MAX_RUNS: usize = 200;
    Ok(task_runs(view, Some(&task.name), None, MAX_RUNS)?.into_iter().find(|run| run.error.is_some()))
}

/// Whether any run ended before `before_ms`.
pub fn has_old_task_runs(view: &dyn ReadView, before_ms: UnixMillis) -> Result<bool> {
    let Some((key, value)) = view.scan(&keys::ended_task_runs(), None, 1)?.pop() else { return Ok(false) };
    let oldest = task_run(view, keys::decode(&key, &value)?)?;
    Ok(oldest.and_then(|run| run.completed_on_ms).is_none_or(|ended| ended < before_ms))
}

pub fn integration(view: &dyn ReadView, name: &str) -> Result<Option<NotificationIntegration>> {
    keys::read(view, &keys::integration(name))
}

/// All notification integrations, sorted by name.
pub fn integrations(view: &dyn ReadView) -> Result<Vec<NotificationIntegration>> {
    keys::read_all(view, &keys::integrations())
}
