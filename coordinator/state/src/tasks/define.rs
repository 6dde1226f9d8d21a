//! CREATE, ALTER and DROP TASK, and the rules for task graphs: tasks named in AFTER must exist, there are no cycles, and each
//! task has one root.

use std::collections::{BTreeMap, BTreeSet};

use stevedore_types::Error;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::TaskId;

use super::{Task, TaskDefinition, integration, interruptions, missing_task, task, tasks};
use crate::accounts::{self, Object};
use crate::alerts::{self, Sender};
use crate::catalog::objects::{check_name, missing};
use crate::catalog::quoted_name;
use crate::result::CommandResult;
use crate::write_set::{Outcome, WriteSet, next, refuse};
use crate::{event_sources, keys, sealing, worker_groups};

pub(crate) fn put_task(writes: &mut WriteSet<'_>, task: &Task) -> Outcome<()> {
    writes.put(keys::task(&task.name), task)?;
    Ok(())
}

pub(crate) fn create(
    writes: &mut WriteSet<'_>,
    name: &str,
    owner: &str,
    definition: &TaskDefinition,
    if_not_exists: bool,
    or_replace: bool,
) -> Outcome<CommandResult> {
    check_name("task", name)?;
    let existing = task(writes.view(), name)?;
    if let Some(existing) = &existing {
        if if_not_exists {
            return Ok(CommandResult::Created { id: existing.id.0, created: false });
        }
        if !or_replace {
            return refuse(Error::already_exists(format!("task '{name}' exists already")).about(name));
        }
    }
    check(writes, name, definition)?;
    let id = TaskId(writes.count(|counters| next(&mut counters.tasks))?);
    // A run of the replaced task continues, and still blocks the next run.
    let (live, graph) = existing.as_ref().map_or((None, None), |existing| (existing.live, existing.graph));
    let task = Task { live, graph, ..Task::new(id, name, owner, definition, writes.now_ms) };
    if let Some(existing) = &existing {
        interruptions::on_change(writes, existing, &task)?;
    }
    put_task(writes, &task)?;
    accounts::own(writes, Object::Task(id))?;
    Ok(CommandResult::Created { id: id.0, created: true })
}

pub(crate) fn alter(
    writes: &mut WriteSet<'_>,
    name: &str,
    owner: Option<&str>,
    version: u64,
    definition: &TaskDefinition,
    started: bool,
    next_tick_ms: Option<UnixMillis>,
) -> Outcome<CommandResult> {
    let Some(mut task) = task(writes.view(), name)? else { return refuse(missing_task(name)) };
    if task.version != version {
        let error = Error::conflict(format!("task '{name}' was changed meanwhile"));
        return refuse(error.retryable(true).hint("run the statement again"));
    }
    if task.definition != *definition {
        check(writes, name, definition)?;
    }
    let before = task.clone();
    if started && !task.started {
        task.failures = 0;
    }
    if !started && task.started {
        task.last_suspended_on_ms = Some(writes.now_ms);
    }
    task.owner = owner.map_or(task.owner, str::to_owned);
    task.definition = definition.clone();
    task.version += 1;
    task.started = started;
    task.next_tick_ms = next_tick_ms.filter(|_| started);
    task.last_committed_on_ms = writes.now_ms;
    interruptions::on_change(writes, &before, &task)?;
    put_task(writes, &task)?;
    Ok(CommandResult::Done)
}

