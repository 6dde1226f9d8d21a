//! A TLS listener. It detects plaintext connections by their first byte, and the server then accepts or rejects them.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustls::ServerConfig;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_util::task::AbortOnDropHandle;

use super::provider::provider;
use super::revoked::Revoked;
use super::{Certificates, Connection};

/// A client that has not completed the handshake within this time is disconnected.
const HANDSHAKE: Duration = Duration::from_secs(10);
/// The delay after an accept error, such as too many open files.
const PAUSE: Duration = Duration::from_millis(100);
/// The maximum number of connections waiting to be served.
const WAITING: usize = 64;
/// The first byte of a TLS connection.
const TLS_HANDSHAKE: u8 = 0x16;

/// The TLS configuration of a port.
#[derive(Debug, Clone)]
pub struct ServerTls {
    config: Arc<ServerConfig>,
    certificates: Arc<Certificates>,
    /// Set only for ports within the cluster.
    revoked: Option<Arc<Revoked>>,
    /// Whether plaintext connections are accepted too, while clients migrate to TLS.
    pub is_optional: bool,
}

impl ServerTls {
    /// Serves this certificate and accepts any client.
    pub fn new(certificates: Arc<Certificates>, is_optional: bool) -> Self {
        #[expect(
            clippy::expect_used,
            reason = "only a provider without cipher suites or key exchanges fails"
        )]
        let builder = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect("a usable TLS provider");
        let config = builder.with_no_client_auth().with_cert_resolver(certificates.clone());
        Self::of(config, certificates, None, is_optional)
    }

    /// When the current certificate expires, in seconds since the Unix epoch.
    pub fn expires_at(&self) -> u64 {
        self.certificates.current().expires_at
    }

    pub(super) fn of(
        config: ServerConfig,
        certificates: Arc<Certificates>,
        revoked: Option<Arc<Revoked>>,
        is_optional: bool,
    ) -> Self {
        Self { config: Arc::new(config), certificates, revoked, is_optional }
    }

    fn acceptor(&self, protocol: &[u8]) -> Acceptor {
        let mut config = ServerConfig::clone(&self.config);
        config.alpn_protocols = vec![protocol.to_vec()];
        Acceptor { tls: Arc::new(config).into(), revoked: self.revoked.clone() }
    }
}

#[derive(Clone)]
struct Acceptor {
    tls: TlsAcceptor,
    revoked: Option<Arc<Revoked>>,
}

#[derive(Debug)]
pub struct SecuredListener {
    address: SocketAddr,
    ready: mpsc::Receiver<Connection>,
    _accepting: AbortOnDropHandle<()>,
}

impl SecuredListener {
    /// Accepts connections for a server of `protocol`. If `tls` is `None`, all are plaintext.
    ///
    /// # Errors
    /// If the port has no address.
    pub fn new(listener: TcpListener, tls: Option<&ServerTls>, protocol: &[u8]) -> std::io::Result<Self> {
        let address = listener.local_addr()?;
        let acceptor = tls.map(|tls| tls.acceptor(protocol));
        let (taken, ready) = mpsc::channel(WAITING);
        let accepting = AbortOnDropHandle::new(tokio::spawn(accept(listener, acceptor, taken)));
        Ok(Self { address, ready, _accepting: accepting })
    }

    /// Waits for the next connection.
    pub async fn next(&mut self) -> Connection {
        match self.ready.recv().await {
            Some(connection) => connection,
            // The accept task ends only when this listener is dropped.
            None => std::future::pending().await,
        }
    }

    /// Polls for the next connection; `None` if there are no more.
    pub fn poll_next(&mut self, cx: &mut std::task::Context<'_>) -> std::task::Poll<Option<Connection>> {
        self.ready.poll_recv(cx)
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

async fn accept(listener: TcpListener, acceptor: Option<Acceptor>, taken: mpsc::Sender<Connection>) {
    // Pending handshakes are aborted when this task ends.
    let mut handshakes = JoinSet::new();
    let said = Arc::new(Mutex::new(String::new()));
    loop {
        while handshakes.try_join_next().is_some() {}
        let (stream, from) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::debug!(%error, "failed to accept a connection");
                tokio::time::sleep(PAUSE).await;
                continue;
            }
        };
        // Send small messages immediately; otherwise each call waits for a delayed ACK.
        let _ = stream.set_nodelay(true);
        let Some(acceptor) = acceptor.clone() else {
            if taken.send(Connection::Plain(stream)).await.is_err() {
                return;
            }
            continue;
        };
        let (taken, said) = (taken.clone(), said.clone());
        handshakes.spawn(async move {
            match tokio::time::timeout(HANDSHAKE, secure(stream, acceptor)).await {
                Ok(Ok(connection)) => drop(taken.send(connection).await),
                Ok(Err(error)) => log_handshake_error(&error, from, &said),
                Err(_) => tracing::debug!("timed out waiting for a client's TLS handshake or first byte"),
            }
        });
    }
}

/// Logs why a client was rejected, only once if it keeps retrying.
fn log_handshake_error(error: &std::io::Error, from: SocketAddr, said: &Mutex<String>) {
    let from = from.ip();
    let reason = format!("{from}: {error}");
    let is_of_certificates = matches!(
        error.get_ref().and_then(|inner| inner.downcast_ref()),
        Some(rustls::Error::InvalidCertificate(_) | rustls::Error::NoCertificatesPresented)
    );
    if is_of_certificates && std::mem::replace(&mut *said.lock(), reason.clone()) != reason {
        tracing::warn!(%from, %error, "rejected a process: its certificate does not belong to this cluster");
    } else {
        tracing::debug!(%from, %error, "TLS handshake failed");
    }
}

async fn secure(stream: TcpStream, acceptor: Acceptor) -> std::io::Result<Connection> {
    let mut first = [0];
    match stream.peek(&mut first).await? {
        0 => Err(std::io::ErrorKind::UnexpectedEof.into()),
        _ if first == [TLS_HANDSHAKE] => {
            let stream = acceptor.tls.accept(stream).await?;
            Ok(Connection::secured(stream.into(), acceptor.revoked))
        }
        _ => Ok(Connection::Plain(stream)),
    }
}
