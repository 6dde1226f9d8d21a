//! When each snapshot of a table was the current one.
//!
//! Iceberg's snapshot log cannot express a gap, so it loses all entries before an expired snapshot. A table property preserves
//! those of the remaining snapshots, each with its end.

use std::collections::HashSet;

use iceberg::spec::TableMetadata;
use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;

/// The table property with the periods before the snapshot log, as JSON. Feature level 2.
pub(super) const PERIODS: &str = "stevedore.history.periods";

/// A time during which a snapshot was current. After a rollback, a snapshot has several.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Period {
    #[serde(rename = "s")]
    pub snapshot: i64,
    #[serde(rename = "f")]
    pub from_ms: UnixMillis,
    /// Exclusive.
    #[serde(rename = "u")]
    pub until_ms: UnixMillis,
}

/// The known periods of the table's snapshots, oldest first.
pub fn periods(metadata: &TableMetadata) -> Vec<Period> {
    periods_before(metadata, metadata.history().len())
}

/// The periods that the snapshot log will lack once these snapshots have expired.
pub(super) fn unlogged_without(metadata: &TableMetadata, expired: &HashSet<i64>) -> Vec<Period> {
    let last_expired = metadata.history().iter().rposition(|entry| expired.contains(&entry.snapshot_id));
    let mut periods = periods_before(metadata, last_expired.unwrap_or(0));
    periods.retain(|period| !expired.contains(&period.snapshot));
    periods
}

/// The periods before an index of the snapshot log.
fn periods_before(metadata: &TableMetadata, index: usize) -> Vec<Period> {
    let stored = metadata.properties().get(PERIODS).and_then(|json| serde_json::from_str(json).ok());
    let mut periods: Vec<Period> = stored.unwrap_or_default();
    let log = metadata.history();
    let ends = log.iter().skip(1).map(|next| next.timestamp_ms).chain([UnixMillis::MAX]);
    for (entry, until_ms) in log.iter().zip(ends).take(index) {
        periods.push(Period { snapshot: entry.snapshot_id, from_ms: entry.timestamp_ms, until_ms });
    }
    periods.retain(|period| metadata.snapshot_by_id(period.snapshot).is_some());
    periods
}
