//! Commands that change transactions.

use serde::{Deserialize, Serialize};
use stevedore_types::Error;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::{JobId, TableId, TransactionId};

use super::{ClientTransaction, MAX_OPEN, TableChangeShape, TransactionPhase, commit, end, put, require};
use crate::changes::{TableCommit, TableContents};
use crate::keys;
use crate::result::{CommandResult, TransactionOutcome};
use crate::streams::StreamMove;
use crate::transactions::{TransactionJob, require_open, transaction, transaction_of_session};
use crate::write_set::{Counters, Outcome, WriteSet, next, refuse};

/// A change to transactions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TransactionCommand {
    /// BEGIN. Changes nothing if the transaction already exists, or if its session is in another one.
    Begin {
        id: TransactionId,
        /// The session whose statements belong to it.
        session: Option<String>,
        /// The user who begins the transaction.
        user: String,
        /// See [`ClientTransaction::idle_limit_ms`].
        idle_limit_ms: i64,
    },
    /// Records client activity.
    Touch { id: TransactionId },
    /// Registers stream offsets to advance when the transaction commits.
    Consume { id: TransactionId, moves: Vec<StreamMove> },
    /// Puts a job's rows into the transaction's version of their table.
    Prepare(JobPreparation),
    /// COMMIT: atomically updates every table that the transaction has changed and ends all its jobs.
    Commit {
        id: TransactionId,
        /// All tables that the transaction has changed.
        tables: Vec<TableCommit>,
    },
    /// A server-initiated rollback. The session stays in the failed transaction until the client ends it.
    Fail {
        id: TransactionId,
        error: Error,
        /// Whether the error is being reported to the client.
        told: bool,
        /// If set, fail only if the client has been inactive since this time and no statement is running.
        idle_since_ms: Option<UnixMillis>,
    },
    /// ROLLBACK, including that of a failed transaction.
    RollBack { id: TransactionId },
    /// Deletes a transaction that has changed nothing. The next statement that names it begins it again.
    Renew { id: TransactionId },
    /// Records that the files of uncommitted table versions have been deleted.
    Swept { id: TransactionId },
    /// Deletes transactions that ended before `before_ms`, oldest first.
    Trim {
        before_ms: UnixMillis,
        /// Maximum number of transactions.
        limit: u32,
    },
}

/// A new table version that contains the rows of one job of a transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobPreparation {
    pub job: JobId,
    pub table: TableId,
    /// The metadata that `new_location` was built on.
    pub expected_location: String,
    /// The new metadata file, which has a unique name.
    pub new_location: String,
    /// The new schema, if the job adds columns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub new_schema_id: Option<i32>,
    pub contents: TableContents,
    /// How the job changes the table.
    pub shape: TableChangeShape,
    /// The files written for this version that are worth tracking.
    pub written: Vec<String>,
}

impl TransactionCommand {
    /// The command's name in logs and metrics.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Begin { .. } => "begin_transaction",
            Self::Touch { .. } => "touch_transaction",
            Self::Consume { .. } => "consume_in_transaction",
            Self::Prepare(_) => "prepare_job",
            Self::Commit { .. } => "commit_transaction",
            Self::Fail { .. } => "fail_transaction",
            Self::RollBack { .. } => "roll_back_transaction",
            Self::Renew { .. } => "renew_transaction",
            Self::Swept { .. } => "swept_transaction",
            Self::Trim { .. } => "trim_transactions",
        }
    }
}

pub(crate) fn run(writes: &mut WriteSet<'_>, command: &TransactionCommand) -> Outcome<CommandResult> {
    let outcome = match command {
        TransactionCommand::Begin { id, session, user, idle_limit_ms } => {
            begin(writes, *id, session.as_deref(), user, *idle_limit_ms)?
        }
        TransactionCommand::Touch { id } => {
            let mut record = require_open(writes, *id)?;
            record.active_on_ms = record.active_on_ms.max(writes.now_ms);
            put(writes, &record)?;
            TransactionOutcome::Open(*id)
        }
        TransactionCommand::Consume { id, moves } => {
            let mut record = require_open(writes, *id)?;
            record.consume(moves)?;
            record.active_on_ms = record.active_on_ms.max(writes.now_ms);
            put(writes, &record)?;
            TransactionOutcome::Open(*id)
        }
        TransactionCommand::Prepare(preparation) => commit::prepare(writes, preparation)?,
        TransactionCommand::Commit { id, tables } => commit::commit(writes, *id, tables)?,
        TransactionCommand::Fail { id, error, told, idle_since_ms } => {
            end::fail(writes, *id, error, *told, *idle_since_ms)?
        }
        TransactionCommand::RollBack { id } => end::roll_back(writes, *id)?,
        TransactionCommand::Renew { id } => renew(writes, *id)?,
        TransactionCommand::Swept { id } => {
            swept(writes, *id)?;
            return Ok(CommandResult::Done);
        }
        TransactionCommand::Trim { before_ms, limit } => return trim(writes, *before_ms, *limit),
    };
    Ok(CommandResult::Transaction(outcome))
}

