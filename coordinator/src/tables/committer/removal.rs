//! The manifests of a snapshot that takes files out of a table.
//!
//! However many manifests lose files, few are written, since other commits wait meanwhile. The record of what was
//! deleted stands in manifests of its own, which readers and the next snapshot leave out unread.

use iceberg::spec::{
    Manifest, ManifestContentType, ManifestEntry, ManifestFile, ManifestWriter, SchemaRef, TableMetadata,
};
use stevedore_types::{Error, Result};

use super::manifests::{files_per_manifest, spec_of, write_manifest};
use super::snapshot::{Change, NewSnapshot};
use super::{Committer, failed};

/// What entries have in common that share a manifest.
#[derive(PartialEq)]
struct Kind {
    is_deleted: bool,
    content: ManifestContentType,
    spec_id: i32,
    /// That of their old manifest: the files may have columns that are gone by now.
    schema: SchemaRef,
}

struct OpenManifest {
    kind: Kind,
    writer: ManifestWriter,
    files: usize,
}

/// See the module.
pub(super) struct Removal<'a> {
    committer: &'a Committer,
    metadata: &'a TableMetadata,
    snapshot: &'a NewSnapshot,
    change: &'a mut Change,
    open: Vec<OpenManifest>,
    written: Vec<ManifestFile>,
}

impl<'a> Removal<'a> {
    /// The files that go are counted in `change`.
    pub(super) fn new(
        committer: &'a Committer,
        metadata: &'a TableMetadata,
        snapshot: &'a NewSnapshot,
        change: &'a mut Change,
    ) -> Self {
        Self { committer, metadata, snapshot, change, open: Vec::new(), written: Vec::new() }
    }

    /// Takes over the files of a manifest, if any of them goes. Otherwise it answers false, and the manifest stays.
    pub(super) async fn replaces(
        &mut self,
        file: &ManifestFile,
        manifest: &Manifest,
        mut goes: impl FnMut(&str) -> bool,
    ) -> Result<bool> {
        let live = manifest.entries().iter().filter(|entry| entry.is_alive()).map(AsRef::as_ref);
        let (going, staying): (Vec<&ManifestEntry>, Vec<_>) = live.partition(|entry| goes(entry.file_path()));
        if going.is_empty() {
            return Ok(false);
        }
        going.iter().for_each(|entry| self.change.removed(&entry.data_file));
        for (is_deleted, entries) in [(true, going), (false, staying)] {
            if !entries.is_empty() {
                let schema = manifest.metadata().schema().clone();
                self.add(
                    Kind { is_deleted, content: file.content, spec_id: file.partition_spec_id, schema },
                    entries,
                )
                .await?;
            }
        }
        Ok(true)
    }

    async fn add(&mut self, kind: Kind, entries: Vec<&ManifestEntry>) -> Result<()> {
        let mut open = match self.open.iter().position(|open| open.kind == kind) {
            Some(place) => self.open.remove(place),
            None => {
                let spec = spec_of(self.metadata, kind.spec_id)?;
                let writer = self.committer.manifest_writer(
                    self.metadata,
                    Some(self.snapshot),
                    &kind.schema,
                    spec,
                    kind.content,
                )?;
                OpenManifest { kind, writer, files: 0 }
            }
        };
        open.files += entries.len();
        for entry in entries {
            let (Some(added_by), Some(sequence)) = (entry.snapshot_id(), entry.sequence_number()) else {
                return Err(Error::internal(format!("{} has no sequence number", entry.file_path())));
            };
            let (file, file_sequence) =
                (entry.data_file.clone(), entry.file_sequence_number.or(Some(sequence)));
            let added = match open.kind.is_deleted {
                true => open.writer.add_delete_file(file, sequence, file_sequence),
                false => open.writer.add_existing_file(file, added_by, sequence, file_sequence),
            };
            added.map_err(|e| failed("recording a replaced file", e))?;
        }
        if open.files < files_per_manifest(&open.kind.schema) {
            self.open.push(open);
        } else {
            self.written.push(write_manifest(open.writer).await?);
        }
        Ok(())
    }

    /// The manifests that take the place of those that were replaced.
    pub(super) async fn finish(mut self) -> Result<Vec<ManifestFile>> {
        let writes: Vec<_> = self.open.into_iter().map(|open| write_manifest(open.writer)).collect();
        self.written.extend(futures::future::try_join_all(writes).await?);
        Ok(self.written)
    }
}
