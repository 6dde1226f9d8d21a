//! The leader's job driver. It moves every live job through its phases, and assigns slices to workers.
//!
//! It reacts to state events and timers, and emits proposals and messages to workers. Everything that it knows beyond the
//! state (which tasks are running, which leases it granted) is in memory only, so a new leader starts from the state alone.
//! A step is retried after a transient failure. A step that cannot succeed aborts its job.

mod lanes;
mod obstacles;
mod sharing;

use std::collections::{HashMap, HashSet};
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::{BoxFuture, OptionFuture};
use parking_lot::Mutex;
use prost::Message as _;
use stevedore_cluster::background::ReadSet;
use stevedore_cluster::leadership::while_leading;
use stevedore_cluster::pause_point::pause_point;
use stevedore_cluster::supervisor::{Supervisor, propagate_panic};
use stevedore_cluster::workers::Workers;
use stevedore_cluster::{watched, worker_level};
use stevedore_proto::MAX_MESSAGE_BYTES;
use stevedore_proto::v1::{CancelSlice, coordinator_message};
use stevedore_state::command::{Command, JobEnding};
use stevedore_state::jobs::{self, FileReport, Job, JobKind, JobPhase, SliceState};
use stevedore_state::ledger::LedgerChange;
use stevedore_state::result::CommandResult;
use stevedore_state::view::ReadView;
use stevedore_tables::context::Context;
use stevedore_types::backoff::Backoff;
use stevedore_types::diagnostic::Code;
use stevedore_types::ids::{AttemptKey, JobId, SliceKey};
use stevedore_types::{Error, ErrorKind, Result};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::cleanup::JobCleanup;
use super::columns;
use super::decide::{Assignment, JobView};
use super::helpers::{Helpers, LaneView};
use super::outages::{Outages, Verdict};
use super::policy::{Class, Policy};
use super::waits::Waits;
use super::{external_upkeep, phases};
use crate::maintenance::TableMaintenance;
use crate::planner::copy::change_ledger;
use crate::planner::plan::JobPlan;
use crate::planner::spec;

/// The state is polled at this interval, regardless of events.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// After a scheduling pass, wait this multiple of its duration.
const PAUSE_FACTOR: u32 = 3;
/// The number of pending slices per job that one pass considers.
const LOOK_AHEAD: usize = 64;
/// Attempts of a step with transient failures before its job is aborted.
const MAX_TRIES: u32 = 8;
/// The lower limit while files are listed: no work is lost yet, and the user should learn quickly that a bucket is unreachable.
const MAX_TRIES_OF_LISTING: u32 = 3;
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_millis(12_800));

/// One coordinator's job driver. It is active only while its node is the leader.
pub struct Driver {
    context: Context,
    workers: Arc<Workers>,
    wake: Arc<Notify>,
    leasing: Mutex<HashSet<SliceKey>>,
    /// The entries of `leasing` that have finished. A pass that began earlier has not seen their outcome.
    leased: Mutex<Vec<SliceKey>>,
    plans: Mutex<HashMap<JobId, Arc<JobPlan>>>,
    /// Failed attempts for which it is still being decided whether the failure counts.
    failing: Mutex<HashSet<AttemptKey>>,
    /// The jobs whose files must be inspected before their slices run again. A new leader learns it from the next attempt.
    drifted: Mutex<HashSet<JobId>>,
    inspections: columns::Inspections,
    helpers: Mutex<Helpers>,
    outages: Outages,
    waits: Waits,
    /// The origin of the policy's times.
    created: Instant,
    supervisor: Supervisor,
}

impl Driver {
    pub fn new(context: Context, workers: Arc<Workers>, outages: Outages) -> Arc<Self> {
        Arc::new(Self {
            context,
            workers,
            wake: Arc::new(Notify::new()),
            leasing: Mutex::default(),
            leased: Mutex::default(),
            plans: Mutex::default(),
            failing: Mutex::default(),
            drifted: Mutex::default(),
            inspections: columns::Inspections::default(),
            helpers: Mutex::default(),
            outages,
            waits: Waits::default(),
            created: Instant::now(),
            supervisor: Supervisor::default(),
        })
    }

