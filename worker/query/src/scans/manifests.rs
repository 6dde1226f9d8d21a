//! Finds the files of a snapshot through the table metadata, the manifest list and the manifests.
//!
//! Takes a metadata location. Returns the live data and delete files, with the information that a scan needs.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt};
use iceberg::io::FileIO;
use iceberg::spec::{Manifest, ManifestContentType, ManifestFile, SnapshotRef, TableMetadata};
use stevedore_compute::error::from_iceberg;
use stevedore_iceberg::manifest::read_concurrency;
use stevedore_iceberg::metadata_cache::MetadataCache;
use stevedore_iceberg::table_file::{TableFile, has_live_files};
use stevedore_iceberg::table_metadata::History;
use stevedore_types::error::ResultExt;
use stevedore_types::{Error, Result};

use super::row_set::RowSet;

/// Reads and caches table metadata and manifests.
#[derive(Debug)]
pub(crate) struct MetadataReader(MetadataCache);

impl MetadataReader {
    pub(crate) fn new(cache_bytes: u64) -> Self {
        Self(MetadataCache::new(cache_bytes))
    }

    /// Reads the metadata file of a table.
    pub(crate) async fn table(
        &self,
        file_io: &FileIO,
        location: &str,
        history: History,
    ) -> Result<Arc<TableMetadata>> {
        match self.0.table(file_io, location, history).await {
            Ok(metadata) => Ok(metadata),
            Err(_) if file_io.exists(location).await.is_ok_and(|exists| !exists) => Err(Error::conflict(
                format!("the table version that the query was planned on no longer exists ('{location}')"),
            )
            .hint("run the query again")
            .retryable(true)),
            Err(error) => {
                Err(from_iceberg(error).context(format!("reading the table metadata '{location}'")))
            }
        }
    }

    async fn manifest(
        &self,
        file_io: &FileIO,
        metadata: &TableMetadata,
        file: &ManifestFile,
    ) -> Result<Arc<Manifest>> {
        let manifest = self.0.manifest_of(file_io, metadata, file).await.map_err(from_iceberg);
        manifest.context(|| format!("reading the manifest '{}'", file.manifest_path))
    }

    /// The manifests of a snapshot that have live files.
    pub(super) async fn list(
        &self,
        file_io: &FileIO,
        metadata: &TableMetadata,
        snapshot: &SnapshotRef,
    ) -> Result<Vec<ManifestFile>> {
        let list = self.0.list(file_io, metadata, snapshot).await.map_err(from_iceberg);
        let list = list.context(|| format!("reading the manifest list '{}'", snapshot.manifest_list()))?;
        Ok(list.iter().filter(|manifest| has_live_files(manifest)).cloned().collect())
    }

    /// The live files of manifests.
    async fn live(
        &self,
        file_io: &FileIO,
        metadata: &TableMetadata,
        manifests: Vec<ManifestFile>,
    ) -> Result<SnapshotFiles> {
        let concurrency = read_concurrency(&manifests);
        let manifests: Vec<(ManifestFile, Arc<Manifest>)> = futures::stream::iter(manifests)
            .map(|file| async move {
                let manifest = self.manifest(file_io, metadata, &file).await?;
                Ok::<_, Error>((file, manifest))
            })
            .buffered(concurrency)
            .try_collect()
            .await?;
        let mut files = SnapshotFiles::default();
        for (file, manifest) in manifests {
            let live = TableFile::live(&file, &manifest);
            match file.content {
                ManifestContentType::Data => files.data.extend(live),
                ManifestContentType::Deletes => files.deletes.extend(live),
            }
        }
        Ok(files)
    }

    /// The live files of a snapshot.
    pub(crate) async fn files(
        &self,
        file_io: &FileIO,
        metadata: &TableMetadata,
        snapshot: &SnapshotRef,
    ) -> Result<SnapshotFiles> {
        let manifests = self.list(file_io, metadata, snapshot).await?;
        self.live(file_io, metadata, manifests).await
    }

    /// The live files of the data manifests that `wanted` marks, and all delete files that may apply to them.
    pub(super) async fn wanted_files(
        &self,
        file_io: &FileIO,
        metadata: &TableMetadata,
        manifests: Vec<ManifestFile>,
        wanted: Vec<bool>,
    ) -> Result<SnapshotFiles> {
        let (mut data, mut deletes) = (Vec::new(), Vec::new());
        for (manifest, is_wanted) in manifests.into_iter().zip(wanted) {
            match manifest.content {
                ManifestContentType::Data => data.extend(is_wanted.then_some(manifest)),
                // Even in other partitions, deleted rows must not reach a filter, which could fail on them.
                ManifestContentType::Deletes => deletes.push(manifest),
            }
        }
        let mut files = self.live(file_io, metadata, data).await?;
        let oldest = files.data.iter().map(|file| file.sequence).min().unwrap_or(i64::MAX);
        deletes.retain(|manifest| manifest.sequence_number >= oldest);
        files.deletes = self.live(file_io, metadata, deletes).await?.deletes;
        Ok(files)
    }

    /// Returns the data files that are in only one of two snapshots, each side with the delete files of its snapshot. If `from`
    /// is `None`, the comparison starts before the first snapshot. Data manifests that both snapshots share are not read.
    pub(crate) async fn changed_files(
        &self,
        file_io: &FileIO,
        metadata: &TableMetadata,
        from: Option<&SnapshotRef>,
        to: &SnapshotRef,
    ) -> Result<ChangedFiles> {
        let new = self.list(file_io, metadata, to).await?;
        let old = match from {
            Some(from) => self.list(file_io, metadata, from).await?,
            None => Vec::new(),
        };
        let paths = |manifests: &[ManifestFile]| -> HashSet<String> {
            manifests.iter().map(|manifest| manifest.manifest_path.clone()).collect()
        };
        let (in_new, in_old) = (paths(&new), paths(&old));
        let unlike = |manifests: Vec<ManifestFile>, other: &HashSet<String>| -> Vec<ManifestFile> {
            let is_unlike = |manifest: &ManifestFile| {
                manifest.content == ManifestContentType::Deletes || !other.contains(&manifest.manifest_path)
            };
            manifests.into_iter().filter(is_unlike).collect()
        };
        let mut added = self.live(file_io, metadata, unlike(new, &in_old)).await?;
        let mut removed = self.live(file_io, metadata, unlike(old, &in_new)).await?;
        let paths = |files: &SnapshotFiles| -> HashSet<String> {
            files.data.iter().map(|file| file.entry.file_path().to_owned()).collect()
        };
        let (in_added, in_removed) = (paths(&added), paths(&removed));
        added.data.retain(|file| !in_removed.contains(file.entry.file_path()));
        removed.data.retain(|file| !in_added.contains(file.entry.file_path()));
        Ok(ChangedFiles { added, removed })
    }
}

/// The data files that are in only one of two snapshots.
#[derive(Debug, Default)]
pub(crate) struct ChangedFiles {
    /// Only in the later snapshot.
    pub(crate) added: SnapshotFiles,
    /// Only in the earlier snapshot.
    pub(crate) removed: SnapshotFiles,
}

/// Live files of a snapshot.
#[derive(Debug, Default, Clone)]
pub struct SnapshotFiles {
    pub data: Vec<TableFile>,
    pub deletes: Vec<TableFile>,
    /// By location: the data files of which only some positions are read. Delete files still apply.
    pub only_rows: HashMap<String, Arc<RowSet>>,
}
