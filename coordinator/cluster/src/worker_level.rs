//! Records when all workers support the cluster's feature level.

use std::collections::BTreeSet;
use std::time::Duration;

use stevedore_proto::v1::WorkerStatus;
use stevedore_state::command::Command;
use stevedore_state::view::ReadView;
use stevedore_state::worker_groups::worker_groups;
use stevedore_state::worker_level::worker_level;
use stevedore_types::Result;

use crate::replica::Replica;
use crate::worker_directory::{WorkerDirectory, group_of};

/// How long the workers of a group get to find a new leader.
const RECONNECT_TIME: Duration = Duration::from_secs(2);

/// Raises the worker level if possible.
pub async fn raise(replica: &Replica, directory: &WorkerDirectory) -> Result<()> {
    let level = replica.level()?;
    if worker_level(&*replica.local())? >= level {
        return Ok(());
    }
    let mut workers = directory.listed().await?;
    if all_support(&workers, level) && lacks_a_group(&*replica.local(), &workers)? {
        tokio::time::sleep(RECONNECT_TIME).await;
        workers = directory.listed().await?;
    }
    if all_support(&workers, level) {
        replica.propose(Command::RaiseWorkerLevel { level }).await?;
    }
    Ok(())
}

fn all_support(workers: &[WorkerStatus], level: u32) -> bool {
    !workers.is_empty() && workers.iter().all(|worker| worker.feature_level >= level)
}

fn lacks_a_group(view: &dyn ReadView, workers: &[WorkerStatus]) -> Result<bool> {
    let connected: BTreeSet<_> = workers.iter().map(group_of).collect();
    // The default group has no record.
    Ok(connected.len() <= worker_groups(view)?.len())
}
