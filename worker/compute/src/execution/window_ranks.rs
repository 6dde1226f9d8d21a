//! Computes `row_number`, `rank` and `dense_rank` a batch at a time.
//!
//! DataFusion's operator builds a record batch and several hash table entries for each partition. That dominates a query that
//! keeps the newest row of each key, whose partitions have about one row. In sorted input, ranks depend only on where keys change.

use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, UInt64Array};
use arrow::compute::{concat, partition};
use arrow::datatypes::SchemaRef;
use datafusion::common::internal_err;
use datafusion::error::Result as DfResult;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::window::{StandardWindowExpr, WindowExpr};
use datafusion::physical_plan::InputOrderMode;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowUDFExpr};
use futures::StreamExt;

use super::wrapped_exec::{Plan, wrap};

/// Replaces a window operator that has only these functions.
pub fn by_batch(operator: Plan) -> Plan {
    if rankings(&operator).is_none() {
        return operator;
    }
    wrap(operator, |operator, partition, context| {
        let Some((input, mut rankings)) = rankings(operator) else {
            return internal_err!("{} computes no ranks", operator.name());
        };
        let (input, schema) = (input.execute(partition, context)?, operator.schema());
        let batches = input.map(move |batch| with_ranks(&batch?, &mut rankings, Arc::clone(&schema)));
        Ok(Box::pin(RecordBatchStreamAdapter::new(operator.schema(), batches)))
    })
}

/// The operator's input and functions.
fn rankings(operator: &Plan) -> Option<(&Plan, Vec<Ranking>)> {
    let window = operator.downcast_ref::<BoundedWindowAggExec>()?;
    let rankings = window.window_expr().iter().map(|call| Ranking::of(&**call)).collect::<Option<_>>()?;
    (window.input_order_mode == InputOrderMode::Sorted).then_some((window.input(), rankings))
}

/// Returns `None` for an aggregate.
pub(super) fn function_name(call: &dyn WindowExpr) -> Option<&str> {
    let standard = call.as_any().downcast_ref::<StandardWindowExpr>()?.get_standard_func_expr();
    Some(standard.as_any().downcast_ref::<WindowUDFExpr>()?.fun().name())
}

fn with_ranks(batch: &RecordBatch, rankings: &mut [Ranking], schema: SchemaRef) -> DfResult<RecordBatch> {
    let mut columns = batch.columns().to_vec();
    for ranking in rankings {
        columns.push(Arc::new(ranking.evaluate(batch)?));
    }
    Ok(RecordBatch::try_new(schema, columns)?)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Function {
    RowNumber,
    Rank,
    DenseRank,
}

struct Ranking {
    function: Function,
    partitions: Keys,
    peers: Keys,
    /// The previous row's number in its partition, and its result.
    row: u64,
    rank: u64,
}

impl Ranking {
    fn of(call: &dyn WindowExpr) -> Option<Self> {
        let function = match function_name(call)? {
            "row_number" => Function::RowNumber,
            "rank" => Function::Rank,
            "dense_rank" => Function::DenseRank,
            _ => return None,
        };
        let order = if function == Function::RowNumber { &[] } else { call.order_by() };
        let peers = Keys::new(order.iter().map(|key| &key.expr));
        Some(Self { function, partitions: Keys::new(call.partition_by().iter()), peers, row: 0, rank: 0 })
    }

    fn evaluate(&mut self, batch: &RecordBatch) -> DfResult<UInt64Array> {
        let changes = self.partitions.changes(batch)?.into_iter().zip(self.peers.changes(batch)?);
        Ok(UInt64Array::from_iter_values(changes.map(|(starts_partition, starts_peers)| {
            self.row = if starts_partition { 1 } else { self.row + 1 };
            self.rank = match self.function {
                _ if self.row == 1 => 1,
                Function::RowNumber => self.row,
                Function::Rank if starts_peers => self.row,
                Function::DenseRank if starts_peers => self.rank + 1,
                Function::Rank | Function::DenseRank => self.rank,
            };
            self.rank
        })))
    }
}

/// Expressions, each with its value in the last row so far.
struct Keys(Vec<(Arc<dyn PhysicalExpr>, Option<ArrayRef>)>);

impl Keys {
    fn new<'a>(keys: impl Iterator<Item = &'a Arc<dyn PhysicalExpr>>) -> Self {
        Self(keys.map(|key| (Arc::clone(key), None)).collect())
    }

    /// For each row of the next batch, whether it follows a row with other keys.
    fn changes(&mut self, batch: &RecordBatch) -> DfResult<Vec<bool>> {
        let rows = batch.num_rows();
        let mut changes = vec![false; rows];
        if rows == 0 {
            return Ok(changes);
        }
        for (key, last) in &mut self.0 {
            let values = key.evaluate(batch)?.into_array(rows)?;
            let before = last.replace(values.slice(rows - 1, 1)).unwrap_or_else(|| values.slice(0, 1));
            for run in partition(&[concat(&[&before, &values])?])?.ranges().iter().skip(1) {
                changes[run.start - 1] = true;
            }
        }
        Ok(changes)
    }
}
