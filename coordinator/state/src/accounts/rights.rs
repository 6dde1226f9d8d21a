//! Authorization: the only code that decides whether an identity has a privilege on an object.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::{DatabaseId, JobId};
use stevedore_types::privilege::Privilege;
use stevedore_types::{Error, Result, quote};

use super::{
    ACCOUNT_ADMIN, Grant, Grantee, Object, PUBLIC, Requester, User, has_users, owner, role_exists, user,
    with_their_roles,
};
use crate::catalog::objects::DEFAULT_DATABASE;
use crate::external_catalogs::ExternalObject;
use crate::view::ReadView;
use crate::{catalog, jobs, keys};

/// The source of a request. It is set by authentication, never taken from client-supplied data.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Principal {
    /// An anonymous client.
    #[default]
    Nobody,
    User(String),
    /// The owner of a task, pipe or view, which runs with exactly the owner's privileges.
    Owner(Grantee),
}

/// The active roles of a session.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ActiveRoles {
    /// SET ROLE. `None` means the user's default role.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub current: Option<String>,
    /// SET SECONDARY ROLES NONE: the user's other roles are inactive.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub alone: bool,
}

/// The identity on whose behalf an operation runs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    #[serde(skip)]
    pub principal: Principal,
    /// The user signed in with an access token, so a program is acting on their behalf.
    #[serde(skip)]
    pub by_token: bool,
    /// Roles that the user has for the duration of the session, in addition to granted ones. Like the principal, they are never
    /// taken from client-supplied data.
    #[serde(skip)]
    pub of_session: BTreeSet<String>,
    #[serde(flatten)]
    pub roles: ActiveRoles,
}

impl Identity {
    /// The identity of a task or pipe. One without an owner belongs to the administrator role.
    pub fn of_owner(owner: Option<Grantee>) -> Self {
        let owner = owner.unwrap_or_else(Grantee::administrators);
        Self { principal: Principal::Owner(owner), ..Self::default() }
    }

    /// Whether the session has left its roles at their defaults.
    pub fn is_plain(&self) -> bool {
        self.roles == ActiveRoles::default()
    }
}

/// The privileges of an identity, as of one view of the state.
#[derive(Clone)]
pub struct Rights {
    pub(super) view: Arc<dyn ReadView>,
    /// `None` if the cluster has no accounts.
    holder: Option<Holder>,
}

#[derive(Debug, Clone)]
struct Holder {
    itself: Grantee,
    is_administrator: bool,
    /// The current role, or the user if the current role is `public`.
    current: Grantee,
    granted: BTreeSet<String>,
    grantees: Vec<Grantee>,
    created_on_ms: UnixMillis,
}

impl Holder {
    fn of_user(view: &dyn ReadView, user: &User, who: &Identity) -> Result<Self> {
        let roles = &who.roles;
        let mut granted = with_their_roles(view, user.roles.union(&who.of_session).cloned())?;
        granted.insert(PUBLIC.to_owned());
        let everything = granted.contains(ACCOUNT_ADMIN);
        // A role that has since been revoked is no longer active.
        let mut current = PUBLIC.to_owned();
        for wanted in [&roles.current, &user.default_role].into_iter().flatten() {
            if granted.contains(wanted) || (everything && role_exists(view, wanted)?) {
                current.clone_from(wanted);
                break;
            }
        }
        let mut active = with_their_roles(view, [current.clone(), PUBLIC.to_owned()])?;
        if !roles.alone {
            active.extend(granted.iter().cloned());
        }
        let itself = Grantee::User(user.name.clone());
        Ok(Self {
            is_administrator: active.contains(ACCOUNT_ADMIN),
            current: if current == PUBLIC { itself.clone() } else { Grantee::Role(current) },
            granted,
            grantees: active.into_iter().map(Grantee::Role).chain([itself.clone()]).collect(),
            itself,
            created_on_ms: user.created_on_ms,
        })
    }

    fn of_role(view: &dyn ReadView, role: &str) -> Result<Self> {
        let active = with_their_roles(view, [role.to_owned(), PUBLIC.to_owned()])?;
        Ok(Self {
            itself: Grantee::Role(role.to_owned()),
            is_administrator: active.contains(ACCOUNT_ADMIN),
            current: Grantee::Role(role.to_owned()),
            granted: active.clone(),
            grantees: active.into_iter().map(Grantee::Role).collect(),
            created_on_ms: 0,
        })
    }

    /// Returns the holder's privileges on an object, from ownership and from grants on the object, its database and the cluster.
    fn held(&self, view: &dyn ReadView, object: &Object) -> Result<BTreeSet<Privilege>> {
        let possible = object.kind().privileges();
        let mut held = BTreeSet::new();
        let mut place = Some(object.clone());
        while let Some(at) = place {
            if owner(view, &at)?.is_some_and(|owner| self.grantees.contains(&owner)) {
                return Ok(possible.iter().copied().chain([Privilege::Ownership]).collect());
            }
            for grantee in &self.grantees {
                let grant: Option<Grant> = keys::read(view, &keys::grant(&at, grantee))?;
                held.extend(grant.into_iter().flat_map(|grant| grant.privileges));
            }
            place = at.within(view)?;
        }
        held.retain(|privilege| possible.contains(privilege));
        Ok(held)
    }
}

