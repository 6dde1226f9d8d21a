//! RANGE frames whose bounds are computed by expressions.
//!
//! Months and local days depend on the session's time zone. Such a bound can also move backwards: a month before March 31 at 01:00
//! is earlier than a month before March 30 at 23:00. DataFusion computes in UTC, and only searches forwards.

use std::cmp::Ordering;

use arrow::array::{ArrayRef, make_comparator};
use arrow::compute::SortOptions;
use datafusion::common::{ScalarValue, internal_err};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{PartitionEvaluator, WindowFrame};

use super::Evaluators;

/// Gives a function three more arguments: the sort key, and the first and last key of the row's frame. `frame` only states
/// which ends are unbounded.
pub fn with_computed_bounds(inner: Evaluators, frame: &WindowFrame, order: SortOptions) -> Evaluators {
    let (has_start, has_end) = (!frame.start_bound.is_unbounded(), !frame.end_bound.is_unbounded());
    Box::new(move |args| Ok(Box::new(ComputedBounds { inner: inner(args)?, order, has_start, has_end })))
}

#[derive(Debug)]
struct ComputedBounds {
    inner: Box<dyn PartitionEvaluator>,
    order: SortOptions,
    has_start: bool,
    has_end: bool,
}

impl ComputedBounds {
    /// Counts, for each bound, the leading keys for which `precedes` holds.
    fn positions(
        &self,
        keys: &ArrayRef,
        bounds: &ArrayRef,
        precedes: fn(Ordering) -> bool,
    ) -> DfResult<Vec<usize>> {
        let compare = make_comparator(keys, bounds, self.order)?;
        let rows: Vec<usize> = (0..keys.len()).collect();
        Ok(rows.iter().map(|&bound| rows.partition_point(|&key| precedes(compare(key, bound)))).collect())
    }
}

impl PartitionEvaluator for ComputedBounds {
    fn evaluate_all(&mut self, arguments: &[ArrayRef], rows: usize) -> DfResult<ArrayRef> {
        let [arguments @ .., keys, first, last] = arguments else {
            return internal_err!("a frame has no computed bounds");
        };
        let starts =
            if self.has_start { self.positions(keys, first, Ordering::is_lt)? } else { vec![0; rows] };
        let ends = if self.has_end { self.positions(keys, last, Ordering::is_le)? } else { vec![rows; rows] };
        let frames = starts.into_iter().zip(ends).map(|(start, end)| start..end.max(start));
        let results = frames.map(|frame| self.inner.evaluate(arguments, &frame));
        ScalarValue::iter_to_array(results.collect::<DfResult<Vec<_>>>()?)
    }
}
