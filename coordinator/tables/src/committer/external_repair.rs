//! Repairs the manifests and manifest lists that ClickHouse 26.3 commits.
//!
//! Its manifests state no format version, and their paths lack the scheme and the bucket. Its lists are not valid Avro if another
//! engine wrote the parent's. Rejecting them would lose rows silently, because ClickHouse then reports success.

use iceberg::TableUpdate;
use iceberg::io::FileIO;
use iceberg::spec::{
    FormatVersion, Manifest, ManifestFile, ManifestListWriter, ManifestMetadata, ManifestStatus, Snapshot,
    TableMetadata,
};
use stevedore_cluster::supervisor::blocking;
use stevedore_iceberg::manifest::ManifestWriter;
use stevedore_iceberg::{manifest_list, name_mapping};
use stevedore_types::Result;

use super::external_files::NewFiles;
use super::failed;

const SUFFIX: &str = ".repaired.avro";

impl NewFiles<'_> {
    /// For a snapshot that has failed its checks. Returns whether its manifest list was replaced.
    pub(super) async fn recover_list(&self, snapshot: &Snapshot) -> Result<bool> {
        let parent = snapshot.parent_snapshot_id().and_then(|id| self.base.snapshot_by_id(id));
        let Some(parent) = parent.filter(|_| self.base.format_version() == FormatVersion::V2) else {
            return Ok(false);
        };
        let io = self.reader.files.table(self.base)?;
        let Ok((own, inherited)) = tokio::try_join!(read_list(&io, snapshot), read_list(&io, parent)) else {
            return Ok(false);
        };
        let Some(files) = blocking(move || manifest_list::recover(&own, &inherited)).await? else {
            return Ok(false);
        };
        let replaced = replace_list(&io, snapshot, files).await;
        replaced.map(|()| true).map_err(|e| failed(&format!("repairing {}", snapshot.manifest_list()), e))
    }

    /// Call it after the snapshot's checks. The manifest list keeps its location, which identifies a repeated commit.
    ///
    /// Such a snapshot's data files have no field ids, so this returns the update that gives the table a name mapping.
    pub(super) async fn repair(
        &self,
        metadata: &TableMetadata,
        snapshot: &Snapshot,
    ) -> Result<Option<TableUpdate>> {
        if metadata.format_version() != FormatVersion::V2 {
            return Ok(None);
        }
        let io = self.reader.files.table(metadata)?;
        let not_written = |e| failed(&format!("repairing {}", snapshot.manifest_list()), e);
        let mut files = self.reader.manifests_of(metadata, &snapshot.clone().into()).await?;
        let mut is_changed = false;
        for file in files.iter_mut().filter(|file| is_added_by(file, snapshot)) {
            let manifest = self.reader.load_manifest(metadata, file).await?;
            if needs_repair(&manifest) {
                *file = write_copy(&io, file, &manifest).await.map_err(not_written)?;
                is_changed = true;
            }
        }
        // An earlier attempt of this commit may have replaced the list.
        let is_repaired =
            |file: &ManifestFile| is_added_by(file, snapshot) && file.manifest_path.ends_with(SUFFIX);
        if !is_changed && !files.iter().any(is_repaired) {
            return Ok(None);
        }
        let mapping =
            name_mapping::covering(metadata.properties(), metadata.current_schema().as_struct().fields())?;
        if is_changed {
            replace_list(&io, snapshot, files).await.map_err(not_written)?;
        }
        Ok(Some(TableUpdate::SetProperties { updates: [mapping].into() }))
    }
}

fn is_added_by(file: &ManifestFile, snapshot: &Snapshot) -> bool {
    (file.added_snapshot_id, file.sequence_number) == (snapshot.snapshot_id(), snapshot.sequence_number())
}

fn needs_repair(manifest: &Manifest) -> bool {
    manifest.metadata().format_version == FormatVersion::V1
        && manifest.entries().iter().all(|entry| entry.status == ManifestStatus::Added)
}

/// Reading the manifest has completed its paths.
async fn write_copy(io: &FileIO, file: &ManifestFile, manifest: &Manifest) -> iceberg::Result<ManifestFile> {
    let output = io.new_output(format!("{}{SUFFIX}", file.manifest_path))?;
    let header = ManifestMetadata { format_version: FormatVersion::V2, ..manifest.metadata().clone() };
    let mut writer = ManifestWriter::new(output, Some(file.added_snapshot_id), header)?;
    manifest.entries().iter().try_for_each(|entry| writer.add_new(entry.data_file.clone()))?;
    writer.write().await
}

async fn read_list(io: &FileIO, snapshot: &Snapshot) -> iceberg::Result<bytes::Bytes> {
    io.new_input(snapshot.manifest_list())?.read().await
}

async fn replace_list(io: &FileIO, snapshot: &Snapshot, files: Vec<ManifestFile>) -> iceberg::Result<()> {
    let output = io.new_output(snapshot.manifest_list())?.writer().await?;
    let (id, parent) = (snapshot.snapshot_id(), snapshot.parent_snapshot_id());
    let mut writer = ManifestListWriter::v2(output, id, parent, snapshot.sequence_number());
    writer.add_manifests(files.into_iter())?;
    writer.close().await.map(drop)
}
