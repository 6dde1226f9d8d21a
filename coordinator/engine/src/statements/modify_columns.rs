//! ALTER TABLE MODIFY COLUMN: a change of metadata if Iceberg can promote the types, otherwise a job that rewrites the table.

use std::collections::BTreeMap;

use futures::FutureExt;
use iceberg::spec::TableMetadata;
use stevedore_access::Needs;
use stevedore_bind::execution::Execution;
use stevedore_bind::external::ResolvedTable;
use stevedore_bind::names::qualified;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::security::audit::Entry;
use stevedore_detect::remembered::stored_format;
use stevedore_jobs::keyed::type_change::{check_followers, refresh_followers};
use stevedore_jobs::planner::plan::{ColumnRewritePlan, JobPlan};
use stevedore_parser::ast::{ConstraintChange, ObjectRef};
use stevedore_parser::stored_default;
use stevedore_state::jobs::{self, JobKind, JobSpec};
use stevedore_state::view::ReadView;
use stevedore_state::{catalog, keyed};
use stevedore_tables::committer::new_defaults::needs_rewrite;
use stevedore_tables::committer::options::LOAD_FORMAT;
use stevedore_tables::committer::{adds_not_null, converted_columns};
use stevedore_types::diagnostic::Code;
use stevedore_types::ids::{JobId, TableId};
use stevedore_types::plan_options::PlanOptions;
use stevedore_types::privilege::Privilege;
use stevedore_types::schema::field_options::FieldOptions;
use stevedore_types::schema::{Column, ColumnChange, TableSchema};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result, quote};

use super::add_column::{FILLING, check_rewrite};
use super::alter_table::TableEdit;
use super::conversion_hints;
use super::conversion_streams::check_streams;
use crate::core::Engine;
use crate::jobs::query_job;

const REWRITE: &str = "a type change that rewrites the table";
/// To a user without privileges on it, the change table does not exist.
const NEEDS_ALTER: &str = "as a user with ALTER on its change table";
/// The column changes of a statement, and how it converts values.
pub(super) struct RewriteRequest<'a> {
    pub(super) name: &'a ObjectRef,
    pub(super) changes: &'a [ColumnChange],
    /// The columns that the statement adds. They are part of the rewrite if the existing rows need a default.
    pub(super) added: &'a [Column],
    /// The columns with USING, whose values may change as in CAST.
    pub(super) lossy_columns: &'a [String],
    /// The LOAD_FORMAT that the statement gives the table.
    pub(super) new_load_format: Option<&'a str>,
}

impl RewriteRequest<'_> {
    /// Empty if there is none.
    pub(super) fn load_format<'a>(&'a self, table_options: &'a BTreeMap<String, String>) -> &'a str {
        let current = table_options.get(LOAD_FORMAT).map(String::as_str);
        self.new_load_format.or(current).unwrap_or_default().trim()
    }
}

impl Engine {
    pub(crate) async fn modify_columns(
        &self,
        handle: &StatementHandle,
        name: &ObjectRef,
        if_exists: bool,
        changes: Vec<ColumnChange>,
        lossy_columns: &[String],
    ) -> Result<Execution> {
        let request =
            RewriteRequest { name, changes: &changes, added: &[], lossy_columns, new_load_format: None };
        if !self.job_exists(handle).await? {
            self.wait_for_column_rewrite(handle, name).await?;
            let Some(table) = self.table_to_alter(handle, name, if_exists).await? else {
                return Ok(Execution::nothing());
            };
            check_not_keyed(&*self.replica.local(), table.id, &request)?;
            let metadata = self.tables.metadata_of(&table).await?;
            let Some(plan) = plan_rewrite(self, handle, &request, &table, &metadata).await? else {
                if adds_not_null(&metadata, &changes)? {
                    let change = ConstraintChange::ModifyColumns {
                        changes,
                        field_options: FieldOptions::default(),
                        lossy_columns: Vec::new(),
                    };
                    return self.alter_constraints(handle, name, if_exists, &change).boxed().await;
                }
                return self.alter_columns(handle, name, if_exists, TableEdit::ModifyColumns(changes)).await;
            };
            start_rewrite(self, handle, name, &table, plan).await?;
        }
        finish_rewrite(self, handle, &request).await.map(|()| Execution::nothing())
    }

