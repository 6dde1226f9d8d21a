//! What starts a task, and why a started task does not run.

use std::collections::BTreeMap;
use std::fmt;

use stevedore_parser::quote::identifier;
use stevedore_state::tasks::{Task, TaskDefinition};
use stevedore_state::view::ReadView;
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;

pub const ONLY_ON_REQUEST: &str =
    "only EXECUTE TASK runs the task, because it has no SCHEDULE, no AFTER and no stream in WHEN";

/// Why a task that is meant to run automatically does not.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Blocked {
    pub cause: String,
    /// One SQL statement.
    pub remedy: Option<String>,
}

impl fmt::Display for Blocked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.remedy {
            Some(remedy) => write!(f, "{}: run {remedy}", self.cause),
            None => f.write_str(&self.cause),
        }
    }
}

/// Whether streams can start the task.
pub fn has_trigger(definition: &TaskDefinition) -> bool {
    let has_stream = |condition: &str| !stevedore_parser::task::trigger_streams(condition).is_empty();
    definition.schedule.is_none()
        && definition.after.is_empty()
        && definition.condition.as_deref().is_some_and(has_stream)
}

/// The task that CREATE OR ALTER gives the definition `new`. If a trigger replaces its schedule, it is armed as by RESUME, and
/// so keeps running.
pub fn armed_for(task: &Task, new: &TaskDefinition, now_ms: UnixMillis) -> Task {
    let mut task = task.clone();
    if task.started && task.definition.schedule.is_some() && has_trigger(new) {
        task.definition.schedule = None;
        task.next_tick_ms = Some(now_ms);
    }
    task
}

/// The tasks with these names and all that run before them, sorted by name. [`why_blocked`] needs no others.
pub fn with_predecessors(view: &dyn ReadView, mut names: Vec<String>) -> Result<Vec<Task>> {
    let mut found = BTreeMap::new();
    while let Some(name) = names.pop() {
        if !found.contains_key(&name)
            && let Some(task) = stevedore_state::tasks::task(view, &name)?
        {
            names.extend(task.definition.after.iter().cloned());
            found.insert(name, task);
        }
    }
    Ok(found.into_values().collect())
}

fn find_task<'a>(all: &'a [Task], name: &str) -> Option<&'a Task> {
    all.get(all.binary_search_by(|task| task.name.as_str().cmp(name)).ok()?)
}

fn is_suspended(all: &[Task], name: &str) -> bool {
    find_task(all, name).is_some_and(|task| !task.started)
}

/// A graph has one root, so any predecessor leads to it. `None` if `all` lacks a task on the way.
fn find_root<'a>(mut task: &'a Task, all: &'a [Task]) -> Option<&'a Task> {
    // A change that has not been validated yet may contain a cycle.
    for _ in 0..=all.len() {
        match task.definition.after.first() {
            Some(name) => task = find_task(all, name)?,
            None => return Some(task),
        }
    }
    None
}

/// Why a started task that is meant to run automatically cannot. A graph whose root is suspended is paused on purpose.
/// `all` is sorted by name, and may lack the tasks that a user does not see.
pub fn why_blocked(task: &Task, all: &[Task]) -> Option<Blocked> {
    let resume = |name: &str| Some(format!("ALTER TASK {} RESUME", identifier(name)));
    let definition = &task.definition;
    if !task.started {
        return None;
    }
    if let Some(first) = definition.after.first() {
        let is_cut_off =
            definition.after.iter().all(|name| is_suspended(all, name)) && find_root(task, all)?.started;
        if !is_cut_off {
            return None;
        }
        let cause = match definition.after.len() {
            1 => format!("its predecessor '{first}' is suspended"),
            _ => format!("its predecessors '{}' are suspended", definition.after.join("', '")),
        };
        return Some(Blocked { cause, remedy: resume(first) });
    }
    if task.next_tick_ms.is_some() {
        return None;
    }
    if definition.schedule.is_some() {
        return Some(Blocked { cause: "its schedule has no future time".to_owned(), remedy: None });
    }
    has_trigger(definition).then(|| Blocked {
        cause: "its stream trigger is not enabled".to_owned(),
        remedy: resume(&task.name),
    })
}

fn runs_only_on_request(task: &Task) -> bool {
    let definition = &task.definition;
    task.started && definition.schedule.is_none() && definition.after.is_empty() && !has_trigger(definition)
}

/// Why a started task never runs automatically, on purpose or not.
pub fn why_idle(task: &Task, all: &[Task]) -> Option<String> {
    if runs_only_on_request(task) {
        return Some(ONLY_ON_REQUEST.to_owned());
    }
    why_blocked(task, all).map(|blocked| blocked.to_string())
}

