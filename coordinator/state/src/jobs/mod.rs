//! Jobs: one COPY, INSERT, CREATE TABLE AS or unload, from submission to completion.
//!
//! Owns their records (job, files, slices, reports, data files), the commands that advance their phases, and read access. A
//! phase only moves forward, and ending is irreversible.
//!
//! A job's records are split by how often they change. The specification never changes. The job's own record is small and holds
//! counters. A file's record is written when the file is claimed. A slice's file list is written when the slice is planned, and
//! its state on every lease and report.

pub(crate) mod claim;
pub(crate) mod columns;
pub(crate) mod commit;
pub mod copy_guard;
pub(crate) mod create;
mod data_files;
pub mod deliveries;
pub(crate) mod diagnostics;
pub(crate) mod end;
mod error_index;
pub mod external_rejects;
pub(crate) mod file_runs;
pub(crate) mod group_commit;
mod history;
mod history_index;
pub(crate) mod lease;
pub(crate) mod load_options;
pub(crate) mod notes;
pub mod on_warning;
pub(crate) mod plan;
pub(crate) mod purge;
mod read;
pub(crate) mod removal;
pub(crate) mod report;
mod statistics;
mod summary;
pub(crate) mod trim;

use std::collections::BTreeMap;

pub use claim::ClaimRule;
pub use columns::check_new_columns;
pub use data_files::*;
pub use diagnostics::{JobDiagnostics, file_diagnostic, is_unreadable, job_error, job_notes};
pub use error_index::files_with_errors;
pub use history::*;
pub use load_options::{LoadOptions, LoadSession, RejectsTable, drops_sources, load_details, load_options};
pub use notes::{MAX_NOTE_CHARS, MAX_NOTES};
pub use read::*;
pub use removal::{
    JobRemoval, RemovalStep, RemovedLoad, RewrittenTable, is_changing_rows, job_removal, removed_loads,
};
use serde::{Deserialize, Serialize};
pub use statistics::{JobStatistics, WorkerShare, job_statistics, worker_shares};
use stevedore_types::Error;
use stevedore_types::clock::UnixMillis;
use stevedore_types::diagnostic::Diagnostic;
use stevedore_types::file_identity::{FileVersion, StoreIdentity};
use stevedore_types::ids::{Attempt, FileIndex, JobId, SliceIndex, TableId, TransactionId, WorkerId};
use stevedore_types::schema::Column;
use stevedore_types::worker_group::WorkerGroup;
use strum::IntoStaticStr;
pub use summary::{IndexedJob, JobSummary, indexed_jobs, indexed_live_jobs};
pub use trim::{expired_jobs, has_details_to_trim};

use crate::accounts::Requester;
use crate::result::CommitSummary;
use crate::streams::StreamMove;

/// After this many failures a slice is split into its files. If it has only one file, the job is aborted.
pub(crate) const MAX_SLICE_FAILURES: u32 = 5;

/// Maximum number of columns that one load may add.
pub(crate) const MAX_NEW_COLUMNS: usize = 1_000;

/// Maximum number of names that a job records for files that are already loaded, and for files over MAX_FILES. Further files
/// are only counted.
pub const MAX_SKIPPED_NAMES: u64 = 1000;

/// What kind of statement a job runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum JobKind {
    /// COPY INTO a table.
    Copy,
    Insert,
    CreateTableAs,
    /// COPY INTO a location.
    Unload,
    Delete,
    Update,
    /// MERGE INTO.
    Merge,
    /// Compacts the small files of a table without changing any row.
    Compact,
    /// Feature level 2.
    Revert,
    /// ALTER TABLE MODIFY COLUMN that rewrites the data files. Feature level 2.
    AlterTable,
}

impl JobKind {
    /// Whether the statement modifies existing rows.
    pub fn changes_rows(self) -> bool {
        matches!(self, Self::Delete | Self::Update | Self::Merge)
    }

    /// The name on the wire.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// ON_ERROR.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ErrorMode {
    /// The first bad row fails the statement.
    #[default]
    Abort,
    /// The N-th bad row fails the statement.
    AbortN,
    /// Bad rows are dropped and counted.
    Continue,
    /// A file with a bad row is skipped.
    SkipFile,
    /// A file with N bad rows is skipped.
    SkipFileN,
    /// A file with N% bad rows is skipped.
    SkipFilePercent,
}

