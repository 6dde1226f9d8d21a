//! The engine that plans and runs queries.
//!
//! Takes a `QuerySpec`. Returns a plan with its result schema, and a stream of batches in the dialect's types. Each worker has
//! one engine, with one bounded memory pool and its own CPU threads. It spills under the data directory. Dropping a stream
//! stops its query. Only SELECT (and EXPLAIN of one) is ever planned.

mod amended;

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use arrow::array::RecordBatch;
use arrow::datatypes::{DataType, Schema, SchemaRef};
use chrono::{DateTime, Utc};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::execution::session_state::{SessionState, SessionStateBuilder};
use datafusion::logical_expr::planner::ExprPlanner;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{Expr, LogicalPlan, ScalarUDF, Sort, SortExpr};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use datafusion::optimizer::{Analyzer, AnalyzerRule};
use datafusion::prelude::SessionConfig;
use datafusion::sql::sqlparser::ast::Statement;
use futures::future::BoxFuture;
use futures::{FutureExt, Stream, StreamExt};
use object_store::memory::InMemory;
use parking_lot::Mutex;
use stevedore_compute::error::{from_datafusion, of_spilling};
use stevedore_compute::execution::control::StopOnDrop;
use stevedore_compute::execution::memory_guard::MemoryGuard;
use stevedore_compute::execution::memory_pool::LendingPool;
use stevedore_compute::execution::order_watch::OrderNotes;
use stevedore_compute::execution::progress::ScanProgress;
use stevedore_compute::execution::runtime::{CpuRuntime, CpuThreads};
use stevedore_compute::functions;
use stevedore_compute::functions::cast::FieldFormat;
use stevedore_compute::normalize::natural_batch;
use stevedore_iceberg::table_file::TableFile;
use stevedore_proto::internal::QueryFacts;
use stevedore_proto::v1::{QuerySpec, TableScan};
use stevedore_storage::Stores;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use crate::flatten::FlattenPlanner;
use crate::parameter_types;
use crate::planning::coercion::time::with_series_tables;
use crate::planning::coercion::{Coercion, VariantOrder, fit_to_targets, float_variables, settle_round};
use crate::planning::fields::result_types;
use crate::planning::float_order::FloatOrder;
use crate::planning::optimizer::optimizes_scans;
use crate::planning::{
    Analyzed, CATALOG, Edit, SCHEMA, analyze, batch_rows, grouping, optimizer, relational, run,
};
use crate::scans::manifests::MetadataReader;
use crate::scans::origins::Origins;
use crate::scans::plain_scan;
use crate::scans::plain_scan::{PlainScan, ScanFilter};
use crate::scans::positions::ScanScope;
use crate::scans::readers::{Reader, Readers};
use crate::scans::relations::Sources;
use crate::scans::stage_scan::StageReader;
use crate::scans::table_files::{ParquetFiles, TailMemory};
use crate::scans::table_scan::{IcebergTable, STORE_URL};

/// The number of batches buffered between the CPU threads and the consumer of the results.
const RESULT_BATCHES: usize = 2;
/// The size of the manifest cache in bytes.
const METADATA_CACHE_BYTES: u64 = 256 << 20;
/// The number of distinct settings for which a session with registered functions is cached.
const KEPT_SESSIONS: usize = 16;

pub struct EngineConfig {
    /// The number of CPU threads and of plan partitions. Normally the number of cores.
    pub cores: usize,
    /// The memory that all queries share, in bytes.
    pub memory_bytes: usize,
    /// The directory that sorts and joins spill to.
    pub spill_dir: PathBuf,
    /// The maximum total size of spill files.
    pub spill_bytes: u64,
    /// The stores that tables and stages are read from.
    pub stores: Arc<Stores>,
    /// Reads stage files.
    pub stages: Arc<dyn StageReader>,
}

type Sessions = dyn Fn(&HashMap<String, String>) -> Result<SessionState> + Send + Sync;

