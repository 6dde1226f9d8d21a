//! The steps of one scheduling round.

use std::collections::HashSet;
use std::time::Duration;

use stevedore_cluster::workers::WorkerView;
use stevedore_types::ids::{JobId, SliceKey};

use super::demand::{Class, Demand};
use super::occupancy::{Occupancy, Occupant, Pool};
use super::{Decision, Policy};
use crate::scheduler::decide::{Assignment, JobView, assign_in_order, suitability};

/// A job waits this long for an overflow slot to become free before it interrupts a slice there.
const OVERFLOW_WAIT: Duration = Duration::from_secs(5);

/// How a job can get a slot. The better way is ordered first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Opening {
    Free,
    Interrupt(SliceKey),
}

pub(super) struct Round<'a> {
    policy: &'a mut Policy,
    now: Duration,
    /// The jobs that have got a slot in this round.
    served: HashSet<JobId>,
    decision: Decision,
}

impl<'a> Round<'a> {
    pub(super) fn run(policy: &'a mut Policy, now: Duration, jobs: &[JobView]) -> Decision {
        let mut by_wait: Vec<&JobView> = jobs.iter().collect();
        by_wait.sort_by_cached_key(|job| (policy.demand(job.job).waiting_since, job.job));
        let mut by_urgency = by_wait.clone();
        by_urgency.retain(|job| policy.demand(job.job).may_use_express());
        by_urgency.sort_by_cached_key(|job| {
            let demand = policy.demand(job.job);
            (policy.is_likely_slow(&demand), demand.waiting_since + demand.input_time())
        });

        let mut round = Self { policy, now, served: HashSet::new(), decision: Decision::default() };
        round.advance_queues();
        round.fill(Pool::Express, &by_urgency, |_, worker, _| free(worker, Pool::Express));
        round.fill_regular(&by_wait);
        round.fill(Pool::Overflow, &by_wait, Self::overflow_opening);
        round.fill(Pool::Express, &by_urgency, Self::express_opening);
        round.fill(Pool::Queue, &by_urgency, Self::queue_opening);
        round.decision
    }

    fn advance_queues(&mut self) {
        for index in 0..self.policy.workers.len() {
            while let Some(&next) = self.policy.workers[index].of(Pool::Queue).first() {
                let (worker, waiter) = (&self.policy.workers[index], self.policy.demand(next.slice.job));
                let opening = self.express_opening_after(worker, |holder| holder.express_time(&waiter));
                let Some(opening) = opening else { break };
                self.policy.workers[index].remove(Pool::Queue, next.slice);
                self.vacate(index, Pool::Express, opening);
                let since = next.since.map(|_| self.now);
                self.policy.workers[index].add(Pool::Express, Occupant { since, ..next });
            }
        }
    }

    /// Small jobs may turn out to be slow, so they get at most half of the regular slots of a worker that has extra ones.
    fn fill_regular(&mut self, jobs: &[&JobView]) {
        let policy = &*self.policy;
        let job_view = |job: &&JobView| JobView {
            running: job.running.max(policy.demand(job.job).held),
            is_small: false,
            ..(*job).clone()
        };
        let worker_view = |occupancy: &Occupancy| WorkerView {
            running: occupancy.of(Pool::Regular).len() as u32,
            small: 0,
            ..occupancy.worker.clone()
        };
        let admits = |job: &JobView, worker: &WorkerView| {
            worker.running < worker.slots / 2 || !policy.class(job.job).is_small()
        };
        let jobs: Vec<_> = jobs.iter().filter(|job| !self.served.contains(&job.job)).map(job_view).collect();
        let workers = policy.workers.iter().map(worker_view).collect();
        for Assignment { slice, worker } in assign_in_order(&jobs, workers, admits) {
            if let Some(index) = self.policy.workers.iter().position(|other| other.worker.id == worker) {
                self.assign(index, Pool::Regular, slice);
            }
        }
    }

