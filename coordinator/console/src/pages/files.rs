//! Finds files by name, and shows what became of them.

use maud::{Html, html};
use serde::Deserialize;
use stevedore_engine::monitor::files::{FileFilter, FileStatus, SourceFile};
use stevedore_types::Result;
use stevedore_types::file_fate::FileFate;

use super::{PAGE_SIZE, PageResult};
use crate::html::format::{count, label};
use crate::html::layout::{Page, Section};
use crate::html::url::{Url, url};
use crate::html::widgets::{
    badge, hidden_fields, load_link, number_cell, or_dash, pager, problem_cell, select_field, short_id,
    table, table_link, time,
};
use crate::request::Query;
use crate::user::User;

#[derive(Deserialize)]
struct StateFilter {
    file_state: Option<FileFate>,
}

pub(super) async fn search(user: User, here: Url, Query(filter): Query<FileFilter>) -> PageResult {
    let results = file_search(&user, &FileFilter { limit: PAGE_SIZE, ..filter }, &here).await?;
    let content = html! {
        @if !here.get("pipe").is_empty() { p.muted { "Files that pipe " (here.get("pipe")) " has not loaded." } }
        (results)
    };
    Ok(Page::of(Section::FILES).render(&user, content))
}

/// The search form and its results.
pub(super) async fn file_search(user: &User, filter: &FileFilter, here: &Url) -> Result<Html> {
    let StateFilter { file_state } = here.parameters()?;
    let page = user.monitor().find_files_in_state(&user.who(), filter, file_state).await?;
    let states = FileFate::ALL.iter().map(|state| (state.as_str(), label(state.as_str())));
    let next_token = page.next_page_token.as_deref();
    // The search has a time limit, after which the browser continues it.
    let continuation =
        next_token.filter(|_| page.files.is_empty()).map(|token| here.with("page_token", token));
    let if_empty = match continuation {
        Some(_) => "No match so far. The search continues…",
        None if !here.get("page_token").is_empty() => "No further files match.",
        None => "No files match. A file appears here once it is pending, loaded or held.",
    };
    Ok(html! {
        form.fields role="search" data-instant {
            (hidden_fields(here, &["tab", "pipe"]))
            div.field {
                label for="name" { "File name" }
                input #name type="search" name="name" value=(here.get("name")) placeholder="Any part of a name or path"
                    spellcheck="false" autocomplete="off" autofocus[here.get("tab").is_empty()];
            }
            (select_field("State", "file_state", here.get("file_state"), [("", "Any".to_owned())].into_iter().chain(states)))
            button.primary { "Search" }
        }
        div #result.card data-continue=[continuation] {
            (file_table(&page.files, if_empty, revert_button))
            (pager(here, "page_token", next_token))
        }
    })
}

pub(super) fn file_table(
    files: &[SourceFile],
    if_empty: &str,
    actions: impl Fn(&SourceFile) -> Html,
) -> Html {
    let headings = ["File", "State", "Table", "#Rows", "#Rejected", "When", "Load", "#Actions"];
    table(&headings, files, if_empty, |file| {
        let load = file.load.as_deref().filter(|_| file.can_open_load);
        let is_ambiguous =
            files.iter().any(|other| other.name == file.name && other.location != file.location);
        html! {
            td.text.muted[!file.is_latest] title=[&file.location] {
                (file.name)
                @if !file.is_latest { " (earlier load)" }
                @if is_ambiguous && file.location.is_some() { small { "From " (or_dash(file.location.as_ref())) } }
                @if let Some(reason) = &file.reason {
                    small { @if let Some(line) = file.line { "line " (count(line)) ": " } (reason) }
                }
            }
            td { (badge(file.file_state.as_str())) }
            td { (table_link(file.database.as_deref(), file.table.as_deref())) }
            (number_cell(file.rows))
            @if let Some(id) = load.filter(|_| file.rejected_rows > 0) {
                td.number { a.problem href=(url(&["loads", id]).with("file", &file.name)) { (count(file.rejected_rows)) } }
            } @else {
                (problem_cell(file.rejected_rows))
            }
            td { (time(file.occurred_on)) }
            td {
                @if let Some(id) = load { (load_link(id)) }
                @else if let Some(id) = &file.load { code title=(id) { (short_id(id)) } }
                @if let Some(pipe) = &file.pipe { small { a href=(url(&["pipes", pipe])) { "Pipe " (pipe) } } }
            }
            td.number { (actions(file)) }
        }
    })
}

fn revert_button(file: &SourceFile) -> Html {
    let (action, forget) =
        if file.status == FileStatus::Reverted { ("Allow reload…", "true") } else { ("Revert…", "") };
    html! {
        @if let (Some(database), Some(name), Some(file)) = (&file.database, &file.table, &file.revert_name) {
            a.button href=(url(&["tables", database, name, "revert"]).with("file", file).with("forget", forget)) {
                (action)
            }
        }
    }
}
