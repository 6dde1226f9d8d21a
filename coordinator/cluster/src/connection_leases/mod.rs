//! Grants leases on SFTP connections, so that MAX_CONNECTIONS holds for the whole cluster and a wrong password is sent only once.
//!
//! The leader keeps the leases in memory, and a new leader learns them from their renewals. Rejected passwords are replicated.

mod table;

use std::time::Instant;

use parking_lot::Mutex;
use stevedore_proto::internal as wire;
use stevedore_proto::internal::connection_lease_service_server::ConnectionLeaseService;
use stevedore_state::catalog::rejected_passwords::is_rejected;
use stevedore_state::command::Command;
use stevedore_status::connection_lease::{LeaseClient, request_of, response_message};
use stevedore_status::status_of;
use stevedore_storage::LeaseArbiter;
use stevedore_types::connection_lease::{LeasePhase, LeaseRequest, LeaseVerdict};
use stevedore_types::{Error, Result};
use tonic::{Request, Response, Status};

use self::table::LeaseTable;
use crate::replica::Replica;

pub struct ConnectionLeases {
    replica: Replica,
    client: LeaseClient,
    table: Mutex<LeaseTable>,
}

impl ConnectionLeases {
    pub fn new(replica: Replica) -> Self {
        let client = LeaseClient::new(replica.peers().dialer().clone());
        Self { replica, client, table: Mutex::default() }
    }

    async fn forward(&self, request: &LeaseRequest) -> Result<LeaseVerdict> {
        let leader = self.replica.leader().filter(|leader| *leader != self.replica.id());
        let leader = leader.and_then(|leader| self.replica.peers().peer(leader));
        let leader = leader.ok_or_else(|| Error::unavailable("the cluster has no leader"))?;
        self.client.update(&leader.cluster_address, request).await
    }

    fn decide(&self, request: &LeaseRequest) -> Result<LeaseVerdict> {
        // A rejection is recorded before its lease ends. Under the lock, a request therefore sees at least one of them.
        let mut table = self.table.lock();
        if let (LeasePhase::Waiting, Some(id)) = (request.phase, &request.password_id)
            && is_rejected(&*self.replica.local(), id)?
        {
            return Ok(LeaseVerdict::PasswordRejected);
        }
        Ok(table.update(request, Instant::now()))
    }
}

#[tonic::async_trait]
impl LeaseArbiter for ConnectionLeases {
    async fn update(&self, request: &LeaseRequest) -> Result<LeaseVerdict> {
        let is_leader = self.replica.status().borrow().leads_with_current_state;
        if !is_leader {
            return self.forward(request).await;
        }
        if let (LeasePhase::PasswordRejected, Some(id)) = (request.phase, &request.password_id) {
            self.replica.propose(Command::RecordRejectedPassword { id: id.clone() }).await?;
        }
        self.decide(request)
    }
}

#[tonic::async_trait]
impl ConnectionLeaseService for ConnectionLeases {
    async fn update(
        &self,
        request: Request<wire::LeaseRequest>,
    ) -> Result<Response<wire::LeaseResponse>, Status> {
        let request = request_of(request.into_inner());
        let verdict = LeaseArbiter::update(self, &request).await.map_err(status_of)?;
        Ok(Response::new(response_message(verdict)))
    }
}
