//! Bulk ingestion: writes a client's rows to a table in one commit.
//!
//! Takes the table, the mode, the schema, and the rows as Flight messages, which are not decoded here. Creates a job with one
//! slice, which the leader leases to a worker like any other. The rows are sent to that worker under the attempt's key, as fast
//! as it accepts them. The report and the commit are the same as for an INSERT.
//!
//! Never commits the rows of a client that disconnected before sending all of them, and never sends rows twice. So the job is
//! aborted if the client, the worker or this coordinator fails partway, and the client must resend.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::time::Duration;

use arrow::datatypes::Schema;
use arrow_flight::{FlightData, FlightDescriptor};
use futures::{Stream, StreamExt, TryFutureExt};
use prost::Message;
use stevedore_access::{Need, Needs, On};
use stevedore_bind::audited::begin_entry;
use stevedore_bind::class::Joins;
use stevedore_bind::external::external_name;
use stevedore_bind::names::{existing_database, existing_table, qualified};
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::replica::Replica;
use stevedore_cluster::security::audit::Entry;
use stevedore_cluster::worker_directory::no_worker;
use stevedore_jobs::planner::plan::{IngestPlan, JobPlan};
use stevedore_jobs::planner::spec;
use stevedore_parser::ast::{CreateMode, CreateTable, ObjectRef};
use stevedore_proto::v1;
use stevedore_state::catalog;
use stevedore_state::command::{Command, JobEnding};
use stevedore_state::jobs::{self, JobKind, JobSpec, SliceState};
use stevedore_tables::new_table::NewTablePlan;
use stevedore_types::diagnostic::Code;
use stevedore_types::ids::{AttemptKey, JobId, SliceIndex, SliceKey, WorkerId};
use stevedore_types::privilege::Privilege;
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, ErrorKind, Result};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;

use super::create_table::columns_of_query;
use super::ingest_names;
use crate::client_writes::admit_table;
use crate::core::Engine;
use crate::jobs::query_job;
use crate::transactions;

/// The only slice of an ingestion.
const SLICE: SliceIndex = SliceIndex(0);
/// The number of messages in flight to the worker. Each may hold a large batch.
const IN_FLIGHT: usize = 2;
/// How often the state is polled, instead of following its events.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How often the state is polled while rows are being sent.
const WATCH_EVERY: Duration = Duration::from_millis(500);
/// How long an ingestion waits for a first worker to appear.
const WAIT_FOR_WORKERS: Duration = Duration::from_secs(10);

/// What happens to the target table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IngestMode {
    /// Create the table; fail if it exists.
    Create,
    /// Create the table if it is missing, and append to it.
    CreateOrAppend,
    /// Append to the table, which must exist.
    Append,
    /// Create the table, replacing it if it exists.
    Replace,
    /// Replace the table, which must exist.
    ReplaceExisting,
}

/// A bulk ingestion request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IngestRequest {
    /// The database; `None` is the session's current one.
    pub database: Option<String>,
    pub table: String,
    pub mode: IngestMode,
}

impl fmt::Display for IngestRequest {
    /// The text shown in the job's record.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mode = match self.mode {
            IngestMode::Create => "create",
            IngestMode::CreateOrAppend => "create_append",
            IngestMode::Append => "append",
            IngestMode::Replace | IngestMode::ReplaceExisting => "replace",
        };
        let table = ObjectRef { database: self.database.clone(), name: self.table.clone() };
        write!(f, "bulk ingestion into {table} ({mode})")
    }
}

/// Aborts its job on drop, since the call that sends the rows is dropped when its client disconnects.
struct AbortJobOnDrop {
    replica: Replica,
    job: Option<JobId>,
}

impl Drop for AbortJobOnDrop {
    fn drop(&mut self) {
        let Some(job) = self.job.take() else { return };
        let replica = self.replica.clone();
        let error = Error::cancelled("the client disconnected before it had sent all its rows")
            .hint("nothing was loaded; send them again");
        tokio::spawn(async move {
            let end = Command::EndJob { job, end: JobEnding::Aborted(error) };
            if let Err(error) = replica.propose(end).await {
                // The worker aborts it too, when its rows end prematurely.
                tracing::debug!(%job, %error, "an abandoned ingestion was not aborted here");
            }
        });
    }
}

impl Engine {
    /// Writes rows to a table atomically, and returns their count.
    ///
    /// # Errors
    /// If the request, the columns or a row are invalid; unavailable if the worker was lost.
    pub async fn ingest(
        &self,
        handle: &StatementHandle,
        request: &IngestRequest,
        schema: &Schema,
        rows: impl Stream<Item = Result<FlightData>> + Send,
    ) -> Result<u64> {
        self.ingest_with(handle, request, schema, rows, false).await
    }

