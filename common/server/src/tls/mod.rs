//! TLS: the certificates of a process, and connections that they secure.
//!
//! Comes in: PEM files, as tools and Kubernetes Secrets have them. Goes out: rustls configurations that always show the
//! newest certificate, and connections. A pair of files that does not fit never takes the place of one that does. Keys are
//! never logged. Who may connect is decided by whoever serves.

mod certificates;
mod client;
mod connection;
mod files;
mod listener;
mod members;
mod revoked;
#[cfg(test)]
mod tests;

pub use certificates::Certificates;
pub use client::{Authorities, ClientTls, secure};
pub use connection::Connection;
pub use files::CertificateFiles;
pub use listener::{SecuredListener, ServerTls};
pub use members::{ClusterTls, Role};
pub use revoked::{PeerKey, REVOKED_FILE, fingerprint};

/// The protocol of gRPC, as clients and servers agree on it.
pub const HTTP_2: &[u8] = b"h2";
/// The protocol of the HTTP port.
pub const HTTP_1: &[u8] = b"http/1.1";
