//! Commands that change tasks, runs and notification integrations.

use serde::{Deserialize, Serialize};
use stevedore_types::Error;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::{TaskId, TaskRun};
use uuid::Uuid;

use super::submissions::{self, Submitter};
use super::{TaskDefinition, Webhook, define, integrations, runs};
use crate::alerts::{self, AlertOptions, Sender};
use crate::command::Command;
use crate::result::CommandResult;
use crate::sealing;
use crate::write_set::{Outcome, WriteSet};

/// A change to tasks, their runs, or notification integrations.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TaskCommand {
    /// CREATE TASK. The task is initially suspended.
    Create {
        name: String,
        /// The user who creates the task.
        owner: String,
        definition: TaskDefinition,
        if_not_exists: bool,
        /// Drops an existing task of the same name first.
        or_replace: bool,
    },
    /// ALTER TASK, with the complete new definition.
    Alter {
        name: String,
        /// The version that the change is based on.
        version: u64,
        definition: TaskDefinition,
        /// Whether the task is resumed after the change.
        started: bool,
        /// The next tick, if the task is resumed and has a schedule.
        next_tick_ms: Option<UnixMillis>,
    },
    /// Like `Alter`, but also changes the user that the task runs as.
    AlterAs {
        /// The user who alters the task, and whom it now runs as.
        owner: String,
        name: String,
        /// The version that the change is based on.
        version: u64,
        definition: TaskDefinition,
        /// Whether the task is resumed after the change.
        started: bool,
        /// The next tick, if the task is resumed and has a schedule.
        next_tick_ms: Option<UnixMillis>,
    },
    /// DROP TASK. Refused while another task runs after it.
    Drop { name: String, if_exists: bool },
    /// EXECUTE TASK.
    Execute {
        name: String,
        /// The id of the run.
        run: Uuid,
    },
    /// Consumes a tick of a schedule. Starts a run, or records it as skipped.
    TakeTick(Tick),
    /// Records that a run has started executing its statements.
    BeginRun { run: TaskRun },
    /// Records the progress of a run.
    AdvanceRun {
        run: TaskRun,
        /// The number of completed statements.
        step: u32,
        /// The last completed statement.
        query: Uuid,
    },
    /// Ends a run and starts the tasks that were waiting for it.
    EndRun {
        run: TaskRun,
        end: RunEnd,
        /// The run's last statement.
        query: Option<Uuid>,
    },
    /// Deletes runs that ended before `before_ms`, oldest first.
    TrimRuns {
        before_ms: UnixMillis,
        /// Maximum number of runs.
        limit: u32,
    },
    /// CREATE NOTIFICATION INTEGRATION.
    CreateIntegration {
        name: String,
        enabled: bool,
        webhook: Webhook,
        comment: String,
        if_not_exists: bool,
        /// Updates an existing integration in place.
        or_replace: bool,
    },
    /// ALTER NOTIFICATION INTEGRATION, with the complete new definition.
    AlterIntegration {
        name: String,
        /// The version that the change is based on.
        version: u64,
        enabled: bool,
        webhook: Webhook,
        comment: String,
    },
    /// DROP NOTIFICATION INTEGRATION. Also drops event sources. Refused while a task or pipe uses it.
    DropIntegration { name: String, if_exists: bool },
    /// Removes a failure notification that was delivered or is undeliverable.
    EndNotification {
        /// The run that failed.
        run: TaskRun,
    },
    /// `CreateIntegration` or `AlterIntegration`, with the webhook's complete alert options.
    WithAlertOptions { options: AlertOptions, command: Box<TaskCommand> },
    /// Closes a group to further alerts, before it is sent.
    SealAlerts { sender: Sender, group: u64 },
    /// Removes a group that was delivered or is undeliverable.
    EndAlerts { sender: Sender, group: u64 },
    /// Starts a run without a task, unless one has this id.
    Submit { run: Uuid, by: Submitter, definition: Box<TaskDefinition> },
    /// Asks such a run to stop.
    CancelSubmitted { run: Uuid },
}

/// A tick of a schedule, together with any later ticks that are also due.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tick {
    /// The task's name.
    pub name: String,
    pub task: TaskId,
    /// The task version that the schedule comes from.
    pub version: u64,
    /// The first tick that is due. Must equal the task's next tick.
    pub first_ms: UnixMillis,
    /// The last tick that is due. This is the one that runs.
    pub last_ms: UnixMillis,
    /// A lower bound on the number of ticks that are due.
    pub due: u32,
    /// The first tick after the due ones.
    pub next_ms: Option<UnixMillis>,
    /// The id of the run.
    pub run: Uuid,
}

