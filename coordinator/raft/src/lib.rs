//! The replicated log: drives raft-rs on top of sled for an opaque state machine.
//!
//! A node is one OS thread that owns all of its data ([`RaftNode::start`]). A [`RaftHandle`] sends it inputs and waits for
//! replies. A command is proposed as bytes ([`RaftHandle::propose`]), becomes a log entry on a majority of disks, and is
//! applied on every member by the [`StateMachine`]. Its effects are written together with the applied index ([`StateStore`]).
//! The node produces results for proposers, [`Events`] for subscribers, and views of the state at exactly one applied index.
//!
//! Log writes are durable before they are acknowledged. The state on disk may lag behind, and catches up from the log. A store
//! failure, a panic or a broken invariant stops the node ([`RaftHandle::ended`]). It must then be reopened from its stores,
//! which are never repaired.
//!
//! Networking is left to a [`Transport`]. This crate knows nothing about specific commands or gRPC, and its only clock is its
//! ticks.

mod compression;
pub mod config;
mod driver;
mod handle;
pub mod identity;
mod liveness;
pub mod log_store;
pub mod node;
mod proposals;
mod reads;
pub mod seed;
mod slog_to_tracing;
mod snapshot_files;
mod state_machine;
pub mod state_store;
mod status;
mod storage;
mod transport;
mod wire;

pub use config::{NodeConfig, Start};
pub use handle::{RaftHandle, RaftNode, SnapshotReceiver};
pub use identity::Identity;
pub use node::{MembershipChange, NodeCore, Stores, stored_identity};
pub use proposals::{ProposeError, Proposed};
pub use snapshot_files::{SnapshotFolder, SnapshotManifest, SnapshotPiece, SnapshotPieces, write_snapshot};
pub use state_machine::{Applied, StateMachine};
pub use state_store::{Membership, StateMeta, StateStore, StateView};
pub use status::{Event, Events, Role, Status};
pub use transport::{NoTransport, Transport};

/// The maximum size of one stored value. sled would move larger values out of its pages into files that are never synced.
pub(crate) const MAX_VALUE_BYTES: usize = 64 * 1024;

/// The maximum command size: a 64 KiB log entry minus overhead.
pub const MAX_COMMAND_BYTES: usize = MAX_VALUE_BYTES - 512;
