//! The commits of jobs to tables that are there: for each table in turn, and of all that only add rows together.
//!
//! Comes in: jobs whose slices are accepted. Goes out: versions of their tables, and the commands that flip to them.
//! Whoever has the table's turn commits its own rows and those of every job that waits with nothing but rows to add: a
//! single writer waits for nobody, many writers make one version. Jobs that change rows, or bring columns, have turns of
//! their own, in the order in which they came. So have DDL and transactions, from any coordinator. Where a commit comes
//! between all the same, the version is built again on the newer one.

use std::time::{Duration, Instant};

use stevedore_state::catalog::{self, Table};
use stevedore_state::command::{Command, GroupCommit, JobCommit, TableCommit};
use stevedore_state::jobs::{self, JobSpec};
use stevedore_state::result::{CommandResult, CommitOutcome, CommitSummary, GroupCommitOutcome};
use stevedore_types::ids::{JobId, TableId};
use stevedore_types::{Error, Result};
use tokio::sync::oneshot;

use super::phases::{self, WriteMode, new_schema_of};
use crate::context::Context;
use crate::tables::committer::{Append, Prepared};
use crate::tables::table_queues::QueuedAppend;

/// How often a group that gathers looks whether it is large enough.
const GATHER_STEP: Duration = Duration::from_millis(5);

/// Commits a job to its table. Done once the job has ended, whoever ended it.
///
/// # Errors
/// Conflict where the rows no longer fit the table; storage; refusals; outcome unknown.
pub(super) async fn commit(
    context: &Context,
    job: JobId,
    spec: JobSpec,
    table: TableId,
    append: Append,
    how: WriteMode,
) -> Result<()> {
    let queue = context.queues.of(table);
    // Older coordinators know no commit of several jobs.
    let commits_alone = context.replica.level()? == 0;
    if commits_alone || !matches!(how, WriteMode::Append) || append.evolution.is_some() {
        if append.evolution.is_none() {
            phases::begin(context, job).await?;
        }
        let _turn = queue.turn.lock().await;
        return commit_alone(context, job, &spec, table, &append, &how).await;
    }
    let (done, mut outcome) = oneshot::channel();
    queue.add(QueuedAppend { job, spec, append, done });
    let _turn = tokio::select! {
        biased;
        told = &mut outcome => return told.unwrap_or_else(|_| Err(given_up())),
        turn = queue.turn.lock() => turn,
    };
    loop {
        match outcome.try_recv() {
            Ok(result) => return result,
            Err(oneshot::error::TryRecvError::Empty) => {}
            Err(oneshot::error::TryRecvError::Closed) => return Err(given_up()),
        }
        let live = || jobs::live_jobs_of_table(&*context.replica.local(), table).map_or(0, |live| live.len());
        while queue.gathers(live(), Instant::now()) {
            tokio::time::sleep(GATHER_STEP).await;
        }
        let (group, began) = (queue.next_group(), Instant::now());
        let jobs = group.len();
        commit_group(context, table, group).await;
        queue.committed(jobs, began, Instant::now());
    }
}

fn given_up() -> Error {
    Error::unavailable("the commit was given up half-way").retryable(true)
}

fn current(context: &Context, table: TableId, name: &str) -> Result<Table> {
    // Of the leader's own state: where it is not the newest, the answer to the command says so.
    catalog::table_by_id(&*context.replica.local(), table)?
        .ok_or_else(|| Error::not_found(format!("table '{name}' is gone")))
}

fn table_commit(record: &Table, location: &str, epoch: u64, prepared: &Prepared) -> TableCommit {
    TableCommit {
        table: record.id,
        uuid: record.uuid,
        epoch,
        expected_location: location.to_owned(),
        new_location: prepared.metadata_location.clone(),
        schema_id: prepared.base_schema_id,
        spec_id: prepared.spec_id,
        new_schema_id: new_schema_of(prepared),
        overwrite: false,
        contents: prepared.contents(),
    }
}

fn committed(job: JobId, table: &str, summary: &CommitSummary) {
    tracing::info!(%job, rows = summary.rows, table, "committed");
    metrics::counter!("stevedore_rows_loaded_total").increment(summary.rows);
}

