//! The requirements of each statement: which privilege on which object. They are defined only here, and there is no default: a
//! new statement does not compile until it is added.

use stevedore_parser::ast::{
    Acknowledge, AlterTaskAction, AnalyzedQuery, CatalogStatement, Change, ConnectionRef, ConnectionSpec,
    CopyInto, CreateMode, FunctionArg, GivenName, Granted, GrantedOn, IntegrationAccess, KeyedAction,
    KeyedOption, KeyedStatement, LocationRef, MergeAction, Mutation, ObjectKind, ObjectRef, PipeOption,
    PipeStatement, ProcedureStatement, RelationRef, RelationTarget, Statement, StreamStart, TableAdopted,
    TableFunction, TaskOptions,
};
use stevedore_parser::catalog_options::CONNECTION_NAME;
use stevedore_parser::session::Session;
use stevedore_parser::variables::Variables;
use stevedore_state::accounts::Grantee;
use stevedore_state::external_catalogs;
use stevedore_state::view::ReadView;
use stevedore_types::Result;
use stevedore_types::file_identity::OnChange;
use stevedore_types::privilege::Privilege;
use stevedore_types::store_kind::StoreKind;

use stevedore_bind::names::{grantee_of, location_of};
use stevedore_bind::session::settings::WAREHOUSE;

/// An object as a statement names it.
#[derive(Debug, Clone, PartialEq)]
pub enum On {
    Everything,
    /// An external catalog.
    Catalog(String),
    /// The external catalog of a database, or else the cluster.
    CatalogOf(String),
    Database(String),
    /// The database that a table is in or will be created in.
    DatabaseOf(ObjectRef),
    /// A table, a view or a stream. Reading a stream also reads its table.
    Relation(ObjectRef),
    Stage(String),
    FileFormat(String),
    Connection(String),
    /// The connection that a stage uses, if any.
    ConnectionOf(String),
    Warehouse(String),
    Task(String),
    Pipe(String),
    Procedure(String),
    /// A webhook. It is resolved by name only.
    Integration(String),
    /// A task that AFTER names.
    Predecessor(GivenName),
}

/// A requirement of a statement.
#[derive(Debug, Clone, PartialEq)]
pub enum Need {
    /// A privilege on an existing object.
    Privilege {
        privilege: Privilege,
        on: On,
        /// IF EXISTS: nothing happens if the object is missing.
        if_exists: bool,
    },
    /// Visibility of an object: any privilege on it.
    Sight(On),
    /// OR REPLACE: this privilege, if the object exists.
    Replacing(Privilege, On),
    /// A URL that, without its own keys, is accessed with the operator's permissions.
    Operators { url: String, wants_identity: bool, privilege: Privilege },
    /// Granting on an object: requires ownership of it, or the GRANT privilege.
    Giving(On),
    /// Changing the owner of an object that runs with its owner's privileges.
    ActingAs(On, Grantee),
    /// Granting or revoking a role. Only administrators can do so for the administrator role.
    GivingRole(String),
    /// Altering another user. Only administrators can change the credentials of others.
    Administration { of_user: Option<String> },
    /// Dropping or replacing a user. Only administrators can drop administrators.
    DroppingUser(String),
    /// Receiving an integration's events, which reveal the names of files: requires access to its connection, or SUPER.
    Events(GivenName),
    /// Sending alerts to a webhook: requires USAGE on it, or SUPER.
    Alerts(GivenName),
}

/// The requirements of a statement, in the order in which they are checked.
#[derive(Debug, Default)]
pub struct Needs(pub Vec<Need>);

/// A statement of a pipe, task or view that runs in `database`, with its requirements. `None` if it cannot be parsed alone.
pub fn needs_of_stored(view: &dyn ReadView, database: &str, sql: &str) -> Result<Option<(Statement, Needs)>> {
    let session = Session { user: "", database, catalog: "", version: None };
    let catalog = external_catalogs::catalog_of_session(view, database)?;
    let parsed = stevedore_parser::parse_in_catalog(sql, &Variables::new(), &session, catalog);
    Ok(parsed.ok().map(|(statement, _)| {
        let needs = needs(&statement);
        (statement, needs)
    }))
}