    /// Lets a statement that writes to a table start with the column types that a running rewrite is about to commit.
    pub(crate) async fn wait_for_column_rewrite(
        &self,
        handle: &StatementHandle,
        table: &ObjectRef,
    ) -> Result<()> {
        let (database, name) = qualified(handle, table);
        let Some(table) = catalog::table(&*self.replica.local(), &database, &name)? else { return Ok(()) };
        let live = jobs::live_jobs_of_table(&*self.replica.local(), table.id)?;
        for id in live {
            // A transaction would see the old types anyway.
            if handle.transaction.is_none()
                && jobs::job(&*self.replica.local(), id)?.is_some_and(|job| job.kind == JobKind::AlterTable)
            {
                self.replica.wait_for_job(id).await?;
            }
        }
        Ok(())
    }
}

/// Refuses to change a keyed table, and names the statement for its change table.
fn check_not_keyed(view: &dyn ReadView, table: TableId, request: &RewriteRequest<'_>) -> Result<()> {
    let Some(definition) = keyed::keyed_table(view, table)?.map(|keyed| keyed.definition) else {
        return Ok(());
    };
    let change_table = keyed::sql_name(view, definition.change_table)?;
    let hint = if request.lossy_columns.is_empty() {
        let columns: Vec<String> = request.changes.iter().map(format_change).collect();
        format!("{NEEDS_ALTER}, run ALTER TABLE {change_table} MODIFY COLUMN {}", columns.join(", "))
    } else {
        format!("{NEEDS_ALTER}, run this statement on {change_table}")
    };
    keyed::check_writable(view, table).map_err(|error| error.hint(hint))
}

fn format_change(change: &ColumnChange) -> String {
    let mut parts = vec![quote::identifier(&change.name)];
    parts.extend(change.ty.as_ref().map(ToString::to_string));
    parts.extend(change.nullable.map(|nullable| if nullable { "NULL" } else { "NOT NULL" }.to_owned()));
    parts.extend(change.default.as_ref().map(|sql| format!("DEFAULT {}", stored_default::in_dialect(sql))));
    parts.extend(change.comment.as_ref().map(|comment| format!("COMMENT {}", quote::literal(comment))));
    parts.join(" ")
}

/// Making a column NOT NULL reads its rows on a worker.
pub(super) async fn authorize_null_check(
    engine: &Engine,
    handle: &StatementHandle,
    metadata: &TableMetadata,
    changes: &[ColumnChange],
) -> Result<()> {
    if adds_not_null(metadata, changes)? {
        let mut needs = Needs::default();
        needs.warehouse(handle.group()?.as_str());
        engine.access.require(handle, &needs, &mut Entry::default()).await?;
    }
    Ok(())
}

