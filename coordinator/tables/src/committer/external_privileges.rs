//! The privileges that the updates of another engine's commit need, whatever the state of the table.

use std::collections::BTreeSet;

use iceberg::TableUpdate;
use iceberg::spec::{MAIN_BRANCH, Operation};
use stevedore_types::privilege::Privilege;

use super::sweep::file_name;
use super::{EXTERNAL_PREFIX, ExternalCommit};

impl ExternalCommit {
    /// For an existing table. Planning can find that the commit needs more.
    pub fn declared_privileges(&self) -> BTreeSet<Privilege> {
        use Privilege as P;
        let of_update = |update: &TableUpdate| -> &[Privilege] {
            match update {
                TableUpdate::AddSnapshot { snapshot } => match snapshot.summary().operation {
                    Operation::Append => &[P::Insert],
                    Operation::Delete => &[P::Delete],
                    // A snapshot does not show whether it updates rows, or deletes some and inserts others.
                    Operation::Overwrite | Operation::Replace => &[P::Insert, P::Delete],
                },
                // It depends on where the ref is now.
                TableUpdate::SetSnapshotRef { reference, .. }
                    if self.snapshots().any(|snapshot| snapshot.snapshot_id() == reference.snapshot_id) =>
                {
                    &[]
                }
                // A rollback removes rows and brings others back.
                TableUpdate::SetSnapshotRef { ref_name, .. } if ref_name == MAIN_BRANCH => {
                    &[P::Insert, P::Delete]
                }
                TableUpdate::RemoveSnapshotRef { ref_name } if ref_name == MAIN_BRANCH => &[P::Drop],
                // Trino adds statistics after each write.
                TableUpdate::SetStatistics { statistics: file } if is_statistics(&file.statistics_path) => {
                    &[P::Insert]
                }
                TableUpdate::SetPartitionStatistics { partition_statistics: file }
                    if is_statistics(&file.statistics_path) =>
                {
                    &[P::Insert]
                }
                // The commit marker of another cluster.
                TableUpdate::SetProperties { updates }
                    if updates.keys().all(|key| key.starts_with(EXTERNAL_PREFIX)) =>
                {
                    &[P::Insert]
                }
                _ => &[P::Alter],
            }
        };
        self.updates().iter().flat_map(of_update).copied().collect()
    }
}

/// Engines delete a statistics file when its snapshot expires, so naming any other file would remove rows.
fn is_statistics(path: &str) -> bool {
    let name = file_name(path);
    let is_usual =
        name.ends_with(".stats") || name.ends_with("stats.puffin") || name.starts_with("partition-stats-");
    is_usual && !path.contains(['?', '#'])
}
