//! Finds and reserves the columns that a load adds or widens. This runs after its files are claimed, and again if the table's
//! columns change so that the written data no longer fits.
//!
//! Each step can be repeated from its start. The columns found are compared with the table's schema, and are reserved only if
//! the table still has that schema.

mod inspections;
mod settle;

use std::ops::Range;
use std::sync::Arc;

use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use iceberg::spec::{Schema, TableMetadata, TableMetadataRef};
use stevedore_cluster::replica::Replica;
use stevedore_state::command::{Command, WantedColumn};
use stevedore_state::jobs::{self, JobColumns, JobSpec};
use stevedore_state::result::{ColumnsOutcome, CommandResult};
use stevedore_state::transactions;
use stevedore_tables::committer::{Evolution, assign_ids};
use stevedore_tables::context::Context;
use stevedore_tables::external::ExternalTable;
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::diagnostic::Code;
use stevedore_types::file_identity::FileEntry;
use stevedore_types::ids::{FileIndex, JobId};
use stevedore_types::schema::special_names::reserved_name_note;
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::{Error, Result};

pub(super) use self::inspections::Inspections;
pub(super) use self::settle::{external_schema_id, is_unsettled, settle};
use crate::planner::evolution::{
    FileColumns, Inspection, inspect_files, inspects_on_demand, is_unexamined, widened_column,
};
use crate::planner::plan::{CopyPlan, EvolutionPlan, JobPlan};
use crate::planner::spec::skips_unreadable;
use crate::selector::{Load, Reader};
use crate::worker_requests;

/// Claimed files read from the state at a time.
const PAGE: usize = 1_000;
/// Slices reopened by one command.
const SLICE_BATCH_SIZE: u32 = 200;
/// A load gives up after running its slices this many times, because the table's columns keep changing.
const MAX_ROUNDS: u32 = 10;

/// Decides the columns with which the slices of a load start.
///
/// # Errors
/// Invalid columns; rejected commands.
pub(super) async fn reserve(
    context: &Context,
    job: JobId,
    source: &ResolvedSource,
    plan: &CopyPlan,
    evolution: &EvolutionPlan,
    inspections: &Inspections,
) -> Result<()> {
    if !inspects_on_demand(&*context.replica.local(), job, plan)? {
        return inspect_and_reserve(context, job, source, plan, evolution, inspections).await;
    }
    while propose(context, job, &metadata_of(context, job).await?, Vec::new()).await?.is_none() {}
    Ok(())
}

/// Starts a load again with the columns of its files, after a slice has found that they may differ from the table's.
/// Returns whether it has done so. A late report of another slice changes nothing.
pub(super) async fn examine(context: &Context, job: JobId, inspections: &Inspections) -> Result<bool> {
    let JobPlan::Copy(plan) = JobPlan::of(context, &context.spec(job)?).await? else { return Ok(false) };
    let view = context.replica.local();
    let (Some(evolution), true) = (&plan.evolution, is_unexamined(&*view, job, &plan)?) else {
        return Ok(false);
    };
    let source = context.stores.resolve(&*view, &plan.source)?;
    drop(view);
    inspect_and_reserve(context, job, &source, &plan, evolution, inspections).await?;
    reopen(context, job).await.map(|()| true)
}

/// Finds the columns that the claimed files have and the table lacks, and reserves field ids for them.
async fn inspect_and_reserve(
    context: &Context,
    job: JobId,
    source: &ResolvedSource,
    plan: &CopyPlan,
    evolution: &EvolutionPlan,
    inspections: &Inspections,
) -> Result<()> {
    let group = context.spec(job)?.group;
    let metadata = match external_table(context, job).await? {
        Some(table) => table.refreshed().await?.metadata().clone(),
        None => metadata_of(context, job).await?,
    };
    let inspection = &inspection(context, job, &metadata, metadata.current_schema()).await?;
    let inspect = |range: Range<u32>| {
        let files = claimed_files(context.replica.clone(), job).skip(range.start as usize).take(range.len());
        inspect_files(&context.directory, &group, source, plan, evolution, files, inspection)
    };
    let Some(found) = worker_requests::retry(context, job, &group, || inspect(0..u32::MAX)).await? else {
        return Ok(());
    };
    let check =
        |found: &FileColumns| jobs::check_new_columns(&found.changes(&metadata, metadata.current_schema())?);
    if let Err(error) = check(&found) {
        let error_of = |range| async { check(&inspect(range).await.ok()?).err() };
        return Err(with_faulty_file(context, job, error, error_of).await?);
    }
    let found = Arc::new(found);
    inspections.keep(job, metadata.current_schema_id(), Arc::clone(&found));
    loop {
        let metadata = metadata_of(context, job).await?;
        let wanted = found.changes(&metadata, metadata.current_schema())?.into_iter().map(wanted).collect();
        if let Some(columns) = propose(context, job, &metadata, wanted).await? {
            let names: Vec<&str> = columns.columns.iter().map(|column| column.name.as_str()).collect();
            tracing::info!(%job, columns = names.join(", "), "checked the files for new columns");
            return note_reserved_names(context, job, metadata.current_schema(), &columns.reserved()).await;
        }
    }
}

