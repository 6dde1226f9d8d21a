//! The gRPC client for the other coordinators: sends Raft messages and snapshots, and forwards proposals.
//!
//! Owns one connection and one bounded queue per peer. Raft messages may be lost: a full queue drops them, and Raft resends
//! them. A proposal's outcome is either known or reported as unknown. Never blocks the Raft thread.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use stevedore_proto::v1::raft_service_client::RaftServiceClient;
use stevedore_proto::{MAX_MESSAGE_BYTES, v1};
use stevedore_raft::{Membership, RaftHandle, Transport};
use stevedore_server::tls::Role;
use stevedore_state::members::Member;
use stevedore_status::{Dialer, error_of, error_of_status};
use stevedore_types::ids::{JobId, NodeId, TableId};
use stevedore_types::{Error, Result};
use tokio::io::AsyncReadExt;
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

use crate::config::Peer;

const QUEUE: usize = 4096;
const SNAPSHOT_CHUNK: usize = 256 * 1024;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Allows for the receiver to forward the request to the leader, which checks for another coordinator with the same name.
const JOIN_TIMEOUT: Duration = Duration::from_secs(15);
const HELLO_TIMEOUT: Duration = Duration::from_secs(1);
const PROGRESS_TIMEOUT: Duration = Duration::from_millis(500);
/// The peer has to read files to respond.
const AUDIT_TIMEOUT: Duration = Duration::from_secs(5);
const RECONNECT_AFTER: Duration = Duration::from_millis(200);

/// The progress that running attempts report, as totals since they began.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Progress {
    /// Files completed.
    pub files: u64,
    /// Rows written.
    pub rows: u64,
    /// Input bytes read.
    pub bytes: u64,
    /// Rows rejected.
    pub errors: u64,
    /// For attempts that run a query over files: the fraction that each has scanned, from 0 to 1.
    pub scanned: Option<f64>,
}

#[derive(Debug)]
struct Link {
    peer: Peer,
    channel: Channel,
    queue: mpsc::Sender<Bytes>,
}

/// The links to all other coordinators. Peers can join, leave and change their address while the node runs.
#[derive(Debug)]
pub struct Peers {
    cluster_id: String,
    me: Peer,
    /// Peers configured at startup. Their addresses are never overridden by what is learned later.
    fixed: Vec<Peer>,
    dialer: Dialer,
    links: RwLock<BTreeMap<NodeId, Arc<Link>>>,
    /// The peers as last read from the state.
    followed: Mutex<BTreeMap<NodeId, Peer>>,
    /// Coordinators that are no longer members.
    removed: RwLock<BTreeSet<NodeId>>,
    node: Arc<OnceLock<RaftHandle>>,
}

impl Peers {
    /// Creates links to the peers in `fixed`, except this node. `dialer` connects on first use.
    ///
    /// # Errors
    /// Invalid input for a bad address, which the error names.
    pub fn new(cluster_id: &str, me: Peer, fixed: &[Peer], dialer: Dialer) -> Result<Arc<Self>> {
        let peers = Self {
            cluster_id: cluster_id.to_owned(),
            me,
            fixed: fixed.to_vec(),
            dialer,
            links: RwLock::default(),
            followed: Mutex::default(),
            removed: RwLock::default(),
            node: Arc::default(),
        };
        for peer in fixed {
            peers.link(peer.clone())?;
        }
        Ok(Arc::new(peers))
    }

    /// Creates a link, or updates it if the peer's address has changed.
    fn link(&self, peer: Peer) -> Result<()> {
        if peer.id == self.me.id {
            return Ok(());
        }
        let mut links = self.links.write();
        let before = links.get(&peer.id).filter(|link| link.peer.cluster_address == peer.cluster_address);
        if before.is_some_and(|link| link.peer == peer) {
            return Ok(());
        }
        let (channel, queue) = match before {
            Some(link) => (link.channel.clone(), link.queue.clone()),
            None => {
                let channel = channel_to(&self.dialer, &peer.cluster_address)
                    .map_err(|e| e.context(format!("coordinator {}", peer.id)))?;
                let (queue, outgoing) = mpsc::channel(QUEUE);
                let envelope = v1::RaftEnvelope {
                    cluster_id: self.cluster_id.clone(),
                    from: self.me.id.0,
                    from_incarnation: String::new(),
                    to: peer.id.0,
                    messages: Vec::new(),
                    from_address: self.me.cluster_address.clone(),
                };
                tokio::spawn(pump(peer.id, channel.clone(), outgoing, envelope, self.node.clone()));
                (channel, queue)
            }
        };
        links.insert(peer.id, Arc::new(Link { peer, channel, queue }));
        Ok(())
    }

