//! Makes a query parse each JSON document once for all of its paths.
//!
//! The paths of a stage's `$1` become columns of its scan. Those of any other column are extracted below the lowest operator that
//! reads its paths for every row, so a WHERE and a select list share one pass, and the filter need not copy the documents.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema};
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::error::Result as DfResult;
use datafusion::execution::SessionState;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, LogicalPlan, TableScan, TableScanBuilder, ident};
use stevedore_compute::execution::control::check_planning;
use stevedore_compute::functions::variant::fields::is_variant;
use stevedore_compute::functions::variant::paths::{
    at_path, extract_all, extracted, parsed_column, replace_paths, replace_text_paths,
};
use stevedore_decode::json::paths::{Form, Path, PathSet};

use super::optimizer::has_full_scans;
use super::relational::nodes;
use super::rewriting::rewrite_expressions;
use crate::scans::stage_scan::StageTable;

/// Each pass that operators share makes the plan deeper.
const MAX_SHARED_PASSES: usize = 16;

type Reads = BTreeMap<Column, BTreeSet<Path>>;
/// A path, and the name of the column for its values.
type NamedPath = (String, Path);

/// Takes an optimized plan. A changed plan may have unused columns.
pub(super) fn extract_together(
    plan: LogicalPlan,
    state: &SessionState,
) -> DfResult<Transformed<LogicalPlan>> {
    if has_full_scans(state) {
        return Ok(Transformed::no(plan));
    }
    let mut planner = Planner { phase: Phase::MoveToParsers, names: 0, shared_passes: 0 };
    let plan = plan.transform_down(|node| planner.visit(node))?;
    planner.phase = Phase::Extract;
    plan.transform_data(|plan| plan.transform_down(|node| planner.visit(node)))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Moves the paths of `v` into the projection that has `parse_json(text) AS v`, where they become paths of the text.
    MoveToParsers,
    Extract,
}

struct Planner {
    phase: Phase,
    names: usize,
    shared_passes: usize,
}

impl Planner {
    fn new_name(&mut self) -> String {
        self.names += 1;
        format!("__col_paths_{}", self.names)
    }

    fn visit(&mut self, node: LogicalPlan) -> DfResult<Transformed<LogicalPlan>> {
        check_planning()?;
        let reads = find_reads(&node)?;
        if reads.is_empty() {
            return Ok(Transformed::no(node));
        }
        Ok(match self.extract_below(&node, reads, &[])? {
            Some(filter @ LogicalPlan::Filter(_)) => {
                Transformed::yes(nodes::project(filter, nodes::columns(&node))?)
            }
            Some(changed) => Transformed::yes(changed),
            None => Transformed::no(node),
        })
    }

    /// Replaces a node's `reads` with new columns of its input, where that saves work. If there are `later` paths, which nodes
    /// above need, `reads` has only their column, and the input gains them too.
    fn extract_below(
        &mut self,
        node: &LogicalPlan,
        reads: Reads,
        later: &[NamedPath],
    ) -> DfResult<Option<LogicalPlan>> {
        let mut input = node.inputs()[0].clone();
        let mut structs = Vec::new();
        let mut items = Vec::new();
        let mut names = HashMap::new();
        for (column, mut paths) in reads {
            let is_eager = may_scan_every_row(node, &column, &paths);
            for (_, path) in later {
                paths.remove(path);
            }
            let mut named = later.to_vec();
            named.extend(paths.into_iter().map(|path| (self.new_name(), path)));
            let may_extract =
                self.phase == Phase::Extract && (later.is_empty() || self.shared_passes < MAX_SHARED_PASSES);
            if let Some(extended) = self.add_to_output(&input, &column, &named)? {
                input = extended;
            } else if may_extract && is_eager && named.len() > 1 {
                self.shared_passes += usize::from(!later.is_empty());
                let all = self.new_name();
                let set = PathSet::new(named.iter().map(|(_, path)| path.clone()));
                structs.push(extract_all(Expr::Column(column.clone()), set).alias(&all));
                items.extend(
                    named
                        .iter()
                        .enumerate()
                        .map(|(index, (name, _))| extracted(ident(&all), index).alias(name)),
                );
            } else {
                continue;
            }
            names.extend(named.into_iter().map(|(name, path)| ((column.clone(), path), name)));
        }
        if names.is_empty() {
            return Ok(None);
        }
        if !structs.is_empty() {
            input = nodes::extend(nodes::extend(input, structs)?, items)?;
        }
        let replace = |expr| {
            replace_reads(expr, input.schema(), &mut |column, path| {
                column_of(&input, names.get(&(column.clone(), path))?).ok()
            })
        };
        nodes::with_input(rewrite_expressions(node.clone(), &replace)?.data, &input).map(Some)
    }

