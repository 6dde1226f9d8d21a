//! Warns about the unknown functions and columns of a new pipe or task. Plans its statements, but reads no files.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::FutureExt;
use stevedore_access::missing_objects;
use stevedore_bind::class::{Class, Joins};
use stevedore_bind::names::target_columns;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::security::audit::Entry;
use stevedore_jobs::planner::copy_questions::CopyQuestion;
use stevedore_parser::ast::{
    AlterTaskAction, CopySource, PipeStatement, ProcedureStatement, RelationRef, RelationTarget, Statement,
};
use stevedore_parser::calls::{called_functions, source_query};
use stevedore_parser::{scripting, task};
use stevedore_scripts::definition::script_of;
use stevedore_state::procedures::overloads;
use stevedore_state::tasks::require_task;
use stevedore_state::view::ReadView;
use stevedore_types::{Error, ErrorKind, Result};

use crate::core::Engine;

/// How long a definition may wait for busy workers.
const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn notes(
    engine: &Engine,
    handle: &StatementHandle,
    statement: &Statement,
) -> Result<Vec<String>> {
    let mut database = handle.database.clone();
    let (kind, texts) = match statement {
        Statement::Pipe(PipeStatement::Create(create))
            if matches!(create.copy.source, CopySource::Transform(_)) =>
        {
            ("pipe", vec![create.text.clone()])
        }
        Statement::CreateTask(create) => {
            let condition = create.condition.as_deref().map(task::condition_query);
            ("task", condition.into_iter().chain(task::statements(&create.body)?).collect())
        }
        Statement::AlterTask(alter) => {
            database =
                require_task(&*engine.access.seen(&handle.who).await?, &alter.name)?.definition.database;
            match &alter.action {
                AlterTaskAction::ModifyBody(body) => ("task", task::statements(body)?),
                AlterTaskAction::ModifyCondition(condition) => {
                    ("task", vec![task::condition_query(condition)])
                }
                _ => return Ok(Vec::new()),
            }
        }
        _ => return Ok(Vec::new()),
    };
    if engine.workers.size(&handle.group()?).await?.0 == 0 {
        return Ok(Vec::new());
    }
    let view = engine.access.seen(&handle.who).await?;
    let texts = with_called_statements(&*view, texts)?;
    let session = StatementHandle { database, ..handle.clone() };
    let mut errors = Vec::new();
    // A check that cannot finish keeps what it has found.
    let _ = tokio::time::timeout(TIMEOUT, find_errors(engine, &session, texts, &mut errors).boxed()).await;
    // Other errors can depend on the values of variables, which are empty strings here.
    errors.retain(|error| {
        error.subject().is_some_and(|name| !name.is_empty())
            && matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidInput)
    });
    let mut names = BTreeSet::new();
    errors.retain(|error| names.insert(error.subject().map(str::to_owned)));
    let note =
        |error: Error| format!("the {kind} will fail: {}", error.without_position()).replace('\n', " ");
    Ok(errors.into_iter().map(note).collect())
}

/// Puts the statements of each called procedure before its call. They run in the caller's database.
fn with_called_statements(view: &dyn ReadView, texts: Vec<String>) -> Result<Vec<String>> {
    let mut expanded = Vec::new();
    for sql in texts {
        if let Ok(Statement::Procedure(ProcedureStatement::Call(call))) = task::parse(&sql) {
            let mut candidates = overloads(view, &call.name)?;
            candidates.retain(|known| known.definition.parameters.len() == call.arguments.len());
            // Among several, the types of the arguments decide.
            if let [only] = candidates.as_slice() {
                expanded.extend(scripting::statements(&script_of(&only.definition)?));
            }
        }
        expanded.push(sql);
    }
    Ok(expanded)
}

async fn find_errors(
    engine: &Engine,
    session: &StatementHandle,
    texts: Vec<String>,
    errors: &mut Vec<Error>,
) -> Result<()> {
    let mut functions = BTreeSet::new();
    let mut knows_columns = true;
    for sql in texts {
        let handle = StatementHandle { sql, ..session.clone() };
        if let Ok((statement, _)) = engine.parse(&handle) {
            functions.extend(called_functions(&statement));
        }
        if knows_columns {
            match plan_statement(engine, &handle).boxed().await {
                Ok(keeps_columns) => knows_columns = keeps_columns,
                Err(error) => {
                    errors.push(error);
                    knows_columns = false;
                }
            }
        }
    }
    if functions.is_empty() {
        return Ok(());
    }
    let known = engine.listings.functions(session).await?;
    functions.retain(|name| !known.contains_key(name));
    for name in functions {
        // The planner also accepts some forms that are not listed, and suggests a replacement for the others.
        let spec = engine.query_spec(session, format!("SELECT {name}(NULL)"), &[]).await?;
        errors.extend(engine.workers.describe(&session.group()?, &spec).await.err());
    }
    Ok(())
}

/// Plans a statement with the user's privileges. Returns whether later statements will see the same columns as now.
async fn plan_statement(engine: &Engine, handle: &StatementHandle) -> Result<bool> {
    let Ok((statement, handle)) = engine.parsed(handle, &mut Entry::default()).await else {
        return Ok(false);
    };
    // The checks of tasks report these.
    if !missing_objects(&*engine.replica.local(), &handle, &statement).is_empty() {
        return Ok(false);
    }
    match &statement {
        Statement::CopyIntoTable(copy) => {
            let bound = engine.bind_copy_plan(&handle, copy).await?;
            if bound.plan.transform.is_some() {
                let check = engine.check_of(&bound, &[], &[], CopyQuestion::Errors).await?;
                drop(engine.workers.run(&handle.group()?, &check).await?);
            }
            return Ok(bound.plan.evolution.is_none());
        }
        Statement::Mutation(mutation) if reads_only_tables(&mutation.relations) => {
            engine.describe_changes(&handle, mutation, false).await?;
        }
        Statement::Insert(insert) => {
            let table = engine.tables.resolve_table(&*engine.replica.local(), &handle, &insert.table).await?;
            target_columns(
                &engine.tables.schema_of(&table).await?,
                insert.columns.as_deref(),
                &insert.table,
            )?;
        }
        Statement::Transaction(_) | Statement::Set { .. } | Statement::TruncateTable { .. } => {
            return Ok(true);
        }
        _ => {}
    }
    if let Some(query) = source_query(&statement)
        && reads_only_tables(&query.relations)
    {
        engine.describe_query(&handle, query, None).await?;
    }
    Ok(Class::of(&statement).joins == Joins::WithTables)
}

/// The columns of files may differ by the time that the statement runs.
fn reads_only_tables(relations: &[RelationRef]) -> bool {
    use RelationTarget::{Stream, Table, Target};
    relations.iter().all(|relation| matches!(relation.target, Table(_) | Target(_) | Stream { .. }))
}
