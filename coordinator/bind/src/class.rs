//! Classifies each statement: what it returns, whether it is a job, and how it interacts with transactions.
//!
//! This is defined only here, and there is no default: a new statement does not compile until it is classified.

use stevedore_parser::ast::{
    AnalyzedQuery, CatalogStatement, CopyInto, KeyedAction, Mutation, PipeStatement, ProcedureStatement,
    Statement,
};

use crate::columns::pipes::{FILES_ADOPTED, FILES_DISMISSED, FILES_QUEUED, FILES_RELOADED, PIPES};
use crate::columns::statements::{
    CATALOGS, CONNECTIONS, COPY_INTO, CREATE_OR_ALTER, DATABASES, DESC_PROCEDURE, DESC_TABLE, EXPLAIN_COPY,
    FILE_FORMATS, FILES, INSERT, INTEGRATIONS, JOBS, NEW_TOKEN, OPTIMIZE_TABLE, PRESIGNED, PROCEDURES,
    PROCESSES, REFRESH, REMOVED, REPLACE, REVERT, ROLES, SCRIPT_RESULT, SETTINGS, SHOW_COLUMNS, SHOW_CREATE,
    SHOW_CREATE_CATALOG, SHOW_CREATE_PROCEDURE, SHOW_CREATE_STAGE, SHOW_CREATE_TASK, SHOW_STREAMS, STAGES,
    TABLES, TASKS, TOKENS, USERS, VACUUMED, VARIABLES, VERIFY, VERIFY_KEYED, VIEWS, WAREHOUSES, WEBHOOK_TEST,
    grant_columns, mutation_columns, show_create_columns, unload_columns,
};
use crate::columns::system::{PROBLEMS, PROBLEMS_ACKNOWLEDGED};
use crate::results::Columns;

/// EXPLAIN's flags: ANALYZE, VERBOSE.
pub type Explain = Option<(bool, bool)>;

/// The classification of a statement.
#[derive(Debug, Clone)]
pub struct Class<'a> {
    /// What it returns.
    pub result_kind: ResultKind<'a>,
    /// Whether it runs as a job, whose id is the handle's.
    pub is_job: bool,
    /// How it interacts with transactions.
    pub joins: Joins,
}

/// What a statement returns.
#[derive(Debug, Clone)]
pub enum ResultKind<'a> {
    Nothing,
    /// Rows with these columns; it changes nothing.
    Rows(Columns),
    /// Rows with these columns; it changes something.
    RowsAndChanges(Columns),
    /// The number of changed rows.
    Counts(Columns),
    /// The rows or the plan of a query; a worker determines the columns.
    Query(&'a AnalyzedQuery, Explain),
    /// The plan of the query that finds the changes, and whether it is verbose.
    PlanOfChanges(&'a Mutation, bool),
    /// What a COPY would load or fail to load.
    Validation(&'a CopyInto),
}

/// How a statement interacts with transactions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Joins {
    /// It takes effect immediately and cannot be rolled back.
    Never,
    /// It may run in a transaction, and accesses no table.
    WithoutTables,
    /// It may run in a transaction. The transaction's view of tables is fixed before the first such statement.
    WithTables,
}

/// Returns rows that the coordinator produces itself.
fn listing(columns: Columns) -> Class<'static> {
    Class { result_kind: ResultKind::Rows(columns), is_job: false, joins: Joins::WithoutTables }
}

