//! The certificate of a process, reloaded when its files change.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::pki_types::UnixTime;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use stevedore_types::error::Result;
use tokio::signal::unix::{SignalKind, signal};

use super::files::{CertificateFiles, Pair};
use super::revoked::Revoked;

/// How often the files are checked. Each check also sets gauges, which are omitted if they go stale.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The newest usable certificate and its key.
#[derive(Debug)]
pub struct Certificates {
    files: CertificateFiles,
    current: RwLock<Arc<Pair>>,
    looked_at: Mutex<LastCheck>,
    pub(super) revoked: Arc<Revoked>,
    /// Whether the last check failed to read the list of revoked keys.
    is_list_refused: AtomicBool,
}

/// The result of the last check of the files.
#[derive(Debug)]
struct LastCheck {
    /// `None` if the files could not be read.
    digest: Option<[u8; 32]>,
    is_usable: bool,
}

impl Certificates {
    /// Reads the files.
    ///
    /// # Errors
    /// If the files are unreadable or invalid.
    pub fn load(files: CertificateFiles) -> Result<Arc<Self>> {
        let contents = files.read()?;
        let pair = files.check(&contents, UnixTime::now())?;
        let looked_at = LastCheck { digest: Some(contents.digest()), is_usable: true };
        let revoked = Revoked::beside(files.authorities.as_deref())?;
        Ok(Arc::new(Self {
            files,
            current: RwLock::new(Arc::new(pair)),
            looked_at: Mutex::new(looked_at),
            revoked,
            is_list_refused: AtomicBool::new(false),
        }))
    }

    pub(super) fn files(&self) -> &CertificateFiles {
        &self.files
    }

    pub(super) fn current(&self) -> Arc<Pair> {
        self.current.read().clone()
    }

    /// Reloads the files, and switches to their contents if they are usable.
    pub fn look(&self) {
        let mut looked_at = self.looked_at.lock();
        // Read separately from the key pair: a broken certificate must not delay a revocation.
        let listed = self.revoked.read();
        let was_refused = self.is_list_refused.swap(listed.is_err(), Ordering::Relaxed);
        if let Err(error) = listed
            && !was_refused
        {
            tracing::error!(%error, "cannot use the new list of revoked keys; keeping the previous one");
        }
        let contents = self.files.read();
        let digest = contents.as_ref().ok().map(super::files::Contents::digest);
        let is_known = digest == looked_at.digest;
        // A certificate that was not yet valid may be valid now.
        if is_known && looked_at.is_usable {
            return;
        }
        let pair = contents.and_then(|contents| self.files.check(&contents, UnixTime::now()));
        let pair = pair.and_then(|pair| pair.replaces(&self.current.read()));
        *looked_at = LastCheck { digest, is_usable: pair.is_ok() };
        match pair {
            Ok(pair) => {
                *self.current.write() = Arc::new(pair);
                tracing::info!(file = %self.files.certificate.display(), "a new certificate is in use");
            }
            Err(_) if is_known => {}
            Err(error) => {
                tracing::error!(%error, "cannot use the new certificate; keeping the previous one");
            }
        }
    }

    /// Checks the files every few seconds and on SIGHUP, and reports their state in metrics.
    pub async fn keep_fresh(self: Arc<Self>) {
        let file = self.files.certificate.display().to_string();
        let mut asked = signal(SignalKind::hangup()).ok();
        loop {
            let expires_at = self.current().expires_at;
            metrics::gauge!("stevedore_certificate_expires_at_seconds", "file" => file.clone())
                .set(expires_at as f64);
            let is_refused = !self.looked_at.lock().is_usable || self.is_list_refused.load(Ordering::Relaxed);
            metrics::gauge!("stevedore_certificate_refused", "file" => file.clone())
                .set(f64::from(u8::from(is_refused)));
            let signalled = async {
                match &mut asked {
                    Some(asked) => asked.recv().await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = tokio::time::sleep(POLL_INTERVAL) => {}
                _ = signalled => {}
            }
            let looking = self.clone();
            // The files may be on a slow disk.
            let _ = tokio::task::spawn_blocking(move || looking.look()).await;
        }
    }
}

impl ResolvesClientCert for Certificates {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.current().certified.clone())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.current().certified.clone())
    }
}
