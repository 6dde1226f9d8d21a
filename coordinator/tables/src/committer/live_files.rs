//! Inspects the data files of a table by their manifests, such as those that compaction could make cheaper to read.

use std::sync::Arc;

use futures::TryStreamExt;
use iceberg::spec::{
    DataFile, ManifestContentType, ManifestEntry, ManifestFile, ManifestStatus, SnapshotRef, Struct,
    TableMetadata, TableMetadataRef,
};
use stevedore_iceberg::position_deletes::DeleteIndex;
use stevedore_iceberg::table_file::TableFile;
use stevedore_types::schema::ColumnChange;
use stevedore_types::{Error, Result};

use super::Committer;
use super::converted_columns;
use super::layout::{cluster_key, is_repartitioned};
use super::manifests::with_content;

type FileFilter = Arc<dyn Fn(&TableFile, &LiveFile) -> bool + Send + Sync>;

/// A data file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LiveFile {
    pub location: String,
    pub bytes: u64,
    /// Its partition spec and partition.
    pub partition: (i32, Struct),
    /// Includes deleted rows.
    pub rows: u64,
    /// The number of delete files that apply to it.
    pub delete_files: u64,
    /// The number of rows in those delete files.
    pub deletes: u64,
}

impl LiveFile {
    fn of(data: &TableFile, deletes: &DeleteIndex, metadata: &TableMetadata) -> Self {
        let file = data.entry.data_file();
        let applying = deletes.of(data, metadata);
        let (delete_files, deletes) = applying.fold((0, 0), |(files, rows), delete| {
            (files + 1, delete.entry.record_count().saturating_add(rows))
        });
        Self {
            location: file.file_path().to_owned(),
            bytes: file.file_size_in_bytes(),
            partition: (data.spec_id, file.partition().clone()),
            rows: file.record_count(),
            delete_files,
            deletes,
        }
    }
}

impl Committer {
    /// The data files that are below a size or have delete files, up to an approximate limit.
    pub async fn compaction_candidates(
        &self,
        metadata: &TableMetadataRef,
        bytes: u64,
        max: usize,
    ) -> Result<Vec<LiveFile>> {
        let is_candidate: FileFilter =
            Arc::new(move |_: &TableFile, file: &LiveFile| file.bytes < bytes || file.delete_files > 0);
        self.files_where(metadata, max, is_candidate).await
    }

    /// The data files that SET PARTITION BY has left in an earlier partitioning, or that are not sorted by the cluster key.
    pub async fn misplaced_files(&self, metadata: &TableMetadataRef) -> Result<Vec<LiveFile>> {
        let is_clustered = !cluster_key(metadata).is_empty();
        let moves_files = is_repartitioned(metadata);
        if !is_clustered && !moves_files {
            return Ok(Vec::new());
        }
        let spec_id = metadata.default_partition_spec_id();
        let order_id = metadata.default_sort_order_id();
        let is_misplaced: FileFilter = Arc::new(move |data: &TableFile, _: &LiveFile| {
            let is_sorted = data.entry.data_file().sort_order_id().map(i64::from) == Some(order_id);
            (moves_files && data.spec_id != spec_id) || (is_clustered && !is_sorted)
        });
        self.files_where(metadata, usize::MAX, is_misplaced).await
    }

    /// Whether the statistics of all data files show that these columns are NULL in every row.
    pub async fn has_only_nulls(
        &self,
        metadata: &TableMetadataRef,
        changes: &[ColumnChange],
    ) -> Result<bool> {
        let ids: Vec<i32> = converted_columns(metadata, changes)?.iter().map(|column| column.id).collect();
        let may_have_values: FileFilter = Arc::new(move |data: &TableFile, _: &LiveFile| {
            let file = data.entry.data_file();
            ids.iter().any(|id| file.null_value_counts().get(id) != Some(&file.record_count()))
        });
        Ok(self.files_where(metadata, 1, may_have_values).await?.is_empty())
    }

    /// Whether all data files of the current snapshot pass a test.
    pub async fn all_live_files_pass(
        &self,
        metadata: &TableMetadata,
        passes: &mut (dyn FnMut(&DataFile) -> bool + Send),
    ) -> Result<bool> {
        let manifests = self.live_manifests(metadata).await?;
        self.all_entries(metadata, &manifests, &mut |entry| !entry.is_alive() || passes(entry.data_file()))
            .await
    }

    /// Whether all data files that a snapshot has added pass a test.
    pub async fn all_added_files_pass(
        &self,
        metadata: &TableMetadata,
        snapshot: &SnapshotRef,
        passes: &mut (dyn FnMut(&DataFile) -> bool + Send),
    ) -> Result<bool> {
        let mut manifests = self.manifests_of(metadata, snapshot).await?;
        manifests.retain(|file| file.added_snapshot_id == snapshot.snapshot_id() && file.has_added_files());
        let mut passes =
            |entry: &ManifestEntry| entry.status() != ManifestStatus::Added || passes(entry.data_file());
        self.all_entries(metadata, &manifests, &mut passes).await
    }

    async fn all_entries(
        &self,
        metadata: &TableMetadata,
        manifests: &[ManifestFile],
        passes: &mut (dyn FnMut(&ManifestEntry) -> bool + Send),
    ) -> Result<bool> {
        let mut loaded = self.load_manifests(metadata, with_content(manifests, ManifestContentType::Data));
        while let Some((_, manifest)) = loaded.try_next().await? {
            if !manifest.entries().iter().all(|entry| passes(entry)) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn files_where(
        &self,
        metadata: &TableMetadataRef,
        max: usize,
        is_wanted: FileFilter,
    ) -> Result<Vec<LiveFile>> {
        let manifests = self.live_manifests(metadata).await?;
        let deletes = Arc::new(DeleteIndex::new(self.delete_files(metadata, &manifests).await?));
        let mut loaded = self.load_manifests(metadata, with_content(&manifests, ManifestContentType::Data));
        let mut candidates = Vec::new();
        while candidates.len() < max
            && let Some((file, manifest)) = loaded.try_next().await?
        {
            let (file, deletes, metadata) = (file.clone(), deletes.clone(), metadata.clone());
            let is_wanted = is_wanted.clone();
            // Each data file is compared with each delete file that covers a whole partition.
            let found = tokio::task::spawn_blocking(move || {
                let wanted = TableFile::live(&file, &manifest).filter_map(|data| {
                    let live = LiveFile::of(&data, &deletes, &metadata);
                    is_wanted(&data, &live).then_some(live)
                });
                wanted.collect::<Vec<_>>()
            });
            candidates
                .extend(found.await.map_err(|e| Error::internal(format!("inspecting data files: {e}")))?);
        }
        Ok(candidates)
    }
}
