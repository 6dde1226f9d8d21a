//! SELECT and EXPLAIN: planned and run by a worker, relayed to the client.

pub(crate) mod empty_locations;
mod functions;
pub(crate) mod load_plan;
mod paged_scan;
pub(crate) mod relations;
pub(crate) mod stage_checks;
pub(crate) mod streams;

use std::sync::Arc;
use std::time::Duration;

use arrow::datatypes::{DataType, SchemaRef};
use dashmap::DashMap;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use stevedore_bind::class::Explain;
use stevedore_bind::execution::{Execution, Reply};
use stevedore_bind::session::handle::{Description, StatementHandle, StatementKind};
use stevedore_cluster::worker_directory::result_parts::ResultParts;
use stevedore_jobs::planner::plan::{QueryPlan, RelationPlan, RelationTarget};
use stevedore_jobs::statement_timeout;
use stevedore_parser::ast::AnalyzedQuery;
use stevedore_proto::v1;
use stevedore_server::timer::Timer;
use stevedore_state::accounts::Rights;
use stevedore_tables::new_table::NewTablePlan;
use stevedore_tables::stores::{LocationPlan, SourcePlan};
use stevedore_types::schema::TableSchema;
use stevedore_types::{Error, ErrorKind, Result};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use self::paged_scan::Reader;
use self::stage_checks::check_stage_reads;
use self::streams::consumed_by_query;
use crate::core::{Engine, RunningQuery};
use crate::query::relations::pins_of;

/// Planning that takes less time is not listed: a KILL would be too late for it, and too early for the run that follows.
const LISTED_AFTER: Duration = Duration::from_millis(500);

fn text_of(query: &AnalyzedQuery, explain: Explain) -> String {
    match explain {
        None => query.sql.clone(),
        Some((analyze, verbose)) => format!(
            "EXPLAIN {}{}{}",
            if analyze { "ANALYZE " } else { "" },
            if verbose { "VERBOSE " } else { "" },
            query.sql
        ),
    }
}

/// Checks that a statement's parameters are bound.
pub(crate) fn check_parameters(handle: &StatementHandle, parameters: usize) -> Result<()> {
    if parameters > 0 && handle.parameters.is_none() {
        return Err(Error::invalid(format!(
            "the statement has {parameters} parameters, but none were bound"
        ))
        .hint("prepare the statement and bind a value to each ?"));
    }
    Ok(())
}

impl Engine {
    pub(crate) async fn describe_query(
        &self,
        handle: &StatementHandle,
        query: &AnalyzedQuery,
        explain: Explain,
    ) -> Result<Description> {
        let relations = self.plan_relations_for(handle, &query.relations, Reader::Description).await?;
        let sql = text_of(query, explain);
        let key = self.key_of_columns(handle, &sql, &relations).await;
        let (schema, mut parameters) = match key.as_ref().and_then(|key| self.result_columns.get(key)) {
            Some(described) => described,
            None => {
                let spec = self.query_spec(handle, sql, &relations).await?;
                let described = self.describe_on_worker(handle, &spec, &relations).await?;
                if let Some(key) = key {
                    self.result_columns.keep(key, described.clone());
                }
                described
            }
        };
        parameters.resize(query.parameters, DataType::Utf8);
        Ok(Description {
            kind: StatementKind::Query,
            schema,
            parameters,
            pins: pins_of(&relations),
            is_job: false,
            notes: Vec::new(),
        })
    }

    /// A cache key with everything that a query's columns depend on; `None` if it reads anything but current tables.
    async fn key_of_columns(
        &self,
        handle: &StatementHandle,
        sql: &str,
        relations: &[RelationPlan],
    ) -> Option<String> {
        let mut tables = Vec::with_capacity(relations.len());
        for relation in relations {
            let RelationTarget::Table { metadata_location, snapshot_id: None, .. } = &relation.target else {
                return None;
            };
            let metadata = self.committer.head(metadata_location).await.ok()?;
            tables.push((&relation.name, TableSchema::from_metadata(&metadata).ok()?));
        }
        Some(format!("{:?}", (sql, &handle.settings, &handle.parameters, tables)))
    }