impl ErrorMode {
    /// Whether each file is loaded or skipped as a whole, so that it must be read completely before any of it is loaded.
    pub fn takes_whole_files(self) -> bool {
        matches!(self, Self::SkipFile | Self::SkipFileN | Self::SkipFilePercent)
    }
}

/// ON_ERROR with its limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OnError {
    pub mode: ErrorMode,
    /// N, if the mode has one.
    pub limit: u64,
}

/// The immutable specification of a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobSpec {
    pub kind: JobKind,
    /// The statement text, with secrets masked.
    pub statement: String,
    /// The target table. `None` for CREATE TABLE AS and unloads.
    pub table: Option<TableId>,
    /// `database.table`, for messages.
    pub table_name: String,
    /// The table epoch that the plan is based on.
    pub epoch: u64,
    /// The schema that the plan is based on.
    pub schema_id: i32,
    /// The partition spec that the plan is based on.
    pub spec_id: i32,
    /// The store that holds the files. `None` for a query.
    pub store: Option<StoreIdentity>,
    /// ON_ERROR.
    pub on_error: OnError,
    pub force: bool,
    pub purge: bool,
    /// MAX_FILES.
    pub max_files: Option<u32>,
    /// The client's key, unique for as long as the job is retained.
    pub idempotency_key: Option<String>,
    /// A digest of the request made with the idempotency key: statement, database and settings.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub request: String,
    /// The streams that the job reads, without duplicates. Its commit advances their offsets.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub consumes: Vec<StreamMove>,
    /// The planner's data, opaque here: JSON under 32 KiB, with no plaintext secrets.
    pub plan: String,
    /// The transaction that the job belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transaction: Option<TransactionId>,
    /// The worker group that runs the job.
    #[serde(default, skip_serializing_if = "WorkerGroup::is_default")]
    pub group: WorkerGroup,
    /// The requester. `None` for maintenance jobs and in a cluster without users.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub asked_by: Option<Requester>,
}

impl JobSpec {
    /// Creates the spec of a job that reads no files. The caller must set the target.
    pub fn without_files(kind: JobKind, statement: String, plan: String, group: WorkerGroup) -> Self {
        Self {
            kind,
            statement,
            table: None,
            table_name: String::new(),
            epoch: 0,
            schema_id: 0,
            spec_id: 0,
            store: None,
            on_error: OnError::default(),
            force: false,
            purge: false,
            max_files: None,
            idempotency_key: None,
            request: String::new(),
            consumes: Vec::new(),
            plan,
            transaction: None,
            group,
            asked_by: None,
        }
    }
}

/// The phases of a job, in order. A job never returns to an earlier phase.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum JobPhase {
    /// Files are being listed and claimed, and slices planned.
    Claiming,
    /// Slices are running.
    Running,
    /// Every slice is accepted, and the commit is in progress.
    Committing,
    /// Committed; loaded files are being deleted, or the rejected rows of a load into an external table are being added.
    Purging,
    /// Ended: the rows are in the table.
    Committed,
    /// Ended: it failed, nothing was loaded.
    Aborted,
    /// Ended: a client cancelled it, nothing was loaded.
    Cancelled,
}

impl JobPhase {
    /// Whether the phase is final.
    pub fn is_ended(self) -> bool {
        self >= Self::Committed
    }

    /// Whether its rows are in the table.
    pub fn is_committed(self) -> bool {
        matches!(self, Self::Purging | Self::Committed)
    }

    /// Whether the job can still load rows, so that its claims are in force.
    pub fn is_loading(self) -> bool {
        self < Self::Purging
    }

    /// The name on the wire.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// Why a listed file was not claimed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum SkipReason {
    /// Already loaded.
    AlreadyLoaded,
    /// Already loaded, but its content has changed.
    Changed,
    /// Claimed by a live job.
    Claimed,
    /// The file is empty.
    Empty,
    /// MAX_FILES files are already claimed.
    OverMaxFiles,
    /// An earlier load rejected all of its rows, and nothing has changed since. Feature level 2.
    Rejected,
    /// This version was loaded and reverted. Feature level 2.
    Reverted,
}

