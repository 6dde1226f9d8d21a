//! The statements of the dialect as data.
//!
//! Owns: what a statement says, after parsing and checking of everything that needs no catalog:
//! options are typed, names normalised (unquoted ones in lower case), queries rendered for a worker.
//! Comes in: from [`crate::parse`]. Goes out: to the coordinator, which binds names to objects.
//! Must never hold catalog state. Secrets are kept in [`Secret`](stevedore_types::secret::Secret), so printing a statement is safe.

mod account;
mod copy;
mod location;
mod mutation;
mod query;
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
pub use copy::{ColumnMatchMode, CopyInto, CopyOptions, CopySource, OnError, SchemaSample, ValidationMode};
pub use location::{ConnectionRef, ConnectionSpec, FileFormatRef, LocationRef};
pub use mutation::{Assignment, Change, MergeAction, MergeClause, Mutation};
pub use query::{
    AnalyzedQuery, AnalyzedTransform, ColumnRef, FunctionArg, RelationRef, RelationTarget, StageSource,
    StreamOptions, TableFunction, TimeTravel, TransformItem,
};
use serde::{Deserialize, Serialize};
pub use stage::{AlterStage, CreateStage, GetFiles, ListFiles, PresignFile, PutFiles};
use stevedore_types::file_format::FileFormat;
use stevedore_types::ids::JobId;
use stevedore_types::schema::{Column, ColumnChange};
use stevedore_types::{Error, Result};
pub use stream::{CreateStream, StreamStart};
pub use table::{CreateTable, Insert, InsertSource, OptimizeWhat, PartitionField, PartitionTransform};
pub use task::{
    AlterTask, AlterTaskAction, CreateTask, GivenName, NotificationOptions, TaskOptions, TaskSchedule,
    WebhookOptions,
};
pub use unload::Unload;
pub use view::CreateView;

pub use crate::compat::in_ast::*;
use crate::connection::ConnectionOptions;

/// The name of a table or another object of a database: `[database.]name`, normalised.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ObjectRef {
    /// The database; `None` is the session's current one.
    pub database: Option<String>,
    pub name: String,
}

/// The one catalog, as Databend names it.
pub const CATALOG: &str = "default";
/// The same catalog, as Flight SQL names it.
pub const OWN_CATALOG: &str = "stevedore";

/// Refuses a catalog that there is not.
pub(crate) fn check_catalog(name: &str) -> Result<()> {
    if name.eq_ignore_ascii_case(CATALOG) || name.eq_ignore_ascii_case(OWN_CATALOG) {
        return Ok(());
    }
    Err(Error::invalid(format!("catalog '{name}' does not exist"))
        .hint(format!("the only catalog is {CATALOG}: write {CATALOG}.database.name, or database.name")))
}

impl ObjectRef {
    /// The object of `[[catalog.]database.]name`, whose parts are normalised.
    pub(crate) fn of_parts(mut parts: Vec<String>) -> Result<Self> {
        if parts.len() > 3 {
            return Err(Error::invalid("a name has at most three parts: catalog.database.name"));
        }
        let Some(name) = parts.pop() else { return Err(Error::internal("a name has no parts")) };
        let database = parts.pop();
        parts.pop().map_or(Ok(()), |catalog| check_catalog(&catalog))?;
        Ok(Self { database, name })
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
    /// Takes its place: OR REPLACE.
    OrReplace,
}

/// What a statement says of the session's transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum TransactionControl {
    /// BEGIN, START TRANSACTION.
    Begin,
    Commit,
    /// ROLLBACK.
    RollBack,
}

impl TransactionControl {
    /// Its name in messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::Begin => "BEGIN",
            Self::Commit => "COMMIT",
            Self::RollBack => "ROLLBACK",
        }
    }
}

