//! Read access to accounts.

use std::collections::BTreeSet;

use stevedore_types::{Error, Result};
use uuid::Uuid;

use super::{ACCOUNT_ADMIN, BUILT_IN_ROLES, Grant, Grantee, Object, Owned, Role, User};
use crate::keys;
use crate::view::ReadView;

/// Whether any user exists. Once one does, anonymous clients have no access.
pub fn has_users(view: &dyn ReadView) -> Result<bool> {
    Ok(!view.scan(&keys::users(), None, 1)?.is_empty())
}

pub fn user(view: &dyn ReadView, name: &str) -> Result<Option<User>> {
    keys::read(view, &keys::user(name))
}

/// All users, sorted by name.
pub fn users(view: &dyn ReadView) -> Result<Vec<User>> {
    keys::read_all(view, &keys::users())
}

/// All user-defined roles, sorted by name.
pub fn roles(view: &dyn ReadView) -> Result<Vec<Role>> {
    keys::read_all(view, &keys::roles())
}

pub(crate) fn role(view: &dyn ReadView, name: &str) -> Result<Option<Role>> {
    keys::read(view, &keys::role(name))
}

/// Whether a built-in or user-defined role of this name exists.
pub fn role_exists(view: &dyn ReadView, name: &str) -> Result<bool> {
    Ok(BUILT_IN_ROLES.contains(&name) || role(view, name)?.is_some())
}

/// Returns the given roles and all roles that they inherit, transitively.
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

/// Whether a user has `account_admin`, directly or by inheritance.
pub fn is_administrator(view: &dyn ReadView, user: &User) -> Result<bool> {
    Ok(with_their_roles(view, user.roles.iter().cloned())?.contains(ACCOUNT_ADMIN))
}

/// Returns the owner of an object. `None` means `account_admin`.
pub fn owner(view: &dyn ReadView, object: &Object) -> Result<Option<Grantee>> {
    Ok(keys::read::<Owned>(view, &keys::owner(object))?.map(|owned| owned.by))
}

/// Returns all objects that have an explicit owner.
pub fn owners(view: &dyn ReadView) -> Result<Vec<Owned>> {
    keys::read_all(view, &keys::owners())
}

/// Returns the grants on one object, or on all objects.
pub fn grants(view: &dyn ReadView, on: Option<&Object>) -> Result<Vec<Grant>> {
    keys::read_all(view, &on.map_or_else(keys::grants, keys::grants_on))
}

/// Whether a session was closed before its token expired.
pub fn is_closed(view: &dyn ReadView, session: Uuid) -> Result<bool> {
    Ok(view.get(&keys::closed_session(session))?.is_some())
}

/// The error for a user or role that does not exist.
pub fn missing_grantee(grantee: &Grantee) -> Error {
    Error::not_found(format!("{grantee} does not exist")).about(grantee.name()).hint(match grantee {
        Grantee::Role(_) => "SHOW ROLES lists them",
        Grantee::User(_) => "SHOW USERS lists them; a role is named as in TO ROLE analyst",
    })
}
