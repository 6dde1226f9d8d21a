//! Loads the files of one pipe, a batch at a time, and records why it cannot.

mod aborting;
mod fixing;
mod next_action;
mod reloading;

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use stevedore_cluster::background::{Turn, Turns};
use stevedore_cluster::pause_point::pause_point;
use stevedore_cluster::replica::Replica;
use stevedore_cluster::supervisor::blocking;
use stevedore_jobs::scheduler::job_driver::Driver as Scheduler;
use stevedore_state::jobs;
use stevedore_state::pipes::{
    self, BatchFile, BatchTotals, FileState, Pipe, PipeChange, PipeStep, Progress, Stall, StallCause,
};
use stevedore_types::clock::UnixMillis;
use stevedore_types::diagnostic::Code;
use stevedore_types::file_identity::FileEntry;
use stevedore_types::ids::JobId;
use stevedore_types::{Error, ErrorKind, Result};
use uuid::Uuid;

use self::aborting::Abort;
use self::fixing::Fixing;
use self::next_action::{Action, BoundAction, Change, State, bound_action, load_time, next_action};
use crate::baseline::ExistingFiles;
use crate::batch_result::BatchResult;
use crate::batching::Batching;
use crate::binding::{Binding, Outcome};
use crate::bound::{Binder, BoundPipe};
use crate::deliveries::Deliveries;
use crate::inspection::Inspection;
use crate::intake::{self, chunks, propose_all};
use crate::table_directories::TableDirectories;
use crate::transitions::clipped;
use crate::warnings::{show_in_status, warn};
use crate::{labels, outage};

/// A time that has passed.
const AT_ONCE: UnixMillis = 0;
/// The minimum time between two checks of a pipe that has no batch to load. Other writers may change its table far more often.
const CHECK_INTERVAL_MS: i64 = 3_000;
/// The pause before a stalled pipe tries again.
const STALL_PAUSE: Duration = Duration::from_secs(2);
/// A pipe that has stopped before a reload asks the store about its files again after this time.
const STOPPED_INSPECTION_MS: i64 = 600_000;

pub(crate) struct Loader {
    scheduler: Arc<Scheduler>,
    binder: Arc<dyn Binder>,
    binding: Arc<Binding>,
    /// Shared by all pipes.
    turns: Turns,
    /// Held from binding a batch until it ends, or the pipe stalls.
    turn: Option<Turn>,
    replica: Replica,
    pipe: Pipe,
    existing: Option<ExistingFiles>,
    batching: Batching,
    /// Cleared when a job fails, since listed files may have changed or been deleted.
    trusts_listing: bool,
    next_check_ms: UnixMillis,
    tables: TableDirectories,
    /// The last job that this loader has started, and its [digest](BoundPipe::digest).
    started: Option<(JobId, String)>,
    /// The file that has stopped the pipe, and when.
    stopped_by: Option<(FileEntry, UnixMillis)>,
    abort: Option<Abort>,
    /// The last batch that this loader has started is a single delivery.
    is_one_delivery: bool,
    /// The [`BoundPipe::rules_digest`] for which this loader has retried the held files.
    rules_digest: Option<String>,
    /// The paths and revisions of the held files whose fix was sought, so that a failed search is not repeated at once.
    examined: HashSet<(String, u64)>,
    /// The numbers of loaded and failed files when superseded snapshots were last sought.
    counts_at_last_dismissal: (u64, u64),
}

fn measure(pipe: &Pipe, result: &BatchResult, rows: u64, ended_ms: UnixMillis) {
    let labels = [("pipe", labels::of_pipe(pipe))];
    metrics::counter!("stevedore_pipe_loaded_files_total", &labels).increment(result.totals.files);
    metrics::counter!("stevedore_pipe_loaded_rows_total", &labels).increment(rows);
    metrics::counter!("stevedore_pipe_missed_files_total", &labels).increment(result.totals.missed_files);
    if let Some(received_ms) = result.first_received_ms {
        let seconds = (ended_ms - received_ms).max(0) as f64 / 1000.0;
        metrics::histogram!("stevedore_pipe_latency_seconds", &labels).record(seconds);
    }
}

impl Loader {
    pub(crate) fn new(
        replica: Replica,
        binder: Arc<dyn Binder>,
        binding: Arc<Binding>,
        scheduler: Arc<Scheduler>,
        turns: Turns,
        pipe: Pipe,
    ) -> Self {
        // Registers the counters, so that their first increase is visible.
        measure(&pipe, &BatchResult::default(), 0, 0);
        let batching = Batching::of(&pipe);
        Self {
            binder,
            binding,
            turns,
            turn: None,
            replica,
            pipe,
            existing: None,
            batching,
            trusts_listing: true,
            next_check_ms: AT_ONCE,
            scheduler,
            tables: TableDirectories::default(),
            started: None,
            stopped_by: None,
            abort: None,
            is_one_delivery: false,
            rules_digest: None,
            examined: HashSet::new(),
            counts_at_last_dismissal: (0, 0),
        }
    }