/// Returns the requirements of a statement.
pub fn needs(statement: &Statement) -> Needs {
    use Privilege as P;
    let mut needs = Needs::default();
    match statement {
        Statement::Query(query) | Statement::Explain { query, analyze: _, verbose: _ } => needs.query(query),
        Statement::SetVariables { names: _, query } => needs.query(query),
        Statement::ExplainMutation { mutation, verbose: _ } | Statement::Mutation(mutation) => {
            needs.mutation(mutation);
        }
        Statement::CopyIntoTable(copy) | Statement::ExplainCopy { copy, problems: _ } => needs.copy(copy),
        Statement::Revert(revert) | Statement::RevertDeliveries(revert, _) => {
            needs.relation(P::Delete, &revert.table)
        }
        Statement::Verify { table, files } => {
            needs.relation(P::Select, table);
            needs.files(&files.location, P::Read);
        }
        Statement::Unload(unload) => {
            needs.files(&unload.location, P::Write);
            needs.query(&unload.query);
        }
        Statement::Replace(replace) => {
            needs.relation(P::Insert, &replace.insert.table);
            needs.relation(P::Delete, &replace.insert.table);
            needs.query(replace.insert.source.query());
        }
        Statement::Insert(insert) => {
            needs.relation(P::Insert, &insert.table);
            if insert.overwrite {
                needs.relation(P::Delete, &insert.table);
            }
            needs.query(insert.source.query());
        }

        Statement::CreateOrAlter { create, is_dry_run: _ } => {
            needs = self::needs(create);
            needs.altering(create);
        }
        Statement::ShowCreate { kind, name } => match kind {
            ObjectKind::Catalog | ObjectKind::Integration => needs.on(P::Super, On::Everything),
            ObjectKind::Token => needs.of_user(name.database.as_ref()),
            // Everyone can list them.
            ObjectKind::FileFormat => {}
            _ => needs.0.extend(On::named(*kind, name.clone()).map(Need::Sight)),
        },
        Statement::CreateDatabase { name, mode } => {
            needs.on(P::CreateDatabase, On::CatalogOf(name.clone()));
            needs.replacing(*mode, P::Drop, || On::Database(name.clone()));
        }
        Statement::DropDatabase { name, if_exists } => {
            needs.existing(P::Drop, On::Database(name.clone()), *if_exists);
        }
        Statement::Use { database } => needs.0.push(Need::Sight(On::Database(database.clone()))),
        Statement::Catalog(statement) => match &**statement {
            // The statement also checks the machine's identity and the destination of rows.
            CatalogStatement::Create { options, .. } => {
                needs.on(P::Super, On::Everything);
                if let Some(name) = options.get(CONNECTION_NAME) {
                    needs.on(P::AccessConnection, On::Connection(name.to_owned()));
                }
            }
            CatalogStatement::Drop { .. }
            | CatalogStatement::ShowCreate { .. }
            | CatalogStatement::ResolveJob { .. } => needs.on(P::Super, On::Everything),
            CatalogStatement::ResolveTable { table } => needs.relation(P::Alter, table),
            CatalogStatement::ClearLoadHistory { table, if_exists } => {
                needs.existing(P::Alter, On::Relation(table.clone()), *if_exists);
            }
            // These find only what the user may see.
            CatalogStatement::Use { .. }
            | CatalogStatement::Show { .. }
            | CatalogStatement::ShowDatabases { .. } => {}
        },
        Statement::CreateTable(create) => {
            needs.on(P::Create, On::DatabaseOf(create.table.clone()));
            needs.replacing(create.mode, P::Drop, || On::Relation(create.table.clone()));
            create.like.iter().for_each(|like| needs.relation(P::Select, like));
            create.as_query.iter().for_each(|query| needs.query(query));
        }
        Statement::Keyed(statement) => needs.keyed(statement),
        Statement::CreateView(create) => {
            needs.on(P::Create, On::DatabaseOf(create.view.clone()));
            needs.replacing(create.mode, P::Drop, || On::Relation(create.view.clone()));
            needs.relations(&create.relations);
        }
        Statement::DropTable { table, if_exists } | Statement::DropView { view: table, if_exists } => {
            needs.existing(P::Drop, On::Relation(table.clone()), *if_exists);
        }
        Statement::RegisterTable { table, if_not_exists: _, metadata_location: _ } => {
            needs.on(P::Create, On::DatabaseOf(table.clone()));
            // It takes over files that no table has. The statement checks those of other tables.
            needs.on(P::Super, On::Everything);
        }
        Statement::VacuumDropTable { table, database, dry_run: _ } => {
            let database = table.clone().map(On::DatabaseOf).or_else(|| database.clone().map(On::Database));
            needs.on(P::Drop, database.unwrap_or(On::Everything));
        }
        Statement::UndropTable { table } => needs.on(P::Drop, On::DatabaseOf(table.clone())),
        Statement::TruncateTable { table } => needs.relation(P::Delete, table),
        Statement::OptimizeTable { table, what: _, dry_run: _ }
        | Statement::RewriteTable { table, dry_run: _ } => needs.relation(P::Super, table),
        // The tables exchange their owners and grants, which only an owner of both could do with GRANT.
        Statement::SwapTables { table, if_exists, other } => {
            needs.existing(P::Ownership, On::Relation(table.clone()), *if_exists);
            needs.relation(P::Ownership, other);
            if table.database != other.database {
                needs.on(P::Create, On::DatabaseOf(table.clone()));
                needs.on(P::Create, On::DatabaseOf(other.clone()));
            }
        }
        Statement::AdoptIntoTable(adoption) => {
            needs.existing(P::Alter, On::Relation(adoption.table.clone()), adoption.if_exists);
            if let TableAdopted::Files(files) = &adoption.adopted {
                needs.files(&files.location, P::Read);
            }
        }
        Statement::RenameTable { table, if_exists, to } => {
            // Moving a table exposes it to everyone who has privileges on all tables of the new database.
            let moves = to.database.is_some() && to.database != table.database;
            let privilege = if moves { P::Ownership } else { P::Alter };
            needs.existing(privilege, On::Relation(table.clone()), *if_exists);
            if moves {
                needs.on(P::Create, On::DatabaseOf(to.clone()));
            }
        }
        Statement::AlterTableConstraints { table, if_exists, change } => {
            needs.existing(P::Alter, On::Relation(table.clone()), *if_exists);
            // An error shows the values of a row.
            if change.adds() {
                needs.existing(P::Select, On::Relation(table.clone()), *if_exists);
            }
        }
        Statement::AlterTableDropMissingFiles { table, if_exists } => {
            needs.existing(P::Delete, On::Relation(table.clone()), *if_exists);
        }
        Statement::AlterTableDropColumn { table, if_exists, column: _ }
        | Statement::AlterTableRenameColumn { table, if_exists, column: _, to: _ }
        | Statement::AlterTableModifyColumns { table, if_exists, changes: _ }
        | Statement::AlterTableAddField { table, if_exists, if_not_exists: _, field: _ }
        | Statement::AlterTableAddColumn { table, if_exists, if_not_exists: _, column: _ }
        | Statement::AlterTableLayout { table, if_exists, change: _ }
        | Statement::AlterTableComment { table, if_exists, comment: _ }
        | Statement::AlterTableSetOptions { table, if_exists, options: _ } => {
            needs.existing(P::Alter, On::Relation(table.clone()), *if_exists);
        }
        Statement::DescTable { table }
        | Statement::ShowColumns { table, like: _ }
        | Statement::ShowCreateTable { table }
        | Statement::DescStream { stream: table } => needs.0.push(Need::Sight(On::Relation(table.clone()))),

        Statement::CreateStream(create) => {
            needs.on(P::Create, On::DatabaseOf(create.stream.clone()));
            needs.replacing(create.mode, P::Drop, || On::Relation(create.stream.clone()));
            needs.relation(P::Select, &create.table);
            if let Some(StreamStart::Stream(other)) = &create.at {
                needs.relation(P::Select, other);
            }
        }
        Statement::DropStream { stream, if_exists } => {
            needs.existing(P::Drop, On::Relation(stream.clone()), *if_exists);
        }
        Statement::ConsumeStream { stream } => needs.relation(P::Select, stream),

        Statement::CreateConnection { name, mode, options: _ } => {
            needs.on(P::CreateConnection, On::Everything);
            needs.replacing(*mode, P::Ownership, || On::Connection(name.clone()));
        }
        Statement::AlterConnection(alter) => {
            needs.existing(P::Ownership, On::Connection(alter.name.clone()), alter.if_exists);
        }
        Statement::DropConnection { name, if_exists } => {
            needs.existing(P::Ownership, On::Connection(name.clone()), *if_exists);
        }
        Statement::DescConnection { name } => needs.0.push(Need::Sight(On::Connection(name.clone()))),
        Statement::CreateStage(create) => {
            needs.on(P::CreateStage, On::Everything);
            needs.replacing(create.mode, P::Ownership, || On::Stage(create.name.clone()));
            // The owner of the stage can read and write there.
            for privilege in [P::Read, P::Write] {
                create.location.iter().for_each(|location| needs.files(location, privilege));
            }
        }
        Statement::AlterStage(alter) => {
            needs.existing(P::Ownership, On::Stage(alter.name.clone()), alter.if_exists);
            match &alter.connection {
                Some(ConnectionSpec::Named(name)) => {
                    needs.on(P::AccessConnection, On::Connection(name.clone()));
                }
                // The new URL is accessed with the stage's existing keys.
                None if alter.url.is_some() => {
                    needs.on(P::AccessConnection, On::ConnectionOf(alter.name.clone()));
                }
                Some(ConnectionSpec::Inline(_)) | None => {}
            }
            if let Some(url) = &alter.url {
                // The statement checks the use of the machine's identity, once it knows the stage's options.
                for privilege in [P::Read, P::Write] {
                    needs.0.push(Need::Operators { url: url.clone(), wants_identity: false, privilege });
                }
            }
        }
        Statement::DropStage { name, if_exists } => {
            needs.existing(P::Ownership, On::Stage(name.clone()), *if_exists);
        }
        Statement::DescStage { name } | Statement::ShowCreateStage { name } if name == "~" => {}
        Statement::DescStage { name } | Statement::ShowCreateStage { name } => {
            needs.0.push(Need::Sight(On::Stage(name.clone())))
        }
        Statement::CreateFileFormat { name, mode, format: _ } => {
            needs.on(P::CreateStage, On::Everything);
            needs.replacing(*mode, P::Ownership, || On::FileFormat(name.clone()));
        }
        Statement::DropFileFormat { name, if_exists } => {
            needs.existing(P::Ownership, On::FileFormat(name.clone()), *if_exists);
        }
        Statement::List(list) => needs.files(&list.location, P::Read),
        Statement::Remove(list) => needs.files(&list.location, P::Write),
        Statement::Presign(presign) => {
            needs.files(&presign.location, if presign.upload { P::Write } else { P::Read });
        }
        Statement::Put(put) => needs.files(&put.location, P::Write),
        Statement::Get(get) => needs.files(&get.location, P::Read),

        Statement::CreateTask(create) => {
            needs.on(P::CreateTask, On::Everything);
            needs.replacing(create.mode, P::Ownership, || On::Task(create.name.clone()));
            needs.task_options(&create.options);
            needs.predecessors(&create.after);
        }
        // A task's statements run with its owner's privileges.
        Statement::AlterTask(alter) => {
            needs.existing(P::Ownership, On::Task(alter.name.clone()), alter.if_exists);
            match &alter.action {
                AlterTaskAction::Set(options) => needs.task_options(options),
                AlterTaskAction::AddAfter(after) => needs.predecessors(after),
                _ => {}
            }
        }
        Statement::DropTask { name, if_exists } => {
            needs.existing(P::Ownership, On::Task(name.clone()), *if_exists);
        }
        Statement::ExecuteTask { name } => needs.on(P::Usage, On::Task(name.clone())),
        Statement::DescTask { name } | Statement::ShowCreateTask { name } => {
            needs.0.push(Need::Sight(On::Task(name.clone())))
        }

        Statement::Acknowledge(Acknowledge { kind, object, code: _ }) => match kind {
            Some(ObjectKind::Pipe) => needs.on(P::Operate, On::Pipe(object.name.clone())),
            Some(ObjectKind::Task) => needs.on(P::Usage, On::Task(object.name.clone())),
            Some(ObjectKind::Stage) => needs.on(P::Ownership, On::Stage(object.name.clone())),
            Some(ObjectKind::Table) => needs.relation(P::Alter, object),
            Some(ObjectKind::Stream) => needs.relation(P::Drop, object),
            _ => needs.on(P::Super, On::Everything),
        },
        Statement::AdoptFiles(adopt) => {
            needs.existing(P::Ownership, On::Pipe(adopt.pipe.clone()), adopt.if_exists)
        }
        // The privileges on the pipe's table are checked once its statement is bound.
        Statement::ReloadFiles(reload) => {
            needs.existing(P::Ownership, On::Pipe(reload.pipe.clone()), reload.if_exists)
        }
        Statement::ReplaceFiles(replace) => {
            needs.existing(P::Operate, On::Pipe(replace.pipe.clone()), replace.if_exists)
        }
        Statement::ModifyCopy(modify) => {
            needs.existing(P::Ownership, On::Pipe(modify.pipe.clone()), modify.if_exists)
        }
        Statement::AcceptFiles(accept) => {
            needs.existing(P::Operate, On::Pipe(accept.pipe.clone()), accept.if_exists)
        }
        Statement::DismissFiles(dismiss) => {
            needs.existing(P::Operate, On::Pipe(dismiss.pipe.clone()), dismiss.if_exists)
        }
        Statement::Procedure(statement) => needs.procedure(statement),
        Statement::Pipe(statement) => needs.pipe(statement),
        Statement::Set { global, settings } => {
            needs.global(*global);
            settings
                .iter()
                .filter(|(name, _)| name == WAREHOUSE)
                .for_each(|(_, group)| needs.warehouse(group));
        }
        Statement::Unset { global, names: _ } => needs.global(*global),
        Statement::WithSettings { settings, statement } => {
            settings
                .iter()
                .filter(|(name, _)| name == WAREHOUSE)
                .for_each(|(_, group)| needs.warehouse(group));
            needs.0.extend(self::needs(statement).0);
        }
        Statement::CreateEventSource { options, mode: _ }
        | Statement::AlterEventSource { options, if_exists: _ } => {
            needs.on(P::Super, On::Everything);
            if let Some(name) = options.connection() {
                needs.on(P::AccessConnection, On::Connection(name.to_owned()));
            }
        }
        Statement::ConfigureWebhook(webhook) => {
            needs.on(P::Super, On::Everything);
            needs.0.extend(webhook.watched_database().map(|name| Need::Sight(On::Database(name.to_owned()))));
        }
        Statement::DropWarehouse { .. }
        | Statement::CreateNotification { .. }
        | Statement::AlterNotification { .. }
        | Statement::DropNotification { .. }
        | Statement::DescNotification { .. }
        | Statement::TestNotification { .. }
        | Statement::ShowNotifications { .. } => needs.on(P::Super, On::Everything),

        Statement::CreateUser(create) => {
            needs.on(P::CreateUser, On::Everything);
            if create.mode == CreateMode::OrReplace {
                needs.on(P::DropUser, On::Everything);
                needs.0.push(Need::DroppingUser(create.name.clone()));
            }
            create.default_role.iter().for_each(|role| needs.0.push(Need::GivingRole(role.clone())));
        }
        Statement::AlterUser(alter) => {
            // Users may change their own password and default role.
            let of_user = alter.name.clone().filter(|_| alter.disabled.is_none());
            let is_own = alter.name.is_none() && alter.disabled.is_none();
            if !is_own {
                needs.0.push(Need::Administration { of_user });
            }
        }
        Statement::DropUser { name, if_exists: _ } => {
            needs.on(P::DropUser, On::Everything);
            needs.0.push(Need::DroppingUser(name.clone()));
        }
        // Users may manage their own tokens.
        Statement::CreateToken(create) => needs.of_user(create.user.as_ref()),
        Statement::DropToken { name: _, user, if_exists: _ } => needs.of_user(user.as_ref()),
        Statement::CreateRole { .. } => needs.on(P::CreateRole, On::Everything),
        Statement::DropRole { name, if_exists: _ } => {
            needs.on(P::DropRole, On::Everything);
            needs.0.push(Need::GivingRole(name.clone()));
        }
        Statement::IntegrationGrant(grant) => {
            needs.0.push(Need::Giving(On::Integration(grant.name.clone())));
            if matches!(grant.access, IntegrationAccess::GrantOwnership) {
                needs.0.push(Need::ActingAs(On::Integration(grant.name.clone()), grantee_of(&grant.grantee)));
            }
        }
        Statement::Grant(grant) | Statement::Revoke(grant) => match &grant.what {
            Granted::Role(role) => needs.0.push(Need::GivingRole(role.clone())),
            Granted::Ownership(on) => {
                needs.0.extend([
                    Need::Giving(On::of(on)),
                    Need::ActingAs(On::of(on), grantee_of(&grant.grantee)),
                ]);
            }
            Granted::Privileges { privileges: _, on } => {
                needs.0.push(Need::Giving(On::of(on)));
            }
        },

        // These reach only the work that the user may see.
        Statement::ShowJobs { .. } | Statement::ShowProcesslist { .. } | Statement::Kill { .. } => {}

        // These show only what the user may see, or change the user's own session.
        Statement::ShowDatabases { .. }
        | Statement::ShowTables { .. }
        | Statement::ShowViews { .. }
        | Statement::ShowStreams { .. }
        | Statement::ShowConnections { .. }
        | Statement::ShowStages { .. }
        | Statement::ShowFileFormats { .. }
        | Statement::ShowTasks { .. }
        | Statement::ShowWarehouses { .. }
        | Statement::ShowProblems { .. }
        | Statement::ShowUsers { .. }
        | Statement::ShowTokens { .. }
        | Statement::ShowRoles { .. }
        | Statement::ShowGrants { .. }
        | Statement::ShowSettings { .. }
        | Statement::ShowVariables { .. }
        | Statement::UnsetVariables { .. }
        | Statement::SetRole { .. }
        | Statement::SetSecondaryRoles { .. }
        | Statement::Transaction(_)
        | Statement::NotSupportedYet(_)
        | Statement::NotSupported(_) => {}
    }
    needs
}

