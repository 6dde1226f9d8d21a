//! A worker's session with the leading coordinator.
//!
//! The worker opens the connection. It registers, sends heartbeats, progress and reports, and receives slices. The session
//! takes coordinator addresses and a slice executor, and sends the executor's reports in chunks. After a lost connection, each
//! chunk is resent until it gets a response.
//!
//! Slices survive a lost connection for the duration of their lease. A worker that has had no contact with a coordinator for
//! that long stops its slices and discards their results, because another worker may be running them by then. A cancelled or
//! revoked slice must never be reported.

mod connect;
mod deliver;
mod running;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use stevedore_files::health::WorkerHealth;
use stevedore_files::storage_access::storage_spec;
use stevedore_proto::v1::coordinator_message::Message as FromCoordinator;
use stevedore_proto::v1::worker_message::Message as ToCoordinator;
use stevedore_proto::v1::{Heartbeat, Register, SliceProgress, SliceSpec, WorkerMessage};
use stevedore_server::telemetry::SpanParentExt;
use stevedore_status::Dialer;
use stevedore_types::{Error, Result};
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument;

use crate::flight_token::FlightToken;
use crate::slice::SliceExecutor;
use connect::{Connection, Coordinators};
use deliver::{Link, deliver};
use running::{Running, SliceId};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// The capacity of the outgoing message queue.
const OUTBOX: usize = 64;
/// How long slices have to report their end when the worker shuts down.
const FAREWELL: Duration = Duration::from_secs(2);

#[derive(Debug, Clone)]
pub struct SessionConfig {
    /// The registration message.
    pub register: Register,
    /// Cluster addresses of coordinators, `host:port` or URLs.
    pub coordinators: Vec<String>,
    /// The number of slices that run concurrently. Further assigned slices wait.
    pub slots: usize,
    /// Receives the token that the leader issues.
    pub token: FlightToken,
    /// Connects to coordinators.
    pub dialer: Dialer,
    /// How long running slices may take to finish after `shutdown`.
    pub stop_grace: Duration,
    /// Where the session publishes its status.
    pub standing: Arc<SessionStatus>,
}

/// The status of a session, for probes and metrics.
#[derive(Debug, Default)]
pub struct SessionStatus {
    has_registered: AtomicBool,
    is_connected: AtomicBool,
    slices: AtomicUsize,
}

impl SessionStatus {
    /// Whether a coordinator has ever accepted the registration.
    pub(crate) fn has_registered(&self) -> bool {
        self.has_registered.load(Ordering::Relaxed)
    }

    /// Whether there is a session now.
    pub(crate) fn is_connected(&self) -> bool {
        self.is_connected.load(Ordering::Relaxed)
    }

    /// The number of slices that the worker holds.
    pub(crate) fn running_slices(&self) -> usize {
        self.slices.load(Ordering::Relaxed)
    }

    fn connected(&self) {
        self.has_registered.store(true, Ordering::Relaxed);
        self.is_connected.store(true, Ordering::Relaxed);
    }

    fn disconnected(&self) {
        self.is_connected.store(false, Ordering::Relaxed);
        metrics::counter!("stevedore_worker_lost_sessions_total").increment(1);
    }
}

/// Maintains a session until `shutdown`, and then until running slices have finished or the grace period has ended. Connection
/// failures are retried forever.
///
/// # Errors
/// Invalid input for malformed addresses.
pub(crate) async fn run_session(
    config: SessionConfig,
    executor: Arc<dyn SliceExecutor>,
    shutdown: CancellationToken,
) -> Result<()> {
    let coordinators = Coordinators::new(&config.coordinators, &config.dialer)?;
    let link = Link::default();
    let running = Arc::new(Running::new(config.slots));
    let heard = CancellationToken::new();
    let session = Session { config, executor, link, running, shutdown, heard, end: CancellationToken::new() };
    let end = session.end.clone();
    let _end = AbortOnDropHandle::new(tokio::spawn(session.to_the_end()));
    let mut lease_ends: Option<Instant> = None;
    while !end.is_cancelled() {
        let connecting = coordinators.connect(&session.config.register);
        tokio::pin!(connecting);
        let connected = loop {
            tokio::select! {
                biased;
                () = end.cancelled() => break None,
                () = session.lease_over(lease_ends) => lease_ends = None,
                connection = &mut connecting => break Some(connection),
            }
        };
        if let Some(mut connection) = connected {
            session.config.token.set(std::mem::take(&mut connection.flight_token));
            session.config.standing.connected();
            lease_ends = Some(session.exchange_messages(connection).await);
            session.config.standing.disconnected();
        }
    }
    session.running.stop_all();
    Ok(())
}

