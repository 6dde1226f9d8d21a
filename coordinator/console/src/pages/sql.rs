//! The SQL editor and its results.

use std::time::Instant;

use axum::response::{IntoResponse, Response};
use maud::{Html, html};
use serde::Deserialize;
use stevedore_engine::monitor::Statement;
use stevedore_parser::ast;
use stevedore_types::diagnostic::Note;
use stevedore_types::{Error, Result};

use crate::html::format::{counted, duration};
use crate::html::layout::{Document, Page, Section};
use crate::html::url::{Url, url};
use crate::html::widgets::{card, error_message, result_table, warnings};
use crate::request::{Form, Query};
use crate::script::Script;
use crate::user::User;

const MAX_ROWS: usize = 1_000;

#[derive(Deserialize)]
pub(super) struct Input {
    #[serde(default)]
    sql: String,
    /// JSON of a proposal's load statement and the notes of its plan.
    #[serde(default)]
    plan: String,
}

impl Input {
    /// `None` if the user has edited the statement that they are about.
    fn plan_notes(&self) -> Option<Vec<Note>> {
        let (load, notes): (String, Vec<Note>) = serde_json::from_str(&self.plan).ok()?;
        self.statement().sql.contains(&load).then_some(notes)
    }

    /// Forms send each line break as CRLF, even within a string literal.
    fn statement(&self) -> Statement {
        Statement::new(self.sql.replace("\r\n", "\n"))
    }
}

/// A link can fill the editor, but never runs the statement.
pub(super) async fn show(user: User, Query(input): Query<Input>) -> Document {
    page(&user, &input.sql, html! {})
}

pub(super) async fn run(user: User, Form(input): Form<Input>) -> Document {
    let (statement, started) = (input.statement(), Instant::now());
    let mut script = Script::new(&user, MAX_ROWS);
    let outcome = script.run(&statement).await;
    page(&user, &statement.sql, results(&statement.sql, &script, &outcome, started))
}

/// Runs a proposal, and opens the load or the pipe with which it ends.
pub(super) async fn run_load(user: User, Form(input): Form<Input>) -> Response {
    let (statement, started) = (input.statement(), Instant::now());
    let mut script = Script::new(&user, MAX_ROWS).submitting_load();
    let outcome = script.run(&statement).await;
    if let Some((job, notes)) = script.load.zip(input.plan_notes()) {
        // The load is running, and the user has seen the notes.
        let _ = user.backend.add_plan_notes(&user.call, job, notes).await;
    }
    match (&outcome, script.load, &script.last) {
        (_, Some(id), _) => url(&["loads", &id.to_string()]).redirect().into_response(),
        (Ok(()), _, Some(ast::Statement::Pipe(ast::PipeStatement::Create(pipe)))) => {
            url(&["pipes", &pipe.name]).redirect().into_response()
        }
        _ => page(&user, &statement.sql, results(&statement.sql, &script, &outcome, started)).into_response(),
    }
}

fn page(user: &User, sql: &str, results: Html) -> Document {
    let content = html! { (editor(url(&["sql"]), sql, None)) div #result.sections { (results) } };
    Page::of(Section::SQL).render(user, content)
}

/// The editor is as tall as its text, so that a link cannot hide a statement in it.
pub(super) fn editor(action: Url, sql: &str, plan: Option<String>) -> Html {
    html! {
        form.card.editor method="post" action=(action) {
            textarea name="sql" aria-label="Statements" rows=(sql.lines().count().max(8) + 1) required
                spellcheck="false" autocapitalize="none" autofocus[sql.is_empty()] placeholder="SHOW TABLES" {
                // HTML drops the first line break.
                "\n" (sql)
            }
            @if let Some(plan) = plan { input type="hidden" name="plan" value=(plan); }
            footer.actions {
                span { kbd { "Ctrl" } " + " kbd { "Enter" } " runs all statements in a new session." }
                button type="reset" hidden { "Discard edits" }
                button.primary { "Run" }
            }
        }
    }
}

fn results(sql: &str, script: &Script, outcome: &Result<()>, started: Instant) -> Html {
    let succeeded = counted(script.results.len() as u64, "statement");
    html! {
        @match outcome {
            Ok(()) => p.muted role="status" { (succeeded) " succeeded in " (duration(started.elapsed().as_millis() as u64)) "." },
            Err(error) => {
                div.sections role="alert" { (error_message(&error.into())) (position(sql, error)) }
                @if !script.results.is_empty() { p.muted { (succeeded) " ran before the error." } }
            },
        }
        @for (index, rows) in script.results.iter().enumerate() {
            (warnings(&rows.notes))
            @if !rows.columns.is_empty() { (card(&format!("Result {}", index + 1), result_table(rows))) }
        }
    }
}

/// The line of an error, with the word at its position marked.
fn position(sql: &str, error: &Error) -> Html {
    let Some(at) = error.position() else { return html! {} };
    let line = sql.lines().nth(at.line.saturating_sub(1) as usize).unwrap_or_default();
    let (before, word, after) = split_at_word(line, at.column);
    let title = format!("Line {}, column {}", at.line, at.column);
    card(
        &title,
        html! { pre { (before) mark data-line=(at.line) data-column=(at.column) { (word) } (after) } },
    )
}

fn split_at_word(line: &str, column: u32) -> (&str, &str, &str) {
    let start =
        line.char_indices().nth(column.saturating_sub(1) as usize).map_or(line.len(), |(start, _)| start);
    let (before, rest) = line.split_at(start);
    let length = rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len());
    let (word, after) = rest.split_at(length.max(rest.chars().next().map_or(0, char::len_utf8)));
    (before, word, after)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_count_characters() {
        assert_eq!(split_at_word("'é', größe, 1", 6), ("'é', ", "größe", ", 1"));
        assert_eq!(split_at_word("1 → 2", 3), ("1 ", "→", " 2"));
        assert_eq!(split_at_word("SELECT", 7), ("SELECT", "", ""));
    }
}
