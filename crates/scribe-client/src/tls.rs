//! The cryptography provider for TLS, and the causes of a failed handshake.

use std::error::Error;
use std::io;
use std::sync::Arc;

use rustls::CertificateError;
use rustls::crypto::CryptoProvider;

/// The cryptography of every TLS configuration that we build. Decision 49 explains the choice.
#[allow(deprecated, reason = "only rustls 0.23.48 and later deprecate it, so `expect` would fail")]
pub fn tls_provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Whether a request failed because no trusted CA has issued the server's certificate.
pub fn is_unknown_issuer(error: &(dyn Error + 'static)) -> bool {
    if let Some(rustls::Error::InvalidCertificate(problem)) = error.downcast_ref() {
        return *problem == CertificateError::UnknownIssuer;
    }
    // The `source` of an I/O error skips the error that it wraps.
    match error.downcast_ref::<io::Error>() {
        Some(error) => error.get_ref().is_some_and(|inner| is_unknown_issuer(inner)),
        None => error.source().is_some_and(is_unknown_issuer),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("cannot connect")]
    struct ConnectError(#[source] io::Error);

    #[test]
    fn unknown_issuer_is_found_inside_nested_errors() {
        let nested = |problem| {
            let handshake = io::Error::other(rustls::Error::InvalidCertificate(problem));
            ConnectError(io::Error::other(handshake))
        };
        assert!(is_unknown_issuer(&nested(CertificateError::UnknownIssuer)));
        assert!(!is_unknown_issuer(&nested(CertificateError::Expired)));
        assert!(!is_unknown_issuer(&ConnectError(io::Error::other("UnknownIssuer"))));
    }
}
