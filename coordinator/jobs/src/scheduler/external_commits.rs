//! Commits jobs to a table of an external catalog: groups them, retries, gives up through a fence, and reports doubt.
//!
//! The job that holds the table's lock finishes the open commit, and then commits all jobs that are ready.

use std::collections::HashMap;
use std::time::Duration;

use async_trait::async_trait;
use futures::{StreamExt, TryStreamExt, stream};
use iceberg::spec::TableMetadataRef;
use stevedore_state::catalog::{self, Table};
use stevedore_state::command::{Command, JobEnding};
use stevedore_state::external_catalogs::{CommitStep, Link, MAX_ATTEMPTS, OpenCommit};
use stevedore_state::jobs::{self, Job, copy_guard};
use stevedore_tables::catalog::{Effects, Observed, RestCatalog, TableChanges, require_link};
use stevedore_tables::commit::{Attempt, CommitRunner, Locking, Operation};
use stevedore_tables::committer::{Append, Loads, PendingCommit, sweep};
use stevedore_tables::context::Context;
use stevedore_tables::rest_client::is_outage;
use stevedore_tables::table_queues::MAX_GROUP_SIZE;
use stevedore_types::backoff::Backoff;
use stevedore_types::ids::{JobId, TableId};
use stevedore_types::{Error, ErrorKind, Result};

use super::external_refresh::Refresh;
use super::job_change::{JobChange, WriteMode};
use super::{columns, deliveries, rejected_files};

/// Failures in a row on a table that does not change, after which attempts give way to a fence, and a fence to doubt.
const MAX_STALLED_ATTEMPTS: u32 = 6;
const MAX_STALLED_FENCES: u32 = 3;
const FIRST_PAUSE: Duration = Duration::from_millis(100);
/// Transient errors for this long put an open commit in doubt.
const DOUBT_AFTER: Duration = Duration::from_secs(20);
const MIN_RECHECK: Duration = Duration::from_millis(500);
const RECHECK_BACKOFF: Backoff = Backoff::new(MIN_RECHECK, Duration::from_secs(60));
/// The table's owner may have deleted the data files of an older job as orphans.
const CHECK_FILES_AFTER_MS: i64 = 3_600_000;
const CONCURRENCY: usize = 16;

/// Returns when the job has ended. It fails only while the job is in no open commit.
pub(super) async fn commit(context: &Context, job: JobId, table: TableId) -> Result<()> {
    let timer = context.replica.timer();
    let mut failing_since = None;
    while is_loading(context, job)? {
        let Err(error) = run(context, job, table).await else { continue };
        let (link, _) = require_link(&*context.replica.local(), table)?;
        let Some(open) = &link.open else { return Err(error) };
        let failing_for = timer.elapsed(*failing_since.get_or_insert_with(|| timer.now()));
        let is_in_doubt = !error.is_transient() || failing_for >= DOUBT_AFTER;
        if is_in_doubt && let Err(error) = report_doubt(context, &link, &error).await {
            tracing::debug!(%job, %error, "the doubt about a commit was not recorded");
        }
        if !open.jobs.contains(&job) && (is_in_doubt || open.doubt.is_some()) {
            return Err(if is_outage(&error) { error } else { blocked(&link, open) });
        }
        // One job checks for the whole commit. A new name of the table is tried at once.
        let until = timer.now() + RECHECK_BACKOFF.proportional(failing_for, 10);
        let is_first = open.jobs.first() == Some(&job) || !open.jobs.contains(&job);
        loop {
            timer.sleep(MIN_RECHECK).await;
            let (now, _) = require_link(&*context.replica.local(), table)?;
            let has_changed = now.name != link.name || now.open.is_none() || now.number != link.number;
            if has_changed || (is_first && timer.now() >= until) {
                break;
            }
        }
    }
    Ok(())
}

/// The error of a load into a table whose open commit is in doubt.
pub fn blocked(link: &Link, open: &OpenCommit) -> Error {
    let job = open.jobs.first().map(JobId::to_string).unwrap_or_default();
    Error::conflict(format!("table '{}' cannot be loaded while job {job} is in doubt", link.name))
        .hint("SHOW JOBS has the cause; RESOLVE JOB ends the job")
}

fn is_loading(context: &Context, job: JobId) -> Result<bool> {
    Ok(jobs::job(&*context.replica.local(), job)?.is_some_and(|job| job.phase.is_loading()))
}

async fn report_doubt(context: &Context, link: &Link, cause: &Error) -> Result<()> {
    // The message of a lasting failure may differ each time, so it is recorded only once.
    let Some(open) = link.open.as_ref().filter(|open| open.doubt.is_none()) else { return Ok(()) };
    let job = open.jobs.first().map(JobId::to_string).unwrap_or_default();
    let doubt = Error::outcome_unknown(format!(
        "job {job} is in doubt, because the outcome of its commit to table '{}' cannot be determined: {}",
        link.name,
        cause.message_with_context()
    ))
    .hint(format!(
        "Stevedore keeps checking; to state the outcome, run RESOLVE JOB '{job}' AS COMMITTED or AS ABORTED"
    ));
    tracing::warn!(%job, table = %link.name, %cause, "a job is in doubt");
    RestCatalog::new(context).propose(link, CommitStep::Doubt(doubt)).await
}

