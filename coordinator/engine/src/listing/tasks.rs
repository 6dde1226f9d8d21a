//! Tasks and their runs as rows: `task_history(…)` and `system.task_history`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use arrow::array::RecordBatch;
use chrono::{DateTime, NaiveDate, NaiveDateTime, TimeZone};
use futures::StreamExt;
use stevedore_access::row_values::error_of_run;
use stevedore_bind::columns::statements::TASKS;
use stevedore_bind::columns::system::TASK_HISTORY;
use stevedore_bind::execution::Execution;
use stevedore_bind::legacy;
use stevedore_bind::results::Value;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_parser::ast::{FunctionArg, GivenName, TableFunction};
use stevedore_parser::{ColumnValues, mask_signatures};
use stevedore_scripts::streams::stream_problem;
use stevedore_scripts::task_loads::NotLoaded;
use stevedore_scripts::triggers::{why_idle, with_predecessors};
use stevedore_state::accounts::{Rights, Seen, whole};
use stevedore_state::tasks::{self, Run, RunState, Task};
use stevedore_state::view::ReadView;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::{TaskId, TaskRun};
use stevedore_types::{Error, Result, zones};

use super::Listings;
use super::like::Like;
use super::lookup::Names;
use super::scan::{DefaultLimit, RowStream, Scan, stepwise, stream_of};
use super::warehouses::Awaited;

/// The row limit of TASK_HISTORY without RESULT_LIMIT.
const DEFAULT_LIMIT: DefaultLimit = DefaultLimit {
    rows: 100,
    description: "100 runs",
    remedy: "query system.task_history, or set RESULT_LIMIT",
};
const PAGE: usize = 500;
/// The runs of more tasks than this are found by reading all runs.
const MAX_MERGED_TASKS: usize = 8;

fn settings_text(settings: &BTreeMap<String, String>) -> String {
    // Serializing a map of strings cannot fail.
    serde_json::to_string(settings).unwrap_or_default()
}

fn task_row(view: &dyn ReadView, task: &Task, all: &[Task], awaited: &Awaited) -> Vec<Value> {
    let Task { definition, .. } = task;
    let is_started = task.started && !matches!(legacy::task_suspension(whole(view), task), Ok(Some(_)));
    vec![
        task.created_on_ms.into(),
        task.name.as_str().into(),
        task.id.0.into(),
        task.owner.as_str().into(),
        definition.comment.as_str().into(),
        definition.warehouse.as_str().into(),
        definition.schedule.as_ref().map(ToString::to_string).into(),
        if is_started { "Started" } else { "Suspended" }.into(),
        mask_signatures(&definition.body).into(),
        definition.condition.as_deref().map(mask_signatures).into(),
        definition.after.join(", ").into(),
        definition.suspend_after.map(i64::from).into(),
        definition.error_integration.clone().into(),
        task.next_tick_ms.filter(|_| definition.schedule.is_some()).into(),
        task.last_committed_on_ms.into(),
        task.last_suspended_on_ms.into(),
        settings_text(&definition.settings).into(),
        awaited
            .remark(&definition.warehouse)
            .map(|remark| format!("{remark}: its runs are waiting"))
            .or_else(|| why_idle(task, all))
            .or_else(|| stream_problem(view, task))
            .into(),
    ]
}

fn run_row(rights: &Rights, run: &Run, awaited: &Awaited) -> Result<Vec<Value>> {
    let Run { definition, .. } = run;
    let not_loaded = NotLoaded::of(&**rights.view(), run)?;
    let error = error_of_run(rights, run)?;
    let waits_for = || {
        let remark = awaited.remark(&definition.warehouse).filter(|_| run.state == RunState::Scheduled);
        remark.map(|remark| format!("waiting: {remark}"))
    };
    let text = error.as_ref().map(ToString::to_string).or_else(|| run.remark.clone()).or_else(waits_for);
    Ok(vec![
        run.name.as_str().into(),
        run.task.0.into(),
        run.owner.as_str().into(),
        definition.comment.as_str().into(),
        definition.schedule.as_ref().map(ToString::to_string).into(),
        definition.warehouse.as_str().into(),
        run.state.as_str().into(),
        mask_signatures(&definition.body).into(),
        definition.condition.as_deref().map(mask_signatures).into(),
        run.id.to_string().into(),
        run.query.map(|query| query.to_string()).into(),
        run.error.as_ref().map(|error| error.kind().as_str()).into(),
        text.into(),
        Value::Int(1),
        run.completed_on_ms.into(),
        run.scheduled_on_ms.into(),
        run.root.to_string().into(),
        settings_text(&definition.settings).into(),
        not_loaded.map(|sums| sums.rows_rejected).into(),
        not_loaded.map(|sums| sums.files_failed).into(),
        not_loaded.map(|sums| sums.files_changed).into(),
    ])
}

