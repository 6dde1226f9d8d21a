//! Commits jobs that are not part of a transaction.
//!
//! The job that holds the table's lock commits its own rows and those of every waiting job that only appends. So a single
//! writer never waits, and many writers share one snapshot. Jobs that change rows, add columns or keep rejected rows commit
//! alone.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use stevedore_state::accounts::Object;
use stevedore_state::catalog::{self, Table};
use stevedore_state::command::Command;
use stevedore_state::jobs::{self, JobSpec};
use stevedore_state::result::CommitSummary;
use stevedore_tables::catalog::{Conflict, Effects, TableChanges, TableVersion};
use stevedore_tables::commit::{Attempt, CommitRunner, Finished, Locking, Operation};
use stevedore_tables::committer::Append;
use stevedore_tables::context::Context;
use stevedore_tables::new_table::NewTablePlan;
use stevedore_tables::table_queues::QueuedAppend;
use stevedore_types::diagnostic::Code;
use stevedore_types::ids::{JobId, TableId};
use stevedore_types::privilege::Privilege;
use stevedore_types::{Error, Result};
use tokio::sync::oneshot;

use super::job_change::{JobChange, WriteMode};
use super::replaced_rows::{self, ReadSet};
use crate::planner::plan::JobPlan;
use crate::planner::spec::written_table;

/// How often a group that waits for more jobs checks its size.
const GATHER_STEP: Duration = Duration::from_millis(5);

/// Running → Committing.
pub(super) async fn begin(context: &Context, job: JobId) -> Result<()> {
    context.replica.propose(Command::BeginCommit { job }).await.map(|_| ())
}

/// Commits a job to an existing table. Also succeeds if the job has ended in some other way.
///
/// # Errors
/// Conflict if the rows no longer fit the table; storage; rejected commands; outcome unknown.
pub(super) async fn commit(
    context: &Context,
    job: JobId,
    spec: JobSpec,
    table: TableId,
    change: JobChange,
) -> Result<()> {
    let mut runner = CommitRunner::new(context, Locking::Leader(table));
    let may_run_again = change.append.evolution.is_some()
        || matches!(change.mode, WriteMode::Convert(..))
        || jobs::job_removal(&*context.replica.local(), job)?.is_some();
    if !matches!(change.mode, WriteMode::Append) || !change.rejects.is_empty() || may_run_again {
        // A guarded job runs again if a concurrent one commits a copy of one of its files.
        if !may_run_again && !jobs::copy_guard::is_guarded(&*context.replica.local(), job)? {
            begin(context, job).await?;
        }
        let finished = runner.run(&mut SingleJob { context, job, spec: &spec, table, change }).await?;
        if let Finished::Committed(summaries) = finished.or_conflict(&spec.table_name)? {
            summaries.iter().for_each(|summary| report_commit(job, &spec.table_name, summary));
        }
        return Ok(());
    }
    let queue = context.queues.of(table);
    let (done, mut outcome) = oneshot::channel();
    queue.add(QueuedAppend { job, spec, append: change.append, done });
    tokio::select! {
        biased;
        result = &mut outcome => return result.unwrap_or_else(|_| Err(abandoned())),
        () = runner.lock(0) => {}
    }
    loop {
        match outcome.try_recv() {
            Ok(result) => return result,
            Err(oneshot::error::TryRecvError::Empty) => {}
            Err(oneshot::error::TryRecvError::Closed) => return Err(abandoned()),
        }
        let live = || jobs::live_jobs_of_table(&*context.replica.local(), table).map_or(0, |live| live.len());
        while queue.gathers(live(), Instant::now()) {
            tokio::time::sleep(GATHER_STEP).await;
        }
        let (mut group, began) = (JobGroup { context, table, jobs: queue.next_group() }, Instant::now());
        let size = group.jobs.len();
        let finished = runner.run(&mut group).await;
        group.finish(finished);
        queue.committed(size, began, Instant::now());
    }
}

fn abandoned() -> Error {
    Error::unavailable("the commit was interrupted").retryable(true)
}

/// Reads the table from the leader's own state. If that is stale, the commit has a conflict.
fn current(context: &Context, attempt: &Attempt<'_>, table: TableId, name: &str) -> Result<Table> {
    if matches!(attempt.conflict, Some(Conflict::StaleBase(_))) {
        metrics::counter!("stevedore_commit_conflicts_total").increment(1);
    }
    catalog::table_by_id(&*context.replica.local(), table)?.ok_or_else(|| {
        Error::not_found(format!("table '{name}' no longer exists")).diagnosed(Code::MISSING_TABLE)
    })
}

fn report_commit(job: JobId, table: &str, summary: &CommitSummary) {
    tracing::info!(%job, rows = summary.rows, table, "committed");
    metrics::counter!("stevedore_rows_loaded_total").increment(summary.rows);
}

struct SingleJob<'a> {
    context: &'a Context,
    job: JobId,
    spec: &'a JobSpec,
    table: TableId,
    change: JobChange,
}

#[async_trait]
impl Operation for SingleJob<'_> {
    async fn plan(&mut self, attempt: &mut Attempt<'_>) -> Result<Option<Effects>> {
        let table = current(self.context, attempt, self.table, &self.spec.table_name)?;
        let mut changes = vec![(Table { epoch: self.spec.epoch, ..table }, &self.change)];
        for (id, change) in &self.change.rejects {
            changes.push((written_table(&*self.context.replica.local(), *id)?, change));
        }
        for (table, change) in &changes {
            let base = attempt.catalog.load(table).await?;
            let Some(pending) = change.plan_or_withdraw(self.context, self.job, &base.metadata).await? else {
                return Ok(None);
            };
            attempt.tables.push(TableChanges::new(base, pending));
        }
        let tables = changes.into_iter().map(|(table, _)| table).collect();
        let overwrite = matches!(self.change.mode, WriteMode::Overwrite(_));
        Ok(Some(Effects::Job { job: self.job, tables, overwrite }))
    }
}

