//! `system.members`: the coordinators of the cluster, as seen by the one that is queried.

use stevedore_bind::results::Value;
use stevedore_cluster::members::Member;

/// The row of a coordinator. Values that it does not report are NULL.
pub(super) fn member_row(member: Member) -> Vec<Value> {
    vec![
        i64::try_from(member.peer.id.0).unwrap_or(i64::MAX).into(),
        member.peer.cluster_address.into(),
        member.peer.client_address.into(),
        member.role.into(),
        Some(member.version).filter(|version| !version.is_empty()).into(),
        member.is_reachable.then_some(i64::from(member.level)).into(),
        member.is_reachable.into(),
        Some(member.peer.name).filter(|name| !name.is_empty()).into(),
    ]
}