impl SkipReason {
    /// Whether every repeated COPY skips files for this reason. The load history shows such files only for the latest runs.
    pub fn is_routine(self) -> bool {
        matches!(self, Self::AlreadyLoaded | Self::OverMaxFiles)
    }

    /// The name on the wire.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// A job's status and counters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    pub id: JobId,
    /// A sequence number. Newer jobs have higher numbers.
    pub number: u64,
    pub kind: JobKind,
    /// The target table. For CREATE TABLE AS, it is set by the commit.
    pub table: Option<TableId>,
    /// The ledger generation that its claims are in.
    pub ledger_generation: u64,
    /// The interned store identity of its files.
    pub store: u32,
    pub phase: JobPhase,
    /// The transaction that the job belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transaction: Option<TransactionId>,
    /// The worker group that runs the job.
    #[serde(default, skip_serializing_if = "WorkerGroup::is_default")]
    pub group: WorkerGroup,
    /// The job's rows are in its transaction's private version of the table. The job stays in Committing until the transaction
    /// commits.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub prepared: bool,
    pub created_on_ms: UnixMillis,
    /// When the job ended, or when it committed if it is still purging.
    pub ended_on_ms: Option<UnixMillis>,
    /// Why it was aborted, or is in doubt.
    pub error: Option<Error>,
    pub committed: Option<CommitSummary>,
    /// A sequence number of commits in log order, independent of clocks.
    pub commit_number: u64,
    /// Files claimed.
    pub files: u32,
    pub bytes: u64,
    /// Chunks of the listing so far.
    pub chunks: u32,
    /// Files not claimed, by reason.
    pub skipped: BTreeMap<SkipReason, u64>,
    /// Number of files whose first part is in a slice.
    pub planned_files: u32,
    /// Total number of parts that those files should have.
    pub expected_parts: u32,
    /// Number of parts that are in a slice.
    pub planned_parts: u32,
    /// Number of slices, including those that were split.
    pub slices: u32,
    /// Number of slices that were split into their files.
    pub cut_slices: u32,
    /// The next slice to reopen, while accepted slices are being reopened.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reopening: Option<SliceIndex>,
    pub accepted_slices: u32,
    /// Parts of files in accepted slices.
    pub accepted_parts: u32,
    /// Input bytes of accepted slices.
    pub accepted_bytes: u64,
    /// Rows of accepted slices: loaded, inserted or unloaded.
    pub rows: u64,
    /// Rows that accepted slices update.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub rows_updated: u64,
    /// Rows that accepted slices delete.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub rows_deleted: u64,
    /// Errors of accepted slices.
    pub errors: u64,
    /// Data files of accepted slices.
    pub data_files: u64,
    /// Total size of those data files.
    pub output_bytes: u64,
    /// Files purged.
    pub purged: u32,
    /// Number of files whose ledger entries are finalized.
    pub settled_files: u32,
    /// Whether all ledger entries are finalized, so that the job can be trimmed.
    pub settled: bool,
    /// Non-fatal notes for the user: at most [`MAX_NOTES`], without duplicates.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

impl Job {
    /// Whether every slice is accepted.
    pub fn all_accepted(&self) -> bool {
        self.reopening.is_none() && self.accepted_slices + self.cut_slices == self.slices
    }

    /// Whether it has ended, and the ledger no longer depends on its records.
    pub fn is_finalized(&self) -> bool {
        self.settled && self.phase.is_ended()
    }

    /// Whether only its commit remains.
    pub fn is_ready(&self) -> bool {
        matches!(self.phase, JobPhase::Running | JobPhase::Committing) && self.all_accepted()
    }

    /// Why it is unknown whether an external catalog has applied the job's commit.
    pub fn doubt(&self) -> Option<&Error> {
        self.error.as_ref().filter(|_| self.phase == JobPhase::Committing)
    }

