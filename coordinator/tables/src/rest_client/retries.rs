//! Decides whether and when a failed request to a catalog is sent again.

use std::time::Duration;

use stevedore_storage::service::Class;
use stevedore_types::backoff::Backoff;

use super::http::{Failure, MAX_WAIT, is_outage};

const MIN_PAUSE: Duration = Duration::from_millis(100);
const BACKOFF: Backoff = Backoff::new(MIN_PAUSE, Duration::from_secs(10)).with_jitter();
const MAX_FAILED_READS: u32 = 4;
/// A request that is refused for now is repeated until this time has passed, or it has been refused too often.
const REFUSAL_BUDGET: Duration = Duration::from_secs(45);
const MAX_REFUSALS: u32 = 30;

#[derive(Default)]
pub(super) struct Retries {
    failed_reads: u32,
    refusals: u32,
}

impl Retries {
    /// Returns `None` to give up. `spent` is the time since the first attempt.
    pub(super) fn pause(&mut self, failure: &Failure, is_read: bool, spent: Duration) -> Option<Duration> {
        if !is_outage(&failure.error) || failure.retry_after > Some(MAX_WAIT) {
            return None;
        }
        if is_read && failure.class != Some(Class::Throttled) {
            self.failed_reads += 1;
            return (self.failed_reads < MAX_FAILED_READS).then(|| BACKOFF.exponential(self.failed_reads));
        }
        self.refusals += 1;
        // The transport waits for Retry-After.
        let pause = BACKOFF.exponential(if failure.retry_after.is_some() { 1 } else { self.refusals });
        (failure.is_refused && self.refusals < MAX_REFUSALS && spent < REFUSAL_BUDGET).then_some(pause)
    }
}
