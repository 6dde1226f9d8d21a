//! Compares another engine's snapshot with its parent, because privileges and streams rely on the operation that it declares.
//!
//! Only the manifests that the two do not share are read.

use std::collections::{HashMap, HashSet};

use futures::TryStreamExt;
use iceberg::spec::{DataContentType, ManifestContentType, ManifestFile, Operation, Snapshot, TableMetadata};
use stevedore_iceberg::table_file::{TableFile, has_live_files};
use stevedore_types::privilege::Privilege;
use stevedore_types::{Error, Result};

use super::external_files::NewFiles;
use super::lost_sources::{LostSources, has_sources};
use super::same_entries::{describes, is_same_file, is_same_manifest};

#[derive(Default)]
struct Changes {
    adds_data: bool,
    /// A file that is removed, or a delete file that is added.
    removal: Option<String>,
    /// A file is kept, but described differently, so that readers could skip or misread it.
    alters: bool,
    /// The number of removed data files that have row sources.
    removed_with_sources: u64,
    adds_data_without_sources: bool,
}

/// The live files of new manifests, by path. The flag is set if the manifest list describes the file correctly.
type Listed = HashMap<String, Vec<(TableFile, bool)>>;

fn is_data(file: &TableFile) -> bool {
    file.entry.content_type() == DataContentType::Data
}

impl NewFiles<'_> {
    /// Returns the privilege that a snapshot needs beyond those of its operation. `parent` is either new too, or in the base.
    ///
    /// # Errors
    /// Invalid input for an append that removes rows; storage.
    pub(super) async fn check_operation(
        &self,
        metadata: &TableMetadata,
        snapshot: &Snapshot,
        parent: Option<&Snapshot>,
    ) -> Result<Option<Privilege>> {
        let operation = &snapshot.summary().operation;
        if matches!(operation, Operation::Overwrite | Operation::Replace) {
            return Ok(None);
        }
        let is_append = *operation == Operation::Append;
        let Changes { adds_data, removal, alters, .. } =
            self.changes(metadata, snapshot, parent, is_append).await?;
        match removal {
            _ if *operation == Operation::Delete => Ok(adds_data.then_some(Privilege::Insert)),
            None => Ok(alters.then_some(Privilege::Delete)),
            Some(removal) => Err(Error::invalid(format!(
                "snapshot {} is an append, but {removal}",
                snapshot.snapshot_id()
            ))
            .hint("commit it as an overwrite, which needs INSERT and DELETE")),
        }
    }

    /// Compares the current snapshots of both versions, so it also finds a rewrite that was first committed to a branch.
    pub(super) async fn lost_sources(&self, metadata: &TableMetadata) -> Result<Option<LostSources>> {
        let (Some(old), Some(new)) = (self.base.current_snapshot(), metadata.current_snapshot()) else {
            return Ok(None);
        };
        // A rollback rewrites nothing.
        if new.sequence_number() <= old.sequence_number() {
            return Ok(None);
        }
        let changes = self.changes(metadata, new, Some(&**old), false).await?;
        let lost = LostSources { snapshot_id: new.snapshot_id(), data_files: changes.removed_with_sources };
        Ok((lost.data_files > 0 && changes.adds_data_without_sources).then_some(lost))
    }

    async fn changes(
        &self,
        metadata: &TableMetadata,
        snapshot: &Snapshot,
        parent: Option<&Snapshot>,
        stops_at_removal: bool,
    ) -> Result<Changes> {
        let is_committed =
            parent.is_some_and(|parent| self.base.snapshot_by_id(parent.snapshot_id()).is_some());
        let (parent_reader, parent_table) =
            if is_committed { (self.committer, self.base) } else { (&self.reader, metadata) };
        let mut old = match parent {
            Some(parent) => parent_reader.manifests_of(parent_table, &parent.clone().into()).await?,
            None => Vec::new(),
        };
        old.retain(has_live_files);
        let data = old.iter().filter(|manifest| manifest.content == ManifestContentType::Data);
        let oldest_data = data.map(|manifest| manifest.min_sequence_number).min().unwrap_or(i64::MAX);
        let new = self.reader.manifests_of(metadata, &snapshot.clone().into()).await?;
        let mut changes = Changes::default();
        let (dropped, added) = changes.unshared(old, new);
        let mut listed = Listed::new();
        let mut loaded = self.reader.load_manifests(metadata, &added);
        while let Some((list_entry, manifest)) = loaded.try_next().await? {
            if dropped.is_empty() {
                TableFile::live(list_entry, &manifest).for_each(|file| changes.add(&file));
                continue;
            }
            let is_described = describes(list_entry, &manifest);
            for file in TableFile::live(list_entry, &manifest) {
                listed.entry(file.entry.file_path().to_owned()).or_default().push((file, is_described));
            }
        }
        let mut loaded = parent_reader.load_manifests(parent_table, &dropped);
        while !(stops_at_removal && changes.removal.is_some())
            && let Some((list_entry, manifest)) = loaded.try_next().await?
        {
            TableFile::live(list_entry, &manifest)
                .for_each(|file| changes.find(&file, &mut listed, oldest_data, metadata));
        }
        listed.values().flatten().for_each(|(file, _)| changes.add(file));
        Ok(changes)
    }
}

impl Changes {
    /// Returns the manifests that only the old list has, and those that only the new one has.
    fn unshared(
        &mut self,
        old: Vec<ManifestFile>,
        mut new: Vec<ManifestFile>,
    ) -> (Vec<ManifestFile>, Vec<ManifestFile>) {
        let mut dropped: HashMap<String, Vec<ManifestFile>> = HashMap::new();
        for manifest in old.into_iter().rev() {
            dropped.entry(manifest.manifest_path.clone()).or_default().push(manifest);
        }
        let mut seen = HashSet::new();
        new.retain(|manifest| {
            let is_repeated = !seen.insert(manifest.manifest_path.clone());
            let shared = dropped.get_mut(&manifest.manifest_path).and_then(Vec::pop);
            // Readers cache a manifest by its path, with the values that it inherits from any one of its list entries.
            self.alters |= shared.as_ref().map_or(is_repeated, |old| !is_same_manifest(old, manifest));
            shared.is_none()
        });
        (dropped.into_values().flatten().collect(), new)
    }

    /// Takes a file of the parent out of `listed`.
    fn find(&mut self, old: &TableFile, listed: &mut Listed, oldest_data: i64, table: &TableMetadata) {
        let path = old.entry.file_path();
        match listed.get_mut(path).filter(|copies| !copies.is_empty()) {
            Some(copies) => {
                let same = copies
                    .iter()
                    .position(|(new, is_described)| *is_described && is_same_file(old, new, table));
                self.alters |= same.is_none();
                copies.swap_remove(same.unwrap_or(0));
            }
            // Java's appends drop the delete files that are older than all data.
            None if !is_data(old) && old.sequence < oldest_data => {}
            None => {
                self.removed_with_sources += u64::from(is_data(old) && has_sources(old));
                self.removal.get_or_insert_with(|| format!("it lacks its parent's file '{path}'"));
            }
        }
    }

    fn add(&mut self, file: &TableFile) {
        if is_data(file) {
            self.adds_data = true;
            self.adds_data_without_sources |= !has_sources(file);
        } else {
            self.removal
                .get_or_insert_with(|| format!("it adds the delete file '{}'", file.entry.file_path()));
        }
    }
}
