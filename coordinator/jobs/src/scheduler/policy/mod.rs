//! Shares the workers between jobs, so that large ones never block small ones or pipes. Pure logic: the time is an argument.
//!
//! Large jobs may fill all regular slots, where no slice is ever interrupted. Small jobs and pipes also have
//! [extra slots](stevedore_types::extra_slots). Size is a poor predictor of time, so a slice keeps an extra slot only for a
//! [limited time](demand) if another job needs it. It is then interrupted, and runs again with more time.
//!
//! Nothing here is replicated. A new leader adopts the slices that workers hold, and their times start again.

mod demand;
mod occupancy;
mod round;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use demand::Demand;
pub(super) use demand::{Class, Profile};
use occupancy::{Occupancy, Occupant};
use round::Round;
use stevedore_cluster::workers::WorkerView;
use stevedore_types::ids::{JobId, SliceKey, TableId, WorkerId};

use super::decide::{Assignment, JobView};

/// For how long a slow job counts against the next jobs of its table, unless one of them is fast.
const SLOW_TABLE_TIME: Duration = Duration::from_secs(600);

/// The slices that a worker holds, and whether each has been sent to it.
pub(super) type Held = BTreeMap<SliceKey, bool>;

#[derive(Debug, Default)]
pub(super) struct Decision {
    /// Attempts to stop, which does not count as a failure.
    pub(super) interruptions: Vec<SliceKey>,
    pub(super) assignments: Vec<Assignment>,
}

#[derive(Debug, Default)]
pub(super) struct Policy {
    demands: HashMap<JobId, Demand>,
    workers: Vec<Occupancy>,
    /// When a small job of each table was last seen to be slow. Otherwise pipes whose batches are always slow would keep
    /// interrupting each other, and delay the fast ones.
    slow_tables: HashMap<TableId, Duration>,
}

impl Policy {
    /// Registers a runnable job, unless it is known.
    pub(super) fn admit(&mut self, job: JobId, now: Duration, profile: impl FnOnce() -> Profile) {
        let new = || Demand { profile: profile(), waiting_since: now, ..Demand::default() };
        self.demands.entry(job).or_insert_with(new);
    }

    /// Forgets the jobs that have ended, once no worker holds their slices.
    pub(super) fn retain(&mut self, is_live: impl Fn(&JobId) -> bool) {
        self.demands.retain(|job, demand| demand.held > 0 || is_live(job));
    }

    pub(super) fn class(&self, job: JobId) -> Class {
        self.demand(job).profile.class
    }

    /// One scheduling round. `now` counts from any fixed moment.
    pub(super) fn decide(
        &mut self,
        now: Duration,
        jobs: &[JobView],
        workers: Vec<(WorkerView, Held)>,
    ) -> Decision {
        self.slow_tables.retain(|_, seen| now.saturating_sub(*seen) < SLOW_TABLE_TIME);
        self.demands.values_mut().for_each(|demand| demand.held = 0);
        let mut before: HashMap<WorkerId, _> =
            self.workers.drain(..).map(|occupancy| (occupancy.worker.id, occupancy.pools)).collect();
        for (worker, held) in workers {
            let mut occupancy = Occupancy { pools: before.remove(&worker.id).unwrap_or_default(), worker };
            self.observe(now, &mut occupancy, held);
            self.workers.push(occupancy);
        }
        Round::run(self, now, jobs)
    }

    /// Brings an occupancy up to date with what its worker holds.
    fn observe(&mut self, now: Duration, occupancy: &mut Occupancy, mut held: Held) {
        held.keys().for_each(|slice| self.update(slice.job, |demand| demand.held += 1));
        for pool in &mut occupancy.pools {
            pool.retain_mut(|occupant| {
                let is_sent = held.remove(&occupant.slice);
                self.note_speed(now, occupant, is_sent.is_none());
                match is_sent {
                    Some(is_sent) => occupant.since = occupant.since.or(is_sent.then_some(now)),
                    None => self.update(occupant.slice.job, |demand| demand.waiting_since = now),
                }
                is_sent.is_some()
            });
        }
        let mut unknown: Vec<_> = held.into_iter().collect();
        unknown.sort_by_key(|(slice, _)| self.class(slice.job) != Class::Large);
        for (slice, is_sent) in unknown {
            let pool = occupancy.pool_to_adopt(self.class(slice.job));
            occupancy.add(pool, Occupant { slice, since: is_sent.then_some(now) });
        }
    }

    fn note_speed(&mut self, now: Duration, occupant: &Occupant, has_ended: bool) {
        let demand = self.demand(occupant.slice.job);
        let Some(table) = demand.profile.table.filter(|_| demand.profile.class.is_small()) else { return };
        if occupant.age(now) >= demand.expected_time() {
            self.slow_tables.insert(table, now);
        } else if has_ended {
            self.slow_tables.remove(&table);
        }
    }

    fn is_likely_slow(&self, demand: &Demand) -> bool {
        demand.profile.table.is_some_and(|table| self.slow_tables.contains_key(&table))
    }

    fn demand(&self, job: JobId) -> Demand {
        self.demands.get(&job).copied().unwrap_or_default()
    }

    fn update(&mut self, job: JobId, change: impl FnOnce(&mut Demand)) {
        self.demands.entry(job).and_modify(change);
    }
}
