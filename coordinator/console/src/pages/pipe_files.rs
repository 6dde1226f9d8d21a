//! The files that a pipe has not loaded, with the buttons that retry and dismiss them.

use maud::{Html, html};
use stevedore_engine::monitor::files::{FileFilter, SourceFile};
use stevedore_types::Result;
use stevedore_types::file_fate::FileFate;

use super::files::file_table;
use crate::html::format::label;
use crate::html::url::url;
use crate::html::widgets::{card_with, or_error, post_button, table};
use crate::user::User;

/// The most rows in each card.
const MAX_ROWS: usize = 20;
/// The most dismissed files that are passed over in search of the others.
const MAX_DISMISSED: usize = 500;

/// The files that are pending or held, and below them those that were dismissed.
pub(super) async fn cards(user: &User, pipe: &str) -> Result<Html> {
    let who = user.who();
    let mut dismissed = user.monitor().dismissed(&who, pipe, MAX_DISMISSED).await?;
    dismissed.sort();
    let limit = Some(MAX_ROWS + dismissed.len());
    let filter = FileFilter { pipe: Some(pipe.to_owned()), limit, ..FileFilter::default() };
    let open_files = or_error(user.monitor().find_files(&who, &filter).await, |page| {
        let mut files = page.files;
        files.retain(|file| file.file_state != FileFate::Dismissed);
        files.truncate(MAX_ROWS);
        // A link to this page would only take space from the names.
        for file in &mut files {
            file.pipe = None;
        }
        file_table(&files, "No files are pending or held.", |file| failure_buttons(pipe, file))
    });
    let all_files = html! { a href=(url(&["files"]).with("pipe", pipe)) { "View all" } };
    Ok(html! {
        (card_with("Files not loaded", all_files, open_files))
        @if !dismissed.is_empty() { (dismissed_card(pipe, &dismissed)) }
    })
}

fn dismissed_card(pipe: &str, files: &[(String, String)]) -> Html {
    let rows = table(&["File", "#Actions"], files.iter().take(MAX_ROWS), "", |(name, error)| {
        html! { td.text { (name) small { (error) } } td.number { (file_button(pipe, "retry", name)) } }
    });
    let is_truncated = files.len() > MAX_ROWS;
    let all_files = url(&["files"]).with("pipe", pipe).with("file_state", FileFate::Dismissed.as_str());
    card_with("Dismissed files", html! { @if is_truncated { a href=(all_files) { "View all" } } }, rows)
}

fn failure_buttons(pipe: &str, file: &SourceFile) -> Html {
    html! {
        @if file.file_state == FileFate::Held {
            div.actions { (file_button(pipe, "retry", &file.name)) (file_button(pipe, "dismiss", &file.name)) }
        }
    }
}

fn file_button(pipe: &str, action: &str, file: &str) -> Html {
    post_button(url(&["pipes", pipe, action]).with("file", file), &label(action))
}