    pub(crate) async fn run_query(
        &self,
        handle: &StatementHandle,
        query: &AnalyzedQuery,
        explain: Explain,
    ) -> Result<Reply> {
        check_parameters(handle, query.parameters)?;
        let relations = self.plan_relations(handle, query).await?;
        let spec = self.query_spec(handle, text_of(query, explain), &relations).await?;
        check_stage_reads(self, handle, &spec, &relations, None).await?;
        let mut reply = self.relay_encoded(handle, &spec).await?;
        let moves = consumed_by_query(&relations);
        if explain.is_none() && !moves.is_empty() {
            reply.parts = self.consuming(handle, moves, reply.parts);
        }
        Ok(reply)
    }

    /// The columns and parameters of a query. If planning takes long, it is listed and can be cancelled like a running query.
    async fn describe_on_worker(
        &self,
        handle: &StatementHandle,
        spec: &v1::QuerySpec,
        relations: &[RelationPlan],
    ) -> Result<(SchemaRef, Vec<DataType>)> {
        let group = handle.group()?;
        let describe = async {
            let described = self.workers.describe_with_parameters(&group, spec).await;
            described.map_err(|e| about_empty(e, spec, relations))
        };
        run_cancellable(self, handle, describe).await
    }

    /// Adds a query to SHOW PROCESSLIST.
    pub(crate) fn list_query(&self, query: RunningQuery) -> Running {
        let running = Running { queries: self.running.clone(), key: Uuid::now_v7() };
        self.running.insert(running.key, query);
        running
    }

    /// Runs a query on a worker, until the handle is cancelled.
    pub(crate) async fn relay(&self, handle: &StatementHandle, spec: &v1::QuerySpec) -> Result<Execution> {
        self.relay_encoded(handle, spec).await.map(Execution::from)
    }

    async fn relay_encoded(&self, handle: &StatementHandle, spec: &v1::QuerySpec) -> Result<Reply> {
        let group = handle.group()?;
        let query = new_query(handle);
        let (progress, asker) = (Arc::clone(&query.progress), (handle.id, handle.user.clone()));
        let mut stopped = stopped(
            self.replica.timer().clone(),
            query.token.clone(),
            statement_timeout::of(&handle.settings),
        )
        .boxed();
        // List it before calling the worker, since an aggregate does nearly all its work before its first batch.
        let running = self.list_query(query);
        let (schema, parts) = tokio::select! {
            error = &mut stopped => return Err(error),
            answer = self.workers.run_noting(&group, spec, &progress, Some(asker)) => answer?,
        };
        let parts = until_stopped(parts, stopped, running);
        Ok(Reply { schema, parts, affected: None, session_change: None })
    }

    /// The queries running here that are not cancelled and that the user may see, newest first.
    pub(crate) fn seen_queries(&self, rights: &Rights) -> Result<Vec<RunningQuery>> {
        let mut all: Vec<RunningQuery> = self.running.iter().map(|query| query.value().clone()).collect();
        all.sort_by_key(|query| std::cmp::Reverse(query.started));
        let mut seen = Vec::new();
        for query in all {
            let began_ms = self.replica.now_ms() - query.started.elapsed().as_millis() as i64;
            if !query.token.is_cancelled()
                && rights.may_see_work_of(query.handle.asked_by.as_ref(), began_ms)?
            {
                seen.push(query);
            }
        }
        Ok(seen)
    }

    /// The progress of a query running here. Nothing is reported for a query that is not, or that the caller may not see.
    pub async fn query_progress(&self, handle: &StatementHandle) -> Result<v1::Progress> {
        let seen = self.seen_queries(&self.access.rights(&handle.who).await?)?;
        let query = seen.iter().find(|query| query.handle.id == handle.id);
        Ok(query.map(|query| *query.progress.lock()).unwrap_or_default())
    }

    /// The columns that a query returns.
    pub(crate) async fn query_schema(
        &self,
        handle: &StatementHandle,
        query: &AnalyzedQuery,
    ) -> Result<(SchemaRef, Vec<RelationPlan>, v1::QuerySpec)> {
        check_parameters(handle, query.parameters)?;
        let relations = self.plan_relations(handle, query).await?;
        let spec = self.query_spec(handle, query.sql.clone(), &relations).await?;
        let (schema, _) = self.describe_on_worker(handle, &spec, &relations).await?;
        Ok((schema, relations, spec))
    }
}

