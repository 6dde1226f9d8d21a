//! The list of pipes, and the state and history of one.

use std::collections::BTreeMap;

use http::HeaderMap;
use maud::{Html, html};
use stevedore_engine::monitor::data_flow::{ObjectKind, ObjectName};
use stevedore_engine::monitor::loads::LoadSearch;
use stevedore_problems::{ObjectType, Problem};

use super::loads::load_table;
use super::pipeline::{display_name, object_link, pipeline_button};
use super::problems::own_problems_card;
use super::{ActionResult, PageResult, REFRESH_SECONDS, pipe_files};
use crate::html::charts::daily_bars;
use crate::html::format::{count, label, seconds};
use crate::html::layout::{Page, Section};
use crate::html::list::{List, Row, Sort};
use crate::html::url::{Url, url};
use crate::html::widgets::{
    card, card_with, causes, code_card, confirmed_button, figures, number_cell, or_error, post_button,
    problem_cell, status_badges, time, view_all,
};
use crate::request::Path;
use crate::resources::pipe_days::{self, PipeDay};
use crate::resources::pipes::{self, Pipe, PipeAction};
use crate::resources::problems::{self, Status};
use crate::user::User;

const LIST: List<Pipe> = List {
    noun: "pipe",
    columns: &[
        ("Pipe", Sort::Name),
        ("State", Sort::Status),
        ("#Lag", Sort::Number(|pipe| pipe.oldest_wait_seconds.unwrap_or(0))),
        ("#Pending", Sort::Number(|pipe| pipe.pending_files)),
        ("#Held", Sort::Number(Pipe::held_files)),
        ("#Rows per minute", Sort::Number(|pipe| pipe.rows_per_minute)),
        ("Last load", Sort::Time(|pipe| pipe.last_load_on)),
        ("#Actions", Sort::Never),
    ],
};

pub(super) async fn list(user: User, here: Url) -> PageResult {
    let (pipes, problems) = tokio::try_join!(pipes::list(&user), problems::list(&user))?;
    let mut targets: BTreeMap<String, ObjectName> = BTreeMap::new();
    for (source, target) in user.monitor().data_flows(&user.who()).await? {
        if source.kind == ObjectKind::Pipe {
            targets.entry(source.name).or_insert(target);
        }
    }
    let mut rows = rows(pipes, &problems);
    for row in &mut rows {
        row.keywords = targets.get(&row.name).map(display_name).unwrap_or_default();
    }
    let content = LIST.render(&here, rows, no_pipes(), |row| cells(row, targets.get(&row.name)));
    Ok(Page::of(Section::PIPES).refresh(REFRESH_SECONDS).render(&user, content))
}

pub(super) async fn control(
    user: User,
    here: Url,
    headers: HeaderMap,
    Path((name, action)): Path<(String, PipeAction)>,
) -> ActionResult {
    let file = Some(here.get("file")).filter(|file| !file.is_empty());
    pipes::apply(&user, &name, action, file).await?;
    Ok(Url::previous(&headers).redirect())
}

/// Lists at most `limit` pipes, those with problems first.
pub(super) fn first_pipes_card(pipes: Vec<Pipe>, problems: &[Problem], limit: usize) -> Html {
    let link = view_all("/pipes", limit, pipes.len());
    let first = LIST.render_first(limit, rows(pipes, problems), no_pipes(), |row| cells(row, None));
    card_with("Pipes", link, first)
}

fn no_pipes() -> Html {
    html! { "No pipes. To load files as they arrive, " a href="/stages" { "preview a directory" } " and load it continuously." }
}

fn rows(pipes: Vec<Pipe>, problems: &[Problem]) -> Vec<Row<Pipe>> {
    let mut rows = Vec::new();
    for pipe in pipes {
        let own_problems = problems::of_object(problems, ObjectType::Pipe, None, &pipe.name);
        let status = Status::new(pipe.short_state(), &own_problems);
        rows.push(Row::new(pipe.name.clone(), status, pipe));
    }
    rows
}

