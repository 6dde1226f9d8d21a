//! Seeded simulations. Workers start their slices in order of arrival, up to their limit.

#![allow(clippy::unwrap_used)]

use std::ops::Range;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use stevedore_types::extra_slots;
use stevedore_types::feature_level::KNOWN_LEVEL;
use stevedore_types::ids::SliceIndex;
use stevedore_types::worker_group::WorkerGroup;

use super::*;

/// Times are in rounds, at the driver's slowest pace.
const SECOND: u32 = 5;
const FOREVER: Range<u32> = 1_000_000..2_000_000;

/// Runs one job after another, into a table of its own.
struct Client {
    class: Class,
    slices: u32,
    slice_time: Range<u32>,
    job: JobView,
    /// For how long it has had no slice running.
    wait: u32,
    longest_wait: u32,
    finished_slices: u32,
}

struct Run {
    client: usize,
    slice: SliceKey,
    time_left: u32,
}

struct Simulation {
    random: StdRng,
    policy: Policy,
    now: Duration,
    clients: Vec<Client>,
    workers: Vec<(WorkerView, Vec<Run>)>,
    jobs: u128,
    interruptions: usize,
}

fn for_seeds(scenario: impl Fn(&mut Simulation)) {
    for seed in 0..8 {
        let mut random = StdRng::seed_from_u64(seed);
        let worker = |id: u64| WorkerView {
            id: WorkerId(id.to_string()),
            group: WorkerGroup::default(),
            level: KNOWN_LEVEL,
            slots: if seed == 0 { 1 } else { random.random_range(1..=4) },
            running: 0,
            small: 0,
            is_troubled: false,
        };
        let workers = (0..=seed % 2).map(worker).map(|worker| (worker, Vec::new())).collect();
        let (policy, now, clients) = Default::default();
        scenario(&mut Simulation { random, policy, now, clients, workers, jobs: 0, interruptions: 0 });
    }
}

impl Simulation {
    /// Returns the index of the last new client.
    fn add(&mut self, count: usize, class: Class, slices: u32, slice_time: Range<u32>) -> usize {
        for _ in 0..count {
            let job = JobView {
                job: JobId(uuid::Uuid::nil()),
                group: WorkerGroup::default(),
                is_background: false,
                is_small: class == Class::Tiny,
                running: 0,
                pending: Vec::new(),
                failed: BTreeMap::new(),
            };
            let slice_time = slice_time.clone();
            self.clients.push(Client {
                class,
                slices,
                slice_time,
                job,
                wait: 0,
                longest_wait: 0,
                finished_slices: 0,
            });
        }
        self.clients.len() - 1
    }

    fn add_backfills(&mut self) {
        let count = self.random.random_range(1..12);
        self.add(count, Class::Large, 20, FOREVER);
        self.run(1);
    }

    fn run(&mut self, seconds: u32) {
        for _ in 0..seconds * SECOND {
            self.submit();
            let jobs: Vec<_> = self.clients.iter().map(|client| client.job.clone()).collect();
            let held = |runs: &[Run]| runs.iter().map(|run| (run.slice, true)).collect();
            let workers = self.workers.iter().map(|(worker, runs)| (worker.clone(), held(runs))).collect();
            self.policy.retain(|id| jobs.iter().any(|job| job.job == *id));
            let decision = self.policy.decide(self.now, &jobs, workers);
            self.interrupt(&decision.interruptions);
            decision.assignments.into_iter().for_each(|assignment| self.lease(assignment));
            self.work();
            self.now += Duration::from_secs(1) / SECOND;
        }
    }

    fn submit(&mut self) {
        for (table, Client { class, slices, job, .. }) in (0..).zip(&mut self.clients) {
            if job.running == 0 && job.pending.is_empty() {
                self.jobs += 1;
                job.job = JobId(uuid::Uuid::from_u128(self.jobs));
                job.pending = (0..*slices).map(SliceIndex).collect();
            }
            let bytes = match class {
                Class::Tiny => 100,
                Class::Small => 8 << 20,
                Class::Batch | Class::Large => 64 << 20,
            };
            self.policy.admit(job.job, self.now, || Profile {
                class: *class,
                bytes,
                table: Some(TableId(table)),
            });
        }
    }

    fn interrupt(&mut self, slices: &[SliceKey]) {
        self.interruptions += slices.len();
        for (_, runs) in &mut self.workers {
            for run in runs.extract_if(.., |run| slices.contains(&run.slice)) {
                let client = &mut self.clients[run.client];
                assert_ne!(client.class, Class::Large);
                client.job.running -= 1;
                client.job.pending.push(run.slice.slice);
            }
        }
    }