/// Plans and runs queries.
pub struct QueryEngine {
    /// Creates the initial state of a session. Wherever a value that contains a state is sent to another thread, the compiler
    /// spends seconds checking every type in the state. It does not look inside a `dyn` closure.
    sessions: Box<Sessions>,
    memory: Arc<dyn MemoryPool>,
    memory_bytes: usize,
    guard: Arc<MemoryGuard>,
    _watching: AbortOnDropHandle<()>,
    _clearing_tails: AbortOnDropHandle<()>,
    cpu: CpuThreads,
    sources: Arc<Sources>,
    spill_dir: Arc<Path>,
    readers: Arc<Readers>,
}

pub struct PlannedQuery {
    schema: SchemaRef,
    field_formats: Vec<Option<FieldFormat>>,
    facts: QueryFacts,
    plan: LogicalPlan,
    state: SessionState,
    origins: Arc<Origins>,
    reader: Reader,
    stop: StopOnDrop,
}

impl PlannedQuery {
    /// The types of the parameters `$1`, `$2`, …, inferred from where they are used. A parameter that accepts any type is a
    /// string.
    ///
    /// # Errors
    /// Fails if two uses of one parameter require different types.
    pub fn parameters(&self) -> Result<Vec<DataType>> {
        parameter_types::infer(&self.plan, None).map_err(|e| from_datafusion(&e))
    }

    /// Like [`Self::parameters`], but considers every use. `targets` has the types in which the last columns will be stored.
    pub fn parameters_for(&self, targets: &[SqlType]) -> Result<Vec<DataType>> {
        parameter_types::infer(&self.plan, Some(targets)).map_err(|e| from_datafusion(&e))
    }

    /// Maps the origin numbers in numbered rows to file names, for the rows read so far.
    pub fn origins(&self) -> Arc<Origins> {
        Arc::clone(&self.origins)
    }

    /// Sorts the query's rows by some keys, if there are any.
    pub fn sorted_by(mut self, keys: impl FnOnce(&DFSchema) -> Result<Vec<SortExpr>>) -> Result<Self> {
        let expr = keys(self.plan.schema())?;
        if !expr.is_empty() {
            self.plan = LogicalPlan::Sort(Sort { expr, input: Arc::new(self.plan), fetch: None });
        }
        Ok(self)
    }

    /// Prepares the last columns of the result for being stored in columns of these types.
    pub fn stored_as(self, targets: &[SqlType]) -> Result<Self> {
        let schema = float_variables::with_result_type(self.schema, self.plan.schema(), &DataType::Float64);
        Ok(Self {
            schema,
            plan: fit_to_targets(self.plan, targets).map_err(|e| from_datafusion(&e))?,
            ..self
        })
    }

    /// Makes the query's scans report their progress.
    pub fn counted_in(mut self, progress: &Arc<ScanProgress>) -> Self {
        self.state.config_mut().set_extension(Arc::clone(progress));
        if let Some(notes) = self.state.config().get_extension::<OrderNotes>() {
            notes.send_to(progress);
        }
        self
    }

    /// Limits a query of one numbered table. The scope must not be empty.
    pub fn limited_to(mut self, scope: ScanScope) -> Self {
        self.state.config_mut().set_extension(Arc::new(scope));
        self
    }

    /// Returns the query's scan, if the query only passes through columns of a table.
    pub fn plain_scan(&self) -> Option<PlainScan> {
        PlainScan::of(&self.plan)
    }

    /// Returns the WHERE of a plain scan as a filter on some files of its table, if a decoder can evaluate all of it.
    pub fn scan_filter(&self, scan: &PlainScan, files: Vec<TableFile>) -> Option<ScanFilter> {
        scan.filter(&self.state, files)
    }

    /// Redirects a plain scan to other files of its table.
    pub fn reading(self, table: IcebergTable) -> Result<Self> {
        Ok(Self { plan: plain_scan::reading(self.plan, table)?, ..self })
    }

    /// For each result column that derives from the fields of files, the format in which to cast it.
    pub fn field_formats(&self) -> &[Option<FieldFormat>] {
        &self.field_formats
    }

    pub fn facts(&self) -> &QueryFacts {
        &self.facts
    }

