//! Finds the references of a subquery to the query directly around it. References to queries further out count as constants.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{Column, DFSchemaRef, JoinType};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator};

use crate::planning::relational::nodes::{contains, has_expression, has_node};

pub(super) struct Correlation {
    outer: DFSchemaRef,
}

impl Correlation {
    pub(super) fn to(outer: &DFSchemaRef) -> Self {
        Self { outer: Arc::clone(outer) }
    }

    /// The outer column that `expr` is a reference to.
    pub(super) fn column(&self, expr: &Expr) -> Option<Column> {
        let Expr::OuterReferenceColumn(_, column) = expr else { return None };
        self.outer.has_column(column).then(|| column.clone())
    }

    pub(super) fn columns(&self, plan: &LogicalPlan) -> Vec<Column> {
        let distinct: BTreeSet<_> =
            plan.all_out_ref_exprs().iter().filter_map(|expr| self.column(expr)).collect();
        distinct.into_iter().collect()
    }

    pub(super) fn is_in(&self, expr: &Expr) -> bool {
        contains(expr, |part| self.column(part).is_some())
    }

    pub(super) fn is_in_node(&self, node: &LogicalPlan) -> bool {
        has_expression(node, |part| self.column(part).is_some())
    }

    pub(super) fn is_in_plan(&self, plan: &LogicalPlan) -> bool {
        has_node(plan, |node| self.is_in_node(node))
    }

    /// Rewrites an expression for evaluation in the outer query.
    pub(super) fn as_columns(&self, expr: Expr) -> DfResult<Expr> {
        expr.transform_up(|part| {
            Ok(self.column(&part).map_or(Transformed::no(part), |column| Transformed::yes(column.into())))
        })
        .data()
    }

    /// Whether the rows that satisfy a correlated condition all have one value of its inner operand.
    pub(super) fn selects_one_key(&self, condition: &Expr) -> bool {
        let separates = |inner: &Expr, outer: &Expr| !self.is_in(inner) && !outer.any_column_refs();
        match condition {
            _ if !condition.any_column_refs() => true,
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq | Operator::IsNotDistinctFrom, right }) => {
                separates(left, right) || separates(right, left)
            }
            _ => false,
        }
    }

    /// Whether all references are in conditions that can be evaluated after the plan. With `one_key`, the rows for an outer row
    /// must also have equal keys, so that they can be grouped or numbered first.
    pub(super) fn can_defer(&self, plan: &LogicalPlan, one_key: bool) -> bool {
        use LogicalPlan as P;
        let in_inputs = |one_key| plan.inputs().iter().all(|input| self.can_defer(input, one_key));
        match plan {
            _ if !self.is_in_plan(plan) => true,
            P::Filter(filter) => {
                let mut correlated =
                    split_conjunction(&filter.predicate).into_iter().filter(|part| self.is_in(part));
                (!one_key || correlated.all(|part| self.selects_one_key(part))) && in_inputs(one_key)
            }
            _ if self.is_in_node(plan) => false,
            P::Projection(_) | P::SubqueryAlias(_) | P::Sort(_) | P::Unnest(_) | P::Extension(_) => {
                in_inputs(one_key)
            }
            P::Aggregate(aggregate) => !aggregate.group_expr.is_empty() && in_inputs(true),
            P::Window(_) | P::Limit(_) | P::Distinct(_) => in_inputs(true),
            P::Join(join) => {
                (follows_left(join.join_type) || !self.is_in_plan(&join.left))
                    && (follows_left(join.join_type.swap()) || !self.is_in_plan(&join.right))
                    && in_inputs(one_key)
            }
            _ => false,
        }
    }
}

/// Whether each result row of a join stems from a row of its left input.
pub(super) fn follows_left(kind: JoinType) -> bool {
    matches!(kind, JoinType::Inner | JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti)
}
