//! Sorts, groups and deduplicates rows by the values of their VARIANTs. A group returns one of its values as it was written.

use std::sync::Arc;

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result as DfResult;
use datafusion::functions_aggregate::expr_fn::{first_value, min};
use datafusion::logical_expr::utils::grouping_set_to_exprlist;
use datafusion::logical_expr::{Aggregate, Distinct, Expr, LogicalPlan, Projection, ident, when};
use datafusion::optimizer::AnalyzerRule;
use stevedore_compute::functions::variant::binding::bind;
use stevedore_compute::functions::variant::encoding::Encoding;
use stevedore_compute::functions::variant::fields::{contains, is_variant};

use super::{encode, encode_all};
use crate::planning::coercion::plans::input_schema;
use crate::planning::rewriting::map_expressions;

/// Runs after DataFusion's rules, which look for the arguments of `grouping` among the group keys.
#[derive(Debug)]
pub(crate) struct VariantOrder;

impl AnalyzerRule for VariantOrder {
    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> DfResult<LogicalPlan> {
        plan.transform_up_with_subqueries(|node| by_value(node).map(Transformed::yes)).data()
    }

    fn name(&self) -> &str {
        "variant_order"
    }
}

/// Applies [`bind`] to an analyzed plan, before it is optimized.
pub(crate) fn bind_calls(plan: LogicalPlan) -> DfResult<LogicalPlan> {
    plan.transform_up_with_subqueries(|node| {
        let schema = input_schema(&node)?;
        map_expressions(node, |expr| bind(expr, &schema))
    })
    .data()
}

fn by_value(mut plan: LogicalPlan) -> DfResult<LogicalPlan> {
    let has_variants = plan.schema().fields().iter().any(|field| contains(field, is_variant));
    match &mut plan {
        LogicalPlan::Sort(sort) => {
            encode_all(sort.expr.iter_mut().map(|key| &mut key.expr), Encoding::Key, sort.input.schema());
        }
        LogicalPlan::Distinct(Distinct::On(distinct)) => {
            let order = distinct.sort_expr.iter_mut().flatten().map(|key| &mut key.expr);
            encode_all(distinct.on_expr.iter_mut().chain(order), Encoding::Key, distinct.input.schema());
        }
        _ if !has_variants => {}
        LogicalPlan::Aggregate(aggregate) => return grouped(aggregate),
        LogicalPlan::Distinct(Distinct::All(input)) => {
            let columns = input.schema().columns().into_iter().map(Expr::Column).collect();
            return grouped(&Aggregate::try_new(Arc::clone(input), columns, Vec::new())?);
        }
        LogicalPlan::RecursiveQuery(query) if query.is_distinct => {
            normalize(&mut query.static_term)?;
            normalize(&mut query.recursive_term)?;
        }
        _ => {}
    }
    Ok(plan)
}

/// Groups by sort keys, and adds an aggregate for the value of each.
fn grouped(aggregate: &Aggregate) -> DfResult<LogicalPlan> {
    let schema = aggregate.input.schema();
    let (mut keys, mut aggregates) = (aggregate.group_expr.clone(), aggregate.aggr_expr.clone());
    let names = aggregate.schema.columns();
    let mut outputs: Vec<_> = names.iter().cloned().map(Expr::Column).collect();
    for (index, (key, name)) in
        grouping_set_to_exprlist(&aggregate.group_expr)?.into_iter().zip(names).enumerate()
    {
        let mut json = key.clone();
        let Some(field) = encode(&mut json, Encoding::Json, schema) else { continue };
        let (key_name, value_name) = (format!("__group_key_{index}"), format!("__group_value_{index}"));
        let encoded = Encoding::Key.encode(key.clone().unalias(), &field).alias(&key_name);
        keys = keys
            .into_iter()
            .map(|within| replace_key(within, key, &encoded).data())
            .collect::<DfResult<_>>()?;
        aggregates.push(
            if is_variant(&field) { min(json) } else { first_value(json, Vec::new()) }.alias(&value_name),
        );
        // The key is NULL in the grouping sets that omit it.
        let value = when(ident(key_name).is_not_null(), ident(value_name)).end()?;
        outputs[index] = Encoding::Json.decode(value, &field).alias_qualified(name.relation, name.name);
    }
    if keys == aggregate.group_expr {
        return Ok(LogicalPlan::Aggregate(aggregate.clone()));
    }
    let groups = Aggregate::try_new(Arc::clone(&aggregate.input), keys, aggregates)?;
    Projection::try_new(outputs, Arc::new(LogicalPlan::Aggregate(groups))).map(LogicalPlan::Projection)
}

fn replace_key(within: Expr, key: &Expr, encoded: &Expr) -> DfResult<Transformed<Expr>> {
    match within {
        Expr::GroupingSet(_) => within.map_children(|member| replace_key(member, key, encoded)),
        _ if within == *key => Ok(Transformed::yes(encoded.clone())),
        _ => Ok(Transformed::no(within)),
    }
}

/// Gives equal VARIANTs the same text.
fn normalize(plan: &mut Arc<LogicalPlan>) -> DfResult<()> {
    let columns = plan.schema().columns().into_iter().map(|name| {
        let mut value = Expr::Column(name.clone());
        match encode(&mut value, Encoding::Normal, plan.schema()) {
            Some(field) => Encoding::Normal.decode(value, &field).alias_qualified(name.relation, name.name),
            None => value,
        }
    });
    *plan = Arc::new(LogicalPlan::Projection(Projection::try_new(columns.collect(), Arc::clone(plan))?));
    Ok(())
}