/// The locations of a query in which no file matches, with the names of their relations.
fn empty_sources<'a>(spec: &v1::QuerySpec, relations: &'a [RelationPlan]) -> Vec<(&'a str, &'a SourcePlan)> {
    let mut sources = Vec::new();
    for (sent, planned) in spec.relations.iter().zip(relations) {
        if let RelationTarget::Stage { source, .. } = &planned.target
            && matches!(&sent.relation, Some(v1::relation::Relation::Stage(scan)) if scan.files.is_empty())
        {
            sources.push((planned.name.as_str(), source));
        }
    }
    sources
}

fn empty_source<'a>(spec: &v1::QuerySpec, relations: &'a [RelationPlan]) -> Option<&'a SourcePlan> {
    empty_sources(spec, relations).first().map(|(_, source)| *source)
}

/// If a column is not found because no files matched, adds the empty location to the error.
pub(crate) fn about_empty(error: Error, spec: &v1::QuerySpec, relations: &[RelationPlan]) -> Error {
    if error.kind() != ErrorKind::NotFound {
        return error;
    }
    match empty_source(spec, relations) {
        Some(source) => {
            let url = match &source.place {
                LocationPlan::Internal(_) | LocationPlan::User(_) | LocationPlan::LaterUser { .. } => "",
                LocationPlan::Connection { url, .. } | LocationPlan::Inline { url, .. } => url,
            };
            error.context(format!("no file matches '{url}{}'", source.path))
        }
        None => error,
    }
}

pub(crate) fn new_query(handle: &StatementHandle) -> RunningQuery {
    RunningQuery {
        handle: Arc::new(handle.clone()),
        started: std::time::Instant::now(),
        token: CancellationToken::new(),
        progress: Arc::default(),
    }
}

/// A query that can be cancelled for as long as its stream exists.
pub(crate) struct Running {
    queries: Arc<DashMap<Uuid, RunningQuery>>,
    key: Uuid,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.queries.remove(&self.key);
    }
}

/// Runs a step that prepares a statement, until KILL or the timeout stops it. SHOW PROCESSLIST lists it if it takes long.
pub(crate) async fn run_cancellable<T>(
    engine: &Engine,
    handle: &StatementHandle,
    step: impl Future<Output = Result<T>>,
) -> Result<T> {
    let query = new_query(handle);
    let timeout = statement_timeout::of(&handle.settings);
    let stopped = stopped(engine.replica.timer().clone(), query.token.clone(), timeout);
    let listed = async {
        tokio::time::sleep(LISTED_AFTER).await;
        let _running = engine.list_query(query);
        std::future::pending().await
    };
    tokio::select! {
        result = step => result,
        error = stopped => Err(error),
        never = listed => never,
    }
}

/// Waits until a query is cancelled or times out, and returns its error.
async fn stopped(timer: Timer, token: CancellationToken, timeout: Option<Duration>) -> Error {
    match timeout {
        None => token.cancelled().await,
        Some(timeout) => tokio::select! {
            biased;
            () = token.cancelled() => {}
            () = timer.sleep(timeout) => return statement_timeout::exceeded(timeout),
        },
    }
    Error::cancelled("the query was cancelled")
}

fn until_stopped(parts: ResultParts, stopped: BoxFuture<'static, Error>, running: Running) -> ResultParts {
    futures::stream::unfold(Some((parts, stopped, running)), |state| async move {
        let (mut parts, mut stopped, running) = state?;
        tokio::select! {
            biased;
            error = &mut stopped => Some((Err(error), None)),
            part = parts.next() => part.map(|part| (part, Some((parts, stopped, running)))),
        }
    })
    .boxed()
}

pub(crate) fn query_plan(
    handle: &StatementHandle,
    sql: String,
    relations: Vec<stevedore_jobs::planner::plan::RelationPlan>,
    field_ids: Vec<i32>,
    new_table: Option<NewTablePlan>,
) -> QueryPlan {
    QueryPlan {
        sql,
        relations,
        parameters: handle.parameters.clone(),
        field_ids,
        settings: handle.settings.clone(),
        traceparent: stevedore_server::telemetry::current_traceparent(),
        new_table,
        overwrite: false,
        started_on_ms: 0,
    }
}