/// Whether a user or role exists and has a privilege. A disabled user keeps their privileges.
pub(super) fn grantee_may(
    view: &dyn ReadView,
    grantee: &Grantee,
    privilege: Privilege,
    object: &Object,
) -> Result<bool> {
    let holder = match grantee {
        Grantee::User(name) if let Some(user) = user(view, name)? => {
            Holder::of_user(view, &user, &Identity::default())?
        }
        Grantee::Role(role) if role_exists(view, role)? => Holder::of_role(view, role)?,
        _ => return Ok(false),
    };
    Ok(holder.is_administrator || holder.held(view, object)?.contains(&privilege))
}

impl Requester {
    /// Whether the job's user or current role has a privilege now. Other roles that only the session had are ignored.
    pub fn may(&self, view: Arc<dyn ReadView>, privilege: Privilege, object: &Object) -> bool {
        [&self.by, &self.owner].into_iter().any(|grantee| {
            let who = Identity { principal: Principal::Owner(grantee.clone()), ..Identity::default() };
            Rights::of(view.clone(), &who).and_then(|rights| rights.may(privilege, object)).unwrap_or(false)
        })
    }
}

fn sign_in(why: &str) -> Error {
    Error::unauthenticated(why).hint("sign in with a user's name and password: stevedore sql --user NAME")
}

/// Returns the user, provided that it exists and is not disabled.
///
/// # Errors
/// Unauthenticated; storage.
pub(super) fn active_user(view: &dyn ReadView, name: &str) -> Result<User> {
    match user(view, name)? {
        None => Err(sign_in(&format!("user '{name}' does not exist any more"))),
        Some(user) if user.disabled => Err(Error::unauthenticated(format!("user '{name}' is disabled"))
            .hint(format!(
                "an administrator can change that: ALTER USER {} WITH DISABLED = FALSE",
                quote::identifier(name)
            ))),
        Some(user) => Ok(user),
    }
}

impl Rights {
    /// Resolves the privileges of an identity.
    ///
    /// # Errors
    /// Unauthenticated, for an anonymous client in a cluster that has users; permission denied, if a task's owner no longer
    /// exists; storage.
    pub fn of(view: Arc<dyn ReadView>, who: &Identity) -> Result<Self> {
        if !has_users(&*view)? {
            return Ok(Self { view, holder: None });
        }
        let holder = match &who.principal {
            Principal::Nobody => return Err(sign_in("this cluster has accounts, and nobody has signed in")),
            Principal::User(name) => Holder::of_user(&*view, &active_user(&*view, name)?, who)?,
            Principal::Owner(Grantee::User(name)) => {
                match user(&*view, name)?.filter(|user| !user.disabled) {
                    Some(user) => Holder::of_user(&*view, &user, &Identity::default())?,
                    None => return Err(gone(&Grantee::User(name.clone()))),
                }
            }
            Principal::Owner(Grantee::Role(role)) if role_exists(&*view, role)? => {
                Holder::of_role(&*view, role)?
            }
            Principal::Owner(role) => return Err(gone(role)),
        };
        Ok(Self { view, holder: Some(holder) })
    }

    /// The state from which these rights were resolved.
    pub fn view(&self) -> &Arc<dyn ReadView> {
        &self.view
    }

    /// Whether the cluster has any accounts.
    pub fn has_accounts(&self) -> bool {
        self.holder.is_some()
    }

    /// Whether everything is allowed: there are no accounts, or this is an administrator.
    pub fn is_unlimited(&self) -> bool {
        self.holder.as_ref().is_none_or(|holder| holder.is_administrator)
    }

    /// The user's name, or empty if there are no accounts.
    pub fn name(&self) -> &str {
        self.holder.as_ref().map_or("", |holder| holder.itself.name())
    }

    /// Whether the holder is a role, as for a task owned by a role. A user may have the same name.
    pub fn is_role(&self) -> bool {
        self.holder.as_ref().is_some_and(|holder| matches!(holder.itself, Grantee::Role(_)))
    }

    /// Describes the holder in messages.
    pub fn shown(&self) -> String {
        self.holder.as_ref().map_or_else(|| "everybody".to_owned(), |holder| holder.itself.to_string())
    }

    /// The current role. `None` if it is `public` or there are no accounts.
    pub fn current_role(&self) -> Option<&str> {
        match &self.holder.as_ref()?.current {
            Grantee::Role(role) => Some(role),
            Grantee::User(_) => None,
        }
    }

    /// All roles of the holder, active or not, including inherited ones.
    pub fn roles(&self) -> BTreeSet<String> {
        self.holder.as_ref().map(|holder| holder.granted.clone()).unwrap_or_default()
    }

    /// Whether the holder has a role, active or not. Everyone has `public`.
    pub fn has_role(&self, role: &str) -> bool {
        self.holder
            .as_ref()
            .is_none_or(|holder| holder.granted.contains(role) || holder.granted.contains(ACCOUNT_ADMIN))
    }

