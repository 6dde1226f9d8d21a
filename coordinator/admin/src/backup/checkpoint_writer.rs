//! Keeps the warehouse's checkpoint current.
//!
//! The leader writes one after each change. Any coordinator writes one on request, before it acknowledges a statement whose
//! effect a restore could not detect otherwise ([`Replica::checkpoint_requests`]).
//!
//! Busy pipes are the exception. Version hints confirm their commits, so one checkpoint per `MAX_DEFERRAL` is enough.

use std::time::Duration;

use futures::future::OptionFuture;
use stevedore_cluster::background::{EndedJobs, ReadSet};
use stevedore_cluster::members::cluster_marker;
use stevedore_cluster::pause_point::pause_point;
use stevedore_cluster::replica::Replica;
use stevedore_storage::Store;
use stevedore_types::{Error, Result};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use super::checkpoint::{self, CLOCK_SKEW_MS, Checkpoint, MAX_DEFERRAL};

/// The average time between checkpoints under sustained commits.
const MIN_INTERVAL: Duration = Duration::from_millis(200);
/// The unused intervals that can be saved up for a burst of commits.
const BURST: Duration = Duration::from_secs(8);
/// The commits of pipes that each get a checkpoint after a quiet time.
const PIPE_BURST: u32 = 10;
/// The pause after reading the catalog, as a multiple of the time that took.
const PAUSE_FACTOR: u32 = 20;
/// A checkpoint without changes still proves that older uncommitted versions have failed.
const REFRESH_INTERVAL: Duration = Duration::from_secs(600);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const CLEANUP_INTERVAL: Duration = Duration::from_secs(10);

/// Runs until shutdown.
pub async fn keep(replica: Replica, warehouse: Store, shutdown: CancellationToken) {
    let (wrote_for, founders) = watch::channel(String::new());
    let writer = Writer {
        replica,
        warehouse: warehouse.clone(),
        founder: None,
        written: None,
        reads: None,
        wrote_for,
        next_write: Instant::now().checked_sub(BURST).unwrap_or_else(Instant::now),
        is_failing: false,
        pipe_budget_full_at: None,
        deferred_until: None,
    };
    shutdown.run_until_cancelled(async { tokio::join!(writer.run(), clean_up(&warehouse, founders)) }).await;
}

async fn clean_up(warehouse: &Store, mut founders: watch::Receiver<String>) {
    while founders.changed().await.is_ok() {
        sleep(CLEANUP_INTERVAL).await;
        let founder = founders.borrow_and_update().clone();
        if let Err(error) = checkpoint::delete_outdated(warehouse, &founder).await {
            tracing::debug!(%error, "outdated checkpoints were not deleted");
        }
    }
}

struct Writer {
    replica: Replica,
    warehouse: Store,
    founder: Option<String>,
    /// The last checkpoint written. `None` forces the next one, even if nothing has changed.
    written: Option<Checkpoint>,
    /// What the last checkpoint was taken from, even if it did not need to be written.
    reads: Option<ReadSet>,
    /// Notified with the founder after each write.
    wrote_for: watch::Sender<String>,
    next_write: Instant,
    is_failing: bool,
    /// When pipes can have a whole burst of checkpoints again. Like the next field, it follows the cluster's clock.
    pipe_budget_full_at: Option<Instant>,
    /// Set while the last checkpoint lacks commits.
    deferred_until: Option<Instant>,
}

