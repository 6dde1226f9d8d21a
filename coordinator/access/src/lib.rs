//! Authorization: compares what a statement requires (`needs`) with what the user may do ([`Rights::may`]).
//!
//! An object on which the user has no privilege is treated as missing: the error is the same as for an object that does not
//! exist, and IF EXISTS does nothing. For this, names are resolved in the state as the user sees it ([`Seen`]), which listings
//! also read. Nothing is checked without accounts, or for administrators.

pub mod catalogs;
pub mod dependents;
mod external;
pub mod integrations;
#[cfg(test)]
mod matrix;
mod needs;
mod programs;
pub mod row_values;
pub mod sponsors;
mod touched;
mod views;
pub mod warehouse_files;

use std::sync::Arc;

use stevedore_bind::name_errors::with_name_position;
use stevedore_cluster::replica::Replica;
use stevedore_cluster::security::audit::Entry;
use stevedore_parser::ast::{GrantedOn, KeyedAction, ObjectRef, PipeStatement, Statement};
use stevedore_state::accounts::sponsors::require_for_stage;
use stevedore_state::accounts::{self, ACCOUNT_ADMIN, Grantee, Identity, Kind, Object, Rights, Seen};
use stevedore_state::pipes::require_pipe;
use stevedore_state::procedures::require_overloads;
use stevedore_state::view::ReadView;
use stevedore_state::{alerts, catalog, external_catalogs, keyed, streams, tasks};
use stevedore_tables::stores::Stores;
use stevedore_types::diagnostic::Code;
use stevedore_types::ids::JobId;
use stevedore_types::privilege::Privilege;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, ErrorKind, Result, quote};

use self::needs::is_operators;
pub use self::needs::{Need, Needs, On, needs, needs_of_stored};
pub use self::touched::redacted_url;
use stevedore_bind::class::{Class, ResultKind};
use stevedore_bind::columns::system::is_virtual_database;
use stevedore_bind::formats::no_file_format;
use stevedore_bind::names::{existing_database, existing_table, no_database, qualified};
use stevedore_bind::session::handle::StatementHandle;

/// The result of checking a requirement.
enum Verdict {
    Allowed,
    /// The object does not exist, and IF EXISTS allows that.
    NothingToDo,
}

/// An existing object, and its name for messages.
struct FoundObject {
    object: Object,
    name: String,
    /// The name in a statement.
    sql: String,
}

impl FoundObject {
    fn new(object: Object, parts: &[&str]) -> Self {
        Self { object, name: parts.join("."), sql: quote::qualified(parts.iter().copied()) }
    }
}

/// A statement that does nothing.
fn nothing() -> Statement {
    Statement::Unset { global: false, names: Vec::new() }
}

/// Whether a statement runs on the workers of its warehouse.
fn runs_on_workers(statement: &Statement) -> bool {
    if let Statement::Pipe(create @ PipeStatement::Create(_)) = statement {
        return create.warehouse().is_none();
    }
    if let Statement::Keyed(keyed) = statement {
        return matches!(keyed.action, KeyedAction::Create(_) | KeyedAction::Verify);
    }
    let class = Class::of(statement);
    let asks = matches!(
        class.result_kind,
        ResultKind::Query(..) | ResultKind::PlanOfChanges(..) | ResultKind::Validation(_)
    );
    class.is_job
        || asks
        || matches!(statement, Statement::CreateTable(create) if !create.checks.is_empty())
        || matches!(statement, Statement::AlterTableConstraints { change, .. } if change.adds())
        || matches!(
            statement,
            Statement::SetVariables { .. }
                | Statement::ExplainCopy { .. }
                | Statement::Revert(_)
                | Statement::RevertDeliveries(..)
                | Statement::Verify { .. }
                | Statement::CreateView(_)
        )
}

/// The requirements of a statement in a session.
fn needs_to_run(statement: &Statement, handle: &StatementHandle) -> Result<Needs> {
    let mut needs = needs(statement);
    if runs_on_workers(statement.without_or_alter()) {
        needs.warehouse(handle.group()?.as_str());
    }
    Ok(needs)
}

fn require(rights: &Rights, privilege: Privilege, found: &FoundObject) -> Result<()> {
    if rights.may(privilege, &found.object)? { Ok(()) } else { Err(denied(rights, privilege, found)) }
}

