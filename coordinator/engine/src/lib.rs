//! Runs statements, from their text to their results.
//!
//! Binds names to objects, creates jobs and waits for them, runs DDL and SHOW, and relays queries to workers. Takes
//! [`StatementHandle`]s from the services and returns [`Execution`]s. Never decodes row data or runs a query itself. All
//! changes go through proposals, each under a key derived from the handle, so running a handle twice applies its changes once.

mod accounts;
pub mod client_writes;
mod core;
mod dispatch;
mod file_events;
mod history;
pub mod job_keys;
mod jobs;
mod listing;
pub mod monitor;
mod parse;
mod query;
mod registration;
pub mod rest_catalog;
mod result_columns;
mod retries;
pub mod scripts;
mod statement_results;
mod statements;
mod submit;
mod task_secrets;
mod transactions;

use std::sync::Arc;

use arrow::datatypes::{DataType, Schema};
use futures::FutureExt;
use futures::future::BoxFuture;
use stevedore_bind::audited::{self, begin_entry};
use stevedore_bind::class::{Class, ResultKind};
use stevedore_bind::name_errors::with_name_position;
use stevedore_bind::results::schema_of;
use stevedore_cluster::security::audit::Entry;
use stevedore_parser::ast::Statement;
use stevedore_server::telemetry::SpanParentExt;
use stevedore_state::accounts::Identity;
use stevedore_types::Result;
use stevedore_types::ids::JobId;
use tracing::Instrument;
use uuid::Uuid;

pub use self::core::Engine;
pub use self::jobs::{JobProgress, SubmittedJob};
pub use self::listing::Listings;
pub use self::listing::jobs::{needs_worker, seen_job};
pub use self::listing::tables::{STREAM, TABLE, TableListing, VIEW};
pub use self::query::load_plan::PlanningServer;
use self::statements::checks::Checks;
pub use self::statements::copy::for_pipe::PipeBinder;
pub use self::statements::create_or_alter::applied::DefinitionRecord;
pub use self::statements::ingest::{IngestMode, IngestRequest};

use stevedore_bind::execution::Execution;
use stevedore_bind::execution::Reply;
use stevedore_bind::session::handle::{Description, StatementHandle, StatementKind};

impl Engine {
    /// Returns the kind of a statement and the schema of its rows. Changes nothing. With `may_defer`, a statement that cannot be
    /// planned without the values of its parameters is described without columns.
    ///
    /// # Errors
    /// If the statement is invalid.
    pub async fn describe(&self, handle: &StatementHandle, may_defer: bool) -> Result<Description> {
        // Execution writes its own audit record; this one covers statements that fail earlier.
        let mut entry = begin_entry(&self.audit, handle).only_failure();
        let described = self.describe_for(handle, may_defer, &mut entry).await;
        entry.end(described)
    }

    /// The columns of a running statement, if it has any. Not available in a transaction, which an error here would fail.
    pub async fn columns_ahead(
        &self,
        handle: &StatementHandle,
        statement: &Statement,
    ) -> Option<Arc<Schema>> {
        if handle.transaction.is_some()
            || statement.runs_script()
            || matches!(Class::of(statement).result_kind, ResultKind::Nothing)
        {
            return None;
        }
        Some(self.describe(handle, false).await.ok()?.schema)
    }

