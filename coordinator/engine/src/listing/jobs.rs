//! `system.jobs` and SHOW JOBS: the live jobs that a user may see, then the newest ended ones.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use stevedore_access::row_values::redacted;
use stevedore_bind::columns::statements::JOBS;
use stevedore_bind::execution::Execution;
use stevedore_bind::results::Value;
use stevedore_bind::rows::PAGE;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_jobs::progress::{Pace, display_phase, phase_name};
use stevedore_parser::ColumnValues;
use stevedore_proto::v1;
use stevedore_state::accounts::{Requester, Rights};
use stevedore_state::jobs::{self, Job, JobPhase, JobSpec, SliceState};
use stevedore_state::view::ReadView;
use stevedore_types::ids::JobId;
use stevedore_types::{Error, Result};

use super::Listings;
use super::like::Like;
use super::scan::{DefaultLimit, RowStream, Scan, stepwise, stream_of};

/// Limits the ended jobs in `system.jobs`.
const ENDED_IN_TABLE: DefaultLimit = DefaultLimit {
    rows: 1_000,
    description: "1000 finished jobs",
    remedy: "select a job by its id, or the files of older loads in system.load_history",
};
/// The maximum number of ended jobs in SHOW JOBS.
const ENDED_IN_SHOW: usize = 100;
/// How many pages of the cluster's newest jobs are searched for ended jobs.
const MAX_PAGES: usize = 10;

/// A job and its current progress.
pub(crate) struct ListedJob {
    pub(crate) job: Job,
    pub(crate) spec: JobSpec,
    pub(crate) phase: JobPhase,
    pub(crate) pace: Pace,
    pub(crate) duration_ms: u64,
    pub(crate) totals: v1::Progress,
}

/// Returns a job if it belongs to the user, or the user administers the cluster.
pub fn seen_job(rights: &Rights, id: JobId) -> Result<Option<Job>> {
    if rights.may_see_job(id)? { jobs::job(&**rights.view(), id) } else { Ok(None) }
}

/// Like [`seen_job`], with its specification. A hidden job is reported as not found.
pub(crate) fn require_job(rights: &Rights, id: JobId) -> Result<(Job, JobSpec)> {
    let (job, spec) = seen_job(rights, id)?.zip(jobs::job_spec(&**rights.view(), id)?).ok_or_else(|| {
        Error::not_found(format!("job {id} not found"))
            .hint("jobs are kept for job_history_days, and a pipe keeps only its latest batches")
    })?;
    redacted(rights, job, spec)
}

/// Whether a job cannot continue without a worker.
pub fn needs_worker(job: &Job) -> bool {
    job.phase == JobPhase::Claiming || (job.phase == JobPhase::Running && !job.all_accepted())
}

/// NULL without accounts, and for maintenance jobs.
pub(crate) fn user_value(asked_by: Option<&Requester>) -> Value {
    asked_by.map(|asked| asked.by.name()).into()
}

fn with_spec_if_visible(rights: &Rights, job: Job) -> Result<Option<(Job, JobSpec)>> {
    let Some(spec) = jobs::job_spec(&**rights.view(), job.id)? else { return Ok(None) };
    if !rights.may_see_work_of(spec.asked_by.as_ref(), job.created_on_ms)? {
        return Ok(None);
    }
    redacted(rights, job, spec).map(Some)
}

/// In the order of [`find_jobs`], however old they are.
fn jobs_by_id(view: &dyn ReadView, ids: &BTreeSet<String>) -> Result<BoxStream<'static, Result<Job>>> {
    let mut found = Vec::new();
    for text in ids {
        if let Some(id) = text.parse::<JobId>().ok().filter(|id| id.to_string() == *text) {
            found.extend(jobs::job(view, id)?);
        }
    }
    found.sort_by_key(|job| (job.phase.is_ended(), Reverse(job.number)));
    Ok(futures::stream::iter(found.into_iter().map(Ok)).boxed())
}

/// Live jobs, then ended ones, each newest first.
fn find_jobs(rights: &Rights, like: &Like, max_ended: usize) -> Result<Vec<(Job, JobSpec)>> {
    let view = &**rights.view();
    let wanted = |job: Job| -> Result<Option<(Job, JobSpec)>> {
        Ok(with_spec_if_visible(rights, job)?.filter(|(_, spec)| like.matches(&spec.statement)))
    };
    let mut found = Vec::new();
    for id in jobs::live_jobs(view)?.into_iter().rev() {
        if let Some(job) = jobs::job(view, id)? {
            found.extend(wanted(job)?);
        }
    }
    let max = found.len() + max_ended;
    let mut before = None;
    for _ in 0..MAX_PAGES {
        if found.len() == max {
            break;
        }
        let page = jobs::jobs(view, before, PAGE)?;
        let Some(last) = page.last() else { break };
        before = Some(last.number);
        for job in page {
            if job.phase.is_ended() && found.len() < max {
                found.extend(wanted(job)?);
            }
        }
    }
    Ok(found)
}

/// The workers that currently hold slices of a job, and how many.
pub(crate) fn workers_of(view: &dyn ReadView, job: &Job) -> Result<BTreeMap<String, u64>> {
    let mut workers = BTreeMap::new();
    if job.phase.is_loading() {
        for (_, slice) in jobs::leased_slices(view, job.id, None, PAGE)? {
            if let SliceState::Leased { worker, .. } = slice.state {
                *workers.entry(worker.0).or_default() += 1;
            }
        }
    }
    Ok(workers)
}

