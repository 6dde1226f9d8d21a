//! REPLACE INTO, as a MERGE that deletes the rows with the source's keys and inserts the source's rows.
//!
//! Each source row enters the MERGE twice. One copy deletes the rows that it matches, however many there are. The other copy
//! matches nothing and is inserted. So no slice needs to know what another slice has matched.

use stevedore_bind::columns::statements::REPLACE;
use stevedore_bind::execution::Execution;
use stevedore_bind::names::target_columns;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_parser::ast::{
    Change, InsertSource, MergeAction, MergeClause, Mutation, RelationRef, RelationTarget, Replace,
};
use stevedore_state::jobs::JobSpec;
use stevedore_types::ids::JobId;
use stevedore_types::quote::{self, worker_name};
use stevedore_types::schema::Column;
use stevedore_types::{Error, Result};

use super::changes_sql::value_of;
use super::rows_changed;
use crate::core::Engine;

/// The target's relation.
const TARGET: &str = "__rel_target";

impl Engine {
    pub(crate) async fn replace(&self, handle: &StatementHandle, replace: &Replace) -> Result<Execution> {
        let job = self
            .change_rows(handle, &replace.insert.table, &|id| {
                Box::pin(self.bind_replace(handle, id, replace))
            })
            .await?;
        Ok(Execution::rows(REPLACE, &[vec![job.rows.into(), job.rows_deleted.into()]])?
            .with_affected(rows_changed(&job)))
    }

    pub(crate) async fn bind_replace(
        &self,
        handle: &StatementHandle,
        job: JobId,
        replace: &Replace,
    ) -> Result<JobSpec> {
        let insert = &replace.insert;
        self.wait_for_column_rewrite(handle, &insert.table).await?;
        let view = handle.state(&self.replica).await?;
        let table = self.tables.resolve_table(&*view, handle, &insert.table).await?;
        let schema = self.tables.schema_of(&table).await?;
        let columns = target_columns(&schema, insert.columns.as_deref(), &insert.table)?;
        let keys = target_columns(&schema, Some(&replace.keys), &insert.table)?;
        let names: Vec<String> = match &insert.source {
            InsertSource::Values { width, .. } => {
                check_width(replace, *width, columns.len())?;
                columns.iter().map(|column| column.name.to_lowercase()).collect()
            }
            InsertSource::Select(query) => {
                let (result, ..) = self.query_schema(handle, query).await?;
                result.fields().iter().map(|field| field.name().to_lowercase()).collect()
            }
        };
        self.bind_mutation(handle, job, &as_merge(replace, &names, &columns, &keys)?).await
    }
}

fn check_width(replace: &Replace, values: usize, columns: usize) -> Result<()> {
    if values == columns {
        return Ok(());
    }
    Err(Error::invalid(format!("the rows have {values} values, but the target has {columns} columns"))
        .hint(format!("list the target columns: REPLACE INTO {} (…) ON (…) …", replace.insert.table)))
}

fn list(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join(", ")
}

/// The name of the source's value for a column.
fn value_name(column: &Column) -> String {
    format!("__col_value_{}", column.id)
}

/// `names` are the columns of the source, in lower case.
fn as_merge(replace: &Replace, names: &[String], columns: &[&Column], keys: &[&Column]) -> Result<Mutation> {
    if let Some(key) = keys.iter().find(|key| !columns.iter().any(|column| column.id == key.id)) {
        let error = Error::invalid(format!("key column '{}' is not in the column list", key.name));
        return Err(error.about(&key.name).hint("every column after ON needs a value"));
    }
    let (rows, key) = (cast_rows(replace, names, columns)?, list(keys.iter().map(|key| value_name(key))));
    let source = format!(
        "(SELECT * FROM (VALUES (true), (false)) AS copies (__col_deletes) CROSS JOIN (SELECT * FROM \
         (SELECT *, row_number() OVER (PARTITION BY {key}) AS __col_number FROM ({rows}) AS cast_rows) AS numbered \
         WHERE __reject_duplicate(__col_number, {key}) IS NULL) AS unique_rows) AS s"
    );
    let matches = |key: &&Column| {
        format!("t.{} = CASE WHEN s.__col_deletes THEN s.{} END", worker_name(&key.name), value_name(key))
    };
    let on = keys.iter().map(matches).collect::<Vec<_>>().join(" AND ");
    let insert = MergeAction::Insert {
        columns: Some(columns.iter().map(|column| column.name.clone()).collect()),
        values: columns.iter().map(|column| Some(format!("s.{}", value_name(column)))).collect(),
    };
    let clauses = vec![
        MergeClause { condition: None, action: MergeAction::Delete },
        MergeClause { condition: Some("(s.__col_kept AND NOT s.__col_deletes)".to_owned()), action: insert },
    ];
    let (table, query) = (replace.insert.table.clone(), replace.insert.source.query());
    let target = RelationRef { name: TARGET.to_owned(), target: RelationTarget::Target(table.clone()) };
    Ok(Mutation {
        table,
        target: TARGET.to_owned(),
        alias: "t".to_owned(),
        relations: query.relations.iter().cloned().chain([target]).collect(),
        parameters: query.parameters,
        repeatable: replace.repeatable,
        change: Change::Merge { source, source_alias: "s".to_owned(), on, clauses },
    })
}

/// The query of the source's values in the types of their columns, and of whether DELETE WHEN keeps each row.
fn cast_rows(replace: &Replace, names: &[String], columns: &[&Column]) -> Result<String> {
    let is_tested = |name: &String| replace.delete_columns.contains(name);
    if let Some(name) =
        replace.delete_columns.iter().find(|tested| names.iter().filter(|name| name == tested).count() != 1)
    {
        let error =
            Error::invalid(format!("'{name}' in DELETE WHEN must name exactly one column of the source"));
        return Err(error.about(name).hint(format!("its columns are {}", names.join(", "))));
    }
    let alias = |(index, name)| if is_tested(name) { worker_name(name) } else { format!("__col_{index}") };
    let aliases: Vec<String> = names.iter().enumerate().map(alias).collect();
    // In a source that is wider than the target, the tested columns that the target lacks are not stored.
    let is_flag =
        |name: &String| is_tested(name) && columns.iter().all(|column| column.name.to_lowercase() != *name);
    let stored = aliases.iter().zip(names).filter(|(_, name)| names.len() <= columns.len() || !is_flag(name));
    check_width(replace, stored.clone().count(), columns.len())?;
    let values =
        list(stored.zip(columns).map(|((alias, _), column)| {
            format!("{} AS {}", value_of(column, Some(alias)), value_name(column))
        }));
    let from = match &replace.insert.source {
        InsertSource::Select(query) => format!("({}) AS given ({})", query.sql, aliases.join(", ")),
        InsertSource::Values { query, .. } => {
            let typed = |(alias, column): (&String, &&Column)| {
                format!("{alias} {}", quote::name(&column.ty.to_string()))
            };
            format!("({}) AS __col_values ({})", query.sql, list(aliases.iter().zip(columns).map(typed)))
        }
    };
    let deleted = replace.delete_when.as_deref().unwrap_or("false");
    Ok(format!("SELECT {values}, __cast({deleted}, 'BOOLEAN') IS NOT TRUE AS __col_kept FROM {from}"))
}
