//! Shows what detection has found with a question about it, so that the user can judge the guess.

use console::{Alignment, measure_text_width, pad_str, truncate_str};
use stevedore_detect::plan::{Files, Plan};
use stevedore_types::Error;
use stevedore_types::printable::printable;

use super::rows_of;
use crate::client::Client;

const ROWS: usize = 3;
const MAX_FIELDS: usize = 6;
/// Shared by the fields of a row.
const LINE_WIDTH: usize = 108;

/// Adds the format and the first rows to the error of [`Plan::check_warnings`]. Rows that cannot be read are omitted.
pub(super) async fn with_first_rows(error: Error, client: &Client, files: &Files, plan: &Plan) -> Error {
    if plan.field_count == 0 || !plan.question().is_some_and(|question| question.is_about_layout()) {
        return error;
    }
    let fields = plan.field_count.min(MAX_FIELDS);
    let mut rows = Vec::new();
    if let Some(group) = files.groups().first()
        && let Ok(batches) = client.query(&plan.first_rows_query(group, fields, ROWS)).await
    {
        rows = rows_of(&batches).unwrap_or_default();
    }
    if let Some(columns) = &plan.new_columns {
        rows.insert(0, columns.iter().take(fields).map(|column| column.name.clone()).collect());
    }
    let mut lines = vec![error.hint_text().unwrap_or_default().to_owned()];
    lines.push(format!("  detected: {}", plan.format.shown()));
    let more = if plan.field_count > fields { " | …" } else { "" };
    lines.extend(aligned(&rows, LINE_WIDTH / fields).into_iter().map(|line| format!("    {line}{more}")));
    error.hint(lines.iter().map(|line| line.trim_end()).collect::<Vec<_>>().join("\n"))
}

fn aligned(rows: &[Vec<String>], max_width: usize) -> Vec<String> {
    let shorten = |text: &String| truncate_str(&printable(text, &[]), max_width, "…").into_owned();
    let rows: Vec<Vec<String>> = rows.iter().map(|row| row.iter().map(shorten).collect()).collect();
    let width =
        |column: usize| rows.iter().filter_map(|row| Some(measure_text_width(row.get(column)?))).max();
    let pad = |(column, text): (usize, &String)| {
        pad_str(text, width(column).unwrap_or_default(), Alignment::Left, None).into_owned()
    };
    rows.iter().map(|row| row.iter().enumerate().map(pad).collect::<Vec<_>>().join(" | ")).collect()
}
