//! Checks that the files which a version adds to its table still exist.

use futures::{StreamExt, TryStreamExt, stream};
use iceberg::spec::{ManifestStatus, TableMetadata};
use stevedore_types::Result;

use super::inline_record::InlineRecord;
use super::load_record::Line;
use super::{Committer, failed, load_record};

/// Files checked concurrently.
const CONCURRENCY: usize = 32;

impl Committer {
    /// Whether everything exists that the version at `location` adds to the one at `parent`. The files of a failed commit
    /// are deleted in no particular order, and its metadata file may outlive them.
    pub async fn has_added_files(&self, location: &str, parent: &str) -> Result<bool> {
        let (metadata, parent) = (self.load(location).await?, self.load(parent).await?);
        let snapshot = metadata.current_snapshot();
        let Some(snapshot) =
            snapshot.filter(|_| metadata.current_snapshot_id() != parent.current_snapshot_id())
        else {
            return Ok(true);
        };
        if !self.exists(snapshot.manifest_list()).await?
            || !self.has_added_records(&metadata, &parent).await?
        {
            return Ok(false);
        }
        let mut manifests = self.manifests_of(&metadata, snapshot).await?;
        manifests.retain(|manifest| manifest.added_snapshot_id == snapshot.snapshot_id());
        if !self.all_exist(manifests.iter().map(|manifest| manifest.manifest_path.clone()).collect()).await? {
            return Ok(false);
        }
        let mut files = Vec::new();
        let mut loaded = self.load_manifests(&metadata, &manifests);
        while let Some((_, manifest)) = loaded.try_next().await? {
            let added = manifest.entries().iter().filter(|entry| entry.status() == ManifestStatus::Added);
            files.extend(added.map(|entry| entry.file_path().to_owned()));
        }
        self.all_exist(files).await
    }

    async fn has_added_records(&self, metadata: &TableMetadata, parent: &TableMetadata) -> Result<bool> {
        let name = load_record::newest(metadata).filter(|name| Some(*name) != load_record::newest(parent));
        let Some(name) = name else { return Ok(true) };
        let Some(mut lines) = self.read_record(metadata, name).await? else { return Ok(false) };
        match (lines.next().transpose()?, InlineRecord::of(parent)) {
            // The commit has moved its parent's inline record to a file.
            (Some(Line::After(previous)), Some(inline)) if previous != inline.previous => {
                self.exists(&load_record::location(metadata, &previous)).await
            }
            _ => Ok(true),
        }
    }

    pub(crate) async fn exists(&self, location: &str) -> Result<bool> {
        self.files
            .only(location)
            .exists(location)
            .await
            .map_err(|e| failed(&format!("checking {location}"), e))
    }

    async fn all_exist(&self, locations: Vec<String>) -> Result<bool> {
        let exists = |location: String| async move { self.exists(&location).await };
        stream::iter(locations).map(exists).buffer_unordered(CONCURRENCY).try_all(std::future::ready).await
    }
}
