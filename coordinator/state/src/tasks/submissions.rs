//! Scripts that clients submit without waiting. Each is a run without a task, which the leader drives like any other.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use stevedore_types::ids::{TaskId, TaskRun};
use stevedore_types::{Error, Result};
use uuid::Uuid;

use super::{Run, Task, TaskDefinition, live_task_runs, runs, task_run};
use crate::accounts::{Identity, Principal};
use crate::keys;
use crate::result::CommandResult;
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet, refuse};

/// The task of such a run. The ids of tasks start at 1.
pub const NO_TASK: TaskId = TaskId(0);
const MAX_LIVE_RUNS: usize = 1_000;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Submitter {
    pub user: String,
    pub has_account: bool,
    pub by_token: bool,
    pub session_roles: BTreeSet<String>,
    pub idempotency_key: String,
}

impl Submitter {
    pub fn identity(&self) -> Identity {
        Identity {
            principal: if self.has_account { Principal::User(self.user.clone()) } else { Principal::Nobody },
            by_token: self.by_token,
            of_session: self.session_roles.clone(),
            ..Identity::default()
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Submission {
    pub run: TaskRun,
    pub by: Submitter,
    /// A request: the run decides how it ends.
    pub is_cancelled: bool,
}

pub fn submission(view: &dyn ReadView, run: Uuid) -> Result<Option<Submission>> {
    keys::read(view, &keys::submission(run))
}

pub fn submitted_run(view: &dyn ReadView, run: Uuid) -> Result<Option<(Submitter, Run)>> {
    let Some(found) = submission(view, run)? else { return Ok(None) };
    Ok(task_run(view, found.run)?.map(|run| (found.by, run)))
}

pub(super) fn submit(
    writes: &mut WriteSet<'_>,
    id: Uuid,
    by: &Submitter,
    definition: &TaskDefinition,
) -> Outcome<CommandResult> {
    if let Some((_, run)) = submitted_run(writes.view(), id)? {
        if run.definition != *definition {
            return refuse(key_in_use(&by.idempotency_key));
        }
        return Ok(CommandResult::Created { id: run.number.0, created: false });
    }
    if live_task_runs(writes.view())?.len() >= MAX_LIVE_RUNS {
        let error =
            Error::exhausted(format!("{MAX_LIVE_RUNS} tasks and scripts are running, which is the limit"));
        return refuse(error.retryable(true));
    }
    let now_ms = writes.now_ms;
    let mut task = Task::new(NO_TASK, "", &by.user, definition, now_ms);
    let run = runs::new_run(writes, &task, id, now_ms, None)?;
    runs::start(writes, &mut task, &run)?;
    writes.put(keys::submission(id), &Submission { run: run.number, by: by.clone(), is_cancelled: false })?;
    Ok(CommandResult::Created { id: run.number.0, created: true })
}

pub fn key_in_use(key: &str) -> Error {
    Error::conflict(format!("the idempotency key '{key}' belongs to a different request"))
        .hint("use a new key")
}

pub(super) fn cancel(writes: &mut WriteSet<'_>, id: Uuid) -> Outcome<CommandResult> {
    if let Some(found) = submission(writes.view(), id)? {
        writes.put(keys::submission(id), &Submission { is_cancelled: true, ..found })?;
    }
    Ok(CommandResult::Done)
}
