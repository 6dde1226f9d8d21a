//! A fix as a table: a row for each affected column, with its loaded and its new values, and the choice.

use std::collections::BTreeMap;
use std::time::Duration;

use maud::{Html, html};
use stevedore_engine::monitor::Statement;
use stevedore_types::drift::{AffectedColumn, PipeFix, Question};
use stevedore_types::quote;

use crate::html::widgets::{or_dash, table};
use crate::user::User;

const SAMPLED_ROWS: usize = 200;
const MAX_EXAMPLES: usize = 3;
const MAX_EXAMPLE_CHARS: usize = 40;
/// The questions matter more than the examples, for which there may be no worker.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

/// Values by the names of their columns.
pub(super) type Examples = BTreeMap<String, Vec<String>>;

pub(super) fn answer_parameter(question: usize) -> String {
    format!("a{question}")
}

/// The user's own query reads them, so there are none without SELECT on the table.
pub(super) async fn loaded_examples(user: &User, shared: &PipeFix) -> Examples {
    let affected = shared.fix.questions.iter().flat_map(|question| &question.columns);
    let mut examples: Examples =
        affected.filter_map(|affected| Some((affected.column.clone()?, Vec::new()))).collect();
    if examples.is_empty() {
        return examples;
    }
    let names: Vec<String> = examples.keys().map(|name| quote::name(name)).collect();
    let statement =
        Statement::new(format!("SELECT {} FROM {} LIMIT {SAMPLED_ROWS}", names.join(", "), shared.table));
    let Ok(Ok(result)) = tokio::time::timeout(QUERY_TIMEOUT, user.query(&statement, SAMPLED_ROWS)).await
    else {
        return Examples::new();
    };
    for row in result.rows {
        for (known, value) in examples.values_mut().zip(row) {
            let value: String = value.unwrap_or_default().chars().take(MAX_EXAMPLE_CHARS).collect();
            if !value.is_empty() && known.len() < MAX_EXAMPLES && !known.contains(&value) {
                known.push(value);
            }
        }
    }
    examples
}

pub(super) fn drift_table(shared: &PipeFix, chosen: &[Option<usize>], examples: &Examples) -> Html {
    let mut rows = Vec::new();
    for (number, question) in shared.fix.questions.iter().enumerate() {
        let choice = choice_cell(number, question, chosen[number]);
        let Some((first, others)) = question.columns.split_first() else {
            rows.push(html! { td.text.question colspan="2" { (question.text) } (choice) });
            continue;
        };
        rows.push(html! { (value_cells(first, examples)) (choice) });
        rows.extend(
            others.iter().map(|other| html! { (value_cells(other, examples)) td.muted { "as above" } }),
        );
    }
    if rows.is_empty() {
        return html! {};
    }
    table(&["In the table", "In the file", "Answer"], rows, "", |row| row)
}

fn value_cells(
    AffectedColumn { column, field, examples: new }: &AffectedColumn,
    examples: &Examples,
) -> Html {
    let loaded = column.as_ref().and_then(|column| examples.get(column));
    html! {
        td.text { strong { (or_dash(column.as_ref())) } (values(loaded.map_or(&[], Vec::as_slice))) }
        td.text { strong { (or_dash(field.as_ref())) } (values(new)) }
    }
}

fn values(examples: &[String]) -> Html {
    html! { @if !examples.is_empty() { small.values { @for value in examples { code { (value) } " " } } } }
}

fn choice_cell(number: usize, question: &Question, chosen: Option<usize>) -> Html {
    html! {
        td.choice {
            select name=(answer_parameter(number)) aria-label=(question.text) title=(question.text) {
                @if question.lacks_recommendation {
                    option value="" selected[chosen.is_none()] { (question.without_cause()) " Choose…" }
                }
                @for (index, answer) in question.answers.iter().enumerate() {
                    option value=(index) selected[chosen == Some(index)] { (answer.text) }
                }
            }
        }
    }
}
