//! A gRPC server's port, with optional TLS.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use stevedore_server::remote::Remote;
use stevedore_server::tls::{ClusterTls, Connection, HTTP_2, Role, SecuredListener, ServerTls};
use stevedore_types::secret::Secret;
use stevedore_types::{Error, Result};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpListener;
use tokio_stream::Stream;
use tonic::service::{Interceptor, InterceptorLayer};
use tonic::transport::server::{Connected, TcpConnectInfo};
use tonic::{Request, Status};

use crate::{shows_token, status_of};

/// The incoming connections of a port.
pub struct Incoming(SecuredListener);

impl Incoming {
    /// Accepts connections, secured by `tls`. The server needs a [`tls_interceptor`] with the same `tls`.
    ///
    /// # Errors
    /// If the port has no address.
    pub fn new(listener: TcpListener, tls: Option<&ServerTls>) -> Result<Self> {
        Ok(Self(SecuredListener::new(listener, tls, HTTP_2)?))
    }
}

impl Stream for Incoming {
    type Item = io::Result<Caller>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next(cx).map(|connection| connection.map(|connection| Ok(Caller(connection))))
    }
}

/// A client's connection to a server.
pub struct Caller(Connection);

/// Information about the caller's connection.
#[derive(Debug, Clone)]
pub struct CallerInfo {
    tcp: TcpConnectInfo,
    remote: Option<Remote>,
    is_secured: bool,
    memberships: Arc<[(String, Role)]>,
}

impl Connected for Caller {
    type ConnectInfo = CallerInfo;

    fn connect_info(&self) -> CallerInfo {
        CallerInfo {
            tcp: TcpConnectInfo { local_addr: self.0.local_address(), remote_addr: self.0.remote_address() },
            remote: self.0.remote_address().map(|address| Remote::new(address, &self.0)),
            is_secured: self.0.is_secured(),
            memberships: self.0.memberships().into(),
        }
    }
}

impl AsyncRead for Caller {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

impl AsyncWrite for Caller {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }
}

/// Returns the interceptor for every call to a port. It rejects plaintext calls if the port requires TLS.
pub fn tls_interceptor(tls: Option<&ServerTls>) -> InterceptorLayer<TlsInterceptor> {
    InterceptorLayer::new(TlsInterceptor { needs_tls: tls.is_some_and(|tls| !tls.is_optional) })
}

/// Rejects plaintext calls if the port requires TLS.
#[derive(Debug, Clone, Copy)]
pub struct TlsInterceptor {
    needs_tls: bool,
}

impl Interceptor for TlsInterceptor {
    fn call(&mut self, mut request: Request<()>) -> std::result::Result<Request<()>, Status> {
        let caller = request.extensions().get::<CallerInfo>().cloned();
        if self.needs_tls && !caller.as_ref().is_some_and(|caller| caller.is_secured) {
            return Err(status_of(
                Error::denied("this port requires TLS")
                    .hint("use grpc+tls://host:port; cluster processes need tls_cert, tls_key and tls_ca"),
            ));
        }
        if let Some(caller) = caller {
            // `Request::remote_addr` reads this extension.
            request.extensions_mut().insert(caller.tcp);
            let remote = caller.remote.ok_or_else(|| Status::unavailable("the connection has ended"))?;
            request.extensions_mut().insert(remote);
        }
        Ok(request)
    }
}

/// Returns an interceptor for one service of the cluster port that admits only processes with this role.
pub fn only(role: Role, tls: Option<&ClusterTls>) -> Only {
    Only {
        membership: tls.map(|tls| (tls.cluster().to_owned(), role)),
        token: None,
        admits_coordinators: false,
        admits_other_accounts: false,
    }
}

/// Admits only processes with a given role.
#[derive(Debug, Clone)]
pub struct Only {
    membership: Option<(String, Role)>,
    token: Option<Secret<String>>,
    admits_coordinators: bool,
    admits_other_accounts: bool,
}

impl Only {
    /// Also admits the cluster's coordinators.
    #[must_use]
    pub fn or_coordinators(self) -> Self {
        Self { admits_coordinators: true, ..self }
    }

    /// Whether a call without a certificate or token may come from any operating-system account.
    #[must_use]
    pub fn insecure(self, is_insecure: bool) -> Self {
        Self { admits_other_accounts: is_insecure, ..self }
    }

    /// Also requires calls to present this token, if there is one.
    #[must_use]
    pub fn with_token(self, token: Option<Secret<String>>) -> Self {
        Self { token, ..self }
    }
}

impl Interceptor for Only {
    fn call(&mut self, request: Request<()>) -> std::result::Result<Request<()>, Status> {
        if self.token.as_ref().is_some_and(|token| !shows_token(request.metadata(), token)) {
            return Err(status_of(
                Error::denied("this port serves only the worker in the same process")
                    .hint("for more workers, run `stevedore coordinator` instead of `stevedore local`"),
            ));
        }
        if !self.admits_other_accounts
            && self.token.is_none()
            && let Some(remote) = request.extensions().get::<Remote>().filter(|remote| !remote.is_secured)
        {
            let hint = "run all processes of the cluster as one account, give them certificates (stevedore certs), or \
                        start the coordinator with --insecure";
            remote.check_account().map_err(|error| status_of(error.hint(hint)))?;
        }
        let Some(membership) = &self.membership else { return Ok(request) };
        let (cluster, role) = membership;
        let is_admitted = |caller: &CallerInfo| {
            caller.memberships.contains(membership)
                || (self.admits_coordinators
                    && caller.memberships.contains(&(cluster.clone(), Role::Coordinator)))
        };
        match request.extensions().get::<CallerInfo>() {
            Some(caller) if caller.is_secured && !is_admitted(caller) => Err(status_of(Error::denied(
                format!("this service requires a certificate for {}", role.uri(cluster)),
            ))),
            // A plaintext call has already passed the port's `TlsInterceptor`.
            _ => Ok(request),
        }
    }
}