    /// The schema of the result, with the types that [`PlanOptions::infers_field_types`] asks for.
    pub fn described_schema(&self) -> SchemaRef {
        let fields = self.schema.fields().iter().enumerate().map(|(index, field)| {
            result_types::of_column(&self.plan, index)
                .map_or_else(|| Arc::clone(field), |ty| Arc::new(ty.to_field(field.name(), true)))
        });
        Arc::new(Schema::new(Vec::from_iter(fields)))
    }

    /// The schema of the result.
    pub fn schema(&self) -> &SchemaRef {
        &self.schema
    }
}

impl std::fmt::Debug for PlannedQuery {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.plan.display_indent())
    }
}

impl QueryEngine {
    /// Builds the engine. Must be called on the I/O runtime.
    ///
    /// # Errors
    /// Fails if the spill directory or the threads cannot be created.
    pub fn new(config: EngineConfig) -> Result<Self> {
        let io = Handle::try_current()
            .map_err(|_| Error::internal("the query engine must be built on the I/O runtime"))?;
        std::fs::create_dir_all(&config.spill_dir)?;
        let runtime = runtime_env(&config)?;
        let memory = Arc::clone(&runtime.memory_pool);
        let cores = config.cores.max(1);
        let mut session = SessionConfig::new()
            .with_target_partitions(cores)
            .with_batch_size(batch_rows::DEFAULT_ROWS)
            .with_information_schema(false)
            .with_default_catalog_and_schema(CATALOG, SCHEMA)
            .with_create_default_catalog_and_schema(false);
        let options = session.options_mut();
        options.sql_parser.enable_ident_normalization = false;
        options.sql_parser.map_string_types_to_utf8view = false;
        options.sql_parser.parse_float_as_decimal = false;
        // Scans that number rows or apply deletes rely on each partition reading its own files.
        options.execution.enable_file_stream_work_stealing = false;
        // A smaller table is read in its stored order.
        options.optimizer.repartition_file_min_size = 10 << 20;
        // Sharing a build side of this size is cheaper than repartitioning both sides by their keys.
        options.optimizer.hash_join_single_partition_threshold = 16 << 20;
        let base = SessionStateBuilder::new()
            .with_config(session)
            .with_runtime_env(runtime)
            .with_default_features()
            .build();
        let sources = Sources {
            stores: config.stores,
            cache: Arc::new(MetadataReader::new(METADATA_CACHE_BYTES)),
            tails: TailMemory::new(config.memory_bytes),
            stages: config.stages,
            io: io.clone(),
            opened: None,
        };
        // Queries reserve from half of the worker's budget.
        let guard = Arc::new(MemoryGuard::new((config.memory_bytes as u64).saturating_mul(2)));
        Ok(Self {
            sessions: sessions(base),
            memory,
            memory_bytes: config.memory_bytes,
            _watching: AbortOnDropHandle::new(io.spawn(Arc::clone(&guard).watch())),
            _clearing_tails: AbortOnDropHandle::new(io.spawn(sources.tails.cache.clone().clear_regularly())),
            guard,
            cpu: CpuThreads::new(cores)?,
            sources: Arc::new(sources),
            spill_dir: config.spill_dir.into(),
            readers: Arc::default(),
        })
    }

    /// Returns a session with the dialect's functions for these settings, and no relations.
    ///
    /// # Errors
    /// Returns an invalid-input error for an invalid setting.
    pub fn session(&self, settings: &HashMap<String, String>) -> Result<SessionState> {
        (self.sessions)(settings)
    }

    /// Bytes of memory that queries hold.
    pub fn memory_used(&self) -> u64 {
        self.memory.reserved() as u64
    }

    pub fn memory_limit(&self) -> usize {
        self.memory_bytes
    }

    /// Forgets the cached footers and small files.
    pub fn clear_tail_cache(&self) {
        self.sources.tails.cache.clear();
    }

    /// Counts as a query in [`Self::oldest_read`] until the result is dropped.
    pub fn begin_read(&self) -> impl Send + use<> {
        self.readers.begin()
    }

