//! The list of tasks, and the runs of one.

use http::HeaderMap;
use maud::{Markup, html};
use stevedore_coordinator::engine::monitor::{Problem, ProblemFilter, ProblemKind};
use stevedore_sql::task::trigger_streams;
use stevedore_types::Result;

use super::pipeline::pipeline_button;
use super::{ActionResult, PageResult, REFRESH_SECONDS};
use crate::html::format::{duration, label, seconds};
use crate::html::layout::{Page, Section};
use crate::html::url::{Url, url};
use crate::html::widgets::{
    badge, card, code_card, load_link, or_dash, post_button, problem_cell, table, time, warnings,
};
use crate::request::Path;
use crate::resources::tasks::{self, Task, TaskAction, TaskRun};
use crate::user::User;

pub(super) async fn list(user: User) -> PageResult {
    let (tasks, failures) = tokio::try_join!(tasks::list(&user), failures(&user))?;
    let headings = ["Task", "State", "Schedule", "Last run", "Next run", "#Actions"];
    let rows = table(&headings, &tasks, "No tasks. CREATE TASK runs SQL on a schedule.", |task| {
        let failure = failures.iter().find(|failure| failure.name == task.name);
        html! {
            td.text {
                a href=(url(&["tasks", &task.name])) { (task.name) }
                @if let Some(remark) = failure.map(|failure| &failure.cause).or(task.remark.as_ref()) { small { (remark) } }
            }
            td { (state(task, failure)) }
            td { (schedule(task)) }
            td { (or_dash(task.last_run.as_ref().map(|run| html! { (badge(&run.state)) " " (time(run.scheduled_time)) }))) }
            td { (time(task.next_schedule_time)) }
            td.number { (switch(task)) }
        }
    });
    Ok(Page::of(Section::TASKS).refresh(REFRESH_SECONDS).render(&user, html! { div.card { (rows) } }))
}

pub(super) async fn control(
    user: User,
    headers: HeaderMap,
    Path((name, action)): Path<(String, TaskAction)>,
) -> ActionResult {
    tasks::apply(&user, &name, action).await?;
    Ok(Url::previous(&headers).redirect())
}

pub(super) async fn show(user: User, here: Url, Path(name): Path<String>) -> PageResult {
    let task = tasks::get(&user, &name).await?;
    let runs = tasks::runs(&user, &task).await?;
    let jobs = tasks::job_ids(&user, &runs).await?;
    let failure = failures(&user).await?.into_iter().find(|failure| failure.name == name);
    let facts = html! {
        dl.facts {
            dt { "Schedule" } dd { (schedule(&task)) }
            @if let Some(condition) = &task.condition_text { dt { "Condition" } dd { code { (condition) } } }
            dt { "Next run" } dd { (time(task.next_schedule_time)) }
            dt { "Warehouse" } dd { (task.warehouse) }
            dt { "Owner" } dd { (task.owner) }
        }
    };
    let content = html! {
        (warnings(failure.as_ref().map(|failure| &failure.cause).or(task.remark.as_ref())))
        div.columns { (code_card("Statement", &task.definition)) (card("Details", facts)) }
        (card("History", run_table(&runs, &jobs)))
    };
    let actions =
        html! { (pipeline_button(&name)) (post_button(here.join("run"), "Run now")) (switch(&task)) };
    Ok(Page::within(Section::TASKS, &name)
        .status(state(&task, failure.as_ref()))
        .actions(actions)
        .refresh(REFRESH_SECONDS)
        .render(&user, content))
}

/// Unlike the last run, these include a failure that skipped runs have followed.
async fn failures(user: &User) -> Result<Vec<Problem>> {
    let mut problems =
        user.monitor().problems(&user.who(), &ProblemFilter { warning_hours: Some(0) }).await?;
    problems.retain(|problem| problem.kind == ProblemKind::Failing);
    Ok(problems)
}

fn state(task: &Task, failure: Option<&Problem>) -> Markup {
    html! {
        @if failure.is_some() { (badge("failing")) " " }
        @if failure.is_none() || task.state != "Started" { (badge(&task.state)) }
    }
}

fn interval_seconds(schedule: &str) -> Option<u64> {
    schedule.strip_prefix("INTERVAL ")?.strip_suffix(" SECOND")?.parse().ok()
}

fn schedule(task: &Task) -> Markup {
    let is_triggered = task.condition_text.as_deref().is_some_and(|when| !trigger_streams(when).is_empty());
    html! {
        @if let Some(interval) = task.schedule.as_deref().and_then(interval_seconds) {
            "Every " (seconds(interval))
        } @else if let Some(schedule) = &task.schedule {
            (schedule)
        } @else if task.after.is_empty() {
            @if is_triggered { "When a stream has data" } @else { "On request" }
        } @else {
            "After" @for name in task.after.split(", ") { " " a href=(url(&["tasks", name])) { (name) } }
        }
    }
}

fn switch(task: &Task) -> Markup {
    let action = if task.state == "Started" { "pause" } else { "resume" };
    post_button(url(&["tasks", &task.name, action]), &label(action))
}

fn run_table(runs: &[TaskRun], jobs: &[String]) -> Markup {
    let headings =
        ["Scheduled", "State", "#Ended after", "#Rejected rows", "#Failed files", "Last job", "Message"];
    let groups = runs
        .chunk_by(|a, b| a.state == "SKIPPED" && b.state == a.state && b.exception_text == a.exception_text);
    table(&headings, groups, "The task has not run yet.", |group| {
        let run = &group[0];
        let elapsed = run
            .completed_time
            .and_then(|end| u64::try_from((end - run.scheduled_time).num_milliseconds()).ok());
        html! {
            td { (time(run.scheduled_time)) }
            td { (badge(&run.state)) @if group.len() > 1 { " " span.muted { (group.len()) " times" } } }
            td.number { (or_dash(elapsed.map(duration))) }
            (problem_cell(run.rows_rejected.unwrap_or(0)))
            (problem_cell(run.files_failed.unwrap_or(0)))
            td { (or_dash(run.query_id.as_ref().filter(|id| jobs.contains(id)).map(|id| load_link(id)))) }
            td.text { (or_dash(run.exception_text.as_ref())) }
        }
    })
}
