//! The permission to have one connection to an account. The leader grants it, and the holder renews it.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use stevedore_types::connection_lease::{LEASE_DURATION, LeasePhase, LeaseRequest, LeaseVerdict};
use stevedore_types::{Error, Result};
use tokio::time::{Instant, sleep, timeout_at};

use super::account::Account;

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A holder that cannot reach the leader disconnects before the leader gives its lease to another.
const UPDATE_TIMEOUT: Duration = LEASE_DURATION.saturating_sub(Duration::from_secs(2));

/// The route from this process to the leader's table of leases.
#[async_trait]
pub trait LeaseArbiter: Send + Sync + 'static {
    async fn update(&self, request: &LeaseRequest) -> Result<LeaseVerdict>;
}

impl fmt::Debug for dyn LeaseArbiter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LeaseArbiter")
    }
}

pub(super) struct Lease {
    arbiter: Arc<dyn LeaseArbiter>,
    request: Mutex<LeaseRequest>,
    verdict: Mutex<LeaseVerdict>,
}

impl Lease {
    pub(super) fn new(arbiter: Arc<dyn LeaseArbiter>, account: &Account) -> Self {
        let request = LeaseRequest {
            account: format!("{} {}", account.endpoint, account.user),
            max_connections: account.max_connections,
            holder: uuid::Uuid::new_v4().to_string(),
            password_id: account.password_id.clone(),
            phase: LeasePhase::Waiting,
        };
        Self { arbiter, request: Mutex::new(request), verdict: Mutex::new(LeaseVerdict::NotGranted) }
    }

    /// The next update reports the phase.
    pub(super) fn enter(&self, phase: LeasePhase) {
        self.request.lock().phase = phase;
    }

    pub(super) fn is_contended(&self) -> bool {
        *self.verdict.lock() == LeaseVerdict::Contended
    }

    /// Retries for long enough to outlast an election.
    pub(super) async fn update(&self) -> Result<LeaseVerdict> {
        let request = self.request.lock().clone();
        let deadline = Instant::now() + UPDATE_TIMEOUT;
        let mut cause = "the leader did not respond".to_owned();
        while Instant::now() < deadline {
            match timeout_at(deadline, self.arbiter.update(&request)).await {
                Ok(Ok(verdict)) => {
                    *self.verdict.lock() = verdict;
                    return Ok(verdict);
                }
                Ok(Err(error)) => cause = error.to_string(),
                Err(_) => break,
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(Error::unavailable(format!("cannot reserve an SFTP connection: {cause}")))
    }

    /// Renews the lease until `work` ends. If the lease is lost, `work` is dropped.
    pub(super) async fn hold<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        tokio::pin!(work);
        loop {
            tokio::select! {
                output = &mut work => return Ok(output),
                () = sleep(POLL_INTERVAL) => {}
            }
            let renewal = self.update();
            tokio::pin!(renewal);
            tokio::select! {
                output = &mut work => {
                    // A renewal that arrived after the release would revive the lease.
                    let _ = renewal.await;
                    return Ok(output);
                }
                renewed = &mut renewal => renewed?,
            };
        }
    }
}
