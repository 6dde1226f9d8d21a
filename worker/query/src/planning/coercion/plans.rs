//! Types the nodes of a plan from the bottom up, and derives their schemas again. Column names do not change.

use std::sync::Arc;

use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, Union, ident};
use datafusion::optimizer::analyzer::type_coercion::coerce_union_schema;
use stevedore_compute::functions::flatten;

use super::{Context, chains, sites};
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
        _ => chains::balance(cx, flatten(expr)?.data)?.transform_up(|expr| {
            super::typed(cx, super::conditionals::cast_operands(cx, expr)?).map(Transformed::yes)
        }),
    };
    plan = rewrite_expressions(plan, &typed_tree)?.data;
    match &mut plan {
        LogicalPlan::Sort(sort) => super::time::sort_by_length(cx, &mut sort.expr)?,
        LogicalPlan::Join(join) => sites::unify_keys(cx, join)?,
        LogicalPlan::RecursiveQuery(query) => super::variant::align_terms(cx, query)?,
        LogicalPlan::Union(union) if is_untyped(union) => type_union(cx, union)?,
        _ => {}
    }
    with_bare_calls(plan.recompute_schema()?)
}

/// An aggregate or window node can only evaluate calls. Moves what a family has put around them into a projection.
fn with_bare_calls(mut plan: LogicalPlan) -> DfResult<LogicalPlan> {
    let schema = Arc::clone(plan.schema());
    let calls = match &mut plan {
        LogicalPlan::Aggregate(aggregate) => &mut aggregate.aggr_expr,
        LogicalPlan::Window(window) => &mut window.window_expr,
        _ => return Ok(plan),
    };
    if calls.iter().all(is_bare_call) {
        return Ok(plan);
    }
    let mut outputs: Vec<_> = schema.columns().into_iter().map(Expr::Column).collect();
    let first = outputs.len() - calls.len();
    for (output, wrapped) in outputs[first..].iter_mut().zip(std::mem::take(calls)) {
        let name = NamePreserver::new_for_projection().save(output);
        let extract = |expr: Expr| {
            if !is_bare_call(&expr) {
                return Ok(Transformed::no(expr));
            }
            let column = format!("__call_{}", calls.len());
            calls.push(expr.alias(&column));
            Ok(Transformed::yes(ident(column)))
        };
        *output = name.restore(wrapped.transform_up(extract)?.data);
    }
    Projection::try_new(outputs, Arc::new(plan.recompute_schema()?)).map(LogicalPlan::Projection)
}

fn is_bare_call(expr: &Expr) -> bool {
    match expr {
        Expr::Alias(alias) => is_bare_call(&alias.expr),
        _ => matches!(expr, Expr::AggregateFunction(_) | Expr::WindowFunction(_)),
    }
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
