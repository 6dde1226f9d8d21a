//! Event sources: the notification integrations that announce new files to pipes. Feature level 2.
//!
//! They share one namespace, and the DROP command, with the outgoing webhooks in [`crate::tasks`].

mod command;
mod status;

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::queue_kind::QueueKind;
use stevedore_types::secret::Sealed;

pub use self::command::EventSourceCommand;
pub(crate) use self::command::{check_connection_unused, delete, run};
pub use self::status::{MessageOutcome, Sample, SourceStatus};
use crate::keys::{Key, read, read_all};
use crate::view::ReadView;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventSource {
    pub name: String,
    pub enabled: bool,
    pub channel: Channel,
    pub comment: String,
    pub created_on_ms: UnixMillis,
    /// Starts at 1 and is incremented by each change.
    pub version: u64,
}

/// How events arrive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Channel {
    /// The leader polls a queue. For Pub/Sub, the URL is `<endpoint>/v1/<subscription>`.
    Queue { kind: QueueKind, url: String, connection: String },
    /// The store posts to any coordinator.
    Http { token: Sealed },
}

impl Channel {
    pub fn type_name(&self) -> &'static str {
        match self {
            Self::Queue { kind, .. } => kind.as_str(),
            Self::Http { .. } => "HTTP",
        }
    }

    pub fn url(&self) -> Option<&str> {
        match self {
            Self::Queue { url, .. } => Some(url),
            Self::Http { .. } => None,
        }
    }
}

pub(crate) fn source_key(name: &str) -> Key {
    Key::new(b"Is").text(name)
}

fn status_key(name: &str) -> Key {
    Key::new(b"It").text(name)
}

pub fn event_source(view: &dyn ReadView, name: &str) -> Result<Option<EventSource>> {
    read(view, &source_key(name))
}

/// Sorted by name.
pub fn event_sources(view: &dyn ReadView) -> Result<Vec<EventSource>> {
    read_all(view, &source_key(""))
}

/// Empty if nothing has been reported.
pub fn status(view: &dyn ReadView, name: &str) -> Result<SourceStatus> {
    Ok(read(view, &status_key(name))?.unwrap_or_default())
}