fn denied(rights: &Rights, privilege: Privilege, FoundObject { object, name, sql }: &FoundObject) -> Error {
    let kind = object.kind().as_str();
    let (on, of) = match object {
        Object::Everything => ("*.*".to_owned(), "the cluster".to_owned()),
        _ => (format!("{} {sql}", kind.to_uppercase()), format!("{kind} '{name}'")),
    };
    let who = match (object, privilege) {
        (Object::External(_), _) => "an administrator can run",
        (_, Privilege::Ownership) => "its owner or an administrator can do it, or",
        _ => "its owner or an administrator can run",
    };
    Error::denied(format!("{} has no {privilege} on {of}", rights.shown()))
        .about(name.rsplit('.').next().unwrap_or_default())
        .hint(format!("{who} GRANT {privilege} ON {on} TO ROLE …"))
}

/// The authorization check of one request. It needs only the state.
#[derive(Clone)]
struct Check<'a> {
    rights: &'a Rights,
    /// The state as the user sees it.
    seen: Arc<dyn ReadView>,
    handle: &'a StatementHandle,
    /// Whether stores without keys are accessed with the machine's identity.
    allows_ambient: bool,
}

impl Check<'_> {
    /// Checks all requirements, and notes in the audit log if the result hides an existing object.
    fn all(&self, needs: &Needs, entry: &mut Entry) -> Result<Verdict> {
        let verdict = self.needs(needs);
        let is_missing = match &verdict {
            Ok(Verdict::Allowed) => false,
            Ok(Verdict::NothingToDo) => true,
            Err(error) => error.kind() == ErrorKind::NotFound,
        };
        if is_missing {
            let everything = Self { seen: self.rights.view().clone(), ..self.clone() }.needs(needs);
            if everything.err().is_some_and(|error| error.kind() != ErrorKind::NotFound) {
                entry.hides();
            }
        }
        verdict
    }

    fn needs(&self, needs: &Needs) -> Result<Verdict> {
        for need in &needs.0 {
            if let Verdict::NothingToDo = self.need(need)? {
                return Ok(Verdict::NothingToDo);
            }
        }
        Ok(Verdict::Allowed)
    }

    /// Finds only objects that the user can see.
    fn find_seen(&self, on: &On) -> Result<Vec<FoundObject>> {
        let found = find(&*self.seen, self.handle, on)?;
        // External databases and tables have no records that the view could hide.
        match found.first() {
            Some(FoundObject { object: object @ Object::External(_), name, .. })
                if !self.rights.sees(object)? =>
            {
                Err(match object.kind() {
                    Kind::Table => Error::not_found(format!("table '{name}' does not exist"))
                        .diagnosed(Code::MISSING_TABLE),
                    _ => no_database(name),
                })
            }
            _ => Ok(found),
        }
    }

    /// A user who transfers an object that runs with its owner's privileges must have the new owner's privileges.
    fn acting_as(&self, on: &On, owner: &Grantee) -> Result<()> {
        let rights = self.rights;
        for FoundObject { object, name, .. } in find(&**rights.view(), self.handle, on)? {
            let runs_as_owner = match object {
                Object::Table(id) => keyed::keyed_table(&**rights.view(), id)?.is_some(),
                Object::Integration(_) => alerts::options(&**rights.view(), &name)?.watch.is_some(),
                _ => matches!(object, Object::View(_) | Object::Task(_) | Object::Pipe(_)),
            };
            if runs_as_owner && !rights.includes(owner) {
                let (who, kind) = (rights.shown(), object.kind().as_str());
                let error = Error::denied(format!(
                    "{who} may not transfer {kind} '{name}' to {owner}, because it would run with that \
                     owner's privileges"
                ));
                return Err(error
                    .about(owner.name())
                    .hint("transfer it to one of your roles, or ask an administrator"));
            }
        }
        Ok(())
    }

    /// Checks what an object reaches in turn: the table of a stream, or the credentials of a stage.
    fn indirect_access(
        &self,
        privilege: Privilege,
        FoundObject { object, name, .. }: &FoundObject,
    ) -> Result<()> {
        let (rights, view) = (self.rights, &**self.rights.view());
        match (privilege, object) {
            (Privilege::Select, Object::Stream(id))
                if let Some(stream) = streams::stream_by_id(view, *id)?
                    && !rights.may(Privilege::Select, &Object::Table(stream.table))? =>
            {
                Err(Error::denied(format!(
                    "{} has no SELECT on the table of stream '{name}'",
                    rights.shown()
                ))
                .hint("reading a stream reads its table: GRANT SELECT on the table too"))
            }
            (Privilege::Read | Privilege::Write, Object::Stage(_)) => require_for_stage(
                rights,
                &catalog::require_stage(view, name)?,
                privilege,
                self.allows_ambient,
            ),
            _ => Ok(()),
        }
    }

    fn need(&self, need: &Need) -> Result<Verdict> {
        let Self { rights, seen: _, handle, allows_ambient } = self;
        let everything = Object::Everything;
        match need {
            Need::Privilege { privilege, on, if_exists } => {
                let found = match self.find_seen(on) {
                    Err(error) if *if_exists && error.kind() == ErrorKind::NotFound => {
                        return Ok(Verdict::NothingToDo);
                    }
                    found => found?,
                };
                for found in found {
                    require(rights, *privilege, &found)?;
                    self.indirect_access(*privilege, &found)?;
                }
            }
            Need::Sight(on) => drop(self.find_seen(on)?),
            Need::Replacing(privilege, on) => {
                // An object that the user cannot see still occupies the name.
                for found in find(&**rights.view(), handle, on).unwrap_or_default() {
                    let FoundObject { object, name, .. } = &found;
                    let kind = object.kind().as_str();
                    if !rights.sees(object)? {
                        return Err(Error::already_exists(format!("{kind} '{name}' already exists"))
                            .diagnosed(Code::of_existing(kind))
                            .hint("choose another name"));
                    }
                    require(rights, *privilege, &found)?;
                }
            }
            Need::Operators { url, wants_identity, privilege } => {
                if is_operators(url, *wants_identity, *allows_ambient)
                    && !rights.may(*privilege, &everything)?
                {
                    return Err(Error::denied(format!(
                        "{} may not use '{url}', which is accessed with the server's own permissions",
                        rights.shown()
                    ))
                    .hint(format!(
                        "use a stage or a connection that you have access to, or ask an administrator to \
                         GRANT {privilege} ON *.* TO ROLE …"
                    )));
                }
            }
            Need::Giving(on) => {
                if rights.may(Privilege::Grant, &everything)? {
                    return Ok(Verdict::Allowed);
                }
                for found in self.find_seen(on)? {
                    // The cluster has no owner.
                    let needed =
                        if found.object == everything { Privilege::Grant } else { Privilege::Ownership };
                    require(rights, needed, &found)?;
                }
            }
            Need::ActingAs(on, owner) => self.acting_as(on, owner)?,
            Need::Events(integration) => integrations::check_events(rights, integration)?,
            Need::Alerts(integration) => integrations::check_alerts(rights, integration)?,
            Need::GivingRole(role) => {
                require(rights, Privilege::Grant, &FoundObject::new(everything, &[]))?;
                if accounts::with_their_roles(&**rights.view(), [role.clone()])?.contains(ACCOUNT_ADMIN) {
                    return Err(administrators_only(&format!("grant or revoke role '{role}'")));
                }
            }
            Need::Administration { of_user } => {
                if rights.is_role() || of_user.as_deref() != Some(rights.name()) {
                    return Err(administrators_only("alter other users"));
                }
            }
            Need::DroppingUser(name) => {
                let user = accounts::user(&**rights.view(), name)?;
                let is_one = |user| accounts::is_administrator(&**rights.view(), user);
                if user.as_ref().map_or(Ok(false), is_one)? {
                    return Err(administrators_only("drop administrators"));
                }
            }
        }
        Ok(Verdict::Allowed)
    }
}

