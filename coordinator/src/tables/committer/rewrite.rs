//! Versions in which some data files stand for others: DELETE, UPDATE and MERGE INTO, by copy on write, and small files
//! that were written together.

use std::collections::HashSet;

use futures::TryStreamExt;
use iceberg::spec::{ManifestContentType, ManifestFile, Operation, TableMetadata, TableMetadataRef};
use stevedore_iceberg::table_file::TableFile;
use stevedore_types::{Error, Result};

use super::manifests::with_content;
use super::removal::Removal;
use super::snapshot::NewSnapshot;
use super::{Append, Committer, PendingCommit};

/// Whether the rows of files that take the place of others are those that were there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RewrittenRows {
    /// All of them, as they were.
    Same,
    /// A statement has changed some.
    Changed,
}

fn moved() -> Error {
    Error::conflict("rows that the statement changes were changed by a concurrent commit")
        .hint("nothing was changed; run the statement again")
}

impl Committer {
    /// A version with the data files added and those at `removed` gone, whose rows the former hold as the
    /// statement left them. What the latter held is known from the snapshot `base`: the table may have got
    /// other files since, but these must be as they were.
    ///
    /// # Errors
    /// Conflict where a file of `removed` is gone, or rows were deleted beside the data files, since `base`;
    /// as [`Committer::plan_append`].
    pub(crate) async fn plan_rewrite(
        &self,
        metadata: &TableMetadataRef,
        append: &Append,
        removed: &[String],
        base: Option<i64>,
        rows: RewrittenRows,
    ) -> Result<PendingCommit> {
        let (table, files) = self.prepare_base(metadata, append).await?;
        let metadata = &table.metadata;
        let seen = match base {
            None => 0,
            Some(id) => metadata.snapshot_by_id(id).ok_or_else(moved)?.sequence_number(),
        };
        let snapshot = NewSnapshot::new(metadata, append.now_ms).keeping_lineage();
        let mut change = files.change().clone();
        let removal = Removal::new(self, metadata, &snapshot, &mut change);
        let (replacing, kept) = self.without(metadata, removed, seen, removal).await?;
        let mut manifests = self.write_added(metadata, &snapshot, &files).await?;
        manifests.extend(replacing);
        let written = locations(&manifests);
        manifests.extend(kept);
        let operation = match (removed.is_empty(), files.is_empty()) {
            _ if rows == RewrittenRows::Same => Operation::Replace,
            (true, _) => Operation::Append,
            (false, true) => Operation::Delete,
            (false, false) => Operation::Overwrite,
        };
        self.finish_snapshot(table, &[append], snapshot, operation, change, manifests, written).await
    }

    /// The table's manifests without some data files, which were read at sequence number `seen`, and without the delete
    /// files that apply to no other. Answers those that were written for it, and those that stay.
    async fn without(
        &self,
        metadata: &TableMetadata,
        removed: &[String],
        seen: i64,
        mut removal: Removal<'_>,
    ) -> Result<(Vec<ManifestFile>, Vec<ManifestFile>)> {
        let live = self.live_manifests(metadata).await?;
        if removed.is_empty() {
            return Ok((Vec::new(), live));
        }
        let mut spent = self.delete_files(&live).await?;
        if spent.iter().any(|delete| delete.entry.file_sequence_number.unwrap_or(delete.sequence) > seen) {
            return Err(moved());
        }
        let mut missing: HashSet<&str> = removed.iter().map(String::as_str).collect();
        let mut kept = Vec::new();
        let mut loaded = self.load_manifests(with_content(&live, ManifestContentType::Data));
        while let Some((file, manifest)) = loaded.try_next().await? {
            for data in
                TableFile::live(file, &manifest).filter(|data| !missing.contains(data.entry.file_path()))
            {
                spent.retain(|delete| !delete.applies_to(&data, metadata));
            }
            if !removal.replaces(file, &manifest, |path| missing.remove(path)).await? {
                kept.push(file.clone());
            }
        }
        let spent: HashSet<&str> = spent.iter().map(|delete| delete.entry.file_path()).collect();
        let mut loaded = self.load_manifests(with_content(&live, ManifestContentType::Deletes));
        while let Some((file, manifest)) = loaded.try_next().await? {
            if !removal.replaces(file, &manifest, |path| spent.contains(path)).await? {
                kept.push(file.clone());
            }
        }
        let written = removal.finish().await?;
        if !missing.is_empty() {
            self.discard_files(&locations(&written)).await;
            return Err(moved());
        }
        Ok((written, kept))
    }
}

fn locations(manifests: &[ManifestFile]) -> Vec<String> {
    manifests.iter().map(|manifest| manifest.manifest_path.clone()).collect()
}
