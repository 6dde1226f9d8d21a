//! The status of a node and the events that it sends to subscribers.

use bytes::Bytes;
use stevedore_types::Error;
use stevedore_types::ids::NodeId;
use strum::IntoStaticStr;
use tokio::sync::broadcast;

use crate::state_store::Membership;

/// The Raft role of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum Role {
    /// Follows a leader, or waits for one.
    #[default]
    Follower,
    /// Runs a pre-vote to check whether an election would succeed.
    PreCandidate,
    Candidate,
    Leader,
}

impl Role {
    /// The name for logs and metrics.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// The status of a node after its last cycle. Every field can serve as a metric.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Status {
    pub id: u64,
    pub role: Role,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    pub term: u64,
    /// Whether the node is the leader and has applied an entry of its own term, so that its state contains everything that
    /// earlier leaders committed. Only then may it make decisions.
    pub leads_with_current_state: bool,
    /// The last index known to be committed.
    pub commit: u64,
    /// The last index applied.
    pub applied: u64,
    /// The first entry that is still in the log.
    pub first_index: u64,
    /// The last entry of the log.
    pub last_index: u64,
    /// The number of proposals that are waiting for their outcome.
    pub pending_proposals: usize,
    /// The index of the newest snapshot that was created or installed, or 0 if there is none.
    pub snapshot_index: u64,
    pub membership: Membership,
    /// Set once the node has stopped; `Ok` after a shutdown.
    pub ended: Option<Result<(), Error>>,
}

/// An event for subscribers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// The state machine emitted this event when it applied the entry. A view opened now is at this index or later.
    Applied {
        /// The log index.
        index: u64,
        /// The payload from the state machine.
        event: Bytes,
    },
    /// Events were missed because the subscriber was slow or a snapshot replaced the state. Read the state again.
    ReadStateAgain,
}

/// A subscription to the events that occur after it is created.
#[derive(Debug)]
pub struct Events {
    pub(crate) receiver: broadcast::Receiver<Event>,
}

impl Events {
    /// Returns the next event, or `None` once the node has stopped.
    pub async fn next(&mut self) -> Option<Event> {
        match self.receiver.recv().await {
            Ok(event) => Some(event),
            Err(broadcast::error::RecvError::Lagged(_)) => Some(Event::ReadStateAgain),
            Err(broadcast::error::RecvError::Closed) => None,
        }
    }
}
