//! The syntax tree of the dialect's statements.
//!
//! [`crate::parse`] produces these types after running every check that needs no catalog. Options are typed, unquoted names are
//! lower-cased, and queries are rendered for a worker. The coordinator then binds names to objects; the tree never holds
//! catalog state. Secrets are wrapped in [`Secret`](stevedore_types::secret::Secret), so printing a statement is safe.

mod account;
mod catalog;
mod copy;
mod copy_options;
mod copy_values;
mod definition;
mod keyed;
mod layout;
mod location;
mod mutation;
mod pipe;
mod problem;
mod procedure;
mod query;
mod rebuild;
mod revert;
mod stage;
mod stream;
mod table;
mod task;
mod unload;
mod view;

use std::fmt;

pub use account::{
    AlterUser, CreateToken, CreateUser, Grant, Granted, GrantedOn, Grantee, GrantsFilter, Identified,
};
pub use account::{IntegrationAccess, IntegrationGrant};
pub use catalog::CatalogStatement;
pub use copy::{CopyInto, CopySource, ValidationMode};
pub use copy_options::CopyOptions;
pub(crate) use copy_options::Field;
pub use copy_options::FileMonitoring;
pub(crate) use copy_values::DURATION_UNITS;
pub use copy_values::{ColumnMatchMode, OnError, SchemaSample, duration_text};
pub use definition::ObjectKind;
pub use keyed::{CreateKeyed, KeyedAction, KeyedOption, KeyedStatement};
pub use layout::LayoutChange;
pub(crate) use layout::cluster_columns;
pub use location::{ConnectionRef, ConnectionSpec, FileFormatRef, LocationRef};
pub use mutation::Replace;
pub use mutation::{Assignment, Change, MergeAction, MergeClause, Mutation};
pub use pipe::{AcceptFiles, AdoptFiles, Adopted, DismissFiles, ModifyCopy, ReloadFiles, ReplaceFiles};
pub use pipe::{CreatePipe, PipeFiles, PipeOption, PipeStatement};
pub use problem::Acknowledge;
pub use procedure::{
    Binding, Call, CreateProcedure, Fragment, Instruction, ProcedureRef, ProcedureStatement, RowsTarget,
    Script, Slot,
};
pub use query::{
    AnalyzedQuery, AnalyzedTransform, ColumnRef, FunctionArg, RelationRef, RelationTarget, StageSource,
    StreamOptions, TableFunction, TimeTravel, TransformItem,
};
pub use rebuild::{TableAdopted, TableAdoption};
pub use revert::Deliveries;
pub use revert::{OnUpdated, Revert, RevertOptions, RevertTarget};
use serde::{Deserialize, Serialize};
pub use stage::{AlterConnection, AlterStage, CreateStage, GetFiles, ListFiles, PresignFile, PutFiles};
use stevedore_types::file_format::FileFormat;
use stevedore_types::ids::JobId;
use stevedore_types::schema::{Column, ColumnChange};
use stevedore_types::spellings::missing_feature;
use stevedore_types::{Error, Result};
pub use stream::{CreateStream, StreamStart};
use strum::IntoStaticStr;
pub use table::{ConstraintChange, NewField};
pub use table::{CreateTable, Insert, InsertSource, OptimizeWhat, PartitionField, PartitionTransform};
pub use task::{AlertOption, ConfigureWebhook, WatchScope, WebhookAction};
pub use task::{
    AlterTask, AlterTaskAction, CreateTask, EventChannelOptions, EventSourceOptions, GivenName,
    NotificationOptions, TaskOptions, TaskSchedule, WebhookOptions,
};
pub use unload::Unload;
pub use view::CreateView;

use crate::connection::StoreOptions;

/// The name of a table or another object of a database: `[database.]name`, normalised.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ObjectRef {
    /// `None` means the session's current database. That of an external catalog is `catalog.database`.
    pub database: Option<String>,
    pub name: String,
}

/// Databend's name for the cluster's own catalog.
pub const CATALOG: &str = "default";
/// The Flight SQL name for the same catalog.
pub const OWN_CATALOG: &str = "stevedore";

