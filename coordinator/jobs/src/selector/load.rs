//! The input of the selector: a load that runs as a job, or one that is only previewed.

use std::sync::Arc;

use iceberg::spec::TableMetadataRef;
use stevedore_cluster::replica::Replica;
use stevedore_state::catalog::{self, Table};
use stevedore_state::jobs::{self, ClaimRule, ErrorMode, JobFile, LoadOptions};
use stevedore_state::view::ReadView;
use stevedore_tables::context::Context;
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::diagnostic::Code;
use stevedore_types::file_identity::FileEntry;
use stevedore_types::ids::{FileIndex, JobId, TransactionId};
use stevedore_types::load_rules::LoadRules;
use stevedore_types::store_kind::StoreKind;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, Result};

use super::ClientFacts;
use crate::planner::plan::CopyPlan;
use crate::planner::row_sample::RowSampler;
use crate::planner::screening;
use crate::worker_requests;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    Job(JobId),
    Explanation,
    Validation,
}

pub struct Load {
    pub purpose: Purpose,
    pub replica: Replica,
    pub table: Table,
    pub source: ResolvedSource,
    pub rule: ClaimRule,
    pub options: LoadOptions,
    pub rules: LoadRules,
    pub error_mode: ErrorMode,
    pub purges: bool,
    pub transaction: Option<TransactionId>,
    /// Without it, the checks that compare rows do not run.
    pub reader: Option<Reader>,
}

/// What workers need to read the rows of a load's files and of its table.
pub struct Reader {
    pub context: Context,
    pub group: WorkerGroup,
    pub table_name: String,
    pub plan: CopyPlan,
    pub metadata: TableMetadataRef,
}

impl Load {
    pub(crate) fn from_job(
        replica: &Replica,
        job: JobId,
        source: ResolvedSource,
        reader: Option<Reader>,
    ) -> Result<Self> {
        let view = &*replica.local();
        let spec = jobs::job_spec(view, job)?
            .ok_or_else(|| Error::internal(format!("job {job} has no specification")))?;
        let table = spec.table.map(|table| catalog::table_by_id(view, table)).transpose()?.flatten();
        Ok(Self {
            purpose: Purpose::Job(job),
            replica: replica.clone(),
            table: table
                .ok_or_else(|| Error::not_found(format!("the table of job {job} no longer exists")))?,
            source,
            rule: ClaimRule { force: spec.force, max_files: spec.max_files },
            options: jobs::load_options(view, job)?,
            rules: reader.as_ref().map_or_else(|| Ok(LoadRules::default()), |reader| reader.plan.rules())?,
            error_mode: spec.on_error.mode,
            purges: spec.purge,
            transaction: spec.transaction,
            reader,
        })
    }

    pub(super) fn client_facts(&self) -> Result<ClientFacts> {
        match &self.reader {
            Some(reader) => ClientFacts::from_settings(&reader.plan.settings),
            None => Ok(ClientFacts::default()),
        }
    }

    pub(super) fn job(&self) -> Option<JobId> {
        match self.purpose {
            Purpose::Job(job) => Some(job),
            Purpose::Explanation | Purpose::Validation => None,
        }
    }

    pub fn sampler(&self) -> Option<RowSampler<'_>> {
        let Reader { context, group, table_name, plan, metadata } = self.reader.as_ref()?;
        Some(RowSampler { context, group, table_name, plan, source: &self.source, metadata })
    }

    /// Recognizes the files in which an equal load has rejected every row. A validation reads them, to show why.
    pub(super) fn fingerprint(&self) -> Result<Option<String>> {
        match &self.reader {
            Some(reader) if self.purpose != Purpose::Validation => {
                screening::fingerprint(&reader.plan, &reader.metadata).map(Some)
            }
            _ => Ok(None),
        }
    }

    /// Whether a marker or manifest states which files belong together.
    pub(super) fn has_deliveries(&self) -> bool {
        self.options.marker_file.is_some() || self.options.manifest.is_some()
    }

    pub(crate) fn stops_copies(&self) -> bool {
        self.rules.on_warning.applies_to(&Code::DUPLICATE_CONTENT)
    }

    pub(super) fn is_local(&self) -> bool {
        self.source.is_internal() || self.source.identity.kind == StoreKind::Fs.as_str()
    }

    pub(super) fn checks_reruns(&self) -> bool {
        self.options.marker_file.is_some()
    }

    pub(super) fn job_file(&self, FileEntry { path, version }: FileEntry) -> JobFile {
        JobFile { name: self.source.name_of(&path).to_owned(), path, version }
    }

    /// A job waits for a worker, and repeats a request that was lost.
    pub(super) async fn ask_workers<T, F: Future<Output = Result<T>>>(
        &self,
        request: impl Fn() -> F,
    ) -> Result<T> {
        let (Some(job), Some(reader)) = (self.job(), &self.reader) else { return request().await };
        let response = worker_requests::retry(&reader.context, job, &reader.group, request).await?;
        response.ok_or_else(|| Error::cancelled(format!("job {job} has ended")))
    }
}

/// The files that a load is to read.
#[derive(Clone)]
pub(super) enum SelectedFiles {
    /// They are in the state, and include those that an earlier leader has claimed for the job.
    Claimed(JobId),
    Listed(Arc<[JobFile]>),
}

impl SelectedFiles {
    pub(super) fn page(
        &self,
        view: &dyn ReadView,
        after: Option<FileIndex>,
        limit: usize,
    ) -> Result<Vec<(FileIndex, JobFile)>> {
        match self {
            Self::Claimed(job) => jobs::job_files(view, *job, after, limit),
            Self::Listed(files) => {
                let start = after.map_or(0, |index| index.0 + 1);
                let rest = files.iter().skip(start as usize).take(limit).cloned();
                Ok((start..).map(FileIndex).zip(rest).collect())
            }
        }
    }

    /// Like [`Self::page`], without the names.
    pub(super) fn entries(
        &self,
        view: &dyn ReadView,
        after: Option<FileIndex>,
        limit: usize,
    ) -> Result<Vec<(FileIndex, FileEntry)>> {
        let page = self.page(view, after, limit)?.into_iter();
        Ok(page.map(|(index, JobFile { path, version, .. })| (index, FileEntry { path, version })).collect())
    }

    /// Whether a job has already given up on a file, because its delivery has failed.
    pub(super) fn is_withheld(&self, view: &dyn ReadView, file: FileIndex) -> Result<bool> {
        match self {
            Self::Claimed(job) => jobs::deliveries::is_withheld(view, *job, file),
            Self::Listed(_) => Ok(false),
        }
    }
}