/// How a run ends.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RunEnd {
    /// All statements succeeded.
    Succeeded,
    Failed(Error),
    /// A statement was cancelled.
    Cancelled(Error),
    /// No statement was run, for this reason.
    Skipped(String),
}

impl From<TaskCommand> for Command {
    fn from(command: TaskCommand) -> Self {
        Self::Task(command)
    }
}

impl TaskCommand {
    /// The command's name in logs and metrics.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Create { .. } => "create_task",
            Self::Alter { .. } => "alter_task",
            Self::AlterAs { .. } => "alter_task_as",
            Self::Drop { .. } => "drop_task",
            Self::Execute { .. } => "execute_task",
            Self::TakeTick(_) => "take_tick",
            Self::BeginRun { .. } => "begin_run",
            Self::AdvanceRun { .. } => "advance_run",
            Self::EndRun { .. } => "end_run",
            Self::TrimRuns { .. } => "trim_task_runs",
            Self::CreateIntegration { .. } => "create_notification_integration",
            Self::AlterIntegration { .. } => "alter_notification_integration",
            Self::DropIntegration { .. } => "drop_notification_integration",
            Self::EndNotification { .. } => "end_notification",
            Self::WithAlertOptions { .. } => "set_alert_options",
            Self::SealAlerts { .. } => "seal_alerts",
            Self::EndAlerts { .. } => "end_alerts",
            Self::Submit { .. } => "submit_script",
            Self::CancelSubmitted { .. } => "cancel_script",
        }
    }

    /// Needs feature level 3 or 4 only if the options change.
    #[must_use]
    pub fn with_alert_options(self, old: &AlertOptions, options: AlertOptions) -> Self {
        if options == *old { self } else { Self::WithAlertOptions { options, command: Box::new(self) } }
    }

    pub fn without_alert_options(&self) -> &Self {
        if let Self::WithAlertOptions { command, .. } = self { command } else { self }
    }
}

pub(crate) fn run(writes: &mut WriteSet<'_>, command: &TaskCommand) -> Outcome<CommandResult> {
    match command {
        TaskCommand::Create { name, owner, definition, if_not_exists, or_replace } => {
            define::create(writes, name, owner, definition, *if_not_exists, *or_replace)
        }
        TaskCommand::Alter { name, version, definition, started, next_tick_ms } => {
            define::alter(writes, name, None, *version, definition, *started, *next_tick_ms)
        }
        TaskCommand::AlterAs { owner, name, version, definition, started, next_tick_ms } => {
            define::alter(writes, name, Some(owner), *version, definition, *started, *next_tick_ms)
        }
        TaskCommand::Drop { name, if_exists } => define::drop(writes, name, *if_exists),
        TaskCommand::Execute { name, run } => runs::execute(writes, name, *run),
        TaskCommand::Submit { run, by, definition } => submissions::submit(writes, *run, by, definition),
        TaskCommand::CancelSubmitted { run } => submissions::cancel(writes, *run),
        TaskCommand::TakeTick(tick) => runs::take_tick(writes, tick),
        TaskCommand::BeginRun { run } => runs::begin(writes, *run),
        TaskCommand::AdvanceRun { run, step, query } => runs::advance(writes, *run, *step, *query),
        TaskCommand::EndRun { run, end, query } => runs::end(writes, *run, end, *query),
        TaskCommand::TrimRuns { before_ms, limit } => runs::trim(writes, *before_ms, *limit),
        TaskCommand::CreateIntegration { name, enabled, webhook, comment, if_not_exists, or_replace } => {
            integrations::create(writes, name, *enabled, webhook, comment, (*if_not_exists, *or_replace))
        }
        TaskCommand::AlterIntegration { name, version, enabled, webhook, comment } => {
            integrations::alter(writes, name, *version, *enabled, webhook, comment)
        }
        TaskCommand::DropIntegration { name, if_exists } => integrations::drop(writes, name, *if_exists),
        TaskCommand::WithAlertOptions { options, command } => {
            sealing::check(writes, &options.secret)?;
            let result = run(writes, command)?;
            if let TaskCommand::CreateIntegration { name, .. } | TaskCommand::AlterIntegration { name, .. } =
                &**command
                && !matches!(result, CommandResult::Created { created: false, .. })
            {
                alerts::set_options(writes, name, options)?;
            }
            Ok(result)
        }
        TaskCommand::SealAlerts { sender, group } => {
            alerts::seal(writes, sender, *group)?;
            Ok(CommandResult::Done)
        }
        TaskCommand::EndAlerts { sender, group } => {
            alerts::end(writes, sender, *group)?;
            Ok(CommandResult::Done)
        }
        TaskCommand::EndNotification { run } => {
            writes.delete(crate::keys::notification(*run));
            Ok(CommandResult::Done)
        }
    }
}