    /// With `may_create`, a missing table is created immediately in any transaction.
    pub async fn ingest_with(
        &self,
        handle: &StatementHandle,
        request: &IngestRequest,
        schema: &Schema,
        rows: impl Stream<Item = Result<FlightData>> + Send,
        may_create: bool,
    ) -> Result<u64> {
        metrics::counter!("stevedore_statements_total", "statement" => "bulk ingestion").increment(1);
        let mut entry = begin_entry(&self.audit, handle);
        entry.action("BULK INGESTION");
        entry.is_statement();
        entry.job(handle.id.to_string());
        let ingested = self.ingest_for(handle, request, schema, rows, may_create, &mut entry).await;
        entry.end(ingested)
    }

    async fn ingest_for(
        &self,
        handle: &StatementHandle,
        request: &IngestRequest,
        schema: &Schema,
        rows: impl Stream<Item = Result<FlightData>> + Send,
        may_create: bool,
        entry: &mut Entry,
    ) -> Result<u64> {
        let (request, note) = ingest_names::resolve(self, handle, request).await?;
        let needs = self.needs_of_ingest(handle, &request).await?;
        let handle = &self.access.require(handle, &needs, entry).await?;
        let mut notes = Vec::from_iter(note);
        notes.extend(ingest_names::reserved_name_notes(self, handle, &request, schema));
        let (handle, request) = &self.join_ingest(handle, &request, schema, may_create).await?;
        let rows = self.ingest_rows(handle, request, schema, rows).await;
        let rows = self.or_fail(handle, rows).await?;
        // The rows are written, so the ingestion must not fail any more.
        if !notes.is_empty()
            && let Err(error) = self.replica.propose(Command::add_notes(JobId(handle.id), notes)).await
        {
            tracing::warn!(job = %handle.id, %error, "failed to store the note of an ingestion");
        }
        Ok(rows)
    }

    /// A bulk ingestion requires the same privileges as the equivalent statements.
    async fn needs_of_ingest(&self, handle: &StatementHandle, request: &IngestRequest) -> Result<Needs> {
        let table = ObjectRef { database: request.database.clone(), name: request.table.clone() };
        let (database, name) = qualified(handle, &table);
        let exists = catalog::table(&*self.replica.read().await?, &database, &name)?.is_some();
        let mut needs = Needs::default();
        needs.warehouse(handle.group()?.as_str());
        match request.mode {
            IngestMode::Append => needs.relation(Privilege::Insert, &table),
            IngestMode::CreateOrAppend if exists => needs.relation(Privilege::Insert, &table),
            IngestMode::Create | IngestMode::CreateOrAppend => {
                needs.on(Privilege::Create, On::DatabaseOf(table));
            }
            IngestMode::Replace | IngestMode::ReplaceExisting => {
                needs.on(Privilege::Create, On::DatabaseOf(table.clone()));
                needs.0.push(Need::Replacing(Privilege::Drop, On::Relation(table)));
            }
        }
        Ok(needs)
    }

    async fn ingest_rows(
        &self,
        handle: &StatementHandle,
        request: &IngestRequest,
        schema: &Schema,
        rows: impl Stream<Item = Result<FlightData>> + Send,
    ) -> Result<u64> {
        let job = JobId(handle.id);
        let spec = self.bind_ingest(handle, request, schema).await?;
        tracing::info!(%job, table = spec.table_name, "ingesting");
        let group = spec.group.clone();
        let mut abandoned = AbortJobOnDrop { replica: self.replica.clone(), job: Some(job) };
        self.create_job(job, spec).await?;
        let sent = self.send_rows(job, &group, rows).await;
        // From here on the job completes whether or not the client waits for it.
        abandoned.job = None;
        let lost = match sent {
            Ok(attempt) => tokio::select! {
                ended = self.job_result(job) => return ended.map(|job| job.rows),
                lost = self.lost(attempt) => lost,
            },
            Err(error) => error,
        };
        let end = Command::EndJob { job, end: JobEnding::Aborted(lost) };
        if let Err(error) = self.replica.propose(end).await {
            tracing::debug!(%job, %error, "an ingestion was not aborted here");
        }
        // The state has the real outcome: another failure, or the commit, may have come first.
        self.job_result(job).await.map(|job| job.rows)
    }

