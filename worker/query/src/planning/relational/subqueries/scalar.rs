//! The value of a scalar subquery.

use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result as DfResult;
use datafusion::functions_aggregate::expr_fn::first_value;
use datafusion::logical_expr::{Aggregate, AggregateUDF, Expr, ExprSchemable, LogicalPlan, ScalarUDF, when};
use stevedore_compute::functions::single_value::SingleValue;

use super::items_without_from;
use super::keyed::bounds;
use super::outer::Outer;
use super::single_row::OfSingleRow;

impl Outer<'_> {
    pub(super) fn scalar(&mut self, subquery: &LogicalPlan) -> DfResult<Expr> {
        if self.correlation.is_in_plan(subquery) {
            return self.correlated_scalar(subquery);
        }
        if !has_one_row(subquery) {
            return self.only_value(subquery);
        }
        let (row, value) = self.values(subquery, true)?;
        self.attach(row, vec![value.clone()])?;
        Ok(value)
    }

    fn correlated_scalar(&mut self, subquery: &LogicalPlan) -> DfResult<Expr> {
        if let Some([item]) = items_without_from(subquery) {
            return self.correlation.as_columns(item.clone().unalias());
        }
        if let Some(total) = Total::of(subquery)
            && !total.aggregate.aggr_expr.iter().any(|call| self.correlation.is_in(call))
        {
            return self.total(&total);
        }
        match subquery {
            LogicalPlan::Limit(limit) if bounds(limit)? == (0, Some(1)) => {
                let (rows, value) = self.values(&limit.input, true)?;
                let first = first_value(value, rows.order.clone());
                Ok(self.summarize(rows, vec![first])?.remove(0))
            }
            _ => self.only_value(subquery),
        }
    }

    fn only_value(&mut self, subquery: &LogicalPlan) -> DfResult<Expr> {
        let (rows, value) = self.values(subquery, true)?;
        let single = AggregateUDF::new_from_impl(SingleValue::default()).call(vec![value]);
        let found = self.summarize(rows, vec![single])?;
        Ok(ScalarUDF::new_from_impl(OfSingleRow::default()).call(found))
    }

    /// Evaluates the select item and HAVING in the outer query, so that they also apply where no row matches.
    fn total(&mut self, total: &Total<'_>) -> DfResult<Expr> {
        let Aggregate { input, aggr_expr, schema, .. } = total.aggregate;
        let rows = self.rows(input, true)?;
        let results = self.summarize(rows, aggr_expr.clone())?;
        let outside = |expr: &Expr| {
            let replaced = expr.clone().unalias_nested().data.transform_up(|part| match &part {
                Expr::Column(column) => {
                    Ok(Transformed::yes(results[schema.index_of_column(column)?].clone()))
                }
                _ => Ok(Transformed::no(part)),
            });
            self.correlation.as_columns(replaced.data()?)
        };
        let value = outside(total.item)?;
        let Some(having) = total.having else { return Ok(value) };
        let (case, metadata) = (when(outside(having)?, value).end()?, total.item.metadata(schema)?);
        // A CASE drops the metadata that marks a VARIANT.
        Ok(if metadata.is_empty() { case } else { case.alias_with_metadata("value", Some(metadata)) })
    }
}

/// A SELECT with aggregates and without GROUP BY.
struct Total<'a> {
    item: &'a Expr,
    having: Option<&'a Expr>,
    aggregate: &'a Aggregate,
}

impl<'a> Total<'a> {
    fn of(plan: &'a LogicalPlan) -> Option<Self> {
        let LogicalPlan::Projection(select) = plan else { return None };
        let (having, input) = match select.input.as_ref() {
            LogicalPlan::Filter(having) => (Some(&having.predicate), having.input.as_ref()),
            input => (None, input),
        };
        let LogicalPlan::Aggregate(aggregate) = input else { return None };
        aggregate.group_expr.is_empty().then_some(Self { item: select.expr.first()?, having, aggregate })
    }
}

/// Whether a plan returns exactly one row, whatever its tables contain.
fn has_one_row(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(projection) => has_one_row(&projection.input),
        LogicalPlan::SubqueryAlias(alias) => has_one_row(&alias.input),
        LogicalPlan::Aggregate(aggregate) => aggregate.group_expr.is_empty(),
        LogicalPlan::EmptyRelation(relation) => relation.produce_one_row,
        _ => false,
    }
}
