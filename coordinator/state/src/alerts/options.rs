//! Which problems a webhook receives, how often, and in which form.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::secret::Sealed;

use super::{Kind, keys};
use crate::keys::read;
use crate::view::ReadView;
use crate::write_set::WriteSet;

const DEFAULT_GROUP_INTERVAL_MS: u64 = 300_000;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AlertOptions {
    pub events: BTreeSet<Kind>,
    pub group_interval_ms: Option<u64>,
    pub body_template: Option<String>,
    /// Feature level 4.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub watch: Option<Watch>,
    /// WEBHOOK_SECRET, for the template. Feature level 4.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret: Option<Sealed>,
}

/// The objects whose problems a webhook receives, although it is not their ERROR_INTEGRATION.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Watch {
    Cluster,
    /// By name, which is `catalog.database` in an external catalog.
    Database(String),
}

impl AlertOptions {
    /// The values of EVENTS. Every webhook receives the other kinds.
    pub const EVENTS: [(&str, Kind); 5] = [
        ("REJECTED_ROWS", Kind::RejectedRows),
        ("SKIPPED_FILES", Kind::SkippedFiles),
        ("SCHEMA_CHANGES", Kind::SchemaChanges),
        ("WARNINGS", Kind::Warnings),
        ("RECOVERIES", Kind::Recoveries),
    ];

    /// A problem that recurs is announced at most once in this time.
    pub fn interval_ms(&self) -> u64 {
        self.group_interval_ms.unwrap_or(DEFAULT_GROUP_INTERVAL_MS)
    }

    /// The default of EVENTS is ALL.
    pub fn receives(&self, kind: Kind) -> bool {
        self.events.is_empty() || self.events.contains(&kind) || is_failure(kind)
    }

    /// The rule of the queues, whose default without WATCH was to group nothing, and with only GROUP_INTERVAL only failures.
    pub(super) fn receives_groups_of(&self, kind: Kind) -> bool {
        if self.events.is_empty() && self.watch.is_none() {
            return self.group_interval_ms.is_some() && is_failure(kind);
        }
        self.receives(kind)
    }
}

fn is_failure(kind: Kind) -> bool {
    AlertOptions::EVENTS.iter().all(|(_, event)| *event != kind)
}

pub fn options(view: &dyn ReadView, integration: &str) -> Result<AlertOptions> {
    Ok(read(view, &keys::options(integration))?.unwrap_or_default())
}

/// Defaults are not stored, so released feature levels write nothing.
pub(crate) fn set_options(writes: &mut WriteSet<'_>, integration: &str, new: &AlertOptions) -> Result<()> {
    let key = keys::options(integration);
    if *new != AlertOptions::default() {
        return writes.put(key, new);
    }
    if writes.view().get(&key)?.is_some() {
        writes.delete(key);
    }
    Ok(())
}
