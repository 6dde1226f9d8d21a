//! «May this one do that to this object»: the one place that answers it.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::{DatabaseId, JobId};
use stevedore_types::privilege::Privilege;
use stevedore_types::{Error, Result};

use super::{
    ACCOUNT_ADMIN, Grant, Grantee, Object, PUBLIC, Requester, User, has_users, owner, role_exists, user,
    with_their_roles,
};
use crate::catalog::objects::DEFAULT_DATABASE;
use crate::view::ReadView;
use crate::{catalog, jobs, keys};

/// Who asks for something. It is never taken from what a client carries: whoever lets the client in says it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Principal {
    /// Nobody has signed in.
    #[default]
    Nobody,
    User(String),
    /// Whoever owns a task or a view: it may do what the owner may, and no more.
    Owner(Grantee),
}

/// The roles that a session works with.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ActiveRoles {
    /// SET ROLE; none: the user's default role.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub current: Option<String>,
    /// SET SECONDARY ROLES NONE: the user's other roles count for nothing.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub alone: bool,
}

/// On whose behalf something is done.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// Who.
    #[serde(skip)]
    pub principal: Principal,
    /// He has signed in with an access token: a program does it in his name.
    #[serde(skip)]
    pub by_token: bool,
    /// Roles that a user has besides those that were granted to him, as long as his session lasts. Like the principal they
    /// are never taken from what a client carries.
    #[serde(skip)]
    pub of_session: BTreeSet<String>,
    /// With which roles.
    #[serde(flatten)]
    pub roles: ActiveRoles,
}

impl Identity {
    /// Whether a session has set nothing.
    pub fn is_plain(&self) -> bool {
        self.roles == ActiveRoles::default()
    }
}

/// What somebody may do, as of one view of the state.
#[derive(Clone)]
pub struct Rights {
    pub(super) view: Arc<dyn ReadView>,
    /// None: there are no accounts.
    holder: Option<Holder>,
}

#[derive(Debug, Clone)]
struct Holder {
    itself: Grantee,
    is_administrator: bool,
    /// The current role, or the user where that is `public`.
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
        // A role that was taken away meanwhile is not active any more.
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
}

impl Requester {
    /// Whether the user or the current role of a job has a privilege now. Other roles that only the session had do not count.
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

/// The user that a principal is, if it may do anything at all.
///
/// # Errors
/// Unauthenticated; storage.
pub(super) fn active_user(view: &dyn ReadView, name: &str) -> Result<User> {
    match user(view, name)? {
        None => Err(sign_in(&format!("user '{name}' does not exist any more"))),
        Some(user) if user.disabled => Err(Error::unauthenticated(format!("user '{name}' is disabled"))
            .hint(format!("an administrator can change that: ALTER USER {name} WITH DISABLED = FALSE"))),
        Some(user) => Ok(user),
    }
}

impl Rights {
    /// What somebody may do.
    ///
    /// # Errors
    /// Unauthenticated, for who is nobody where there are users; permission denied, for the owner of a task who is gone;
    /// storage.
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

    /// The state that this is of.
    pub fn view(&self) -> &Arc<dyn ReadView> {
        &self.view
    }

    /// Whether there are accounts at all.
    pub fn has_accounts(&self) -> bool {
        self.holder.is_some()
    }

    /// Whether everything is allowed: there are no accounts, or this is an administrator.
    pub fn is_unlimited(&self) -> bool {
        self.holder.as_ref().is_none_or(|holder| holder.is_administrator)
    }

    /// The user's name; empty without accounts.
    pub fn name(&self) -> &str {
        self.holder.as_ref().map_or("", |holder| holder.itself.name())
    }

    /// Whether this is a role, as for a task that one owns. A user may have the same name.
    pub fn is_role(&self) -> bool {
        self.holder.as_ref().is_some_and(|holder| matches!(holder.itself, Grantee::Role(_)))
    }

    /// Who this is in messages.
    pub fn shown(&self) -> String {
        self.holder.as_ref().map_or_else(|| "everybody".to_owned(), |holder| holder.itself.to_string())
    }

    /// The role that is current; none: `public`, or there are no accounts.
    pub fn current_role(&self) -> Option<&str> {
        match &self.holder.as_ref()?.current {
            Grantee::Role(role) => Some(role),
            Grantee::User(_) => None,
        }
    }

    /// The roles that this one has, active or not, with all that they have.
    pub fn roles(&self) -> BTreeSet<String> {
        self.holder.as_ref().map(|holder| holder.granted.clone()).unwrap_or_default()
    }

