//! Publishes the gauges of a pipe.

use std::time::Duration;

use stevedore_cluster::background::Pacer;
use stevedore_cluster::replica::Replica;
use stevedore_jobs::scheduler::job_driver::Driver as Scheduler;
use stevedore_state::pipes::{self, FileState, Pipe};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;

use crate::labels;

const MIN_PAUSE: Duration = Duration::from_secs(1);
/// The exporter omits a gauge that has not been set for 15 seconds.
const REFRESH_MS: i64 = 10_000;

/// Limits the rate at which gauges follow changes. Returns when they must be set even without one, which is the same moment for
/// all objects.
pub(crate) async fn pause_after_gauges(replica: &Replica, shows_age: bool) -> UnixMillis {
    let refresh_ms = (replica.now_ms() / REFRESH_MS + 1) * REFRESH_MS;
    replica.timer().sleep(MIN_PAUSE).await;
    if shows_age { 0 } else { refresh_ms }
}

/// Runs on the leader until the future is dropped.
pub(crate) async fn run(replica: &Replica, scheduler: &Scheduler, pipe: &Pipe) {
    let mut pacer = Pacer::new(replica, format!("measuring pipe '{}'", pipe.name));
    loop {
        pacer.run(publish(replica, scheduler, pipe)).await;
    }
}

async fn publish(replica: &Replica, scheduler: &Scheduler, pipe: &Pipe) -> Result<UnixMillis> {
    let progress = pipes::progress(&*replica.local(), pipe.id)?;
    let now_ms = replica.now_ms();
    let has_files = progress.pending_files() > 0;
    let oldest = if has_files { pipes::oldest_wait(&*replica.local(), pipe.id)? } else { None };
    let is_idle = progress.is_idle(pipe, now_ms);
    let lacks_workers = !pipe.definition.is_paused && !scheduler.has_workers(&pipe.definition.warehouse);
    let labels = [("pipe", labels::of_pipe(pipe))];
    metrics::gauge!("stevedore_pipe_pending_files", &labels).set(progress.pending_files() as f64);
    metrics::gauge!("stevedore_pipe_failed_files", &labels).set(progress.count(FileState::Failed) as f64);
    metrics::gauge!("stevedore_pipe_skipped_files", &labels).set(progress.count(FileState::Skipped) as f64);
    metrics::gauge!("stevedore_pipe_oldest_wait_seconds", &labels)
        .set(oldest.map_or(0, |file| now_ms - file.received_on_ms) as f64 / 1000.0);
    metrics::gauge!("stevedore_pipe_stalled", &labels)
        .set(f64::from(progress.stall.is_some() || progress.listing_error().is_some() || lacks_workers));
    metrics::gauge!("stevedore_pipe_paused", &labels).set(f64::from(pipe.definition.is_paused));
    metrics::gauge!("stevedore_pipe_idle", &labels).set(f64::from(is_idle));
    let due_ms = pause_after_gauges(replica, has_files).await;
    let idle_after_ms = pipe.definition.idle_alert_after_ms.unwrap_or(u64::MAX);
    let idle_on_ms = progress.idle_since(pipe).saturating_add_unsigned(idle_after_ms);
    Ok(if idle_on_ms > now_ms { due_ms.min(idle_on_ms) } else { due_ms })
}
