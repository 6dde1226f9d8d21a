//! Repairs a table whose data files were deleted by someone else.

use futures::{StreamExt, TryStreamExt, stream};
use iceberg::spec::{ManifestContentType, TableMetadata, TableMetadataRef};
use stevedore_types::Result;

use super::manifests::with_content;
use super::{Append, Committer, Loads, PendingCommit, RewrittenRows, failed};

/// Files checked concurrently.
const CONCURRENCY: usize = 32;

impl Committer {
    /// The data files of the current snapshot that do not exist.
    pub async fn missing_files(&self, metadata: &TableMetadata) -> Result<Vec<String>> {
        let (manifests, mut files) = (self.live_manifests(metadata).await?, Vec::new());
        self.each_file(metadata, with_content(&manifests, ManifestContentType::Data), |file| {
            files.push(file)
        })
        .await?;
        let io = &self.files.table(metadata)?;
        let check = |file: String| async move {
            let exists = io.exists(&file).await.map_err(|e| failed(&format!("looking for {file}"), e))?;
            Ok((!exists).then_some(file))
        };
        let checked = stream::iter(files).map(check).buffer_unordered(CONCURRENCY);
        checked.try_filter_map(|missing| std::future::ready(Ok(missing))).try_collect().await
    }

    /// Plans a version without these data files, and does not read them.
    pub async fn plan_drop_files(
        &self,
        metadata: &TableMetadataRef,
        files: &[String],
        id: &str,
        now_ms: i64,
    ) -> Result<PendingCommit> {
        let nothing = Append {
            data_files: Vec::new(),
            schema_id: metadata.current_schema_id(),
            spec_id: metadata.default_partition_spec_id(),
            job_id: id.to_owned(),
            commit_id: id.to_owned(),
            now_ms,
            summary: Default::default(),
            evolution: None,
            loads: Loads::None,
        };
        self.plan_rewrite(metadata, &nothing, files, metadata.current_snapshot_id(), RewrittenRows::Changed)
            .await
    }
}
