//! What starts a task that has no schedule.

use stevedore_parser::quote::identifier;
use stevedore_state::tasks::{Task, TaskDefinition};

pub const ONLY_ON_REQUEST: &str =
    "only EXECUTE TASK runs the task, because it has no SCHEDULE, no AFTER and no stream in WHEN";

/// Whether streams can start the task.
pub fn has_trigger(definition: &TaskDefinition) -> bool {
    let has_stream = |condition: &str| !stevedore_parser::task::trigger_streams(condition).is_empty();
    definition.schedule.is_none()
        && definition.after.is_empty()
        && definition.condition.as_deref().is_some_and(has_stream)
}

/// Why a started task never runs automatically.
pub fn why_idle(task: &Task, is_being_resumed: bool) -> Option<String> {
    let definition = &task.definition;
    if !task.started || definition.schedule.is_some() || !definition.after.is_empty() {
        return None;
    }
    if !has_trigger(definition) {
        return Some(ONLY_ON_REQUEST.to_owned());
    }
    (task.next_tick_ms.is_none() && !is_being_resumed).then(|| {
        format!("its streams trigger the task only after ALTER TASK {} RESUME", identifier(&task.name))
    })
}
