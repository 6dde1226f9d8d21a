//! Membership requests: admitting a coordinator, removing one, and allowing a removed one to join again.

use std::collections::BTreeSet;
use std::time::Duration;

use stevedore_proto::v1;
use stevedore_raft::Membership;
use stevedore_state::command::Command;
use stevedore_state::members::{self, Description, Member, MemberCommand};
use stevedore_state::result::CommandResult;
use stevedore_types::feature_level::first_version;
use stevedore_types::ids::NodeId;
use stevedore_types::{Error, Result};

use crate::peers::hello_to;
use crate::replica::Replica;
use crate::security::key_ring::{KeyRing, MISSING_KEY};

/// How long to wait for a removal to complete.
const REMOVED_WITHIN: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Admits a coordinator, through the leader.
///
/// # Errors
/// The reason for rejecting it; unavailable while there is no leader, or the feature level is too low.
pub async fn admit(
    replica: &Replica,
    sealing: &KeyRing,
    request: v1::JoinRequest,
) -> Result<v1::JoinResponse> {
    if !replica.is_leader() {
        let leader = replica.leader().ok_or_else(|| Error::unavailable("the cluster has no leader"))?;
        return replica.peers().join(leader, request).await;
    }
    let view = replica.read().await?;
    let level = replica.level()?;
    if request.feature_level < level {
        return Err(Error::not_supported(format!(
            "the cluster has been raised to feature level {level}, which '{}' does not support",
            request.name
        ))
        .hint(format!("start it with Stevedore {} or newer", first_version(level))));
    }
    if let Some(missing) = sealing.needed().iter().find(|key| !request.sealing_keys.contains(key)) {
        return Err(Error::invalid(format!(
            "coordinator '{}' has sealing key {}, but the cluster's secrets need key {missing}",
            request.name,
            request.sealing_keys.join(", ")
        ))
        .hint(MISSING_KEY));
    }
    let v1::JoinRequest { name, incarnation, cluster_address, client_address, .. } = request;
    let same_name = members::members(&*view)?.into_iter().find(|member| {
        member.removed_on_ms.is_none()
            && member.description.name == name
            && member.description.incarnation != incarnation
    });
    if let Some(holder) = same_name
        && still_responds(replica, &holder).await
    {
        return Err(Error::already_exists(format!(
            "a coordinator named '{name}' is already a member, at {}",
            holder.description.cluster_address
        ))
        .about(name)
        .hint(
            "give each coordinator a unique name: name in its configuration file, --name or STEVEDORE_NAME",
        ));
    }
    let status = replica.status().borrow().clone();
    let taken = status.membership.voters.iter().chain(&status.membership.learners).copied().max();
    let description = Description { name, incarnation, cluster_address, client_address };
    let command = MemberCommand::Join { description, taken: NodeId(taken.unwrap_or_default()) };
    let CommandResult::Created { id, .. } = replica.propose(Command::Member(command)).await? else {
        return Err(Error::internal("unexpected result of a join command"));
    };
    let others = replica.peers().all().into_iter().filter(|peer| peer.id.0 != id);
    let members = others.map(|peer| v1::MemberAddress {
        node_id: peer.id.0,
        name: peer.name,
        cluster_address: peer.cluster_address,
        client_address: peer.client_address,
    });
    Ok(v1::JoinResponse { node_id: id, members: members.collect() })
}

/// Whether the coordinator that holds the name still responds, with the same incarnation.
async fn still_responds(replica: &Replica, holder: &Member) -> bool {
    if holder.id == replica.id() {
        return true;
    }
    let greeting = replica.peers().greeting();
    let response = hello_to(replica.peers().dialer(), &holder.description.cluster_address, greeting).await;
    response.is_ok_and(|response| response.incarnation == holder.description.incarnation)
}

/// Removes a coordinator by name or id, and waits until it has left the group.
///
/// # Errors
/// Not found; conflict if too few of the others respond, or if another one is being removed.
pub async fn remove(replica: &Replica, who: &str) -> Result<()> {
    let view = replica.read().await?;
    let known = members::members(&*view)?;
    let member = find(&known, who)?;
    let group = replica.status().borrow().membership.clone();
    let mut answering: BTreeSet<NodeId> = replica.peers().hello().await.into_keys().collect();
    answering.insert(replica.id());
    check_removal(&known, &group, &answering, member.id)?;
    replica.propose(Command::Member(MemberCommand::Remove { id: member.id })).await?;
    let gone = async {
        while !is_gone(replica, member.id).await {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::time::timeout(REMOVED_WITHIN, gone).await.map_err(|_| {
        Error::unavailable(format!(
            "coordinator '{}' is being removed, but is still a member",
            member.description.name
        ))
        .hint("system.members shows which coordinators are reachable")
    })
}

/// Whether a coordinator has left the Raft group. The removed coordinator itself can only learn this from the others.
async fn is_gone(replica: &Replica, id: NodeId) -> bool {
    if id == replica.id() {
        return replica.peers().hello().await.values().any(|response| response.removed);
    }
    !replica.status().borrow().membership.has(id.0)
}

fn find<'a>(known: &'a [Member], who: &str) -> Result<&'a Member> {
    let present = || known.iter().filter(|member| member.removed_on_ms.is_none());
    let by_id = || who.parse().ok().and_then(|id| present().find(|member| member.id == NodeId(id)));
    present().find(|member| member.description.name == who).or_else(by_id).ok_or_else(|| {
        let names: Vec<&str> = present().map(|member| member.description.name.as_str()).collect();
        Error::not_found(format!("the cluster has no coordinator '{who}'"))
            .about(who)
            .hint(format!("its coordinators are {}", names.join(", ")))
    })
}