    /// Whether the holder is this user, or has this role.
    pub fn includes(&self, grantee: &Grantee) -> bool {
        match grantee {
            Grantee::Role(role) => self.has_role(role),
            Grantee::User(user) => !self.is_role() && self.name() == user,
        }
    }

    /// The requester to store in a job's record, including the owner of new objects.
    pub fn asked_by(&self) -> Option<Requester> {
        let holder = self.holder.as_ref()?;
        Some(Requester { by: holder.itself.clone(), owner: holder.current.clone() })
    }

    /// Whether the holder may see and cancel work submitted by `asked_by`. This is allowed for their own work, for the work of
    /// a role that they have, and with SUPER on the cluster.
    pub fn may_see_work(&self, asked_by: Option<&Requester>) -> Result<bool> {
        self.may_see_work_of(asked_by, UnixMillis::MAX)
    }

    /// Like [`Rights::may_see_work`], for work that began at `began_ms`. Work of an earlier user of the same name does not
    /// count as their own.
    pub fn may_see_work_of(&self, asked_by: Option<&Requester>, began_ms: UnixMillis) -> Result<bool> {
        Ok(self.is_own_work(asked_by.map(|asked| &asked.by), began_ms)
            || self.may(Privilege::Super, &Object::Everything)?)
    }

    /// Whether work that began at `began_ms` is the holder's own, or that of one of their roles.
    pub fn is_own_work(&self, by: Option<&Grantee>, began_ms: UnixMillis) -> bool {
        self.holder.as_ref().is_none_or(|holder| {
            by.is_some_and(|by| {
                holder.grantees.contains(by) && (holder.itself != *by || holder.created_on_ms <= began_ms)
            })
        })
    }

    /// Whether the holder may see and cancel the job with this id. Returns true if the id is not a job's.
    pub fn may_see_job(&self, id: JobId) -> Result<bool> {
        match (jobs::job(&*self.view, id)?, jobs::job_spec(&*self.view, id)?) {
            (Some(job), Some(spec)) => self.may_see_work_of(spec.asked_by.as_ref(), job.created_on_ms),
            _ => Ok(true),
        }
    }

    /// When the user was created. 0 for a role, or if there are no accounts.
    pub fn created_on_ms(&self) -> UnixMillis {
        self.holder.as_ref().map_or(0, |holder| holder.created_on_ms)
    }

    /// Whether the holder has `privilege` on `object`.
    pub fn may(&self, privilege: Privilege, object: &Object) -> Result<bool> {
        Ok(self.is_unlimited() || self.held(object)?.contains(&privilege))
    }

    /// Whether an object is visible to the holder. Objects on which they have no privilege are hidden.
    pub fn sees(&self, object: &Object) -> Result<bool> {
        if self.is_unlimited() || matches!(object, Object::FileFormat(_) | Object::Everything) {
            return Ok(true);
        }
        match object {
            _ if !self.held(object)?.is_empty() => Ok(true),
            // The default database is always visible, because sessions start in it.
            Object::Database(id)
                if catalog::database(&*self.view, DEFAULT_DATABASE)?.is_some_and(|d| d.id == *id) =>
            {
                Ok(true)
            }
            Object::Database(id) => self.sees_something_in(*id),
            Object::External(object) if object.table.is_none() => self.has_grant_in(object),
            _ => Ok(false),
        }
    }

    fn has_grant_in(&self, parent: &ExternalObject) -> Result<bool> {
        let grants: Vec<Grant> = keys::read_all(&*self.view, &keys::grants_in(parent.catalog))?;
        let is_within = |object: &Object| matches!(object, Object::External(of) if parent.database.is_none() || of.database == parent.database);
        let is_own = |grant: &Grant| self.holder.iter().any(|holder| holder.grantees.contains(&grant.to));
        Ok(grants.iter().any(|grant| is_own(grant) && is_within(&grant.object)))
    }

    fn sees_something_in(&self, database: DatabaseId) -> Result<bool> {
        let tables =
            keys::read_all(&*self.view, &keys::table_names(database))?.into_iter().map(Object::Table);
        let streams =
            keys::read_all(&*self.view, &keys::stream_names(database))?.into_iter().map(Object::Stream);
        let views = keys::read_all(&*self.view, &keys::view_names(database))?.into_iter().map(Object::View);
        for object in tables.chain(streams).chain(views) {
            if !self.held(&object)?.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn held(&self, object: &Object) -> Result<BTreeSet<Privilege>> {
        self.holder.as_ref().map_or(Ok(BTreeSet::new()), |holder| holder.held(&*self.view, object))
    }
}

fn gone(owner: &Grantee) -> Error {
    Error::denied(format!(
        "{owner}, who owns the task, pipe or view and whose rights it runs with, is gone or disabled"
    ))
    .about(owner.name())
    .hint("give it to somebody else: GRANT OWNERSHIP ON TASK … TO ROLE …, ON PIPE or ON VIEW")
}
