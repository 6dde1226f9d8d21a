//! Lets the requests that a store has throttled take turns, and tells such a wait from a store that does not respond.
//!
//! A store that admits only so many requests has room for another when it has served one. So each success ends the pause of
//! the request that has waited longest. This at most doubles the requests that the store serves; without successes, only the
//! backoff of `retry.rs` applies.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::retry::Failure;

const MIN_PAUSE: Duration = Duration::from_millis(50);
const TICK: Duration = Duration::from_millis(100);

tokio::task_local! {
    /// The store that has throttled the request of [`timeout_unless_throttled`]. `object_store` has no way to pass this up.
    static THROTTLED_BY: Arc<OnceLock<Arc<Turns>>>;
}

/// Shared by the requests of one client.
#[derive(Debug, Default)]
pub(crate) struct Turns {
    next: Notify,
    last_success: Mutex<Option<Instant>>,
}

impl Turns {
    pub(crate) fn record_success(&self) {
        *self.last_success.lock() = Some(Instant::now());
        self.next.notify_one();
    }

    /// Waits before a retry, for `pause` at most.
    pub(crate) async fn wait(self: &Arc<Self>, failure: Failure, pause: Duration) {
        if matches!(failure, Failure::Busy { .. }) {
            // Most requests have no such timeout.
            let _ = THROTTLED_BY.try_with(|store| store.set(Arc::clone(self)));
        }
        let turn = async {
            if failure != (Failure::Busy { retry_after: None }) {
                return std::future::pending().await;
            }
            tokio::time::sleep(MIN_PAUSE).await;
            self.next.notified().await;
        };
        let _ = tokio::time::timeout(pause, turn).await;
    }

    fn has_success_within(&self, period: Duration) -> bool {
        self.last_success.lock().is_some_and(|time| time.elapsed() < period)
    }
}

/// Returns `None` if `request` has no result after `limit`. A request that the store has throttled gets more time while the
/// store serves others, until its retries end.
pub async fn timeout_unless_throttled<F: Future>(limit: Duration, request: F) -> Option<F::Output> {
    let throttled_by: Arc<OnceLock<Arc<Turns>>> = Arc::default();
    let expired = async {
        sleep_while_polled(limit).await;
        while throttled_by.get().is_some_and(|turns| turns.has_success_within(limit)) {
            tokio::time::sleep(TICK).await;
        }
    };
    tokio::select! {
        biased;
        result = THROTTLED_BY.scope(Arc::clone(&throttled_by), request) => Some(result),
        () = expired => None,
    }
}

/// Counts only the time during which the caller is polled, because its request makes no progress otherwise.
async fn sleep_while_polled(duration: Duration) {
    for _ in 0..duration.as_millis() / TICK.as_millis() {
        tokio::time::sleep(TICK).await;
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    const THROTTLED: Failure = Failure::Busy { retry_after: None };
    const HOUR: Duration = Duration::from_secs(3_600);

    #[tokio::test]
    async fn a_success_ends_the_pause_of_one_request_that_was_given_no_time() {
        let turns = Arc::<Turns>::default();
        let failures = [Failure::Busy { retry_after: Some(HOUR) }, Failure::Broken, THROTTLED, THROTTLED];
        let mut waits = failures.map(|failure| turns.wait(failure, HOUR).boxed());
        for _ in 0..2 {
            assert!(waits.iter_mut().all(|wait| wait.now_or_never().is_none()));
            tokio::time::sleep(2 * MIN_PAUSE).await;
        }
        turns.record_success();
        assert_eq!(waits.map(|wait| wait.now_or_never().is_some()), [false, false, true, false]);
    }

    #[tokio::test]
    async fn only_a_throttled_request_to_a_store_that_serves_others_outlasts_its_timeout() {
        let pause = 6 * TICK;
        let throttled = Failure::Busy { retry_after: Some(pause) };
        for (failure, serves_others, outlasts) in
            [(throttled, true, true), (throttled, false, false), (Failure::Broken, true, false)]
        {
            let turns = Arc::<Turns>::default();
            if serves_others {
                *turns.last_success.lock() = Some(Instant::now() + HOUR);
            }
            let request = turns.wait(failure, if outlasts { pause } else { HOUR });
            assert_eq!(timeout_unless_throttled(TICK, request).await.is_some(), outlasts, "{failure:?}");
        }
    }
}
