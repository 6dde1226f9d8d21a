//! Commands: everything that can happen to the replicated state, and the envelope they travel in.
//!
//! A command carries all that its outcome depends on besides the state: times, UUIDs, locations of
//! metadata files that were written before. It stays under [`MAX_COMMAND_BYTES`]; lists that can be
//! long (files, slices, reports) travel in chunks. Secrets in it are sealed.
//!
//! # Changing a command
//!
//! Members of two versions apply the same log while a cluster is upgraded, and must come to the same bytes. So nothing
//! that a release has had ever changes: no name, no field, no effect and no text of a refusal. What is new is of a new
//! feature level ([`stevedore_types::feature_level`]), which the state gets once every coordinator knows it, and is
//! neither proposed nor done below.
//!
//! A field is added so, here a `priority` to [`Command::BeginCommit`]:
//!
//! 1. It belongs to the open level, `KNOWN_LEVEL` (2). Levels up to `RELEASED_LEVEL` are frozen.
//! 2. The field has a default that means what was meant without it, and is not written then:
//!    `#[serde(default, skip_serializing_if = "is_zero")] priority: u32`. The same goes for a new field of a record.
//! 3. [`Command::level`] no longer compiles: `Self::BeginCommit { job: _, priority } => unless(*priority == 0, 2)`.
//! 4. Whoever proposes it asks for the level (`Replica::level`) and does at a lower one what was done before. Where that
//!    only says less, [`Command::at_level`] leaves the field out, for all callers.
//! 5. An effect that is new without a new command or field asks for the level in apply (`WriteSet::level`).
//!
//! `tests/released_logs.rs` replays the log of each level and compares the state byte by byte. A level that was not
//! released yet may still change; its log is then recorded anew.

mod level;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use stevedore_types::file_format::{FileFormat, OptionValue};
use stevedore_types::ids::{AttemptKey, FileIndex, JobId, SliceIndex, TableId, WorkerId};
use stevedore_types::secret::Sealed;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, Result};

use crate::accounts::{AccountCommand, Grantee};
use crate::catalog::views::{ViewChange, ViewCommand};
use crate::catalog::{StageFormat, StageKind};
pub use crate::changes::{
    FieldIds, GroupCommit, JobCommit, JobEnding, ListedFile, NewSlice, NewTable, StageChange, TableChange,
    TableChangeKind, TableCommit, TableContents, WantedColumn,
};
use crate::jobs::{FileReport, JobSpec, PurgeOutcome, SkippedFiles, SliceTotals};
use crate::ledger::LedgerChange;
use crate::members::MemberCommand;
use crate::sealing::SealingCommand;
use crate::statements::StatementCommand;
use crate::streams::StreamCommand;
use crate::tasks::TaskCommand;
use crate::transactions::TransactionCommand;

/// The upper limit of an encoded command.
pub const MAX_COMMAND_BYTES: usize = 64 * 1024;

/// What a chunk of files, slices or reports should stay under, so that its command (where strings
/// are escaped once more) and the records it becomes stay under their limits.
pub const CHUNK_BYTES: usize = 32 * 1024;

/// A command with who proposed it and when.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Envelope {
    /// The incarnation of the proposing coordinator.
    pub proposer: String,
    /// Counts the proposer's commands; the same number is the same command.
    pub sequence: u64,
    /// The clock of the coordinator that proposed it.
    pub time_ms: UnixMillis,
    pub command: Command,
}

impl Envelope {
    /// The bytes that are replicated.
    ///
    /// # Errors
    /// Resource exhausted, if the command is longer than [`MAX_COMMAND_BYTES`].
    pub fn encode(&self) -> Result<Vec<u8>> {
        let bytes = serde_json::to_vec(self).map_err(|e| {
            Error::internal(format!("command {} cannot be encoded: {e}", self.command.name()))
        })?;
        if bytes.len() > MAX_COMMAND_BYTES {
            return Err(Error::exhausted(format!(
                "command {} has {} bytes, the limit is {MAX_COMMAND_BYTES}",
                self.command.name(),
                bytes.len()
            ))
            .hint("shorten the names, comments, options or text of the statement"));
        }
        Ok(bytes)
    }

    /// Reads what [`Envelope::encode`] wrote.
    ///
    /// # Errors
    /// Internal, if the bytes are not a command that this version knows.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        serde_json::from_slice(bytes)
            .map_err(|e| Error::internal(format!("a replicated command cannot be read: {e}")))
    }
}