impl On {
    /// `None` for the kinds that only privileges on the cluster apply to.
    fn named(kind: ObjectKind, name: ObjectRef) -> Option<Self> {
        use ObjectKind as K;
        Some(match kind {
            K::Table | K::View | K::Stream => Self::Relation(name),
            K::Connection => Self::Connection(name.name),
            K::Database => Self::Database(name.name),
            K::FileFormat => Self::FileFormat(name.name),
            K::Procedure => Self::Procedure(name.name),
            K::Pipe => Self::Pipe(name.name),
            K::Stage => Self::Stage(name.name),
            K::Task => Self::Task(name.name),
            K::Catalog | K::Integration | K::Role | K::Token | K::User => return None,
        })
    }

    /// The object that a GRANT names. The current database has no name here.
    pub fn of(on: &GrantedOn) -> Self {
        match on {
            GrantedOn::Everything => Self::Everything,
            GrantedOn::Database(Some(name)) => Self::Database(name.clone()),
            GrantedOn::Database(None) => Self::DatabaseOf(ObjectRef { database: None, name: String::new() }),
            GrantedOn::Relation(name) => Self::Relation(name.clone()),
            GrantedOn::Stage(name) => Self::Stage(name.clone()),
            GrantedOn::FileFormat(name) => Self::FileFormat(name.clone()),
            GrantedOn::Connection(name) => Self::Connection(name.clone()),
            GrantedOn::Warehouse(name) => Self::Warehouse(name.clone()),
            GrantedOn::Task(name) => Self::Task(name.clone()),
            GrantedOn::Pipe(name) => Self::Pipe(name.clone()),
            GrantedOn::Catalog(name) => Self::Catalog(name.clone()),
        }
    }
}

