//! The commands that change the replicated state, and the envelope that carries them.
//!
//! A command contains everything its outcome depends on apart from the state: times, UUIDs, and the locations of metadata files
//! that have already been written. It must stay under [`MAX_COMMAND_BYTES`], so long lists (files, slices, reports) are sent in
//! chunks. Secrets in it are encrypted.
//!
//! # Changing a command
//!
//! During an upgrade, members of two versions apply the same log and must produce identical bytes. So nothing that has been
//! released may ever change: no name, field, effect or refusal message. Anything new belongs to a new feature level
//! ([`stevedore_types::feature_level`]). The state is raised to that level once every coordinator supports it. Until then, the
//! new feature is neither proposed nor applied.
//!
//! For example, to add a field `priority` to [`Command::BeginCommit`]:
//!
//! 1. The field belongs to the open level, `KNOWN_LEVEL` (7). Levels up to `RELEASED_LEVEL` are frozen.
//! 2. Give it a default that keeps the old behaviour, and do not serialise the default:
//!    `#[serde(default, skip_serializing_if = "is_zero")] priority: u32`. The same applies to a new field of a record.
//! 3. Add the case to `Command::is_unreleased`: `Self::BeginCommit { priority, .. } => *priority != 0`.
//! 4. The proposer checks the level (`Replica::level`), and keeps the old behaviour until it has risen.
//! 5. A new effect that has no new command or field must check the level in apply (`WriteSet::level`).
//!
//! `tests/released_logs.rs` replays the log of each level and compares the state byte by byte. An unreleased level may still
//! change, in which case its log is recorded again.

mod level;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use stevedore_types::file_format::{FileFormat, OptionValue};
use stevedore_types::ids::{
    AttemptKey, ConnectionId, FileIndex, JobId, SliceIndex, TableId, TransactionId, WorkerId,
};
use stevedore_types::secret::Sealed;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, Result};
use strum::IntoStaticStr;

use crate::accounts::sponsors::AccessChange;
use crate::accounts::{AccountCommand, Grantee};
use crate::catalog::external::{CommitWarning, ExternalCommand};
use crate::catalog::imports::ImportCommand;
use crate::catalog::vacuum::VacuumCommand;
use crate::catalog::views::{ViewChange, ViewCommand};
use crate::catalog::{StageFormat, StageKind};
pub use crate::changes::{
    FieldIds, GroupCommit, JobCommit, JobEnding, ListedFile, NewSlice, NewTable, StageChange, TableChange,
    TableChangeKind, TableCommit, TableContents, WantedColumn,
};
use crate::event_sources::EventSourceCommand;
use crate::external_catalogs::CatalogCommand;
use crate::jobs::{
    FileReport, JobDiagnostics, JobSpec, LoadOptions, PurgeOutcome, RemovalStep, SkippedFiles, SliceTotals,
};
use crate::keyed::KeyedCommand;
use crate::ledger::LedgerChange;
use crate::members::MemberCommand;
use crate::pipes::PipeCommand;
use crate::problems::ProblemCommand;
use crate::procedures::ProcedureCommand;
use crate::rebuilds::RebuildCommand;
use crate::sealing::SealingCommand;
use crate::sessions::SessionCommand;
use crate::statements::StatementCommand;
use crate::streams::StreamCommand;
use crate::tasks::TaskCommand;
use crate::transactions::TransactionCommand;

/// Maximum size of an encoded command.
pub const MAX_COMMAND_BYTES: usize = 64 * 1024;

/// Target maximum size of a chunk of files, slices or reports. It keeps both the command (in which strings are escaped again)
/// and the resulting records under their limits.
pub const CHUNK_BYTES: usize = 32 * 1024;

/// A command with its proposer and timestamp.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Envelope {
    /// The incarnation of the proposing coordinator.
    pub proposer: String,
    /// The proposer's sequence number. A repeated number means a retry of the same command.
    pub sequence: u64,
    /// The time on the proposing coordinator's clock.
    pub time_ms: UnixMillis,
    pub command: Command,
}

