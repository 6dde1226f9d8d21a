//! The coordinators of the cluster: who they are, where they answer, and who no longer takes part.
//!
//! Owns: ids, which are handed out once, and names, of which one coordinator at a time takes part. A coordinator is known
//! by its disk (its incarnation): who comes back under its name with another disk is another one, and takes its place.
//! Who votes is the Raft group's own record; the leader brings it in line with what stands here. Must never forget who
//! was removed: that is how such a coordinator is told so, however late it comes back.

use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::NodeId;
use stevedore_types::{Error, Result};

use crate::event::Event;
use crate::keys;
use crate::result::CommandResult;
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet, refuse};

/// Coordinators that take part, at most.
pub const MAX_MEMBERS: usize = 9;

/// A coordinator, as it says of itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    pub name: String,
    /// The random name of its disk.
    pub incarnation: String,
    /// Where its cluster port answers.
    pub cluster_address: String,
    /// Where its client port answers.
    pub client_address: String,
}

/// A coordinator that takes part, or did.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub id: NodeId,
    /// What it says of itself.
    pub description: Description,
    /// When it became known.
    pub joined_on_ms: UnixMillis,
    /// When it was removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub removed_on_ms: Option<UnixMillis>,
}

/// What changes the coordinators of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberCommand {
    /// A coordinator that has no id yet wants to take part. One that has its name does no longer: its disk is lost.
    Join {
        /// Who it is.
        description: Description,
        /// Ids up to this one are taken, as the Raft group knows it.
        taken: NodeId,
    },
    /// A coordinator that takes part says who and where it is.
    Describe {
        id: NodeId,
        /// Who it is.
        description: Description,
    },
    /// A coordinator no longer takes part, and none of its name until it is allowed again.
    Remove { id: NodeId },
    /// A coordinator of this name may join again.
    Allow { name: String },
}

impl MemberCommand {
    /// The name, for logs and metrics.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Join { .. } => "join_member",
            Self::Describe { .. } => "describe_member",
            Self::Remove { .. } => "remove_member",
            Self::Allow { .. } => "allow_member",
        }
    }
}

/// All coordinators that were ever known, by id.
pub fn members(view: &dyn ReadView) -> Result<Vec<Member>> {
    keys::read_all(view, &keys::members())
}

/// A coordinator by its id, also one that was removed.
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
    writes.event(Event::MembersChanged);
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
        // It asks again, perhaps from another address.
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

/// What a coordinator is told that was removed.
pub fn removed(id: NodeId, name: &str) -> Error {
    Error::denied(format!("this coordinator, '{name}', was removed from the cluster as number {id}"))
        .about(name)
        .hint(format!("to have it back: stevedore member add {name}, then start it with `join`"))
}
