//! The cryptography behind every TLS configuration of a process.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use stevedore_types::Error;

/// The process's provider. It is `ring`, unless the program has already installed another.
pub(crate) fn provider() -> Arc<CryptoProvider> {
    if let Some(installed) = CryptoProvider::get_default() {
        return installed.clone();
    }
    #[expect(deprecated, reason = "`ring` has no post-quantum key exchange, but tonic and russh use it too")]
    let ring = rustls::crypto::ring::default_provider();
    // Fails only if another thread was faster.
    let _ = ring.install_default();
    provider()
}

pub(super) fn unusable_provider(error: rustls::Error) -> Error {
    Error::internal(format!("the TLS provider cannot be used: {error}"))
}