impl Envelope {
    /// Encodes the envelope for replication.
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

    /// Decodes the output of [`Envelope::encode`].
    ///
    /// # Errors
    /// Internal, if the bytes are not a command that this version knows.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        serde_json::from_slice(bytes)
            .map_err(|e| Error::internal(format!("a replicated command cannot be read: {e}")))
    }
}

/// A change to the replicated state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[allow(clippy::large_enum_variant, reason = "released variants cannot be boxed")]
#[strum(serialize_all = "snake_case")]
pub enum Command {
    /// Does nothing. Used as a barrier.
    Noop,
    /// Sets the cluster's id and creates the database `default`. Takes effect only once.
    Bootstrap {
        cluster_id: String,
    },
    /// Raises the feature level once every coordinator supports it. This command must never change, because members of all
    /// versions must be able to read it.
    RaiseLevel {
        level: u32,
        /// The first version of Stevedore that supports the level.
        version: String,
    },

    CreateDatabase {
        name: String,
        if_not_exists: bool,
        /// Drops an existing database of the same name, with its tables.
        or_replace: bool,
        comment: String,
    },
    /// DROP DATABASE, with its tables.
    DropDatabase {
        name: String,
        if_exists: bool,
    },
    CreateTable(NewTable),
    /// DROP TABLE: aborts its live loads, keeps the record and the ledger for UNDROP.
    DropTable {
        database: String,
        name: String,
        if_exists: bool,
    },
    /// UNDROP TABLE: restores the most recently dropped table of this name.
    UndropTable {
        database: String,
        name: String,
    },
    RenameTable {
        database: String,
        name: String,
        new_database: String,
        new_name: String,
    },
    /// Points a table to new metadata outside of a job: ALTER, TRUNCATE, SET OPTIONS, maintenance.
    CommitTable(TableChange),

    CreateConnection {
        name: String,
        /// STORAGE_TYPE.
        storage_type: String,
        /// Non-secret options.
        params: BTreeMap<String, String>,
        /// Secret options.
        secrets: BTreeMap<String, Sealed>,
        if_not_exists: bool,
        /// Updates an existing connection in place.
        or_replace: bool,
    },
    /// Replaces all options of a connection. Refused unless it still has this id and version.
    AlterConnection {
        name: String,
        id: ConnectionId,
        version: u64,
        params: BTreeMap<String, String>,
        secrets: BTreeMap<String, Sealed>,
    },
    /// DROP CONNECTION. Refused while a stage uses the connection.
    DropConnection {
        name: String,
        if_exists: bool,
    },
    CreateStage {
        name: String,
        kind: StageKind,
        /// FILE_FORMAT.
        file_format: Option<StageFormat>,
        /// COPY_OPTIONS, as written.
        copy_options: Vec<(String, OptionValue)>,
        comment: String,
        creator: String,
        if_not_exists: bool,
        /// Drops an existing stage of the same name. The new stage gets a new id.
        or_replace: bool,
    },
    AlterStage {
        name: String,
        if_exists: bool,
        /// Applied in order.
        changes: Vec<StageChange>,
    },
    /// DROP STAGE. The caller must delete the files of an internal stage, using the id in the result.
    DropStage {
        name: String,
        if_exists: bool,
    },
    CreateFileFormat {
        name: String,
        format: FileFormat,
        if_not_exists: bool,
        or_replace: bool,
    },
    DropFileFormat {
        name: String,
        if_exists: bool,
    },

