//! The list of tasks, and the runs of one.

use http::HeaderMap;
use maud::{Html, html};
use stevedore_parser::task::trigger_streams;
use stevedore_problems::ObjectType;

use super::pipeline::pipeline_button;
use super::problems::own_problems_card;
use super::{ActionResult, PageResult, REFRESH_SECONDS};
use crate::html::format::{duration, label, seconds};
use crate::html::layout::{Page, Section};
use crate::html::list::{List, Row, Sort};
use crate::html::url::{Url, url};
use crate::html::widgets::{
    badge, card, causes, code_card, load_link, or_dash, post_button, problem_cell, status_badges, table, time,
};
use crate::request::Path;
use crate::resources::problems::{self, Status};
use crate::resources::tasks::{self, Task, TaskAction, TaskRun};
use crate::user::User;

const LIST: List<Task> = List {
    noun: "task",
    columns: &[
        ("Task", Sort::Name),
        ("State", Sort::Status),
        ("Schedule", Sort::Never),
        ("Last run", Sort::Time(|task| task.last_run.as_ref().map(|run| run.scheduled_time))),
        ("Next run", Sort::Time(|task| task.next_schedule_time)),
        ("#Actions", Sort::Never),
    ],
};

pub(super) async fn list(user: User, here: Url) -> PageResult {
    let (tasks, problems) = tokio::try_join!(tasks::list(&user), problems::list(&user))?;
    let mut rows = Vec::new();
    for task in tasks {
        let own_problems = problems::of_object(&problems, ObjectType::Task, None, &task.name);
        let status = Status::new(&task.state, &own_problems);
        rows.push(Row::new(task.name.clone(), status, task));
    }
    let content = LIST.render(&here, rows, "No tasks. CREATE TASK runs SQL on a schedule.", cells);
    Ok(Page::of(Section::TASKS).refresh(REFRESH_SECONDS).render(&user, content))
}

fn cells(row: &Row<Task>) -> Html {
    let task = &row.item;
    let remark = task.remark.as_ref().filter(|_| !row.status.has_problems());
    html! {
        td.text {
            a href=(url(&["tasks", &task.name])) { (task.name) }
            (causes(&row.status))
            @if let Some(remark) = remark { small { (remark) } }
        }
        td { (status_badges(&row.status)) }
        td { (schedule(task)) }
        td { (or_dash(task.last_run.as_ref().map(|run| html! { (badge(&run.state)) " " (time(run.scheduled_time)) }))) }
        td { (time(task.next_schedule_time)) }
        td.number { (switch(task)) }
    }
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
    let problems = problems::around(&user, ObjectType::Task, None, &name).await?;
    let own_problems = problems::of_object(&problems, ObjectType::Task, None, &name);
    let facts = html! {
        dl.facts {
            dt { "Schedule" } dd { (schedule(&task)) }
            @if let Some(condition) = &task.condition_text { dt { "Condition" } dd { code { (condition) } } }
            dt { "Next run" } dd { (time(task.next_schedule_time)) @if let Some(remark) = &task.remark { small { (remark) } } }
            dt { "Warehouse" } dd { (task.warehouse) }
            dt { "Owner" } dd { (task.owner) }
        }
    };
    let content = html! {
        (own_problems_card(&own_problems))
        div.columns { (code_card("Statement", &task.definition)) (card("Details", facts)) }
        (card("History", run_table(&runs, &jobs)))
    };
    let actions =
        html! { (pipeline_button(&name)) (post_button(here.join("run"), "Run now")) (switch(&task)) };
    Ok(Page::within(Section::TASKS, &name)
        .status(status_badges(&Status::new(&task.state, &own_problems)))
        .actions(actions)
        .refresh(REFRESH_SECONDS)
        .render(&user, content))
}

fn interval_seconds(schedule: &str) -> Option<u64> {
    schedule.strip_circumfix("INTERVAL ", " SECOND")?.parse().ok()
}

fn schedule(task: &Task) -> Html {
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

fn switch(task: &Task) -> Html {
    let action = if task.state == "Started" { "pause" } else { "resume" };
    post_button(url(&["tasks", &task.name, action]), &label(action))
}

fn run_table(runs: &[TaskRun], jobs: &[String]) -> Html {
    let headings =
        ["Scheduled", "State", "#Ended after", "#Rejected rows", "#Held files", "Last job", "Message"];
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