async fn note_reserved_names(
    context: &Context,
    job: JobId,
    table: &Schema,
    columns: &[Column],
) -> Result<()> {
    let name = context.spec(job)?.table_name;
    let added = columns.iter().filter(|column| table.field_by_name(&column.name).is_none());
    let notes: Vec<_> = added.filter_map(|column| reserved_name_note(&name, &column.name)).collect();
    if !notes.is_empty() {
        context.replica.propose(Command::add_notes(job, notes)).await?;
    }
    Ok(())
}

async fn inspection(
    context: &Context,
    job: JobId,
    metadata: &TableMetadata,
    schema: &Schema,
) -> Result<Inspection> {
    let inspection = Inspection::against(metadata, schema)?;
    let view = &*context.replica.local();
    let fails_fast = skips_unreadable(&jobs::load_options(view, job)?);
    Ok(Inspection { fails_fast, ..inspection })
}

fn wanted(column: Column) -> WantedColumn {
    WantedColumn { name: column.name, ty: column.ty, exists: false }
}

/// Bisects the job's files for one whose columns cannot be added even alone, and returns its error. Otherwise returns `error`.
async fn with_faulty_file<F: Future<Output = Option<Error>>>(
    context: &Context,
    job: JobId,
    error: Error,
    error_of: impl Fn(Range<u32>) -> F,
) -> Result<Error> {
    let mut files = 0..jobs::job(&*context.replica.local(), job)?.map_or(0, |job| job.files);
    let mut own = error.clone();
    while files.len() > 1 {
        let middle = files.start.midpoint(files.end);
        if let Some(found) = error_of(files.start..middle).await {
            (files.end, own) = (middle, found);
        } else if let Some(found) = error_of(middle..files.end).await {
            (files.start, own) = (middle, found);
        } else {
            return Ok(error);
        }
    }
    Ok(match jobs::job_file(&*context.replica.local(), job, FileIndex(files.start))? {
        Some(file) if own.has_code(&Code::TOO_MANY_COLUMNS) => own.in_file(&file.name),
        Some(file) => own.with_file(&file.name),
        None => error,
    })
}

async fn external_table(context: &Context, job: JobId) -> Result<Option<ExternalTable>> {
    let view = context.replica.local();
    let Some(job) = jobs::job(&*view, job)? else { return Ok(None) };
    ExternalTable::of_job(&context.stores, &*view, &job).await
}

/// Commits changes of columns without rows. They keep their field ids unless another writer has used those.
async fn change_external(
    table: ExternalTable,
    changes: impl Fn(&TableMetadata) -> Result<Vec<Column>>,
) -> Result<ExternalTable> {
    let mut table = table.refreshed().await?;
    for _ in 0..MAX_ROUNDS {
        let (mut columns, last_id) = (changes(table.metadata())?, table.metadata().last_column_id());
        if columns.is_empty() {
            return Ok(table);
        }
        if columns.iter().any(|column| column.id <= last_id) {
            assign_ids(&mut columns, last_id);
        }
        let (Ok(newer) | Err(newer)) =
            table.alter(Evolution { columns }.plan_alone(table.metadata())?).await?;
        table = newer;
    }
    Err(Error::conflict(format!("the columns of table '{}' change too often", table.name)))
}

fn claimed_files(replica: Replica, job: JobId) -> BoxStream<'static, Result<FileEntry>> {
    let pages = move |after: Option<Option<FileIndex>>| {
        let page = after.map(|after| jobs::job_files(&*replica.local(), job, after, PAGE));
        std::future::ready(page.map(|page| {
            let last = page.as_ref().ok().and_then(|page| page.last()).map(|(index, _)| Some(*index));
            (page, last)
        }))
    };
    stream::unfold(Some(None), pages)
        .map_ok(|page| {
            let entry = |(_, file): (FileIndex, jobs::JobFile)| {
                Ok(FileEntry { path: file.path, version: file.version })
            };
            stream::iter(page.into_iter().map(entry))
        })
        .try_flatten()
        .boxed()
}

