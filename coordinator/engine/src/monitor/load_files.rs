//! The files of one load, and what has become of them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stevedore_access::row_values::WITHHELD_ERROR;
use stevedore_cluster::supervisor::blocking;
use stevedore_state::accounts::{Identity, Rights};
use stevedore_state::jobs::{self, FileStatus, FileStatusKind, Job, PurgeOutcome, SkippedFiles};
use stevedore_state::ledger::{LoadId, Removal, TableLedger};
use stevedore_state::view::ReadView;
use stevedore_types::Result;
use stevedore_types::diagnostic::Diagnostic;
use stevedore_types::file_fate::FileFate;
use stevedore_types::ids::{FileIndex, JobId};
use stevedore_types::privilege::Privilege;
use strum::IntoStaticStr;

use super::Monitor;
use super::load_targets::{may_on_table, table_with_load};
use super::paging::{page_limit, parse_token};
use crate::file_events::fates::LoadFates;
use crate::listing::jobs::require_job;

/// Records of skipped files that are read for one page. Many have only a count.
const MAX_SKIPPED_CHUNKS: usize = 5_000;

#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LoadFileFilter {
    /// Only files that failed or have rejected rows.
    pub only_errors: bool,
    /// The `next_page_token` of the previous page.
    pub page_token: Option<String>,
    /// Files per page, from 1 to 1,000. The default is 100.
    pub limit: Option<usize>,
}

#[derive(Debug, Clone, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct LoadFilePage {
    /// In listing order, with skipped files last. Not all of their names are kept; the load's `skipped` has the counts.
    pub files: Vec<LoadFile>,
    /// Null on the last page. Other pages can be short or empty.
    pub next_page_token: Option<String>,
}

#[derive(Debug, Clone, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct LoadFile {
    /// Relative to the stage or location.
    pub name: String,
    pub status: LoadFileStatus,
    pub skip_reason: Option<SkipReason>,
    /// The job that was loading a file that was skipped as `claimed`.
    pub claimed_by: Option<String>,
    /// Null for a skipped file.
    pub bytes: Option<u64>,
    /// Rows that the load committed, or will commit.
    pub rows: u64,
    pub rejected_rows: u64,
    /// In another user's load, the text needs SELECT on the table.
    pub first_error: Option<String>,
    /// From 1.
    pub first_error_line: Option<u64>,
    /// Whether PURGE has deleted the file.
    pub purged: bool,
    /// Of the first error, unless an older release reported it.
    #[serde(skip)]
    pub diagnostic: Option<Diagnostic>,
    /// The file's current state, as in `system.load_history`.
    #[schemars(with = "String")]
    pub file_state: FileFate,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema, IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum LoadFileStatus {
    /// Not read to the end yet.
    Pending,
    /// Read, but not committed yet.
    Read,
    /// All rows were committed.
    Loaded,
    /// Committed without its rejected rows.
    PartiallyLoaded,
    /// No rows were loaded because of its errors.
    Failed,
    /// It has no records.
    Empty,
    /// The load was aborted or cancelled.
    NotLoaded,
    /// REVERT has removed its rows.
    Reverted,
    /// Its rows were removed by ON_CHANGE = REPLACE, REVERT with FORGET, TRUNCATE or DROP TABLE.
    Removed,
    /// See `skip_reason`.
    Skipped,
}

impl LoadFileStatus {
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// Why a listed file was not read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema, IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum SkipReason {
    /// It was loaded before.
    AlreadyLoaded,
    /// It was loaded before, and has changed since.
    Changed,
    /// Another job was loading it.
    Claimed,
    /// It has no bytes.
    Empty,
    /// MAX_FILES was reached.
    OverMaxFiles,
    /// An earlier load rejected it.
    Rejected,
    /// This version was reverted.
    Reverted,
}

impl SkipReason {
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

impl From<jobs::SkipReason> for SkipReason {
    fn from(reason: jobs::SkipReason) -> Self {
        match reason {
            jobs::SkipReason::AlreadyLoaded => Self::AlreadyLoaded,
            jobs::SkipReason::Changed => Self::Changed,
            jobs::SkipReason::Claimed => Self::Claimed,
            jobs::SkipReason::Empty => Self::Empty,
            jobs::SkipReason::OverMaxFiles => Self::OverMaxFiles,
            jobs::SkipReason::Rejected => Self::Rejected,
            jobs::SkipReason::Reverted => Self::Reverted,
        }
    }
}

/// `ledger` is `None` if the table was dropped or truncated.
fn status_of(
    view: &dyn ReadView,
    job: &Job,
    ledger: Option<TableLedger>,
    file: &FileStatus,
) -> Result<LoadFileStatus> {
    let committed = match file.status {
        FileStatusKind::Failed => return Ok(LoadFileStatus::Failed),
        FileStatusKind::Empty => return Ok(LoadFileStatus::Empty),
        _ if job.phase.is_ended() && !job.phase.is_committed() => return Ok(LoadFileStatus::NotLoaded),
        FileStatusKind::Pending => return Ok(LoadFileStatus::Pending),
        _ if job.phase.is_loading() => return Ok(LoadFileStatus::Read),
        FileStatusKind::Loaded => LoadFileStatus::Loaded,
        FileStatusKind::PartiallyLoaded => LoadFileStatus::PartiallyLoaded,
    };
    let Some(ledger) = ledger else { return Ok(LoadFileStatus::Removed) };
    Ok(match ledger.removal(view, LoadId { job: job.id, file: file.file })? {
        Some(Removal::Reverted) => LoadFileStatus::Reverted,
        Some(Removal::Forgotten) => LoadFileStatus::Removed,
        None => committed,
    })
}

impl LoadFile {
    fn claimed(file: FileStatus, status: LoadFileStatus, fate: FileFate, shows_errors: bool) -> Self {
        let first_error = Some(file.first_error).filter(|error| !error.is_empty());
        Self {
            name: file.name,
            status,
            skip_reason: None,
            claimed_by: None,
            bytes: Some(file.version.size),
            rows: if matches!(status, LoadFileStatus::Failed | LoadFileStatus::NotLoaded) {
                0
            } else {
                file.rows
            },
            rejected_rows: file.errors,
            first_error: first_error
                .map(|error| if shows_errors { error } else { WITHHELD_ERROR.to_owned() }),
            first_error_line: (file.first_error_line > 0).then_some(file.first_error_line),
            diagnostic: None,
            purged: file.purge.is_some_and(PurgeOutcome::is_gone),
            file_state: fate,
        }
    }

