//! Infers the parameter types of statements that are not queries, by describing the query that each of them contains.

use std::sync::Arc;

use arrow::datatypes::{DataType, Schema};
use stevedore_bind::names::target_columns;
use stevedore_bind::session::handle::{Description, StatementHandle, StatementKind};
use stevedore_parser::ast::{
    AnalyzedQuery, Call, Change, Insert, InsertSource, ProcedureStatement, Statement,
};
use stevedore_state::procedures;
use stevedore_types::plan_options::PlanOptions;
use stevedore_types::schema::Column;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, ErrorKind, Result};

use super::mutate::Changes;
use crate::core::Engine;

/// Leaves an error to the execution if the values of parameters may resolve it. They cannot resolve an error about a name.
pub(crate) fn defer_error(statement: &Statement, error: Error) -> Result<Description> {
    if statement.parameters() == 0 || error.kind() != ErrorKind::InvalidInput || error.subject().is_some() {
        return Err(error);
    }
    Ok(Description {
        // No columns are announced for this kind. The statement is described again when it has its values.
        kind: StatementKind::Dml,
        schema: Arc::new(Schema::empty()),
        parameters: vec![DataType::Utf8; statement.parameters()],
        pins: Default::default(),
        is_job: false,
        notes: Vec::new(),
    })
}

/// Replaces the strings among `types` with inferred types, if the client asks for that.
pub(crate) async fn refine(
    engine: &Engine,
    handle: &StatementHandle,
    statement: &Statement,
    types: &mut [DataType],
) -> Result<()> {
    let is_requested = PlanOptions::from_settings(&handle.settings)?.parameter_targets.is_some();
    if !is_requested || !types.contains(&DataType::Utf8) {
        return Ok(());
    }
    let inferred = match infer(engine, handle, statement).await {
        // Some statements can be planned only with their values. Running the others reports their mistakes.
        Err(error) if error.kind() == ErrorKind::InvalidInput => return Ok(()),
        inferred => inferred?,
    };
    for (ty, inferred) in types.iter_mut().zip(inferred) {
        if *ty == DataType::Utf8 {
            *ty = inferred;
        }
    }
    Ok(())
}

async fn infer(engine: &Engine, handle: &StatementHandle, statement: &Statement) -> Result<Vec<DataType>> {
    match statement {
        Statement::Insert(insert) => infer_insert(engine, handle, insert).await,
        Statement::Replace(replace) => infer_insert(engine, handle, &replace.insert).await,
        Statement::Mutation(mutation) | Statement::ExplainMutation { mutation, .. } => {
            let Changes { mut spec, schema, .. } = engine.changes(handle, mutation).await?;
            if !matches!(mutation.change, Change::Delete { .. }) {
                request_types(column_types(&schema.columns)).add_to(&mut spec.settings);
            }
            Ok(engine.workers.describe_with_parameters(&handle.group()?, &spec).await?.1)
        }
        Statement::CreateTable(create) => match &create.as_query {
            Some(query) => infer_query(engine, handle, query, &column_types(&create.columns)).await,
            None => Ok(Vec::new()),
        },
        Statement::SetVariables { query, .. } => infer_query(engine, handle, query, &[]).await,
        Statement::Unload(unload) => infer_query(engine, handle, &unload.query, &[]).await,
        Statement::Procedure(ProcedureStatement::Call(call)) => infer_call(engine, handle, call).await,
        _ => Ok(Vec::new()),
    }
}

fn request_types(targets: Vec<SqlType>) -> PlanOptions {
    PlanOptions { parameter_targets: Some(targets), ..PlanOptions::default() }
}

fn column_types<'a>(columns: impl IntoIterator<Item = &'a Column>) -> Vec<SqlType> {
    columns.into_iter().map(|column| column.ty.clone()).collect()
}

async fn infer_query(
    engine: &Engine,
    handle: &StatementHandle,
    query: &AnalyzedQuery,
    targets: &[SqlType],
) -> Result<Vec<DataType>> {
    let mut handle = handle.clone();
    request_types(targets.to_vec()).add_to(&mut handle.settings);
    Ok(Box::pin(engine.describe_query(&handle, query, None)).await?.parameters)
}

async fn infer_insert(engine: &Engine, handle: &StatementHandle, insert: &Insert) -> Result<Vec<DataType>> {
    // Such parameters already have the types of their columns.
    if matches!(&insert.source, InsertSource::Values { places, .. } if !places.contains(&None)) {
        return Ok(Vec::new());
    }
    let view = handle.state(&engine.replica).await?;
    let table = engine.tables.resolve_table(&*view, handle, &insert.table).await?;
    let schema = engine.tables.schema_of(&table).await?;
    let targets = column_types(target_columns(&schema, insert.columns.as_deref(), &insert.table)?);
    infer_query(engine, handle, insert.source.query(), &targets).await
}

async fn infer_call(engine: &Engine, handle: &StatementHandle, call: &Call) -> Result<Vec<DataType>> {
    let mut overloads = procedures::overloads(&*engine.access.seen(&handle.who).await?, &call.name)?;
    overloads.retain(|procedure| procedure.definition.parameters.len() == call.arguments.len());
    let targets: Vec<SqlType> = match overloads.as_slice() {
        [only] => {
            only.definition.parameters.iter().map(|(_, ty)| SqlType::parse(ty)).collect::<Result<_>>()?
        }
        _ => Vec::new(),
    };
    let arguments =
        StatementHandle { sql: format!("SELECT {}", call.arguments.join(", ")), ..handle.clone() };
    match engine.parse(&arguments)? {
        // A subquery is authorized only when the call runs.
        (Statement::Query(query), _) if query.relations.is_empty() => {
            infer_query(engine, handle, &query, &targets).await
        }
        _ => Ok(Vec::new()),
    }
}
