//! Group commit: one new table version contains the rows of all jobs that are ready to append to the table.
//!
//! Each job is checked as if it committed alone. A job that has ended or can no longer commit cannot be removed from a version
//! that is already written. In that case nothing is committed, the result names the job, and the committer builds a new version
//! without its rows. The same goes for a job that must be [compared again](copy_guard), although it stays live.

use std::collections::BTreeSet;

use stevedore_types::Error;

use crate::changes::GroupCommit;
use crate::jobs::commit::{check_layout, check_table, finish, swap_metadata_location};
use crate::jobs::create::{require, require_spec, wrong_phase};
use crate::jobs::end::abort;
use crate::jobs::{self, JobKind, copy_guard};
use crate::result::{CommandResult, GroupCommitOutcome};
use crate::streams;
use crate::write_set::{Outcome, WriteSet, refuse};

pub(crate) fn commit(writes: &mut WriteSet<'_>, commit: &GroupCommit) -> Outcome<CommandResult> {
    let target = &commit.table;
    let answer = |outcome| Ok(CommandResult::GroupCommit(outcome));
    if target.overwrite || target.new_schema_id.is_some() {
        return refuse(Error::invalid("jobs commit together only where all of them add rows"));
    }
    if commit.jobs.iter().collect::<BTreeSet<_>>().len() < commit.jobs.len() {
        return refuse(Error::invalid("a job cannot commit twice: its rows would be there twice"));
    }
    let mut ready = Vec::with_capacity(commit.jobs.len());
    let mut ended = Vec::new();
    let mut consumed = BTreeSet::new();
    let mut current = None;
    for (position, id) in commit.jobs.iter().enumerate() {
        let mut job = require(writes, *id)?;
        if !job.phase.is_loading() {
            ended.push(*id);
            continue;
        }
        let spec = require_spec(writes, *id)?;
        let appends = matches!(job.kind, JobKind::Copy | JobKind::Insert)
            && jobs::job_removal(writes.view(), *id)?.is_none();
        if !appends || job.transaction.is_some() || job.table != Some(target.table) {
            return refuse(Error::invalid(format!("job {id} cannot commit together with others")));
        }
        if !job.is_ready() || jobs::job_columns(writes.view(), *id)?.is_some() {
            return refuse(wrong_phase(&job, "it cannot commit yet"));
        }
        if !spec.consumes.iter().all(|wanted| consumed.insert(wanted.stream)) {
            return refuse(Error::invalid(format!("job {id} consumes a stream that another one consumes")));
        }
        if !copy_guard::may_commit(writes.view(), *id, &commit.jobs[..position])? {
            ended.push(*id);
            continue;
        }
        match check_table(writes, &spec, target)? {
            Ok(table) => current = Some(table),
            Err(gone) => {
                abort(writes, &mut job, gone)?;
                ended.push(*id);
                continue;
            }
        }
        match streams::unmoved(writes.view(), &spec.consumes)? {
            Ok(streams) => ready.push((job, spec, streams)),
            Err(lost) => {
                abort(writes, &mut job, lost)?;
                ended.push(*id);
            }
        }
    }
    let (Some(table), true) = (current, ended.is_empty()) else {
        return answer(GroupCommitOutcome::Ended(ended));
    };
    if table.metadata_location != target.expected_location {
        return answer(GroupCommitOutcome::Moved { current_location: table.metadata_location });
    }
    if let Some((first, ..)) = ready.first() {
        check_layout(&table, target, first.id)?;
        swap_metadata_location(writes, first.id, table, target)?;
    }
    let mut summaries = Vec::with_capacity(ready.len());
    for (mut job, spec, streams) in ready {
        streams::define::advance(writes, streams, &spec.consumes)?;
        summaries.push(finish(writes, &mut job, &spec, target.contents.snapshot_id)?);
    }
    answer(GroupCommitOutcome::Committed(summaries))
}
