//! COPY INTO a table.

pub(crate) mod acceptance;
mod bind;
pub(crate) mod correction;
mod empty_files;
mod evolution;
mod explain;
mod fixes;
pub(crate) mod for_pipe;
pub(crate) mod format_answers;
mod load_options;
mod local_files;
mod policy;
mod purge_to;
pub(crate) mod reload;
mod rescue;
mod result;
pub(crate) mod timezone;
mod validate;

use futures::FutureExt;
use stevedore_bind::columns::statements::INSERT;
use stevedore_bind::execution::Execution;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_jobs::planner::plan::JobPlan;
use stevedore_parser::ast::{CopyInto, OnError};
use stevedore_state::command::Command;
use stevedore_state::jobs::{self, Job, JobKind, JobSpec, LoadOptions};
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::drift::LoadFix;
use stevedore_types::file_identity::OnChange;
use stevedore_types::ids::JobId;
use stevedore_types::{Error, ErrorKind, Result};

use self::bind::BoundCopy;
use self::load_options::selection_options;
use crate::core::Engine;
use crate::jobs::{MAX_RUNS, job_of_run, recorded_session, recorded_text};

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
        let job = self.run_copy(handle, copy).await.map_err(|error| with_bad_file_hint(error, copy))?;
        if !copy.is_insert {
            return self.copy_result(&job).await;
        }
        if job.files == 0 && job.skipped.is_empty() {
            let notes = jobs::job_notes(&*self.replica.local(), &job)?;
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

    /// Runs the job, and another one whenever schema evolution has changed the table for a file that failed it.
    async fn run_copy(&self, handle: &StatementHandle, copy: &CopyInto) -> Result<Job> {
        let mut changes = Vec::new();
        let mut exists = self.job_exists(handle).await?;
        for run in 0..MAX_RUNS {
            let id = job_of_run(handle.id, run);
            if !exists {
                let own_handle = StatementHandle {
                    id: id.0,
                    is_caught_up: handle.is_caught_up && run == 0,
                    ..handle.clone()
                };
                let (spec, options) = self.bind_copy(&own_handle, copy).await?;
                self.create_job_with(id, spec, Some(options)).await?;
            }
            let error = match self.job_result(id).await {
                Ok(job) if run == 0 => return Ok(job),
                Ok(job) => return self.report_later_run(handle, job, changes).await,
                Err(error) if run + 1 == MAX_RUNS => return Err(error),
                Err(error) => error,
            };
            // A repeated statement finds the runs of its first execution.
            exists = jobs::job(&*self.replica.read().await?, job_of_run(handle.id, run + 1))?.is_some();
            let Some(file) = error.file().filter(|_| !exists && error.kind() == ErrorKind::BadData) else {
                if exists { continue } else { return Err(error) }
            };
            match self.fix_for_copy(handle, copy, file).boxed().await {
                LoadFix::Applied { change, warnings } => changes.extend([change].into_iter().chain(warnings)),
                outcome => return Err(outcome.advise(error, |hint| hint)),
            }
        }
        Err(Error::internal("a COPY has ended without a result"))
    }

    /// Clients look for notes only in the first job of a statement.
    async fn report_later_run(
        &self,
        handle: &StatementHandle,
        job: Job,
        mut notes: Vec<Note>,
    ) -> Result<Job> {
        let of_job = jobs::job_notes(&*self.replica.local(), &job)?;
        if !notes.is_empty()
            && let Err(error) = self.replica.propose(Command::add_warnings(job.id, &notes)).await
        {
            tracing::warn!(job = %job.id, %error, "a change of the schema was not stored as a warning");
        }
        notes.extend(of_job);
        self.workers.put_notes(handle.id, &handle.user, notes);
        Ok(job)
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
        let bound = self.bind_copy_plan(handle, copy).await?;
        timezone::remember(self, handle, copy, &bound).await;
        self.copy_job(handle, bound).await
    }

    async fn copy_job(&self, handle: &StatementHandle, bound: BoundCopy) -> Result<(JobSpec, LoadOptions)> {
        let source = self.stores.resolve(&*self.replica.local(), &bound.plan.source)?;
        let load_options = LoadOptions {
            rejects: self.bind_rejects(handle, &bound.options).await?,
            session: Some(recorded_session(handle)),
            ..selection_options(&bound, &source)
        };
        let BoundCopy { table_name, table, options, plan, .. } = bound;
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

    /// A pipe's COPY, bound for its `owner`, as the job of a statement that has chosen the files and replaces their earlier rows.
    async fn replacing_job(
        &self,
        handle: &StatementHandle,
        owner: &StatementHandle,
        bound: BoundCopy,
    ) -> Result<(JobSpec, LoadOptions)> {
        let (mut spec, mut options) = self.copy_job(owner, bound).await?;
        spec.statement = recorded_text(&handle.sql);
        spec.max_files = None;
        spec.asked_by.clone_from(&handle.asked_by);
        options.on_change = Some(OnChange::Replace);
        options.settle_time_ms = None;
        options.marker_file = None;
        options.session = Some(recorded_session(handle));
        Ok((spec, options))
    }
}
