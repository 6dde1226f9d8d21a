//! The async interface of a node. Methods send an input to the node's thread and wait for the reply.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::Sender;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use raft::eraftpb::Message;
use stevedore_state::view::ReadView;
use stevedore_types::ids::NodeId;
use stevedore_types::{Error, Result};
use tokio::sync::{Semaphore, broadcast, oneshot, watch};

use crate::MAX_COMMAND_BYTES;
use crate::config::{NodeConfig, Start};
use crate::driver::{self, DriverLinks, Input};
use crate::identity::Identity;
use crate::liveness::Liveness;
use crate::node::{MembershipChange, NodeCore, Stores};
use crate::proposals::{Proposal, ProposeError, Proposed};
use crate::snapshot_files::{PartialSnapshot, SnapshotFolder};
use crate::state_machine::StateMachine;
use crate::state_store::{StateStore, StateView};
use crate::status::{Event, Events, Status};
use crate::transport::Transport;

/// The maximum number of messages queued for the node. Further messages are dropped, and Raft resends them.
const MAX_QUEUED_MESSAGES: usize = 8_192;

/// Starts nodes.
#[derive(Debug, Clone, Copy)]
pub struct RaftNode;

impl RaftNode {
    /// Opens the configured stores and starts the node's thread. Blocks while opening.
    ///
    /// # Errors
    /// As [`Stores::open`] and [`NodeCore::open`].
    pub fn start<M: StateMachine>(
        config: NodeConfig,
        start: Start,
        machine: M,
        transport: Arc<dyn Transport>,
    ) -> Result<RaftHandle> {
        config.validate()?;
        let stores = Stores::open(&config, start)?;
        Self::start_over(config, start, stores, machine, transport)
    }

    /// Starts a node on the given stores.
    ///
    /// # Errors
    /// As [`NodeCore::open`].
    pub fn start_over<M: StateMachine>(
        config: NodeConfig,
        start: Start,
        stores: Stores,
        machine: M,
        transport: Arc<dyn Transport>,
    ) -> Result<RaftHandle> {
        let node = NodeCore::open(config.clone(), start, stores, machine, transport)?;
        let (inputs, receiver) = std::sync::mpsc::channel();
        let queued_messages = Arc::new(AtomicUsize::new(0));
        let admitted: Arc<Mutex<HashMap<u64, String>>> = Arc::default();
        let forget = Arc::clone(&admitted);
        let links = DriverLinks {
            queued_messages: Arc::clone(&queued_messages),
            forget_peer: Box::new(move |peer| drop(forget.lock().remove(&peer))),
            inputs: inputs.clone(),
        };
        let handle = RaftHandle {
            shared: Arc::new(Shared {
                id: config.id,
                identity: node.identity().clone(),
                inputs,
                state: node.state().clone(),
                snapshots: node.snapshot_folder().clone(),
                status: node.status(),
                events: node.event_sender().downgrade(),
                budget: Arc::new(Semaphore::new(config.max_bytes_in_flight)),
                queued_messages,
                admitted,
                pulse: Arc::clone(node.liveness()),
            }),
        };
        std::thread::Builder::new().name(format!("raft-{}", config.id)).spawn(move || {
            driver::run(
                node,
                receiver,
                links,
                config.tick,
                config.max_ticks_at_once,
                config.max_inputs_per_cycle,
            );
        })?;
        Ok(handle)
    }
}

struct Shared {
    id: NodeId,
    identity: Identity,
    inputs: Sender<Input>,
    state: StateStore,
    snapshots: SnapshotFolder,
    status: watch::Receiver<Status>,
    events: broadcast::WeakSender<Event>,
    budget: Arc<Semaphore>,
    queued_messages: Arc<AtomicUsize>,
    admitted: Arc<Mutex<HashMap<u64, String>>>,
    pulse: Arc<Liveness>,
}

/// A handle to a running node. The node runs until [`RaftHandle::shutdown`] or a fatal error, which [`RaftHandle::ended`]
/// reports. The store's directory is released once the node has stopped and every handle and view has been dropped.
#[derive(Clone)]
pub struct RaftHandle {
    shared: Arc<Shared>,
}

impl std::fmt::Debug for RaftHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RaftHandle").field("id", &self.shared.id).finish_non_exhaustive()
    }
}

fn stopped() -> Error {
    Error::unavailable("the raft node has stopped")
}

impl RaftHandle {
    pub fn id(&self) -> NodeId {
        self.shared.id
    }

    /// This member's identity, which is sent to peers in Hello.
    pub fn identity(&self) -> &Identity {
        &self.shared.identity
    }

    /// The random identifier of this member's disk.
    pub fn incarnation(&self) -> &str {
        &self.shared.identity.incarnation
    }