impl Needs {
    fn existing(&mut self, privilege: Privilege, on: On, if_exists: bool) {
        self.0.push(Need::Privilege { privilege, on, if_exists });
    }

    pub fn on(&mut self, privilege: Privilege, on: On) {
        self.existing(privilege, on, false);
    }

    pub fn relation(&mut self, privilege: Privilege, name: &ObjectRef) {
        self.on(privilege, On::Relation(name.clone()));
    }

    fn replacing(&mut self, mode: CreateMode, privilege: Privilege, on: impl FnOnce() -> On) {
        if mode == CreateMode::OrReplace {
            self.0.push(Need::Replacing(privilege, on()));
        }
    }

    /// What OR ALTER adds to a CREATE. A database has nothing to alter.
    pub fn altering(&mut self, create: &Statement) {
        if let Some((kind, name, _)) = create.defined().filter(|(kind, ..)| *kind != ObjectKind::Database) {
            let privilege = if kind == ObjectKind::Table { Privilege::Alter } else { Privilege::Ownership };
            self.0.extend(On::named(kind, name).map(|on| Need::Replacing(privilege, on)));
        }
    }

    fn of_user(&mut self, named: Option<&String>) {
        self.0.extend(named.map(|name| Need::Administration { of_user: Some(name.clone()) }));
    }

