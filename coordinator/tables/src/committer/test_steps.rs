//! For tests: each method plans a change and writes the next metadata file, without a catalog.

use std::collections::HashMap;

use stevedore_types::clock::{Clock, SystemClock};
use stevedore_types::schema::Column;
use stevedore_types::{Error, Result};

use super::{Append, Committer, Prepared, RewrittenRows};

#[derive(Debug)]
pub struct Together {
    pub prepared: Option<Prepared>,
    pub refused: Vec<(usize, Error)>,
}

impl Committer {
    pub async fn append(&self, metadata_location: &str, append: &Append) -> Result<Prepared> {
        let pending = self.plan_append(&self.load(metadata_location).await?, append).await?;
        self.write_version(metadata_location, &pending).await
    }

    pub(crate) async fn overwrite(&self, metadata_location: &str, append: &Append) -> Result<Prepared> {
        let pending = self.plan_overwrite(&self.load(metadata_location).await?, append).await?;
        self.write_version(metadata_location, &pending).await
    }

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

    pub(crate) async fn add_columns(
        &self,
        metadata_location: &str,
        columns: &[Column],
        last_reserved_id: i32,
    ) -> Result<Prepared> {
        let pending =
            self.plan_add_columns(&*self.load(metadata_location).await?, columns, last_reserved_id).await?;
        self.write_version(metadata_location, &pending).await
    }

    pub(crate) async fn drop_column(&self, metadata_location: &str, name: &str) -> Result<Prepared> {
        let pending = self.plan_drop_column(&*self.load(metadata_location).await?, name).await?;
        self.write_version(metadata_location, &pending).await
    }

    pub(crate) async fn rename_column(
        &self,
        metadata_location: &str,
        name: &str,
        to: &str,
    ) -> Result<Prepared> {
        let pending = self.plan_rename_column(&*self.load(metadata_location).await?, name, to).await?;
        self.write_version(metadata_location, &pending).await
    }

    pub(crate) async fn set_properties(
        &self,
        metadata_location: &str,
        set: HashMap<String, String>,
        remove: &[String],
    ) -> Result<Prepared> {
        let pending = self.plan_set_properties(&*self.load(metadata_location).await?, set, remove).await?;
        self.write_version(metadata_location, &pending).await
    }

    pub async fn expire(&self, metadata_location: &str, snapshots: &[i64]) -> Result<Prepared> {
        let pending =
            self.plan_expire(&*self.load(metadata_location).await?, snapshots, SystemClock.now_ms()).await?;
        self.write_version(metadata_location, &pending).await
    }

    pub(crate) async fn append_together(
        &self,
        metadata_location: &str,
        appends: &[Append],
    ) -> Result<Together> {
        let group = self.plan_group_append(&self.load(metadata_location).await?, appends).await?;
        let prepared = match &group.pending {
            Some(pending) => Some(self.write_version(metadata_location, pending).await?),
            None => None,
        };
        Ok(Together { prepared, refused: group.rejected })
    }
}
