//! Decides when data files stop listing their lineage and source columns.
//!
//! Older workers would take the rows of such files for new rows without a source. So the form changes only once no older worker
//! is connected. One that joins later gets no work that needs these columns ([`crate::message_levels`]).

use std::collections::BTreeSet;
use std::time::Duration;

use stevedore_proto::v1::WorkerStatus;
use stevedore_state::command::Command;
use stevedore_state::view::ReadView;
use stevedore_state::worker_groups::worker_groups;
use stevedore_state::worker_level::{UNLISTED_COLUMNS, has_unlisted_columns};
use stevedore_types::Result;

use crate::replica::Replica;
use crate::worker_directory::{WorkerDirectory, group_of};

/// How long the workers of a group get to find a new leader.
const RECONNECT_TIME: Duration = Duration::from_secs(2);

/// Raises the worker level if possible. Returns whether new data files have unlisted columns.
pub async fn raise(replica: &Replica, directory: &WorkerDirectory) -> Result<bool> {
    if has_unlisted_columns(&*replica.local())? {
        return Ok(true);
    }
    if replica.level()? < UNLISTED_COLUMNS {
        return Ok(false);
    }
    let mut workers = directory.listed().await?;
    if are_upgraded(&workers) && lacks_a_group(&*replica.local(), &workers)? {
        tokio::time::sleep(RECONNECT_TIME).await;
        workers = directory.listed().await?;
    }
    if !are_upgraded(&workers) {
        return Ok(false);
    }
    replica.propose(Command::RaiseWorkerLevel { level: UNLISTED_COLUMNS }).await?;
    Ok(true)
}

fn are_upgraded(workers: &[WorkerStatus]) -> bool {
    !workers.is_empty() && workers.iter().all(|worker| worker.feature_level >= UNLISTED_COLUMNS)
}

fn lacks_a_group(view: &dyn ReadView, workers: &[WorkerStatus]) -> Result<bool> {
    let connected: BTreeSet<_> = workers.iter().map(group_of).collect();
    // The default group has no record.
    Ok(connected.len() <= worker_groups(view)?.len())
}
