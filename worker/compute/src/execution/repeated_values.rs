//! Splits batches before an operator repeats a large value for each of their rows.
//!
//! A constant, the build side of a join and the columns alongside an UNNEST are copied once per output row. For 8,192 rows, 200
//! KB becomes 1.6 GB in one allocation, which cannot be interrupted.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use arrow::array::{Array, ArrayRef, AsArray, RecordBatch};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::DataType;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::replace_children_if_necessary;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::unnest::UnnestExec;
use futures::{StreamExt, stream};
use stevedore_decode::spec::DecodeSpec;
use stevedore_types::Error;

use super::wrapped_exec::{Plan, wrap};
use crate::error::to_datafusion;

/// The memory limit for the copies in one batch.
const COPY_BYTES: usize = 4 * DecodeSpec::BATCH_BYTES;
/// Smaller constants are ignored: a long IN list is not copied for each row.
const LARGE_CONSTANT_BYTES: usize = 1024;

/// The maximum rows per batch that still allows the plan's constants to be repeated for each row.
pub fn max_rows_with_constants(plan: &LogicalPlan) -> DfResult<usize> {
    let mut bytes = 0;
    plan.apply_with_subqueries(|node| {
        if matches!(node, LogicalPlan::Values(_)) {
            return Ok(TreeNodeRecursion::Continue);
        }
        node.apply_expressions(|expr| {
            expr.apply(|expr| {
                if let Expr::Literal(value, _) = expr {
                    bytes += Some(value.size()).filter(|size| *size >= LARGE_CONSTANT_BYTES).unwrap_or(0);
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })
    })?;
    Ok(max_rows_with_repeated_bytes(bytes))
}

fn max_rows_with_repeated_bytes(bytes: usize) -> usize {
    (COPY_BYTES / bytes.max(1)).max(1)
}

/// Wraps an operator so that its batches have at most `rows` rows.
pub fn with_batch_rows(operator: Plan, rows: usize) -> Plan {
    split(operator, move |batch| Ok(equal_parts(batch, rows)))
}

/// Splits the input batches of a join or UNNEST so that it can repeat their values safely. One row may grow to `limit` bytes.
pub fn with_split_inputs(operator: Plan, limit: usize) -> DfResult<Plan> {
    if let Some(unnest) = operator.downcast_ref::<UnnestExec>() {
        let lists: Vec<_> =
            unnest.list_column_indices().iter().map(|list| list.index_in_input_schema).collect();
        let input = split(Arc::clone(unnest.input()), move |batch| parts_to_unnest(batch, &lists, limit));
        return replace_children_if_necessary(operator, vec![input]);
    }
    let is_join = operator.is::<HashJoinExec>()
        || operator.is::<CrossJoinExec>()
        || operator.is::<NestedLoopJoinExec>();
    let (true, &[build, probe]) = (is_join, operator.children().as_slice()) else { return Ok(operator) };
    // A join reads its whole build side before it probes.
    let widest = Arc::new(AtomicUsize::new(0));
    let measured = Arc::clone(&widest);
    let build = split(Arc::clone(build), move |batch| {
        measured.fetch_max(batch.columns().iter().map(widest_value).sum(), Ordering::Relaxed);
        Ok(vec![batch.num_rows()])
    });
    let probe = split(Arc::clone(probe), move |batch| {
        Ok(equal_parts(batch, max_rows_with_repeated_bytes(widest.load(Ordering::Relaxed))))
    });
    replace_children_if_necessary(operator, vec![build, probe])
}

/// Splits each batch of an operator into parts with the row counts that `parts` returns.
fn split(
    operator: Plan,
    parts: impl Fn(&RecordBatch) -> DfResult<Vec<usize>> + Send + Sync + 'static,
) -> Plan {
    let parts = Arc::new(parts);
    wrap(operator, move |operator, partition, context| {
        let parts = Arc::clone(&parts);
        let batches = operator.execute(partition, context)?.flat_map(move |batch| {
            stream::iter(match batch.and_then(|batch| Ok(slices(&batch, &parts(&batch)?))) {
                Ok(slices) => slices.into_iter().map(Ok).collect(),
                Err(error) => vec![Err(error)],
            })
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(operator.schema(), batches)))
    })
}

fn slices(batch: &RecordBatch, parts: &[usize]) -> Vec<RecordBatch> {
    if let [_] = parts {
        return vec![batch.clone()];
    }
    let mut end = 0;
    let slice = |rows: &usize| {
        end += rows;
        batch.slice(end - rows, *rows)
    };
    parts.iter().map(slice).collect()
}

fn equal_parts(batch: &RecordBatch, rows: usize) -> Vec<usize> {
    (0..batch.num_rows()).step_by(rows).map(|start| rows.min(batch.num_rows() - start)).collect()
}

fn parts_to_unnest(batch: &RecordBatch, lists: &[usize], limit: usize) -> DfResult<Vec<usize>> {
    let others = batch.columns().iter().enumerate().filter(|(index, _)| !lists.contains(index));
    let others: Vec<_> = others.map(|(_, column)| Sizes::of(column)).collect();
    let lengths: Vec<_> = lists.iter().map(|index| Sizes::of_lists(batch.column(*index))).collect();
    let (mut parts, mut start, mut total) = (Vec::new(), 0, 0_usize);
    for row in 0..batch.num_rows() {
        let copies = lengths.iter().map(|lengths| lengths.at(row)).max().unwrap_or(0);
        let bytes = others.iter().map(|sizes| sizes.at(row)).sum::<usize>().saturating_mul(copies);
        if bytes > limit.max(COPY_BYTES) {
            let error = Error::exhausted(format!(
                "UNNEST would repeat the other columns of a row {copies} times, which takes {} MiB of memory",
                bytes >> 20
            ));
            return Err(to_datafusion(
                error.hint("omit large columns, or give the worker a larger memory budget"),
            ));
        }
        total += bytes;
        if total > COPY_BYTES && row > start {
            parts.push(row - start);
            (start, total) = (row, bytes);
        }
    }
    parts.push(batch.num_rows() - start);
    Ok(parts)
}

fn widest_value(column: &ArrayRef) -> usize {
    match Sizes::of(column) {
        Sizes::Each(offsets) => offsets.lengths().max().unwrap_or(0),
        Sizes::Average(bytes) => bytes,
        sizes @ Sizes::Fields(_) => (0..column.len()).map(|row| sizes.at(row)).max().unwrap_or(0),
    }
}

/// The sizes of the values of a column.
enum Sizes<'a> {
    Each(&'a OffsetBuffer<i32>),
    Average(usize),
    Fields(Vec<Self>),
}

impl<'a> Sizes<'a> {
    /// Measures values in bytes.
    fn of(column: &'a ArrayRef) -> Self {
        match column.data_type() {
            DataType::Utf8 => Self::Each(column.as_string::<i32>().offsets()),
            DataType::Binary => Self::Each(column.as_binary::<i32>().offsets()),
            DataType::Struct(_) => Self::Fields(column.as_struct().columns().iter().map(Self::of).collect()),
            other => Self::Average(other.primitive_width().unwrap_or_else(|| {
                column.to_data().get_slice_memory_size().unwrap_or(0) / column.len().max(1)
            })),
        }
    }

    /// Measures lists in elements.
    fn of_lists(column: &'a ArrayRef) -> Self {
        match column.data_type() {
            DataType::List(_) => Self::Each(column.as_list::<i32>().offsets()),
            DataType::FixedSizeList(_, length) => Self::Average(usize::try_from(*length).unwrap_or(0)),
            _ => Self::Average(1),
        }
    }

    fn at(&self, row: usize) -> usize {
        match self {
            Self::Each(offsets) => offsets[row + 1].abs_diff(offsets[row]) as usize,
            Self::Average(size) => *size,
            Self::Fields(fields) => fields.iter().map(|field| field.at(row)).sum(),
        }
    }
}