async fn run(context: &Context, job: JobId, table: TableId) -> Result<()> {
    let record = catalog::table_by_id(&*context.replica.local(), table)?;
    let table = record.ok_or_else(|| Error::internal(format!("the table of job {job} has no record")))?;
    let (catalog, locking) = (&RestCatalog::new(context), Locking::Leader(table.id));
    let mut group = JobGroup {
        context,
        catalog,
        job,
        table,
        appends: HashMap::new(),
        refreshes: HashMap::new(),
        base: None,
        stalled: 0,
        is_fencing: false,
    };
    CommitRunner::new(context, locking).run_in(catalog, &mut group).await.map(drop)
}

struct JobGroup<'a> {
    context: &'a Context,
    catalog: &'a RestCatalog<'a>,
    /// The job that waits for the result.
    job: JobId,
    table: Table,
    appends: HashMap<JobId, Append>,
    /// A keyed table admits one job at a time, so these are never in a group.
    refreshes: HashMap<JobId, Refresh>,
    /// What the previous request was based on.
    base: Option<TableMetadataRef>,
    /// Requests in a row that failed although the table did not change.
    stalled: u32,
    is_fencing: bool,
}

#[async_trait]
impl Operation for JobGroup<'_> {
    async fn plan(&mut self, attempt: &mut Attempt<'_>) -> Result<Option<Effects>> {
        if attempt.conflict.is_some() {
            metrics::counter!("stevedore_commit_conflicts_total").increment(1);
            let jitter = FIRST_PAUSE.mul_f64(rand::random());
            let pause = Backoff::unbounded(FIRST_PAUSE).exponential(self.stalled).saturating_sub(jitter);
            self.context.replica.timer().sleep(pause).await;
        }
        if !is_loading(self.context, self.job)? {
            return Ok(None);
        }
        let base = attempt.catalog.load(&self.table).await?;
        if !is_loading(self.context, self.job)? {
            return Ok(None);
        }
        let version = |of: &TableMetadataRef| {
            (of.current_snapshot_id(), of.last_sequence_number(), of.current_schema_id())
        };
        let is_stalled = self
            .base
            .replace(base.metadata.clone())
            .is_some_and(|old| version(&old) == version(&base.metadata));
        self.stalled = if is_stalled { MAX_STALLED_ATTEMPTS.min(self.stalled + 1) } else { 0 };

        let observed = self.catalog.observed()?;
        let (pending, effects) = match &observed.link.open {
            None => match self.plan_rows(&observed, self.ready_jobs().await?).await? {
                (Some(pending), jobs) => (pending, Effects::Jobs { jobs, table: self.table.clone() }),
                (None, _) => return Ok(None),
            },
            Some(open) => match self.plan_again(&observed, open).await? {
                Some(pending) => {
                    (pending, Effects::Jobs { jobs: open.jobs.clone(), table: self.table.clone() })
                }
                None => (self.plan_fence(&observed, open).await?, Effects::Fence),
            },
        };
        attempt.tables.push(TableChanges::new(base, pending));
        Ok(Some(effects))
    }
}