    /// Proposes a command and waits until it is applied on this node. If too many bytes are in flight, first waits for
    /// capacity. Dropping the future does not cancel the proposal.
    ///
    /// # Errors
    /// See [`ProposeError`]; only `OutcomeUnknown` may have had an effect.
    pub async fn propose(&self, command: Bytes) -> Result<Proposed, ProposeError> {
        let bytes = command.len();
        if bytes == 0 || bytes > MAX_COMMAND_BYTES {
            return Err(ProposeError::WrongSize { bytes, limit: MAX_COMMAND_BYTES });
        }
        metrics::counter!("stevedore_raft_proposed_bytes_total").increment(bytes as u64);
        let weight = u32::try_from(bytes + 64).unwrap_or(u32::MAX);
        let budget = Arc::clone(&self.shared.budget);
        // If tokio forced the task to yield here, the task's next proposal could overtake this one.
        let permit = tokio::task::coop::unconstrained(budget.acquire_many_owned(weight)).await;
        let permit = permit.map_err(|_| ProposeError::Stopped)?;
        let (reply, answer) = oneshot::channel();
        let proposal = Proposal { command, reply, permit: Some(permit) };
        self.shared.inputs.send(Input::Propose(proposal)).map_err(|_| ProposeError::Stopped)?;
        answer.await.unwrap_or_else(|_| Err(ProposeError::unknown("the node stopped")))
    }

    /// Proposes a membership change and waits until it is applied.
    ///
    /// # Errors
    /// See [`ProposeError`].
    pub async fn change_membership(&self, change: MembershipChange) -> Result<Proposed, ProposeError> {
        let (reply, answer) = oneshot::channel();
        self.shared.inputs.send(Input::ChangeMembership(change, reply)).map_err(|_| ProposeError::Stopped)?;
        answer.await.unwrap_or_else(|_| Err(ProposeError::unknown("the node stopped")))
    }

    /// Waits until this node has applied everything that was committed anywhere in the cluster at the time of the call. Reads
    /// from [`RaftHandle::view`] are then linearizable. Works on followers too.
    ///
    /// # Errors
    /// Unavailable, if no leader confirms the read in time.
    pub async fn read_index(&self) -> Result<u64> {
        let (reply, answer) = oneshot::channel();
        self.shared.inputs.send(Input::ReadIndex(reply)).map_err(|_| stopped())?;
        answer.await.unwrap_or_else(|_| Err(stopped()))
    }

    /// Returns a view of this node's applied state at a single index. Reads block briefly on the store.
    pub fn view(&self) -> Arc<dyn ReadView> {
        Arc::new(self.state_view())
    }

    /// Like [`RaftHandle::view`], but also exposes the view's applied index.
    pub fn state_view(&self) -> StateView {
        self.shared.state.view()
    }

    /// Returns a linearizable view by calling [`RaftHandle::read_index`] first.
    ///
    /// # Errors
    /// Unavailable, if no leader confirms the read in time.
    pub async fn linearizable_view(&self) -> Result<StateView> {
        self.read_index().await?;
        Ok(self.shared.state.view())
    }

    /// Waits until this node has applied a log entry. Use it to make the effects of another node's proposal visible here.
    ///
    /// # Errors
    /// The error that stopped the node, or unavailable if it was shut down first.
    pub async fn wait_applied(&self, index: u64) -> Result<()> {
        let mut status = self.shared.status.clone();
        match status.wait_for(|status| status.applied >= index || status.ended.is_some()).await {
            Ok(status) if status.applied >= index => Ok(()),
            Ok(status) => Err(status.ended.clone().and_then(Result::err).unwrap_or_else(stopped)),
            Err(_) => Err(stopped()),
        }
    }

    /// Subscribes to the node's status.
    pub fn status(&self) -> watch::Receiver<Status> {
        self.shared.status.clone()
    }

    /// Whether the node's thread has ticked within this time or is installing a snapshot. If not, it is stuck.
    pub fn has_ticked_within(&self, patience: Duration) -> bool {
        self.shared.pulse.is_alive_within(patience)
    }

    /// Subscribes to future events. To avoid missing any, subscribe first and then read the state.
    pub fn events(&self) -> Events {
        let receiver = match self.shared.events.upgrade() {
            Some(sender) => sender.subscribe(),
            // The node has stopped, so return a closed channel.
            None => broadcast::channel(1).1,
        };
        Events { receiver }
    }

    /// Transfers leadership to the given voter, or to the most up-to-date one. Returns once the transfer has started; watch the
    /// status for the outcome.
    ///
    /// # Errors
    /// Invalid input, if the target is not another voter; unavailable, if this node is not the leader.
    pub async fn transfer_leadership(&self, to: Option<NodeId>) -> Result<()> {
        let (reply, answer) = oneshot::channel();
        self.shared.inputs.send(Input::Transfer(to, reply)).map_err(|_| stopped())?;
        answer.await.unwrap_or_else(|_| Err(stopped()))
    }