    /// Sets the Raft node that the links report to.
    pub fn attach(&self, handle: RaftHandle) {
        // Attached once, by the code that started the node.
        let _ = self.node.set(handle);
    }

    /// Updates the links from the replicated state and the Raft group. A member that is being removed keeps its link until
    /// it has left the group.
    pub fn follow(&self, members: &[Member], group: &Membership) {
        let (removed, present): (Vec<&Member>, Vec<&Member>) =
            members.iter().partition(|member| member.removed_on_ms.is_some() && !group.has(member.id.0));
        *self.removed.write() = removed.iter().map(|member| member.id).collect();
        self.links.write().retain(|id, _| !removed.iter().any(|member| member.id == *id));
        for member in present {
            let mut peer = Peer::of(member);
            if let Some(fixed) = self.fixed.iter().find(|fixed| fixed.id == peer.id) {
                peer.cluster_address.clone_from(&fixed.cluster_address);
                peer.client_address.clone_from(&fixed.client_address);
            }
            // An unchanged record may be older than an address that the peer has advertised since.
            if self.followed.lock().insert(peer.id, peer.clone()).as_ref() == Some(&peer) {
                continue;
            }
            if let Err(error) = self.link(peer) {
                tracing::warn!(%error, "a coordinator cannot be reached");
            }
        }
    }

    /// Records the address that a peer now advertises.
    pub fn heard(&self, from: NodeId, address: &str) {
        // This runs for every Raft message, and the address is nearly always known already.
        let is_known = |link: &Arc<Link>| link.peer.cluster_address == address;
        if address.is_empty()
            || self.links.read().get(&from).is_some_and(is_known)
            || self.is_removed(from)
            || self.fixed.iter().any(|fixed| fixed.id == from)
        {
            return;
        }
        let mut peer = self.peer(from).unwrap_or_else(|| Peer::unknown(from));
        address.clone_into(&mut peer.cluster_address);
        if let Err(error) = self.link(peer) {
            tracing::warn!(%error, "a coordinator advertises an address that cannot be reached");
        }
    }

    /// Whether a coordinator is no longer a member.
    pub fn is_removed(&self, id: NodeId) -> bool {
        self.removed.read().contains(&id)
    }

    /// Connects to other processes of the cluster.
    pub(crate) fn dialer(&self) -> &Dialer {
        &self.dialer
    }

    /// This node.
    pub fn me(&self) -> &Peer {
        &self.me
    }

    /// All known coordinators, this node first.
    pub fn all(&self) -> Vec<Peer> {
        let links = self.links.read();
        std::iter::once(&self.me).chain(links.values().map(|link| &link.peer)).cloned().collect()
    }

    /// Looks up a coordinator, which may be this node.
    pub fn peer(&self, id: NodeId) -> Option<Peer> {
        if id == self.me.id {
            return Some(self.me.clone());
        }
        self.links.read().get(&id).map(|link| link.peer.clone())
    }

    fn client(&self, id: NodeId) -> Result<RaftServiceClient<Channel>> {
        let link = self.links.read().get(&id).cloned();
        let link = link.ok_or_else(|| {
            Error::unavailable(format!("this coordinator does not know the address of coordinator {id}"))
        })?;
        Ok(client_over(link.channel.clone()))
    }

    /// Whether this node is the only coordinator.
    pub fn is_empty(&self) -> bool {
        self.links.read().is_empty()
    }

    /// The number of coordinators that make up a majority of the group.
    pub fn majority(&self) -> usize {
        let coordinators = self.links.read().len() + 1;
        coordinators / 2 + 1
    }

