//! Items of released versions, kept so that programs which name them still compile.

use std::collections::HashMap;

use iceberg::spec::{SnapshotRef, TableMetadata};
use stevedore_iceberg::row_lineage::JOB_ID;
use stevedore_types::clock::{Clock, SystemClock};
use stevedore_types::schema::{Column, ColumnChange};
use stevedore_types::{Error, ErrorKind, Result};

use crate::committer::{Append, Committer, Prepared, RewrittenRows};

/// The snapshot that a job committed on its own.
#[deprecated(since = "0.3.0", note = "does not find group commits; read the job's record instead")]
pub fn find_commit<'a>(metadata: &'a TableMetadata, job_id: &str) -> Option<&'a SnapshotRef> {
    metadata
        .snapshots()
        .find(|snapshot| snapshot.summary().additional_properties.get(JOB_ID).is_some_and(|id| id == job_id))
}

#[deprecated(since = "0.3.0", note = "the result of `Committer::append_together`")]
#[derive(Debug)]
pub struct Together {
    pub prepared: Option<Prepared>,
    pub refused: Vec<(usize, Error)>,
}

/// Each of these builds a change and writes the next metadata file, as one step.
#[allow(deprecated)]
impl Committer {
    #[deprecated(since = "0.3.0", note = "writes a metadata file that no catalog knows")]
    pub async fn append(&self, metadata_location: &str, append: &Append) -> Result<Prepared> {
        let pending = self.plan_append(&self.load(metadata_location).await?, append).await?;
        self.write_version(metadata_location, &pending).await
    }

    #[deprecated(since = "0.3.0", note = "writes a metadata file that no catalog knows")]
    pub async fn overwrite(&self, metadata_location: &str, append: &Append) -> Result<Prepared> {
        let pending = self.plan_overwrite(&self.load(metadata_location).await?, append).await?;
        self.write_version(metadata_location, &pending).await
    }

    #[deprecated(since = "0.3.0", note = "writes a metadata file that no catalog knows")]
    pub async fn truncate(
        &self,
        metadata_location: &str,
        job_id: &str,
        commit_id: &str,
        now_ms: i64,
    ) -> Result<Prepared> {
        let pending =
            self.plan_truncate(&self.load(metadata_location).await?, job_id, commit_id, now_ms).await?;
        self.write_version(metadata_location, &pending).await
    }

    #[deprecated(since = "0.3.0", note = "writes a metadata file that no catalog knows")]
    pub async fn rewrite(
        &self,
        metadata_location: &str,
        append: &Append,
        removed: &[String],
        base: Option<i64>,
        rows: RewrittenRows,
    ) -> Result<Prepared> {
        let pending =
            self.plan_rewrite(&self.load(metadata_location).await?, append, removed, base, rows).await?;
        self.write_version(metadata_location, &pending).await
    }

    #[deprecated(since = "0.3.0", note = "writes a metadata file that no catalog knows")]
    pub async fn add_columns(
        &self,
        metadata_location: &str,
        columns: &[Column],
        last_reserved_id: i32,
    ) -> Result<Prepared> {
        let pending =
            self.plan_add_columns(&*self.load(metadata_location).await?, columns, last_reserved_id).await?;
        self.write_version(metadata_location, &pending).await
    }

    #[deprecated(since = "0.3.0", note = "writes a metadata file that no catalog knows")]
    pub async fn drop_column(&self, metadata_location: &str, name: &str) -> Result<Prepared> {
        let pending = self.plan_drop_column(&*self.load(metadata_location).await?, name).await?;
        self.write_version(metadata_location, &pending).await
    }

    #[deprecated(since = "0.3.0", note = "writes a metadata file that no catalog knows")]
    pub async fn rename_column(&self, metadata_location: &str, name: &str, to: &str) -> Result<Prepared> {
        let pending = self.plan_rename_column(&*self.load(metadata_location).await?, name, to).await?;
        self.write_version(metadata_location, &pending).await
    }

    #[deprecated(since = "0.3.0", note = "writes a metadata file that no catalog knows")]
    pub async fn modify_columns(
        &self,
        metadata_location: &str,
        changes: &[ColumnChange],
    ) -> Result<Prepared> {
        let pending = self.plan_modify_columns(&*self.load(metadata_location).await?, changes, 0).await?;
        self.write_version(metadata_location, &pending).await
    }

    #[deprecated(since = "0.3.0", note = "writes a metadata file that no catalog knows")]
    pub async fn set_properties(
        &self,
        metadata_location: &str,
        set: HashMap<String, String>,
        remove: &[String],
    ) -> Result<Prepared> {
        let pending = self.plan_set_properties(&*self.load(metadata_location).await?, set, remove).await?;
        self.write_version(metadata_location, &pending).await
    }

    #[deprecated(since = "0.3.0", note = "writes a metadata file that no catalog knows")]
    pub async fn expire(&self, metadata_location: &str, snapshots: &[i64]) -> Result<Prepared> {
        let pending =
            self.plan_expire(&*self.load(metadata_location).await?, snapshots, SystemClock.now_ms()).await?;
        self.write_version(metadata_location, &pending).await
    }

    #[deprecated(since = "0.3.0", note = "writes a metadata file that no catalog knows")]
    pub async fn append_together(&self, metadata_location: &str, appends: &[Append]) -> Result<Together> {
        let group = self.plan_group_append(&self.load(metadata_location).await?, appends).await?;
        let prepared = match &group.pending {
            Some(pending) => Some(self.write_version(metadata_location, pending).await?),
            None => None,
        };
        Ok(Together { prepared, refused: group.rejected })
    }

    #[deprecated(since = "0.3.0", note = "use `discard_files`")]
    pub async fn discard(&self, prepared: &Prepared) {
        self.discard_files(&prepared.written).await;
    }

    /// Deletes the version if `answer` is an error other than an unknown outcome.
    #[deprecated(since = "0.3.0", note = "the kind of an error does not prove that a commit was not applied")]
    pub async fn answered<T>(&self, prepared: &Prepared, answer: Result<T>) -> Result<T> {
        if matches!(&answer, Err(error) if error.kind() != ErrorKind::OutcomeUnknown) {
            self.discard(prepared).await;
        }
        answer
    }
}