fn cells(row: &Row<Pipe>, target: Option<&ObjectName>) -> Html {
    let pipe = &row.item;
    html! {
        td.text {
            a href=(url(&["pipes", &pipe.name])) { (pipe.name) }
            @if let Some(target) = target { span.muted { " → " } (object_link(target)) }
            @if !pipe.auto_ingest { small { "Loads only on request" } }
            (causes(&row.status))
        }
        td.states { (status_badges(&row.status)) }
        td.number { (lag(pipe)) }
        (number_cell(pipe.pending_files))
        (problem_cell(pipe.held_files()))
        (number_cell(pipe.rows_per_minute))
        td { (time(pipe.last_load_on)) }
        td.number { (switch(pipe)) }
    }
}

fn lag(pipe: &Pipe) -> String {
    seconds(pipe.oldest_wait_seconds.unwrap_or(0))
}

fn switch(pipe: &Pipe) -> Html {
    let action = if pipe.state == "PAUSED" { "resume" } else { "pause" };
    post_button(url(&["pipes", &pipe.name, action]), &label(action))
}

pub(super) async fn show(user: User, here: Url, Path(name): Path<String>) -> PageResult {
    let (monitor, who, pipe) = (user.monitor(), user.who(), pipes::get(&user, &name).await?);
    let loads = LoadSearch { pipe: Some(name.clone()), limit: Some(20), ..here.parameters()? };
    let loads = monitor.search_loads(&who, loads).await;
    let problems = problems::around(&user, ObjectType::Pipe, None, &name).await?;
    let days = pipe_days::list(&user, &name).await?;
    let file_cards = pipe_files::cards(&user, &name).await?;
    let own_problems = problems::of_object(&problems, ObjectType::Pipe, None, &name);
    let totals = [
        ("Lag", lag(&pipe)),
        ("Pending files", count(pipe.pending_files)),
        ("Held files", count(pipe.held_files())),
        ("Loaded files", count(pipe.loaded_files)),
        ("Loaded rows", count(pipe.loaded_rows)),
        ("Rejected rows", count(pipe.rejected_rows)),
    ];
    let content = html! {
        (own_problems_card(&own_problems))
        (figures(&totals))
        div.columns {
            (day_card("Rows loaded", &days, |day| day.loaded_rows))
            (day_card("Files held", &days, |day| day.failed_files))
        }
        (file_cards)
        div.columns { (code_card("Statement", &pipe.definition)) (card("Details", facts(&pipe))) }
        (card("History", or_error(loads, |page| load_table(&page, &here))))
    };
    let question =
        format!("Dismiss all held files of pipe {name}? They will not be loaded unless you retry them.");
    let actions = html! {
        (pipeline_button(&name))
        @if pipe.held_files() > 0 {
            (post_button(here.join("retry"), "Retry held files"))
            (confirmed_button(here.join("dismiss"), "Dismiss held files", &question))
        }
        (switch(&pipe))
    };
    Ok(Page::within(Section::PIPES, &name)
        .status(status_badges(&Status::new(pipe.short_state(), &own_problems)))
        .actions(actions)
        .refresh(REFRESH_SECONDS)
        .render(&user, content))
}

fn day_card(title: &str, days: &[PipeDay], value: fn(&PipeDay) -> u64) -> Html {
    card_with(title, html! { span.muted { "per day in UTC" } }, daily_bars(title, days, value))
}

fn facts(pipe: &Pipe) -> Html {
    html! {
        dl.facts {
            dt { "Source" }
            @match &pipe.integration {
                Some(integration) => {
                    dd { "Events of " (integration) }
                    dt { "Last event" } dd { (time(pipe.last_event_on)) }
                    dt { "Missed events" } dd { (count(pipe.missed_files)) }
                },
                None => dd { @if pipe.auto_ingest { "Polling" } @else { "Requests" } },
            }
            dt { "Last listing" } dd { (time(pipe.last_listing_on)) }
            @if let Some(requests) = pipe.requests_per_day {
                dt { "Requests per day" }
                dd { (count(requests)) @if let Some(advice) = &pipe.request_advice { small { (advice) } } }
            }
            dt { "Last load" } dd { (time(pipe.last_load_on)) }
            dt { "Warehouse" } dd { (pipe.warehouse) }
            dt { "Owner" } dd { (pipe.owner) }
            @if let Some(warning) = &pipe.last_warning { dt { "Last warning" } dd { (time(pipe.last_warning_on)) small { (warning) } } }
            @if let Some(error) = &pipe.last_error { dt { "Last error" } dd { (time(pipe.last_error_on)) small { (error) } } }
        }
    }
}