    /// The Hello request that identifies this node.
    pub(crate) fn greeting(&self) -> v1::HelloRequest {
        v1::HelloRequest {
            cluster_id: self.cluster_id.clone(),
            from: self.me.id.0,
            from_incarnation: self.node.get().map(|node| node.incarnation().to_owned()).unwrap_or_default(),
            from_address: self.me.cluster_address.clone(),
        }
    }

    /// Sends Hello to these addresses, which finds the peers even if all of them have moved.
    pub(crate) async fn discover_at(&self, addresses: &[String]) {
        let asked = addresses.iter().map(|address| async move {
            let response = hello_to(&self.dialer, address, self.greeting()).await.ok()?;
            Some((NodeId(response.node_id), address))
        });
        for (id, address) in futures::future::join_all(asked).await.into_iter().flatten() {
            if id != self.me.id {
                self.heard(id, address);
            }
        }
    }

    /// Asks the leader to admit a coordinator.
    ///
    /// # Errors
    /// The leader's rejection; unavailable if it does not respond.
    pub async fn join(&self, leader: NodeId, request: v1::JoinRequest) -> Result<v1::JoinResponse> {
        let response = tokio::time::timeout(PROPOSE_TIMEOUT, self.client(leader)?.join(request)).await;
        let response = response
            .map_err(|_| Error::unavailable(format!("the leader {leader} did not respond in time")))?;
        Ok(response.map_err(|status| error_of_status(&status))?.into_inner())
    }

    /// Sends Hello to the other coordinators, and returns the responses that arrive in time.
    pub async fn hello(&self) -> BTreeMap<NodeId, v1::HelloResponse> {
        let ids: Vec<NodeId> = self.links.read().keys().copied().collect();
        let asked = ids.into_iter().map(|peer| async move {
            let mut client = self.client(peer).ok()?;
            let response =
                tokio::time::timeout(HELLO_TIMEOUT, client.hello(self.greeting())).await.ok()?.ok()?;
            Some((peer, response.into_inner()))
        });
        futures::future::join_all(asked).await.into_iter().flatten().collect()
    }

    /// The ids of the sealing keys that each other coordinator needs, from those that respond in time.
    pub async fn needed_sealing_keys(&self) -> Vec<Vec<String>> {
        let responses = self.hello().await.into_values();
        responses.map(|response| response.needed_sealing_keys).filter(|keys| !keys.is_empty()).collect()
    }

    /// Forwards a proposal to another coordinator.
    ///
    /// # Errors
    /// Unavailable if the command was certainly not proposed; outcome unknown if it may have been.
    pub async fn propose(&self, to: NodeId, command: Bytes) -> Result<Bytes> {
        let mut client = self.client(to)?;
        let request = v1::ProposeRequest { cluster_id: self.cluster_id.clone(), command: command.into() };
        let response = match tokio::time::timeout(PROPOSE_TIMEOUT, client.propose(request)).await {
            Ok(Ok(response)) => response.into_inner(),
            Ok(Err(status)) => {
                // The connection may have broken after the command was received.
                return Err(Error::outcome_unknown(format!(
                    "forwarding to coordinator {to}: {}",
                    error_of_status(&status)
                )));
            }
            Err(_) => {
                return Err(Error::outcome_unknown(format!(
                    "coordinator {to} did not respond to a proposal in time"
                )));
            }
        };
        match response.error {
            Some(info) => Err(error_of(&info)),
            None => Ok(response.result.into()),
        }
    }

    /// The progress of a job, as reported by the workers of another coordinator.
    ///
    /// # Errors
    /// Unavailable if it does not respond in time.
    pub async fn job_progress(&self, of: NodeId, job: JobId) -> Result<Progress> {
        let mut client = self.client(of)?;
        let request = v1::JobProgressRequest { cluster_id: self.cluster_id.clone(), job_id: job.to_string() };
        let response = tokio::time::timeout(PROGRESS_TIMEOUT, client.job_progress(request))
            .await
            .map_err(|_| Error::unavailable(format!("coordinator {of} did not respond in time")))?
            .map_err(|status| error_of_status(&status))?
            .into_inner();
        let v1::JobProgressResponse { files, rows, bytes, errors, scanned } = response;
        Ok(Progress { files, rows, bytes, errors, scanned })
    }

