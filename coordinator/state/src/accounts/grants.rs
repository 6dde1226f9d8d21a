//! GRANT and REVOKE: roles, privileges, ownership.

use std::collections::BTreeSet;

use stevedore_types::Error;
use stevedore_types::privilege::Privilege;

use super::define::{check_administrator_left, put_role, put_user};
use super::{
    BUILT_IN_ROLES, Grant, Grantee, Object, Owned, missing_grantee, role, role_exists, user, with_their_roles,
};
use crate::keys;
use crate::result::CommandResult;
use crate::write_set::{Outcome, WriteSet, refuse};

pub(super) fn require_role(writes: &WriteSet<'_>, name: &str) -> Outcome<()> {
    match role_exists(writes.view(), name)? {
        true => Ok(()),
        false => refuse(missing_grantee(&Grantee::Role(name.to_owned()))),
    }
}

fn exists(writes: &WriteSet<'_>, grantee: &Grantee) -> Outcome<bool> {
    Ok(match grantee {
        Grantee::Role(name) => role_exists(writes.view(), name)?,
        Grantee::User(name) => user(writes.view(), name)?.is_some(),
    })
}

fn require_grantee(writes: &WriteSet<'_>, grantee: &Grantee) -> Outcome<()> {
    if exists(writes, grantee)? { Ok(()) } else { refuse(missing_grantee(grantee)) }
}

/// Changes the roles of a user or a role.
fn change_roles(
    writes: &mut WriteSet<'_>,
    of: &Grantee,
    change: impl FnOnce(&mut BTreeSet<String>) -> bool,
) -> Outcome<()> {
    match of {
        Grantee::User(name) => match user(writes.view(), name)? {
            Some(mut user) => {
                change(&mut user.roles);
                put_user(writes, &user)
            }
            None => refuse(missing_grantee(of)),
        },
        Grantee::Role(name) => match role(writes.view(), name)? {
            Some(mut role) => {
                change(&mut role.roles);
                put_role(writes, &role)
            }
            None if BUILT_IN_ROLES.contains(&name.as_str()) => refuse(
                Error::denied(format!("role '{name}' is built in and takes no other roles"))
                    .about(name)
                    .hint("grant privileges to it, or the role to each user"),
            ),
            None => refuse(missing_grantee(of)),
        },
    }
}

pub(super) fn grant_role(writes: &mut WriteSet<'_>, name: &str, to: &Grantee) -> Outcome<CommandResult> {
    require_role(writes, name)?;
    if let Grantee::Role(taker) = to
        && with_their_roles(writes.view(), [name.to_owned()])?.contains(taker)
    {
        return refuse(
            Error::invalid(format!(
                "role '{name}' cannot be granted to role '{taker}': '{name}' has '{taker}' itself, and roles cannot have \
                 each other in a circle"
            ))
            .about(taker),
        );
    }
    change_roles(writes, to, |roles| roles.insert(name.to_owned()))?;
    Ok(CommandResult::Done)
}

pub(super) fn revoke_role(writes: &mut WriteSet<'_>, name: &str, from: &Grantee) -> Outcome<CommandResult> {
    require_role(writes, name)?;
    change_roles(writes, from, |roles| roles.remove(name))?;
    if let Grantee::User(of) = from
        && let Some(mut user) = user(writes.view(), of)?
        && let Some(first) = &user.default_role
        && !with_their_roles(writes.view(), user.roles.iter().cloned())?.contains(first)
    {
        user.default_role = None;
        put_user(writes, &user)?;
    }
    check_administrator_left(writes, &format!("role '{name}' cannot be revoked from {from}"))?;
    Ok(CommandResult::Done)
}

pub(super) fn grant(
    writes: &mut WriteSet<'_>,
    object: &Object,
    privileges: &BTreeSet<Privilege>,
    to: &Grantee,
) -> Outcome<CommandResult> {
    require_grantee(writes, to)?;
    let key = keys::grant(object, to);
    let known: Option<Grant> = writes.read(&key)?;
    let mut all = known.map(|grant| grant.privileges).unwrap_or_default();
    all.extend(privileges);
    writes.put(key, &Grant { object: object.clone(), to: to.clone(), privileges: all })?;
    Ok(CommandResult::Done)
}

pub(super) fn revoke(
    writes: &mut WriteSet<'_>,
    object: &Object,
    privileges: &BTreeSet<Privilege>,
    from: &Grantee,
) -> Outcome<CommandResult> {
    require_grantee(writes, from)?;
    let key = keys::grant(object, from);
    let Some(mut grant) = writes.read::<Grant>(&key)? else { return Ok(CommandResult::Done) };
    grant.privileges.retain(|privilege| !privileges.contains(privilege));
    match grant.privileges.is_empty() {
        true => writes.delete(key),
        false => writes.put(key, &grant)?,
    }
    Ok(CommandResult::Done)
}

pub(super) fn give(writes: &mut WriteSet<'_>, object: &Object, to: &Grantee) -> Outcome<CommandResult> {
    require_grantee(writes, to)?;
    writes.put(keys::owner(object), &Owned { object: object.clone(), by: to.clone() })?;
    Ok(CommandResult::Done)
}

/// Assigns a new object to the owner that the command names. Without one, it belongs to the administrators.
pub(crate) fn own(writes: &mut WriteSet<'_>, object: Object) -> Outcome<()> {
    let Some(by) = writes.owner.clone() else { return Ok(()) };
    if exists(writes, &by)? {
        writes.put(keys::owner(&object), &Owned { object, by })?;
    }
    Ok(())
}

/// Gives each of two objects the owner and the grants of the other.
pub(crate) fn exchange(writes: &mut WriteSet<'_>, first: &Object, second: &Object) -> Outcome<()> {
    let mut moves = Vec::new();
    for (from, to) in [(first, second), (second, first)] {
        moves.push((to, super::owner(writes.view(), from)?, super::grants(writes.view(), Some(from))?));
        forget(writes, from)?;
    }
    for (object, owner, grants) in moves {
        if let Some(by) = owner {
            writes.put(keys::owner(object), &Owned { object: object.clone(), by })?;
        }
        for grant in grants {
            let key = keys::grant(object, &grant.to);
            writes.put(key, &Grant { object: object.clone(), ..grant })?;
        }
    }
    Ok(())
}

/// Grants on `to` what is granted on `from`.
pub(crate) fn copy_grants(writes: &mut WriteSet<'_>, from: &Object, to: &Object) -> Outcome<()> {
    for grant in super::grants(writes.view(), Some(from))? {
        let key = keys::grant(to, &grant.to);
        writes.put(key, &Grant { object: to.clone(), ..grant })?;
    }
    Ok(())
}

/// Removes the owner and the grants of an object that is identified by its name.
pub(crate) fn forget(writes: &mut WriteSet<'_>, object: &Object) -> Outcome<()> {
    for grant in super::grants(writes.view(), Some(object))? {
        writes.delete(keys::grant(object, &grant.to));
    }
    writes.delete(keys::owner(object));
    Ok(())
}
