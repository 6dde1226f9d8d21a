//! Loads the files of one pipe, a batch at a time, and records why it cannot.

use std::sync::Arc;
use std::time::Duration;

use stevedore_cluster::pause_point::pause_point;
use stevedore_cluster::replica::Replica;
use stevedore_cluster::supervisor::blocking;
use stevedore_state::jobs;
use stevedore_state::pipes::{self, BatchFile, BatchTotals, FileState, Pipe, PipeChange, Stall, StallCause};
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::JobId;
use stevedore_types::{Error, ErrorKind, Result};
use uuid::Uuid;

use crate::baseline::ExistingFiles;
use crate::batch_result::BatchResult;
use crate::batching::Batching;
use crate::bound::{Binder, BoundPipe};
use crate::inspection::Inspection;
use crate::intake::propose_all;
use crate::transitions::clipped;

/// How often the statement of an idle pipe is bound, to notice a dropped table or a changed stage. For an external table,
/// that is a request to its catalog.
const CHECK_INTERVAL_MS: i64 = 3_000;
const EXTERNAL_CHECK_INTERVAL_MS: i64 = 60_000;
/// The pause before a stalled pipe tries again.
const STALL_PAUSE: Duration = Duration::from_secs(2);

pub(crate) struct Loader {
    binder: Arc<dyn Binder>,
    replica: Replica,
    pipe: Pipe,
    existing: Option<ExistingFiles>,
    batching: Batching,
    /// Cleared when a job fails, since listed files may have changed or been deleted.
    trusts_listing: bool,
    next_check_ms: UnixMillis,
}

fn measure(pipe: &Pipe, result: &BatchResult, rows: u64, ended_ms: UnixMillis) {
    let labels = [("pipe", pipe.name.clone())];
    metrics::counter!("stevedore_pipe_loaded_files_total", &labels).increment(result.totals.files);
    metrics::counter!("stevedore_pipe_loaded_rows_total", &labels).increment(rows);
    metrics::counter!("stevedore_pipe_missed_files_total", &labels).increment(result.totals.missed_files);
    if let Some(received_ms) = result.first_received_ms {
        let seconds = (ended_ms - received_ms).max(0) as f64 / 1000.0;
        metrics::histogram!("stevedore_pipe_latency_seconds", &labels).record(seconds);
    }
}

impl Loader {
    pub(crate) fn new(replica: Replica, binder: Arc<dyn Binder>, pipe: Pipe) -> Self {
        // Registers the counters, so that their first increase is visible.
        measure(&pipe, &BatchResult::default(), 0, 0);
        let batching = Batching::of(&pipe);
        Self { binder, replica, pipe, existing: None, batching, trusts_listing: true, next_check_ms: 0 }
    }

    /// Does what is due. Returns when to call it again, unless the pipe changes first.
    pub(crate) async fn step(&mut self) -> Result<UnixMillis> {
        let progress = pipes::progress(&*self.replica.local(), self.pipe.id)?;
        if let Some(job) = progress.batch {
            self.finish_batch(job).await?;
            return Ok(0);
        }
        if progress.backlog() + progress.count(FileState::Waiting) == 0 {
            self.trusts_listing = true;
            self.batching.reset();
        }
        let may_load = !self.pipe.definition.is_paused && !progress.needs_baseline(&self.pipe);
        let next = self.batching.next(&*self.replica.local(), &progress)?.filter(|_| may_load);
        let (now_ms, next_ms) =
            (self.replica.now_ms(), next.map_or(UnixMillis::MAX, |(at_ms, _)| at_ms).min(self.next_check_ms));
        if next_ms > now_ms {
            return Ok(next_ms);
        }
        let bound = match self.binder.bind(&self.pipe).await {
            Ok(bound) => bound,
            Err(error) => {
                self.next_check_ms = 0;
                let cause = self.binder.stall_cause(&self.pipe).await;
                let may_be_hidden = cause == StallCause::Statement && error.kind() == ErrorKind::NotFound;
                let error = if may_be_hidden {
                    error.hint("if it exists, the pipe's owner has no privilege on it")
                } else {
                    error
                };
                self.stall(cause, &error).await?;
                return Ok(0);
            }
        };
        if bound.scope != self.pipe.scope {
            // The driver restarts the loader with the new scope.
            self.propose(PipeChange::SetScope { version: self.pipe.version, scope: bound.scope }).await?;
            return std::future::pending().await;
        }
        self.next_check_ms =
            now_ms + if bound.is_external { EXTERNAL_CHECK_INTERVAL_MS } else { CHECK_INTERVAL_MS };
        let has_work = progress.backlog() + progress.count(FileState::Retrying) > 0;
        if progress.stall.is_some_and(|stall| stall.cause != StallCause::Execution || !has_work) {
            self.set_stall(None).await?;
        }
        if let Some((_, state)) = next.filter(|(at_ms, _)| *at_ms <= now_ms) {
            match self.load_due_files(bound, state, now_ms).await {
                Err(error) if !error.is_lost_race() => self.stall(StallCause::Execution, &error).await?,
                result => result?,
            }
        }
        Ok(0)
    }

