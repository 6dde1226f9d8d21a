//! The last loads and changes of a table, which tell what a copy of its rows includes and lacks.

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::ids::TableId;

use crate::jobs::{self, Job, JobKind, JobSpec};
use crate::keys;
use crate::view::ReadView;
use crate::write_set::WriteSet;

/// Enough for the loads that commit while a query is planned.
const MAX_LOADS: usize = 8;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct RecentLoads {
    /// Their commit numbers and snapshots, oldest first.
    loads: Vec<(u64, Option<i64>)>,
    /// The last commit that loading the files again would not repeat: it purged them, or removed the rows of earlier loads.
    pub(super) last_unrepeatable: u64,
    /// The last commit that inserted, updated or deleted rows without loading files.
    #[serde(default)]
    pub(super) last_edit: u64,
}

impl RecentLoads {
    pub(super) fn read(view: &dyn ReadView, table: TableId) -> Result<Self> {
        Ok(keys::read(view, &keys::recent_loads(table))?.unwrap_or_default())
    }

    pub(super) fn has_load_after(&self, commit_number: u64) -> bool {
        self.loads.last().is_some_and(|(last, _)| *last > commit_number)
    }

    pub(super) fn commit_of_snapshot(&self, snapshot_id: i64) -> Option<u64> {
        self.loads.iter().rfind(|(_, snapshot)| *snapshot == Some(snapshot_id)).map(|(number, _)| *number)
    }
}

pub(super) fn record(writes: &mut WriteSet<'_>, table: TableId, job: &Job, spec: &JobSpec) -> Result<()> {
    let is_load = job.kind == JobKind::Copy && job.files > 0;
    let is_edit = (job.kind == JobKind::Insert || job.kind.changes_rows())
        && [job.rows, job.rows_updated, job.rows_deleted] != [0; 3];
    if !is_load && !is_edit && job.kind != JobKind::Revert {
        return Ok(());
    }
    let mut recent = RecentLoads::read(writes.view(), table)?;
    if is_edit {
        recent.last_edit = job.commit_number;
        return writes.put(keys::recent_loads(table), &recent);
    }
    recent.loads.push((job.commit_number, job.committed.as_ref().and_then(|summary| summary.snapshot_id)));
    if recent.loads.len() > MAX_LOADS {
        recent.loads.remove(0);
    }
    if spec.purge || jobs::job_removal(writes.view(), job.id)?.is_some() {
        recent.last_unrepeatable = job.commit_number;
    }
    writes.put(keys::recent_loads(table), &recent)
}
