//! Turns one partition into runs that can be merged within its share of the memory.
//!
//! A sort never fails for lack of memory. Whatever the pool has left, it may fill one run and merge two files.

use arrow::array::RecordBatch;
use datafusion::error::Result as DfResult;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryLimit, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::LexOrdering;
use datafusion::physical_plan::metrics::SpillMetrics;
use datafusion::physical_plan::{ExecutionPlanProperties, SpillManager};
use futures::TryStreamExt;

use super::MergeSortExec;
use super::group_limit::GroupLimit;
use super::key_order::sorted_positions;
use super::run::{CHUNKS_PER_RUN, Run, batch_bytes};

/// The columns of larger runs would not fit in the CPU's cache.
const MAX_RUN_BYTES: usize = 8 << 20;
/// A run takes at most 1/`RUN_SHARE` of a partition's part of the pool.
const RUN_SHARE: usize = 16;
/// The memory for ordering one row, apart from its key.
const ROW_OVERHEAD_BYTES: usize = 32;
const ARRAY_OVERHEAD_BYTES: usize = 256;
const SMALL_INPUT_BYTES: usize = 512 << 10;
/// Each spill file stays open.
const MAX_FILES: usize = 64;

pub(super) struct Sorter {
    ordering: LexOrdering,
    group_limit: Option<GroupLimit>,
    batch_rows: usize,
    run_bytes: usize,
    unsorted: Vec<RecordBatch>,
    /// Includes the overheads.
    unsorted_bytes: usize,
    in_memory: Vec<Run>,
    files: Vec<Run>,
    spill_count: usize,
    spills: SpillManager,
    reservation: MemoryReservation,
}

fn total_bytes(runs: &[Run]) -> usize {
    runs.iter().map(|run| run.bytes).sum()
}

impl Sorter {
    pub(super) fn new(sort: &MergeSortExec, partition: usize, context: &TaskContext) -> Self {
        let pool = context.memory_pool();
        let partitions = sort.input.output_partitioning().partition_count();
        let run_bytes = match pool.memory_limit() {
            MemoryLimit::Finite(bytes) => MAX_RUN_BYTES.min(bytes / partitions.max(1) / RUN_SHARE),
            _ => MAX_RUN_BYTES,
        };
        let metrics = SpillMetrics::new(&sort.metrics, partition);
        Self {
            ordering: sort.ordering.clone(),
            group_limit: sort.group_limit.clone(),
            batch_rows: context.session_config().batch_size(),
            run_bytes,
            unsorted: Vec::new(),
            unsorted_bytes: 0,
            in_memory: Vec::new(),
            files: Vec::new(),
            spill_count: 0,
            spills: SpillManager::new(context.runtime_env(), metrics, sort.input.schema()),
            reservation: MemoryConsumer::new(format!("Sort[{partition}]"))
                .with_can_spill(true)
                .register(pool),
        }
    }

    pub(super) async fn into_runs(mut self, mut input: SendableRecordBatchStream) -> DfResult<Vec<Run>> {
        while let Some(batch) = input.try_next().await? {
            if batch.num_rows() > 0 {
                self.push(batch).await?;
            }
        }
        drop(input);
        self.finish_run()?;
        while !self.try_reserve(total_bytes(&self.in_memory) + total_bytes(&self.files)) {
            if !self.in_memory.is_empty() {
                self.spill().await?;
            } else if self.files.len() > 2 {
                self.merge_smallest_files().await?;
            } else {
                break;
            }
        }
        let mut runs = self.files;
        runs.append(&mut self.in_memory);
        self.reservation.resize(total_bytes(&runs));
        for run in &mut runs {
            run.reservation = Some(self.reservation.split(run.bytes));
        }
        Ok(runs)
    }

    async fn push(&mut self, batch: RecordBatch) -> DfResult<()> {
        let overhead = batch.num_rows() * ROW_OVERHEAD_BYTES + batch.num_columns() * ARRAY_OVERHEAD_BYTES;
        let bytes = batch_bytes(&batch) + overhead;
        self.reservation.grow(bytes);
        self.unsorted_bytes += bytes;
        self.unsorted.push(batch);
        if self.unsorted_bytes < self.run_bytes {
            return Ok(());
        }
        self.finish_run()?;
        while !self.try_reserve(total_bytes(&self.in_memory)) {
            self.spill().await?;
        }
        while self.files.len() > MAX_FILES {
            if self.in_memory.is_empty() {
                self.merge_smallest_files().await?;
            } else {
                self.spill().await?;
            }
        }
        Ok(())
    }

    /// Resizes the reservation if a quarter of the share stays free, for the next run and for operators that cannot spill.
    fn try_reserve(&self, bytes: usize) -> bool {
        let before = self.reservation.free();
        let fits = bytes <= self.run_bytes || self.reservation.try_grow(bytes + bytes / 3).is_ok();
        self.reservation.resize(if fits { bytes } else { before });
        fits
    }

    fn finish_run(&mut self) -> DfResult<()> {
        let is_last_run = self.unsorted_bytes < self.run_bytes;
        let is_only_run = is_last_run && self.in_memory.is_empty() && self.files.is_empty();
        let batches = std::mem::take(&mut self.unsorted);
        self.unsorted_bytes = 0;
        if batches.is_empty() {
            return Ok(());
        }
        let bytes: usize = batches.iter().map(batch_bytes).sum();
        let is_small = is_only_run && (batches.len() == 1 || bytes < SMALL_INPUT_BYTES);
        let mut order = sorted_positions(&batches, &self.ordering, is_small)?;
        let row_bytes = bytes / order.len();
        let chunk_bytes = if is_only_run { self.run_bytes } else { self.run_bytes / CHUNKS_PER_RUN };
        let chunk_rows = (chunk_bytes / row_bytes.max(1)).clamp(1, self.batch_rows);
        if let Some(limit) = &mut self.group_limit {
            limit.apply(&batches, &mut order)?;
        }
        self.in_memory.push(Run::gather(&batches, &order, chunk_rows)?);
        Ok(())
    }

    /// The first spills write single runs, which needs no merge. Later ones write all runs, so that a large input has few files.
    async fn spill(&mut self) -> DfResult<()> {
        self.spill_count += 1;
        let count = match self.spill_count <= MAX_FILES / 4 {
            true => 1,
            false => self.in_memory.len(),
        };
        let runs = self.in_memory.drain(..count).collect();
        self.files.push(Run::spill(runs, &self.ordering, &self.spills).await?);
        Ok(())
    }

    /// No run may be in memory.
    async fn merge_smallest_files(&mut self) -> DfResult<()> {
        self.files.sort_by_key(|file| file.rows);
        let mut counts = 3..=self.files.len() / 2;
        let count = counts.rfind(|count| self.try_reserve(total_bytes(&self.files[..*count]))).unwrap_or(2);
        let runs: Vec<Run> = self.files.drain(..count).collect();
        self.reservation.resize(total_bytes(&runs));
        self.files.push(Run::spill(runs, &self.ordering, &self.spills).await?);
        self.reservation.free();
        Ok(())
    }
}