    /// Joins the request to the handle's transaction, if there is one. If the transaction has no changes yet, a new table is
    /// created immediately and empty; its rows appear at commit.
    async fn join_ingest(
        &self,
        handle: &StatementHandle,
        request: &IngestRequest,
        schema: &Schema,
        may_create: bool,
    ) -> Result<(StatementHandle, IngestRequest)> {
        let Some(transaction) = handle.transaction else { return Ok((handle.clone(), request.clone())) };
        let view = self.replica.read().await?;
        let table = ObjectRef { database: request.database.clone(), name: request.table.clone() };
        let (database, name) = qualified(handle, &table);
        let exists = catalog::table(&*view, &database, &name)?.is_some();
        match request.mode {
            IngestMode::Replace | IngestMode::ReplaceExisting => {
                return Err(transactions::refused("a bulk ingestion that replaces its table"));
            }
            IngestMode::Create | IngestMode::CreateOrAppend if !exists => {
                let what = "a bulk ingestion that creates its table";
                let joins = if may_create { Joins::WithTables } else { Joins::Never };
                let outside = self.join(handle, transaction, joins, what).await?.outside();
                check_columns(schema)?;
                let create = new_table(table.clone(), CreateMode::Create, schema)?;
                self.create_table(&outside.fresh(0), &create).await?;
                admit_table(&self.replica, handle, &table).await?;
            }
            IngestMode::Create | IngestMode::CreateOrAppend | IngestMode::Append => {}
        }
        let creates = request.mode == IngestMode::Create && exists;
        let mode = if creates { IngestMode::Create } else { IngestMode::Append };
        let handle = self.join(handle, transaction, Joins::WithTables, "a bulk ingestion").await?;
        Ok((handle, IngestRequest { mode, ..request.clone() }))
    }

    async fn bind_ingest(
        &self,
        handle: &StatementHandle,
        request: &IngestRequest,
        schema: &Schema,
    ) -> Result<JobSpec> {
        check_columns(schema)?;
        let table = ObjectRef { database: request.database.clone(), name: request.table.clone() };
        self.wait_for_column_rewrite(handle, &table).await?;
        let view = self.replica.read().await?;
        let (database, name) = qualified(handle, &table);
        if let Some(name) = external_name(&*view, handle, &table)? {
            return Err(Error::not_supported(format!(
                "bulk ingestion in the external catalog '{}'",
                name.catalog
            ))
            .hint("use COPY INTO or INSERT"));
        }
        existing_database(&*view, &database)?;
        let exists = catalog::table(&*view, &database, &name)?.is_some();
        let creates = match request.mode {
            IngestMode::Create if exists => {
                return Err(Error::already_exists(format!("table '{database}.{name}' already exists"))
                    .diagnosed(Code::EXISTING_TABLE)
                    .hint("append to it, or replace it"));
            }
            IngestMode::Append => false,
            IngestMode::CreateOrAppend => !exists,
            IngestMode::Create | IngestMode::Replace => true,
            IngestMode::ReplaceExisting => {
                existing_table(&*view, handle, &table)?;
                true
            }
        };
        let mut plan = IngestPlan {
            field_ids: Vec::new(),
            settings: handle.settings.clone(),
            traceparent: stevedore_server::telemetry::current_traceparent(),
            new_table: None,
        };
        let warehouse = self.stores.warehouse().store();
        if creates {
            let or_replace = request.mode != IngestMode::Create && request.mode != IngestMode::CreateOrAppend;
            let mode = if or_replace { CreateMode::OrReplace } else { CreateMode::Create };
            let create = new_table(table, mode, schema)?;
            let (created, options) =
                self.write_new_table(handle, &create, &database, create.columns.clone()).await?;
            plan.field_ids = created.schema.columns.iter().map(|column| column.id).collect();
            plan.new_table = Some(NewTablePlan {
                database: database.clone(),
                name: name.clone(),
                metadata_location: created.metadata_location.clone(),
                comment: String::new(),
                transient: false,
                options,
                if_not_exists: false,
                or_replace,
            });
            let plan = JobPlan::Ingest(Box::new(plan)).store(JobId(handle.id), warehouse).await?;
            return Ok(JobSpec {
                table_name: format!("{database}.{name}"),
                schema_id: created.metadata.current_schema_id(),
                spec_id: created.metadata.default_partition_spec_id(),
                ..query_job(JobKind::CreateTableAs, handle, plan)?
            });
        }
        let target = existing_table(&*view, handle, &table)?;
        let columns = self.tables.schema_of_table(&target).await?;
        plan.field_ids = matched(schema, &columns, &format!("{database}.{name}"))?;
        let plan = JobPlan::Ingest(Box::new(plan)).store(JobId(handle.id), warehouse).await?;
        Ok(JobSpec {
            table: Some(target.id),
            table_name: format!("{database}.{name}"),
            epoch: target.epoch,
            schema_id: target.schema_id,
            spec_id: target.spec_id,
            ..query_job(JobKind::Insert, handle, plan)?
        })
    }