#[derive(Debug, Clone, PartialEq)]
pub enum Statement {
    CreateDatabase {
        name: String,
        /// What to do when it exists.
        mode: CreateMode,
    },
    DropDatabase {
        name: String,
        if_exists: bool,
    },
    ShowDatabases {
        /// LIKE: `%` and `_`.
        like: Option<String>,
    },
    /// DROP WAREHOUSE: forgets a group of workers that is gone.
    DropWarehouse {
        name: String,
        if_exists: bool,
    },
    ShowWarehouses {
        like: Option<String>,
    },
    Use {
        database: String,
    },
    /// CREATE TABLE, also AS SELECT.
    CreateTable(Box<CreateTable>),
    DropTable {
        table: ObjectRef,
        if_exists: bool,
    },
    OptimizeTable {
        table: ObjectRef,
        what: OptimizeWhat,
        /// DRY RUN: only says what there is to do.
        dry_run: bool,
    },
    TruncateTable {
        table: ObjectRef,
    },
    DescTable {
        table: ObjectRef,
    },
    ShowTables {
        /// FROM or IN; `None` is the current database.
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
    UndropTable {
        table: ObjectRef,
    },
    /// RENAME TABLE, ALTER TABLE RENAME TO.
    RenameTable {
        table: ObjectRef,
        /// ALTER TABLE IF EXISTS.
        if_exists: bool,
        /// Its new name; without a database it stays where it is.
        to: ObjectRef,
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
        /// Its new name.
        to: String,
    },
    AlterTableModifyColumns {
        table: ObjectRef,
        /// ALTER TABLE IF EXISTS.
        if_exists: bool,
        /// What changes, at least one.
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
        /// What to do when it exists.
        mode: CreateMode,
        /// Type and keys.
        options: ConnectionOptions,
    },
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
        /// Name; `~` is the user's own stage.
        name: String,
    },
    ShowStages {
        like: Option<String>,
    },
    AlterStage(Box<AlterStage>),
    CreateFileFormat {
        name: String,
        /// What to do when it exists.
        mode: CreateMode,
        /// The format, checked.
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
    Query(Box<AnalyzedQuery>),
    Explain {
        query: Box<AnalyzedQuery>,
        /// EXPLAIN ANALYZE: runs it.
        analyze: bool,
        /// EXPLAIN VERBOSE.
        verbose: bool,
    },
    /// EXPLAIN of DELETE, UPDATE and MERGE INTO.
    ExplainMutation {
        /// The statement.
        mutation: Box<Mutation>,
        /// EXPLAIN VERBOSE.
        verbose: bool,
    },
    /// EXPLAIN COPY INTO a table.
    ExplainCopy {
        /// The statement, as far as it could be read.
        copy: Box<CopyInto>,
        /// What is wrong with its options, all of it.
        problems: Vec<Error>,
    },
    Set {
        /// SET GLOBAL.
        global: bool,
        /// Settings, in lower case, and their values as text; at least one.
        settings: Vec<(String, String)>,
    },
    /// UNSET: back to the default.
    Unset {
        /// UNSET GLOBAL.
        global: bool,
        /// The settings, in lower case.
        names: Vec<String>,
    },
    /// `SETTINGS (…)` before a statement: they hold for it alone.
    WithSettings {
        /// As for SET.
        settings: Vec<(String, String)>,
        statement: Box<Statement>,
    },
    SetVariables {
        /// The variables, in lower case.
        names: Vec<String>,
        /// Gives one row with their values.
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
        /// FROM or IN; `None` is the current database.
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
        /// FROM or IN; `None` is the current database.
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
    ShowTasks {
        like: Option<String>,
    },
    ExecuteTask {
        name: String,
    },
    /// CREATE NOTIFICATION INTEGRATION.
    CreateNotification {
        /// What it is.
        options: Box<NotificationOptions>,
        /// What to do when it exists.
        mode: CreateMode,
    },
    /// ALTER NOTIFICATION INTEGRATION.
    AlterNotification {
        /// What changes.
        options: Box<NotificationOptions>,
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
        /// FOR USER; none: whoever asks.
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
        /// ALL; else NONE.
        all: bool,
    },
    Grant(Box<Grant>),
    Revoke(Box<Grant>),
    ShowGrants {
        shown: Box<GrantsFilter>,
        like: Option<String>,
    },
    ShowJobs {
        /// LIKE, for the text of the statement.
        like: Option<String>,
    },
    ShowProcesslist {
        /// LIKE, for the text of the statement.
        like: Option<String>,
    },
    /// KILL, KILL QUERY and KILL JOB, which mean the same.
    Kill {
        /// A job or a query: their ids have the same form.
        id: JobId,
    },
    /// In the dialect's grammar, but not built yet: answer [`Error::not_supported_yet`].
    NotSupportedYet(String),
    /// Will not be built: answer [`Error::not_supported`].
    NotSupported(String),
}

impl Statement {
    /// What the statement is called in messages and metrics.
    pub fn name(&self) -> &'static str {
        match self {
            Self::CreateDatabase { .. } => "CREATE DATABASE",
            Self::DropDatabase { .. } => "DROP DATABASE",
            Self::ShowDatabases { .. } => "SHOW DATABASES",
            Self::DropWarehouse { .. } => "DROP WAREHOUSE",
            Self::ShowWarehouses { .. } => "SHOW WAREHOUSES",
            Self::Use { .. } => "USE",
            Self::CreateTable(create) if create.as_query.is_some() => "CREATE TABLE AS SELECT",
            Self::CreateTable(_) => "CREATE TABLE",
            Self::DropTable { .. } => "DROP TABLE",
            Self::OptimizeTable { .. } => "OPTIMIZE TABLE",
            Self::TruncateTable { .. } => "TRUNCATE TABLE",
            Self::DescTable { .. } => "DESC TABLE",
            Self::ShowTables { .. } => "SHOW TABLES",
            Self::ShowColumns { .. } => "SHOW COLUMNS",
            Self::ShowCreateTable { .. } => "SHOW CREATE TABLE",
            Self::UndropTable { .. } => "UNDROP TABLE",
            Self::RenameTable { .. } => "RENAME TABLE",
            Self::AlterTableDropColumn { .. } => "ALTER TABLE DROP COLUMN",
            Self::AlterTableRenameColumn { .. } => "ALTER TABLE RENAME COLUMN",
            Self::AlterTableModifyColumns { .. } => "ALTER TABLE MODIFY COLUMN",
            Self::AlterTableAddColumn { .. } => "ALTER TABLE ADD COLUMN",
            Self::AlterTableSetOptions { .. } => "ALTER TABLE SET OPTIONS",
            Self::CreateConnection { .. } => "CREATE CONNECTION",
            Self::DropConnection { .. } => "DROP CONNECTION",
            Self::DescConnection { .. } => "DESC CONNECTION",
            Self::ShowConnections { .. } => "SHOW CONNECTIONS",
            Self::CreateStage(_) => "CREATE STAGE",
            Self::DropStage { .. } => "DROP STAGE",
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
            Self::DescTask { .. } => "DESC TASK",
            Self::ShowTasks { .. } => "SHOW TASKS",
            Self::ExecuteTask { .. } => "EXECUTE TASK",
            Self::CreateNotification { .. } => "CREATE NOTIFICATION INTEGRATION",
            Self::AlterNotification { .. } => "ALTER NOTIFICATION INTEGRATION",
            Self::DropNotification { .. } => "DROP NOTIFICATION INTEGRATION",
            Self::DescNotification { .. } => "DESC NOTIFICATION INTEGRATION",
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
            Self::Grant(_) => "GRANT",
            Self::Revoke(_) => "REVOKE",
            Self::ShowGrants { .. } => "SHOW GRANTS",
            Self::ShowJobs { .. } => "SHOW JOBS",
            Self::ShowProcesslist { .. } => "SHOW PROCESSLIST",
            Self::Kill { .. } => "KILL",
            Self::NotSupportedYet(_) | Self::NotSupported(_) => "unsupported statement",
        }
    }

    /// How many `?` parameters the statement has. Only queries, INSERT, DELETE, UPDATE, MERGE INTO, CREATE
    /// TABLE AS and the transform of COPY can have them.
    pub fn parameters(&self) -> usize {
        match self {
            Self::Query(query) | Self::Explain { query, .. } => query.parameters,
            Self::SetVariables { query, .. } => query.parameters,
            Self::WithSettings { statement, .. } => statement.parameters(),
            Self::Insert(insert) => insert.source.query().parameters,
            Self::Mutation(mutation) | Self::ExplainMutation { mutation, .. } => mutation.parameters,
            Self::Unload(unload) => unload.query.parameters,
            Self::CreateTable(create) => create.as_query.as_ref().map_or(0, |query| query.parameters),
            Self::CopyIntoTable(copy) | Self::ExplainCopy { copy, .. } => match &copy.source {
                CopySource::Location(_) => 0,
                CopySource::Transform(transform) => transform.parameters,
            },
            _ => 0,
        }
    }

    /// The answer to a statement that is not built.
    pub fn unsupported(&self) -> Option<Error> {
        match self {
            Self::NotSupportedYet(what) => Some(Error::not_supported_yet(what)),
            Self::NotSupported(what) => Some(Error::not_supported(what)),
            Self::WithSettings { statement, .. } => statement.unsupported(),
            _ => None,
        }
    }
}
