//! The queued groups of alerts of one pipe, task or keyed table, up to feature level 6.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use stevedore_types::diagnostic::Code;

use super::{Detail, Kind};

/// Alerts with the same topic are repeats.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Topic {
    Problem(Kind, Option<Code>),
    Recovery(Kind),
}

impl Topic {
    pub(super) fn of(kind: Kind, details: &[Detail]) -> Self {
        match details.first() {
            Some(Detail::Recovered { from, .. }) => Self::Recovery(*from),
            Some(Detail::Warning(warning)) => Self::Problem(kind, Some(warning.code.clone())),
            _ => Self::Problem(kind, None),
        }
    }
}

/// The alerts that become one message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Group {
    /// Unique within the cluster.
    pub(super) number: u64,
    pub(super) topic: Topic,
    pub(super) created_on_ms: UnixMillis,
    /// Includes the alerts whose details are not kept.
    pub(super) count: u64,
    pub(super) rejected_rows: u64,
    /// From then on the group does not change, so a message that is sent again is the same.
    pub(super) sealed_on_ms: Option<UnixMillis>,
}

impl Group {
    pub(super) fn accepts(&self, topic: &Topic) -> bool {
        self.sealed_on_ms.is_none() && self.topic == *topic
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Outbox {
    /// Oldest first. Each topic has at most one group that is sealed, and one that is not.
    pub(super) groups: Vec<Group>,
    /// When a group of each topic was last sealed.
    sent: Vec<(Topic, UnixMillis)>,
    /// The times of the first and last alert of each kind that has not recovered.
    pub(super) unresolved: BTreeMap<Kind, (UnixMillis, UnixMillis)>,
}

impl Outbox {
    pub(super) fn seal(&mut self, number: u64, now_ms: UnixMillis) {
        if let Some(group) = self.groups.iter_mut().find(|group| group.number == number) {
            let sealed_ms = *group.sealed_on_ms.get_or_insert(now_ms);
            self.sent.retain(|(topic, _)| *topic != group.topic);
            self.sent.push((group.topic.clone(), sealed_ms));
        }
    }
}
