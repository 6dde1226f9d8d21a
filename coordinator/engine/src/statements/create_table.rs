//! CREATE TABLE, including LIKE and AS. The first metadata file is written before the table is added to the catalog.

use std::collections::{BTreeMap, HashSet};

use stevedore_access::{Need, Needs, On};
use stevedore_bind::columns::system::is_virtual_database;
use stevedore_bind::execution::Execution;
use stevedore_bind::external::{ResolvedTable, external_name};
use stevedore_bind::names::{existing_database, mode_flags, no_database, qualified};
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::proposal::Proposal;
use stevedore_cluster::security::audit::Entry;
use stevedore_definitions::tables::partition_fields;
use stevedore_jobs::planner::plan::JobPlan;
use stevedore_parser::ast::{CreateMode, CreateTable};
use stevedore_state::command::{Command, NewTable, TableContents};
use stevedore_state::jobs::{self, JobKind, JobSpec};
use stevedore_state::{CommandResult, catalog};
use stevedore_tables::committer;
use stevedore_tables::committer::{Created, check_column_name, constraints, layout, options};
use stevedore_tables::new_table::NewTablePlan;
use stevedore_tables::staging::table_location;
use stevedore_types::diagnostic::Code;
use stevedore_types::ids::JobId;
use stevedore_types::plan_options::PlanOptions;
use stevedore_types::privilege::Privilege;
use stevedore_types::schema::field_options::FieldOptions;
use stevedore_types::schema::special_names::readable_names;
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, ErrorKind, Result};

use super::external_tables::is_maintenance_option;
use crate::core::Engine;
use crate::jobs::query_job;
use crate::query::empty_locations::RowChange;
use crate::query::query_plan;
use crate::query::stage_checks::{Target, check_stage_reads};
use crate::query::streams::consumed;

/// Validates a new table, and returns it without a location, and its options.
pub(super) fn definition(
    create: &CreateTable,
    columns: Vec<Column>,
) -> Result<(committer::NewTable, BTreeMap<String, String>)> {
    if columns.is_empty() {
        return Err(Error::invalid("a table needs at least one column"));
    }
    for column in &columns {
        check_column_name(&column.name)?;
    }
    let partition_by = create.partition_by.iter().map(layout::partition_field).collect();
    let options = options::checked(&create.options)?;
    let new = committer::NewTable {
        location: String::new(),
        schema: TableSchema { columns },
        partition_by,
        properties: options::iceberg_properties(&options),
    };
    Ok((new, options))
}

/// Applies IF NOT EXISTS to the result of creating an external table.
pub(super) fn unless_existing<T>(created: Result<T>, create: &CreateTable) -> Result<Option<T>> {
    match created {
        Err(error) if error.kind() == ErrorKind::AlreadyExists && create.mode == CreateMode::IfNotExists => {
            Ok(None)
        }
        created => created.map(Some),
    }
}

impl Engine {
    /// Writes the first metadata file of a table.
    pub(crate) async fn write_new_table(
        &self,
        handle: &StatementHandle,
        create: &CreateTable,
        database: &str,
        columns: Vec<Column>,
    ) -> Result<(Created, BTreeMap<String, String>)> {
        if is_virtual_database(database) {
            return Err(Error::denied(format!("database '{database}' is read-only")));
        }
        let (mut new, options) = definition(create, columns)?;
        self.add_constraints(handle, create, &mut new).await?;
        let view = self.replica.local();
        existing_database(&*view, database)?;
        let database = catalog::database(&*view, database)?.ok_or_else(|| no_database(database))?;
        new.location = table_location(&*view, self.stores.warehouse(), &database, &create.table.name)?;
        drop(view);
        Ok((self.committer.create_table(&new, &create.cluster_key()?).await?, options))
    }

