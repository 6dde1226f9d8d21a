//! Multi-statement transactions: several jobs, possibly on several tables, that commit in one command.
//!
//! Owns a transaction's record, its jobs in order, its private versions of the tables that it changes, and the preserved
//! versions of tables that others have changed since it began. A job in a transaction goes through the usual phases, but is
//! *prepared* instead of committed: its rows are then in metadata that only the transaction can see. The job stays in
//! Committing and holds its claims until the transaction ends.
//!
//! A job in a transaction never commits on its own, and a transaction never updates only some of its tables. Ending one of its
//! jobs in any other way (TRUNCATE, DROP, cancellation) fails the whole transaction.

pub(crate) mod command;
pub(crate) mod commit;
mod end;
pub(crate) mod outside;
mod read;

pub use command::{JobPreparation, TransactionCommand};
pub(crate) use end::{forget, lost_job};
pub use outside::{OutsideWrite, outside_write};
pub use read::*;
use serde::{Deserialize, Serialize};
use stevedore_types::Error;
use stevedore_types::clock::UnixMillis;
use stevedore_types::diagnostic::Code;
use stevedore_types::ids::{JobId, TableId, TransactionId};
use strum::IntoStaticStr;
use uuid::Uuid;

use crate::catalog::{self, Table};
use crate::changes::TableContents;
use crate::jobs::JobSpec;
use crate::keys;
use crate::streams::StreamMove;
use crate::write_set::{Outcome, WriteSet, refuse};

/// Maximum number of open transactions. Each costs one lookup whenever a table changes.
pub const MAX_OPEN: usize = 1_000;
/// Maximum number of writing statements per transaction. One command has to end all of them.
pub const MAX_STATEMENTS: u32 = 1_000;
/// Maximum number of tables that a transaction may change. One command has to commit all of them.
pub const MAX_TABLES: u32 = 40;

/// Maximum number of streams that a transaction may consume.
pub(crate) const MAX_STREAMS: usize = 100;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum TransactionPhase {
    /// Statements may join it.
    Open,
    /// It has been rolled back, but the session stays in it until the client also rolls back.
    Failed,
    /// Its changes are in the tables.
    Committed,
    /// None of its changes took effect.
    #[strum(serialize = "rolled back")]
    RolledBack,
}

impl TransactionPhase {
    /// The name that users see.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientTransaction {
    pub id: TransactionId,
    /// A sequence number.
    pub number: u64,
    /// The session whose statements belong to it. `None` if statements name the transaction explicitly.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session: Option<String>,
    /// The user who began it.
    pub user: String,
    pub phase: TransactionPhase,
    /// When it began. It sees tables as of this moment.
    pub begun_on_ms: UnixMillis,
    /// The time of the client's last activity.
    pub active_on_ms: UnixMillis,
    /// It is rolled back after this long without client activity, unless a statement is running.
    pub idle_limit_ms: i64,
    /// The highest table id when it began.
    pub last_table: u64,
    /// Number of jobs so far.
    pub jobs: u32,
    /// Number of prepared jobs.
    #[serde(default)]
    pub prepared: u32,
    /// Number of tables changed so far.
    pub tables: u32,
    /// The streams whose offsets its commit advances, without duplicates.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub consumes: Vec<StreamMove>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_on_ms: Option<UnixMillis>,
    /// Why it was rolled back, unless the client requested the rollback.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<Error>,
    /// Whether the failure has been reported to the client, as the error of a statement.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub told: bool,
}

impl ClientTransaction {
    /// Whether its commit would do anything.
    pub fn has_changes(&self) -> bool {
        self.jobs > 0 || !self.consumes.is_empty()
    }

    /// Adds the streams that a statement consumes. All statements that read a stream must read the same range.
    fn consume(&mut self, moves: &[StreamMove]) -> Outcome<()> {
        for wanted in moves {
            match self.consumes.iter().find(|known| known.stream == wanted.stream) {
                Some(known) if known == wanted => {}
                Some(_) => {
                    return refuse(
                        Error::conflict(
                            "statements of a transaction consume a stream up to different places",
                        )
                        .hint("read it with the same MAX_BATCH_SIZE, or in transactions of their own"),
                    );
                }
                None => self.consumes.push(*wanted),
            }
        }
        if self.consumes.len() > MAX_STREAMS {
            return refuse(Error::exhausted(format!("a transaction consumes at most {MAX_STREAMS} streams")));
        }
        Ok(())
    }

