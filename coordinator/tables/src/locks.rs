//! Table locks, which the leader grants in the order of the requests from all coordinators.
//!
//! A lock only keeps a statement from losing races. It is not needed for correctness, since the state checks every commit
//! anyway. So a holder that takes too long loses its lock, and if the leader cannot be reached, this coordinator's own queue
//! is used instead.

use std::time::Duration;

use stevedore_cluster::worker_directory::group_of;
use stevedore_proto::v1::TurnPurpose;
use stevedore_state::jobs;
use stevedore_types::Result;
use stevedore_types::ids::{JobId, TableId};
use tokio_util::task::AbortOnDropHandle;

use crate::context::Context;

/// How long a holder may keep others waiting, unless its job is changing rows.
pub(crate) const HOLD_TIME: Duration = Duration::from_secs(5);
const MAX_HOLD_TIME: Duration = Duration::from_secs(60);
/// How often a statement that waits for a table checks what it is waiting for.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Held until it is dropped.
#[must_use]
pub struct TableLock {
    _held: Box<dyn Send + Sync>,
}

/// Acquires the commit lock for a statement that has already lost `lost` races. Each loss lets it hold the lock longer.
pub(crate) async fn to_commit(context: &Context, table: TableId, lost: u32) -> TableLock {
    take(context, table, TurnPurpose::Commit, HOLD_TIME * (lost + 1)).await
}

/// Acquires the commit lock for the leader's own jobs. It has no time limit.
pub(crate) async fn for_leader(context: &Context, table: TableId) -> TableLock {
    let queue = context.queues.of(table);
    let guard = queue.turn.clone().lock_owned().await;
    TableLock { _held: Box::new((queue, guard)) }
}

/// Acquires the lock for reading rows and replacing their files. Loads can still commit in the meantime.
pub async fn to_change_rows(context: &Context, table: TableId) -> TableLock {
    take(context, table, TurnPurpose::ChangeRows, HOLD_TIME).await
}

/// Like [`to_change_rows`], and also waits for jobs that change rows without the lock: submitted ones, those that remove loads,
/// and those whose coordinator or leader is gone.
pub async fn after_row_changes(context: &Context, table: TableId) -> Result<TableLock> {
    let lock = to_change_rows(context, table).await;
    while let Some(job) = row_change(context, table).await? {
        let _ = tokio::time::timeout(POLL_INTERVAL, context.replica.wait_for_job(job)).await;
    }
    Ok(lock)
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

/// Acquires a lock in this coordinator's own queue.
pub async fn take_here(context: &Context, table: TableId, purpose: TurnPurpose, hold: Duration) -> TableLock {
    let queue = context.queues.of(table);
    let changes_rows = purpose == TurnPurpose::ChangeRows;
    let turn = if changes_rows { &queue.row_change_lock } else { &queue.turn }.clone().lock_owned().await;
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

/// Finds a job outside any transaction that is changing the table's rows, and that has workers to run on.
pub(crate) async fn row_change(context: &Context, table: TableId) -> Result<Option<JobId>> {
    let view = context.replica.read().await?;
    let mut changes = Vec::new();
    for id in jobs::live_jobs_of_table(&*view, table)? {
        if let Some(job) = jobs::job(&*view, id)?
            && job.transaction.is_none()
            && jobs::is_changing_rows(&*view, &job)?
        {
            changes.push(job);
        }
    }
    drop(view);
    if changes.is_empty() {
        return Ok(None);
    }
    let groups: Vec<_> = context.directory.listed().await?.iter().map(group_of).collect();
    Ok(changes.into_iter().find(|job| groups.contains(&job.group)).map(|job| job.id))
}
