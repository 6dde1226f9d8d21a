//! Logs when the cluster loses its leader, repeatedly while it has none, and when a new leader is elected.

use std::time::Duration;

use stevedore_types::ids::NodeId;
use tokio::time::{Instant, timeout};

use crate::replica::Replica;

/// The interval between warnings while there is no leader.
const REPEAT_INTERVAL: Duration = Duration::from_secs(15);

/// Runs until the node stops.
pub async fn run(replica: Replica) {
    let name = |id: NodeId| {
        let name = replica.peers().peer(id).map(|peer| peer.name).filter(|name| !name.is_empty());
        name.unwrap_or_else(|| format!("coordinator {id}"))
    };
    let mut status = replica.status();
    let (mut leader, mut since) = (None, Instant::now());
    loop {
        let changed =
            async { status.wait_for(|status| status.leader != leader).await.map(|status| status.leader) };
        let next = match timeout(REPEAT_INTERVAL, changed).await {
            Ok(Ok(next)) => next,
            Ok(Err(_)) => return,
            Err(_) => {
                if leader.is_none() {
                    let seconds = since.elapsed().as_secs();
                    tracing::warn!(
                        seconds,
                        "the cluster has no leader: start more than half of its coordinators"
                    );
                }
                continue;
            }
        };
        match (leader, next) {
            (Some(old), None) => tracing::warn!(leader = name(old), "the cluster has lost its leader"),
            (Some(old), Some(new)) => {
                tracing::warn!(from = name(old), to = name(new), "the leader has changed")
            }
            (None, Some(new)) => tracing::info!(leader = name(new), "the cluster has a leader"),
            (None, None) => {}
        }
        (leader, since) = (next, Instant::now());
    }
}