    /// Why a transaction that failed or was rolled back did not commit.
    pub fn reason(&self) -> Error {
        self.error.clone().unwrap_or_else(|| Error::conflict("the client rolled it back"))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableVersion {
    pub epoch: u64,
    /// The metadata file.
    pub location: String,
    /// Its current schema.
    pub schema_id: i32,
    /// Its default partition spec.
    pub spec_id: i32,
    pub contents: TableContents,
}

impl TableVersion {
    fn of(table: &Table) -> Self {
        Self {
            epoch: table.epoch,
            location: table.metadata_location.clone(),
            schema_id: table.schema_id,
            spec_id: table.spec_id,
            contents: TableContents {
                snapshot_id: table.snapshot_id,
                num_rows: table.num_rows,
                data_size: table.data_size,
            },
        }
    }

    fn apply(self, table: Table) -> Table {
        let mut table = Table {
            epoch: self.epoch,
            metadata_location: self.location,
            schema_id: self.schema_id,
            spec_id: self.spec_id,
            ..table
        };
        table.set_contents(self.contents);
        table
    }
}

/// How a job changes its table. Needed to commit after other commits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TableChangeShape {
    /// Rows are appended.
    Appended,
    /// Existing rows are updated or deleted.
    Rewritten,
    /// All existing rows are replaced.
    Overwritten,
}

/// A table as a transaction has changed it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionTable {
    pub table: TableId,
    pub uuid: Uuid,
    /// `database.table`, for messages.
    pub name: String,
    /// The metadata that the first change was built on.
    pub base_location: String,
    /// The base schema, if the transaction has added columns to it. The columns are private until the commit, so others may
    /// have added columns with the same ids and names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub evolved_from: Option<i32>,
    /// The table with all changes so far.
    pub version: TableVersion,
    /// Existing rows were updated or deleted.
    pub rewritten: bool,
    /// INSERT OVERWRITE.
    pub overwritten: bool,
    /// The committed metadata location, once there is one. It differs from `version` after a rebase.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub committed_location: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionJob {
    pub job: JobId,
    /// The table version that contains the job's rows, once the job is prepared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prepared: Option<PreparedJob>,
}

/// What was written for a job of a transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreparedJob {
    pub table: TableId,
    /// The job's position among the transaction's prepared jobs.
    pub order: u32,
    /// How the job changes the table.
    pub shape: TableChangeShape,
    /// The snapshot that the job created.
    pub snapshot_id: Option<i64>,
    /// The files of this version. They are orphaned unless the transaction commits with this version.
    pub written: Vec<String>,
}

/// The error for a transaction that never existed or has been deleted.
pub(crate) fn unknown(id: TransactionId) -> Error {
    Error::not_found(format!("transaction {id} is not known")).diagnosed(Code::MISSING_TRANSACTION)
}

/// The error for an operation on an ended transaction.
fn over(record: &ClientTransaction) -> Error {
    match record.phase {
        TransactionPhase::Committed => {
            Error::conflict(format!("transaction {} has committed: begin another one", record.id))
        }
        _ => aborted(record),
    }
}

/// The error for a statement in a failed transaction.
fn aborted(record: &ClientTransaction) -> Error {
    let reason = record.reason();
    Error::conflict("current transaction is aborted, commands ignored until end of transaction block")
        .hint(format!("ROLLBACK, and begin again; it failed with: {reason}"))
}

pub(crate) fn require(writes: &WriteSet<'_>, id: TransactionId) -> Outcome<ClientTransaction> {
    match transaction(writes.view(), id)? {
        Some(record) => Ok(record),
        None => refuse(unknown(id)),
    }
}

/// Returns the transaction, or refuses the command if it is not open.
pub(crate) fn require_open(writes: &WriteSet<'_>, id: TransactionId) -> Outcome<ClientTransaction> {
    let record = require(writes, id)?;
    if record.phase == TransactionPhase::Open { Ok(record) } else { refuse(over(&record)) }
}

pub(crate) fn put(writes: &mut WriteSet<'_>, record: &ClientTransaction) -> Outcome<()> {
    Ok(writes.put(keys::transaction(record.id), record)?)
}

/// Adds a newly created job to its transaction.
pub(crate) fn add_job(
    writes: &mut WriteSet<'_>,
    id: TransactionId,
    job: JobId,
    spec: &JobSpec,
) -> Outcome<()> {
    let mut record = require_open(writes, id)?;
    if spec.table.is_none() {
        return refuse(Error::invalid("a statement of a transaction changes a table that is there already"));
    }
    if record.jobs >= MAX_STATEMENTS {
        return refuse(
            Error::exhausted(format!(
                "a transaction has at most {MAX_STATEMENTS} statements that change rows"
            ))
            .hint("COMMIT now and then, or load the rows by COPY INTO or one INSERT of many"),
        );
    }
    writes.put(keys::transaction_job(id, record.jobs), &TransactionJob { job, prepared: None })?;
    record.jobs += 1;
    record.active_on_ms = record.active_on_ms.max(writes.now_ms);
    put(writes, &record)
}

/// Preserves a table's current version for open transactions. Called before the table's record changes.
pub(crate) fn keep_version(writes: &mut WriteSet<'_>, table: &Table) -> Outcome<()> {
    let open: Vec<TransactionId> = keys::read_all(writes.view(), &keys::open_transactions())?;
    if open.is_empty() {
        return Ok(());
    }
    let Some(before) = catalog::table_by_id(writes.view(), table.id)? else { return Ok(()) };
    if (before.epoch, &before.metadata_location) == (table.epoch, &table.metadata_location) {
        return Ok(());
    }
    for id in open {
        let key = keys::kept_version(id, table.id);
        if writes.read::<TableVersion>(&key)?.is_none() {
            writes.put(key, &TableVersion::of(&before))?;
        }
    }
    Ok(())
}
