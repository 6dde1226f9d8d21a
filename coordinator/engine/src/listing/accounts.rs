//! SHOW USERS, SHOW TOKENS, SHOW ROLES and SHOW GRANTS. Users see their own entries. Users with GRANT see everything except
//! others' tokens, which only administrators see.

use std::collections::{BTreeMap, BTreeSet};

use stevedore_access::granted_object;
use stevedore_bind::columns::statements::{GRANTS, HOLDERS, ROLES, TOKENS, USERS};
use stevedore_bind::execution::Execution;
use stevedore_bind::names::grantee_of;
use stevedore_bind::results::Value;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_parser::ast::GrantsFilter;
use stevedore_state::accounts::{
    self, BUILT_IN_ROLES, Grantee, Kind, Object, Rights, missing_grantee, role_exists, with_their_roles,
};
use stevedore_state::catalog::quoted_name;
use stevedore_state::external_catalogs::{self, ExternalObject};
use stevedore_state::pipes::pipes;
use stevedore_state::view::ReadView;
use stevedore_state::{catalog, streams, tasks};
use stevedore_types::Result;
use stevedore_types::privilege::Privilege;

use super::Listings;
use super::like::Like;

/// The names of objects that have no index by id.
struct Names<'a> {
    view: &'a dyn ReadView,
    databases: BTreeMap<u64, String>,
    others: BTreeMap<Object, String>,
}

impl<'a> Names<'a> {
    fn new(view: &'a dyn ReadView) -> Result<Self> {
        let databases = catalog::databases(view)?.into_iter().map(|found| (found.id.0, found.name)).collect();
        let stages = catalog::stages(view)?.into_iter().map(|found| (Object::Stage(found.id), found.name));
        let formats =
            catalog::file_formats(view)?.into_iter().map(|found| (Object::FileFormat(found.id), found.name));
        let connections =
            catalog::connections(view)?.into_iter().map(|found| (Object::Connection(found.id), found.name));
        let tasks = tasks::tasks(view)?.into_iter().map(|found| (Object::Task(found.id), found.name));
        let pipes = pipes(view)?.into_iter().map(|found| (Object::Pipe(found.id), found.name));
        let catalogs = external_catalogs::catalogs(view)?
            .into_iter()
            .map(|found| (found.object(None, None), found.name));
        let others =
            stages.chain(formats).chain(connections).chain(tasks).chain(pipes).chain(catalogs).collect();
        Ok(Self { view, databases, others })
    }

    /// The name of an object as written in a statement; `None` if it no longer exists.
    fn of(&self, object: &Object) -> Result<Option<String>> {
        let within = |database: u64, name: &str| {
            let database = self.databases.get(&database)?;
            Some(format!("{}.{}", quoted_name(database), quoted_name(name)))
        };
        Ok(match object {
            Object::Everything => Some("*.*".to_owned()),
            Object::Database(id) => self.databases.get(&id.0).map(|name| format!("{}.*", quoted_name(name))),
            Object::Table(id) => catalog::table_by_id(self.view, *id)?
                .filter(|table| table.dropped_on_ms.is_none())
                .and_then(|table| within(table.database.0, &table.name)),
            Object::Stream(id) => streams::stream_by_id(self.view, *id)?
                .and_then(|stream| within(stream.database.0, &stream.name)),
            Object::View(id) => {
                catalog::views::by_id(self.view, *id)?.and_then(|view| within(view.database.0, &view.name))
            }
            Object::Integration(name) | Object::Procedure(name) => Some(quoted_name(name)),
            Object::Warehouse(group) => Some(quoted_name(group.as_str())),
            Object::External(ExternalObject { catalog, database: Some(database), table }) => {
                let catalog =
                    Object::External(ExternalObject { catalog: *catalog, database: None, table: None });
                let table = table.as_deref().map_or_else(|| "*".to_owned(), quoted_name);
                self.others
                    .get(&catalog)
                    .map(|name| format!("{}.{}.{table}", quoted_name(name), quoted_name(database)))
            }
            other => self.others.get(other).map(|name| quoted_name(name)),
        })
    }
}

