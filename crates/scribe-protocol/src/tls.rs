//! The cryptography provider for TLS, and the reasons for which it rejects a certificate.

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

/// A server's certificate that the client does not trust.
#[derive(Debug)]
pub struct RejectedCertificate {
    /// The message of the TLS library.
    pub reason: String,
    /// Whether the only known fault is that none of the trusted CAs has issued it.
    pub has_unknown_issuer: bool,
}

impl RejectedCertificate {
    /// Searches the causes of a failed request. `None` if it failed for another reason.
    pub fn behind(error: &(dyn Error + 'static)) -> Option<RejectedCertificate> {
        if let Some(tls @ rustls::Error::InvalidCertificate(why)) = error.downcast_ref() {
            let has_unknown_issuer = matches!(why, CertificateError::UnknownIssuer);
            return Some(RejectedCertificate { reason: tls.to_string(), has_unknown_issuer });
        }
        // The `source` of an I/O error skips the error that it wraps.
        match error.downcast_ref::<io::Error>() {
            Some(wrapper) => RejectedCertificate::behind(wrapper.get_ref()?),
            None => RejectedCertificate::behind(error.source()?),
        }
    }
}

/// Whether the TLS library's reason is that a server presented a CA's certificate as its own, as one from
/// `openssl req -x509` is. The library has no variant for this, and the type of the inner error is not part of its interface.
pub(crate) fn is_ca_used_as_server(reason: &str) -> bool {
    reason.contains("CaUsedAsEndEntity")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("cannot connect")]
    struct ConnectError(#[source] io::Error);

    #[test]
    fn a_rejected_certificate_is_found_inside_nested_io_errors() {
        let behind = |tls: rustls::Error| {
            let handshake = io::Error::new(io::ErrorKind::InvalidData, tls);
            RejectedCertificate::behind(&ConnectError(io::Error::other(handshake)))
        };
        let unknown = behind(CertificateError::UnknownIssuer.into()).unwrap();
        assert!(unknown.has_unknown_issuer);
        assert_eq!(unknown.reason, "invalid peer certificate: UnknownIssuer");
        assert!(!behind(CertificateError::Expired.into()).unwrap().has_unknown_issuer);
        assert!(behind(rustls::Error::DecryptError).is_none());
        let only_text = ConnectError(io::Error::other(unknown.reason));
        assert!(RejectedCertificate::behind(&only_text).is_none());
    }
}