    fn global(&mut self, is_global: bool) {
        if is_global {
            self.on(Privilege::Super, On::Everything);
        }
    }

    pub fn warehouse(&mut self, name: &str) {
        self.on(Privilege::Usage, On::Warehouse(name.to_owned()));
    }

    /// The statements of a script are checked as they run.
    fn procedure(&mut self, statement: &ProcedureStatement) {
        use Privilege as P;
        let on = |name: &str| On::Procedure(name.to_owned());
        match statement {
            ProcedureStatement::Create(create) => {
                self.on(P::CreateTask, On::Everything);
                // A new overload can take over the calls of an existing one.
                self.0.push(Need::Replacing(P::Ownership, on(&create.name)));
            }
            ProcedureStatement::Drop { procedure, if_exists } => {
                self.existing(P::Ownership, on(&procedure.name), *if_exists)
            }
            ProcedureStatement::Describe(procedure) | ProcedureStatement::ShowCreate(procedure) => {
                self.0.push(Need::Sight(on(&procedure.name)))
            }
            ProcedureStatement::Grant(grant) => self.0.push(Need::Giving(on(&grant.name))),
            ProcedureStatement::Call(call) => self.on(P::Usage, on(&call.name)),
            ProcedureStatement::Show { .. } | ProcedureStatement::ExecuteImmediate { .. } => {}
        }
    }

