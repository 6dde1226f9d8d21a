//! Channels to gRPC servers, with optional TLS.

use std::collections::HashMap;
use std::sync::Arc;

use http::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use stevedore_server::tls::{ClientTls, ClusterTls, Connection, Role, secure};
use stevedore_types::{Error, ErrorKind, Result};
use tonic::transport::{Channel, Endpoint};
use tower::{Service, service_fn};

use crate::BearerToken;

/// Connects to `endpoint` immediately, secured by `tls`.
///
/// # Errors
/// If the server cannot be reached.
pub async fn dial(endpoint: &Endpoint, tls: Option<ClientTls>) -> Result<Channel> {
    let connector = service_fn(move |uri: Uri| {
        let tls = tls.clone();
        async move { reach(&uri, tls.as_ref()).await.map(TokioIo::new) }
    });
    endpoint.connect_with_connector(connector).await.map_err(|error| reason(&error))
}

/// Connects a cluster process to the others. Uses TLS if the process has a certificate, regardless of the address scheme.
#[derive(Debug, Clone, Default)]
pub struct Dialer {
    coordinators: Option<ClientTls>,
    workers: Option<ClientTls>,
    /// The last logged TLS error for each address.
    said: Arc<Mutex<HashMap<String, String>>>,
    token: Option<BearerToken>,
}

impl Dialer {
    /// Creates a dialer that uses the process's certificate.
    ///
    /// # Errors
    /// Internal, if TLS cannot be set up.
    pub fn new(tls: Option<&ClusterTls>) -> Result<Self> {
        Ok(Self {
            coordinators: tls.map(|tls| tls.client(Role::Coordinator)).transpose()?,
            workers: tls.map(|tls| tls.client(Role::Worker)).transpose()?,
            said: Arc::default(),
            token: None,
        })
    }

    /// Adds a token for the cluster port.
    #[must_use]
    pub fn with_token(self, token: BearerToken) -> Self {
        Self { token: Some(token), ..self }
    }

    /// Builds a request to the cluster port, with the token if there is one.
    pub fn request<T>(&self, message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        self.token.iter().for_each(|token| token.add_to(request.metadata_mut()));
        request
    }

    pub fn has_tls(&self) -> bool {
        self.coordinators.is_some()
    }

    /// Parses a cluster address: `http://host:port`, `https://host:port` or `host:port`.
    ///
    /// # Errors
    /// Invalid input that names the address.
    pub fn endpoint(&self, address: &str) -> Result<Endpoint> {
        let (scheme, host) = address.split_once("://").unwrap_or(("http", address));
        let wrong = |why: String| {
            Error::invalid(format!("the address '{address}' {why}")).hint("http://host:port is expected")
        };
        match scheme {
            "https" if !self.has_tls() => {
                return Err(wrong("requires TLS, but this process has no certificate".to_owned())
                    .hint("set tls_cert, tls_key and tls_ca"));
            }
            "http" | "https" => {}
            _ => return Err(wrong("has a scheme other than http".to_owned())),
        }
        Endpoint::from_shared(format!("http://{host}")).map_err(|e| wrong(format!("is not a valid URL: {e}")))
    }

    /// Opens and closes a connection to a process with this role, including the TLS handshake.
    ///
    /// # Errors
    /// Invalid input for a malformed address; unavailable; permission denied if its certificate is not trusted.
    pub async fn probe(&self, to: Role, address: &str) -> Result<()> {
        reach(self.endpoint(address)?.uri(), self.tls(to).as_ref()).await.map(drop)
    }

    /// Returns a lazily connected channel to a process with this role.
    pub fn channel(&self, to: Role, endpoint: &Endpoint) -> Channel {
        let (tls, said) = (self.tls(to), self.said.clone());
        let connector = service_fn(move |uri: Uri| {
            let (tls, said) = (tls.clone(), said.clone());
            async move {
                let reached = reach(&uri, tls.as_ref()).await;
                log_tls_error(&uri, reached.as_ref().err().filter(|_| tls.is_some()), &said);
                reached.map(TokioIo::new)
            }
        });
        endpoint.connect_with_connector_lazy(connector)
    }

    fn tls(&self, to: Role) -> Option<ClientTls> {
        match to {
            Role::Coordinator => self.coordinators.clone(),
            Role::Worker => self.workers.clone(),
        }
    }
}

/// Logs why a TLS connection failed, only once across repeated attempts.
fn log_tls_error(uri: &Uri, error: Option<&Error>, said: &Mutex<HashMap<String, String>>) {
    let (address, mut said) = (uri.to_string(), said.lock());
    let Some(error) = error else {
        said.remove(&address);
        return;
    };
    let text = error.to_string();
    // Unreachable peers are reported elsewhere.
    if error.kind() == ErrorKind::PermissionDenied && said.get(&address) != Some(&text) {
        tracing::warn!(%error, "a process of the cluster cannot be trusted");
        said.insert(address, text);
    }
}

async fn reach(uri: &Uri, tls: Option<&ClientTls>) -> Result<Connection> {
    let stream = async || {
        let mut http = HttpConnector::new();
        http.enforce_http(false);
        // Send small messages immediately; otherwise each call waits for a delayed ACK.
        http.set_nodelay(true);
        let stream = http.call(uri.clone()).await;
        stream.map(TokioIo::into_inner).map_err(|error| {
            let error: &dyn std::error::Error = &error;
            let cause = error.source().map(|cause| format!(": {cause}")).unwrap_or_default();
            Error::unavailable(format!(
                "cannot connect to {}: {error}{cause}",
                uri.authority().map_or("", |to| to.as_str())
            ))
        })
    };
    let Some(tls) = tls else { return Ok(Connection::Plain(stream().await?)) };
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    match secure(stream().await?, host, tls).await {
        Ok(connection) => Ok(connection),
        Err(Some(error)) => Err(error),
        Err(None) => Ok(Connection::Plain(stream().await?)),
    }
}

/// Extracts our own error from the source chain, if there is one.
fn reason(error: &tonic::transport::Error) -> Error {
    let mut source = Some(error as &dyn std::error::Error);
    while let Some(error) = source {
        if let Some(ours) = error.downcast_ref::<Error>() {
            return ours.clone();
        }
        source = error.source();
    }
    Error::unavailable(error.to_string())
}