/// Which runs are requested.
#[derive(Default)]
struct HistoryFilter {
    names: Option<BTreeSet<String>>,
    from_ms: Option<UnixMillis>,
    to_ms: Option<UnixMillis>,
    errors: bool,
    root: Option<TaskId>,
}

impl HistoryFilter {
    fn matches(&self, run: &Run) -> bool {
        run.task != tasks::submissions::NO_TASK
            && self.names.as_ref().is_none_or(|names| names.contains(&run.name))
            && self.from_ms.is_none_or(|from| run.scheduled_on_ms >= from)
            && self.to_ms.is_none_or(|to| run.scheduled_on_ms <= to)
            && (!self.errors || matches!(run.state, RunState::Failed | RunState::Cancelled))
            && self.root.is_none_or(|root| run.root == root)
    }
}

/// The next runs, newest first. They may include those of other tasks.
fn runs_before(view: &dyn ReadView, names: Names<'_>, before: Option<TaskRun>) -> Result<Vec<Run>> {
    let Some(names) = names.filter(|names| names.len() <= MAX_MERGED_TASKS) else {
        return tasks::task_runs(view, None, before, PAGE);
    };
    let mut runs = Vec::new();
    for name in names {
        runs.extend(tasks::task_runs(view, Some(name), before, PAGE)?);
    }
    runs.sort_by_key(|run| Reverse(run.number.0));
    runs.truncate(PAGE);
    Ok(runs)
}

/// The matching runs, newest first.
fn history_rows(rights: Rights, filter: HistoryFilter, awaited: Awaited) -> RowStream<'static> {
    let state = Seen::by(&rights);
    let mut before = None;
    let runs = stepwise(move || {
        let mut runs = runs_before(&*state, filter.names.as_ref(), before)?;
        let Some(last) = runs.last() else { return Ok(None) };
        before = Some(last.number);
        runs.retain(|run| filter.matches(run));
        Ok(Some(runs))
    });
    runs.map(move |run| run_row(&rights, &run?, &awaited)).boxed()
}

