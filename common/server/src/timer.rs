//! Waits and deadlines that follow a [`Clock`], and a clock that tests can advance.
//!
//! A timer runs on the machine's monotonic time plus the time that its clock has skipped. In production nothing is skipped, so
//! it behaves like `tokio::time`. `coordinator/README.md` states which waits use it.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use stevedore_types::clock::{Clock, SystemClock, UnixMillis};
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, timeout_at};

/// Longer waits are shortened to this, so that deadlines do not overflow.
const MAX_WAIT: Duration = Duration::from_secs(100 * 365 * 24 * 3_600);

#[derive(Debug, Clone)]
pub struct Timer {
    clock: Arc<dyn Clock>,
}

impl Timer {
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock }
    }

    pub fn clock(&self) -> &dyn Clock {
        &*self.clock
    }

    /// Monotonic. Compare it only with instants of the same clock: use [`Self::elapsed`], never [`Instant::elapsed`].
    pub fn now(&self) -> Instant {
        Instant::now() + self.clock.skipped()
    }

    pub fn elapsed(&self, since: Instant) -> Duration {
        self.now() - since
    }

    /// The wait starts with the call, not with the first poll.
    pub fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + Send {
        self.sleep_until(self.now() + duration.min(MAX_WAIT))
    }

    /// Waits for the time that now remains until a time of day. The clock may step meanwhile, so callers check the time again.
    pub fn sleep_until_ms(&self, at_ms: UnixMillis) -> impl Future<Output = ()> + Send {
        // In this order, a skip between the two reads shortens the wait instead of being missed.
        let start = self.now();
        let remaining_ms = at_ms.saturating_sub(self.clock.now_ms()).max(0).unsigned_abs();
        self.sleep_until(start + Duration::from_millis(remaining_ms).min(MAX_WAIT))
    }

    async fn sleep_until(&self, deadline: Instant) {
        loop {
            let skipped = self.clock.skipped();
            let Some(real_deadline) = deadline.checked_sub(skipped) else { return };
            if timeout_at(real_deadline, self.clock.wait_for_skip(skipped)).await.is_err() {
                return;
            }
        }
    }

    /// Ticks immediately, then once per period, and whenever the clock skips. Missed ticks are not repeated.
    pub fn interval(&self, period: Duration) -> Interval {
        let mut ticks = tokio::time::interval(period);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Interval { ticks, clock: self.clock.clone(), skipped: self.clock.skipped() }
    }
}

#[derive(Debug)]
pub struct Interval {
    ticks: tokio::time::Interval,
    clock: Arc<dyn Clock>,
    /// The clock's skipped time at the last tick.
    skipped: Duration,
}

impl Interval {
    /// Cancel safe.
    pub async fn tick(&mut self) {
        tokio::select! {
            _ = self.ticks.tick() => {}
            () = self.clock.wait_for_skip(self.skipped) => {}
        }
        self.skipped = self.clock.skipped();
    }
}

/// A clock that runs with the machine's clock, and skips ahead on request. Clones share their time.
#[derive(Debug, Clone, Default)]
pub struct TestClock {
    /// Oldest first.
    skips: watch::Sender<Vec<Skip>>,
}

#[derive(Debug)]
struct Skip {
    real_ms: UnixMillis,
    /// The length of this skip and all earlier ones.
    total_ms: i64,
}

fn total_ms(skips: &[Skip]) -> i64 {
    skips.last().map_or(0, |skip| skip.total_ms)
}

impl TestClock {
    /// Skips ahead, in whole milliseconds, and wakes the waits that are then due. Does not wait for their work.
    pub fn advance(&self, duration: Duration) {
        self.skips.send_modify(|skips| {
            let total_ms = total_ms(skips) + duration.as_millis() as i64;
            skips.push(Skip { real_ms: SystemClock.now_ms(), total_ms });
        });
    }
}

impl Clock for TestClock {
    fn now_ms(&self) -> UnixMillis {
        let skips = self.skips.borrow();
        SystemClock.now_ms() + total_ms(&skips)
    }

    fn skipped(&self) -> Duration {
        Duration::from_millis(total_ms(&self.skips.borrow()).unsigned_abs())
    }

    fn wait_for_skip(&self, skipped: Duration) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(async move {
            // The channel stays open, since `self` is a sender.
            let _ =
                self.skips.subscribe().wait_for(|skips| total_ms(skips) > skipped.as_millis() as i64).await;
        })
    }

    fn to_clock_ms(&self, real_ms: UnixMillis) -> UnixMillis {
        let skips = self.skips.borrow();
        let earlier = skips.partition_point(|skip| skip.real_ms <= real_ms);
        real_ms.saturating_add(total_ms(&skips[..earlier]))
    }

    fn to_real_ms(&self, clock_ms: UnixMillis) -> UnixMillis {
        let skips = self.skips.borrow();
        let earlier = skips.partition_point(|skip| skip.real_ms + skip.total_ms <= clock_ms);
        let real_ms = clock_ms.saturating_sub(total_ms(&skips[..earlier]));
        // All times within a skip passed at the moment of that skip.
        skips.get(earlier).map_or(real_ms, |next| real_ms.min(next.real_ms))
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use stevedore_types::clock::{DAY_MS, ManualClock};
    use tokio::time::timeout;

    use super::*;

    const DAY: Duration = Duration::from_secs(24 * 3_600);

    async fn is_pending(wait: impl Future) -> bool {
        timeout(Duration::from_millis(10), wait).await.is_err()
    }

    async fn ends(wait: impl Future) -> bool {
        timeout(Duration::from_secs(120), wait).await.is_ok()
    }

    #[tokio::test]
    async fn advance_wakes_only_the_sleepers_that_are_due() {
        let clock = TestClock::default();
        let timer = Timer::new(Arc::new(clock.clone()));
        let mut first = pin!(timer.sleep(DAY));
        let mut second = pin!(timer.sleep_until_ms(clock.now_ms() + 2 * DAY_MS));
        let endless = timer.sleep(Duration::MAX);
        assert!(is_pending(&mut first).await);
        clock.advance(DAY);
        assert!(ends(first).await && is_pending(&mut second).await);
        clock.advance(400 * DAY);
        assert!(ends(second).await && is_pending(endless).await);
    }

    #[tokio::test]
    async fn wall_clock_step_does_not_end_a_wait() {
        let clock = ManualClock::at(0);
        let timer = Timer::new(Arc::new(clock.clone()));
        let wait = timer.sleep_until_ms(DAY_MS);
        clock.advance_ms(2 * DAY_MS);
        assert!(is_pending(wait).await);
    }

    #[tokio::test]
    async fn interval_ticks_once_per_skip() {
        let clock = TestClock::default();
        let mut interval = Timer::new(Arc::new(clock.clone())).interval(DAY);
        assert!(ends(interval.tick()).await);
        clock.advance(10 * DAY);
        assert!(ends(interval.tick()).await && is_pending(interval.tick()).await);
    }

    #[test]
    fn timestamps_convert_across_skips() {
        let skips = vec![Skip { real_ms: 10, total_ms: 100 }, Skip { real_ms: 20, total_ms: 300 }];
        let clock = TestClock { skips: watch::Sender::new(skips) };
        assert_eq!([9, 10, 15, 25].map(|ms| clock.to_clock_ms(ms)), [9, 110, 115, 325]);
        assert_eq!([9, 50, 115, 200, 325].map(|ms| clock.to_real_ms(ms)), [9, 10, 15, 20, 25]);
    }
}
