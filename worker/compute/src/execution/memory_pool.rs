//! The memory that the operators of all queries reserve from.
//!
//! It is DataFusion's fair pool, with two rules for the merges of sorts, which that pool serves first come, first served:
//!
//! - A merge of spill files opens files until it is refused, so one partition's merge would leave no memory for the others.
//!   Each gets a share, and needs more passes instead.
//! - A merge of the rows in memory is never refused. Its sort has already reserved these rows, and cannot spill without it.

use std::cell::Cell;
use std::collections::HashMap;

use datafusion::common::resources_err;
use datafusion::error::Result as DfResult;
use datafusion::execution::memory_pool::{
    FairSpillPool, MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation,
};
use parking_lot::Mutex;

/// The prefixes of the names of a sort's two consumers. One thread registers both, in this order.
const SORTER: &str = "ExternalSorter[";
const MERGE: &str = "ExternalSorterMerge[";
/// A merge of fewer files makes no progress.
const MIN_FILES: usize = 2;

thread_local! {
    static LATEST_SORTER: Cell<Option<usize>> = const { Cell::new(None) };
}

#[derive(Debug)]
pub struct QueryPool {
    fair: FairSpillPool,
    bytes: usize,
    sorts: Mutex<Sorts>,
}

/// The registered consumers, by id.
#[derive(Debug, Default)]
struct Sorts {
    /// The merge of each sorter.
    sorters: HashMap<usize, usize>,
    merges: HashMap<usize, Merge>,
}

#[derive(Debug)]
struct Merge {
    /// It is unregistered before the merge of its spill files begins.
    sorter: usize,
    /// Whether the sorter was refused memory, which makes it spill.
    has_spilled: bool,
    /// The number of files that the current pass has requested memory for.
    files: usize,
}

impl QueryPool {
    pub fn new(bytes: usize) -> Self {
        Self { fair: FairSpillPool::new(bytes), bytes, sorts: Mutex::default() }
    }
}

impl MemoryPool for QueryPool {
    fn register(&self, consumer: &MemoryConsumer) {
        if consumer.name().starts_with(SORTER) {
            LATEST_SORTER.set(Some(consumer.id()));
        } else if consumer.name().starts_with(MERGE)
            && let Some(sorter) = LATEST_SORTER.take()
        {
            let mut sorts = self.sorts.lock();
            sorts.sorters.insert(sorter, consumer.id());
            sorts.merges.insert(consumer.id(), Merge { sorter, has_spilled: false, files: 0 });
        }
        self.fair.register(consumer);
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        let mut sorts = self.sorts.lock();
        sorts.sorters.remove(&consumer.id());
        sorts.merges.remove(&consumer.id());
        self.fair.unregister(consumer);
    }

    fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        self.fair.grow(reservation, additional);
    }

    fn shrink(&self, reservation: &MemoryReservation, shrink: usize) {
        self.fair.shrink(reservation, shrink);
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> DfResult<()> {
        let Sorts { sorters, merges } = &mut *self.sorts.lock();
        let share = self.bytes / 2 / merges.len().max(1);
        let id = reservation.consumer().id();
        let Some(merge) = merges.get_mut(&id) else {
            let result = self.fair.try_grow(reservation, additional);
            if let Some(merge) = sorters.get(&id).and_then(|merge| merges.get_mut(merge)) {
                merge.has_spilled |= result.is_err();
            }
            return result;
        };
        if !merge.has_spilled || sorters.contains_key(&merge.sorter) {
            self.fair.grow(reservation, additional);
            return Ok(());
        }
        merge.files = if reservation.size() == 0 { 1 } else { merge.files + 1 };
        if merge.files > MIN_FILES && reservation.size() + additional > share {
            return resources_err!("the merge of a sort has used its share of {share} bytes");
        }
        // Other sorts may have filled the pool. They spill when their shares shrink.
        if merge.files <= MIN_FILES && reservation.size() + additional <= share {
            self.fair.grow(reservation, additional);
            return Ok(());
        }
        self.fair.try_grow(reservation, additional)
    }

    fn reserved(&self) -> usize {
        self.fair.reserved()
    }

    fn memory_limit(&self) -> MemoryLimit {
        self.fair.memory_limit()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    /// The reservations of a sorter and of its merge.
    fn sort(pool: &Arc<dyn MemoryPool>) -> (MemoryReservation, MemoryReservation) {
        let sorter = MemoryConsumer::new(SORTER).with_can_spill(true).register(pool);
        (sorter, MemoryConsumer::new(MERGE).register(pool))
    }

    #[test]
    fn merges_of_files_share_half_of_the_pool() {
        let pool: Arc<dyn MemoryPool> = Arc::new(QueryPool::new(100));
        let merges = [sort(&pool), sort(&pool)].map(|(sorter, merge)| {
            assert!(sorter.try_grow(101).is_err());
            merge
        });
        for (file_bytes, files) in [(5, 5), (20, MIN_FILES), (101, 0)] {
            let passes = merges.each_ref().map(MemoryReservation::new_empty);
            for pass in &passes {
                assert_eq!((0..50).take_while(|_| pass.try_grow(file_bytes).is_ok()).count(), files);
            }
        }
    }

    #[test]
    fn a_sort_that_never_spilled_is_not_limited_to_a_share() {
        let pool: Arc<dyn MemoryPool> = Arc::new(QueryPool::new(100));
        let (sorter, merge) = sort(&pool);
        drop(sorter);
        assert!((0..9).all(|_| merge.try_grow(10).is_ok()));
    }

    #[test]
    fn a_sort_can_spill_when_the_pool_is_full() {
        let pool: Arc<dyn MemoryPool> = Arc::new(QueryPool::new(100));
        let (sorter, merge) = sort(&pool);
        assert!(sorter.try_grow(100).is_ok());
        assert!(sorter.try_grow(1).is_err());
        assert!(merge.try_grow(60).is_ok());
    }
}