    /// How long the oldest query has been reading tables.
    pub fn oldest_read(&self) -> Duration {
        self.readers.oldest()
    }

    /// Returns an empty reservation in the query memory pool, for uses other than queries.
    pub fn reservation(&self, what: &str) -> MemoryReservation {
        MemoryConsumer::new(what).register(&self.memory)
    }

    /// Plans a query without running it. Reads table metadata and the columns of stage files.
    ///
    /// # Errors
    /// Fails if the statement is invalid or its inputs cannot be read.
    pub fn plan<'a>(&'a self, spec: &'a QuerySpec) -> BoxFuture<'a, Result<PlannedQuery>> {
        self.plan_edited(spec, |_| {})
    }

    /// Like [`QueryEngine::plan`], but changes the statement after it is parsed.
    pub fn plan_edited<'a>(
        &'a self,
        spec: &'a QuerySpec,
        edit: impl FnOnce(&mut Statement) + Send + 'static,
    ) -> BoxFuture<'a, Result<PlannedQuery>> {
        self.planned(spec, Box::new(edit), None)
    }

    /// Like [`QueryEngine::plan`], for a query of one table. Reuses what was already fetched through `opened`.
    pub fn plan_on<'a>(
        &'a self,
        spec: &'a QuerySpec,
        opened: Option<ParquetFiles>,
    ) -> BoxFuture<'a, Result<PlannedQuery>> {
        self.planned(spec, Box::new(|_| {}), opened)
    }

    /// Not generic, so that the future is compiled only in this crate.
    fn planned<'a>(
        &'a self,
        spec: &'a QuerySpec,
        edit: Edit,
        opened: Option<ParquetFiles>,
    ) -> BoxFuture<'a, Result<PlannedQuery>> {
        self.analyzed(spec, edit, opened).boxed()
    }

    async fn analyzed(
        &self,
        spec: &QuerySpec,
        edit: Edit,
        opened: Option<ParquetFiles>,
    ) -> Result<PlannedQuery> {
        let (reader, stop) = (self.readers.begin(), StopOnDrop(self.guard.begin()));
        let origins = Arc::<Origins>::default();
        let step = analyze(
            self.session(&spec.settings)?,
            spec.clone(),
            edit,
            Arc::new(Sources { opened, ..Sources::clone(&self.sources) }),
            Arc::clone(&origins),
        );
        let Analyzed { state, plan, schema, field_formats, facts } =
            self.cpu.current().plan(&stop.0, step.boxed()).await?;
        Ok(PlannedQuery { schema, field_formats, facts, plan, state, origins, reader, stop })
    }

    /// Runs a step that plans expressions on a planning thread. The step stops when the returned future is dropped.
    pub async fn planning<T: Send + 'static>(&self, step: BoxFuture<'static, Result<T>>) -> Result<T> {
        let stop = StopOnDrop(self.guard.begin());
        self.cpu.current().plan(&stop.0, step).await
    }

    /// Opens the table that a scan reads.
    ///
    /// # Errors
    /// Fails if the table's metadata cannot be read.
    pub async fn table(&self, scan: &TableScan) -> Result<IcebergTable> {
        let (sources, scan) = (Arc::clone(&self.sources), scan.clone());
        let task = self.sources.io.spawn(async move { sources.table(&scan).await });
        match AbortOnDropHandle::new(task).await {
            Ok(table) => table,
            Err(e) => Err(Error::internal(format!("opening a table failed: {e}"))),
        }
    }

    /// Runs a planned query. Dropping the stream stops the query.
    ///
    /// # Errors
    /// Fails if no physical plan can be built, for example because a relation cannot be read.
    pub fn execute(&self, planned: PlannedQuery) -> BoxFuture<'_, Result<ResultStream>> {
        self.started(planned).boxed()
    }

    async fn started(&self, planned: PlannedQuery) -> Result<ResultStream> {
        let PlannedQuery { schema, plan, state, reader, stop, .. } = planned;
        let (sender, receiver) = mpsc::channel(RESULT_BATCHES);
        let target = Arc::clone(&schema);
        let folder = Arc::clone(&self.spill_dir);
        let cpu = self.cpu.responsive().await?;
        let (control, memory_bytes) = (Arc::clone(&stop.0), self.memory_bytes);
        let step =
            async move { run(&state, &plan, &control, memory_bytes).await.map_err(|e| from_datafusion(&e)) };
        let mut stream = cpu.plan(&stop.0, step.boxed()).await?;
        let control = Arc::clone(&stop.0);
        let task = cpu.spawn(async move {
            let sending = async {
                while let Some(batch) = stream.next().await {
                    let batch =
                        batch.map_err(|e| of_spilling(&e, &folder).unwrap_or_else(|| from_datafusion(&e)))?;
                    if sender.send(Ok(natural_batch(&batch, &target)?)).await.is_err() {
                        break;
                    }
                }
                Ok(())
            };
            let sent = control.unless_stopped(sending).await;
            // Free the memory even if the error is never fetched.
            drop(stream);
            if let Err(error) = sent {
                let _ = sender.send(Err(error)).await;
            }
        });
        Ok(ResultStream {
            schema,
            receiver,
            task: Some(task),
            done: false,
            _stop: stop,
            _cpu: cpu,
            _reader: reader,
        })
    }

    /// Plans and runs a query.
    ///
    /// # Errors
    /// Fails like [`QueryEngine::plan`] and [`QueryEngine::execute`].
    pub async fn query(&self, spec: &QuerySpec) -> Result<ResultStream> {
        self.execute(self.plan(spec).await?).await
    }
}

