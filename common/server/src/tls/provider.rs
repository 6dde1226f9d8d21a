//! The cryptography behind every TLS configuration of a process.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use stevedore_types::Error;

pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}

pub(super) fn unusable_provider(error: rustls::Error) -> Error {
    Error::internal(format!("the TLS provider cannot be used: {error}"))
}
