//! Finds the newest files that a table has loaded, with which a held file is compared.

use arrow::array::AsArray;
use stevedore_state::catalog::Table;
use stevedore_state::jobs::{self, FileStatus, HistoryFile};
use stevedore_state::keyed::keyed_tables_of;
use stevedore_state::view::ReadView;
use stevedore_types::ids::JobId;
use stevedore_types::{Result, quote};

use super::rehearsal::Rehearsal;
use super::table_in_sql;

const HISTORY_PAGE: usize = 500;
/// The history also lists every failed attempt.
const MAX_HISTORY_PAGES: usize = 100;

pub(super) struct LoadedFile {
    job: JobId,
    pub(super) status: Box<FileStatus>,
}

/// The SQL condition for the rows of the files.
pub(super) fn rows_of(files: &[&LoadedFile]) -> String {
    let mut conditions = Vec::new();
    for LoadedFile { job, status } in files.iter().copied() {
        conditions.push(format!("(source$job = '{job}' AND source$file = {})", quote::literal(&status.name)));
    }
    conditions.join(" OR ")
}

/// Files can arrive late, and their names need not show their order. So this returns the newest by each order that the feed may
/// have: of loads, of names, of the names before the held file, and of snapshots.
pub(super) async fn newest_files<'a>(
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
    let batches = rehearsal.query(sql).await?;
    let name =
        batches.iter().find_map(|batch| batch.columns().first()?.as_string_opt::<i32>()?.iter().next()?);
    Ok(name.map(str::to_owned))
}

/// The files with rows of the table's recent loads, from the last to the first.
pub(super) fn loaded_files(view: &dyn ReadView, table: &Table) -> Result<Vec<LoadedFile>> {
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
