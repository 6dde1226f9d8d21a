//! The options of a COPY from feature level 2 on.

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::file_identity::OnChange;
use stevedore_types::ids::{JobId, TableId};
use stevedore_types::manifest::ManifestScope;
use uuid::Uuid;

use super::{Job, JobSpec, create};
use crate::keys;
use crate::ledger::{FileNaming, LoadDetails};
use crate::pipes::PipeId;
use crate::result::CommandResult;
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LoadOptions {
    pub naming: FileNaming,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_change: Option<OnChange>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rejects: Option<RejectsTable>,
    /// SETTLE_TIME: files that were modified more recently are not loaded yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub settle_time_ms: Option<u64>,
    /// MARKER_FILE: files are not loaded until a file of this name marks their directory as complete.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub marker_file: Option<String>,
    /// MANIFEST: the selected files list the files to load.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub manifest: Option<ManifestScope>,
    /// The job loads a batch of this pipe, instead of the files of a listing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pipe: Option<PipeId>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub session: Option<LoadSession>,
}

/// What the meaning of a COPY's text depends on, besides the settings in its plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadSession {
    pub database: String,
    pub user: String,
    /// If the statement uses variables: its text with their values, masked and truncated like [`JobSpec::statement`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expanded_statement: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_task: bool,
}

impl LoadOptions {
    /// REJECTS_LIMIT is counted, and a file's checksum computed, within one slice.
    pub fn lets_files_span_slices(&self) -> bool {
        self.rejects.is_none() && self.on_change.is_none()
    }
}

/// The table that receives a load's rejected rows, as it was when the load was planned.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RejectsTable {
    pub table: TableId,
    pub uuid: Uuid,
    pub schema_id: i32,
    pub spec_id: i32,
    /// The columns of [`stevedore_types::rejects::COLUMNS`], in that order.
    pub field_ids: Vec<i32>,
    /// Rows to keep for each file.
    pub limit: u64,
}

/// Returns the defaults for a job without options.
pub fn load_options(view: &dyn ReadView, job: JobId) -> Result<LoadOptions> {
    Ok(keys::read(view, &keys::load_options(job))?.unwrap_or_default())
}

/// See [`LedgerChange::DropSources`](crate::ledger::LedgerChange::DropSources).
pub fn drops_sources(view: &dyn ReadView, job: JobId) -> Result<bool> {
    Ok(view.get(&keys::drops_sources(job))?.is_some())
}

/// What the ledger keeps of a job when it commits.
pub fn load_details(view: &dyn ReadView, job: &Job) -> Result<Option<LoadDetails>> {
    let options: Option<LoadOptions> = keys::read(view, &keys::load_options(job.id))?;
    let has_sources = job.data_files > 0 && !drops_sources(view, job.id)?;
    Ok(options.filter(|_| has_sources).map(|options| LoadDetails {
        naming: options.naming,
        pipe: options.pipe,
        rejects: options.rejects.map(|rejects| rejects.uuid),
    }))
}

pub(crate) fn create_load(
    writes: &mut WriteSet<'_>,
    id: JobId,
    spec: &JobSpec,
    options: &LoadOptions,
) -> Outcome<CommandResult> {
    let was_missing = super::job(writes.view(), id)?.is_none();
    let created = create::create(writes, id, spec)?;
    if was_missing && matches!(created, CommandResult::JobCreated { existing: false, .. }) {
        writes.put(keys::load_options(id), options)?;
    }
    Ok(created)
}
