//! Changes the Raft group to match the desired membership, one step at a time. Runs only on the leader.
//!
//! A new coordinator starts as a learner, and becomes a voter once it has caught up with the log. The group keeps an odd
//! number of voters, chosen from the available members: one more voter would raise the quorum without tolerating more failures.

use std::collections::BTreeSet;
use std::time::Duration;

use stevedore_raft::{Membership, MembershipChange};
use stevedore_state::members::{self, Member};
use stevedore_types::Result;
use stevedore_types::ids::NodeId;
use tokio_util::sync::CancellationToken;

use crate::leadership::while_leading;
use crate::replica::Replica;

/// Used while changes are pending.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Used otherwise; a change of the members ends it early.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(10);
/// More voters would slow down commits without making the group safer.
const MAX_VOTERS: usize = 5;

/// The next membership change.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Step {
    Change(MembershipChange),
    /// The leader itself is being removed.
    HandOver(NodeId),
    /// A change is pending, but cannot be made yet.
    Wait,
}

/// Reconciles the group whenever this node is the leader, until shutdown.
pub async fn reconcile_while_leader(replica: Replica, shutdown: CancellationToken) {
    let leader = replica.clone();
    while_leading(leader, shutdown, move |term| reconcile_group(replica.clone(), term)).await;
}

async fn reconcile_group(replica: Replica, term: CancellationToken) {
    let work = async {
        loop {
            let (result, reads) = replica.track(take_step(&replica)).await;
            let pause = match result {
                Ok(true) => IDLE_POLL_INTERVAL,
                Ok(false) => POLL_INTERVAL,
                Err(error) => {
                    tracing::debug!(%error, "could not reconcile the Raft membership yet");
                    POLL_INTERVAL
                }
            };
            reads.changed_within(pause).await;
        }
    };
    tokio::select! {
        () = term.cancelled() => {}
        () = work => {}
    }
}

/// Takes the next step. Returns true if nothing is left to do.
async fn take_step(replica: &Replica) -> Result<bool> {
    let known = members::members(&*replica.local())?;
    let group = replica.status().borrow().membership.clone();
    if next_step(&known, &group, replica.id(), &known.iter().map(|member| member.id).collect()).is_none() {
        return Ok(true);
    }
    let responses = replica.peers().hello().await;
    let is_there = |member: &&Member| {
        member.id == replica.id()
            || responses
                .get(&member.id)
                .is_some_and(|response| response.incarnation == member.description.incarnation)
    };
    let answering = known.iter().filter(is_there).map(|member| member.id).collect();
    match next_step(&known, &group, replica.id(), &answering) {
        None => return Ok(true),
        Some(Step::Wait) => {}
        Some(Step::HandOver(to)) => replica.handle().transfer_leadership(Some(to)).await?,
        Some(Step::Change(change)) => {
            replica.handle().change_membership(change).await?;
        }
    }
    Ok(false)
}

