//! Starts, advances and ends task runs.

use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::{TaskId, TaskRun};
use stevedore_types::{Error, Result};
use uuid::Uuid;

use super::alerts::STOPS_LEVEL;
use super::command::{RunEnd, Tick};
use super::define::put_task;
use super::{
    Graph, Notification, Run, RunState, Schedule, Task, missing_task, task, task_run, task_runs, tasks,
};
use crate::result::CommandResult;
use crate::write_set::{Outcome, WriteSet, next, refuse};
use crate::{keys, problems};

const MAX_TRIM: usize = 10_000;

/// The graph that a run belongs to.
pub(super) struct Root {
    graph: TaskRun,
    graph_id: Uuid,
    task: TaskId,
    name: String,
}

impl Root {
    fn of(run: &Run) -> Self {
        Self { graph: run.graph, graph_id: run.graph_id, task: run.root, name: run.root_name.clone() }
    }
}

/// Creates a run of a task. A run without a root starts a new graph.
pub(super) fn new_run(
    writes: &mut WriteSet<'_>,
    task: &Task,
    id: Uuid,
    scheduled_on_ms: UnixMillis,
    root: Option<Root>,
) -> Outcome<Run> {
    let number = TaskRun(writes.count(|counters| next(&mut counters.task_runs))?);
    let root =
        root.unwrap_or_else(|| Root { graph: number, graph_id: id, task: task.id, name: task.name.clone() });
    Ok(Run {
        number,
        id,
        task: task.id,
        name: task.name.clone(),
        owner: task.owner.clone(),
        definition: task.definition.clone(),
        graph: root.graph,
        graph_id: root.graph_id,
        root: root.task,
        root_name: root.name,
        scheduled_on_ms,
        state: RunState::Scheduled,
        begun_on_ms: None,
        completed_on_ms: None,
        step: 0,
        query: None,
        error: None,
        remark: None,
    })
}

/// Starts a run. The caller must write the task's record.
pub(super) fn start(writes: &mut WriteSet<'_>, task: &mut Task, run: &Run) -> Outcome<()> {
    task.live = Some(run.number);
    if run.graph == run.number {
        task.graph = Some(run.number);
    }
    let mut graph: Graph = writes.read(&keys::task_graph(run.graph))?.unwrap_or(Graph { live: 0 });
    graph.live += 1;
    writes.put(keys::task_graph(run.graph), &graph)?;
    writes.put(keys::live_task_run(run.number), &run.number)?;
    index(writes, run)
}

/// Records a skipped run.
fn skip(writes: &mut WriteSet<'_>, mut run: Run, remark: String) -> Outcome<()> {
    run.state = RunState::Skipped;
    run.remark = Some(remark);
    run.completed_on_ms = Some(writes.now_ms);
    writes.put(keys::ended_task_run(writes.now_ms, run.number), &run.number)?;
    index(writes, &run)
}

fn index(writes: &mut WriteSet<'_>, run: &Run) -> Outcome<()> {
    writes.put(keys::task_run(run.number), run)?;
    writes.put(keys::run_of_name(&run.name, run.number), &run.number)?;
    writes.put(keys::graph_member(run.graph, run.task), &run.number)?;
    Ok(())
}

fn is_busy(task: &Task) -> bool {
    task.live.is_some() || task.graph.is_some()
}

pub(crate) fn execute(writes: &mut WriteSet<'_>, name: &str, id: Uuid) -> Outcome<CommandResult> {
    let Some(mut task) = task(writes.view(), name)? else { return refuse(missing_task(name)) };
    if is_busy(&task) {
        return refuse(
            Error::conflict(format!("task '{name}' is running, and runs of a task do not overlap"))
                .about(name)
                .hint("TASK_HISTORY tells when it has ended"),
        );
    }
    let now_ms = writes.now_ms;
    let run = new_run(writes, &task, id, now_ms, None)?;
    start(writes, &mut task, &run)?;
    put_task(writes, &task)?;
    Ok(CommandResult::TaskRun { run: Some(run.number) })
}

