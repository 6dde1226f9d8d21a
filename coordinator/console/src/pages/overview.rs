//! The first page: what needs attention, what was loaded, and what is loading.

use std::cmp::Reverse;

use maud::{Html, html};
use stevedore_engine::monitor::activity::{Activity, ActivityFilter};
use stevedore_engine::monitor::load_files::LoadFileFilter;
use stevedore_engine::monitor::loads::{Load, LoadOutcome, LoadSearch};
use stevedore_problems::{ObjectType, Problem, Severity};
use stevedore_types::Result;

use super::keyed_tables::list_card;
use super::loads::{cancel_button, load_status, progress, visibility_note};
use super::pipes::first_pipes_card;
use super::problems::most_urgent_card;
use super::{PageResult, REFRESH_SECONDS};
use crate::html::charts::{Series, bars};
use crate::html::format::{bytes, compact, count, counted, duration, seconds};
use crate::html::layout::{Page, Section};
use crate::html::url::{Url, url};
use crate::html::widgets::{
    badge, card_with, figures, load_link, number_cell, or_dash, table, table_link, tabs, time,
};
use crate::request::Query;
use crate::resources::cluster::Cluster;
use crate::resources::tasks::Task;
use crate::resources::{cluster, keyed_tables, pipes, problems, tasks};
use crate::user::User;

/// The most rows in each list.
const MAX_ROWS: usize = 6;
const MAX_PROBLEMS: usize = 10;
/// Most are repeated attempts of pipes.
const MAX_EXAMINED_FAILURES: usize = 60;
const PERIODS: [(&str, &str); 4] = [("hour", "Hour"), ("day", "Day"), ("week", "Week"), ("month", "Month")];
const SERIES: [Series; 2] = [
    Series { name: "Rows loaded", value: |volume| volume.rows, format_value: count, format_axis: compact },
    Series { name: "Bytes loaded", value: |volume| volume.bytes, format_value: bytes, format_axis: bytes },
];

pub(super) async fn show(user: User, here: Url, Query(filter): Query<ActivityFilter>) -> PageResult {
    let (monitor, who) = (user.monitor(), user.who());
    let [running, failed] = [(LoadOutcome::Running, MAX_ROWS), (LoadOutcome::Failed, MAX_EXAMINED_FAILURES)]
        .map(|(state, limit)| LoadSearch { state: Some(state), limit: Some(limit), ..LoadSearch::default() });
    let (problems, activity, running, failed, pipes, keyed, tasks, cluster) = tokio::try_join!(
        problems::list(&user),
        monitor.activity(&who, &filter),
        monitor.search_loads(&who, running),
        failed_loads(&user, &failed),
        pipes::list(&user),
        keyed_tables::list(&user),
        tasks::list(&user),
        cluster::get(&user)
    )?;
    let failures = card_with("Recent failures", loads_link("failed"), failure_table(&failed, &tasks));
    let day_ago_ms = user.engine().replica().now_ms() - 24 * 3_600_000;
    let has_new_failure = failed.iter().any(|(load, _)| load.created_on.timestamp_millis() > day_ago_ms);
    let content = html! {
        (most_urgent_card(&problems, MAX_PROBLEMS))
        @if has_new_failure { (failures) }
        (volume(&activity))
        (card_with("Running loads", loads_link("running"), running_table(&running.loads)))
        (first_pipes_card(pipes, &problems, MAX_ROWS))
        (list_card(keyed, &problems, MAX_ROWS))
        @if !has_new_failure { (failures) }
        (visibility_note(&user).await?)
    };
    let periods = tabs("Period", &here, "period", activity.period.as_str(), &PERIODS);
    Ok(Page::of(Section::OVERVIEW)
        .status(health(&cluster, &problems))
        .actions(periods)
        .refresh(REFRESH_SECONDS)
        .render(&user, content))
}

fn loads_link(state: &str) -> Html {
    html! { a href=(url(&["loads"]).with("state", state)) { "View all" } }
}

fn health(cluster: &Cluster, problems: &[Problem]) -> Html {
    let is_about_cluster = |problem: &Problem| {
        matches!(problem.object_type, ObjectType::Coordinator | ObjectType::Worker | ObjectType::Warehouse)
    };
    let state = if problems.is_empty() {
        "healthy"
    } else if problems.iter().any(is_about_cluster) {
        "degraded"
    } else if problems.iter().any(|problem| problem.severity == Severity::Error) {
        "needs_attention"
    } else {
        "warnings"
    };
    html! {
        (badge(state))
        a.muted href="/cluster" {
            @if !cluster.coordinators.is_empty() { (counted(cluster.coordinators.len() as u64, "coordinator")) ", " }
            (counted(cluster.workers.len() as u64, "worker"))
        }
    }
}

