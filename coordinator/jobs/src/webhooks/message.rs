//! What a webhook receives: JSON for programs, or text for a body template.

use chrono::{DateTime, SecondsFormat};
use serde_json::{Value, json};
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::derived_id;
use uuid::Uuid;

/// Keeps the text within the 3,000 characters of a Slack block.
const MAX_LINE_CHARS: usize = 450;

pub(super) struct Message {
    /// A message that is sent again has the same id.
    pub(super) id: Uuid,
    /// Shared by a problem and its end. Unique within the cluster.
    pub(super) incident: Uuid,
    pub(super) type_name: &'static str,
    pub(super) time_ms: UnixMillis,
    pub(super) is_resolution: bool,
    /// Otherwise it is an error.
    pub(super) is_warning: bool,
    /// The only element of the array `messages`.
    pub(super) item: Value,
    pub(super) headline: String,
    /// Follow the headline in the text.
    pub(super) lines: Vec<String>,
}

impl Message {
    /// Differs between clusters, which may share a receiver.
    pub(super) fn incident_key(&self, cluster: &str) -> Uuid {
        derived_id(self.incident, cluster.as_bytes())
    }

    pub(super) fn to_json(&self, cluster: &str) -> Value {
        json!({
            "version": "1.0",
            "messageId": self.id,
            "messageType": self.type_name,
            "timestamp": timestamp(self.time_ms),
            "tenantId": cluster,
            "incidentKey": self.incident_key(cluster),
            "messages": [self.item],
        })
    }

    pub(super) fn title(&self) -> String {
        one_line(&self.headline)
    }

    /// The title, and a list of the lines.
    pub(super) fn text(&self) -> String {
        let mut lines = vec![self.title()];
        lines.extend(self.lines.iter().map(|line| one_line(line)));
        lines.join("\n- ")
    }
}

fn one_line(text: &str) -> String {
    let mut chars = text.chars().map(|c| if c.is_control() { ' ' } else { c });
    let mut line: String = chars.by_ref().take(MAX_LINE_CHARS).collect();
    line.extend(chars.next().map(|_| '…'));
    line
}

pub fn timestamp(ms: impl Into<Option<UnixMillis>>) -> Value {
    let time = ms.into().and_then(DateTime::from_timestamp_millis);
    time.map(|time| time.to_rfc3339_opts(SecondsFormat::Millis, true)).into()
}
