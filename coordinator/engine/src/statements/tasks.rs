//! Scheduled tasks: CREATE, ALTER, DROP and EXECUTE TASK.
//!
//! Produces commands that carry the task's complete new definition and the version that it is based on. Schedules are validated
//! and their next tick is computed here, since the state has no calendar.

use std::collections::BTreeMap;

use stevedore_bind::execution::Execution;
use stevedore_bind::legacy;
use stevedore_bind::names::mode_flags;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_bind::session::settings::{self, WAREHOUSE};
use stevedore_bind::session::tuning::{self, only_tunes};
use stevedore_jobs::schedule::Ticks;
use stevedore_parser::ast::{
    AlterTask, AlterTaskAction, CreateTask, GivenName, Statement, TaskOptions, TaskSchedule,
};
use stevedore_scripts::triggers::has_trigger;
use stevedore_state::accounts::whole;
use stevedore_state::command::Command;
use stevedore_state::tasks::{self, Schedule, Task, TaskCommand, TaskDefinition};
use stevedore_state::view::ReadView;
use stevedore_types::clock::UnixMillis;
use stevedore_types::spellings::Kind;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, ErrorKind, Result};

use crate::core::Engine;

/// How many times a statement on a task is tried if the task is changed concurrently.
pub(super) const TRIES: u64 = 8;

fn schedule_of(schedule: &TaskSchedule) -> Schedule {
    match schedule {
        TaskSchedule::Interval { ms } => Schedule::Interval { ms: *ms },
        TaskSchedule::Cron { expression, timezone } => {
            Schedule::Cron { expression: expression.clone(), timezone: timezone.clone() }
        }
    }
}

fn check_known(setting: &str) -> Result<()> {
    if settings::is_known(setting) || only_tunes(setting) {
        return Ok(());
    }
    let error = Error::invalid(format!("a task has no option or setting {setting}")).about(setting).hint(
        "options are WAREHOUSE, SCHEDULE, AFTER, WHEN, SUSPEND_TASK_AFTER_NUM_FAILURES, \
         ERROR_INTEGRATION, COMMENT; SHOW SETTINGS lists the settings",
    );
    Err(Kind::OptionName.explain(setting, error))
}

fn check_setting(name: &str, value: &str) -> Result<()> {
    check_known(name)?;
    settings::check(name, Some(value))
}

/// Rejects secrets, because every user who may see a task can read its text.
fn check_no_secret(text: &str) -> Result<()> {
    if !stevedore_parser::has_secret(text) {
        return Ok(());
    }
    Err(Error::invalid(
        "the statements of a task may not contain a secret, because they are visible to other users",
    )
    .hint("put the secret in a connection (CREATE CONNECTION) or a stage, and refer to that in the task"))
}

fn check_body(body: &str) -> Result<()> {
    check_no_secret(body)?;
    for (_, statement) in stevedore_parser::scripting::compile(body, &[])?.constant_statements {
        check_fits_task(&statement)?;
    }
    Ok(())
}

/// Rejects statements that a task cannot run. The task chooses the workers of a run, not its statements, and a coordinator that
/// resumes a run does not know its variables.
pub(crate) fn check_fits_task(statement: &Statement) -> Result<()> {
    let chooses = match statement.without_or_alter() {
        Statement::CreateTask(_) | Statement::AlterTask(_) => {
            return Err(Error::not_supported("CREATE TASK and ALTER TASK within a task"));
        }
        Statement::Set { settings, .. } | Statement::WithSettings { settings, .. } => {
            settings.iter().any(|(name, _)| name == WAREHOUSE)
        }
        Statement::Unset { names, .. } => names.iter().any(|name| name == WAREHOUSE),
        Statement::SetVariables { .. } | Statement::UnsetVariables { .. } => {
            return Err(Error::not_supported(format!("{} within a task", statement.name()))
                .hint("use LET name := value"));
        }
        Statement::SetRole { .. } | Statement::SetSecondaryRoles { .. } => {
            return Err(Error::not_supported(format!("{} within a task", statement.name()))
                .hint("a task runs with its owner's privileges: GRANT OWNERSHIP ON TASK … TO ROLE …"));
        }
        _ => false,
    };
    if !chooses {
        return Ok(());
    }
    Err(Error::not_supported("changing the warehouse within a task: the whole run uses the task's warehouse")
        .hint("CREATE TASK … WAREHOUSE = 'name', or ALTER TASK … SET WAREHOUSE = 'name'"))
}

