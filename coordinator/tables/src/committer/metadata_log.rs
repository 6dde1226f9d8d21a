//! Decides how many earlier metadata files a table lists in its metadata log. The others are deleted.
//!
//! A transaction of DuckDB 1.5.5 reads the version from the time of its start, and fails with an internal error if the log no
//! longer has it. Iceberg limits the log only by a number, so each commit sets that number from the ages of the entries.

use std::collections::HashMap;

use iceberg::TableUpdate;
use iceberg::spec::TableMetadata;
use stevedore_types::clock::UnixMillis;

const LIMIT: &str = "write.metadata.previous-versions-max";
/// The limit that a commit has last set. Any other limit was chosen by a user, and stays.
const OWN_LIMIT: &str = "stevedore.previous-versions-max";
const MIN_ENTRIES: usize = 10;
/// About 20 kB in each metadata file.
const MAX_ENTRIES: usize = 100;
/// How long a version stays in the log after it was replaced.
const KEEP_MS: i64 = 5 * 60_000;

/// The properties of a new table.
pub(super) fn log_properties() -> HashMap<String, String> {
    HashMap::from([
        ("write.metadata.delete-after-commit.enabled".to_owned(), "true".to_owned()),
        (LIMIT.to_owned(), MIN_ENTRIES.to_string()),
    ])
}

/// The [`log_properties`] that a table does not set.
pub(super) fn missing_log_properties(metadata: &TableMetadata) -> HashMap<String, String> {
    let mut properties = log_properties();
    properties.retain(|name, _| !metadata.properties().contains_key(name));
    properties
}

/// The update that the version after `base` needs, if any.
pub(super) fn limit_update(base: &TableMetadata, now_ms: UnixMillis) -> Option<TableUpdate> {
    let times = base.metadata_log().iter().map(|entry| entry.timestamp_ms).chain([base.last_updated_ms()]);
    let limit = new_limit(base.properties(), times.filter(|time_ms| now_ms - time_ms < KEEP_MS).count())?;
    let updates = [LIMIT, OWN_LIMIT].map(|name| (name.to_owned(), limit.to_string())).into();
    Some(TableUpdate::SetProperties { updates })
}

fn new_limit(properties: &HashMap<String, String>, recent_versions: usize) -> Option<usize> {
    let current: usize = properties.get(LIMIT)?.parse().ok()?;
    let own = properties.get(OWN_LIMIT).map_or(Some(MIN_ENTRIES), |limit| limit.parse().ok())?;
    // One more for the version that the oldest of them has replaced.
    let limit = (recent_versions + 1).clamp(MIN_ENTRIES, MAX_ENTRIES);
    (current == own && limit != current).then_some(limit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_follows_the_recent_versions_unless_a_user_has_set_it() {
        for (limit, own, recent_versions, expected) in [
            ("10", None, 3, None),
            ("10", None, 10, Some(11)),
            ("99", Some("99"), 500, Some(100)),
            ("40", Some("40"), 0, Some(10)),
            ("3", None, 30, None),
            ("3", Some("40"), 30, None),
        ] {
            let mut properties = HashMap::from([(LIMIT.to_owned(), limit.to_owned())]);
            properties.extend(own.map(|own: &str| (OWN_LIMIT.to_owned(), own.to_owned())));
            assert_eq!(new_limit(&properties, recent_versions), expected, "{properties:?}");
        }
    }
}
