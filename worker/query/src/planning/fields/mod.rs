//! Applies a file format wherever a plan converts a field, so that the field has the same value as when it is loaded as is.
//!
//! Takes the plan of a query or a COPY after its types are coerced. Traces each column to the files that it derives from
//! (`origin`), and gives their format to each cast (`conversions`). Returns the plan, with the same names and types, and the
//! format of each result column, which applies when it is stored.

mod conversions;
mod edits;
mod number_cells;
mod origin;

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::datasource::cte_worktable::CteWorkTable;
use datafusion::datasource::source_as_provider;
use datafusion::error::Result as DfResult;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::utils::grouping_set_to_exprlist;
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan, TableScan};
use stevedore_compute::execution::control::check_planning;
use stevedore_compute::expand::ElementColumn;
use stevedore_compute::functions::cast::{Edit, FieldFormat};

use self::conversions::Conversions;
pub use self::origin::Origin;
use self::origin::Scope;
use super::rewriting::rewrite_expressions;
use crate::flatten::FlattenNode;
use crate::scans::stage_scan::StageTable;

/// A plan, and the format of each result column that derives from fields.
type Formatted = (LogicalPlan, Vec<Option<FieldFormat>>);

/// `scanned` gives the origin of a relation's column.
pub fn apply(
    plan: LogicalPlan,
    state: &SessionState,
    scanned: &dyn Fn(&TableScan, &str) -> Origin,
) -> DfResult<Formatted> {
    let mut has_fields = false;
    plan.apply_with_subqueries(|node| {
        if let LogicalPlan::TableScan(scan) = node {
            has_fields |=
                node.schema().fields().iter().any(|field| scanned(scan, field.name()).format().is_some());
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    if !has_fields {
        let formats = vec![None; plan.schema().fields().len()];
        return Ok((plan, formats));
    }
    let (plan, origins) = Pass { state, scanned }.rewrite(plan, None)?;
    Ok((plan, origins.into_iter().map(Origin::format).collect()))
}

/// Like [`apply`], for the stages of a query.
pub(crate) fn of_stages(plan: LogicalPlan, state: &SessionState) -> DfResult<Formatted> {
    apply(plan, state, &|scan, column| {
        let table = source_as_provider(&scan.source).ok();
        let stage = table.as_ref().and_then(|table| table.as_any().downcast_ref::<StageTable>());
        stage.map_or(Origin::Other, |stage| stage.origin(column))
    })
}

struct Pass<'a> {
    state: &'a SessionState,
    scanned: &'a dyn Fn(&TableScan, &str) -> Origin,
}

impl Pass<'_> {
    fn rewrite(&self, plan: LogicalPlan, outer: Option<&Scope<'_>>) -> DfResult<(LogicalPlan, Vec<Origin>)> {
        check_planning()?;
        let mut scope = Scope::new(&plan, outer);
        // A lateral subquery and a recursive term refer to the input before them.
        let sees_siblings = matches!(plan, LogicalPlan::Join(_) | LogicalPlan::RecursiveQuery(_));
        let plan = plan.map_children(|input| {
            let (input, origins) = self.rewrite(input, if sees_siblings { Some(&scope) } else { outer })?;
            scope.inputs.push((Arc::clone(input.schema()), origins));
            Ok(Transformed::yes(input))
        })?;
        let plan = plan.data.map_subqueries(|subquery| {
            let (subquery, origins) = self.rewrite(subquery, Some(&scope))?;
            if let (LogicalPlan::Subquery(node), Some(origin)) = (&subquery, origins.into_iter().next()) {
                scope.subqueries.push((Arc::clone(&node.subquery), origin));
            }
            Ok(Transformed::yes(subquery))
        })?;
        let conversions = Conversions { state: self.state, scope: &scope };
        let plan =
            rewrite_expressions(plan.data, &|expr| expr.transform_up(|expr| conversions.rewrite(expr)))?.data;
        let origins = self.outputs(&plan, &scope)?;
        Ok((number_cells::order_by_value(plan, &conversions)?, origins))
    }

    /// The origin of each column of a node.
    fn outputs(&self, plan: &LogicalPlan, scope: &Scope<'_>) -> DfResult<Vec<Origin>> {
        let of = |expr: &Expr| scope.origin(expr);
        let input = scope.inputs.first().map_or(&[][..], |(_, origins)| origins);
        let width = plan.schema().fields().len();
        Ok(match plan {
            LogicalPlan::TableScan(scan) => match work_table(scan, scope) {
                Some(origins) => origins,
                None => {
                    plan.schema().fields().iter().map(|field| (self.scanned)(scan, field.name())).collect()
                }
            },
            LogicalPlan::Projection(node) => node.expr.iter().map(of).collect(),
            LogicalPlan::Distinct(Distinct::On(node)) => node.select_expr.iter().map(of).collect(),
            LogicalPlan::Window(node) => {
                input.iter().cloned().chain(node.window_expr.iter().map(of)).collect()
            }
            LogicalPlan::Aggregate(node) => {
                let keys = grouping_set_to_exprlist(&node.group_expr)?;
                // Grouping sets add a column after the keys.
                let keys = keys.into_iter().map(of).chain([Origin::Other]).take(width - node.aggr_expr.len());
                keys.chain(node.aggr_expr.iter().map(of)).collect()
            }
            LogicalPlan::Union(_) | LogicalPlan::RecursiveQuery(_) | LogicalPlan::SubqueryAlias(_) => (0
                ..width)
                .map(|index| {
                    Origin::any(scope.inputs.iter().filter_map(|(_, origins)| origins.get(index).cloned()))
                })
                .collect(),
            LogicalPlan::Unnest(node) => {
                node.dependency_indices.iter().map(|index| input[*index].clone()).collect()
            }
            _ => match FlattenNode::of(plan) {
                Some(node) => flattened(node, input, width),
                None => plan.schema().columns().iter().map(|column| scope.column(column)).collect(),
            },
        })
    }
}

/// The rows of a recursive query start as those of its first term.
fn work_table(scan: &TableScan, scope: &Scope<'_>) -> Option<Vec<Origin>> {
    source_as_provider(&scan.source).ok().filter(|table| table.as_any().is::<CteWorkTable>())?;
    let (_, origins) = scope.outer().find(|scope| scope.is_recursive)?.inputs.first()?;
    Some(origins.clone()).filter(|origins| origins.len() == scan.projected_schema.fields().len())
}

fn flattened(node: &FlattenNode, input: &[Origin], width: usize) -> Vec<Origin> {
    let outputs = &node.expansion.outputs;
    let element = |output: &ElementColumn| match output {
        ElementColumn::Element(list) => input[width + list].clone().after(Edit::Select),
        ElementColumn::Value | ElementColumn::This | ElementColumn::Key => {
            input[width].clone().after(Edit::Select)
        }
        _ => Origin::Other,
    };
    input[..width - outputs.len()].iter().cloned().chain(outputs.iter().map(element)).collect()
}
