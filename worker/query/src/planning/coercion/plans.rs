//! Types the nodes of a plan from the bottom up, and derives their schemas again. Column names do not change.

use std::sync::Arc;

use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, LogicalPlan, Union};
use datafusion::optimizer::analyzer::type_coercion::coerce_union_schema;
use stevedore_compute::functions::flatten;

use super::{Context, sites};
use crate::planning::rewriting::rewrite_expressions;

pub(super) fn typed(cx: &Context<'_>, plan: LogicalPlan) -> DfResult<LogicalPlan> {
    Ok(plan.transform_up_with_subqueries(|node| typed_node(cx, node).map(Transformed::yes))?.data)
}

/// The columns that the expressions of a node can read.
pub(super) fn input_schema(plan: &LogicalPlan) -> DfResult<DFSchema> {
    match plan {
        LogicalPlan::TableScan(scan) => {
            DFSchema::try_from_qualified_schema(scan.table_name.clone(), &scan.source.schema())
        }
        _ => Ok(merge_schema(&plan.inputs())),
    }
}

fn typed_node(cx: &Context<'_>, mut plan: LogicalPlan) -> DfResult<LogicalPlan> {
    let schema = input_schema(&plan)?;
    let cx = &cx.with_schema(&schema);
    let typed_tree = |expr: Expr| match expr {
        Expr::Column(_) => Ok(Transformed::no(expr)),
        _ => flatten(expr)?.data.transform_up(|expr| super::typed(cx, expr).map(Transformed::yes)),
    };
    plan = rewrite_expressions(plan, &typed_tree)?.data;
    match &mut plan {
        LogicalPlan::Join(join) => sites::unify_keys(cx, join)?,
        LogicalPlan::Union(union) if is_untyped(union) => type_union(cx, union)?,
        _ => {}
    }
    plan.recompute_schema()
}

/// DataFusion gives a UNION the types of its first input until it coerces the plan.
pub(super) fn is_untyped(union: &Union) -> bool {
    let mut pairs =
        union.inputs.iter().flat_map(|input| input.schema().fields().iter().zip(union.schema.fields()));
    pairs.any(|(input, output)| {
        input.data_type() != output.data_type() || input.metadata() != output.metadata()
    })
}

fn type_union(cx: &Context<'_>, union: &mut Union) -> DfResult<()> {
    sites::unify_inputs(cx, &mut union.inputs)?;
    let common = coerce_union_schema(&union.inputs)?;
    let fields = union.schema.iter().zip(common.fields()).map(|((relation, named), typed)| {
        (relation.cloned(), Arc::new(typed.as_ref().clone().with_name(named.name())))
    });
    union.schema = Arc::new(DFSchema::new_with_metadata(fields.collect(), union.schema.metadata().clone())?);
    Ok(())
}
