//! Reads of accounts.

use std::collections::BTreeSet;

use stevedore_types::{Error, Result};
use uuid::Uuid;

use super::{ACCOUNT_ADMIN, BUILT_IN_ROLES, Grant, Grantee, Object, Owned, Role, User};
use crate::keys;
use crate::view::ReadView;

/// Whether there are accounts: from the first user on, who is nobody may do nothing.
pub fn has_users(view: &dyn ReadView) -> Result<bool> {
    Ok(!view.scan(&keys::users(), None, 1)?.is_empty())
}

pub fn user(view: &dyn ReadView, name: &str) -> Result<Option<User>> {
    keys::read(view, &keys::user(name))
}

/// All users, by name.
pub fn users(view: &dyn ReadView) -> Result<Vec<User>> {
    keys::read_all(view, &keys::users())
}

/// The roles that somebody made, by name.
pub fn roles(view: &dyn ReadView) -> Result<Vec<Role>> {
    keys::read_all(view, &keys::roles())
}

pub(crate) fn role(view: &dyn ReadView, name: &str) -> Result<Option<Role>> {
    keys::read(view, &keys::role(name))
}

/// Whether there is such a role, built in or made.
pub fn role_exists(view: &dyn ReadView, name: &str) -> Result<bool> {
    Ok(BUILT_IN_ROLES.contains(&name) || role(view, name)?.is_some())
}

/// These roles with all that they have, at any depth.
pub fn with_their_roles(
    view: &dyn ReadView,
    start: impl IntoIterator<Item = String>,
) -> Result<BTreeSet<String>> {
    let mut found = BTreeSet::new();
    let mut open: Vec<String> = start.into_iter().collect();
    while let Some(name) = open.pop() {
        if found.contains(&name) || !role_exists(view, &name)? {
            continue;
        }
        open.extend(role(view, &name)?.into_iter().flat_map(|role| role.roles));
        found.insert(name);
    }
    Ok(found)
}

/// Whether a user may do everything.
pub fn is_administrator(view: &dyn ReadView, user: &User) -> Result<bool> {
    Ok(with_their_roles(view, user.roles.iter().cloned())?.contains(ACCOUNT_ADMIN))
}

/// Who owns an object; none: whoever is `account_admin`.
pub fn owner(view: &dyn ReadView, object: &Object) -> Result<Option<Grantee>> {
    Ok(keys::read::<Owned>(view, &keys::owner(object))?.map(|owned| owned.by))
}

/// Who owns what, where somebody does.
pub fn owners(view: &dyn ReadView) -> Result<Vec<Owned>> {
    keys::read_all(view, &keys::owners())
}

/// The grants on one object, or on all.
pub fn grants(view: &dyn ReadView, on: Option<&Object>) -> Result<Vec<Grant>> {
    keys::read_all(view, &on.map_or_else(keys::grants, keys::grants_on))
}

/// Whether a session was closed before its token has ended.
pub fn is_closed(view: &dyn ReadView, session: Uuid) -> Result<bool> {
    Ok(view.get(&keys::closed_session(session))?.is_some())
}

/// An error about a name that is none of a user or a role.
pub fn missing_grantee(grantee: &Grantee) -> Error {
    Error::not_found(format!("{grantee} does not exist")).about(grantee.name()).hint(match grantee {
        Grantee::Role(_) => "SHOW ROLES lists them",
        Grantee::User(_) => "SHOW USERS lists them; a role is named as in TO ROLE analyst",
    })
}