    async fn load_due_files(&mut self, bound: BoundPipe, state: FileState, now_ms: UnixMillis) -> Result<()> {
        let existing = match &self.existing {
            Some(existing) => existing.clone(),
            None => self.existing.insert(ExistingFiles::read(&self.replica, &self.pipe).await?).clone(),
        };
        self.batching.begin(state);
        let (view, batching) = (self.replica.local(), self.batching);
        let due = blocking(move || batching.due_files(&*view, now_ms)).await??;
        let inspection =
            Inspection { pipe: self.pipe.clone(), bound, existing, trusts_listing: self.trusts_listing };
        let batch = inspection.run(&self.replica, due).await?;
        if batch.is_empty() { Ok(()) } else { self.start_batch(batch).await }
    }

    async fn start_batch(&self, files: Vec<BatchFile>) -> Result<()> {
        let job = JobId(Uuid::now_v7());
        let (spec, options) = self.binder.bind_job(&self.pipe, job).await?;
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
        let job = self.replica.wait_for_job(id).await?;
        if let Some(doubt) = job.doubt() {
            return self.stall(StallCause::Execution, doubt).await;
        }
        pause_point("pipe-batch-ended").await;
        let bound = if job.skipped.is_empty() { None } else { self.binder.bind(&self.pipe).await.ok() };
        let (view, pipe, ended, now_ms) =
            (self.replica.local(), self.pipe.clone(), job.clone(), self.replica.now_ms());
        let mut result =
            blocking(move || BatchResult::of(&*view, &pipe, bound.as_ref(), &ended, now_ms)).await??;
        propose_all(&self.replica, &self.pipe, std::mem::take(&mut result.updates), PipeChange::UpdateFiles)
            .await?;
        self.propose(PipeChange::EndBatch { job: id, totals: result.totals.clone() }).await?;

        let Some(error) = job.error.as_ref().filter(|_| !job.phase.is_committed()) else {
            measure(&self.pipe, &result, job.rows, now_ms);
            self.batching.committed();
            return self.set_stall(None).await;
        };
        self.trusts_listing = false;
        self.batching.failed(result.size);
        if !result.is_fault_of_file && (result.size == 1 || error.is_transient()) {
            self.stall(StallCause::Execution, error).await?;
        }
        Ok(())
    }

    async fn stall(&self, cause: StallCause, error: &Error) -> Result<()> {
        self.set_stall(Some(Stall { cause, error: clipped(error) })).await?;
        self.replica.timer().sleep(STALL_PAUSE).await;
        Ok(())
    }

    async fn set_stall(&self, stall: Option<Stall>) -> Result<()> {
        if pipes::progress(&*self.replica.local(), self.pipe.id)?.stall == stall {
            return Ok(());
        }
        match &stall {
            Some(stall) => tracing::warn!(pipe = self.pipe.name, error = stall.error, "a pipe is stalled"),
            None => tracing::info!(pipe = self.pipe.name, "a pipe is no longer stalled"),
        }
        self.propose(PipeChange::SetStall(stall)).await
    }

    async fn propose(&self, change: PipeChange) -> Result<()> {
        self.replica.propose(self.pipe.change(change)).await.map(drop)
    }
}
