//! Reads a certificate and its key from files, and validates them before use.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use chrono::DateTime;
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::CertifiedKey;
use sha2::{Digest, Sha256};
use stevedore_types::error::{Error, Result};
use webpki::{EndEntityCert, KeyUsage};

use super::Role;
use super::members::memberships;
use super::provider::provider;

/// The year 9999: later than the expiry of any certificate.
const FAR_FUTURE: UnixTime = UnixTime::since_unix_epoch(Duration::from_secs(253_402_300_799));

/// The PEM files of a process's certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateFiles {
    /// The certificate, followed by any intermediate certificates.
    pub certificate: PathBuf,
    /// Its private key.
    pub key: PathBuf,
    /// The CAs for verifying peers, in processes that do so.
    pub authorities: Option<PathBuf>,
}

/// The contents of the files.
pub(super) struct Contents {
    certificate: Vec<u8>,
    key: Vec<u8>,
    authorities: Vec<u8>,
}

/// A valid certificate and its matching key.
#[derive(Debug)]
pub(super) struct Pair {
    pub(super) certified: Arc<CertifiedKey>,
    /// Seconds since the Unix epoch.
    pub(super) expires_at: u64,
    /// The clusters and roles that the certificate is for.
    pub(super) memberships: Vec<(String, Role)>,
    pub(super) authorities: Arc<RootCertStore>,
    /// Verifies clients against the same CAs; `None` if there are no CAs.
    pub(super) clients: Option<Arc<dyn ClientCertVerifier>>,
}

pub(super) fn read(path: &Path, what: &str) -> Result<Vec<u8>> {
    std::fs::read(path).map_err(|e| Error::from(e).context(format!("{what} '{}'", path.display())))
}

/// Parses the certificates in PEM text. There must be at least one.
pub(super) fn certificates(text: &[u8], path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let found: std::result::Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text).collect();
    let found = found.map_err(|e| Error::invalid(format!("'{}' is not valid PEM: {e}", path.display())))?;
    if found.is_empty() {
        return Err(Error::invalid(format!("'{}' contains no certificate", path.display()))
            .hint("a PEM file with -----BEGIN CERTIFICATE----- is expected"));
    }
    Ok(found)
}

/// Parses the CAs in PEM text. There must be at least one.
pub(super) fn authorities(text: &[u8], path: &Path) -> Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(text, path)? {
        roots
            .add(certificate)
            .map_err(|e| Error::invalid(format!("'{}' contains no CA certificate: {e}", path.display())))?;
    }
    Ok(roots)
}

impl CertificateFiles {
    pub(super) fn read(&self) -> Result<Contents> {
        Ok(Contents {
            certificate: read(&self.certificate, "certificate")?,
            key: read(&self.key, "private key")?,
            authorities: match &self.authorities {
                Some(path) => read(path, "CA certificate")?,
                None => Vec::new(),
            },
        })
    }

    /// Returns the key pair in the files, if it is usable now.
    pub(super) fn check(&self, contents: &Contents, now: UnixTime) -> Result<Pair> {
        let (path, key_path) = (self.certificate.display(), self.key.display());
        let chain = certificates(&contents.certificate, &self.certificate)?;
        let expires_at =
            valid_until(chain.first(), now).map_err(|e| e.context(format!("certificate '{path}'")))?;
        let key = PrivateKeyDer::from_pem_slice(&contents.key).map_err(|_| {
            Error::invalid(format!("'{key_path}' contains no readable private key"))
                .hint("a PEM file with -----BEGIN PRIVATE KEY----- is expected, without a password")
        })?;
        let certified = CertifiedKey::from_der(chain, key, &provider()).map_err(|error| match error {
            rustls::Error::InconsistentKeys(_) => {
                Error::invalid(format!("the key '{key_path}' does not match the certificate '{path}'"))
                    .hint("both files must come from the same certificate request")
            }
            other => Error::invalid(format!("the key '{key_path}' cannot be used: {other}")),
        })?;
        let memberships = certified.cert.first().map(memberships).unwrap_or_default();
        let (authorities, clients) = match &self.authorities {
            Some(path) => {
                let roots = Arc::new(authorities(&contents.authorities, path)?);
                let clients = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider()).build();
                let unusable =
                    |e| Error::invalid(format!("the CAs in '{}' cannot be used: {e}", path.display()));
                (roots, Some(clients.map_err(unusable)?))
            }
            None => (Arc::new(RootCertStore::empty()), None),
        };
        Ok(Pair { certified: Arc::new(certified), expires_at, memberships, authorities, clients })
    }
}

impl Pair {
    /// Checks that the new certificate keeps every cluster role of the previous one.
    pub(super) fn replaces(self, before: &Self) -> Result<Self> {
        match before.memberships.iter().find(|membership| !self.memberships.contains(membership)) {
            Some((cluster, role)) => Err(Error::invalid(format!(
                "the new certificate is not valid for {}, unlike the previous one",
                role.uri(cluster)
            ))),
            None => Ok(self),
        }
    }
}

impl Contents {
    /// A hash for detecting changed contents.
    pub(super) fn digest(&self) -> [u8; 32] {
        let mut hash = Sha256::new();
        for part in [&self.certificate, &self.key, &self.authorities] {
            hash.update((part.len() as u64).to_be_bytes());
            hash.update(part);
        }
        hash.finalize().into()
    }
}

/// Returns the expiry time in seconds since the Unix epoch, if the certificate is valid now.
fn valid_until(certificate: Option<&CertificateDer<'_>>, now: UnixTime) -> Result<u64> {
    let certificate = certificate.ok_or_else(|| Error::internal("the certificate chain is empty"))?;
    let parsed = EndEntityCert::try_from(certificate)
        .map_err(|e| Error::invalid(format!("it cannot be read: {e}")))?;
    // The validity period is checked before the chain, so no chain is needed here.
    let fault_at = |time| {
        let usage = KeyUsage::server_auth();
        parsed.verify_for_usage(webpki::ALL_VERIFICATION_ALGS, &[], &[], time, usage, None, None).err()
    };
    match fault_at(now) {
        Some(webpki::Error::CertExpired { not_after, .. }) => {
            return Err(Error::invalid(format!("it expired at {}", date(not_after))));
        }
        Some(webpki::Error::CertNotValidYet { not_before, .. }) => {
            return Err(Error::invalid(format!("it is not valid before {}", date(not_before)))
                .hint("check this machine's clock"));
        }
        _ => {}
    }
    match fault_at(FAR_FUTURE) {
        Some(webpki::Error::CertExpired { not_after, .. }) => Ok(not_after.as_secs()),
        _ => Ok(FAR_FUTURE.as_secs()),
    }
}

fn date(time: UnixTime) -> String {
    let seconds = i64::try_from(time.as_secs()).unwrap_or(i64::MAX);
    DateTime::from_timestamp(seconds, 0).map_or_else(|| seconds.to_string(), |time| time.to_string())
}
