//! Measures how long jobs wait for a slot: the time during which a job has runnable slices but none is running.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use stevedore_types::ids::JobId;

use super::decide::JobView;

/// When each job started waiting.
#[derive(Debug, Default)]
pub(super) struct Waits(Mutex<HashMap<JobId, Instant>>);

impl Waits {
    /// Records the jobs of a scheduling pass, and measures the waits that have ended.
    pub(super) fn note(&self, jobs: &[JobView], now: Instant) {
        for waited in self.ended(jobs, now) {
            metrics::histogram!("stevedore_load_phase_seconds", "phase" => "waiting").record(waited);
        }
    }

    fn ended(&self, jobs: &[JobView], now: Instant) -> Vec<Duration> {
        let waiting = jobs.iter().filter(|job| job.running == 0 && !job.pending.is_empty());
        let waiting: HashSet<JobId> = waiting.map(|job| job.job).collect();
        let mut since = self.0.lock();
        let ended: Vec<JobId> = since.keys().filter(|job| !waiting.contains(job)).copied().collect();
        let waited = ended.iter().filter_map(|job| since.remove(job)).map(|from| now - from).collect();
        for job in waiting {
            since.entry(job).or_insert(now);
        }
        waited
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use stevedore_types::ids::SliceIndex;
    use stevedore_types::worker_group::WorkerGroup;

    use super::*;

    #[test]
    fn a_wait_ends_with_the_first_slice_that_runs() {
        let job = |running, pending: u32| JobView {
            job: JobId(uuid::Uuid::nil()),
            group: WorkerGroup::default(),
            is_background: false,
            is_small: false,
            running,
            pending: (0..pending).map(SliceIndex).collect(),
            failed: BTreeMap::new(),
        };
        let waits = Waits::default();
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        assert!(waits.ended(&[job(0, 3)], at(0)).is_empty());
        assert!(waits.ended(&[job(0, 3)], at(2)).is_empty());
        assert_eq!(waits.ended(&[job(1, 2)], at(5)), [Duration::from_secs(5)]);
        assert!(waits.ended(&[job(0, 0)], at(6)).is_empty());
    }
}