fn runtime_env(config: &EngineConfig) -> Result<Arc<RuntimeEnv>> {
    let runtime = RuntimeEnvBuilder::new()
        .with_memory_pool(Arc::new(LendingPool::new(config.memory_bytes)))
        .with_temp_file_path(&config.spill_dir)
        .with_max_temp_directory_size(config.spill_bytes)
        .build_arc()
        .map_err(|e| from_datafusion(&e))?;
    let url = url::Url::parse(STORE_URL).map_err(|e| Error::internal(e.to_string()))?;
    runtime.register_object_store(&url, Arc::new(InMemory::new()));
    Ok(runtime)
}

/// Registering the dialect's functions takes longer than running a small statement, so sessions are cloned from cached ones.
fn sessions(base: SessionState) -> Box<Sessions> {
    let kept: Mutex<Vec<(_, Arc<SessionState>)>> = Mutex::default();
    Box::new(move |settings| {
        let options = (functions::cast_options(settings)?, optimizes_scans(settings));
        let known =
            kept.lock().iter().find(|(known, _)| *known == options).map(|(_, state)| Arc::clone(state));
        if let Some(state) = known {
            return Ok(state.as_ref().clone());
        }
        let state = session_state(base.clone(), settings)?;
        let mut kept = kept.lock();
        kept.insert(0, (options, Arc::new(state.clone())));
        kept.truncate(KEPT_SESSIONS);
        Ok(state)
    })
}

/// DataFusion's functions that are not in the dialect. They do not check for overflow, or expose how a query is run.
const WITHHELD: &[&str] = &[
    "array_add",
    "array_avg",
    "array_compact",
    "array_normalize",
    "array_product",
    "array_scale",
    "array_subtract",
    "array_sum",
    "arrow_field",
    "arrow_try_cast",
    "cast_to_type",
    "file_row_index",
    "inner_product",
    "input_file_name",
    "try_cast_to_type",
    "with_metadata",
];

