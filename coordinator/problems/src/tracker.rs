//! Decides from one survey to the next which problems open, close, or have lasted long enough to be announced. Pure logic.
//!
//! Only the waits are kept here, so a new leader merely waits again. The state has the open problems and their announcements.

use std::collections::{BTreeMap, BTreeSet};

use stevedore_state::problems::{OpenProblem, ProblemKey, Subject};
use stevedore_types::clock::UnixMillis;

use crate::finding::Delay;
use crate::rules::Findings;

/// A problem that returns within this time has not ended. A stalled pipe that is replaced stalls again, for example.
const CLOSE_AFTER_MS: i64 = 5_000;
/// A new leader learns of the trouble of a worker only once that has connected.
const CLOSE_WORKER_AFTER_MS: i64 = 60_000;

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Changes {
    pub(crate) opened: Vec<(ProblemKey, UnixMillis)>,
    pub(crate) closed: Vec<ProblemKey>,
    /// The problems whose delay has passed.
    pub(crate) lasting: BTreeSet<ProblemKey>,
}

/// The delay of a problem starts again when this changes. Otherwise the backlog of an outage would be announced at its end.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Circumstances {
    is_explained: bool,
    holds_up_work: bool,
}

#[derive(Default)]
pub(crate) struct Tracker {
    present_since: BTreeMap<ProblemKey, (Circumstances, UnixMillis)>,
    absent_since: BTreeMap<ProblemKey, UnixMillis>,
}

impl Tracker {
    pub(crate) fn advance(
        &mut self,
        recorded: &[OpenProblem],
        findings: &Findings,
        now_ms: UnixMillis,
    ) -> Changes {
        let mut changes = Changes::default();
        let recorded: BTreeSet<&ProblemKey> = recorded.iter().map(|problem| &problem.key).collect();
        let was_present = std::mem::take(&mut self.present_since);
        for finding in &findings.open {
            let key = finding.key();
            let circumstances = Circumstances {
                is_explained: finding.explained_by.is_some(),
                holds_up_work: finding.delay != Delay::Indefinite,
            };
            let earlier = was_present.get(&key).filter(|(earlier, _)| *earlier == circumstances);
            let since_ms = earlier.map_or(now_ms, |(_, since_ms)| *since_ms);
            if !recorded.contains(&key) {
                changes.opened.push((key.clone(), finding.since_ms.unwrap_or(now_ms)));
            }
            if finding.delay.has_passed(now_ms - since_ms) {
                changes.lasting.insert(key.clone());
            }
            self.present_since.insert(key, (circumstances, since_ms));
        }

        let was_absent = std::mem::take(&mut self.absent_since);
        for key in recorded {
            if self.present_since.contains_key(key) || findings.undecided.contains(key) {
                continue;
            }
            let since_ms = was_absent.get(key).copied().unwrap_or(now_ms);
            let limit_ms = if matches!(key.subject, Subject::Worker(_)) {
                CLOSE_WORKER_AFTER_MS
            } else {
                CLOSE_AFTER_MS
            };
            if now_ms - since_ms >= limit_ms {
                changes.closed.push(key.clone());
            }
            self.absent_since.insert(key.clone(), since_ms);
        }
        changes
    }
}

#[cfg(test)]
mod tests {
    use stevedore_state::accounts::Object;

    use super::*;
    use crate::finding::Finding;
    use crate::problem::ProblemKind;
    use crate::target::Target;

    fn finding(delay: Delay) -> Finding {
        let target = Target::new(Subject::Task("nightly".to_owned()), "nightly", Object::Everything);
        Finding::new(&target, "task_failed", ProblemKind::Failing, "").delayed(delay)
    }

    fn open(finding: Finding) -> Findings {
        Findings { open: vec![finding], ..Findings::default() }
    }

    fn recorded() -> [OpenProblem; 1] {
        [OpenProblem { key: finding(Delay::None).key(), number: 1, since_ms: 0 }]
    }

    #[test]
    fn a_problem_is_recorded_at_once_and_announced_after_its_delay() {
        let mut tracker = Tracker::default();
        let first = tracker.advance(&[], &open(finding(Delay::Long)), 1_000);
        assert_eq!(first.opened, [(finding(Delay::Long).key(), 1_000)]);
        assert!(first.lasting.is_empty());
        assert_eq!(tracker.advance(&recorded(), &open(finding(Delay::Long)), 60_999), Changes::default());
        assert_eq!(tracker.advance(&recorded(), &open(finding(Delay::Long)), 61_000).lasting.len(), 1);
    }

    #[test]
    fn the_delay_starts_again_when_the_explanation_ends_or_work_begins_to_wait() {
        let explained = finding(Delay::Long).explained_by(Some(finding(Delay::None).key()));
        for before in [explained, finding(Delay::Indefinite)] {
            let mut tracker = Tracker::default();
            tracker.advance(&recorded(), &open(before), 0);
            assert!(tracker.advance(&recorded(), &open(finding(Delay::Long)), 100_000).lasting.is_empty());
            assert_eq!(tracker.advance(&recorded(), &open(finding(Delay::Long)), 160_000).lasting.len(), 1);
        }
    }

    #[test]
    fn a_problem_closes_only_after_it_has_stayed_away() {
        let mut tracker = Tracker::default();
        let undecided = Findings { undecided: [finding(Delay::None).key()].into(), ..Findings::default() };
        for (findings, now_ms) in [
            (Findings::default(), 0),
            (open(finding(Delay::None)), 4_000),
            (Findings::default(), 6_000),
            (undecided, 100_000),
            (Findings::default(), 101_000),
        ] {
            assert!(tracker.advance(&recorded(), &findings, now_ms).closed.is_empty(), "at {now_ms}");
        }
        assert_eq!(tracker.advance(&recorded(), &Findings::default(), 106_000).closed.len(), 1);
    }
}
