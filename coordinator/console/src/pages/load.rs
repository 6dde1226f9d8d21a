//! One load: its statement, phases, workers, files and rejected rows.

use maud::{Html, html};
use serde::Deserialize;
use stevedore_engine::monitor::Statement;
use stevedore_engine::monitor::load_details::{LoadDetails, RevertState};
use stevedore_engine::monitor::load_files::{LoadFileFilter, LoadFilePage, SkipReason};
use stevedore_engine::monitor::loads::LoadKind;
use stevedore_parser::quote::{identifier, literal, table_name};
use stevedore_types::drift::LoadFix;
use stevedore_types::{Error, ErrorKind};

use super::loads::{cancel_button, has_errors, load_status, progress};
use super::{ActionResult, PAGE_SIZE, PageResult};
use crate::html::charts::timeline;
use crate::html::format::{bytes, count, counted, duration, label};
use crate::html::layout::{Page, Section};
use crate::html::url::{Url, url};
use crate::html::widgets::{
    badge, card, card_with, code_card, empty, error_message, figures, load_link, number_cell, or_dash,
    or_error, pager, post_button, problem_cell, short_id, table, table_link, tabs, time, warnings,
};
use crate::request::{Path, Query};
use crate::resources::loads::{self, Retried};
use crate::resources::rejected_rows::{self, RejectedRowFilter, RejectedRowPage, Span};
use crate::user::User;

const ALREADY_LOADED: &str = "There were no new files. To add rows from a loaded file, such as another sheet of a workbook, \
                              use FORCE = TRUE.";

#[derive(Deserialize)]
pub(super) struct Parameters {
    /// Shows only this file's rejected rows.
    file: Option<String>,
    rows_token: Option<String>,
}

pub(super) async fn show(
    user: User,
    here: Url,
    Path(id): Path<String>,
    Query(files): Query<LoadFileFilter>,
    Query(Parameters { file, rows_token }): Query<Parameters>,
) -> PageResult {
    let (monitor, who, id) = (user.monitor(), user.who(), id.parse()?);
    let details = monitor.load(&who, id).await?;
    let load = &details.load;
    let is_copy = load.kind == LoadKind::Copy;
    let files = monitor.load_files(&who, id, &LoadFileFilter { limit: PAGE_SIZE, ..files }).await?;
    let mut rejected = None;
    if is_copy && load.ended && has_errors(load) && details.revert != RevertState::Reverted {
        let filter = RejectedRowFilter { file, page_token: rows_token, limit: Some(10) };
        rejected = Some(rejected_rows::list(&user, id, &filter).await);
    }
    let tools = html! {
        @if let Some(sql) = rejected.as_ref().and_then(|page| modify_column(&details, page.as_ref().ok()?)) {
            a.button href=(url(&["sql"]).with("sql", &sql)) { "Change column type…" }
        }
        @if !here.get("file").is_empty() { a href=(url(&["loads", &load.id])) { "Show those of all files" } }
    };
    let content = html! {
        @if let Some(error) = &load.error { (error_message(error)) }
        (warnings(&details.notes))
        @if load.ended && load.files_total == 0 && details.skipped.iter().any(|files| files.reason == SkipReason::AlreadyLoaded) {
            (warnings([ALREADY_LOADED]))
        }
        @if !load.ended { div.card.stack { (progress(load)) } }
        (totals(&details))
        @if let Some(rejected) = rejected {
            (card_with("Rejected rows", tools, or_error(rejected, |page| rejected_list(&page, &here))))
        }
        div.columns {
            (code_card("Statement", &details.statement))
            (card("Details", facts(&details)))
            @if !details.phases.is_empty() {
                (card("Time per phase", timeline(&details.phases)))
                (card("Workers", worker_table(&details)))
            }
        }
        @if is_copy { (file_card(&files, &here)) }
    };
    let status = html! {
        (load_status(load))
        @if matches!(details.revert, RevertState::Reverted | RevertState::PartlyReverted) {
            (badge(&format!("{} or replaced", details.revert.as_str())))
        }
    };
    let kind = label(if is_copy { "load" } else { load.kind.as_str() });
    let page = Page::within(Section::LOADS, &format!("{kind} {}", short_id(&load.id)));
    Ok(page
        .status(status)
        .actions(actions(&details))
        .refresh((!load.ended).then_some(1))
        .render(&user, content))
}

