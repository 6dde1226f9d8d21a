//! Any aggregate over a frame that rows can leave.
//!
//! DataFusion subtracts those rows, which is inexact for floats, impossible for many aggregates, and skipped at an empty frame.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray};
use arrow::compute::filter;
use datafusion::common::ScalarValue;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{Accumulator, PartitionEvaluator};
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;

use super::Evaluators;
use super::segment_tree::{SegmentTree, slices};

/// The arguments are those of `call`, followed by its filter, which is never NULL.
pub fn sliding(call: Arc<AggregateFunctionExpr>) -> Evaluators {
    let (method, arity) = (Method::of(&call), call.expressions().len());
    Box::new(move |_| Ok(Box::new(Sliding { call: Arc::clone(&call), method, arity, rows: None })))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Method {
    /// Adds the rows that enter the frame, and removes those that leave.
    Retract,
    /// Merges the states of blocks of rows.
    Merge,
    /// Starts again whenever a row leaves.
    Restart,
}

impl Method {
    fn of(call: &AggregateFunctionExpr) -> Self {
        let retracts_exactly = match call.fun().name() {
            "bit_xor" | "count" | "max" | "median" | "min" | "percentile_cont" => true,
            "avg" | "sum" => !call.field().data_type().is_floating(),
            _ => false,
        };
        match call.fun().name() {
            _ if retracts_exactly && call.create_sliding_accumulator().is_ok() => Self::Retract,
            // The states of these are at least as large as their rows.
            "approx_distinct" | "array_agg" | "string_agg" => Self::Restart,
            _ if call.is_distinct() => Self::Restart,
            _ => Self::Merge,
        }
    }
}

#[derive(Debug)]
struct Sliding {
    call: Arc<AggregateFunctionExpr>,
    method: Method,
    arity: usize,
    rows: Option<Rows>,
}

impl PartitionEvaluator for Sliding {
    fn uses_window_frame(&self) -> bool {
        true
    }

    fn supports_bounded_execution(&self) -> bool {
        true
    }

    fn evaluate(&mut self, columns: &[ArrayRef], frame: &Range<usize>) -> DfResult<ScalarValue> {
        let (arguments, condition) = (&columns[..self.arity], &columns[self.arity]);
        let rows = match &mut self.rows {
            Some(rows) if Arc::ptr_eq(&rows.condition, condition) => rows,
            stale => stale.insert(Rows::new(arguments, condition, self.method)?),
        };
        let frame = rows.positions[frame.start]..rows.positions[frame.end];
        if let Some((_, result)) = rows.previous.as_ref().filter(|(previous, _)| *previous == frame) {
            return Ok(result.clone());
        }
        let result = match self.method {
            _ if frame.is_empty() => self.call.default_value(self.call.field().data_type())?,
            Method::Merge => rows.tree.evaluate(&self.call, frame.clone())?,
            method => rows.advance(&self.call, frame.clone(), method == Method::Retract)?,
        };
        rows.previous = Some((frame, result.clone()));
        Ok(result)
    }
}

/// The buffered rows of a partition that take part in the aggregate.
#[derive(Debug)]
struct Rows {
    /// Identifies the buffer. With each batch, DataFusion drops old rows and evaluates the arguments again.
    condition: ArrayRef,
    arguments: Vec<ArrayRef>,
    /// Maps positions in the buffer to positions in `arguments`.
    positions: Vec<usize>,
    tree: SegmentTree,
    /// An accumulator and the rows in it.
    running: Option<(Box<dyn Accumulator>, Range<usize>)>,
    /// The previous frame and its result, which peers share.
    previous: Option<(Range<usize>, ScalarValue)>,
}

impl Rows {
    fn new(arguments: &[ArrayRef], condition: &ArrayRef, method: Method) -> DfResult<Self> {
        let mut mask = condition.as_boolean().values().clone();
        // These aggregates skip NULL, but some do not notice when their last value is retracted.
        if let Some(nulls) = arguments[0].logical_nulls().filter(|_| method == Method::Retract) {
            mask = &mask & nulls.inner();
        }
        let mut positions = vec![0];
        positions.extend(mask.iter().scan(0, |kept, is_kept| {
            *kept += usize::from(is_kept);
            Some(*kept)
        }));
        let mask = BooleanArray::new(mask, None);
        let arguments = arguments.iter().map(|array| filter(array, &mask)).collect::<Result<Vec<_>, _>>()?;
        let tree = SegmentTree::new(arguments.clone());
        Ok(Self {
            condition: Arc::clone(condition),
            arguments,
            positions,
            tree,
            running: None,
            previous: None,
        })
    }

    fn advance(
        &mut self,
        call: &AggregateFunctionExpr,
        frame: Range<usize>,
        retracts: bool,
    ) -> DfResult<ScalarValue> {
        let leads_to_frame = |held: &Range<usize>| {
            held.end <= frame.end
                && if retracts { held.contains(&frame.start) } else { held.start == frame.start }
        };
        let (mut accumulator, held) = match self.running.take().filter(|(_, held)| leads_to_frame(held)) {
            Some(running) => running,
            None if retracts => (call.create_sliding_accumulator()?, frame.start..frame.start),
            None => (call.create_accumulator()?, frame.start..frame.start),
        };
        if held.start < frame.start {
            accumulator.retract_batch(&slices(&self.arguments, held.start..frame.start))?;
        }
        if held.end < frame.end {
            accumulator.update_batch(&slices(&self.arguments, held.end..frame.end))?;
        }
        let result = accumulator.evaluate();
        self.running = Some((accumulator, frame));
        result
    }
}
