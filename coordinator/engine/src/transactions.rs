//! BEGIN, COMMIT, ROLLBACK, and running statements in a transaction.
//!
//! Takes statements whose handle names a transaction, and returns the handle to continue with. The first statement of a
//! transaction may begin it here, and a failed statement fails it. Transactions and their sessions are recorded in the
//! replicated state, so any coordinator can run the next statement.

use std::time::Duration;

use futures::StreamExt;
use stevedore_bind::audited::user_of;
use stevedore_bind::class::{Class, Joins};
use stevedore_bind::execution::{Execution, Reply};
use stevedore_bind::names::qualified;
use stevedore_bind::session::handle::{StatementHandle, TransactionRef, age_ms};
use stevedore_bind::session::settings::idle_limit_ms;
use stevedore_cluster::replica::Replica;
use stevedore_jobs::scheduler::transaction_commits::{commit, rolled_back};
use stevedore_jobs::scheduler::transactions::propose;
use stevedore_parser::ast::{CreateMode, Statement, TransactionControl};
use stevedore_state::accounts::Identity;
use stevedore_state::command::Command;
use stevedore_state::result::TransactionOutcome;
use stevedore_state::transactions::{
    self, ClientTransaction, OutsideWrite, TransactionCommand, TransactionPhase,
};
use stevedore_state::view::ReadView;
use stevedore_state::{catalog, jobs};
use stevedore_types::diagnostic::Code;
use stevedore_types::ids::{JobId, TableId, TransactionId};
use stevedore_types::{Error, ErrorKind, Result};
use uuid::Uuid;

use crate::core::{Engine, Unrecorded};

/// The header with which a Flight SQL client turns autocommit off.
pub const AUTOCOMMIT: &str = "x-stevedore-autocommit";
/// How often a long-running result records that its client is still active.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) fn refused(what: &str) -> Error {
    Error::invalid(format!("{what} cannot run inside a transaction: COMMIT or ROLLBACK first")).hint(
        "the transaction is still open; it may contain SELECT, INSERT, DELETE, UPDATE, MERGE INTO, COPY \
             INTO a table and CONSUME STREAM",
    )
}

pub(crate) fn unknown(id: TransactionId) -> Error {
    Error::not_found(format!("transaction {id} does not exist or has expired"))
        .diagnosed(Code::MISSING_TRANSACTION)
        .hint("begin another one")
}

pub(crate) async fn note_outside(
    replica: &Replica,
    transaction: TransactionId,
    job: JobId,
    truncated: Option<(TableId, u64)>,
) -> Result<()> {
    replica.propose(Command::NoteOutsideJob { transaction, job, truncated }).await.map(drop)
}

/// Records a statement that a driver's transaction runs immediately, if it removes rows.
async fn note_immediate(
    replica: &Replica,
    transaction: TransactionId,
    handle: &StatementHandle,
    statement: &Statement,
) -> Result<()> {
    let view = replica.local();
    let named = |table| {
        let (database, name) = qualified(handle, table);
        catalog::table(&*view, &database, &name).map(Vec::from_iter)
    };
    let emptied = match statement {
        Statement::Revert(_) | Statement::RevertDeliveries(..) | Statement::ReplaceFiles(_) => Vec::new(),
        Statement::ReloadFiles(reload) if !reload.dry_run => Vec::new(),
        Statement::TruncateTable { table } | Statement::DropTable { table, .. } => named(table)?,
        Statement::CreateTable(create) if create.mode == CreateMode::OrReplace => named(&create.table)?,
        Statement::DropDatabase { name, .. }
        | Statement::CreateDatabase { name, mode: CreateMode::OrReplace } => {
            let database = catalog::database(&*view, name)?;
            database.map(|database| catalog::tables(&*view, database.id)).transpose()?.unwrap_or_default()
        }
        _ => return Ok(()),
    };
    drop(view);
    let truncated =
        emptied.iter().find(|table| table.snapshot_id.is_some()).map(|table| (table.id, table.epoch));
    note_outside(replica, transaction, JobId(handle.id), truncated).await
}

