//! TLS between nodes: this node's identity, the CAs it trusts, and what a failed handshake means.
//!
//! TLS 1.3 only, and no session resumption: a resumed session would carry a certificate that may have been replaced.
//! A client certificate is optional here, because a node that joins has none; the server refuses every other lane.

use std::sync::Arc;
use std::{fmt, io};

use parking_lot::RwLock;
use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{
    AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore,
    ServerConfig, SignatureScheme,
};
use scribe_protocol::tls::tls_provider;

use super::certificates::{PeerName, fingerprint};
use super::{PkiError, RefusalCode};

/// Why certificates cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// A text is not PEM of the kind expected.
    #[error("not a valid {what}: {text}")]
    Malformed {
        /// Certificate chain, private key, CA certificates.
        what: &'static str,
        /// What is wrong.
        text: String,
    },
    /// The certificate names no node.
    #[error(transparent)]
    Name(#[from] PkiError),
    /// Certificate and key, or certificate and CA, do not belong together.
    #[error("certificate, key and CA do not belong together: {0}")]
    Mismatch(rustls::Error),
    /// The new certificate is another node's.
    #[error("the new certificate is for {found}, this node is {expected}")]
    OtherNode {
        /// Name in the new certificate.
        found: String,
        /// Name of this node.
        expected: String,
    },
}

/// A node's certificate chain and key, and the CAs it trusts.
pub struct TlsIdentity {
    name: PeerName,
    current: RwLock<Arc<Material>>,
}

struct Material {
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
    expires_ms: u64,
}

impl TlsIdentity {
    /// Takes the chain that [`super::ClusterCa::issue`] returned, the node's key, and the certificates of the CAs to
    /// trust. The chain ends with the CA's certificate, which a joining node needs to see.
    pub fn from_pem(chain_pem: &str, key_pem: &str, ca_pem: &str) -> Result<TlsIdentity, TlsError> {
        let (name, material) = material(chain_pem, key_pem, ca_pem)?;
        Ok(TlsIdentity { name, current: RwLock::new(Arc::new(material)) })
    }

    /// Uses other certificates for new connections. Open connections keep the old ones. On an error nothing changes.
    pub fn reload(&self, chain_pem: &str, key_pem: &str, ca_pem: &str) -> Result<(), TlsError> {
        let (name, material) = material(chain_pem, key_pem, ca_pem)?;
        if name != self.name {
            return Err(TlsError::OtherNode { found: name.uri(), expected: self.name.uri() });
        }
        *self.current.write() = Arc::new(material);
        Ok(())
    }

    /// The node that the certificate names.
    pub fn name(&self) -> PeerName {
        self.name
    }

    /// When the certificate expires, in milliseconds since 1970.
    pub fn expires_ms(&self) -> u64 {
        self.current.read().expires_ms
    }

    pub(crate) fn server(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.current.read().server)
    }

    pub(crate) fn client(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.current.read().client)
    }
}

impl fmt::Debug for TlsIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsIdentity").field("name", &self.name.uri()).finish_non_exhaustive()
    }
}

fn certificates(pem: &str, what: &'static str) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let found = CertificateDer::pem_slice_iter(pem.as_bytes())
        .collect::<Result<Vec<_>, _>>()
        .map_err(|error| TlsError::Malformed { what, text: error.to_string() })?;
    if found.is_empty() {
        return Err(TlsError::Malformed { what, text: "it holds no certificate".to_owned() });
    }
    Ok(found)
}

fn material(
    chain_pem: &str,
    key_pem: &str,
    ca_pem: &str,
) -> Result<(PeerName, Material), TlsError> {
    let chain = certificates(chain_pem, "certificate chain")?;
    let key = PrivateKeyDer::from_pem_slice(key_pem.as_bytes())
        .map_err(|error| TlsError::Malformed { what: "private key", text: error.to_string() })?;
    let mut roots = RootCertStore::empty();
    for certificate in certificates(ca_pem, "CA certificate")? {
        roots.add(certificate).map_err(TlsError::Mismatch)?;
    }
    let roots = Arc::new(roots);
    let name = PeerName::of_certificate(&chain[0])?;
    let (begins_ms, expires_ms) = validity(&chain[0])?;
    // At its first valid second: an expired certificate does not stop the start, and the other side checks its
    // expiry.
    signed_by(&chain[0], &chain[1..], &roots, begins_ms / 1_000 + 1).map_err(TlsError::Mismatch)?;

    let versions = &[&rustls::version::TLS13];
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), tls_provider())
        .allow_unauthenticated()
        .build()
        .map_err(|error| TlsError::Malformed { what: "CA certificate", text: error.to_string() })?;
    let mut server = ServerConfig::builder_with_provider(tls_provider())
        .with_protocol_versions(versions)
        .map_err(TlsError::Mismatch)?
        .with_client_cert_verifier(verifier)
        .with_single_cert(chain.clone(), key.clone_key())
        .map_err(TlsError::Mismatch)?;
    server.session_storage = Arc::new(NoServerSessionStorage {});
    server.send_tls13_tickets = 0;
    let mut client = ClientConfig::builder_with_provider(tls_provider())
        .with_protocol_versions(versions)
        .map_err(TlsError::Mismatch)?
        .with_root_certificates(roots)
        .with_client_auth_cert(chain, key)
        .map_err(TlsError::Mismatch)?;
    client.resumption = Resumption::disabled();
    let material = Material { server: Arc::new(server), client: Arc::new(client), expires_ms };
    Ok((name, material))
}

