//! Read access to transactions.

use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::{JobId, TableId, TransactionId};
use stevedore_types::{Error, Result};

use super::{
    ClientTransaction, TableVersion, TransactionJob, TransactionPhase, TransactionTable, aborted, over,
    unknown,
};
use crate::catalog::{self, Table};
use crate::view::ReadView;
use crate::{jobs, keys};

pub fn transaction(view: &dyn ReadView, id: TransactionId) -> Result<Option<ClientTransaction>> {
    keys::read(view, &keys::transaction(id))
}

/// Up to `limit` retained transactions, oldest first.
pub fn transactions(view: &dyn ReadView, limit: usize) -> Result<Vec<ClientTransaction>> {
    view.scan(&keys::transactions(), None, limit)?
        .iter()
        .map(|(key, value)| keys::decode(key, value))
        .collect()
}

/// Returns a session's transaction, which is either open or has failed and not been rolled back by the client yet.
pub fn transaction_of_session(view: &dyn ReadView, session: &str) -> Result<Option<ClientTransaction>> {
    match keys::read(view, &keys::session_transaction(session))? {
        Some(id) => transaction(view, id),
        None => Ok(None),
    }
}

/// Transactions that are open, oldest first.
pub fn open_transactions(view: &dyn ReadView) -> Result<Vec<ClientTransaction>> {
    by_index(view, &keys::open_transactions(), usize::MAX)
}

/// Ended transactions whose files have not been cleaned up yet, oldest first.
pub fn unswept_transactions(view: &dyn ReadView, limit: usize) -> Result<Vec<ClientTransaction>> {
    by_index(view, &keys::unswept_transactions(), limit)
}

/// Whether any swept transaction ended before `before_ms`, so that `Trim` would delete it.
pub fn has_old_transactions(view: &dyn ReadView, before_ms: UnixMillis) -> Result<bool> {
    let oldest = by_index(view, &keys::ended_transactions(), 1)?.pop();
    Ok(oldest.and_then(|record| record.ended_on_ms).is_some_and(|ended| ended < before_ms))
}

fn by_index(view: &dyn ReadView, prefix: &[u8], limit: usize) -> Result<Vec<ClientTransaction>> {
    let mut records = Vec::new();
    for (key, value) in view.scan(prefix, None, limit)? {
        records.extend(transaction(view, keys::decode(&key, &value)?)?);
    }
    Ok(records)
}

/// The jobs of a transaction, in the order in which they were created.
pub fn transaction_jobs(view: &dyn ReadView, id: TransactionId) -> Result<Vec<TransactionJob>> {
    keys::read_all(view, &keys::transaction_jobs(id))
}

/// The tables that a transaction has changed.
pub fn transaction_tables(view: &dyn ReadView, id: TransactionId) -> Result<Vec<TransactionTable>> {
    keys::read_all(view, &keys::transaction_tables(id))
}

/// Returns an open transaction that has rewritten or overwritten the table, and so cannot be rebased onto a newer version.
pub(crate) fn open_rewrite(view: &dyn ReadView, table: TableId) -> Result<Option<TransactionId>> {
    for record in open_transactions(view)? {
        let own: Option<TransactionTable> = keys::read(view, &keys::transaction_table(record.id, table))?;
        if own.is_some_and(|own| own.rewritten || own.overwritten) {
            return Ok(Some(record.id));
        }
    }
    Ok(None)
}

/// Returns a job of the transaction that is still running.
pub fn running_job(view: &dyn ReadView, id: TransactionId) -> Result<Option<JobId>> {
    for entry in transaction_jobs(view, id)?.into_iter().rev() {
        if entry.prepared.is_none() && jobs::job(view, entry.job)?.is_some_and(|job| job.phase.is_loading()) {
            return Ok(Some(entry.job));
        }
    }
    Ok(None)
}

/// Returns a table as a transaction sees it: with the transaction's own changes, or else as it was when the transaction began.
///
/// # Errors
/// Conflict, if the table was created after the transaction began; storage.
pub fn version_in(view: &dyn ReadView, record: &ClientTransaction, table: Table) -> Result<Table> {
    let own: Option<TransactionTable> = keys::read(view, &keys::transaction_table(record.id, table.id))?;
    match own {
        Some(own) => Ok(own.version.apply(table)),
        None => version_at_begin(view, record, table),
    }
}

/// Returns a table as a job sees it: its transaction's version, or else the current one. `None` if the table was dropped.
///
/// # Errors
/// Same as [`version_in`].
pub fn table_of_job(
    view: &dyn ReadView,
    transaction: Option<TransactionId>,
    table: TableId,
) -> Result<Option<Table>> {
    let table = catalog::table_by_id(view, table)?.filter(|table| table.dropped_on_ms.is_none());
    let (Some(table), Some(id)) = (&table, transaction) else { return Ok(table) };
    match self::transaction(view, id)? {
        Some(record) => version_in(view, &record, table.clone()).map(Some),
        None => Err(unknown(id)),
    }
}

/// Returns a table as it was when a transaction began, without the transaction's changes.
///
/// # Errors
/// Same as [`version_in`].
pub fn version_at_begin(view: &dyn ReadView, record: &ClientTransaction, table: Table) -> Result<Table> {
    if table.id.0 > record.last_table && !super::outside::is_admitted(view, record.id, table.id)? {
        return Err(Error::conflict(format!(
            "table '{}' was created or replaced after the transaction began",
            table.name
        ))
        .about(&table.name)
        .hint("COMMIT or ROLLBACK, and begin again")
        .retryable(true));
    }
    let version: Option<TableVersion> = keys::read(view, &keys::kept_version(record.id, table.id))?;
    Ok(match version {
        Some(version) => version.apply(table),
        None => table,
    })
}

impl ClientTransaction {
    /// Checks that statements may run in the transaction.
    ///
    /// # Errors
    /// Conflict, if it has ended or failed.
    pub fn check_open(&self) -> Result<()> {
        match self.phase {
            TransactionPhase::Open => Ok(()),
            TransactionPhase::Failed => Err(aborted(self)),
            TransactionPhase::Committed | TransactionPhase::RolledBack => Err(over(self)),
        }
    }
}
