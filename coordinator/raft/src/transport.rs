//! The interface for outgoing messages. Implementations provide the network.

use std::path::PathBuf;

use bytes::Bytes;
use stevedore_types::ids::NodeId;

/// Sends messages to peers. Methods must not block: use a bounded queue or drop the message, since Raft retries.
///
/// A transport must call `RaftHandle::report_unreachable` when a peer cannot be reached. It must call
/// `RaftHandle::report_snapshot` once for every `send_snapshot`, whether or not delivery succeeded; until then the leader sends
/// that peer nothing else.
pub trait Transport: Send + Sync + 'static {
    /// Sends messages to one peer, in order. A message's origin may differ from this node, because read requests are forwarded
    /// to the leader unchanged. Admission must therefore check the connection, not the message.
    fn send(&self, to: NodeId, messages: Vec<Bytes>);

    /// Sends a snapshot to one peer: the file in chunks, together with the message. The receiver passes both to
    /// `RaftHandle::begin_snapshot`. Open the file immediately, because it may be removed once a newer snapshot exists.
    fn send_snapshot(&self, to: NodeId, message: Bytes, file: PathBuf);
}

/// Drops all messages. For single-node clusters.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoTransport;

impl Transport for NoTransport {
    fn send(&self, _to: NodeId, _messages: Vec<Bytes>) {}
    fn send_snapshot(&self, _to: NodeId, _message: Bytes, _file: PathBuf) {}
}
