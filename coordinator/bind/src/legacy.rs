//! The definitions of pipes, tasks and views as they are shown and run. SQL that 0.3.0 or an earlier version stored has a marker where
//! its meaning changed, so it is refused until it is changed or replaced.

use serde::de::DeserializeOwned;
use stevedore_parser::legacy::{mark, require_current};
use stevedore_parser::stored_text::normalized;
use stevedore_state::accounts::Object;
use stevedore_state::catalog::views::{View, ViewDefinition, ViewId};
use stevedore_state::legacy::recorded;
use stevedore_state::pipes::{Pipe, PipeDefinition};
use stevedore_state::tasks::{Task, TaskDefinition};
use stevedore_state::view::ReadView;
use stevedore_types::ids::{TableId, TaskId};
use stevedore_types::{Error, Result};

fn is_legacy<T: DeserializeOwned>(
    state: &dyn ReadView,
    object: Object,
    is_unchanged: impl FnOnce(T) -> bool,
) -> Result<bool> {
    Ok(recorded(state, &object)?.is_some_and(is_unchanged))
}

fn is_same_sql(old: &str, new: &str) -> bool {
    old == new || normalized(old) == normalized(new)
}

pub fn pipe_definition(state: &dyn ReadView, pipe: &Pipe) -> Result<PipeDefinition> {
    let mut definition = pipe.definition.clone();
    // OR REPLACE keeps a pipe's id.
    let is_unchanged = |old: Pipe| {
        old.created_on_ms == pipe.created_on_ms
            && is_same_sql(&old.definition.statement, &definition.statement)
    };
    if is_legacy(state, Object::Pipe(pipe.id), is_unchanged)? {
        definition.statement = mark(&definition.statement);
    }
    Ok(definition)
}

/// `stored` is the definition of the task, or of one of its runs.
pub fn task_definition(
    state: &dyn ReadView,
    task: TaskId,
    stored: &TaskDefinition,
) -> Result<TaskDefinition> {
    let mut definition = stored.clone();
    if is_legacy(state, Object::Task(task), |old: TaskDefinition| is_same_sql(&old.body, &stored.body))? {
        definition.body = mark(&stored.body);
    }
    if let Some(condition) = &stored.condition {
        let is_unchanged =
            |old: TaskDefinition| old.condition.is_some_and(|old| is_same_sql(&old, condition));
        if is_legacy(state, Object::Task(task), is_unchanged)? {
            definition.condition = Some(mark(condition));
        }
    }
    Ok(definition)
}

/// Fails for a marked definition, before any of its statements has run.
pub fn require_current_task(definition: &TaskDefinition) -> Result<()> {
    definition.condition.iter().chain([&definition.body]).try_for_each(|sql| require_current(sql))
}

/// Why a task is suspended until its owner replaces it, if it is.
pub fn task_suspension(state: &dyn ReadView, task: &Task) -> Result<Option<Error>> {
    Ok(require_current_task(&task_definition(state, task.id, &task.definition)?).err())
}

/// `query` is the text of the view, or the one that CREATE OR ALTER gives it.
pub fn view_query(state: &dyn ReadView, view: ViewId, query: &str) -> Result<String> {
    let is_unchanged = |old: ViewDefinition| is_same_sql(&old.query, query);
    Ok(if is_legacy(state, Object::View(view), is_unchanged)? { mark(query) } else { query.to_owned() })
}

pub fn view_definition(state: &dyn ReadView, view: &View) -> Result<ViewDefinition> {
    let query = view_query(state, view.id, &view.definition.query)?;
    Ok(ViewDefinition { query, ..view.definition.clone() })
}

pub fn is_legacy_table(state: &dyn ReadView, table: TableId) -> Result<bool> {
    is_legacy(state, Object::Table(table), |()| true)
}
