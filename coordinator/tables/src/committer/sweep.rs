//! Deletes the unneeded data files of an ended job.
//!
//! Takes the warehouse, the table directory that the job wrote to, and the data files that its commit added (none if it did
//! not commit). Deletes every other file of the job. The caller must verify with a linearizable read that the job has ended;
//! a file's age is never used for that. Files that another engine or another job wrote are never touched, whatever refers to
//! them.

use std::collections::HashSet;

use futures::{StreamExt, TryStreamExt};
use stevedore_storage::{ListOptions, Store};
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::JobId;
use stevedore_types::{Error, Result};
use tokio::task::JoinSet;

/// Concurrent deletions.
const DELETES: usize = 16;

/// The last segment of a path or URI.
pub fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// Deletes the data files under `table` (relative to the warehouse) that `job` wrote and whose names are not in `kept`.
/// Returns the number deleted. Data files are named `<job>-<slice>-<attempt>-…`.
///
/// # Errors
/// Storage; earlier deletions are not undone.
pub async fn sweep_job(warehouse: &Store, table: &str, job: JobId, kept: &HashSet<String>) -> Result<u64> {
    sweep_data(warehouse, &format!("{table}/data"), job, kept).await
}

/// Like [`sweep_job`], for the directory of the data files.
pub async fn sweep_data(store: &Store, data: &str, job: JobId, kept: &HashSet<String>) -> Result<u64> {
    delete(store, &format!("{data}/{job}-"), |path| !kept.contains(file_name(path))).await
}

/// The path in a data file's description (Iceberg JSON, as the worker reported it).
pub fn path_of(data_file: &str) -> Result<String> {
    #[derive(serde::Deserialize)]
    struct DataFile {
        file_path: String,
    }
    serde_json::from_str::<DataFile>(data_file)
        .map(|file| file.file_path)
        .map_err(|e| Error::internal(format!("a reported data file cannot be read: {e}")))
}

/// Deletes the whole directory of a table that was never created, because its CREATE TABLE AS did not commit.
pub async fn sweep_table(warehouse: &Store, table: &str) -> Result<u64> {
    if table.is_empty() || table.ends_with('/') {
        return Err(Error::internal(format!("'{table}' is not a table directory")));
    }
    delete(warehouse, &format!("{table}/"), |_| true).await
}

/// The files under a directory that were written before `before_ms`.
pub async fn files_before(warehouse: &Store, folder: &str, before_ms: UnixMillis) -> Result<Vec<String>> {
    matching_files_before(warehouse, folder, before_ms, |_| true).await
}

/// Like [`files_before`], for the paths that match.
pub async fn matching_files_before(
    warehouse: &Store,
    folder: &str,
    before_ms: UnixMillis,
    matches: impl Fn(&str) -> bool,
) -> Result<Vec<String>> {
    if folder.is_empty() || folder.ends_with('/') {
        return Err(Error::internal(format!("'{folder}' is not a table directory")));
    }
    let mut files = warehouse.list(&format!("{folder}/"), ListOptions::default());
    let mut old = Vec::new();
    while let Some(file) = files.next().await.transpose()? {
        if file.version.last_modified_ms < before_ms && matches(&file.path) {
            old.push(file.path);
        }
    }
    Ok(old)
}

/// Deletes files by their paths in the warehouse.
///
/// # Errors
/// Storage; earlier deletions are not undone.
pub async fn delete_files(warehouse: &Store, paths: &[String]) -> Result<()> {
    let deletions: Vec<_> = paths.iter().map(|path| warehouse.delete(path)).collect();
    futures::stream::iter(deletions).buffer_unordered(DELETES).try_collect().await
}

async fn delete(warehouse: &Store, prefix: &str, unneeded: impl Fn(&str) -> bool) -> Result<u64> {
    // Killed workers leave unfinished uploads. Not every store can list them, and the permission is optional.
    match warehouse.abort_uploads(prefix).await {
        Ok(0) => {}
        Ok(uploads) => tracing::info!(prefix, uploads, "aborted unfinished uploads"),
        Err(error) => tracing::debug!(prefix, %error, "could not abort unfinished uploads"),
    }
    let mut files = warehouse.list(prefix, ListOptions::default());
    let mut deleting = JoinSet::new();
    let mut count = 0;
    loop {
        let next = match files.next().await {
            Some(file) => Some(file?.path),
            None => None,
        };
        let at_a_time = if next.is_some() { DELETES } else { 1 };
        while deleting.len() >= at_a_time {
            if let Some(deleted) = deleting.join_next().await {
                deleted.map_err(|e| Error::internal(format!("a deletion ended early: {e}")))??;
            }
        }
        match next {
            Some(path) if unneeded(&path) => {
                let warehouse = warehouse.clone();
                deleting.spawn(async move { warehouse.delete(&path).await });
                count += 1;
            }
            Some(_) => {}
            None => return Ok(count),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used)]
    use super::*;

    #[tokio::test]
    async fn sweep_deletes_only_orphan_files_of_the_job() {
        let store = Store::in_memory();
        let (job, other) = (JobId::generate(), JobId::generate());
        let kept = format!("{job}-0-2-0-x.parquet");
        for name in [
            kept.clone(),
            format!("{job}-0-1-0-x.parquet"),
            format!("{other}-0-1-0-x.parquet"),
            "00000-0-of-another-engine.parquet".to_owned(),
        ] {
            store.put(&format!("default/t-1/data/{name}"), "rows".into()).await.unwrap();
        }
        let kept = HashSet::from([kept]);
        assert_eq!(sweep_job(&store, "default/t-1", job, &kept).await.unwrap(), 1);
        assert_eq!(sweep_job(&store, "default/t-1", job, &kept).await.unwrap(), 0);
        let left: Vec<_> = store.list("default/t-1/", ListOptions::default()).try_collect().await.unwrap();
        assert_eq!(left.len(), 3);
        assert!(sweep_table(&store, "").await.is_err());
        assert_eq!(sweep_table(&store, "default/t-1").await.unwrap(), 3);
    }
}
