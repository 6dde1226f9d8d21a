//! Decides a load's schema changes once the outcomes of its files are known. Only files with loaded rows count.
//!
//! If the slices wrote a column or a type that only other files need, they run again without it: some engines reject data files
//! with fields that the table lacks. An external catalog cannot reserve field ids, so it gets the changes just before the rows,
//! and the slices run again unless they wrote the resulting schema.

use std::sync::Arc;

use futures::{StreamExt, stream};
use iceberg::spec::{Schema, TableMetadata};
use stevedore_cluster::supervisor::blocking;
use stevedore_state::catalog;
use stevedore_state::command::Command;
use stevedore_state::jobs::{self, Job, JobColumns, JobKind, JobPhase};
use stevedore_state::view::ReadView;
use stevedore_tables::committer::{Evolution, leaves_misread_files, options};
use stevedore_tables::context::Context;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::ids::FileIndex;
use stevedore_types::schema::evolution::extends_to;
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::{Error, Result};

use super::{
    Changes, Inspections, MAX_ROUNDS, PAGE, change_external, claimed_files, external_table, inspection,
    metadata_of, reserve_again, run_again,
};
use crate::planner::evolution::{FileColumns, change_notes, inspect_files};
use crate::planner::plan::{CopyPlan, JobPlan};
use crate::planner::spec::columns_changed;
use crate::worker_requests;

/// Whether a job whose slices are accepted must pass [`settle`] before it commits.
pub(crate) fn is_unsettled(view: &dyn ReadView, job: &Job) -> Result<bool> {
    Ok(job.kind == JobKind::Copy
        && job.phase == JobPhase::Running
        && job.rows > 0
        && jobs::job_columns(view, job.id)?.is_some_and(|known| !known.reserved().is_empty())
        && jobs::job_removal(view, job.id)?.is_none_or(|removal| removal.first_slice.is_none()))
}

/// Returns whether the job can commit; otherwise its slices run again, or it has ended.
pub(crate) async fn settle(context: &Context, job: &Job, inspections: &Inspections) -> Result<bool> {
    if !is_unsettled(&*context.replica.local(), job)? {
        return Ok(true);
    }
    let (spec, known) = (context.spec(job.id)?, jobs::job_columns(&*context.replica.local(), job.id)?);
    let (JobPlan::Copy(plan), Some(known)) = (JobPlan::of(context, &spec).await?, known) else {
        return Ok(true);
    };
    let metadata = metadata_of(context, job.id).await?;
    let base = metadata.schema_by_id(known.schema_id).ok_or_else(|| columns_changed(&spec.table_name))?;
    let Some(loaded) = LoadedFiles::inspect(context, job, &plan, &metadata, base, inspections).await? else {
        return Ok(false);
    };
    let changes =
        Changes { base: known.schema_id, columns: known.reserved(), is_typed: !plan.format.kind.is_text() };
    if let Some(found) = loaded.columns.as_ref().filter(|_| !loaded.are_all) {
        let columns = found.changes(&metadata, base)?;
        let is_needed =
            |old: &Column| columns.iter().any(|new| new.name == old.name && extends_to(&old.ty, &new.ty));
        if !changes.columns.iter().all(is_needed) {
            if known.rounds >= MAX_ROUNDS {
                return Err(columns_changed(&spec.table_name));
            }
            tracing::info!(job = %job.id, "files with schema changes did not load: the slices run again");
            return run_again(context, job.id, &known, &Changes { columns, ..changes }).await.map(|()| false);
        }
    }
    loaded.report(context, job, &changes).await?;
    if let Some(table) = external_table(context, job.id).await? {
        let table = change_external(table, |metadata| changes.remaining(metadata)).await?;
        if let Err(conflict) = external_schema_id(table.metadata(), job, &known) {
            return reserve_again(context, job.id, conflict).await.map(|()| false);
        }
    }
    Ok(true)
}

/// The schema of an external table that a settled job has written.
pub(crate) fn external_schema_id(metadata: &TableMetadata, job: &Job, known: &JobColumns) -> Result<i32> {
    let evolution = Evolution { columns: known.reserved() };
    if job.rows == 0 || evolution.columns.is_empty() {
        return Ok(known.schema_id);
    }
    let conflict = || Error::conflict("the table's columns changed while the rows were written");
    let (written, _) =
        evolution.written_schema(metadata, metadata.schema_by_id(known.schema_id).ok_or_else(conflict)?)?;
    let same = metadata.schemas_iter().filter(|schema| schema.as_struct() == written.as_struct());
    same.map(|schema| schema.schema_id()).max().ok_or_else(conflict)
}

