//! The snapshots that a table's tags and branches retain, by the snapshot retention policy of the Iceberg specification.
//!
//! A setting of a ref takes precedence over the table property `history.expire.*`, and that over the table's options.

use std::collections::{HashMap, HashSet};

use iceberg::TableUpdate;
use iceberg::spec::{MAIN_BRANCH, SnapshotReference, SnapshotRetention, TableMetadata};
use serde::Deserialize;
use stevedore_iceberg::ancestry::Ancestry;
use stevedore_types::clock::UnixMillis;

use super::Retention;

const MAX_REF_AGE: &str = "history.expire.max-ref-age-ms";
const MAX_SNAPSHOT_AGE: &str = "history.expire.max-snapshot-age-ms";
const MIN_SNAPSHOTS: &str = "history.expire.min-snapshots-to-keep";

/// The tag of a table whose history has gaps. It retains nothing, because each expiry moves it. Feature level 3.
const THINNED_TAG: &str = "stevedore-thinned";

/// The update that tags a table if it has gaps once these snapshots have expired, and otherwise removes the tag.
///
/// If `main` is the only ref, older versions of Iceberg's Java library take the snapshots before a gap for rolled back, and delete
/// their data files. The tag protects the table in any catalog that it is moved to.
pub fn tag_if_thinned(metadata: &TableMetadata, expired: &[i64]) -> TableUpdate {
    let has_gaps = !Ancestry::of(metadata).gaps_without(&expired.iter().copied().collect()).is_empty();
    let (ref_name, retention) =
        (THINNED_TAG.to_owned(), SnapshotRetention::Tag { max_ref_age_ms: Some(i64::MAX) });
    match metadata.current_snapshot_id().filter(|_| has_gaps) {
        Some(snapshot_id) => {
            TableUpdate::SetSnapshotRef { ref_name, reference: SnapshotReference { snapshot_id, retention } }
        }
        None => TableUpdate::RemoveSnapshotRef { ref_name },
    }
}

/// All refs but [`THINNED_TAG`]. The library has no accessor for them, so they are read from the serialized metadata.
pub(super) fn refs_of(metadata: &TableMetadata) -> serde_json::Result<HashMap<String, SnapshotReference>> {
    #[derive(Deserialize)]
    struct Refs {
        #[serde(default)]
        refs: HashMap<String, SnapshotReference>,
    }
    let Refs { mut refs } = serde_json::from_slice(&serde_json::to_vec(metadata)?)?;
    refs.remove(THINNED_TAG);
    Ok(refs)
}

impl Retention {
    /// Removes from `snapshots` those that a ref retains. Serializes the metadata unless `snapshots` is empty.
    pub fn unreferenced(
        &self,
        metadata: &TableMetadata,
        now_ms: UnixMillis,
        mut snapshots: Vec<i64>,
    ) -> Vec<i64> {
        if snapshots.is_empty() {
            return snapshots;
        }
        let refs = match refs_of(metadata) {
            Ok(refs) => refs,
            Err(error) => {
                tracing::warn!(table = metadata.location(), %error, "refs cannot be read, so no snapshot expires");
                return Vec::new();
            }
        };
        let retained: HashSet<i64> = refs
            .iter()
            .flat_map(|(name, reference)| self.retained_by(metadata, now_ms, name, reference))
            .collect();
        snapshots.retain(|id| !retained.contains(id));
        snapshots
    }

    fn retained_by(
        &self,
        metadata: &TableMetadata,
        now_ms: UnixMillis,
        name: &str,
        reference: &SnapshotReference,
    ) -> Vec<i64> {
        let Some(head) = metadata.snapshot_by_id(reference.snapshot_id) else { return Vec::new() };
        let or_property =
            |own: Option<i64>, key: &str| own.or_else(|| metadata.properties().get(key)?.parse().ok());
        let (SnapshotRetention::Tag { max_ref_age_ms } | SnapshotRetention::Branch { max_ref_age_ms, .. }) =
            reference.retention;
        let max_ref_age_ms = or_property(max_ref_age_ms, MAX_REF_AGE).filter(|_| name != MAIN_BRANCH);
        if max_ref_age_ms.is_some_and(|max| now_ms.saturating_sub(head.timestamp_ms()) > max) {
            return Vec::new();
        }
        let SnapshotRetention::Branch { min_snapshots_to_keep, max_snapshot_age_ms, .. } =
            reference.retention
        else {
            return vec![head.snapshot_id()];
        };
        let min_snapshots = or_property(min_snapshots_to_keep.map(i64::from), MIN_SNAPSHOTS)
            .and_then(|count| usize::try_from(count).ok())
            .unwrap_or(self.at_least.min(self.at_most))
            .max(1);
        let (max_age_ms, max_snapshots) = match or_property(max_snapshot_age_ms, MAX_SNAPSHOT_AGE) {
            Some(max_age_ms) => (max_age_ms, usize::MAX),
            None => (self.age_ms, self.at_most),
        };
        std::iter::successors(Some(head), |snapshot| metadata.snapshot_by_id(snapshot.parent_snapshot_id()?))
            // Damaged metadata could contain a cycle.
            .take(metadata.snapshots().len())
            .enumerate()
            .take_while(|(depth, snapshot)| {
                let is_recent = now_ms.saturating_sub(snapshot.timestamp_ms()) <= max_age_ms;
                *depth < min_snapshots || (*depth < max_snapshots && is_recent)
            })
            .map(|(_, snapshot)| snapshot.snapshot_id())
            .collect()
    }
}
