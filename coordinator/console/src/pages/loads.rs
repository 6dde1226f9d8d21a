//! Lists of loads.

use chrono::NaiveDateTime;
use maud::{Html, html};
use stevedore_engine::monitor::loads::{Load, LoadKind, LoadPage, LoadPhase, LoadSearch};
use stevedore_state::accounts::Object;
use stevedore_types::Result;
use stevedore_types::privilege::Privilege;

use super::{PAGE_SIZE, PageResult, REFRESH_SECONDS};
use crate::html::format::{bytes, count, duration, label, seconds};
use crate::html::layout::{Page, Section};
use crate::html::url::{Url, url};
use crate::html::widgets::{
    badge, confirmed_button, hidden_fields, load_link, number_cell, pager, problem_cell, select_field,
    short_id, table, table_link, text_field, time, time_field,
};
use crate::user::User;

const STATES: [(&str, &str); 5] = [
    ("", "Any"),
    ("running", "Running"),
    ("succeeded", "Succeeded"),
    ("failed", "Failed"),
    ("cancelled", "Cancelled"),
];

pub(super) async fn list(user: User, mut here: Url) -> PageResult {
    for name in ["since", "until"] {
        // The form sends UTC without seconds or a zone.
        if let Ok(time) = NaiveDateTime::parse_from_str(here.get(name), "%Y-%m-%dT%H:%M") {
            here = here.with(name, &time.and_utc().to_rfc3339());
        }
    }
    let search = LoadSearch { limit: PAGE_SIZE, ..here.parameters()? };
    let page = user.monitor().search_loads(&user.who(), search.clone()).await?;
    let token = page.next_page_token.as_deref().filter(|_| page.loads.is_empty());
    let continuation = token.map(|token| here.with("page_token", token));
    let content = html! {
        form.fields role="search" data-instant {
            (hidden_fields(&here, &["pipe", "database", "table"]))
            (text_field("Source", "source", here.get("source"), "Stage, URL or pipe"))
            (select_field("Status", "state", here.get("state"), STATES))
            (time_field("Started after", "since", search.since))
            (time_field("Started before", "until", search.until))
            (select_field("Kind", "all_kinds", here.get("all_kinds"), [("", "Loads and reverts"), ("true", "All jobs")]))
            noscript { button { "Apply" } }
        }
        div #result.card data-continue=[continuation] { (load_table(&page, &here)) }
        (visibility_note(&user).await?)
    };
    Ok(Page::of(Section::LOADS).refresh(REFRESH_SECONDS).render(&user, content))
}

pub(super) async fn visibility_note(user: &User) -> Result<Html> {
    let sees_all =
        user.engine().access.rights(&user.who()).await?.may(Privilege::Super, &Object::Everything)?;
    Ok(html! {
        @if !sees_all {
            p.muted { "Other users' loads are not listed. " a href="/files" { "The file search" } " covers all your tables." }
        }
    })
}

pub(super) fn load_table(page: &LoadPage, here: &Url) -> Html {
    let headings = [
        "Load",
        "Status",
        "Table",
        "Source",
        "#Files",
        "#Rows",
        "#Rejected",
        "#Size",
        "Started",
        "#Duration",
    ];
    let if_empty = if page.next_page_token.is_some() {
        "No loads yet. The next page has older ones."
    } else {
        "No loads to show."
    };
    let rows = table(&headings, &page.loads, if_empty, |load| {
        html! {
            td { (load_link(&load.id)) }
            td { (load_status(load)) }
            td { (table_link(load.database.as_deref(), load.table.as_deref())) }
            td.text {
                @match &load.source { Some(source) => (source), None => (label(load.kind.as_str())) }
                @if let Some(pipe) = &load.pipe { small { a href=(url(&["pipes", pipe])) { "Pipe " (pipe) } } }
            }
            (number_cell(load.files_total))
            @if load.rows == 0 && load.rows_deleted > 0 {
                td.number { "−" (count(load.rows_deleted)) }
            } @else {
                (number_cell(load.rows))
            }
            (problem_cell(load.rejected_rows))
            td.number { (bytes(load.bytes_total)) }
            td { (time(load.created_on)) }
            td.number { (duration(load.duration_ms)) }
        }
    });
    html! { (rows) (pager(here, "page_token", page.next_page_token.as_deref())) }
}

/// Whether a load has failed, or has left out rows or files.
pub(super) fn has_errors(load: &Load) -> bool {
    load.phase == LoadPhase::Aborted || load.rejected_rows > 0 || load.failed_files > Some(0)
}

pub(super) fn load_status(load: &Load) -> Html {
    badge(match load.phase {
        LoadPhase::Committed if has_errors(load) && load.rows == 0 => "rejected",
        LoadPhase::Committed if has_errors(load) => "partially_loaded",
        LoadPhase::Committed if load.kind == LoadKind::Copy && load.files_total == 0 => "no_new_files",
        phase => phase.as_str(),
    })
}

pub(super) fn progress(load: &Load) -> Html {
    let percent = load.percent.unwrap_or(0);
    html! {
        div.gauge {
            progress max="100" value=(percent) aria-label="Progress" {}
            span { (percent) "%" @if let Some(left) = load.seconds_left { ", " (seconds(left)) " left" } }
        }
        @if let Some(awaited) = &load.waits_for { small { "Waiting for " (awaited) } }
    }
}

pub(super) fn cancel_button(load: &Load) -> Html {
    let question = format!("Cancel load {}? None of its rows will be loaded.", short_id(&load.id));
    confirmed_button(url(&["loads", &load.id, "cancel"]), "Cancel", &question)
}