/// Fails if the rollback of a transaction has left changes that its client made to rows.
fn check_undone(view: &dyn ReadView, id: TransactionId) -> Result<()> {
    let incomplete = |writer: &str, table: &str| {
        Error::conflict(format!(
            "the transaction was rolled back, but {writer} changed table '{table}' outside it, and that change remains"
        ))
        .diagnosed(Code::INCOMPLETE_ROLLBACK)
    };
    let job = match transactions::outside_write(view, id)? {
        None => return Ok(()),
        Some(OutsideWrite::Truncation { table }) => {
            return Err(
                incomplete("TRUNCATE", &table).hint("in a transaction, use DELETE or INSERT OVERWRITE")
            );
        }
        Some(OutsideWrite::Removal { table }) => {
            return Err(incomplete("DROP or OR REPLACE", &table).hint(
                "in a new connection, UNDROP TABLE restores its rows once the name is free, unless its database was dropped too",
            ));
        }
        Some(OutsideWrite::Job(job)) => job,
    };
    let Some(spec) = jobs::job_spec(view, job)? else { return Ok(()) };
    let hint = match spec.kind {
        jobs::JobKind::Copy | jobs::JobKind::Revert => {
            "revert or replace files, and load into external catalogs, outside of transactions".to_owned()
        }
        _ => format!(
            "to make bulk ingestion transactional, send the header {AUTOCOMMIT}: false (in ADBC, the option \
             adbc.flight.sql.rpc.call_header.{AUTOCOMMIT})"
        ),
    };
    Err(incomplete(&format!("job {job}"), &spec.table_name).hint(hint))
}

impl Engine {
    /// The transaction that a session is in.
    pub async fn transaction_of_session(&self, session: &str) -> Result<Option<TransactionRef>> {
        let view = self.replica.read().await?;
        let record = transactions::transaction_of_session(&*view, session)?;
        Ok(record.map(|record| TransactionRef { id: record.id, named: false }))
    }

    /// Ends a session's transaction when the session closes.
    ///
    /// # Errors
    /// Unavailable; outcome unknown.
    pub async fn close_session(&self, session: &str) -> Result<()> {
        match self.transaction_of_session(session).await? {
            Some(transaction) => self.roll_back(transaction.id).await,
            None => Ok(()),
        }
    }

    /// Issues a transaction id that a client may use from now on.
    pub fn new_transaction(&self) -> TransactionId {
        TransactionId(Uuid::now_v7())
    }

    /// Commits or rolls back a transaction that the client specifies. One without statements has changed nothing.
    ///
    /// # Errors
    /// As for COMMIT. A failed transaction returns an error even if its failure was already reported to the client.
    pub async fn end_transaction(&self, who: &Identity, id: TransactionId, commits: bool) -> Result<()> {
        let mut entry = self.audit.begin(user_of(who));
        entry.action(if commits { "COMMIT" } else { "ROLLBACK" });
        entry.end(self.end_named(who, id, commits).await)
    }

    /// Another user's transaction is not found.
    pub(crate) async fn own_transaction(
        &self,
        who: &Identity,
        id: TransactionId,
    ) -> Result<Option<ClientTransaction>> {
        let rights = self.access.rights(who).await?;
        let record = transactions::transaction(&**rights.view(), id)?;
        if let Some(record) = &record
            && rights.has_accounts()
            && (record.user != rights.name() || record.begun_on_ms < rights.created_on_ms())
        {
            return Err(unknown(id));
        }
        Ok(record)
    }

    async fn end_named(&self, who: &Identity, id: TransactionId, commits: bool) -> Result<()> {
        self.own_transaction(who, id).await?;
        if !commits {
            self.roll_back(id).await?;
            return check_undone(&*self.replica.local(), id);
        }
        self.record_failure(id).await?;
        let record = transactions::transaction(&*self.replica.read().await?, id)?;
        match record {
            None => self.check_recent(id),
            Some(record) if record.phase == TransactionPhase::Failed => {
                self.roll_back(id).await?;
                Err(rolled_back(record.reason()))
            }
            Some(_) => commit(&self.context(), id).await,
        }
    }

    /// Rejects an id older than the retained records, since it may belong to a transaction that has ended.
    fn check_recent(&self, id: TransactionId) -> Result<()> {
        match age_ms(id.0, self.replica.clock()) {
            Some(age) if age < self.scheduling.retry_period_ms() => Ok(()),
            _ => Err(unknown(id)),
        }
    }

    /// Records a failure in the state that could not be recorded earlier.
    async fn record_failure(&self, id: TransactionId) -> Result<()> {
        let Some(error) = self.failed.get(&id).map(|entry| entry.value().clone()) else { return Ok(()) };
        propose(&self.replica, TransactionCommand::Fail { id, error, told: true, idle_since_ms: None })
            .await?;
        self.failed.remove(&id);
        Ok(())
    }

