//! Cluster membership: the coordinators, their addresses, and the feature level that all of them support.
//!
//! The replicated state records the desired members ([`admission`]). The leader changes the Raft group to match, one step
//! at a time ([`reconciler`]). A new coordinator finds its cluster through the warehouse ([`bootstrap`]).

pub mod admission;
pub mod bootstrap;
pub mod cluster_marker;
pub mod leader_log;
pub mod level;
pub mod presence;
pub mod reconciler;

use stevedore_proto::v1;
use stevedore_types::feature_level::KNOWN_LEVEL;

use crate::config::Peer;
use crate::node_stats::NodeStats;
use crate::replica::Replica;

/// A coordinator's status, as seen from this one.
pub struct Member {
    /// Its id, name and addresses.
    pub peer: Peer,
    /// `leader`, `voter`, `learner`, or `joining`: it does not have the log yet.
    pub role: &'static str,
    /// Its Stevedore version; empty if it does not report one.
    pub version: String,
    /// The highest feature level that it supports.
    pub level: u32,
    pub is_reachable: bool,
}

/// Returns all coordinators, sorted by id. If one does not respond, this takes until the request times out.
pub async fn members(replica: &Replica) -> Vec<Member> {
    presence::follow(replica);
    let responses = replica.peers().hello().await;
    let status = replica.status().borrow().clone();
    let member = |peer: Peer| {
        let response = responses.get(&peer.id);
        let is_self = peer.id == replica.id();
        Member {
            role: match () {
                () if status.leader == Some(peer.id) => "leader",
                () if status.membership.learners.contains(&peer.id.0) => "learner",
                () if status.membership.voters.contains(&peer.id.0) => "voter",
                () => "joining",
            },
            version: match is_self {
                true => env!("CARGO_PKG_VERSION").to_owned(),
                false => response.map(|response| response.version.clone()).unwrap_or_default(),
            },
            level: if is_self { KNOWN_LEVEL } else { response.map_or(0, |response| response.feature_level) },
            is_reachable: is_self || response.is_some(),
            peer,
        }
    };
    let mut peers = replica.peers().all();
    peers.sort_by_key(|peer| peer.id);
    peers.into_iter().map(member).collect()
}

/// Every coordinator with what it reports about itself. `own_stats` are those of this one.
pub async fn coordinator_statuses(replica: &Replica, own_stats: &NodeStats) -> Vec<v1::CoordinatorStatus> {
    let (members, mut responses) = tokio::join!(members(replica), replica.peers().hello());
    let own = v1::HelloResponse {
        applied_index: replica.status().borrow().applied,
        disk_free: own_stats.disk.space().map(|space| space.free),
        trouble: own_stats.health_problem(),
        ..Default::default()
    };
    responses.insert(replica.id(), own);
    let status = |member: Member| {
        let reported = responses.remove(&member.peer.id).unwrap_or_default();
        v1::CoordinatorStatus {
            applied_index: reported.applied_index,
            disk_free: reported.disk_free,
            trouble: reported.trouble,
            node_id: member.peer.id.0,
            cluster_address: member.peer.cluster_address,
            client_address: member.peer.client_address,
            reachable: member.is_reachable,
            version: member.version,
            feature_level: member.level,
            role: member.role.to_owned(),
            name: member.peer.name,
        }
    };
    members.into_iter().map(status).collect()
}
