//! The tables and files from which queries have filled a table.

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::file_identity::StoreIdentity;
use stevedore_types::ids::{JobId, TableId};

use super::recent_loads::{self, RecentLoads};
use super::{Decision, LEVEL};
use crate::catalog::{self, Table};
use crate::jobs::{Job, JobKind, JobSpec};
use crate::keys;
use crate::ledger::TableLedger;
use crate::view::ReadView;
use crate::write_set::{Counters, WriteSet};

/// The limit for each list of a table. The oldest entries give way.
const MAX_ORIGINS: usize = 16;

/// The files that a statement selects.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileSet {
    pub store: StoreIdentity,
    pub prefix: String,
    pub pattern: Option<String>,
    /// FILES, relative to the prefix.
    pub names: Option<Vec<String>>,
}

/// What the query of an INSERT or CREATE TABLE AS reads, other than its target.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryInputs {
    pub tables: Vec<TableId>,
    pub files: Vec<FileSet>,
    /// If it reads only one table: the snapshot that was current when it was planned.
    pub sole_snapshot: Option<i64>,
    /// None of the target's rows remain.
    pub replaces_rows: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopiedTable {
    pub table: TableId,
    pub generation: u64,
    /// The rows of its loads with a higher commit number were not copied.
    pub through_commit: u64,
    /// Those of all other loads were.
    pub is_exact: bool,
    /// Its snapshot when the copy began.
    pub snapshot_id: Option<i64>,
}

impl CopiedTable {
    /// A table of which any loads so far may have been copied.
    pub(super) fn inexact(view: &dyn ReadView, table: &Table) -> Result<Self> {
        Ok(Self {
            table: table.id,
            generation: table.ledger_generation,
            through_commit: last_commit(view)?,
            is_exact: false,
            snapshot_id: table.snapshot_id,
        })
    }

    pub fn is_of(&self, table: &Table) -> bool {
        (self.table, self.generation) == (table.id, table.ledger_generation)
    }

    /// Whether the copy would be complete after loading the files that the table has loaded since.
    pub fn can_catch_up(&self, view: &dyn ReadView) -> Result<bool> {
        Ok(RecentLoads::read(view, self.table)?.last_unrepeatable <= self.through_commit)
    }

    /// Whether INSERT, UPDATE, DELETE or MERGE has changed the table since the last query that copied from it.
    pub(super) fn lacks_edits(&self, view: &dyn ReadView) -> Result<bool> {
        Ok(RecentLoads::read(view, self.table)?.last_edit > self.through_commit)
    }

    /// Accounts for another query, which may have copied some of the loads and edits up to a commit.
    fn extend(&mut self, view: &dyn ReadView, through_commit: u64) -> Result<()> {
        if through_commit > self.through_commit {
            self.is_exact &= !RecentLoads::read(view, self.table)?.has_load_after(self.through_commit);
            self.through_commit = through_commit;
        }
        Ok(())
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueriedFiles {
    pub files: FileSet,
    /// When the query began.
    pub before_ms: UnixMillis,
}

/// The table that has taken over the rows and the name of another in a swap.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Successor {
    pub(super) table: TableId,
    /// Its snapshot at the swap.
    pub(super) snapshot_id: Option<i64>,
}

/// The state of another table when a table last had its rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Baseline {
    pub snapshot_id: Option<i64>,
}

/// The lists are sorted from old to new.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Origins {
    pub tables: Vec<CopiedTable>,
    pub queried: Vec<QueriedFiles>,
    /// ADOPT FILES has stated which of these files the table has.
    pub decided_files: Vec<FileSet>,
    /// The tables that had its name or its pipes before no longer matter, unless they are in `tables`.
    pub is_decided: bool,
    /// It stays set when the origins are settled.
    pub has_copied_rows: bool,
    /// SWAP WITH has given it its name while it had origins.
    pub is_swapped: bool,
    pub(super) successor: Option<Successor>,
    /// The table's rows after its last job. Another engine or a restore changes them without one.
    pub(super) rows: u64,
}

impl Origins {
    pub fn copy_of(&self, original: &Table) -> Option<CopiedTable> {
        self.tables.iter().find(|copied| copied.is_of(original)).copied()
    }

    /// Returns `None` unless the table is a copy of the other, or was swapped out for it.
    pub fn baseline_in(&self, other: &Table) -> Option<Baseline> {
        if let Some(successor) = self.successor.filter(|successor| successor.table == other.id) {
            return Some(Baseline { snapshot_id: successor.snapshot_id });
        }
        self.copy_of(other).map(|copied| Baseline { snapshot_id: copied.snapshot_id })
    }

    /// Whether no rows have arrived in a way that these origins do not record.
    pub fn accounts_for(&self, table: &Table) -> bool {
        self.rows == table.num_rows
    }

    pub(super) fn decide(&mut self, decision: &Decision) {
        if let Decision::Files(files) = decision {
            self.decided_files.retain(|known| known != files);
            push_limited(&mut self.decided_files, files.clone());
            return;
        }
        self.is_decided = true;
        self.tables.clear();
        if *decision == Decision::All {
            self.queried.clear();
        }
    }