impl ObjectRef {
    /// Builds a reference from the normalised parts of `[[catalog.]database.]name`.
    pub(crate) fn of_parts(mut parts: Vec<String>) -> Result<Self> {
        if parts.len() > 3 {
            return Err(Error::invalid("a name has at most three parts: catalog.database.name"));
        }
        let Some(name) = parts.pop() else { return Err(Error::internal("a name has no parts")) };
        let database = parts.pop().map(|database| crate::catalog_names::marked(parts.pop(), database));
        Ok(Self { database, name })
    }
}

impl ObjectRef {
    /// The name as a statement must spell it.
    pub fn in_sql(&self) -> String {
        stevedore_types::quote::qualified(self.database.as_deref().into_iter().chain([self.name.as_str()]))
    }
}

impl fmt::Display for ObjectRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(database) = &self.database {
            write!(f, "{database}.")?;
        }
        f.write_str(&self.name)
    }
}

/// What CREATE does when the object exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CreateMode {
    /// Fails.
    Create,
    /// Does nothing: IF NOT EXISTS.
    IfNotExists,
    /// Replaces it: OR REPLACE.
    OrReplace,
}

/// A statement that controls the session's transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, IntoStaticStr)]
#[strum(serialize_all = "UPPERCASE")]
pub enum TransactionControl {
    /// BEGIN, START TRANSACTION.
    Begin,
    Commit,
    RollBack,
}

impl TransactionControl {
    /// The name to use in messages.
    pub fn name(self) -> &'static str {
        self.into()
    }
}

