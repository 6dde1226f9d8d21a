//! Cancels the largest query when the process uses too much memory.
//!
//! Sorts, aggregations and hash tables reserve their memory, and spill or fail when it runs out. This guard covers all other
//! allocations.

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use stevedore_files::spare_memory;
use stevedore_server::container;
use stevedore_types::Error;
use tokio::sync::Notify;

use super::control::Control;
use super::reclaim::Reclaim;

const CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// The number of checks from one decision about returning free memory to the next.
const CHECKS_PER_RECLAIM: u32 = 5;
/// The time that a cancelled query gets to free its memory.
const RELEASE_TIME: Duration = Duration::from_millis(100);
/// The memory that the process may use in addition to the budget.
const OVERHEAD_BYTES: u64 = 256 << 20;
/// A smaller query is never treated as the cause.
const MIN_QUERY_BYTES: u64 = 16 << 20;

#[derive(Debug)]
pub struct MemoryGuard {
    /// The worker's `memory_budget`.
    budget: u64,
    /// 90 % of the memory of the container or machine.
    ceiling: u64,
    queries: Mutex<Vec<Weak<Control>>>,
    started: Notify,
}

impl MemoryGuard {
    pub fn new(budget: u64) -> Self {
        let ceiling = container::total_memory().map_or(u64::MAX, |total| total / 10 * 9);
        Self { budget, ceiling, queries: Mutex::default(), started: Notify::new() }
    }

    /// Registers a new query.
    pub fn begin(&self) -> Arc<Control> {
        let control = Control::new();
        self.queries.lock().push(Arc::downgrade(&control));
        self.started.notify_one();
        control
    }

    /// Runs until the future is dropped.
    pub async fn watch(self: Arc<Self>) {
        loop {
            self.started.notified().await;
            self.watch_until_idle().await;
        }
    }

    async fn watch_until_idle(&self) {
        let mut reclaim = Reclaim::default();
        for check in (1..=CHECKS_PER_RECLAIM).cycle() {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let queries = self.queries();
            if queries.is_empty() {
                return reclaim.finish().await;
            }
            if queries.iter().any(|query| query.usage.bytes() >= MIN_QUERY_BYTES) {
                reclaim.note_large_query();
            }
            if self.cancel_largest(queries, container::resident_memory) {
                tokio::time::sleep(RELEASE_TIME).await;
                spare_memory::release().await;
            } else if check == CHECKS_PER_RECLAIM
                && let Some(resident) = container::resident_memory()
            {
                reclaim.check(resident, self.budget).await;
            }
        }
    }

    fn queries(&self) -> Vec<Arc<Control>> {
        let mut queries = self.queries.lock();
        queries.retain(|query| query.strong_count() > 0);
        queries.iter().filter_map(Weak::upgrade).collect()
    }

    /// Returns whether a query was cancelled.
    fn cancel_largest(&self, queries: Vec<Arc<Control>>, resident: impl FnOnce() -> Option<u64>) -> bool {
        let (stopped, running): (Vec<_>, Vec<_>) = queries.into_iter().partition(|query| query.is_stopped());
        let total = |queries: &[Arc<Control>]| queries.iter().map(|query| query.usage.bytes()).sum::<u64>();
        let sizes = running.iter().map(|query| (query.usage.bytes(), query));
        let Some((bytes, largest)) = sizes.max_by_key(|(bytes, _)| *bytes) else { return false };
        if bytes < MIN_QUERY_BYTES {
            return false;
        }
        // The memory of stopped queries is about to be freed.
        let resident = resident().map_or(total(&running), |all| all.saturating_sub(total(&stopped)));
        let cause = if resident > self.ceiling {
            "the worker is nearly out of memory".to_owned()
        } else if total(&running) > self.budget && resident > self.budget.saturating_add(OVERHEAD_BYTES) {
            format!("queries exceeded the worker's memory_budget of {} MiB", self.budget >> 20)
        } else {
            return false;
        };
        let message =
            format!("the query was cancelled because {cause}; it was the largest, at {} MiB", bytes >> 20);
        tracing::warn!(resident_mib = resident >> 20, "{message}");
        largest.stop(
            Error::exhausted(message)
                .hint("make the query smaller, or give the worker a larger memory budget"),
        );
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// Returns which of the queries with these sizes are cancelled after two checks. All numbers are MiB.
    fn cancelled(sizes: &[u64], budget: u64, ceiling: u64, resident: u64) -> Vec<bool> {
        let guard = MemoryGuard { ceiling: ceiling * MIB, ..MemoryGuard::new(budget * MIB) };
        let allocate = |mib: &u64| {
            let query = guard.begin();
            let block = query.usage.count_large(|| Vec::<u8>::with_capacity((mib * MIB) as usize));
            (query, block)
        };
        let queries: Vec<_> = sizes.iter().map(allocate).collect();
        for _ in 0..2 {
            guard.cancel_largest(guard.queries(), || Some(resident * MIB));
        }
        queries.iter().map(|(query, _)| query.is_stopped()).collect()
    }

    #[test]
    fn only_the_largest_query_is_cancelled() {
        assert_eq!(cancelled(&[40, 300, 60], 256, 9000, 600), [false, true, false]);
        assert_eq!(cancelled(&[40, 100, 60], 600, 900, 950), [false, true, false]);
    }

    #[test]
    fn queries_are_not_cancelled_for_memory_that_they_do_not_use() {
        assert_eq!(cancelled(&[40, 100], 256, 9000, 2000), [false, false], "loads use it");
        assert_eq!(cancelled(&[40, 900], 256, 9000, 300), [false, false], "allocated, but never written");
        assert_eq!(cancelled(&[1, 2], 600, 900, 950), [false, false]);
    }
}