/// The next step towards the desired group, given the members that respond.
fn next_step(known: &[Member], group: &Membership, me: NodeId, answering: &BTreeSet<NodeId>) -> Option<Step> {
    let is_learner = |id: &NodeId| group.learners.contains(&id.0);
    let (removed, wanted): (Vec<&Member>, Vec<&Member>) =
        known.iter().partition(|member| member.removed_on_ms.is_some());
    if let Some(id) = removed.iter().map(|member| member.id).find(|id| group.has(id.0)) {
        let others: Vec<NodeId> =
            group.voters.iter().map(|voter| NodeId(*voter)).filter(|voter| *voter != id).collect();
        let there: Vec<NodeId> = others.iter().copied().filter(|voter| answering.contains(voter)).collect();
        return Some(match there.first() {
            _ if is_learner(&id) => Step::Change(MembershipChange::Remove { node: id }),
            Some(to) if id == me => Step::HandOver(*to),
            _ if there.len() > others.len() / 2 => Step::Change(MembershipChange::Remove { node: id }),
            _ => Step::Wait,
        });
    }
    let absent: Vec<&&Member> = wanted.iter().filter(|member| !group.has(member.id.0)).collect();
    if let Some(new) = absent.iter().find(|member| answering.contains(&member.id)) {
        let note = new.description.cluster_address.clone();
        return Some(Step::Change(MembershipChange::AddLearner { node: new.id, note }));
    }
    let ready: Vec<NodeId> =
        wanted.iter().map(|member| member.id).filter(|id| is_learner(id) && answering.contains(id)).collect();
    let possible = (group.voters.len() + ready.len()).min(MAX_VOTERS);
    let target = if possible.is_multiple_of(2) { possible.saturating_sub(1) } else { possible };
    match ready.first() {
        Some(next) if group.voters.len() < target => {
            Some(Step::Change(MembershipChange::Promote { node: *next }))
        }
        _ if absent.is_empty() => None,
        _ => Some(Step::Wait),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use stevedore_state::members::Description;

    use super::*;

    /// The steps from a group to the desired one, when all members except `silent` respond.
    fn steps(present: &[u64], removed: &[u64], voters: &[u64], silent: &[u64]) -> (Vec<Step>, Membership) {
        let member = |id: u64, is_removed: bool| Member {
            id: NodeId(id),
            description: Description {
                name: format!("c{id}"),
                incarnation: String::new(),
                cluster_address: format!("http://c{id}"),
                client_address: String::new(),
            },
            joined_on_ms: 0,
            removed_on_ms: is_removed.then_some(1),
        };
        let known: Vec<Member> = present
            .iter()
            .map(|id| member(*id, false))
            .chain(removed.iter().map(|id| member(*id, true)))
            .collect();
        let answering: BTreeSet<NodeId> =
            known.iter().map(|member| member.id).filter(|id| !silent.contains(&id.0)).collect();
        let mut group = Membership { voters: voters.to_vec(), ..Membership::default() };
        let mut me = NodeId(voters[0]);
        let mut steps = Vec::new();
        while let Some(step) = next_step(&known, &group, me, &answering) {
            steps.push(step.clone());
            assert!(steps.len() < 20, "{steps:?}");
            match step {
                Step::Wait => break,
                Step::HandOver(to) => me = to,
                Step::Change(MembershipChange::AddLearner { node, .. }) => group.learners.push(node.0),
                Step::Change(MembershipChange::Promote { node }) => {
                    group.learners.retain(|id| *id != node.0);
                    group.voters.push(node.0);
                }
                Step::Change(MembershipChange::Remove { node }) => {
                    assert_ne!(node, me);
                    group.learners.retain(|id| *id != node.0);
                    group.voters.retain(|id| *id != node.0);
                }
            }
        }
        group.voters.sort_unstable();
        (steps, group)
    }

    fn voters(present: &[u64], removed: &[u64], voters: &[u64], silent: &[u64]) -> Vec<u64> {
        steps(present, removed, voters, silent).1.voters
    }

    #[test]
    fn the_group_grows_by_pairs() {
        assert_eq!(voters(&[1, 2], &[], &[1], &[]), [1]);
        assert_eq!(steps(&[1, 2], &[], &[1], &[]).1.learners, [2]);
        assert_eq!(voters(&[1, 2, 3], &[], &[1], &[]), [1, 2, 3]);
        assert_eq!(voters(&[1, 2, 3, 4, 5], &[], &[1, 2, 3], &[]), [1, 2, 3, 4, 5]);
        assert_eq!(voters(&[1, 2, 3, 4, 5, 6, 7], &[], &[1, 2, 3], &[]), [1, 2, 3, 4, 5]);
        // The reconciler waits for a member that was admitted but has not started.
        let (taken, group) = steps(&[1, 2, 3], &[], &[1], &[3]);
        assert_eq!((taken.last().unwrap(), group.voters), (&Step::Wait, vec![1]));
    }

    #[test]
    fn the_group_shrinks_to_one() {
        assert_eq!(voters(&[1], &[2, 3, 4, 5], &[1, 2, 3, 4, 5], &[]), [1]);
        // The leader is removed last, after handing over to another member.
        let (taken, group) = steps(&[2, 3], &[1], &[1, 2, 3], &[]);
        assert_eq!(taken[0], Step::HandOver(NodeId(2)));
        assert_eq!(group.voters, [2, 3]);
    }

    #[test]
    fn a_lost_coordinator_is_replaced() {
        // 3 lost its disk and came back as 4.
        let (taken, group) = steps(&[1, 2, 4], &[3], &[1, 2, 3], &[3]);
        assert_eq!(taken[0], Step::Change(MembershipChange::Remove { node: NodeId(3) }));
        assert_eq!(group.voters, [1, 2, 4]);
    }

    #[test]
    fn voter_needed_for_quorum_is_not_removed() {
        let (taken, group) = steps(&[1, 2, 4], &[3], &[1, 2, 3], &[2, 3]);
        assert_eq!((taken, group.voters), (vec![Step::Wait], vec![1, 2, 3]));
    }
}