    pub(crate) async fn create_table(
        &self,
        handle: &StatementHandle,
        create: &CreateTable,
    ) -> Result<Execution> {
        let (database, name) = qualified(handle, &create.table);
        let view = self.replica.read().await?;
        let external = external_name(&*view, handle, &create.table)?;
        if external.is_none() {
            existing_database(&*view, &database)?;
        }
        if catalog::table(&*view, &database, &name)?.is_some() && create.mode == CreateMode::IfNotExists {
            return Ok(Execution::nothing());
        }
        let mut alike = match &create.like {
            Some(like) => {
                Some(self.expand_like(&self.tables.resolve_table(&*view, handle, like).await?, create).await?)
            }
            None => None,
        };
        if let Some(name) = external {
            if let Some(alike) = &mut alike {
                alike.options.retain(|(name, _)| !is_maintenance_option(name));
                alike.cluster_by.clear();
            }
            let create = alike.as_ref().unwrap_or(create);
            unless_existing(
                self.create_external_table(handle, name, create, create.columns.clone()).await,
                create,
            )?;
            return Ok(Execution::nothing());
        }
        self.propose_table(handle, alike.as_ref().unwrap_or(create), Command::CreateTable).await?;
        Ok(Execution::nothing())
    }

    /// Writes a table with the declared columns, and returns its entry for the catalog.
    pub(super) async fn write_empty_table(
        &self,
        handle: &StatementHandle,
        create: &CreateTable,
    ) -> Result<NewTable> {
        let (database, name) = qualified(handle, &create.table);
        let (if_not_exists, or_replace) = mode_flags(create.mode);
        let (created, options) =
            self.write_new_table(handle, create, &database, create.columns.clone()).await?;
        Ok(NewTable {
            database,
            name,
            uuid: created.metadata.uuid(),
            metadata_location: created.metadata_location,
            schema_id: created.metadata.current_schema_id(),
            spec_id: created.metadata.default_partition_spec_id(),
            comment: create.comment.clone().unwrap_or_default(),
            transient: create.transient,
            options,
            if_not_exists,
            or_replace,
            contents: TableContents::default(),
        })
    }

    /// Writes an empty table, and proposes the command that adds it to the catalog.
    pub(super) async fn propose_table(
        &self,
        handle: &StatementHandle,
        create: &CreateTable,
        command: impl FnOnce(NewTable) -> Command,
    ) -> Result<CommandResult> {
        let table = self.write_empty_table(handle, create).await?;
        let metadata_location = table.metadata_location.clone();
        let proposal = self.proposer.submit_command(handle, command(table)).await;
        if let Proposal::NotApplied(_) = proposal {
            self.committer.discard_files(&[metadata_location]).await;
        }
        proposal.into_result()
    }

    /// Expands CREATE TABLE … LIKE with the definition of the other table.
    async fn expand_like(&self, like: &ResolvedTable, create: &CreateTable) -> Result<CreateTable> {
        let metadata = self.tables.metadata_of(like).await?;
        let columns = TableSchema::from_metadata(&metadata)?.columns;
        Ok(CreateTable {
            partition_by: partition_fields(&metadata, &columns),
            cluster_by: layout::cluster_key(&metadata)
                .iter()
                .map(|name| catalog::quoted_name(name))
                .collect(),
            columns: columns.iter().map(|column| Column { id: 0, ..column.clone() }).collect(),
            options: like.options.clone().into_iter().collect(),
            checks: constraints::for_copy_of(&metadata)?,
            field_options: FieldOptions::from_properties(metadata.properties(), &TableSchema { columns }),
            ..create.clone()
        })
    }

    pub(crate) async fn create_table_as(
        &self,
        handle: &StatementHandle,
        create: &CreateTable,
    ) -> Result<Execution> {
        let (database, name) = qualified(handle, &create.table);
        let (if_not_exists, or_replace) = mode_flags(create.mode);
        // Release the view before waiting for the job.
        let (known, is_there) = {
            let view = self.replica.read().await?;
            let known = jobs::job(&*view, JobId(handle.id))?.is_some();
            (known, catalog::table(&*view, &database, &name)?.is_some())
        };
        if !known && is_there {
            if if_not_exists {
                return Ok(Execution::nothing());
            }
            if !or_replace {
                return Err(Error::already_exists(format!("table '{database}.{name}' already exists"))
                    .diagnosed(Code::EXISTING_TABLE)
                    .about(&name)
                    .hint("use OR REPLACE or IF NOT EXISTS"));
            }
        }
        if !known {
            let Some(spec) = unless_existing(self.bind_create_table_as(handle, create).await, create)? else {
                return Ok(Execution::nothing());
            };
            self.create_job(JobId(handle.id), spec).await?;
        }
        let job = self.job_result(JobId(handle.id)).await?;
        let rows = job.committed.as_ref().map_or(0, |summary| summary.rows);
        Ok(Execution::nothing().with_affected(rows as i64))
    }

