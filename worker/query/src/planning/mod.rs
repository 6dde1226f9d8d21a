//! The steps from a query's text to its running operators. They never yield, so they run on a dedicated thread.

pub mod aliases;
pub(crate) mod batch_rows;
mod calls;
pub mod coercion;
pub mod fields;
pub(crate) mod float_order;
pub mod grouping;
mod joined_keys;
pub(crate) mod limits;
pub mod names;
pub mod optimizer;
mod parsing;
mod paths;
pub(crate) mod recursive_cte;
pub(crate) mod relational;
pub(crate) mod rewriting;
pub(crate) mod row_parameters;
pub(crate) mod simplifier_guards;
pub mod spelling;
pub mod values;

use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::compute::concat_batches;
use arrow::datatypes::{DataType, SchemaRef};
use chrono::{DateTime, Utc};
use datafusion::catalog::{
    CatalogProvider, CatalogProviderList, MemoryCatalogProvider, MemoryCatalogProviderList,
    MemorySchemaProvider, SchemaProvider,
};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result as DfResult;
use datafusion::execution::context::SQLOptions;
use datafusion::execution::session_state::SessionState;
use datafusion::execution::{FunctionRegistry, SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::execute_stream;
use datafusion::physical_planner::{DefaultPhysicalPlanner, PhysicalPlanner};
use datafusion::sql::parser::Statement as DfStatement;
use datafusion::sql::sqlparser::ast::Statement;
use stevedore_compute::error::from_datafusion;
use stevedore_compute::execution::control::Control;
use stevedore_compute::execution::interrupts::interruptible;
use stevedore_compute::execution::order_watch::OrderNotes;
use stevedore_compute::execution::{repeated_values, sort, window_partitions, window_ranks};
use stevedore_compute::functions;
use stevedore_compute::functions::cast::FieldFormat;
use stevedore_compute::normalize::natural_schema;
use stevedore_proto::internal::QueryFacts;
use stevedore_proto::v1::QuerySpec;
use stevedore_types::plan_options::PlanOptions;
use stevedore_types::{Error, Result};
use tokio_util::task::AbortOnDropHandle;

use crate::flatten::{self, FlattenExec};
use crate::planning::names::Relations;
pub use crate::planning::parsing::parse;
use crate::planning::spelling::{Spelling, with_readable_names};
use crate::scans::extremes;
use crate::scans::origins::Origins;
use crate::scans::relations::{Mentions, Sources, read_ipc};
use crate::scans::source_columns::SourceColumn;

pub(crate) const CATALOG: &str = "stevedore";
pub(crate) const SCHEMA: &str = "query";

/// Changes a statement after it is parsed.
pub(crate) type Edit = Box<dyn FnOnce(&mut Statement) + Send>;

pub(crate) struct Analyzed {
    /// The session that holds the query's relations.
    pub(crate) state: SessionState,
    pub(crate) plan: LogicalPlan,
    pub(crate) schema: SchemaRef,
    /// See [`fields`].
    pub(crate) field_formats: Vec<Option<FieldFormat>>,
    pub(crate) facts: QueryFacts,
}

/// Resolves a query, and returns its logical plan.
pub(crate) async fn analyze(
    mut state: SessionState,
    spec: QuerySpec,
    edit: Edit,
    sources: Arc<Sources>,
    origins: Arc<Origins>,
) -> Result<Analyzed> {
    let start = started_on(&spec);
    state.execution_props_mut().query_execution_start_time = Some(start);
    state.register_udf(Arc::new(functions::now_at(start))).map_err(|e| from_datafusion(&e))?;
    let mut statement = parse(&spec.sql)?;
    edit(&mut statement);
    let plan_options = PlanOptions::from_settings(&spec.settings)?;
    let mentions = Arc::new(Mentions {
        names: names::mentioned(&statement),
        joins_by_name: names::joins_by_name(&mut statement),
        star: names::has_star(&mut statement),
        source_columns: SourceColumn::mentioned_in(&spec.sql),
        may_compare: fields::may_compare(&spec.sql),
        needs_field_types: plan_options.infers_field_types,
    });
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
    spelling.aliases(&statement);
    let resolved = names::resolve(&mut statement, &relations, &state)?;
    grouping::prepare(&mut statement, &mut state, &spec.settings)?;
    relational::prepare(&mut statement, &mut state)?;
    flatten::syntax::lower(&mut statement, false);
    coercion::prepare(&mut statement);
    let options = functions::cast_options(&spec.settings)?;
    let rows = parameters(&spec.parameters)?
        .map(|rows| coercion::time::with_instants(rows, &options))
        .transpose()?;
    let is_batch = rows.as_ref().is_some_and(|rows| rows.num_rows() > 1);
    let plan = plan_with_parameters(&state, statement, rows).await.map_err(|e| from_datafusion(&e))?;
    SQLOptions::new()
        .with_allow_ddl(false)
        .with_allow_dml(false)
        .with_allow_statements(false)
        .verify_plan(&plan)
        .map_err(|e| from_datafusion(&e))?;
    if is_batch || is_small && reads_once(&plan) {
        // This keeps the rows in order, and one thread is just as fast.
        state.config_mut().options_mut().execution.target_partitions = 1;
    }
    if extremes::are_wanted(&plan) && reads_once(&plan) {
        state.config_mut().set_extension(Arc::new(extremes::Wanted));
    }
    let schema = natural_schema(&spelling.output(plan.schema(), &resolved.result_aliases));
    let schema = coercion::float_variables::with_result_type(schema, plan.schema(), &DataType::Float32);
    let schema =
        if plan_options.keeps_planned_names { schema } else { with_readable_names(&schema, &spec.sql) };
    state.config_mut().set_extension(Arc::new(OrderNotes::default()));
    let (plan, field_formats) = fields::of_stages(plan, &state).map_err(|e| from_datafusion(&e))?;
    Ok(Analyzed { state, plan, schema, field_formats, facts: QueryFacts { outer_name: resolved.outer_name } })
}

/// Whether a plan derives its rows from a single relation, so that its work is proportional to the size of that relation.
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

/// Avoids reading a document again for each of its elements or paths.
fn read_documents_once(plan: LogicalPlan, state: &SessionState) -> DfResult<LogicalPlan> {
    let plan = match optimizer::has_full_scans(state) {
        true => plan,
        false => flatten::typed_lists::expand_typed_lists(plan)?,
    };
    let plan = flatten::pushdown::evaluate_early(plan)?
        .transform_data(|plan| paths::extract_together(plan, state))?;
    if !plan.transformed {
        return Ok(plan.data);
    }
    let plan = plan.data.transform_up(|node| flatten::pushdown::compile_attempts(node, state))?;
    optimizer::prune_columns(plan.data, state)
}

/// Starts executing a logical plan. No operator may hold more than `memory_bytes`.
pub(crate) async fn run(
    state: &SessionState,
    plan: &LogicalPlan,
    control: &Arc<Control>,
    memory_bytes: usize,
) -> DfResult<SendableRecordBatchStream> {
    let plan = grouping::optimize(state, coercion::bind_calls(plan.clone())?, memory_bytes)?;
    let mut plan = coercion::prepare_joins(read_documents_once(plan, state)?)?;
    if !optimizer::has_full_scans(state) {
        plan = joined_keys::encode_strings(plan, memory_bytes)?;
    }
    let max = repeated_values::max_rows_with_constants(&plan)?.min(batch_rows::DEFAULT_ROWS);
    let operators = vec![FlattenExec::planner(), Arc::new(relational::shared::SharedPlanner)];
    let physical =
        DefaultPhysicalPlanner::with_extension_planners(operators).create_physical_plan(&plan, state).await?;
    let (physical, rows) = batch_rows::fit(physical, max.min(state.config().batch_size())).await?;
    let mut physical = sort::replace_sorts(physical, control, memory_bytes)?;
    if !optimizer::has_full_scans(state) {
        physical = sort::push_down_group_limits(physical)?;
    }
    let physical = physical.transform_up(|operator| {
        let makes_batches = operator.children().is_empty() || operator.is::<FlattenExec>();
        let operator = match makes_batches && max < batch_rows::DEFAULT_ROWS {
            true => repeated_values::with_batch_rows(operator, max),
            false => repeated_values::with_split_inputs(operator, memory_bytes)?,
        };
        let operator = window_ranks::by_batch(window_partitions::by_partition(operator, memory_bytes));
        interruptible(operator, control).map(Transformed::yes)
    })?;
    let config = state.config().clone().with_batch_size(rows);
    // Omit the session's functions, which would be copied. A physical plan already holds the ones that it calls.
    let (scalars, higher_order, aggregates, windows) = Default::default();
    let (id, runtime) = (state.session_id().to_owned(), Arc::clone(state.runtime_env()));
    execute_stream(
        physical.data,
        Arc::new(TaskContext::new(None, id, config, scalars, higher_order, aggregates, windows, runtime)),
    )
}

/// The time that `now()` and similar functions return in a query.
fn started_on(spec: &QuerySpec) -> DateTime<Utc> {
    let given = DateTime::from_timestamp_millis(spec.started_on_ms);
    given.filter(|_| spec.started_on_ms != 0).unwrap_or_else(Utc::now)
}

/// Returns the session with these relations registered.
pub fn with_tables(mut state: SessionState, schema: MemorySchemaProvider) -> Result<SessionState> {
    let catalog = MemoryCatalogProvider::new();
    catalog.register_schema(SCHEMA, Arc::new(schema)).map_err(|e| from_datafusion(&e))?;
    let catalogs = MemoryCatalogProviderList::new();
    catalogs.register_catalog(CATALOG.to_owned(), Arc::new(catalog));
    state.register_catalog_list(Arc::new(catalogs));
    Ok(state)
}

/// DataFusion guesses a parameter's type from its neighbour, and so rejects `due + ?` as a sum of two dates. If planning
/// fails, it is repeated with the types of the values, and then with the values. The guess comes first, because the types of
/// results depend on it.
async fn plan_with_parameters(
    state: &SessionState,
    statement: Statement,
    parameters: Option<RecordBatch>,
) -> DfResult<LogicalPlan> {
    let Some(rows) = parameters else { return plan_without_values(state, statement).await };
    let error = match logical_plan(state, statement.clone(), Some(rows.clone())).await {
        Ok(plan) => return Ok(plan),
        Err(error) => error,
    };
    let mut typed = statement.clone();
    row_parameters::declare_types(&mut typed, &rows);
    if let Ok(plan) = logical_plan(state, typed, Some(rows.clone())).await {
        return Ok(plan);
    }
    let mut with_constants = statement;
    row_parameters::write_constants(&mut with_constants, &rows);
    row_parameters::declare_types(&mut with_constants, &rows);
    logical_plan(state, with_constants, Some(rows)).await.map_err(|_| error)
}

/// GROUP BY may repeat an expression with other parameters. That error must name no column, so that it waits for the values.
async fn plan_without_values(state: &SessionState, statement: Statement) -> DfResult<LogicalPlan> {
    let mut equated = statement.clone();
    let planned = logical_plan(state, statement, None).await;
    if planned.is_err()
        && row_parameters::equate(&mut equated)
        && logical_plan(state, equated, None).await.is_ok()
    {
        return datafusion::common::plan_err!(
            "the query is valid only if some of its parameters have equal values"
        );
    }
    planned
}

async fn logical_plan(
    state: &SessionState,
    statement: Statement,
    parameters: Option<RecordBatch>,
) -> datafusion::error::Result<LogicalPlan> {
    let plan = state.statement_to_plan(DfStatement::Statement(Box::new(statement))).await?;
    let plan = match parameters {
        // The query is only being described. The values arrive when it is executed.
        None if plan.get_parameter_names().is_ok_and(|names| !names.is_empty()) => return Ok(plan),
        None => plan,
        Some(rows) => row_parameters::bound(plan, rows)?,
    };
    state.analyzer().execute_and_check(plan, state.config_options(), |_, _| {})
}

/// The values of `$1`, `$2`, …, with one row for each execution of the statement.
fn parameters(messages: &[Vec<u8>]) -> Result<Option<RecordBatch>> {
    let Some(bytes) = messages.first() else { return Ok(None) };
    let (schema, batches) = read_ipc(bytes).map_err(|e| e.context("the parameters of the query"))?;
    let rows = concat_batches(&schema, &batches)?;
    Ok(Some(rows).filter(|rows| rows.num_rows() > 0))
}
