//! Writes the manifests of a snapshot that removes files from a table, or adds delete files.
//!
//! Other commits wait during this, so few manifests are written, however many lose files. The entries of deleted files go
//! into separate manifests, which readers and the next snapshot skip without reading.

use std::collections::HashSet;

use iceberg::spec::{
    DataFile, Manifest, ManifestContentType, ManifestEntry, ManifestFile, SchemaRef, TableMetadata,
};
use stevedore_iceberg::manifest::ManifestWriter;
use stevedore_types::Result;

use super::manifests::{files_per_manifest, write_manifest};
use super::snapshot::{Change, NewSnapshot};
use super::{Committer, failed};

/// A manifest with fewer live files is cheap to write again.
const FEW_FILES: u32 = 100;
/// The number of such manifests, of data or of deletes, from which they are merged.
const MANY_MANIFESTS: usize = 8;

/// What the entries of one manifest must have in common.
#[derive(PartialEq)]
struct Kind {
    is_deleted: bool,
    content: ManifestContentType,
    spec_id: i32,
    /// The schema of their old manifest, since the files may have columns that were dropped later.
    schema: SchemaRef,
}

struct OpenManifest {
    kind: Kind,
    writer: ManifestWriter,
    files: usize,
}

pub(super) struct Removal<'a> {
    committer: &'a Committer,
    metadata: &'a TableMetadata,
    snapshot: &'a mut NewSnapshot,
    change: &'a mut Change,
    open: Vec<OpenManifest>,
    /// The manifests to take over even if they lose no file.
    merged: HashSet<String>,
    written: Vec<ManifestFile>,
}

impl<'a> Removal<'a> {
    /// Removed files are counted in `change`.
    pub(super) fn new(
        committer: &'a Committer,
        metadata: &'a TableMetadata,
        snapshot: &'a mut NewSnapshot,
        change: &'a mut Change,
    ) -> Self {
        Self {
            committer,
            metadata,
            snapshot,
            change,
            open: Vec::new(),
            merged: HashSet::new(),
            written: Vec::new(),
        }
    }

    /// Makes [`Self::replaces`] take over the small ones of these manifests, if there are many.
    pub(super) fn merge_small(&mut self, manifests: &[&ManifestFile]) {
        let files = |file: &ManifestFile| file.added_files_count?.checked_add(file.existing_files_count?);
        let small = manifests.iter().filter(|file| files(file).is_some_and(|files| files < FEW_FILES));
        if small.clone().count() >= MANY_MANIFESTS {
            self.merged.extend(small.map(|file| file.manifest_path.clone()));
        }
    }

    pub(super) async fn add_delete_file(&mut self, file: DataFile, spec_id: i32) -> Result<()> {
        self.change.added(&file);
        let schema = self.metadata.current_schema().clone();
        let mut open =
            self.take(Kind { is_deleted: false, content: ManifestContentType::Deletes, spec_id, schema })?;
        open.files += 1;
        open.writer.add_new(file).map_err(|e| failed("adding a delete file", e))?;
        self.put_back(open).await
    }

    /// Takes over a manifest's entries if any of its files is removed. Otherwise returns false, and the manifest is kept.
    pub(super) async fn replaces(
        &mut self,
        file: &ManifestFile,
        manifest: &Manifest,
        mut goes: impl FnMut(&str) -> bool,
    ) -> Result<bool> {
        let live = manifest.entries().iter().filter(|entry| entry.is_alive()).map(AsRef::as_ref);
        let (going, staying): (Vec<&ManifestEntry>, Vec<_>) = live.partition(|entry| goes(entry.file_path()));
        if going.is_empty() && !self.merged.contains(&file.manifest_path) {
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
        let mut open = self.take(kind)?;
        open.files += entries.len();
        for entry in entries {
            open.writer
                .carry_over(entry, open.kind.is_deleted)
                .map_err(|e| failed("recording a replaced file", e))?;
        }
        self.put_back(open).await
    }

    fn take(&mut self, kind: Kind) -> Result<OpenManifest> {
        Ok(match self.open.iter().position(|open| open.kind == kind) {
            Some(place) => self.open.remove(place),
            None => {
                let writer = self.committer.manifest_writer(
                    self.metadata,
                    Some(&*self.snapshot),
                    &kind.schema,
                    kind.spec_id,
                    kind.content,
                )?;
                OpenManifest { kind, writer, files: 0 }
            }
        })
    }

    async fn put_back(&mut self, open: OpenManifest) -> Result<()> {
        if open.files < files_per_manifest(&open.kind.schema) {
            self.open.push(open);
        } else {
            self.written.push(write_manifest(open.writer).await?);
        }
        Ok(())
    }

    /// Returns the replacement manifests. Those that are not full are left to the snapshot to write, which saves a round trip.
    pub(super) async fn finish(mut self) -> Result<Vec<ManifestFile>> {
        let encodings: Vec<_> = self.open.into_iter().map(|open| open.writer.encode()).collect();
        let encoded = futures::future::try_join_all(encodings).await;
        for (file, _, bytes) in encoded.map_err(|e| failed("writing a manifest", e))? {
            self.snapshot.unwritten.push((file.manifest_path.clone(), bytes.into()));
            self.written.push(file);
        }
        Ok(self.written)
    }
}