    async fn roll_back(&self, id: TransactionId) -> Result<()> {
        match propose(&self.replica, TransactionCommand::RollBack { id }).await {
            Ok(TransactionOutcome::Committed) => Err(Error::conflict(format!(
                "transaction {id} has already committed and cannot be rolled back"
            ))),
            Ok(_) => Ok(()),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
        }
    }

    pub(crate) async fn control_transaction(
        &self,
        handle: &StatementHandle,
        control: TransactionControl,
    ) -> Result<Execution> {
        if let Some(transaction) = handle.transaction.filter(|_| handle.asked_by.is_some()) {
            let record = transactions::transaction(&*self.replica.read().await?, transaction.id)?;
            if record.is_some_and(|record| record.user != handle.user) {
                return Err(unknown(transaction.id));
            }
        }
        match (control, handle.transaction) {
            (TransactionControl::Begin, None) => {
                self.begin(handle, TransactionId(handle.id), Some(handle.session.clone())).await?;
            }
            // There are no nested transactions: the current one continues.
            (TransactionControl::Begin, Some(transaction)) => {
                if let Some(record) = transactions::transaction(&*self.replica.read().await?, transaction.id)?
                {
                    record.check_open()?;
                }
            }
            // Nothing to end.
            (TransactionControl::Commit | TransactionControl::RollBack, None) => {}
            (TransactionControl::Commit, Some(transaction)) => self.commit_session(transaction.id).await?,
            (TransactionControl::RollBack, Some(transaction)) => {
                self.roll_back(transaction.id).await?;
                check_undone(&*self.replica.local(), transaction.id)?;
            }
        }
        Ok(Execution::nothing())
    }

    /// Begins a transaction. With accounts, one user may have at most half of the allowed open transactions.
    async fn begin(
        &self,
        handle: &StatementHandle,
        id: TransactionId,
        session: Option<String>,
    ) -> Result<()> {
        const MAX_OF_USER: usize = transactions::MAX_OPEN / 2;
        let user = handle.user.clone();
        if handle.asked_by.is_some() {
            let open = transactions::open_transactions(&*self.replica.local())?;
            if open.iter().filter(|record| record.user == user && record.id != id).count() >= MAX_OF_USER {
                return Err(Error::exhausted(format!(
                    "user '{user}' has {MAX_OF_USER} open transactions, which is the limit"
                ))
                .hint("COMMIT or ROLLBACK some; system.transactions lists them")
                .retryable(true));
            }
        }
        let idle_limit_ms = idle_limit_ms(&handle.settings);
        propose(&self.replica, TransactionCommand::Begin { id, session, user, idle_limit_ms }).await.map(drop)
    }

    /// The COMMIT statement. If the client already knows that a statement of the transaction failed, it commits nothing and
    /// returns no error.
    async fn commit_session(&self, id: TransactionId) -> Result<()> {
        self.record_failure(id).await?;
        let record = transactions::transaction(&*self.replica.read().await?, id)?;
        match record {
            None => Ok(()),
            Some(record) if record.phase == TransactionPhase::Failed => {
                self.roll_back(id).await?;
                if record.told { Ok(()) } else { Err(rolled_back(record.reason())) }
            }
            Some(_) => commit(&self.context(), id).await,
        }
    }

