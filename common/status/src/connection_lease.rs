//! The client of ConnectionLeaseService, and the conversions of its messages.

use std::time::Duration;

use parking_lot::Mutex;
use stevedore_proto::internal as wire;
use stevedore_proto::internal::connection_lease_service_client::ConnectionLeaseServiceClient;
use stevedore_server::tls::Role;
use stevedore_types::connection_lease::{LeasePhase, LeaseRequest, LeaseVerdict};
use stevedore_types::{Error, Result};
use tonic::transport::Channel;

use crate::{Dialer, error_of_status};

const TIMEOUT: Duration = Duration::from_secs(2);

pub struct LeaseClient {
    dialer: Dialer,
    /// The address and channel of the last call, if it succeeded.
    last: Mutex<Option<(String, Channel)>>,
}

impl LeaseClient {
    pub fn new(dialer: Dialer) -> Self {
        Self { dialer, last: Mutex::default() }
    }

    /// Calls the coordinator with this cluster address.
    pub async fn update(&self, address: &str, request: &LeaseRequest) -> Result<LeaseVerdict> {
        let last = self.last.lock().clone();
        let channel = match last {
            Some((known, channel)) if known == address => channel,
            _ => self.dialer.channel(Role::Coordinator, &self.dialer.endpoint(address)?),
        };
        let mut client = ConnectionLeaseServiceClient::new(channel.clone());
        let call = client.update(self.dialer.request(request_message(request)));
        let response = match tokio::time::timeout(TIMEOUT, call).await {
            Ok(response) => response.map_err(|status| error_of_status(&status)),
            Err(_) => Err(Error::unavailable(format!("the coordinator at {address} did not respond"))),
        };
        *self.last.lock() = response.is_ok().then(|| (address.to_owned(), channel));
        Ok(match response?.get_ref().verdict() {
            wire::LeaseVerdict::NotGranted => LeaseVerdict::NotGranted,
            wire::LeaseVerdict::Granted => LeaseVerdict::Granted,
            wire::LeaseVerdict::Contended => LeaseVerdict::Contended,
            wire::LeaseVerdict::PasswordRejected => LeaseVerdict::PasswordRejected,
        })
    }
}

fn request_message(request: &LeaseRequest) -> wire::LeaseRequest {
    let LeaseRequest { account, max_connections, holder, password_id, phase } = request.clone();
    let phase = match phase {
        LeasePhase::Waiting => wire::LeasePhase::Waiting,
        LeasePhase::SigningIn => wire::LeasePhase::SigningIn,
        LeasePhase::Connected => wire::LeasePhase::Connected,
        LeasePhase::Closed => wire::LeasePhase::Closed,
        LeasePhase::PasswordRejected => wire::LeasePhase::PasswordRejected,
    };
    wire::LeaseRequest { account, max_connections, holder, password_id, phase: phase.into() }
}

pub fn request_of(message: wire::LeaseRequest) -> LeaseRequest {
    let phase = match message.phase() {
        wire::LeasePhase::Waiting => LeasePhase::Waiting,
        wire::LeasePhase::SigningIn => LeasePhase::SigningIn,
        wire::LeasePhase::Connected => LeasePhase::Connected,
        wire::LeasePhase::Closed => LeasePhase::Closed,
        wire::LeasePhase::PasswordRejected => LeasePhase::PasswordRejected,
    };
    let wire::LeaseRequest { account, max_connections, holder, password_id, phase: _ } = message;
    LeaseRequest { account, max_connections, holder, password_id, phase }
}

pub fn response_message(verdict: LeaseVerdict) -> wire::LeaseResponse {
    let verdict = match verdict {
        LeaseVerdict::NotGranted => wire::LeaseVerdict::NotGranted,
        LeaseVerdict::Granted => wire::LeaseVerdict::Granted,
        LeaseVerdict::Contended => wire::LeaseVerdict::Contended,
        LeaseVerdict::PasswordRejected => wire::LeaseVerdict::PasswordRejected,
    };
    wire::LeaseResponse { verdict: verdict.into() }
}