    fn add(&mut self, view: &dyn ReadView, target: TableId, inputs: JobInputs) -> Result<()> {
        for copied in inputs.tables.into_iter().filter(|copied| copied.table != target) {
            let key = (copied.table, copied.generation);
            match self.tables.iter().position(|known| (known.table, known.generation) == key) {
                Some(index) => self.tables[index].extend(view, copied.through_commit)?,
                None => push_limited(&mut self.tables, copied),
            }
            self.has_copied_rows = true;
        }
        for queried in inputs.queried {
            self.decided_files.retain(|known| *known != queried.files);
            self.queried.retain(|known| known.files != queried.files);
            push_limited(&mut self.queried, queried);
            self.has_copied_rows = true;
        }
        Ok(())
    }
}

/// The origins that a job gives its table if it commits.
#[derive(Default, Serialize, Deserialize)]
struct JobInputs {
    tables: Vec<CopiedTable>,
    queried: Vec<QueriedFiles>,
    replaces_rows: bool,
}

fn push_limited<T>(list: &mut Vec<T>, item: T) {
    list.push(item);
    if list.len() > MAX_ORIGINS {
        list.remove(0);
    }
}

fn last_commit(view: &dyn ReadView) -> Result<u64> {
    Ok(keys::read::<Counters>(view, &keys::counters())?.unwrap_or_default().commits)
}

pub(super) fn has_load_history(view: &dyn ReadView, table: &Table) -> Result<bool> {
    Ok(!TableLedger::of(table).store_numbers(view)?.is_empty())
}

pub fn origins(view: &dyn ReadView, table: &Table) -> Result<Origins> {
    Ok(keys::read(view, &keys::origins(table.id, table.ledger_generation))?.unwrap_or_default())
}

pub(super) fn update(
    writes: &mut WriteSet<'_>,
    table: &Table,
    change: impl FnOnce(&mut Origins),
) -> Result<()> {
    let mut origins = origins(writes.view(), table)?;
    change(&mut origins);
    writes.put(keys::origins(table.id, table.ledger_generation), &origins)
}

pub(super) fn record_inputs(writes: &mut WriteSet<'_>, job: JobId, inputs: &QueryInputs) -> Result<()> {
    let view = writes.view();
    let mut recorded = JobInputs { replaces_rows: inputs.replaces_rows, ..JobInputs::default() };
    for id in &inputs.tables {
        let Some(table) = catalog::table_by_id(view, *id)? else { continue };
        let mut copied = CopiedTable::inexact(view, &table)?;
        let exact_commit = match inputs.sole_snapshot {
            Some(snapshot) if table.snapshot_id == Some(snapshot) => Some(copied.through_commit),
            Some(snapshot) => RecentLoads::read(view, table.id)?.commit_of_snapshot(snapshot),
            None => None,
        };
        if let Some(through_commit) = exact_commit {
            copied =
                CopiedTable { through_commit, is_exact: true, snapshot_id: inputs.sole_snapshot, ..copied };
        }
        // A copy of a copy has the rows of the original.
        let inherited = origins(view, &table)?;
        let stays_exact = copied.is_exact && inherited.accounts_for(&table);
        for earlier in inherited.tables {
            recorded.tables.push(CopiedTable { is_exact: earlier.is_exact && stays_exact, ..earlier });
        }
        recorded.queried.extend(inherited.queried);
        recorded.tables.push(copied);
    }
    for files in &inputs.files {
        recorded.queried.push(QueriedFiles { files: files.clone(), before_ms: writes.now_ms });
    }
    writes.put(keys::query_inputs(job), &recorded)
}

/// Called when any job commits to a table.
pub(crate) fn after_commit(
    writes: &mut WriteSet<'_>,
    table: &Table,
    job: &Job,
    spec: &JobSpec,
) -> Result<()> {
    if writes.level()? < LEVEL || table.is_external() {
        return Ok(());
    }
    recent_loads::record(writes, table.id, job, spec)?;
    let view = writes.view();
    let key = keys::origins(table.id, table.ledger_generation);
    let stored: Option<Origins> = keys::read(view, &key)?;
    let inputs: Option<JobInputs> = keys::read(view, &keys::query_inputs(job.id))?;
    // A query into a table that has long loaded its own files is no rebuild.
    if stored.is_none() && (inputs.is_none() || job.rows == 0 || has_load_history(view, table)?) {
        return Ok(());
    }
    let mut origins = stored.clone().unwrap_or_default();
    let is_emptied = job.kind == JobKind::Delete && table.num_rows == 0;
    if is_emptied || inputs.as_ref().is_some_and(|inputs| inputs.replaces_rows) {
        origins.tables.clear();
        origins.queried.clear();
    }
    if let Some(inputs) = inputs.filter(|_| job.rows > 0) {
        origins.add(view, table.id, inputs)?;
    }
    // What a MERGE reads is not recorded.
    if job.kind == JobKind::Merge {
        for copied in &mut origins.tables {
            copied.extend(view, job.commit_number)?;
        }
    }
    if !origins.tables.is_empty() {
        origins.rows = table.num_rows;
    }
    if stored.as_ref() == Some(&origins) {
        return Ok(());
    }
    writes.put(key, &origins)
}
