//! How much of the worker's query memory a pass or a partitioning takes.

use datafusion::execution::memory_pool::MemoryReservation;
use stevedore_compute::error::from_datafusion;
use stevedore_types::Result;

use super::Keyed;
use super::partitions::Workspace;

/// Keys take more memory until this fraction of the query memory is in use, by anything.
const SHARED_MEMORY_DIVISOR: usize = 3;
/// This fraction of a thread's share of the query memory is used even if the worker is busy.
const OWN_MEMORY_DIVISOR: usize = 6;
/// A further task is started only if each has this much.
const TASK_BYTES: usize = 8 << 20;
const MIN_WORKSPACE_BYTES: usize = 256 << 10;
/// Keeps a small table from reserving memory that it cannot use.
const MAX_BYTES_PER_ROW: usize = 256;

pub(super) fn reserve(memory: &MemoryReservation, bytes: usize) -> Result<()> {
    memory.try_resize(bytes).map_err(|e| from_datafusion(&e).context("comparing changes by key"))
}

impl Keyed<'_> {
    pub(super) fn own_memory(&self) -> usize {
        self.runner.engine.memory_limit() / OWN_MEMORY_DIVISOR / self.runner.resources.cpu.threads().max(1)
    }

    /// 0 if the worker is busy.
    pub(super) fn free_shared_memory(&self) -> usize {
        let engine = &self.runner.engine;
        (engine.memory_limit() / SHARED_MEMORY_DIVISOR).saturating_sub(engine.memory_used() as usize)
    }

    /// Reserves the memory to partition about this many rows.
    pub(super) fn workspace(&self, rows: u64) -> Result<Workspace> {
        let engine = &self.runner.engine;
        let resources = &self.runner.resources;
        let allowed = self.free_shared_memory().max(self.own_memory());
        let useful = (rows as usize).saturating_mul(MAX_BYTES_PER_ROW).max(TASK_BYTES);
        let free = engine.memory_limit().saturating_sub(engine.memory_used() as usize);
        let bytes = allowed.min(useful).min(free / 2).max(MIN_WORKSPACE_BYTES);
        let memory = engine.reservation("partitions of keys");
        reserve(&memory, bytes)?;
        let tasks = (bytes / TASK_BYTES).clamp(1, resources.cpu.threads());
        Ok(Workspace {
            cpu: resources.cpu.clone(),
            spool_budget: resources.memory.clone(),
            folder: self.runner.folder.path().to_owned(),
            tasks,
            task_bytes: bytes / tasks,
            _memory: memory,
        })
    }
}
