//! The revoked keys of a cluster: a text file next to its CA, with the SHA-256 of one public key per line.
//!
//! It lists keys, not certificates, because the holder of a certificate can alter its signature bytes without invalidating it.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::RwLock;
use rustls::pki_types::CertificateDer;
use rustls::server::ParsedCertificate;
use sha2::{Digest, Sha256};
use stevedore_types::error::{Error, Result};

/// The file name of the list, in the directory of the CA certificate.
pub const REVOKED_FILE: &str = "revoked.txt";

/// The identifier of a key in the list. `public_key` is its DER-encoded SubjectPublicKeyInfo.
pub fn fingerprint(public_key: &[u8]) -> String {
    hex::encode(Sha256::digest(public_key))
}

pub(super) fn fingerprint_of(certificate: &CertificateDer<'_>) -> Option<String> {
    let parsed = ParsedCertificate::try_from(certificate).ok()?;
    Some(fingerprint(parsed.subject_public_key_info().as_ref()))
}

/// The list as last read. It is empty if there is no file.
#[derive(Debug)]
pub(super) struct Revoked {
    path: Option<PathBuf>,
    keys: RwLock<BTreeSet<String>>,
}

impl Revoked {
    pub(super) fn beside(authorities: Option<&Path>) -> Result<Arc<Self>> {
        let path = authorities.map(|path| path.with_file_name(REVOKED_FILE));
        let revoked = Self { path, keys: RwLock::default() };
        revoked.read()?;
        Ok(Arc::new(revoked))
    }

    /// Reloads the file. On error the list is unchanged.
    pub(super) fn read(&self) -> Result<()> {
        let Some(path) = &self.path else { return Ok(()) };
        let keys = match std::fs::read_to_string(path) {
            Ok(text) => parse(&text),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeSet::new()),
            Err(error) => Err(Error::from(error)),
        };
        let keys = keys.map_err(|e| e.context(format!("revoked keys '{}'", path.display())))?;
        let is_new = *self.keys.read() != keys;
        if is_new {
            tracing::info!(file = %path.display(), keys = keys.len(), "a new list of revoked keys is in use");
            *self.keys.write() = keys;
        }
        Ok(())
    }

    pub(super) fn has(&self, fingerprint: &str) -> bool {
        self.keys.read().contains(fingerprint)
    }
}

/// Text after the first word of a line is a comment, as is a line that begins with `#`.
fn parse(text: &str) -> Result<BTreeSet<String>> {
    let mut keys = BTreeSet::new();
    for (index, line) in text.lines().enumerate() {
        let Some(key) = line.split_whitespace().next().filter(|word| !word.starts_with('#')) else {
            continue;
        };
        if key.len() != 64 || !key.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(Error::invalid(format!("line {} does not begin with 64 hex digits", index + 1)));
        }
        keys.insert(key.to_ascii_lowercase());
    }
    Ok(keys)
}

/// The peer's key on a connection within the cluster. It may be revoked while the connection is open.
#[derive(Debug)]
pub struct PeerKey {
    pub(super) fingerprint: String,
    pub(super) revoked: Arc<Revoked>,
}