    /// Does what is due. Returns when to call it again, unless something that it has read changes first.
    pub(crate) async fn step(&mut self) -> Result<UnixMillis> {
        let next_ms = self.do_due_work().await;
        if self.turn.is_some() && pipes::progress(&*self.replica.local(), self.pipe.id)?.batch.is_none() {
            self.turn = None;
        }
        next_ms
    }

    async fn do_due_work(&mut self) -> Result<UnixMillis> {
        let progress = pipes::progress(&*self.replica.local(), self.pipe.id)?;
        let mut next_batch = None;
        if progress.batch.is_none() {
            self.forget_settled(&progress);
            next_batch = self.batching.next(&*self.replica.local(), &progress)?;
        }
        let state = self.state(&progress);
        match next_action(state, next_batch, self.next_check_ms, self.replica.now_ms()) {
            Action::FinishBatch(job) => {
                self.finish_batch(job).await?;
                Ok(AT_ONCE)
            }
            Action::SleepUntil(wake_ms) => Ok(wake_ms),
            Action::Bind { due_files } => {
                self.bind_and_act(state, &progress, due_files, load_time(state, next_batch)).await
            }
        }
    }

    /// Drops what the loader remembers about files that no longer wait.
    fn forget_settled(&mut self, progress: &Progress) {
        if progress.backlog() + progress.count(FileState::Waiting) == 0 {
            self.trusts_listing = true;
            self.batching.reset();
        }
        if !progress.would_reload {
            self.stopped_by = None;
        }
    }

    fn state(&self, progress: &Progress) -> State {
        if let Some(job) = progress.batch {
            State::Loading(job)
        } else if self.stopped_by.is_some() {
            State::Stopped
        } else if self.abort.is_some() {
            State::Aborted
        } else if self.pipe.definition.is_paused || progress.needs_baseline(&self.pipe) {
            State::Suspended
        } else {
            State::Ready
        }
    }

    fn change_in(&self, bound: &BoundPipe) -> Result<Change> {
        if bound.scope != self.pipe.scope {
            return Ok(Change::Scope);
        }
        let retried_for = match &self.rules_digest {
            Some(digest) => Some(digest.clone()),
            None => pipes::strict_digest(&*self.replica.local(), &self.pipe)?,
        };
        Ok(if retried_for.as_ref() == Some(&bound.rules_digest) { Change::Nothing } else { Change::Rules })
    }

    async fn bind_and_act(
        &mut self,
        state: State,
        progress: &Progress,
        due_files: Option<FileState>,
        load_ms: UnixMillis,
    ) -> Result<UnixMillis> {
        if due_files.is_some() {
            self.turn = Some(self.turns.take().await);
        }
        let now_ms = self.replica.now_ms();
        let Outcome { bound, expires_on_ms } = match due_files {
            Some(_) => self.binding.renewed(&self.pipe).await,
            None => self.binding.current(&self.pipe).await,
        };
        let bound = match bound {
            Ok(bound) => bound,
            Err(error) => {
                self.stall_unbound(error).await?;
                return Ok(expires_on_ms);
            }
        };
        let action = bound_action(state, self.change_in(&bound)?);
        // If the new scope cannot be recorded, the next step tries again at once.
        if action != BoundAction::AdoptScope {
            self.next_check_ms = now_ms + CHECK_INTERVAL_MS;
        }
        match action {
            BoundAction::AdoptScope => self.adopt_scope(bound, progress).await?,
            BoundAction::RetryHeldFiles => self.retry_held_files(Some(bound.rules_digest)).await?,
            BoundAction::RecheckStop => self.recheck_stop(&bound, now_ms).await?,
            BoundAction::RecheckAbort => self.recheck_abort(&bound).await?,
            BoundAction::Proceed => {
                let fixing = self.find_fixes(&bound, progress).await?;
                if fixing != Fixing::TableChanged {
                    self.proceed(bound, progress, due_files, now_ms).await?;
                }
                if fixing == Fixing::Done {
                    return Ok(load_ms.min(expires_on_ms));
                }
                self.next_check_ms = AT_ONCE;
            }
        }
        Ok(AT_ONCE)
    }

    async fn stall_unbound(&mut self, mut error: Error) -> Result<()> {
        self.next_check_ms = AT_ONCE;
        let cause = self.binder.stall_cause(&self.pipe).await;
        if cause == StallCause::Statement && error.kind() == ErrorKind::NotFound {
            error = error.hint("if it exists, the pipe's owner has no privilege on it");
        }
        self.stall(cause, &error).await
    }

