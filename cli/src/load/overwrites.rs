//! Finds the local partitions and job outputs in which new files have replaced all uploaded ones.
//!
//! The server does that for the files that it reads in place, but it cannot see the directory of an upload.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use stevedore_proto::v1;
use stevedore_sql::quote::literal;
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::file_identity::OnChange;
use stevedore_types::location::{directory_of, is_in_partition, job_marker_of};
use stevedore_types::uploaded_file::{split_upload_path, upload_prefix};
use stevedore_types::{Result, remedy};

use super::loaded_files::uploads_in_history;
use super::{Load, blocking, rows_of};
use crate::client::Client;

const NAMES_PER_QUERY: usize = 200;

/// The paths of files, by their directory.
type Directories = BTreeMap<String, BTreeSet<String>>;

/// Returns a warning for each such directory of the files that are `sent`.
///
/// # Errors
/// ON_WARNING names the warning. The load then fails as a whole.
pub(super) async fn check(
    client: &Client,
    load: &Load,
    table: &str,
    sent: &[v1::LocalFile],
) -> Result<Vec<Note>> {
    if load.force || load.on_change == Some(OnChange::Append) {
        return Ok(Vec::new());
    }
    let holding = load.on_warning.as_ref().filter(|rule| rule.applies_to(&Code::OVERWRITTEN_DIRECTORY));
    let gone = match vanished_files(client, table, sent).await {
        // The user may lack SELECT on the table.
        Err(error) if holding.is_none() => {
            tracing::debug!(%error, "the directories were not checked for overwrites");
            return Ok(Vec::new());
        }
        gone => gone?,
    };
    let mut notes = Vec::new();
    for (directory, paths) in gone {
        let names: Vec<String> = paths.iter().map(|path| literal(path)).collect();
        let text = remedy!(
            "directory '{}' seems rewritten: its loaded files are gone, but the table has their rows \
             (`--on-change append` accepts that); to remove them, run REVERT FILE {} IN {} FORGET",
            directory,
            names.join(", "),
            table
        );
        // The problem closes once this file is reverted.
        let file = paths.first().cloned();
        notes.push(Note::new(Diagnostic { file, ..Diagnostic::from(Code::OVERWRITTEN_DIRECTORY) }, text));
    }
    match holding.zip(notes.first()) {
        Some((rule, note)) => Err(rule.abort_error(note).hint("nothing was loaded")),
        None => Ok(notes),
    }
}

async fn vanished_files(client: &Client, table: &str, sent: &[v1::LocalFile]) -> Result<Directories> {
    let mut directories = Directories::new();
    for file in sent {
        directories.entry(directory_of(&file.path).to_owned()).or_default().insert(file.path.clone());
    }
    let directories = blocking(move || {
        directories.retain(|directory, paths| is_new_dataset(directory, paths));
        Ok(directories)
    })
    .await?;
    let mut gone = Directories::new();
    if directories.is_empty() {
        return Ok(gone);
    }
    let earlier = earlier_uploads(&directories, uploads_in_history(client, table).await?);
    let uploads: Vec<String> = earlier.keys().map(|upload| literal(upload)).collect();
    for uploads in uploads.chunks(NAMES_PER_QUERY) {
        // The history also has the files whose rows were reverted or deleted.
        let sql =
            format!("SELECT DISTINCT source$file FROM {table} WHERE source$file IN ({})", uploads.join(", "));
        for upload in rows_of(&client.query(&sql).await?)?.concat() {
            if let Some(path) = earlier.get(&upload) {
                gone.entry(directory_of(path).to_owned()).or_default().insert(path.clone());
            }
        }
    }
    Ok(gone)
}

/// Whether a directory is a partition or a job's output, and has no data files but the new ones. Blocks.
fn is_new_dataset(directory: &str, new_paths: &BTreeSet<String>) -> bool {
    let Some(first) = new_paths.first() else { return false };
    if !is_in_partition(first) && !job_marker_of(first).is_some_and(|marker| Path::new(&marker).exists()) {
        return false;
    }
    let Ok(entries) = std::fs::read_dir(directory) else { return false };
    entries.flatten().all(|entry| {
        let name = entry.file_name().to_string_lossy().into_owned();
        name.starts_with(['.', '_'])
            || new_paths.contains(&format!("{directory}{name}"))
            || entry.path().is_dir()
    })
}

/// The local path of each upload that came from one of the directories, other than those of the new files.
fn earlier_uploads(directories: &Directories, uploads: BTreeSet<String>) -> BTreeMap<String, String> {
    let mut earlier = BTreeMap::new();
    for (directory, new_paths) in directories {
        // An upload keeps the partition directories of its file, and a hash of the rest.
        let partition = directory_of(&upload_prefix(directory)).to_owned();
        for upload in uploads.range(partition.clone()..).take_while(|upload| upload.starts_with(&partition)) {
            let Some((prefix, name)) = split_upload_path(upload) else { continue };
            let path = format!("{directory}{name}");
            if upload_prefix(&path) == prefix && !new_paths.contains(&path) {
                earlier.insert(upload.clone(), path);
            }
        }
    }
    earlier
}
