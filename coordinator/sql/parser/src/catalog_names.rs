//! Resolves the catalogs in the names of a statement.
//!
//! In a finished statement, a database of an external catalog is named `catalog.database`. While it is parsed, a name that
//! states its catalog carries a mark, so that the session's catalog is not applied to it.

use std::collections::BTreeSet;

use crate::ast::{
    AlertOption, CATALOG, CatalogStatement, CopyOptions, CreatePipe, FunctionArg, Granted, GrantedOn,
    GrantsFilter, Insert, InsertSource, KeyedAction, OWN_CATALOG, ObjectKind, ObjectRef, PipeStatement,
    RelationRef, RelationTarget, Statement, StreamStart, WatchScope,
};

/// No stored name contains it.
const MARK: char = '\0';
/// Databases that always belong to the cluster's own catalog.
const BUILT_IN: [&str; 2] = ["system", "information_schema"];
/// Table functions whose first argument names a table or stream.
const NAMING_FUNCTIONS: [&str; 3] = ["copy_history", "system.snapshots", "stream_status"];

/// Returns the name, unless it means the cluster's own catalog.
pub(crate) fn external(catalog: String) -> Option<String> {
    (!catalog.eq_ignore_ascii_case(CATALOG) && !catalog.eq_ignore_ascii_case(OWN_CATALOG)).then_some(catalog)
}

/// The database of `[catalog.]database`, until [`Resolver`] sees it.
pub(crate) fn marked(catalog: Option<String>, database: String) -> String {
    match catalog {
        Some(catalog) => format!("{MARK}{catalog}{MARK}{database}"),
        None => database,
    }
}

/// The catalog and the database, as far as the name states them.
pub(crate) fn qualifiers(name: &ObjectRef) -> impl Iterator<Item = &str> {
    name.database.iter().flat_map(|database| database.trim_start_matches(MARK).split(MARK))
}

/// The name in SQL.
pub(crate) fn quoted(name: &ObjectRef) -> String {
    let parts = qualifiers(name).chain([name.name.as_str()]);
    parts.map(crate::quote::name).collect::<Vec<_>>().join(".")
}

#[derive(Default)]
pub(crate) struct Resolver<'a> {
    /// The session's catalog, if it is external.
    pub(crate) current: Option<&'a str>,
    /// The external catalogs that the statement names.
    pub(crate) named: BTreeSet<String>,
}

