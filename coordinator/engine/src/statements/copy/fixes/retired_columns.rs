//! Finds the columns that a feed has stopped sending. A file that lacks only those shows no sign of a rename.

use arrow::array::{AsArray, RecordBatch};
use arrow::datatypes::Int64Type;
use futures::{TryStreamExt, stream};
use stevedore_jobs::planner::evolution::columns_of_files;
use stevedore_jobs::planner::plan::EvolutionPlan;
use stevedore_state::catalog::Table;
use stevedore_state::jobs::{self, FileStatus, HistoryFile};
use stevedore_state::keyed::keyed_tables_of;
use stevedore_state::view::ReadView;
use stevedore_types::drift::UnmatchedNames;
use stevedore_types::file_identity::FileEntry;
use stevedore_types::ids::JobId;
use stevedore_types::schema::field_options::FieldOptions;
use stevedore_types::{Result, quote};

use super::rehearsal::Rehearsal;
use super::{other_statement, table_in_sql};

const HISTORY_PAGE: usize = 500;
/// The history also lists every failed attempt.
const MAX_HISTORY_PAGES: usize = 100;
/// The rows of a file that is gone do not tell an empty field from a missing one. A column then counts as retired once this many
/// files have had no value for it.
const FILES_WITHOUT_VALUES: usize = 10;
const FIELD_SAMPLE: EvolutionPlan =
    EvolutionPlan { sample_files: 1, sample_records_per_file: 1_000, sample_total_records: 1_000 };

struct LoadedFile {
    job: JobId,
    status: Box<FileStatus>,
}

/// The optional columns that none of the feed's newest files had as a field. None, if that is unknown.
pub(super) async fn find_retired_columns(rehearsal: &Rehearsal<'_>, names: &UnmatchedNames) -> Vec<String> {
    if names.optional.is_empty() || names.new.is_empty() {
        return Vec::new();
    }
    absent_from_newest_files(rehearsal, names.optional.clone()).await.unwrap_or_else(|error| {
        tracing::info!(%error, "the fields of the newest loaded files are unknown");
        Vec::new()
    })
}

async fn absent_from_newest_files(rehearsal: &Rehearsal<'_>, columns: Vec<String>) -> Result<Vec<String>> {
    let loaded = loaded_files(&*rehearsal.engine.replica.local(), &rehearsal.bound.table)?;
    let newest = newest_files(rehearsal, &loaded).await?;
    let mut absent = columns_without_values(rehearsal, columns, &newest).await?;
    for file in newest {
        if absent.is_empty() {
            break;
        }
        if let Some(present) = columns_of_file(rehearsal, &file.status).await? {
            absent.retain(|column| !present.contains(column));
        } else {
            let recent: Vec<&LoadedFile> = loaded.iter().take(FILES_WITHOUT_VALUES).collect();
            absent = columns_without_values(rehearsal, absent, &recent).await?;
        }
    }
    Ok(absent)
}

/// Files can arrive late, and their names need not show their order. So this returns the newest by each order that the feed may
/// have: of loads, of names, of the names before the held file, and of snapshots.
async fn newest_files<'a>(
    rehearsal: &Rehearsal<'_>,
    loaded: &'a [LoadedFile],
) -> Result<Vec<&'a LoadedFile>> {
    let snapshot = newest_snapshot(rehearsal).await?;
    let predecessors = loaded.iter().filter(|file| file.status.path < rehearsal.file.path);
    // Of several loads of one name, `max_by_key` returns the last.
    let candidates = [
        loaded.first(),
        loaded.iter().rev().max_by_key(|file| &file.status.path),
        predecessors.rev().max_by_key(|file| &file.status.path),
        loaded.iter().find(|file| Some(&file.status.name) == snapshot.as_ref()),
    ];
    let mut newest: Vec<&LoadedFile> = candidates.into_iter().flatten().collect();
    newest.sort_by_key(|file| &file.status.path);
    newest.dedup_by_key(|file| file.status.path.clone());
    Ok(newest)
}