    fn lease(&mut self, Assignment { slice, worker }: Assignment) {
        let client = self.clients.iter().position(|client| client.job.job == slice.job).unwrap();
        let Client { job, slice_time, .. } = &mut self.clients[client];
        let (worker, runs) = self.workers.iter_mut().find(|(other, _)| other.id == worker).unwrap();
        assert_eq!((job.pending.remove(0), &job.group), (slice.slice, &worker.group));
        job.running += 1;
        runs.push(Run { client, slice, time_left: self.random.random_range(slice_time.clone()) });
        let large = runs.iter().filter(|run| self.clients[run.client].class == Class::Large).count();
        assert!(large <= worker.slots as usize);
    }

    fn work(&mut self) {
        self.clients.iter_mut().for_each(|client| client.wait += 1);
        for (worker, runs) in &mut self.workers {
            for run in runs.iter_mut().take(extra_slots::max_running(worker.slots) as usize) {
                run.time_left -= 1;
                self.clients[run.client].wait = 0;
            }
            for run in runs.extract_if(.., |run| run.time_left == 0) {
                self.clients[run.client].job.running -= 1;
                self.clients[run.client].finished_slices += 1;
            }
        }
        self.clients.iter_mut().for_each(|client| client.longest_wait = client.longest_wait.max(client.wait));
    }

    #[track_caller]
    fn assert_served(&self, client: usize, within_seconds: u32) {
        let Client { longest_wait, finished_slices, .. } = self.clients[client];
        assert!(longest_wait <= within_seconds * SECOND, "client {client} waited {longest_wait} rounds");
        assert!(finished_slices > 0, "client {client} finished nothing");
    }
}

#[test]
fn a_large_job_alone_fills_every_slot() {
    for_seeds(|cluster| {
        cluster.add(1, Class::Large, 20, FOREVER);
        cluster.run(1);
        assert!(cluster.workers.iter().all(|(worker, runs)| runs.len() == worker.slots as usize));
    });
}

#[test]
fn small_jobs_and_batches_start_at_once_beside_backfills_under_any_leader() {
    for_seeds(|cluster| {
        cluster.add_backfills();
        let clients = [
            cluster.add(1, Class::Tiny, 1, 1..3),
            cluster.add(1, Class::Small, 1, 1..20),
            cluster.add(2, Class::Batch, 3, 20..60),
        ];
        for _ in 0..3 {
            cluster.run(10);
            cluster.policy = Policy::default();
        }
        clients.into_iter().for_each(|client| cluster.assert_served(client, 0));
        assert_eq!(cluster.interruptions, 0);
    });
}

#[test]
fn small_jobs_use_the_workers_of_their_own_group() {
    for_seeds(|cluster| {
        cluster.add_backfills();
        let last = cluster.add(2, Class::Tiny, 1, 1..3);
        cluster.clients[last].job.group = WorkerGroup::parse("etl").unwrap();
        cluster.run(5);
        cluster.assert_served(last - 1, 0);
        assert_eq!(cluster.clients[last].finished_slices, 0);
    });
}

#[test]
fn slow_small_jobs_do_not_delay_a_fast_one() {
    for (class, time) in [(Class::Tiny, FOREVER), (Class::Tiny, 10..40), (Class::Small, 10..40)] {
        for_seeds(|cluster| {
            cluster.add_backfills();
            cluster.add(24, class, 1, time.clone());
            cluster.run(10);
            let fast = cluster.add(1, Class::Tiny, 1, 1..3);
            cluster.run(60);
            cluster.assert_served(fast, 2);
        });
    }
}

#[test]
fn stalled_and_busy_pipes_starve_no_larger_job() {
    for_seeds(|cluster| {
        cluster.add(12, Class::Tiny, 1, FOREVER);
        cluster.add(30, Class::Tiny, 1, 1..3);
        cluster.run(5);
        let large = cluster.add(1, Class::Large, 20, 10..20);
        cluster.run(20);
        cluster.assert_served(large, 2);
    });
}

#[test]
#[ignore = "slow"]
fn interrupted_jobs_finish_beside_backfills_and_stalled_and_busy_pipes() {
    for_seeds(|cluster| {
        cluster.add_backfills();
        cluster.add(3, Class::Tiny, 1, FOREVER);
        let slow = cluster.add(1, Class::Tiny, 1, 20 * SECOND..30 * SECOND);
        cluster.add(30, Class::Tiny, 1, 1..3);
        let batch = cluster.add(1, Class::Batch, 2, 10..40);
        cluster.run(240);
        assert!(cluster.interruptions > 0);
        cluster.assert_served(slow, 200);
        cluster.assert_served(batch, 45);
    });
}

#[test]
fn small_loads_of_one_size_do_not_interrupt_each_other() {
    for_seeds(|cluster| {
        let last = cluster.add(30, Class::Small, 1, 2 * SECOND..4 * SECOND);
        cluster.run(40);
        (0..=last).for_each(|client| cluster.assert_served(client, 20));
        assert_eq!(cluster.interruptions, 0);
    });
}
