//! Follows a result column to the field of a text file whose values it has, for the types of CREATE TABLE AS.

use datafusion::logical_expr::{Distinct, Expr, LogicalPlan};
use stevedore_types::sql_type::SqlType;

use super::typed_cells::{CellType, without_key};
use crate::planning::coercion::text::inferred_type;

/// The type that a load would give that field.
pub(crate) fn of_column(plan: &LogicalPlan, index: usize) -> Option<SqlType> {
    let fields = plan.schema().fields();
    let of_last = |calls: &[Expr], input: &LogicalPlan| {
        of_expr(calls.get(index.checked_sub(fields.len() - calls.len())?)?, input)
    };
    inferred_type(fields.get(index)?).or_else(|| match plan {
        LogicalPlan::Projection(node) => of_expr(node.expr.get(index)?, &node.input),
        LogicalPlan::Aggregate(node) => of_last(&node.aggr_expr, &node.input),
        LogicalPlan::Window(node) => {
            of_last(&node.window_expr, &node.input).or_else(|| of_column(&node.input, index))
        }
        LogicalPlan::Sort(_)
        | LogicalPlan::Limit(_)
        | LogicalPlan::Filter(_)
        | LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Distinct(Distinct::All(_)) => of_column(plan.inputs().first()?, index),
        _ => None,
    })
}

fn of_expr(expr: &Expr, input: &LogicalPlan) -> Option<SqlType> {
    let (name, arguments) = match without_key(expr) {
        Expr::Column(column) => return of_column(input, input.schema().maybe_index_of_column(column)?),
        Expr::Alias(alias) => return of_expr(&alias.expr, input),
        Expr::AggregateFunction(call) => (call.func.name(), &call.params.args),
        Expr::WindowFunction(call) => (call.fun.name(), &call.params.args),
        _ => return None,
    };
    // The extremes of other fields are those of their text.
    let is_extreme = matches!(name, "min" | "max");
    of_expr(arguments.first()?, input).filter(|ty| is_extreme && CellType::of(ty).is_some())
}
