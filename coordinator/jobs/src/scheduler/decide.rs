//! Assigns slices to the workers' regular slots, as a pure function.
//!
//! Takes the pending slices of each job, and the workers with their free slots. Returns the assignments for this round. It
//! reads no clock, does no I/O, and is deterministic.
//!
//! The goal is to keep every slot busy without starving any job:
//! - The job with the fewest running slices goes first, then the one that has waited longest. Background jobs come last.
//! - A slice goes to the worker in its job's group with the largest share of free slots (ties are broken by id), so work
//!   spreads out before it stacks up.
//! - Groups are independent: a full group neither delays another group nor uses its slots.
//! - A slice waits for the best workers of its group, even if they are busy. Those are the workers that have not failed it and,
//!   among these, the ones that are not degraded (by a full disk, for example). So it eventually runs even if no worker is
//!   ideal.
//! - A worker that does not support a job's feature level gets none of its slices.

use std::collections::{BTreeMap, BTreeSet};

use stevedore_cluster::workers::WorkerView;
use stevedore_types::ids::{JobId, SliceIndex, SliceKey, WorkerId};
use stevedore_types::worker_group::WorkerGroup;

/// The number of small slices that a worker holds per slot. They take less time to run than to lease and report.
pub(super) const SMALL_SLICES_PER_SLOT: u32 = 8;

/// A job as the scheduler sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JobView {
    /// Ids are ordered by age.
    pub job: JobId,
    /// The workers that it runs on.
    pub group: WorkerGroup,
    /// A background job gets only the slots that others leave free, and at most a fraction of all slots.
    pub is_background: bool,
    /// The whole job takes a worker very little time.
    pub is_small: bool,
    /// The number of running slices.
    pub running: u32,
    /// Waiting slices, in the order in which they should run.
    pub pending: Vec<SliceIndex>,
    /// The workers on which each of them has failed.
    pub failed: BTreeMap<SliceIndex, BTreeSet<WorkerId>>,
}

/// A slice for a worker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assignment {
    pub slice: SliceKey,
    pub worker: WorkerId,
}

/// `jobs` begins with the one that has waited longest. `admits` can withhold a worker's free slots from a job.
pub(super) fn assign_in_order(
    jobs: &[JobView],
    mut workers: Vec<WorkerView>,
    admits: impl Fn(&JobView, &WorkerView) -> bool,
) -> Vec<Assignment> {
    let mut background: BTreeMap<&WorkerGroup, u32> = BTreeMap::new();
    for job in jobs.iter().filter(|job| job.is_background) {
        *background.entry(&job.group).or_default() += job.running;
    }
    let mut turns: BTreeMap<(bool, u32, usize), (&JobView, std::slice::Iter<'_, SliceIndex>)> = jobs
        .iter()
        .enumerate()
        .map(|(rank, job)| ((job.is_background, job.running, rank), (job, job.pending.iter())))
        .collect();
    let mut assignments = Vec::new();
    while let Some(((is_background, running, rank), (job, mut pending))) = turns.pop_first() {
        let Some(slice) = pending.next() else { continue };
        let background = background.entry(&job.group).or_default();
        if is_background && *background >= background_slots(&job.group, &workers) {
            continue;
        }
        let has_capacity = |worker: &WorkerView| {
            may_run(job, worker)
                && if job.is_small { small_slice_capacity(worker) > 0 } else { worker.slots > worker.running }
                && admits(job, worker)
        };
        if !workers.iter().any(has_capacity) {
            continue;
        }
        let is_suited = suitability(job, *slice, &mut workers.iter());
        let suited = workers.iter_mut().filter(|worker| has_capacity(worker) && is_suited(worker));
        let best = suited.max_by(|a, b| {
            (small_slice_capacity(a) * u64::from(b.slots))
                .cmp(&(small_slice_capacity(b) * u64::from(a.slots)))
                .then_with(|| b.id.cmp(&a.id))
        });
        let Some(worker) = best else {
            // The job's next slice may be able to run where this one cannot.
            turns.insert((is_background, running, rank), (job, pending));
            continue;
        };
        assignments
            .push(Assignment { slice: SliceKey { job: job.job, slice: *slice }, worker: worker.id.clone() });
        worker.small += u32::from(job.is_small);
        worker.running += u32::from(!job.is_small);
        *background += u32::from(is_background);
        turns.insert((is_background, running + 1, rank), (job, pending));
    }
    assignments
}

fn may_run(job: &JobView, worker: &WorkerView) -> bool {
    worker.group == job.group
}

/// Returns a test for the best of `workers` for a slice, whether or not they are busy.
pub(super) fn suitability<'a>(
    job: &'a JobView,
    slice: SliceIndex,
    workers: &mut dyn Iterator<Item = &WorkerView>,
) -> impl Fn(&WorkerView) -> bool + use<'a> {
    let failed = job.failed.get(&slice);
    let objections = move |worker: &WorkerView| {
        (failed.is_some_and(|failed| failed.contains(&worker.id)), worker.is_troubled)
    };
    let fewest = workers.filter(|worker| may_run(job, worker)).map(objections).min();
    move |worker| may_run(job, worker) && Some(objections(worker)) == fewest
}