impl Writer {
    async fn run(mut self) {
        let mut requests = self.replica.checkpoint_requests();
        let mut ended_jobs = EndedJobs::new(&self.replica);
        let timer = self.replica.timer().clone();
        let mut ticks = timer.interval(RETRY_INTERVAL);
        let (mut is_due, mut refresh_at, mut retry_at) = (false, timer.now(), Instant::now());
        loop {
            let leads = self.replica.is_leader();
            let mut waiting = Vec::new();
            tokio::select! {
                Some(request) = requests.recv() => waiting.push(request),
                () = sleep_until(self.next_write.max(retry_at)), if is_due && leads => {}
                Some(()) = OptionFuture::from(self.reads.as_ref().map(ReadSet::changed)), if !is_due => {
                    is_due = true;
                    continue;
                }
                ended = ended_jobs.next() => {
                    // Such a job may have left a metadata file behind, and a restore must know that it was not committed.
                    if ended.is_none_or(|jobs| jobs.iter().any(|job| !job.phase.is_committed())) {
                        self.written = None;
                        is_due = true;
                    }
                    continue;
                }
                () = ticks.tick() => {
                    let now = timer.now();
                    is_due |= self.deferred_until.take_if(|until| *until <= now).is_some();
                    if !leads {
                        (refresh_at, self.written) = (now, None);
                    } else if refresh_at <= now {
                        (is_due, self.written, self.founder) = (true, None, None);
                        refresh_at = now + REFRESH_INTERVAL;
                    }
                    continue;
                }
            }
            waiting.extend(std::iter::from_fn(|| requests.try_recv().ok()));
            is_due = !self.try_write(waiting.is_empty() && !self.is_failing).await;
            if is_due {
                retry_at = Instant::now() + RETRY_INTERVAL;
            }
            for request in waiting {
                let _ = request.send(());
            }
        }
    }

    /// Returns whether the warehouse's checkpoint is current enough afterwards.
    async fn try_write(&mut self, may_defer: bool) -> bool {
        pause_point("checkpoint").await;
        let result = self.write(may_defer).await;
        if let Err(error) = &result
            && !self.is_failing
        {
            tracing::warn!(%error, "no checkpoint was written: a restore would miss the latest changes");
        }
        self.is_failing = result.is_err();
        result.unwrap_or(false)
    }

    /// Returns whether pipes may have another checkpoint now. Otherwise schedules it.
    fn take_pipe_budget(&mut self) -> bool {
        let now = self.replica.timer().now();
        let full_at = self.pipe_budget_full_at.map_or(now, |at| at.max(now));
        let wait = (full_at - now).saturating_sub(MAX_DEFERRAL * (PIPE_BURST - 1));
        match wait.is_zero() {
            true => self.pipe_budget_full_at = Some(full_at + MAX_DEFERRAL),
            false => self.deferred_until = Some(now + wait),
        }
        wait.is_zero()
    }

    async fn write(&mut self, may_defer: bool) -> Result<bool> {
        if self.founder.is_none() {
            self.founder = cluster_marker::own_founder(&self.replica, &self.warehouse).await?;
        }
        let Some(founder) = self.founder.clone() else { return Ok(false) };
        let taken_on_ms = self.replica.now_ms() - if self.replica.is_leader() { 0 } else { CLOCK_SKEW_MS };
        self.replica.read().await?;
        let (view, applied, reads) = self.replica.watched_view();
        self.reads = Some(reads);
        let read = tokio::task::spawn_blocking(move || {
            let started = Instant::now();
            let checkpoint = Checkpoint::of(&*view, taken_on_ms)?;
            let bytes = checkpoint.encode()?;
            Ok::<_, Error>((checkpoint, bytes, started.elapsed()))
        });
        let (new, bytes, took) =
            read.await.map_err(|e| Error::internal(format!("taking a checkpoint: {e}")))??;
        let (now, pause) = (Instant::now(), MIN_INTERVAL.max(took * PAUSE_FACTOR));
        self.next_write = self.next_write.clamp(now.checked_sub(BURST).unwrap_or(now), now) + pause;
        if self.written.as_ref().is_some_and(|old| {
            old.tables == new.tables
                && old.streams == new.streams
                && old.pipes == new.pipes
                && old.keyed == new.keyed
        }) {
            return Ok(true);
        }
        let is_optional =
            may_defer && self.written.as_ref().is_some_and(|old| new.has_only_pipe_commits_since(old));
        if is_optional && !self.take_pipe_budget() {
            return Ok(true);
        }
        self.warehouse.put(&checkpoint::path(&founder, applied), bytes).await?;
        (self.written, self.deferred_until) = (Some(new), None);
        self.wrote_for.send_replace(founder);
        Ok(true)
    }
}
