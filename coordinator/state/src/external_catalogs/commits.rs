//! The steps of a commit to an external table.
//!
//! A table has at most one open commit. Each request is recorded before it is sent. From then on, only a [`Settlement`] ends
//! the commit's jobs and releases their files: a request that was sent may still be applied.

use std::collections::BTreeSet;

use stevedore_types::Error;
use stevedore_types::diagnostic::Code;
use stevedore_types::ids::{JobId, TableId};

use super::{CommitStep, Link, MAX_ATTEMPTS, Marker, OpenCommit, Settlement, define};
use crate::catalog::tables;
use crate::changes::JobEnding;
use crate::jobs::create::{put, require, require_spec, wrong_phase};
use crate::jobs::end::{abort_by_id, clipped, end_loading};
use crate::jobs::{self, Job, JobPhase, copy_guard};
use crate::restore::{RestoredLoad, put_loads};
use crate::write_set::{Outcome, WriteSet, refuse};
use crate::{keyed, keys, streams};

pub(super) fn run(writes: &mut WriteSet<'_>, table: TableId, number: u64, step: &CommitStep) -> Outcome<()> {
    let Some(mut link) = super::link(writes.view(), table)? else {
        return refuse(
            Error::not_found(format!("table {table} is not in an external catalog"))
                .diagnosed(Code::MISSING_TABLE),
        );
    };
    if number != link.number + 1 {
        return refuse(moved_on(&link));
    }
    match (step, link.open.take()) {
        (CommitStep::Attempt { jobs, snapshot_id }, open) => {
            let mut open = open.map_or_else(|| begin(writes, table, jobs), Ok)?;
            let is_given_up = open.fence.is_some() || !open.endings.is_empty();
            if is_given_up || open.jobs != *jobs || open.attempts.len() >= MAX_ATTEMPTS {
                return refuse(moved_on(&link));
            }
            open.attempts.push(*snapshot_id);
            link.open = Some(open);
        }
        (CommitStep::Fence { token }, Some(open)) if open.fence.is_none_or(|known| known == *token) => {
            link.open = Some(OpenCommit { fence: Some(*token), ..open });
        }
        (CommitStep::Doubt(error), Some(open)) => {
            let doubt = Some(clipped(error.clone()));
            set_errors(writes, &open, &doubt)?;
            link.open = Some(OpenCommit { doubt, ..open });
        }
        (CommitStep::Settle(settlement), Some(open)) => settle(writes, &mut link, &open, settlement)?,
        (CommitStep::Recover { job, store, on_ms, files }, None) => {
            // A running load may have claimed the same files.
            let record = define::record_of(writes, &link)?;
            tables::abort_loads(writes, &record, None, "received an earlier commit")?;
            put_loads(writes, RestoredLoad { table, job: *job, store, on_ms: *on_ms }, files.clone())?;
        }
        (CommitStep::Accept { marker, clears_ledger }, None) => {
            link.markers = vec![marker.unwrap_or(Marker::PROBE)];
            link.number += 1;
            if *clears_ledger {
                clear_ledger(writes, &link)?;
            }
        }
        (CommitStep::Accept { .. }, Some(open)) => {
            let job = open.jobs.first().map(ToString::to_string).unwrap_or_default();
            let error = Error::conflict(format!("job {job} is committing to table '{}'", link.name));
            return refuse(error.hint("wait for it, or end it with KILL or RESOLVE JOB").retryable(true));
        }
        (
            CommitStep::Fence { .. }
            | CommitStep::Doubt(_)
            | CommitStep::Settle(_)
            | CommitStep::Recover { .. },
            _,
        ) => {
            return refuse(moved_on(&link));
        }
    }
    if matches!(step, CommitStep::Accept { .. } | CommitStep::Settle(Settlement::Resolved { .. })) {
        keyed::check_again(writes, table)?;
    }
    Ok(writes.put(keys::link(table), &link)?)
}

fn moved_on(link: &Link) -> Error {
    Error::conflict(format!("the commit to table '{}' has changed concurrently", link.name)).retryable(true)
}

fn begin(writes: &mut WriteSet<'_>, table: TableId, ids: &[JobId]) -> Outcome<OpenCommit> {
    if ids.is_empty() || ids.iter().collect::<BTreeSet<_>>().len() < ids.len() {
        return refuse(Error::invalid("a commit must name each of its jobs once"));
    }
    for (position, id) in ids.iter().enumerate() {
        let mut job = require(writes, *id)?;
        if job.table != Some(table) || !job.is_ready() {
            return refuse(wrong_phase(&job, "it cannot commit").retryable(true));
        }
        if !copy_guard::may_commit(writes.view(), *id, &ids[..position])? {
            return refuse(copy_guard::conflict(*id));
        }
        job.phase = JobPhase::Committing;
        put(writes, &job)?;
        writes.put(keys::sent_job(*id), &())?;
    }
    Ok(OpenCommit { jobs: ids.to_vec(), ..OpenCommit::default() })
}