impl Resolver<'_> {
    fn database(&mut self, name: &mut String) {
        match (name.strip_prefix(MARK).and_then(|rest| rest.split_once(MARK)), self.current) {
            (Some((catalog, database)), _) => {
                let catalog = external(catalog.to_owned());
                *name = catalog.as_ref().map_or_else(|| database.to_owned(), |of| format!("{of}.{database}"));
                self.named.extend(catalog);
            }
            (None, Some(catalog)) if !BUILT_IN.contains(&name.as_str()) => {
                *name = format!("{catalog}.{name}")
            }
            (None, _) => {}
        }
    }

    pub(crate) fn object(&mut self, name: &mut ObjectRef) {
        name.database.iter_mut().for_each(|database| self.database(database));
    }

    fn insert(&mut self, insert: &mut Insert) {
        self.object(&mut insert.table);
        let (InsertSource::Values { query, .. } | InsertSource::Select(query)) = &mut insert.source;
        self.relations(&mut query.relations);
    }

    pub(crate) fn relations(&mut self, relations: &mut [RelationRef]) {
        for relation in relations {
            match &mut relation.target {
                RelationTarget::Table(name)
                | RelationTarget::Target(name)
                | RelationTarget::Stream { stream: name, options: _ }
                | RelationTarget::TableAt { table: name, at: _ } => self.object(name),
                RelationTarget::Function(function) if NAMING_FUNCTIONS.contains(&function.name.as_str()) => {
                    for (_, argument) in &mut function.arguments {
                        if let FunctionArg::Text(text) = argument {
                            self.argument(text);
                        }
                    }
                }
                RelationTarget::Function(_) | RelationTarget::Stage(_) => {}
            }
        }
    }

    /// The function itself rejects an invalid name.
    fn argument(&mut self, text: &mut String) {
        let Ok(mut name) = crate::marked_table_name(text) else { return };
        self.object(&mut name);
        if self.current.is_some() {
            *text = quoted(&name);
        }
    }

    fn copy_options(&mut self, options: &mut CopyOptions) {
        options.rejects.iter_mut().for_each(|name| self.object(name));
    }

    fn granted(&mut self, on: &mut GrantedOn) {
        match on {
            GrantedOn::Database(Some(name)) => self.database(name),
            GrantedOn::Relation(name) => self.object(name),
            _ => {}
        }
    }

    /// The match has no wildcard arm, so that the compiler reports a new statement whose names are not resolved.
    pub(crate) fn statement(&mut self, statement: &mut Statement) {
        use Statement as S;
        match statement {
            S::CreateDatabase { name, .. } | S::DropDatabase { name, .. } | S::Use { database: name } => {
                self.database(name);
            }
            S::ShowTables { database, .. }
            | S::ShowViews { database, .. }
            | S::ShowStreams { database, .. } => {
                database.iter_mut().for_each(|name| self.database(name));
            }
            S::ShowDatabases { like } if self.current.is_some() => {
                let (catalog, like) = (self.current.map(str::to_owned), like.take());
                *statement = S::Catalog(Box::new(CatalogStatement::ShowDatabases { catalog, like }));
            }
            S::DropTable { table, .. }
            | S::OptimizeTable { table, .. }
            | S::RewriteTable { table, .. }
            | S::TruncateTable { table }
            | S::Verify { table, .. }
            | S::DescTable { table }
            | S::ShowColumns { table, .. }
            | S::ShowCreateTable { table }
            | S::RegisterTable { table, .. }
            | S::UndropTable { table }
            | S::AlterTableDropMissingFiles { table, .. }
            | S::AlterTableDropColumn { table, .. }
            | S::AlterTableRenameColumn { table, .. }
            | S::AlterTableModifyColumns { table, .. }
            | S::AlterTableConstraints { table, .. }
            | S::AlterTableAddField { table, .. }
            | S::AlterTableAddColumn { table, .. }
            | S::AlterTableLayout { table, .. }
            | S::AlterTableComment { table, .. }
            | S::AlterTableSetOptions { table, .. }
            | S::DropView { view: table, .. }
            | S::DropStream { stream: table, .. }
            | S::DescStream { stream: table }
            | S::ConsumeStream { stream: table } => self.object(table),
            S::VacuumDropTable { table: None, database: None, .. } if self.current.is_some() => {
                *statement = S::NotSupported("VACUUM DROP TABLE in an external catalog".to_owned());
            }
            S::VacuumDropTable { table, database, .. } => {
                table.iter_mut().for_each(|name| self.object(name));
                database.iter_mut().for_each(|name| self.database(name));
            }
            S::AdoptIntoTable(adoption) => self.object(&mut adoption.table),
            S::SwapTables { table, other, .. } => {
                [table, other].into_iter().for_each(|name| self.object(name))
            }
            S::RenameTable { table, to, .. } => [table, to].into_iter().for_each(|name| self.object(name)),
            S::CreateTable(create) => {
                self.object(&mut create.table);
                create.like.iter_mut().for_each(|name| self.object(name));
                create.as_query.iter_mut().for_each(|query| self.relations(&mut query.relations));
            }
            S::Keyed(keyed) => {
                self.object(&mut keyed.table);
                if let KeyedAction::Create(create) = &mut keyed.action {
                    self.object(&mut create.table.table);
                    self.object(&mut create.changes);
                }
            }
            // The query of a view does not depend on the session.
            S::CreateView(create) => self.object(&mut create.view),
            S::CreateStream(create) => {
                self.object(&mut create.stream);
                self.object(&mut create.table);
                if let Some(StreamStart::Stream(other)) = &mut create.at {
                    self.object(other);
                }
            }
            S::CopyIntoTable(copy)
            | S::ExplainCopy { copy, .. }
            | S::Pipe(PipeStatement::Create(CreatePipe { copy, .. })) => {
                self.object(&mut copy.table);
                self.copy_options(&mut copy.options);
            }
            S::CreateStage(create) => self.copy_options(&mut create.copy_options),
            S::AlterStage(alter) => {
                alter.copy_options.iter_mut().for_each(|options| self.copy_options(options))
            }
            S::Revert(revert) | S::RevertDeliveries(revert, _) => self.object(&mut revert.table),
            S::Unload(unload) => self.relations(&mut unload.query.relations),
            S::Insert(insert) => self.insert(insert),
            S::Replace(replace) => self.insert(&mut replace.insert),
            S::Mutation(mutation) | S::ExplainMutation { mutation, .. } => {
                self.object(&mut mutation.table);
                self.relations(&mut mutation.relations);
            }
            S::Query(query) | S::Explain { query, .. } | S::SetVariables { query, .. } => {
                self.relations(&mut query.relations);
            }
            S::WithSettings { statement, .. } | S::CreateOrAlter { create: statement, .. } => {
                self.statement(statement)
            }
            S::ShowCreate { kind: ObjectKind::Database, name } => self.database(&mut name.name),
            S::ShowCreate { kind: ObjectKind::Stream, name } => self.object(name),
            S::Acknowledge(statement) => self.object(&mut statement.object),
            S::Grant(grant) | S::Revoke(grant) => {
                if let Granted::Ownership(on) | Granted::Privileges { on, .. } = &mut grant.what {
                    self.granted(on);
                }
            }
            S::ConfigureWebhook(webhook) => {
                for option in &mut webhook.alerts {
                    if let AlertOption::Watch(Some(WatchScope::Database(name))) = option {
                        self.database(name);
                    }
                }
            }
            S::ShowGrants { shown, .. } => {
                if let GrantsFilter::On(on) = &mut **shown {
                    self.granted(on);
                }
            }
            S::Catalog(catalog) => {
                if let CatalogStatement::ResolveTable { table }
                | CatalogStatement::ClearLoadHistory { table, .. } = &mut **catalog
                {
                    self.object(table);
                }
            }
            S::ShowDatabases { .. }
            | S::DropWarehouse { .. }
            | S::ShowWarehouses { .. }
            | S::ShowProblems { .. }
            | S::CreateConnection { .. }
            | S::AlterConnection(_)
            | S::DropConnection { .. }
            | S::DescConnection { .. }
            | S::ShowConnections { .. }
            | S::DropStage { .. }
            | S::DescStage { .. }
            | S::ShowCreate { .. }
            | S::ShowCreateStage { .. }
            | S::ShowStages { .. }
            | S::CreateFileFormat { .. }
            | S::DropFileFormat { .. }
            | S::ShowFileFormats { .. }
            | S::List(_)
            | S::Remove(_)
            | S::Presign(_)
            | S::Put(_)
            | S::Get(_)
            | S::Set { .. }
            | S::Unset { .. }
            | S::UnsetVariables { .. }
            | S::ShowVariables { .. }
            | S::Transaction(_)
            | S::ShowSettings { .. }
            | S::CreateTask(_)
            | S::AlterTask(_)
            | S::DropTask { .. }
            | S::DescTask { .. }
            | S::ShowCreateTask { .. }
            | S::ShowTasks { .. }
            | S::ExecuteTask { .. }
            | S::Procedure(_)
            | S::Pipe(_)
            | S::AdoptFiles(_)
            | S::AcceptFiles(_)
            | S::DismissFiles(_)
            | S::ModifyCopy(_)
            | S::ReloadFiles(_)
            | S::ReplaceFiles(_)
            | S::IntegrationGrant(_)
            | S::CreateNotification { .. }
            | S::AlterNotification { .. }
            | S::CreateEventSource { .. }
            | S::AlterEventSource { .. }
            | S::DropNotification { .. }
            | S::DescNotification { .. }
            | S::TestNotification { .. }
            | S::ShowNotifications { .. }
            | S::CreateUser(_)
            | S::AlterUser(_)
            | S::DropUser { .. }
            | S::ShowUsers { .. }
            | S::CreateToken(_)
            | S::DropToken { .. }
            | S::ShowTokens { .. }
            | S::CreateRole { .. }
            | S::DropRole { .. }
            | S::ShowRoles { .. }
            | S::SetRole { .. }
            | S::SetSecondaryRoles { .. }
            | S::ShowJobs { .. }
            | S::ShowProcesslist { .. }
            | S::Kill { .. }
            | S::NotSupportedYet(_)
            | S::NotSupported(_) => {}
        }
    }
}
