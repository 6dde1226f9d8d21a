//! Chooses the number of rows per batch for a query.
//!
//! DataFusion's operators coalesce, merge and join by row count. 8192 numbers are tiny, but 8192 documents of a megabyte each
//! can exhaust a machine's memory. Takes a physical plan, and returns it with a smaller batch size if its rows are wide, along
//! with that size. Row widths are estimated from the manifests for tables, and from the first rows read for stages. Never reads
//! ahead in a stage that the query does not read immediately, because read-ahead holds memory that others may be waiting for.

use std::sync::Arc;

use datafusion::common::Statistics;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::error::Result as DfResult;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::filter::FilterExec;
use stevedore_compute::execution::wrapped_exec::statistics_of;
use stevedore_decode::spec::DecodeSpec;

use crate::scans::stage_scan::StageExec;

/// The number of rows per batch, unless the rows are wide.
pub(crate) const DEFAULT_ROWS: usize = 8192;

/// Limits a plan's batches to the rows that fit in [`DecodeSpec::BATCH_BYTES`], and to at most `max` rows. The plan's context
/// must be given the same batch size.
///
/// # Errors
/// Fails if DataFusion cannot rebuild the plan.
pub(crate) async fn fit(
    plan: Arc<dyn ExecutionPlan>,
    max: usize,
) -> DfResult<(Arc<dyn ExecutionPlan>, usize)> {
    let mut leaves = Vec::new();
    plan.apply(|node| {
        if node.children().is_empty() {
            leaves.push(Arc::clone(node));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    let mut widest = leaves
        .iter()
        .filter_map(|leaf| statistics_of(leaf).ok().and_then(|known| row_bytes(&known)))
        .max()
        .unwrap_or(0);
    if let [leaf] = leaves.as_slice()
        && let Some(stage) = leaf.downcast_ref::<StageExec>()
    {
        widest = stage.row_bytes().await;
    }
    let rows = (DecodeSpec::BATCH_BYTES / widest.max(1)).clamp(1, max);
    let plan = plan.transform_up(|node| {
        Ok(match node.downcast_ref::<FilterExec>() {
            // All other operators take the batch size from their context.
            Some(filter) if rows < DEFAULT_ROWS => {
                Transformed::yes(Arc::new(filter.with_batch_size(rows)?) as _)
            }
            _ => Transformed::no(node),
        })
    });
    Ok((plan.data()?, rows))
}

fn row_bytes(known: &Statistics) -> Option<usize> {
    let (bytes, rows) = (known.total_byte_size.get_value()?, known.num_rows.get_value()?);
    bytes.checked_div(*rows)
}

#[cfg(test)]
mod tests;
