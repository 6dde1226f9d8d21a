//! The list of tasks, and the runs of one.

use http::HeaderMap;
use maud::{Markup, html};

use super::{ActionResult, PageResult, REFRESH_SECONDS};
use crate::html::format::{duration, label};
use crate::html::layout::{Page, Section};
use crate::html::url::{Url, url};
use crate::html::widgets::{
    badge, card, code_card, or_dash, post_button, problem_cell, table, time, warnings,
};
use crate::request::Path;
use crate::resources::tasks::{self, Task, TaskAction, TaskRun};
use crate::user::User;

pub(super) async fn list(user: User) -> PageResult {
    let tasks = tasks::list(&user).await?;
    let headings = ["Task", "State", "Schedule", "Last run", "Next run", "#Actions"];
    let rows = table(&headings, &tasks, "No tasks. CREATE TASK runs SQL on a schedule.", |task| {
        html! {
            td.text {
                a href=(url(&["tasks", &task.name])) { (task.name) }
                @if let Some(remark) = &task.remark { small { (remark) } }
            }
            td { (badge(&task.state)) }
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
        (warnings(&task.remark))
        div.columns { (code_card("Statement", &task.definition)) (card("Details", facts)) }
        (card("History", run_table(&runs)))
    };
    let actions = html! { (post_button(here.join("run"), "Run now")) (switch(&task)) };
    Ok(Page::within(Section::TASKS, &name)
        .status(badge(&task.state))
        .actions(actions)
        .refresh(REFRESH_SECONDS)
        .render(&user, content))
}

fn schedule(task: &Task) -> String {
    match &task.schedule {
        Some(schedule) => schedule.clone(),
        None if task.after.is_empty() => "On request".to_owned(),
        None => format!("After {}", task.after),
    }
}

fn switch(task: &Task) -> Markup {
    let action = if task.state == "Started" { "pause" } else { "resume" };
    post_button(url(&["tasks", &task.name, action]), &label(action))
}

fn run_table(runs: &[TaskRun]) -> Markup {
    let headings = ["Scheduled", "State", "#Ended after", "#Rejected rows", "#Failed files", "Message"];
    table(&headings, runs, "The task has not run yet.", |run| {
        let elapsed = run
            .completed_time
            .and_then(|end| u64::try_from((end - run.scheduled_time).num_milliseconds()).ok());
        html! {
            td { (time(run.scheduled_time)) }
            td { (badge(&run.state)) }
            td.number { (or_dash(elapsed.map(duration))) }
            (problem_cell(run.rows_rejected.unwrap_or(0)))
            (problem_cell(run.files_failed.unwrap_or(0)))
            td.text { (or_dash(run.exception_text.as_ref())) }
        }
    })
}
