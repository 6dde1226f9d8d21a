//! Selects the DataFusion optimizations that a session uses. It excludes those with which DataFusion 53 would change a result
//! and, if `enable_scan_optimizations` is off, those that read less of a relation.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use datafusion::catalog::Session;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{JoinType, NullEquality};
use datafusion::error::Result as DfResult;
use datafusion::execution::session_state::SessionStateBuilder;
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::{ApplyOrder, Optimizer, OptimizerConfig, OptimizerRule};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::optimizer::PhysicalOptimizer;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use stevedore_compute::execution::control::check_planning;
use stevedore_types::scan_optimizations;

use crate::flatten::FlattenNode;

type LogicalRule = Arc<dyn OptimizerRule + Send + Sync>;
type PhysicalRule = Arc<dyn PhysicalOptimizerRule + Send + Sync>;

/// Pushes filter conditions into Parquet scans, matching columns by name. Tables take their filters from the logical plan
/// instead.
const STATIC_FILTERS: &str = "FilterPushdown";
const DYNAMIC_FILTERS: &str = "FilterPushdown(Post)";
const FROM_STATISTICS: &str = "aggregate_statistics";
/// The physical rules that are scan optimizations.
const SCAN_RULES: [&str; 6] = [
    DYNAMIC_FILTERS,
    FROM_STATISTICS,
    "LimitPushdown",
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
    // This optimization drops NULL keys and groups whose aggregate is NULL.
    options.enable_topk_aggregation = false;
    // This optimization skips rows for `max(a)` that `min(b + 1)` needs.
    options.enable_aggregate_dynamic_filter_pushdown = false;
    if !optimizes_scans {
        config.set_extension(Arc::new(FullScans));
    }
    let logical = Optimizer::new().rules.into_iter().map(|rule| match rule.name() {
        "extract_equijoin_predicate" | "eliminate_cross_join" => {
            Arc::new(SkippableRule(rule, has_null_safe_join)) as LogicalRule
        }
        "push_down_filter" => Arc::new(SkippableRule(rule, samples_elements)) as LogicalRule,
        _ => rule,
    });
    let logical = logical.map(|rule| Arc::new(Cancellable(rule)) as LogicalRule);
    let physical = PhysicalOptimizer::new().rules.into_iter().filter_map(|rule| match rule.name() {
        STATIC_FILTERS => None,
        name if !optimizes_scans && SCAN_RULES.contains(&name) => None,
        DYNAMIC_FILTERS => {
            Some(Arc::new(InSafeSubtrees { rule, is_safe: allows_dynamic_filters }) as PhysicalRule)
        }
        FROM_STATISTICS => Some(Arc::new(InSafeSubtrees { rule, is_safe: has_no_limit }) as PhysicalRule),
        _ => Some(rule),
    });
    let physical = physical.map(|rule| Arc::new(Cancellable(rule)) as PhysicalRule);
    session.with_optimizer_rules(logical.collect()).with_physical_optimizer_rules(physical.collect())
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

/// Prevents a rule that moves join keys from touching joins on IS NOT DISTINCT FROM. A join treats NULL the same way for all
/// its keys, so moving a key into or out of such a join changes its meaning.
fn has_null_safe_join(plan: &LogicalPlan, order: Option<ApplyOrder>) -> DfResult<bool> {
    let is_null_safe = |plan: &LogicalPlan| matches!(plan, LogicalPlan::Join(join) if join.null_equality == NullEquality::NullEqualsNull);
    match order {
        Some(_) => Ok(is_null_safe(plan)),
        // The rule walks the whole plan itself, and reorders inner joins.
        None => plan.exists(|node| {
            Ok(is_null_safe(node)
                && matches!(node, LogicalPlan::Join(join) if join.join_type == JoinType::Inner))
        }),
    }
}

/// Below a FLATTEN, a condition such as `rand() < 0.1` would keep either all elements of a row or none.
fn samples_elements(plan: &LogicalPlan, _: Option<ApplyOrder>) -> DfResult<bool> {
    let is_random = matches!(plan, LogicalPlan::Filter(filter) if filter.predicate.is_volatile());
    Ok(is_random && plan.exists(|node| Ok(FlattenNode::of(node).is_some()))?)
}

/// A rule, and a test for the plans that it must leave unchanged.
#[derive(Debug)]
struct SkippableRule(LogicalRule, fn(&LogicalPlan, Option<ApplyOrder>) -> DfResult<bool>);

impl OptimizerRule for SkippableRule {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> DfResult<Transformed<LogicalPlan>> {
        let is_affected = self.1(&plan, self.apply_order())?;
        if is_affected { Ok(Transformed::no(plan)) } else { self.0.rewrite(plan, config) }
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
            if node.as_any().is::<RecursiveQueryExec>() {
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

fn is_limit(node: &Arc<dyn ExecutionPlan>) -> bool {
    node.fetch().is_some() || node.as_any().is::<GlobalLimitExec>()
}

/// Whether the joins and top-k sorts of a subtree may prune the scans below them.
fn allows_dynamic_filters(node: &Arc<dyn ExecutionPlan>) -> bool {
    let any = node.as_any();
    // A join builds its filter from its non-NULL keys, and other join types pass filters to the wrong side.
    let is_unsafe_join = any.downcast_ref::<HashJoinExec>().is_some_and(|join| {
        *join.join_type() != JoinType::Inner || join.null_equality() == NullEquality::NullEqualsNull
    });
    let has_grouping_sets =
        any.downcast_ref::<AggregateExec>().is_some_and(|aggregate| !aggregate.group_expr().is_single());
    // A filter below a limit changes which rows the limit takes, and filters find their columns by name.
    let passes_filters = |child: &Arc<dyn ExecutionPlan>| {
        let (schema, mut names) = (child.schema(), HashSet::new());
        !is_limit(child) && schema.fields().iter().all(|field| names.insert(field.name().as_str()))
    };
    !(is_unsafe_join || has_grouping_sets || any.is::<RecursiveQueryExec>())
        && node.children().into_iter().all(|child| passes_filters(child) && allows_dynamic_filters(child))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rules_that_are_named_exist() {
        let rules = PhysicalOptimizer::new().rules;
        for name in SCAN_RULES.into_iter().chain([STATIC_FILTERS]) {
            assert!(rules.iter().any(|rule| rule.name() == name), "{name}");
        }
    }
}
