//! Binds CREATE TABLE … FROM CHANGES to the columns of its change table, and renders it again.

use std::collections::BTreeMap;

use iceberg::spec::TableMetadata;
use stevedore_iceberg::converted_fields::current_id;
use stevedore_parser::ast::{CreateKeyed, CreateTable, KeyedOption, duration_text};
use stevedore_parser::quote::identifier;
use stevedore_state::catalog::Table;
use stevedore_state::keyed::{self, DeleteWhen, KeyedCommand, KeyedDefinition, KeyedOptions, KeyedTable};
use stevedore_state::tasks;
use stevedore_state::view::ReadView;
use stevedore_tables::committer::seals::Seals;
use stevedore_tables::committer::{NewTable, constraints};
use stevedore_tables::context::Context;
use stevedore_types::ids::TableId;
use stevedore_types::schema::checks::Check;
use stevedore_types::schema::special_names::origin_column;
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, Result, quote};

pub use super::condition::with_current_names;
use super::field_ids::with_known_ids;
use super::guards::check_columns;
use crate::constraints::{RunOnWorker, compile_request};

/// Returns the definition, and the table with its columns.
pub async fn bind(
    context: &Context,
    create: &CreateKeyed,
    changes: &Table,
    settings: BTreeMap<String, String>,
    worker: &dyn RunOnWorker,
) -> Result<(KeyedDefinition, CreateTable)> {
    check_clauses(create)?;
    check_change_table(&*context.replica.local(), changes, create)?;
    let metadata = context.committer.load(&changes.metadata_location).await?;
    let schema = constraints::effective_schema(&metadata)?;
    let condition = |check: &Check| bind_condition(check, &schema);
    let partitions = create.table.partition_by.iter().map(|field| &field.column);
    let mut layout = field_ids(&schema, "PARTITION BY", partitions)?;
    layout.extend(field_ids(&schema, "CLUSTER BY", &create.table.cluster_key()?)?);
    let definition = KeyedDefinition {
        change_table: changes.id,
        key: field_ids(&schema, "ON", &create.key)?,
        sequence: field_ids(&schema, "SEQUENCE BY", &create.sequence)?,
        delete_when: create.delete_when.as_ref().map(condition).transpose()?,
        with_ties: create.with_ties,
        resync_by: field_ids(&schema, "RESYNC BY", &create.resync_by)?.pop(),
        resync_scope: field_ids(&schema, "FOR EACH", &create.resync_scope)?.pop(),
        unchanged_value: create.unchanged_value.clone(),
        partition: layout,
        settings,
    };
    if let Some((name, _)) =
        create.sequence.iter().zip(&definition.sequence).find(|(_, id)| definition.key.contains(id))
    {
        return Err(Error::invalid(format!("column '{name}' is in both ON and SEQUENCE BY")).about(name));
    }
    check_columns(&definition, &schema)?;
    let definition = with_known_ids(&*context.replica.local(), &definition, &metadata)?;
    Seals::load(&context.committer, changes).await?.check_definition(&definition)?;
    let mut columns: Vec<_> =
        schema.columns.into_iter().map(|column| Column { id: 0, default: None, ..column }).collect();
    columns.extend(definition.follows_all_rows().then(origin_column));
    if let Some(condition) = &create.delete_when {
        compile(condition, columns.clone(), worker).await?;
    }
    Ok((definition, CreateTable { columns, ..create.table.clone() }))
}

fn bind_condition(check: &Check, schema: &TableSchema) -> Result<DeleteWhen> {
    let fields = field_ids(schema, "DELETE WHEN", check.columns.iter().map(|column| &column.name))?;
    Ok(DeleteWhen { text: check.condition(schema, identifier), sql: check.sql.clone(), fields })
}

/// The command that gives a keyed table its first DELETE WHEN. `None` if it has that one already.
pub async fn add_delete_when(
    context: &Context,
    keyed: &KeyedTable,
    check: &Check,
    worker: &dyn RunOnWorker,
) -> Result<Option<KeyedCommand>> {
    if keyed.definition.follows_all_rows() {
        return Err(Error::invalid(
            "a follower has every row of its change table, so it cannot have DELETE WHEN",
        ));
    }
    let changes = keyed::record(&*context.replica.local(), keyed.definition.change_table)?;
    let metadata = context.committer.load(&changes.metadata_location).await?;
    let schema = constraints::effective_schema(&metadata)?;
    let condition = bind_condition(check, &schema)?;
    if let Some(known) = &keyed.definition.delete_when {
        if known.sql == condition.sql {
            return Ok(None);
        }
        return Err(Error::invalid(format!("the table already has DELETE WHEN {}", known.text))
            .hint("to change that, replace the table with CREATE OR REPLACE TABLE … FROM CHANGES"));
    }
    let definition = KeyedDefinition { delete_when: Some(condition.clone()), ..keyed.definition.clone() };
    Seals::load(&context.committer, &changes).await?.check_definition(&definition)?;
    let columns = schema.columns.into_iter().map(|column| Column { id: 0, default: None, ..column });
    compile(check, columns.collect(), worker).await?;
    Ok(Some(KeyedCommand::AddDeleteWhen { table: keyed.table, condition, schema_id: changes.schema_id }))
}

fn check_clauses(create: &CreateKeyed) -> Result<()> {
    if create.follows_all_rows() {
        check_follower_options(&create.options)?;
    }
    if create.unchanged_value.is_some() && create.with_ties {
        return Err(Error::invalid("UNCHANGED VALUE cannot be combined with WITH TIES")
            .hint("omit one: under WITH TIES, a row has no earlier version"));
    }
    Ok(())
}