/// The objects that a name resolves to in `view`: none for built-in objects, and two for a stream and its table.
///
/// # Errors
/// Not found, with the message that the statement itself would give.
fn find(view: &dyn ReadView, handle: &StatementHandle, on: &On) -> Result<Vec<FoundObject>> {
    let one = |object: Object, name: &str| Ok(vec![FoundObject::new(object, &[name])]);
    match on {
        On::Everything => one(Object::Everything, ""),
        On::Catalog(name) => one(external_catalogs::require_catalog(view, name)?.object(None, None), name),
        On::CatalogOf(database) => match external_catalogs::split(view, database)? {
            Some((catalog, _)) => one(catalog.object(None, None), &catalog.name),
            None => one(Object::Everything, ""),
        },
        On::Database(name) => find_database(view, name),
        On::DatabaseOf(table) => find_database(view, table.database.as_deref().unwrap_or(&handle.database)),
        On::Relation(name) => find_relation(view, handle, name),
        On::Stage(name) => one(Object::Stage(catalog::require_stage(view, name)?.id), name),
        On::FileFormat(name) => match catalog::file_format(view, name)? {
            Some(format) => one(Object::FileFormat(format.id), name),
            None => Err(no_file_format(name)),
        },
        On::Connection(name) => one(Object::Connection(catalog::require_connection(view, name)?.id), name),
        On::ConnectionOf(stage) => {
            let stage = catalog::require_stage(view, stage)?;
            match stage.connection().map(|name| find(view, handle, &On::Connection(name.to_owned()))) {
                Some(found) => found,
                None => Ok(Vec::new()),
            }
        }
        On::Warehouse(name) => {
            // Resolved by name only, so that the result does not reveal whether workers have joined it.
            one(Object::Warehouse(WorkerGroup::parse(name).map_err(|error| error.about(name))?), name)
        }
        On::Task(name) => one(Object::Task(tasks::require_task(view, name)?.id), name),
        On::Procedure(name) => {
            require_overloads(view, name).and_then(|_| one(Object::Procedure(name.clone()), name))
        }
        On::Pipe(name) => one(Object::Pipe(require_pipe(view, name)?.id), name),
        On::Integration(name) => Ok(vec![integrations::found(name)]),
        On::Predecessor(given) => {
            let name = given.resolve(|text| tasks::task(view, text).map(|task| task.is_some()))?;
            find(view, handle, &On::Task(name))
        }
    }
}

