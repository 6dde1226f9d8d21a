//! Which message one webhook is sent next, and when. Pure logic.
//!
//! A message that fails has its own backoff, so it holds up no other. Only failures of different messages in a row suggest that
//! the webhook is down, and they pause the whole lane.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use stevedore_state::problems::DeliveryFailure;
use stevedore_types::backoff::Backoff;
use stevedore_types::clock::UnixMillis;

use super::backlog::{Source, Waiting};
use super::response::Failure;

const MESSAGE_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(300));
const LANE_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
/// A failure with an unchanged reason is recorded at most this often.
const RECORD_INTERVAL_MS: i64 = 60_000;

/// The creation time and version of an integration. `None` if it does not exist.
pub(super) type Version = Option<(UnixMillis, u64)>;

/// Has an index into the waiting messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Send(usize),
    Expire(usize),
}

#[derive(Default)]
struct Retry {
    failures: u32,
    due_ms: UnixMillis,
}

#[derive(Default)]
pub(super) struct Lane {
    version: Version,
    paused_until_ms: UnixMillis,
    retries: HashMap<Source, Retry>,
    /// The messages that have failed since the last success.
    failed_in_a_row: HashSet<Source>,
    /// The messages that wait for the integration to be altered.
    refused: HashSet<Source>,
    last_refusal: String,
}

impl Lane {
    /// Forgets all failures if the integration was altered.
    pub(super) fn follow_version(&mut self, version: Version) {
        if self.version != version {
            *self = Self { version, ..Self::default() };
        }
    }

    /// Forgets the messages that have left the backlog.
    pub(super) fn keep_only(&mut self, waiting: &[Waiting]) {
        let sources: HashSet<&Source> = waiting.iter().map(|message| &message.source).collect();
        self.retries.retain(|source, _| sources.contains(source));
        self.failed_in_a_row.retain(|source| sources.contains(source));
        self.refused.retain(|source| sources.contains(source));
    }

    /// `waiting` is sorted, oldest first.
    pub(super) fn next_step(&self, waiting: &[Waiting], now_ms: UnixMillis) -> Option<Step> {
        if let Some(index) = waiting.iter().position(|message| self.has_expired(message, now_ms)) {
            return Some(Step::Expire(index));
        }
        if now_ms < self.paused_until_ms {
            return None;
        }
        let mut due = waiting.iter().enumerate().filter(|(_, message)| self.is_due(&message.source, now_ms));
        let chosen = if self.failed_in_a_row.is_empty() {
            due.next()
        } else {
            // Attempts are scarce now, and old messages that always fail must not take them all.
            due.min_by_key(|(_, message)| self.retries.get(&message.source).map_or(0, |retry| retry.failures))
        };
        chosen.map(|(index, _)| Step::Send(index))
    }

    /// Age alone discards nothing: the cluster may have been down, and not the webhook.
    fn has_expired(&self, message: &Waiting, now_ms: UnixMillis) -> bool {
        message.expires_on_ms.is_some_and(|expires_on_ms| expires_on_ms < now_ms)
            && (!self.failed_in_a_row.is_empty()
                || self.retries.contains_key(&message.source)
                || self.refused.contains(&message.source))
    }

    fn is_due(&self, source: &Source, now_ms: UnixMillis) -> bool {
        !self.refused.contains(source) && self.retries.get(source).is_none_or(|retry| retry.due_ms <= now_ms)
    }

    pub(super) fn on_success(&mut self) {
        self.failed_in_a_row.clear();
    }

    pub(super) fn on_failure(&mut self, source: Source, failure: &Failure, now_ms: UnixMillis) {
        self.paused_until_ms = now_ms + failure.retry_after_ms;
        if failure.is_refusal {
            self.refused.insert(source);
            self.last_refusal.clone_from(&failure.reason);
            return;
        }
        self.postpone(source, now_ms);
        self.failed_in_a_row.insert(source);
        if let Some(steps) = self.failed_in_a_row.len().checked_sub(2) {
            let pause = LANE_BACKOFF.exponential(u32::try_from(steps).unwrap_or(u32::MAX));
            self.paused_until_ms = self.paused_until_ms.max(later(now_ms, pause));
        }
    }

    pub(super) fn postpone(&mut self, source: Source, now_ms: UnixMillis) {
        let retry = self.retries.entry(source).or_default();
        retry.failures += 1;
        retry.due_ms = later(now_ms, MESSAGE_BACKOFF.exponential(retry.failures));
    }