/// Checks the options that a statement gives a follower.
pub fn check_follower_options(options: &[KeyedOption]) -> Result<()> {
    if options.iter().any(|option| matches!(option, KeyedOption::ChangeRetention(Some(_)))) {
        return Err(Error::invalid("a table that follows all rows takes no CHANGE_RETENTION")
            .hint("omit it: no row supersedes another, so it would delete nothing"));
    }
    Ok(())
}

fn check_change_table(view: &dyn ReadView, table: &Table, create: &CreateKeyed) -> Result<()> {
    if table.is_external() {
        return Err(Error::not_supported("a change table in an external catalog")
            .hint("load the changes into the default catalog; the keyed table can be external"));
    }
    let Some(keyed) = keyed::keyed_table(view, table.id)? else { return Ok(()) };
    if create.follows_all_rows() && !keyed.definition.follows_all_rows() {
        return Ok(());
    }
    let changes = keyed::sql_name(view, keyed.definition.change_table)?;
    Err(Error::invalid(format!("'{}' is a keyed table, and cannot be a change table", table.name))
        .about(&table.name)
        .hint(format!("several keyed tables can share one: FROM CHANGES {changes}")))
}

fn field_ids<'a>(
    schema: &TableSchema,
    clause: &str,
    names: impl IntoIterator<Item = &'a String>,
) -> Result<Vec<i32>> {
    let id = |name: &String| {
        let similar =
            || schema.columns.iter().find(|column| column.name.to_lowercase() == name.to_lowercase());
        let missing =
            || Error::invalid(format!("{clause}: the change table has no column '{name}'")).about(name);
        schema.column(name).or_else(similar).map(|column| column.id).ok_or_else(missing)
    };
    names.into_iter().map(id).collect()
}

/// A worker checks that the condition is boolean and deterministic, as it does for a constraint.
async fn compile(condition: &Check, columns: Vec<Column>, worker: &dyn RunOnWorker) -> Result<()> {
    let schema = TableSchema { columns };
    let mut table =
        NewTable { location: String::new(), schema, partition_by: Vec::new(), properties: [].into() };
    let check = Check { name: "delete_when".to_owned(), ..condition.clone() };
    let request = compile_request(&constraints::add_to_new(&mut table, "", vec![check])?, "")?;
    let renamed = |text: &str| text.replace("CHECK constraint 'delete_when'", "DELETE WHEN");
    worker.run(request).await.map_err(|error| error.reworded(renamed))
}

pub fn with_options(
    view: &dyn ReadView,
    mut options: KeyedOptions,
    given: &[KeyedOption],
) -> Result<KeyedOptions> {
    for option in given {
        match option {
            KeyedOption::MaxDelay(ms) => options.max_delay_ms = *ms,
            KeyedOption::ChangeRetention(ms) => options.change_retention_ms = *ms,
            KeyedOption::ErrorIntegration(name) => {
                let exists = |name: &str| tasks::integration(view, name).map(|found| found.is_some());
                options.error_integration = name.as_ref().map(|name| name.resolve(exists)).transpose()?;
            }
            KeyedOption::Warehouse(name) => {
                options.warehouse = WorkerGroup::parse(name).map_err(|error| error.about(name))?;
            }
        }
    }
    Ok(options)
}

/// What SHOW CREATE TABLE has in place of the columns. FROM CHANGES names `followed`.
pub async fn clauses(
    context: &Context,
    KeyedTable { definition, options, .. }: &KeyedTable,
    followed: TableId,
) -> Result<String> {
    let changes = keyed::record(&*context.replica.local(), definition.change_table)?;
    let metadata = context.committer.head(&changes.metadata_location).await?;
    let list = |clause: &str, ids: &[i32]| {
        let names: Vec<String> = current_names(&metadata, ids).iter().map(|name| identifier(name)).collect();
        (!names.is_empty()).then(|| format!("{clause} ({})", names.join(", ")))
    };
    let KeyedOptions { max_delay_ms, change_retention_ms, error_integration, warehouse } = options;
    let clauses = [
        Some(format!("FROM CHANGES {}", keyed::sql_name(&*context.replica.local(), followed)?)),
        list("ON", &definition.key),
        list("SEQUENCE BY", &definition.sequence),
        definition.with_ties.then(|| "WITH TIES".to_owned()),
        definition
            .delete_when
            .as_ref()
            .map(|when| format!("DELETE WHEN {}", with_current_names(when, &metadata).text)),
        list("RESYNC BY", definition.resync_by.as_slice()),
        list("FOR EACH", definition.resync_scope.as_slice()),
        definition.unchanged_value.as_ref().map(|text| format!("UNCHANGED VALUE {}", quote::literal(text))),
        max_delay_ms.map(|ms| format!("MAX_DELAY = {}", duration_text(ms))),
        change_retention_ms.map(|ms| format!("CHANGE_RETENTION = {}", duration_text(ms))),
        error_integration.as_ref().map(|name| format!("ERROR_INTEGRATION = {}", identifier(name))),
        (!warehouse.is_default()).then(|| format!("WAREHOUSE = {}", quote::literal(warehouse.as_str()))),
    ];
    Ok(clauses.into_iter().flatten().collect::<Vec<_>>().join(" "))
}

/// The names that the fields of a definition have in this version of the change table.
pub fn current_names(changes: &TableMetadata, ids: &[i32]) -> Vec<String> {
    let mut names = Vec::new();
    for id in ids.iter().map(|id| current_id(changes, *id)) {
        let mut schemas = std::iter::once(changes.current_schema()).chain(changes.schemas_iter());
        names.push(schemas.find_map(|schema| schema.name_by_field_id(id)).unwrap_or("?").to_owned());
    }
    names
}