#[derive(Debug, Clone, PartialEq)]
pub enum Statement {
    CreateOrAlter {
        /// A CREATE without OR REPLACE and IF NOT EXISTS.
        create: Box<Statement>,
        /// EXPLAIN.
        is_dry_run: bool,
    },
    /// SHOW CREATE of the kinds that have no variant of their own.
    ShowCreate {
        kind: ObjectKind,
        name: ObjectRef,
    },
    CreateDatabase {
        name: String,
        mode: CreateMode,
    },
    DropDatabase {
        name: String,
        if_exists: bool,
    },
    ShowDatabases {
        /// A LIKE pattern with the wildcards `%` and `_`.
        like: Option<String>,
    },
    /// DROP WAREHOUSE: removes the record of a worker group that no longer exists.
    DropWarehouse {
        name: String,
        if_exists: bool,
    },
    ShowWarehouses {
        like: Option<String>,
    },
    ShowProblems {
        like: Option<String>,
    },
    Acknowledge(Acknowledge),
    Use {
        database: String,
    },
    /// CREATE TABLE, with or without AS SELECT.
    CreateTable(Box<CreateTable>),
    Keyed(Box<KeyedStatement>),
    DropTable {
        table: ObjectRef,
        if_exists: bool,
    },
    /// OPTIMIZE TABLE REWRITE.
    RewriteTable {
        table: ObjectRef,
        dry_run: bool,
    },
    OptimizeTable {
        table: ObjectRef,
        what: OptimizeWhat,
        /// DRY RUN: only reports what would be done.
        dry_run: bool,
    },
    TruncateTable {
        table: ObjectRef,
    },
    DescTable {
        table: ObjectRef,
    },
    ShowTables {
        /// FROM or IN; `None` means the current database.
        database: Option<String>,
        like: Option<String>,
    },
    /// SHOW COLUMNS FROM.
    ShowColumns {
        table: ObjectRef,
        like: Option<String>,
    },
    ShowCreateTable {
        table: ObjectRef,
    },
    /// CREATE TABLE … FROM ICEBERG.
    RegisterTable {
        table: ObjectRef,
        if_not_exists: bool,
        metadata_location: String,
    },
    UndropTable {
        table: ObjectRef,
    },
    /// At most one of `table` and `database` is set.
    VacuumDropTable {
        table: Option<ObjectRef>,
        database: Option<String>,
        dry_run: bool,
    },
    /// RENAME TABLE, ALTER TABLE RENAME TO.
    RenameTable {
        table: ObjectRef,
        /// ALTER TABLE IF EXISTS.
        if_exists: bool,
        /// The new name. If it has no database, the table stays in its current one.
        to: ObjectRef,
    },
    AlterTableDropMissingFiles {
        table: ObjectRef,
        if_exists: bool,
    },
    AlterTableConstraints {
        table: ObjectRef,
        if_exists: bool,
        change: Box<ConstraintChange>,
    },
    AlterTableAddField {
        table: ObjectRef,
        if_exists: bool,
        if_not_exists: bool,
        field: NewField,
    },
    AlterTableLayout {
        table: ObjectRef,
        if_exists: bool,
        change: LayoutChange,
    },
    AlterTableComment {
        table: ObjectRef,
        if_exists: bool,
        /// Empty to remove it.
        comment: String,
    },
    AlterTableDropColumn {
        table: ObjectRef,
        /// ALTER TABLE IF EXISTS.
        if_exists: bool,
        column: String,
    },
    AlterTableRenameColumn {
        table: ObjectRef,
        /// ALTER TABLE IF EXISTS.
        if_exists: bool,
        column: String,
        /// The new name.
        to: String,
    },
    AlterTableModifyColumns {
        table: ObjectRef,
        /// ALTER TABLE IF EXISTS.
        if_exists: bool,
        /// Never empty.
        changes: Vec<ColumnChange>,
    },
    AlterTableAddColumn {
        table: ObjectRef,
        /// ALTER TABLE IF EXISTS.
        if_exists: bool,
        /// ADD COLUMN IF NOT EXISTS.
        if_not_exists: bool,
        /// The column, with id 0.
        column: Column,
    },
    AlterTableSetOptions {
        table: ObjectRef,
        /// ALTER TABLE IF EXISTS.
        if_exists: bool,
        /// Names in lower case, in the statement's order.
        options: Vec<(String, String)>,
    },
    CreateConnection {
        name: String,
        mode: CreateMode,
        /// The storage type and its options.
        options: StoreOptions,
    },
    AlterConnection(AlterConnection),
    DropConnection {
        name: String,
        if_exists: bool,
    },
    DescConnection {
        name: String,
    },
    ShowConnections {
        like: Option<String>,
    },
    CreateStage(Box<CreateStage>),
    DropStage {
        name: String,
        if_exists: bool,
    },
    DescStage {
        /// `~` means the user's own stage.
        name: String,
    },
    ShowCreateStage {
        name: String,
    },
    ShowStages {
        like: Option<String>,
    },
    AlterStage(Box<AlterStage>),
    CreateFileFormat {
        name: String,
        mode: CreateMode,
        /// The validated format.
        format: Box<FileFormat>,
    },
    DropFileFormat {
        name: String,
        if_exists: bool,
    },
    ShowFileFormats {
        like: Option<String>,
    },
    List(ListFiles),
    Remove(ListFiles),
    Presign(PresignFile),
    /// PUT: runs in the client.
    Put(PutFiles),
    /// GET: runs in the client.
    Get(GetFiles),
    CopyIntoTable(Box<CopyInto>),
    /// COPY INTO a location.
    Unload(Box<Unload>),
    /// INSERT INTO and INSERT OVERWRITE.
    Insert(Box<Insert>),
    /// DELETE, UPDATE, MERGE INTO.
    Mutation(Box<Mutation>),
    Replace(Box<Replace>),
    Revert(Box<Revert>),
    RevertDeliveries(Box<Revert>, Deliveries),
    AdoptFiles(AdoptFiles),
    AdoptIntoTable(Box<TableAdoption>),
    SwapTables {
        table: ObjectRef,
        if_exists: bool,
        other: ObjectRef,
    },
    DismissFiles(DismissFiles),
    ModifyCopy(ModifyCopy),
    ReloadFiles(ReloadFiles),
    ReplaceFiles(ReplaceFiles),
    AcceptFiles(AcceptFiles),
    /// Compares the files at a location with the ledger and the rows of a table.
    Verify {
        table: ObjectRef,
        files: ListFiles,
    },
    Query(Box<AnalyzedQuery>),
    Explain {
        query: Box<AnalyzedQuery>,
        /// EXPLAIN ANALYZE: also runs the query.
        analyze: bool,
        /// EXPLAIN VERBOSE.
        verbose: bool,
    },
    /// EXPLAIN of DELETE, UPDATE and MERGE INTO.
    ExplainMutation {
        mutation: Box<Mutation>,
        /// EXPLAIN VERBOSE.
        verbose: bool,
    },
    /// EXPLAIN COPY INTO a table.
    ExplainCopy {
        /// The part of the statement that could be parsed.
        copy: Box<CopyInto>,
        /// All errors found in its options.
        problems: Vec<Error>,
    },
    Set {
        /// SET GLOBAL.
        global: bool,
        /// Lower-case setting names and their values as strings. Never empty.
        settings: Vec<(String, String)>,
    },
    /// UNSET: restores the default.
    Unset {
        /// UNSET GLOBAL.
        global: bool,
        /// The settings, in lower case.
        names: Vec<String>,
    },
    /// `SETTINGS (…)` before a statement. The settings apply only to that statement.
    WithSettings {
        /// Lower-case setting names and their values as strings.
        settings: Vec<(String, String)>,
        statement: Box<Statement>,
    },
    SetVariables {
        /// The variables, in lower case.
        names: Vec<String>,
        /// Returns one row with the values.
        query: Box<AnalyzedQuery>,
    },
    UnsetVariables {
        /// The variables, in lower case.
        names: Vec<String>,
    },
    ShowVariables {
        like: Option<String>,
    },
    /// BEGIN, COMMIT, ROLLBACK.
    Transaction(TransactionControl),
    ShowSettings {
        like: Option<String>,
    },
    CreateView(Box<CreateView>),
    DropView {
        view: ObjectRef,
        if_exists: bool,
    },
    ShowViews {
        /// FROM or IN; `None` means the current database.
        database: Option<String>,
        like: Option<String>,
    },
    CreateStream(Box<CreateStream>),
    DropStream {
        stream: ObjectRef,
        if_exists: bool,
    },
    DescStream {
        stream: ObjectRef,
    },
    ShowStreams {
        /// FROM or IN; `None` means the current database.
        database: Option<String>,
        like: Option<String>,
    },
    ConsumeStream {
        stream: ObjectRef,
    },
    CreateTask(Box<CreateTask>),
    AlterTask(Box<AlterTask>),
    DropTask {
        name: String,
        if_exists: bool,
    },
    DescTask {
        name: String,
    },
    ShowCreateTask {
        name: String,
    },
    ShowTasks {
        like: Option<String>,
    },
    ExecuteTask {
        name: String,
    },
    Pipe(PipeStatement),
    Procedure(ProcedureStatement),
    /// CREATE NOTIFICATION INTEGRATION.
    CreateNotification {
        options: Box<NotificationOptions>,
        mode: CreateMode,
    },
    /// ALTER NOTIFICATION INTEGRATION.
    AlterNotification {
        /// The options to change.
        options: Box<NotificationOptions>,
        if_exists: bool,
    },
    /// CREATE NOTIFICATION INTEGRATION, of a type that receives events.
    CreateEventSource {
        options: Box<EventSourceOptions>,
        mode: CreateMode,
    },
    /// ALTER NOTIFICATION INTEGRATION, with the options of a type that receives events.
    AlterEventSource {
        options: Box<EventSourceOptions>,
        if_exists: bool,
    },
    /// DROP NOTIFICATION INTEGRATION.
    DropNotification {
        name: String,
        if_exists: bool,
    },
    /// DESC NOTIFICATION INTEGRATION.
    DescNotification {
        name: String,
    },
    TestNotification {
        name: String,
    },
    /// SHOW NOTIFICATION INTEGRATIONS.
    ShowNotifications {
        like: Option<String>,
    },
    CreateUser(Box<CreateUser>),
    AlterUser(Box<AlterUser>),
    DropUser {
        name: String,
        if_exists: bool,
    },
    ShowUsers {
        like: Option<String>,
    },
    CreateToken(Box<CreateToken>),
    DropToken {
        name: String,
        /// FOR USER; `None` means the current user.
        user: Option<String>,
        if_exists: bool,
    },
    ShowTokens {
        like: Option<String>,
    },
    CreateRole {
        name: String,
        if_not_exists: bool,
        comment: String,
    },
    DropRole {
        name: String,
        if_exists: bool,
    },
    ShowRoles {
        like: Option<String>,
    },
    SetRole {
        role: String,
    },
    SetSecondaryRoles {
        /// True for ALL, false for NONE.
        all: bool,
    },
    Grant(Box<Grant>),
    Revoke(Box<Grant>),
    IntegrationGrant(IntegrationGrant),
    ConfigureWebhook(Box<ConfigureWebhook>),
    ShowGrants {
        shown: Box<GrantsFilter>,
        like: Option<String>,
    },
    ShowJobs {
        /// A LIKE pattern for the statement text.
        like: Option<String>,
    },
    ShowProcesslist {
        /// A LIKE pattern for the statement text.
        like: Option<String>,
    },
    /// KILL, KILL QUERY and KILL JOB, which are synonyms.
    Kill {
        /// A job or a query: their ids have the same form.
        id: JobId,
    },
    Catalog(Box<CatalogStatement>),
    /// Part of the dialect but not implemented yet. Report it with [`Error::not_supported_yet`].
    NotSupportedYet(String),
    /// Will not be implemented. Report it with [`Error::not_supported`].
    NotSupported(String),
}

