//! One order for floating-point values, as in PostgreSQL: -0 equals 0, and every NaN equals NaN and is greater than all numbers.
//!
//! Arrow and DataFusion compare floats by their bits. This analyzer rule runs after type coercion and puts everything that a plan
//! compares, sorts, groups or joins on into its canonical form. Values that are only passed on stay as they are; group keys and
//! the rows of DISTINCT are returned in canonical form. Applying the rule twice changes nothing more, and no schema changes.
//!
//! It also hides float columns from DataFusion's pruning by Parquet statistics, which do not count NaN.

mod choice;
mod expressions;

use std::sync::Arc;

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{DFSchema, JoinConstraint};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan, Projection};
use datafusion::optimizer::AnalyzerRule;
pub(crate) use expressions::COMPARING_FUNCTIONS;
use expressions::{is_canonical, make_canonical};

use super::relational::nodes;
use super::rewriting::{keeping_name, rewrite_expressions};

#[derive(Debug)]
pub(crate) struct FloatOrder;

impl AnalyzerRule for FloatOrder {
    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> DfResult<LogicalPlan> {
        plan.transform_up_with_subqueries(|plan| rewrite_comparisons(plan)?.transform_data(rewrite_keys))
            .data()
    }

    fn name(&self) -> &str {
        "float_order"
    }
}

fn rewrite_comparisons(plan: LogicalPlan) -> DfResult<Transformed<LogicalPlan>> {
    let schema = merge_schema(&plan.inputs());
    rewrite_expressions(plan, &|expr| expressions::rewrite(expr, &schema))
}

/// Rewrites what the node itself compares.
fn rewrite_keys(mut plan: LogicalPlan) -> DfResult<Transformed<LogicalPlan>> {
    let changed = match &mut plan {
        LogicalPlan::Sort(sort) => {
            make_canonical(sort.expr.iter_mut().map(|key| &mut key.expr), sort.input.schema())
        }
        LogicalPlan::Aggregate(aggregate) => {
            make_named_canonical(&mut aggregate.group_expr, aggregate.input.schema())?
        }
        LogicalPlan::Join(join) => {
            let changed = make_canonical(join.on.iter_mut().map(|(left, _)| left), join.left.schema())
                | make_canonical(join.on.iter_mut().map(|(_, right)| right), join.right.schema());
            if changed {
                // The keys of USING must be plain columns.
                join.join_constraint = JoinConstraint::On;
            }
            changed
        }
        LogicalPlan::Distinct(Distinct::On(distinct)) => {
            let order = distinct.sort_expr.iter_mut().flatten().map(|key| &mut key.expr);
            make_canonical(distinct.on_expr.iter_mut().chain(order), distinct.input.schema())
        }
        LogicalPlan::Distinct(Distinct::All(input)) => make_rows_canonical(input)?,
        LogicalPlan::RecursiveQuery(query) if query.is_distinct => {
            make_rows_canonical(&mut query.static_term)? | make_rows_canonical(&mut query.recursive_term)?
        }
        _ => false,
    };
    Ok(Transformed::new_transformed(plan, changed))
}

fn make_named_canonical(keys: &mut [Expr], schema: &DFSchema) -> DfResult<bool> {
    let mut changed = false;
    for key in keys {
        let canonical = keeping_name(std::mem::take(key), &|mut key| {
            let changed = make_canonical([&mut key], schema);
            Ok(Transformed::new_transformed(key, changed))
        })?;
        changed |= canonical.transformed;
        *key = canonical.data;
    }
    Ok(changed)
}

fn make_rows_canonical(plan: &mut Arc<LogicalPlan>) -> DfResult<bool> {
    if let LogicalPlan::Projection(projection) = plan.as_ref()
        && projection.expr.iter().all(|expr| is_canonical(expr, projection.input.schema()))
    {
        return Ok(false);
    }
    let mut columns = nodes::columns(plan);
    let changed = make_named_canonical(&mut columns, plan.schema())?;
    if changed {
        *plan = projected(columns, Arc::clone(plan))?.into();
    }
    Ok(changed)
}

fn projected(columns: Vec<Expr>, input: Arc<LogicalPlan>) -> DfResult<LogicalPlan> {
    Projection::try_new(columns, input).map(LogicalPlan::Projection)
}
