//! The results of commands. A refusal is also a result, and means that nothing changed.

use serde::{Deserialize, Serialize};
use stevedore_types::ids::{Attempt, FileIndex, JobId, SliceIndex, StageId, TableId, TaskRun, TransactionId};
use stevedore_types::{Error, Result};
use uuid::Uuid;

use crate::jobs::{JobColumns, JobPhase};

/// The result of a command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CommandResult {
    /// Succeeded, with nothing to return.
    Done,
    /// Refused: nothing changed.
    Refused(Error),
    /// CREATE of anything but a table.
    Created {
        /// The id of the object, new or existing.
        id: u64,
        /// False if IF NOT EXISTS found an existing object.
        created: bool,
    },
    /// CREATE, UNDROP or RENAME TABLE.
    Table {
        table: TableId,
        /// False if IF NOT EXISTS found an existing table.
        created: bool,
    },
    /// DROP of anything but a stage.
    Dropped {
        /// False if IF EXISTS found nothing to drop.
        existed: bool,
    },
    /// DROP STAGE.
    StageDropped {
        /// The dropped stage. `None` if IF EXISTS found nothing to drop.
        stage: Option<StageId>,
        /// Whether the caller must now delete the stage's files.
        internal: bool,
    },
    /// CommitTable.
    TableCommit(TableCommitOutcome),
    /// CreateJob.
    JobCreated {
        job: JobId,
        /// The idempotency key was already in use, and `job` is the earlier job.
        existing: bool,
    },
    /// ClaimFiles: one outcome per file, in the command's order.
    Claims(Vec<ClaimOutcome>),
    /// PlanSlices.
    Planned {
        /// Slices planned so far.
        slices: u32,
    },
    /// ReserveColumns.
    Columns(ColumnsOutcome),
    /// LeaseSlice.
    Leased {
        /// The attempt to run under.
        attempt: Attempt,
    },
    /// StageReport.
    Staged {
        /// The slice is accepted.
        accepted: bool,
        /// The job's resulting phase. Too many errors abort the job.
        phase: JobPhase,
    },
    /// SealJob, ReleaseSlice, FailSlice, BeginCommit, EndPurge, EndJob: the job's current phase. EndJob on a committed job
    /// reports that it is committed.
    Job { phase: JobPhase },
    /// FailSlice and ReleaseSlice, if they split the slice into its files.
    SliceCut {
        /// The first slice that replaces it.
        first: SliceIndex,
        /// The number of slices that replace it.
        count: u32,
    },
    /// CommitJob.
    Commit(CommitOutcome),
    /// CommitJobs.
    GroupCommit(GroupCommitOutcome),
    /// The commands on transactions.
    Transaction(TransactionOutcome),
    /// Execute and TakeTick of a task.
    TaskRun {
        /// The run that was started, or `None` if it was skipped.
        run: Option<TaskRun>,
    },
    /// ReopenSlices, SettleLedger, SweepLedger, TrimJobs. Propose the command again until it is done.
    Progress { done: bool },
    /// The statement has already run, with this result. Nothing changed this time.
    Repeated(Box<CommandResult>),
    /// A part of a value that a statement saved for its retries.
    Saved {
        /// Opaque to the state.
        text: String,
        /// The id under which the next part is recorded.
        next: Option<Uuid>,
    },
}

impl CommandResult {
    /// Converts a refusal into an error.
    pub fn into_result(self) -> Result<Self> {
        match self {
            Self::Refused(error) => Err(error),
            other => Ok(other),
        }
    }

    /// Encodes the result for the window of results.
    ///
    /// # Errors
    /// Internal, if it cannot be encoded.
    pub fn encode(&self) -> Result<Vec<u8>> {
        serde_json::to_vec(self).map_err(|e| Error::internal(format!("a result cannot be encoded: {e}")))
    }

    /// Decodes the output of [`CommandResult::encode`].
    ///
    /// # Errors
    /// Internal, if the bytes are not a valid result.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        serde_json::from_slice(bytes).map_err(|e| Error::internal(format!("a result cannot be read: {e}")))
    }
}

/// The outcome of claiming a listed file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClaimOutcome {
    /// The job holds the file under this index. The same path always gets the same index.
    Claimed(FileIndex),
    /// Already loaded and unchanged.
    AlreadyLoaded,
    /// Already loaded, but its content has changed. It is skipped.
    Changed,
    /// Claimed by a live job.
    ClaimedBy(JobId),
    /// The file is empty. It is recorded but not claimed.
    Empty,
    /// MAX_FILES files are already claimed.
    OverMaxFiles,
    /// This version was loaded and reverted. Feature level 2.
    Reverted,
}

/// The outcome of a CommitTable that was not refused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TableCommitOutcome {
    /// The table points to the new metadata.
    Committed {
        /// The table's current epoch.
        epoch: u64,
    },
    /// Another commit came first. Rebase and propose again.
    Moved {
        /// The table's current metadata.
        current_location: String,
    },
}

/// The outcome of a ReserveColumns that was not refused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ColumnsOutcome {
    /// The job's slices must write these columns.
    Reserved(JobColumns),
    /// The table's schema has changed. Compare with the new one and propose again.
    Moved,
}

/// The outcome of a CommitJob that was not refused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CommitOutcome {
    /// The job is committed, by this command or an earlier one.
    Committed(CommitSummary),
    /// Another commit to the table came first. Rebase and propose again.
    Moved {
        table: TableId,
        /// The table's current metadata.
        current_location: String,
    },
    /// The job is aborted or cancelled, by this command or an earlier one.
    Aborted(Error),
}

/// The outcome of a CommitJobs that was not refused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GroupCommitOutcome {
    /// All jobs are committed.
    Committed(Vec<CommitSummary>),
    /// Another commit to the table came first. Rebase and propose again.
    Moved {
        /// The table's current metadata.
        current_location: String,
    },
    /// Nothing was committed, because these jobs have ended. Propose the other jobs again without these jobs' rows.
    Ended(Vec<JobId>),
}

/// The outcome of a transaction command that was not refused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TransactionOutcome {
    /// The transaction is open. For Begin, this is the session's transaction, which may have begun earlier.
    Open(TransactionId),
    /// Prepare: the job's rows are in the transaction's version of the table, by this command or an earlier one.
    Prepared {
        /// The snapshot that added the rows.
        snapshot_id: Option<i64>,
    },
    /// Prepare, Commit: the table has different metadata. Rebase and propose again.
    Moved {
        table: TableId,
        /// The metadata to build on.
        current_location: String,
    },
    /// The transaction is committed, by this command or an earlier one.
    Committed,
    /// The transaction has been or will be rolled back. None of its changes took effect.
    RolledBack(Error),
}

/// What a commit did.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitSummary {
    /// The table, or `None` for a job that had nothing to load.
    pub table: Option<TableId>,
    /// The snapshot that holds the rows.
    pub snapshot_id: Option<i64>,
    /// Rows loaded.
    pub rows: u64,
    /// The time of the commit.
    pub committed_on_ms: i64,
}
