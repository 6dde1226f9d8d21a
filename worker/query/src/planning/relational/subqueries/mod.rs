//! Turns every subquery into a join, innermost first, after types are coerced.
//!
//! This replaces DataFusion's rules, which confuse inner and outer columns of the same name, lose the NULL of NOT IN, and move
//! correlated conditions past windows, limits and aggregates. [`keyed`] computes a subquery for all outer rows at once, [`outer`]
//! joins the result, and [`scalar`] and [`predicates`] derive the value of the expression.

mod correlation;
mod domain;
mod grouping_sets;
mod keyed;
mod outer;
mod predicates;
mod scalar;
mod single_row;

use std::cell::{Cell, RefCell};
use std::mem::discriminant;
use std::sync::Arc;

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, JoinType};
use datafusion::error::{DataFusionError, Result as DfResult};
use datafusion::logical_expr::expr::{Exists, InSubquery, SetComparison};
use datafusion::logical_expr::utils::split_conjunction_owned;
use datafusion::logical_expr::{Expr, Join, LogicalPlan};
use datafusion::optimizer::AnalyzerRule;
use stevedore_compute::error::to_datafusion;
use stevedore_compute::execution::control::check_planning;
use stevedore_types::Error;

use self::correlation::Correlation;
use self::outer::Outer;
use super::nodes::{self, columns, contains, has_expression, has_node};
use crate::planning::rewriting::rewrite_expressions;

/// Some subqueries read a plan twice, which doubles its size with each level of nesting.
const MAX_COPIED_NODES: usize = 20_000;

#[derive(Debug)]
pub(super) struct Subqueries;

impl AnalyzerRule for Subqueries {
    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> DfResult<LogicalPlan> {
        if !has_node(&plan, |node| matches!(node, LogicalPlan::Subquery(_))) {
            return Ok(plan);
        }
        let planner = Planner::default();
        plan.transform_up_with_subqueries(|node| planner.rewrite(node).map(Transformed::yes)).data()
    }

    fn name(&self) -> &str {
        "subqueries"
    }
}

/// Rewrites the subqueries of one statement.
#[derive(Default)]
struct Planner {
    names: Cell<usize>,
    copied_nodes: Cell<usize>,
}

impl Planner {
    /// A column name that is unique in the statement.
    fn new_name(&self) -> String {
        format!("__subquery_{}", self.names.replace(self.names.get() + 1))
    }

    /// Returns a plan for a second use.
    fn copy(&self, plan: &LogicalPlan) -> DfResult<LogicalPlan> {
        plan.apply(|_| {
            if self.copied_nodes.replace(self.copied_nodes.get() + 1) < MAX_COPIED_NODES {
                return Ok(TreeNodeRecursion::Continue);
            }
            let error = Error::exhausted("the statement nests too many correlated or NOT IN subqueries");
            Err(to_datafusion(error.hint("store an intermediate result: CREATE TABLE … AS SELECT")))
        })?;
        Ok(plan.clone())
    }

    fn rewrite(&self, node: LogicalPlan) -> DfResult<LogicalPlan> {
        use LogicalPlan as P;
        check_planning()?;
        let has_subquery = has_expression(&node, is_subquery);
        let is_lateral = matches!(&node, P::Join(join) if is_lateral(&join.right));
        if !has_subquery && !is_lateral {
            return with_current_schema(node);
        }
        let output = columns(&node);
        let joined = match node {
            P::Join(join) if is_lateral => self.lateral(join)?,
            P::Join(join) => self.in_join(join)?,
            P::Filter(filter) => self.in_filter(Arc::unwrap_or_clone(filter.input), filter.predicate)?,
            P::Projection(_) | P::Aggregate(_) | P::Distinct(_) => return self.in_expressions(node),
            P::Window(_) | P::Sort(_) => self.in_expressions(node)?,
            _ => return Err(unsupported("a subquery in this position")),
        };
        nodes::project(joined, output)
    }

    fn in_expressions(&self, node: LogicalPlan) -> DfResult<LogicalPlan> {
        let outer = RefCell::new(Outer::new(self, node.inputs()[0].clone()));
        let node = rewrite_expressions(node, &|expr| outer.borrow_mut().replace_subqueries(expr))?.data;
        nodes::with_input(node, &outer.into_inner().plan)?.recompute_schema()
    }

    fn in_filter(&self, input: LogicalPlan, condition: Expr) -> DfResult<LogicalPlan> {
        let (tests, plain): (Vec<_>, _) =
            split_conjunction_owned(condition).into_iter().partition(|part| contains(part, is_subquery));
        let mut outer = Outer::new(self, nodes::filter(input, plain)?);
        let mut remaining = Vec::new();
        for test in tests {
            if !outer.filter_by_join(&test)? {
                remaining.push(outer.replace_subqueries(test)?.data);
            }
        }
        nodes::filter(outer.plan, remaining)
    }

