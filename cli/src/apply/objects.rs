//! The objects that a statement refers to, and whether a server has them.

use std::fmt;

use stevedore_parser::ast::{
    ConnectionRef, CopyInto, CopySource, FileFormatRef, GivenName, Granted, GrantedOn, Grantee, KeyedAction,
    KeyedOption, LocationRef, ObjectKind as Kind, ObjectRef, PipeOption, PipeStatement, ProcedureStatement,
    RelationRef, RelationTarget, Statement, StreamStart,
};
use stevedore_parser::scripting;
use stevedore_parser::task::trigger_streams;
use stevedore_types::diagnostic::Code;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, ErrorKind, Result};

use super::script::DEFAULT_DATABASE;
use crate::client::Client;
use crate::shell::cells;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Object {
    /// Views and streams count as tables, whose names they share.
    pub(super) kind: Kind,
    pub(super) name: ObjectRef,
    /// The parameter types of one overload of a procedure, in parentheses. Otherwise empty.
    pub(super) signature: String,
}

/// The result of SHOW CREATE.
pub(super) struct Definition {
    pub(super) sql: String,
    pub(super) statement: Statement,
    /// The database of its unqualified names. For a procedure, whose caller decides that, the default one.
    pub(super) database: String,
}

impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} '{}'", self.kind, self.name)
    }
}

impl Object {
    pub(super) fn global(kind: Kind, name: &str) -> Self {
        Self { kind, name: ObjectRef { database: None, name: name.to_owned() }, signature: String::new() }
    }

    pub(super) fn overload<'t>(name: &str, types: impl Iterator<Item = &'t SqlType>) -> Self {
        let types: Vec<String> = types.map(ToString::to_string).collect();
        Self { signature: format!("({})", types.join(", ")), ..Self::global(Kind::Procedure, name) }
    }

    pub(super) fn resolved(kind: Kind, name: &ObjectRef, current_database: &str) -> Self {
        if !kind.is_in_database() {
            return Self::global(kind, &name.name);
        }
        let database = name.database.as_deref().unwrap_or(current_database).to_owned();
        Self {
            kind: Kind::Table,
            name: ObjectRef { database: Some(database), name: name.name.clone() },
            signature: String::new(),
        }
    }

    pub(super) fn database(&self) -> Option<Self> {
        self.name.database.as_deref().map(|database| Self::global(Kind::Database, database))
    }

    pub(super) fn missing(&self) -> Error {
        Error::not_found(format!("{self} does not exist"))
            .diagnosed(Code::of_missing(self.kind.as_str()))
            .hint("correct the name, or create it earlier in the script")
    }

    /// `None` if the server does not reveal it. `kind` distinguishes tables, views and streams.
    pub(super) async fn definition(&self, kind: Kind, client: &Client) -> Option<Definition> {
        let rows = client
            .query(&format!("SHOW CREATE {kind} {}{}", self.name.in_sql(), self.signature))
            .await
            .ok()?;
        let columns = cells(rows.iter().find(|batch| batch.num_rows() == 1)?).ok()?;
        let mut values = columns.into_iter().flatten().skip(1);
        let sql = values.next()?;
        let database =
            self.name.database.clone().or(values.next()).unwrap_or_else(|| DEFAULT_DATABASE.to_owned());
        let statement = match stevedore_parser::task::parse(&sql).ok()? {
            Statement::WithSettings { statement, .. } => *statement,
            statement => statement,
        };
        Some(Definition { statement, sql, database })
    }

    /// `None` if the server does not reveal it.
    pub(super) async fn exists(&self, client: &Client) -> Result<Option<bool>> {
        let probes = match self.kind {
            Kind::Database => vec!["SHOW TABLES FROM".to_owned()],
            Kind::Table => vec!["DESC STREAM".to_owned(), "DESC TABLE".to_owned()],
            Kind::Role | Kind::User => vec![format!("SHOW GRANTS FOR {}", self.kind)],
            Kind::FileFormat | Kind::Catalog => vec![format!("SHOW CREATE {}", self.kind)],
            kind => vec![format!("DESC {kind}")],
        };
        let mut exists = None;
        for probe in probes {
            match client.query(&format!("{probe} {}{}", self.name.in_sql(), self.signature)).await {
                Ok(_) => return Ok(Some(true)),
                Err(error) if error.is_transient() || error.kind() == ErrorKind::Unauthenticated => {
                    return Err(error);
                }
                Err(error) => exists = (error.kind() == ErrorKind::NotFound).then_some(false),
            }
        }
        // The server reports users and roles as missing to those who may not list them. This role always exists.
        if matches!(self.kind, Kind::Role | Kind::User)
            && client.query("SHOW GRANTS FOR ROLE account_admin").await.is_err()
        {
            return Ok(None);
        }
        Ok(exists)
    }
}

