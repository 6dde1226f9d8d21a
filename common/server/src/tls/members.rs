//! The processes of a cluster authenticate each other by certificate, regardless of their addresses.
//!
//! A cluster certificate is signed by one of the cluster's CAs and states its role in a URI: `stevedore://CLUSTER/coordinator`,
//! `stevedore://CLUSTER/worker`, or both.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{NoServerSessionStorage, ParsedCertificate};
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, OtherError, ServerConfig,
    SignatureScheme,
};
use stevedore_types::error::{Error, Result};
use strum::VariantArray;
use webpki::EndEntityCert;

use super::provider::{provider, unusable_provider};
use super::revoked::fingerprint_of;
use super::{Certificates, ClientTls, ServerTls};

const SCHEME: &str = "stevedore://";

/// The role of a process in its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::Display, VariantArray)]
#[strum(serialize_all = "snake_case")]
pub enum Role {
    /// Holds the catalog and the jobs.
    Coordinator,
    /// Reads and writes rows.
    Worker,
}

impl Role {
    /// The URI that identifies this role of a cluster in a certificate.
    pub fn uri(self, cluster: &str) -> String {
        format!("{SCHEME}{cluster}/{self}")
    }
}

/// Returns the roles in a certificate, each with its cluster.
pub(super) fn memberships(certificate: &CertificateDer<'_>) -> Vec<(String, Role)> {
    let Ok(parsed) = EndEntityCert::try_from(certificate) else { return Vec::new() };
    let membership = |uri: &str| {
        let (cluster, role) = uri.strip_prefix(SCHEME)?.rsplit_once('/')?;
        let role = *Role::VARIANTS.iter().find(|known| known.to_string() == role)?;
        Some((cluster.to_owned(), role))
    };
    parsed.valid_uri_names().filter_map(membership).collect()
}

/// TLS between the processes of a cluster.
#[derive(Debug, Clone)]
pub struct ClusterTls {
    certificates: Arc<Certificates>,
    cluster: String,
    is_optional: bool,
}

impl ClusterTls {
    /// Creates the configuration for a process that presents this certificate. With `is_optional` it also talks to processes
    /// that have no TLS yet.
    ///
    /// # Errors
    /// If the certificate is not valid for `role`, or there is no CA to verify peers with.
    pub fn new(certificates: Arc<Certificates>, role: Role, is_optional: bool) -> Result<Self> {
        let files = certificates.files();
        if files.authorities.is_none() {
            return Err(Error::invalid("tls_cert is set, but tls_ca is not").hint(
                "the processes of a cluster authenticate each other with the CA of their certificates",
            ));
        }
        let cluster = certificates.current().memberships.iter().find(|(_, known)| *known == role).cloned();
        let (cluster, _) = cluster.ok_or_else(|| {
            let path = files.certificate.display();
            Error::invalid(format!("the certificate '{path}' is not valid for a {role}")).hint(format!(
                "it needs the URI {} as a subject alternative name; 'stevedore certs' creates such \
                     certificates",
                role.uri("CLUSTER_ID")
            ))
        })?;
        Ok(Self { certificates, cluster, is_optional })
    }

    /// The cluster name in the certificate.
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// Whether processes without TLS are accepted too.
    pub fn is_optional(&self) -> bool {
        self.is_optional
    }

    /// The configuration for a port that cluster processes connect to.
    ///
    /// # Errors
    /// Internal, if rustls rejects the settings.
    pub fn server(&self) -> Result<ServerTls> {
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])
            .map_err(unusable_provider)?
            .with_client_cert_verifier(Arc::new(self.verifier(Role::VARIANTS)))
            .with_cert_resolver(self.certificates.clone());
        // Disable session resumption, so that a client presents its certificate on every connection.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(ServerTls::of(
            config,
            self.certificates.clone(),
            Some(self.certificates.revoked.clone()),
            self.is_optional,
        ))
    }

    /// The configuration for connections to cluster processes with the role `to`.
    ///
    /// # Errors
    /// Internal, if rustls rejects the settings.
    pub fn client(&self, to: Role) -> Result<ClientTls> {
        let mut config = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])
            .map_err(unusable_provider)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(self.verifier(&[to])))
            .with_client_cert_resolver(self.certificates.clone());
        config.resumption = Resumption::disabled();
        config.enable_sni = false;
        Ok(ClientTls::of_cluster(config, self.certificates.revoked.clone(), self.is_optional))
    }

    fn verifier(&self, roles: &[Role]) -> Members {
        Members {
            certificates: self.certificates.clone(),
            cluster: self.cluster.clone(),
            roles: roles.to_vec(),
            algorithms: provider().signature_verification_algorithms,
        }
    }
}

/// Accepts the cluster's certificates for the given roles.
#[derive(Debug)]
struct Members {
    certificates: Arc<Certificates>,
    cluster: String,
    roles: Vec<Role>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Members {
    fn check(&self, certificate: &CertificateDer<'_>) -> std::result::Result<(), rustls::Error> {
        if fingerprint_of(certificate).is_some_and(|key| self.certificates.revoked.has(&key)) {
            return Err(CertificateError::Revoked.into());
        }
        let found = memberships(certificate);
        if found.iter().any(|(cluster, role)| *cluster == self.cluster && self.roles.contains(role)) {
            return Ok(());
        }
        let wanted: Vec<String> = self.roles.iter().map(|role| role.uri(&self.cluster)).collect();
        let found: Vec<String> = found.iter().map(|(cluster, role)| role.uri(cluster)).collect();
        let found = if found.is_empty() { "no cluster role".to_owned() } else { found.join(", ") };
        let error = Error::denied(format!("its certificate is for {found}, not for {}", wanted.join(" or ")));
        Err(CertificateError::Other(OtherError(Arc::new(error))).into())
    }
}

impl ServerCertVerifier for Members {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> std::result::Result<ServerCertVerified, rustls::Error> {
        let parsed = ParsedCertificate::try_from(certificate)?;
        let roots = &self.certificates.current().authorities;
        verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, self.algorithms.all)?;
        self.check(certificate)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> std::result::Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> std::result::Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for Members {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        // No hints: the CAs can change during this verifier's lifetime, and each process has only one certificate anyway.
        &[]
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> std::result::Result<ClientCertVerified, rustls::Error> {
        let current = self.certificates.current();
        let clients = current.clients.as_ref().ok_or(CertificateError::UnknownIssuer)?;
        clients.verify_client_cert(certificate, intermediates, now)?;
        self.check(certificate)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> std::result::Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> std::result::Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
