//! Joins the results of subqueries to the input of the node that contains them.

use std::mem::take;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, JoinType};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, ident, lit, when};
use stevedore_compute::functions::aggregates::adapted;

use super::correlation::Correlation;
use super::keyed::{Decorrelator, Keyed};
use super::predicates::Predicate;
use super::{Planner, domain, grouping_sets};
use crate::planning::relational::nodes::{self, columns};
use crate::planning::relational::shared;

pub(super) struct Outer<'a> {
    pub(super) planner: &'a Planner,
    pub(super) correlation: Correlation,
    /// The outer rows, with the subqueries joined so far.
    pub(super) plan: LogicalPlan,
    /// The outer rows before those joins.
    input: LogicalPlan,
}

impl<'a> Outer<'a> {
    pub(super) fn new(planner: &'a Planner, input: LogicalPlan) -> Self {
        Self { planner, correlation: Correlation::to(input.schema()), plan: input.clone(), input }
    }

    /// Replaces each subquery with an expression over columns that are added to the plan.
    pub(super) fn replace_subqueries(&mut self, expr: Expr) -> DfResult<Transformed<Expr>> {
        expr.transform_up(|expr| match (&expr, Predicate::of(&expr)?) {
            (Expr::ScalarSubquery(scalar), _) => self.scalar(&scalar.subquery).map(Transformed::yes),
            (_, Some(predicate)) => self.truth(&predicate).map(Transformed::yes),
            _ => Ok(Transformed::no(expr)),
        })
    }

    /// Computes a subquery for all outer rows. With `one_key`, the rows for an outer row have equal keys.
    pub(super) fn rows(&mut self, subquery: &LogicalPlan, one_key: bool) -> DfResult<Keyed> {
        let (planner, correlation) = (self.planner, &self.correlation);
        let complete = |node| match matches!(node, LogicalPlan::Aggregate(_)) && correlation.is_in_plan(&node)
        {
            true => grouping_sets::complete(node),
            false => Ok(Transformed::no(node)),
        };
        let subquery = &subquery.clone().transform_up(complete)?.data;
        if correlation.can_defer(subquery, one_key) {
            return Decorrelator { planner, correlation, domain: None }.rewrite(subquery);
        }
        if !shared::is_repeatable(&self.input) {
            self.plan = shared::share(take(&mut self.plan));
            self.input = self.plan.clone();
        }
        domain::rows(planner, correlation, &self.input, subquery)
    }

    /// Like [`Self::rows`] for a subquery with one column, which is returned under a unique name.
    pub(super) fn values(&mut self, subquery: &LogicalPlan, one_key: bool) -> DfResult<(Keyed, Expr)> {
        let name = self.planner.new_name();
        let item = columns(subquery).into_iter().map(|column| column.alias(&name));
        Ok((self.rows(subquery, one_key)?.select(item.collect())?, ident(name)))
    }

    /// Evaluates an expression once for each outer row, and returns its column.
    pub(super) fn compute(&mut self, expr: &Expr) -> DfResult<Expr> {
        let expr = self.replace_subqueries(expr.clone())?.data;
        if matches!(expr, Expr::Column(_)) {
            return Ok(expr);
        }
        let name = self.planner.new_name();
        self.plan = nodes::extend(take(&mut self.plan), [expr.alias(&name)])?;
        Ok(ident(name))
    }

    /// Returns the results of aggregate calls over the rows for each outer row, which must have equal keys.
    pub(super) fn summarize(&mut self, rows: Keyed, calls: Vec<Expr>) -> DfResult<Vec<Expr>> {
        let (mut named, mut added, mut results) = (Vec::new(), Vec::new(), Vec::new());
        for call in calls {
            let name = self.planner.new_name();
            added.push(ident(&name));
            results.push(match rows.conditions.is_empty() {
                true => ident(&name),
                false => or_empty_result(ident(&name), &call, rows.plan.schema())?,
            });
            named.push(call.unalias().alias(name));
        }
        self.attach(rows.group(Vec::new(), named)?, added)?;
        Ok(results)
    }

    /// Adds columns of a plan that has at most one row for each outer row, and exactly one if it is not correlated.
    pub(super) fn attach(&mut self, rows: Keyed, added: Vec<Expr>) -> DfResult<()> {
        let outer = take(&mut self.plan);
        let output = [columns(&outer), added].concat();
        let joined = match rows.conditions.is_empty() {
            // A cross join holds its left input in memory.
            true => nodes::join(rows.plan, JoinType::Inner, outer, Vec::new())?,
            false => nodes::join(outer, JoinType::Left, rows.plan, rows.conditions)?,
        };
        self.plan = nodes::project(joined, output)?;
        Ok(())
    }
}

/// Replaces the NULL of a missing group with what the aggregate returns for no rows, such as the 0 of `count`.
pub(super) fn or_empty_result(result: Expr, call: &Expr, input: &DFSchema) -> DfResult<Expr> {
    let Expr::AggregateFunction(aggregate) = call.clone().unalias_nested().data else { return Ok(result) };
    let empty = adapted(&aggregate.func).default_value(&call.get_type(input)?)?;
    if empty.is_null() {
        Ok(result)
    } else {
        when(result.clone().is_not_null(), result).otherwise(lit(empty))
    }
}
