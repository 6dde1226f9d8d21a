//! Which kind of slot each slice of one worker occupies.

use std::time::Duration;

use stevedore_cluster::workers::WorkerView;
use stevedore_types::extra_slots;
use stevedore_types::ids::SliceKey;

use super::demand::Class;
use crate::scheduler::decide::SMALL_SLICES_PER_SLOT;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Pool {
    Regular,
    Express,
    Overflow,
    /// Tiny slices that are leased ahead, and wait on the worker for an express slot.
    Queue,
}

impl Pool {
    fn capacity(self, worker: &WorkerView) -> u32 {
        match self {
            Self::Regular => worker.slots,
            _ if worker.slots == 0 => 0,
            Self::Express => extra_slots::express(worker.slots),
            Self::Overflow => extra_slots::overflow(worker.slots),
            Self::Queue => {
                worker.slots.saturating_mul(SMALL_SLICES_PER_SLOT) - Self::Express.capacity(worker)
            }
        }
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Occupant {
    pub(super) slice: SliceKey,
    /// When it got its slot; `None` while it is being leased.
    pub(super) since: Option<Duration>,
}

impl Occupant {
    pub(super) fn age(&self, now: Duration) -> Duration {
        now.saturating_sub(self.since.unwrap_or(now))
    }
}

#[derive(Debug)]
pub(super) struct Occupancy {
    pub(super) worker: WorkerView,
    /// By [`Pool`], each in order of arrival.
    pub(super) pools: [Vec<Occupant>; 4],
}

impl Occupancy {
    pub(super) fn of(&self, pool: Pool) -> &[Occupant] {
        &self.pools[pool as usize]
    }

    pub(super) fn add(&mut self, pool: Pool, occupant: Occupant) {
        self.pools[pool as usize].push(occupant);
    }

    pub(super) fn remove(&mut self, pool: Pool, slice: SliceKey) {
        self.pools[pool as usize].retain(|occupant| occupant.slice != slice);
    }

    pub(super) fn capacity(&self, pool: Pool) -> usize {
        pool.capacity(&self.worker) as usize
    }

    pub(super) fn has_room(&self, pool: Pool) -> bool {
        self.of(pool).len() < self.capacity(pool)
    }

    /// Slices per thousand slots.
    pub(super) fn load(&self) -> usize {
        self.pools.iter().map(Vec::len).sum::<usize>() * 1000 / self.worker.slots.max(1) as usize
    }

    /// The pool for a slice that was assigned by an earlier leader, or before its worker reconnected.
    pub(super) fn pool_to_adopt(&self, class: Class) -> Pool {
        let pools: &[Pool] = match class {
            Class::Tiny | Class::Small => &[Pool::Express, Pool::Overflow, Pool::Queue],
            Class::Batch => &[Pool::Regular, Pool::Overflow],
            Class::Large => &[],
        };
        pools.iter().copied().find(|pool| self.has_room(*pool)).unwrap_or(Pool::Regular)
    }
}
