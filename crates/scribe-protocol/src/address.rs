//! A node's address as one text: URL, token and fingerprint of its CA.
//!
//! ```text
//! https://scribe_4fTq…@ledger.example:8001/#ca=3b1f…       what `scribe access add` prints
//! https://ledger.example:8001                              a URL alone
//! ```
//!
//! The token and the fingerprint never leave the client as a part of a URL.

use std::sync::Arc;

use reqwest::Url;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
};
use scribe_proof::hash::{Hash, sha256};

use crate::token::{Token, without_tokens};
use crate::transport_error::SetupError;
use crate::wire::HexHash;

/// Introduces the fingerprint in a URL's fragment.
const CA: &str = "ca=";

/// Where a node is, and how client and node know each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// Without a slash at the end, without secrets.
    pub url: String,
    /// The token that preceded the host.
    pub token: Option<Token>,
    /// SHA-256 of the CA certificate (DER) that vouches for the node.
    pub ca: Option<Hash>,
}

impl Address {
    /// Reads an address.
    ///
    /// # Errors
    /// [`SetupError::Invalid`], without the text: it may hold a token.
    pub fn parse(text: &str) -> Result<Address, SetupError> {
        let refused = |why: &str| {
            SetupError::Invalid(format!(
                "a server's URL is http://host[:port] or https://host[:port], found {:?}: {why}",
                without_tokens(text)
            ))
        };
        let mut url = Url::parse(text).map_err(|error| refused(&error.to_string()))?;
        if !matches!(url.scheme(), "http" | "https") {
            return Err(refused("only http and https are supported"));
        }
        if url.query().is_some() {
            return Err(refused("it has a query"));
        }
        if url.password().is_some() {
            return Err(refused("it has a password; a ledger's clients have tokens"));
        }
        let token = match url.username() {
            "" => None,
            name => Some(name.parse::<Token>().map_err(|error| refused(&error.to_string()))?),
        };
        let ca = match url.fragment() {
            None => None,
            Some(fragment) => {
                let digits = fragment.strip_prefix(CA).and_then(|digits| digits.parse().ok());
                let HexHash(hash) = digits.ok_or_else(|| {
                    refused("behind the # stands the fingerprint of a CA, as ca= and 64 digits")
                })?;
                Some(Hash(hash))
            }
        };
        url.set_fragment(None);
        // Both fail only for URLs without a host, which http and https have.
        let _ = url.set_username("");
        Ok(Address { url: url.as_str().trim_end_matches('/').to_owned(), token, ca })
    }

    /// Whether a token may go there: encrypted, or to this machine.
    pub fn keeps_secrets(&self) -> bool {
        let Ok(url) = Url::parse(&self.url) else {
            return false;
        };
        let host = url.host_str().unwrap_or_default();
        let address = host.trim_start_matches('[').trim_end_matches(']');
        let is_loopback =
            address.parse::<std::net::IpAddr>().is_ok_and(|address| address.is_loopback());
        url.scheme() == "https" || host == "localhost" || is_loopback
    }
}

/// Whether a URL names this machine. No proxy gets a request for it.
#[must_use]
pub fn is_local(url: &str) -> bool {
    let Ok(url) = Url::parse(url) else {
        return false;
    };
    let host = url.host_str().unwrap_or_default();
    let address = host.trim_start_matches('[').trim_end_matches(']').parse::<std::net::IpAddr>();
    host == "localhost"
        || address
            .is_ok_and(|address| address.to_canonical().is_loopback() || address.is_unspecified())
}

/// For the error of a failed connection: the variable that names a proxy for this URL. Its value may hold a password.
pub(crate) fn proxy_note(url: &Url) -> Option<String> {
    let names = [url.scheme(), "all"].map(|scheme| format!("{scheme}_proxy"));
    let mut names = names.into_iter().flat_map(|name| [name.to_uppercase(), name]);
    let name = names.find(|name| std::env::var_os(name).is_some_and(|value| !value.is_empty()))?;
    (!is_local(url.as_str()))
        .then(|| format!("; {name} names a proxy, which is used unless NO_PROXY names this host"))
}

/// Begins an HTTP client that trusts the CAs of `ca_pem`, or else the system's. reqwest has no TLS configuration without this.
///
/// Loading the system's certificates takes longer than a request, so only a client that `is_encrypted` gets them.
///
/// # Errors
/// [`SetupError::Invalid`] if `ca_pem` holds no certificate, or a malformed one.
pub fn http_builder(
    is_encrypted: bool,
    ca_pem: Option<&[u8]>,
) -> Result<reqwest::ClientBuilder, SetupError> {
    let tls = match ca_pem {
        Some(pem) => trusting_pem(pem)?,
        None => {
            let mut roots = RootCertStore::empty();
            if is_encrypted {
                roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
            }
            ClientConfig::builder_with_provider(crate::tls::tls_provider())
                .with_safe_default_protocol_versions()
                .map_err(|error| SetupError::Invalid(error.to_string()))?
                .with_root_certificates(roots)
                .with_no_client_auth()
        }
    };
    Ok(reqwest::Client::builder().tls_backend_preconfigured(tls))
}

