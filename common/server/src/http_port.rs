//! The HTTP port of a server: three probes for the process supervisor, and metrics for Prometheus.
//!
//! Takes the probe functions, which must respond immediately from memory and never call another process. A server may add its
//! own routes. If the port uses TLS, a plaintext request gets an error that explains this.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::connect_info::Connected;
use axum::http::StatusCode;
use axum::routing::{MethodRouter, get};
use axum::serve::{IncomingStream, Listener};
use stevedore_types::error::{Error, Result};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::remote::Remote;
use crate::tls::{Connection, HTTP_1, SecuredListener, ServerTls};

/// The timeout for rejecting a plaintext request.
const REFUSING: Duration = Duration::from_secs(2);
const NO_TLS: &[u8] = b"HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\ncontent-length: 44\r\n\
    connection: close\r\n\r\nthis port takes TLS only: write https://...\n";

/// Returns `Ok` if the check passes, or else the reason why it fails.
pub type Probe = Arc<dyn Fn() -> std::result::Result<(), String> + Send + Sync>;
/// Renders the metrics in Prometheus' text format.
pub type Metrics = Arc<dyn Fn() -> String + Send + Sync>;

/// The liveness, startup and readiness probes.
#[derive(Clone)]
pub struct Probes {
    /// `/health`: whether the process is working. If not, it should be restarted.
    pub health: Probe,
    /// `/started`: whether startup has finished, so that the other probes are meaningful.
    pub started: Probe,
    /// `/ready`: whether the process should receive requests.
    pub ready: Probe,
}

/// The routes that every server has.
pub fn routes(probes: Probes, metrics: Metrics) -> Router {
    let metrics = move || async move { ([("content-type", "text/plain; version=0.0.4")], metrics()) };
    Router::new()
        .route("/health", probe_route(probes.health, "ok\n"))
        .route("/started", probe_route(probes.started, "started\n"))
        .route("/ready", probe_route(probes.ready, "ready\n"))
        .route("/metrics", get(metrics))
}

/// Serves until the token is cancelled, secured by `tls`. Returns the listening address.
///
/// # Errors
/// Unavailable, if the port is in use.
pub async fn serve(
    listen: SocketAddr,
    tls: Option<ServerTls>,
    routes: Router,
    shutdown: CancellationToken,
) -> Result<SocketAddr> {
    let listener = TcpListener::bind(listen).await.map_err(|e| {
        Error::unavailable(format!("cannot listen on {listen} for HTTP: {e}"))
            .hint("choose another --http address")
    })?;
    let address = listener.local_addr()?;
    let port = Port {
        listener: SecuredListener::new(listener, tls.as_ref(), HTTP_1)?,
        needs_tls: tls.is_some_and(|tls| !tls.is_optional),
    };
    tokio::spawn(async move {
        let routes = routes.into_make_service_with_connect_info::<Remote>();
        let served = axum::serve(port, routes).with_graceful_shutdown(shutdown.cancelled_owned()).await;
        if let Err(error) = served {
            tracing::error!(%error, "the HTTP server stopped");
        }
    });
    Ok(address)
}

impl Connected<IncomingStream<'_, Port>> for Remote {
    fn connect_info(stream: IncomingStream<'_, Port>) -> Self {
        Self::new(*stream.remote_addr(), stream.io())
    }
}

struct Port {
    listener: SecuredListener,
    needs_tls: bool,
}

impl Listener for Port {
    type Io = Connection;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Connection, SocketAddr) {
        loop {
            let connection = self.listener.next().await;
            if self.needs_tls && !connection.is_secured() {
                tokio::spawn(tokio::time::timeout(REFUSING, reject_plaintext(connection)));
            } else if let Some(address) = connection.remote_address() {
                return (connection, address);
            }
        }
    }

    fn local_addr(&self) -> std::io::Result<SocketAddr> {
        Ok(self.listener.address())
    }
}

/// Rejects a plaintext request. Reads it first, because a response sent earlier may never arrive.
async fn reject_plaintext(mut connection: Connection) -> std::io::Result<()> {
    let mut request = [0; 4096];
    if connection.read(&mut request).await? > 0 {
        connection.write_all(NO_TLS).await?;
    }
    connection.shutdown().await
}

fn probe_route(probe: Probe, yes: &'static str) -> MethodRouter {
    get(move || async move {
        match probe() {
            Ok(()) => (StatusCode::OK, yes.to_owned()),
            Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
        }
    })
}
