//! `x IN (SELECT …)` is NULL, not false, if there is no match and `x` or one of the values is NULL. That matters under NOT.
//!
//! DataFusion 53 gets this right only for an uncorrelated NOT IN that is a conjunct of a WHERE. This analyzer rule protects that
//! case from filter pushdown, and expresses the others with EXISTS.

use std::sync::Arc;

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{Column, DFSchema, ExprSchema, ScalarValue};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::expr::InSubquery;
use datafusion::logical_expr::{
    BinaryExpr, Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, Operator, cast, exists, ident, lit, not,
};
use datafusion::optimizer::AnalyzerRule;

/// The name of the subquery's column, which no outer column has.
const VALUE: &str = "__in_value";

#[derive(Debug)]
pub(crate) struct NotIn;

impl AnalyzerRule for NotIn {
    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> DfResult<LogicalPlan> {
        let rewritten = plan.transform_up_with_subqueries(|plan| {
            let LogicalPlan::Filter(filter) = &plan else { return Ok(Transformed::no(plan)) };
            let schema = Arc::clone(filter.input.schema());
            plan.map_expressions(|condition| rewrite(condition, &schema, true))
        });
        rewritten.data()
    }

    fn name(&self) -> &str {
        "not_in"
    }
}

/// Rewrites a part of a WHERE that has only AND and OR above it, where NULL and false have the same effect.
fn rewrite(condition: Expr, schema: &DFSchema, is_conjunct: bool) -> DfResult<Transformed<Expr>> {
    match condition {
        Expr::BinaryExpr(BinaryExpr { op: op @ (Operator::And | Operator::Or), .. }) => {
            condition.map_children(|part| rewrite(part, schema, is_conjunct && op == Operator::And))
        }
        Expr::InSubquery(InSubquery { negated: false, .. }) => Ok(Transformed::no(condition)),
        Expr::InSubquery(mut test) if is_conjunct && test.subquery.outer_ref_columns.is_empty() => {
            // Other conditions on a plain column would also be applied to the subquery, and would drop its NULLs.
            let is_column = matches!(*test.expr, Expr::Column(_));
            if is_column {
                let ty = test.expr.get_type(schema)?;
                *test.expr = cast(std::mem::take(&mut *test.expr), ty);
            }
            Ok(Transformed::new_transformed(Expr::InSubquery(test), is_column))
        }
        _ => condition.transform_up(|expr| match &expr {
            Expr::InSubquery(test) if !test.expr.contains_outer() && may_be_null(test, schema)? => {
                three_valued(test, schema).map(Transformed::yes)
            }
            _ => Ok(Transformed::no(expr)),
        }),
    }
}

fn may_be_null(test: &InSubquery, schema: &DFSchema) -> DfResult<bool> {
    let columns = test.subquery.subquery.schema().fields();
    Ok(test.expr.nullable(schema)? || columns.iter().any(|column| column.is_nullable()))
}

fn three_valued(test: &InSubquery, schema: &DFSchema) -> DfResult<Expr> {
    let subquery = &test.subquery.subquery;
    let value = Expr::Column(Column::from(subquery.schema().qualified_field(0))).alias(VALUE);
    let values = LogicalPlanBuilder::new_from_arc(Arc::clone(subquery)).project([value])?;
    let outer = test.expr.as_ref().clone().transform_up(|expr| {
        let Expr::Column(column) = expr else { return Ok(Transformed::no(expr)) };
        let field = Arc::clone(schema.field_from_column(&column)?);
        Ok(Transformed::yes(Expr::OuterReferenceColumn(field, column)))
    });
    // Without the limit, an uncorrelated EXISTS would pair all rows.
    let any = |rows: LogicalPlanBuilder| rows.limit(0, Some(1))?.build().map(|rows| exists(Arc::new(rows)));
    let matches = any(values.clone().filter(ident(VALUE).eq(outer.data()?))?)?;
    let has_null = any(values.clone().filter(ident(VALUE).is_null())?)?;
    let is_unknown = has_null.or(test.expr.as_ref().clone().is_null().and(any(values)?));
    let is_in = matches.or(is_unknown.and(lit(ScalarValue::Boolean(None))));
    Ok(if test.negated { not(is_in) } else { is_in })
}