/// A TLS configuration that trusts the CAs with these fingerprints. A node sends its CA's certificate along.
pub(crate) fn trusting(pins: Vec<Hash>) -> Result<ClientConfig, rustls::Error> {
    configuration(pins, Vec::new())
}

/// A TLS configuration that trusts the CAs of a PEM text, and a server that shows one of these very certificates.
///
/// # Errors
/// [`SetupError::Invalid`] if the text holds no certificate, or a malformed one.
pub fn trusting_pem(pem: &[u8]) -> Result<ClientConfig, SetupError> {
    let unreadable = |why: &dyn std::fmt::Display| {
        SetupError::Invalid(format!("CA certificates are a PEM text, but {why}"))
    };
    let named: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    let named = named.map_err(|error| unreadable(&error))?;
    if named.is_empty() {
        return Err(unreadable(&"it holds no certificate"));
    }
    configuration(Vec::new(), named).map_err(|error| unreadable(&error))
}

fn configuration(
    pins: Vec<Hash>,
    named: Vec<CertificateDer<'static>>,
) -> Result<ClientConfig, rustls::Error> {
    let provider = crate::tls::tls_provider();
    let mut roots = RootCertStore::empty();
    for certificate in &named {
        roots.add(certificate.clone())?;
    }
    let trusted = Trusted { pins, named, roots, provider: Arc::clone(&provider) };
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(trusted))
        .with_no_client_auth();
    Ok(config)
}

#[derive(Debug)]
struct Trusted {
    pins: Vec<Hash>,
    /// The certificates that the user named, and the same as roots.
    named: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for Trusted {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let pinned =
            |certificate: &&CertificateDer<'_>| self.pins.contains(&sha256(certificate.as_ref()));
        let mut roots = self.roots.clone();
        if let Some(ca) = intermediates.iter().find(pinned) {
            roots.add(ca.clone().into_owned())?;
        }
        if roots.is_empty() {
            return Err(CertificateError::UnknownIssuer.into());
        }
        let provider = Arc::clone(&self.provider);
        let verified = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider)
            .build()
            .map_err(|error| rustls::Error::General(error.to_string()))?
            .verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now);
        match verified {
            // `openssl req -x509` marks its certificate as a CA's. The library refuses that after it has checked the dates.
            Err(rustls::Error::InvalidCertificate(CertificateError::Other(error)))
                if crate::tls::is_ca_used_as_server(&format!("{error:?}"))
                    && self.named.iter().any(|named| named.as_ref() == end_entity.as_ref()) =>
            {
                verify_server_name(&ParsedCertificate::try_from(end_entity)?, server_name)?;
                Ok(ServerCertVerified::assertion())
            }
            verified => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        rustls::crypto::verify_tls12_signature(message, certificate, signature, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        rustls::crypto::verify_tls13_signature(message, certificate, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // [TRUST-4]
    #[test]
    fn one_line_has_url_token_and_fingerprint() {
        let token = Token::from_random(&[7; 64]).unwrap();
        let text =
            format!("https://{}@ledger.example:8001/#ca={}", token.reveal(), "ab".repeat(32));
        let address = Address::parse(&text).unwrap();
        assert_eq!(address.url, "https://ledger.example:8001");
        assert_eq!(address.token, Some(token.clone()));
        assert_eq!(address.ca, Some(Hash([0xab; 32])));
        assert!(address.keeps_secrets());
        let plain = Address::parse("http://127.0.0.1:8001/").unwrap();
        assert_eq!(
            (plain.url.as_str(), &plain.token, &plain.ca),
            ("http://127.0.0.1:8001", &None, &None)
        );
    }

    #[test]
    fn errors_do_not_repeat_a_token() {
        let token = Token::from_random(&[7; 64]).unwrap();
        let secret = &token.reveal()[7..];
        for text in [
            format!("ftp://{}@host", token.reveal()),
            format!("https://{}@host/#ca=12", token.reveal()),
            format!("https://{}x@host", token.reveal()),
            format!("https://host/?token={}", token.reveal()),
        ] {
            let error = Address::parse(&text).unwrap_err().to_string();
            assert!(!error.contains(secret), "{error}");
        }
    }

    #[test]
    fn tokens_go_to_this_machine_or_over_tls() {
        let check = |url| Address::parse(url).unwrap().keeps_secrets();
        for safe in ["http://127.0.0.1:1", "http://localhost:1", "http://[::1]:1", "https://a.b"] {
            assert!(check(safe), "{safe}");
        }
        for open in ["http://10.0.0.1:1", "http://ledger:1", "http://127.0.0.1.example"] {
            assert!(!check(open), "{open}");
        }
    }
}
