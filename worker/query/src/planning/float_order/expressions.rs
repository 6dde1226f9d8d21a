//! Canonicalizes the floats that an expression compares.

use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::expr::{AggregateFunction, InList, ScalarFunction, WindowFunction};
use datafusion::logical_expr::{
    Between, BinaryExpr, Case, Expr, ExprSchemable, Operator, WindowFunctionDefinition,
};
use stevedore_compute::canonical::{self, CANONICAL, canonical_array, has_floats};

use super::choice;

/// Scalar functions that compare or sort the elements of arrays.
pub(crate) const COMPARING_FUNCTIONS: &[&str] = &[
    "array_distinct",
    "array_except",
    "array_has",
    "array_has_all",
    "array_has_any",
    "array_intersect",
    "array_max",
    "array_min",
    "array_position",
    "array_positions",
    "array_remove",
    "array_remove_all",
    "array_remove_n",
    "array_replace",
    "array_replace_all",
    "array_replace_n",
    "array_sort",
    "array_union",
];

/// Aggregate functions that compare or sort their argument, even without DISTINCT.
const COMPARING_AGGREGATES: &[&str] = &[
    "approx_median",
    "approx_percentile_cont",
    "approx_percentile_cont_with_weight",
    "max",
    "median",
    "min",
    "percentile_cont",
];

/// Rewrites every comparison within `expr`.
pub(super) fn rewrite(expr: Expr, schema: &DFSchema) -> DfResult<Transformed<Expr>> {
    expr.transform_up(|mut expr| {
        let mut changed = replace_function(&mut expr, schema);
        changed |= make_canonical(compared_operands(&mut expr), schema);
        Ok(Transformed::new_transformed(expr, changed))
    })
}

/// Canonicalizes the operands that may not be canonical. Returns whether there were any.
pub(super) fn make_canonical<'a>(
    operands: impl IntoIterator<Item = &'a mut Expr>,
    schema: &DFSchema,
) -> bool {
    let mut changed = false;
    for operand in operands.into_iter().filter(|operand| !is_canonical(operand, schema)) {
        *operand = canonical::call(std::mem::take(operand).unalias());
        changed = true;
    }
    changed
}

/// Whether `expr` can return neither -0.0 nor a NaN other than the canonical one.
pub(super) fn is_canonical(expr: &Expr, schema: &DFSchema) -> bool {
    let is_free_of_floats = |expr: &Expr| !expr.get_type(schema).is_ok_and(|ty| has_floats(&ty));
    match expr {
        Expr::Alias(alias) => is_canonical(&alias.expr, schema),
        Expr::Column(column) if column.name.starts_with(CANONICAL) => true,
        Expr::ScalarFunction(call) if call.name() == CANONICAL => true,
        _ if is_free_of_floats(expr) => true,
        Expr::Literal(value, _) => {
            matches!(value.to_array().and_then(|array| canonical_array(&array)), Ok(None))
        }
        // Statistics of integer and decimal columns can still prune for these.
        Expr::Cast(cast) => {
            cast.expr.get_type(schema).is_ok_and(|ty| ty.is_numeric() && !ty.is_floating() || ty.is_null())
        }
        _ => false,
    }
}

fn compared_operands(expr: &mut Expr) -> Vec<&mut Expr> {
    use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
    match expr {
        Expr::BinaryExpr(BinaryExpr {
            left,
            op: Eq | NotEq | Lt | LtEq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom,
            right,
        }) => vec![left.as_mut(), right.as_mut()],
        Expr::Between(Between { expr, low, high, .. }) => vec![expr.as_mut(), low.as_mut(), high.as_mut()],
        Expr::InList(InList { expr, list, .. }) => list.iter_mut().chain([expr.as_mut()]).collect(),
        Expr::Case(Case { expr: Some(expr), when_then_expr, .. }) => {
            when_then_expr.iter_mut().map(|(when, _)| when.as_mut()).chain([expr.as_mut()]).collect()
        }
        Expr::ScalarFunction(ScalarFunction { func, args }) if COMPARING_FUNCTIONS.contains(&func.name()) => {
            args.iter_mut().collect()
        }
        Expr::AggregateFunction(AggregateFunction { func, params }) => {
            let compares = params.distinct || COMPARING_AGGREGATES.contains(&func.name());
            let order = params.order_by.iter_mut().map(|key| &mut key.expr);
            params.args.iter_mut().filter(|_| compares).chain(order).collect()
        }
        Expr::WindowFunction(window) => {
            let WindowFunction { fun, params } = window.as_mut();
            let compares = params.distinct
                || matches!(fun, WindowFunctionDefinition::AggregateUDF(function)
                    if COMPARING_AGGREGATES.contains(&function.name()));
            let order = params.order_by.iter_mut().map(|key| &mut key.expr);
            params.args.iter_mut().filter(|_| compares).chain(&mut params.partition_by).chain(order).collect()
        }
        _ => Vec::new(),
    }
}

/// Replaces a function for which canonical arguments are not enough. Returns whether `expr` called one.
fn replace_function(expr: &mut Expr, schema: &DFSchema) -> bool {
    let first_type = |args: &[Expr]| args.first()?.get_type(schema).ok();
    match expr {
        Expr::ScalarFunction(ScalarFunction { func, args }) => choice::replacement(func)
            .filter(|_| first_type(args).is_some_and(|ty| has_floats(&ty)))
            .map(|replacement| *func = replacement)
            .is_some(),

        _ => false,
    }
}
