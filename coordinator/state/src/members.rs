//! Cluster membership: the coordinators, their addresses, and which of them have been removed.
//!
//! Owns ids, which are never reused, and names, which are unique among active members. A coordinator is identified by its disk
//! (its incarnation). One that returns with the same name but a different disk is a new member and replaces the old one. The
//! Raft group keeps its own list of voters, which the leader reconciles with these records. Removed members are never
//! forgotten, so that they can be notified no matter how late they return.

use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::NodeId;
use stevedore_types::{Error, Result};

use crate::keys;
use crate::result::CommandResult;
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet, refuse};

/// Maximum number of active coordinators.
pub(crate) const MAX_MEMBERS: usize = 9;

/// A coordinator's description of itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    pub name: String,
    /// The random identifier of its disk.
    pub incarnation: String,
    /// The address of its cluster port.
    pub cluster_address: String,
    /// The address of its client port.
    pub client_address: String,
}

/// A current or former member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub id: NodeId,
    pub description: Description,
    pub joined_on_ms: UnixMillis,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub removed_on_ms: Option<UnixMillis>,
}

/// A change to the cluster's membership.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberCommand {
    /// Adds a coordinator that has no id yet. An existing member of the same name is removed, because its disk is lost.
    Join {
        description: Description,
        /// The highest id in use, according to the Raft group.
        taken: NodeId,
    },
    /// Updates the name and addresses of an active member.
    Describe { id: NodeId, description: Description },
    /// Removes a coordinator, and bars its name until it is allowed again.
    Remove { id: NodeId },
    /// Allows a coordinator of this name to join again.
    Allow { name: String },
}

impl MemberCommand {
    /// The command's name in logs and metrics.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Join { .. } => "join_member",
            Self::Describe { .. } => "describe_member",
            Self::Remove { .. } => "remove_member",
            Self::Allow { .. } => "allow_member",
        }
    }
}

/// All current and former members, sorted by id.
pub fn members(view: &dyn ReadView) -> Result<Vec<Member>> {
    keys::read_all(view, &keys::members())
}

/// Looks up a member by id, including removed ones.
pub fn member(view: &dyn ReadView, id: NodeId) -> Result<Option<Member>> {
    keys::read(view, &keys::member(id))
}

fn takes_part(member: &Member) -> bool {
    member.removed_on_ms.is_none()
}

pub(crate) fn run(writes: &mut WriteSet<'_>, command: &MemberCommand) -> Outcome<CommandResult> {
    let result = match command {
        MemberCommand::Join { description, taken } => join(writes, description, *taken),
        MemberCommand::Describe { id, description } => describe(writes, *id, description),
        MemberCommand::Remove { id } => remove(writes, *id),
        MemberCommand::Allow { name } => {
            let existed = writes.view().get(&keys::barred_member(name))?.is_some();
            writes.delete(keys::barred_member(name));
            Ok(CommandResult::Dropped { existed })
        }
    }?;
    Ok(result)
}

fn join(writes: &mut WriteSet<'_>, description: &Description, taken: NodeId) -> Outcome<CommandResult> {
    let known = members(writes.view())?;
    if let Some(mut member) =
        known.iter().find(|m| m.description.incarnation == description.incarnation).cloned()
    {
        if !takes_part(&member) {
            return refuse(removed(member.id, &member.description.name));
        }
        // This is a retry, possibly from a different address.
        member.description.clone_from(description);
        writes.put(keys::member(member.id), &member)?;
        return Ok(CommandResult::Created { id: member.id.0, created: false });
    }
    let name = &description.name;
    if writes.view().get(&keys::barred_member(name))?.is_some() {
        return refuse(
            Error::denied(format!("coordinator '{name}' was removed from the cluster"))
                .about(name)
                .hint(format!("to have it back: stevedore member add {name}")),
        );
    }
    let (before, others): (Vec<&Member>, Vec<&Member>) =
        known.iter().filter(|member| takes_part(member)).partition(|member| member.description.name == *name);
    if others.len() >= MAX_MEMBERS {
        return refuse(Error::exhausted(format!(
            "coordinator '{name}' is one too many: the cluster has {MAX_MEMBERS}"
        )));
    }
    for lost in before {
        writes.put(keys::member(lost.id), &Member { removed_on_ms: Some(writes.now_ms), ..lost.clone() })?;
    }
    let id = NodeId(known.iter().map(|member| member.id.0).max().unwrap_or_default().max(taken.0) + 1);
    let member =
        Member { id, description: description.clone(), joined_on_ms: writes.now_ms, removed_on_ms: None };
    writes.put(keys::member(id), &member)?;
    Ok(CommandResult::Created { id: id.0, created: true })
}

fn describe(writes: &mut WriteSet<'_>, id: NodeId, description: &Description) -> Outcome<CommandResult> {
    let known = members(writes.view())?;
    let before = known.iter().find(|member| member.id == id);
    if let Some(member) = before.filter(|member| !takes_part(member)) {
        return refuse(removed(member.id, &member.description.name));
    }
    let has_name = |member: &&Member| takes_part(member) && member.description.name == description.name;
    if let Some(other) = known.iter().filter(|member| member.id != id).find(has_name) {
        return refuse(
            Error::already_exists(format!(
                "coordinators {} and {id} are both named '{}'",
                other.id, description.name
            ))
            .about(&description.name)
            .hint("give each a name of its own: name in its file, --name or STEVEDORE_NAME"),
        );
    }
    let joined_on_ms = before.map_or(writes.now_ms, |member| member.joined_on_ms);
    let member = Member { id, description: description.clone(), joined_on_ms, removed_on_ms: None };
    writes.put(keys::member(id), &member)?;
    Ok(CommandResult::Done)
}

fn remove(writes: &mut WriteSet<'_>, id: NodeId) -> Outcome<CommandResult> {
    let known = members(writes.view())?;
    let Some(member) = known.iter().find(|member| member.id == id) else {
        return refuse(Error::not_found(format!("the cluster has no coordinator {id}")));
    };
    if !takes_part(member) {
        return Ok(CommandResult::Dropped { existed: false });
    }
    if known.iter().filter(|member| takes_part(member)).count() == 1 {
        return refuse(Error::conflict(format!(
            "coordinator '{}' is the only one of the cluster",
            member.description.name
        )));
    }
    writes.put(keys::member(id), &Member { removed_on_ms: Some(writes.now_ms), ..member.clone() })?;
    let now_ms = writes.now_ms;
    writes.put(keys::barred_member(&member.description.name), &now_ms)?;
    Ok(CommandResult::Dropped { existed: true })
}

/// The error returned to a coordinator that has been removed.
pub fn removed(id: NodeId, name: &str) -> Error {
    Error::denied(format!("this coordinator, '{name}', was removed from the cluster as number {id}"))
        .about(name)
        .hint(format!("to have it back: stevedore member add {name}, then start it with `join`"))
}
