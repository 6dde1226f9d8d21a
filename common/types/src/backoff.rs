//! Computes the delays between retries. The caller decides whether to retry, and waits.

use std::time::Duration;

use rand::RngExt;

/// A delay that grows from `min` to `max`.
#[derive(Debug, Clone, Copy)]
pub struct Backoff {
    min: Duration,
    max: Duration,
    factor: u32,
    has_jitter: bool,
}

impl Backoff {
    /// With a factor of 2 and no jitter. If `max` is less than `min`, every delay is `max`.
    pub const fn new(min: Duration, max: Duration) -> Self {
        Self { min, max, factor: 2, has_jitter: false }
    }

    /// Without a maximum, for callers that stop retrying.
    pub const fn unbounded(min: Duration) -> Self {
        Self::new(min, Duration::MAX)
    }

    #[must_use]
    pub const fn with_factor(self, factor: u32) -> Self {
        Self { factor, ..self }
    }

    /// Shortens each delay at random by up to half, so that callers do not all retry at once.
    #[must_use]
    pub const fn with_jitter(self) -> Self {
        Self { has_jitter: true, ..self }
    }

    /// `min` multiplied by the factor `steps` times.
    pub fn exponential(&self, steps: u32) -> Duration {
        self.limit(self.min.saturating_mul(self.factor.saturating_pow(steps)))
    }

    /// The exponential delay that follows `previous`, which is zero at first.
    pub fn after(&self, previous: Duration) -> Duration {
        self.limit(previous.saturating_mul(self.factor))
    }

    /// `min` for each failure.
    pub fn linear(&self, failures: u32) -> Duration {
        self.limit(self.min.saturating_mul(failures))
    }

    /// A fraction of the time since the first failure, for callers that do not count attempts.
    pub fn proportional(&self, elapsed: Duration, divisor: u32) -> Duration {
        self.limit(elapsed / divisor)
    }

    fn limit(&self, delay: Duration) -> Duration {
        let delay = delay.max(self.min).min(self.max);
        if self.has_jitter { rand::rng().random_range(delay / 2..=delay) } else { delay }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const BACKOFF: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(60));

    #[test]
    fn exponential_delays_stop_at_the_maximum() {
        let delays = |backoff: Backoff| [0, 1, 2, 5, u32::MAX].map(|n| backoff.exponential(n).as_secs());
        assert_eq!(delays(BACKOFF), [2, 4, 8, 60, 60]);
        assert_eq!(delays(BACKOFF.with_factor(4)), [2, 8, 32, 60, 60]);
    }

    #[test]
    fn next_delay_doubles_the_previous_one() {
        assert_eq!([0, 2, 5, 60].map(|n| BACKOFF.after(n * SECOND).as_secs()), [2, 4, 10, 60]);
        assert_eq!(Backoff::unbounded(SECOND).after(Duration::MAX), Duration::MAX);
        assert_eq!(Backoff::new(2 * SECOND, SECOND).after(Duration::ZERO), SECOND);
    }

    #[test]
    fn linear_and_proportional_delays_stay_within_bounds() {
        assert_eq!([1, 3, u32::MAX].map(|n| BACKOFF.linear(n).as_secs()), [2, 6, 60]);
        assert_eq!([0, 40, 999].map(|n| BACKOFF.proportional(n * SECOND, 4).as_secs()), [2, 10, 60]);
    }

    #[test]
    fn jitter_shortens_a_delay_by_at_most_half() {
        let delays: Vec<_> = (0..100).map(|_| BACKOFF.with_jitter().exponential(10)).collect();
        assert!(delays.iter().all(|delay| (30 * SECOND..=60 * SECOND).contains(delay)));
        assert!(delays.iter().any(|delay| *delay != delays[0]));
    }
}
