//! Evaluates any correlated subquery by joining its tables to the distinct values of the outer columns that it reads.

use std::iter::zip;
use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{Column, JoinType};
use datafusion::error::Result as DfResult;
use datafusion::functions::core::expr_fn::coalesce;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{Expr, Join, LogicalPlan, Operator, Union, binary_expr, ident};
use stevedore_compute::functions::variant::encoding::Encoding;
use stevedore_compute::functions::variant::fields::{contains, is_variant};

use super::correlation::{Correlation, follows_left};
use super::keyed::{Decorrelator, Keyed};
use super::outer::or_empty_result;
use super::{Planner, unsupported};
use crate::planning::coercion::encode_variants;
use crate::planning::relational::nodes::{self, columns};
use crate::planning::rewriting::rewrite_expressions;

pub(super) struct Domain<'a> {
    planner: &'a Planner,
    outer: &'a LogicalPlan,
    /// The outer columns. Every [`Keyed`] has one key for each, in this order.
    columns: Vec<Column>,
}

/// Computes a subquery for the rows of `outer`, which must be the same each time that it is read.
pub(super) fn rows(
    planner: &Planner,
    correlation: &Correlation,
    outer: &LogicalPlan,
    subquery: &LogicalPlan,
) -> DfResult<Keyed> {
    let domain = Domain { planner, outer, columns: correlation.columns(subquery) };
    let rows = Decorrelator { planner, correlation, domain: Some(&domain) }.rewrite(subquery)?;
    Ok(Keyed { conditions: same_values(&domain.outer_columns(), &rows.keys), ..rows })
}

impl Domain<'_> {
    /// VARIANTs become their JSON text, because a subquery can distinguish the equal values `1` and `1.0`.
    fn outer_columns(&self) -> Vec<Expr> {
        let mut values: Vec<_> = self.columns.iter().cloned().map(Expr::Column).collect();
        for value in &mut values {
            encode_variants(value, Encoding::Json, self.outer.schema());
        }
        values
    }

    /// Returns new keys, and the select items that give them these values.
    fn new_keys(&self, values: impl IntoIterator<Item = Expr>) -> (Vec<Expr>, Vec<Expr>) {
        let named = values.into_iter().map(|value| (self.planner.new_name(), value));
        named.map(|(name, value)| (ident(&name), value.alias(name))).unzip()
    }

    fn values(&self) -> DfResult<Keyed> {
        let (keys, items) = self.new_keys(self.outer_columns());
        Keyed::new(nodes::project(self.planner.copy(self.outer)?, items)?, keys).group(Vec::new(), Vec::new())
    }

    /// Repeats an uncorrelated plan for each value.
    pub(super) fn repeat(&self, plan: &LogicalPlan) -> DfResult<Keyed> {
        let values = self.values()?;
        Ok(Keyed::new(nodes::join(values.plan, JoinType::Inner, plan.clone(), Vec::new())?, values.keys))
    }

    /// Replaces the outer references of one node with keys.
    pub(super) fn bind(&self, node: LogicalPlan, keys: &[Expr]) -> DfResult<LogicalPlan> {
        let replace = |expr: Expr| match &expr {
            // In standard SQL, this aggregates the rows of the outer query.
            Expr::AggregateFunction(_) if expr.contains_outer() && !expr.any_column_refs() => {
                Err(unsupported("an aggregate in a subquery that reads only columns of the outer query"))
            }
            Expr::OuterReferenceColumn(field, column) => {
                let index = self.columns.iter().position(|known| known == column);
                Ok(match index.map(|index| keys[index].clone()) {
                    Some(key) if contains(field, is_variant) => {
                        Transformed::yes(Encoding::Json.decode(key, field))
                    }
                    Some(key) => Transformed::yes(key),
                    None => Transformed::no(expr),
                })
            }
            _ => Ok(Transformed::no(expr)),
        };
        rewrite_expressions(node, &|expr| expr.transform_down(replace)).data()
    }

    /// An aggregate without GROUP BY, which also returns a row for the values that have no input.
    pub(super) fn aggregate(&self, rows: Keyed, calls: Vec<Expr>) -> DfResult<Keyed> {
        let results = calls.iter().map(|call| {
            let (table, name) = call.qualified_name();
            let column = Column::new(table.clone(), &name);
            Ok(or_empty_result(column.into(), call, rows.plan.schema())?.alias_qualified(table, name))
        });
        let results = results.collect::<DfResult<_>>()?;
        let (values, groups) = (self.values()?, rows.group(Vec::new(), calls)?);
        let all =
            nodes::join(values.plan, JoinType::Left, groups.plan, same_values(&values.keys, &groups.keys))?;
        Keyed::new(all, values.keys).select(results)
    }

    pub(super) fn join(&self, inputs: &Decorrelator<'_>, join: &Join) -> DfResult<Keyed> {
        let (kind, left) = (join.join_type, inputs.rewrite(&join.left)?);
        let right = match follows_left(kind) && !inputs.correlation.is_in_plan(&join.right) {
            true => Keyed::new(join.right.as_ref().clone(), Vec::new()),
            false => inputs.rewrite(&join.right)?,
        };
        let filter = conjunction(same_values(&left.keys, &right.keys).into_iter().chain(join.filter.clone()));
        let join = Join { left: left.plan.into(), right: right.plan.into(), filter, ..join.clone() };
        let plan = self.bind(LogicalPlan::Join(join), &left.keys)?.recompute_schema()?;
        if kind != JoinType::Full {
            return Ok(Keyed::new(plan, if follows_left(kind) { left.keys } else { right.keys }));
        }
        let (keys, items) =
            self.new_keys(zip(left.keys, right.keys).map(|(left, right)| coalesce(vec![left, right])));
        Ok(Keyed::new(nodes::extend(plan, items)?, keys))
    }

    pub(super) fn union(&self, inputs: &Decorrelator<'_>, union: &Union) -> DfResult<Keyed> {
        let width = self.columns.len() + union.schema.fields().len();
        let names: Vec<_> = (0..width).map(|_| self.planner.new_name()).collect();
        let operands = union.inputs.iter().map(|input| {
            let rows = inputs.rewrite(input)?;
            let items = rows.keys.into_iter().chain(columns(input)).zip(&names);
            nodes::project(rows.plan, items.map(|(item, name)| item.alias(name))).map(Arc::new)
        });
        let plan = LogicalPlan::Union(Union::try_new_with_loose_types(operands.collect::<DfResult<_>>()?)?);
        let (keys, values) = names.split_at(self.columns.len());
        let items = zip(values, union.schema.columns())
            .map(|(name, column)| ident(name).alias_qualified(column.relation, column.name));
        Keyed::new(plan, keys.iter().map(ident).collect()).select(items.collect())
    }
}

fn same_values(left: &[Expr], right: &[Expr]) -> Vec<Expr> {
    zip(left, right)
        .map(|(left, right)| binary_expr(left.clone(), Operator::IsNotDistinctFrom, right.clone()))
        .collect()
}