fn validity(certificate: &CertificateDer<'_>) -> Result<(u64, u64), TlsError> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).map_err(|error| {
        TlsError::Malformed { what: "certificate chain", text: error.to_string() }
    })?;
    let ms = |seconds: i64| u64::try_from(seconds).unwrap_or(0).saturating_mul(1_000);
    let validity = parsed.validity();
    Ok((ms(validity.not_before.timestamp()), ms(validity.not_after.timestamp())))
}

fn signed_by(
    certificate: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    roots: &RootCertStore,
    at_seconds: u64,
) -> Result<(), rustls::Error> {
    rustls::client::verify_server_cert_signed_by_trust_anchor(
        &rustls::server::ParsedCertificate::try_from(certificate)?,
        roots,
        intermediates,
        UnixTime::since_unix_epoch(std::time::Duration::from_secs(at_seconds)),
        tls_provider().signature_verification_algorithms.all,
    )
}

/// The configuration of a node that joins: it has no certificate, and knows the fingerprint of the cluster's CA.
pub(crate) fn joining(ca_fingerprint: [u8; 32]) -> Result<Arc<ClientConfig>, rustls::Error> {
    let mut client = ClientConfig::builder_with_provider(tls_provider())
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(PinnedCa {
            fingerprint: ca_fingerprint,
            provider: tls_provider(),
        }))
        .with_no_client_auth();
    client.resumption = Resumption::disabled();
    Ok(Arc::new(client))
}

/// Trusts a server whose chain ends in the CA with this fingerprint, whatever its name: any node may answer.
#[derive(Debug)]
struct PinnedCa {
    fingerprint: [u8; 32],
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for PinnedCa {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let pinned = intermediates
            .iter()
            .find(|certificate| fingerprint(certificate) == self.fingerprint)
            .ok_or(CertificateError::UnknownIssuer)?;
        let mut roots = RootCertStore::empty();
        roots.add(pinned.clone().into_owned())?;
        signed_by(end_entity, intermediates, &roots, now.as_secs())?;
        // Only a node's certificate, nothing else that the CA may have signed.
        PeerName::of_certificate(end_entity)
            .map_err(|_| CertificateError::ApplicationVerificationFailure)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        rustls::crypto::verify_tls12_signature(
            message,
            certificate,
            signed,
            &self.provider.signature_verification_algorithms,
        )
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        rustls::crypto::verify_tls13_signature(
            message,
            certificate,
            signed,
            &self.provider.signature_verification_algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

/// What a TLS error says about the two nodes; `None` if only the connection broke.
pub(crate) fn refusal(error: &io::Error) -> Option<(RefusalCode, String)> {
    use AlertDescription as Alert;
    let error = error.get_ref()?.downcast_ref::<rustls::Error>()?;
    let code = match error {
        rustls::Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        ) => RefusalCode::WrongTarget,
        rustls::Error::InvalidCertificate(_)
        | rustls::Error::NoCertificatesPresented
        | rustls::Error::AlertReceived(
            Alert::UnknownCA
            | Alert::BadCertificate
            | Alert::UnsupportedCertificate
            | Alert::CertificateExpired
            | Alert::CertificateRevoked
            | Alert::CertificateUnknown
            | Alert::CertificateRequired
            | Alert::AccessDenied
            | Alert::DecryptError,
        ) => RefusalCode::Certificate,
        _ => RefusalCode::Tls,
    };
    let text = match error {
        rustls::Error::AlertReceived(_) => format!("the other node refused: {error}"),
        _ => error.to_string(),
    };
    Some((code, text))
}
