//! START_WITH = NEW: records and recognizes the files that existed when a pipe was created.

use std::sync::Arc;

use futures::TryStreamExt;
use sha2::{Digest, Sha256};
use stevedore_cluster::replica::Replica;
use stevedore_cluster::supervisor::blocking;
use stevedore_state::pipes::{self, Baseline, Origin, Pipe, PipeChange, PipeFile};
use stevedore_storage::{ListOptions, MarkerFiles};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::file_identity::{FileEntry, FileVersion};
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
    let mut existence = Existence::at(replica.clock().to_real_ms(pipe.created_on_ms), bound);
    while let Some(file) = files.try_next().await? {
        let is_covered = earlier.as_ref().is_some_and(|earlier| file.path.starts_with(&earlier.prefix));
        if !is_covered && existence.includes(&file).await? {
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

/// Decides whether a file existed at some time. Under SKIP_DELIVERY its marker must have existed too, or the pipe would load only
/// the rest of a delivery that was arriving.
struct Existence<'a> {
    time_ms: UnixMillis,
    bound: &'a BoundPipe,
    markers: Option<MarkerFiles>,
    /// The path of the last marker, and whether it existed.
    last: (String, bool),
}

impl<'a> Existence<'a> {
    fn at(time_ms: UnixMillis, bound: &'a BoundPipe) -> Self {
        let markers = bound.markers().filter(|_| bound.rules.skips_deliveries);
        Self { time_ms, bound, markers, last: Default::default() }
    }

    async fn includes(&mut self, file: &FileEntry) -> Result<bool> {
        if file.version.last_modified_ms > self.time_ms {
            return Ok(false);
        }
        let (Some(markers), Some(name)) = (&mut self.markers, &self.bound.scope.marker_file) else {
            return Ok(true);
        };
        let Some(directory) = markers.directory_of(&file.path).await? else { return Ok(false) };
        let path = format!("{directory}{name}");
        if self.last.0 != path {
            let marker = self.bound.source.store.head(&path).await?;
            self.last = (path, marker.version.last_modified_ms <= self.time_ms);
        }
        Ok(self.last.1)
    }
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