    fn in_join(&self, mut join: Join) -> DfResult<LogicalPlan> {
        let Some(condition) = join.filter.take() else { return Ok(LogicalPlan::Join(join)) };
        if join.join_type == JoinType::Inner {
            return self.in_filter(LogicalPlan::Join(join).recompute_schema()?, condition);
        }
        let [mut left, mut right] =
            [&join.left, &join.right].map(|side| Outer::new(self, side.as_ref().clone()));
        let condition = condition.transform_up(|expr| match subquery_of(&expr) {
            None => Ok(Transformed::no(expr)),
            Some(rows) if !reads(&expr, rows, left.plan.schema()) => right.replace_subqueries(expr),
            Some(rows) if !reads(&expr, rows, right.plan.schema()) => left.replace_subqueries(expr),
            Some(_) => Err(unsupported("a subquery in the ON of an outer join that refers to both sides")),
        })?;
        let (left, right, filter) = (left.plan.into(), right.plan.into(), Some(condition.data));
        LogicalPlan::Join(Join { left, right, filter, ..join }).recompute_schema()
    }

    fn lateral(&self, join: Join) -> DfResult<LogicalPlan> {
        check_lateral_types(&join)?;
        let mut outer = Outer::new(self, Arc::unwrap_or_clone(join.left));
        if let (None, JoinType::Inner, Some(items)) =
            (&join.filter, join.join_type, items_without_from(&join.right))
        {
            let named = items.iter().zip(join.right.schema().columns()).map(|(item, column)| {
                Ok(outer
                    .correlation
                    .as_columns(item.clone().unalias())?
                    .alias_qualified(column.relation, column.name))
            });
            return nodes::extend(outer.plan, named.collect::<DfResult<Vec<_>>>()?);
        }
        let mut rows = outer.rows(&without_lateral(Arc::unwrap_or_clone(join.right))?, false)?;
        rows.conditions.extend(join.filter);
        self.rewrite(nodes::join(outer.plan, join.join_type, rows.plan, rows.conditions)?)
    }
}

fn subquery_of(expr: &Expr) -> Option<&LogicalPlan> {
    match expr {
        Expr::ScalarSubquery(subquery)
        | Expr::Exists(Exists { subquery, .. })
        | Expr::InSubquery(InSubquery { subquery, .. })
        | Expr::SetComparison(SetComparison { subquery, .. }) => Some(&subquery.subquery),
        _ => None,
    }
}

fn is_subquery(expr: &Expr) -> bool {
    subquery_of(expr).is_some()
}

/// Whether an expression or its subquery refers to one side of a join.
fn reads(expr: &Expr, subquery: &LogicalPlan, side: &Arc<DFSchema>) -> bool {
    expr.column_refs().iter().any(|column| side.has_column(column))
        || Correlation::to(side).is_in_plan(subquery)
}

/// DataFusion types a lateral reference by the first table with its alias, even if that is in an enclosing FROM.
fn check_lateral_types(join: &Join) -> DfResult<()> {
    for reference in join.right.all_out_ref_exprs() {
        if let Expr::OuterReferenceColumn(assumed, column) = &reference
            && let Ok((_, actual)) = join.left.schema().qualified_field_from_column(column)
            && let [assumed, actual] = [assumed.data_type(), actual.data_type()]
            && !assumed.is_null()
            && (assumed.is_primitive() || actual.is_primitive())
            && discriminant(assumed) != discriminant(actual)
        {
            let error = Error::not_supported(format!(
                "LATERAL or a full join with USING on '{column}', which also names a column of another type"
            ));
            return Err(to_datafusion(
                error.hint("give the table an alias that the enclosing queries do not use"),
            ));
        }
    }
    Ok(())
}

fn is_lateral(relation: &LogicalPlan) -> bool {
    match relation {
        LogicalPlan::SubqueryAlias(alias) => matches!(*alias.input, LogicalPlan::Subquery(_)),
        other => matches!(other, LogicalPlan::Subquery(_)),
    }
}

fn without_lateral(relation: LogicalPlan) -> DfResult<LogicalPlan> {
    match relation {
        LogicalPlan::Subquery(lateral) => Ok(Arc::unwrap_or_clone(lateral.subquery)),
        alias => alias.map_children(|input| without_lateral(input).map(Transformed::yes)).data(),
    }
}

/// The select list of a SELECT that has no other clause.
fn items_without_from(plan: &LogicalPlan) -> Option<&[Expr]> {
    match plan {
        LogicalPlan::SubqueryAlias(_) | LogicalPlan::Subquery(_) => items_without_from(plan.inputs()[0]),
        LogicalPlan::Projection(select) => {
            matches!(&*select.input, LogicalPlan::EmptyRelation(empty) if empty.produce_one_row)
                .then_some(&select.expr)
        }
        _ => None,
    }
}

/// Updates a node whose inputs may have become nullable: DataFusion does not expect NULL from a subquery without rows.
fn with_current_schema(node: LogicalPlan) -> DfResult<LogicalPlan> {
    let LogicalPlan::Union(mut union) = node else { return node.recompute_schema() };
    let fields = union.schema.iter().enumerate().map(|(index, (table, field))| {
        let is_nullable =
            field.is_nullable() || union.inputs.iter().any(|input| input.schema().field(index).is_nullable());
        (table.cloned(), Arc::new(field.as_ref().clone().with_nullable(is_nullable)))
    });
    union.schema = Arc::new(DFSchema::new_with_metadata(fields.collect(), union.schema.metadata().clone())?);
    Ok(LogicalPlan::Union(union))
}

fn unsupported(what: &str) -> DataFusionError {
    to_datafusion(Error::not_supported(what).hint("use a join, or store an intermediate result"))
}

#[cfg(test)]
mod tests;
