//! Plans versions in which data files replace others: copy-on-write DELETE, UPDATE and MERGE INTO, and compaction.

use std::collections::HashSet;

use futures::TryStreamExt;
use iceberg::spec::{ManifestContentType, ManifestFile, Operation, TableMetadata, TableMetadataRef};
use stevedore_iceberg::table_file::TableFile;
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

impl Committer {
    /// Plans a version in which the new data files replace those in `removed`. The new files hold the rows as the statement left
    /// them. The removed files were read in the snapshot `base`. The table may have gained other files since, but these must be
    /// unchanged.
    ///
    /// # Errors
    /// Conflict if, since `base`, a file in `removed` is gone or rows were deleted through delete files; as
    /// [`Committer::plan_append`].
    #[doc(hidden)]
    pub async fn plan_rewrite(
        &self,
        metadata: &TableMetadataRef,
        append: &Append,
        removed: &[String],
        base: Option<i64>,
        rows: RewrittenRows,
    ) -> Result<PendingCommit> {
        check_rewritable(metadata)?;
        let (table, files) = self.prepare_base(metadata, append).await?;
        let metadata = &table.metadata;
        let seen = match base {
            None => 0,
            Some(id) => metadata.snapshot_by_id(id).ok_or_else(moved)?.sequence_number(),
        };
        let mut snapshot = NewSnapshot::new(metadata, append.now_ms).keeping_lineage();
        let mut change = files.change().clone();
        let removal = Removal::new(self, metadata, &snapshot, &mut change);
        let (replacing, kept) = self.without(metadata, removed, seen, removal).await?;
        let mut manifests = self.write_added(metadata, &mut snapshot, &files).await?;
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

    /// Removes data files that were read at sequence number `seen` from the table's manifests, along with delete files that
    /// apply to no other data file. Returns the newly written manifests, and those that are kept.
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
        let mut spent = self.delete_files(metadata, &live).await?;
        if spent.iter().any(|delete| delete.entry.file_sequence_number.unwrap_or(delete.sequence) > seen) {
            return Err(moved());
        }
        let mut missing: HashSet<&str> = removed.iter().map(String::as_str).collect();
        let mut kept = Vec::new();
        let mut loaded = self.load_manifests(metadata, with_content(&live, ManifestContentType::Data));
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
        let mut loaded = self.load_manifests(metadata, with_content(&live, ManifestContentType::Deletes));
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
