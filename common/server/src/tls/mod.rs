//! TLS: the certificates of a process, and the connections that they secure.
//!
//! Takes PEM files, as produced by common tools and Kubernetes Secrets. Returns connections, and rustls configurations that
//! always present the newest certificate. An invalid certificate and key pair never replaces a valid one. Keys are never
//! logged. The server decides who may connect.

mod certificates;
mod client;
mod connection;
mod files;
mod listener;
mod members;
mod provider;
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

/// The ALPN protocol id for gRPC.
pub const HTTP_2: &[u8] = b"h2";
/// The ALPN protocol id for the HTTP port.
pub(crate) const HTTP_1: &[u8] = b"http/1.1";