fn begin(
    writes: &mut WriteSet<'_>,
    id: TransactionId,
    session: Option<&str>,
    user: &str,
    idle_limit_ms: i64,
) -> Outcome<TransactionOutcome> {
    if transaction(writes.view(), id)?.is_some() {
        return Ok(TransactionOutcome::Open(id));
    }
    if let Some(session) = session
        && let Some(current) = transaction_of_session(writes.view(), session)?
    {
        return match current.check_open() {
            Ok(()) => Ok(TransactionOutcome::Open(current.id)),
            Err(error) => refuse(error),
        };
    }
    if writes.view().scan(&keys::open_transactions(), None, MAX_OPEN)?.len() >= MAX_OPEN {
        return refuse(
            Error::exhausted(format!("{MAX_OPEN} transactions are open, which is the limit"))
                .hint("SELECT * FROM system.transactions says whose they are")
                .retryable(true),
        );
    }
    let number = writes.count(|counters| next(&mut counters.transactions))?;
    let counters: Counters = writes.read(&keys::counters())?.unwrap_or_default();
    let record = ClientTransaction {
        id,
        number,
        session: session.map(str::to_owned),
        user: user.to_owned(),
        phase: TransactionPhase::Open,
        begun_on_ms: writes.now_ms,
        active_on_ms: writes.now_ms,
        idle_limit_ms,
        last_table: counters.tables,
        jobs: 0,
        prepared: 0,
        consumes: Vec::new(),
        tables: 0,
        ended_on_ms: None,
        error: None,
        told: false,
    };
    put(writes, &record)?;
    writes.put(keys::open_transaction(number), &id)?;
    if let Some(session) = session {
        writes.put(keys::session_transaction(session), &id)?;
    }
    Ok(TransactionOutcome::Open(id))
}

fn renew(writes: &mut WriteSet<'_>, id: TransactionId) -> Outcome<TransactionOutcome> {
    let Some(record) = transaction(writes.view(), id)? else { return Ok(TransactionOutcome::Open(id)) };
    if record.phase != TransactionPhase::Open || record.has_changes() || record.session.is_some() {
        return refuse(Error::conflict(format!("transaction {id} has begun to change tables")));
    }
    end::close(writes, &record)?;
    writes.delete(keys::transaction(id));
    Ok(TransactionOutcome::Open(id))
}

fn swept(writes: &mut WriteSet<'_>, id: TransactionId) -> Outcome<()> {
    let record = require(writes, id)?;
    let Some(ended) = record.ended_on_ms else {
        return refuse(Error::conflict(format!("transaction {id} has not ended")));
    };
    for index in 0..record.jobs {
        writes.delete(keys::transaction_job(id, index));
    }
    for (key, _) in keys::scan_all(writes.view(), &keys::transaction_tables(id))? {
        writes.delete(key);
    }
    writes.delete(keys::unswept_transaction(record.number));
    Ok(writes.put(keys::ended_transaction(ended, record.number), &id)?)
}

fn trim(writes: &mut WriteSet<'_>, before_ms: UnixMillis, limit: u32) -> Outcome<CommandResult> {
    let limit = usize::try_from(limit).unwrap_or(1).max(1);
    let oldest = writes.view().scan(&keys::ended_transactions(), None, limit)?;
    let full = oldest.len() == limit;
    for (key, value) in oldest {
        let id: TransactionId = keys::decode(&key, &value)?;
        if let Some(record) = transaction(writes.view(), id)? {
            if record.ended_on_ms.is_none_or(|ended| ended >= before_ms) {
                return Ok(CommandResult::Progress { done: true });
            }
            end::leave_session(writes, &record)?;
        }
        writes.delete(keys::transaction(id));
        writes.delete(key);
    }
    Ok(CommandResult::Progress { done: !full })
}

/// Finds the entry of a job in its transaction.
pub(super) fn entry_of(
    writes: &WriteSet<'_>,
    record: &ClientTransaction,
    job: JobId,
) -> Outcome<(u32, TransactionJob)> {
    // Search newest first, because the job is nearly always the latest.
    for index in (0..record.jobs).rev() {
        if let Some(entry) = writes.read::<TransactionJob>(&keys::transaction_job(record.id, index))?
            && entry.job == job
        {
            return Ok((index, entry));
        }
    }
    Err(Error::internal(format!("job {job} is missing in transaction {}", record.id)).into())
}
