//! Asks the server to plan a load, and prints the plan's notes with flags in place of SQL options.

use stevedore_detect::plan::{Audience, Files, LoadRequest, Plan, Shorthands};
use stevedore_parser::ast::CopyOptions;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::{Error, ErrorKind, Result};

use super::remedies::{Scope, client_text};
use super::upload::Ready;
use super::work::Detail;
use super::{Load, print_diagnosed, print_note, questions, rows_of};
use crate::client::Client;

/// Maximum number of files that are checked against the format.
const MAX_FILES: usize = 100_000;

/// `table` is a SQL name.
pub(super) fn request(load: &Load, files: &Files, table: &str) -> LoadRequest {
    LoadRequest {
        audience: Audience::Cli,
        format: load.format,
        format_options: load.format_options.clone().unwrap_or_default(),
        header: load.header,
        columns: load.columns.clone(),
        types: (!load.types.is_empty()).then(|| load.types.join(",")),
        partition_by: load.partition_by.clone(),
        on_error: load.on_error.clone(),
        on_change: load.on_change,
        force: load.force,
        flatten: load.flatten,
        shorthands: load.shorthands,
        max_files: MAX_FILES,
        ..LoadRequest::new(files.clone(), table.to_owned())
    }
}

/// `settled` has the notes about what the other tables of an export have added to the request.
pub(super) async fn fetch(
    client: &Client,
    load: &Load,
    request: &LoadRequest,
    settled: &[Note],
) -> Result<Plan> {
    let mut plan = query_plan(client, request).await?;
    // A server of 0.7.0 gives a new table the same rules only on request.
    if !plan.has_safe_defaults && plan.new_columns.is_some() {
        let shorthands = Shorthands { edition: Some(2), ..request.shorthands };
        plan = query_plan(client, &LoadRequest { shorthands, ..request.clone() }).await?;
    }
    let mut plan = plan.with_rules(&CopyOptions {
        on_warning: load.on_warning.clone(),
        rescued_data_column: load.rescued_data_column.clone(),
        allow_unrelated_files: load.allow_unrelated_files.then_some(true),
        ..CopyOptions::default()
    });
    match plan.check_with(settled) {
        Ok(()) => Ok(plan),
        Err(error) => Err(questions::with_first_rows(error, client, &request.files, &plan).await),
    }
}

async fn query_plan(client: &Client, request: &LoadRequest) -> Result<Plan> {
    let sql = format!("SELECT details FROM {}", request.call());
    let batches = client.query(&sql).await.map_err(Error::without_position)?;
    serde_json::from_str(&rows_of(&batches)?.concat().concat())
        .map_err(|error| Error::internal(format!("the server's plan cannot be read: {error}")))
}

pub(super) fn print_notes(plan: &Plan, ready: &Ready, is_dry_run: bool, detail: Detail, scope: Scope<'_>) {
    for note in &plan.notes {
        let is = |code| !is_dry_run && note.diagnostic.code == code;
        let selects_sheets = plan.format.has_option("SHEET") || plan.format.has_option("SHEET_PATTERN");
        // The job reports sheets that nobody has chosen to skip, and `--tables` those that are in no table.
        let is_reported_elsewhere = is(Code::OTHER_SHEETS) && (!selects_sheets || detail == Detail::Sheet);
        let mut text = scope.render_text(&note.text, &note.diagnostic.remedies);
        if is(Code::POSSIBLE_TOTAL) {
            text += &client_text!(" and load again with `--force --on-change replace`");
        }
        if !is_reported_elsewhere {
            print_diagnosed(ready.shown_in(&note.diagnostic), &(text + detail.addition_to(note)));
        }
    }
}

/// A failure is only a note, because the load has committed.
pub(super) async fn save_format(client: &Client, plan: &Plan) {
    // Older clusters do not have the option.
    if let Some(sql) = &plan.save_format
        && let Err(error) = client.query(sql).await
        && !matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported)
    {
        print_note(&format!("the format was not saved for later loads: {}", error.message()));
    }
}