/// Jobs that only append. A job that cannot commit gets its result and leaves the group.
struct JobGroup<'a> {
    context: &'a Context,
    table: TableId,
    jobs: Vec<QueuedAppend>,
}

#[async_trait]
impl Operation for JobGroup<'_> {
    async fn plan(&mut self, attempt: &mut Attempt<'_>) -> Result<Option<Effects>> {
        if let Some(Conflict::JobsEnded(ended)) = &attempt.conflict {
            for queued in self.jobs.extract_if(.., |queued| ended.contains(&queued.job)) {
                // The state has recorded how it ended. If it is still live, its driver compares its files again.
                let _ = queued.done.send(Ok(()));
            }
        }
        let Some(first) = self.jobs.first() else { return Ok(None) };
        let table = current(self.context, attempt, self.table, &first.spec.table_name)?;
        let base = attempt.catalog.load(&table).await?;
        let appends: Vec<Append> = self.jobs.iter().map(|queued| queued.append.clone()).collect();
        let group = self.context.committer.plan_group_append(&base.metadata, &appends).await?;
        // From the end, so that the other indexes stay valid.
        for (index, error) in group.rejected.into_iter().rev() {
            let _ = self.jobs.remove(index).done.send(Err(error));
        }
        let Some(pending) = group.pending else { return Ok(None) };
        attempt.tables.push(TableChanges::new(base, pending));
        Ok(Some(Effects::Jobs { jobs: self.jobs.iter().map(|queued| queued.job).collect(), table }))
    }
}

impl JobGroup<'_> {
    /// Sends each remaining job its result.
    fn finish(self, finished: Result<Finished>) {
        let Some(first) = self.jobs.first() else { return };
        let finished = finished.and_then(|finished| finished.or_conflict(&first.spec.table_name));
        if let Ok(Finished::Committed(summaries)) = &finished {
            for (queued, summary) in self.jobs.iter().zip(summaries) {
                report_commit(queued.job, &queued.spec.table_name, summary);
            }
        }
        let result = finished.map(drop);
        for queued in self.jobs {
            let _ = queued.done.send(result.clone());
        }
    }
}

/// Commits CREATE TABLE AS. The table's first metadata file already exists, but no catalog refers to it.
pub(super) async fn commit_new_table(
    context: &Context,
    job: JobId,
    spec: &JobSpec,
    table: &NewTablePlan,
    change: &JobChange,
) -> Result<()> {
    let or_replace = table.or_replace && may_replace(context, job, spec, table)?;
    let read = match JobPlan::of(context, spec).await? {
        JobPlan::Query(plan) if or_replace => ReadSet::of(&plan),
        _ => ReadSet::default(),
    };
    let mut create =
        CreateTable { context, job, table: NewTablePlan { or_replace, ..table.clone() }, change, read };
    let finished = CommitRunner::new(context, Locking::None).run(&mut create).await?;
    if let Finished::Committed(_) = finished.or_conflict(&spec.table_name)? {
        tracing::info!(%job, table = spec.table_name, "created with rows");
    }
    Ok(())
}

/// Whether CREATE OR REPLACE TABLE … AS may drop the table that has its name now. The statement was authorized for the table that
/// had it when the job began; another user may have created one since.
fn may_replace(context: &Context, job: JobId, spec: &JobSpec, new: &NewTablePlan) -> Result<bool> {
    let Some(asked) = &spec.asked_by else { return Ok(true) };
    let view = context.replica.local();
    let table = catalog::table(&*view, &new.database, &new.name)?;
    let (Some(table), Some(job)) = (table, jobs::job(&*view, job)?) else { return Ok(true) };
    Ok(table.created_on_ms < job.created_on_ms || asked.may(view, Privilege::Drop, &Object::Table(table.id)))
}

struct CreateTable<'a> {
    context: &'a Context,
    job: JobId,
    table: NewTablePlan,
    change: &'a JobChange,
    read: ReadSet,
}

#[async_trait]
impl Operation for CreateTable<'_> {
    async fn plan(&mut self, attempt: &mut Attempt<'_>) -> Result<Option<Effects>> {
        let existing =
            catalog::table(&*self.context.replica.local(), &self.table.database, &self.table.name)?;
        let mut replaced = None;
        if let Some(table) = existing {
            let read = self.read.snapshots_of(self.context, table.uuid).await?;
            let is_stale = match read.is_empty() {
                true => self.read.has_predecessor_of(self.context, &table)?,
                false => replaced_rows::is_stale(
                    &read,
                    &attempt.catalog.load(replaced.insert(table)).await?.metadata,
                ),
            };
            if is_stale {
                return replaced_rows::abort(self.context, self.job).await.map(|()| None);
            }
        }
        let (committer, location) = (&self.context.committer, self.table.metadata_location.clone());
        let base = TableVersion { metadata: committer.load(&location).await?, location };
        let pending = committer.plan_append(&base.metadata, &self.change.append).await?;
        attempt.tables.push(TableChanges::new(base, pending));
        Ok(Some(Effects::CreateTable { job: self.job, table: self.table.clone(), replaced }))
    }
}
