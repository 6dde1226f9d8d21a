//! `lag` and `lead` with IGNORE NULLS, or with an offset or default that varies. DataFusion's lose values when they look ahead
//! past NULLs.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, new_null_array};
use arrow::compute::interleave;
use arrow::datatypes::Int64Type;
use datafusion::common::ScalarValue;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{PartitionEvaluator, WindowUDF};

use super::Evaluators;

/// Replaces DataFusion's `lag` or `lead`. The arguments are the value, a BIGINT offset, and a default of the value's type.
/// `can_stream` states that the original is right when it evaluates one row at a time.
pub fn shift(original: Arc<WindowUDF>, can_stream: bool) -> Evaluators {
    Box::new(move |args| {
        let whole = Shift { is_lead: original.name() == "lead", ignores_nulls: args.ignore_nulls() };
        if !can_stream {
            return Ok(Box::new(whole));
        }
        Ok(Box::new(Streaming { by_row: original.partition_evaluator_factory(args)?, whole }))
    })
}

#[derive(Debug)]
struct Shift {
    is_lead: bool,
    ignores_nulls: bool,
}

impl Shift {
    /// The row that is `offset` candidates away from `row`.
    fn target(&self, candidates: &[usize], row: usize, offset: i64) -> Option<usize> {
        let distance = usize::try_from(offset.unsigned_abs()).ok()?;
        let index = match offset {
            0 => return Some(row),
            _ if (offset > 0) == self.is_lead => {
                candidates.partition_point(|&other| other <= row).checked_add(distance - 1)
            }
            _ => candidates.partition_point(|&other| other < row).checked_sub(distance),
        };
        candidates.get(index?).copied()
    }
}

impl PartitionEvaluator for Shift {
    fn evaluate_all(&mut self, arguments: &[ArrayRef], rows: usize) -> DfResult<ArrayRef> {
        const VALUES: usize = 0;
        const DEFAULTS: usize = 1;
        const NULL: usize = 2;
        let (values, offsets, defaults) =
            (&arguments[0], arguments[1].as_primitive::<Int64Type>(), &arguments[2]);
        let candidates: Vec<usize> = match values.logical_nulls().filter(|_| self.ignores_nulls) {
            Some(nulls) => nulls.valid_indices().collect(),
            None => (0..rows).collect(),
        };
        let sources = offsets.iter().enumerate().map(|(row, offset)| match offset {
            Some(offset) => {
                self.target(&candidates, row, offset).map_or((DEFAULTS, row), |row| (VALUES, row))
            }
            None => (NULL, 0),
        });
        let null = new_null_array(values.data_type(), 1);
        Ok(interleave(&[values, defaults, &null], &sources.collect::<Vec<_>>())?)
    }
}

/// Buffers a whole partition only if another function over the same window does.
#[derive(Debug)]
struct Streaming {
    by_row: Box<dyn PartitionEvaluator>,
    whole: Shift,
}

impl PartitionEvaluator for Streaming {
    fn supports_bounded_execution(&self) -> bool {
        true
    }

    fn is_causal(&self) -> bool {
        self.by_row.is_causal()
    }

    fn get_range(&self, row: usize, rows: usize) -> DfResult<Range<usize>> {
        self.by_row.get_range(row, rows)
    }

    fn evaluate(&mut self, arguments: &[ArrayRef], range: &Range<usize>) -> DfResult<ScalarValue> {
        self.by_row.evaluate(arguments, range)
    }

    fn evaluate_all(&mut self, arguments: &[ArrayRef], rows: usize) -> DfResult<ArrayRef> {
        self.whole.evaluate_all(arguments, rows)
    }
}
