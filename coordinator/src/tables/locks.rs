//! Turns at a table, given out by the leader in the order in which any coordinator asked for them.
//!
//! A turn keeps a statement from losing races; it protects nothing, since the state checks each commit anyway. So a
//! holder that takes too long loses its turn, and where the leader cannot be asked, this coordinator's queue serves.

use std::time::Duration;

use stevedore_proto::v1::TurnPurpose;
use stevedore_state::jobs;
use stevedore_types::Result;
use stevedore_types::ids::{JobId, TableId};
use tokio_util::task::AbortOnDropHandle;

use crate::cluster::worker_directory::group_of;
use crate::context::Context;

/// How long a holder keeps others waiting, unless its job changes rows meanwhile.
pub(crate) const HOLD_TIME: Duration = Duration::from_secs(5);
const MAX_HOLD_TIME: Duration = Duration::from_secs(60);

/// Lasts until it is dropped.
#[must_use]
pub(crate) struct TableLock {
    _held: Box<dyn Send + Sync>,
}

/// The turn to commit, for a statement that has lost so many races already: it may take longer each time.
pub(crate) async fn to_commit(context: &Context, table: TableId, lost: u32) -> TableLock {
    take(context, table, TurnPurpose::Commit, HOLD_TIME * (lost + 1)).await
}

/// The lock to commit, for the leader's own jobs. It has no time limit.
pub(crate) async fn for_leader(context: &Context, table: TableId) -> TableLock {
    let queue = context.queues.of(table);
    let guard = queue.turn.clone().lock_owned().await;
    TableLock { _held: Box::new((queue, guard)) }
}

/// The turn to read rows and replace their files. Loads commit meanwhile.
pub(crate) async fn to_change_rows(context: &Context, table: TableId) -> TableLock {
    take(context, table, TurnPurpose::ChangeRows, HOLD_TIME).await
}

async fn take(context: &Context, table: TableId, purpose: TurnPurpose, hold: Duration) -> TableLock {
    let replica = &context.replica;
    if let Some(leader) = replica.leader().filter(|leader| *leader != replica.id()) {
        match replica.peers().take_turn(leader, table, purpose, hold).await {
            Ok(call) => return TableLock { _held: Box::new(parking_lot::Mutex::new(call)) },
            Err(error) => tracing::debug!(%table, %error, "the leader did not grant the table lock"),
        }
    }
    take_here(context, table, purpose, hold).await
}

/// A turn in this coordinator's own queue.
pub(crate) async fn take_here(
    context: &Context,
    table: TableId,
    purpose: TurnPurpose,
    hold: Duration,
) -> TableLock {
    let queue = context.queues.of(table);
    let changes_rows = purpose == TurnPurpose::ChangeRows;
    let turn = if changes_rows { &queue.row_turn } else { &queue.turn }.clone().lock_owned().await;
    let context = context.clone();
    let holding = tokio::spawn(async move {
        let _held = (queue, turn);
        loop {
            tokio::time::sleep(hold.min(MAX_HOLD_TIME)).await;
            if !changes_rows || !matches!(row_change(&context, table).await, Ok(Some(_))) {
                return;
            }
        }
    });
    TableLock { _held: Box::new(AbortOnDropHandle::new(holding)) }
}

/// A job outside of transactions that changes rows of a table, and has workers to do it.
pub(crate) async fn row_change(context: &Context, table: TableId) -> Result<Option<JobId>> {
    let view = context.replica.read().await?;
    let mut changes = Vec::new();
    for id in jobs::live_jobs_of_table(&*view, table)? {
        let job = jobs::job(&*view, id)?;
        changes.extend(job.filter(|job| job.kind.changes_rows() && job.transaction.is_none()));
    }
    drop(view);
    if changes.is_empty() {
        return Ok(None);
    }
    let groups: Vec<_> = context.directory.listed().await?.iter().map(group_of).collect();
    Ok(changes.into_iter().find(|job| groups.contains(&job.group)).map(|job| job.id))
}