/// How many more small slices a worker can take.
fn small_slice_capacity(worker: &WorkerView) -> u64 {
    let free = worker.slots.saturating_sub(worker.running);
    free.saturating_mul(SMALL_SLICES_PER_SLOT).saturating_sub(worker.small).into()
}

/// A quarter of a group's slots, and at least one.
fn background_slots(group: &WorkerGroup, workers: &[WorkerView]) -> u32 {
    let of_group = workers.iter().filter(|worker| worker.group == *group);
    (of_group.map(|worker| worker.slots).sum::<u32>() / 4).max(1)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// The assignments of one round, for jobs that have waited since they were created.
    fn assign(jobs: &[JobView], workers: &[WorkerView]) -> Vec<Assignment> {
        let mut jobs = jobs.to_vec();
        jobs.sort_by_key(|job| job.job);
        assign_in_order(&jobs, workers.to_vec(), |_, _| true)
    }

    fn job(n: u128, running: u32, pending: u32) -> JobView {
        JobView {
            job: JobId(uuid::Uuid::from_u128(n)),
            group: WorkerGroup::default(),
            is_background: false,
            is_small: false,
            running,
            pending: (0..pending).map(SliceIndex).collect(),
            failed: BTreeMap::new(),
        }
    }

    fn worker(id: &str, slots: u32, running: u32) -> WorkerView {
        WorkerView {
            id: WorkerId(id.to_owned()),
            group: WorkerGroup::default(),
            level: 0,
            slots,
            running,
            small: 0,
            is_troubled: false,
        }
    }

    fn group(name: &str) -> WorkerGroup {
        WorkerGroup::parse(name).unwrap()
    }

    fn who(assignments: &[Assignment]) -> Vec<(u128, u32, &str)> {
        assignments.iter().map(|a| (a.slice.job.0.as_u128(), a.slice.slice.0, a.worker.0.as_str())).collect()
    }

    #[test]
    fn background_work_gets_only_part_of_the_spare_slots() {
        let background = |n, running, pending| JobView { is_background: true, ..job(n, running, pending) };
        let workers = [worker("a", 8, 0)];
        let assigned = assign(&[background(1, 0, 9), job(2, 5, 5)], &workers);
        assert_eq!(who(&assigned)[..5], [(2, 0, "a"), (2, 1, "a"), (2, 2, "a"), (2, 3, "a"), (2, 4, "a")]);
        assert_eq!(who(&assigned)[5..], [(1, 0, "a"), (1, 1, "a")]);
        assert_eq!(assign(&[background(1, 1, 9)], &[worker("a", 2, 1)]), []);
        assert_eq!(assign(&[background(1, 0, 9)], &[worker("a", 2, 0)]).len(), 1);
        // The background share applies to all tables together.
        let many = [background(1, 1, 9), background(2, 0, 9), background(3, 0, 9)];
        assert_eq!(who(&assign(&many, &[worker("a", 8, 1)])), [(2, 0, "a")]);
    }

    #[test]
    fn small_jobs_share_free_slots_and_keep_no_large_one_waiting() {
        let mut jobs: Vec<_> = (1..=40).map(|n| JobView { is_small: true, ..job(n, 0, 1) }).collect();
        let workers = [WorkerView { small: 3, ..worker("a", 2, 1) }, worker("b", 1, 1)];
        jobs.push(job(41, 0, 2));
        assert_eq!(who(&assign(&jobs, &workers)), [1, 2, 3, 4, 5, 41].map(|n| (n, 0, "a")));
    }

    #[test]
    fn slices_spread_across_workers_first() {
        let assignments = assign(&[job(1, 0, 3)], &[worker("a", 2, 0), worker("b", 2, 0)]);
        assert_eq!(who(&assignments), [(1, 0, "a"), (1, 1, "b"), (1, 2, "a")]);
    }

    #[test]
    fn a_small_job_is_not_starved_by_a_large_one() {
        let assignments = assign(&[job(1, 4, 100), job(2, 0, 2)], &[worker("a", 8, 5)]);
        assert_eq!(who(&assignments), [(2, 0, "a"), (2, 1, "a"), (1, 0, "a")]);
    }

    #[test]
    fn a_slice_goes_to_a_worker_of_its_jobs_group_only() {
        let etl = JobView { group: group("etl"), ..job(1, 0, 3) };
        let workers = [worker("a", 4, 0), WorkerView { group: group("etl"), ..worker("b", 2, 0) }];
        assert_eq!(who(&assign(std::slice::from_ref(&etl), &workers)), [(1, 0, "b"), (1, 1, "b")]);
        // Each group uses its own slots: a full group does not delay the other.
        let both = assign(&[etl.clone(), job(2, 0, 3)], &workers);
        assert_eq!(who(&both), [(1, 0, "b"), (2, 0, "a"), (1, 1, "b"), (2, 1, "a"), (2, 2, "a")]);
        let other = JobView { group: group("ml"), ..job(3, 0, 3) };
        assert!(assign(&[other, etl], &[worker("a", 4, 0)]).is_empty());
    }

    #[test]
    fn a_slice_goes_to_another_worker_than_it_failed_on() {
        let on = |workers: &[&str]| -> BTreeMap<_, _> {
            [(SliceIndex(0), workers.iter().map(|id| WorkerId((*id).to_owned())).collect())].into()
        };
        let workers = [worker("a", 4, 0), worker("b", 1, 0)];
        let failed = JobView { failed: on(&["a"]), ..job(1, 0, 2) };
        assert_eq!(who(&assign(std::slice::from_ref(&failed), &workers)), [(1, 0, "b"), (1, 1, "a")]);
        // The slice waits for the other worker, without delaying the other slices.
        let busy = [worker("a", 4, 0), worker("b", 1, 1)];
        assert_eq!(who(&assign(&[failed], &busy)), [(1, 1, "a")]);
        let failed = JobView { failed: on(&["a", "b"]), ..job(1, 0, 1) };
        assert_eq!(who(&assign(&[failed], &workers)), [(1, 0, "a")]);
    }

    #[test]
    fn degraded_worker_is_the_last_resort() {
        let troubled = |id, slots| WorkerView { is_troubled: true, ..worker(id, slots, 0) };
        assert_eq!(
            who(&assign(&[job(1, 0, 3)], &[troubled("a", 4), worker("b", 2, 0)])),
            [(1, 0, "b"), (1, 1, "b")]
        );
        // A slice waits for a busy worker, but not for a worker of another group.
        assert!(assign(&[job(1, 0, 3)], &[troubled("a", 4), worker("b", 2, 2)]).is_empty());
        let other = WorkerView { group: group("etl"), ..worker("b", 2, 0) };
        assert_eq!(who(&assign(&[job(1, 0, 1)], &[troubled("a", 4), other])), [(1, 0, "a")]);
        // A degraded worker may try once the others have failed. Once all have failed, the healthy ones are preferred again.
        let on = |workers: &[&str]| -> BTreeMap<_, _> {
            [(SliceIndex(0), workers.iter().map(|id| WorkerId((*id).to_owned())).collect())].into()
        };
        let workers = [troubled("a", 4), worker("b", 2, 0)];
        let failed = JobView { failed: on(&["b"]), ..job(1, 0, 1) };
        assert_eq!(who(&assign(&[failed], &workers)), [(1, 0, "a")]);
        let failed = JobView { failed: on(&["a", "b"]), ..job(1, 0, 1) };
        assert_eq!(who(&assign(&[failed], &workers)), [(1, 0, "b")]);
    }

    #[test]
    fn nothing_is_assigned_without_a_free_slot() {
        assert!(assign(&[job(1, 0, 3)], &[worker("a", 2, 2), worker("b", 0, 0)]).is_empty());
        assert!(assign(&[job(1, 0, 3)], &[]).is_empty());
    }
}
