//! Spares a statement such as `FROM 'orders.csv' LIMIT 5` the writing of rows that it does not read.
//!
//! VALIDATION_MODE reads all of the files with the code of a load. If it finds anything to report, the load runs after all, so
//! that errors, warnings and corrected types are decided in one place.

use arrow::array::RecordBatch;
use futures::TryStreamExt;
use stevedore_detect::plan::{Files, Layout, Plan};
use stevedore_parser::ast::CopyOptions;
use stevedore_types::Result;
use stevedore_types::load_rules::OnWarning;

use crate::client::Client;

/// The rows pass through this process.
const MAX_ROWS: u64 = 10_000;

/// Adds the first rows of the files to the plan's empty table. Returns `false` if the files must be loaded instead.
pub(super) async fn store_first_rows(client: &Client, plan: &Plan, files: &Files, rows: u64) -> Result<bool> {
    // Text that the plan has examined whole is so short that one job is faster than three statements.
    let is_short = plan.format.kind.is_text() && !plan.is_sampled;
    if rows > MAX_ROWS || (rows > 0 && is_short) {
        return Ok(false);
    }
    // With schema evolution, validation would accept a value that needs a wider column.
    set_evolution(client, plan, false).await?;
    let first = first_rows(client, plan, files, rows).await.unwrap_or_else(|error| {
        tracing::debug!(%error, "loading the files of a preview, because they cannot be validated");
        None
    });
    match first {
        Some(batches) if batches.is_empty() => Ok(true),
        Some(batches) => client.append(&plan.table, batches).await.map(|()| true),
        None => set_evolution(client, plan, true).await.map(|()| false),
    }
}

async fn set_evolution(client: &Client, plan: &Plan, is_on: bool) -> Result<()> {
    let sql = format!("ALTER TABLE {} SET OPTIONS (ENABLE_SCHEMA_EVOLUTION = {is_on})", plan.table);
    client.query(&sql).await.map(drop)
}

/// `None` if a load would report something.
async fn first_rows(
    client: &Client,
    plan: &Plan,
    files: &Files,
    rows: u64,
) -> Result<Option<Vec<RecordBatch>>> {
    let rules = CopyOptions { on_warning: Some(OnWarning::abort_at_any_note()), ..CopyOptions::default() };
    let copy = plan.clone().with_rules(&rules).copy(files, Layout::OneLine);
    let mut errors = client.stream(&format!("{copy} VALIDATION_MODE = RETURN_ERRORS")).await?.batches;
    while let Some(batch) = errors.try_next().await? {
        if batch.num_rows() > 0 {
            return Ok(None);
        }
    }
    if rows == 0 {
        return Ok(Some(Vec::new()));
    }
    client.query(&format!("{copy} VALIDATION_MODE = RETURN_{rows}_ROWS")).await.map(Some)
}