fn volume(activity: &Activity) -> Html {
    let total = &activity.total;
    if total.files == 0 && total.rejected_rows == 0 {
        return html! {
            div.card.welcome {
                h2 { "No files were loaded in the last " (activity.period.as_str()) }
                p { "Upload a file or open a stage. Stevedore detects the format and proposes a table." }
                div.actions {
                    a.button.primary href="/stages/~" { "Upload a file" }
                    a.button href="/stages" { "Open a stage" }
                }
            }
        };
    }
    let totals = [
        ("Rows", count(total.rows)),
        ("Files", count(total.files)),
        ("Bytes", bytes(total.bytes)),
        ("Rejected rows", count(total.rejected_rows)),
    ];
    let interval = html! { span.muted { "per " (seconds(activity.bucket_seconds)) } };
    html! {
        (figures(&totals))
        div.columns { @for series in &SERIES { (card_with(series.name, interval.clone(), bars(activity, series))) } }
    }
}

fn running_table(loads: &[Load]) -> Html {
    let headings = ["Load", "Table", "Status", "Progress", "#Files", "#Rows", "#Duration", "#Actions"];
    table(&headings, loads, "Nothing is loading.", |load| {
        html! {
            td { (load_link(&load.id)) }
            td { (table_link(load.database.as_deref(), load.table.as_deref())) }
            td { (load_status(load)) }
            td { (progress(load)) }
            td.number { (count(load.files_done)) " of " (count(load.files_total)) }
            (number_cell(load.rows))
            td.number { (duration(load.duration_ms)) }
            td.number { (cancel_button(load)) }
        }
    })
}

/// Loads with their first errors. Of the attempts that failed in the same way, only the latest is returned.
async fn failed_loads(user: &User, filter: &LoadSearch) -> Result<Vec<(Load, String)>> {
    let (monitor, who, mut failures) = (user.monitor(), user.who(), Vec::<(Load, String)>::new());
    let first_file = LoadFileFilter { only_errors: true, limit: Some(1), page_token: None };
    for load in monitor.search_loads(&who, filter.clone()).await?.loads {
        // While a pipe holds a file, a problem has the current advice. Afterwards, the error is obsolete.
        if load.pipe.is_some() && load.failed_files > Some(0) {
            continue;
        }
        let error = match &load.error {
            Some(error) => Some(error.message.clone()),
            // The load's record may have just expired.
            None => {
                monitor.load_files(&who, load.id.parse()?, &first_file).await.ok().and_then(|mut page| {
                    let file = page.files.pop()?;
                    Some(format!("file '{}': {}", file.name, file.first_error?))
                })
            }
        };
        let error = error.unwrap_or_else(|| counted(load.rejected_rows, "rejected row"));
        if failures.iter().all(|(later, same)| {
            (&later.database, &later.table, same) != (&load.database, &load.table, &error)
        }) {
            failures.push((load, error));
        }
        if failures.len() == MAX_ROWS {
            break;
        }
    }
    Ok(failures)
}

fn failure_table(loads: &[(Load, String)], tasks: &[Task]) -> Html {
    let loads = loads.iter().map(|(load, error)| {
        let cells = html! {
            td { (load_link(&load.id)) }
            td { (table_link(load.database.as_deref(), load.table.as_deref())) }
            td { (load_status(load)) }
            td.line { details { summary { (error) } } }
        };
        (load.created_on, cells)
    });
    let runs = tasks.iter().filter_map(|task| task.last_run.as_ref().filter(|run| run.state == "FAILED"));
    let runs = runs.map(|run| {
        let cells = html! {
            td colspan="2" { a href=(url(&["tasks", &run.name])) { "Task " (run.name) } }
            td { (badge(&run.state)) }
            td.text { (or_dash(run.exception_text.as_ref())) }
        };
        (run.scheduled_time, cells)
    });
    let mut failures: Vec<_> = loads.chain(runs).collect();
    failures.sort_by_key(|(started_on, _)| Reverse(*started_on));
    failures.truncate(MAX_ROWS);
    table(
        &["Load", "Table", "Status", "Error", "Started"],
        failures,
        "No recent failures.",
        |(started_on, cells)| html! { (cells) td { (time(started_on)) } },
    )
}
