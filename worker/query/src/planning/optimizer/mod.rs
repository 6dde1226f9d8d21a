//! Selects the DataFusion optimizations that a session uses. It excludes those with which DataFusion would change a result
//! and, if `enable_scan_optimizations` is off, those that read less of a relation.

mod build_sides;
mod columns;
mod cross_joins;
mod filters;
mod joins;
mod limits;
mod stage_joins;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use datafusion::catalog::Session;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{JoinType, NullEquality};
use datafusion::error::Result as DfResult;
use datafusion::execution::memory_pool::MemoryLimit;
use datafusion::execution::session_state::{SessionState, SessionStateBuilder};
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::{ApplyOrder, Optimizer, OptimizerConfig, OptimizerRule};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::optimizer::PhysicalOptimizer;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use stevedore_compute::execution::control::check_planning;
use stevedore_compute::execution::wrapped_exec::Plan;
use stevedore_types::scan_optimizations;

use super::simplifier_guards;

type LogicalRule = Arc<dyn OptimizerRule + Send + Sync>;
/// Applies one of DataFusion's logical rules.
type Rewrite<'a> = &'a dyn Fn(LogicalPlan) -> DfResult<Transformed<LogicalPlan>>;
type Guard = fn(LogicalPlan, Rewrite<'_>) -> DfResult<Transformed<LogicalPlan>>;
type PhysicalRule = Arc<dyn PhysicalOptimizerRule + Send + Sync>;

const UNUSED_COLUMNS: &str = "optimize_projections";
/// Pushes filter conditions into Parquet scans, matching columns by name. Tables take their filters from the logical plan
/// instead.
const STATIC_FILTERS: &str = "FilterPushdown";
const DYNAMIC_FILTERS: &str = "FilterPushdown(Post)";
const FROM_STATISTICS: &str = "aggregate_statistics";
const JOIN_SIDES: &str = "join_selection";
const LIMITS: &str = "LimitPushdown";
const PROJECTIONS: &str = "ProjectionPushdown";
const SORTING: &str = "EnsureRequirements";
/// The physical rules that are scan optimizations.
const SCAN_RULES: [&str; 6] = [
    DYNAMIC_FILTERS,
    FROM_STATISTICS,
    LIMITS,
    "LimitPushPastWindows",
    "LimitedDistinctAggregation",
    "PushdownSort",
];

/// Marks a session whose scans read everything.
#[derive(Debug)]
struct FullScans;

/// Whether a statement with these settings may use scan optimizations.
pub fn optimizes_scans(settings: &HashMap<String, String>) -> bool {
    scan_optimizations::are_enabled(settings.get(scan_optimizations::SETTING))
}

pub(crate) fn has_full_scans(session: &dyn Session) -> bool {
    session.config().get_extension::<FullScans>().is_some()
}

pub(crate) fn configure(mut session: SessionStateBuilder, optimizes_scans: bool) -> SessionStateBuilder {
    let config = session.config().get_or_insert_default();
    let options = &mut config.options_mut().optimizer;

    // This optimization skips rows for `max(a)` that `min(b + 1)` needs.
    options.enable_aggregate_dynamic_filter_pushdown = false;
    // This optimization confuses renamed columns, and evaluates volatile expressions twice.
    options.enable_leaf_expression_pushdown = false;
    // The optimizer makes the columns of DISTINCT ON nullable, but not those of a UNION above it.
    config.options_mut().execution.skip_physical_aggregate_schema_check = true;
    if !optimizes_scans {
        config.set_extension(Arc::new(FullScans));
    }
    let memory_bytes = match session.runtime_env().as_ref().map(|runtime| runtime.memory_pool.memory_limit())
    {
        Some(MemoryLimit::Finite(bytes)) => bytes,
        _ => usize::MAX,
    };
    let logical = Optimizer::new().rules.into_iter().filter_map(logical_rule);
    let logical = logical.map(|rule| Arc::new(Cancellable(rule)) as LogicalRule);
    let physical = PhysicalOptimizer::new()
        .rules
        .into_iter()
        .filter(|rule| optimizes_scans || !SCAN_RULES.contains(&rule.name()))
        .flat_map(|rule| physical_rules(rule, memory_bytes));
    let physical = physical.map(|rule| Arc::new(Cancellable(rule)) as PhysicalRule);
    session.with_optimizer_rules(logical.collect()).with_physical_optimizer_rules(physical.collect())
}

/// Removes the columns that a plan no longer reads.
pub(crate) fn prune_columns(plan: LogicalPlan, state: &SessionState) -> DfResult<LogicalPlan> {
    let mut rules = state.optimizers().iter().filter(|rule| rule.name() == UNUSED_COLUMNS);
    rules.try_fold(plan, |plan, rule| rule.rewrite(plan, state).data())
}

fn logical_rule(rule: LogicalRule) -> Option<LogicalRule> {
    let guard: Guard = match rule.name() {
        // The analyzer has turned subqueries into joins.
        "rewrite_set_comparison"
        | "decorrelate_predicate_subquery"
        | "scalar_subquery_to_join"
        | "decorrelate_lateral_join" => return None,
        "extract_equijoin_predicate" => extract_join_keys,
        "eliminate_cross_join" => reorder_joins,
        // Other rules have combined expressions since the analyzer guarded them.
        "simplify_expressions" => |plan, rule| simplifier_guards::guard_node(plan)?.transform_data(rule),
        "push_down_filter" => filters::push_down,
        UNUSED_COLUMNS => columns::prune,
        _ => return Some(rule),
    };
    Some(Arc::new(GuardedRule(rule, guard)))
}

/// The rules that take the place of one of DataFusion's.
fn physical_rules(rule: PhysicalRule, memory_bytes: usize) -> Vec<PhysicalRule> {
    let is_safe = match rule.name() {
        STATIC_FILTERS => return Vec::new(),
        JOIN_SIDES => {
            return vec![
                rule,
                Arc::new(stage_joins::StageJoins { memory_bytes }),
                Arc::new(OperatorRule("SingleRowFirst", cross_joins::single_row_first)),
                Arc::new(OperatorRule("OpaqueJoinInputs", joins::hide_properties)),
            ];
        }
        SORTING => {
            return vec![
                Arc::new(OperatorRule("SortBarriers", limits::block_sorts)),
                rule,
                Arc::new(OperatorRule("MergedBuildSides", build_sides::merge)),
            ];
        }
        DYNAMIC_FILTERS => allows_dynamic_filters,
        FROM_STATISTICS => has_no_limit,
        LIMITS => has_no_offset,
        PROJECTIONS => has_no_volatile_item,
        _ => return vec![rule],
    };
    vec![Arc::new(InSafeSubtrees { rule, is_safe })]
}

/// A rule that fails if the query was stopped.
#[derive(Debug)]
struct Cancellable<R>(R);

impl OptimizerRule for Cancellable<LogicalRule> {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> DfResult<Transformed<LogicalPlan>> {
        check_planning()?;
        self.0.rewrite(plan, config)
    }
}

impl PhysicalOptimizerRule for Cancellable<PhysicalRule> {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        config: &ConfigOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        check_planning()?;
        self.0.optimize(plan, config)
    }

    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }
}

