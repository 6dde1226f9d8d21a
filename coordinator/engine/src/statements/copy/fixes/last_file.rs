//! What the table shows of the file that loaded last. The file itself may have been purged.

use arrow::array::{AsArray, RecordBatch};
use arrow::datatypes::Int64Type;
use futures::TryStreamExt;
use stevedore_state::catalog::Table;
use stevedore_state::jobs::{self, HistoryFile};
use stevedore_state::view::ReadView;
use stevedore_types::ids::JobId;
use stevedore_types::{Result, quote};

use super::rehearsal::Rehearsal;
use super::{other_statement, table_in_sql};

const HISTORY_PAGE: usize = 500;
/// The history also lists every failed attempt.
const MAX_HISTORY_PAGES: usize = 40;

/// Those of the `columns` that are NULL in all rows of that file. None, if that is unknown.
pub(super) async fn columns_without_values(rehearsal: &Rehearsal<'_>, columns: &[String]) -> Vec<String> {
    if columns.is_empty() {
        return Vec::new();
    }
    query_columns(rehearsal, columns).await.unwrap_or_else(|error| {
        tracing::info!(%error, "the columns of the last loaded file are unknown");
        Vec::new()
    })
}

async fn query_columns(rehearsal: &Rehearsal<'_>, columns: &[String]) -> Result<Vec<String>> {
    let Rehearsal { engine, handle, copy, bound, .. } = rehearsal;
    let last = last_loaded_file(&*engine.replica.local(), &bound.table)?;
    let Some((job, file)) = last else { return Ok(Vec::new()) };
    let counts: Vec<String> =
        columns.iter().map(|name| format!("count({})::BIGINT", quote::name(name))).collect();
    let sql = format!(
        "SELECT {} FROM {} WHERE source$job = '{job}' AND source$file = {} HAVING count(*) > 0",
        counts.join(", "),
        table_in_sql(handle, copy),
        quote::literal(&file)
    );
    let batches: Vec<RecordBatch> =
        engine.execute(&other_statement(handle, sql)).await?.batches.try_collect().await?;
    let mut empty = Vec::new();
    for batch in batches.iter().filter(|batch| batch.num_rows() > 0) {
        for (name, count) in columns.iter().zip(batch.columns()) {
            if count.as_primitive_opt::<Int64Type>().is_some_and(|count| count.value(0) == 0) {
                empty.push(name.clone());
            }
        }
    }
    Ok(empty)
}

/// The last file with rows of the latest load that had any.
fn last_loaded_file(view: &dyn ReadView, table: &Table) -> Result<Option<(JobId, String)>> {
    let mut last: Option<(JobId, String)> = None;
    let mut after = None;
    for _ in 0..MAX_HISTORY_PAGES {
        let (entries, next) = jobs::load_history(view, table, after, HISTORY_PAGE)?;
        for entry in entries {
            if last.as_ref().is_some_and(|(job, _)| *job != entry.job) {
                return Ok(last);
            }
            if let HistoryFile::Taken(file) = entry.file
                && entry.snapshot_id.is_some()
                && file.rows > 0
            {
                last = Some((entry.job, file.name));
            }
        }
        after = next;
        if after.is_none() {
            break;
        }
    }
    Ok(last)
}
