//! Plans versions that empty a table, and optionally refill it in the same snapshot.

use futures::TryStreamExt;
use iceberg::spec::{Operation, TableMetadataRef};
use stevedore_types::Result;

use super::removal::Removal;
use super::seals::Seals;
use super::snapshot::NewSnapshot;
use super::{Append, Committer, Loads, PendingCommit};

impl Committer {
    /// Plans a version that contains only the given data files: INSERT OVERWRITE, or TRUNCATE if there are none. The snapshot
    /// lists the removed files as deleted.
    ///
    /// # Errors
    /// As [`Committer::plan_append`].
    pub async fn plan_overwrite(
        &self,
        metadata: &TableMetadataRef,
        append: &Append,
    ) -> Result<PendingCommit> {
        let (base, files) = self.prepare_base(metadata, append).await?;
        let live = self.live_manifests(&base.metadata).await?;
        // No rows are carried over.
        let mut snapshot = NewSnapshot::new(&base.metadata, append.now_ms).keeping_lineage();
        let mut written = Vec::new();
        let mut change = files.change().clone();
        let added = self.write_added(&base.metadata, &mut snapshot, &files).await?;
        written.extend(added.iter().map(|manifest| manifest.manifest_path.clone()));
        let mut removal = Removal::new(self, &base.metadata, &mut snapshot, &mut change);
        let mut loaded = self.load_manifests(metadata, &live);
        while let Some((file, manifest)) = loaded.try_next().await? {
            removal.replaces(file, &manifest, |_| true).await?;
        }
        let deleted = removal.finish().await?;
        written.extend(deleted.iter().map(|manifest| manifest.manifest_path.clone()));
        let operation = if files.is_empty() { Operation::Delete } else { Operation::Overwrite };
        let manifests = added.into_iter().chain(deleted).collect();
        self.finish_snapshot(base, &[append], snapshot, operation, change, manifests, written).await
    }

    /// TRUNCATE: a version without rows.
    ///
    /// # Errors
    /// As [`Committer::plan_append`].
    pub async fn plan_truncate(
        &self,
        metadata: &TableMetadataRef,
        job_id: &str,
        commit_id: &str,
        now_ms: i64,
    ) -> Result<PendingCommit> {
        let nothing = Append {
            data_files: Vec::new(),
            schema_id: metadata.current_schema_id(),
            spec_id: metadata.default_partition_spec_id(),
            job_id: job_id.to_owned(),
            commit_id: commit_id.to_owned(),
            now_ms,
            summary: Default::default(),
            evolution: None,
            loads: Loads::Forgotten,
        };
        let mut pending = self.plan_overwrite(metadata, &nothing).await?;
        pending.updates.extend(Seals::removal(metadata));
        Ok(pending)
    }
}
