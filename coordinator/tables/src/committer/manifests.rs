//! Reads and writes manifests and manifest lists. They are named as in Iceberg's Java library, which some stores require.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::try_join_all;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use iceberg::io::FileIO;
use iceberg::spec::{
    Manifest, ManifestContentType, ManifestFile, ManifestListWriter, ManifestMetadata, Schema, SchemaRef,
    SnapshotRef, TableMetadata, UNASSIGNED_SEQUENCE_NUMBER,
};
use stevedore_iceberg::manifest::{ManifestWriter, read_concurrency};
use stevedore_iceberg::partitioning;
use stevedore_iceberg::table_file::{TableFile, has_live_files};
use stevedore_types::Result;
use uuid::Uuid;

use super::snapshot::NewSnapshot;
use super::{Committer, failed};

/// Files times columns. When parsed, this many statistics take about 10 MB.
const STATISTICS_PER_MANIFEST: usize = 20_000;
/// Manifest lists read concurrently.
pub(super) const CONCURRENCY: usize = 8;

/// The maximum number of files in a new manifest, so that scan planning can read manifests in parallel. The limit is lower
/// if each file has statistics for many columns, because a manifest is held entirely in memory while it is written or read.
pub(super) fn files_per_manifest(schema: &Schema) -> usize {
    (STATISTICS_PER_MANIFEST / schema.field_id_to_name_map().len().max(1)).clamp(200, 2000)
}

impl Committer {
    /// The manifests of the current snapshot that still hold live files.
    pub(super) async fn live_manifests(&self, metadata: &TableMetadata) -> Result<Vec<ManifestFile>> {
        let Some(snapshot) = metadata.current_snapshot() else {
            return Ok(Vec::new());
        };
        let mut manifests = self.manifests_of(metadata, snapshot).await?;
        manifests.retain(has_live_files);
        Ok(manifests)
    }

    /// The manifests of a snapshot.
    pub(super) async fn manifests_of(
        &self,
        metadata: &TableMetadata,
        snapshot: &SnapshotRef,
    ) -> Result<Vec<ManifestFile>> {
        let location = snapshot.manifest_list();
        let list = self.cache.list(&self.files.table(metadata)?, metadata, snapshot).await;
        Ok(list.map_err(|e| failed(&format!("reading manifest list {location}"), e))?.to_vec())
    }

    /// The live delete files in the manifests.
    pub(super) async fn delete_files(
        &self,
        metadata: &TableMetadata,
        manifests: &[ManifestFile],
    ) -> Result<Vec<TableFile>> {
        let mut loaded = self.load_manifests(metadata, with_content(manifests, ManifestContentType::Deletes));
        let mut deletes = Vec::new();
        while let Some((file, manifest)) = loaded.try_next().await? {
            deletes.extend(TableFile::live(file, &manifest));
        }
        Ok(deletes)
    }

    pub(super) async fn load_manifest(
        &self,
        metadata: &TableMetadata,
        manifest: &ManifestFile,
    ) -> Result<Arc<Manifest>> {
        self.read_manifest(&self.files.table(metadata)?, metadata, manifest).await
    }

    async fn read_manifest(
        &self,
        io: &FileIO,
        metadata: &TableMetadata,
        manifest: &ManifestFile,
    ) -> Result<Arc<Manifest>> {
        self.cache
            .manifest_of(io, metadata, manifest)
            .await
            .map_err(|e| failed(&format!("reading manifest {}", manifest.manifest_path), e))
    }

