//! The leader raises the cluster's feature level, which also migrates the state.
//!
//! A quorum is enough for the level of the previous release, below which nothing is served. The level of this version needs
//! every member, because one that does not respond may still run the previous release.

use std::time::Duration;

use stevedore_state::command::Command;
use stevedore_types::Result;
use stevedore_types::backoff::Backoff;
use stevedore_types::feature_level::{KNOWN_LEVEL, RELEASED_LEVEL, first_version};
use stevedore_types::ids::NodeId;
use tokio_util::sync::CancellationToken;

use crate::leadership::in_each_term;
use crate::replica::Replica;

/// The first retries come sooner, because the coordinators of a new cluster start together.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));

/// Raises the level when possible, whenever this node is the leader, until shutdown.
pub async fn keep_raised(replica: Replica, shutdown: CancellationToken) {
    let status = replica.status();
    in_each_term(status, shutdown, move |term| raise(replica.clone(), term)).await;
}

async fn raise(replica: Replica, term: CancellationToken) {
    let mut pause = Duration::ZERO;
    let raised = async {
        loop {
            match try_to_raise(&replica).await {
                Ok(true) => return,
                Ok(false) => {}
                Err(error) => tracing::debug!(%error, "the feature level was not raised yet"),
            }
            pause = BACKOFF.after(pause);
            tokio::time::sleep(pause).await;
        }
    };
    tokio::select! {
        () = term.cancelled() => {}
        () = raised => {}
    }
}

/// Returns true if there is nothing left to do.
async fn try_to_raise(replica: &Replica) -> Result<bool> {
    let current = replica.level()?;
    if current >= KNOWN_LEVEL {
        return Ok(true);
    }
    let level = possible_level(&levels_of_others(replica).await);
    if level > current && level >= RELEASED_LEVEL {
        let version = first_version(level).to_owned();
        replica.propose(Command::RaiseLevel { level, version }).await?;
        tracing::info!(level, "the cluster's feature level has been raised");
    }
    Ok(level >= KNOWN_LEVEL)
}

/// The highest level that each other member supports. `None` for one that does not respond.
async fn levels_of_others(replica: &Replica) -> Vec<Option<u32>> {
    let members = replica.status().borrow().membership.clone();
    let responses = replica.peers().hello().await;
    let others =
        members.voters.into_iter().chain(members.learners).map(NodeId).filter(|id| *id != replica.id());
    others.map(|id| responses.get(&id).map(|response| response.feature_level)).collect()
}

/// A member of an older release holds the level while it runs, so that a mistaken rolling upgrade can be undone.
fn possible_level(others: &[Option<u32>]) -> u32 {
    others.iter().map(|level| level.unwrap_or(RELEASED_LEVEL)).fold(KNOWN_LEVEL, u32::min)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_member_counts_as_one_of_the_previous_release() {
        assert_eq!(possible_level(&[]), KNOWN_LEVEL);
        assert_eq!(possible_level(&[Some(KNOWN_LEVEL + 1)]), KNOWN_LEVEL);
        assert_eq!(possible_level(&[Some(KNOWN_LEVEL), None]), RELEASED_LEVEL);
        assert_eq!(possible_level(&[Some(2), None]), 2);
    }
}
