//! Gathers what the server needs to decide about the files of a load, but cannot see: above all, the directories of uploads.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use stevedore_jobs::selector::ClientFacts;
use stevedore_types::Result;
use stevedore_types::location::{directory_of, is_in_partition, job_marker_of};

use super::upload::Ready;
use super::{Load, blocking};

/// The value of [`ClientFacts::SETTING`], if the load needs one.
pub(super) async fn setting(load: &Load, ready: &Ready) -> Result<Option<String>> {
    let mut directories: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for file in &ready.sent {
        directories.entry(directory_of(&file.path).to_owned()).or_default().insert(file.path.clone());
    }
    let new_directories = blocking(move || {
        directories.retain(|directory, paths| is_new_dataset(directory, paths));
        Ok(directories.into_keys().collect())
    })
    .await?;
    Ok(ClientFacts { replaces_all_rows: load.replace, new_directories }.to_setting())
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
