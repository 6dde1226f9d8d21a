//! What a web application on the HTTP port needs from the coordinator. The console is one, in a crate of its own.

use std::net::IpAddr;
use std::sync::Arc;

use axum::body::Body;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::HeaderMap;
use stevedore_bind::execution::Execution;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::config::CoordinatorConfig;
use stevedore_cluster::security::sign_in::SignIn;
use stevedore_engine::monitor::Monitor;
use stevedore_engine::{Engine, SubmittedJob};
use stevedore_proto::v1;
use stevedore_server::remote::Remote;
use stevedore_state::accounts::{self, Object, Rights};
use stevedore_types::diagnostic::Note;
use stevedore_types::ids::JobId;
use stevedore_types::privilege::Privilege;
use stevedore_types::{Error, Result};

use crate::admin_service::Admin;
use crate::auth::Authenticator;
pub use crate::http::{Call, HttpError, cookie, header, is_https, reject};
use crate::http::{OriginPolicy, discard, host_name, read_bytes};
use crate::notes;
pub use crate::uploads::IfExists;
use crate::uploads::{Uploads, pieces_of};

/// Top-level domains that public DNS does not have.
const PRIVATE_DOMAINS: [&str; 4] = ["localhost", "local", "internal", "svc"];

/// A coordinator's services, with the rules of its HTTP port.
pub struct Backend {
    engine: Arc<Engine>,
    monitor: Monitor,
    authenticator: Authenticator,
    admin: Admin,
    uploads: Uploads,
    policy: OriginPolicy,
    request_bytes: usize,
}

impl Backend {
    pub fn new(
        engine: Arc<Engine>,
        authenticator: Authenticator,
        admin: Admin,
        config: &CoordinatorConfig,
    ) -> Self {
        Self {
            uploads: Uploads::new(engine.clone()),
            monitor: Monitor::new(&engine),
            engine,
            authenticator,
            admin,
            policy: OriginPolicy::of(config.http_listen, config.http_sql),
            request_bytes: config.limits.message_bytes,
        }
    }

    pub fn engine(&self) -> &Arc<Engine> {
        &self.engine
    }

    pub fn monitor(&self) -> &Monitor {
        &self.monitor
    }

    pub fn sign_in(&self) -> &SignIn {
        &self.authenticator.sign_in
    }

    /// Checks the address by which the client reaches the port.
    ///
    /// # Errors
    /// Permission denied if `http_sql` does not allow it, or if it is open to DNS rebinding: any site can point its own name
    /// at this server and become its origin. Such a site has neither a user's cookie nor this server's certificate.
    pub fn check_address(&self, headers: &HeaderMap, remote: &Remote) -> Result<()> {
        self.policy.check_address(headers)?;
        let host = host_name(headers);
        if is_private_host(&host)
            || remote.is_secured
            || accounts::has_users(&*self.engine.replica().local())?
        {
            return Ok(());
        }
        Err(Error::denied(format!("a server without users or TLS does not serve the console as '{host}'"))
            .hint("use its IP address or localhost, or create a user"))
    }

    /// Verifies the `authorization` header. The audit log always records a call that `begins_session`.
    ///
    /// # Errors
    /// Unauthenticated; unavailable.
    pub fn authenticate(
        &self,
        headers: HeaderMap,
        remote: Remote,
        begins_session: bool,
    ) -> BoxFuture<'_, Result<Call>> {
        Call::authenticate(&self.authenticator, headers, remote, begins_session).boxed()
    }

    /// [`Engine::execute`], boxed.
    pub fn execute<'a>(&'a self, handle: &'a StatementHandle) -> BoxFuture<'a, Result<Execution>> {
        self.engine.execute(handle).boxed()
    }

    /// The notes of a statement whose rows have been read.
    pub fn notes<'a>(&'a self, handle: &'a StatementHandle) -> BoxFuture<'a, Vec<String>> {
        notes::of_statement(&self.engine, handle).boxed()
    }

    /// Adds the notes of a plan to the warnings of the job that runs it.
    pub async fn add_plan_notes(&self, call: &Call, job: JobId, notes: Vec<Note>) -> Result<()> {
        notes::add_of_plan(&self.engine, &call.caller.who(), job, notes).await
    }

    /// [`Engine::submit`], boxed.
    pub fn submit<'a>(
        &'a self,
        handle: &'a StatementHandle,
        key: Option<String>,
    ) -> BoxFuture<'a, Result<SubmittedJob>> {
        self.engine.submit(handle, key).boxed()
    }

    /// Reads a request's body.
    ///
    /// # Errors
    /// If it stalls or exceeds the size limit for messages.
    pub async fn read_body(&self, body: Body) -> Result<Vec<u8>, HttpError> {
        read_bytes(body, self.request_bytes).await
    }

    /// Writes a request's body to a stage, and returns its size.
    ///
    /// # Errors
    /// As for PUT.
    pub async fn upload(
        &self,
        call: &Call,
        stage: &str,
        path: &str,
        if_exists: IfExists,
        body: Body,
    ) -> Result<usize> {
        let mut body = body.into_data_stream();
        let written = self.uploads.put(call, stage, path, if_exists, pieces_of(&mut body)).boxed().await;
        discard(&mut body).await;
        Ok(written?.1)
    }

    /// The status of the cluster, also while it has no leader. Without SUPER, only the workers that the user may see.
    ///
    /// # Errors
    /// Unauthenticated; without SUPER, unavailable.
    pub async fn cluster_status(&self, call: &Call) -> Result<v1::ClusterStatusResponse> {
        let (who, replica) = (call.caller.who(), self.engine.replica());
        if Rights::of(replica.local(), &who)?.may(Privilege::Super, &Object::Everything)? {
            return self.admin.status(false).boxed().await;
        }
        Ok(v1::ClusterStatusResponse {
            workers: self.monitor.workers(&who).await?,
            leader_id: replica.leader().map_or(0, |leader| leader.0),
            ..Default::default()
        })
    }
}

fn is_private_host(host: &str) -> bool {
    match host.rsplit_once('.') {
        Some((_, domain)) => PRIVATE_DOMAINS.contains(&domain) || host.parse::<IpAddr>().is_ok(),
        None => !host.is_empty(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_outside_public_dns_are_private() {
        for host in ["localhost", "10.0.0.7", "::1", "coordinator-1", "stevedore.etl.svc.cluster.local"] {
            assert!(is_private_host(host), "{host}");
        }
        for host in ["", "example.com", "example.com.", "localhost.example.com", "127.0.0.1.example.com"] {
            assert!(!is_private_host(host), "{host}");
        }
    }
}
