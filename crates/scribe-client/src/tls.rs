//! The cryptography provider for TLS.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;

/// The cryptography of every TLS configuration that we build. Decision 49 explains the choice.
#[allow(deprecated, reason = "only rustls 0.23.48 and later deprecate it, so `expect` would fail")]
pub fn tls_provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}
