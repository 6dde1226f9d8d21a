//! Aggregates any range of rows from the partial states of the blocks within it. Nothing is ever subtracted, so an infinity or a
//! rounding error cannot affect a frame that does not contain its row.

use std::ops::Range;

use arrow::array::ArrayRef;
use datafusion::common::ScalarValue;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::Accumulator;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;

/// The number of entries that one state of the next level covers.
const FANOUT: usize = 64;

#[derive(Debug)]
pub(super) struct SegmentTree {
    /// The arguments, followed by the levels of states that frames have needed so far.
    levels: Vec<Vec<ArrayRef>>,
}

pub(super) fn slices(columns: &[ArrayRef], rows: Range<usize>) -> Vec<ArrayRef> {
    columns.iter().map(|column| column.slice(rows.start, rows.len())).collect()
}

impl SegmentTree {
    pub(super) fn new(arguments: Vec<ArrayRef>) -> Self {
        Self { levels: vec![arguments] }
    }

    /// The aggregate must not depend on the order of its rows.
    pub(super) fn evaluate(
        &mut self,
        call: &AggregateFunctionExpr,
        rows: Range<usize>,
    ) -> DfResult<ScalarValue> {
        let mut accumulator = call.create_accumulator()?;
        let (mut level, mut entries) = (0, rows);
        while entries.len() >= 2 * FANOUT {
            let blocks = entries.start.div_ceil(FANOUT)..entries.end / FANOUT;
            self.add(accumulator.as_mut(), level, entries.start..blocks.start * FANOUT)?;
            self.add(accumulator.as_mut(), level, blocks.end * FANOUT..entries.end)?;
            if self.levels.len() == level + 1 {
                self.levels.push(self.states_of_blocks(call, level)?);
            }
            (level, entries) = (level + 1, blocks);
        }
        self.add(accumulator.as_mut(), level, entries)?;
        accumulator.evaluate()
    }

    fn add(&self, accumulator: &mut dyn Accumulator, level: usize, entries: Range<usize>) -> DfResult<()> {
        match level {
            _ if entries.is_empty() => Ok(()),
            0 => accumulator.update_batch(&slices(&self.levels[level], entries)),
            _ => accumulator.merge_batch(&slices(&self.levels[level], entries)),
        }
    }

    fn states_of_blocks(&self, call: &AggregateFunctionExpr, level: usize) -> DfResult<Vec<ArrayRef>> {
        let mut columns: Vec<Vec<ScalarValue>> = Vec::new();
        for block in 0..self.levels[level][0].len() / FANOUT {
            let mut accumulator = call.create_accumulator()?;
            self.add(accumulator.as_mut(), level, block * FANOUT..(block + 1) * FANOUT)?;
            let state = accumulator.state()?;
            columns.resize(state.len(), Vec::new());
            columns.iter_mut().zip(state).for_each(|(column, value)| column.push(value));
        }
        columns.into_iter().map(ScalarValue::iter_to_array).collect()
    }
}
