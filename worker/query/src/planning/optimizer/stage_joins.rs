//! Chooses the side that a join with stage files holds in memory.
//!
//! Stage files have a size, but no row count and no bounds. From the size alone, DataFusion would estimate that a filter leaves
//! almost nothing of a large file, and hold that file in memory. So it gets no statistics, and this rule corrects its choice by the
//! sizes of the scans, which filters can only reduce.

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result as DfResult;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec, PartitionMode};
use stevedore_compute::execution::wrapped_exec::{Plan, statistics_of};

use crate::scans::stage_scan::StageExec;

/// A side is small if it takes at most 1/`SMALL_SHARE` of the memory.
const SMALL_SHARE: usize = 8;
/// Sizes are rough, so sides change places only if they differ by this factor.
const MIN_RATIO: usize = 2;

#[derive(Debug)]
pub(super) struct StageJoins {
    /// The memory that all queries share.
    pub(super) memory_bytes: usize,
}

impl StageJoins {
    /// Returns the join with its sides exchanged, if that takes less memory.
    fn swapped(&self, node: &Plan, shared_bytes: usize) -> DfResult<Option<Plan>> {
        let [build, probe] = node.children()[..] else { return Ok(None) };
        if !contains(node, |node| node.is::<StageExec>()) || contains(probe, multiplies_rows) {
            return Ok(None);
        }
        let Some((build_bytes, probe_bytes)) = scanned_bytes(build).zip(scanned_bytes(probe)) else {
            return Ok(None);
        };
        let small_bytes = self.memory_bytes / SMALL_SHARE;
        let is_large = build_bytes > small_bytes.min(shared_bytes);
        let is_safe = probe_bytes <= small_bytes || !contains(build, may_drop_rows);
        if !(is_large && is_safe && build_bytes / MIN_RATIO > probe_bytes) {
            return Ok(None);
        }
        if let Some(join) = node.downcast_ref::<HashJoinExec>() {
            let mode =
                if probe_bytes < shared_bytes { PartitionMode::CollectLeft } else { *join.partition_mode() };
            (join.join_type().supports_swap() && !join.null_aware).then(|| join.swap_inputs(mode)).transpose()
        } else if let Some(join) = node.downcast_ref::<NestedLoopJoinExec>() {
            join.join_type().supports_swap().then(|| join.swap_inputs()).transpose()
        } else {
            node.downcast_ref().map(CrossJoinExec::swap_inputs).transpose()
        }
    }
}

impl PhysicalOptimizerRule for StageJoins {
    fn optimize(&self, plan: Plan, config: &ConfigOptions) -> DfResult<Plan> {
        let shared_bytes = config.optimizer.hash_join_single_partition_threshold;
        let chosen = plan.transform_up(|node| {
            let swapped = self.swapped(&node, shared_bytes)?;
            Ok(swapped.map_or(Transformed::no(node), Transformed::yes))
        });
        chosen.data()
    }

    fn name(&self) -> &str {
        "StageJoins"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn contains(node: &Plan, test: fn(&Plan) -> bool) -> bool {
    test(node) || node.children().into_iter().any(|child| contains(child, test))
}

/// Whether this is a join without keys, unless one side is a single row.
fn multiplies_rows(node: &Plan) -> bool {
    let is_keyless = node.is::<CrossJoinExec>() || node.is::<NestedLoopJoinExec>();
    is_keyless
        && !node.children().into_iter().any(|side| matches!(super::cross_joins::has_one_row(side), Ok(true)))
}

fn may_drop_rows(node: &Plan) -> bool {
    node.is::<FilterExec>()
        || node.is::<AggregateExec>()
        || super::is_limit(node)
        || node.children().len() > 1
}

/// The estimated decoded size of all that a plan reads.
fn scanned_bytes(node: &Plan) -> Option<usize> {
    if let Some(stage) = node.downcast_ref::<StageExec>() {
        return Some(stage.decoded_bytes());
    }
    let children = node.children();
    if children.is_empty() {
        return statistics_of(node).ok()?.total_byte_size.get_value().copied();
    }
    children.into_iter().try_fold(0, |sum: usize, child| Some(sum.saturating_add(scanned_bytes(child)?)))
}