    /// Returns only with an error, because the driver restarts the loader with the new scope.
    async fn adopt_scope(&self, bound: BoundPipe, progress: &Progress) -> Result<()> {
        let missing = self.missing_purged_rows(&bound, progress)?;
        warn(&self.replica, &self.pipe, &bound, missing).await?;
        self.propose(PipeChange::SetScope { version: self.pipe.version, scope: bound.scope }).await?;
        std::future::pending().await
    }

    /// Records the digest last, so that a new leader repeats an interrupted retry.
    async fn retry_held_files(&mut self, digest: Option<String>) -> Result<()> {
        intake::retry(&self.replica, &self.pipe, None).await?;
        let step = PipeStep::RecordStrictDigest { version: self.pipe.version, digest: digest.clone() };
        self.replica.propose(self.pipe.step(step)).await?;
        self.rules_digest = digest;
        self.abort = None;
        Ok(())
    }

    async fn recheck_stop(&mut self, bound: &BoundPipe, now_ms: UnixMillis) -> Result<()> {
        let Some((file, since_ms)) = self.stopped_by.take() else { return Ok(()) };
        let reload = self.find_reload(bound, vec![file.clone()]).await?;
        if now_ms - since_ms < STOPPED_INSPECTION_MS && reload.is_some_and(|reload| !reload.is_safe) {
            self.stopped_by = Some((file, since_ms));
        }
        Ok(())
    }

    async fn recheck_abort(&mut self, bound: &BoundPipe) -> Result<()> {
        if let Some(abort) = self.abort.take()
            && self.would_abort_again(bound, &abort).await?
        {
            self.abort = Some(abort);
        }
        Ok(())
    }

    async fn proceed(
        &mut self,
        bound: BoundPipe,
        progress: &Progress,
        due_files: Option<FileState>,
        now_ms: UnixMillis,
    ) -> Result<()> {
        // The pipe is bound, so only a failure to load can still be the cause of a stall.
        let has_work = progress.backlog() + progress.count(FileState::Retrying) > 0
            || (progress.would_reload && due_files.is_some());
        if progress.stall.as_ref().is_some_and(|stall| stall.cause != StallCause::Execution || !has_work) {
            self.set_stall(None).await?;
        }
        if self.has_reloaded_all(&bound, progress)? {
            self.allow_reload().await?;
        }
        let Some(files) = due_files else { return Ok(()) };
        match self.load_due_files(bound, files, now_ms).await {
            Err(error) if !error.is_lost_race() => self.stall(StallCause::Execution, &error).await,
            result => result,
        }
    }

    async fn load_due_files(&mut self, bound: BoundPipe, state: FileState, now_ms: UnixMillis) -> Result<()> {
        let existing = match &self.existing {
            Some(existing) => existing.clone(),
            None => self.existing.insert(ExistingFiles::read(&self.replica, &self.pipe).await?).clone(),
        };
        self.batching.begin(state);
        let (view, batching) = (self.replica.local(), self.batching);
        let mut due = blocking(move || batching.due_files(&*view, now_ms)).await??;
        let deliveries = match bound.rules.skips_deliveries {
            true => Some(
                Deliveries::gather(
                    &self.replica,
                    (&self.pipe, &bound, &existing),
                    &mut due,
                    batching.limit(),
                )
                .await?,
            ),
            false => None,
        };
        self.is_one_delivery = deliveries.as_ref().is_some_and(|deliveries| deliveries.count() == 1);
        let inspection = Inspection {
            pipe: self.pipe.clone(),
            bound,
            existing,
            trusts_listing: self.trusts_listing,
            deliveries,
        };
        let batch = inspection.run(&self.replica, &mut self.tables, due).await?;
        if self.stops_before(&inspection.bound, &batch).await? || batch.is_empty() {
            return Ok(());
        }
        let job = JobId(Uuid::now_v7());
        self.started = Some((job, inspection.bound.digest));
        self.start_batch(job, batch, state == FileState::Retrying).await
    }

    async fn start_batch(&self, job: JobId, files: Vec<BatchFile>, is_retry: bool) -> Result<()> {
        let (spec, options) = self.binder.bind_job(&self.pipe, job, &files, is_retry).await?;
        let mut chunk = 0;
        let stage = |files| {
            chunk += 1;
            PipeChange::StageBatch { job, chunk, files }
        };
        propose_all(&self.replica, &self.pipe, files, stage).await?;
        let (version, spec, options) = (self.pipe.version, Box::new(spec), Box::new(options));
        self.propose(PipeChange::StartBatch { job, version, spec, options }).await
    }