    /// Sends the rows to the worker that runs the job's slice. Returns the attempt that received all of them.
    async fn send_rows(
        &self,
        job: JobId,
        group: &WorkerGroup,
        rows: impl Stream<Item = Result<FlightData>> + Send,
    ) -> Result<AttemptKey> {
        let (attempt, worker) = self.holder(job, group).await?;
        let (to_worker, messages) = mpsc::channel(IN_FLIGHT);
        let put = self.workers.put(&worker, ReceiverStream::new(messages)).map_err(of_lost_worker);
        let feed = feed(rows, attempt, to_worker);
        tokio::pin!(put, feed);
        tokio::select! {
            biased;
            put = &mut put => put?,
            fed = &mut feed => {
                fed?;
                tokio::select! {
                    put = &mut put => put?,
                    lost = self.lost(attempt) => return Err(lost),
                }
            }
            lost = self.lost(attempt) => return Err(lost),
        }
        Ok(attempt)
    }

    /// Waits until a worker runs the job's slice, and returns the attempt and the worker.
    async fn holder(&self, job: JobId, group: &WorkerGroup) -> Result<(AttemptKey, WorkerId)> {
        let created = Instant::now();
        loop {
            let view = self.replica.local();
            if let Some(slice) = jobs::slice(&*view, job, SLICE)?
                && let SliceState::Leased { worker, .. } = slice.state
            {
                let slice_key = SliceKey { job, slice: SLICE };
                return Ok((AttemptKey { slice: slice_key, attempt: slice.attempt }, worker));
            }
            if jobs::job(&*view, job)?.is_some_and(|job| job.phase.is_ended()) {
                return Err(Error::cancelled(format!("job {job} ended before its rows were sent")));
            }
            if created.elapsed() > WAIT_FOR_WORKERS && self.workers.size(group).await?.0 == 0 {
                return Err(no_worker(group));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until an attempt is no longer the current one, although its job continues.
    async fn lost(&self, attempt: AttemptKey) -> Error {
        loop {
            tokio::time::sleep(WATCH_EVERY).await;
            let view = self.replica.local();
            let job = jobs::job(&*view, attempt.slice.job);
            let slice = jobs::slice(&*view, attempt.slice.job, attempt.slice.slice);
            let (Ok(Some(job)), Ok(Some(slice))) = (job, slice) else { continue };
            let current = slice.attempt == attempt.attempt
                && matches!(slice.state, SliceState::Leased { .. } | SliceState::Accepted);
            if !current || job.phase.is_ended() {
                return worker_lost("another attempt has taken over");
            }
        }
    }
}

fn worker_lost(how: &str) -> Error {
    Error::unavailable(format!("the worker that was receiving the rows was lost: {how}"))
        .hint("nothing was loaded; send them again")
}

/// A broken connection leaves the outcome unknown, but the job settles it: the job is aborted unless it has committed.
fn of_lost_worker(error: Error) -> Error {
    match error.kind() {
        ErrorKind::Unavailable | ErrorKind::OutcomeUnknown => worker_lost(&error.message_with_context()),
        _ => error,
    }
}

/// Forwards a client's messages under the attempt's key, and signals when all have arrived.
async fn feed(
    rows: impl Stream<Item = Result<FlightData>> + Send,
    attempt: AttemptKey,
    to_worker: mpsc::Sender<FlightData>,
) -> Result<()> {
    tokio::pin!(rows);
    let command = v1::PutCommand { slice: Some(spec::slice_ref(attempt)) }.encode_to_vec();
    let mut descriptor = Some(FlightDescriptor::new_cmd(command));
    while let Some(message) = rows.next().await {
        let message = message.map_err(|e| e.context("receiving the rows"))?;
        // A message without a header has no Arrow data, and the worker would take it as the end marker.
        if message.data_header.is_empty() {
            continue;
        }
        let message =
            FlightData { flight_descriptor: descriptor.take(), app_metadata: Default::default(), ..message };
        if to_worker.send(message).await.is_err() {
            // The worker's response has the reason.
            std::future::pending::<()>().await;
        }
    }
    // The stream of a disconnected client may end as if it were complete. Such a call is dropped at its next await, so yielding
    // here keeps it from signalling that all rows have arrived.
    tokio::task::yield_now().await;
    if to_worker.send(FlightData::default()).await.is_err() {
        std::future::pending::<()>().await;
    }
    Ok(())
}

fn check_columns(schema: &Schema) -> Result<()> {
    if schema.fields().is_empty() {
        return Err(Error::invalid("the data to ingest has no columns"));
    }
    let mut seen = HashSet::new();
    for (index, field) in schema.fields().iter().enumerate() {
        if field.name().is_empty() {
            return Err(Error::invalid(format!("column {} of the data to ingest has no name", index + 1)));
        }
        if !seen.insert(field.name().to_ascii_lowercase()) {
            return Err(Error::invalid(format!(
                "the data to ingest has two columns named '{}'",
                field.name()
            )));
        }
    }
    Ok(())
}

/// The table to create for the rows.
fn new_table(table: ObjectRef, mode: CreateMode, schema: &Schema) -> Result<CreateTable> {
    Ok(CreateTable {
        table,
        mode,
        transient: false,
        columns: new_columns(schema)?,
        partition_by: Vec::new(),
        cluster_by: Vec::new(),
        options: Vec::new(),
        comment: None,
        as_query: None,
        like: None,
        checks: Vec::new(),
        field_options: Default::default(),
    })
}

/// The columns of a table that is created for the rows.
fn new_columns(schema: &Schema) -> Result<Vec<Column>> {
    let columns = columns_of_query(schema, &[])?;
    let fields = schema.fields().iter();
    Ok(columns.into_iter().zip(fields).map(|(c, f)| Column { nullable: f.is_nullable(), ..c }).collect())
}

/// Matches each input column to a table column by name.
fn matched(schema: &Schema, table: &TableSchema, name: &str) -> Result<Vec<i32>> {
    let known = || table.columns.iter().map(|column| column.name.as_str()).collect::<Vec<_>>().join(", ");
    let by_name: HashMap<_, _> = table.columns.iter().map(|column| (&column.name, column)).collect();
    let mut ids = Vec::with_capacity(schema.fields().len());
    for field in schema.fields() {
        let column =
            by_name.get(field.name()).copied().or_else(|| table.column(field.name())).ok_or_else(|| {
                Error::not_found(format!("column '{}' does not exist in table '{name}'", field.name()))
                    .hint(format!("its columns are {}", known()))
            })?;
        ids.push(column.id);
    }
    let given: HashSet<i32> = ids.iter().copied().collect();
    let missing =
        |column: &&Column| !column.nullable && column.default.is_none() && !given.contains(&column.id);
    let missing: Vec<&str> =
        table.columns.iter().filter(missing).map(|column| column.name.as_str()).collect();
    match missing.as_slice() {
        [] => Ok(ids),
        [column] => Err(Error::invalid(format!(
            "the data to ingest has no column '{column}', which is NOT NULL in table '{name}' and has no default"
        ))),
        columns => Err(Error::invalid(format!(
            "the data to ingest lacks the columns {}, which are NOT NULL in table '{name}' and have no default",
            columns.join(", ")
        ))),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use arrow::datatypes::{DataType, Field};
    use stevedore_types::sql_type::SqlType;

    use super::*;

    fn table() -> TableSchema {
        let column = |id, name: &str, nullable| Column {
            id,
            name: name.to_owned(),
            ty: SqlType::Int64,
            nullable,
            default: None,
            comment: None,
        };
        TableSchema { columns: vec![column(1, "id", false), column(2, "Name", true), column(3, "n", false)] }
    }

    fn schema(names: &[&str]) -> Schema {
        let fields: Vec<Field> = names.iter().map(|name| Field::new(*name, DataType::Int64, true)).collect();
        Schema::new(fields)
    }

    #[test]
    fn columns_match_by_name_in_any_order() {
        assert_eq!(matched(&schema(&["n", "name", "ID"]), &table(), "d.t").unwrap(), [3, 2, 1]);
    }

    #[test]
    fn columns_that_do_not_match_are_named() {
        let error = matched(&schema(&["id", "n", "colour"]), &table(), "d.t").unwrap_err().to_string();
        assert!(error.contains("column 'colour' does not exist in table 'd.t'"), "{error}");
        let error = matched(&schema(&["id"]), &table(), "d.t").unwrap_err().to_string();
        assert!(error.contains("no column 'n', which is NOT NULL"), "{error}");
        let error = matched(&schema(&["name"]), &table(), "d.t").unwrap_err().to_string();
        assert!(error.contains("lacks the columns id, n"), "{error}");
        let error = check_columns(&schema(&["id", "ID"])).unwrap_err().to_string();
        assert!(error.contains("two columns named 'ID'"), "{error}");
        assert!(check_columns(&schema(&[])).is_err());
    }
}
