//! Lists of loads.

use maud::{Markup, html};
use stevedore_coordinator::engine::monitor::loads::{Load, LoadPhase};
use stevedore_coordinator::engine::monitor::loads::{LoadFilter, LoadPage};
use stevedore_state::accounts::Object;
use stevedore_types::Result;
use stevedore_types::privilege::Privilege;

use super::{PAGE_SIZE, PageResult, REFRESH_SECONDS};
use crate::html::format::{bytes, count, duration, label, seconds};
use crate::html::layout::{Page, Section};
use crate::html::url::{Url, url};
use crate::html::widgets::{
    badge, load_link, number_cell, pager, problem_cell, short_id, table, table_link, tabs, time,
};
use crate::request::Query;
use crate::user::User;

pub(super) async fn list(user: User, here: Url, Query(filter): Query<LoadFilter>) -> PageResult {
    let page = user.monitor().loads(&user.who(), &LoadFilter { limit: PAGE_SIZE, ..filter }).await?;
    let first = here.with("page_token", "");
    let filters = html! {
        (tabs("Kind", &first, "all_kinds", here.get("all_kinds"), &[("", "Loads and reverts"), ("true", "All jobs")]))
        (tabs("State", &first, "state", here.get("state"), &[("", "All"), ("running", "Running"), ("failed", "Failed")]))
    };
    let content = html! { div.card { (load_table(&page, &here)) } (visibility_note(&user).await?) };
    Ok(Page::of(Section::LOADS).actions(filters).refresh(REFRESH_SECONDS).render(&user, content))
}

pub(super) async fn visibility_note(user: &User) -> Result<Markup> {
    let sees_all = user.engine().rights(&user.who()).await?.may(Privilege::Super, &Object::Everything)?;
    Ok(html! {
        @if !sees_all {
            p.muted { "Other users' loads are not listed. " a href="/files" { "The file search" } " covers all your tables." }
        }
    })
}

pub(super) fn load_table(page: &LoadPage, here: &Url) -> Markup {
    let headings =
        ["Load", "Table", "Kind", "Status", "#Files", "#Rows", "#Rejected", "#Size", "Started", "#Duration"];
    let if_empty = if page.next_page_token.is_some() {
        "No loads yet. The next page has older ones."
    } else {
        "No loads to show."
    };
    let rows = table(&headings, &page.loads, if_empty, |load| {
        html! {
            td { (load_link(&load.id)) }
            td { (table_link(load.database.as_deref(), load.table.as_deref())) }
            td {
                @match &load.pipe {
                    Some(pipe) => a href=(url(&["pipes", pipe])) { "Pipe " (pipe) },
                    None => (label(load.kind.as_str())),
                }
            }
            td { (load_status(load)) }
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

pub(super) fn load_status(load: &Load) -> Markup {
    badge(match load.phase {
        LoadPhase::Committed if has_errors(load) && load.rows == 0 => "rejected",
        LoadPhase::Committed if has_errors(load) => "partially_loaded",
        phase => phase.as_str(),
    })
}

pub(super) fn progress(load: &Load) -> Markup {
    let percent = load.percent.unwrap_or(0);
    html! {
        div.gauge {
            progress max="100" value=(percent) aria-label="Progress" {}
            span { (percent) "%" @if let Some(left) = load.seconds_left { ", " (seconds(left)) " left" } }
        }
        @if let Some(awaited) = &load.waits_for { small { "Waiting for " (awaited) } }
    }
}

pub(super) fn cancel_button(load: &Load) -> Markup {
    html! {
        form method="post" action=(url(&["loads", &load.id, "cancel"]))
            data-confirm={ "Cancel load " (short_id(&load.id)) "? None of its rows will be loaded." } {
            button { "Cancel" }
        }
    }
}