/// A change of the replicated state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Command {
    /// Does nothing: a barrier.
    Noop,
    /// Gives the cluster its id and the database `default`. Once.
    Bootstrap {
        /// The cluster's id.
        cluster_id: String,
    },
    /// Raises the feature level, once every coordinator knows it. This command never changes: members of all versions
    /// must be able to read it.
    RaiseLevel {
        level: u32,
        /// The first version of Stevedore that knows it.
        version: String,
    },

    CreateDatabase {
        name: String,
        /// An existing one is no error.
        if_not_exists: bool,
        /// An existing one is dropped with its tables.
        or_replace: bool,
        comment: String,
    },
    /// DROP DATABASE, with its tables.
    DropDatabase {
        name: String,
        /// A missing one is no error.
        if_exists: bool,
    },
    CreateTable(NewTable),
    /// DROP TABLE: aborts its live loads, keeps the record and the ledger for UNDROP.
    DropTable {
        database: String,
        name: String,
        /// A missing one is no error.
        if_exists: bool,
    },
    /// UNDROP TABLE: brings back the one dropped last under this name.
    UndropTable {
        database: String,
        name: String,
    },
    RenameTable {
        database: String,
        name: String,
        /// The database afterwards.
        new_database: String,
        /// The name afterwards.
        new_name: String,
    },
    /// Flips a table to new metadata outside of a job: ALTER, TRUNCATE, SET OPTIONS, maintenance.
    CommitTable(TableChange),

    CreateConnection {
        name: String,
        /// STORAGE_TYPE.
        storage_type: String,
        /// Keys that are not secret.
        params: BTreeMap<String, String>,
        /// Keys that are.
        secrets: BTreeMap<String, Sealed>,
        /// An existing one is no error.
        if_not_exists: bool,
        /// An existing one is changed.
        or_replace: bool,
    },
    /// DROP CONNECTION; refused while a stage names it.
    DropConnection {
        name: String,
        /// A missing one is no error.
        if_exists: bool,
    },
    CreateStage {
        name: String,
        /// Where its files are.
        kind: StageKind,
        /// FILE_FORMAT.
        file_format: Option<StageFormat>,
        /// COPY_OPTIONS, as written.
        copy_options: Vec<(String, OptionValue)>,
        comment: String,
        /// Who creates it.
        creator: String,
        /// An existing one is no error.
        if_not_exists: bool,
        /// An existing one is dropped; the new one has another id.
        or_replace: bool,
    },
    AlterStage {
        name: String,
        /// A missing one is no error.
        if_exists: bool,
        /// What changes, in order.
        changes: Vec<StageChange>,
    },
    /// DROP STAGE. The files of an internal one are the caller's to delete, by the id in the result.
    DropStage {
        name: String,
        /// A missing one is no error.
        if_exists: bool,
    },
    CreateFileFormat {
        name: String,
        format: FileFormat,
        /// An existing one is no error.
        if_not_exists: bool,
        /// An existing one is replaced.
        or_replace: bool,
    },
    DropFileFormat {
        name: String,
        /// A missing one is no error.
        if_exists: bool,
    },

    /// Creates a job in phase Claiming, or finds the one with the same idempotency key.
    CreateJob {
        /// Its id, made by the proposer.
        job: JobId,
        /// What it is.
        spec: JobSpec,
    },
    /// The same for rows that come from a query or a client: there are no files to claim, so the job has its one slice
    /// and is Running.
    CreateQueryJob {
        /// Its id, made by the proposer.
        job: JobId,
        /// What it is.
        spec: JobSpec,
    },
    /// Claims listed files in the ledger. A chunk can be proposed again (by a new leader, with a new
    /// listing): a path that the job holds already keeps its index, the chunk's skipped files are
    /// recorded anew. A new listing that has fewer chunks sends the others empty.
    ClaimFiles {
        job: JobId,
        /// The number of the chunk, from 0 without gaps.
        chunk: u32,
        /// The files, in listing order.
        files: Vec<ListedFile>,
    },
    /// Records files of the listing that were found loaded already, or beyond MAX_FILES, and so were not sent to be
    /// claimed. It is a chunk of the listing as [`Command::ClaimFiles`] has them, and can be proposed again.
    SkipFiles {
        job: JobId,
        /// The number of the chunk.
        chunk: u32,
        /// How many, with the names of the first ones.
        skipped: Vec<SkippedFiles>,
    },
    /// Adds slices `first..`. Proposed again with the same content it changes nothing.
    PlanSlices {
        job: JobId,
        /// The index of the first slice of this chunk.
        first: SliceIndex,
        slices: Vec<NewSlice>,
    },
    /// Says which columns the files of a load have that its table lacks, and reserves field ids for them.
    /// While files are claimed it replaces what was said before. Once every slice is accepted it means that
    /// the table's columns have changed so that the data files do not fit: the slices are to run again.
    ReserveColumns {
        job: JobId,
        /// The table's schema that the columns were compared with.
        schema_id: i32,
        /// The last field id that the metadata of that schema knows.
        last_column_id: i32,
        /// The columns, in the order in which they are to be added.
        columns: Vec<WantedColumn>,
    },
    /// Makes accepted slices pending again, some at a time, from where the last such command stopped.
    ReopenSlices {
        job: JobId,
        /// Slices at most.
        limit: u32,
    },
    /// Ends Claiming, if exactly so many files are claimed and planned.
    SealJob {
        job: JobId,
        /// Claimed files.
        files: u32,
        /// Planned slices.
        slices: u32,
        /// What the leader has to say about the files that it listed.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        notes: Vec<String>,
    },
    /// Hands a slice to a worker under a new attempt.
    LeaseSlice {
        job: JobId,
        slice: SliceIndex,
        worker: WorkerId,
        /// The incarnation of its process.
        incarnation: String,
        /// Takes it from whoever holds it.
        steal: bool,
    },
    /// Takes a lease back: the worker is lost, drains, or refused the slice.
    ReleaseSlice {
        /// The attempt that ends.
        attempt: AttemptKey,
        /// Why.
        reason: String,
        /// Whether it counts as a failure of the slice.
        failure: bool,
    },
    /// A chunk of an attempt's report; the last one accepts the slice.
    StageReport {
        attempt: AttemptKey,
        /// The number of the chunk, from 0.
        sequence: u32,
        /// What became of files.
        files: Vec<FileReport>,
        /// Iceberg data files as JSON.
        data_files: Vec<String>,
        /// Locations of data files that the attempt's stand for.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        removed_files: Vec<String>,
        /// Whether it is the last chunk.
        last: bool,
        /// The sums over all chunks, with the last one.
        totals: Option<SliceTotals>,
    },
    /// An attempt ended without a report.
    FailSlice {
        attempt: AttemptKey,
        /// Why.
        error: Error,
        /// Another attempt cannot succeed: the job is aborted.
        permanent: bool,
        /// The file at fault, if one is.
        file: Option<FileReport>,
    },
    /// Running → Committing, once every slice is accepted.
    BeginCommit {
        job: JobId,
    },
    /// Flips the tables and ends the job, together.
    CommitJob(JobCommit),
    /// Running or Committing → Committed or Purging, of jobs that add rows to one table: one flip for all of them.
    CommitJobs(GroupCommit),
    /// PURGE has dealt with these files of a committed job.
    RecordPurged {
        job: JobId,
        /// The files, each fully loaded, with what was found.
        files: Vec<(FileIndex, PurgeOutcome)>,
        /// Why some were not deleted.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        notes: Vec<String>,
    },
    /// Purging → Committed.
    EndPurge {
        job: JobId,
    },
    /// Aborts or cancels a job that has not committed. One way.
    EndJob {
        job: JobId,
        /// How.
        end: JobEnding,
    },

    /// Makes the ledger entries of an ended job explicit, some files at a time, from where the last
    /// such command stopped.
    SettleLedger {
        job: JobId,
        /// Files at most.
        limit: u32,
    },
    /// Deletes ledger entries of generations that a TRUNCATE left behind.
    SweepLedger {
        table: TableId,
        /// Entries at most.
        limit: u32,
    },
    /// Deletes the details of settled jobs that ended before a time, oldest first.
    TrimJobs {
        /// Ended before this.
        before_ms: UnixMillis,
        /// Records deleted at most (about).
        limit: u32,
    },
    /// Adds to the ledger of a job's table.
    ChangeLedger {
        /// A COPY that is still loading.
        job: JobId,
        /// What is added.
        change: LedgerChange,
    },
    View(ViewCommand),
    /// Streams and their offsets.
    Stream(StreamCommand),
    /// Scheduled tasks, their runs, notification integrations.
    Task(TaskCommand),
    /// Multi-statement transactions.
    Transaction(TransactionCommand),
    /// The coordinators of the cluster.
    Member(MemberCommand),
    /// Users, roles, grants.
    Account(AccountCommand),
    /// The keys that secrets are sealed with.
    Sealing(SealingCommand),
    /// Statements that are not jobs, and their results.
    Statement(StatementCommand),
    /// A command that creates something, in a cluster that has users.
    Owned {
        /// Whose that is.
        owner: Grantee,
        command: Box<Command>,
    },
    /// A worker of this group lives.
    NoteWorkerGroup {
        group: WorkerGroup,
    },
    /// Forgets a group that nothing is left of.
    ForgetWorkerGroup {
        group: WorkerGroup,
        /// Since then at the latest no worker of it lived, as the leader knows it.
        unseen_since_ms: UnixMillis,
    },
}

