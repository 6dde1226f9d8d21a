//! The coordinator's HTTP probes: liveness, startup and readiness.
//!
//! Readiness concerns only this member, and persists once reached. If it ended with the loss of the leader, no coordinator
//! would receive calls, and clients would not even learn why nothing works. It ends when the coordinator is asked to stop.

use std::sync::Arc;
use std::time::Duration;

use stevedore_cluster::replica::Replica;
use stevedore_server::http_port::Probes;
use stevedore_state::{accounts, catalog};
use stevedore_types::feature_level::KNOWN_LEVEL;
use stevedore_types::{Error, Result};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// A Raft thread that has not ticked for this long is stuck.
const STUCK_AFTER: Duration = Duration::from_secs(30);
/// The interval between checks until the coordinator is ready.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

type ProbeResponse = std::result::Result<(), String>;

/// Whether this coordinator should receive calls. Clones share the same state.
#[derive(Clone)]
pub struct Readiness(Arc<watch::Sender<State>>);

struct State {
    response: ProbeResponse,
    has_ended: bool,
    failure: Option<Error>,
}

impl Default for Readiness {
    fn default() -> Self {
        let response = Err("the coordinator is starting".to_owned());
        Self(Arc::new(watch::Sender::new(State { response, has_ended: false, failure: None })))
    }
}

impl Readiness {
    /// Waits until this node has applied everything that was committed when it started, the catalog exists, and the first user
    /// exists if one is to be created. Then marks it ready. Returns only at shutdown.
    pub async fn reach(self, replica: Replica, needs_users: bool, shutdown: CancellationToken) -> Result<()> {
        let reached = async {
            loop {
                let response = has_caught_up(&replica, needs_users).await;
                let is_ready = response.is_ok();
                self.note(response);
                if is_ready {
                    return;
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            () = shutdown.cancelled() => return Ok(()),
            () = reached => {}
        }
        shutdown.cancelled().await;
        Ok(())
    }

    fn note(&self, response: ProbeResponse) {
        self.0.send_modify(|state| {
            if !state.has_ended {
                state.response = response;
            }
        });
    }

    /// Marks the coordinator as not ready, so that calls go to the others.
    pub fn end(&self) {
        self.note(Err("the coordinator is stopping".to_owned()));
        self.0.send_modify(|state| state.has_ended = true);
    }

    /// Records why the coordinator will never be ready.
    pub fn fail(&self, error: &Error) {
        self.0.send_modify(|state| state.failure = Some(error.clone()));
    }

    /// Waits until the coordinator is ready.
    ///
    /// # Errors
    /// The error that ended the start; unavailable, with the reason, if it takes longer than `max_wait`.
    pub async fn wait(&self, max_wait: Duration) -> Result<()> {
        let mut changes = self.0.subscribe();
        let decided = changes.wait_for(|state| state.response.is_ok() || state.failure.is_some());
        match tokio::time::timeout(max_wait, decided).await {
            Ok(state) => state.ok().and_then(|state| state.failure.clone()).map_or(Ok(()), Err),
            Err(_) => self.0.borrow().response.clone().map_err(Error::unavailable),
        }
    }

    /// The HTTP probes.
    pub fn probes(&self, replica: &Replica) -> Probes {
        let (ready, node, member) = (self.clone(), replica.clone(), replica.clone());
        Probes {
            health: Arc::new(move || match node.handle().has_ticked_within(STUCK_AFTER) {
                true => Ok(()),
                false => Err(format!("the Raft thread has been stuck for {} s", STUCK_AFTER.as_secs())),
            }),
            started: Arc::new(move || {
                let id = member.id().0;
                let status = member.status();
                let membership = &status.borrow().membership;
                match membership.voters.contains(&id) || membership.learners.contains(&id) {
                    true => Ok(()),
                    false => Err("the coordinator does not belong to a cluster yet".to_owned()),
                }
            }),
            ready: Arc::new(move || ready.0.borrow().response.clone()),
        }
    }
}

async fn has_caught_up(replica: &Replica, needs_users: bool) -> ProbeResponse {
    if replica.leader().is_none() {
        return Err("the group has no leader".to_owned());
    }
    // Waits for the leader's read index.
    let view = replica.read().await.map_err(|error| error.to_string())?;
    match catalog::cluster(&*view) {
        // No other coordinator can hold the feature level back.
        Ok(Some(_))
            if replica.peers().is_empty() && replica.level().is_ok_and(|level| level < KNOWN_LEVEL) =>
        {
            Err("the cluster's feature level has not been raised yet".to_owned())
        }
        Ok(Some(_)) if needs_users && !accounts::has_users(&*view).unwrap_or(false) => {
            Err("the first administrator has not been created yet".to_owned())
        }
        Ok(Some(_)) => Ok(()),
        Ok(None) => Err("the catalog has not been initialized yet".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}
