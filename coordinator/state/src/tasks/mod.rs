//! Scheduled tasks: their definitions, their runs, and failure notifications.
//!
//! Owns the set of runs. A tick of a schedule is consumed by a single command that names the task's version and the tick's
//! time, and is refused if the task has since advanced. A tick therefore produces one run, even across leader changes. A run
//! belongs to the graph started by its root's run. The command that ends a run also starts the runs that wait for it. This
//! module never computes a schedule: the proposer handles calendars and time zones, and puts the next tick in the command.

pub(crate) mod alerts;
pub(crate) mod command;
pub(crate) mod define;
pub(crate) mod integrations;
mod interruptions;
mod read;
pub(crate) mod runs;
pub mod submissions;

use std::collections::BTreeMap;
use std::fmt;

pub use command::{RunEnd, TaskCommand, Tick};
pub use interruptions::interrupted_on;
pub use read::*;
use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::{TaskId, TaskRun, derived_id};
use stevedore_types::secret::Sealed;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, Result};
use strum::IntoStaticStr;
use uuid::Uuid;

/// When a task runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Schedule {
    /// At a fixed interval.
    Interval {
        /// The interval in milliseconds.
        ms: u64,
    },
    /// By a cron expression in a time zone.
    Cron {
        /// Six fields (second, minute, hour, day of month, month, day of week), and optionally a seventh for the year.
        expression: String,
        /// An IANA name.
        timezone: String,
    },
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Interval { ms } => {
                write!(f, "INTERVAL {} SECOND", ms / 1_000)?;
                match ms % 1_000 {
                    0 => Ok(()),
                    rest => write!(f, " {rest} MILLISECOND"),
                }
            }
            Self::Cron { expression, timezone } => write!(f, "CRON {expression} TIMEZONE {timezone}"),
        }
    }
}

/// What a task does and when, as given in CREATE and ALTER.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskDefinition {
    /// The default database for unqualified names, taken from the session that created the task.
    pub database: String,
    pub warehouse: WorkerGroup,
    /// SCHEDULE. Mutually exclusive with `after`.
    pub schedule: Option<Schedule>,
    /// AFTER: names of tasks.
    pub after: Vec<String>,
    /// WHEN, as written.
    pub condition: Option<String>,
    /// SUSPEND_TASK_AFTER_NUM_FAILURES. `None` means never.
    pub suspend_after: Option<u32>,
    /// ERROR_INTEGRATION.
    pub error_integration: Option<String>,
    pub comment: String,
    /// The session settings for its runs.
    pub settings: BTreeMap<String, String>,
    /// The text after AS, as written.
    pub body: String,
    /// If the [`BODY`] or the [`CONDITION`] has a signed URL, its text has a placeholder, and this has the original.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub sealed: BTreeMap<String, Sealed>,
}

/// The keys of [`TaskDefinition::sealed`].
pub const BODY: &str = "body";
pub const CONDITION: &str = "condition";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Task {
    /// OR REPLACE creates a task with a new id.
    pub id: TaskId,
    pub name: String,
    /// The user who last changed its statements or its condition. The task runs as this user.
    pub owner: String,
    pub definition: TaskDefinition,
    /// Starts at 1 and is incremented by each change.
    pub version: u64,
    /// Whether it is resumed.
    pub started: bool,
    pub created_on_ms: UnixMillis,
    /// The next tick, if the task is resumed and has a schedule. If streams trigger it, the earliest time of its next run.
    pub next_tick_ms: Option<UnixMillis>,
    /// When it was created or last altered.
    pub last_committed_on_ms: UnixMillis,
    pub last_suspended_on_ms: Option<UnixMillis>,
    /// Failures since the last success.
    pub failures: u32,
    /// Its current run.
    pub live: Option<TaskRun>,
    /// Its run that started the current, unfinished graph.
    pub graph: Option<TaskRun>,
    /// When its last graph ended.
    pub idle_since_ms: Option<UnixMillis>,
}

impl Task {
    /// Whether SUSPEND_TASK_AFTER_NUM_FAILURES has suspended it.
    pub fn has_suspended_itself(&self) -> bool {
        let has_reached_limit =
            self.definition.suspend_after.is_some_and(|limit| self.failures >= limit.max(1));
        !self.started && self.last_suspended_on_ms.is_some() && has_reached_limit
    }