    /// Reads manifests concurrently, and returns them in order.
    pub(super) fn load_manifests<'a>(
        &'a self,
        metadata: &'a TableMetadata,
        files: impl IntoIterator<Item = &'a ManifestFile>,
    ) -> BoxStream<'a, Result<(&'a ManifestFile, Arc<Manifest>)>> {
        let io = self.files.table(metadata);
        let load = |file| {
            let io = io.clone();
            async move { Ok((file, self.read_manifest(&io?, metadata, file).await?)) }
        };
        let files = Vec::from_iter(files);
        let concurrency = read_concurrency(files.iter().copied());
        let loads: Vec<_> = files.into_iter().map(load).collect();
        stream::iter(loads).buffered(concurrency).boxed()
    }

    /// A manifest writer for a snapshot. `None` means a future snapshot.
    pub(super) fn manifest_writer(
        &self,
        metadata: &TableMetadata,
        snapshot: Option<&NewSnapshot>,
        schema: &SchemaRef,
        spec_id: i32,
        content: ManifestContentType,
    ) -> Result<ManifestWriter> {
        let location = format!("{}/{}-m0.avro", self.manifest_directory(metadata), Uuid::new_v4());
        let output = self
            .files
            .table(metadata)?
            .new_output(&location)
            .map_err(|e| failed(&format!("writing {location}"), e))?;
        let (schema, partition_spec) = partitioning::bind(metadata, schema, spec_id)?;
        let (schema_id, format_version) = (schema.schema_id(), metadata.format_version());
        let header = ManifestMetadata { schema, schema_id, partition_spec, format_version, content };
        ManifestWriter::new(output, snapshot.map(|snapshot| snapshot.id), header)
            .map_err(|e| failed("binding the partition spec", e))
    }

    /// Writes the snapshot's remaining manifests, and caches them for the next compaction.
    pub(super) async fn write_remaining(
        &self,
        metadata: &TableMetadata,
        snapshot: &NewSnapshot,
    ) -> Result<()> {
        let io = self.files.table(metadata)?;
        let mut writes = Vec::new();
        for (location, bytes) in &snapshot.unwritten {
            writes.push(self.write_encoded(&io, location, bytes));
        }
        try_join_all(writes).await?;
        Ok(())
    }

    async fn write_encoded(&self, io: &FileIO, location: &str, bytes: &Bytes) -> Result<()> {
        let write = async { io.new_output(location)?.write(bytes.clone()).await };
        write.await.map_err(|e| failed("writing a manifest", e))?;
        self.cache.keep_manifest(io, location, bytes).await;
        Ok(())
    }

    pub(super) async fn write_manifest_list(
        &self,
        metadata: &TableMetadata,
        snapshot: &NewSnapshot,
        mut manifests: Vec<ManifestFile>,
    ) -> Result<String> {
        // The writer also assigns these sequence numbers, but not in the list that is cached for the next commit.
        for manifest in manifests.iter_mut().filter(|manifest| manifest.added_snapshot_id == snapshot.id) {
            for number in [&mut manifest.sequence_number, &mut manifest.min_sequence_number] {
                if *number == UNASSIGNED_SEQUENCE_NUMBER {
                    *number = snapshot.sequence_number;
                }
            }
        }
        let location =
            format!("{}/snap-{}-1-{}.avro", self.manifest_directory(metadata), snapshot.id, Uuid::new_v4());
        let io = self.files.table(metadata)?;
        let write = async {
            let output = io.new_output(&location)?.writer().await?;
            let NewSnapshot { id, parent, sequence_number, row_ids, .. } = *snapshot;
            let mut writer = match row_ids {
                Some((first, _)) => ManifestListWriter::v3(output, id, parent, sequence_number, Some(first)),
                None => ManifestListWriter::v2(output, id, parent, sequence_number),
            };
            writer.add_manifests(manifests.iter().cloned())?;
            writer.close().await
        };
        write.await.map_err(|e| failed(&format!("writing manifest list {location}"), e))?;
        self.cache.keep_list_of(&io, &location, manifests).await;
        Ok(location)
    }
}

pub(super) fn with_content(manifests: &[ManifestFile], content: ManifestContentType) -> Vec<&ManifestFile> {
    manifests.iter().filter(|manifest| manifest.content == content).collect()
}

pub(super) async fn write_manifest(writer: ManifestWriter) -> Result<ManifestFile> {
    writer.write().await.map_err(|e| failed("writing a manifest", e))
}