    async fn finish_batch(&mut self, id: JobId) -> Result<()> {
        // A restore deletes the jobs that were running.
        if jobs::job(&*self.replica.local(), id)?.is_none() {
            return self.propose(PipeChange::EndBatch { job: id, totals: BatchTotals::default() }).await;
        }
        let Ok(job) = tokio::time::timeout(STALL_PAUSE, self.replica.wait_for_job(id)).await else {
            return self.report_wait(id).await;
        };
        let job = job?;
        if let Some(doubt) = job.doubt() {
            return self.stall(StallCause::Execution, doubt).await;
        }
        pause_point("pipe-batch-ended").await;
        let bound = if job.skipped.is_empty() { None } else { self.binder.bind(&self.pipe).await.ok() };
        let (view, pipe, ended, now_ms) =
            (self.replica.local(), self.pipe.clone(), job.clone(), self.replica.now_ms());
        let is_one_delivery = self.is_one_delivery;
        let mut result =
            blocking(move || BatchResult::of(&*view, &pipe, bound.as_ref(), &ended, is_one_delivery, now_ms))
                .await??;
        self.record_empty(id, std::mem::take(&mut result.empty)).await?;
        if job.phase.is_committed() {
            let notes = jobs::job_notes(&*self.replica.local(), &job)?;
            show_in_status(&self.replica, &self.pipe, notes).await?;
        }
        let outage = self.find_outage(&result).await;
        if let Some(error) = &outage {
            outage::excuse(&mut result.updates);
            self.set_stall(Some(Stall { cause: StallCause::Execution, error: clipped(error) })).await?;
        }
        propose_all(&self.replica, &self.pipe, std::mem::take(&mut result.updates), PipeChange::UpdateFiles)
            .await?;
        self.propose(PipeChange::EndBatch { job: id, totals: result.totals.clone() }).await?;

        let Some(error) = job.error.as_ref().filter(|_| !job.phase.is_committed()) else {
            measure(&self.pipe, &result, job.rows, now_ms);
            self.batching.committed();
            return if outage.is_some() { Ok(()) } else { self.set_stall(None).await };
        };
        self.trusts_listing = false;
        if error.has_code(&Code::WARNING_ABORT) {
            let schema_id = jobs::job_spec(&*self.replica.local(), id)?.map(|spec| spec.schema_id);
            self.abort = Some(Abort { file: result.file_at_fault, schema_id, on_ms: now_ms });
            return self.stall(StallCause::Execution, error).await;
        }
        if result.file_at_fault.is_some() || error.has_code(&Code::CONSTRAINT_ADDED) {
            return Ok(());
        }
        self.batching.failed(result.size);
        if result.is_indivisible || error.is_transient() {
            self.stall(StallCause::Execution, error).await?;
        }
        Ok(())
    }

    async fn find_outage(&self, result: &BatchResult) -> Option<Error> {
        let path = result.undelivered.as_ref()?;
        // The next step reports a pipe that cannot be bound.
        let bound = self.binding.current(&self.pipe).await.bound.ok()?;
        outage::detect(&bound.source.store, path).await
    }

    /// Stalls the pipe if its job waits for something that is broken.
    async fn report_wait(&self, job: JobId) -> Result<()> {
        let is_reported = pipes::progress(&*self.replica.local(), self.pipe.id)?.stall.is_some();
        match self.scheduler.obstacle(job)?.filter(|_| !is_reported) {
            Some(error) => {
                self.set_stall(Some(Stall { cause: StallCause::Execution, error: clipped(error) })).await
            }
            None => Ok(()),
        }
    }

    /// If another loader has started the job, its empty files are read once more.
    async fn record_empty(&self, job: JobId, files: Vec<FileEntry>) -> Result<()> {
        if let Some((_, digest)) = self.started.as_ref().filter(|(started, _)| *started == job) {
            for files in chunks(files) {
                self.replica
                    .propose(self.pipe.step(PipeStep::RecordEmpty { digest: digest.clone(), files }))
                    .await?;
            }
        }
        Ok(())
    }

    async fn stall(&mut self, cause: StallCause, error: &Error) -> Result<()> {
        self.turn = None;
        self.set_stall(Some(Stall { cause, error: clipped(error) })).await?;
        self.replica.timer().sleep(STALL_PAUSE).await;
        Ok(())
    }

    async fn set_stall(&self, stall: Option<Stall>) -> Result<()> {
        if pipes::progress(&*self.replica.local(), self.pipe.id)?.stall == stall {
            return Ok(());
        }
        match &stall {
            Some(stall) => tracing::warn!(pipe = self.pipe.name, cause = ?stall.cause, "a pipe is stalled"),
            None => tracing::info!(pipe = self.pipe.name, "a pipe is no longer stalled"),
        }
        self.propose(PipeChange::SetStall(stall)).await
    }

    async fn propose(&self, change: PipeChange) -> Result<()> {
        self.replica.propose(self.pipe.change(change)).await.map(drop)
    }
}
