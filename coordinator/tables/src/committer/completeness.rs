//! Checks that the files which a version adds to its table still exist.

use futures::{StreamExt, TryStreamExt, stream};
use iceberg::spec::ManifestStatus;
use stevedore_types::Result;

use super::{Committer, failed, load_record};

/// Files checked concurrently.
const CONCURRENCY: usize = 32;

impl Committer {
    /// Whether everything exists that the version at `location` adds to the one at `parent`. The files of a failed commit
    /// are deleted in no particular order, and its metadata file may outlive them.
    #[doc(hidden)]
    pub async fn has_added_files(&self, location: &str, parent: &str) -> Result<bool> {
        let (metadata, parent) = (self.load(location).await?, self.load(parent).await?);
        let snapshot = metadata.current_snapshot();
        let Some(snapshot) =
            snapshot.filter(|_| metadata.current_snapshot_id() != parent.current_snapshot_id())
        else {
            return Ok(true);
        };
        let record =
            load_record::newest(&metadata).filter(|name| Some(*name) != load_record::newest(&parent));
        let mut files = vec![snapshot.manifest_list().to_owned()];
        files.extend(record.map(|name| load_record::location(&metadata, name)));
        if !self.all_exist(files).await? {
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