impl JobGroup<'_> {
    async fn ready_jobs(&self) -> Result<Vec<JobId>> {
        let replica = &self.context.replica;
        let mut ready = vec![self.job];
        let live = jobs::live_jobs_of_table(&*replica.local(), self.table.id)?;
        for id in live {
            if id == self.job || ready.len() >= MAX_GROUP_SIZE {
                continue;
            }
            let Some(job) = jobs::job(&*replica.local(), id)?.filter(Job::is_ready) else { continue };
            let may_join = !columns::is_unsettled(&*replica.local(), &job)?
                && copy_guard::may_commit(&*replica.local(), id, &ready)?;
            if may_join && deliveries::is_settled(self.context, &job).await? {
                ready.push(id);
            }
        }
        Ok(ready)
    }

    /// In an open commit, this takes effect when a fence is applied.
    async fn abort(&self, job: JobId, error: Error) -> Result<()> {
        self.context.replica.propose(Command::EndJob { job, end: JobEnding::Aborted(error) }).await.map(drop)
    }

    fn failure(&self, link: &Link) -> Error {
        let error =
            self.catalog.last_failure().unwrap_or_else(|| Error::conflict("the table changes too often"));
        error.context(format!("committing to table '{}'", link.name))
    }

    /// Plans the rows of the jobs, and aborts those whose rows do not fit the table. Also returns the others.
    async fn plan_rows(
        &mut self,
        observed: &Observed,
        ids: Vec<JobId>,
    ) -> Result<(Option<PendingCommit>, Vec<JobId>)> {
        let (mut jobs, mut appends) = (Vec::new(), Vec::new());
        for id in ids {
            match self.append_of(observed, id).await {
                Ok(append) => {
                    jobs.push(id);
                    appends.push(append);
                }
                Err(error) if error.is_transient() => {
                    return Err(error);
                }
                Err(error) => self.abort(id, error).await?,
            }
        }
        if let Some(refresh) = jobs.iter().find_map(|job| self.refreshes.get(job)) {
            let ([job], [append]) = (&jobs[..], &appends[..]) else {
                return Err(Error::internal("a refresh shares its commit with another job"));
            };
            return match refresh.plan(observed, append).await {
                Ok(pending) => Ok((Some(pending), jobs)),
                Err(error) if error.is_transient() && !error.is_lost_race() => Err(error),
                Err(error) => self.abort(*job, error).await.map(|()| (None, Vec::new())),
            };
        }
        let group = observed.committer.plan_group_append(observed.table.metadata(), &appends).await?;
        // From the end, so that the other indexes stay valid.
        for (index, error) in group.rejected.into_iter().rev() {
            let error = match error.kind() {
                ErrorKind::InvalidInput => error,
                _ => error.hint("nothing was loaded; run the statement again"),
            };
            self.abort(jobs.remove(index), error).await?;
        }
        Ok((group.pending, jobs))
    }

    /// Plans another attempt of the open commit. `None` if it is given up.
    async fn plan_again(&mut self, observed: &Observed, open: &OpenCommit) -> Result<Option<PendingCommit>> {
        if open.fence.is_some() || !open.endings.is_empty() {
            return Ok(None);
        }
        if self.stalled >= MAX_STALLED_ATTEMPTS || open.attempts.len() >= MAX_ATTEMPTS {
            for job in &open.jobs {
                self.abort(*job, self.failure(&observed.link).hint("nothing was loaded")).await?;
            }
            return Ok(None);
        }
        match self.plan_rows(observed, open.jobs.clone()).await? {
            (Some(pending), jobs) if jobs != open.jobs => {
                observed.committer.discard_files(&pending.written).await;
                Ok(None)
            }
            (pending, _) => Ok(pending),
        }
    }

    async fn plan_fence(&mut self, observed: &Observed, open: &OpenCommit) -> Result<PendingCommit> {
        if !std::mem::replace(&mut self.is_fencing, true) {
            self.stalled = 0;
        }
        // Each request leaves a file behind, so a commit in doubt sends only one for each check.
        if self.stalled >= if open.doubt.is_some() { 1 } else { MAX_STALLED_FENCES } {
            return Err(self.failure(&observed.link).retryable(false));
        }
        let jobs: Vec<String> = open.jobs.iter().map(JobId::to_string).collect();
        observed
            .committer
            .plan_fence(observed.table.metadata(), jobs.join(","), self.context.replica.now_ms())
            .await
    }

    async fn append_of(&mut self, observed: &Observed, id: JobId) -> Result<Append> {
        let now_ms = self.context.replica.now_ms();
        if let Some(append) = self.appends.get(&id) {
            return Ok(Append { now_ms, ..append.clone() });
        }
        let job = jobs::job(&*self.context.replica.local(), id)?;
        let job = job.ok_or_else(|| Error::internal(format!("job {id} has no record")))?;
        let (spec, columns) =
            (self.context.spec(id)?, jobs::job_columns(&*self.context.replica.local(), id)?);
        if observed.link.open.is_none() {
            rejected_files::record(self.context, &job, &spec).await?;
        }
        let schema_id = match &columns {
            Some(known) => columns::external_schema_id(observed.table.metadata(), &job, known)?,
            None => spec.schema_id,
        };
        let change = JobChange::of(self.context, &job, &spec, columns).await?;
        super::external_rejects::check(self.context, &change).await?;
        if let WriteMode::Rewrite(removed, base, _) = change.mode {
            self.refreshes.insert(id, Refresh::load(self.context, &spec, removed, base).await?);
        }
        let append = change.append;
        // The new columns are already committed, and the load record is written to the cluster's own warehouse.
        let append = Append { schema_id, evolution: None, loads: Loads::None, ..append };
        if job.doubt().is_some() || now_ms - job.created_on_ms > CHECK_FILES_AFTER_MS {
            self.check_files(observed, &job, &append).await?;
        }
        Ok(self.appends.entry(id).or_insert(append).clone())
    }

    async fn check_files(&self, observed: &Observed, job: &Job, append: &Append) -> Result<()> {
        let (_, store) =
            &observed.table.storage(&self.context.stores, &observed.table.data_location()).await?;
        let paths = append.data_files.iter().map(|file| store.path_of_uri(&sweep::path_of(file)?));
        let heads = stream::iter(paths.collect::<Result<Vec<_>>>()?)
            .map(|path| async move { store.head(&path).await });
        let checked = heads.buffer_unordered(CONCURRENCY).try_for_each(|_| async { Ok(()) }).await;
        checked.map_err(|error| error.context(format!("checking the data files of job {}", job.id)))
    }
}
