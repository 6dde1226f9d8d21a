//! The aggregates that DataFusion lacks or implements differently.

use datafusion::logical_expr::AggregateUDF;

use super::sum;

/// Every aggregate to register.
pub fn all() -> Vec<AggregateUDF> {
    vec![sum::function()]
}
