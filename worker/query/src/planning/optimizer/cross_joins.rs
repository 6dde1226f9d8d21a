//! Keeps a single row, such as that of a scalar subquery, on the left of a cross join.
//!
//! The join returns at least one batch for each left row. DataFusion chooses the side with fewer bytes, which is a whole table if
//! none of its columns is read.

use datafusion::common::tree_node::Transformed;
use datafusion::error::Result as DfResult;
use datafusion::physical_plan::joins::CrossJoinExec;
use stevedore_compute::execution::wrapped_exec::{Plan, statistics_of};

pub(super) fn single_row_first(node: Plan) -> DfResult<Transformed<Plan>> {
    match node.downcast_ref::<CrossJoinExec>() {
        Some(join) if has_one_row(join.right())? && !has_one_row(join.left())? => {
            join.swap_inputs().map(Transformed::yes)
        }
        _ => Ok(Transformed::no(node)),
    }
}

pub(super) fn has_one_row(plan: &Plan) -> DfResult<bool> {
    Ok(statistics_of(plan)?.num_rows.get_value() == Some(&1))
}