/// Resolves names to existing tasks, each once.
fn tasks_named(view: &dyn ReadView, given: &[GivenName]) -> Result<Vec<String>> {
    let mut names: Vec<String> = Vec::with_capacity(given.len());
    for name in given {
        let name = name.resolve(|text| tasks::task(view, text).map(|task| task.is_some()))?;
        if names.contains(&name) {
            return Err(Error::invalid(format!("duplicate task '{name}'")).about(name));
        }
        names.push(name);
    }
    Ok(names)
}

/// Applies options to a definition.
fn apply_options(view: &dyn ReadView, definition: &mut TaskDefinition, options: &TaskOptions) -> Result<()> {
    if let Some(warehouse) = &options.warehouse {
        definition.warehouse = WorkerGroup::parse(warehouse).map_err(|error| error.about(warehouse))?;
    }
    if let Some(schedule) = &options.schedule {
        let schedule = schedule_of(schedule);
        Ticks::of(&schedule)?.first(0)?;
        definition.schedule = Some(schedule);
    }
    if let Some(count) = options.suspend_after {
        definition.suspend_after = Some(count).filter(|count| *count > 0);
    }
    if let Some(integration) = &options.error_integration {
        let known = |text: &str| tasks::integration(view, text).map(|integration| integration.is_some());
        definition.error_integration = Some(integration.resolve(known)?).filter(|name| !name.is_empty());
    }
    if let Some(comment) = &options.comment {
        definition.comment.clone_from(comment);
    }
    for (name, value) in &options.settings {
        check_setting(name, value)?;
        definition.settings.insert(name.clone(), value.clone());
    }
    Ok(())
}

/// The task options in a statement.
pub(crate) fn options_of(statement: &Statement) -> Option<&TaskOptions> {
    match statement {
        Statement::CreateTask(create) => Some(&create.options),
        Statement::AlterTask(alter) => match &alter.action {
            AlterTaskAction::Set(options) => Some(options),
            _ => None,
        },
        _ => None,
    }
}

fn unset(definition: &mut TaskDefinition, name: &str) -> Result<()> {
    match name {
        "warehouse" => definition.warehouse = WorkerGroup::default(),
        "schedule" => definition.schedule = None,
        "when" => {
            definition.condition = None;
            definition.sealed.remove(tasks::CONDITION);
        }
        "comment" => definition.comment.clear(),
        "suspend_task_after_num_failures" => definition.suspend_after = None,
        "error_integration" => definition.error_integration = None,
        setting => {
            if definition.settings.remove(setting).is_none() {
                check_known(setting)?;
            }
        }
    }
    Ok(())
}

/// The task's definition after a statement, and whether the task is resumed.
pub(super) fn altered(
    view: &dyn ReadView,
    task: &Task,
    action: &AlterTaskAction,
) -> Result<(TaskDefinition, bool)> {
    let mut definition = task.definition.clone();
    let mut started = task.started;
    match action {
        AlterTaskAction::Resume => started = true,
        AlterTaskAction::Suspend => started = false,
        AlterTaskAction::Set(options) => apply_options(view, &mut definition, options)?,
        AlterTaskAction::Unset(names) => {
            for name in names {
                unset(&mut definition, name)?;
            }
        }
        AlterTaskAction::ModifyBody(body) => {
            check_body(body)?;
            definition.body.clone_from(body);
            definition.sealed.remove(tasks::BODY);
        }
        AlterTaskAction::ModifyCondition(condition) => {
            check_no_secret(condition)?;
            definition.condition = Some(condition.clone());
            definition.sealed.remove(tasks::CONDITION);
        }
        AlterTaskAction::AddAfter(names) => {
            for name in tasks_named(view, names)? {
                if !definition.after.contains(&name) {
                    definition.after.push(name);
                }
            }
        }
        AlterTaskAction::RemoveAfter(names) => {
            for name in names {
                let is_there =
                    |text: &str| Ok::<_, Error>(definition.after.iter().any(|after| after == text));
                let name = name.resolve(is_there)?;
                let Some(at) = definition.after.iter().position(|after| *after == name) else {
                    let error = Error::not_found(format!("task '{}' does not run after '{name}'", task.name));
                    return Err(error.about(name));
                };
                definition.after.remove(at);
            }
        }
    }
    Ok((definition, started))
}

