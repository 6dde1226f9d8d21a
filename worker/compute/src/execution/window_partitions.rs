//! Computes window functions that need a whole partition, such as `sum(x) OVER (PARTITION BY k)`, a few partitions at a time.
//!
//! DataFusion's operator buffers its entire input without reserving memory. That input is sorted by the partition keys, so all
//! partitions before a key change are complete.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, RecordBatch};
use arrow::compute::{concat, concat_batches, partition};
use arrow::datatypes::SchemaRef;
use datafusion::common::internal_err;
use datafusion::error::Result as DfResult;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_expr::window::WindowExpr;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::windows::WindowAggExec;
use futures::TryStreamExt;
use stevedore_types::Error;

use super::wrapped_exec::{Plan, wrap};
use crate::error::to_datafusion;

/// The assumed size of one result of a window function.
const RESULT_BYTES: usize = 8;

/// Replaces such a window operator with one that buffers at most `limit` bytes and fails on a larger partition.
pub fn by_partition(operator: Plan, limit: usize) -> Plan {
    if !operator.is::<WindowAggExec>() {
        return operator;
    }
    wrap(operator, move |operator, partition, context| {
        let Some(window) = operator.downcast_ref::<WindowAggExec>() else {
            return internal_err!("{} is not a window", operator.name());
        };
        let windows = Windows {
            input: window.input().execute(partition, context)?,
            functions: window.window_expr().to_vec(),
            schema: operator.schema(),
            pending: Vec::new(),
            pending_bytes: 0,
            is_exhausted: false,
            limit,
        };
        let batches = futures::stream::try_unfold(windows, |mut windows| async move {
            DfResult::Ok(windows.next().await?.map(|batch| (batch, windows)))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(operator.schema(), batches)))
    })
}

struct Windows {
    input: SendableRecordBatchStream,
    /// All have the same partition keys.
    functions: Vec<Arc<dyn WindowExpr>>,
    schema: SchemaRef,
    /// The rows of the last partition so far. None of the batches is empty.
    pending: Vec<RecordBatch>,
    pending_bytes: usize,
    is_exhausted: bool,
    limit: usize,
}

impl Windows {
    async fn next(&mut self) -> DfResult<Option<RecordBatch>> {
        while !self.is_exhausted {
            let Some(batch) = self.input.try_next().await? else { break };
            if batch.num_rows() == 0 {
                continue;
            }
            let Some(start) = self.start_of_last_partition(&batch)? else {
                self.hold(batch)?;
                continue;
            };
            self.pending.push(batch.slice(0, start));
            let complete = self.evaluate_pending()?;
            self.hold(batch.slice(start, batch.num_rows() - start))?;
            return Ok(Some(complete));
        }
        self.is_exhausted = true;
        (!self.pending.is_empty()).then(|| self.evaluate_pending()).transpose()
    }

    fn hold(&mut self, batch: RecordBatch) -> DfResult<()> {
        for column in batch.columns() {
            self.pending_bytes += column.to_data().get_slice_memory_size()?;
        }
        self.pending_bytes += batch.num_rows() * self.functions.len() * RESULT_BYTES;
        self.pending.push(batch);
        if self.pending_bytes <= self.limit {
            return Ok(());
        }
        let error = Error::exhausted(format!(
            "a partition of a window function needs more memory than the {} MiB available to queries",
            self.limit >> 20
        ));
        Err(to_datafusion(error.hint(
            "add PARTITION BY, select fewer columns, join with an aggregate instead, or give the worker a larger memory budget",
        )))
    }

    fn keys(&self, batch: &RecordBatch) -> DfResult<Vec<ArrayRef>> {
        let keys = self.functions.first().map(|function| function.partition_by()).unwrap_or_default();
        keys.iter().map(|key| key.evaluate(batch)?.into_array(batch.num_rows())).collect()
    }

    /// Returns `None` if the batch and the pending rows all belong to one partition.
    fn start_of_last_partition(&self, batch: &RecordBatch) -> DfResult<Option<usize>> {
        // Prepend the previous row to detect a key change at the first row.
        let before = match self.pending.last() {
            Some(last) => last.slice(last.num_rows() - 1, 1),
            None => batch.slice(0, 1),
        };
        let keys = self.keys(&before)?.into_iter().zip(self.keys(batch)?);
        let keys = keys.map(|(before, key)| concat(&[&before, &key])).collect::<Result<Vec<_>, _>>()?;
        Ok(partitions(&keys, batch.num_rows() + 1)?.last().and_then(|last| last.start.checked_sub(1)))
    }

    fn evaluate_pending(&mut self) -> DfResult<RecordBatch> {
        let rows = concat_batches(&self.input.schema(), &std::mem::take(&mut self.pending))?;
        self.pending_bytes = 0;
        let partitions = partitions(&self.keys(&rows)?, rows.num_rows())?;
        let partitions: Vec<_> =
            partitions.iter().map(|range| rows.slice(range.start, range.len())).collect();
        let mut columns = rows.columns().to_vec();
        for function in &self.functions {
            let results =
                partitions.iter().map(|rows| function.evaluate(rows)).collect::<DfResult<Vec<_>>>()?;
            columns.push(concat(&results.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>())?);
        }
        Ok(RecordBatch::try_new(Arc::clone(&self.schema), columns)?)
    }
}

fn partitions(keys: &[ArrayRef], rows: usize) -> DfResult<Vec<Range<usize>>> {
    Ok(if keys.is_empty() { std::iter::once(0..rows).collect() } else { partition(keys)?.ranges() })
}
