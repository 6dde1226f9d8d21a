//! Enforces that a scalar subquery returns at most one row.
//!
//! This rule runs after DataFusion has coerced types and before it turns such subqueries into joins, which would produce one
//! output row per subquery row. A subquery that may return several rows is aggregated to one, holding its value (NULL if there
//! is none) and a flag for a second row.
//!
//! The expression that reads the subquery fails if the flag is set. The subquery itself must not fail, because a correlated
//! subquery is computed for all its rows and may have several rows for keys that no outer row has. DataFusion does not turn a
//! correlated subquery that ends in LIMIT 1 into a join, so that becomes an aggregate of its first row.

use std::any::Any;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, StructArray};
use arrow::compute::{is_null, nullif};
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Column, ScalarValue, internal_err};
use datafusion::error::Result as DfResult;
use datafusion::functions_aggregate::first_last::first_value_udaf;
use datafusion::logical_expr::expr::{AggregateFunction, Sort};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    AggregateUDF, ColumnarValue, Expr, Limit, LogicalPlan, LogicalPlanBuilder, ReturnFieldArgs,
    ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Subquery, Volatility,
};
use datafusion::optimizer::AnalyzerRule;
use stevedore_compute::error::to_datafusion;
use stevedore_compute::functions::single_value;
use stevedore_compute::functions::single_value::SingleValue;
use stevedore_types::{Error, Result};

#[derive(Debug)]
pub(crate) struct ScalarSubqueries {
    single_value: Arc<AggregateUDF>,
    of_single_row: Arc<ScalarUDF>,
}

impl Default for ScalarSubqueries {
    fn default() -> Self {
        Self {
            single_value: Arc::new(AggregateUDF::new_from_impl(SingleValue::default())),
            of_single_row: Arc::new(ScalarUDF::new_from_impl(OfSingleRow::default())),
        }
    }
}

impl ScalarSubqueries {
    fn rewrite_plan(&self, plan: LogicalPlan) -> DfResult<Transformed<LogicalPlan>> {
        let names = NamePreserver::new(&plan);
        let rewritten = plan.map_expressions(|expr| {
            let name = names.save(&expr);
            let rewritten = expr.transform_up(|expr| self.rewrite(expr))?;
            Ok(if rewritten.transformed {
                rewritten.update_data(|expr| name.restore(expr))
            } else {
                rewritten
            })
        })?;
        if rewritten.transformed { rewritten.map_data(LogicalPlan::recompute_schema) } else { Ok(rewritten) }
    }

    fn rewrite(&self, expr: Expr) -> DfResult<Transformed<Expr>> {
        let Expr::ScalarSubquery(subquery) = expr else { return Ok(Transformed::no(expr)) };
        let plan = subquery.subquery.as_ref();
        // DataFusion's own check reports a subquery with more columns.
        let [_] = plan.schema().fields().as_ref() else {
            return Ok(Transformed::no(Expr::ScalarSubquery(subquery)));
        };
        let correlated = !subquery.outer_ref_columns.is_empty();
        // DataFusion handles a correlated aggregate over no rows correctly.
        let is_sure = if correlated { has_one_row_at_most(plan) } else { has_one_row(plan) };
        if !is_sure {
            let single = aggregated(plan.clone(), &self.single_value, only_column(plan), Vec::new())?;
            let checked = self.of_single_row.call(vec![with_plan(subquery, single)]);
            return Ok(Transformed::yes(checked));
        }
        match plan {
            LogicalPlan::Limit(limit) if correlated && is_first_row(limit) => {
                let first = first_row(&limit.input)?;
                Ok(Transformed::yes(with_plan(subquery, first)))
            }
            _ => Ok(Transformed::no(Expr::ScalarSubquery(subquery))),
        }
    }
}

impl AnalyzerRule for ScalarSubqueries {
    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> DfResult<LogicalPlan> {
        Ok(plan.transform_up_with_subqueries(|plan| self.rewrite_plan(plan))?.data)
    }

    fn name(&self) -> &str {
        "scalar_subqueries"
    }
}

fn has_one_row_at_most(plan: &LogicalPlan) -> bool {
    plan.max_rows().is_some_and(|rows| rows <= 1)
}

/// Whether a plan returns exactly one row, whatever its tables contain. A plan that may return none yields NULL, which
/// DataFusion does not expect from the type of its column.
fn has_one_row(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(projection) => has_one_row(&projection.input),
        LogicalPlan::SubqueryAlias(alias) => has_one_row(&alias.input),
        LogicalPlan::Aggregate(aggregate) => aggregate.group_expr.is_empty(),
        LogicalPlan::EmptyRelation(relation) => relation.produce_one_row,
        _ => false,
    }
}

