//! The aggregates and window functions that DataFusion lacks or implements differently.

mod adapter;
mod average;
mod distinct;
mod quantile;
pub mod window;

use std::sync::Arc;

pub use adapter::adapted;
use arrow::array::{ArrayRef, BooleanArray};
pub use average::decimal_average;
use datafusion::error::Result as DfResult;
use datafusion::functions_aggregate::approx_distinct::approx_distinct_udaf;
use datafusion::functions_aggregate::regr::regr_count_udaf;
use datafusion::logical_expr::{AggregateUDF, EmitTo, GroupsAccumulator};

use super::sum;

/// Every aggregate to register. The others replace individual calls in a plan.
pub fn all() -> Vec<Arc<AggregateUDF>> {
    let ours = [sum::function(), quantile::median(), quantile::percentile_cont()].map(Arc::new);
    // The adapter declares that these return 0 for no rows.
    let counts = [approx_distinct_udaf(), regr_count_udaf()];
    ours.into_iter().chain(counts.iter().map(adapted)).collect()
}

/// The partial states of an empty accumulator in which each row is a group of its own.
fn state_per_row(
    mut empty: impl GroupsAccumulator,
    values: &[ArrayRef],
    filter: Option<&BooleanArray>,
) -> DfResult<Vec<ArrayRef>> {
    let groups = Vec::from_iter(0..values[0].len());
    empty.update_batch(values, &groups, filter, groups.len())?;
    empty.state(EmitTo::All)
}