    /// Whether this one has a role, active or not; everybody has `public`.
    pub fn has_role(&self, role: &str) -> bool {
        self.holder
            .as_ref()
            .is_none_or(|holder| holder.granted.contains(role) || holder.granted.contains(ACCOUNT_ADMIN))
    }

    /// What the record of a job says of who asked for it, and whose new objects are.
    pub fn asked_by(&self) -> Option<Requester> {
        let holder = self.holder.as_ref()?;
        Some(Requester { by: holder.itself.clone(), owner: holder.current.clone() })
    }

    /// Whether somebody may see and end what was asked for so: it is one's own, or that of a role that one has, or one looks
    /// after the cluster.
    pub fn may_see_work(&self, asked_by: Option<&Requester>) -> Result<bool> {
        let is_own = |holder: &Holder| asked_by.is_some_and(|asked| holder.grantees.contains(&asked.by));
        Ok(self.holder.as_ref().is_none_or(is_own) || self.may(Privilege::Super, &Object::Everything)?)
    }

    /// As [`Rights::may_see_work`], for work that began at this time. That of an earlier user of the same name is not one's own.
    pub fn may_see_work_of(&self, asked_by: Option<&Requester>, began_ms: UnixMillis) -> Result<bool> {
        let is_of_namesake = |asked: &&Requester| {
            self.holder
                .as_ref()
                .is_some_and(|holder| holder.itself == asked.by && began_ms < holder.created_on_ms)
        };
        self.may_see_work(asked_by.filter(|asked| !is_of_namesake(asked)))
    }

    /// Whether somebody may see and cancel what runs under an id. An id that is not a job's hides nothing.
    pub fn may_see_job(&self, id: JobId) -> Result<bool> {
        match (jobs::job(&*self.view, id)?, jobs::job_spec(&*self.view, id)?) {
            (Some(job), Some(spec)) => self.may_see_work_of(spec.asked_by.as_ref(), job.created_on_ms),
            _ => Ok(true),
        }
    }

    /// When the user was created; 0 for a role, and without accounts.
    pub fn created_on_ms(&self) -> UnixMillis {
        self.holder.as_ref().map_or(0, |holder| holder.created_on_ms)
    }

    /// The answer.
    pub fn may(&self, privilege: Privilege, object: &Object) -> Result<bool> {
        Ok(self.is_unlimited() || self.held(object)?.contains(&privilege))
    }

    /// Whether there is such an object for this one: nobody is told of objects to which he may do nothing.
    pub fn sees(&self, object: &Object) -> Result<bool> {
        if self.is_unlimited() || matches!(object, Object::FileFormat(_) | Object::Everything) {
            return Ok(true);
        }
        match object {
            _ if !self.held(object)?.is_empty() => Ok(true),
            // Sessions begin in it.
            Object::Database(id)
                if catalog::database(&*self.view, DEFAULT_DATABASE)?.is_some_and(|d| d.id == *id) =>
            {
                Ok(true)
            }
            Object::Database(id) => self.sees_something_in(*id),
            _ => Ok(false),
        }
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

    /// All that this one may do to an object: by grants on it, on its database and on everything, or as an owner.
    fn held(&self, object: &Object) -> Result<BTreeSet<Privilege>> {
        let Some(holder) = &self.holder else { return Ok(BTreeSet::new()) };
        let possible = object.kind().privileges();
        let mut held = BTreeSet::new();
        let mut place = Some(object.clone());
        while let Some(at) = place {
            if owner(&*self.view, &at)?.is_some_and(|owner| holder.grantees.contains(&owner)) {
                return Ok(possible.iter().copied().chain([Privilege::Ownership]).collect());
            }
            for grantee in &holder.grantees {
                let grant: Option<Grant> = keys::read(&*self.view, &keys::grant(&at, grantee))?;
                held.extend(grant.into_iter().flat_map(|grant| grant.privileges));
            }
            place = at.within(&*self.view)?;
        }
        held.retain(|privilege| possible.contains(privilege));
        Ok(held)
    }
}

fn gone(owner: &Grantee) -> Error {
    Error::denied(format!(
        "{owner}, who owns the task or view and whose rights it runs with, is gone or disabled"
    ))
    .about(owner.name())
    .hint("give it to somebody else: GRANT OWNERSHIP ON TASK … TO ROLE …, or ON VIEW")
}