/// The statements of a task or procedure with their texts, up to the first that can change what later names refer to.
pub(super) fn body_statements(definition: &Statement) -> Vec<(String, Statement)> {
    all_body_statements(definition)
        .into_iter()
        .take_while(|(_, statement)| {
            statement.defined().is_none() && !matches!(statement, Statement::Use { .. })
        })
        .collect()
}

pub(super) fn all_body_statements(definition: &Statement) -> Vec<(String, Statement)> {
    let script = match definition {
        Statement::CreateTask(task) => scripting::compile(&task.body, &[]),
        Statement::Procedure(ProcedureStatement::Create(create)) => {
            let parameters: Vec<&str> = create.parameters.iter().map(|(name, _)| name.as_str()).collect();
            scripting::compile(&create.body, &parameters)
        }
        _ => return Vec::new(),
    };
    let Ok(script) = script else { return Vec::new() };
    let texts =
        scripting::statements(&script).into_iter().zip(scripting::statements_with_value(&script, "NULL"));
    texts
        .filter_map(|(with_strings, with_nulls)| {
            let statement = stevedore_parser::task::parse(&with_strings).ok()?;
            // As the value of a variable, NULL fits every type, but not an option such as PATTERN.
            let sql =
                if stevedore_parser::task::parse(&with_nulls).is_ok() { with_nulls } else { with_strings };
            Some((sql, statement))
        })
        .collect()
}

/// Collects what must exist before a statement runs.
#[derive(Debug, Default)]
pub(super) struct References {
    database: String,
    pub(super) objects: Vec<Object>,
    /// Names in strings, which mean the lower-case name unless the exact one exists.
    pub(super) inexact: Vec<Object>,
    /// Whether the statement needs the cluster's files or workers.
    pub(super) needs_cluster: bool,
}

impl References {
    pub(super) fn of(statement: &Statement, current_database: &str) -> Self {
        let mut references = Self { database: current_database.to_owned(), ..Self::default() };
        references.statement(statement);
        references
    }

    /// Also includes both readings of the inexact names.
    pub(super) fn into_possible_objects(mut self) -> Vec<Object> {
        for object in self.inexact {
            self.objects.push(Object::global(object.kind, &object.name.name.to_lowercase()));
            self.objects.push(object);
        }
        self.objects
    }

    fn statement(&mut self, statement: &Statement) {
        match statement {
            Statement::Use { database } => self.add(Kind::Database, database),
            Statement::CreateTable(create) => {
                create.like.iter().for_each(|table| self.table(table));
                create.as_query.iter().for_each(|query| self.relations(&query.relations));
            }
            Statement::Keyed(keyed) => {
                if let KeyedAction::Create(create) = &keyed.action {
                    self.table(&create.changes);
                }
                for option in keyed.action.options() {
                    self.needs_cluster |= matches!(option, KeyedOption::Warehouse(_));
                    if let KeyedOption::ErrorIntegration(Some(name)) = option {
                        self.given(Kind::Integration, name);
                    }
                }
            }
            Statement::CreateView(create) => {
                if let Some(database) = &create.view.database {
                    self.database.clone_from(database);
                }
                self.relations(&create.relations);
            }
            Statement::CreateStream(create) => {
                self.table(&create.table);
                self.needs_cluster |= create.at.is_some();
                if let Some(StreamStart::Stream(stream)) = &create.at {
                    self.table(stream);
                }
            }
            Statement::CreateStage(create) => {
                create.location.iter().for_each(|location| self.location(location));
                self.format(create.file_format.as_ref());
            }
            Statement::ConfigureWebhook(webhook) => {
                webhook.watched_database().iter().for_each(|name| self.add(Kind::Database, name));
            }
            Statement::CreateEventSource { options, .. } => {
                options.connection().iter().for_each(|name| self.add(Kind::Connection, name));
            }
            Statement::Pipe(PipeStatement::Create(create)) => {
                self.current_database();
                self.copy(&create.copy);
                for option in &create.options {
                    if let PipeOption::Integration(Some(name)) | PipeOption::ErrorIntegration(Some(name)) =
                        option
                    {
                        self.given(Kind::Integration, name);
                    }
                }
            }
            Statement::CreateTask(create) => {
                self.current_database();
                self.needs_cluster |= create.options.warehouse.is_some();
                for stream in create.condition.as_deref().map(trigger_streams).unwrap_or_default() {
                    self.table(&stream);
                }
                create.after.iter().for_each(|name| self.given(Kind::Task, name));
                create.options.error_integration.iter().for_each(|name| self.given(Kind::Integration, name));
            }
            Statement::AlterTask(alter) if !alter.if_exists => self.add(Kind::Task, &alter.name),
            Statement::Grant(grant) | Statement::Revoke(grant) => {
                self.grantee(&grant.grantee);
                match &grant.what {
                    Granted::Role(role) => self.add(Kind::Role, role),
                    Granted::Ownership(on) | Granted::Privileges { on, .. } => self.granted_on(on),
                }
            }
            Statement::IntegrationGrant(grant) => {
                self.grantee(&grant.grantee);
                self.add(Kind::Integration, &grant.name);
            }
            Statement::Procedure(ProcedureStatement::Grant(grant)) => {
                self.grantee(&grant.grantee);
                self.add(Kind::Procedure, &grant.name);
            }
            // The bodies of tasks and procedures.
            Statement::Procedure(ProcedureStatement::Call(call)) => self.add(Kind::Procedure, &call.name),
            Statement::CopyIntoTable(copy) => self.copy(copy),
            Statement::Insert(insert) => {
                self.table(&insert.table);
                self.relations(&insert.source.query().relations);
            }
            Statement::Replace(replace) => {
                self.table(&replace.insert.table);
                self.relations(&replace.insert.source.query().relations);
            }
            Statement::Mutation(mutation) => {
                self.table(&mutation.table);
                self.relations(&mutation.relations);
            }
            _ => {}
        }
    }