/// `STAGE landing`, `*.*`, `default.orders`.
fn on_text(object: &Object, name: &str) -> String {
    match object.kind() {
        Kind::Everything | Kind::Database | Kind::Table | Kind::Stream => name.to_owned(),
        other => format!("{} {name}", other.as_str().to_uppercase()),
    }
}

fn id_of(object: &Object) -> Option<u64> {
    match object {
        Object::Everything
        | Object::Warehouse(_)
        | Object::Integration(_)
        | Object::Procedure(_)
        | Object::External(_) => None,
        Object::Database(id) => Some(id.0),
        Object::Table(id) => Some(id.0),
        Object::Stream(id) => Some(id.0),
        Object::View(id) => Some(id.0),
        Object::Stage(id) => Some(id.0),
        Object::FileFormat(id) => Some(id.0),
        Object::Connection(id) => Some(id.0),
        Object::Task(id) => Some(id.0),
        Object::Pipe(id) => Some(id.0),
    }
}

fn display_grantee(grantee: &Grantee) -> String {
    format!("{} {}", grantee.kind(), quoted_name(grantee.name()))
}

/// Whether a user may see the privileges of others.
fn may_see_other_users(rights: &Rights) -> Result<bool> {
    rights.may(Privilege::Grant, &Object::Everything)
}

impl Listings {
    pub(crate) async fn show_users(&self, handle: &StatementHandle, like: Option<&str>) -> Result<Execution> {
        let rights = self.access.rights(&handle.who).await?;
        let like = Like::new(like)?;
        let sees_all =
            may_see_other_users(&rights)? || rights.may(Privilege::CreateUser, &Object::Everything)?;
        let users = accounts::users(&**rights.view())?.into_iter();
        let rows: Vec<_> = users
            .filter(|user| like.matches(&user.name) && (sees_all || user.name == rights.name()))
            .map(|user| -> Vec<Value> {
                let signs_in_with = if user.password.is_none() { "jwt" } else { "argon2id" };
                vec![
                    user.name.into(),
                    "%".into(),
                    signs_in_with.into(),
                    "NO".into(),
                    user.default_role.unwrap_or_default().into(),
                    user.disabled.into(),
                ]
            })
            .collect();
        Execution::rows(USERS, &rows)
    }

    pub(crate) async fn show_tokens(
        &self,
        handle: &StatementHandle,
        like: Option<&str>,
    ) -> Result<Execution> {
        let rights = self.access.rights(&handle.who).await?;
        let like = Like::new(like)?;
        let now_ms = self.context.replica.now_ms();
        let mut tokens = accounts::access_tokens(&**rights.view())?;
        tokens.retain(|token| {
            like.matches(&token.name) && (rights.is_unlimited() || token.user == rights.name())
        });
        tokens.sort_by(|a, b| (&a.user, &a.name).cmp(&(&b.user, &b.name)));
        let rows: Vec<_> = tokens
            .into_iter()
            .map(|token| -> Vec<Value> {
                vec![
                    token.name.into(),
                    token.user.into(),
                    if token.ends_on_ms > now_ms { "ACTIVE" } else { "EXPIRED" }.into(),
                    Value::Int(token.ends_on_ms),
                    token.comment.into(),
                    Value::Int(token.created_on_ms),
                ]
            })
            .collect();
        Execution::rows(TOKENS, &rows)
    }

    pub(crate) async fn show_roles(&self, handle: &StatementHandle, like: Option<&str>) -> Result<Execution> {
        let rights = self.access.rights(&handle.who).await?;
        let like = Like::new(like)?;
        let view = &**rights.view();
        let sees_all = may_see_other_users(&rights)?;
        let own = accounts::user(view, rights.name())?.and_then(|user| user.default_role);
        let first = own.unwrap_or_else(|| accounts::PUBLIC.to_owned());
        let current = rights.current_role().unwrap_or(accounts::PUBLIC);
        let mut all: BTreeMap<String, usize> = BUILT_IN_ROLES.map(|name| (name.to_owned(), 0)).into();
        all.extend(accounts::roles(view)?.into_iter().map(|role| (role.name, role.roles.len())));
        let rows: Vec<_> = all
            .into_iter()
            .filter(|(name, _)| like.matches(name) && (sees_all || rights.has_role(name)))
            .map(|(name, inherited)| -> Vec<Value> {
                let (is_current, is_default) = (name == current, name == first);
                vec![name.into(), (inherited as u64).into(), is_current.into(), is_default.into()]
            })
            .collect();
        Execution::rows(ROLES, &rows)
    }

