//! Decides whether and when to retry a failed request. Sends nothing itself.
//!
//! Requests to a throttling or unavailable store are retried until a time budget is spent, after the delay in Retry-After or else with
//! exponential backoff. Other temporary failures of the store or the network are retried only a few times. All delays have
//! jitter, so that readers do not all retry at once.

use std::time::Duration;

use chrono::{DateTime, Utc};
use http::{HeaderMap, Method, StatusCode};
use stevedore_types::backoff::Backoff;

use crate::retry_after::retry_after;
use crate::service::{Class, Service, ServiceError};

/// How long to keep retrying a busy store.
pub(crate) const BUSY_BUDGET: Duration = Duration::from_secs(90);
const MAX_PAUSE: Duration = Duration::from_secs(10);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), MAX_PAUSE).with_jitter();
const FAILURES: u32 = 4;

/// The kind of a retryable failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Failure {
    /// The store is throttling requests, and may have said how long to wait.
    Busy { retry_after: Option<Duration> },
    /// The store or the network failed.
    Broken,
}

impl Failure {
    /// Classifies a status. Returns `None` if the response is final.
    pub(crate) fn of(status: StatusCode, headers: &HeaderMap, now: DateTime<Utc>) -> Option<Self> {
        Self::of_class(ServiceError::of_body(Service::General, status, "").class, retry_after(headers, now))
    }

    /// The failure that the HTTP client below `object_store` retries. The library retries 408 and 5xx itself, and a DELETE
    /// is repeated only by its caller, which may have to check the file first.
    pub(crate) fn for_client(error: &ServiceError, method: &Method) -> Option<Self> {
        let is_left_to_caller = matches!(error.status, 408 | 500..) || method == Method::DELETE;
        Self::of_class(error.class, error.retry_after)
            .filter(|failure| *failure != Self::Broken || !is_left_to_caller)
    }

    pub(crate) fn of_class(class: Class, retry_after: Option<Duration>) -> Option<Self> {
        match class {
            Class::Throttled | Class::Unavailable => Some(Self::Busy { retry_after }),
            Class::Temporary => Some(Self::Broken),
            _ => None,
        }
    }
}

/// The attempts of one request.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Attempts {
    failed: u32,
    broken: u32,
}

impl Attempts {
    /// Returns the delay before the next attempt, or `None` to give up. `spent` is the time since the first attempt.
    pub(crate) fn pause(&mut self, failure: Failure, spent: Duration) -> Option<Duration> {
        self.failed += 1;
        let pause = BACKOFF.exponential(self.failed);
        match failure {
            Failure::Broken => {
                self.broken += 1;
                (self.broken < FAILURES).then_some(pause)
            }
            Failure::Busy { retry_after } => {
                // Wait slightly longer than requested, so that clients do not all retry at once.
                let pause = retry_after
                    .map_or(pause, |asked| asked.min(BUSY_BUDGET) + pause.min(Duration::from_millis(500)));
                (spent + pause <= BUSY_BUDGET).then_some(pause)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn answer(status: u16, retry_after: &str) -> Option<Failure> {
        let mut headers = HeaderMap::new();
        if !retry_after.is_empty() {
            headers.insert(http::header::RETRY_AFTER, retry_after.parse().unwrap());
        }
        let now = DateTime::parse_from_rfc3339("2024-05-01T10:00:00Z").unwrap().to_utc();
        Failure::of(StatusCode::from_u16(status).unwrap(), &headers, now)
    }

    #[test]
    fn only_failures_that_may_pass_are_tried_again() {
        let busy = |seconds| Some(Failure::Busy { retry_after: Some(Duration::from_secs(seconds)) });
        assert_eq!(answer(503, "7"), busy(7));
        assert_eq!(answer(429, "Wed, 01 May 2024 10:00:30 GMT"), busy(30));
        let mut headers = HeaderMap::new();
        headers.insert("ratelimit", "\"resolvers\";r=0;t=41".parse().unwrap());
        assert_eq!(Failure::of(StatusCode::TOO_MANY_REQUESTS, &headers, Utc::now()), busy(41));
        // Dates in the past and invalid values are ignored.
        assert_eq!(answer(503, "Wed, 01 May 2024 09:00:00 GMT"), Some(Failure::Busy { retry_after: None }));
        assert_eq!(answer(503, "soon"), Some(Failure::Busy { retry_after: None }));
        assert_eq!(answer(500, "7"), Some(Failure::Broken));
        for status in [200, 206, 304, 400, 401, 403, 404, 412, 416, 501] {
            assert_eq!(answer(status, "7"), None, "{status}");
        }
    }

    #[test]
    fn a_busy_store_is_asked_at_its_pace_until_the_budget_is_spent() {
        let mut attempts = Attempts::default();
        let asked = Failure::Busy { retry_after: Some(Duration::from_secs(20)) };
        let pause = attempts.pause(asked, Duration::ZERO).unwrap();
        assert!(pause >= Duration::from_secs(20) && pause < Duration::from_secs(21), "{pause:?}");
        assert_eq!(attempts.pause(asked, Duration::from_secs(80)), None);

        let mut attempts = Attempts::default();
        let mut spent = Duration::ZERO;
        let mut asked = 0;
        while let Some(pause) = attempts.pause(Failure::Busy { retry_after: None }, spent) {
            assert!(pause <= MAX_PAUSE);
            spent += pause;
            asked += 1;
        }
        assert!(spent > Duration::from_secs(60) && asked < 40, "{asked} attempts in {spent:?}");
    }

    #[test]
    fn a_broken_store_is_tried_a_few_times() {
        let mut attempts = Attempts::default();
        let tried = std::iter::from_fn(|| attempts.pause(Failure::Broken, Duration::ZERO)).count();
        assert_eq!(tried, 3);
    }
}