    fn new(id: TaskId, name: &str, owner: &str, definition: &TaskDefinition, now_ms: UnixMillis) -> Self {
        Self {
            id,
            name: name.to_owned(),
            owner: owner.to_owned(),
            definition: definition.clone(),
            version: 1,
            started: false,
            created_on_ms: now_ms,
            next_tick_ms: None,
            last_committed_on_ms: now_ms,
            last_suspended_on_ms: None,
            failures: 0,
            live: None,
            graph: None,
            idle_since_ms: None,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "SCREAMING_SNAKE_CASE")]
pub enum RunState {
    /// Waiting to start.
    Scheduled,
    /// Its statements are running.
    Executing,
    /// All statements succeeded.
    Succeeded,
    /// A statement failed.
    Failed,
    /// A statement was cancelled.
    Cancelled,
    /// No statement was run.
    Skipped,
}

impl RunState {
    /// The name shown in TASK_HISTORY.
    pub fn as_str(self) -> &'static str {
        self.into()
    }

    /// Whether the state is final.
    pub fn is_ended(self) -> bool {
        !matches!(self, Self::Scheduled | Self::Executing)
    }
}

/// A run of a task, with the definition that it executes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    pub number: TaskRun,
    /// The ids of the run's statements are derived from this id.
    pub id: Uuid,
    pub task: TaskId,
    /// The task's name.
    pub name: String,
    /// The user that it runs as.
    pub owner: String,
    pub definition: TaskDefinition,
    /// The run that started its graph. For a root, this is its own number.
    pub graph: TaskRun,
    /// The id of the graph's root run.
    pub graph_id: Uuid,
    /// The graph's root task.
    pub root: TaskId,
    /// The name of the root task.
    pub root_name: String,
    /// The time of the tick, or of the event that triggered the run.
    pub scheduled_on_ms: UnixMillis,
    pub state: RunState,
    /// When its first statement began.
    pub begun_on_ms: Option<UnixMillis>,
    pub completed_on_ms: Option<UnixMillis>,
    /// Number of completed statements.
    pub step: u32,
    /// The last statement that was started.
    pub query: Option<Uuid>,
    /// Why it failed.
    pub error: Option<Error>,
    /// Why it was skipped, or that its failure has suspended the task.
    pub remark: Option<String>,
}

/// Returns the id of a run's statement and of its job. It is the same on every leader.
pub fn statement_id(run: Uuid, step: usize) -> Uuid {
    derived_id(run, &u64::try_from(step).unwrap_or(u64::MAX).to_be_bytes())
}

/// Counts the unfinished runs of a graph.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Graph {
    pub(crate) live: u32,
}

/// A destination for notifications.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotificationIntegration {
    pub name: String,
    pub enabled: bool,
    pub webhook: Webhook,
    pub comment: String,
    pub created_on_ms: UnixMillis,
    /// Starts at 1 and is incremented by each change.
    pub version: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Webhook {
    /// Encrypted, because many services put a secret in the URL.
    pub url: Sealed,
    /// The part of the URL that is safe to display: scheme and host.
    pub shown_url: String,
    pub method: String,
    pub authorization_header: Option<Sealed>,
}

/// The queued alert of a failed run, up to feature level 6.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Notification {
    /// The run that failed.
    pub run: TaskRun,
    /// The integration to send it to.
    pub integration: String,
    pub created_on_ms: UnixMillis,
}

/// Looks up a task that must exist.
///
/// # Errors
/// Not found.
pub fn require_task(view: &dyn crate::view::ReadView, name: &str) -> Result<Task> {
    task(view, name)?.ok_or_else(|| missing_task(name))
}

/// Whether the user that a task runs as was dropped, and another user has the name now.
pub fn owner_is_replaced(view: &dyn crate::view::ReadView, task: &Task) -> Result<bool> {
    let user = crate::accounts::user(view, &task.owner)?;
    Ok(user.is_some_and(|user| user.took_name_after(task.last_committed_on_ms)))
}

pub(crate) fn missing_task(name: &str) -> Error {
    Error::not_found(format!("task '{name}' does not exist")).about(name).hint("SHOW TASKS lists them")
}