impl Statement {
    /// The statement's name in messages and metrics.
    pub fn name(&self) -> &'static str {
        match self {
            Self::CreateOrAlter { is_dry_run: true, .. } => "EXPLAIN CREATE OR ALTER",
            Self::CreateOrAlter { .. } => "CREATE OR ALTER",
            Self::ShowCreate { .. } => "SHOW CREATE",
            Self::CreateDatabase { .. } => "CREATE DATABASE",
            Self::DropDatabase { .. } => "DROP DATABASE",
            Self::ShowDatabases { .. } => "SHOW DATABASES",
            Self::DropWarehouse { .. } => "DROP WAREHOUSE",
            Self::ShowWarehouses { .. } => "SHOW WAREHOUSES",
            Self::ShowProblems { .. } => "SHOW PROBLEMS",
            Self::Acknowledge(_) => "ACKNOWLEDGE",
            Self::Use { .. } => "USE",
            Self::CreateTable(create) if create.as_query.is_some() => "CREATE TABLE AS SELECT",
            Self::CreateTable(_) => "CREATE TABLE",
            Self::Keyed(statement) => statement.action.name(),
            Self::DropTable { .. } => "DROP TABLE",
            Self::OptimizeTable { .. } | Self::RewriteTable { .. } => "OPTIMIZE TABLE",
            Self::Revert(_) | Self::RevertDeliveries(..) => "REVERT",
            Self::AdoptFiles(_)
            | Self::AcceptFiles(_)
            | Self::DismissFiles(_)
            | Self::ModifyCopy(_)
            | Self::ReloadFiles(_)
            | Self::ReplaceFiles(_) => "ALTER PIPE",
            Self::Verify { .. } => "VERIFY",
            Self::TruncateTable { .. } => "TRUNCATE TABLE",
            Self::DescTable { .. } => "DESC TABLE",
            Self::ShowTables { .. } => "SHOW TABLES",
            Self::ShowColumns { .. } => "SHOW COLUMNS",
            Self::ShowCreateTable { .. } => "SHOW CREATE TABLE",
            Self::RegisterTable { .. } => "CREATE TABLE FROM ICEBERG",
            Self::UndropTable { .. } => "UNDROP TABLE",
            Self::VacuumDropTable { .. } => "VACUUM DROP TABLE",
            Self::RenameTable { .. } => "RENAME TABLE",
            Self::AdoptIntoTable(_) | Self::SwapTables { .. } => "ALTER TABLE",
            Self::AlterTableDropMissingFiles { .. } => "ALTER TABLE DROP MISSING FILES",
            Self::AlterTableLayout { change, .. } => change.statement_name(),
            Self::AlterTableComment { .. } => "ALTER TABLE SET COMMENT",
            Self::AlterTableDropColumn { .. } => "ALTER TABLE DROP COLUMN",
            Self::AlterTableRenameColumn { .. } => "ALTER TABLE RENAME COLUMN",
            Self::AlterTableModifyColumns { .. } => "ALTER TABLE MODIFY COLUMN",
            Self::AlterTableConstraints { change, .. } => change.statement_name(),
            Self::AlterTableAddColumn { .. } | Self::AlterTableAddField { .. } => "ALTER TABLE ADD COLUMN",
            Self::AlterTableSetOptions { .. } => "ALTER TABLE SET OPTIONS",
            Self::CreateConnection { .. } => "CREATE CONNECTION",
            Self::AlterConnection(_) => "ALTER CONNECTION",
            Self::DropConnection { .. } => "DROP CONNECTION",
            Self::DescConnection { .. } => "DESC CONNECTION",
            Self::ShowConnections { .. } => "SHOW CONNECTIONS",
            Self::CreateStage(_) => "CREATE STAGE",
            Self::DropStage { .. } => "DROP STAGE",
            Self::ShowCreateStage { .. } => "SHOW CREATE STAGE",
            Self::DescStage { .. } => "DESC STAGE",
            Self::ShowStages { .. } => "SHOW STAGES",
            Self::AlterStage(_) => "ALTER STAGE",
            Self::CreateFileFormat { .. } => "CREATE FILE FORMAT",
            Self::DropFileFormat { .. } => "DROP FILE FORMAT",
            Self::ShowFileFormats { .. } => "SHOW FILE FORMATS",
            Self::List(_) => "LIST",
            Self::Remove(_) => "REMOVE",
            Self::Presign(_) => "PRESIGN",
            Self::Put(_) => "PUT",
            Self::Get(_) => "GET",
            Self::CopyIntoTable(copy) if copy.is_insert => "INSERT INTO",
            Self::CopyIntoTable(_) => "COPY INTO",
            Self::Unload(_) => "COPY INTO location",
            Self::Insert(insert) if insert.overwrite => "INSERT OVERWRITE",
            Self::Insert(_) => "INSERT INTO",
            Self::Replace(_) => "REPLACE INTO",
            Self::Mutation(mutation) => match mutation.change {
                Change::Delete { .. } => "DELETE",
                Change::Update { .. } => "UPDATE",
                Change::Merge { .. } => "MERGE INTO",
            },
            Self::Query(_) => "SELECT",
            Self::Explain { .. } | Self::ExplainMutation { .. } => "EXPLAIN",
            Self::ExplainCopy { .. } => "EXPLAIN COPY INTO",
            Self::Set { .. } => "SET",
            Self::Unset { .. } => "UNSET",
            Self::WithSettings { statement, .. } => statement.name(),
            Self::SetVariables { .. } => "SET VARIABLE",
            Self::UnsetVariables { .. } => "UNSET VARIABLE",
            Self::ShowVariables { .. } => "SHOW VARIABLES",
            Self::Transaction(control) => control.name(),
            Self::ShowSettings { .. } => "SHOW SETTINGS",
            Self::CreateView(_) => "CREATE VIEW",
            Self::DropView { .. } => "DROP VIEW",
            Self::ShowViews { .. } => "SHOW VIEWS",
            Self::CreateStream(_) => "CREATE STREAM",
            Self::DropStream { .. } => "DROP STREAM",
            Self::DescStream { .. } => "DESC STREAM",
            Self::ShowStreams { .. } => "SHOW STREAMS",
            Self::ConsumeStream { .. } => "CONSUME STREAM",
            Self::CreateTask(_) => "CREATE TASK",
            Self::AlterTask(_) => "ALTER TASK",
            Self::DropTask { .. } => "DROP TASK",
            Self::ShowCreateTask { .. } => "SHOW CREATE TASK",
            Self::DescTask { .. } => "DESC TASK",
            Self::ShowTasks { .. } => "SHOW TASKS",
            Self::ExecuteTask { .. } => "EXECUTE TASK",
            Self::ConfigureWebhook(webhook) => match webhook.action {
                WebhookAction::Create(_) => "CREATE NOTIFICATION INTEGRATION",
                WebhookAction::Alter { .. } => "ALTER NOTIFICATION INTEGRATION",
            },
            Self::CreateNotification { .. } | Self::CreateEventSource { .. } => {
                "CREATE NOTIFICATION INTEGRATION"
            }
            Self::AlterNotification { .. } | Self::AlterEventSource { .. } => {
                "ALTER NOTIFICATION INTEGRATION"
            }
            Self::DropNotification { .. } => "DROP NOTIFICATION INTEGRATION",
            Self::DescNotification { .. } => "DESC NOTIFICATION INTEGRATION",
            Self::TestNotification { .. } => "TEST NOTIFICATION INTEGRATION",
            Self::ShowNotifications { .. } => "SHOW NOTIFICATION INTEGRATIONS",
            Self::CreateUser(_) => "CREATE USER",
            Self::AlterUser(_) => "ALTER USER",
            Self::DropUser { .. } => "DROP USER",
            Self::ShowUsers { .. } => "SHOW USERS",
            Self::CreateToken(_) => "CREATE TOKEN",
            Self::DropToken { .. } => "DROP TOKEN",
            Self::ShowTokens { .. } => "SHOW TOKENS",
            Self::CreateRole { .. } => "CREATE ROLE",
            Self::DropRole { .. } => "DROP ROLE",
            Self::ShowRoles { .. } => "SHOW ROLES",
            Self::SetRole { .. } => "SET ROLE",
            Self::SetSecondaryRoles { .. } => "SET SECONDARY ROLES",
            Self::IntegrationGrant(grant) if grant.access == IntegrationAccess::RevokeUsage => "REVOKE",
            Self::Grant(_) | Self::IntegrationGrant(_) => "GRANT",
            Self::Revoke(_) => "REVOKE",
            Self::ShowGrants { .. } => "SHOW GRANTS",
            Self::ShowJobs { .. } => "SHOW JOBS",
            Self::ShowProcesslist { .. } => "SHOW PROCESSLIST",
            Self::Kill { .. } => "KILL",
            Self::Catalog(statement) => statement.name(),
            Self::Pipe(statement) => statement.name(),
            Self::Procedure(statement) => statement.name(),
            Self::NotSupportedYet(_) | Self::NotSupported(_) => "unsupported statement",
        }
    }

    /// How many `?` parameters the statement has. Only queries, INSERT, REPLACE, DELETE, UPDATE, MERGE INTO, CREATE
    /// TABLE AS and the transform of COPY can have them.
    pub fn parameters(&self) -> usize {
        match self {
            Self::Query(query) | Self::Explain { query, .. } => query.parameters,
            Self::SetVariables { query, .. } => query.parameters,
            Self::WithSettings { statement, .. } => statement.parameters(),
            Self::Insert(insert) => insert.source.query().parameters,
            Self::Mutation(mutation) | Self::ExplainMutation { mutation, .. } => mutation.parameters,
            Self::Replace(replace) => replace.insert.source.query().parameters,
            Self::Unload(unload) => unload.query.parameters,
            Self::Procedure(ProcedureStatement::Call(call)) => call.parameters,
            Self::CreateTable(create) => create.as_query.as_ref().map_or(0, |query| query.parameters),
            Self::CopyIntoTable(copy) | Self::ExplainCopy { copy, .. } => match &copy.source {
                CopySource::Location(_) => 0,
                CopySource::Transform(transform) => transform.parameters,
            },
            _ => 0,
        }
    }

    /// Returns the error to report if the statement is not implemented.
    pub fn unsupported(&self) -> Option<Error> {
        match self {
            Self::NotSupportedYet(what) => Some(missing_feature(what)),
            Self::NotSupported(what) => Some(Error::not_supported(what)),
            Self::WithSettings { statement, .. } => statement.unsupported(),
            _ => None,
        }
    }
}
