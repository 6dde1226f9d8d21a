//! Gives a correlated subquery the grand total of an outer row that has no matches.
//!
//! Each distinct grouping set is computed once, and the groups are outer-joined to the list of all sets.

use std::collections::HashSet;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, JoinType, ScalarValue};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::utils::powerset;
use datafusion::logical_expr::{
    Aggregate, Expr, GroupingSet, LogicalPlan, LogicalPlanBuilder, cast, ident, lit, when,
};

/// The column of the list of sets.
const LISTED_ID: &str = "__listed_grouping_id";

pub(super) fn complete(plan: LogicalPlan) -> DfResult<Transformed<LogicalPlan>> {
    let LogicalPlan::Aggregate(aggregate) = &plan else { return Ok(Transformed::no(plan)) };
    let [Expr::GroupingSet(grouping)] = aggregate.group_expr.as_slice() else {
        return Ok(Transformed::no(plan));
    };
    let sets = sets_of(grouping)?;
    let keys = grouping.distinct_expr();
    let mut seen = HashSet::new();
    let unique: Vec<_> = sets.iter().filter(|set| seen.insert(id_of(set, &keys))).cloned().collect();
    if unique.len() == sets.len() && !sets.iter().any(Vec::is_empty) {
        return Ok(Transformed::no(plan));
    }
    let id_type = Aggregate::grouping_id_type(keys.len(), 0);
    let id = |set: &[Expr]| ScalarValue::from(id_of(set, &keys)).cast_to(&id_type).map(lit);
    let list = sets.iter().map(|set| Ok(vec![id(set)?])).collect::<DfResult<_>>()?;
    let unique = vec![Expr::GroupingSet(GroupingSet::GroupingSets(unique))];
    let groups = Aggregate::try_new(aggregate.input.clone(), unique, aggregate.aggr_expr.clone())?;
    let on = (vec![Column::from_name(LISTED_ID)], vec![Column::from_name(Aggregate::INTERNAL_GROUPING_ID)]);
    LogicalPlanBuilder::values(list)?
        .project([ident("column1").alias(LISTED_ID)])?
        .join(LogicalPlan::Aggregate(groups), JoinType::Left, on, None)?
        .filter(has_group().or(ident(LISTED_ID).eq(id(&[])?)))?
        .project(output(aggregate)?)?
        .build()
        .map(Transformed::yes)
}

/// Lists the sets such that their keys first appear in the order of the aggregate's columns.
fn sets_of(grouping: &GroupingSet) -> DfResult<Vec<Vec<Expr>>> {
    Ok(match grouping {
        GroupingSet::Rollup(keys) => (0..=keys.len()).rev().map(|length| keys[..length].to_vec()).collect(),
        GroupingSet::Cube(keys) => {
            powerset(keys)?.into_iter().rev().map(|set| set.into_iter().cloned().collect()).collect()
        }
        GroupingSet::GroupingSets(sets) => sets.clone(),
    })
}

/// DataFusion's id of a set, which has a bit for each key that the set lacks.
fn id_of(set: &[Expr], keys: &[&Expr]) -> u64 {
    keys.iter().fold(0, |id, key| (id << 1) | u64::from(!set.contains(key)))
}

fn has_group() -> Expr {
    ident(Aggregate::INTERNAL_GROUPING_ID).is_not_null()
}

/// The aggregate's columns. A grand total without a group has the results for no rows.
fn output(aggregate: &Aggregate) -> DfResult<Vec<Expr>> {
    let mut columns: Vec<Expr> = aggregate.schema.columns().into_iter().map(Expr::Column).collect();
    let first_call = columns.len() - aggregate.aggr_expr.len();
    // The ids of repeated sets have a wider type.
    let id_type = aggregate.schema.field(first_call - 1).data_type().clone();
    columns[first_call - 1] = cast(ident(LISTED_ID), id_type).alias(Aggregate::INTERNAL_GROUPING_ID);
    for (index, call) in (first_call..).zip(&aggregate.aggr_expr) {
        let Expr::AggregateFunction(call) = call.clone().unalias_nested().data else { continue };
        let (qualifier, field) = aggregate.schema.qualified_field(index);
        let of_no_rows = call.func.default_value(field.data_type())?;
        if !of_no_rows.is_null() {
            let result = &columns[index];
            let result = when(result.clone().is_not_null(), result.clone()).otherwise(lit(of_no_rows))?;
            columns[index] = result.alias_qualified(qualifier.cloned(), field.name());
        }
    }
    Ok(columns)
}
