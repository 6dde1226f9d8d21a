//! Moves the [values of a record](super::record_values) below the expansions of a query.
//!
//! It takes an optimized plan, in which conditions have already reached the scans that they prune.

use datafusion::common::internal_err;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result as DfResult;
use datafusion::execution::SessionState;
use datafusion::logical_expr::{Expr, JoinType, LogicalPlan, Unnest, ident};
use stevedore_compute::execution::control::check_planning;
use stevedore_compute::expand::deferred;

use super::FlattenNode;
use super::record_values::{Definitions, RecordValues, of_record};
use crate::planning::relational::nodes;
use crate::planning::rewriting::rewrite_expressions;

/// The size limit of a definition. Each subquery that reads a column twice doubles it.
const MAX_TERMS: usize = 256;

/// A changed plan has unused columns, and needs [`compile_attempts`] on each node.
pub(crate) fn evaluate_early(plan: LogicalPlan) -> DfResult<Transformed<LogicalPlan>> {
    if !nodes::has_node(&plan, is_expansion) {
        return Ok(Transformed::no(plan));
    }
    let mut number = 0;
    plan.transform_down(|node| {
        check_planning()?;
        number += 1;
        push_down(node, RecordValues::new(number))
    })
}

fn is_expansion(plan: &LogicalPlan) -> bool {
    matches!(plan, LogicalPlan::Unnest(_)) || FlattenNode::of(plan).is_some()
}

/// The way from a node down to an expansion.
struct Route {
    /// The index of the input to follow at each node, starting with the lowest.
    inputs: Vec<usize>,
    record: Definitions,
}

/// The route for the columns that a node reads.
fn route_of_input(plan: &LogicalPlan) -> Option<Route> {
    use LogicalPlan as P;
    let candidates = match plan {
        P::Projection(_)
        | P::Filter(_)
        | P::Window(_)
        | P::Sort(_)
        | P::Limit(_)
        | P::SubqueryAlias(_)
        | P::Aggregate(_) => 0..1,
        // Not a side that the join pads with NULLs.
        P::Join(join) => match join.join_type {
            JoinType::Inner => 0..2,
            JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => 0..1,
            JoinType::Right => 1..2,
            _ => return None,
        },
        _ => return None,
    };
    let (index, mut route) =
        candidates.into_iter().find_map(|index| Some((index, route_of_output(plan.inputs()[index])?)))?;
    route.inputs.push(index);
    Some(route)
}

/// The route for the columns that a node returns.
fn route_of_output(plan: &LogicalPlan) -> Option<Route> {
    if let Some(repeated) = repeated_columns(plan) {
        return Some(Route { inputs: vec![0], record: define(plan, repeated) });
    }
    let Route { inputs, record } = route_of_input(plan)?;
    let restated =
        |items: &[Expr]| define(plan, items.iter().map(|item| of_record(item, &record).filter(is_small)));
    let record = match plan {
        LogicalPlan::Aggregate(_) => return None,
        LogicalPlan::Projection(projection) => restated(&projection.expr),
        LogicalPlan::SubqueryAlias(alias) => restated(&nodes::columns(&alias.input)),
        _ => record,
    };
    Some(Route { inputs, record })
}

fn define(plan: &LogicalPlan, values: impl IntoIterator<Item = Option<Expr>>) -> Definitions {
    plan.schema()
        .columns()
        .into_iter()
        .zip(values)
        .filter_map(|(column, value)| Some((column, value?)))
        .collect()
}

fn is_small(definition: &Expr) -> bool {
    let mut terms = 0..MAX_TERMS;
    matches!(definition.exists(|_| Ok(terms.next().is_none())), Ok(false))
}

/// For the leading columns of an expansion, the input column that each repeats.
fn repeated_columns(plan: &LogicalPlan) -> Option<Vec<Option<Expr>>> {
    if let LogicalPlan::Unnest(Unnest {
        input,
        dependency_indices,
        list_type_columns,
        struct_type_columns,
        ..
    }) = plan
    {
        let mut columns: Vec<_> = nodes::columns(input).into_iter().map(Some).collect();
        for index in list_type_columns.iter().map(|(index, _)| index).chain(struct_type_columns) {
            columns[*index] = None;
        }
        return Some(dependency_indices.iter().map(|index| columns[*index].clone()).collect());
    }
    let count = plan.schema().fields().len() - FlattenNode::of(plan)?.expansion.outputs.len();
    Some(nodes::columns(plan.inputs()[0]).into_iter().take(count).map(Some).collect())
}

/// Moves the record's values out of one node. The node that computes them is visited later, and may move them further.
fn push_down(node: LogicalPlan, values: RecordValues) -> DfResult<Transformed<LogicalPlan>> {
    let Some(Route { inputs, record }) = route_of_input(&node) else { return Ok(Transformed::no(node)) };
    let node = rewrite_expressions(node, &|expr| values.extract(expr, &record))?.data;
    let values = values.into_columns();
    if values.is_empty() {
        return Ok(Transformed::no(node));
    }
    let columns = nodes::columns(&node);
    Ok(Transformed::yes(match add_to_input(node, &inputs, &values)? {
        node @ (LogicalPlan::Projection(_) | LogicalPlan::Aggregate(_)) => node,
        node => nodes::project(node.recompute_schema()?, columns)?,
    }))
}

fn add_to_input(node: LogicalPlan, route: &[usize], values: &[(String, Expr)]) -> DfResult<LogicalPlan> {
    let Some((next, rest)) = route.split_last() else { return internal_err!("a route is empty") };
    let mut indexes = 0..;
    node.map_children(|input| match indexes.next() == Some(*next) {
        true => add_to_output(input, rest, values).map(Transformed::yes),
        false => Ok(Transformed::no(input)),
    })
    .data()
}

fn add_to_output(node: LogicalPlan, route: &[usize], values: &[(String, Expr)]) -> DfResult<LogicalPlan> {
    if route.is_empty() {
        let items = values.iter().map(|(name, value)| value.clone().alias(name)).chain(nodes::columns(&node));
        return nodes::project(node, items);
    }
    let mut node = add_to_input(node, route, values)?;
    if let LogicalPlan::Projection(projection) = &mut node {
        projection.expr.extend(values.iter().map(|(name, _)| ident(name)));
    }
    node.recompute_schema()
}

pub(crate) fn compile_attempts(
    mut node: LogicalPlan,
    state: &SessionState,
) -> DfResult<Transformed<LogicalPlan>> {
    let LogicalPlan::Projection(projection) = &mut node else { return Ok(Transformed::no(node)) };
    for item in &mut projection.expr {
        if let Expr::Alias(alias) = item {
            *alias.expr = deferred::compiled(
                std::mem::take(&mut *alias.expr),
                projection.input.schema(),
                state.execution_props(),
            )?;
        }
    }
    Ok(Transformed::yes(node))
}