    /// Creates a job in phase Claiming, or returns the existing job with the same idempotency key.
    CreateJob {
        /// Generated by the proposer.
        job: JobId,
        spec: JobSpec,
    },
    /// Like `CreateJob`, for rows that come from a query or a client. There are no files to claim, so the job starts in phase
    /// Running with a single slice.
    CreateQueryJob {
        /// Generated by the proposer.
        job: JobId,
        spec: JobSpec,
    },
    /// Claims listed files in the ledger. A chunk can be proposed again, for example by a new leader with a new listing. A path
    /// that the job has already claimed then keeps its index, and the chunk's record of skipped files is replaced. If the new
    /// listing has fewer chunks, the remaining ones are sent empty.
    ClaimFiles {
        job: JobId,
        /// The chunk number, counted from 0 without gaps.
        chunk: u32,
        /// The files, in listing order.
        files: Vec<ListedFile>,
    },
    /// Records listed files that were not sent to be claimed because they are already loaded or exceed MAX_FILES. It counts as
    /// a chunk of the listing, like [`Command::ClaimFiles`], and can be proposed again.
    SkipFiles {
        job: JobId,
        chunk: u32,
        /// The number of skipped files, with the first few names.
        skipped: Vec<SkippedFiles>,
    },
    /// Adds slices `first..`. Proposing it again with the same content changes nothing.
    PlanSlices {
        job: JobId,
        /// The index of the first slice of this chunk.
        first: SliceIndex,
        slices: Vec<NewSlice>,
    },
    /// Declares the columns that a load's files have but its table lacks, and reserves field ids for them. During Claiming, it
    /// replaces any earlier declaration. After every slice is accepted, it means that the table's columns have changed and the
    /// data files no longer fit, so the slices must run again.
    ReserveColumns {
        job: JobId,
        /// The table's schema that the columns were compared with.
        schema_id: i32,
        /// The last field id in the metadata that has this schema.
        last_column_id: i32,
        /// The columns, in the order in which they are to be added.
        columns: Vec<WantedColumn>,
    },
    /// Makes a batch of accepted slices pending again, continuing where the previous such command stopped.
    ReopenSlices {
        job: JobId,
        /// Maximum number of slices.
        limit: u32,
    },
    /// Ends phase Claiming, provided that the numbers of claimed files and planned slices match.
    SealJob {
        job: JobId,
        /// Claimed files.
        files: u32,
        /// Planned slices.
        slices: u32,
        /// The leader's notes about the files that it listed.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        notes: Vec<String>,
    },
    /// Leases a slice to a worker under a new attempt.
    LeaseSlice {
        job: JobId,
        slice: SliceIndex,
        worker: WorkerId,
        /// The incarnation of the worker's process.
        incarnation: String,
        /// Takes the slice from its current holder.
        steal: bool,
    },
    /// Revokes a lease because the worker is lost, is draining, or rejected the slice.
    ReleaseSlice {
        /// The attempt that ends.
        attempt: AttemptKey,
        reason: String,
        /// Whether it counts as a failure of the slice.
        failure: bool,
    },
    /// Stages a chunk of an attempt's report. The last chunk accepts the slice.
    StageReport {
        attempt: AttemptKey,
        /// The chunk number, counted from 0.
        sequence: u32,
        /// The outcome of each file.
        files: Vec<FileReport>,
        /// Iceberg data files as JSON.
        data_files: Vec<String>,
        /// Locations of the data files that this attempt's files replace.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        removed_files: Vec<String>,
        /// Whether it is the last chunk.
        last: bool,
        /// Totals over all chunks, sent with the last one.
        totals: Option<SliceTotals>,
    },
    /// An attempt ended without a report.
    FailSlice {
        attempt: AttemptKey,
        error: Error,
        /// A retry cannot succeed, so the job is aborted.
        permanent: bool,
        /// The file that caused the failure, if any.
        file: Option<FileReport>,
    },
    /// Running → Committing, once every slice is accepted.
    BeginCommit {
        job: JobId,
    },
    /// Atomically points the tables to their new metadata and ends the job.
    CommitJob(JobCommit),
    /// Commits several jobs that append to one table, with a single metadata swap. Running or Committing → Committed or Purging.
    CommitJobs(GroupCommit),
    /// Records that PURGE has processed these files of a committed job.
    RecordPurged {
        job: JobId,
        /// The files, all fully loaded, each with its outcome.
        files: Vec<(FileIndex, PurgeOutcome)>,
        /// Why some files were not deleted.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        notes: Vec<String>,
    },
    /// Purging → Committed.
    EndPurge {
        job: JobId,
    },
    /// Aborts or cancels a job that has not committed. Irreversible.
    EndJob {
        job: JobId,
        end: JobEnding,
    },

