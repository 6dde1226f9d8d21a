//! Requests leases on SFTP connections through any coordinator that responds.

use std::sync::atomic::{AtomicUsize, Ordering};

use async_trait::async_trait;
use stevedore_status::Dialer;
use stevedore_status::connection_lease::LeaseClient;
use stevedore_storage::LeaseArbiter;
use stevedore_types::connection_lease::{LeaseRequest, LeaseVerdict};
use stevedore_types::{Error, Result};

pub(crate) struct RemoteArbiter {
    client: LeaseClient,
    coordinators: Vec<String>,
    /// The index of the coordinator to call. A failure advances it.
    current: AtomicUsize,
}

impl RemoteArbiter {
    pub(crate) fn new(coordinators: Vec<String>, dialer: Dialer) -> Self {
        Self { client: LeaseClient::new(dialer), coordinators, current: AtomicUsize::new(0) }
    }
}

#[async_trait]
impl LeaseArbiter for RemoteArbiter {
    async fn update(&self, request: &LeaseRequest) -> Result<LeaseVerdict> {
        let index = self.current.load(Ordering::Relaxed);
        let address =
            self.coordinators.get(index).ok_or_else(|| Error::internal("the worker has no coordinator"))?;
        let verdict = self.client.update(address, request).await;
        if verdict.is_err() {
            self.current.store((index + 1) % self.coordinators.len(), Ordering::Relaxed);
        }
        verdict
    }
}