    /// Stops the node and waits until it has stopped. In a graceful shutdown, a leader first transfers leadership, waiting at
    /// most one election timeout.
    ///
    /// # Errors
    /// The error that stopped the node, if it failed instead.
    pub async fn shutdown(&self, graceful: bool) -> Result<()> {
        // If the node has already stopped, `ended` returns the outcome.
        drop(self.shared.inputs.send(Input::Shutdown { graceful }));
        self.ended().await
    }

    /// Waits until the node has stopped. A process whose node fails must exit too.
    ///
    /// # Errors
    /// The error that stopped the node, unless it was shut down.
    pub async fn ended(&self) -> Result<()> {
        let mut status = self.shared.status.clone();
        match status.wait_for(|status| status.ended.is_some()).await {
            Ok(status) => status.ended.clone().unwrap_or(Ok(())),
            Err(_) => Err(stopped()),
        }
    }

    /// Delivers messages from an admitted peer. They are dropped if the node cannot keep up.
    ///
    /// # Errors
    /// Invalid input, if a message cannot be parsed or is not for this node; unavailable, if the node has stopped.
    pub fn step(&self, messages: &[Bytes]) -> Result<()> {
        let decoded = crate::wire::decode(messages, self.shared.id.0)?;
        let queued = self.shared.queued_messages.fetch_add(decoded.len(), Ordering::Relaxed);
        if queued > MAX_QUEUED_MESSAGES {
            self.shared.queued_messages.fetch_sub(decoded.len(), Ordering::Relaxed);
            tracing::debug!(dropped = decoded.len(), "the raft node is busy; messages were dropped");
            return Ok(());
        }
        self.shared.inputs.send(Input::Step(decoded)).map_err(|_| stopped())
    }

    /// Verifies a peer's identity. Call it before stepping the first message from the peer and before sending the first message
    /// to it. Cheap if the peer was admitted before.
    ///
    /// # Errors
    /// Conflict, if the peer belongs to another cluster or has come back with a different disk.
    pub async fn admit_peer(&self, cluster_id: &str, peer: NodeId, incarnation: &str) -> Result<()> {
        let known = self.shared.admitted.lock().get(&peer.0).is_some_and(|known| known == incarnation);
        if known && cluster_id == self.shared.identity.cluster_id {
            return Ok(());
        }
        let (reply, answer) = oneshot::channel();
        let input = Input::AdmitPeer {
            cluster_id: cluster_id.to_owned(),
            peer,
            incarnation: incarnation.to_owned(),
            reply,
        };
        self.shared.inputs.send(input).map_err(|_| stopped())?;
        answer.await.unwrap_or_else(|_| Err(stopped()))?;
        self.shared.admitted.lock().insert(peer.0, incarnation.to_owned());
        Ok(())
    }

    /// Reports that the transport could not reach a peer.
    pub fn report_unreachable(&self, peer: NodeId) {
        // The report is irrelevant if the node has stopped.
        drop(self.shared.inputs.send(Input::Unreachable(peer)));
    }

    /// Reports whether the transport delivered a snapshot to a peer or gave up.
    pub fn report_snapshot(&self, peer: NodeId, delivered: bool) {
        // The report is irrelevant if the node has stopped.
        drop(self.shared.inputs.send(Input::SnapshotDelivery(peer, delivered)));
    }

    /// Starts receiving a snapshot. This call and the receiver's methods block, so use a blocking task.
    ///
    /// # Errors
    /// Invalid input, if the message is not a snapshot for this node; storage, if the file cannot be created.
    pub fn begin_snapshot(&self, message: &Bytes) -> Result<SnapshotReceiver> {
        let decoded = crate::wire::decode(std::slice::from_ref(message), self.shared.id.0)?;
        let (_, partial) = self.shared.snapshots.receive(message)?;
        let message = decoded.into_iter().next().unwrap_or_default();
        Ok(SnapshotReceiver { partial, message, inputs: self.shared.inputs.clone() })
    }
}

/// An incoming snapshot. Dropping it unfinished discards the received data. Its methods block.
pub struct SnapshotReceiver {
    partial: PartialSnapshot,
    message: Message,
    inputs: Sender<Input>,
}

impl SnapshotReceiver {
    /// Writes the next chunk.
    ///
    /// # Errors
    /// Bad data, if the chunk does not match its checksum; invalid input, if it is out of order; storage, if writing fails.
    pub fn write(&mut self, offset: u64, data: &[u8], crc32: u32) -> Result<()> {
        if crc32fast::hash(data) != crc32 {
            return Err(Error::bad_data(format!(
                "the snapshot chunk at offset {offset} does not match its checksum"
            )));
        }
        self.partial.write(offset, data)
    }

    /// Verifies the complete snapshot, makes it durable, and passes it to the node.
    ///
    /// # Errors
    /// Bad data, if it does not match its manifest; storage, if writing fails.
    pub fn finish(self) -> Result<()> {
        self.partial.finish()?;
        self.inputs.send(Input::StepSnapshot(self.message)).map_err(|_| stopped())
    }
}
