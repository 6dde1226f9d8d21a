//! Decides when the memory that queries have freed goes back to the operating system.
//!
//! The allocator keeps a heap for each thread, and spill files are read on many threads. What these heaps retain can exceed the
//! memory in use several times. Returning it costs time, so that happens only above the budget and after a large query.

use stevedore_files::spare_memory::{self, Retention};

/// Memory is returned again only after the process has grown by this much.
const MIN_GROWTH_BYTES: u64 = 16 << 20;

/// Covers one period in which queries run.
#[derive(Debug, Default)]
pub(super) struct Reclaim {
    has_large_query: bool,
    /// The least resident memory since the latest release; `None` before the first.
    least_resident: Option<u64>,
}

impl Reclaim {
    pub(super) fn note_large_query(&mut self) {
        self.has_large_query = true;
    }

    pub(super) async fn check(&mut self, resident: u64, budget: u64) {
        if self.is_due(resident, budget) {
            spare_memory::set_retention(Retention::Minimal);
            spare_memory::release().await;
        }
    }

    fn is_due(&mut self, resident: u64, budget: u64) -> bool {
        let has_grown = self.least_resident.is_none_or(|least| resident >= least + MIN_GROWTH_BYTES);
        let is_due = resident > budget && has_grown;
        if is_due || self.least_resident.is_some_and(|least| resident < least) {
            self.least_resident = Some(resident);
        }
        is_due
    }

    /// Call this when no query is left.
    pub(super) async fn finish(self) {
        if self.has_large_query || self.least_resident.is_some() {
            spare_memory::release().await;
            spare_memory::set_retention(Retention::Normal);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_returned_whenever_it_has_grown_above_the_budget() {
        let mut reclaim = Reclaim::default();
        let readings = [100, 500, 600, 601, 610, 620, 300, 400, 520];
        let due = readings.into_iter().filter(|mib| reclaim.is_due(mib << 20, 512 << 20));
        assert_eq!(Vec::from_iter(due), [600, 620, 520]);
    }
}