/// The metadata of the table that a job loads into: the current one, or its transaction's.
pub(super) async fn metadata_of(context: &Context, job: JobId) -> Result<TableMetadataRef> {
    if let Some(table) = external_table(context, job).await? {
        return Ok(table.metadata().clone());
    }
    let view = context.replica.read().await?;
    let record = jobs::job(&*view, job)?;
    let table = match record.and_then(|job| Some((job.transaction, job.table?))) {
        Some((transaction, table)) => transactions::table_of_job(&*view, transaction, table)?,
        None => None,
    };
    let table = table.ok_or_else(|| Error::not_found(format!("the table of job {job} no longer exists")))?;
    context.committer.load(&table.metadata_location).await
}

/// A COPY into the current version of its table, for the selector.
pub(super) async fn load_of(context: &Context, job: JobId, spec: &JobSpec, plan: &CopyPlan) -> Result<Load> {
    let source = context.stores.resolve(&*context.replica.local(), &plan.source)?;
    let reader = Reader {
        context: context.clone(),
        group: spec.group.clone(),
        table_name: spec.table_name.clone(),
        plan: plan.clone(),
        metadata: metadata_of(context, job).await?,
    };
    Load::from_job(&context.replica, job, source, Some(reader))
}

/// Returns `None` if the table's schema no longer matches the metadata.
pub(super) async fn propose(
    context: &Context,
    job: JobId,
    metadata: &TableMetadataRef,
    columns: Vec<WantedColumn>,
) -> Result<Option<JobColumns>> {
    let command = Command::ReserveColumns {
        job,
        schema_id: metadata.current_schema_id(),
        last_column_id: metadata.last_column_id(),
        columns,
    };
    Ok(match context.replica.propose_for(command).await? {
        ColumnsOutcome::Reserved(columns) => Some(columns),
        ColumnsOutcome::Moved => None,
    })
}

/// Handles a load whose slices wrote columns that no longer fit the table. Reserves the columns that the table now lacks,
/// and reruns the slices.
///
/// # Errors
/// `conflict`, which explains the mismatch, after too many rounds; rejected commands.
pub(super) async fn reserve_again(context: &Context, job: JobId, conflict: Error) -> Result<()> {
    let known = jobs::job_columns(&*context.replica.local(), job)?;
    let Some(known) = known.filter(|known| known.rounds < MAX_ROUNDS) else { return Err(conflict) };
    tracing::info!(%job, %conflict, "the table's columns changed: the slices run again");
    let plan = JobPlan::of(context, &context.spec(job)?).await?;
    let is_typed = matches!(&plan, JobPlan::Copy(plan) if !plan.format.kind.is_text());
    run_again(context, job, &known, &Changes { base: known.schema_id, columns: known.reserved(), is_typed })
        .await
}

/// The columns that a load wants to add to a schema, or to widen.
struct Changes {
    base: i32,
    columns: Vec<Column>,
    /// The files declare these types. An inferred type is no reason to widen a column that another statement has added.
    is_typed: bool,
}

impl Changes {
    /// Those that the table's current schema still needs.
    fn remaining(&self, metadata: &TableMetadata) -> Result<Vec<Column>> {
        let table = TableSchema::from_metadata(metadata)?;
        let base = metadata.schema_by_id(self.base).map(|base| base.as_struct());
        let remaining = |column: &Column| {
            let Some(known) = table.columns.iter().find(|known| is_same_name(known, column)) else {
                return Some(column.clone());
            };
            let widens = self.is_typed || base.is_some_and(|base| base.field_by_name(&column.name).is_some());
            let wider = widened_column(metadata, known, widens.then_some(&column.ty))?;
            Some(Column { id: column.id, ..wider })
        };
        Ok(self.columns.iter().filter_map(remaining).collect())
    }
}

fn is_same_name(a: &Column, b: &Column) -> bool {
    a.name.chars().flat_map(char::to_lowercase).eq(b.name.chars().flat_map(char::to_lowercase))
}

/// Reserves `changes` instead of the `known` columns, and reruns the slices. The other known columns remain without ids.
async fn run_again(context: &Context, job: JobId, known: &JobColumns, changes: &Changes) -> Result<()> {
    loop {
        let metadata = metadata_of(context, job).await?;
        let remaining = changes.remaining(&metadata)?;
        let others = known.columns.iter().filter(|old| !remaining.iter().any(|new| is_same_name(old, new)));
        let others = others.map(|column| WantedColumn { exists: true, ..wanted(column.clone()) });
        let columns = remaining.iter().cloned().map(wanted).chain(others).collect();
        if propose(context, job, &metadata, columns).await?.is_some() {
            return reopen(context, job).await;
        }
    }
}

/// Makes the accepted and the running slices of a job pending again.
pub(super) async fn reopen(context: &Context, job: JobId) -> Result<()> {
    let command = Command::ReopenSlices { job, limit: SLICE_BATCH_SIZE };
    while context.replica.propose(command.clone()).await? == (CommandResult::Progress { done: false }) {}
    Ok(())
}