    fn pipe(&mut self, statement: &PipeStatement) {
        use Privilege as P;
        match statement {
            PipeStatement::Create(create) => {
                self.on(P::CreatePipe, On::Everything);
                self.replacing(create.mode, P::Ownership, || On::Pipe(create.name.clone()));
                self.copy(&create.copy);
            }
            PipeStatement::Alter { name, if_exists, options } => {
                let privilege =
                    if matches!(**options, [PipeOption::Paused(_)]) { P::Operate } else { P::Ownership };
                self.existing(privilege, On::Pipe(name.clone()), *if_exists);
            }
            PipeStatement::Queue { name, if_exists, files: _ } => {
                self.existing(P::Operate, On::Pipe(name.clone()), *if_exists);
            }
            PipeStatement::Drop { name, if_exists } => {
                self.existing(P::Ownership, On::Pipe(name.clone()), *if_exists);
            }
            PipeStatement::Describe { name } => self.0.push(Need::Sight(On::Pipe(name.clone()))),
            PipeStatement::Show { like: _ } => {}
        }
        for option in statement.options() {
            match option {
                PipeOption::Warehouse(name) => self.warehouse(name),
                PipeOption::Integration(Some(name)) => self.0.push(Need::Events(name.clone())),
                PipeOption::ErrorIntegration(Some(name)) => self.0.push(Need::Alerts(name.clone())),
                _ => {}
            }
        }
    }