/// The notes of a statement that leaves a task as `changed`: about that task, its successors and, for a root, its graph.
pub fn change_notes(changed: &Task, mut all: Vec<Task>) -> Vec<String> {
    if let Some(stored) = all.iter_mut().find(|task| task.name == changed.name) {
        stored.clone_from(changed);
    }
    let mut notes = Vec::new();
    if runs_only_on_request(changed) {
        notes.push(ONLY_ON_REQUEST.to_owned());
    }
    for task in all.iter().filter(|task| task.started) {
        let is_changed = task.name == changed.name;
        let after = &task.definition.after;
        if let Some(blocked) = why_blocked(task, &all) {
            let has_changed_root = find_root(task, &all).is_some_and(|root| root.name == changed.name);
            if is_changed || has_changed_root || after.contains(&changed.name) {
                notes.push(format!("task '{}' does not run, because {blocked}", task.name));
            }
        } else if after.len() > 1 {
            for name in after {
                if (is_changed || *name == changed.name) && is_suspended(&all, name) {
                    notes.push(format!(
                        "task '{}' does not wait for '{name}' while that task is suspended",
                        task.name
                    ));
                }
            }
        }
    }
    notes
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use stevedore_state::tasks::Schedule;
    use stevedore_types::ids::TaskId;
    use stevedore_types::worker_group::WorkerGroup;

    use super::*;

    /// Started, and without anything that starts a run.
    fn task(name: &str, after: &[&str]) -> Task {
        let definition = TaskDefinition {
            database: "default".into(),
            warehouse: WorkerGroup::default(),
            schedule: None,
            after: after.iter().map(|name| (*name).to_owned()).collect(),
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
            name: name.into(),
            owner: "root".into(),
            definition,
            version: 1,
            started: true,
            created_on_ms: 0,
            next_tick_ms: None,
            last_committed_on_ms: 0,
            last_suspended_on_ms: None,
            failures: 0,
            live: None,
            graph: None,
            idle_since_ms: None,
        }
    }

    fn scheduled(name: &str, next_tick_ms: Option<UnixMillis>) -> Task {
        let mut task = Task { next_tick_ms, ..task(name, &[]) };
        let expression = "0 0 0 1 1 * 2030".to_owned();
        task.definition.schedule = Some(Schedule::Cron { expression, timezone: "UTC".into() });
        task
    }

    fn triggered(name: &str, next_tick_ms: Option<UnixMillis>) -> Task {
        let mut task = Task { next_tick_ms, ..task(name, &[]) };
        task.definition.condition = Some("stream_status('s')".into());
        task
    }

    fn suspended(task: Task) -> Task {
        Task { started: false, next_tick_ms: None, ..task }
    }

    #[test]
    fn only_a_task_that_is_meant_to_run_is_blocked() {
        let root = || scheduled("a", Some(1));
        let gap = |name: &str| suspended(task(name, &["a"]));
        // The tasks, and what is reported about them.
        let cases = [
            (vec![task("a", &[])], ""),
            (vec![root()], ""),
            (vec![scheduled("a", None)], "a: its schedule has no future time"),
            (vec![suspended(root())], ""),
            (vec![triggered("a", Some(1))], ""),
            (vec![suspended(triggered("a", None))], ""),
            (
                vec![triggered("My task", None)],
                "My task: its stream trigger is not enabled: run ALTER TASK \"My task\" RESUME",
            ),
            (
                vec![root(), gap("b"), task("d", &["b"]), task("e", &["d"])],
                "d: its predecessor 'b' is suspended: run ALTER TASK b RESUME",
            ),
            (
                vec![root(), gap("b"), gap("d"), task("e", &["b", "d"])],
                "e: its predecessors 'b', 'd' are suspended: run ALTER TASK b RESUME",
            ),
            (vec![root(), gap("b"), task("d", &["a", "b"])], ""),
            (vec![suspended(root()), task("b", &["a"])], ""),
            (vec![suspended(root()), gap("b"), task("d", &["b"])], ""),
            // The user does not see the predecessor, or the root.
            (vec![root(), task("d", &["b"])], ""),
            (vec![gap("b"), task("d", &["b"])], ""),
            // A cycle.
            (vec![suspended(task("b", &["d"])), task("d", &["b"])], ""),
        ];
        for (all, expected) in cases {
            let report =
                |task: &Task| why_blocked(task, &all).map(|blocked| format!("{}: {blocked}", task.name));
            assert_eq!(all.iter().filter_map(report).collect::<Vec<_>>().join("\n"), expected, "{all:?}");
        }
    }
}
