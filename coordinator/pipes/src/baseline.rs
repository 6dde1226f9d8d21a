//! START_WITH = NEW: records and recognizes the files that existed when a pipe was created.

use std::sync::Arc;

use futures::TryStreamExt;
use sha2::{Digest, Sha256};
use stevedore_cluster::replica::Replica;
use stevedore_cluster::supervisor::blocking;
use stevedore_state::pipes::{self, Baseline, Origin, Pipe, PipeChange, PipeFile};
use stevedore_storage::ListOptions;
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::file_identity::FileVersion;
use stevedore_types::location::aliases::is_same_bucket;

use crate::bound::BoundPipe;

/// Hashes in one command.
const PAGE: usize = 1_500;

/// Uses only what a listing and a request for one file agree on.
fn hash(path: &str, version: &FileVersion) -> u64 {
    let tag = version.etag.clone().unwrap_or_else(|| version.last_modified_ms.div_euclid(1_000).to_string());
    let digest = Sha256::digest(format!("{path}\0{}\0{tag}", version.size));
    digest.first_chunk().copied().map_or(0, u64::from_be_bytes)
}

/// A pipe whose location changes keeps its starting point for the files that it has selected before.
pub(crate) async fn record(replica: &Replica, pipe: &Pipe, bound: &BoundPipe) -> Result<()> {
    let (store, prefix) = (bound.scope.store.clone(), bound.scope.prefix.clone());
    let (view, id) = (replica.local(), pipe.id);
    let earlier =
        pipes::progress(&*view, id)?.baseline.filter(|earlier| is_same_bucket(&earlier.store, &store));
    let pages = blocking(move || pipes::baseline_pages(&*view, id)).await??;
    let has_new_endpoint = earlier.as_ref().is_some_and(|earlier| earlier.store != store);
    let mut files = bound.source.store.list(&prefix, ListOptions::default());
    let (mut page, mut hashes) = (if earlier.is_some() { pages } else { 0 }, Vec::new());
    while let Some(file) = files.try_next().await? {
        let is_covered = earlier.as_ref().is_some_and(|earlier| file.path.starts_with(&earlier.prefix));
        if !is_covered && file.version.last_modified_ms <= replica.clock().to_real_ms(pipe.created_on_ms) {
            hashes.push(hash(&file.path, &file.version));
        }
        if hashes.len() == PAGE {
            let hashes = std::mem::take(&mut hashes);
            replica
                .propose(pipe.change(PipeChange::RecordBaseline { page, hashes, last: earlier.clone() }))
                .await?;
            page += 1;
        }
    }
    // Files that were copied to another store have new times.
    let until_ms = if has_new_endpoint { replica.now_ms() } else { pipe.created_on_ms };
    let last = Some(Baseline {
        store,
        prefix,
        until_ms: until_ms.max(earlier.map_or(0, |earlier| earlier.until_ms)),
    });
    replica.propose(pipe.change(PipeChange::RecordBaseline { page, hashes, last })).await.map(drop)
}

/// The files of a pipe's baseline. The default has none.
#[derive(Clone, Default)]
pub(crate) struct ExistingFiles {
    hashes: Arc<Vec<u64>>,
    until_ms: UnixMillis,
}

impl ExistingFiles {
    pub(crate) async fn read(replica: &Replica, pipe: &Pipe) -> Result<Self> {
        let (view, id) = (replica.local(), pipe.id);
        let Some(Baseline { until_ms, .. }) = pipes::progress(&*view, id)?.baseline else {
            return Ok(Self::default());
        };
        let hashes = blocking(move || pipes::baseline_hashes(&*view, id)).await??;
        Ok(Self { hashes: Arc::new(hashes), until_ms })
    }

    pub(crate) fn contains(&self, path: &str, version: &FileVersion) -> bool {
        version.last_modified_ms <= self.until_ms && self.hashes.binary_search(&hash(path, version)).is_ok()
    }

    /// Files that a user has named are not excluded, nor are those that were pending when the pipe was replaced.
    pub(crate) fn excludes(&self, file: &PipeFile, version: &FileVersion) -> bool {
        file.origin < Origin::Request
            && file.received_on_ms >= self.until_ms
            && self.contains(&file.path, version)
    }
}