/// Authorizes and checks the changes, and changes nothing. Returns `None` if no rewrite is needed.
pub(super) async fn plan_rewrite(
    engine: &Engine,
    handle: &StatementHandle,
    request: &RewriteRequest<'_>,
    table: &ResolvedTable,
    metadata: &TableMetadata,
) -> Result<Option<ColumnRewritePlan>> {
    let changes = request.changes;
    let columns = converted_columns(metadata, changes)?;
    let added = if needs_rewrite(metadata, request.added) { request.added.to_vec() } else { Vec::new() };
    if columns.is_empty() && added.is_empty() {
        return Ok(None);
    }
    keyed::check_writable(&*engine.replica.local(), table.id)?;
    if !added.is_empty() {
        check_rewrite(engine, table, metadata)?;
    }
    if table.external.is_some() {
        return Err(Error::not_supported(format!("{REWRITE}, in an external catalog"))
            .hint("add a column and fill it, or load a table of Stevedore's own, which an external table follows FROM CHANGES"));
    }
    let mut needs = Needs::default();
    // An error shows the value that does not fit.
    if !columns.is_empty() {
        needs.relation(Privilege::Select, request.name);
    }
    needs.warehouse(handle.group()?.as_str());
    engine
        .access
        .require(handle, &needs, &mut Entry::default())
        .await
        .map_err(|error| error.context(if columns.is_empty() { FILLING } else { REWRITE }))?;

    let mut options = PlanOptions { lossy_columns: request.lossy_columns.to_vec(), ..PlanOptions::default() };
    let schema = TableSchema::from_metadata(metadata)?;
    let is_string = |new: &Column| schema.column(&new.name).is_some_and(|old| old.ty == SqlType::String);
    let load_format = request.load_format(&table.options);
    if !load_format.is_empty() && columns.iter().any(is_string) {
        let format = stored_format(load_format).map_err(|error| with_format_remedy(&error))?;
        options.text_format = Some(serde_json::json!(format).to_string());
    }
    let mut settings = handle.settings.clone();
    super::copy::timezone::inherit(&mut settings, &table.options)?;
    options.add_to(&mut settings);
    let plan = ColumnRewritePlan {
        table: table.id,
        changes: changes.to_vec(),
        added,
        base_snapshot: metadata.current_snapshot_id(),
        parts: engine.parts_of(metadata, None),
        settings,
    };
    let converted = plan.preview(metadata)?;
    check_followers(&engine.context(), table.id, metadata, &converted).await?;
    Ok(Some(plan))
}

/// Keeps the parser's hint, which may name the option that was meant.
fn with_format_remedy(error: &Error) -> Error {
    let remedy = "correct it, or clear it with ALTER TABLE … SET LOAD_FORMAT = ''";
    let hint = error.hint_text().map_or_else(|| remedy.to_owned(), |hint| format!("{remedy}; {hint}"));
    error.clone().hint(hint)
}

/// Creates the job, which has the statement's id.
pub(super) async fn start_rewrite(
    engine: &Engine,
    handle: &StatementHandle,
    name: &ObjectRef,
    table: &ResolvedTable,
    mut plan: ColumnRewritePlan,
) -> Result<()> {
    refresh_followers(&engine.context(), table.id).await?;
    plan.skip_empty_columns(&engine.context(), &engine.tables.metadata_of(table).await?).await?;
    check_streams(engine, handle, table, &plan.changes).boxed().await?;
    let plan = engine.store_plan(JobId(handle.id), JobPlan::ColumnRewrite(Box::new(plan))).await?;
    let spec = JobSpec {
        table: Some(table.id),
        table_name: format!("{}.{}", qualified(handle, name).0, table.name),
        epoch: table.epoch,
        schema_id: table.schema_id,
        spec_id: table.spec_id,
        transaction: None,
        ..query_job(JobKind::AlterTable, handle, plan)?
    };
    engine.create_job(JobId(handle.id), spec).await.map(drop)
}

/// Waits for the job, and adds a remedy if it has rejected a value.
pub(super) async fn finish_rewrite(
    engine: &Engine,
    handle: &StatementHandle,
    request: &RewriteRequest<'_>,
) -> Result<()> {
    let Err(error) = engine.job_result(JobId(handle.id)).await else {
        return Ok(());
    };
    let Some(rejected) = error.diagnostic().filter(|found| found.code == Code::INVALID_VALUE) else {
        return Err(error);
    };
    let (database, name) = qualified(handle, request.name);
    let table = catalog::table(&*engine.replica.local(), &database, &name)?;
    let options = table.map(|table| table.options).unwrap_or_default();
    let sql_name = quote::table_name(&database, &name);
    let hint = conversion_hints::remedy(&sql_name, request.changes, request.load_format(&options), rejected);
    Err(error.hint(hint))
}
