//! Follows the branches and tags through another engine's commit, and rebases a commit that replaces the table.

use std::collections::{BTreeSet, HashMap};

use iceberg::spec::{MAIN_BRANCH, Snapshot, SnapshotReference, SnapshotRetention, TableMetadata};
use iceberg::{TableRequirement, TableUpdate};
use stevedore_types::privilege::Privilege;
use stevedore_types::{Error, Result};

use super::ExternalCommit;
use super::refs::refs_of;

/// The parent of each new snapshot.
type Parents = HashMap<i64, Option<i64>>;

impl ExternalCommit {
    pub(super) fn asserts_main(&self) -> bool {
        self.requirements.iter().any(|requirement| {
            matches!(requirement, TableRequirement::RefSnapshotIdMatch { r#ref, .. } if r#ref == MAIN_BRANCH)
        })
    }

    /// Orders the snapshots of a replacement after those that were committed meanwhile, since they depend on none of them. Their
    /// files keep the lower sequence numbers, which matter only relative to each other and to later commits.
    pub(super) fn rebase_replacement(&mut self, base: &TableMetadata) {
        if self.snapshots().next().is_some_and(|first| first.parent_snapshot_id().is_some()) {
            return;
        }
        if base.current_snapshot_id().is_some() && !self.replaces() && self.replaces_empty_table() {
            self.updates.insert(0, TableUpdate::RemoveSnapshotRef { ref_name: MAIN_BRANCH.to_owned() });
        }
        if !self.replaces() {
            return;
        }
        let mut sequence = base.last_sequence_number();
        for update in &mut self.updates {
            if let TableUpdate::AddSnapshot { snapshot } = update {
                sequence = snapshot.sequence_number().max(sequence.saturating_add(1));
                if sequence != snapshot.sequence_number() {
                    *snapshot = renumbered(snapshot, sequence, base.last_updated_ms());
                }
            }
        }
    }

    /// A Java client that found no `main` does not remove it. It still sets the schema, spec and sort order, as for any replacement.
    fn replaces_empty_table(&self) -> bool {
        let has = |is_wanted: fn(&TableUpdate) -> bool| self.updates.iter().any(is_wanted);
        !self.asserts_main()
            && self.snapshots().next().is_some()
            && has(
                |update| matches!(update, TableUpdate::SetSnapshotRef { ref_name, .. } if ref_name == MAIN_BRANCH),
            )
            && has(|update| matches!(update, TableUpdate::SetCurrentSchema { .. }))
            && has(|update| matches!(update, TableUpdate::SetDefaultSpec { .. }))
            && has(|update| matches!(update, TableUpdate::SetDefaultSortOrder { .. }))
    }

    /// Returns the privileges for pointing refs at new snapshots. Only extending a branch needs none beyond those of the snapshots.
    pub(super) fn follow_refs(&mut self, base: &TableMetadata) -> Result<BTreeSet<Privilege>> {
        let mut refs =
            refs_of(base).map_err(|e| Error::internal(format!("reading the table's refs: {e}")))?;
        let (mut parents, mut needed) = (Parents::new(), BTreeSet::new());
        for update in &mut self.updates {
            match update {
                TableUpdate::AddSnapshot { snapshot } => {
                    let parent = parent_of(snapshot, base, &parents)?;
                    parents.insert(snapshot.snapshot_id(), parent);
                }
                TableUpdate::RemoveSnapshotRef { ref_name } => drop(refs.remove(ref_name)),
                TableUpdate::SetSnapshotRef { ref_name, reference } => {
                    if ref_name == MAIN_BRANCH && !reference.is_branch() {
                        return Err(Error::invalid("'main' must be a branch"));
                    }
                    if parents.contains_key(&reference.snapshot_id) {
                        needed.extend(move_ref(ref_name, refs.get(ref_name), reference, &parents));
                    }
                    refs.insert(ref_name.clone(), reference.clone());
                }
                _ => {}
            }
        }
        Ok(needed)
    }
}

/// Ids are unique and parents come first, so the parent that a snapshot is checked against is the one that readers find.
fn parent_of(snapshot: &Snapshot, base: &TableMetadata, earlier: &Parents) -> Result<Option<i64>> {
    let is_known = |id: i64| earlier.contains_key(&id) || base.snapshot_by_id(id).is_some();
    let id = snapshot.snapshot_id();
    match snapshot.parent_snapshot_id() {
        _ if is_known(id) => Err(Error::invalid(format!("snapshot {id} already exists"))),
        Some(parent) if is_known(parent) => Ok(Some(parent)),
        // Some engines write these for "no parent".
        None | Some(-1 | 0) => Ok(None),
        Some(parent) => Err(Error::conflict(format!("the parent {parent} of snapshot {id} does not exist"))),
    }
}

/// Most clients omit a branch's retention when they extend it, so it is filled in.
fn move_ref(
    name: &str,
    old: Option<&SnapshotReference>,
    new: &mut SnapshotReference,
    parents: &Parents,
) -> Vec<Privilege> {
    let head = old.map(|old| old.snapshot_id);
    let extends = std::iter::successors(Some(Some(new.snapshot_id)), |id| parents.get(&(*id)?).copied())
        .any(|id| id == head);
    if name != MAIN_BRANCH && !(extends && old.is_some_and(SnapshotReference::is_branch)) {
        return vec![Privilege::Alter];
    }
    let mut needed = if extends { Vec::new() } else { vec![Privilege::Insert, Privilege::Delete] };
    let unset = SnapshotRetention::branch(None, None, None);
    let retention = old.filter(|old| old.is_branch()).map_or(&unset, |old| &old.retention);
    if new.retention == unset {
        new.retention = retention.clone();
    }
    needed.extend((new.retention != *retention).then_some(Privilege::Alter));
    needed
}

fn renumbered(snapshot: &Snapshot, sequence: i64, earliest_ms: i64) -> Snapshot {
    let builder = Snapshot::builder()
        .with_snapshot_id(snapshot.snapshot_id())
        .with_parent_snapshot_id(snapshot.parent_snapshot_id())
        .with_sequence_number(sequence)
        .with_timestamp_ms(snapshot.timestamp_ms().max(earliest_ms))
        .with_manifest_list(snapshot.manifest_list())
        .with_summary(snapshot.summary().clone())
        .with_encryption_key_id(snapshot.encryption_key_id().map(str::to_owned))
        .schema_id_opt(snapshot.schema_id());
    match snapshot.row_range() {
        Some((first, count)) => builder.with_row_range(first, count).build(),
        None => builder.build(),
    }
}