    /// Appends a column for each path, if the plan passes `column` through from a node that scans its documents anyway.
    fn add_to_output(
        &mut self,
        plan: &LogicalPlan,
        column: &Column,
        paths: &[NamedPath],
    ) -> DfResult<Option<LogicalPlan>> {
        check_planning()?;
        let index = plan.schema().index_of_column(column)?;
        let source = match plan {
            LogicalPlan::TableScan(scan) if self.phase == Phase::Extract => {
                return add_to_scan(scan, column, paths);
            }
            LogicalPlan::Projection(projection) => projection.expr[index].clone().unalias(),
            LogicalPlan::Filter(_) | LogicalPlan::Limit(_) | LogicalPlan::SubqueryAlias(_) => {
                Expr::Column(plan.inputs()[0].schema().qualified_field(index).into())
            }
            _ => return Ok(None),
        };
        if parsed_column(&source).is_some_and(|column| is_text(column, plan.inputs()[0].schema())) {
            let items =
                paths.iter().map(|(name, path)| at_path(source.clone(), path.steps.clone()).alias(name));
            return with_items(plan.clone(), items.collect()).map(Some);
        }
        let Expr::Column(source) = source else { return Ok(None) };
        let own = find_reads(plan)?.remove(&source).unwrap_or_default();
        let Some(plan) = self.extract_below(plan, [(source, own)].into(), paths)? else { return Ok(None) };
        let items =
            paths.iter().map(|(name, _)| column_of(plan.inputs()[0], name)).collect::<DfResult<_>>()?;
        with_items(plan, items).map(Some)
    }
}

/// Appends items to a projection. Other nodes return all columns of their input.
fn with_items(mut plan: LogicalPlan, items: Vec<Expr>) -> DfResult<LogicalPlan> {
    if let LogicalPlan::Projection(projection) = &mut plan {
        projection.expr.extend(items);
    }
    plan.recompute_schema()
}

/// A single path in a later condition, as in `id = 5 AND v:a = 1`, may be read for only a few rows.
fn may_scan_every_row(node: &LogicalPlan, column: &Column, paths: &BTreeSet<Path>) -> bool {
    match (paths.iter().filter(|path| path.form != Form::InvalidText).count(), node) {
        (1, LogicalPlan::Filter(filter)) => {
            split_conjunction(&filter.predicate)[0].column_refs().contains(column)
        }
        (count, _) => count > 0,
    }
}

/// The paths that a node reads from each column, if they can be extracted below it.
fn find_reads(node: &LogicalPlan) -> DfResult<Reads> {
    let mut reads = Reads::new();
    if !matches!(node, LogicalPlan::Projection(_) | LogicalPlan::Filter(_) | LogicalPlan::Aggregate(_)) {
        return Ok(reads);
    }
    node.apply_expressions(|expr| {
        replace_reads(expr.clone(), node.inputs()[0].schema(), &mut |column, path| {
            reads.entry(column.clone()).or_default().insert(path);
            Some(Expr::default())
        })?;
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(reads)
}

fn replace_reads(
    expr: Expr,
    schema: &DFSchema,
    replace: &mut dyn FnMut(&Column, Path) -> Option<Expr>,
) -> DfResult<Transformed<Expr>> {
    let of_variants = replace_paths(expr, &mut |column, steps| {
        schema.qualified_field_from_column(column).ok().filter(|(_, field)| is_variant(field))?;
        replace(column, Path { steps, form: Form::AsWritten })
    })?;
    let of_texts = replace_text_paths(of_variants.data, &mut |column, path| {
        if is_text(column, schema) { replace(column, path) } else { None }
    })?;
    Ok(Transformed::new_transformed(of_texts.data, of_variants.transformed || of_texts.transformed))
}

fn is_text(column: &Column, schema: &DFSchema) -> bool {
    schema
        .qualified_field_from_column(column)
        .is_ok_and(|(_, field)| field.data_type().is_string() && !is_variant(field))
}

fn column_of(plan: &LogicalPlan, name: &str) -> DfResult<Expr> {
    Ok(Expr::Column(plan.schema().qualified_field_with_unqualified_name(name)?.into()))
}

fn add_to_scan(scan: &TableScan, column: &Column, paths: &[NamedPath]) -> DfResult<Option<LogicalPlan>> {
    let paths: Vec<_> = paths.iter().map(|(name, path)| (name.clone(), path.steps.clone())).collect();
    let table = source_as_provider(&scan.source).ok();
    let stage = table.as_ref().and_then(|table| table.downcast_ref::<StageTable>());
    let Some(stage) = stage.and_then(|stage| stage.with_paths(&column.name, &paths)) else { return Ok(None) };
    let TableScan { table_name, source, mut projection, filters, fetch, .. } = scan.clone();
    if let Some(projection) = &mut projection {
        projection.extend((source.schema().fields().len()..).take(paths.len()));
    }
    let scan = TableScanBuilder::new(table_name, provider_as_source(Arc::new(stage)))
        .with_projection(projection)
        .with_filters(filters)
        .with_fetch(fetch)
        .build()?;
    Ok(Some(LogicalPlan::TableScan(scan)))
}