pub(crate) fn take_tick(writes: &mut WriteSet<'_>, tick: &Tick) -> Outcome<CommandResult> {
    let Some(mut task) = task(writes.view(), &tick.name)?.filter(|task| task.id == tick.task) else {
        return refuse(missing_task(&tick.name));
    };
    if task.version != tick.version || !task.started || task.next_tick_ms != Some(tick.first_ms) {
        return refuse(Error::conflict(format!(
            "the tick {} of task '{}' was taken, or the task was changed",
            tick.first_ms, tick.name
        )));
    }
    task.next_tick_ms = tick.next_ms;
    if is_busy(&task) {
        if let Some(Schedule::Interval { .. }) = task.definition.schedule {
            return refuse(Error::conflict(format!(
                "task '{}' is running; its next run begins when this one has ended",
                tick.name
            )));
        }
        let run = new_run(writes, &task, tick.run, tick.last_ms, None)?;
        skip(writes, run, "the run before it had not ended".to_owned())?;
        put_task(writes, &task)?;
        return Ok(CommandResult::TaskRun { run: None });
    }
    if tick.due > 1 {
        let why = if task.idle_since_ms.is_some_and(|idle| idle >= tick.first_ms) {
            "the run before them took longer"
        } else {
            "nobody was there to run them"
        };
        let missed = tick.due - 1;
        let run = new_run(writes, &task, skipped_id(tick.run), tick.first_ms, None)?;
        let remark = if missed == 1 {
            format!("this tick was missed: {why}; the one after it ran")
        } else {
            format!("{missed} ticks from here on were missed: {why}; the one after them ran")
        };
        skip(writes, run, remark)?;
    }
    let run = new_run(writes, &task, tick.run, tick.last_ms, None)?;
    start(writes, &mut task, &run)?;
    put_task(writes, &task)?;
    Ok(CommandResult::TaskRun { run: Some(run.number) })
}

/// The id of the history row that represents missed ticks.
fn skipped_id(run: Uuid) -> Uuid {
    Uuid::from_u128(!run.as_u128())
}

/// The id of the run of a task within a graph.
fn member_id(graph: Uuid, task: TaskId) -> Uuid {
    Uuid::from_u128(graph.as_u128() ^ u128::from(task.0).rotate_left(20))
}

fn live_run(writes: &WriteSet<'_>, number: TaskRun) -> Outcome<Run> {
    match task_run(writes.view(), number)? {
        Some(run) if run.state.is_ended() => {
            refuse(Error::conflict(format!("run {number} has ended: {}", run.state.as_str())))
        }
        Some(run) => Ok(run),
        None => refuse(Error::not_found(format!("run {number} does not exist"))),
    }
}

pub(crate) fn begin(writes: &mut WriteSet<'_>, number: TaskRun) -> Outcome<CommandResult> {
    let mut run = live_run(writes, number)?;
    if run.state == RunState::Scheduled {
        run.state = RunState::Executing;
        run.begun_on_ms = Some(writes.now_ms);
        writes.put(keys::task_run(number), &run)?;
    }
    Ok(CommandResult::Done)
}

pub(crate) fn advance(
    writes: &mut WriteSet<'_>,
    number: TaskRun,
    step: u32,
    query: Uuid,
) -> Outcome<CommandResult> {
    let mut run = live_run(writes, number)?;
    if step > run.step {
        run.step = step;
        run.query = Some(query);
        writes.put(keys::task_run(number), &run)?;
    }
    Ok(CommandResult::Done)
}

pub(crate) fn end(
    writes: &mut WriteSet<'_>,
    number: TaskRun,
    end: &RunEnd,
    query: Option<Uuid>,
) -> Outcome<CommandResult> {
    let Some(mut run) = task_run(writes.view(), number)? else {
        return refuse(Error::not_found(format!("run {number} does not exist")));
    };
    if run.state.is_ended() {
        return Ok(CommandResult::Done);
    }
    run.completed_on_ms = Some(writes.now_ms);
    run.query = query.or(run.query);
    match end {
        RunEnd::Succeeded => run.state = RunState::Succeeded,
        RunEnd::Failed(error) => {
            run.state = RunState::Failed;
            run.error = Some(error.clone());
        }
        RunEnd::Cancelled(error) => {
            run.state = RunState::Cancelled;
            run.error = Some(error.clone());
        }
        RunEnd::Skipped(why) => {
            run.state = RunState::Skipped;
            run.remark = Some(why.clone());
        }
    }
    let reports_suspension = writes.level()? >= STOPS_LEVEL && suspends_its_task(writes, &run)?;
    if reports_suspension {
        run.remark = Some("the task has suspended itself".to_owned());
    }
    writes.put(keys::task_run(number), &run)?;
    writes.delete(keys::live_task_run(number));
    writes.put(keys::ended_task_run(writes.now_ms, number), &number)?;
    super::alerts::after_run(writes, &run, reports_suspension)?;
    if let Some(mut task) = task(writes.view(), &run.name)?.filter(|task| task.live == Some(number)) {
        task.live = None;
        if task.id == run.task {
            count_failures(writes, &mut task, run.state);
            if task.failures > 0 && has_fixed_condition(writes, &run)? {
                task.failures = 0;
            }
        }
        put_task(writes, &task)?;
    }
    if run.state == RunState::Succeeded {
        start_followers(writes, &run)?;
    }
    end_in_graph(writes, &run)?;
    Ok(CommandResult::Done)
}

/// For a run that has just ended, before its failure is counted.
fn suspends_its_task(writes: &WriteSet<'_>, run: &Run) -> Outcome<bool> {
    let has_failed = matches!(run.state, RunState::Failed | RunState::Cancelled);
    let current =
        task(writes.view(), &run.name)?.filter(|task| task.id == run.task && task.live == Some(run.number));
    Ok(has_failed && current.as_ref().is_some_and(is_suspended_by_next_failure))
}