    /// Boxed, so that it is compiled in this crate and not in its caller's.
    fn describe_for<'a>(
        &'a self,
        handle: &'a StatementHandle,
        may_defer: bool,
        entry: &'a mut Entry,
    ) -> BoxFuture<'a, Result<Description>> {
        Box::pin(async move {
            let parsed = self.parsed(handle, entry).await;
            let first = self.first_result(handle, parsed.as_ref().map(|(statement, _)| statement));
            if let Some((statement, _)) = self.or_fail(handle, first).await? {
                return self.describe_statement(handle, &statement).boxed().await;
            }
            let (statement, handle) = self.enter(handle, parsed).await?;
            let described = match self.describe_statement(&handle, &statement).boxed().await {
                Err(error) if may_defer => statements::parameter_types::defer_error(&statement, error),
                described => described,
            };
            let mut described =
                self.or_fail(&handle, described.map_err(|error| with_name_position(error, &handle))).await?;
            let refined =
                statements::parameter_types::refine(self, &handle, &statement, &mut described.parameters);
            self.or_fail(&handle, refined.boxed().await).await?;
            described.notes = self.notes(&handle, &statement).await;
            Ok(described)
        })
    }

    /// Notes for the client about a statement that is allowed to run.
    pub async fn notes(&self, handle: &StatementHandle, statement: &Statement) -> Vec<String> {
        statements::checks::standing_notes(self, handle, statement).boxed().await
    }

    async fn describe_statement(
        &self,
        handle: &StatementHandle,
        statement: &Statement,
    ) -> Result<Description> {
        let class = Class::of(statement);
        let (kind, schema) = match class.result_kind {
            ResultKind::Query(query, explain) => return self.describe_query(handle, query, explain).await,
            ResultKind::PlanOfChanges(mutation, verbose) => {
                return self.describe_changes(handle, mutation, verbose).await;
            }
            ResultKind::Validation(copy) => {
                (StatementKind::Query, self.validation_schema(handle, copy).await?)
            }
            ResultKind::Rows(columns) => (StatementKind::Query, schema_of(columns)),
            ResultKind::RowsAndChanges(columns) => (StatementKind::RowsAndChanges, schema_of(columns)),
            ResultKind::Counts(columns) => (StatementKind::Dml, schema_of(columns)),
            ResultKind::Nothing => (StatementKind::Ddl, Arc::new(Schema::empty())),
        };
        let parameters = match statement {
            Statement::Replace(replace) => self.insert_parameters(handle, &replace.insert).await?,
            Statement::Insert(insert) => self.insert_parameters(handle, insert).await?,
            _ => vec![DataType::Utf8; statement.parameters()],
        };
        let (pins, notes) = Default::default();
        Ok(Description { kind, schema, parameters, pins, is_job: class.is_job, notes })
    }

    /// Runs a statement. Running the same handle again returns the same result and changes nothing more.
    ///
    /// # Errors
    /// If the statement is invalid or fails.
    pub async fn execute(&self, handle: &StatementHandle) -> Result<Execution> {
        self.reply(handle).await.map(Execution::from)
    }

    /// Like [`Self::execute`], but leaves the rows of a query encoded.
    pub async fn reply(&self, handle: &StatementHandle) -> Result<Reply> {
        let mut entry = begin_entry(&self.audit, handle);
        match self.execute_for(handle, &mut entry).await {
            Ok((reply, is_read)) => Ok(audited::ended(entry, reply, is_read)),
            Err(error) => entry.end(Err(error)),
        }
    }

    /// Also returns whether the statement keeps running while its rows are read.
    /// Boxed, so that it is compiled in this crate and not in its caller's.
    fn execute_for<'a>(
        &'a self,
        handle: &'a StatementHandle,
        entry: &'a mut Entry,
    ) -> BoxFuture<'a, Result<(Reply, bool)>> {
        Box::pin(async move {
            let parsed = self.parsed(handle, entry).await;
            let first = self.first_result(handle, parsed.as_ref().map(|(statement, _)| statement));
            if let Some((statement, first)) = self.or_fail(handle, first).await? {
                let repeated = self.repeat(handle, &statement, first).boxed().await.map(Reply::from);
                return Ok((
                    self.or_fail(handle, repeated.map_err(|error| with_name_position(error, handle))).await?,
                    false,
                ));
            }
            if let Err(error) = parsed {
                let failed = self.finish(handle, Err(error)).boxed().await;
                return Ok((self.or_fail(handle, failed).await?, false));
            }
            let (statement, handle) = self.enter(handle, parsed).await?;
            let is_recorded = Class::has_recorded_result(&statement);
            let class = Class::of(&statement);
            let is_read = matches!(class.result_kind, ResultKind::Query(..));
            if class.is_job {
                entry.job(handle.id.to_string());
            }
            if let Statement::Transaction(_) = statement {
                return Ok((self.run_statement(&handle, statement).await?, false));
            }
            let mut reply = self.run_statement(&handle, statement).await;
            if is_recorded {
                reply = self.finish(&handle, reply).boxed().await;
            }
            let reply = self.or_fail(&handle, reply).await?;
            Ok((self.watched(&handle, reply), is_read))
        })
    }

    async fn run_statement(&self, handle: &StatementHandle, statement: Statement) -> Result<Reply> {
        metrics::counter!("stevedore_statements_total", "statement" => statement.name()).increment(1);
        let started = std::time::Instant::now();
        let span = tracing::info_span!("statement", id = %handle.id, statement = statement.name());
        span.set_parent_from(&handle.traceparent);
        let checks = Checks::before(self, handle, &statement).boxed().await?;
        // Boxed, because this future contains those of all statements.
        let running = self.dispatch(handle, statement).boxed();
        let mut result = running.instrument(span).await.map_err(|error| with_name_position(error, handle));
        if result.is_ok()
            && let Err(error) = checks.after(self, handle).boxed().await
        {
            result = Err(error);
        }
        tracing::info!(
            sql = %stevedore_parser::mask_for_log(&handle.sql),
            user = handle.user,
            elapsed_ms = started.elapsed().as_millis() as u64,
            error = result.as_ref().err().map(|error| tracing::field::display(error.for_log())),
            "statement"
        );
        tracing::debug!(
            sql = %stevedore_parser::mask_for_record(&handle.sql),
            error = result.as_ref().err().map(tracing::field::display),
            "statement in full"
        );
        result
    }

    /// Cancels what runs under a handle's id: a job of the cluster, or a query of this node.
    ///
    /// # Errors
    /// Unavailable, or outcome unknown.
    pub async fn cancel(&self, id: Uuid, who: &Identity) -> Result<bool> {
        let mut entry = self.audit.begin(audited::user_of(who));
        entry.action("CANCEL");
        entry.job(id.to_string());
        let cancelled = self.cancel_for(id, who, &mut entry).await;
        entry.end(cancelled)
    }

    async fn cancel_for(&self, id: Uuid, who: &Identity, entry: &mut Entry) -> Result<bool> {
        if !self.access.may_see_job(who, JobId(id)).await? {
            entry.hides();
            return Ok(false);
        }
        let rights = self.access.rights(who).await?;
        let mut queries = self.seen_queries(&rights)?;
        queries.retain(|query| query.handle.id == id);
        if !queries.is_empty() {
            queries.iter().for_each(|query| query.token.cancel());
            return Ok(true);
        }
        self.cancel_runs(id).await
    }
}