    /// Adds an accepted slice to the counters.
    pub(crate) fn count_accepted(&mut self, slice: &Slice) {
        let totals = &slice.staged;
        self.accepted_slices += 1;
        self.accepted_parts = self.accepted_parts.saturating_add(slice.tasks);
        self.accepted_bytes = self.accepted_bytes.saturating_add(totals.input_bytes);
        self.rows = self.rows.saturating_add(totals.rows);
        self.rows_updated = self.rows_updated.saturating_add(totals.rows_updated);
        self.rows_deleted = self.rows_deleted.saturating_add(totals.rows_deleted);
        self.errors = self.errors.saturating_add(totals.errors);
        self.data_files = self.data_files.saturating_add(totals.data_files);
        self.output_bytes = self.output_bytes.saturating_add(totals.output_bytes);
    }

    /// Reverts [`Job::count_accepted`].
    pub(crate) fn uncount_accepted(&mut self, slice: &Slice) {
        let totals = &slice.staged;
        self.accepted_slices = self.accepted_slices.saturating_sub(1);
        self.accepted_parts = self.accepted_parts.saturating_sub(slice.tasks);
        self.accepted_bytes = self.accepted_bytes.saturating_sub(totals.input_bytes);
        self.rows = self.rows.saturating_sub(totals.rows);
        self.rows_updated = self.rows_updated.saturating_sub(totals.rows_updated);
        self.rows_deleted = self.rows_deleted.saturating_sub(totals.rows_deleted);
        self.errors = self.errors.saturating_sub(totals.errors);
        self.data_files = self.data_files.saturating_sub(totals.data_files);
        self.output_bytes = self.output_bytes.saturating_sub(totals.output_bytes);
    }
}

/// The columns that a load's files have but its table lacked when they were compared. A load with this record stays in Running
/// until it commits, because its slices may have to run again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobColumns {
    /// The table schema that the columns are added to. Slices write its columns plus these.
    pub schema_id: i32,
    /// In order. Id 0 marks a column that the table now has.
    pub columns: Vec<Column>,
    /// How many times ids were reserved again after slices had run.
    #[serde(default)]
    pub rounds: u32,
}

impl JobColumns {
    /// The columns that the load adds to the schema.
    pub fn reserved(&self) -> Vec<Column> {
        self.columns.iter().filter(|column| column.id != 0).cloned().collect()
    }
}

/// A claimed file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobFile {
    /// The path within the store.
    pub path: String,
    /// The name shown to users.
    pub name: String,
    /// The version that reads are pinned to.
    pub version: FileVersion,
}

/// Files of one chunk of the listing that were skipped for one reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SkippedFiles {
    pub reason: SkipReason,
    /// The job that has claimed them, for [`SkipReason::Claimed`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<JobId>,
    pub count: u64,
    /// Their names, possibly incomplete (see [`MAX_SKIPPED_NAMES`]).
    pub names: Vec<String>,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

fn is_first(part: &u32) -> bool {
    *part == 0
}

fn is_whole(parts: &u32) -> bool {
    *parts == 1
}

fn whole() -> u32 {
    1
}

/// A file task of a slice: a file, or a part of one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SliceFile {
    #[serde(rename = "f")]
    pub file: FileIndex,
    /// The start offset of the part. If start and end are both 0, the task is the whole file.
    #[serde(rename = "s", default, skip_serializing_if = "is_zero")]
    pub range_start: u64,
    /// The end offset of the part.
    #[serde(rename = "e", default, skip_serializing_if = "is_zero")]
    pub range_end: u64,
    /// The part number, counted from 0.
    #[serde(rename = "p", default, skip_serializing_if = "is_first")]
    pub part: u32,
    /// The file's total number of parts. Part 0 is planned first.
    #[serde(rename = "n", default = "whole", skip_serializing_if = "is_whole")]
    pub parts: u32,
}

