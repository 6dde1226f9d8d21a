//! The live progress of running slices, which supplements the totals that the state has accepted.
//!
//! It is held only in the leader's memory, and losing it is harmless. It is summed per job over the running attempts. Other
//! coordinators request it from the leader. JobService and `system.jobs` both show the totals that are computed here.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use stevedore_cluster::peers::Progress;
use stevedore_cluster::replica::Replica;
use stevedore_proto::v1;
use stevedore_server::http_port::Metrics;
use stevedore_state::jobs::{self, Job, JobPhase};
use stevedore_state::view::ReadView;
use stevedore_status::progress::{percent, seconds_left};
use stevedore_types::Result;
use stevedore_types::ids::{AttemptKey, JobId};

/// Each load is a separate metric series, so only the oldest long-running loads get one.
const MEASURED_LOADS: usize = 20;
const LONG_MS: i64 = 5_000;
const ROUNDS_PER_PAGE: u32 = 600;

/// An attempt is removed after this time without progress. Those of cancelled jobs and lost workers end without a report.
const MAX_SILENCE: Duration = Duration::from_secs(3_600);

/// Progress by attempt.
#[derive(Debug, Default)]
pub struct ProgressBoard {
    attempts: Mutex<HashMap<AttemptKey, (Progress, Instant)>>,
}

impl ProgressBoard {
    /// Records the progress that an attempt reports.
    pub fn note(&self, attempt: AttemptKey, progress: Progress) {
        let (mut attempts, now) = (self.attempts.lock(), Instant::now());
        if attempts.insert(attempt, (progress, now)).is_none() {
            attempts.retain(|_, (_, noted)| now - *noted < MAX_SILENCE);
        }
    }

    /// Removes an attempt that has ended. Its results are now in the state.
    pub fn forget(&self, attempt: AttemptKey) {
        self.attempts.lock().remove(&attempt);
    }

    /// The sums over a job's running attempts.
    pub fn of_job(&self, job: JobId) -> Progress {
        let attempts = self.attempts.lock();
        attempts.iter().filter(|(attempt, _)| attempt.slice.job == job).fold(
            Progress::default(),
            |sum, (_, (one, _))| Progress {
                files: sum.files + one.files,
                rows: sum.rows + one.rows,
                bytes: sum.bytes + one.bytes,
                errors: sum.errors + one.errors,
                scanned: sum.scanned.into_iter().chain(one.scanned).reduce(|a, b| a + b),
            },
        )
    }
}

/// Provides the progress of jobs on any coordinator.
#[derive(Clone)]
pub struct LiveProgress {
    board: Arc<ProgressBoard>,
    replica: Replica,
}

impl LiveProgress {
    /// `board` has data only while this node is the leader.
    pub fn new(board: Arc<ProgressBoard>, replica: Replica) -> Self {
        Self { board, replica }
    }

    /// The sums over a job's running attempts; zeros if no leader responds in time.
    pub async fn of_job(&self, job: JobId) -> Progress {
        match self.replica.leader() {
            Some(leader) if leader != self.replica.id() => {
                self.replica.peers().job_progress(leader, job).await.unwrap_or_default()
            }
            _ => self.board.of_job(job),
        }
    }

    /// What the state has accepted of a job, plus what its running attempts report.
    pub async fn totals(&self, job: &Job) -> v1::Progress {
        let live = match job.phase {
            JobPhase::Running => self.of_job(job.id).await,
            _ => Progress::default(),
        };
        let done = job.phase.is_committed();
        let bytes_done = (job.accepted_bytes + live.bytes).min(job.bytes);
        let of_slices =
            |running: f64| ((f64::from(job.accepted_slices) + running) / f64::from(job.slices)).min(1.0);
        v1::Progress {
            fraction: match job.bytes {
                _ if done => Some(1.0),
                0 => live.scanned.or((job.accepted_slices > 0).then_some(0.0)).map(of_slices),
                total => Some(bytes_done as f64 / total as f64),
            },
            files_total: u64::from(job.files),
            files_done: u64::from(job.accepted_parts)
                .max(if done { u64::from(job.files) } else { 0 })
                .min(u64::from(job.files))
                .saturating_add(live.files)
                .min(u64::from(job.files)),
            rows: job.rows + live.rows,
            bytes_total: job.bytes,
            bytes_done,
            errors: job.errors + live.errors,
        }
    }
}

/// Exports the progress of long-running loads to Prometheus while this node is the leader. Never returns.
pub async fn measure(live: LiveProgress, page: Metrics) {
    let mut rounds = tokio::time::interval(Duration::from_secs(1));
    rounds.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        for _ in 0..ROUNDS_PER_PAGE {
            rounds.tick().await;
            for job in long_loads(&live.replica).unwrap_or_default() {
                let ratio = live.totals(&job).await.fraction.unwrap_or_default();
                metrics::gauge!("stevedore_load_progress_ratio", "job_id" => job.id.to_string()).set(ratio);
            }
        }
        // Only rendering drops the series of ended loads, and there may be no scraper to trigger it.
        page();
    }
}

fn long_loads(replica: &Replica) -> Result<Vec<Job>> {
    let (view, mut loads) = (replica.local(), Vec::new());
    for id in if replica.is_leader() { jobs::live_jobs(&*view)? } else { Vec::new() } {
        match jobs::job(&*view, id)? {
            Some(job) if loads.len() == MEASURED_LOADS || replica.now_ms() - job.created_on_ms < LONG_MS => {
                break;
            }
            job => loads.extend(job.filter(|job| job.bytes > 0)),
        }
    }
    Ok(loads)
}

