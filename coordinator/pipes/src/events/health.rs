//! Tracks whether a queue's receiver works, and decides when to report it.

use stevedore_state::event_sources::SourceStatus;
use stevedore_types::Error;
use stevedore_types::clock::UnixMillis;

/// An unchanged state is reported at this interval, so that an idle queue adds little to the Raft log.
const HEARTBEAT_MS: i64 = 60_000;
/// An error expires if it does not recur, because its step runs only when there are messages.
const ERROR_LIFETIME_MS: i64 = 120_000;

#[derive(Clone, Copy)]
pub(super) enum Step {
    Receive,
    Deliver,
    Delete,
}

#[derive(Default)]
pub(super) struct Health {
    /// By step, so that successful polls do not hide that deleting fails.
    errors: [Option<(UnixMillis, String)>; 3],
    last_poll_ms: Option<UnixMillis>,
    /// The time and the error of the last report.
    reported: Option<(UnixMillis, Option<String>)>,
}

impl Health {
    /// Unknown until the first poll ends.
    pub(super) fn is_up(&self) -> Option<bool> {
        self.reported.as_ref().map(|(_, error)| error.is_none())
    }

    /// Records the result of a step. Returns a status if one is due.
    pub(super) fn observe(
        &mut self,
        now_ms: UnixMillis,
        step: Step,
        error: Option<&Error>,
    ) -> Option<SourceStatus> {
        self.errors[step as usize] = error.map(|error| (now_ms, error.to_string()));
        if let (Step::Receive, None) = (step, error) {
            self.last_poll_ms = Some(now_ms);
        }
        let current = self.errors.iter().flatten().find(|(at_ms, _)| now_ms - at_ms < ERROR_LIFETIME_MS);
        let error = current.map(|(_, message)| message.clone());
        if self
            .reported
            .as_ref()
            .is_some_and(|(at_ms, known)| *known == error && now_ms - at_ms < HEARTBEAT_MS)
        {
            return None;
        }
        self.reported = Some((now_ms, error.clone()));
        Some(SourceStatus { last_poll_ms: self.last_poll_ms, error, ..SourceStatus::default() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_and_heartbeats_are_reported() {
        let (mut health, denied) = (Health::default(), Error::denied("denied"));
        for (second, step, error, reports_failure) in [
            (0, Step::Receive, None, Some(false)),
            (20, Step::Receive, None, None),
            (21, Step::Delete, Some(&denied), Some(true)),
            (40, Step::Receive, None, None),
            (100, Step::Receive, None, Some(true)),
            (141, Step::Receive, None, Some(false)),
            (142, Step::Receive, Some(&denied), Some(true)),
            (143, Step::Receive, None, Some(false)),
        ] {
            let status = health.observe(second * 1_000, step, error);
            assert_eq!(status.map(|status| status.error.is_some()), reports_failure, "{second}");
        }
    }
}