/// `system.task_history`.
pub(super) fn run_rows(rights: Rights, names: Names<'_>, awaited: Awaited) -> RowStream<'static> {
    history_rows(rights, HistoryFilter { names: names.cloned(), ..HistoryFilter::default() }, awaited)
}

/// `system.tasks`.
pub(super) fn task_rows(view: &dyn ReadView, names: Names<'_>, awaited: &Awaited) -> Result<Vec<Vec<Value>>> {
    let graph = match names {
        Some(names) => with_predecessors(view, names.iter().cloned().collect())?,
        None => tasks::tasks(view)?,
    };
    let wanted = graph.iter().filter(|task| names.is_none_or(|names| names.contains(&task.name)));
    Ok(wanted.map(|task| task_row(view, task, &graph, awaited)).collect())
}

/// The newest runs of a task, or without one, the run of each task that ended last.
pub(crate) async fn newest_runs(
    rights: Rights,
    task: Option<&str>,
    awaited: Awaited,
) -> Result<Vec<RecordBatch>> {
    let rows = match task {
        Some(task) => run_rows(rights, Some(&BTreeSet::from([task.to_owned()])), awaited)
            .take(DEFAULT_LIMIT.rows)
            .boxed(),
        None => stream_of(last_runs(&rights, &awaited)?),
    };
    let any_values = ColumnValues::default();
    Scan::new("task_history", TASK_HISTORY, &any_values, rows).read_all().await
}

fn last_runs(rights: &Rights, awaited: &Awaited) -> Result<Vec<Vec<Value>>> {
    let view = &*Seen::by(rights);
    let mut rows = Vec::new();
    for task in tasks::tasks(view)? {
        // The newest ones may be scheduled or executing.
        let newest = tasks::task_runs(view, Some(&task.name), None, 4)?;
        if let Some(run) = newest.iter().find(|run| run.state.is_ended()) {
            rows.push(run_row(rights, run, awaited)?);
        }
    }
    Ok(rows)
}

/// Resolves a task name given in a string: by exact match, or else case-insensitively.
fn name_of(view: &dyn ReadView, text: &str) -> Result<String> {
    GivenName::Text(text.to_owned()).resolve(|text| tasks::task(view, text).map(|task| task.is_some()))
}

/// Parses a timestamp argument. One without a time zone uses the session's.
pub(crate) fn time_of_text(handle: &StatementHandle, what: &str, text: &str) -> Result<UnixMillis> {
    let text = text.trim();
    if let Ok(time) = DateTime::parse_from_rfc3339(&text.replacen(' ', "T", 1)) {
        return Ok(time.timestamp_millis());
    }
    let naive = ["%Y-%m-%d %H:%M:%S%.f", "%Y-%m-%dT%H:%M:%S%.f"]
        .iter()
        .find_map(|format| NaiveDateTime::parse_from_str(text, format).ok())
        .or_else(|| NaiveDate::parse_from_str(text, "%Y-%m-%d").ok()?.and_hms_opt(0, 0, 0));
    let zone = handle.settings.get("timezone").and_then(|zone| zones::named(zone)).unwrap_or_else(zones::utc);
    naive
        .and_then(|naive| zone.from_local_datetime(&naive).earliest())
        .map(|time| time.timestamp_millis())
        .ok_or_else(|| {
            Error::invalid(format!("{what} is '{text}', which is not a valid timestamp"))
                .hint("use the form '2026-01-31 09:00:00' or '2026-01-31T09:00:00-07:00'")
        })
}

impl Listings {
    pub(crate) async fn show_tasks(&self, handle: &StatementHandle, like: Option<&str>) -> Result<Execution> {
        let view = self.access.seen(&handle.who).await?;
        let like = Like::new(like)?;
        let all = tasks::tasks(&*view)?;
        let awaited = self.awaited(&*view).await?;
        let shown = all.iter().filter(|task| like.matches(&task.name));
        let rows: Vec<_> = shown.map(|task| task_row(&*view, task, &all, &awaited)).collect();
        Execution::rows(TASKS, &rows)
    }

    pub(crate) async fn desc_task(&self, handle: &StatementHandle, name: &str) -> Result<Execution> {
        let view = self.access.seen(&handle.who).await?;
        let task = tasks::require_task(&*view, name)?;
        let all = with_predecessors(&*view, vec![task.name.clone()])?;
        Execution::rows(TASKS, &[task_row(&*view, &task, &all, &self.awaited(&*view).await?)])
    }

    /// The rows of `task_history(…)`.
    pub(crate) async fn task_history<'a>(
        &self,
        handle: &StatementHandle,
        function: &TableFunction,
        wanted: &'a ColumnValues,
    ) -> Result<Scan<'a>> {
        let rights = self.access.rights(&handle.who).await?;
        let view = Seen::by(&rights);
        let mut filter = HistoryFilter::default();
        let mut limit = None;
        for (index, (name, value)) in function.arguments.iter().enumerate() {
            let name = name.as_deref().unwrap_or(if index == 0 { "task_name" } else { "result_limit" });
            let text = match value {
                FunctionArg::Text(text) | FunctionArg::Number(text) => text.as_str(),
                _ => "",
            };
            match name {
                "task_name" => filter.names = Some(BTreeSet::from([name_of(&*view, text)?])),
                "result_limit" => limit = value.count(),
                "scheduled_time_range_start" => {
                    filter.from_ms = Some(self.time_of(handle, name, value).await?)
                }
                "scheduled_time_range_end" => filter.to_ms = Some(self.time_of(handle, name, value).await?),
                "error_only" => filter.errors = *value == FunctionArg::Bool(true),
                "root_task_id" => {
                    filter.root = Some(text.parse().map_err(|_| {
                        Error::invalid(format!("root_task_id of task_history is '{text}'; expected a number"))
                    })?);
                }
                _ => {}
            }
        }
        // A stated limit is part of the function's definition, and so applies before WHERE.
        if limit.is_none() && filter.names.is_none() {
            filter.names = wanted.get("name").cloned();
        }
        let awaited = self.awaited(&*view).await?;
        let rows =
            history_rows(rights, filter, awaited).take(limit.map_or(usize::MAX, |limit| limit as usize));
        let mut scan = Scan::new("task_history", TASK_HISTORY, wanted, rows.boxed());
        scan.default_limit = limit.is_none().then_some(DEFAULT_LIMIT);
        Ok(scan)
    }

    /// Evaluates a timestamp argument: a string, or an expression that a worker evaluates.
    async fn time_of(&self, handle: &StatementHandle, name: &str, value: &FunctionArg) -> Result<UnixMillis> {
        match value {
            FunctionArg::Time(time) => {
                let micros = self.history.instant(handle, time, &format!("{name} of task_history")).await?;
                Ok(micros.div_euclid(1_000))
            }
            value => {
                time_of_text(handle, &format!("{name} of task_history"), value.text().unwrap_or_default())
            }
        }
    }
}