fn is_suspended_by_next_failure(task: &Task) -> bool {
    task.started && task.definition.suspend_after.is_some_and(|most| task.failures.saturating_add(1) >= most)
}

/// Whether WHEN was false in this run, after it had failed in the one before. The task's statements may not run for long.
fn has_fixed_condition(writes: &WriteSet<'_>, run: &Run) -> Result<bool> {
    if run.state != RunState::Skipped || writes.level()? < problems::LEVEL {
        return Ok(false);
    }
    let previous = task_runs(writes.view(), Some(&run.name), Some(run.number), 1)?.pop();
    Ok(previous.is_some_and(|previous| previous.state == RunState::Failed && previous.begun_on_ms.is_none()))
}

fn count_failures(writes: &WriteSet<'_>, task: &mut Task, state: RunState) {
    match state {
        RunState::Succeeded => task.failures = 0,
        RunState::Failed | RunState::Cancelled => {
            if is_suspended_by_next_failure(task) {
                task.started = false;
                task.next_tick_ms = None;
                task.version += 1;
                task.last_suspended_on_ms = Some(writes.now_ms);
            }
            task.failures = task.failures.saturating_add(1);
        }
        RunState::Scheduled | RunState::Executing | RunState::Skipped => {}
    }
}

/// Starts the tasks for which this run was the last unfinished predecessor.
fn start_followers(writes: &mut WriteSet<'_>, run: &Run) -> Outcome<()> {
    let all = tasks(writes.view())?;
    for mut follower in all.iter().cloned() {
        if !follower.started || !follower.definition.after.contains(&run.name) {
            continue;
        }
        if writes.read::<TaskRun>(&keys::graph_member(run.graph, follower.id))?.is_some() {
            continue;
        }
        // Suspended predecessors are ignored.
        let mut ready = true;
        for name in &follower.definition.after {
            let Some(predecessor) = all.iter().find(|task| task.name == *name) else { continue };
            if *name != run.name && predecessor.started {
                let member: Option<TaskRun> = writes.read(&keys::graph_member(run.graph, predecessor.id))?;
                let state = match member {
                    Some(member) => task_run(writes.view(), member)?.map(|run| run.state),
                    None => None,
                };
                ready &= state == Some(RunState::Succeeded);
            }
        }
        if !ready {
            continue;
        }
        let id = member_id(run.graph_id, follower.id);
        let now_ms = writes.now_ms;
        let next = new_run(writes, &follower, id, now_ms, Some(Root::of(run)))?;
        if is_busy(&follower) {
            skip(writes, next, "the run before it had not ended".to_owned())?;
        } else {
            start(writes, &mut follower, &next)?;
            put_task(writes, &follower)?;
        }
    }
    Ok(())
}

/// Removes a run from its graph. The graph ends with its last run.
fn end_in_graph(writes: &mut WriteSet<'_>, run: &Run) -> Outcome<()> {
    let mut graph: Graph = writes.read(&keys::task_graph(run.graph))?.unwrap_or(Graph { live: 1 });
    graph.live = graph.live.saturating_sub(1);
    if graph.live > 0 {
        writes.put(keys::task_graph(run.graph), &graph)?;
        return Ok(());
    }
    writes.delete(keys::task_graph(run.graph));
    if let Some(mut root) = task(writes.view(), &run.root_name)?.filter(|root| root.graph == Some(run.graph))
    {
        root.graph = None;
        root.idle_since_ms = Some(writes.now_ms);
        put_task(writes, &root)?;
    }
    Ok(())
}

pub(crate) fn trim(writes: &mut WriteSet<'_>, before_ms: UnixMillis, limit: u32) -> Outcome<CommandResult> {
    let limit = usize::try_from(limit).unwrap_or(MAX_TRIM).clamp(1, MAX_TRIM);
    let page = writes.view().scan(&keys::ended_task_runs(), None, limit)?;
    let full = page.len() == limit;
    for (key, value) in page {
        let number: TaskRun = keys::decode(&key, &value)?;
        if let Some(run) = task_run(writes.view(), number)? {
            if run.completed_on_ms.is_none_or(|ended| ended >= before_ms) {
                return Ok(CommandResult::Progress { done: true });
            }
            // A pending notification still needs the run.
            if writes.read::<Notification>(&keys::notification(number))?.is_some() {
                continue;
            }
            writes.delete(keys::task_run(number));
            if run.task == super::submissions::NO_TASK {
                writes.delete(keys::submission(run.id));
            }
            writes.delete(keys::run_of_name(&run.name, number));
            writes.delete(keys::graph_member(run.graph, run.task));
        }
        writes.delete(key);
    }
    Ok(CommandResult::Progress { done: !full })
}
