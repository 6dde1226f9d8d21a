//! Makes jobs wait, with backoff, while the warehouse or an external catalog is unavailable.
//!
//! Such failures do not count as attempts of a slice or a step. The waiting times are kept only in memory, so a new leader
//! restarts them.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stevedore_cluster::warehouse_health::{Outage, Probe, WarehouseHealth};
use stevedore_state::jobs::{Job, JobPhase};
use stevedore_tables::rest_client::is_outage;
use stevedore_types::backoff::Backoff;
use stevedore_types::ids::JobId;
use stevedore_types::{Error, ErrorKind};
use tokio::time::Instant;

/// How long a job waits for the warehouse unless configured otherwise.
pub const DEFAULT_WAIT: Duration = Duration::from_secs(300);
/// Denied access rarely ends without an operator, so jobs wait only this fraction of the time for it.
const DENIED_DIVISOR: u32 = 5;
const MIN_PAUSE: Duration = Duration::from_millis(250);
const MAX_PAUSE: Duration = Duration::from_secs(5);

/// What to do about a failure.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The warehouse did not cause it.
    Unrelated,
    /// Try again after this pause.
    Retry(Duration),
    /// Abort the job with this error.
    GiveUp(Error),
}

struct Waiting {
    /// The job's phase and accepted slices at `since`. Progress restarts the wait.
    progress: (JobPhase, u32),
    since: Instant,
    retry_at: Instant,
    error: Error,
}

pub struct Outages {
    health: Arc<WarehouseHealth>,
    max_wait: Duration,
    waiting: Mutex<HashMap<JobId, Waiting>>,
}

impl Outages {
    pub fn new(health: Arc<WarehouseHealth>, max_wait: Duration) -> Self {
        Self { health, max_wait, waiting: Mutex::default() }
    }

    /// Decides how to handle a job's failure. This may probe the warehouse.
    pub(super) async fn classify_failure(&self, job: &Job, error: &Error) -> Verdict {
        use ErrorKind::{Internal, PermissionDenied, Storage, Unavailable};
        if !matches!(error.kind(), Storage | Unavailable | PermissionDenied | Internal) {
            return Verdict::Unrelated;
        }
        let outage = if is_outage(error) { None } else { self.health.check(Probe::Write).await };
        let is_known = outage.is_some() || is_outage(error) || self.health.may_have_caused(error);
        if self.max_wait.is_zero() || !is_known {
            return Verdict::Unrelated;
        }
        let (now, progress) = (self.health.timer().now(), (job.phase, job.accepted_slices));
        let start = || Waiting { progress, since: now, retry_at: now, error: error.clone() };
        let mut waiting = self.waiting.lock();
        let waiting = waiting.entry(job.id).or_insert_with(start);
        if waiting.progress != progress {
            *waiting = start();
        }
        let verdict = decide(self.max_wait, now - waiting.since, outage.as_ref(), error, now);
        if let Verdict::Retry(pause) = verdict {
            waiting.retry_at = now + pause;
        }
        verdict
    }

    /// The error with which a job began to wait, if it has made no progress since.
    pub(super) fn cause_of_wait(&self, job: &Job) -> Option<Error> {
        let waiting = self.waiting.lock();
        let Waiting { error, .. } =
            waiting.get(&job.id).filter(|waiting| waiting.progress == (job.phase, job.accepted_slices))?;
        let what = unavailable_service(error);
        Some(error.clone().context(format!("job {} is waiting for the {what}", job.id)))
    }

    /// Whether the job's slices must not start yet.
    pub(super) fn is_paused(&self, job: JobId) -> bool {
        self.waiting.lock().get(&job).is_some_and(|waiting| self.health.timer().now() < waiting.retry_at)
    }

    pub(super) fn retain(&self, is_live: impl Fn(&JobId) -> bool) {
        self.waiting.lock().retain(|job, _| is_live(job));
    }
}

fn unavailable_service(error: &Error) -> &'static str {
    if is_outage(error) { "catalog" } else { "warehouse" }
}

fn decide(
    max_wait: Duration,
    waited: Duration,
    outage: Option<&Outage>,
    error: &Error,
    now: Instant,
) -> Verdict {
    let (waited, max_wait) = match outage {
        // Counted from the start of the outage, so that later statements report wrong keys immediately.
        Some(outage) if outage.error.kind() == ErrorKind::PermissionDenied => {
            (now - outage.since, max_wait / DENIED_DIVISOR)
        }
        _ => (waited, max_wait),
    };
    if waited < max_wait {
        return Verdict::Retry(Backoff::new(MIN_PAUSE, MAX_PAUSE).proportional(waited, 4));
    }
    let what = unavailable_service(error);
    let error = error.clone().context(format!("the {what} has been unavailable for {} s", waited.as_secs()));
    Verdict::GiveUp(error.hint("nothing was changed; check `stevedore status`, then run the statement again"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn seconds(count: u64) -> Duration {
        Duration::from_secs(count)
    }

    #[test]
    fn backoff_grows_until_the_timeout() {
        let after = |waited| {
            decide(DEFAULT_WAIT, seconds(waited), None, &Error::unavailable("no route"), Instant::now())
        };
        assert_eq!([after(0), after(8), after(299)], [MIN_PAUSE, seconds(2), MAX_PAUSE].map(Verdict::Retry));
        let expected = "the warehouse has been unavailable for 300 s: no route";
        assert!(matches!(after(300), Verdict::GiveUp(error) if error.to_string().contains(expected)));
    }

    #[test]
    fn denied_access_is_awaited_for_a_fifth_of_the_time_from_its_start() {
        let error = Error::denied("unknown access key");
        let outage = Outage { since: Instant::now() - seconds(20), error: error.clone() };
        let verdict =
            |max_wait| decide(seconds(max_wait), Duration::ZERO, Some(&outage), &error, Instant::now());
        assert!(matches!((verdict(3_000), verdict(100)), (Verdict::Retry(_), Verdict::GiveUp(_))));
    }
}
