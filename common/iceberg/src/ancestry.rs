//! The ancestry of snapshots, across the gaps that expiry leaves in a table's history.
//!
//! A snapshot keeps the id of its parent when that expires, so other engines see the gap and never mistake it for one commit. A
//! table property links the snapshot to its nearest remaining ancestor, and summarizes the commits between the two.

use std::collections::{BTreeMap, HashSet};

use iceberg::spec::{Operation, SnapshotRef, TableMetadata};
use serde::{Deserialize, Serialize};

use crate::position_deletes::removed_rows;
use crate::row_lineage::is_explained;

/// The table property with the gaps, as JSON. Feature level 2.
pub const GAPS: &str = "stevedore.history.gaps";
/// The summary key for how many of a snapshot's added rows are new, if it also has rows that replace others.
pub const INSERTED_ROWS: &str = "stevedore.inserted-rows";
/// The summary key that identifies the job's commit attempt.
pub const COMMIT_ID: &str = "stevedore.commit-id";

/// A summary of consecutive commits. The files and rows of compactions are not counted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Changes {
    #[serde(rename = "n")]
    pub snapshots: u64,
    #[serde(rename = "af")]
    pub added_files: u64,
    #[serde(rename = "ir")]
    pub inserted_rows: u64,
    /// Added and removed data files, and added delete files.
    #[serde(rename = "cf")]
    pub changed_files: u64,
    /// The rows that those files added and removed.
    #[serde(rename = "cr")]
    pub changed_rows: u64,
    /// A commit deleted or updated rows.
    #[serde(rename = "d", skip_serializing_if = "std::ops::Not::not")]
    pub removes_rows: bool,
    /// A commit did not preserve row lineage.
    #[serde(rename = "l", skip_serializing_if = "std::ops::Not::not")]
    pub lacks_lineage: bool,
    /// Another engine made a commit.
    #[serde(rename = "f", skip_serializing_if = "std::ops::Not::not")]
    pub is_foreign: bool,
}

impl Changes {
    fn of(snapshot: &SnapshotRef) -> Self {
        let (operation, summary) = (&snapshot.summary().operation, &snapshot.summary().additional_properties);
        let number =
            |key: &str| summary.get(key).filter(|_| *operation != Operation::Replace)?.parse::<u64>().ok();
        // A summary omits counts that did not change.
        let count = |key: &str| number(key).unwrap_or(0);
        let removed = if *operation == Operation::Replace { 0 } else { removed_rows(snapshot.summary()) };
        Self {
            snapshots: 1,
            added_files: count("added-data-files"),
            inserted_rows: number(INSERTED_ROWS).unwrap_or_else(|| count("added-records")),
            changed_files: count("added-data-files")
                .saturating_add(count("deleted-data-files"))
                .saturating_add(count("added-delete-files")),
            changed_rows: count("added-records").saturating_add(removed),
            removes_rows: matches!(operation, Operation::Delete | Operation::Overwrite),
            lacks_lineage: !is_explained(snapshot),
            is_foreign: !summary.contains_key(COMMIT_ID),
        }
    }

    fn plus(self, other: Self) -> Self {
        Self {
            snapshots: self.snapshots.saturating_add(other.snapshots),
            added_files: self.added_files.saturating_add(other.added_files),
            inserted_rows: self.inserted_rows.saturating_add(other.inserted_rows),
            changed_files: self.changed_files.saturating_add(other.changed_files),
            changed_rows: self.changed_rows.saturating_add(other.changed_rows),
            removes_rows: self.removes_rows || other.removes_rows,
            lacks_lineage: self.lacks_lineage || other.lacks_lineage,
            is_foreign: self.is_foreign || other.is_foreign,
        }
    }
}

/// A snapshot, and the way to it from the previous one that the table has.
#[derive(Debug, Clone)]
pub struct Step {
    pub snapshot: SnapshotRef,
    /// The ancestor before a recorded gap, or else the parent, which may have expired.
    pub previous: Option<i64>,
    /// The expired commits between the two.
    pub gap: Changes,
}

impl Step {
    /// The changes since the previous snapshot.
    pub fn changes(&self) -> Changes {
        self.gap.plus(Changes::of(&self.snapshot))
    }
}

/// By the snapshot after a gap: the snapshot before it, and the commits in it.
pub type Gaps = BTreeMap<i64, (i64, Changes)>;

/// The ancestry in one version of a table.
#[derive(Debug)]
pub struct Ancestry<'a> {
    metadata: &'a TableMetadata,
    gaps: Gaps,
}

impl<'a> Ancestry<'a> {
    /// If the property is damaged, ancestry ends at each gap, so a read across one fails.
    pub fn of(metadata: &'a TableMetadata) -> Self {
        let stored = metadata.properties().get(GAPS).and_then(|json| serde_json::from_str(json).ok());
        let mut gaps: Gaps = stored.unwrap_or_default();
        // Other engines expire snapshots without updating the property.
        gaps.retain(|after, (before, _)| {
            [*after, *before].iter().all(|id| metadata.snapshot_by_id(*id).is_some())
        });
        Self { metadata, gaps }
    }

    pub fn has_gaps(&self) -> bool {
        !self.gaps.is_empty()
    }

    /// The steps that lead to a snapshot, newest first.
    pub fn steps_to(&self, snapshot: Option<i64>) -> impl Iterator<Item = Step> {
        std::iter::successors(self.step(snapshot), |step| self.step(step.previous))
            // Damaged metadata could contain a cycle.
            .take(self.metadata.snapshots().len())
    }

    /// Whether the table certainly has the same rows as at a snapshot, or as before its first one: since then, there were only
    /// compactions and empty commits.
    pub fn has_rows_of(&self, snapshot: Option<i64>) -> bool {
        // Other engines may omit the counts.
        let is_empty =
            |changes: Changes| changes.changed_files == 0 && !changes.removes_rows && !changes.is_foreign;
        let keeps_rows = |step: &Step| match step.snapshot.summary().operation {
            Operation::Replace => is_empty(step.gap),
            _ => is_empty(step.changes()),
        };
        let current = self.metadata.current_snapshot_id();
        current == snapshot
            || self.steps_to(current).take_while(keeps_rows).any(|step| step.previous == snapshot)
    }

    fn step(&self, id: Option<i64>) -> Option<Step> {
        let snapshot = self.metadata.snapshot_by_id(id?)?.clone();
        Some(match self.gaps.get(&snapshot.snapshot_id()) {
            Some((before, gap)) => Step { previous: Some(*before), gap: *gap, snapshot },
            None => Step { previous: snapshot.parent_snapshot_id(), gap: Changes::default(), snapshot },
        })
    }

    /// The gaps once these snapshots have expired.
    pub fn gaps_without(&self, expired: &HashSet<i64>) -> Gaps {
        let gap_before = |id: i64| {
            let mut steps = self.steps_to(Some(id));
            let mut gap = steps.next()?.gap;
            for step in steps {
                let ancestor = step.snapshot.snapshot_id();
                if !expired.contains(&ancestor) {
                    return (gap.snapshots > 0).then_some((id, (ancestor, gap)));
                }
                gap = gap.plus(step.changes());
            }
            None
        };
        let ids = self.metadata.snapshots().map(|snapshot| snapshot.snapshot_id());
        ids.filter(|id| !expired.contains(id)).filter_map(gap_before).collect()
    }
}
