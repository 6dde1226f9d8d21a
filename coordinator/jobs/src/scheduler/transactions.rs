//! The leader's cleanup of transactions: it rolls back idle ones, and deletes the table versions of those that ended.
//!
//! It deletes a version only if the transaction's record shows that the table was not switched to it.

use std::collections::HashSet;

use stevedore_cluster::replica::Replica;
use stevedore_state::command::Command;
use stevedore_state::result::TransactionOutcome;
use stevedore_state::transactions;
use stevedore_state::transactions::{ClientTransaction, TransactionCommand};
use stevedore_state::view::ReadView;
use stevedore_tables::context::Context;
use stevedore_types::clock::DAY_MS;
use stevedore_types::ids::TableId;
use stevedore_types::{Error, Result};

/// Ended transactions that one round sweeps.
const SWEEP_BATCH_SIZE: usize = 16;

/// Proposes a command on a transaction.
pub async fn propose(replica: &Replica, command: TransactionCommand) -> Result<TransactionOutcome> {
    replica.propose_for(Command::Transaction(command)).await
}

/// One cleanup round: rolls back abandoned transactions, deletes the leftover files of ended ones, and deletes old records.
pub(super) async fn clean_up(context: &Context) -> Result<()> {
    let view = context.replica.local();
    let now = context.replica.now_ms();
    for record in transactions::open_transactions(&*view)? {
        let idle = now - record.active_on_ms;
        if idle <= record.idle_limit_ms || transactions::running_job(&*view, record.id)?.is_some() {
            continue;
        }
        // Drivers open transactions implicitly. One that has only read has nothing to lose, and simply starts again.
        if record.session.is_none() && !record.has_changes() {
            propose(&context.replica, TransactionCommand::Renew { id: record.id }).await?;
            continue;
        }
        let error = Error::cancelled(format!("the transaction was idle for {} s", idle / 1_000))
            .hint("nothing was changed; SET transaction_idle_timeout raises the limit");
        let idle_since_ms = Some(record.active_on_ms);
        tracing::info!(transaction = %record.id, "rolled back an idle transaction");
        propose(
            &context.replica,
            TransactionCommand::Fail { id: record.id, error, told: false, idle_since_ms },
        )
        .await?;
    }
    let old = |record: &ClientTransaction| {
        record.ended_on_ms.is_some_and(|ended| ended + context.scheduling.lease_ms <= now)
    };
    if transactions::unswept_transactions(&*view, SWEEP_BATCH_SIZE)?.iter().any(old) {
        let view = context.replica.read().await?;
        for record in transactions::unswept_transactions(&*view, SWEEP_BATCH_SIZE)?.iter().filter(|r| old(r))
        {
            sweep(context, &*view, record).await?;
            context
                .replica
                .propose(Command::Transaction(TransactionCommand::Swept { id: record.id }))
                .await?;
        }
    }
    let before_ms = now - context.scheduling.job_history_days * DAY_MS;
    if transactions::has_old_transactions(&*view, before_ms)? {
        let command = TransactionCommand::Trim { before_ms, limit: 100 };
        context.replica.propose(Command::Transaction(command)).await?;
    }
    Ok(())
}

/// Deletes the table versions of an ended transaction that never became current.
async fn sweep(context: &Context, view: &dyn ReadView, record: &ClientTransaction) -> Result<()> {
    let kept: HashSet<TableId> = transactions::transaction_tables(view, record.id)?
        .into_iter()
        .filter(|own| own.committed_location.as_ref() == Some(&own.version.location))
        .map(|own| own.table)
        .collect();
    for entry in transactions::transaction_jobs(view, record.id)? {
        if let Some(prepared) = entry.prepared.filter(|prepared| !kept.contains(&prepared.table)) {
            context.committer.discard_files(&prepared.written).await;
        }
    }
    Ok(())
}