    /// The failure that a success must not clear, because a refused message still waits.
    pub(super) fn lasting_failure(&self) -> Option<&str> {
        (!self.refused.is_empty()).then_some(self.last_refusal.as_str())
    }
}

fn later(now_ms: UnixMillis, wait: Duration) -> UnixMillis {
    now_ms.saturating_add(i64::try_from(wait.as_millis()).unwrap_or(i64::MAX))
}

/// Whether an outcome is worth a command. `reason` is `None` for a success.
pub(super) fn is_news(recorded: Option<&DeliveryFailure>, reason: Option<&str>, now_ms: UnixMillis) -> bool {
    match (recorded, reason) {
        (Some(recorded), Some(reason)) => {
            recorded.error != reason || now_ms - recorded.last_ms >= RECORD_INTERVAL_MS
        }
        (None, None) => false,
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use stevedore_state::problems::Phase;
    use stevedore_types::clock::DAY_MS;

    use super::*;

    fn resolved(problem: u64) -> Waiting {
        Waiting {
            source: Source { problem, phase: Phase::Resolved },
            created_on_ms: 0,
            expires_on_ms: Some(DAY_MS),
        }
    }

    fn open_problem() -> Waiting {
        Waiting { source: Source { problem: 1, phase: Phase::Opened }, created_on_ms: 0, expires_on_ms: None }
    }

    fn failure(status: u16, retry_after_ms: i64) -> Failure {
        Failure::from_status(reqwest::StatusCode::from_u16(status).unwrap_or_default(), "", retry_after_ms)
    }

    #[test]
    fn the_step_after_the_first_message_has_failed() {
        for (first, status, retry_after_ms, now_ms, expected) in [
            (resolved(0), 500, 0, 0, Some(Step::Send(1))),
            (resolved(0), 429, 30_000, 29_999, None),
            (resolved(0), 429, 30_000, 30_000, Some(Step::Send(1))),
            (resolved(0), 500, 0, DAY_MS + 1, Some(Step::Expire(0))),
            (open_problem(), 500, 0, DAY_MS + 1, Some(Step::Expire(1))),
            (open_problem(), 400, 0, DAY_MS + 1, Some(Step::Send(1))),
        ] {
            let mut lane = Lane::default();
            lane.on_failure(first.source, &failure(status, retry_after_ms), 0);
            assert_eq!(lane.next_step(&[first, resolved(1)], now_ms), expected, "{status} at {now_ms}");
        }
    }

    #[test]
    fn a_refused_message_waits_for_alter() {
        let mut lane = Lane::default();
        let waiting = [open_problem()];
        lane.on_failure(waiting[0].source, &failure(400, 0), 0);
        lane.on_success();
        assert_eq!(lane.lasting_failure(), Some("the webhook returned 400 Bad Request"));
        assert_eq!(lane.next_step(&waiting, 9 * DAY_MS), None);
        lane.follow_version(Some((0, 2)));
        assert_eq!(lane.next_step(&waiting, 0), Some(Step::Send(0)));
        assert_eq!(lane.lasting_failure(), None);
    }

    #[test]
    fn a_dead_webhook_is_tried_once_a_minute_and_with_different_messages() {
        let mut lane = Lane::default();
        let waiting: Vec<Waiting> = (0..500).map(resolved).collect();
        let mut tried = Vec::new();
        for now_ms in (0..3_600_000).step_by(1_000) {
            while let Some(Step::Send(index)) = lane.next_step(&waiting, now_ms) {
                lane.on_failure(waiting[index].source, &failure(503, 0), now_ms);
                tried.push(index);
            }
        }
        assert!((60..70).contains(&tried.len()), "{tried:?}");
        assert!(tried.iter().copied().eq(0..tried.len()), "{tried:?}");
        lane.on_success();
        assert_eq!(lane.next_step(&waiting, 3_700_000), Some(Step::Send(0)));
    }

    #[test]
    fn an_unchanged_failure_is_recorded_once_a_minute() {
        let known = DeliveryFailure { since_ms: 0, last_ms: 0, error: "a".into() };
        for (recorded, reason, now_ms, expected) in [
            (None, None, 0, false),
            (None, Some("a"), 0, true),
            (Some(&known), None, 0, true),
            (Some(&known), Some("b"), 0, true),
            (Some(&known), Some("a"), 59_999, false),
            (Some(&known), Some("a"), 60_000, true),
        ] {
            assert_eq!(is_news(recorded, reason, now_ms), expected, "{recorded:?} {reason:?} {now_ms}");
        }
    }
}
