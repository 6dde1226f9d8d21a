//! Tasks and their runs, as in `system.tasks` and `task_history`.

use std::collections::HashMap;

use chrono::{DateTime, Utc};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stevedore_parser::quote::identifier;
use stevedore_state::jobs;
use stevedore_types::Result;
use stevedore_types::ids::JobId;

use super::not_found;
use crate::rows::records;
use crate::user::User;

#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub(crate) struct Task {
    pub(crate) name: String,
    /// Started or Suspended.
    pub(crate) state: String,
    pub(crate) schedule: Option<String>,
    /// The tasks after which it runs, separated by commas.
    pub(crate) after: String,
    pub(crate) condition_text: Option<String>,
    pub(crate) next_schedule_time: Option<DateTime<Utc>>,
    /// Why its runs are waiting.
    pub(crate) remark: Option<String>,
    pub(crate) warehouse: String,
    pub(crate) owner: String,
    pub(crate) definition: String,
    /// The run that ended last.
    pub(crate) last_run: Option<TaskRun>,
}

#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub(crate) struct TaskRun {
    /// The task's name.
    pub(crate) name: String,
    /// SCHEDULED, EXECUTING, SUCCEEDED, FAILED, CANCELLED or SKIPPED.
    pub(crate) state: String,
    pub(crate) scheduled_time: DateTime<Utc>,
    pub(crate) completed_time: Option<DateTime<Utc>>,
    pub(crate) exception_text: Option<String>,
    /// The id of its last statement.
    pub(crate) query_id: Option<String>,
    pub(crate) rows_rejected: Option<u64>,
    pub(crate) files_failed: Option<u64>,
}

pub(crate) async fn list(user: &User) -> Result<Vec<Task>> {
    let mut tasks: Vec<Task> = user.system_table("tasks").await?;
    let runs: Vec<TaskRun> = records(&user.monitor().task_runs(&user.who(), None).await?)?;
    let mut runs: HashMap<_, _> = runs.into_iter().map(|run| (run.name.clone(), run)).collect();
    for task in &mut tasks {
        task.last_run = runs.remove(&task.name);
    }
    Ok(tasks)
}

pub(crate) async fn get(user: &User, name: &str) -> Result<Task> {
    let mut task: Task =
        user.system_row("tasks", None, name).await?.ok_or_else(|| not_found("task", name))?;
    task.last_run = runs(user, &task)
        .await?
        .into_iter()
        .find(|run| !matches!(run.state.as_str(), "SCHEDULED" | "EXECUTING"));
    Ok(task)
}

pub(crate) async fn runs(user: &User, task: &Task) -> Result<Vec<TaskRun>> {
    records(&user.monitor().task_runs(&user.who(), Some(&task.name)).await?)
}

/// The `query_id`s that are jobs which the user can open.
pub(crate) async fn job_ids(user: &User, runs: &[TaskRun]) -> Result<Vec<String>> {
    let (rights, mut found) = (user.engine().access.rights(&user.who()).await?, Vec::new());
    for text in runs.iter().filter_map(|run| run.query_id.as_ref()) {
        let id: JobId = text.parse()?;
        if jobs::job(&**rights.view(), id)?.is_some() && rights.may_see_job(id)? {
            found.push(text.clone());
        }
    }
    Ok(found)
}

#[derive(Debug, Clone, Copy, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum TaskAction {
    Pause,
    Resume,
    /// Starts one run now.
    Run,
}

pub(crate) async fn apply(user: &User, name: &str, action: TaskAction) -> Result<()> {
    let name = identifier(name);
    let sql = match action {
        TaskAction::Pause => format!("ALTER TASK {name} SUSPEND"),
        TaskAction::Resume => format!("ALTER TASK {name} RESUME"),
        TaskAction::Run => format!("EXECUTE TASK {name}"),
    };
    user.run(sql).await
}
