//! ALTER PIPE … RELOAD: the pipe's COPY with FORCE and ON_CHANGE = REPLACE, for the files that a [`ReloadPlan`] selects.
//!
//! The files are read with the privileges of the pipe's owner. The rows are replaced with those of the user who asks for it.

use stevedore_bind::columns::pipes::FILES_RELOADED;
use stevedore_bind::execution::Execution;
use stevedore_bind::external::ResolvedTable;
use stevedore_bind::results::Value;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::supervisor::blocking;
use stevedore_iceberg::converted_fields::current_id;
use stevedore_jobs::loads::earlier_formats::EarlierFormats;
use stevedore_jobs::loads::reload::{FileResult, ReloadPlan};
use stevedore_jobs::statement_timeout;
use stevedore_parser::ast::{CopyInto, CopySource, ReloadFiles};
use stevedore_parser::stored_default;
use stevedore_state::accounts::Object;
use stevedore_state::keyed::keyed_tables_of;
use stevedore_state::pipes::{self, Pipe};
use stevedore_types::ids::JobId;
use stevedore_types::plan_options::PlanOptions;
use stevedore_types::privilege::Privilege;
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::{Error, Result};
use stevedore_walk::value_facts::ValueFacts;

use super::acceptance;
use super::bind::BoundCopy;
use super::for_pipe::{owners_handle, pipe_copy};
use crate::core::Engine;
use crate::query::run_cancellable;
use crate::statements::pipes::find_pipe;

pub(crate) async fn run(
    engine: &Engine,
    handle: &StatementHandle,
    reload: &ReloadFiles,
) -> Result<Execution> {
    if !engine.job_exists(handle).await? {
        let pipe = find_pipe(&*handle.state(&engine.replica).await?, &reload.pipe, reload.if_exists)?;
        let Some(pipe) = pipe else { return Ok(result(Vec::new())) };
        let preparing = Box::pin(prepare(engine, handle, &pipe, reload));
        let (bound, plan) = run_cancellable(engine, handle, preparing).await?;
        if reload.dry_run {
            return Ok(result(plan.into_preview()));
        }
        bound.create_job(engine, handle, plan).await?;
    }
    let job = engine.job_result(JobId(handle.id)).await?;
    let affected = job.rows.cast_signed();
    let plan = ReloadPlan::load(&engine.context(), job.id).await?;
    let view = engine.replica.local();
    let files = blocking(move || plan.into_results(&*view, &job)).await??;
    Ok(result(files).with_affected(affected))
}

pub(crate) fn result(files: Vec<FileResult>) -> Execution {
    let row = |file: FileResult| -> Vec<Value> {
        vec![
            file.name.into(),
            file.status.into(),
            file.rows_before.into(),
            file.rows_after.into(),
            file.errors.into(),
            file.detail.into(),
        ]
    };
    Execution::streamed(FILES_RELOADED, files.into_iter().map(row))
}

/// Decides which files to reload. Changes nothing.
async fn prepare(
    engine: &Engine,
    handle: &StatementHandle,
    pipe: &Pipe,
    reload: &ReloadFiles,
) -> Result<(BoundReload, ReloadPlan)> {
    if !reload.dry_run {
        wait_for_batch(engine, pipe).await?;
    }
    let mut bound = BoundReload::bind(engine, handle, pipe).await?;
    let plan = bound.survey(engine, pipe, reload).await?;
    acceptance::add_to_plan(&mut bound.copy.plan, &*engine.replica.local(), pipe, plan.reloaded_files())?;
    Ok((bound, plan))
}

/// The running batch may have begun with the earlier definition, so its files must be reloaded too.
async fn wait_for_batch(engine: &Engine, pipe: &Pipe) -> Result<()> {
    let batch = pipes::progress(&*engine.replica.local(), pipe.id)?.batch;
    if let Some(job) = batch {
        engine.replica.wait_for_job(job).await?;
    }
    Ok(())
}

struct BoundReload {
    /// The handle of the pipe's COPY, with the id of the RELOAD.
    owner: StatementHandle,
    copy: BoundCopy,
    order: ChangeOrder,
}

impl BoundReload {
    async fn bind(engine: &Engine, handle: &StatementHandle, pipe: &Pipe) -> Result<Self> {
        let owner = StatementHandle { id: handle.id, ..owners_handle(&engine.replica, pipe)? };
        let (statement, owner) = pipe_copy(engine, &owner).await?;
        engine.wait_for_column_rewrite(&owner, &statement.table).await?;
        let copy = engine.bind_copy_plan(&owner, &statement).await?;
        if let Some(external) = &copy.table.external {
            return Err(Error::not_supported(format!("RELOAD for the external table '{}'", external.name)));
        }
        check_privileges(engine, handle, &copy).await?;
        let order = ChangeOrder::check(engine, &statement, &copy).await?;
        Ok(Self { owner, copy, order })
    }