    pub(crate) async fn show_grants(
        &self,
        handle: &StatementHandle,
        shown: &GrantsFilter,
        like: Option<&str>,
    ) -> Result<Execution> {
        let rights = self.access.rights(&handle.who).await?;
        let like = Like::new(like)?;
        let view = &**rights.view();
        let sees_all = may_see_other_users(&rights)?;
        // The grantee to filter by; `None` means all.
        let (holders, object) = match shown {
            GrantsFilter::Holders(role) => return show_holders(&rights, role, &like),
            GrantsFilter::Own => (Some(Grantee::User(rights.name().to_owned())), None),
            GrantsFilter::Of(grantee) => {
                let grantee = grantee_of(grantee);
                let (is_there, is_own) = match &grantee {
                    Grantee::User(name) => (accounts::user(view, name)?.is_some(), name == rights.name()),
                    Grantee::Role(name) => (role_exists(view, name)?, rights.has_role(name)),
                };
                if !is_there || !(is_own || sees_all) {
                    return Err(missing_grantee(&grantee));
                }
                (Some(grantee), None)
            }
            GrantsFilter::On(on) => {
                (None, Some(granted_object(&*self.access.seen(&handle.who).await?, handle, on)?))
            }
        };
        let holders: Option<BTreeSet<Grantee>> = match holders {
            None => None,
            Some(Grantee::Role(name)) => {
                Some(with_their_roles(view, [name])?.into_iter().map(Grantee::Role).collect())
            }
            Some(Grantee::User(name)) => {
                let roles = match name == rights.name() {
                    true => rights.roles(),
                    false => accounts::user(view, &name)?.map(|user| user.roles).unwrap_or_default(),
                };
                let roles = with_their_roles(view, roles.into_iter().chain([accounts::PUBLIC.to_owned()]))?;
                Some(roles.into_iter().map(Grantee::Role).chain([Grantee::User(name)]).collect())
            }
        };
        let names = Names::new(view)?;
        let mut rows: Vec<Vec<Value>> = Vec::new();
        let mut push = |object: &Object, of: &Grantee, privileges: String| -> Result<()> {
            let is_asked = holders.as_ref().is_none_or(|holders| holders.contains(of));
            let Some(name) = names.of(object)?.filter(|name| is_asked && like.matches(name)) else {
                return Ok(());
            };
            let text = format!("GRANT {privileges} ON {} TO {}", on_text(object, &name), display_grantee(of));
            rows.push(vec![
                privileges.into(),
                name.into(),
                id_of(object).into(),
                of.kind().into(),
                of.name().into(),
                text.into(),
            ]);
            Ok(())
        };
        for grant in accounts::grants(view, object.as_ref())? {
            let privileges: Vec<&str> = grant.privileges.iter().map(|privilege| privilege.as_str()).collect();
            push(&grant.object, &grant.to, privileges.join(", "))?;
        }
        for owned in accounts::owners(view)? {
            if object.as_ref().is_none_or(|object| *object == owned.object) {
                push(&owned.object, &owned.by, Privilege::Ownership.to_string())?;
            }
        }
        Execution::rows(GRANTS, &rows)
    }
}

/// SHOW GRANTS OF ROLE.
fn show_holders(rights: &Rights, role: &str, like: &Like) -> Result<Execution> {
    let view = &**rights.view();
    if !role_exists(view, role)? || !(rights.has_role(role) || may_see_other_users(rights)?) {
        return Err(missing_grantee(&Grantee::Role(role.to_owned())));
    }
    let users = accounts::users(view)?.into_iter().filter(|user| user.roles.contains(role));
    let roles = accounts::roles(view)?.into_iter().filter(|other| other.roles.contains(role));
    let holders = users.map(|user| ("USER", user.name)).chain(roles.map(|role| ("ROLE", role.name)));
    let rows: Vec<Vec<Value>> = holders
        .filter(|(_, name)| like.matches(name))
        .map(|(kind, name)| vec![role.into(), kind.into(), name.into()])
        .collect();
    Execution::rows(HOLDERS, &rows)
}