struct Session {
    config: SessionConfig,
    executor: Arc<dyn SliceExecutor>,
    link: Link,
    running: Arc<Running>,
    /// The worker is stopping and accepts no more slices.
    shutdown: CancellationToken,
    /// The leader knows that the worker is stopping.
    heard: CancellationToken,
    /// Stops the remaining slices and ends the session.
    end: CancellationToken,
}

impl Session {
    /// Waits for shutdown, and then until no slices remain or the grace period ends. Then ends the session.
    fn to_the_end(&self) -> impl Future<Output = ()> + use<> {
        let (running, shutdown, heard, end) =
            (self.running.clone(), self.shutdown.clone(), self.heard.clone(), self.end.clone());
        let grace = self.config.stop_grace;
        async move {
            shutdown.cancelled().await;
            let finished = async {
                // The leader may assign more slices until it knows of the shutdown.
                let _ = tokio::time::timeout(FAREWELL, heard.cancelled()).await;
                while !running.is_empty() {
                    sleep(Duration::from_millis(10)).await;
                }
            };
            let _ = tokio::time::timeout(grace, finished).await;
            end.cancel();
        }
    }

    /// Waits until the lease expires, then stops all slices. Never completes if there is no lease.
    async fn lease_over(&self, ends: Option<Instant>) {
        match ends {
            Some(ends) if !self.running.is_empty() => {
                tokio::time::sleep_until(ends).await;
                tracing::warn!("no contact with a coordinator for a full lease period: stopping all slices");
                self.running.stop_all();
            }
            _ => std::future::pending().await,
        }
    }

    /// Exchanges messages until the connection or the worker ends. Returns the time at which the leases expire.
    async fn exchange_messages(&self, connection: Connection) -> Instant {
        let Connection { mut incoming, outgoing, heartbeat_interval, lease, .. } = connection;
        self.link.up(outgoing.clone());
        let mut heartbeat = interval(heartbeat_interval);
        let mut progress = interval(PROGRESS_INTERVAL);
        heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        progress.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut heard = Instant::now();
        let mut has_told = false;
        loop {
            let silent = tokio::time::sleep_until(heard + lease);
            tokio::select! {
                // Notify the leader first, or it would reassign the returned slices to this worker.
                () = self.end.cancelled(), if has_told => {
                    self.stop_and_return_slices(&outgoing).await;
                    break;
                }
                () = self.shutdown.cancelled(), if !has_told => {
                    has_told = true;
                    let _ = outgoing.try_send(message_of(ToCoordinator::Heartbeat(self.heartbeat())));
                }
                message = incoming.message() => match message {
                    Ok(Some(message)) => {
                        heard = Instant::now();
                        if let Some(message) = message.message {
                            self.take(message, has_told).await;
                        }
                    }
                    Ok(None) => break,
                    Err(status) => {
                        tracing::debug!(%status, "the session with the coordinator ended");
                        break;
                    }
                },
                // A connection that is silent for a whole lease period is dead, and the leases have expired.
                () = silent => break,
                _ = heartbeat.tick() => {
                    let beat = self.heartbeat();
                    // Never wait here: responses must still be processed while sending is blocked.
                    let _ = outgoing.try_send(message_of(ToCoordinator::Heartbeat(beat)));
                }
                _ = progress.tick() => {
                    self.config.standing.slices.store(self.running.refs().len(), Ordering::Relaxed);
                    self.send_progress(&outgoing);
                }
            }
        }
        self.link.down();
        heard + lease
    }

