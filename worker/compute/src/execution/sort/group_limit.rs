//! Drops rows during the sort for `QUALIFY row_number() OVER (PARTITION BY …) <= n`.
//!
//! A row that follows `n` others of its group in one run cannot pass the filter, so it need not be copied, spilled or merged.

use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::compute::{interleave, partition};
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, Column, Literal};
use datafusion::physical_expr::{PhysicalExprRef, split_conjunction};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::windows::BoundedWindowAggExec;
use datafusion::physical_plan::{InputOrderMode, replace_children_if_necessary};

use super::MergeSortExec;
use super::key_order::{Position, borrow_arrays, evaluate_key};
use crate::execution::window_ranks::function_name;
use crate::execution::wrapped_exec::Plan;

/// The number of runs that are not examined after one that lost less than a tenth of its rows.
const SKIPPED_RUNS: usize = 15;

#[derive(Debug, Clone)]
pub(super) struct GroupLimit {
    keys: Vec<PhysicalExprRef>,
    /// At least 1.
    pub(super) rows: usize,
    runs_to_skip: usize,
}

impl GroupLimit {
    pub(super) fn apply(&mut self, batches: &[RecordBatch], order: &mut Vec<Position>) -> DfResult<()> {
        if self.keys.is_empty() {
            order.truncate(self.rows);
            return Ok(());
        }
        if self.runs_to_skip > 0 {
            self.runs_to_skip -= 1;
            return Ok(());
        }
        let mut keys = Vec::new();
        for key in &self.keys {
            keys.push(interleave(&borrow_arrays(&evaluate_key(key, batches)?), order)?);
        }
        let groups = partition(&keys)?.ranges().into_iter();
        let kept: Vec<Position> =
            groups.flat_map(|group| group.take(self.rows)).map(|row| order[row]).collect();
        if kept.len() * 10 > order.len() * 9 {
            self.runs_to_skip = SKIPPED_RUNS;
        }
        *order = kept;
        Ok(())
    }
}

/// Takes the result of [`super::replace_sorts`]. The windows and their filters stay in the plan.
pub fn push_down_group_limits(plan: Plan) -> DfResult<Plan> {
    let limited = plan.transform_up(|operator| match limited_sort(&operator) {
        Some(sort) => with_sort(operator, sort).map(Transformed::yes),
        None => Ok(Transformed::no(operator)),
    });
    limited.data()
}

/// Replaces the nearest sort below an operator.
fn with_sort(operator: Plan, sort: MergeSortExec) -> DfResult<Plan> {
    if operator.is::<MergeSortExec>() {
        return Ok(Arc::new(sort));
    }
    let input = with_sort(Arc::clone(operator.children()[0]), sort)?;
    replace_children_if_necessary(operator, vec![input])
}

fn column_index(expr: &PhysicalExprRef) -> Option<usize> {
    expr.downcast_ref::<Column>().map(Column::index)
}

fn limited_sort(operator: &Plan) -> Option<MergeSortExec> {
    let filter = operator.downcast_ref::<FilterExec>()?;
    // A projection removes the columns that only the window reads.
    let projection = filter.input().downcast_ref::<ProjectionExec>();
    let window = projection.map_or(filter.input(), ProjectionExec::input);
    let window = window.downcast_ref::<BoundedWindowAggExec>()?;
    let sort = window.input().downcast_ref::<MergeSortExec>()?;
    // Any other function of the window could read the dropped rows.
    let [call] = window.window_expr() else { return None };
    if function_name(call.as_ref())? != "row_number" || window.input_order_mode != InputOrderMode::Sorted {
        return None;
    }
    let mut column = window.input().schema().fields().len();
    if let Some(projection) = projection {
        let sources: Option<Vec<usize>> =
            projection.expr().iter().map(|item| column_index(&item.expr)).collect();
        column = sources?.iter().position(|source| *source == column)?;
    }
    let conditions = split_conjunction(filter.predicate()).into_iter();
    let rows = conditions.filter_map(|condition| upper_bound(condition, column)).min()?.max(1);
    let limit = GroupLimit { keys: call.partition_by().to_vec(), rows, runs_to_skip: 0 };
    Some(MergeSortExec { group_limit: Some(limit), ..sort.clone() })
}

/// The largest value of the column that satisfies the condition.
fn upper_bound(condition: &PhysicalExprRef, column: usize) -> Option<usize> {
    let comparison = condition.downcast_ref::<BinaryExpr>()?;
    if column_index(comparison.left())? != column {
        return None;
    }
    let bound = match (comparison.op(), comparison.right().downcast_ref::<Literal>()?.value()) {
        (Operator::Eq | Operator::LtEq, ScalarValue::UInt64(bound)) => (*bound)?,
        (Operator::Lt, ScalarValue::UInt64(bound)) => (*bound)?.saturating_sub(1),
        _ => return None,
    };
    usize::try_from(bound).ok()
}
