//! Cards, tables, badges, messages and form fields.

use chrono::{DateTime, SecondsFormat, Utc};
use maud::{Html, ToHtml, html};
use stevedore_engine::monitor::ErrorDetails;
use stevedore_types::Result;

use super::format::{count, counted, label, qualified_name};
use super::url::{Url, url};
use crate::resources::problems::Status;
use crate::rows::Rows;

/// An outline on a grid of 20 by 20.
pub(crate) fn icon(path: &str) -> Html {
    html! { svg.icon viewBox="0 0 20 20" aria-hidden="true" { path d=(path) {} } }
}

pub(crate) fn card(title: &str, content: Html) -> Html {
    card_with(title, html! {}, content)
}

/// A card with links or buttons beside its title.
pub(crate) fn card_with(title: &str, tools: Html, content: Html) -> Html {
    html! { section.card aria-label=(title) { header { h2 { (title) } div.actions { (tools) } } (content) } }
}

pub(crate) fn empty(message: impl ToHtml) -> Html {
    html! { p.empty { (message) } }
}

/// A table with the cells that `row` returns. A heading that begins with `#` is that of a column of numbers.
pub(crate) fn table<T>(
    headings: &[&str],
    items: impl IntoIterator<Item = T>,
    if_empty: impl ToHtml,
    row: impl Fn(T) -> Html,
) -> Html {
    let rows: Vec<Html> = items.into_iter().map(row).collect();
    if rows.is_empty() {
        return empty(if_empty);
    }
    let headings = html! { @for name in headings { th.number[name.starts_with('#')] { (name.trim_start_matches('#')) } } };
    table_with_headings(headings, &rows)
}

/// `headings` and each of `rows` are the cells of one row.
pub(crate) fn table_with_headings(headings: Html, rows: &[Html]) -> Html {
    html! {
        div.scroll tabindex="0" {
            table {
                thead { tr { (headings) } }
                tbody { @for cells in rows { tr { (cells) } } }
            }
        }
    }
}

/// The link from a card with at most `limit` rows to the whole list.
pub(crate) fn view_all(address: &str, limit: usize, total: usize) -> Html {
    let is_truncated = total > limit;
    html! {
        @if is_truncated { span.muted { (limit) " of " (count(total as u64)) } }
        a href=(address) { "View all" }
    }
}

/// The rows of a query.
pub(crate) fn result_table(result: &Rows) -> Html {
    html! {
        div.scroll.result tabindex="0" {
            table {
                thead { tr { @for column in &result.columns { th { (column.name) small { (column.data_type) } } } } }
                tbody {
                    @for row in &result.rows {
                        tr {
                            @for value in row {
                                @match value { Some(value) => td { div { (value) } }, None => td.null { "NULL" } }
                            }
                        }
                    }
                }
            }
        }
        @if result.truncated && result.rows.is_empty() {
            footer { "The first row is too large to show. Select shorter values, or use another client." }
        } @else {
            footer { @if result.truncated { "The first " } (counted(result.rows.len() as u64, "row")) }
        }
    }
}

pub(crate) fn or_dash(value: Option<impl ToHtml>) -> Html {
    html! { @if let Some(value) = value { (value) } @else { span.muted { "–" } } }
}

pub(crate) fn number_cell(number: impl Into<Option<u64>>) -> Html {
    html! { td.number { (or_dash(number.into().map(count))) } }
}

/// A number of rejected rows or held files.
pub(crate) fn problem_cell(number: u64) -> Html {
    html! { td.number.problem[number > 0] { (or_dash((number > 0).then(|| count(number)))) } }
}

/// A time in UTC, which the browser converts to its own zone.
pub(crate) fn time(time: impl Into<Option<DateTime<Utc>>>) -> Html {
    or_dash(time.into().map(|time| {
        let text = time.format("%Y-%m-%d %H:%M:%S UTC").to_string();
        html! { time datetime=(time.to_rfc3339_opts(SecondsFormat::Secs, true)) title=(text) { (text) } }
    }))
}

/// The state of a load, file, pipe, task, stream or process.
pub(crate) fn badge(state: &str) -> Html {
    let tone = match state.to_lowercase().as_str() {
        "committed" | "loaded" | "ok" | "succeeded" | "started" | "healthy" | "leader" | "current" => "good",
        "claiming" | "running" | "committing" | "purging" | "loading" | "read" | "executing"
        | "refreshing" => "active",
        "partially_loaded" | "paused" | "suspended" | "in_doubt" | "stopping" | "changed"
        | "missing_in_stage" | "overdue" | "behind" | "warning" | "warnings" => "warning",
        "aborted" | "failed" | "rejected" | "unreachable" | "disconnected" | "unreadable" | "degraded"
        | "rows_differ" | "uncounted" | "incomplete" | "stalled" | "stopped" | "failing" | "failed_files"
        | "held" | "needs_attention" => "bad",
        _ => "neutral",
    };
    let text = match state {
        "ok" => "OK".to_owned(),
        // The JSON API keeps the released name of this state.
        "failed_files" => "Held files".to_owned(),
        _ => label(state),
    };
    html! { span.badge.(tone) { (text) } }
}

pub(crate) fn status_badges(status: &Status) -> Html {
    html! { @for state in &status.states { (badge(state)) " " } }
}

