//! Decides when data files take a new form: unlisted lineage and source columns at level 3, and order names at level 4.
//!
//! Older workers would take the rows of such files for new rows without a source, or fail to read their sources. So the form
//! changes only once no older worker is connected. One that joins later gets no work that needs unlisted columns
//! ([`crate::message_levels`]).

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use stevedore_proto::v1::WorkerStatus;
use stevedore_state::command::Command;
use stevedore_state::view::ReadView;
use stevedore_state::worker_groups::worker_groups;
use stevedore_state::worker_level::{UNLISTED_COLUMNS, worker_level};
use stevedore_types::Result;

use crate::replica::Replica;
use crate::worker_directory::{WorkerDirectory, group_of};

/// How long the workers of a group get to find a new leader.
const RECONNECT_TIME: Duration = Duration::from_secs(2);

/// Raises the worker level if possible. Returns whether new data files have unlisted columns.
pub async fn raise(replica: &Replica, directory: &WorkerDirectory) -> Result<bool> {
    let current = worker_level(&*replica.local())?;
    let possible = (current + 1).max(UNLISTED_COLUMNS)..=replica.level()?;
    if possible.is_empty() {
        return Ok(current >= UNLISTED_COLUMNS);
    }
    let mut workers = directory.listed().await?;
    if shared_level(&workers, &possible).is_some() && lacks_a_group(&*replica.local(), &workers)? {
        tokio::time::sleep(RECONNECT_TIME).await;
        workers = directory.listed().await?;
    }
    let Some(level) = shared_level(&workers, &possible) else { return Ok(current >= UNLISTED_COLUMNS) };
    replica.propose(Command::RaiseWorkerLevel { level }).await?;
    Ok(true)
}

/// The highest of the levels that all workers support. `None` if there is no worker.
fn shared_level(workers: &[WorkerStatus], possible: &RangeInclusive<u32>) -> Option<u32> {
    let oldest = workers.iter().map(|worker| worker.feature_level).min()?;
    possible.clone().rfind(|level| *level <= oldest)
}

fn lacks_a_group(view: &dyn ReadView, workers: &[WorkerStatus]) -> Result<bool> {
    let connected: BTreeSet<_> = workers.iter().map(group_of).collect();
    // The default group has no record.
    Ok(connected.len() <= worker_groups(view)?.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_worker_limits_the_level() {
        let cases = [
            (vec![], 3..=4, None),
            (vec![2, 4], 3..=4, None),
            (vec![4, 3], 3..=4, Some(3)),
            (vec![4, 3], 4..=4, None),
            (vec![4, 5], 3..=4, Some(4)),
        ];
        for (levels, possible, expected) in cases {
            let status = |level: &u32| WorkerStatus { feature_level: *level, ..WorkerStatus::default() };
            let workers: Vec<WorkerStatus> = levels.iter().map(status).collect();
            assert_eq!(shared_level(&workers, &possible), expected, "{levels:?}");
        }
    }
}
