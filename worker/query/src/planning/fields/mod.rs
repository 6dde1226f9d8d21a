//! Applies a file format wherever a plan converts a field, so that the field has the same value as when it is loaded as is.
//!
//! Takes the plan of a query or a COPY after its types are coerced and its subqueries are joins. Traces each column to the files
//! that it derives from (`origin`), and gives their format to each cast (`conversions`). Returns the plan, with the same names
//! and types, and the format of each result column, which applies when it is stored.

mod conversions;
mod edits;
mod origin;
pub(crate) mod result_types;
mod text_order;
mod typed_cells;

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::datasource::source_as_provider;
use datafusion::error::Result as DfResult;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::utils::grouping_set_to_exprlist;
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan, TableScan};
use stevedore_compute::execution::control::check_planning;
use stevedore_compute::execution::order_watch::OrderNotes;
use stevedore_compute::expand::ElementColumn;
use stevedore_compute::functions::cast::{Edit, FieldFormat};

use self::conversions::Conversions;
pub use self::origin::Origin;
use self::origin::Scope;
use self::text_order::TextOrder;
pub use self::typed_cells::CellType;
pub(crate) use self::typed_cells::may_compare;
use super::recursive_cte::is_work_table;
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
    let has_fields = plan.exists(|node| {
        let LogicalPlan::TableScan(scan) = node else { return Ok(false) };
        Ok(node.schema().fields().iter().any(|field| scanned(scan, field.name()).format().is_some()))
    })?;
    if !has_fields {
        let formats = vec![None; plan.schema().fields().len()];
        return Ok((plan, formats));
    }
    let (plan, origins) = Pass { state, scanned }.rewrite(plan, &[])?;
    Ok((plan, origins.into_iter().map(Origin::format).collect()))
}

/// Like [`apply`], for the stages of a query.
pub(crate) fn of_stages(plan: LogicalPlan, state: &SessionState) -> DfResult<Formatted> {
    apply(plan, state, &|scan, column| {
        let table = source_as_provider(&scan.source).ok();
        let stage = table.as_ref().and_then(|table| table.downcast_ref::<StageTable>());
        stage.map_or(Origin::Other, |stage| stage.origin(column))
    })
}

struct Pass<'a> {
    state: &'a SessionState,
    scanned: &'a dyn Fn(&TableScan, &str) -> Origin,
}

impl Pass<'_> {
    /// `recursive` describes the rows of the enclosing recursive query, which start as those of its first term.
    fn rewrite(&self, plan: LogicalPlan, recursive: &[Origin]) -> DfResult<(LogicalPlan, Vec<Origin>)> {
        check_planning()?;
        if is_work_table(&plan) && recursive.len() == plan.schema().fields().len() {
            return Ok((plan, recursive.to_vec()));
        }
        let (mut scope, is_recursive) = (Scope::new(&plan), matches!(plan, LogicalPlan::RecursiveQuery(_)));
        let plan = plan.map_children(|input| {
            let first_term = scope.inputs.first().filter(|_| is_recursive);
            let (input, origins) =
                self.rewrite(input, first_term.map_or(recursive, |(_, origins)| origins))?;
            scope.inputs.push((Arc::clone(input.schema()), origins));
            Ok(Transformed::yes(input))
        })?;
        let conversions = Conversions { state: self.state, scope: &scope };
        let plan =
            rewrite_expressions(plan.data, &|expr| expr.transform_up(|expr| conversions.rewrite(expr)))?.data;
        let origins = self.outputs(&plan, &scope)?;
        let plan = match self.state.config().get_extension::<OrderNotes>() {
            Some(notes) => TextOrder { scope: &scope, notes }.watch_plan(plan)?,
            None => plan,
        };
        Ok((typed_cells::order_by_value(plan, &conversions)?, origins))
    }

    /// The origin of each column of a node.
    fn outputs(&self, plan: &LogicalPlan, scope: &Scope) -> DfResult<Vec<Origin>> {
        let of = |expr: &Expr| scope.origin(expr);
        let input = scope.inputs.first().map_or(&[][..], |(_, origins)| origins);
        let width = plan.schema().fields().len();
        Ok(match plan {
            LogicalPlan::TableScan(scan) => {
                plan.schema().fields().iter().map(|field| (self.scanned)(scan, field.name())).collect()
            }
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
