//! What lists filter jobs by. From feature level 2, it replaces the id in the index of all jobs when a job stops loading, so
//! that a search reads one range instead of three records per job.

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::ids::{JobId, TableId};

use super::{Job, JobKind, JobPhase};
use crate::accounts::Requester;
use crate::keys;
use crate::pipes::PipeId;
use crate::view::ReadView;
use crate::write_set::WriteSet;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobSummary {
    pub id: JobId,
    pub kind: JobKind,
    pub table: Option<TableId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pipe: Option<PipeId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub asked_by: Option<Requester>,
    /// It was aborted, or committed with rejected rows or failed files.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_failed: bool,
    /// A COPY of a pipe or task that found nothing to load.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_idle: bool,
}

impl JobSummary {
    pub fn of(view: &dyn ReadView, job: &Job) -> Result<Self> {
        let options = super::load_options(view, job.id)?;
        let is_automatic = options.pipe.is_some() || options.session.is_some_and(|session| session.is_task);
        Ok(Self {
            id: job.id,
            kind: job.kind,
            table: job.table,
            pipe: options.pipe,
            asked_by: super::job_spec(view, job.id)?.and_then(|spec| spec.asked_by),
            has_failed: job.phase == JobPhase::Aborted || (job.phase.is_committed() && job.errors > 0),
            is_idle: is_automatic && job.phase.is_committed() && job.files == 0,
        })
    }
}

/// An entry of an index of jobs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IndexedJob {
    pub id: JobId,
    pub number: u64,
    pub summary: Option<JobSummary>,
}

/// All jobs, newest first. `before` is the number of the last job on the previous page.
pub fn indexed_jobs(view: &dyn ReadView, before: Option<u64>, limit: usize) -> Result<Vec<IndexedJob>> {
    let mut entries = Vec::new();
    for (key, value) in
        view.scan(&keys::jobs_by_number(), before.map(keys::job_by_number).as_deref(), limit)?
    {
        let (id, summary) = decode_entry(&key, &value)?;
        entries.push(IndexedJob { id, number: u64::MAX - keys::last_u64(&key)?, summary });
    }
    Ok(entries)
}

/// Like [`indexed_jobs`], for the jobs that have not ended.
pub fn indexed_live_jobs(view: &dyn ReadView, before: Option<u64>, limit: usize) -> Result<Vec<IndexedJob>> {
    let mut entries = Vec::new();
    for (key, value) in keys::scan_all(view, &keys::live_jobs())?.iter().rev() {
        let number = keys::last_u64(key)?;
        if entries.len() < limit && before.is_none_or(|before| number < before) {
            entries.push(IndexedJob { id: keys::decode(key, value)?, number, summary: None });
        }
    }
    Ok(entries)
}

pub(super) fn decode_entry(key: &[u8], value: &[u8]) -> Result<(JobId, Option<JobSummary>)> {
    if !value.starts_with(b"{") {
        return Ok((keys::decode(key, value)?, None));
    }
    let summary: JobSummary = keys::decode(key, value)?;
    Ok((summary.id, Some(summary)))
}

pub(super) fn record(writes: &mut WriteSet<'_>, job: &Job) -> Result<()> {
    let summary = JobSummary::of(writes.view(), job)?;
    writes.put(keys::job_by_number(job.number), &summary)
}
