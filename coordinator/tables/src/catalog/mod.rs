//! The catalog that knows the current version of each table, and commits changes to it.
//!
//! A commit is Iceberg requirements and updates for one or more tables, together with its [`Effects`] on jobs, the
//! ledger and streams. All of it happens, or none. Callers use `tables::commit`, which adds locks, retries and cleanup.

mod external;
pub mod external_records;
mod replicated;

use async_trait::async_trait;
pub use external::{Observed, RestCatalog, marker_of, require_link};
use iceberg::spec::TableMetadataRef;
pub(crate) use replicated::ReplicatedCatalog;
use stevedore_state::accounts::Grantee;
use stevedore_state::catalog::Table;
use stevedore_state::catalog::external::CommitWarning;
use stevedore_state::command::{TableChangeKind, TableCommit};
use stevedore_state::redefine::TableAttributes;
use stevedore_state::result::CommitSummary;
use stevedore_state::statements::StatementKey;
use stevedore_state::transactions::TableChangeShape;
use stevedore_types::ids::{JobId, TableId, TransactionId};
use stevedore_types::{Error, Result};

use crate::committer::{Committer, PendingCommit};
use crate::new_table::NewTablePlan;

#[async_trait]
pub trait TableCatalog: Send + Sync {
    /// The version of `table` that a change is to be based on.
    async fn load(&self, table: &Table) -> Result<TableVersion>;

    /// Commits the changes and the effects atomically. It deletes nothing, and adds the files that it writes to
    /// [`TableChanges::metadata_files`].
    async fn commit(&self, tables: &mut [TableChanges], effects: Effects) -> CommitOutcome;

    /// The committer for the files of the table that was loaded last, if they are not in the warehouse.
    fn committer(&self) -> Option<Committer> {
        None
    }
}

#[derive(Debug, Clone)]
pub struct TableVersion {
    /// Empty for a staged table, which has no metadata file yet.
    pub location: String,
    pub metadata: TableMetadataRef,
}

#[derive(Debug)]
pub struct TableChanges {
    pub base: TableVersion,
    /// Each is based on the result of the one before. Only a transaction has several.
    pub pending: Vec<PendingCommit>,
    pub metadata_files: Vec<String>,
}

impl TableChanges {
    pub fn new(base: TableVersion, pending: PendingCommit) -> Self {
        Self { base, pending: vec![pending], metadata_files: Vec::new() }
    }

    /// All files that were written for the changes, except data files.
    pub(crate) fn files(&self) -> impl Iterator<Item = String> {
        self.pending.iter().flat_map(|pending| &pending.written).chain(&self.metadata_files).cloned()
    }
}

/// What happens in the replicated state together with the changes. A job that ends with a commit also records its files in
/// the ledger, and advances the streams that it read.
pub enum Effects {
    /// Ends a job. `tables` has its own table, with the epoch in which it was planned, and then any rejects tables.
    Job { job: JobId, tables: Vec<Table>, overwrite: bool },
    /// Ends several jobs that only append.
    Jobs { jobs: Vec<JobId>, table: Table },
    /// Records that `table` has received the rejected rows of a committed load into an external table.
    Rejects { job: JobId, table: Table },
    /// Makes the attempts of the open commit to an external table fail.
    Fence,
    /// Creates the table and ends the job: CREATE TABLE AS. The commit conflicts unless `replaced` is still at this version.
    CreateTable { job: JobId, table: NewTablePlan, replaced: Option<Table> },
    /// Records the result of TRUNCATE or ALTER TABLE, so that a retry of the statement changes nothing.
    Statement {
        statement: StatementKey,
        table: Table,
        kind: TableChangeKind,
        adds_columns: bool,
        /// Set by CREATE OR ALTER.
        attributes: Option<Box<TableAttributes>>,
    },
    /// None: snapshots expire.
    Maintenance { table: Table },
    /// Makes the new version visible only to the job's transaction.
    Prepare { job: JobId, table: TableId, shape: TableChangeShape },
    /// Commits a transaction and ends its jobs. `tables` has its own versions; those that have changes are rebased.
    Transaction { id: TransactionId, tables: Vec<TableCommit> },
    /// Records the result of another engine's commit. `tables` has one entry for each table's changes, and `owner` gets the new
    /// ones.
    External { statement: StatementKey, owner: Option<Grantee>, tables: Vec<ExternalTable> },
}

#[allow(clippy::large_enum_variant, reason = "a commit has few tables")]
pub enum ExternalTable {
    Created { database: String, name: String, comment: String },
    Changed { table: Table, kind: TableChangeKind, warning: Option<CommitWarning> },
}

#[derive(Debug, PartialEq, Eq)]
#[must_use]
pub enum CommitOutcome {
    Committed(Receipt),
    /// Not committed. The same change may succeed on the current state.
    Conflict(Conflict),
    /// Not committed, and a retry would not help.
    Rejected(Rejection),
    /// The changes may be committed, now or later. `Ok` is a conflict that may be with this very commit, whose first
    /// response was lost: the next attempt finds out.
    Unknown(Result<Conflict>),
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Receipt {
    /// One for each job that ended.
    pub(crate) summaries: Vec<CommitSummary>,
    /// Files of this attempt that no table refers to, because an earlier attempt had committed.
    pub(crate) unused: Vec<String>,
    /// Older metadata files that the table no longer refers to.
    pub(crate) outdated: Vec<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Conflict {
    /// Another commit came first. For a commit of several tables, this names the table.
    StaleBase(Option<TableId>),
    /// These jobs of a group have ended. The others can commit without them.
    JobsEnded(Vec<JobId>),
}

#[derive(Debug, PartialEq, Eq)]
pub enum Rejection {
    /// The job was aborted, or the transaction rolled back, for this reason.
    Ended(Error),
    /// The commit was rejected, or failed before it was sent.
    Failed(Error),
}