pub(super) async fn cancel(user: User, Path(id): Path<String>) -> ActionResult {
    loads::cancel(&user, id.parse()?).await?;
    Ok(url(&["loads", &id]).redirect())
}

pub(super) async fn retry(user: User, Path(id): Path<String>) -> ActionResult {
    Ok(match loads::retry(&user, id.parse()?).await? {
        Retried::Id(id) => url(&["loads", &id]).redirect(),
        Retried::Pipe(pipe) => url(&["pipes", &pipe]).redirect(),
    })
}

/// Retries the load if schema evolution can change the table for it, and otherwise opens its fix in the editor.
pub(super) async fn fix(user: User, Path(id): Path<String>) -> ActionResult {
    let job = id.parse()?;
    let details = user.monitor().load(&user.who(), job).await?;
    let statement =
        fixable_copy(&details).ok_or_else(|| Error::conflict(format!("load {id} has no bad file")))?;
    let outcome = user.fix_failed_job(statement, job).await?;
    if matches!(outcome, LoadFix::Applied { .. }) {
        return retry(user, Path(id)).await;
    }
    let fix = outcome.script().ok_or_else(|| match outcome.hint() {
        Some(choices) => Error::conflict("no change is recommended for this file").suggest(choices),
        None => Error::conflict("no change of the table or its format loads this file"),
    })?;
    let sql = format!("{fix}{}", statement.sql);
    Ok(url(&["sql"]).with("sql", &script_of(&Statement { sql, ..statement.clone() })).redirect())
}

/// A pipe has its own page of fixes.
fn fixable_copy(LoadDetails { load, retry, .. }: &LoadDetails) -> Option<&Statement> {
    let has_bad_file = load.error.as_ref().is_some_and(|error| error.kind == ErrorKind::BadData.as_str());
    retry.as_ref().filter(|_| has_bad_file && load.kind == LoadKind::Copy && load.pipe.is_none())
}

fn actions(details: &LoadDetails) -> Html {
    let load = &details.load;
    html! {
        @if !load.ended { (cancel_button(load)) }
        @if let Some(statement) = details.retry.as_ref().filter(|_| load.pipe.is_none()) {
            a.button href=(url(&["sql"]).with("sql", &script_of(statement))) { "Edit statement" }
        }
        @if fixable_copy(details).is_some() { (post_button(url(&["loads", &load.id, "fix"]), "Fix…")) }
        @if details.retry.is_some() { (post_button(url(&["loads", &load.id, "retry"]), "Retry")) }
        @if let (true, Some(database), Some(name)) = (details.revert.is_possible(), &load.database, &load.table) {
            a.button href=(url(&["tables", database, name, "revert"]).with("load", &load.id)) { "Revert…" }
        }
    }
}

/// A script that runs a statement with its database and settings.
fn script_of(Statement { sql, database, settings }: &Statement) -> String {
    let database =
        database.iter().filter(|name| *name != "default").map(|name| format!("USE {};\n", identifier(name)));
    let settings = settings.iter().map(|(name, value)| format!("SET {name} = {};\n", literal(value)));
    database.chain(settings).chain([sql.clone()]).collect()
}

/// The statement for the case that the first invalid value is correct, and its column's type is not.
fn modify_column(LoadDetails { load, .. }: &LoadDetails, page: &RejectedRowPage) -> Option<String> {
    let row = page.rows.iter().find(|row| row.error_code.as_deref() == Some("invalid_value"))?;
    let name = table_name(load.database.as_ref()?, load.table.as_ref()?);
    Some(format!("ALTER TABLE {name} MODIFY COLUMN {} <new type>", identifier(row.column.as_ref()?)))
}

fn totals(LoadDetails { load, .. }: &LoadDetails) -> Html {
    let mut shown = Vec::new();
    if load.kind != LoadKind::Revert {
        shown.push(("Rows", count(load.rows)));
    }
    if load.kind == LoadKind::Revert || load.rows_deleted > 0 {
        shown.push(("Deleted rows", count(load.rows_deleted)));
    }
    if load.rejected_rows > 0 {
        shown.push(("Rejected", count(load.rejected_rows)));
    }
    if load.kind == LoadKind::Copy {
        shown.extend([("Files", count(load.files_total)), ("Size", bytes(load.bytes_total))]);
    }
    shown.push(("Duration", duration(load.duration_ms)));
    figures(&shown)
}