/// Changes something immediately.
fn command(result_kind: ResultKind<'_>) -> Class<'_> {
    Class { result_kind, is_job: false, joins: Joins::Never }
}

fn job(result_kind: ResultKind<'_>, joins: Joins) -> Class<'_> {
    Class { result_kind, is_job: true, joins }
}

/// Reads tables.
fn reading(result_kind: ResultKind<'_>) -> Class<'_> {
    Class { result_kind, is_job: false, joins: Joins::WithTables }
}

impl<'a> Class<'a> {
    /// Whether the statement's result is recorded for its retries: it changes something, and may do so without a job.
    pub fn has_recorded_result(statement: &Statement) -> bool {
        match statement {
            // CREATE TABLE AS has no job if the table exists.
            Statement::CreateTable(_) | Statement::ConsumeStream { .. } | Statement::Kill { .. } => true,
            // Authorization substitutes this for a statement with IF EXISTS whose object is missing.
            Statement::Unset { names, .. } => names.is_empty(),
            // Their results are in the transaction's record.
            Statement::Transaction(_) => false,
            // Repeating it is harmless.
            Statement::Keyed(keyed) if matches!(keyed.action, KeyedAction::Refresh { .. }) => false,
            other => matches!(Class::of(other), Class { is_job: false, joins: Joins::Never, .. }),
        }
    }

    /// Classifies a statement.
    pub fn of(statement: &'a Statement) -> Self {
        match statement {
            Statement::Query(query) => reading(ResultKind::Query(query, None)),
            Statement::Explain { query, analyze, verbose } => {
                reading(ResultKind::Query(query, Some((*analyze, *verbose))))
            }
            Statement::ExplainMutation { mutation, verbose } => {
                reading(ResultKind::PlanOfChanges(mutation, *verbose))
            }
            Statement::CopyIntoTable(copy) if copy.validation.is_some() => {
                reading(ResultKind::Validation(copy))
            }
            Statement::CopyIntoTable(copy) if copy.is_insert => {
                job(ResultKind::Counts(INSERT), Joins::WithTables)
            }
            Statement::CopyIntoTable(_) => job(ResultKind::RowsAndChanges(COPY_INTO), Joins::WithTables),
            Statement::ExplainCopy { .. } => listing(EXPLAIN_COPY),
            Statement::Verify { .. } => listing(VERIFY),
            Statement::Keyed(keyed) => match keyed.action {
                KeyedAction::Verify => listing(VERIFY_KEYED),
                KeyedAction::Refresh { .. } => command(ResultKind::RowsAndChanges(REFRESH)),
                KeyedAction::Create(_)
                | KeyedAction::Set(_)
                | KeyedAction::Detach
                | KeyedAction::AddDeleteWhen(_) => command(ResultKind::Nothing),
            },
            Statement::Revert(revert) | Statement::RevertDeliveries(revert, _) if revert.dry_run => {
                listing(REVERT)
            }
            Statement::Revert(_) | Statement::RevertDeliveries(..) => {
                job(ResultKind::RowsAndChanges(REVERT), Joins::Never)
            }
            Statement::Insert(_) => job(ResultKind::Counts(INSERT), Joins::WithTables),
            Statement::Replace(_) => job(ResultKind::Counts(REPLACE), Joins::WithTables),
            Statement::Mutation(mutation) => {
                job(ResultKind::Counts(mutation_columns(mutation)), Joins::WithTables)
            }
            Statement::Unload(unload) => {
                job(ResultKind::RowsAndChanges(unload_columns(unload)), Joins::Never)
            }
            Statement::CreateTable(create) if create.as_query.is_some() => {
                job(ResultKind::Nothing, Joins::Never)
            }
            Statement::ConsumeStream { .. } | Statement::SetVariables { .. } => reading(ResultKind::Nothing),
            Statement::Use { .. }
            | Statement::Set { .. }
            | Statement::Unset { .. }
            | Statement::UnsetVariables { .. }
            | Statement::SetRole { .. }
            | Statement::SetSecondaryRoles { .. }
            | Statement::Kill { .. }
            | Statement::Put(_)
            | Statement::Get(_) => {
                Class { result_kind: ResultKind::Nothing, is_job: false, joins: Joins::WithoutTables }
            }
            Statement::Catalog(statement) => match **statement {
                CatalogStatement::Use { .. } => {
                    Class { result_kind: ResultKind::Nothing, is_job: false, joins: Joins::WithoutTables }
                }
                CatalogStatement::Show { .. } => listing(CATALOGS),
                CatalogStatement::ShowCreate { .. } => listing(SHOW_CREATE_CATALOG),
                CatalogStatement::ShowDatabases { .. } => listing(DATABASES),
                CatalogStatement::Create { .. }
                | CatalogStatement::Drop { .. }
                | CatalogStatement::ResolveJob { .. }
                | CatalogStatement::ResolveTable { .. }
                | CatalogStatement::ClearLoadHistory { .. } => command(ResultKind::Nothing),
            },
            Statement::Procedure(statement) => match statement {
                ProcedureStatement::Show { .. } => listing(PROCEDURES),
                ProcedureStatement::Describe(_) => listing(DESC_PROCEDURE),
                ProcedureStatement::ShowCreate(_) => listing(SHOW_CREATE_PROCEDURE),
                ProcedureStatement::Create(_)
                | ProcedureStatement::Drop { .. }
                | ProcedureStatement::Grant(_) => command(ResultKind::Nothing),
                // Each statement of the script joins the transaction itself.
                ProcedureStatement::Call(_) | ProcedureStatement::ExecuteImmediate { .. } => Class {
                    result_kind: ResultKind::RowsAndChanges(SCRIPT_RESULT),
                    is_job: false,
                    joins: Joins::WithoutTables,
                },
            },
            Statement::AdoptFiles(_) => command(ResultKind::RowsAndChanges(FILES_ADOPTED)),
            Statement::ReloadFiles(reload) if reload.dry_run => listing(FILES_RELOADED),
            Statement::ReloadFiles(_) => command(ResultKind::RowsAndChanges(FILES_RELOADED)),
            Statement::AdoptIntoTable(_) => command(ResultKind::RowsAndChanges(FILES_ADOPTED)),
            Statement::ModifyCopy(_) | Statement::ReplaceFiles(_) | Statement::AcceptFiles(_) => {
                command(ResultKind::Nothing)
            }
            Statement::DismissFiles(_) => command(ResultKind::RowsAndChanges(FILES_DISMISSED)),
            Statement::Pipe(statement) => match statement {
                PipeStatement::Describe { .. } | PipeStatement::Show { .. } => listing(PIPES),
                PipeStatement::Queue { .. } => command(ResultKind::RowsAndChanges(FILES_QUEUED)),
                PipeStatement::Create(_) | PipeStatement::Alter { .. } | PipeStatement::Drop { .. } => {
                    command(ResultKind::Nothing)
                }
            },
            Statement::ShowDatabases { .. } => listing(DATABASES),
            Statement::ShowTables { .. } => listing(TABLES),
            Statement::ShowViews { .. } => listing(VIEWS),
            Statement::DescTable { .. } => listing(DESC_TABLE),
            Statement::ShowColumns { .. } => listing(SHOW_COLUMNS),
            Statement::CreateOrAlter { is_dry_run: true, .. } => listing(CREATE_OR_ALTER),
            Statement::CreateOrAlter { .. } => command(ResultKind::RowsAndChanges(CREATE_OR_ALTER)),
            Statement::ShowCreate { kind, .. } => listing(show_create_columns(*kind)),
            Statement::ShowCreateTable { .. } => listing(SHOW_CREATE),
            Statement::ShowCreateStage { .. } => listing(SHOW_CREATE_STAGE),
            Statement::ShowCreateTask { .. } => listing(SHOW_CREATE_TASK),
            Statement::ShowConnections { .. } | Statement::DescConnection { .. } => listing(CONNECTIONS),
            Statement::ShowFileFormats { .. } => listing(FILE_FORMATS),
            Statement::ShowStages { .. } | Statement::DescStage { .. } => listing(STAGES),
            Statement::ShowSettings { .. } => listing(SETTINGS),
            Statement::ShowVariables { .. } => listing(VARIABLES),
            Statement::ShowStreams { .. } | Statement::DescStream { .. } => listing(SHOW_STREAMS),
            Statement::ShowWarehouses { .. } => listing(WAREHOUSES),
            Statement::ShowProblems { .. } => listing(PROBLEMS),
            Statement::Acknowledge(_) => command(ResultKind::RowsAndChanges(PROBLEMS_ACKNOWLEDGED)),
            Statement::ShowTasks { .. } | Statement::DescTask { .. } => listing(TASKS),
            Statement::ShowNotifications { .. } | Statement::DescNotification { .. } => listing(INTEGRATIONS),
            Statement::TestNotification { .. } => listing(WEBHOOK_TEST),
            Statement::ShowUsers { .. } => listing(USERS),
            Statement::ShowTokens { .. } => listing(TOKENS),
            Statement::ShowRoles { .. } => listing(ROLES),
            Statement::ShowGrants { shown, like: _ } => listing(grant_columns(shown)),
            Statement::ShowJobs { .. } => listing(JOBS),
            Statement::ShowProcesslist { .. } => listing(PROCESSES),
            Statement::List(_) => listing(FILES),
            Statement::Presign(_) => listing(PRESIGNED),
            Statement::VacuumDropTable { dry_run: true, .. } => listing(VACUUMED),
            Statement::VacuumDropTable { .. } => command(ResultKind::RowsAndChanges(VACUUMED)),
            Statement::Remove(_) => command(ResultKind::RowsAndChanges(REMOVED)),
            Statement::CreateToken(_) => command(ResultKind::RowsAndChanges(NEW_TOKEN)),
            Statement::OptimizeTable { .. } | Statement::RewriteTable { .. } => {
                command(ResultKind::RowsAndChanges(OPTIMIZE_TABLE))
            }
            Statement::Transaction(_)
            | Statement::CreateDatabase { .. }
            | Statement::DropDatabase { .. }
            | Statement::DropWarehouse { .. }
            | Statement::CreateTable(_)
            | Statement::DropTable { .. }
            | Statement::TruncateTable { .. }
            | Statement::RegisterTable { .. }
            | Statement::UndropTable { .. }
            | Statement::RenameTable { .. }
            | Statement::SwapTables { .. }
            | Statement::AlterTableDropMissingFiles { .. }
            | Statement::AlterTableDropColumn { .. }
            | Statement::AlterTableRenameColumn { .. }
            | Statement::AlterTableModifyColumns { .. }
            | Statement::AlterTableConstraints { .. }
            | Statement::AlterTableAddColumn { .. }
            | Statement::AlterTableAddField { .. }
            | Statement::AlterTableLayout { .. }
            | Statement::AlterTableComment { .. }
            | Statement::AlterTableSetOptions { .. }
            | Statement::CreateConnection { .. }
            | Statement::AlterConnection(_)
            | Statement::DropConnection { .. }
            | Statement::CreateStage(_)
            | Statement::DropStage { .. }
            | Statement::AlterStage(_)
            | Statement::CreateFileFormat { .. }
            | Statement::DropFileFormat { .. }
            | Statement::CreateView(_)
            | Statement::DropView { .. }
            | Statement::CreateStream(_)
            | Statement::DropStream { .. }
            | Statement::CreateTask(_)
            | Statement::AlterTask(_)
            | Statement::DropTask { .. }
            | Statement::ExecuteTask { .. }
            | Statement::CreateNotification { .. }
            | Statement::AlterNotification { .. }
            | Statement::ConfigureWebhook(_)
            | Statement::CreateEventSource { .. }
            | Statement::AlterEventSource { .. }
            | Statement::DropNotification { .. }
            | Statement::CreateUser(_)
            | Statement::AlterUser(_)
            | Statement::DropUser { .. }
            | Statement::DropToken { .. }
            | Statement::CreateRole { .. }
            | Statement::DropRole { .. }
            | Statement::Grant(_)
            | Statement::Revoke(_)
            | Statement::IntegrationGrant(_)
            | Statement::NotSupportedYet(_)
            | Statement::NotSupported(_) => command(ResultKind::Nothing),
            Statement::WithSettings { statement, .. } => Self::of(statement),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn class(sql: &str) -> (String, bool, Joins) {
        let statement = stevedore_parser::parse(sql).unwrap();
        let Class { result_kind, is_job, joins } = Class::of(&statement);
        let result_kind = match result_kind {
            ResultKind::Rows(columns) => format!("rows of {}", columns[0].0),
            ResultKind::RowsAndChanges(columns) => format!("changes, and rows of {}", columns[0].0),
            ResultKind::Counts(columns) => format!("counts of {}", columns[0].0),
            ResultKind::Nothing => "nothing".to_owned(),
            ResultKind::Query(_, explain) => format!("query {explain:?}"),
            ResultKind::PlanOfChanges(_, verbose) => format!("plan of changes, verbose: {verbose}"),
            ResultKind::Validation(_) => "validation".to_owned(),
        };
        (result_kind, is_job, joins)
    }

    #[test]
    fn row_changes_are_jobs_allowed_in_transactions() {
        for (sql, result_kind) in [
            ("COPY INTO t FROM @s", "changes, and rows of File"),
            ("INSERT INTO t VALUES (1)", "counts of number of rows inserted"),
            ("DELETE FROM t", "counts of number of rows deleted"),
            ("UPDATE t SET a = 1", "counts of number of rows updated"),
        ] {
            assert_eq!(class(sql), (result_kind.to_owned(), true, Joins::WithTables), "{sql}");
        }
    }

    #[test]
    fn irreversible_statements_are_not_allowed_in_transactions() {
        for (sql, result_kind, is_job) in [
            ("COPY INTO @s FROM t", "changes, and rows of rows_unloaded", true),
            ("CREATE TABLE t AS SELECT 1 AS a", "nothing", true),
            ("CREATE TABLE t (a INT)", "nothing", false),
            ("TRUNCATE TABLE t", "nothing", false),
            ("REMOVE @s", "changes, and rows of name", false),
            ("OPTIMIZE TABLE t COMPACT", "changes, and rows of action", false),
        ] {
            assert_eq!(class(sql), (result_kind.to_owned(), is_job, Joins::Never), "{sql}");
        }
    }

    #[test]
    fn first_table_access_fixes_the_transaction_snapshot() {
        for (sql, result_kind, joins) in [
            ("SELECT * FROM t", "query None", Joins::WithTables),
            ("EXPLAIN ANALYZE SELECT * FROM t", "query Some((true, false))", Joins::WithTables),
            ("EXPLAIN DELETE FROM t", "plan of changes, verbose: false", Joins::WithTables),
            ("COPY INTO t FROM @s VALIDATION_MODE = RETURN_ERRORS", "validation", Joins::WithTables),
            ("SET VARIABLE x = 1", "nothing", Joins::WithTables),
            ("SHOW TABLES", "rows of name", Joins::WithoutTables),
            ("LIST @s", "rows of name", Joins::WithoutTables),
            ("SET timezone = 'UTC'", "nothing", Joins::WithoutTables),
        ] {
            assert_eq!(class(sql), (result_kind.to_owned(), false, joins), "{sql}");
        }
    }

    #[test]
    fn settings_prefix_does_not_change_the_statement_class() {
        assert_eq!(class("SETTINGS (timezone = 'UTC') SHOW TABLES"), class("SHOW TABLES"));
    }
}
