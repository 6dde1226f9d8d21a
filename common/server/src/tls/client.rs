//! Client connections, with TLS if the address requires it.

use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::sync::Arc;

use rustls::pki_types::ServerName;
use rustls::{CertificateError, ClientConfig, OtherError, RootCertStore};
use stevedore_types::error::{Error, Result};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::provider::{provider, unusable_provider};
use super::revoked::Revoked;
use super::{Connection, HTTP_2, files};

/// The CAs that a client trusts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Authorities {
    /// The CAs that this machine trusts.
    #[default]
    System,
    /// Only the CAs in a PEM file.
    File(PathBuf),
}

/// The TLS configuration of a client.
#[derive(Debug, Clone)]
pub struct ClientTls {
    config: Arc<ClientConfig>,
    /// Whether servers are verified by cluster role instead of by host name.
    is_of_cluster: bool,
    revoked: Option<Arc<Revoked>>,
    /// Whether a server without TLS is accepted too.
    pub is_optional: bool,
}

impl ClientTls {
    /// Creates the configuration for clients of `protocol` that trust these CAs.
    ///
    /// # Errors
    /// If the file is invalid, or this machine has no trusted CAs.
    pub fn new(authorities: &Authorities, protocol: &[u8]) -> Result<Self> {
        let mut roots = RootCertStore::empty();
        match authorities {
            Authorities::File(path) => {
                roots = files::authorities(&files::read(path, "CA certificate")?, path)?;
            }
            Authorities::System => {
                roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
                if roots.is_empty() {
                    return Err(Error::invalid("no trusted CA certificates found on this machine")
                        .hint("specify the server's CA file with --tls-ca"));
                }
            }
        }
        let mut config = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(unusable_provider)?
            .with_root_certificates(roots)
            .with_no_client_auth();
        config.alpn_protocols = vec![protocol.to_vec()];
        Ok(Self { config: Arc::new(config), is_of_cluster: false, revoked: None, is_optional: false })
    }

    pub(super) fn of_cluster(mut config: ClientConfig, revoked: Arc<Revoked>, is_optional: bool) -> Self {
        config.alpn_protocols = vec![HTTP_2.to_vec()];
        Self { config: Arc::new(config), is_of_cluster: true, revoked: Some(revoked), is_optional }
    }
}

/// Performs the TLS handshake with `host`, which must present a certificate for that name.
///
/// # Errors
/// The reason for the failure. `None` if the server does not use TLS and `tls` allows that: reconnect without TLS.
pub async fn secure(
    stream: TcpStream,
    host: &str,
    tls: &ClientTls,
) -> std::result::Result<Connection, Option<Error>> {
    let name = match tls.is_of_cluster {
        true => ServerName::from(IpAddr::from(Ipv4Addr::UNSPECIFIED)),
        false => ServerName::try_from(host.to_owned())
            .map_err(|_| Error::invalid(format!("'{host}' is not a valid TLS server name")))?,
    };
    match TlsConnector::from(tls.config.clone()).connect(name, stream).await {
        Ok(stream) => Ok(Connection::secured(stream.into(), tls.revoked.clone())),
        Err(error) => {
            let reason = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
            Err(match reason {
                Some(rustls::Error::InvalidMessage(_)) | None if tls.is_optional => None,
                Some(reason) => Some(explain(reason, host, tls.is_of_cluster)),
                None => Some(Error::unavailable(format!(
                    "cannot connect to {host}: the connection closed during the TLS handshake: {error}"
                ))),
            })
        }
    }
}

/// Converts a rustls error to one that the user can act on.
fn explain(reason: &rustls::Error, host: &str, is_of_cluster: bool) -> Error {
    let refused = |why: &str| Error::denied(format!("cannot connect to {host}: {why}"));
    match reason {
        rustls::Error::InvalidCertificate(reason) => match reason {
            CertificateError::UnknownIssuer | CertificateError::BadSignature => {
                refused("its certificate is not signed by a trusted CA")
                    .hint("specify its CA file with --tls-ca")
            }
            CertificateError::NotValidForNameContext { presented, .. } => {
                let names: Vec<&str> = presented.iter().map(|name| readable(name)).collect();
                refused(&format!("its certificate is valid only for other names: {}", names.join(", ")))
                    .hint("use one of them as the address, or give the server a certificate for this name")
            }
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
                refused("its certificate has expired")
            }
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
                refused("its certificate is not valid yet").hint("check the clocks of both machines")
            }
            CertificateError::Revoked => refused("its certificate was revoked"),
            CertificateError::Other(OtherError(ours)) => refused(&ours.to_string()),
            other => refused(&format!("its certificate is not accepted: {other}")),
        },
        rustls::Error::InvalidMessage(_) => refused("it does not use TLS").hint(match is_of_cluster {
            true => "give it a certificate, or set tls_optional here until it has one",
            false => "use grpc://host:port",
        }),
        other => Error::unavailable(format!("cannot connect to {host}: {other}")),
    }
}

/// Extracts `a.b` from rustls's `DnsName("a.b")`.
fn readable(name: &str) -> &str {
    name.split_once("(\"").and_then(|(_, rest)| rest.strip_suffix("\")")).unwrap_or(name)
}
