//! The messages by which processes share the connections that a server allows. The leader grants one lease for each connection.

use std::time::Duration;

/// A lease, or a place in the queue for one, ends unless it is renewed within this time.
pub const LEASE_DURATION: Duration = Duration::from_secs(10);

/// Asks for a lease, renews it or returns it. It is safe to repeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaseRequest {
    /// The user and the server to which the limit applies.
    pub account: String,
    pub max_connections: u32,
    /// Unique to one connection.
    pub holder: String,
    /// See [`crate::sftp::PASSWORD_ID`].
    pub password_id: Option<String>,
    pub phase: LeasePhase,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeasePhase {
    Waiting,
    SigningIn,
    Connected,
    Closed,
    /// Closed, because the server rejected the password.
    PasswordRejected,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaseVerdict {
    NotGranted,
    Granted,
    /// Granted, but others are waiting for it.
    Contended,
    /// The server has rejected this password before.
    PasswordRejected,
}