    fn skipped(name: &str, group: &SkippedFiles, fate: FileFate) -> Self {
        Self {
            name: name.to_owned(),
            status: LoadFileStatus::Skipped,
            skip_reason: Some(group.reason.into()),
            claimed_by: group.by.map(|job| job.to_string()),
            bytes: None,
            rows: 0,
            rejected_rows: 0,
            first_error: None,
            first_error_line: None,
            diagnostic: None,
            purged: false,
            file_state: fate,
        }
    }
}

/// A page token is the index of the last claimed file returned, or `chunk.offset` of the next skipped file.
fn read_page(rights: &Rights, id: JobId, filter: &LoadFileFilter) -> Result<LoadFilePage> {
    let (view, limit, token) = (&**rights.view(), page_limit(filter.limit)?, filter.page_token.as_deref());
    let (job, spec) = require_job(rights, id)?;
    let table = table_with_load(view, &job)?;
    let fates = LoadFates::new(view, &job, table.as_ref())?;
    if let Some((chunk, offset)) =
        token.and_then(|token| token.split_once('.')).filter(|_| !filter.only_errors)
    {
        return fill_with_skipped(
            view,
            id,
            &fates,
            Vec::new(),
            (parse_token(chunk)?, parse_token(offset)?),
            limit,
        );
    }
    let after = token.map(parse_token).transpose()?.map(FileIndex);
    let (claimed, next) = if filter.only_errors {
        jobs::files_with_errors(view, &job, after, limit)?
    } else {
        let claimed = jobs::file_statuses(view, &job, after, limit)?;
        let next = claimed.last().map(|last| last.file).filter(|last| last.0 + 1 < job.files);
        (claimed, next)
    };
    // The result of the user's own COPY has the same errors.
    let is_own = spec.asked_by.map(|asked| asked.by) == rights.asked_by().map(|asked| asked.by)
        && rights.created_on_ms() <= job.created_on_ms;
    let shows_errors = is_own || may_on_table(rights, Privilege::Select, &job)?;
    let ledger = table.as_ref().map(TableLedger::of);
    let mut files = Vec::with_capacity(claimed.len());
    for file in claimed {
        let status = status_of(view, &job, ledger, &file)?;
        let fate = fates.of_claimed(&file)?;
        let diagnostic = match shows_errors && !file.first_error.is_empty() {
            true => jobs::file_diagnostic(view, job.id, file.file)?,
            false => None,
        };
        files.push(LoadFile { diagnostic, ..LoadFile::claimed(file, status, fate, shows_errors) });
    }
    if next.is_some() || filter.only_errors {
        return Ok(LoadFilePage { files, next_page_token: next.map(|last| last.to_string()) });
    }
    fill_with_skipped(view, id, &fates, files, (0, 0), limit)
}

fn fill_with_skipped(
    view: &dyn ReadView,
    job: JobId,
    fates: &LoadFates<'_>,
    mut files: Vec<LoadFile>,
    (mut chunk, mut offset): (u32, usize),
    limit: usize,
) -> Result<LoadFilePage> {
    'chunks: for _ in 0..MAX_SKIPPED_CHUNKS {
        let (groups, Some(found)) = jobs::skipped_files(view, job, chunk.checked_sub(1), 1)? else {
            return Ok(LoadFilePage { files, next_page_token: None });
        };
        let names = groups.iter().flat_map(|group| group.names.iter().map(move |name| (name, group)));
        for (name, group) in names.skip(offset) {
            if files.len() == limit {
                break 'chunks;
            }
            files.push(LoadFile::skipped(name, group, fates.of_skipped(name, group.reason)?));
            offset += 1;
        }
        (chunk, offset) = (found.saturating_add(1), 0);
    }
    Ok(LoadFilePage { files, next_page_token: Some(format!("{chunk}.{offset}")) })
}

impl Monitor {
    /// Lists the files that a COPY has claimed or skipped. Other jobs have none.
    pub async fn load_files(
        &self,
        who: &Identity,
        id: JobId,
        filter: &LoadFileFilter,
    ) -> Result<LoadFilePage> {
        let (rights, filter) = (self.access.rights(who).await?, filter.clone());
        blocking(move || read_page(&rights, id, &filter)).await?
    }
}