/// The next tick of a task that has this definition from now on.
pub(super) fn next_tick(
    task: &Task,
    definition: &TaskDefinition,
    started: bool,
    now_ms: UnixMillis,
) -> Result<Option<UnixMillis>> {
    match &definition.schedule {
        // The callers arm a trigger: for RESUME, and for CREATE OR ALTER of a scheduled task.
        None => {
            Ok(task.next_tick_ms.filter(|_| task.definition.schedule.is_none() && has_trigger(definition)))
        }
        Some(_) if !started => Ok(None),
        Some(schedule) if task.started && task.definition.schedule.as_ref() == Some(schedule) => {
            Ok(task.next_tick_ms.or(Some(Ticks::of(schedule)?.first(now_ms)?)))
        }
        Some(schedule) => Ticks::of(schedule)?.first(now_ms).map(Some),
    }
}

pub(super) fn alter_command(
    view: &dyn ReadView,
    handle: &StatementHandle,
    task: &Task,
    (definition, started): (TaskDefinition, bool),
    is_rewritten: bool,
    now_ms: UnixMillis,
) -> Result<TaskCommand> {
    let next_tick_ms = next_tick(task, &definition, started, now_ms)?;
    // Statements can access the `@~` and the tokens of the user that they run as, so nobody may write them for another user.
    let takes_over = task.owner != handle.user
        && handle.asked_by.is_some()
        && (is_rewritten || tasks::owner_is_replaced(view, task)?);
    let (owner, name, version) = (handle.user.clone(), task.name.clone(), task.version);
    Ok(match takes_over {
        true => TaskCommand::AlterAs { owner, name, version, definition, started, next_tick_ms },
        false => TaskCommand::Alter { name, version, definition, started, next_tick_ms },
    })
}

impl Engine {
    /// A note for the client about a task statement: that its warehouse has no workers yet.
    pub(crate) async fn note_of_task(&self, statement: &Statement) -> Result<Option<String>> {
        let Some(options) = options_of(statement) else { return Ok(None) };
        let tuned = tuning::note(options.settings.iter().map(|(name, _)| name));
        let waits = self.note_of_warehouse(options.warehouse.as_deref(), "the task's runs").await?;
        Ok(match (waits, tuned) {
            (Some(waits), Some(tuned)) => Some(format!("{waits}; {tuned}")),
            (waits, tuned) => waits.or(tuned),
        })
    }

    pub(crate) async fn create_task(
        &self,
        handle: &StatementHandle,
        create: &CreateTask,
    ) -> Result<Execution> {
        self.expect_workers(create.options.warehouse.as_deref()).await?;
        self.proposer.command(handle, self.bind_task(handle, create).await?).await
    }

    pub(super) async fn bind_task(&self, handle: &StatementHandle, create: &CreateTask) -> Result<Command> {
        let view = self.replica.read().await?;
        check_body(&create.body)?;
        create.condition.as_deref().map_or(Ok(()), check_no_secret)?;
        let mut definition = TaskDefinition {
            database: handle.database.clone(),
            warehouse: WorkerGroup::default(),
            schedule: None,
            after: tasks_named(&*view, &create.after)?,
            condition: create.condition.clone(),
            suspend_after: None,
            error_integration: None,
            comment: String::new(),
            settings: BTreeMap::new(),
            body: create.body.clone(),
            sealed: BTreeMap::new(),
        };
        apply_options(&*view, &mut definition, &create.options)?;
        let definition = self.seal_task(&create.name, definition)?;
        let (if_not_exists, or_replace) = mode_flags(create.mode);
        let (name, owner) = (create.name.clone(), handle.user.clone());
        let command = TaskCommand::Create { name, owner, definition, if_not_exists, or_replace };
        Ok(Command::Task(command))
    }

    /// Reads an object, changes it and proposes the change, retrying on concurrent modification.
    pub(crate) async fn read_and_propose<C: Into<Command>>(
        &self,
        handle: &StatementHandle,
        command: impl Fn(&dyn ReadView) -> Result<Option<C>>,
    ) -> Result<Execution> {
        let mut sequence = 1;
        loop {
            let view = self.replica.read().await?;
            let Some(command) = command(&*view)? else { return Ok(Execution::nothing()) };
            drop(view);
            match self.proposer.submit_command(handle, command.into()).await.into_result() {
                Err(error) if error.is_lost_race() && sequence < TRIES => sequence += 1,
                result => return result.map(|_| Execution::nothing()),
            }
        }
    }