fn facts(details: &LoadDetails) -> Html {
    let load = &details.load;
    html! {
        dl.facts {
            dt { "Table" } dd { (table_link(load.database.as_deref(), load.table.as_deref())) }
            @if let Some(pipe) = &load.pipe { dt { "Pipe" } dd { a href=(url(&["pipes", pipe])) { (pipe) } } }
            dt { "Started" } dd { (time(load.created_on)) @if let Some(user) = &load.user { " by " (user) } }
            dt { "Warehouse" } dd { (load.warehouse) }
            dt { "Job ID" } dd { code { (load.id) } }
            @if let Some(snapshot) = &details.snapshot_id { dt { "Snapshot" } dd { code { (snapshot) } } }
            @for skipped in &details.skipped {
                dt { "Skipped" } dd { (label(skipped.reason.as_str())) ": " (counted(skipped.files, "file")) }
            }
            @if let Some(reason) = details.no_retry_reason.as_ref().filter(|_| load.ended && has_errors(load)) {
                dt { "No retry" } dd { (reason) }
            }
        }
    }
}

fn worker_table(details: &LoadDetails) -> Html {
    table(
        &["Worker", "#Slices", "#Read", "#Rows"],
        &details.workers,
        "No worker has finished a slice.",
        |worker| {
            html! {
                td { (worker.name) }
                td.number { (count(worker.slices)) @if worker.running_slices > 0 { ", " (worker.running_slices) " running" } }
                td.number { (bytes(worker.bytes)) }
                (number_cell(worker.rows))
            }
        },
    )
}

fn file_card(page: &LoadFilePage, here: &Url) -> Html {
    let rows = table(&["File", "State", "#Size", "#Rows", "#Rejected"], &page.files, "No files.", |file| {
        html! {
            td.text {
                a href=(url(&["files"]).with("name", &file.name)) { (file.name) }
                @if let Some(error) = &file.first_error {
                    small { @if let Some(line) = file.first_error_line { "line " (count(line)) ": " } (error) }
                }
            }
            td {
                (badge(file.file_state.as_str()))
                @if let Some(reason) = file.skip_reason { " " span.muted { "Skipped: " (reason.as_str().replace('_', " ")) } }
                @if let Some(other) = &file.claimed_by { " " (load_link(other)) }
                @if file.purged { " " span.muted { "Purged" } }
            }
            td.number { (or_dash(file.bytes.map(bytes))) }
            (number_cell(file.rows))
            (problem_cell(file.rejected_rows))
        }
    });
    let choices = [("", "All"), ("true", "With errors")];
    let filter =
        tabs("File filter", &here.with("page_token", ""), "only_errors", here.get("only_errors"), &choices);
    card_with("Files", filter, html! { (rows) (pager(here, "page_token", page.next_page_token.as_deref())) })
}

fn marked(text: &str, span: Option<Span>) -> Html {
    match span.map(|span| span.split(text)) {
        Some((before, value, after)) => html! { (before) mark { (value) } (after) },
        None => html! { (text) },
    }
}

fn rejected_list(page: &RejectedRowPage, here: &Url) -> Html {
    html! {
        @if page.rows.is_empty() && page.next_page_token.is_none() { (empty("No rejected rows are stored for this load.")) }
        @for row in &page.rows {
            article.rejected {
                h3 {
                    (row.file)
                    span.muted {
                        @if let Some(line) = row.line { " · line " (count(line)) }
                        @else if let Some(number) = row.row { " · row " (count(number)) }
                        @if let Some(column) = &row.column { " · column " (column) }
                    }
                }
                @if let Some(record) = &row.raw_record { pre tabindex="0" { (marked(record, row.bad_value)) } }
                p { (marked(&row.message, row.message_value.filter(|_| row.bad_value.is_none()))) }
            }
        }
        @if let Some(reason) = page.reason {
            footer { "Only the first error of each file is shown. " (reason.explanation()) }
        } @else if let Some(rejects) = page.table.as_ref().filter(|_| !page.rows.is_empty()) {
            footer { "These rows are in the table " (table_link(Some(&rejects.database), Some(&rejects.name))) "." }
        }
        (pager(here, "rows_token", page.next_page_token.as_deref()))
    }
}
