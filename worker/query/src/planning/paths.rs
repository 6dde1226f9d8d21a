//! Makes a query parse each JSON document once for all the paths that an operator reads.
//!
//! The paths of a stage's `$1` become columns of its scan. Those of any other VARIANT are extracted just below the operator.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use datafusion::common::Column;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::error::Result as DfResult;
use datafusion::execution::SessionState;
use datafusion::logical_expr::{Expr, LogicalPlan, TableScan, ident};
use stevedore_compute::execution::control::check_planning;
use stevedore_compute::functions::is_variant;
use stevedore_compute::functions::variant::paths::{extract_all, extracted, for_each_read, replace_paths};
use stevedore_decode::json::paths::{Form, Path, PathSet};
use stevedore_decode::variant::PathStep;

use super::optimizer::has_full_scans;
use super::relational::nodes;
use super::rewriting::rewrite_expressions;
use crate::scans::stage_scan::StageTable;

type Paths = BTreeSet<Vec<PathStep>>;

/// Takes an optimized plan. A changed plan may have unused columns.
pub(super) fn extract_together(
    plan: LogicalPlan,
    state: &SessionState,
) -> DfResult<Transformed<LogicalPlan>> {
    if has_full_scans(state) {
        return Ok(Transformed::no(plan));
    }
    let mut number = 0;
    plan.transform_down(|node| {
        check_planning()?;
        number += 1;
        match node {
            LogicalPlan::Projection(_) | LogicalPlan::Filter(_) | LogicalPlan::Aggregate(_) => {
                extract_below(node, number)
            }
            _ => Ok(Transformed::no(node)),
        }
    })
}

/// The paths that a node reads from each VARIANT.
fn paths_of(node: &LogicalPlan) -> DfResult<BTreeMap<Column, Paths>> {
    let mut found = BTreeMap::<Column, Paths>::new();
    node.apply_expressions(|expr| {
        for_each_read(expr, &mut |column, steps| {
            if !steps.is_empty() {
                found.entry(column.clone()).or_default().insert(steps);
            }
        });
        Ok(TreeNodeRecursion::Continue)
    })?;
    found.retain(|column, _| is_variant(&Expr::Column(column.clone()), node.inputs()[0].schema().as_ref()));
    Ok(found)
}

fn extract_below(node: LogicalPlan, number: usize) -> DfResult<Transformed<LogicalPlan>> {
    let found = paths_of(&node)?;
    if found.is_empty() {
        return Ok(Transformed::no(node));
    }
    let (mut input, mut structs, mut values) = (node.inputs()[0].clone(), Vec::new(), HashMap::new());
    for (index, (column, paths)) in found.into_iter().enumerate() {
        let name = format!("__col_paths_{number}_{index}");
        let named: Vec<_> = (0..paths.len()).map(|path| format!("{name}_{path}")).zip(paths).collect();
        if let Some(extended) = add_to_stage(&input, &column, &named)? {
            input = extended;
            for (name, steps) in named {
                values.insert((column.clone(), steps), column_of(&input, &name)?);
            }
        } else if named.len() > 1 {
            let paths = named.iter().map(|(_, steps)| Path { steps: steps.clone(), form: Form::AsWritten });
            structs.push(extract_all(Expr::Column(column.clone()), PathSet::new(paths)).alias(&name));
            for (path, (_, steps)) in named.into_iter().enumerate() {
                values.insert((column.clone(), steps), extracted(ident(&name), path));
            }
        }
    }
    if values.is_empty() {
        return Ok(Transformed::no(node));
    }
    if !structs.is_empty() {
        input = nodes::extend(input, structs)?;
    }
    let columns = nodes::columns(&node);
    let replace =
        |expr| replace_paths(expr, &mut |column, steps| values.get(&(column.clone(), steps)).cloned());
    Ok(Transformed::yes(match nodes::with_input(rewrite_expressions(node, &replace)?.data, &input)? {
        filter @ LogicalPlan::Filter(_) => nodes::project(filter, columns)?,
        node => node,
    }))
}

fn column_of(plan: &LogicalPlan, name: &str) -> DfResult<Expr> {
    Ok(Expr::Column(plan.schema().qualified_field_with_unqualified_name(name)?.into()))
}

/// Appends a column for each named path, if the plan passes `column` through from a stage that can extract them.
fn add_to_stage(
    plan: &LogicalPlan,
    column: &Column,
    paths: &[(String, Vec<PathStep>)],
) -> DfResult<Option<LogicalPlan>> {
    let index = plan.schema().index_of_column(column)?;
    let source = match plan {
        LogicalPlan::TableScan(scan) => return add_to_scan(scan, column, paths),
        LogicalPlan::Projection(projection) => projection.expr[index].clone().unalias(),
        LogicalPlan::Filter(_) | LogicalPlan::Limit(_) | LogicalPlan::SubqueryAlias(_) => {
            Expr::Column(plan.inputs()[0].schema().qualified_field(index).into())
        }
        _ => return Ok(None),
    };
    let Expr::Column(source) = source else { return Ok(None) };
    let Some(input) = add_to_stage(plan.inputs()[0], &source, paths)? else { return Ok(None) };
    let mut plan = nodes::with_input(plan.clone(), &input)?;
    if let LogicalPlan::Projection(projection) = &mut plan {
        for (name, _) in paths {
            projection.expr.push(column_of(&input, name)?);
        }
    }
    plan.recompute_schema().map(Some)
}

fn add_to_scan(
    scan: &TableScan,
    column: &Column,
    paths: &[(String, Vec<PathStep>)],
) -> DfResult<Option<LogicalPlan>> {
    let table = source_as_provider(&scan.source).ok();
    let stage = table.as_ref().and_then(|table| table.as_any().downcast_ref::<StageTable>());
    let Some(stage) = stage.and_then(|stage| stage.with_paths(&column.name, paths)) else { return Ok(None) };
    let TableScan { table_name, source, mut projection, filters, fetch, .. } = scan.clone();
    if let Some(projection) = &mut projection {
        projection.extend((source.schema().fields().len()..).take(paths.len()));
    }
    let scan =
        TableScan::try_new(table_name, provider_as_source(Arc::new(stage)), projection, filters, fetch)?;
    Ok(Some(LogicalPlan::TableScan(scan)))
}