    pub(crate) async fn alter_task(&self, handle: &StatementHandle, alter: &AlterTask) -> Result<Execution> {
        if let AlterTaskAction::Set(options) = &alter.action {
            self.expect_workers(options.warehouse.as_deref()).await?;
        }
        self.read_and_propose(handle, |view| {
            let mut task = match tasks::require_task(view, &alter.name) {
                Err(error) if alter.if_exists && error.kind() == ErrorKind::NotFound => return Ok(None),
                task => task?,
            };
            if alter.action == AlterTaskAction::Resume
                && let Some(error) = legacy::task_suspension(whole(view), &task)?
            {
                return Err(error);
            }
            let (definition, started) = altered(view, &task, &alter.action)?;
            if alter.action == AlterTaskAction::Resume && has_trigger(&definition) {
                task.next_tick_ms = Some(self.replica.now_ms());
            }
            let is_rewritten =
                matches!(alter.action, AlterTaskAction::ModifyBody(_) | AlterTaskAction::ModifyCondition(_));
            let definition = if is_rewritten { self.seal_task(&task.name, definition)? } else { definition };
            alter_command(view, handle, &task, (definition, started), is_rewritten, self.replica.now_ms())
                .map(Some)
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use stevedore_types::ids::TaskId;

    use super::*;

    const MINUTE: i64 = 60_000;

    fn task(started: bool, schedule: Option<Schedule>, next_tick_ms: Option<i64>) -> Task {
        let definition = TaskDefinition {
            database: "default".into(),
            warehouse: WorkerGroup::default(),
            schedule,
            after: Vec::new(),
            condition: None,
            suspend_after: None,
            error_integration: None,
            comment: String::new(),
            settings: BTreeMap::new(),
            body: "SELECT 1".into(),
            sealed: Default::default(),
        };
        Task {
            id: TaskId(1),
            name: "t".into(),
            owner: "root".into(),
            definition,
            version: 1,
            started,
            created_on_ms: 0,
            next_tick_ms,
            last_committed_on_ms: 0,
            last_suspended_on_ms: None,
            failures: 0,
            live: None,
            graph: None,
            idle_since_ms: None,
        }
    }

    #[test]
    fn a_task_keeps_its_next_tick_as_long_as_its_schedule_stays() {
        let every = |minutes: u64| Some(Schedule::Interval { ms: minutes * 60_000 });
        let running = task(true, every(1), Some(5 * MINUTE));
        let next =
            |definition: &TaskDefinition, started| next_tick(&running, definition, started, MINUTE).unwrap();
        assert_eq!(next(&running.definition, true), Some(5 * MINUTE));
        let slower = TaskDefinition { schedule: every(10), ..running.definition.clone() };
        assert_eq!(next(&slower, true), Some(11 * MINUTE));
        assert_eq!(next(&running.definition, false), None);
        assert_eq!(next(&TaskDefinition { schedule: None, ..slower }, true), None);
        // A resumed task restarts its schedule.
        let resumed = task(false, every(1), None);
        assert_eq!(next_tick(&resumed, &resumed.definition, true, MINUTE).unwrap(), Some(2 * MINUTE));
    }

    #[test]
    fn a_body_holds_no_secret_and_leaves_the_warehouse_alone() {
        check_body("INSERT INTO t SELECT 1").unwrap();
        check_body("SET timezone = 'UTC'").unwrap();
        for (body, why) in [
            ("SET warehouse = 'etl'", "changing the warehouse within a task"),
            ("UNSET warehouse", "changing the warehouse within a task"),
            ("SET VARIABLE x = 1", "SET VARIABLE within a task"),
            ("COPY INTO t FROM 's3://b/' CONNECTION = (secret_access_key = 'x')", "may not contain a secret"),
        ] {
            let error = check_body(body).unwrap_err().to_string();
            assert!(error.contains(why), "{body}: {error}");
        }
    }

    #[test]
    fn unset_restores_the_default() {
        let mut definition = task(true, Some(Schedule::Interval { ms: 1 }), None).definition;
        definition.settings.insert("timezone".into(), "Europe/Paris".into());
        definition.comment = "x".into();
        for name in ["schedule", "comment", "timezone", "max_threads"] {
            unset(&mut definition, name).unwrap();
        }
        assert_eq!((definition.schedule.as_ref(), definition.comment.as_str()), (None, ""));
        assert!(definition.settings.is_empty());
        assert!(
            unset(&mut definition, "tmezone")
                .unwrap_err()
                .to_string()
                .contains("no option or setting tmezone")
        );
    }
}
