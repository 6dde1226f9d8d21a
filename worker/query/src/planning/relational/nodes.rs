//! Builds and inspects plan nodes. Unlike DataFusion's builder, these functions neither resolve names nor add group keys.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{JoinConstraint, JoinType, NullEquality};
use datafusion::error::Result as DfResult;
use datafusion::functions_window::row_number::row_number_udwf;
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{
    Aggregate, Expr, ExprSchemable, Filter, Join, LogicalPlan, Projection, SortExpr, Window, WindowFrame,
};

pub(crate) fn columns(plan: &LogicalPlan) -> Vec<Expr> {
    plan.schema().columns().into_iter().map(Expr::Column).collect()
}

pub(crate) fn project(input: LogicalPlan, items: impl IntoIterator<Item = Expr>) -> DfResult<LogicalPlan> {
    Projection::try_new(items.into_iter().collect(), Arc::new(input)).map(LogicalPlan::Projection)
}

/// Appends computed columns.
pub(crate) fn extend(input: LogicalPlan, items: impl IntoIterator<Item = Expr>) -> DfResult<LogicalPlan> {
    let all = columns(&input).into_iter().chain(items);
    project(input, all)
}

pub(crate) fn filter(input: LogicalPlan, conditions: Vec<Expr>) -> DfResult<LogicalPlan> {
    match conjunction(conditions) {
        Some(condition) => Filter::try_new(condition, Arc::new(input)).map(LogicalPlan::Filter),
        None => Ok(input),
    }
}

pub(crate) fn aggregate(input: LogicalPlan, keys: Vec<Expr>, calls: Vec<Expr>) -> DfResult<LogicalPlan> {
    Aggregate::try_new(Arc::new(input), keys, calls).map(LogicalPlan::Aggregate)
}

pub(crate) fn join(
    left: LogicalPlan,
    kind: JoinType,
    right: LogicalPlan,
    conditions: Vec<Expr>,
) -> DfResult<LogicalPlan> {
    let (condition, nulls) = (conjunction(conditions), NullEquality::NullEqualsNothing);
    Join::try_new(left.into(), right.into(), Vec::new(), condition, kind, JoinConstraint::On, nulls, false)
        .map(LogicalPlan::Join)
}

/// Appends a column that numbers the rows of each partition from 1.
pub(crate) fn number_rows(
    input: LogicalPlan,
    mut partition: Vec<Expr>,
    order: Vec<SortExpr>,
    name: &str,
) -> DfResult<LogicalPlan> {
    partition.retain(|key| !key.get_type(input.schema()).is_ok_and(|ty| ty.is_null()));
    let mut call = WindowFunction::new(row_number_udwf(), Vec::new());
    call.params.window_frame = WindowFrame::new(Some(true));
    (call.params.partition_by, call.params.order_by) = (partition, order);
    Window::try_new(vec![Expr::from(call).alias(name)], Arc::new(input)).map(LogicalPlan::Window)
}

/// Replaces the input of a node that has one. The node's schema is not updated.
pub(crate) fn with_input(node: LogicalPlan, input: &LogicalPlan) -> DfResult<LogicalPlan> {
    node.map_children(|_| Ok(Transformed::yes(input.clone()))).data()
}

pub(crate) fn contains(expr: &Expr, test: impl Fn(&Expr) -> bool) -> bool {
    matches!(expr.exists(|part| Ok(test(part))), Ok(true))
}

/// Whether any part of the expressions of one node passes a test.
pub(crate) fn has_expression(node: &LogicalPlan, test: impl Fn(&Expr) -> bool) -> bool {
    let visited = node.apply_expressions(|expr| Ok(stop_if(contains(expr, &test))));
    matches!(visited, Ok(TreeNodeRecursion::Stop))
}

/// Whether any node of a plan or of its subqueries passes a test.
pub(crate) fn has_node(plan: &LogicalPlan, test: impl Fn(&LogicalPlan) -> bool) -> bool {
    matches!(plan.apply_with_subqueries(|node| Ok(stop_if(test(node)))), Ok(TreeNodeRecursion::Stop))
}

fn stop_if(is_found: bool) -> TreeNodeRecursion {
    if is_found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue }
}