/// New metadata under a fresh name, then the one command that flips the table and ends the job; again on newer metadata
/// as long as others come first.
async fn commit_alone(
    context: &Context,
    job: JobId,
    spec: &JobSpec,
    table: TableId,
    append: &Append,
    how: &WriteMode,
) -> Result<()> {
    let record = current(context, table, &spec.table_name)?;
    let mut location = record.metadata_location.clone();
    loop {
        let Some(prepared) = phases::prepare(context, job, &location, append, how).await? else {
            return Ok(());
        };
        let commit = TableCommit {
            overwrite: matches!(how, WriteMode::Overwrite),
            ..table_commit(&record, &location, spec.epoch, &prepared)
        };
        let command = Command::CommitJob(JobCommit { job, tables: vec![commit], new_table: None });
        let proposal = context.replica.submit(command).await;
        match context.committer.resolve([&prepared], proposal).await? {
            CommandResult::Commit(CommitOutcome::Committed(summary)) => {
                if summary.snapshot_id == prepared.snapshot_id {
                    context.committer.note_unused(context.replica.now_ms(), 0, prepared.outdated);
                } else {
                    // An earlier try had committed; this version was never needed.
                    context.committer.discard(&prepared).await;
                }
                committed(job, &spec.table_name, &summary);
                return Ok(());
            }
            CommandResult::Commit(CommitOutcome::Moved { current_location, .. }) => {
                metrics::counter!("stevedore_commit_conflicts_total").increment(1);
                location = current_location;
            }
            CommandResult::Commit(CommitOutcome::Aborted(_)) => return Ok(()),
            other => return Err(Error::internal(format!("unexpected answer to a commit: {other:?}"))),
        }
    }
}

/// The rows of jobs that only add some, in one version. Each is told its own end.
async fn commit_group(context: &Context, table: TableId, mut group: Vec<QueuedAppend>) {
    let mut location = None;
    while let Some(first) = group.first() {
        let next = match current(context, table, &first.spec.table_name) {
            Ok(record) => {
                let location = location.take().unwrap_or_else(|| record.metadata_location.clone());
                try_together(context, &record, &location, &mut group).await
            }
            Err(error) => Err(error),
        };
        match next {
            Ok(Next::Done) => return,
            Ok(Next::Again(moved_to)) => location = moved_to,
            Err(error) => {
                for waiting in group {
                    let _ = waiting.done.send(Err(error.clone()));
                }
                return;
            }
        }
    }
}

/// What is to be done after a try.
enum Next {
    Done,
    /// Another try, on this metadata if it is known.
    Again(Option<String>),
}

/// One try; those that cannot commit leave the group.
async fn try_together(
    context: &Context,
    record: &Table,
    location: &str,
    group: &mut Vec<QueuedAppend>,
) -> Result<Next> {
    let appends: Vec<Append> = group.iter().map(|waiting| waiting.append.clone()).collect();
    let together = context.committer.append_together(location, &appends).await?;
    // From the end, so that places stay what they are.
    for (place, error) in together.refused.into_iter().rev() {
        let _ = group.remove(place).done.send(Err(error));
    }
    let Some(prepared) = together.prepared else { return Ok(Next::Done) };
    let jobs: Vec<JobId> = group.iter().map(|waiting| waiting.job).collect();
    let table = table_commit(record, location, record.epoch, &prepared);
    let proposal = context.replica.submit(Command::CommitJobs(GroupCommit { jobs, table })).await;
    match context.committer.resolve([&prepared], proposal).await? {
        CommandResult::GroupCommit(GroupCommitOutcome::Committed(summaries)) => {
            context.committer.note_unused(context.replica.now_ms(), 0, prepared.outdated);
            for (waiting, summary) in group.drain(..).zip(&summaries) {
                committed(waiting.job, &waiting.spec.table_name, summary);
                let _ = waiting.done.send(Ok(()));
            }
            Ok(Next::Done)
        }
        CommandResult::GroupCommit(GroupCommitOutcome::Moved { current_location }) => {
            metrics::counter!("stevedore_commit_conflicts_total").increment(1);
            Ok(Next::Again(Some(current_location)))
        }
        CommandResult::GroupCommit(GroupCommitOutcome::Ended(ended)) => {
            let (gone, rest): (Vec<_>, Vec<_>) =
                std::mem::take(group).into_iter().partition(|waiting| ended.contains(&waiting.job));
            *group = rest;
            for waiting in gone {
                // How is in the state.
                let _ = waiting.done.send(Ok(()));
            }
            Ok(Next::Again(None))
        }
        other => Err(Error::internal(format!("unexpected answer to a commit: {other:?}"))),
    }
}