fn with_plan(subquery: Subquery, plan: LogicalPlan) -> Expr {
    Expr::ScalarSubquery(subquery.with_plan(Arc::new(plan)))
}

fn only_column(plan: &LogicalPlan) -> Expr {
    Expr::Column(Column::from(plan.schema().qualified_field(0)))
}

fn aggregated(
    input: LogicalPlan,
    function: &Arc<AggregateUDF>,
    value: Expr,
    order: Vec<Sort>,
) -> DfResult<LogicalPlan> {
    let aggregate = AggregateFunction::new_udf(Arc::clone(function), vec![value], false, None, order, None);
    LogicalPlanBuilder::from(input)
        .aggregate(Vec::<Expr>::new(), vec![Expr::AggregateFunction(aggregate)])?
        .build()
}

/// Whether this is LIMIT 1.
fn is_first_row(limit: &Limit) -> bool {
    let is = |expr: &Option<Box<Expr>>, value: i64| matches!(expr.as_deref(), Some(Expr::Literal(ScalarValue::Int64(Some(n)), _)) if *n == value);
    (limit.skip.is_none() || is(&limit.skip, 0)) && is(&limit.fetch, 1)
}

/// Rewrites the first row of a plan as an aggregate.
fn first_row(plan: &LogicalPlan) -> DfResult<LogicalPlan> {
    let first = first_value_udaf();
    match plan {
        LogicalPlan::Sort(sort) if sort.fetch.is_none() => {
            aggregated(sort.input.as_ref().clone(), &first, only_column(&sort.input), sort.expr.clone())
        }
        // The ORDER BY uses expressions that are not selected.
        LogicalPlan::Projection(projection) => {
            match (projection.input.as_ref(), projection.expr.as_slice()) {
                (LogicalPlan::Sort(sort), [value]) if sort.fetch.is_none() => {
                    let value = value.clone().unalias();
                    aggregated(sort.input.as_ref().clone(), &first, value, sort.expr.clone())
                }
                _ => aggregated(plan.clone(), &first, only_column(plan), Vec::new()),
            }
        }
        _ => aggregated(plan.clone(), &first, only_column(plan), Vec::new()),
    }
}

/// Unpacks the result of [`SingleValue`].
#[derive(Debug, PartialEq, Eq, Hash)]
struct OfSingleRow {
    signature: Signature,
}

impl Default for OfSingleRow {
    fn default() -> Self {
        // It can fail, so it must be evaluated only for the rows that need it.
        Self { signature: Signature::any(1, Volatility::Volatile) }
    }
}

impl ScalarUDFImpl for OfSingleRow {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn name(&self) -> &str {
        "__of_single_row"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> DfResult<DataType> {
        internal_err!("the type depends on the field of the argument")
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> DfResult<FieldRef> {
        match args.arg_fields.first().map(|field| field.data_type()) {
            Some(DataType::Struct(fields)) if fields.len() == 2 => Ok(Arc::clone(&fields[0])),
            other => internal_err!("unexpected type {other:?} for the result of a scalar subquery"),
        }
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let [found] = args.args.as_slice() else {
            return internal_err!("the single-value function takes one argument");
        };
        match found {
            ColumnarValue::Array(found) => Ok(ColumnarValue::Array(values(found.as_struct())?)),
            ColumnarValue::Scalar(found) => {
                let values = values(found.to_array()?.as_struct())?;
                Ok(ColumnarValue::Scalar(ScalarValue::try_from_array(&values, 0)?))
            }
        }
    }
}

fn values(found: &StructArray) -> DfResult<ArrayRef> {
    only_single(found).map_err(to_datafusion)?;
    let value = found.column(single_value::VALUE);
    // The struct is NULL for an outer row that matches no inner row.
    Ok(if found.null_count() == 0 { Arc::clone(value) } else { nullif(value, &is_null(found)?)? })
}

fn only_single(found: &StructArray) -> Result<()> {
    let more = found.column(single_value::MORE).as_boolean();
    if more.values().set_indices().any(|row| found.is_valid(row) && more.is_valid(row)) {
        return Err(Error::invalid("a scalar subquery returned more than one row")
            .hint("reduce it to one row with max(x) or LIMIT 1, or use IN (SELECT …)"));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
