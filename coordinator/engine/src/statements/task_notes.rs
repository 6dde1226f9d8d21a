//! Warns about a task that cannot run, or will not run as its author probably expects.

use stevedore_parser::ast::{AlterTaskAction, Statement};
use stevedore_parser::task::{self, trigger_streams};
use stevedore_parser::{mask_signatures, scripting};
use stevedore_scripts::triggers::{ONLY_ON_REQUEST, why_idle};
use stevedore_state::tasks::{self, Task};
use stevedore_state::view::ReadView;
use stevedore_types::Result;

use super::stream_notes;
use super::tasks::altered;
use crate::access::missing_objects;
use crate::class::{Class, Joins};
use crate::core::Engine;
use crate::session::handle::StatementHandle;
use crate::session::settings;

/// The same before and after the statement has run.
pub(crate) async fn notes(
    engine: &Engine,
    handle: &StatementHandle,
    statement: &Statement,
) -> Result<Vec<String>> {
    match statement.without_or_alter() {
        Statement::ExecuteTask { .. } => Ok(vec![format!("its run_id in task_history() is {}", handle.id)]),
        Statement::CreateTask(create) => {
            let (view, condition) = (engine.access.seen(&handle.who).await?, create.condition.as_deref());
            let mut notes = of_statements(&*view, handle, condition, &create.body)?;
            let has_start = create.options.schedule.is_some() || !create.after.is_empty();
            if !has_start && condition.is_some_and(|condition| trigger_streams(condition).is_empty()) {
                notes.push(ONLY_ON_REQUEST.to_owned());
            }
            notes.extend(settings::not_inherited_by_task(&handle.settings, &create.options.settings));
            Ok(notes)
        }
        Statement::AlterTask(alter) => {
            of_change(&*engine.access.seen(&handle.who).await?, handle, &alter.name, &alter.action)
        }
        _ => Ok(Vec::new()),
    }
}

fn of_change(
    view: &dyn ReadView,
    handle: &StatementHandle,
    name: &str,
    action: &AlterTaskAction,
) -> Result<Vec<String>> {
    let mut task = tasks::require_task(view, name)?;
    // REMOVE AFTER cannot be applied twice.
    if let Ok(changed) = altered(view, &task, action) {
        (task.definition, task.started) = changed;
    }
    let (all, definition) = (tasks::tasks(view)?, &task.definition);
    let ignored = |follower: &str, suspended: &str| {
        format!("task '{follower}' does not wait for '{suspended}' while that task is suspended")
    };
    let joins = |task: &Task, predecessor: &String| {
        task.started && task.definition.after.len() > 1 && task.definition.after.contains(predecessor)
    };
    if *action == AlterTaskAction::Suspend {
        return Ok(all
            .iter()
            .filter(|other| joins(other, &task.name))
            .map(|other| ignored(&other.name, name))
            .collect());
    }
    let session = StatementHandle { database: definition.database.clone(), ..handle.clone() };
    let mut notes = of_statements(view, &session, definition.condition.as_deref(), &definition.body)?;
    let suspended = all.iter().filter(|other| !other.started && joins(&task, &other.name));
    notes.extend(suspended.map(|other| ignored(name, &other.name)));
    notes.extend(why_idle(&task, *action == AlterTaskAction::Resume));
    Ok(notes)
}

fn of_statements(
    view: &dyn ReadView,
    session: &StatementHandle,
    condition: Option<&str>,
    body: &str,
) -> Result<Vec<String>> {
    let mut notes = Vec::new();
    if condition.into_iter().chain([body]).any(|text| mask_signatures(text) != text) {
        notes.push(
            "the signature of a URL in a task is stored unencrypted: put the URL in a stage".to_owned(),
        );
    }
    let condition = condition.map(|condition| task::parse(&task::condition_query(condition))).transpose()?;
    let statements =
        scripting::compile(body, &[])?.constant_statements.into_iter().map(|(_, statement)| statement);
    for statement in condition.into_iter().chain(statements) {
        let mut found = stream_notes::notes_for_task(view, session, &statement)?;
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