    /// The workers that have a session with another coordinator.
    ///
    /// # Errors
    /// Unavailable if it does not respond.
    pub async fn workers_of(&self, leader: NodeId) -> Result<Vec<v1::WorkerStatus>> {
        let request = v1::ListWorkersRequest { cluster_id: self.cluster_id.clone() };
        let response = self.client(leader)?.list_workers(request).await;
        Ok(response.map_err(|status| error_of_status(&status))?.into_inner().workers)
    }

    /// Waits for a table's lock, which is held until the result is dropped.
    ///
    /// # Errors
    /// Unavailable.
    pub async fn take_turn(
        &self,
        leader: NodeId,
        table: TableId,
        purpose: v1::TurnPurpose,
        hold: Duration,
    ) -> Result<tonic::Streaming<v1::TakeTurnResponse>> {
        let request = v1::TakeTurnRequest {
            cluster_id: self.cluster_id.clone(),
            table_id: table.0,
            purpose: purpose.into(),
            hold_ms: hold.as_millis() as u64,
        };
        let response = self.client(leader)?.take_turn(request).await;
        Ok(response.map_err(|status| error_of_status(&status))?.into_inner())
    }

    /// The newest records of another coordinator's audit log, for one user or for all.
    ///
    /// # Errors
    /// Unavailable if it does not respond in time.
    pub async fn audit_records(
        &self,
        of: NodeId,
        user: Option<String>,
    ) -> Result<v1::ListAuditRecordsResponse> {
        let mut client = self.client(of)?;
        let request = v1::ListAuditRecordsRequest { cluster_id: self.cluster_id.clone(), user };
        let response = tokio::time::timeout(AUDIT_TIMEOUT, client.list_audit_records(request)).await;
        let response =
            response.map_err(|_| Error::unavailable(format!("coordinator {of} did not respond in time")))?;
        Ok(response.map_err(|status| error_of_status(&status))?.into_inner())
    }

    async fn deliver_snapshot(&self, to: NodeId, message: Bytes, file: std::fs::File) -> Result<()> {
        let mut client = self.client(to)?;
        let mut reader = tokio::fs::File::from_std(file);
        let (chunks, stream) = mpsc::channel(4);
        let head = v1::SnapshotChunk {
            cluster_id: self.cluster_id.clone(),
            from: self.me.id.0,
            from_incarnation: self.node.get().map(|node| node.incarnation().to_owned()).unwrap_or_default(),
            to: to.0,
            ..Default::default()
        };
        let send = async move {
            let mut offset = 0;
            let mut message = Some(message);
            loop {
                let mut data = vec![0; SNAPSHOT_CHUNK];
                let mut filled = 0;
                while filled < data.len() {
                    match reader.read(&mut data[filled..]).await? {
                        0 => break,
                        n => filled += n,
                    }
                }
                data.truncate(filled);
                let last = filled < SNAPSHOT_CHUNK;
                let chunk = v1::SnapshotChunk {
                    message: message.take().map(Into::into).unwrap_or_default(),
                    offset,
                    crc32: crc32fast::hash(&data),
                    data,
                    last,
                    ..head.clone()
                };
                offset += filled as u64;
                if chunks.send(chunk).await.is_err() || last {
                    return Ok::<(), Error>(());
                }
            }
        };
        let receive = async {
            client.send_snapshot(ReceiverStream::new(stream)).await.map_err(|s| error_of_status(&s))
        };
        let (sent, received) = tokio::join!(send, receive);
        sent?;
        received?;
        Ok(())
    }
}

/// Creates a channel that connects on first use.
fn channel_to(dialer: &Dialer, address: &str) -> Result<Channel> {
    let endpoint = dialer
        .endpoint(address)?
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(Duration::from_secs(5))
        .keep_alive_timeout(Duration::from_secs(5));
    Ok(dialer.channel(Role::Coordinator, &endpoint))
}

fn client_over(channel: Channel) -> RaftServiceClient<Channel> {
    RaftServiceClient::new(channel)
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES)
}