/// The phase to show to users. An append-only job commits directly from Running, so it is shown as committing while it
/// waits for its commit.
pub fn display_phase(view: &dyn ReadView, job: &Job) -> Result<JobPhase> {
    let is_done = job.phase == JobPhase::Running && job.all_accepted();
    let waits = is_done && jobs::job_columns(view, job.id)?.is_none();
    Ok(if waits { JobPhase::Committing } else { job.phase })
}

/// Shown in place of the phase if the outcome of a commit to an external catalog cannot be determined.
pub(crate) const IN_DOUBT: &str = "in_doubt";

pub fn phase_name(job: &Job, phase: JobPhase) -> &'static str {
    if job.doubt().is_some() { IN_DOUBT } else { phase.as_str() }
}

/// A job's progress and speed. Unknown values are `None`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pace {
    /// The percentage of input bytes.
    pub percent: Option<u64>,
    pub rows_per_second: Option<u64>,
    pub bytes_per_second: Option<u64>,
    /// The time until the input is fully read, at the average rate so far; rounded up.
    pub seconds_left: Option<u64>,
}

impl Pace {
    pub fn of(phase: JobPhase, totals: &v1::Progress, elapsed_ms: u64) -> Self {
        let is_reading = phase == JobPhase::Running && elapsed_ms > 0;
        let left = |done| seconds_left(done, Duration::from_millis(elapsed_ms));
        Self {
            percent: if phase.is_committed() { Some(100) } else { totals.fraction.map(percent) },
            rows_per_second: scaled(totals.rows, 1_000, elapsed_ms),
            bytes_per_second: scaled(totals.bytes_done, 1_000, elapsed_ms).filter(|_| totals.bytes_total > 0),
            seconds_left: totals.fraction.filter(|_| is_reading).and_then(left),
        }
    }
}

/// `amount * times / per`; `None` if `per` is 0 or the result does not fit.
fn scaled(amount: u64, times: u64, per: u64) -> Option<u64> {
    u64::try_from((u128::from(amount) * u128::from(times)).checked_div(u128::from(per))?).ok()
}

#[cfg(test)]
mod tests {
    use stevedore_types::ids::{Attempt, SliceIndex, SliceKey};

    use super::*;

    fn pace(phase: JobPhase, bytes_done: u64, bytes_total: u64, elapsed_ms: u64) -> [Option<u64>; 4] {
        let fraction = (bytes_total > 0).then(|| bytes_done as f64 / bytes_total as f64);
        let totals = v1::Progress { rows: 50, bytes_done, bytes_total, fraction, ..Default::default() };
        let pace = Pace::of(phase, &totals, elapsed_ms);
        [pace.percent, pace.rows_per_second, pace.bytes_per_second, pace.seconds_left]
    }

    #[test]
    fn the_time_left_follows_from_the_rate_so_far() {
        assert_eq!(pace(JobPhase::Running, 200, 800, 2_000), [25, 25, 100, 6].map(Some));
        assert_eq!(pace(JobPhase::Running, 799, 800, 1_000), [99, 50, 799, 1].map(Some));
        assert_eq!(pace(JobPhase::Running, 1 << 60, 1 << 61, 1_000), [50, 50, 1 << 60, 1].map(Some));
    }

    #[test]
    fn no_time_left_is_guessed_without_a_rate_or_after_the_end() {
        assert_eq!(pace(JobPhase::Running, 0, 800, 1_000), [Some(0), Some(50), Some(0), None]);
        assert_eq!(pace(JobPhase::Running, 4, 800, 1_000), [Some(0), Some(50), Some(4), None]);
        assert_eq!(pace(JobPhase::Running, 200, 800, 0), [Some(25), None, None, None]);
        assert_eq!(pace(JobPhase::Running, 0, 0, 1_000), [None, Some(50), None, None]);
        assert_eq!(pace(JobPhase::Cancelled, 200, 800, 1_000), [Some(25), Some(50), Some(200), None]);
        assert_eq!(pace(JobPhase::Committed, 0, 0, 1_000), [Some(100), Some(50), None, None]);
        assert_eq!(pace(JobPhase::Committed, 800, 800, 1_000), [Some(100), Some(50), Some(800), None]);
    }

    #[test]
    fn whole_percents_are_exact() {
        for done in 0..=100 {
            assert_eq!(pace(JobPhase::Running, done, 100, 1_000)[0], Some(done));
        }
    }

    #[test]
    fn a_jobs_progress_is_the_sum_of_its_running_attempts() {
        let board = ProgressBoard::default();
        let job = JobId(uuid::Uuid::nil());
        let attempt = |n| AttemptKey { slice: SliceKey { job, slice: SliceIndex(n) }, attempt: Attempt(1) };
        board.note(attempt(0), Progress { rows: 5, ..Progress::default() });
        board.note(attempt(0), Progress { rows: 7, ..Progress::default() });
        board.note(attempt(1), Progress { rows: 1, ..Progress::default() });
        assert_eq!(board.of_job(job).rows, 8);
        board.forget(attempt(0));
        assert_eq!(board.of_job(job).rows, 1);
    }
}