    /// Triggers a scheduling pass now, because a slot became free.
    pub fn wake(&self) {
        self.wake.notify_one();
    }

    /// Spawns work that jobs depend on: if it panics, so does [`Driver::run`].
    pub fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.supervisor.spawn(work);
    }

    /// Runs until shutdown, and drives jobs whenever the node is the leader.
    pub async fn run(self: Arc<Self>, shutdown: CancellationToken) {
        let leading = while_leading(self.context.replica.clone(), shutdown, |term| {
            let driver = self.clone();
            async move {
                driver.clone().lead(term).await;
                driver.workers.clear();
            }
        });
        self.supervisor.watch(leading).await;
    }

    /// Boxed, so that it is compiled in this crate and not in its caller's.
    fn lead(self: Arc<Self>, term: CancellationToken) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            tracing::info!("leading: driving jobs");
            self.leasing.lock().clear();
            *self.helpers.lock() = Helpers::default();
            let led_since = self.context.replica.real_now_ms();
            let mut live: Vec<JobId> = Vec::new();
            let mut reads: Option<ReadSet> = None;
            let mut jobs: JoinSet<JobId> = JoinSet::new();
            let mut driven: HashSet<JobId> = HashSet::new();
            let mut policy = Policy::default();
            let housekeeping = JobCleanup::new(self.context.clone(), self.workers.clone());
            let housekeeping = self.supervisor.spawn(housekeeping.run(term.clone()));
            let keeper = self.supervisor.spawn(TableMaintenance::new(self.context.clone()).run(term.clone()));
            let upkeep =
                self.supervisor.spawn(external_upkeep::run(self.context.clone(), self.workers.clone()));
            let mut next_look = Instant::now();
            let mut is_due = true;
            loop {
                if is_due && next_look <= Instant::now() {
                    pause_point("scheduler").await;
                    let began = Instant::now();
                    let passed = self.follow_jobs(&mut live).and_then(|reads| {
                        self.scheduling_pass(led_since, &live, &mut jobs, &mut driven, &mut policy)?;
                        Ok(reads)
                    });
                    reads = passed
                        .inspect_err(|error| tracing::error!(%error, "the state could not be read"))
                        .ok();
                    // A pass costs more with more jobs, so limit passes to a fraction of the time, however often jobs change.
                    next_look = Instant::now() + (began.elapsed() * PAUSE_FACTOR).min(POLL_INTERVAL);
                    is_due = false;
                }
                let look_at = if is_due { next_look } else { next_look + POLL_INTERVAL };
                tokio::select! {
                    () = term.cancelled() => break,
                    () = self.wake.notified() => {}
                    () = tokio::time::sleep_until(look_at.into()) => {}
                    Some(ended) = jobs.join_next() => {
                        if let Some(job) = propagate_panic(ended) {
                            driven.remove(&job);
                        }
                    }
                    Some(()) = OptionFuture::from(reads.as_ref().map(ReadSet::changed)), if !is_due => {}
                }
                is_due = true;
            }
            jobs.shutdown().await;
            housekeeping.abort();
            keeper.abort();
            upkeep.abort();
            tracing::info!("no longer leading");
        })
    }

    /// Updates the list of `live` jobs, and stops the slices of those that have ended. Returns what signals a change of any job.
    fn follow_jobs(&self, live: &mut Vec<JobId>) -> Result<ReadSet> {
        let (now_live, reads) = self.context.replica.watch(|view| {
            watched::cover_all_jobs(view)?;
            jobs::live_jobs(view)
        })?;
        let still_live: HashSet<&JobId> = now_live.iter().collect();
        for job in live.iter().filter(|job| !still_live.contains(job)) {
            self.stop_slices(*job);
        }
        *live = now_live;
        Ok(reads)
    }

    fn stop_slices(&self, job: JobId) {
        for attempt in self.workers.attempts_of(job) {
            self.cancel(attempt, "the job ended");
        }
        self.workers.forget(job);
    }

    fn cancel(&self, attempt: AttemptKey, reason: &str) {
        let cancel = CancelSlice { slice: Some(spec::slice_ref(attempt)), reason: reason.into() };
        self.workers.send_to_holder(attempt, coordinator_message::Message::Cancel(cancel));
        self.workers.ended(attempt);
    }

    /// One scheduling pass over the state. Starts the work that is due.
    fn scheduling_pass(
        self: &Arc<Self>,
        led_since: i64,
        live: &[JobId],
        tasks: &mut JoinSet<JobId>,
        driven: &mut HashSet<JobId>,
        policy: &mut Policy,
    ) -> Result<()> {
        for slice in self.leased.lock().drain(..) {
            self.leasing.lock().remove(&slice);
        }
        let view = self.context.replica.local();
        let view = &*view;
        let now = self.context.replica.real_now_ms();
        let lease_ms = self.context.scheduling.lease_ms;
        for lost in self.workers.expire(now, lease_ms) {
            self.release(lost, "its worker sent no heartbeat for longer than the lease");
        }
        let mut running = Vec::new();
        let uptime = self.created.elapsed();
        self.outages.retain(|job| live.contains(job));
        let live_ids: HashSet<&JobId> = live.iter().collect();
        policy.retain(|job| live_ids.contains(job));
        self.plans.lock().retain(|job, _| live_ids.contains(job));
        self.drifted.lock().retain(|job| live_ids.contains(job));
        self.inspections.retain(|job| live_ids.contains(job));
        for &id in live {
            // With many writers, most jobs are already being handled, so skip reading their records.
            if driven.contains(&id) || (policy.class(id) == Class::Tiny && self.is_leased(id)) {
                continue;
            }
            let Some(job) = jobs::job(view, id)?.filter(|job| !job.prepared && !job.phase.is_ended()) else {
                continue;
            };
            let has_slices_to_run =
                job.phase == JobPhase::Running && !job.all_accepted() && job.reopening.is_none();
            if has_slices_to_run && !self.drifted.lock().contains(&id) {
                policy.admit(id, uptime, || sharing::profile(view, &job));
                running.push(job);
            } else {
                driven.insert(id);
                let driver = self.clone();
                tasks.spawn(async move {
                    driver.drive_or_abort(id).await;
                    id
                });
            }
        }
        // After a leader change, workers have one lease period to reconnect.
        let settled = now - led_since > lease_ms;
        let (mut views, mut lanes) = (Vec::new(), Vec::new());
        for job in &running {
            let leased = self.leased(view, job, settled, &mut lanes)?;
            if self.outages.is_paused(job.id) {
                continue;
            }
            let leasing = self.leasing.lock();
            let pending = jobs::pending_slices(view, job.id, None, LOOK_AHEAD)?
                .into_iter()
                .filter(|slice| !leasing.contains(&SliceKey { job: job.id, slice: *slice }))
                .collect();
            let failed = self.workers.failures_of(job.id);
            views.push(JobView {
                job: job.id,
                group: job.group.clone(),
                is_background: job.kind == JobKind::Compact,
                is_small: policy.class(job.id) == Class::Tiny,
                running: leased,
                pending,
                failed,
            });
        }
        self.waits.note(&views, Instant::now());
        let mut assignments = self.share_slots(policy, uptime, &views);
        let is_tiny = |job| policy.class(job) == Class::Tiny;
        assignments.retain(|assignment| self.leasing.lock().insert(assignment.slice));
        for Assignment { slice, worker } in &assignments {
            self.workers.promise(worker, *slice);
            let job = running.iter().find(|job| job.id == slice.job).filter(|job| !is_tiny(job.id));
            // A slice that cannot be read here still runs, without helpers.
            if let Some(job) = job
                && let Ok(Some(record)) = jobs::slice(view, slice.job, slice.slice)
            {
                lanes.extend(self.lane(job, *slice, &record, worker, None));
            }
        }
        self.lend_helpers(lanes, is_tiny);
        for assignment in assignments {
            let driver = self.clone();
            self.spawn(async move { driver.lease(assignment).await });
        }
        Ok(())
    }

    fn is_leased(&self, job: JobId) -> bool {
        self.leasing.lock().iter().any(|slice| slice.job == job) || !self.workers.attempts_of(job).is_empty()
    }

    /// Counts a job's leased slices, collects its lanes, and releases leases that no worker holds.
    fn leased(
        self: &Arc<Self>,
        view: &dyn ReadView,
        job: &Job,
        settled: bool,
        lanes: &mut Vec<LaneView>,
    ) -> Result<u32> {
        let mut count = 0;
        let mut after = None;
        loop {
            let page = jobs::leased_slices(view, job.id, after, 256)?;
            let Some((last, _)) = page.last() else { return Ok(count) };
            after = Some(*last);
            for (index, slice) in page {
                let key = SliceKey { job: job.id, slice: index };
                let attempt = AttemptKey { slice: key, attempt: slice.attempt };
                let SliceState::Leased { worker, incarnation, .. } = &slice.state else { continue };
                let is_leasing = self.leasing.lock().contains(&key);
                let is_running = self.workers.is_held_by(attempt, worker);
                if is_running && !is_leasing {
                    lanes.extend(self.lane(job, key, &slice, worker, Some(attempt)));
                }
                let is_held = is_running || is_leasing || self.failing.lock().contains(&attempt);
                if is_held || !(settled || self.workers.has_dropped(attempt, worker, incarnation)) {
                    count += 1;
                } else {
                    self.release(attempt, "no worker holds it");
                }
            }
        }
    }

    fn release(self: &Arc<Self>, attempt: AttemptKey, reason: &str) {
        if !self.leasing.lock().insert(attempt.slice) {
            return;
        }
        let driver = self.clone();
        let reason = reason.to_owned();
        self.spawn(async move {
            driver.workers.ended(attempt);
            let command = Command::ReleaseSlice { attempt, reason, failure: false };
            if let Err(error) = driver.context.replica.propose(command).await {
                tracing::debug!(%attempt, %error, "a lease was not released");
            }
            driver.leased.lock().push(attempt.slice);
            driver.wake();
        });
    }

    async fn lease(self: Arc<Self>, assignment: Assignment) {
        pause_point("lease").await;
        let slice = assignment.slice;
        if let Err(error) = self.lease_slice(&assignment).await {
            tracing::warn!(%slice, worker = %assignment.worker, %error, "a slice was not leased");
        }
        self.workers.withdraw(&assignment.worker, slice);
        self.leased.lock().push(slice);
        self.wake();
    }

    async fn lease_slice(&self, assignment: &Assignment) -> Result<()> {
        let Assignment { slice, worker } = assignment;
        let replica = &self.context.replica;
        let Some(job) = jobs::job(&*replica.local(), slice.job)? else { return Ok(()) };
        worker_level::raise(replica, &self.context.directory).await?;
        let Some(incarnation) = self.workers.incarnation(worker, &job.group) else { return Ok(()) };
        let command = Command::LeaseSlice {
            job: slice.job,
            slice: slice.slice,
            worker: worker.clone(),
            incarnation: incarnation.clone(),
            steal: false,
        };
        let CommandResult::Leased { attempt } = replica.propose(command).await? else { return Ok(()) };
        let attempt = AttemptKey { slice: *slice, attempt };
        let now = replica.real_now_ms();
        self.workers.assigned(worker, attempt, now);
        let spec = self.spec(attempt).await.and_then(|spec| match spec.encoded_len() {
            bytes if bytes < MAX_MESSAGE_BYTES => Ok(spec),
            bytes => Err(Error::exhausted(format!(
                "the statement needs a message of {bytes} bytes to a worker; the limit is {MAX_MESSAGE_BYTES}"
            ))
            .hint("load large values from files, or in several statements")),
        });
        let failure = match spec {
            Ok(mut spec) => {
                self.add_helpers(&mut spec, attempt, worker, &job);
                let is_noted = self.note_dropped_sources(&job).await.is_ok();
                let is_same = self.workers.incarnation(worker, &job.group) == Some(incarnation);
                if is_same
                    && is_noted
                    && self.workers.send(worker, coordinator_message::Message::Assign(spec))
                {
                    return Ok(());
                }
                None
            }
            Err(error) => Some(error),
        };
        self.workers.ended(attempt);
        let command = match failure {
            Some(error) => match self.command_for_outage(attempt, &error).await {
                Some(command) => command,
                None if error.is_retryable() => {
                    Command::ReleaseSlice { attempt, reason: error.to_string(), failure: true }
                }
                // The plan cannot be executed. That is not this worker's fault, and no other worker could do better.
                None => Command::EndJob { job: slice.job, end: JobEnding::Aborted(error) },
            },
            None => {
                let reason = "its worker disconnected".into();
                Command::ReleaseSlice { attempt, reason, failure: false }
            }
        };
        replica.propose(command).await.map(|_| ())
    }

    /// Records in the ledger if a slice may write loaded rows without their sources, so that REVERT does not take them as deleted.
    async fn note_dropped_sources(&self, job: &Job) -> Result<()> {
        let drops = match self.plans.lock().get(&job.id).map(Arc::as_ref) {
            Some(JobPlan::Query(plan)) => plan.overwrite,
            _ => false,
        };
        if drops {
            change_ledger(&self.context.replica, job.id, LedgerChange::DropSources).await
        } else {
            Ok(())
        }
    }

    /// Records the failure that a worker reports.
    pub async fn fail_slice(
        &self,
        attempt: AttemptKey,
        error: Error,
        permanent: bool,
        file: Option<FileReport>,
    ) {
        self.failing.lock().insert(attempt);
        if error.has_code(&Code::UNEXAMINED_DRIFT) {
            self.drifted.lock().insert(attempt.slice.job);
            self.workers.ended(attempt);
            let release = Command::ReleaseSlice { attempt, reason: error.to_string(), failure: false };
            return self.end_failed_attempt(attempt, release).await;
        }
        // A failure that another attempt may avoid is specific to this worker (its disk, its connection to the store), so name
        // it.
        let error = match self.workers.failed(attempt) {
            Some(worker) if !permanent => error.context(format!("worker '{worker}'")),
            _ => error,
        };
        // The rows of a bulk ingestion arrive only once. Without the plan, which a new leader may lack, that is unknown.
        let is_repeatable = !permanent
            || (error.kind() == ErrorKind::PermissionDenied
                && self
                    .plans
                    .lock()
                    .get(&attempt.slice.job)
                    .is_some_and(|plan| !matches!(**plan, JobPlan::Ingest(_))));
        let for_outage = if is_repeatable { self.command_for_outage(attempt, &error).await } else { None };
        let command = for_outage.unwrap_or(Command::FailSlice { attempt, error, permanent, file });
        self.end_failed_attempt(attempt, command).await;
    }

    async fn end_failed_attempt(&self, attempt: AttemptKey, command: Command) {
        if let Err(error) = self.context.replica.propose(command).await {
            // If the command was rejected, another attempt is current or the job has ended. Otherwise the lease will expire.
            tracing::debug!(%attempt, %error, "a failure was not recorded");
        }
        self.failing.lock().remove(&attempt);
        self.wake();
    }

    /// The command that ends a failed attempt, if the warehouse caused the failure.
    async fn command_for_outage(&self, attempt: AttemptKey, error: &Error) -> Option<Command> {
        let job = jobs::job(&*self.context.replica.local(), attempt.slice.job).ok()??;
        match self.outages.classify_failure(&job, error).await {
            Verdict::Unrelated => None,
            Verdict::Retry(_) => {
                Some(Command::ReleaseSlice { attempt, reason: error.to_string(), failure: false })
            }
            Verdict::GiveUp(error) => {
                Some(Command::FailSlice { attempt, error, permanent: true, file: None })
            }
        }
    }

    async fn spec(&self, attempt: AttemptKey) -> Result<stevedore_proto::v1::SliceSpec> {
        let view = self.context.replica.local();
        let job = attempt.slice.job;
        let record = jobs::job_spec(&*view, job)?
            .ok_or_else(|| Error::internal(format!("job {job} has no specification")))?;
        let known = self.plans.lock().get(&job).cloned();
        let plan = match known {
            Some(plan) => plan,
            None => {
                let plan =
                    Arc::new(JobPlan::load(&record.plan, self.context.stores.warehouse().store()).await?);
                self.plans.lock().insert(job, plan.clone());
                plan
            }
        };
        spec::slice(&*view, self.context.spec_context(), attempt, &record, &plan).await
    }

    /// If a step panics, aborts its job before the panic ends the process, so that the job does not crash the next leader too.
    async fn drive_or_abort(&self, id: JobId) {
        if let Err(panic) = AssertUnwindSafe(self.drive(id)).catch_unwind().await {
            let error = Error::internal("the leader panicked while it ran the job; its log has the details");
            self.abort(id, error).await;
            resume_unwind(panic);
        }
    }

    async fn abort(&self, id: JobId, error: Error) {
        tracing::warn!(job = %id, error = %error.for_log(), "aborting a job");
        let end = Command::EndJob { job: id, end: JobEnding::Aborted(error) };
        if let Err(error) = self.context.replica.propose(end).await {
            tracing::warn!(job = %id, %error, "a job was not aborted yet");
        }
    }

    /// Takes a job through the phases that the leader itself executes.
    async fn drive(&self, id: JobId) {
        let mut tries = 0;
        loop {
            let error = match self.drive_once(id, tries + 1 >= MAX_TRIES).await {
                Ok(()) => return,
                Err(error) => error,
            };
            let job = jobs::job(&*self.context.replica.local(), id).ok().flatten();
            let Some(job) = job.filter(|job| !job.phase.is_ended()) else { return };
            let phase = job.phase;
            if phase != JobPhase::Purging {
                match self.outages.classify_failure(&job, &error).await {
                    Verdict::Unrelated => {}
                    Verdict::Retry(pause) => {
                        tracing::info!(job = %id, %error, "a job is waiting for the warehouse or a catalog");
                        self.context.replica.timer().sleep(pause).await;
                        continue;
                    }
                    Verdict::GiveUp(error) => return self.abort(id, error).await,
                }
            }
            tries += 1;
            let transient = error.is_transient();
            let max = if phase == JobPhase::Claiming { MAX_TRIES_OF_LISTING } else { MAX_TRIES };
            // A committed job is never aborted: the last purge attempt skips files that cannot be deleted.
            if phase == JobPhase::Purging || (transient && tries < max) {
                tracing::warn!(job = %id, error = %error.for_log(), tries, "a job's step failed, trying again");
                self.context.replica.timer().sleep(BACKOFF.exponential(tries)).await;
                continue;
            }
            return self.abort(id, error).await;
        }
    }

    async fn drive_once(&self, id: JobId, is_last_try: bool) -> Result<()> {
        pause_point("job-step").await;
        // No view of the state is held during a phase, because it would pin overwritten data in memory.
        let Some(job) = jobs::job(&*self.context.replica.local(), id)? else { return Ok(()) };
        let has_drifted = self.drifted.lock().contains(&id);
        match job.phase {
            JobPhase::Running if has_drifted => {
                if columns::examine(&self.context, id, &self.inspections).await? {
                    for attempt in self.workers.attempts_of(id) {
                        self.cancel(attempt, "the load starts again with other columns");
                    }
                }
                self.drifted.lock().remove(&id);
                Ok(())
            }
            // A late report of drift has only interrupted the scheduling.
            JobPhase::Running if !job.all_accepted() && job.reopening.is_none() => Ok(()),
            JobPhase::Claiming => {
                phases::claim(&self.context, id, self.workers.fleet(&job.group), &self.inspections).await
            }
            JobPhase::Running | JobPhase::Committing => {
                let started = Instant::now();
                phases::commit(&self.context, &job, &self.inspections).await?;
                metrics::histogram!("stevedore_load_phase_seconds", "phase" => "committing")
                    .record(started.elapsed());
                Ok(())
            }
            JobPhase::Purging => phases::purge(&self.context, &job, is_last_try).await,
            JobPhase::Committed | JobPhase::Aborted | JobPhase::Cancelled => Ok(()),
        }
    }
}