/// The errors for the objects that a statement needs and `view` lacks.
pub fn missing_objects(view: &dyn ReadView, handle: &StatementHandle, statement: &Statement) -> Vec<Error> {
    let errors = needs(statement).0.into_iter().filter_map(|need| match need {
        Need::Privilege { on, if_exists: false, .. } | Need::Sight(on) => find(view, handle, &on).err(),
        _ => None,
    });
    errors.filter(|error| error.kind() == ErrorKind::NotFound).collect()
}

fn find_database(view: &dyn ReadView, name: &str) -> Result<Vec<FoundObject>> {
    if is_virtual_database(name) {
        return Ok(Vec::new());
    }
    if let Some((catalog, database)) = external_catalogs::split(view, name)? {
        return Ok(vec![FoundObject::new(catalog.object(Some(database), None), &[&catalog.name, database])]);
    }
    existing_database(view, name)?;
    let found = catalog::database(view, name)?;
    let found = found.map(|found| FoundObject::new(Object::Database(found.id), &[name]));
    Ok(found.into_iter().collect())
}

fn find_relation(
    view: &dyn ReadView,
    handle: &StatementHandle,
    relation: &ObjectRef,
) -> Result<Vec<FoundObject>> {
    let (database, name) = qualified(handle, relation);
    // Its tables show each user only what they may see.
    if is_virtual_database(&database) {
        return Ok(Vec::new());
    }
    let one = |object| Ok(vec![FoundObject::new(object, &[&database, &name])]);
    if let Some((catalog, database)) = external_catalogs::split(view, &database)? {
        let object = catalog.object(Some(database), Some(&name));
        return Ok(vec![FoundObject::new(object, &[&catalog.name, database, &name])]);
    }
    if let Some(table) = catalog::table(view, &database, &name)? {
        return one(Object::Table(table.id));
    }
    if let Some(stream) = streams::stream(view, &database, &name)? {
        return one(Object::Stream(stream.id));
    }
    if let Some(found) = catalog::views::named(view, &database, &name)? {
        return one(Object::View(found.id));
    }
    existing_table(view, handle, relation).map(|_| Vec::new())
}

/// Checks the privileges that a statement needs.
pub struct Authorizer {
    pub replica: Replica,
    pub stores: Arc<Stores>,
}

impl Authorizer {
    /// The current privileges of a user.
    pub async fn rights(&self, who: &Identity) -> Result<Rights> {
        Rights::of(self.replica.read().await?, who)
    }

