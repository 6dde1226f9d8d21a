//! Evaluates paths such as `doc:id` before a row is expanded.
//!
//! Otherwise the whole document would be copied and searched for each of its elements, which takes quadratic time. A path never
//! fails, so evaluating it for more rows changes no result.

use std::cell::RefCell;

use datafusion::common::Column;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{Expr, JoinType, LogicalPlan, Projection, ident};
use stevedore_compute::functions::VARIANT_GET;

use super::FlattenNode;
use crate::planning::rewriting::rewrite_expressions;

/// The column that an expression reads, if it is a path.
pub fn root(expr: &Expr) -> Option<&Column> {
    match expr {
        Expr::ScalarFunction(call) if call.name() == VARIANT_GET => call.args.first()?.try_as_col(),
        _ => None,
    }
}

/// The paths to evaluate before one expansion.
pub struct EarlyPaths {
    /// Distinguishes the names of different expansions.
    number: usize,
    paths: RefCell<Vec<Expr>>,
}

impl EarlyPaths {
    pub fn new(number: usize) -> Self {
        Self { number, paths: RefCell::default() }
    }

    fn name(&self, index: usize) -> String {
        format!("__path_{}_{index}", self.number)
    }

    /// Replaces each path into a repeated column with a new column.
    pub fn extract(&self, expr: Expr, is_repeated: impl Fn(&Column) -> bool) -> DfResult<Transformed<Expr>> {
        expr.transform_down(|expr| {
            if !root(&expr).is_some_and(&is_repeated) {
                return Ok(Transformed::no(expr));
            }
            let mut paths = self.paths.borrow_mut();
            let index = paths.iter().position(|known| *known == expr).unwrap_or(paths.len());
            if index == paths.len() {
                paths.push(expr);
            }
            Ok(Transformed::yes(ident(self.name(index))))
        })
    }

    /// The names and definitions of the new columns.
    pub fn columns(&self) -> impl Iterator<Item = (String, Expr)> {
        self.paths.take().into_iter().enumerate().map(|(index, path)| (self.name(index), path))
    }

    /// Extracts the paths from a node and its inputs, down to the projection that feeds the expansion.
    fn push_down(&self, plan: LogicalPlan, repeated: &[Column]) -> DfResult<LogicalPlan> {
        let plan =
            rewrite_expressions(plan, &|expr| self.extract(expr, |column| repeated.contains(column)))?.data;
        let mut is_left = true;
        let plan = plan.map_children(|input| {
            Ok(Transformed::yes(match input {
                _ if !std::mem::take(&mut is_left) => input,
                LogicalPlan::Projection(Projection { expr, input, .. }) => {
                    let paths = self.columns().map(|(name, path)| path.alias(name));
                    LogicalPlan::Projection(Projection::try_new(paths.chain(expr).collect(), input)?)
                }
                _ => self.push_down(input, repeated)?,
            }))
        });
        plan?.data.recompute_schema()
    }
}

/// If a node passes on the columns of an expansion, returns those that the expansion repeats.
fn repeated_columns(plan: &LogicalPlan) -> Option<Vec<Column>> {
    match (plan, *plan.inputs().first()?) {
        (LogicalPlan::Filter(_) | LogicalPlan::Window(_), input) => repeated_columns(input),
        (LogicalPlan::Join(join), left) if matches!(join.join_type, JoinType::Inner | JoinType::Left) => {
            repeated_columns(left)
        }
        (_, LogicalPlan::Projection(input))
            if matches!(plan, LogicalPlan::Unnest(_)) || FlattenNode::of(plan).is_some() =>
        {
            Some(input.expr.iter().filter_map(Expr::try_as_col).cloned().collect())
        }
        _ => None,
    }
}

/// Rewrites a plan that is not optimized yet. The optimizer then removes the documents that are no longer used.
pub(crate) fn evaluate_early(plan: LogicalPlan) -> DfResult<LogicalPlan> {
    let mut expansions = 0;
    plan.transform_down_with_subqueries(|node| {
        let repeated = match &node {
            LogicalPlan::Projection(projection) => repeated_columns(&projection.input),
            LogicalPlan::Aggregate(aggregate) => repeated_columns(&aggregate.input),
            _ => None,
        };
        let Some(repeated) = repeated else { return Ok(Transformed::no(node)) };
        expansions += 1;
        EarlyPaths::new(expansions).push_down(node, &repeated).map(Transformed::yes)
    })
    .data()
}
