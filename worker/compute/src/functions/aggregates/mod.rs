//! The aggregates and window functions that DataFusion lacks or implements differently.

mod adapter;
mod average;
mod distinct;
mod quantile;
pub mod window;

pub use adapter::adapted;
pub use average::decimal_average;
use datafusion::logical_expr::AggregateUDF;

use super::sum;

/// Every aggregate to register. The others replace individual calls in a plan.
pub fn all() -> Vec<AggregateUDF> {
    vec![sum::function(), quantile::median(), quantile::percentile_cont()]
}