    /// Finalizes the ledger entries of an ended job in batches, continuing where the previous such command stopped.
    SettleLedger {
        job: JobId,
        /// Maximum number of files.
        limit: u32,
    },
    /// Deletes the ledger entries of generations made obsolete by TRUNCATE.
    SweepLedger {
        table: TableId,
        /// Maximum number of entries.
        limit: u32,
    },
    /// Deletes the details of finalized jobs that ended before `before_ms`, oldest first.
    TrimJobs {
        before_ms: UnixMillis,
        /// Approximate maximum number of records to delete.
        limit: u32,
    },
    /// Deletes those of these jobs that have ended and are finalized, whatever their age. `TrimJobs` deletes their details.
    ForgetJobs {
        jobs: Vec<JobId>,
    },
    LoadStep {
        job: JobId,
        step: crate::ledger::LoadStep,
    },
    PipeStep {
        name: String,
        id: crate::pipes::PipeId,
        step: crate::pipes::PipeStep,
    },
    /// Adds to the ledger of a job's table.
    ChangeLedger {
        /// A COPY that is still loading.
        job: JobId,
        change: LedgerChange,
    },
    /// [`Command::CreateJob`] for a COPY, from feature level 2 on.
    CreateLoadJob {
        job: JobId,
        spec: JobSpec,
        options: Box<LoadOptions>,
    },
    Pipe(PipeCommand),
    EventSource(EventSourceCommand),
    /// A step of a round in which a job removes earlier loads.
    RemoveLoads {
        job: JobId,
        round: u32,
        step: RemovalStep,
    },
    Keyed(KeyedCommand),
    Procedure(ProcedureCommand),
    View(ViewCommand),
    Redefine(crate::redefine::Redefinition),
    Imports(ImportCommand),
    Vacuum(VacuumCommand),
    /// Changes by other engines, through the Iceberg REST catalog.
    External(ExternalCommand),
    /// External catalogs, and commits to their tables.
    Catalog(CatalogCommand),
    /// Streams and their offsets.
    Stream(StreamCommand),
    /// Scheduled tasks, their runs, notification integrations.
    Task(TaskCommand),
    /// Multi-statement transactions.
    Transaction(TransactionCommand),
    /// Lets a transaction use a table that was created after it began, as the table is now.
    AdmitTable {
        transaction: TransactionId,
        table: TableId,
    },
    /// Records that a transaction's client is about to run a job that commits on its own.
    NoteOutsideJob {
        transaction: TransactionId,
        job: JobId,
        /// For a TRUNCATE, which has no job: its table, and that table's epoch.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        truncated: Option<(TableId, u64)>,
    },
    /// What clients have set in their sessions.
    Session(SessionCommand),
    /// Open problems, and their announcements to webhooks.
    Problem(ProblemCommand),
    /// The statement with which a script has last defined an object.
    RecordDefinition {
        object: crate::applied_definitions::DefinedObject,
        sql: String,
    },
    /// Where the rows of rebuilt tables are from, and swaps.
    Rebuild(RebuildCommand),
    /// Like [`ExternalCommand::Commit`]. The warnings are stored only if it commits.
    CommitWithWarnings {
        created: Vec<NewTable>,
        changed: Vec<TableChange>,
        warnings: Vec<CommitWarning>,
    },
    /// The coordinators of the cluster.
    Member(MemberCommand),
    /// Users, roles, grants.
    Account(AccountCommand),
    /// The sealing keys that encrypt secrets.
    Sealing(SealingCommand),
    /// Statements that are not jobs, and their results.
    Statement(StatementCommand),
    /// Wraps a command that creates an object, in a cluster that has users.
    Owned {
        /// The owner of the new object.
        owner: Grantee,
        command: Box<Command>,
    },
    /// Wraps a command that defines an object, and records by whose privileges that object uses others.
    Sponsored {
        changes: Vec<AccessChange>,
        command: Box<Command>,
    },
    /// Wraps a command that has notes or file reports, and adds their codes and fields.
    Diagnosed {
        diagnostics: JobDiagnostics,
        command: Box<Command>,
    },