    fn heartbeat(&self) -> Heartbeat {
        let WorkerHealth { disk_free, memory_free, trouble } = self.executor.condition();
        Heartbeat {
            running: self.running.refs(),
            memory_used: self.executor.memory_used(),
            disk_free,
            memory_free,
            trouble: trouble.unwrap_or_default(),
            oldest_read_ms: u64::try_from(self.executor.oldest_read().as_millis()).unwrap_or(u64::MAX),
            stopping: self.shutdown.is_cancelled(),
        }
    }

    fn send_progress(&self, outgoing: &mpsc::Sender<WorkerMessage>) {
        for (slice, counters) in self.running.counters() {
            let progress = SliceProgress {
                slice: Some(slice),
                files_done: counters.files_done.load(Ordering::Relaxed),
                rows: counters.rows.load(Ordering::Relaxed),
                bytes: counters.bytes.load(Ordering::Relaxed),
                errors: counters.errors.load(Ordering::Relaxed),
                scanned: counters.scanned.fraction(),
                helpers_wanted: *counters.lane.wanted.lock(),
            };
            // Losing a progress message is harmless.
            let _ = outgoing.try_send(message_of(ToCoordinator::Progress(progress)));
        }
    }

    async fn take(&self, message: FromCoordinator, has_told: bool) {
        match message {
            FromCoordinator::Assign(spec) => self.assign(spec),
            FromCoordinator::Cancel(cancel) => {
                if let Some(slice) = cancel.slice {
                    tracing::info!(slice = %SliceId::from(&slice), reason = cancel.reason, "cancelling a slice");
                    self.running.stop(&SliceId::from(&slice));
                }
            }
            FromCoordinator::Helpers(helpers) => self.running.set_helpers(helpers),
            FromCoordinator::Renew(access) => match storage_spec(&access) {
                Ok(spec) => stevedore_storage::renewable::renew(&spec),
                Err(error) => tracing::warn!(%error, "renewed credentials cannot be used"),
            },
            FromCoordinator::ReportAnswer(answer) => self.running.deliver_response(answer).await,
            FromCoordinator::HeartbeatAnswer(answer) => {
                if has_told {
                    self.heard.cancel();
                }
                for slice in &answer.revoked {
                    tracing::warn!(slice = %SliceId::from(slice), "the lease of a slice was revoked");
                    self.running.stop(&SliceId::from(slice));
                }
            }
            // These occur only as the first response. Ignore later ones.
            FromCoordinator::Registered(_) | FromCoordinator::NotLeader(_) => {}
        }
    }

    fn assign(&self, spec: SliceSpec) {
        let Some(slice) = spec.slice.clone() else {
            tracing::warn!("a slice was assigned without its number");
            return;
        };
        let Some(task) = self.running.start(&slice) else {
            // This attempt is already running, so the assignment is a duplicate.
            return;
        };
        if self.shutdown.is_cancelled() {
            // The leader does not know of the shutdown yet.
            task.cancel.cancel();
        }
        let (executor, link, running, shutdown) =
            (self.executor.clone(), self.link.clone(), self.running.clone(), self.shutdown.clone());
        let span =
            tracing::info_span!("slice", job = slice.job_id, slice = slice.slice, attempt = slice.attempt);
        span.set_parent_from(&spec.traceparent);
        let run = async move {
            let id = SliceId::from(&slice);
            deliver(spec, slice, task, executor, &link, &running, &shutdown).await;
            running.ended(&id);
        };
        tokio::spawn(run.instrument(span));
    }

    /// Stops all slices and briefly waits for them to report it, so that other workers can take them immediately.
    async fn stop_and_return_slices(&self, outgoing: &mpsc::Sender<WorkerMessage>) {
        self.running.stop_all();
        let quiet = async {
            while !self.running.is_empty() || outgoing.capacity() < outgoing.max_capacity() {
                sleep(Duration::from_millis(10)).await;
            }
        };
        let _ = tokio::time::timeout(FAREWELL, quiet).await;
    }
}

fn message_of(message: ToCoordinator) -> WorkerMessage {
    WorkerMessage { message: Some(message) }
}

/// The error for work that ends because the worker is stopping.
fn shutting_down() -> Error {
    Error::unavailable("the worker is shutting down")
}
