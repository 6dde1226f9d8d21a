//! Chooses the implementation of each call of an aggregate.

use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{Aggregate, AggregateUDF, Expr, ExprSchemable, LogicalPlan};
use stevedore_compute::functions::aggregates::{adapted, decimal_average};

use crate::planning::rewriting::keeping_name;

/// The aggregates whose result depends on the order of their rows.
const ORDERED: &[&str] = &["array_agg", "first_value", "last_value", "nth_value", "string_agg"];
/// The aggregates whose result does not depend on duplicates.
const IDEMPOTENT: &[&str] = &[
    "approx_distinct",
    "bit_and",
    "bit_or",
    "bool_and",
    "bool_or",
    "first_value",
    "last_value",
    "max",
    "min",
];

pub(super) fn implement(mut aggregate: Aggregate) -> DfResult<LogicalPlan> {
    let schema = aggregate.input.schema();
    let rewrite = |expr| match expr {
        Expr::AggregateFunction(call) => {
            Ok(Transformed::yes(Expr::AggregateFunction(implement_call(call, schema)?)))
        }
        _ => Ok(Transformed::no(expr)),
    };
    for call in &mut aggregate.aggr_expr {
        *call = keeping_name(std::mem::take(call), &|call| call.transform_up(rewrite))?.data;
    }
    Ok(LogicalPlan::Aggregate(aggregate))
}

fn implement_call(call: AggregateFunction, schema: &DFSchema) -> DfResult<AggregateFunction> {
    let AggregateFunction { func, mut params } = call;
    let func = for_arguments(&func, &params.args, schema)?;
    let is_ordered = ORDERED.contains(&func.name());
    if !is_ordered && !func.supports_within_group_clause() {
        // These would take the sort keys for further arguments.
        params.order_by.clear();
    }
    // Under GROUP BY, some aggregates let a row pass whose condition is NULL.
    params.filter = params.filter.map(|condition| Box::new(condition.is_true()));
    params.distinct &= counts_duplicates(&func);
    let has_own_distinct = is_ordered || func.name() == "count" && params.args.len() == 1;
    let needs_adapter = match func.name() {
        // Under GROUP BY, it subtracts sums of squares, which cancels the digits of large values.
        "corr" => true,
        // They lose their order when DataFusion reverses them to share a sort.
        "array_agg" | "string_agg" => !params.order_by.is_empty(),
        _ => params.distinct && !has_own_distinct,
    };
    Ok(AggregateFunction { func: if needs_adapter { adapted(&func) } else { func }, params })
}

pub(super) fn counts_duplicates(function: &AggregateUDF) -> bool {
    !IDEMPOTENT.contains(&function.name())
}

/// The implementation of a function for the types of its arguments.
pub(super) fn for_arguments(
    function: &Arc<AggregateUDF>,
    arguments: &[Expr],
    schema: &DFSchema,
) -> DfResult<Arc<AggregateUDF>> {
    Ok(match (function.name(), arguments) {
        ("avg", [value])
            if matches!(value.get_type(schema)?, DataType::Decimal128(..) | DataType::Decimal256(..)) =>
        {
            decimal_average()
        }
        _ => Arc::clone(function),
    })
}