    /// The state as a user sees it, for listing objects.
    pub async fn seen(&self, who: &Identity) -> Result<Arc<dyn ReadView>> {
        Ok(Seen::by(&self.rights(who).await?))
    }

    /// Checks that a handle's statement may run. Records who requested it, and notes the objects that it touches for the audit
    /// log. Returns the statement to run.
    pub async fn authorized(
        &self,
        handle: &mut StatementHandle,
        statement: Statement,
        entry: &mut Entry,
    ) -> Result<Statement> {
        let rights = Rights::of(handle.state(&self.replica).await?, &handle.who)?;
        handle.is_caught_up = true;
        let needs = needs_to_run(&statement, handle)?;
        entry.role(rights.current_role());
        if entry.is_recorded() {
            let made = match statement.without_or_alter() {
                Statement::CreateStream(_) => "stream",
                Statement::CreateView(_) => "view",
                _ => "table",
            };
            touched::touch_named(entry, handle, statement.without_or_alter());
            touched::touch(entry, (&*Seen::by(&rights), handle), &needs, made);
        }
        external::check_supported(&*Seen::by(&rights), handle, statement.without_or_alter(), &needs)?;
        if !rights.has_accounts() {
            return Ok(statement);
        }
        handle.asked_by = rights.asked_by();
        // A ticket could name another user's job and so obtain its result.
        if !rights.may_see_job(JobId(handle.id))? || !row_values::may_see_of_job(&rights, JobId(handle.id))? {
            return Err(Error::denied("the statement belongs to another user"));
        }
        programs::check(&handle.who, rights.name(), &statement)?;
        if rights.is_unlimited() {
            return Ok(statement);
        }
        match self.check(&rights, handle).all(&needs, entry) {
            Ok(Verdict::Allowed) => Ok(statement),
            Ok(Verdict::NothingToDo) => Ok(nothing()),
            Err(error) => Err(with_name_position(error, handle)),
        }
    }

    fn check<'a>(&self, rights: &'a Rights, handle: &'a StatementHandle) -> Check<'a> {
        let seen = Seen::by(rights);
        Check { rights, seen, handle, allows_ambient: self.stores.allows_ambient_credentials() }
    }

    /// Checks requirements that do not come from a statement, and notes their objects for the audit log. Returns the handle
    /// with its requester set.
    pub async fn require(
        &self,
        handle: &StatementHandle,
        needs: &Needs,
        entry: &mut Entry,
    ) -> Result<StatementHandle> {
        self.require_of(&self.rights(&handle.who).await?, handle, needs, entry)
    }

    /// [`Self::require`], for a caller that then resolves names in the same state.
    pub fn require_of(
        &self,
        rights: &Rights,
        handle: &StatementHandle,
        needs: &Needs,
        entry: &mut Entry,
    ) -> Result<StatementHandle> {
        entry.role(rights.current_role());
        if entry.is_recorded() {
            touched::touch(entry, (&*Seen::by(rights), handle), needs, "table");
        }
        if !rights.is_unlimited() {
            self.check(rights, handle).all(needs, entry)?;
        }
        Ok(StatementHandle { asked_by: rights.asked_by(), ..handle.clone() })
    }

    /// Whether a user may see and cancel the work with this id: it is either not a job, or their own job.
    pub async fn may_see_job(&self, who: &Identity, id: JobId) -> Result<bool> {
        self.rights(who).await?.may_see_job(id)
    }
}

/// The object of a GRANT.
pub fn granted_object(view: &dyn ReadView, handle: &StatementHandle, on: &GrantedOn) -> Result<Object> {
    if let GrantedOn::Warehouse(name) = on {
        // A warehouse may be granted before any worker joins it.
        return WorkerGroup::parse(name).map(Object::Warehouse).map_err(|error| error.about(name));
    }
    let found = find(view, handle, &On::of(on))?.into_iter().next();
    found.map(|found| found.object).ok_or_else(|| {
        Error::denied(
            "system and information_schema are built in: they show each user the objects that the user \
                 may see",
        )
    })
}

fn administrators_only(what: &str) -> Error {
    Error::denied(format!("only an administrator can {what}")).hint(format!(
        "administrators are users with the role {ACCOUNT_ADMIN}: SHOW GRANTS OF ROLE {ACCOUNT_ADMIN}"
    ))
}