fn session_state(base: SessionState, settings: &HashMap<String, String>) -> Result<SessionState> {
    let options = functions::cast_options(settings)?;
    let ours: Vec<Arc<ScalarUDF>> =
        functions::all(&options).into_iter().chain([float_variables::function()]).map(Arc::new).collect();
    let flatten = FlattenPlanner::new(&ours)
        .map(Arc::new)
        .ok_or_else(|| Error::internal("the VARIANT functions are not registered"))?;
    let theirs = base.scalar_functions().values().filter(|function| !WITHHELD.contains(&function.name()));
    let scalars: Vec<_> = theirs.map(amended::amended).chain(ours).map(functions::bounded).collect();
    let coercion = Arc::new(Coercion::new(&scalars, options));
    let mut rules: Vec<Arc<dyn AnalyzerRule + Send + Sync>> = vec![Arc::clone(&coercion) as _];
    rules.extend(Analyzer::new().rules);
    rules.extend(relational::rules());
    rules.push(Arc::new(VariantOrder));
    rules.push(Arc::new(FloatOrder));
    let mut planners: Vec<Arc<dyn ExprPlanner>> = vec![Arc::clone(&coercion) as _, Arc::clone(&flatten) as _];
    planners.extend(base.expr_planners().iter().cloned());
    let session =
        optimizer::configure(SessionStateBuilder::new_from_existing(base), optimizes_scans(settings))
            .with_session_id(uuid::Uuid::new_v4().to_string())
            .with_analyzer_rules(rules)
            .with_expr_planners(planners)
            .with_relation_planners(vec![flatten, coercion])
            .with_higher_order_functions(Vec::new())
            .with_scalar_functions(scalars);
    let state = grouping::configure(session).build();
    Ok(functions::list::added_to(with_series_tables(state, &functions::cast_options(settings)?.timezone)))
}

/// The sorted names of all functions that a query may call.
///
/// # Errors
/// Returns an internal error if the functions cannot be registered.
pub fn function_names() -> Result<Vec<String>> {
    let base = SessionStateBuilder::new().with_default_features().build();
    let state = session_state(base, &HashMap::new())?;
    Ok(functions::list::of(&state).into_keys().collect())
}

/// Coerces the types of an expression and folds its constants.
pub fn simplified(state: &SessionState, expr: Expr, schema: &DFSchema, now: DateTime<Utc>) -> Result<Expr> {
    let context = SimplifyContext::builder()
        .with_schema(Arc::new(schema.clone()))
        .with_config_options(Arc::clone(state.config_options()))
        .with_query_execution_start_time(Some(now))
        .build();
    let simplifier = ExprSimplifier::new(context);
    functions::flatten(expr)
        .and_then(|expr| functions::variant::binding::bind(expr.data, schema))
        .and_then(|expr| expr.data.transform_up(|expr| Ok(Transformed::yes(settle_round(expr)))))
        .and_then(|expr| simplifier.coerce(expr.data, schema))
        .and_then(|expr| simplifier.simplify(expr))
        .map_err(|e| from_datafusion(&e))
}

/// The result of a query. Dropping it stops the query.
pub struct ResultStream {
    schema: SchemaRef,
    receiver: mpsc::Receiver<Result<RecordBatch>>,
    task: Option<AbortOnDropHandle<()>>,
    done: bool,
    /// Stops the operators that an aborted task would leave running.
    _stop: StopOnDrop,
    /// Keeps the threads alive while their results are wanted. Declared after the task, which must be dropped first.
    _cpu: Arc<CpuRuntime>,
    _reader: Reader,
}

impl ResultStream {
    /// The schema of every batch.
    pub fn schema(&self) -> &SchemaRef {
        &self.schema
    }
}

impl Stream for ResultStream {
    type Item = Result<RecordBatch>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.done {
            return Poll::Ready(None);
        }
        match self.receiver.poll_recv(context) {
            Poll::Ready(Some(batch)) => {
                self.done = batch.is_err();
                Poll::Ready(Some(batch))
            }
            Poll::Pending => Poll::Pending,
            // The sender was dropped. This is either the end or a panic, which must not be mistaken for the end.
            Poll::Ready(None) => match self.task.as_mut().map(|task| Pin::new(task).poll(context)) {
                Some(Poll::Pending) => Poll::Pending,
                Some(Poll::Ready(Err(e))) => {
                    self.done = true;
                    self.task = None;
                    Poll::Ready(Some(Err(Error::internal(format!("the query failed: {e}")))))
                }
                Some(Poll::Ready(Ok(()))) | None => {
                    self.done = true;
                    self.task = None;
                    Poll::Ready(None)
                }
            },
        }
    }
}

#[cfg(test)]
mod tests;