    /// Gives one extra slot to each small job or batch that has no slice running.
    fn fill(
        &mut self,
        pool: Pool,
        jobs: &[&JobView],
        opening: impl Fn(&Self, &Occupancy, &Demand) -> Option<Opening>,
    ) {
        for job in jobs {
            let demand = self.policy.demand(job.job);
            let is_eligible = demand.profile.class != Class::Large && demand.held == 0;
            let Some(&slice) = job.pending.first().filter(|_| is_eligible) else { continue };
            let workers = self.policy.workers.iter();
            let is_suited = suitability(job, slice, &mut workers.clone().map(|occupancy| &occupancy.worker));
            let best = workers
                .enumerate()
                .filter(|(_, occupancy)| is_suited(&occupancy.worker))
                .filter_map(|(index, worker)| Some((opening(self, worker, &demand)?, worker.load(), index)))
                .min();
            if let Some((opening, _, index)) = best {
                self.vacate(index, pool, opening);
                self.assign(index, pool, SliceKey { job: job.job, slice });
            }
        }
    }

    fn express_opening(&self, worker: &Occupancy, waiter: &Demand) -> Option<Opening> {
        match self.policy.is_likely_slow(waiter) {
            true => self.express_opening_after(worker, Demand::overflow_time),
            false => self.express_opening_after(worker, |holder| holder.express_time(waiter)),
        }
    }

    /// Interrupts the oldest slice that has had its `time`, since that is the least likely to end soon.
    fn express_opening_after(
        &self,
        worker: &Occupancy,
        time: impl Fn(&Demand) -> Duration,
    ) -> Option<Opening> {
        free(worker, Pool::Express).or_else(|| self.first_overdue(worker.of(Pool::Express).iter(), time))
    }

    /// Interrupts the youngest slice that has had its time, which loses the least work. Jobs whose time has grown share half of
    /// the slots, so that the wait of the others does not grow with it.
    fn overflow_opening(&self, worker: &Occupancy, waiter: &Demand) -> Option<Opening> {
        let has_overrun = |occupant: &&Occupant| self.policy.demand(occupant.slice.job).overruns > 0;
        let occupants = worker.of(Pool::Overflow).iter().rev();
        let may_take_any = waiter.overruns == 0
            || occupants.clone().filter(has_overrun).count() < worker.capacity(Pool::Overflow) / 2;
        if may_take_any && worker.has_room(Pool::Overflow) {
            return Some(Opening::Free);
        }
        if self.now < waiter.waiting_since + OVERFLOW_WAIT {
            return None;
        }
        self.first_overdue(
            occupants.filter(|occupant| may_take_any || has_overrun(occupant)),
            Demand::overflow_time,
        )
    }

    fn queue_opening(&self, worker: &Occupancy, waiter: &Demand) -> Option<Opening> {
        free(worker, Pool::Queue)
            .filter(|_| waiter.profile.class == Class::Tiny && !self.policy.is_likely_slow(waiter))
    }

    fn first_overdue<'o>(
        &self,
        mut occupants: impl Iterator<Item = &'o Occupant>,
        time: impl Fn(&Demand) -> Duration,
    ) -> Option<Opening> {
        let overdue = occupants
            .find(|occupant| occupant.age(self.now) >= time(&self.policy.demand(occupant.slice.job)));
        overdue.map(|occupant| Opening::Interrupt(occupant.slice))
    }

    fn vacate(&mut self, worker: usize, pool: Pool, opening: Opening) {
        let Opening::Interrupt(slice) = opening else { return };
        self.policy.workers[worker].remove(pool, slice);
        self.policy.update(slice.job, |demand| {
            (demand.was_interrupted, demand.waiting_since) = (true, self.now);
            demand.overruns += u32::from(pool == Pool::Overflow);
        });
        self.decision.interruptions.push(slice);
    }

    fn assign(&mut self, worker: usize, pool: Pool, slice: SliceKey) {
        let occupancy = &mut self.policy.workers[worker];
        occupancy.add(pool, Occupant { slice, since: None });
        self.decision.assignments.push(Assignment { slice, worker: occupancy.worker.id.clone() });
        self.policy
            .update(slice.job, |demand| (demand.held, demand.waiting_since) = (demand.held + 1, self.now));
        self.served.insert(slice.job);
    }
}

fn free(worker: &Occupancy, pool: Pool) -> Option<Opening> {
    worker.has_room(pool).then_some(Opening::Free)
}
