//! The list of pipes, and the state and history of one.

use http::HeaderMap;
use maud::{Markup, html};
use stevedore_coordinator::engine::monitor::data_flow::{Flows, ObjectKind};
use stevedore_coordinator::engine::monitor::files::FileFilter;
use stevedore_coordinator::engine::monitor::loads::LoadFilter;

use super::files::file_table;
use super::loads::load_table;
use super::pipeline::{object_link, pipeline_button};
use super::{ActionResult, PageResult, REFRESH_SECONDS};
use crate::html::format::{count, label, seconds};
use crate::html::layout::{Page, Section};
use crate::html::url::{Url, url};
use crate::html::widgets::{
    badge, card, card_with, code_card, figures, number_cell, or_error, post_button, problem_cell, table,
    time, warnings,
};
use crate::request::Path;
use crate::resources::pipes::{self, Pipe, PipeAction};
use crate::user::User;

pub(super) async fn list(user: User) -> PageResult {
    let pipes = pipes::list(&user).await?;
    let flows = user.monitor().data_flows(&user.who()).await?;
    Ok(Page::of(Section::PIPES)
        .refresh(REFRESH_SECONDS)
        .render(&user, html! { div.card { (pipe_table(&pipes, &flows)) } }))
}

pub(super) async fn control(
    user: User,
    headers: HeaderMap,
    Path((name, action)): Path<(String, PipeAction)>,
) -> ActionResult {
    pipes::apply(&user, &name, action).await?;
    Ok(Url::previous(&headers).redirect())
}

pub(super) fn pipe_table(pipes: &[Pipe], flows: &Flows) -> Markup {
    let headings =
        ["Pipe", "State", "#Lag", "#Pending", "#Failed", "#Rows per minute", "Last load", "#Actions"];
    let if_empty = html! { "No pipes. To load files as they arrive, " a href="/stages" { "preview a directory" } " and load it continuously." };
    table(&headings, pipes, if_empty, |pipe| {
        let flow =
            flows.iter().find(|(source, _)| source.kind == ObjectKind::Pipe && source.name == pipe.name);
        html! {
            td.text {
                a href=(url(&["pipes", &pipe.name])) { (pipe.name) }
                @if let Some((_, target)) = flow { span.muted { " → " } (object_link(target)) }
                @if !pipe.auto_ingest { small { "Loads only on request" } }
                @if let Some(reason) = &pipe.state_reason { small { (reason) } }
            }
            td { (badge(pipe.short_state())) }
            td.number { (lag(pipe)) }
            (number_cell(pipe.pending_files))
            (problem_cell(pipe.failed_files))
            (number_cell(pipe.rows_per_minute))
            td { (time(pipe.last_load_on)) }
            td.number { (switch(pipe)) }
        }
    })
}

fn lag(pipe: &Pipe) -> String {
    seconds(pipe.oldest_wait_seconds.unwrap_or(0))
}

fn switch(pipe: &Pipe) -> Markup {
    let action = if pipe.state == "PAUSED" { "resume" } else { "pause" };
    post_button(url(&["pipes", &pipe.name, action]), &label(action))
}

pub(super) async fn show(user: User, here: Url, Path(name): Path<String>) -> PageResult {
    let (monitor, who, pipe) = (user.monitor(), user.who(), pipes::get(&user, &name).await?);
    let files = FileFilter { pipe: Some(name.clone()), limit: Some(10), ..FileFilter::default() };
    let loads = LoadFilter { pipe: Some(name.clone()), limit: Some(20), ..here.parameters()? };
    let (files, loads) = tokio::join!(monitor.find_files(&who, &files), monitor.loads(&who, &loads));
    let all_files = html! { a href=(url(&["files"]).with("pipe", &name)) { "View all" } };
    let totals = [
        ("Lag", lag(&pipe)),
        ("Pending files", count(pipe.pending_files)),
        ("Failed files", count(pipe.failed_files)),
        ("Loaded files", count(pipe.loaded_files)),
        ("Loaded rows", count(pipe.loaded_rows)),
        ("Rejected rows", count(pipe.rejected_rows)),
    ];
    let content = html! {
        (warnings(&pipe.state_reason))
        (figures(&totals))
        div.columns { (code_card("Statement", &pipe.definition)) (card("Details", facts(&pipe))) }
        (card_with("Files not loaded", all_files, or_error(files, |page| file_table(&page.files, "No files are waiting."))))
        (card("History", or_error(loads, |page| load_table(&page, &here))))
    };
    let actions = html! {
        (pipeline_button(&name))
        @if pipe.failed_files + pipe.skipped_files > 0 { (post_button(here.join("retry"), "Retry failed files")) }
        (switch(&pipe))
    };
    Ok(Page::within(Section::PIPES, &name)
        .status(badge(pipe.short_state()))
        .actions(actions)
        .refresh(REFRESH_SECONDS)
        .render(&user, content))
}

fn facts(pipe: &Pipe) -> Markup {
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
            dt { "Last load" } dd { (time(pipe.last_load_on)) }
            dt { "Warehouse" } dd { (pipe.warehouse) }
            dt { "Owner" } dd { (pipe.owner) }
            @if let Some(warning) = &pipe.last_warning { dt { "Last warning" } dd { (time(pipe.last_warning_on)) small { (warning) } } }
            @if let Some(error) = &pipe.last_error { dt { "Last error" } dd { (time(pipe.last_error_on)) small { (error) } } }
        }
    }
}