/// Whether this is a join on IS NOT DISTINCT FROM. A join treats NULL the same way for all its keys, so moving a key into or out
/// of such a join changes its meaning.
fn is_null_safe(plan: &LogicalPlan) -> bool {
    matches!(plan, LogicalPlan::Join(join) if join.null_equality == NullEquality::NullEqualsNull)
}

fn extract_join_keys(plan: LogicalPlan, rule: Rewrite<'_>) -> DfResult<Transformed<LogicalPlan>> {
    if is_null_safe(&plan) { Ok(Transformed::no(plan)) } else { rule(plan) }
}

/// The rule walks the whole plan itself.
fn reorder_joins(plan: LogicalPlan, rule: Rewrite<'_>) -> DfResult<Transformed<LogicalPlan>> {
    let is_inner =
        |node: &LogicalPlan| matches!(node, LogicalPlan::Join(join) if join.join_type == JoinType::Inner);
    if plan.exists(|node| Ok(is_null_safe(node) && is_inner(node)))? {
        Ok(Transformed::no(plan))
    } else {
        rule(plan)
    }
}

/// A rule, and the function that decides what it is applied to.
#[derive(Debug)]
struct GuardedRule(LogicalRule, Guard);

impl OptimizerRule for GuardedRule {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> DfResult<Transformed<LogicalPlan>> {
        self.1(plan, &|plan| self.0.rewrite(plan, config))
    }
}