    /// A statement that does not name the change table checks the privileges on it itself.
    fn keyed(&mut self, KeyedStatement { table, if_exists, action }: &KeyedStatement) {
        use Privilege as P;
        let on = On::Relation(table.clone());
        match action {
            KeyedAction::Create(create) => {
                self.on(P::Create, On::DatabaseOf(table.clone()));
                self.replacing(create.table.mode, P::Drop, || on);
                self.relation(P::Select, &create.changes);
                // A keyed table restricts what can be done with its change table.
                self.relation(P::Alter, &create.changes);
            }
            KeyedAction::Refresh { .. } => self.existing(P::Insert, on, *if_exists),
            KeyedAction::Set(_) | KeyedAction::Detach | KeyedAction::AddDeleteWhen(_) => {
                self.existing(P::Alter, on, *if_exists)
            }
            KeyedAction::Verify => self.on(P::Select, on),
        }
        for option in action.options() {
            match (option, action) {
                (KeyedOption::Warehouse(name), _) => self.warehouse(name),
                (KeyedOption::ErrorIntegration(Some(name)), _) => self.0.push(Need::Alerts(name.clone())),
                (KeyedOption::ChangeRetention(_), KeyedAction::Create(create)) => {
                    self.relation(P::Delete, &create.changes)
                }
                _ => {}
            }
        }
    }

    fn task_options(&mut self, options: &TaskOptions) {
        options.warehouse.iter().for_each(|name| self.warehouse(name));
        self.0.extend(options.error_integration.clone().map(Need::Alerts));
    }

    /// A task delays the schedule of its predecessors and prevents dropping them, so the user must own them.
    fn predecessors(&mut self, after: &[GivenName]) {
        after.iter().for_each(|name| self.on(Privilege::Ownership, On::Predecessor(name.clone())));
    }

