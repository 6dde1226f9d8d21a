//! A connection with or without TLS.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

use super::Role;
use super::members::memberships;
use super::revoked::{PeerKey, Revoked, fingerprint_of};

#[derive(Debug)]
pub enum Connection {
    /// Unencrypted.
    Plain(TcpStream),
    /// Encrypted. Within a cluster, reads and writes fail once the peer's key is revoked.
    Tls(Box<TlsStream<TcpStream>>, Option<PeerKey>),
}

impl Connection {
    pub(super) fn secured(stream: TlsStream<TcpStream>, revoked: Option<Arc<Revoked>>) -> Self {
        let shown = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
        let key = revoked.zip(shown.and_then(fingerprint_of));
        Self::Tls(Box::new(stream), key.map(|(revoked, fingerprint)| PeerKey { fingerprint, revoked }))
    }

    fn check_not_revoked(&self) -> io::Result<()> {
        match self {
            Self::Tls(_, Some(key)) if key.revoked.has(&key.fingerprint) => {
                Err(io::Error::new(io::ErrorKind::ConnectionAborted, "its certificate was revoked"))
            }
            _ => Ok(()),
        }
    }

    fn tcp(&self) -> &TcpStream {
        match self {
            Self::Plain(stream) => stream,
            Self::Tls(stream, _) => stream.get_ref().0,
        }
    }

    /// Whether the connection uses TLS.
    pub fn is_secured(&self) -> bool {
        matches!(self, Self::Tls(..))
    }

    /// The clusters and roles in the certificate that the peer presented.
    pub fn memberships(&self) -> Vec<(String, Role)> {
        let Self::Tls(stream, _) = self else { return Vec::new() };
        let shown = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
        shown.map(memberships).unwrap_or_default()
    }

    pub fn local_address(&self) -> Option<SocketAddr> {
        self.tcp().local_addr().ok()
    }

    pub fn remote_address(&self) -> Option<SocketAddr> {
        self.tcp().peer_addr().ok()
    }
}

macro_rules! either {
    ($connection:expr, $stream:ident => $call:expr) => {
        match $connection.get_mut() {
            Self::Plain($stream) => {
                let $stream = Pin::new($stream);
                $call
            }
            Self::Tls($stream, _) => {
                let $stream = Pin::new($stream.as_mut());
                $call
            }
        }
    };
}

impl AsyncRead for Connection {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.check_not_revoked()?;
        either!(self, stream => stream.poll_read(cx, buf))
    }
}

impl AsyncWrite for Connection {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.check_not_revoked()?;
        either!(self, stream => stream.poll_write(cx, buf))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        either!(self, stream => stream.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        either!(self, stream => stream.poll_shutdown(cx))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check_not_revoked()?;
        either!(self, stream => stream.poll_write_vectored(cx, bufs))
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Self::Plain(stream) => stream.is_write_vectored(),
            Self::Tls(stream, _) => stream.is_write_vectored(),
        }
    }
}