/// A name, and a function that rewrites each operator after its inputs.
#[derive(Debug)]
struct OperatorRule(&'static str, fn(Plan) -> DfResult<Transformed<Plan>>);

impl PhysicalOptimizerRule for OperatorRule {
    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> DfResult<Plan> {
        plan.transform_up(self.1).data()
    }

    fn name(&self) -> &str {
        self.0
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Applies a rule to the largest subtrees of a plan in which it cannot change the result.
#[derive(Debug)]
struct InSafeSubtrees {
    rule: PhysicalRule,
    is_safe: fn(&Arc<dyn ExecutionPlan>) -> bool,
}

impl PhysicalOptimizerRule for InSafeSubtrees {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        config: &ConfigOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let optimized = plan.transform_down(|node| {
            // Each iteration would need its own dynamic filters.
            if node.is::<RecursiveQueryExec>() {
                return Ok(Transformed::new(node, false, TreeNodeRecursion::Jump));
            }
            if !(self.is_safe)(&node) {
                return Ok(Transformed::no(node));
            }
            Ok(Transformed::new(self.rule.optimize(node, config)?, true, TreeNodeRecursion::Jump))
        });
        optimized.data()
    }

    fn name(&self) -> &str {
        self.rule.name()
    }

    fn schema_check(&self) -> bool {
        self.rule.schema_check()
    }
}

/// A limit reports exactly 0 rows if its input's estimated row count is within its OFFSET, although that is only an estimate.
fn has_no_limit(node: &Arc<dyn ExecutionPlan>) -> bool {
    !is_limit(node) && node.children().into_iter().all(has_no_limit)
}

/// An OFFSET is applied again to the limits below it.
fn has_no_offset(node: &Arc<dyn ExecutionPlan>) -> bool {
    node.downcast_ref::<GlobalLimitExec>().is_none_or(|limit| limit.skip() == 0)
        && node.children().into_iter().all(has_no_offset)
}

/// A scan that computes `uuid()` would do so once for each reference to the result.
fn has_no_volatile_item(node: &Arc<dyn ExecutionPlan>) -> bool {
    let items = node.downcast_ref::<ProjectionExec>().map(ProjectionExec::expr);
    !items.unwrap_or_default().iter().any(|item| is_volatile(&item.expr))
        && node.children().into_iter().all(has_no_volatile_item)
}

fn is_limit(node: &Arc<dyn ExecutionPlan>) -> bool {
    node.fetch().is_some() || node.is::<GlobalLimitExec>()
}

/// Whether the joins and top-k sorts of a subtree may prune the scans below them.
fn allows_dynamic_filters(node: &Arc<dyn ExecutionPlan>) -> bool {
    // A join builds its filter from its non-NULL keys, and other join types pass filters to the wrong side.
    let is_unsafe_join = node.downcast_ref::<HashJoinExec>().is_some_and(|join| {
        *join.join_type() != JoinType::Inner || join.null_equality() == NullEquality::NullEqualsNull
    });
    let has_grouping_sets =
        node.downcast_ref::<AggregateExec>().is_some_and(|aggregate| !aggregate.group_expr().is_single());
    // A filter below a limit changes which rows the limit takes, and filters find their columns by name.
    let passes_filters = |child: &Arc<dyn ExecutionPlan>| {
        let (schema, mut names) = (child.schema(), HashSet::new());
        !is_limit(child) && schema.fields().iter().all(|field| names.insert(field.name().as_str()))
    };
    !(is_unsafe_join || has_grouping_sets || node.is::<RecursiveQueryExec>())
        && node.children().into_iter().all(|child| passes_filters(child) && allows_dynamic_filters(child))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rules_that_are_named_exist() {
        let rules = PhysicalOptimizer::new().rules;
        for name in SCAN_RULES.into_iter().chain([STATIC_FILTERS, JOIN_SIDES, PROJECTIONS, SORTING]) {
            assert!(rules.iter().any(|rule| rule.name() == name), "{name}");
        }
    }
}
