//! The leader raises the cluster's feature level once all coordinators support it.
//!
//! It collects the others' Hello responses, and proposes the command that raises the level of the state. A coordinator
//! that does not respond may run any version, so it blocks the change.

use std::time::Duration;

use stevedore_state::command::Command;
use stevedore_types::Result;
use stevedore_types::backoff::Backoff;
use stevedore_types::feature_level::{KNOWN_LEVEL, first_version};
use stevedore_types::ids::NodeId;
use tokio_util::sync::CancellationToken;

use crate::leadership::while_leading;
use crate::replica::Replica;

/// The first retries come sooner, because the coordinators of a new cluster start together.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));

/// Raises the level when possible, whenever this node is the leader, until shutdown.
pub async fn keep_raised(replica: Replica, shutdown: CancellationToken) {
    let status = replica.status();
    while_leading(status, shutdown, move |term| raise(replica.clone(), term)).await;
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
pub async fn try_to_raise(replica: &Replica) -> Result<bool> {
    let current = replica.level()?;
    if current >= KNOWN_LEVEL {
        return Ok(true);
    }
    let level = level_of_all(replica).await;
    if level > current {
        let version = first_version(level).to_owned();
        replica.propose(Command::RaiseLevel { level, version }).await?;
        tracing::info!(
            level,
            "every coordinator supports the feature level: the cluster has been raised to it"
        );
    }
    Ok(level >= KNOWN_LEVEL)
}

/// The highest level that every member of the group supports.
async fn level_of_all(replica: &Replica) -> u32 {
    let members = replica.status().borrow().membership.clone();
    let responses = replica.peers().hello().await;
    let others =
        members.voters.into_iter().chain(members.learners).map(NodeId).filter(|id| *id != replica.id());
    let known = others.map(|id| responses.get(&id).map_or(0, |response| response.feature_level));
    known.min().unwrap_or(KNOWN_LEVEL).min(KNOWN_LEVEL)
}
