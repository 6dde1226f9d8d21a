//! Announces this coordinator's addresses, tracks those of the others, and stops the coordinator when it is no longer a member.

use std::time::Duration;

use stevedore_raft::Membership;
use stevedore_state::command::Command;
use stevedore_state::members::{self, Description, Member, MemberCommand};
use stevedore_types::backoff::Backoff;
use stevedore_types::ids::NodeId;
use stevedore_types::{Error, ErrorKind, Result};
use tokio_util::sync::CancellationToken;

use crate::config::Peer;
use crate::replica::Replica;

/// Starts short, because a new cluster claims its warehouse only after its leader has announced itself.
const POLLS: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));

/// Keeps the coordinators' addresses up to date, until shutdown. `addresses` are tried to find peers that cannot be found
/// otherwise.
///
/// # Errors
/// This coordinator was removed, or another one has its name.
pub async fn keep(replica: Replica, addresses: Vec<String>, shutdown: CancellationToken) -> Result<()> {
    let work = async {
        let mut pause = Duration::ZERO;
        loop {
            poll_membership(&replica, &addresses).await?;
            pause = POLLS.after(pause);
            tokio::time::sleep(pause).await;
        }
    };
    tokio::select! {
        () = shutdown.cancelled() => Ok(()),
        ended = work => ended,
    }
}

/// Updates the peer links from the current membership.
pub fn follow(replica: &Replica) {
    // If the state cannot be read, the node is shutting down.
    if let Ok(known) = members::members(&*replica.local()) {
        replica.peers().follow(&known, &replica.status().borrow().membership);
    }
}

async fn poll_membership(replica: &Replica, addresses: &[String]) -> Result<()> {
    let known = members::members(&*replica.local())?;
    let status = replica.status().borrow().clone();
    replica.peers().follow(&known, &status.membership);
    let own = known.iter().find(|member| member.id == replica.id());
    if let Some(own) = own.filter(|own| is_gone(own, &status.membership)) {
        return Err(members::removed(own.id, &own.description.name));
    }
    if status.leader.is_some() {
        return announce(replica, own).await;
    }
    replica.peers().discover_at(addresses).await;
    if replica.peers().hello().await.values().any(|response| response.removed) {
        let me = replica.peers().me();
        return Err(members::removed(me.id, &me.name));
    }
    Ok(())
}

/// Whether a coordinator was removed and has left the Raft group.
fn is_gone(member: &Member, group: &Membership) -> bool {
    member.removed_on_ms.is_some() && !group.has(member.id.0)
}

/// Whether the sender of a Hello is no longer a member: it was removed, or its id belongs to another incarnation.
pub fn was_removed(replica: &Replica, id: NodeId, incarnation: &str) -> Result<bool> {
    if incarnation.is_empty() {
        return Ok(false);
    }
    let known = members::member(&*replica.local(), id)?;
    let group = replica.status().borrow().membership.clone();
    Ok(known.is_some_and(|known| known.description.incarnation != incarnation || is_gone(&known, &group)))
}

fn describe(replica: &Replica, me: &Peer) -> Description {
    Description {
        name: me.name.clone(),
        incarnation: replica.handle().incarnation().to_owned(),
        cluster_address: me.cluster_address.clone(),
        client_address: me.client_address.clone(),
    }
}

/// Records this coordinator's identity and addresses in the state, if they differ from what is recorded.
async fn announce(replica: &Replica, known: Option<&Member>) -> Result<()> {
    let description = describe(replica, replica.peers().me());
    if known.is_some_and(|known| known.description == description) {
        return Ok(());
    }
    let command = MemberCommand::Describe { id: replica.id(), description };
    match replica.propose(Command::Member(command)).await {
        Err(error) if matches!(error.kind(), ErrorKind::AlreadyExists | ErrorKind::PermissionDenied) => {
            Err(error)
        }
        Err(error) => {
            tracing::debug!(%error, "could not announce this coordinator's address yet");
            Ok(())
        }
        Ok(_) => Ok(()),
    }
}

/// The error for a caller that is no longer a member.
pub fn refusal(id: u64) -> Error {
    Error::denied(format!("coordinator {id} was removed from the cluster"))
}
