//! Warns about a task that cannot run, or will not run as its author probably expects.

use stevedore_access::missing_objects;
use stevedore_bind::class::{Class, Joins};
use stevedore_bind::session::handle::StatementHandle;
use stevedore_bind::session::settings;
use stevedore_parser::ast::{AlterTask, AlterTaskAction, Statement};
use stevedore_parser::scripting;
use stevedore_parser::task::{self, trigger_streams};
use stevedore_scripts::triggers::{ONLY_ON_REQUEST, armed_for, change_notes, has_trigger};
use stevedore_state::Command;
use stevedore_state::tasks::{self, Task, TaskCommand, TaskDefinition};
use stevedore_state::view::ReadView;
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;

use super::streams;
use crate::core::Engine;
use crate::statements::tasks::{altered, next_tick};

/// The same before and after the statement has run.
pub(super) async fn notes(
    engine: &Engine,
    handle: &StatementHandle,
    statement: &Statement,
) -> Result<Vec<String>> {
    let now_ms = engine.replica.now_ms();
    match statement.without_or_alter() {
        Statement::ExecuteTask { .. } => Ok(vec![format!("its run_id in task_history() is {}", handle.id)]),
        Statement::CreateTask(create) => {
            let (view, condition) = (engine.access.seen(&handle.who).await?, create.condition.as_deref());
            let mut notes = of_statements(&*view, handle, condition, &create.body)?;
            let has_start = create.options.schedule.is_some() || !create.after.is_empty();
            if matches!(statement, Statement::CreateOrAlter { .. })
                && let Some(old) = tasks::task(&*view, &create.name)?.filter(|old| old.started)
                && let Command::Task(TaskCommand::Create { definition, .. }) =
                    engine.bind_task(handle, create).await?
            {
                let old = armed_for(&old, &definition, now_ms);
                notes.extend(of_new_state(&*view, &old, (definition, true), now_ms)?);
            } else if !has_start && condition.is_some_and(|condition| trigger_streams(condition).is_empty()) {
                notes.push(ONLY_ON_REQUEST.to_owned());
            }
            notes.extend(settings::not_inherited_by_task(&handle.settings, &create.options.settings));
            Ok(notes)
        }
        Statement::AlterTask(alter) => {
            of_change(&*engine.access.seen(&handle.who).await?, handle, alter, now_ms)
        }
        _ => Ok(Vec::new()),
    }
}

/// The notes about what runs once a task has this definition and state.
fn of_new_state(
    view: &dyn ReadView,
    task: &Task,
    (definition, started): (TaskDefinition, bool),
    now_ms: UnixMillis,
) -> Result<Vec<String>> {
    let next_tick_ms = next_tick(task, &definition, started, now_ms)?;
    Ok(change_notes(&Task { definition, started, next_tick_ms, ..task.clone() }, tasks::tasks(view)?))
}

fn of_change(
    view: &dyn ReadView,
    handle: &StatementHandle,
    alter: &AlterTask,
    now_ms: UnixMillis,
) -> Result<Vec<String>> {
    let mut task = tasks::require_task(view, &alter.name)?;
    // REMOVE AFTER cannot be applied twice.
    let (definition, started) =
        altered(view, &task, &alter.action).unwrap_or_else(|_| (task.definition.clone(), task.started));
    let mut notes = Vec::new();
    if alter.action != AlterTaskAction::Suspend {
        let session = StatementHandle { database: definition.database.clone(), ..handle.clone() };
        notes = of_statements(view, &session, definition.condition.as_deref(), &definition.body)?;
    }
    if alter.action == AlterTaskAction::Resume && has_trigger(&definition) {
        task.next_tick_ms = Some(now_ms);
    }
    notes.extend(of_new_state(view, &task, (definition, started), now_ms)?);
    Ok(notes)
}

fn of_statements(
    view: &dyn ReadView,
    session: &StatementHandle,
    condition: Option<&str>,
    body: &str,
) -> Result<Vec<String>> {
    let mut notes = Vec::new();
    let condition = condition.map(|condition| task::parse(&task::condition_query(condition))).transpose()?;
    let statements =
        scripting::compile(body, &[])?.constant_statements.into_iter().map(|(_, statement)| statement);
    for statement in condition.into_iter().chain(statements) {
        let mut found = streams::notes_for_task(view, session, &statement)?;
        for error in missing_objects(view, session, &statement) {
            found.push(format!("the task will fail while {}", error.message()));
        }
        for note in found {
            if !notes.contains(&note) {
                notes.push(note);
            }
        }
        // Any other statement may change what later names refer to.
        let keeps_names = matches!(
            statement,
            Statement::Transaction(_) | Statement::Set { .. } | Statement::TruncateTable { .. }
        );
        if !keeps_names && Class::of(&statement).joins != Joins::WithTables {
            break;
        }
    }
    Ok(notes)
}