pub(crate) fn drop(writes: &mut WriteSet<'_>, name: &str, if_exists: bool) -> Outcome<CommandResult> {
    if task(writes.view(), name)?.is_none() {
        return if if_exists {
            Ok(CommandResult::Dropped { existed: false })
        } else {
            refuse(missing_task(name))
        };
    }
    let waiting =
        tasks(writes.view())?.into_iter().find(|other| other.definition.after.iter().any(|a| a == name));
    if let Some(other) = waiting {
        return refuse(
            Error::conflict(format!("task '{name}' cannot be dropped: task '{}' runs after it", other.name))
                .about(name)
                .hint(format!(
                    "drop '{}' first, or ALTER TASK {} REMOVE AFTER {}",
                    other.name,
                    quoted_name(&other.name),
                    quoted_name(name)
                )),
        );
    }
    writes.delete(keys::task(name));
    interruptions::forget(writes, name)?;
    alerts::forget(writes, &Sender::Task(name.to_owned()))?;
    Ok(CommandResult::Dropped { existed: true })
}

/// Validates a task definition.
fn check(writes: &WriteSet<'_>, name: &str, definition: &TaskDefinition) -> Outcome<()> {
    if definition.schedule.is_some() && !definition.after.is_empty() {
        return refuse(Error::invalid(format!(
            "task '{name}' cannot have both SCHEDULE and AFTER: what runs after others has no schedule of its own"
        )));
    }
    worker_groups::check(writes, &definition.warehouse)?;
    sealing::check(writes, definition.sealed.values())?;
    if let Some(integration_name) = &definition.error_integration
        && integration(writes.view(), integration_name)?.is_none()
    {
        if event_sources::event_source(writes.view(), integration_name)?.is_some() {
            let error =
                Error::invalid(format!("notification integration '{integration_name}' has the wrong type"));
            return refuse(error.hint("ERROR_INTEGRATION takes WEBHOOK"));
        }
        return refuse(missing("notification integration", integration_name));
    }
    let mut after: BTreeMap<String, Vec<String>> =
        tasks(writes.view())?.into_iter().map(|task| (task.name, task.definition.after)).collect();
    after.insert(name.to_owned(), definition.after.clone());
    for predecessor in &definition.after {
        if !after.contains_key(predecessor) {
            return refuse(missing_task(predecessor));
        }
    }
    if let Some(circle) = circle(&after, name) {
        return refuse(
            Error::invalid(format!("tasks cannot run after each other in a circle: {}", circle.join(" -> ")))
                .about(name),
        );
    }
    for task in after.keys() {
        let roots = roots(&after, task);
        if roots.len() > 1 {
            let roots: Vec<String> = roots.iter().map(|root| format!("'{root}'")).collect();
            return refuse(
                Error::invalid(format!(
                    "task '{task}' would run after tasks of different graphs, whose roots are {}",
                    roots.join(" and ")
                ))
                .about(name)
                .hint("all tasks of AFTER must lead back to one root"),
            );
        }
    }
    Ok(())
}

/// Finds a cycle of AFTER dependencies through `start`.
fn circle(after: &BTreeMap<String, Vec<String>>, start: &str) -> Option<Vec<String>> {
    let mut seen: BTreeSet<&str> = BTreeSet::new();
    let mut paths: Vec<Vec<&str>> = vec![vec![start]];
    while let Some(path) = paths.pop() {
        for predecessor in path.last().and_then(|last| after.get(*last)).into_iter().flatten() {
            let mut longer = path.clone();
            longer.push(predecessor);
            if predecessor == start {
                return Some(longer.into_iter().map(str::to_owned).collect());
            }
            if seen.insert(predecessor) {
                paths.push(longer);
            }
        }
    }
    None
}

/// Returns the tasks without AFTER that `start` transitively depends on.
fn roots<'a>(after: &'a BTreeMap<String, Vec<String>>, start: &'a str) -> BTreeSet<&'a str> {
    let mut roots = BTreeSet::new();
    let mut seen: BTreeSet<&str> = BTreeSet::new();
    let mut open = vec![start];
    while let Some(name) = open.pop() {
        if !seen.insert(name) {
            continue;
        }
        match after.get(name) {
            Some(before) if !before.is_empty() => open.extend(before.iter().map(String::as_str)),
            _ => {
                roots.insert(name);
            }
        }
    }
    roots
}