    /// Returns a statement and the handle to run it with: in its transaction, which may begin now, or outside it.
    ///
    /// # Errors
    /// If the text is invalid, or the statement is not allowed in a transaction, which leaves the transaction unchanged.
    pub(crate) async fn enter(
        &self,
        handle: &StatementHandle,
        parsed: Result<(Statement, StatementHandle)>,
    ) -> Result<(Statement, StatementHandle)> {
        let Some(transaction) = handle.transaction else { return parsed };
        let (statement, handle) = self.or_fail(handle, parsed).await?;
        let handle = &handle;
        if let Statement::Transaction(_) = statement {
            return Ok((statement, handle.clone()));
        }
        let mut entered = self.join(handle, transaction, Class::of(&statement).joins, statement.name()).await;
        if entered.as_ref().is_ok_and(|entered| entered.transaction.is_none()) {
            entered = Box::pin(note_immediate(&self.replica, transaction.id, handle, &statement))
                .await
                .and(entered);
        }
        match entered {
            Ok(entered) => Ok((statement, entered)),
            // The client learns that this statement did not run, so a commit must not proceed without it.
            Err(error) if matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::OutcomeUnknown) => {
                self.or_fail(handle, Err(error)).await
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the handle to run a statement with, if it names a transaction.
    pub(crate) async fn join(
        &self,
        handle: &StatementHandle,
        transaction: TransactionRef,
        joins: Joins,
        what: &str,
    ) -> Result<StatementHandle> {
        let id = transaction.id;
        self.record_failure(id).await?;
        let view = self.replica.read().await?;
        let record = transactions::transaction(&*view, id)?;
        // A ticket that is redeemed again finds its job, whatever has happened to the transaction.
        if jobs::job(&*view, JobId(handle.id))?.is_some() {
            return Ok(handle.clone());
        }
        drop(view);
        if let Some(record) = &record {
            if handle.asked_by.is_some() && handle.user != record.user {
                return Err(unknown(id));
            }
            record.check_open()?;
        } else if !transaction.named {
            return Err(Error::not_found(format!("transaction {id} no longer exists"))
                .diagnosed(Code::MISSING_TRANSACTION)
                .hint("none of its changes were applied; BEGIN another one"));
        } else {
            self.check_recent(id)?;
        }
        match (joins, record) {
            // A driver's transaction without changes does not block the statement; it restarts afterwards.
            (Joins::Never, None) if transaction.named => Ok(handle.outside()),
            (Joins::Never, Some(record)) if transaction.named && !record.has_changes() => {
                propose(&self.replica, TransactionCommand::Renew { id }).await?;
                Ok(handle.outside())
            }
            (Joins::Never, _) => Err(refused(what)),
            (Joins::WithTables, None) => {
                self.begin(handle, id, None).await?;
                Ok(handle.clone())
            }
            (Joins::WithoutTables | Joins::WithTables, Some(record)) => {
                self.sign(&record).await?;
                Ok(handle.clone())
            }
            (Joins::WithoutTables, None) => Ok(handle.clone()),
        }
    }

    /// Periodically records that the client is active.
    async fn sign(&self, record: &ClientTransaction) -> Result<()> {
        if self.replica.now_ms() - record.active_on_ms > record.idle_limit_ms / 4 {
            propose(&self.replica, TransactionCommand::Touch { id: record.id }).await?;
        }
        Ok(())
    }

    /// Passes a statement's result through. An error fails its transaction.
    pub async fn or_fail<T>(&self, handle: &StatementHandle, result: Result<T>) -> Result<T> {
        if let (Some(transaction), Err(error)) = (handle.transaction, &result) {
            fail(&self.replica, &self.failed, transaction.id, error).await;
        }
        result
    }

    /// Wraps the rows of a statement. An error among them fails its transaction, and the client counts as active while they
    /// flow.
    pub(crate) fn watched(&self, handle: &StatementHandle, reply: Reply) -> Reply {
        let Some(TransactionRef { id, .. }) = handle.transaction else { return reply };
        let replica = self.replica.clone();
        let (signed, unrecorded) = (replica.timer().now(), self.failed.clone());
        let watched = futures::stream::unfold(
            (reply.parts, replica, unrecorded, signed),
            move |(mut parts, replica, unrecorded, mut signed)| async move {
                let part = parts.next().await?;
                if let Err(error) = &part {
                    fail(&replica, &unrecorded, id, error).await;
                } else if replica.timer().elapsed(signed) > KEEPALIVE_INTERVAL {
                    signed = replica.timer().now();
                    let sign = propose(&replica, TransactionCommand::Touch { id });
                    if let Err(error) = sign.await {
                        tracing::debug!(transaction = %id, %error, "failed to record client activity for a transaction");
                    }
                }
                Some((part, (parts, replica, unrecorded, signed)))
            },
        );
        Reply { parts: watched.boxed(), ..reply }
    }
}

/// Fails a transaction after a failed statement, whose error the client is about to receive.
async fn fail(replica: &Replica, unrecorded: &Unrecorded, id: TransactionId, error: &Error) {
    let failure = error;
    let command = TransactionCommand::Fail { id, error: error.clone(), told: true, idle_since_ms: None };
    match propose(replica, command).await {
        Ok(_) => {}
        // The transaction has not begun, so there is nothing to roll back.
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => {
            tracing::warn!(transaction = %id, %error, "a transaction with a failed statement has not been rolled back yet");
            unrecorded.insert(id, failure.clone());
        }
    }
}