impl SliceFile {
    /// A whole file.
    pub fn whole(file: FileIndex) -> Self {
        Self { file, range_start: 0, range_end: 0, part: 0, parts: 1 }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SliceState {
    /// Waiting for a worker.
    Pending,
    /// Leased to a worker.
    Leased {
        worker: WorkerId,
        /// The incarnation of the worker's process.
        incarnation: String,
        /// When the lease was granted.
        since_ms: UnixMillis,
    },
    /// Done. The report of the current attempt is accepted.
    Accepted,
    /// Split into its files.
    Cut {
        /// The first slice that replaces it.
        first: SliceIndex,
        /// The number of slices that replace it.
        count: u32,
    },
}

/// The status of a slice. [`slice_files`] returns its files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Slice {
    pub state: SliceState,
    /// The latest attempt, or 0 if there has been none.
    pub attempt: Attempt,
    /// Number of failed attempts.
    pub failures: u32,
    /// The error of the last failed attempt.
    pub last_error: Option<Error>,
    /// Number of file tasks.
    pub tasks: u32,
    /// Input bytes.
    pub bytes: u64,
    /// Number of report chunks that the current attempt has staged.
    pub staged_chunks: u32,
    /// Totals over the staged chunks.
    pub staged: SliceTotals,
    /// Notes from the staged chunks. They move to the job when the slice is accepted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

/// Totals over a slice's report.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SliceTotals {
    /// File reports.
    pub files: u64,
    /// Rows in the data files.
    pub rows: u64,
    pub data_files: u64,
    /// Bytes read.
    pub input_bytes: u64,
    /// Bytes of data files.
    pub output_bytes: u64,
    /// Rejected rows.
    pub errors: u64,
    /// Existing rows that were updated.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub rows_updated: u64,
    /// Existing rows that were deleted.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub rows_deleted: u64,
    /// Number of existing data files that the new ones replace.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub removed_files: u64,
}

/// The outcome of a file, or of a part of one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileOutcome {
    /// All or some rows are in the data files.
    Loaded,
    /// No rows were loaded: the file was skipped by skip_file, or could not be decoded under continue.
    LeftOut,
    /// The file has no bytes or no records.
    Empty,
    /// The file caused its job to fail.
    Failed,
}

/// A worker's report on a file task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileReport {
    pub file: FileIndex,
    #[serde(default, skip_serializing_if = "is_first")]
    pub part: u32,
    pub outcome: FileOutcome,
    /// Rows in the data files.
    pub rows: u64,
    /// Rejected rows.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub errors: u64,
    /// The first error, or empty if there was none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub first_error: String,
    /// The line of the first error within the part, counted from 1. 0 if there is none.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub first_error_line: u64,
    /// Physical lines in the part, used to compute line numbers across parts.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub lines: u64,
    /// A note about a file that loaded, or empty. It is stored with the job, not with the file.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub note: String,
}

/// A file task as planned, with the last report staged for it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FilePart {
    pub slice: SliceIndex,
    /// The file's total number of parts.
    pub parts: u32,
    /// The attempt that reported. The report counts once that attempt is accepted.
    pub attempt: Attempt,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub report: Option<FileReport>,
    /// Describes the report's first error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub diagnostic: Option<Diagnostic>,
}

/// The status of a job's file, as shown to users.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum FileStatusKind {
    /// Not reported yet, or the job ended first.
    Pending,
    /// All rows were loaded.
    Loaded,
    /// All rows except the rejected ones were loaded.
    PartiallyLoaded,
    /// The file was skipped, or caused its job to fail.
    Failed,
    /// The file had no records.
    Empty,
}

impl FileStatusKind {
    /// The name on the wire.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// A file of a job, with the accepted reports of its parts merged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileStatus {
    pub file: FileIndex,
    /// The path within the store.
    pub path: String,
    /// The name shown to users.
    pub name: String,
    /// The version read.
    pub version: FileVersion,
    pub status: FileStatusKind,
    /// Rows loaded.
    pub rows: u64,
    /// Rejected rows.
    pub errors: u64,
    /// The first error in file order, or empty if there was none.
    pub first_error: String,
    /// The line of the first error in the file, counted from 1. 0 if there is none.
    pub first_error_line: u64,
    /// The outcome of PURGE, once it has processed the file.
    pub purge: Option<PurgeOutcome>,
}

/// The outcome of purging a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PurgeOutcome {
    /// The loaded version was deleted.
    Deleted,
    /// The file no longer existed.
    Gone,
    /// The file had changed and was kept.
    Changed,
    /// The store did not delete the file.
    Kept,
}

impl PurgeOutcome {
    /// Whether no file remained at the path.
    pub fn is_gone(self) -> bool {
        !matches!(self, Self::Changed | Self::Kept)
    }
}