    fn query(&mut self, query: &AnalyzedQuery) {
        self.relations(&query.relations);
    }

    pub(crate) fn relations(&mut self, relations: &[RelationRef]) {
        for relation in relations {
            match &relation.target {
                RelationTarget::Table(name)
                | RelationTarget::Stream { stream: name, options: _ }
                | RelationTarget::TableAt { table: name, at: _ } => self.relation(Privilege::Select, name),
                // The statement itself declares what it requires on its target.
                RelationTarget::Target(_) => {}
                RelationTarget::Stage(stage) => self.files(&stage.location, Privilege::Read),
                RelationTarget::Function(function) => self.function(function),
            }
        }
    }

    fn function(&mut self, function: &TableFunction) {
        let text = |name: &str| function.named(name).and_then(FunctionArg::text);
        let first = function.arguments.first().and_then(|(_, value)| value.text());
        match function.name.as_str() {
            "copy_history" | "system.snapshots" | "stream_status" => {
                // The function itself rejects an invalid name.
                if let Some(Ok(name)) = text("table_name").or(first).map(stevedore_parser::parse_table_name) {
                    self.relation(Privilege::Select, &name);
                }
            }
            "system$pipe_status" => {
                if let Some(Ok(pipe)) = first.map(stevedore_parser::parse_table_name) {
                    self.0.push(Need::Sight(On::Pipe(pipe.name)));
                }
            }
            // It shows only the runs of tasks that the user may see.
            "task_history" => {}
            // All other functions read files.
            _ => {
                let connection = text("connection").map(str::to_owned);
                let location = text("location").or(first).map(|text| location_of(text, connection));
                if let Some(Ok(location)) = location {
                    self.files(&location, Privilege::Read);
                }
            }
        }
    }

    fn mutation(&mut self, mutation: &Mutation) {
        use Privilege as P;
        let privileges = match &mutation.change {
            Change::Delete { .. } => vec![P::Delete],
            Change::Update { .. } => vec![P::Update],
            Change::Merge { clauses, .. } => {
                let of_clause = |action: &MergeAction| match action {
                    MergeAction::Delete => P::Delete,
                    MergeAction::Update(_) | MergeAction::UpdateAll => P::Update,
                    MergeAction::Insert { .. } | MergeAction::InsertAll => P::Insert,
                };
                let mut privileges: Vec<P> = clauses.iter().map(|clause| of_clause(&clause.action)).collect();
                privileges.sort_unstable();
                privileges.dedup();
                privileges
            }
        };
        privileges.into_iter().for_each(|privilege| self.relation(privilege, &mutation.table));
        self.relations(&mutation.relations);
    }

    fn copy(&mut self, copy: &CopyInto) {
        self.relation(Privilege::Insert, &copy.table);
        self.files(copy.location(), Privilege::Read);
        if copy.options.on_change == Some(OnChange::Replace) {
            self.relation(Privilege::Delete, &copy.table);
        }
        if copy.options.purge() {
            self.files(copy.location(), Privilege::Write);
        }
    }

    /// Requires read or write access to files at a location.
    pub fn files(&mut self, location: &LocationRef, privilege: Privilege) {
        match location {
            LocationRef::Stage { name, path: _ } => self.on(privilege, On::Stage(name.clone())),
            LocationRef::UserStage { path: _ } => {}
            LocationRef::Uri { url, connection } => {
                let wants_identity = match connection {
                    Some(ConnectionRef::Named { name, storage_type: _ }) => {
                        self.on(Privilege::AccessConnection, On::Connection(name.clone()));
                        false
                    }
                    Some(ConnectionRef::Inline(options)) => options.wants_machine_identity(),
                    None => is_s3(url),
                };
                self.0.push(Need::Operators { url: url.clone(), wants_identity, privilege });
            }
        }
    }
}

/// Whether a URL is accessed with the machines' own permissions instead of supplied credentials.
pub(crate) fn is_operators(url: &str, wants_identity: bool, allows_ambient: bool) -> bool {
    matches!(StoreKind::of_uri(url), Ok(StoreKind::Fs)) || wants_identity && allows_ambient
}

/// Without options, only S3 uses the machine's identity.
fn is_s3(url: &str) -> bool {
    matches!(StoreKind::of_uri(url), Ok(StoreKind::S3))
}