/// The name of a file with the greatest sequence, if the table has snapshots that are ordered by columns.
async fn newest_snapshot(rehearsal: &Rehearsal<'_>) -> Result<Option<String>> {
    let Rehearsal { engine, handle, copy, bound, metadata, .. } = rehearsal;
    let followers = keyed_tables_of(&*engine.replica.local(), bound.table.id)?;
    let mut order = Vec::new();
    if let Some(keyed) = followers.iter().find(|keyed| keyed.definition.with_ties) {
        for id in &keyed.definition.sequence {
            let name = metadata.current_schema().name_by_field_id(*id);
            order.extend(name.map(|name| format!("{} DESC NULLS LAST", quote::name(name))));
        }
    }
    if order.is_empty() {
        return Ok(None);
    }
    let table = table_in_sql(handle, copy);
    let sql = format!("SELECT source$file FROM {table} ORDER BY {} LIMIT 1", order.join(", "));
    let batches = query(rehearsal, sql).await?;
    let name =
        batches.iter().find_map(|batch| batch.columns().first()?.as_string_opt::<i32>()?.iter().next()?);
    Ok(name.map(str::to_owned))
}

/// The columns for which a loaded file has a field. `None` if the COPY can no longer read that version of it.
async fn columns_of_file(rehearsal: &Rehearsal<'_>, file: &FileStatus) -> Result<Option<Vec<String>>> {
    let Rehearsal { engine, handle, bound, metadata, schema, source, .. } = rehearsal;
    if !file.path.starts_with(&source.naming().folder) {
        return Ok(None);
    }
    let files = stream::iter([Ok(FileEntry { path: file.path.clone(), version: file.version.clone() })]);
    let group = handle.group()?;
    // It skips a file that it cannot read.
    let fields = columns_of_files(&engine.workers, &group, source, &bound.plan, &FIELD_SAMPLE, files).await?;
    let aliases = FieldOptions::from_properties(metadata.properties(), schema).aliases;
    let mut present = Vec::new();
    for column in &schema.columns {
        if aliases.names_of(&column.name).any(|name| fields.contains(name)) {
            present.push(column.name.clone());
        }
    }
    Ok(Some(present).filter(|present| !present.is_empty()))
}

/// Those of the `columns` that are NULL in all rows of the files. None, if the table has no such rows.
async fn columns_without_values(
    rehearsal: &Rehearsal<'_>,
    columns: Vec<String>,
    files: &[&LoadedFile],
) -> Result<Vec<String>> {
    if files.is_empty() {
        return Ok(Vec::new());
    }
    let counts: Vec<String> =
        columns.iter().map(|name| format!("count({})::BIGINT", quote::name(name))).collect();
    let mut conditions = Vec::new();
    for LoadedFile { job, status } in files.iter().copied() {
        conditions.push(format!("(source$job = '{job}' AND source$file = {})", quote::literal(&status.name)));
    }
    let sql = format!(
        "SELECT {} FROM {} WHERE {} HAVING count(*) > 0",
        counts.join(", "),
        table_in_sql(rehearsal.handle, rehearsal.copy),
        conditions.join(" OR ")
    );
    let mut empty = Vec::new();
    for batch in query(rehearsal, sql).await?.iter().filter(|batch| batch.num_rows() > 0) {
        for (name, count) in columns.iter().zip(batch.columns()) {
            if count.as_primitive_opt::<Int64Type>().is_some_and(|count| count.value(0) == 0) {
                empty.push(name.clone());
            }
        }
    }
    Ok(empty)
}

async fn query(rehearsal: &Rehearsal<'_>, sql: String) -> Result<Vec<RecordBatch>> {
    rehearsal.engine.execute(&other_statement(rehearsal.handle, sql)).await?.batches.try_collect().await
}

/// The files with rows of the table's recent loads, from the last to the first.
fn loaded_files(view: &dyn ReadView, table: &Table) -> Result<Vec<LoadedFile>> {
    let mut files = Vec::new();
    let mut after = None;
    for _ in 0..MAX_HISTORY_PAGES {
        let (entries, next) = jobs::load_history(view, table, after, HISTORY_PAGE)?;
        for entry in entries {
            if let HistoryFile::Taken(status) = entry.file
                && entry.snapshot_id.is_some()
                && status.rows > 0
            {
                files.push(LoadedFile { job: entry.job, status });
            }
        }
        after = next;
        if after.is_none() {
            break;
        }
    }
    // The history has the newest load first, but each load's files in their own order.
    files.chunk_by_mut(|one, other| one.job == other.job).for_each(<[LoadedFile]>::reverse);
    Ok(files)
}
