//! Plans versions in which data files are replaced or gain delete files: DELETE, UPDATE and MERGE INTO, and compaction.

use std::collections::{HashMap, HashSet};

use futures::TryStreamExt;
use iceberg::spec::{
    ManifestContentType, ManifestFile, Operation, SnapshotRef, TableMetadata, TableMetadataRef,
};
use stevedore_iceberg::position_deletes::{self, DeleteIndex, ReportedDeletes};
use stevedore_iceberg::table_file::{TableFile, has_live_files};
use stevedore_types::{Error, Result};

use super::manifests::with_content;
use super::removal::Removal;
use super::snapshot::NewSnapshot;
use super::{Append, Committer, PendingCommit, check_rewritable};

/// Whether the replacement files have the same rows as the files that they replace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RewrittenRows {
    /// All rows are unchanged.
    Same,
    /// A statement has changed some.
    Changed,
}

fn moved() -> Error {
    Error::conflict("rows that the statement changes were changed by a concurrent commit")
        .hint("nothing was changed; run the statement again")
}

/// The data files that lose rows, by location. Each has its new delete file, or is removed.
type Affected = HashMap<String, Option<ReportedDeletes>>;

/// Separates a job's delete files from the data files that it adds.
fn split(append: &Append, removed: &[String]) -> Result<(Append, Affected)> {
    let mut affected: Affected = removed.iter().map(|location| (location.clone(), None)).collect();
    let mut append = append.clone();
    for json in append.data_files.extract_if(.., |json| position_deletes::is_reported(json)) {
        let delete = ReportedDeletes::from_json(&json)?;
        let data_file = delete.deletes_from.clone();
        if affected.insert(data_file.clone(), Some(delete)).is_some() {
            return Err(Error::internal(format!("two slices changed data file {data_file}")));
        }
    }
    Ok((append, affected))
}

impl Committer {
    /// Plans a version in which the new data files replace those in `removed`, and the rows that the delete files among them name.
    /// The affected files were read in the snapshot `base`. The table may have changed since, but these must be unchanged.
    ///
    /// # Errors
    /// Conflict if an affected file is gone, or has other delete files than in `base`; as [`Committer::plan_append`].
    pub async fn plan_rewrite(
        &self,
        metadata: &TableMetadataRef,
        append: &Append,
        removed: &[String],
        base: Option<i64>,
        rows: RewrittenRows,
    ) -> Result<PendingCommit> {
        check_rewritable(metadata)?;
        let (append, affected) = split(append, removed)?;
        let (table, files) = self.prepare_base(metadata, &append).await?;
        let metadata = &table.metadata;
        let base = base.map(|id| metadata.snapshot_by_id(id).ok_or_else(moved)).transpose()?;
        let operation = match (affected.is_empty(), files.is_empty()) {
            _ if rows == RewrittenRows::Same => Operation::Replace,
            (true, _) => Operation::Append,
            (false, true) => Operation::Delete,
            (false, false) => Operation::Overwrite,
        };
        let mut snapshot = NewSnapshot::new(metadata, append.now_ms).keeping_lineage();
        let mut change = files.change().clone();
        let mut live = self.live_manifests(metadata).await?;
        let (replacing, kept) = if affected.is_empty() {
            self.merge_in_background(metadata, &snapshot, &mut live);
            (Vec::new(), live)
        } else {
            let removal = Removal::new(self, metadata, &mut snapshot, &mut change);
            self.without(metadata, &live, affected, base, removal).await?
        };
        let mut manifests = self.write_added(metadata, &mut snapshot, &files).await?;
        manifests.extend(replacing);
        let written = locations(&manifests);
        manifests.extend(kept);
        self.finish_snapshot(table, &[&append], snapshot, operation, change, manifests, written).await
    }

    /// Removes data files from the `live` manifests and adds delete files. Also removes the delete files that are superseded or
    /// apply to no remaining data file. Returns the newly written manifests, and those that are kept.
    async fn without(
        &self,
        metadata: &TableMetadata,
        live: &[ManifestFile],
        mut affected: Affected,
        base: Option<&SnapshotRef>,
        mut removal: Removal<'_>,
    ) -> Result<(Vec<ManifestFile>, Vec<ManifestFile>)> {
        let deletes = DeleteIndex::new(self.delete_files(metadata, live).await?);
        let seen = DeleteIndex::new(self.delete_files_at(metadata, base).await?);
        let [of_data, of_deletes] = [ManifestContentType::Data, ManifestContentType::Deletes]
            .map(|content| with_content(live, content));
        // Such commits replace few manifests, and would otherwise add two each.
        if affected.values().any(Option::is_some) {
            removal.merge_small(&of_data);
            removal.merge_small(&of_deletes);
        }
        let (mut kept, mut needed) = (Vec::new(), HashSet::new());
        let mut loaded = self.load_manifests(metadata, of_data);
        while let Some((file, manifest)) = loaded.try_next().await? {
            let mut removed = HashSet::new();
            for data in TableFile::live(file, &manifest) {
                let (location, applying) = (data.entry.file_path(), paths(&deletes, &data, metadata));
                let is_as_read = affected.contains_key(location) && applying == paths(&seen, &data, metadata);
                match is_as_read.then(|| affected.remove(location)).flatten() {
                    None => needed.extend(applying),
                    Some(None) => _ = removed.insert(location.to_owned()),
                    Some(Some(delete)) => {
                        let shared = deletes.of(&data, metadata).filter(|old| old.only_data_file().is_none());
                        needed.extend(shared.map(|old| old.entry.file_path()));
                        removal.add_delete_file(delete.for_manifest(&data)?, data.spec_id).await?;
                    }
                }
            }
            if !removal.replaces(file, &manifest, |path| removed.remove(path)).await? {
                kept.push(file.clone());
            }
        }
        let mut loaded = self.load_manifests(metadata, of_deletes);
        while let Some((file, manifest)) = loaded.try_next().await? {
            if !removal.replaces(file, &manifest, |path| !needed.contains(path)).await? {
                kept.push(file.clone());
            }
        }
        let written = removal.finish().await?;
        if !affected.is_empty() {
            self.discard_files(&locations(&written)).await;
            return Err(moved());
        }
        Ok((written, kept))
    }

    pub(super) async fn delete_files_at(
        &self,
        metadata: &TableMetadata,
        snapshot: Option<&SnapshotRef>,
    ) -> Result<Vec<TableFile>> {
        let Some(snapshot) = snapshot else { return Ok(Vec::new()) };
        let mut manifests = self.manifests_of(metadata, snapshot).await?;
        manifests.retain(has_live_files);
        self.delete_files(metadata, &manifests).await
    }
}

/// The locations of the delete files that apply to a data file.
fn paths<'a>(deletes: &'a DeleteIndex, data: &TableFile, metadata: &TableMetadata) -> HashSet<&'a str> {
    deletes.of(data, metadata).map(|delete| delete.entry.file_path()).collect()
}

fn locations(manifests: &[ManifestFile]) -> Vec<String> {
    manifests.iter().map(|manifest| manifest.manifest_path.clone()).collect()
}