    /// Records that all workers support a feature level.
    RaiseWorkerLevel {
        level: u32,
    },
    /// Records that an SFTP server has rejected the password with this id.
    RecordRejectedPassword {
        id: String,
    },
    /// Replaces the former root of a local warehouse in every record. Both are absolute paths that end with a slash.
    RelocateWarehouse {
        from: String,
        to: String,
    },
    /// `None` lets a copy act as its original did.
    RecordCopiedDirectory {
        copy: Option<crate::copied_directory::CopiedDirectory>,
    },
    ProtectPaths {
        paths: std::collections::BTreeSet<String>,
    },
    /// Records that this group has a live worker.
    NoteWorkerGroup {
        group: WorkerGroup,
    },
    /// Removes a group that is no longer in use.
    ForgetWorkerGroup {
        group: WorkerGroup,
        /// The leader has seen no live worker of this group since this time.
        unseen_since_ms: UnixMillis,
    },
}

impl Command {
    /// The command's name in logs and metrics.
    pub fn name(&self) -> &'static str {
        match self {
            Self::ChangeLedger { .. } | Self::LoadStep { .. } => "change_ledger",
            Self::PipeStep { .. } => "change_pipe",
            Self::CreateLoadJob { .. } => "create_job",
            Self::Procedure(command) => command.name(),
            Self::Keyed(command) => command.name(),
            Self::Pipe(command) => command.name(),
            Self::EventSource(command) => command.name(),
            Self::Imports(ImportCommand::Register { .. }) => "register_table",
            Self::Imports(ImportCommand::Record { .. }) => "record_imports",
            Self::Vacuum(_) => "vacuum_table",
            Self::View(command) => command.change.name(),
            Self::External(command) => command.name(),
            Self::CommitWithWarnings { .. } => "commit_tables",
            Self::Catalog(command) => command.name(),
            Self::Stream(command) => command.name(),
            Self::Task(command) => command.name(),
            Self::Transaction(command) => command.name(),
            Self::Session(command) => command.name(),
            Self::Problem(command) => command.name(),
            Self::Rebuild(command) => command.name(),
            Self::Member(command) => command.name(),
            Self::Account(command) => command.name(),
            Self::Sealing(command) => command.name(),
            Self::Statement(command) => command.name(),
            Self::Owned { owner: _, command }
            | Self::Sponsored { changes: _, command }
            | Self::Diagnosed { diagnostics: _, command } => command.name(),
            _ => self.into(),
        }
    }

    /// Whether the command may create an object that needs an owner.
    pub fn creates_an_object(&self) -> bool {
        matches!(
            self,
            Self::CreateDatabase { .. }
                | Self::CreateTable(_)
                | Self::CommitWithWarnings { .. }
                | Self::External(
                    ExternalCommand::CreateDatabase { .. }
                        | ExternalCommand::Commit { .. }
                        | ExternalCommand::Register(_)
                )
                | Self::CreateConnection { .. }
                | Self::CreateStage { .. }
                | Self::CreateFileFormat { .. }
                | Self::Imports(ImportCommand::Register { .. })
                | Self::View(ViewCommand { change: ViewChange::Create { .. }, .. })
                | Self::Stream(StreamCommand::Create { .. })
                | Self::Task(TaskCommand::Create { .. })
                | Self::Keyed(KeyedCommand::Create { .. })
                | Self::Procedure(ProcedureCommand::Create { .. })
                | Self::Pipe(PipeCommand::Create { .. })
        )
    }
}
