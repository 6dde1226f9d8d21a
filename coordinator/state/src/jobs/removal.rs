//! The removal of earlier loads by a job: REVERT, or COPY with ON_CHANGE = REPLACE. Feature level 2.
//!
//! Once the job's own slices are accepted, a round lists the loads and adds slices that rewrite their data files. The job stays
//! in Running, and begins another round if those files change before it commits. Only the last round takes effect.
//!
//! Never lets two jobs remove loads of one table at the same time.

use serde::{Deserialize, Serialize};
use stevedore_types::ids::{JobId, SliceIndex, SliceKey, TableId};
use stevedore_types::{Error, Result};

use super::create::{put, require, wrong_phase};
use super::lease::discard;
use super::plan::{add_slice, put_slice};
use super::{Job, JobPhase, SliceState, notes};
use crate::keys;
use crate::ledger::{LoadId, Removal, TableLedger};
use crate::result::CommandResult;
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet, refuse};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RemovalStep {
    /// Begins a round, and discards the previous one. Its result is `Progress`: not done while another job removes loads.
    Begin(Removal),
    Add(Vec<RemovedLoad>),
    /// Ends the list of loads, and adds the slices.
    Run {
        tables: Vec<RewrittenTable>,
        notes: Vec<String>,
    },
}

/// A job's current round.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobRemoval {
    /// Counts from 1.
    pub round: u32,
    pub removal: Removal,
    /// The slices of `tables` follow each other from here. `None` while loads are being added.
    pub first_slice: Option<SliceIndex>,
    pub tables: Vec<RewrittenTable>,
}

/// A version of a table from which rows are removed: the job's table, or a rejects table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RewrittenTable {
    pub table: TableId,
    pub metadata_location: String,
    pub slices: u32,
    /// Rows that were updated since their load stay.
    pub keeps_updated: bool,
}

/// A load that a job removes, with the counts that REVERT returns.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovedLoad {
    pub id: LoadId,
    pub name: String,
    pub deleted: u64,
    pub updated: u64,
    /// Rows that may still be in the table without a source.
    pub unknown: u64,
    pub rejects: u64,
}

impl JobRemoval {
    /// Each slice of the round, with its table and its number among that table's slices.
    pub fn slices(&self) -> impl Iterator<Item = (SliceIndex, &RewrittenTable, u32)> {
        let parts = self.tables.iter().flat_map(|table| (0..table.slices).map(move |part| (table, part)));
        let indexes = self.first_slice.into_iter().flat_map(|first| first.0..);
        indexes.zip(parts).map(|(index, (table, part))| (SliceIndex(index), table, part))
    }
}

pub fn job_removal(view: &dyn ReadView, job: JobId) -> Result<Option<JobRemoval>> {
    keys::read(view, &keys::job_removal(job))
}

/// The loads of a job's current round, ordered by id.
pub fn removed_loads(view: &dyn ReadView, job: JobId) -> Result<Vec<RemovedLoad>> {
    let Some(removal) = job_removal(view, job)? else { return Ok(Vec::new()) };
    keys::read_all(view, &keys::removed_loads(job, removal.round))
}

/// Whether a job depends on the current data files of its table.
pub fn is_changing_rows(view: &dyn ReadView, job: &Job) -> Result<bool> {
    Ok(job.kind.changes_rows() || job_removal(view, job.id)?.is_some())
}

/// Whether a slice removes rejected rows, which do not count as rows that the job deletes.
pub(super) fn is_of_rejects_table(view: &dyn ReadView, job: &Job, slice: SliceIndex) -> Result<bool> {
    let removal = job_removal(view, job.id)?;
    Ok(removal
        .iter()
        .flat_map(JobRemoval::slices)
        .any(|(index, table, _)| index == slice && Some(table.table) != job.table))
}

pub(crate) fn run(
    writes: &mut WriteSet<'_>,
    id: JobId,
    round: u32,
    step: &RemovalStep,
) -> Outcome<CommandResult> {
    let mut job = require(writes, id)?;
    let is_ready = job.phase == JobPhase::Running && job.all_accepted() && job.transaction.is_none();
    let Some(ledger) = TableLedger::of_job(&job).filter(|_| is_ready) else {
        return refuse(wrong_phase(&job, "it cannot remove loads now").retryable(true));
    };
    let current = job_removal(writes.view(), id)?;
    let is_next = current.as_ref().map_or(0, |current| current.round) + 1 == round;
    let is_open =
        current.as_ref().is_some_and(|current| current.round == round && current.first_slice.is_none());
    match (step, current) {
        (RemovalStep::Begin(removal), previous) if is_next => {
            for other in super::live_jobs_of_table(writes.view(), ledger.table)? {
                if other != id && job_removal(writes.view(), other)?.is_some() {
                    return Ok(CommandResult::Progress { done: false });
                }
            }
            for (slice, ..) in previous.iter().flat_map(JobRemoval::slices) {
                retire_slice(writes, &mut job, slice)?;
            }
            let begun = JobRemoval { round, removal: *removal, first_slice: None, tables: Vec::new() };
            writes.put(keys::job_removal(id), &begun)?;
        }
        (RemovalStep::Add(loads), Some(current)) if is_open => {
            for load in loads {
                ledger.mark(writes, load.id, |marks| marks.pending = Some((id, round, current.removal)))?;
                writes.put(keys::removed_loads(id, round).job(load.id.job).u32(load.id.file.0), load)?;
            }
        }
        (RemovalStep::Run { tables, notes }, Some(current)) if is_open => {
            let running =
                JobRemoval { first_slice: Some(SliceIndex(job.slices)), tables: tables.clone(), ..current };
            running.slices().try_for_each(|_| add_slice(writes, &mut job, &[], 0))?;
            writes.put(keys::job_removal(id), &running)?;
            notes::add_all(&mut job.notes, notes);
        }
        _ => {
            let error = format!("round {round} of the removal of loads by job {id} is not current");
            return refuse(Error::conflict(error).retryable(true));
        }
    }
    put(writes, &job)?;
    Ok(CommandResult::Progress { done: true })
}

/// Discards an accepted slice. No slice takes its place.
fn retire_slice(writes: &mut WriteSet<'_>, job: &mut Job, index: SliceIndex) -> Outcome<()> {
    let key = SliceKey { job: job.id, slice: index };
    let Some(mut slice) = super::slice(writes.view(), job.id, index)? else { return Ok(()) };
    job.uncount_accepted(&slice);
    job.cut_slices += 1;
    discard(writes, key, &mut slice);
    slice.state = SliceState::Cut { first: SliceIndex(job.slices), count: 0 };
    put_slice(writes, key, &slice)
}