fn job_row(view: &dyn ReadView, listed: ListedJob) -> Result<Vec<Value>> {
    let ListedJob { job, spec, phase, pace, duration_ms, totals } = listed;
    let workers: Vec<String> = workers_of(view, &job)?.into_keys().collect();
    Ok(vec![
        job.id.to_string().into(),
        job.kind.as_str().into(),
        spec.table_name.into(),
        phase_name(&job, phase).into(),
        pace.percent.into(),
        totals.files_done.into(),
        totals.files_total.into(),
        totals.rows.into(),
        totals.errors.into(),
        totals.bytes_done.into(),
        totals.bytes_total.into(),
        pace.rows_per_second.into(),
        pace.bytes_per_second.into(),
        pace.seconds_left.into(),
        user_value(spec.asked_by.as_ref()),
        job.group.to_string().into(),
        (!workers.is_empty()).then(|| workers.join(", ")).into(),
        Value::Int(job.created_on_ms),
        job.ended_on_ms.into(),
        duration_ms.into(),
        job.error.map(|error| error.to_string()).into(),
        spec.statement.into(),
    ])
}

impl Listings {
    /// The live jobs that a user may see and whose statements match, then up to `max_ended` ended ones.
    pub(crate) async fn listed_jobs(
        &self,
        rights: &Rights,
        like: &Like,
        max_ended: usize,
    ) -> Result<Vec<ListedJob>> {
        // Request them concurrently, so that an unresponsive leader costs one timeout instead of one per job.
        let mut asking = Vec::new();
        for (job, spec) in find_jobs(rights, like, max_ended)? {
            let phase = display_phase(&**rights.view(), &job)?;
            asking.push(self.with_progress(job, spec, phase));
        }
        Ok(futures::future::join_all(asking).await)
    }

    /// `phase` is the job's [`display_phase`].
    pub(crate) async fn with_progress(&self, job: Job, spec: JobSpec, phase: JobPhase) -> ListedJob {
        let totals = self.progress.totals(&job).await;
        let until_ms = job.ended_on_ms.unwrap_or_else(|| self.context.replica.now_ms());
        // The clock of the coordinator that created the job may be ahead of this one.
        let duration_ms = u64::try_from(until_ms - job.created_on_ms).unwrap_or(0);
        let pace = Pace::of(phase, &totals, duration_ms);
        ListedJob { job, spec, phase, pace, duration_ms, totals }
    }

    pub(super) async fn job_scan<'a>(
        &'a self,
        handle: &'a StatementHandle,
        rights: &Rights,
        wanted: &'a ColumnValues,
    ) -> Result<Scan<'a>> {
        let view = &**rights.view();
        if let Some(ids) = wanted.get("id") {
            let rows = self.job_rows(rights.clone(), jobs_by_id(view, ids)?);
            return Ok(Scan::new("system.jobs", JOBS, wanted, rows));
        }
        let live = self.listed_jobs(rights, &Like::all(), 0).await?;
        let limit = DefaultLimit { rows: ENDED_IN_TABLE.rows + live.len(), ..ENDED_IN_TABLE };
        let live = live.into_iter().map(|job| job_row(view, job)).collect::<Result<_>>()?;
        let ended = self.job_rows(rights.clone(), self.ended_jobs(handle, rights.clone()));
        let mut scan = Scan::new("system.jobs", JOBS, wanted, stream_of(live).chain(ended).boxed());
        scan.default_limit = Some(limit);
        Ok(scan)
    }

    fn ended_jobs<'a>(&'a self, handle: &'a StatementHandle, rights: Rights) -> BoxStream<'a, Result<Job>> {
        let mut before = None;
        let mut pages = 0;
        stepwise(move || {
            let mut page = jobs::jobs(&**rights.view(), before, PAGE)?;
            let Some(last) = page.last() else { return Ok(None) };
            if pages == MAX_PAGES {
                self.note_partial_history(
                    handle,
                    &format!("{} jobs", MAX_PAGES * PAGE),
                    ENDED_IN_TABLE.remedy,
                );
                return Ok(None);
            }
            pages += 1;
            before = Some(last.number);
            page.retain(|job| job.phase.is_ended());
            Ok(Some(page))
        })
    }

    fn job_rows<'a>(&'a self, rights: Rights, jobs: BoxStream<'a, Result<Job>>) -> RowStream<'a> {
        let to_row = move |job: Job| {
            let rights = rights.clone();
            async move {
                let Some((job, spec)) = with_spec_if_visible(&rights, job)? else { return Ok(None) };
                let phase = display_phase(&**rights.view(), &job)?;
                let listed = self.with_progress(job, spec, phase).await;
                job_row(&**rights.view(), listed).map(Some)
            }
        };
        jobs.try_filter_map(to_row).boxed()
    }

    pub(crate) async fn show_jobs(&self, handle: &StatementHandle, like: Option<&str>) -> Result<Execution> {
        let rights = self.access.rights(&handle.who).await?;
        let like = Like::new(like)?;
        let listed = self.listed_jobs(&rights, &like, ENDED_IN_SHOW).await?;
        let rows: Result<Vec<_>> = listed.into_iter().map(|job| job_row(&**rights.view(), job)).collect();
        Execution::rows(JOBS, &rows?)
    }
}
