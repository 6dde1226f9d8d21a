//! Finds the data files of a table's current snapshot that compaction could make cheaper to read.

use std::sync::Arc;

use futures::TryStreamExt;
use iceberg::spec::{ManifestContentType, Struct, TableMetadata, TableMetadataRef};
use stevedore_iceberg::position_deletes::DeleteIndex;
use stevedore_iceberg::table_file::TableFile;
use stevedore_types::{Error, Result};

use super::Committer;
use super::manifests::with_content;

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
        let manifests = self.live_manifests(metadata).await?;
        let deletes = Arc::new(DeleteIndex::new(self.delete_files(metadata, &manifests).await?));
        let mut loaded = self.load_manifests(metadata, with_content(&manifests, ManifestContentType::Data));
        let mut candidates = Vec::new();
        while candidates.len() < max
            && let Some((file, manifest)) = loaded.try_next().await?
        {
            let (file, deletes, metadata) = (file.clone(), deletes.clone(), metadata.clone());
            // Each data file is compared with each delete file that covers a whole partition.
            let found = tokio::task::spawn_blocking(move || {
                let files =
                    TableFile::live(&file, &manifest).map(|data| LiveFile::of(&data, &deletes, &metadata));
                files.filter(|file| file.bytes < bytes || file.delete_files > 0).collect::<Vec<_>>()
            });
            candidates
                .extend(found.await.map_err(|e| Error::internal(format!("inspecting data files: {e}")))?);
        }
        Ok(candidates)
    }
}