/// Sends Hello to an address, with a short timeout.
///
/// # Errors
/// Unavailable; the coordinator there belongs to another cluster.
pub async fn hello_to(
    dialer: &Dialer,
    address: &str,
    greeting: v1::HelloRequest,
) -> Result<v1::HelloResponse> {
    let mut client = client_over(channel_to(dialer, address)?);
    let response = tokio::time::timeout(HELLO_TIMEOUT, client.hello(greeting)).await;
    let response = response.map_err(|_| Error::unavailable(format!("no response from {address}")))?;
    Ok(response.map_err(|status| error_of_status(&status))?.into_inner())
}

/// Sends a join request to the coordinator at an address.
///
/// # Errors
/// Its rejection; unavailable.
pub(crate) async fn request_join(
    dialer: &Dialer,
    address: &str,
    request: v1::JoinRequest,
) -> Result<v1::JoinResponse> {
    let mut client = client_over(channel_to(dialer, address)?);
    let response = tokio::time::timeout(JOIN_TIMEOUT, client.join(request)).await;
    let response = response.map_err(|_| Error::unavailable(format!("{address} did not respond in time")))?;
    Ok(response.map_err(|status| error_of_status(&status))?.into_inner())
}

/// Sends one peer's queued messages over a streaming call, and starts a new call whenever one ends.
async fn pump(
    to: NodeId,
    channel: Channel,
    mut outgoing: mpsc::Receiver<Bytes>,
    mut envelope: v1::RaftEnvelope,
    node: Arc<OnceLock<RaftHandle>>,
) {
    // The first message of a call waits here while the connection is established.
    while let Some(first) = outgoing.recv().await {
        // The node is attached before it can have anything to send.
        let Some(handle) = node.get() else { continue };
        handle.incarnation().clone_into(&mut envelope.from_incarnation);
        let (relay, stream) = mpsc::channel::<v1::RaftEnvelope>(64);
        let first = v1::RaftEnvelope { messages: vec![first.into()], ..envelope.clone() };
        if relay.try_send(first).is_err() {
            continue;
        }
        let mut client = RaftServiceClient::new(channel.clone()).max_encoding_message_size(MAX_MESSAGE_BYTES);
        let call = client.send(ReceiverStream::new(stream).fuse());
        tokio::pin!(call);
        let failed = loop {
            tokio::select! {
                result = &mut call => break result.err(),
                message = outgoing.recv() => {
                    let Some(message) = message else { return };
                    let mut messages: Vec<Vec<u8>> = vec![message.into()];
                    while let Ok(more) = outgoing.try_recv() {
                        messages.push(more.into());
                        if messages.len() >= 256 {
                            break;
                        }
                    }
                    // Messages to a slow peer are dropped; Raft resends them.
                    let _ = relay.try_send(v1::RaftEnvelope { messages, ..envelope.clone() });
                }
            }
        };
        if let Some(status) = failed {
            tracing::debug!(peer = to.0, error = %status, "raft messages were not delivered");
        }
        handle.report_unreachable(to);
        while outgoing.try_recv().is_ok() {}
        tokio::time::sleep(RECONNECT_AFTER).await;
    }
}

/// Adapts [`Peers`] to the Raft node's transport.
#[derive(Debug, Clone)]
pub struct PeerTransport {
    pub peers: Arc<Peers>,
    /// Sends snapshots, because the Raft thread has no runtime of its own.
    pub runtime: tokio::runtime::Handle,
}

impl Transport for PeerTransport {
    fn send(&self, to: NodeId, messages: Vec<Bytes>) {
        if let Some(link) = self.peers.links.read().get(&to) {
            for message in messages {
                if link.queue.try_send(message).is_err() {
                    break;
                }
            }
        }
    }

    fn send_snapshot(&self, to: NodeId, message: Bytes, file: PathBuf) {
        let peers = self.peers.clone();
        // Open it immediately: the file may be deleted once a newer snapshot exists.
        let opened = std::fs::File::open(&file);
        self.runtime.spawn(async move {
            let delivered = match opened {
                Ok(file) => peers.deliver_snapshot(to, message, file).await,
                Err(error) => Err(Error::from(error)),
            };
            if let Err(error) = &delivered {
                tracing::warn!(peer = to.0, %error, "a snapshot was not delivered");
            }
            if let Some(handle) = peers.node.get() {
                handle.report_snapshot(to, delivered.is_ok());
            }
        });
    }
}