/// Checks that the group can continue without a member.
fn check_removal(
    known: &[Member],
    group: &Membership,
    answering: &BTreeSet<NodeId>,
    id: NodeId,
) -> Result<()> {
    let leaving = known.iter().find(|member| member.removed_on_ms.is_some() && group.has(member.id.0));
    if let Some(member) = leaving.filter(|member| member.id != id) {
        return Err(Error::conflict(format!(
            "coordinator '{}' is still being removed: only one can be removed at a time",
            member.description.name
        )));
    }
    if !group.voters.contains(&id.0) {
        return Ok(());
    }
    let left: Vec<NodeId> =
        group.voters.iter().map(|voter| NodeId(*voter)).filter(|voter| *voter != id).collect();
    let there = left.iter().filter(|voter| answering.contains(voter)).count();
    if there > left.len() / 2 {
        return Ok(());
    }
    Err(Error::conflict(format!(
        "removing coordinator {id} would leave the cluster without a quorum: {there} of the {} remaining \
         voters can be reached",
        left.len()
    ))
    .hint("start the other coordinators first, or replace a lost one with a new one"))
}

/// Allows a coordinator with this name to join again. Returns whether it had been removed.
pub async fn allow(replica: &Replica, name: &str) -> Result<bool> {
    let command = Command::Member(MemberCommand::Allow { name: name.to_owned() });
    Ok(matches!(replica.propose(command).await?, CommandResult::Dropped { existed: true }))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn member(id: u64, is_removed: bool) -> Member {
        let description = Description {
            name: format!("c{id}"),
            incarnation: format!("disk-{id}"),
            cluster_address: String::new(),
            client_address: String::new(),
        };
        Member { id: NodeId(id), description, joined_on_ms: 0, removed_on_ms: is_removed.then_some(1) }
    }

    fn check(removed: &[u64], voters: &[u64], answering: &[u64], id: u64) -> std::result::Result<(), String> {
        let known: Vec<Member> = (1..=5).map(|id| member(id, removed.contains(&id))).collect();
        let group = Membership { voters: voters.to_vec(), ..Membership::default() };
        let answering = answering.iter().map(|id| NodeId(*id)).collect();
        check_removal(&known, &group, &answering, NodeId(id)).map_err(|error| error.to_string())
    }

    #[test]
    fn removal_requires_a_reachable_majority() {
        check(&[], &[1, 2, 3], &[1, 2, 3], 3).unwrap();
        // The lost coordinator can be removed.
        check(&[], &[1, 2, 3], &[1, 2], 3).unwrap();
        let message = check(&[], &[1, 2, 3], &[1, 2], 2).unwrap_err();
        assert!(message.contains("1 of the 2 remaining voters can be reached"), "{message}");
        // Removing a learner does not affect the quorum.
        check(&[], &[1, 2, 3], &[1], 4).unwrap();
        check(&[], &[1, 2], &[1], 1).unwrap_err();
    }

    #[test]
    fn members_are_removed_one_at_a_time() {
        let message = check(&[3], &[1, 2, 3], &[1, 2, 3], 2).unwrap_err();
        assert!(message.contains("'c3' is still being removed"), "{message}");
        // A repeated request, and a member that was removed long ago.
        check(&[3], &[1, 2, 3], &[1, 2, 3], 3).unwrap();
        check(&[4], &[1, 2, 3], &[1, 2, 3], 3).unwrap();
    }

    #[test]
    fn a_coordinator_is_found_by_name_or_id() {
        let known = [member(1, false), member(2, true)];
        assert_eq!(find(&known, "c1").unwrap().id, NodeId(1));
        assert_eq!(find(&known, "1").unwrap().id, NodeId(1));
        let message = find(&known, "c2").unwrap_err().to_string();
        assert!(message.contains("its coordinators are c1"), "{message}");
    }
}
