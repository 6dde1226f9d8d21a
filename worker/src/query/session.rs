//! The engine that plans and runs queries.
//!
//! Comes in: a `QuerySpec`. Goes out: a plan with its result schema, and a stream of batches in the
//! dialect's types. One engine serves a worker: memory is one pool with a limit, spills go below the
//! data folder, computing runs on threads of its own, and a stream that is dropped stops its query.
//! Only SELECT (and EXPLAIN of one) is ever planned.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use arrow::array::RecordBatch;
use arrow::compute::concat_batches;
use arrow::datatypes::{DataType, SchemaRef};
use chrono::{DateTime, Utc};
use datafusion::catalog::{
    CatalogProvider, CatalogProviderList, MemoryCatalogProvider, MemoryCatalogProviderList,
    MemorySchemaProvider, SchemaProvider,
};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result as DfResult;
use datafusion::execution::context::SQLOptions;
use datafusion::execution::memory_pool::{FairSpillPool, MemoryConsumer, MemoryPool, MemoryReservation};
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::execution::session_state::{SessionState, SessionStateBuilder};
use datafusion::execution::{FunctionRegistry, SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::planner::ExprPlanner;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{AggregateUDF, Expr, LogicalPlan, ScalarUDF};
use datafusion::logical_expr::{Sort, SortExpr};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use datafusion::optimizer::{Analyzer, AnalyzerRule};
use datafusion::physical_plan::execute_stream;
use datafusion::prelude::SessionConfig;
use datafusion::sql::parser::{DFParserBuilder, Statement as DfStatement};
use datafusion::sql::sqlparser::ast::{DescribeAlias, Statement};
use futures::future::BoxFuture;
use futures::{FutureExt, Stream, StreamExt};
use object_store::memory::InMemory;
use parking_lot::Mutex;
use stevedore_common::storage::Stores;
use stevedore_common::table_file::TableFile;
use stevedore_common::{Error, Result};
use stevedore_decode::parse::datetime::Zone;
use stevedore_proto::v1::{QuerySpec, TableScan};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use super::batch_rows;
use super::control::{Control, StopOnDrop};
use super::error::{from_datafusion, of_spilling};
use super::extremes;
use super::float_order::FloatOrder;
use super::functions;
use super::group_by_all;
use super::interrupts::interruptible;
use super::limits;
use super::manifests::MetadataReader;
use super::memory_guard::MemoryGuard;
use super::names::{self, Relations};
use super::normalize::{natural_batch, natural_schema};
use super::not_in::NotIn;
use super::optimizer::{self, optimizes_scans};
use super::origins::Origins;
use super::plain_scan::{self, PlainScan, ScanFilter};
use super::progress::ScanProgress;
use super::readers::{Reader, Readers};
use super::recursive_cte;
use super::relations::{Mentions, Sources, read_ipc};
use super::repeated_values;
use super::row_parameters;
use super::runtime::{CpuRuntime, CpuThreads};
use super::scalar_subqueries::ScalarSubqueries;
use super::simplifier_guards::SimplifierGuards;
use super::spelling::Spelling;
use super::stage_scan::StageReader;
use super::table_scan::{IcebergTable, STORE_URL};
use super::variant_coercion::VariantCoercion;
use super::window_partitions;

/// Batches that may wait between the computing threads and whoever takes the results.
const RESULT_BATCHES: usize = 2;
/// Bytes of manifests kept.
const METADATA_CACHE_BYTES: u64 = 256 << 20;
/// Each sort may set aside this part of a thread's share of the memory.
const SORT_SHARE: usize = 8;
/// For so many different settings the functions are kept registered.
const KEPT_SESSIONS: usize = 16;

const CATALOG: &str = "stevedore";
const SCHEMA: &str = "query";

/// How an engine is set up.
pub struct EngineConfig {
    /// Threads that compute, and partitions of a plan; normally the cores.
    pub cores: usize,
    /// The memory that all queries share, in bytes.
    pub memory_bytes: usize,
    /// Where sorts and joins spill to.
    pub spill_dir: PathBuf,
    /// The largest total of spilled bytes.
    pub spill_bytes: u64,
    /// The stores that tables and stages are read from.
    pub stores: Arc<Stores>,
    /// Reads stage files.
    pub stages: Arc<dyn StageReader>,
}

type Sessions = dyn Fn(&HashMap<String, String>) -> Result<SessionState> + Send + Sync;

/// Plans and runs queries.
pub struct QueryEngine {
    /// Makes the state that sessions begin with. The compiler looks at all that a state can hold wherever something that
    /// has one goes to another thread, which takes it seconds each time; it does not look into a closure behind `dyn`.
    sessions: Box<Sessions>,
    memory: Arc<dyn MemoryPool>,
    memory_bytes: usize,
    guard: Arc<MemoryGuard>,
    _watching: AbortOnDropHandle<()>,
    cpu: CpuThreads,
    sources: Arc<Sources>,
    spill_dir: Arc<Path>,
    readers: Arc<Readers>,
}

/// A query that was planned.
pub struct PlannedQuery {
    schema: SchemaRef,
    plan: LogicalPlan,
    state: SessionState,
    origins: Arc<Origins>,
    reader: Reader,
    stop: StopOnDrop,
}

impl PlannedQuery {
    /// The types of the parameters `$1`, `$2`, … as their places in the query ask for them; text where any would do.
    ///
    /// # Errors
    /// Where two places of one parameter disagree.
    pub fn parameters(&self) -> Result<Vec<DataType>> {
        row_parameters::types(&self.plan).map_err(|e| from_datafusion(&e))
    }

    /// What the numbers of files mean that numbered rows come from, as far as they were read.
    pub(crate) fn origins(&self) -> Arc<Origins> {
        Arc::clone(&self.origins)
    }

    /// The same query with its rows in the order of some keys, if there are any.
    pub(crate) fn sorted_by(mut self, keys: impl FnOnce(&DFSchema) -> Result<Vec<SortExpr>>) -> Result<Self> {
        let expr = keys(self.plan.schema())?;
        if !expr.is_empty() {
            self.plan = LogicalPlan::Sort(Sort { expr, input: Arc::new(self.plan), fetch: None });
        }
        Ok(self)
    }

    /// The same query, whose scans say how far they are.
    pub(crate) fn counted_in(mut self, progress: &Arc<ScanProgress>) -> Self {
        self.state.config_mut().set_extension(Arc::clone(progress));
        self
    }

    /// What it reads, if it only passes columns of a table on.
    pub(crate) fn plain_scan(&self) -> Option<PlainScan> {
        PlainScan::of(&self.plan)
    }

    /// The WHERE of such a query over some files of its table, if a decoder can evaluate all of it.
    pub(crate) fn scan_filter(&self, scan: &PlainScan, files: Vec<TableFile>) -> Option<ScanFilter> {
        scan.filter(&self.state, files)
    }

    /// Such a query over other files of its table.
    pub(crate) fn reading(self, table: IcebergTable) -> Result<Self> {
        Ok(Self { plan: plain_scan::reading(self.plan, table)?, ..self })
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
    /// Builds the engine; call it on the runtime that does I/O.
    ///
    /// # Errors
    /// Where the spill folder or the threads cannot be made.
    pub fn new(config: EngineConfig) -> Result<Self> {
        let io = Handle::try_current()
            .map_err(|_| Error::internal("the query engine must be built on the I/O runtime"))?;
        std::fs::create_dir_all(&config.spill_dir)?;
        let runtime = runtime_env(&config)?;
        let memory = Arc::clone(&runtime.memory_pool);
        let cores = config.cores.max(1);
        let mut session = SessionConfig::new()
            .with_target_partitions(cores)
            .with_information_schema(false)
            .with_default_catalog_and_schema(CATALOG, SCHEMA)
            .with_create_default_catalog_and_schema(false);
        let options = session.options_mut();
        options.sql_parser.enable_ident_normalization = false;
        options.sql_parser.map_string_types_to_utf8view = false;
        options.sql_parser.parse_float_as_decimal = false;
        options.execution.batch_size = batch_rows::DEFAULT_ROWS;
        // To share a build side of this size costs less than to deal out both sides by their keys.
        options.optimizer.hash_join_single_partition_threshold = 16 << 20;
        // What each sort sets aside for merging what it spilled: not all that there is.
        let share = config.memory_bytes / (SORT_SHARE * cores);
        let merging = &mut options.execution.sort_spill_reservation_bytes;
        *merging = share.min(*merging);
        let base = SessionStateBuilder::new()
            .with_config(session)
            .with_runtime_env(runtime)
            .with_default_features()
            .build();
        let sources = Sources {
            stores: config.stores,
            cache: Arc::new(MetadataReader::new(METADATA_CACHE_BYTES)),
            stages: config.stages,
            io: io.clone(),
        };
        // Queries reserve from half of the worker's budget.
        let guard = Arc::new(MemoryGuard::new((config.memory_bytes as u64).saturating_mul(2)));
        Ok(Self {
            sessions: sessions(base),
            memory,
            memory_bytes: config.memory_bytes,
            _watching: AbortOnDropHandle::new(io.spawn(Arc::clone(&guard).watch())),
            guard,
            cpu: CpuThreads::new(cores)?,
            sources: Arc::new(sources),
            spill_dir: config.spill_dir.into(),
            readers: Arc::default(),
        })
    }

    /// A session with the functions of the dialect under some settings, and no relations.
    ///
    /// # Errors
    /// Invalid input for a setting that the dialect does not know.
    pub(crate) fn session(&self, settings: &HashMap<String, String>) -> Result<SessionState> {
        (self.sessions)(settings)
    }

    /// Bytes of memory that queries hold.
    pub(crate) fn memory_used(&self) -> u64 {
        self.memory.reserved() as u64
    }

    /// For how long the oldest query has been reading tables.
    pub(crate) fn oldest_read(&self) -> Duration {
        self.readers.oldest()
    }

    /// Memory of queries for something else; none yet.
    pub(crate) fn reservation(&self, what: &str) -> MemoryReservation {
        MemoryConsumer::new(what).register(&self.memory)
    }

    /// Plans a query. Reads table metadata and, for stages, what their columns are; runs nothing.
    ///
    /// # Errors
    /// What is wrong with the statement; what cannot be read.
    pub fn plan<'a>(&'a self, spec: &'a QuerySpec) -> BoxFuture<'a, Result<PlannedQuery>> {
        self.planned(spec).boxed()
    }

    async fn planned(&self, spec: &QuerySpec) -> Result<PlannedQuery> {
        let (reader, stop) = (self.readers.begin(), StopOnDrop(self.guard.begin()));
        let origins = Arc::<Origins>::default();
        let step = analyze(
            self.session(&spec.settings)?,
            spec.clone(),
            Arc::clone(&self.sources),
            Arc::clone(&origins),
        );
        let (state, plan, schema) = self.cpu.current().plan(&stop.0, step.boxed()).await?;
        Ok(PlannedQuery { schema, plan, state, origins, reader, stop })
    }

    /// Runs a step that plans expressions on a thread for planning. It stops when the returned future is dropped.
    pub(crate) async fn planning<T: Send + 'static>(&self, step: BoxFuture<'static, Result<T>>) -> Result<T> {
        let stop = StopOnDrop(self.guard.begin());
        self.cpu.current().plan(&stop.0, step).await
    }

    /// The table that a scan reads.
    ///
    /// # Errors
    /// Where the table's metadata cannot be read.
    pub(crate) async fn table(&self, scan: &TableScan) -> Result<IcebergTable> {
        let (sources, scan) = (Arc::clone(&self.sources), scan.clone());
        let task = self.sources.io.spawn(async move { sources.table(&scan).await });
        match AbortOnDropHandle::new(task).await {
            Ok(table) => table,
            Err(e) => Err(Error::internal(format!("opening a table failed: {e}"))),
        }
    }

    /// Runs a planned query. The stream stops the query when it is dropped.
    ///
    /// # Errors
    /// Where no physical plan can be made (a relation that cannot be read).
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
            // The memory is freed even if nobody fetches the error.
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

    /// Plans and runs.
    ///
    /// # Errors
    /// As [`QueryEngine::plan`] and [`QueryEngine::execute`].
    pub async fn query(&self, spec: &QuerySpec) -> Result<ResultStream> {
        self.execute(self.plan(spec).await?).await
    }
}

/// The logical plan of a query, the session that has its relations, and its result schema.
async fn analyze(
    mut state: SessionState,
    spec: QuerySpec,
    sources: Arc<Sources>,
    origins: Arc<Origins>,
) -> Result<(SessionState, LogicalPlan, SchemaRef)> {
    let start = started_on(&spec);
    state.execution_props_mut().query_execution_start_time = Some(start);
    state.register_udf(Arc::new(functions::now_at(start))).map_err(|e| from_datafusion(&e))?;
    let mut statement = parse(&spec.sql)?;
    let mentions =
        Arc::new(Mentions { names: names::mentioned(&statement), star: names::has_star(&statement) });
    let mut relations = Relations::new();
    let mut spelling = Spelling::default();
    let schema = MemorySchemaProvider::new();
    let mut is_small = !spec.relations.is_empty();
    for relation in spec.relations {
        // Stores belong to the I/O runtime.
        let (shared, settings) =
            ((Arc::clone(&sources), Arc::clone(&mentions), Arc::clone(&origins)), spec.settings.clone());
        let task = sources.io.spawn(async move {
            let (sources, mentions, origins) = shared;
            sources.provide(relation, &mentions, &settings, &origins).await
        });
        let provided = AbortOnDropHandle::new(task)
            .await
            .map_err(|e| Error::internal(format!("reading a relation failed: {e}")))??;
        is_small &= provided.is_small;
        spelling.add(&provided.name, provided.spelling);
        relations.insert(provided.name.clone(), provided.columns);
        schema.register_table(provided.name, provided.provider).map_err(|e| from_datafusion(&e))?;
    }
    let mut state = with_tables(state, schema)?;
    names::resolve(&mut statement, &relations)?;
    spelling.aliases(&statement);
    group_by_all::expand(&mut statement, &|name| state.aggregate_functions().contains_key(name));
    recursive_cte::name_columns(&mut statement)?;
    let rows = parameters(&spec.parameters)?;
    let is_batch = rows.as_ref().is_some_and(|rows| rows.num_rows() > 1);
    let plan = logical_plan(&state, statement, rows).await.map_err(|e| from_datafusion(&e))?;
    SQLOptions::new()
        .with_allow_ddl(false)
        .with_allow_dml(false)
        .with_allow_statements(false)
        .verify_plan(&plan)
        .map_err(|e| from_datafusion(&e))?;
    if is_batch || is_small && reads_once(&plan) {
        // Rows then come in their order, and one thread does it as fast.
        state.config_mut().options_mut().execution.target_partitions = 1;
    }
    if extremes::are_wanted(&plan) && reads_once(&plan) {
        state.config_mut().set_extension(Arc::new(extremes::Wanted));
    }
    let schema = natural_schema(&spelling.output(plan.schema()));
    Ok((state, plan, schema))
}

/// Whether a plan makes its rows of those of one relation, so that there are no more to compute than it has.
fn reads_once(plan: &LogicalPlan) -> bool {
    let mut scans = 0;
    let visited = plan.apply_with_subqueries(|node| {
        match node {
            LogicalPlan::TableScan(_) => scans += 1,
            LogicalPlan::Unnest(_) | LogicalPlan::RecursiveQuery(_) => scans += 2,
            _ => {}
        }
        Ok(TreeNodeRecursion::Continue)
    });
    visited.is_ok() && scans == 1
}

/// Starts a logical plan. No operator may hold more than `memory_bytes`.
async fn run(
    state: &SessionState,
    plan: &LogicalPlan,
    control: &Arc<Control>,
    memory_bytes: usize,
) -> DfResult<SendableRecordBatchStream> {
    let plan = state.optimize(plan)?;
    let most = repeated_values::rows_beside_constants(&plan)?.min(batch_rows::DEFAULT_ROWS);
    let physical = state.query_planner().create_physical_plan(&plan, state).await?;
    let (physical, rows) = batch_rows::fit(physical, most).await?;
    let physical = physical.transform_up(|operator| {
        let operator = match operator.children().is_empty() && most < batch_rows::DEFAULT_ROWS {
            true => repeated_values::with_batch_rows(operator, most),
            false => repeated_values::with_split_inputs(operator, memory_bytes)?,
        };
        interruptible(window_partitions::by_partition(operator, memory_bytes), control).map(Transformed::yes)
    })?;
    let config = state.config().clone().with_batch_size(rows);
    // Without the session's functions, which would be copied: a physical plan has those that it calls.
    let (scalars, aggregates, windows) = Default::default();
    let (id, runtime) = (state.session_id().to_owned(), Arc::clone(state.runtime_env()));
    execute_stream(
        physical.data,
        Arc::new(TaskContext::new(None, id, config, scalars, aggregates, windows, runtime)),
    )
}

/// What `now()` and its like are in a query.
fn started_on(spec: &QuerySpec) -> DateTime<Utc> {
    let given = DateTime::from_timestamp_millis(spec.started_on_ms);
    given.filter(|_| spec.started_on_ms != 0).unwrap_or_else(Utc::now)
}

fn runtime_env(config: &EngineConfig) -> Result<Arc<RuntimeEnv>> {
    let runtime = RuntimeEnvBuilder::new()
        .with_memory_pool(Arc::new(FairSpillPool::new(config.memory_bytes)))
        .with_temp_file_path(&config.spill_dir)
        .with_max_temp_directory_size(config.spill_bytes)
        .build_arc()
        .map_err(|e| from_datafusion(&e))?;
    let url = url::Url::parse(STORE_URL).map_err(|e| Error::internal(e.to_string()))?;
    runtime.register_object_store(&url, Arc::new(InMemory::new()));
    Ok(runtime)
}

/// Registering the dialect's functions takes longer than a small statement runs, so sessions are copies of kept ones.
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

fn session_state(base: SessionState, settings: &HashMap<String, String>) -> Result<SessionState> {
    let options = functions::cast_options(settings)?;
    let ours: Vec<Arc<ScalarUDF>> = functions::all(&options).into_iter().map(Arc::new).collect();
    let is_utc = Zone::parse(&options.timezone).is_ok_and(|zone| zone == Zone::Utc);
    let coercion = VariantCoercion::new(&ours, is_utc)
        .ok_or_else(|| Error::internal("the functions of VARIANT are not registered"))?;
    let coercion = Arc::new(coercion);
    let mut rules: Vec<Arc<dyn AnalyzerRule + Send + Sync>> = vec![Arc::clone(&coercion) as _];
    rules.extend(Analyzer::new().rules);
    rules.push(Arc::new(ScalarSubqueries::default()));
    rules.push(Arc::new(NotIn));
    rules.push(Arc::new(SimplifierGuards));
    rules.push(Arc::new(FloatOrder));
    let mut planners: Vec<Arc<dyn ExprPlanner>> = vec![coercion];
    planners.extend(base.expr_planners().iter().cloned());
    let mut scalars: Vec<Arc<ScalarUDF>> = base.scalar_functions().values().cloned().collect();
    scalars.extend(ours);
    let scalars = scalars.into_iter().map(functions::bounded).collect();
    let mut aggregates: Vec<Arc<AggregateUDF>> = base.aggregate_functions().values().cloned().collect();
    aggregates.extend(functions::aggregates().into_iter().map(Arc::new));
    let state = optimizer::configure(SessionStateBuilder::new_from_existing(base), optimizes_scans(settings))
        .with_session_id(uuid::Uuid::new_v4().to_string())
        .with_analyzer_rules(rules)
        .with_expr_planners(planners)
        .with_scalar_functions(scalars)
        .with_aggregate_functions(aggregates)
        .build();
    Ok(functions::list::added_to(state))
}

/// The names of all functions that a query may call, in order.
///
/// # Errors
/// Internal, if they do not go together.
pub fn function_names() -> Result<Vec<String>> {
    let base = SessionStateBuilder::new().with_default_features().build();
    let state = session_state(base, &HashMap::new())?;
    Ok(functions::list::of(&state).into_keys().collect())
}

/// An expression with its types coerced and its constants computed.
pub(crate) fn simplified(
    state: &SessionState,
    expr: Expr,
    schema: &DFSchema,
    now: DateTime<Utc>,
) -> Result<Expr> {
    let context = SimplifyContext::default()
        .with_schema(Arc::new(schema.clone()))
        .with_config_options(Arc::clone(state.config_options()))
        .with_query_execution_start_time(Some(now));
    let simplifier = ExprSimplifier::new(context);
    functions::flatten(expr)
        .and_then(|expr| simplifier.coerce(expr.data, schema))
        .and_then(|expr| simplifier.simplify(expr))
        .map_err(|e| from_datafusion(&e))
}

/// The session with these relations.
pub(crate) fn with_tables(mut state: SessionState, schema: MemorySchemaProvider) -> Result<SessionState> {
    let catalog = MemoryCatalogProvider::new();
    catalog.register_schema(SCHEMA, Arc::new(schema)).map_err(|e| from_datafusion(&e))?;
    let catalogs = MemoryCatalogProviderList::new();
    catalogs.register_catalog(CATALOG.to_owned(), Arc::new(catalog));
    state.register_catalog_list(Arc::new(catalogs));
    Ok(state)
}

/// Parses one SELECT, or EXPLAIN of one.
///
/// # Errors
/// Invalid input; not supported for every other statement; resource exhausted beyond the [`limits`].
pub(crate) fn parse(sql: &str) -> Result<Statement> {
    let statement = parse_query(sql)?;
    limits::check(&statement)?;
    Ok(statement)
}

fn parse_query(sql: &str) -> Result<Statement> {
    let error = |e| from_datafusion(&e);
    let mut statements =
        DFParserBuilder::new(sql).build().map_err(error)?.parse_statements().map_err(error)?;
    let (Some(statement), true) = (statements.pop_front(), statements.is_empty()) else {
        return Err(Error::invalid("a query must be one statement"));
    };
    match statement {
        DfStatement::Statement(statement)
            if matches!(*statement, Statement::Query(_) | Statement::Explain { .. }) =>
        {
            Ok(*statement)
        }
        // DataFusion's parser makes a statement of its own of every EXPLAIN.
        DfStatement::Explain(explain) if explain.format.is_none() => match *explain.statement {
            DfStatement::Statement(query) if matches!(*query, Statement::Query(_)) => {
                Ok(Statement::Explain {
                    describe_alias: DescribeAlias::Explain,
                    analyze: explain.analyze,
                    verbose: explain.verbose,
                    query_plan: false,
                    estimate: false,
                    statement: query,
                    format: None,
                    options: None,
                })
            }
            _ => Err(Error::not_supported("EXPLAIN of anything but a query")),
        },
        DfStatement::Explain(_) => Err(Error::not_supported_yet("EXPLAIN with a format")),
        other => {
            let text = other.to_string();
            let first = text.split_whitespace().next().unwrap_or("").to_ascii_uppercase();
            Err(Error::not_supported(format!("{first} as a query: workers only run SELECT")))
        }
    }
}

async fn logical_plan(
    state: &SessionState,
    statement: Statement,
    parameters: Option<RecordBatch>,
) -> datafusion::error::Result<LogicalPlan> {
    let plan = state.statement_to_plan(DfStatement::Statement(Box::new(statement))).await?;
    let plan = match parameters {
        // Only described: the values come with the execution.
        None if plan.get_parameter_names().is_ok_and(|names| !names.is_empty()) => return Ok(plan),
        None => plan,
        Some(rows) => row_parameters::bound(plan, rows)?,
    };
    state.analyzer().execute_and_check(plan, state.config_options(), |_, _| {})
}

/// The values of `$1`, `$2`, …, a row for each run of the statement.
fn parameters(messages: &[Vec<u8>]) -> Result<Option<RecordBatch>> {
    let Some(bytes) = messages.first() else { return Ok(None) };
    let (schema, batches) = read_ipc(bytes).map_err(|e| e.context("the parameters of the query"))?;
    let rows = concat_batches(&schema, &batches)?;
    Ok(Some(rows).filter(|rows| rows.num_rows() > 0))
}

/// The result of a query. Dropping it stops the query.
pub struct ResultStream {
    schema: SchemaRef,
    receiver: mpsc::Receiver<Result<RecordBatch>>,
    task: Option<AbortOnDropHandle<()>>,
    done: bool,
    /// Stops the operators that an aborted task would leave running.
    _stop: StopOnDrop,
    /// The threads live as long as what they compute is wanted. After the task, which must stop first.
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
            // The sender is gone: the end, or a panic that must not pass for one.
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
#[path = "session_tests.rs"]
mod tests;