impl Command {
    /// The name, for logs and metrics.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Noop => "noop",
            Self::Bootstrap { .. } => "bootstrap",
            Self::RaiseLevel { .. } => "raise_level",
            Self::CreateDatabase { .. } => "create_database",
            Self::DropDatabase { .. } => "drop_database",
            Self::CreateTable(_) => "create_table",
            Self::DropTable { .. } => "drop_table",
            Self::UndropTable { .. } => "undrop_table",
            Self::RenameTable { .. } => "rename_table",
            Self::CommitTable(_) => "commit_table",
            Self::CreateConnection { .. } => "create_connection",
            Self::DropConnection { .. } => "drop_connection",
            Self::CreateStage { .. } => "create_stage",
            Self::AlterStage { .. } => "alter_stage",
            Self::DropStage { .. } => "drop_stage",
            Self::CreateFileFormat { .. } => "create_file_format",
            Self::DropFileFormat { .. } => "drop_file_format",
            Self::CreateJob { .. } => "create_job",
            Self::CreateQueryJob { .. } => "create_query_job",
            Self::ClaimFiles { .. } => "claim_files",
            Self::SkipFiles { .. } => "skip_files",
            Self::PlanSlices { .. } => "plan_slices",
            Self::ReserveColumns { .. } => "reserve_columns",
            Self::ReopenSlices { .. } => "reopen_slices",
            Self::SealJob { .. } => "seal_job",
            Self::LeaseSlice { .. } => "lease_slice",
            Self::ReleaseSlice { .. } => "release_slice",
            Self::StageReport { .. } => "stage_report",
            Self::FailSlice { .. } => "fail_slice",
            Self::BeginCommit { .. } => "begin_commit",
            Self::CommitJob(_) => "commit_job",
            Self::CommitJobs(_) => "commit_jobs",
            Self::RecordPurged { .. } => "record_purged",
            Self::EndPurge { .. } => "end_purge",
            Self::EndJob { .. } => "end_job",
            Self::SettleLedger { .. } => "settle_ledger",
            Self::SweepLedger { .. } => "sweep_ledger",
            Self::TrimJobs { .. } => "trim_jobs",
            Self::ChangeLedger { .. } => "change_ledger",
            Self::View(command) => command.change.name(),
            Self::Stream(command) => command.name(),
            Self::Task(command) => command.name(),
            Self::Transaction(command) => command.name(),
            Self::Member(command) => command.name(),
            Self::Account(command) => command.name(),
            Self::Sealing(command) => command.name(),
            Self::Statement(command) => command.name(),
            Self::Owned { owner: _, command } => command.name(),
            Self::NoteWorkerGroup { .. } => "note_worker_group",
            Self::ForgetWorkerGroup { .. } => "forget_worker_group",
        }
    }

    /// Whether it may create an object that somebody is to own.
    pub fn creates_an_object(&self) -> bool {
        matches!(
            self,
            Self::CreateDatabase { .. }
                | Self::CreateTable(_)
                | Self::CreateConnection { .. }
                | Self::CreateStage { .. }
                | Self::CreateFileFormat { .. }
                | Self::View(ViewCommand { change: ViewChange::Create { .. }, .. })
                | Self::Stream(StreamCommand::Create { .. })
                | Self::Task(TaskCommand::Create { .. })
        )
    }
}