/// The files of a job that have loaded rows.
struct LoadedFiles {
    first: String,
    are_all: bool,
    /// `None` if the job has only one file.
    columns: Option<Arc<FileColumns>>,
}

impl LoadedFiles {
    /// Returns `None` if the job has ended in the meantime.
    async fn inspect(
        context: &Context,
        job: &Job,
        plan: &CopyPlan,
        metadata: &TableMetadata,
        base: &Schema,
        inspections: &Inspections,
    ) -> Result<Option<Self>> {
        let (view, record) = (context.replica.local(), job.clone());
        let (has_rows, first) = blocking(move || files_with_rows(&*view, &record)).await??;
        let loaded = Self { first, are_all: !has_rows.contains(&false), columns: None };
        let inspection = inspection(context, job.id, metadata, base).await?;
        let Some(evolution) = plan.evolution.as_ref().filter(|_| job.files > 1 && inspection.table.is_some())
        else {
            return Ok(Some(loaded));
        };
        if loaded.are_all
            && let Some(columns) = inspections.get(job.id, base.schema_id())
        {
            return Ok(Some(Self { columns: Some(columns), ..loaded }));
        }
        let source = context.stores.resolve(&*context.replica.local(), &plan.source)?;
        let inspect = || {
            let files = claimed_files(context.replica.clone(), job.id)
                .zip(stream::iter(has_rows.clone()))
                .filter_map(|(file, has_rows)| {
                    std::future::ready((has_rows || file.is_err()).then_some(file))
                });
            inspect_files(
                &context.directory,
                &job.group,
                &source,
                plan,
                evolution,
                files.boxed(),
                &inspection,
            )
        };
        let found = worker_requests::retry(context, job.id, &job.group, inspect).await?;
        Ok(found.map(|columns| Self { columns: Some(Arc::new(columns)), ..loaded }))
    }

    /// Adds notes for the changes that no other statement has made by now.
    async fn report(&self, context: &Context, job: &Job, changes: &Changes) -> Result<()> {
        let metadata = metadata_of(context, job.id).await?;
        let (table, columns) = (TableSchema::from_metadata(&metadata)?, changes.remaining(&metadata)?);
        let mut notes = change_notes(&table, &columns, |column, old, path| {
            self.columns.as_ref().and_then(|found| found.file_of(column, old, path)).unwrap_or(&self.first)
        });
        let is_misread = |new: &Column| {
            table.column(&new.name).is_some_and(|old| leaves_misread_files(&metadata, &old.ty, &new.ty))
        };
        if columns.iter().any(is_misread) {
            notes.extend(rewrite_note(&*context.replica.local(), job)?);
        }
        if !notes.is_empty() {
            context.replica.propose(Command::add_notes(job.id, notes)).await?;
        }
        Ok(())
    }
}

/// Asks for the rewrite after a promotion, unless maintenance does it.
fn rewrite_note(view: &dyn ReadView, job: &Job) -> Result<Option<Note>> {
    let Some(id) = job.table else { return Ok(None) };
    let remedy = match catalog::table_by_id(view, id)? {
        Some(table) if table.is_external() => "rewrite them with another engine",
        Some(table) if !options::is_automatic(&table.options) => "run OPTIMIZE TABLE … REWRITE",
        _ => return Ok(None),
    };
    let text = format!("Trino fails on filters while data files have the narrower type; {remedy}");
    Ok(Some(Note::new(Code::SCHEMA_CHANGED, text)))
}

/// Whether each file of a job has loaded rows, and the name of the first that has.
fn files_with_rows(view: &dyn ReadView, job: &Job) -> Result<(Vec<bool>, String)> {
    let (mut has_rows, mut first, mut after) = (Vec::new(), None, None::<FileIndex>);
    loop {
        let page = jobs::file_statuses(view, job, after, PAGE)?;
        let Some(last) = page.last() else { return Ok((has_rows, first.unwrap_or_default())) };
        after = Some(last.file);
        has_rows.extend(page.iter().map(|file| file.rows > 0));
        first = first.or_else(|| page.into_iter().find(|file| file.rows > 0).map(|file| file.name));
    }
}
