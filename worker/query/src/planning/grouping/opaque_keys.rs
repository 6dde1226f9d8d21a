//! Hides what DataFusion knows about the keys of grouping sets.
//!
//! It assumes that a key which is constant, sorted or partitioned in the input still is in the output, although some sets replace
//! the key with NULL. It would then skip sorts, and return groups in several parts.

use datafusion::common::tree_node::Transformed;
use datafusion::error::Result as DfResult;
use datafusion::functions::math::expr_fn::random;
use datafusion::logical_expr::{Aggregate, Expr, Volatility};

use crate::planning::opaque::opaque;
use crate::planning::rewriting::keeping_name;

pub(super) fn hide(mut aggregate: Aggregate) -> DfResult<Aggregate> {
    if let [sets @ Expr::GroupingSet(_)] = aggregate.group_expr.as_mut_slice() {
        // Even a volatile function counts as constant if all its arguments do.
        let hide =
            |key: Expr| Ok(Transformed::yes(opaque(vec![key.unalias(), random()], Volatility::Volatile)));
        *sets = keeping_name(std::mem::take(sets), &hide)?.data;
    }
    Ok(aggregate)
}