/// The causes of an object's problems, to go below its name.
pub(crate) fn causes(status: &Status) -> Html {
    html! { @for cause in &status.causes { small.cause { (cause) } } }
}

pub(crate) fn table_link(database: Option<&str>, table: Option<&str>) -> Html {
    or_dash(database.zip(table).map(|(database, table)| {
        html! { a href=(url(&["tables", database, table])) { (qualified_name(Some(database), table)) } }
    }))
}

/// The end of a load's id. Its beginning is a time, which many loads share.
pub(crate) fn short_id(id: &str) -> &str {
    id.get(id.len().saturating_sub(8)..).unwrap_or(id)
}

pub(crate) fn load_link(id: &str) -> Html {
    html! { a.id href=(url(&["loads", id])) title=(id) { (short_id(id)) } }
}

/// Large figures in a row.
pub(crate) fn figures(figures: &[(&str, String)]) -> Html {
    html! { dl.figures { @for (name, value) in figures { div { dt { (name) } dd { (value) } } } } }
}

pub(crate) fn error_message(error: &ErrorDetails) -> Html {
    html! { div.message.bad { p { (error.message) } @if let Some(hint) = &error.hint { p.hint { "Hint: " (hint) } } } }
}

pub(crate) fn warnings(messages: impl IntoIterator<Item = impl ToHtml>) -> Html {
    html! { @for message in messages { div.message.warning { p { (message) } } } }
}

/// Shows the error of one part of a page in its place, so that the other parts remain.
pub(crate) fn or_error<T>(result: Result<T>, render: impl FnOnce(T) -> Html) -> Html {
    result.map_or_else(|error| error_message(&(&error).into()), render)
}

/// The query parameter with which a page includes its [`deferred`] part.
pub(crate) const WAIT: &str = "wait";

/// The part of a page that may be slow. The page opens with a message in its place, and the browser then requests it.
pub(crate) async fn deferred(here: &Url, message: &str, part: impl Future<Output = Result<Html>>) -> Html {
    let complete = here.get(WAIT).is_empty().then(|| here.with(WAIT, "true"));
    let content = match &complete {
        Some(address) => {
            html! { p.card.empty.waiting { (message) noscript { " " a href=(address) { "Continue" } } } }
        }
        None => or_error(part.await, |part| part),
    };
    html! { div #result.sections aria-live="polite" data-continue=[complete] { (content) } }
}

/// A card with text to copy.
pub(crate) fn code_card(title: &str, code: &str) -> Html {
    card_with(
        title,
        html! { button type="button" data-copy=(code) { "Copy" } },
        html! { pre { code { (code) } } },
    )
}

pub(crate) fn post_button(action: Url, text: &str) -> Html {
    html! { form method="post" action=(action) { button { (text) } } }
}

/// A [`post_button`] that first asks a question, if the browser runs scripts.
pub(crate) fn confirmed_button(action: Url, text: &str, question: &str) -> Html {
    html! { form method="post" action=(action) data-confirm=(question) { button { (text) } } }
}

/// Links that set a query parameter. The default choice has the empty value.
pub(crate) fn tabs(name: &str, base: &Url, parameter: &str, current: &str, choices: &[(&str, &str)]) -> Html {
    html! {
        nav.tabs aria-label=(name) {
            @for (value, text) in choices {
                a href=(base.with(parameter, value)) aria-current=[(*value == current).then_some("true")] { (text) }
            }
        }
    }
}

/// Links to the first and the next page of a list.
pub(crate) fn pager(here: &Url, parameter: &str, next_token: Option<&str>) -> Html {
    let is_first = here.get(parameter).is_empty();
    html! {
        @if !is_first || next_token.is_some() {
            footer.actions {
                @if !is_first { a.button href=(here.with(parameter, "")) { "First page" } }
                @if let Some(token) = next_token { a.button href=(here.with(parameter, token)) { "Next page" } }
            }
        }
    }
}

pub(crate) fn text_field(text: &str, name: &str, value: &str, placeholder: &str) -> Html {
    html! {
        div.field {
            label for=(name) { (text) }
            input id=(name) name=(name) value=(value) placeholder=(placeholder) spellcheck="false" autocomplete="off";
        }
    }
}

/// The script converts the value from and to the browser's time zone.
pub(crate) fn time_field(text: &str, name: &str, value: Option<DateTime<Utc>>) -> Html {
    let value = value.map(|time| time.format("%Y-%m-%dT%H:%M").to_string());
    html! {
        div.field.narrow {
            label for=(name) { (text) }
            input id=(name) name=(name) type="datetime-local" max="9999-01-01T00:00" value=[value];
        }
    }
}

pub(crate) fn select_field(
    text: &str,
    name: &str,
    current: &str,
    choices: impl IntoIterator<Item = (impl AsRef<str>, impl ToHtml)>,
) -> Html {
    html! {
        div.field.narrow {
            label for=(name) { (text) }
            select id=(name) name=(name) {
                @for (value, text) in choices { option value=(value.as_ref()) selected[value.as_ref() == current] { (text) } }
            }
        }
    }
}

/// Passes query parameters on through a form.
pub(crate) fn hidden_fields(here: &Url, names: &[&str]) -> Html {
    html! { @for name in names { input type="hidden" name=(name) value=(here.get(name)); } }
}
