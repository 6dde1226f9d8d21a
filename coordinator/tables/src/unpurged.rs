//! Records in the warehouse which loaded files PURGE has not deleted. Feature level 3.
//!
//! A load record is written before the purge, so it has only the intention. These records are the exceptions: most jobs have none.

use std::collections::HashSet;

use futures::{StreamExt, TryStreamExt};
use stevedore_cluster::supervisor::blocking;
use stevedore_state::jobs::{self, FileStatusKind, Job, PurgeOutcome};
use stevedore_state::ledger::LoadId;
use stevedore_state::view::ReadView;
use stevedore_storage::{ListOptions, Store};
use stevedore_types::ids::{FileIndex, JobId};
use stevedore_types::{Error, Result};

use crate::context::Context;

pub const FOLDER: &str = "_stevedore/unpurged";
/// Files read from the state at a time.
const PAGE: usize = 1_000;
const CONCURRENCY: usize = 32;

/// Writes the record of a job at the end of its purge. On the last try, a failure is only logged.
pub async fn record(context: &Context, job: &Job, is_last_try: bool) -> Result<()> {
    let (view, id) = (context.replica.local(), job.id);
    let files = blocking(move || remaining(&*view, id)).await??;
    if files.is_empty() {
        return Ok(());
    }
    let json = serde_json::to_vec(&(id, files))
        .map_err(|e| Error::internal(format!("encoding unpurged files: {e}")))?;
    match context.stores.warehouse().store().put(&format!("{FOLDER}/{id}"), json.into()).await {
        Err(error) if is_last_try => {
            tracing::warn!(job = %id, %error, "a restore would not know which files PURGE has kept");
            Ok(())
        }
        written => written,
    }
}

fn remaining(view: &dyn ReadView, job: JobId) -> Result<Vec<FileIndex>> {
    let (mut files, mut after) = (Vec::new(), None);
    let Some(job) = jobs::job(view, job)? else { return Ok(files) };
    loop {
        let page = jobs::file_statuses(view, &job, after, PAGE)?;
        for file in &page {
            let is_loaded = matches!(file.status, FileStatusKind::Loaded | FileStatusKind::PartiallyLoaded);
            if is_loaded && !file.purge.is_some_and(PurgeOutcome::is_gone) {
                files.push(file.file);
            }
        }
        if page.len() < PAGE {
            return Ok(files);
        }
        after = page.last().map(|file| file.file);
    }
}

/// The loads in all records.
pub async fn read_all(warehouse: &Store) -> Result<HashSet<LoadId>> {
    let reads = warehouse.list(&format!("{FOLDER}/"), ListOptions::default()).map_ok(|file| async move {
        let json = warehouse.open(&file.path, &file.version).await?.read_all(file.version.size).await?;
        serde_json::from_slice::<(JobId, Vec<FileIndex>)>(&json)
            .map_err(|e| Error::bad_data(format!("{} cannot be read: {e}", warehouse.uri(&file.path))))
    });
    let (mut reads, mut loads) = (reads.try_buffer_unordered(CONCURRENCY).boxed(), HashSet::new());
    while let Some((job, files)) = reads.try_next().await? {
        loads.extend(files.into_iter().map(|file| LoadId { job, file }));
    }
    Ok(loads)
}