    pub(crate) async fn bind_create_table_as(
        &self,
        handle: &StatementHandle,
        create: &CreateTable,
    ) -> Result<JobSpec> {
        let Some(query) = &create.as_query else {
            return Err(Error::internal("CREATE TABLE without AS does not run as a job"));
        };
        let view = self.replica.read().await?;
        let (database, name) = qualified(handle, &create.table);
        let external = external_name(&*view, handle, &create.table)?;
        if external.is_none() {
            existing_database(&*view, &database)?;
        }
        let (mut describing, mut filling, infers) =
            (handle.clone(), handle.clone(), create.columns.is_empty());
        PlanOptions { infers_field_types: infers, ..PlanOptions::default() }.add_to(&mut describing.settings);
        PlanOptions { stores_inferred_types: infers, ..PlanOptions::default() }.add_to(&mut filling.settings);
        let (schema, relations, spec) = self.query_schema(&describing, query).await?;
        let (if_not_exists, or_replace) = mode_flags(create.mode);
        let replaced = if or_replace { catalog::table(&*view, &database, &name)? } else { None };
        let target = replaced.as_ref().map(|table| Target { table, change: RowChange::Overwrite });
        check_stage_reads(self, handle, &spec, &relations, target).await?;
        let mut columns = columns_of_query(&schema, &create.columns)?;
        let names = readable_names(columns.iter().map(|column| column.name.as_str()));
        columns.iter_mut().zip(names).for_each(|(column, name)| column.name = name);
        if let Some(name) = external {
            if !consumed(&relations).is_empty() {
                return Err(Error::not_supported("consuming a stream into an external table"));
            }
            let table = self.create_external_table(handle, name, create, columns).await?;
            let table = ResolvedTable::external(&*view, table)?;
            let field_ids =
                self.tables.schema_of(&table).await?.columns.iter().map(|column| column.id).collect();
            let plan = query_plan(&filling, query.sql.clone(), relations, field_ids, None);
            return self.insert_job(handle, &database, table, plan).await;
        }
        let (created, options) = self.write_new_table(handle, create, &database, columns).await?;
        let field_ids = created.schema.columns.iter().map(|column| column.id).collect();
        let new_table = NewTablePlan {
            database: database.clone(),
            name: name.clone(),
            metadata_location: created.metadata_location.clone(),
            comment: create.comment.clone().unwrap_or_default(),
            transient: create.transient,
            options,
            if_not_exists,
            or_replace,
        };
        let consumes = consumed(&relations);
        let plan = query_plan(&filling, query.sql.clone(), relations, field_ids, Some(new_table));
        let plan = self.store_plan(JobId(handle.id), JobPlan::Query(Box::new(plan))).await?;
        if or_replace && handle.asked_by.is_some() {
            // The table may have been created while the query was planned.
            let needs = Needs(vec![Need::Replacing(Privilege::Drop, On::Relation(create.table.clone()))]);
            self.access.require(handle, &needs, &mut Entry::default()).await?;
        }
        Ok(JobSpec {
            table_name: format!("{database}.{name}"),
            schema_id: created.metadata.current_schema_id(),
            spec_id: created.metadata.default_partition_spec_id(),
            consumes,
            ..query_job(JobKind::CreateTableAs, handle, plan)?
        })
    }
}

/// The columns of CREATE TABLE AS: the declared ones, or else the query's.
pub(crate) fn columns_of_query(
    schema: &arrow::datatypes::Schema,
    declared: &[Column],
) -> Result<Vec<Column>> {
    if !declared.is_empty() {
        if declared.len() != schema.fields().len() {
            return Err(Error::invalid(format!(
                "{} columns are declared, but the query returns {}",
                declared.len(),
                schema.fields().len()
            )));
        }
        return Ok(declared.to_vec());
    }
    let mut columns: Vec<Column> = Vec::with_capacity(schema.fields().len());
    let mut seen = HashSet::new();
    for field in schema.fields() {
        if !seen.insert(field.name().to_ascii_lowercase()) {
            return Err(Error::invalid(format!("the query returns two columns named '{}'", field.name()))
                .hint("give them distinct names with AS"));
        }
        columns.push(Column {
            id: 0,
            name: field.name().clone(),
            ty: SqlType::from_arrow_field(field)
                .map_err(|e| e.context(format!("column '{}'", field.name())))?,
            nullable: true,
            default: None,
            comment: None,
        });
    }
    Ok(columns)
}