    async fn survey(&self, engine: &Engine, pipe: &Pipe, reload: &ReloadFiles) -> Result<ReloadPlan> {
        let source = engine.stores.resolve(&*engine.replica.local(), &self.copy.plan.source)?;
        let context = engine.context();
        let group = self.owner.group()?;
        let pattern = reload.pattern.as_deref();
        let answers = pipes::format_answers(&*engine.replica.local(), pipe.id)?;
        let formats = EarlierFormats::new(&answers, &self.copy.plan.format);
        ReloadPlan::survey(
            &context,
            &group,
            &self.copy.table,
            &source,
            pattern,
            self.order.reads_file_time,
            &formats,
        )
        .await
    }

    async fn create_job(self, engine: &Engine, handle: &StatementHandle, plan: ReloadPlan) -> Result<()> {
        let Self { owner, mut copy, order } = self;
        let id = JobId(handle.id);
        let may_purge = plan.store(&engine.context(), id).await?.may_purge;
        PlanOptions::update(&mut copy.plan.settings, |options| {
            options.load_rules.is_reload = true;
            // A file that fails keeps its rows, so its delivery stays complete.
            options.load_rules.skips_deliveries = false;
            options.load_rules.refused_defaults = order.refused_defaults;
        })?;
        if let Some(timeout) = handle.settings.get(statement_timeout::SETTING) {
            copy.plan.settings.insert(statement_timeout::SETTING.to_owned(), timeout.clone());
        }
        let (mut spec, options) = engine.replacing_job(handle, &owner, copy).await?;
        spec.force = true;
        spec.purge &= may_purge;
        engine.create_job_with(id, spec, Some(options)).await?;
        Ok(())
    }
}

async fn check_privileges(engine: &Engine, handle: &StatementHandle, copy: &BoundCopy) -> Result<()> {
    let rights = engine.access.rights(&handle.who).await?;
    let table = Object::Table(copy.table.id);
    if rights.may(Privilege::Insert, &table)? && rights.may(Privilege::Delete, &table)? {
        return Ok(());
    }
    let message =
        format!("{} needs INSERT and DELETE on table '{}' to reload it", rights.shown(), copy.table_name);
    Err(Error::denied(message).hint("the table's owner or an administrator can grant them"))
}

/// How a reload keeps the values by which keyed tables order the changes: those of SEQUENCE BY and RESYNC BY.
#[derive(Default)]
struct ChangeOrder {
    reads_file_time: bool,
    /// See [`LoadRules::refused_defaults`].
    refused_defaults: Vec<i32>,
}

impl ChangeOrder {
    /// Refuses to give old changes the time of the reload, with which they would win over later ones.
    async fn check(engine: &Engine, statement: &CopyInto, copy: &BoundCopy) -> Result<Self> {
        let mut order = Self::default();
        for column in ordering_columns(engine, &copy.table).await? {
            let default = stored_default::facts(&column);
            let facts = selected_facts(statement, copy, &column).unwrap_or(default);
            if facts.reads_clock {
                return Err(load_time_error(&column));
            }
            order.reads_file_time |= facts.reads_file_time;
            // A selected field takes the DEFAULT only in some rows, which the worker finds.
            if default.reads_clock {
                order.refused_defaults.push(column.id);
            }
        }
        Ok(order)
    }
}

async fn ordering_columns(engine: &Engine, table: &ResolvedTable) -> Result<Vec<Column>> {
    let metadata = engine.tables.metadata_of(table).await?;
    let mut ids = Vec::new();
    for keyed in keyed_tables_of(&*engine.replica.local(), table.id)? {
        let defined_ids = keyed.definition.sequence.iter().chain(&keyed.definition.resync_by);
        ids.extend(defined_ids.map(|id| current_id(&metadata, *id)));
    }
    let mut columns = TableSchema::from_metadata(&metadata)?.columns;
    columns.retain(|column| ids.contains(&column.id));
    Ok(columns)
}

/// `None` if no expression of a SELECT supplies the column.
fn selected_facts(statement: &CopyInto, copy: &BoundCopy, column: &Column) -> Option<ValueFacts> {
    let CopySource::Transform(transform) = &statement.source else { return None };
    let written = &copy.plan.field_ids;
    let position = written.iter().position(|id| *id == column.id)?;
    transform.facts_for(position, written.len())
}

fn load_time_error(column: &Column) -> Error {
    let message = format!(
        "a reload would change the order of changes: a keyed table orders them by '{}', which is the time of the load",
        column.name
    );
    Error::invalid(message)
        .hint("select a value of the file for that column, such as metadata$file_last_modified")
}
