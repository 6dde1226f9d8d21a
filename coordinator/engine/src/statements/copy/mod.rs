//! COPY INTO a table.

mod bind;
mod empty_files;
mod evolution;
mod explain;
pub(crate) mod for_pipe;
mod load_options;
mod local_files;
mod policy;
pub(crate) mod reload;
mod rescue;
mod result;
mod validate;

use stevedore_bind::columns::statements::INSERT;
use stevedore_bind::execution::Execution;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_jobs::planner::plan::JobPlan;
use stevedore_parser::ast::{CopyInto, OnError};
use stevedore_state::jobs::{JobKind, JobSpec, LoadOptions};
use stevedore_types::diagnostic::Code;
use stevedore_types::ids::JobId;
use stevedore_types::{Error, ErrorKind, Result};

use self::bind::BoundCopy;
use self::load_options::selection_options;
use crate::core::Engine;
use crate::jobs::{recorded_session, recorded_text};

/// A bad file fails every later COPY too, so its error must show a way past it.
fn with_bad_file_hint(error: Error, copy: &CopyInto) -> Error {
    let is_bad_file = error.kind() == ErrorKind::BadData && error.file().is_some();
    let aborts = !copy.is_insert && copy.options.on_error() == OnError::Abort;
    if !is_bad_file || !aborts || error.hint_text().is_some() {
        return error;
    }
    error.hint(
        "to load the other files, remove this one, exclude it with PATTERN, or use ON_ERROR = SKIP_FILE",
    )
}

impl Engine {
    pub(crate) async fn copy_into_table(
        &self,
        handle: &StatementHandle,
        copy: &CopyInto,
    ) -> Result<Execution> {
        if !self.job_exists(handle).await? {
            let (spec, options) = self.bind_copy(handle, copy).await?;
            self.create_job_with(JobId(handle.id), spec, Some(options)).await?;
        }
        let job = self.job_result(JobId(handle.id)).await.map_err(|error| with_bad_file_hint(error, copy))?;
        if !copy.is_insert {
            return self.copy_result(&job).await;
        }
        if job.files == 0 && job.skipped.is_empty() {
            let notes = stevedore_state::jobs::job_notes(&*self.replica.local(), &job)?;
            let held = notes.iter().find(|note| note.diagnostic.code == Code::NOT_READY);
            return Err(Error::not_found(format!(
                "INSERT INTO {} found no file at '{}'",
                copy.table,
                copy.location()
            ))
            .hint(held.map_or("LIST shows the files of a stage", |note| &note.text)));
        }
        Ok(Execution::rows(INSERT, &[vec![job.rows.into()]])?.with_affected(job.rows as i64))
    }

    pub(crate) async fn bind_copy(
        &self,
        handle: &StatementHandle,
        copy: &CopyInto,
    ) -> Result<(JobSpec, LoadOptions)> {
        if copy.validation.is_some() {
            return Err(Error::invalid(
                "COPY INTO with VALIDATION_MODE loads nothing, so it does not run as a job",
            )
            .hint("run it through Flight SQL"));
        }
        self.wait_for_column_rewrite(handle, &copy.table).await?;
        self.copy_job(handle, self.bind_copy_plan(handle, copy).await?).await
    }

    async fn copy_job(&self, handle: &StatementHandle, bound: BoundCopy) -> Result<(JobSpec, LoadOptions)> {
        let BoundCopy { table_name, table, options, plan, manifest } = bound;
        let source = self.stores.resolve(&*self.replica.local(), &plan.source)?;
        if !source.declared_aliases().is_empty() {
            self.replica.require_level(2, "ENDPOINT_ALIASES")?;
        }
        let rejects = self.bind_rejects(handle, &options).await?;
        let load_options = LoadOptions {
            naming: source.naming(),
            rejects,
            manifest,
            session: Some(recorded_session(handle)),
            ..selection_options(&options)
        };
        let (table, on_error) = (self.tables.open_for_load(table).await?, plan.on_error);
        let plan = self.store_plan(JobId(handle.id), JobPlan::Copy(Box::new(plan))).await?;
        let spec = JobSpec {
            kind: JobKind::Copy,
            statement: recorded_text(&handle.sql),
            table: Some(table.id),
            table_name,
            epoch: table.epoch,
            schema_id: table.schema_id,
            spec_id: table.spec_id,
            store: Some(source.identity),
            on_error,
            force: options.force(),
            purge: options.purge(),
            max_files: options.max_files,
            idempotency_key: None,
            request: String::new(),
            consumes: Vec::new(),
            plan,
            transaction: handle.transaction_id(),
            group: handle.group()?,
            asked_by: handle.asked_by.clone(),
        };
        Ok((spec, load_options))
    }
}