    fn add(&mut self, kind: Kind, name: &str) {
        self.objects.push(Object::global(kind, name));
    }

    fn current_database(&mut self) {
        self.objects.push(Object::global(Kind::Database, &self.database));
    }

    fn given(&mut self, kind: Kind, name: &GivenName) {
        match name {
            GivenName::Exact(name) => self.add(kind, name),
            GivenName::Text(name) => self.inexact.push(Object::global(kind, name)),
        }
    }

    fn table(&mut self, name: &ObjectRef) {
        let table = Object::resolved(Kind::Table, name, &self.database);
        self.objects.extend(table.database());
        self.objects.push(table);
    }

    fn relations(&mut self, relations: &[RelationRef]) {
        for relation in relations {
            self.needs_cluster |= !matches!(relation.target, RelationTarget::Table(_));
            match &relation.target {
                RelationTarget::Table(table)
                | RelationTarget::TableAt { table, .. }
                | RelationTarget::Stream { stream: table, .. } => self.table(table),
                RelationTarget::Stage(source) => {
                    self.location(&source.location);
                    self.format(source.file_format.as_ref());
                }
                RelationTarget::Target(_) | RelationTarget::Function(_) => {}
            }
        }
    }

    fn copy(&mut self, copy: &CopyInto) {
        let location = match &copy.source {
            CopySource::Location(location) => location,
            CopySource::Transform(transform) => &transform.location,
        };
        self.needs_cluster |= !matches!(location, LocationRef::Stage { .. });
        self.table(&copy.table);
        self.location(location);
        self.format(copy.file_format.as_ref());
    }

    fn location(&mut self, location: &LocationRef) {
        match location {
            LocationRef::Stage { name, .. } => self.add(Kind::Stage, name),
            LocationRef::Uri { connection: Some(ConnectionRef::Named { name, .. }), .. } => {
                self.inexact.push(Object::global(Kind::Connection, name));
            }
            _ => {}
        }
    }

    fn format(&mut self, format: Option<&FileFormatRef>) {
        if let Some(FileFormatRef::Named(name)) = format {
            self.inexact.push(Object::global(Kind::FileFormat, name));
        }
    }

    fn grantee(&mut self, grantee: &Grantee) {
        match grantee {
            Grantee::Role(name) => self.add(Kind::Role, name),
            Grantee::User(name) => self.add(Kind::User, name),
        }
    }

    fn granted_on(&mut self, on: &GrantedOn) {
        match on {
            GrantedOn::Database(Some(name)) => self.add(Kind::Database, name),
            GrantedOn::Relation(name) => self.table(name),
            GrantedOn::Stage(name) => self.add(Kind::Stage, name),
            GrantedOn::FileFormat(name) => self.add(Kind::FileFormat, name),
            GrantedOn::Connection(name) => self.add(Kind::Connection, name),
            GrantedOn::Task(name) => self.add(Kind::Task, name),
            GrantedOn::Catalog(name) => self.add(Kind::Catalog, name),
            GrantedOn::Pipe(name) => self.add(Kind::Pipe, name),
            _ => {}
        }
    }
}
