//! What an event source has received. It is only displayed, and never affects loading.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use strum::{IntoStaticStr, VariantArray};

/// For each outcome, so that frequent messages do not displace rare ones.
const MAX_SAMPLES: usize = 3;
const MAX_SAMPLE_BYTES: usize = 200;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[derive(IntoStaticStr, VariantArray)]
#[strum(serialize_all = "snake_case")]
pub enum MessageOutcome {
    /// A pipe selects at least one of the message's files.
    Matched,
    Unmatched,
    Test,
    /// A valid event that announces no file, such as a deletion.
    Ignored,
    Unreadable,
    /// A request without the source's token.
    Unauthorized,
}

impl MessageOutcome {
    pub const ALL: [Self; 6] = *Self::VARIANTS.as_array().unwrap();

    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// Describes a recent message that did not match.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sample {
    pub at_ms: UnixMillis,
    pub outcome: MessageOutcome,
    pub text: String,
}

/// The totals in the state, or an increment that a coordinator reports.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SourceStatus {
    /// The last successful poll of a queue. It lags by up to a minute.
    pub last_poll_ms: Option<UnixMillis>,
    pub last_message_ms: Option<UnixMillis>,
    /// The current failure. An increment with a poll and no error clears it.
    pub error: Option<String>,
    pub counts: BTreeMap<MessageOutcome, u64>,
    /// Oldest first.
    pub samples: Vec<Sample>,
}

impl SourceStatus {
    pub fn count(&self, outcome: MessageOutcome) -> u64 {
        self.counts.get(&outcome).copied().unwrap_or_default()
    }

    pub fn add_message(&mut self, at_ms: UnixMillis, outcome: MessageOutcome, description: &str) {
        self.add_count(outcome, 1);
        if outcome != MessageOutcome::Unauthorized {
            self.last_message_ms = Some(at_ms);
        }
        if outcome != MessageOutcome::Matched {
            let text = description[..description.floor_char_boundary(MAX_SAMPLE_BYTES)].to_owned();
            self.add_sample(Sample { at_ms, outcome, text });
        }
    }

    pub fn merge(&mut self, later: Self) {
        if later.error.is_some() || later.last_poll_ms.is_some() {
            self.error = later.error;
        }
        self.last_poll_ms = self.last_poll_ms.max(later.last_poll_ms);
        self.last_message_ms = self.last_message_ms.max(later.last_message_ms);
        later.counts.into_iter().for_each(|(outcome, count)| self.add_count(outcome, count));
        later.samples.into_iter().for_each(|sample| self.add_sample(sample));
    }

    fn add_count(&mut self, outcome: MessageOutcome, count: u64) {
        self.counts.insert(outcome, self.count(outcome).saturating_add(count));
    }

    fn add_sample(&mut self, sample: Sample) {
        let alike = self.samples.iter().enumerate().filter(|(_, known)| known.outcome == sample.outcome);
        if let Some((oldest, _)) = alike.rev().nth(MAX_SAMPLES - 1) {
            self.samples.remove(oldest);
        }
        self.samples.push(sample);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_are_bounded_for_each_outcome() {
        let mut total = SourceStatus::default();
        total.add_message(0, MessageOutcome::Unreadable, &"€".repeat(1_000));
        for number in 1..=10 {
            let mut increment = SourceStatus::default();
            increment.add_message(number, MessageOutcome::Unmatched, &number.to_string());
            increment.add_message(number, MessageOutcome::Matched, "");
            total.merge(increment);
        }
        let texts: Vec<&str> = total.samples.iter().map(|sample| sample.text.as_str()).collect();
        assert_eq!(texts, ["€".repeat(66).as_str(), "8", "9", "10"]);
        assert_eq!(MessageOutcome::ALL.map(|outcome| total.count(outcome)), [10, 10, 0, 0, 1, 0]);
    }

    #[test]
    fn only_a_successful_poll_clears_an_error() {
        let mut total = SourceStatus { error: Some("denied".into()), ..SourceStatus::default() };
        total.merge(SourceStatus { last_message_ms: Some(1), ..SourceStatus::default() });
        assert!(total.error.is_some());
        total.merge(SourceStatus { last_poll_ms: Some(2), ..SourceStatus::default() });
        assert_eq!((total.error, total.last_message_ms), (None, Some(1)));
    }
}
