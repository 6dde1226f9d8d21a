//! A pipe's statement, bound to the objects that it names now.

use async_trait::async_trait;
use stevedore_parser::ast::FileMonitoring;
use stevedore_state::catalog::{Stage, Table};
use stevedore_state::jobs::{JobSpec, LoadOptions};
use stevedore_state::pipes::{BatchFile, Pipe, Scope, StallCause};
use stevedore_storage::MarkerFiles;
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::Result;
use stevedore_types::drift::LoadFix;
use stevedore_types::file_identity::{FileEntry, OnChange};
use stevedore_types::ids::JobId;
use stevedore_types::load_rules::LoadRules;

use crate::settling::Settling;

/// Binds the statement of a pipe with the privileges of its owner.
#[async_trait]
pub trait Binder: Send + Sync {
    /// Changes nothing.
    async fn bind(&self, pipe: &Pipe) -> Result<BoundPipe>;

    /// The job for a batch of files in the pipe's recorded scope.
    async fn bind_job(
        &self,
        pipe: &Pipe,
        job: JobId,
        files: &[BatchFile],
        is_retry: bool,
    ) -> Result<(JobSpec, LoadOptions)>;

    /// Reads a held file again. If its fix has no question, changes the table.
    async fn find_fix(&self, pipe: &Pipe, file: &FileEntry, hold: &Hold) -> Result<LoadFix>;

    /// Whether the named file is a snapshot, and a newer one has loaded.
    async fn is_superseded(&self, pipe: &Pipe, name: &str) -> Result<bool>;

    /// The files of a stage, as its owner may list them.
    fn bind_stage(&self, stage: &Stage) -> Result<ResolvedSource>;

    /// MONITOR_FILES and IGNORE_PATTERN.
    fn monitoring_of(&self, stage: &Stage) -> Result<FileMonitoring>;

    /// Why [`Binder::bind`] has failed.
    async fn stall_cause(&self, pipe: &Pipe) -> StallCause;
}

/// Why a file is held.
#[derive(Debug)]
pub enum Hold {
    /// Its load has failed, with this error.
    Failed(String),
    /// It has changed since it was loaded.
    Changed,
}

#[derive(Clone)]
pub struct BoundPipe {
    pub source: ResolvedSource,
    pub scope: Scope,
    pub table: Table,
    pub is_external: bool,
    pub purges: bool,
    pub rules: LoadRules,
    pub settling: Settling,
    pub on_change: Option<OnChange>,
    /// The SELECT of the COPY, if it has one.
    pub transform: Option<String>,
    /// Of everything, other than a file's content, that determines whether it has records.
    pub digest: String,
    /// Of the definitions that determine whether a file is held.
    pub rules_digest: String,
}

impl BoundPipe {
    pub(crate) fn markers(&self) -> Option<MarkerFiles> {
        let name = self.scope.marker_file.as_ref()?;
        Some(MarkerFiles::new(self.source.store.clone(), &self.scope.prefix, name))
    }
}