fn set_errors(writes: &mut WriteSet<'_>, open: &OpenCommit, error: &Option<Error>) -> Outcome<()> {
    for id in &open.jobs {
        let job = Job { error: error.clone(), ..require(writes, *id)? };
        put(writes, &job)?;
    }
    Ok(())
}

fn settle(writes: &mut WriteSet<'_>, link: &mut Link, open: &OpenCommit, how: &Settlement) -> Outcome<()> {
    let number = link.number + 1;
    let marker = |id: &i64| Marker { number, id: *id };
    set_errors(writes, open, &None)?;
    match how {
        Settlement::Applied { id } if open.attempts.contains(id) => {
            link.markers = vec![marker(id)];
            commit_all(writes, open, Some(*id))?;
        }
        Settlement::Applied { id } if open.fence == Some(*id) => {
            link.markers = vec![marker(id)];
            for (job, ending) in &open.endings {
                let mut job = require(writes, *job)?;
                end_loading(writes, &mut job, ending)?;
            }
        }
        // Nothing can change the table, so the next commit reuses the number.
        Settlement::Denied { snapshot_id, error }
            if open.attempts == [*snapshot_id] && open.fence.is_none() =>
        {
            return abort_all(writes, open, error);
        }
        // The earlier commit is recovered under this number.
        Settlement::Superseded { id } if !open.attempts.contains(id) && open.fence != Some(*id) => {
            let error = Error::conflict(format!(
                "table '{}' received an earlier commit while it was being loaded",
                link.name
            ));
            return abort_all(writes, open, &error.hint("nothing was loaded; run the statement again"));
        }
        Settlement::Resolved { is_committed: true } if open.doubt.is_some() => {
            link.markers = open.attempts.iter().map(marker).collect();
            commit_all(writes, open, None)?;
        }
        Settlement::Resolved { is_committed: false } if open.doubt.is_some() => {
            link.markers.extend(open.fence.iter().map(marker));
            abort_all(writes, open, &Error::conflict("the job was in doubt, and was resolved as aborted"))?;
        }
        Settlement::Applied { .. }
        | Settlement::Denied { .. }
        | Settlement::Superseded { .. }
        | Settlement::Resolved { .. } => {
            return refuse(moved_on(link));
        }
    }
    link.number = number;
    Ok(())
}

fn commit_all(writes: &mut WriteSet<'_>, open: &OpenCommit, snapshot_id: Option<i64>) -> Outcome<()> {
    for id in &open.jobs {
        let (mut job, spec) = (require(writes, *id)?, require_spec(writes, *id)?);
        // Only a refresh has a stream, which nothing else can move or drop while it runs.
        streams::define::consume(writes, &spec.consumes)?;
        jobs::commit::finish(writes, &mut job, &spec, snapshot_id)?;
    }
    Ok(())
}

fn abort_all(writes: &mut WriteSet<'_>, open: &OpenCommit, error: &Error) -> Outcome<()> {
    open.jobs.iter().try_for_each(|job| abort_by_id(writes, *job, error.clone()))
}

fn clear_ledger(writes: &mut WriteSet<'_>, link: &Link) -> Outcome<()> {
    let mut table = define::record_of(writes, link)?;
    tables::abort_loads(writes, &table, None, "had its load history cleared")?;
    table.epoch += 1;
    table.ledger_generation += 1;
    writes.put(keys::sweepable_ledger(table.id), &())?;
    tables::put(writes, &table)
}

/// If the job is in an open commit, records the ending for the time when a fence is applied, and returns true.
pub(crate) fn defer_ending(writes: &mut WriteSet<'_>, job: &Job, ending: &JobEnding) -> Outcome<bool> {
    let link = job.table.map(|table| super::link(writes.view(), table)).transpose()?.flatten();
    let Some(mut link) = link else { return Ok(false) };
    let Some(open) = link.open.as_mut().filter(|open| open.jobs.contains(&job.id)) else { return Ok(false) };
    if open.endings.iter().all(|(known, _)| *known != job.id) {
        let ending = match ending {
            JobEnding::Aborted(error) => JobEnding::Aborted(clipped(error.clone())),
            JobEnding::Cancelled => JobEnding::Cancelled,
        };
        open.endings.push((job.id, ending));
        writes.put(keys::link(link.table), &link)?;
    }
    Ok(true)
}
