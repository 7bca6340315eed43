//! TLS with the meanings that libpq gives to `sslmode`.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore};
use sha2::{Digest as _, Sha256, Sha384, Sha512};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;

use crate::error::{Error, Result};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SslMode {
    Disable,
    Allow,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

impl SslMode {
    pub(super) fn parse(text: &str) -> Result<SslMode> {
        Ok(match text {
            "disable" => SslMode::Disable,
            "allow" => SslMode::Allow,
            "prefer" => SslMode::Prefer,
            "require" => SslMode::Require,
            "verify-ca" => SslMode::VerifyCa,
            "verify-full" => SslMode::VerifyFull,
            _ => {
                return Err(Error::input(format!(
                    "sslmode is disable, allow, prefer, require, verify-ca or verify-full, found `{text}`"
                )));
            }
        })
    }

    /// For each attempt to connect, whether it asks for TLS.
    pub(super) fn attempts(self) -> &'static [bool] {
        match self {
            SslMode::Disable => &[false],
            SslMode::Allow => &[false, true],
            SslMode::Prefer => &[true, false],
            _ => &[true],
        }
    }
}

#[derive(Clone)]
pub(super) struct Tls {
    pub mode: SslMode,
    pub config: Arc<ClientConfig>,
}

impl Tls {
    /// `versions` are `ssl_min_protocol_version` and `ssl_max_protocol_version`. `files` are `sslrootcert`, `sslcrl`, `sslcert` and `sslkey`.
    pub(super) fn new(
        mode: SslMode,
        versions: [Option<&str>; 2],
        files: [Option<PathBuf>; 4],
    ) -> Result<Tls> {
        let [roots, revoked, certificate, key] =
            files.map(|file| file.filter(|_| mode != SslMode::Disable));
        let wrong =
            |error: &dyn std::fmt::Display| Error::input(format!("cannot set up TLS: {error}"));
        let provider = scribe_client::tls_provider();
        let roots: Vec<CertificateDer<'static>> = match roots {
            Some(path) if path != Path::new("system") => read_all(&path)?,
            Some(_) if mode == SslMode::VerifyFull => {
                rustls_native_certs::load_native_certs().certs
            }
            Some(_) => return Err(Error::input("sslrootcert=system needs sslmode=verify-full")),
            None if mode < SslMode::VerifyCa => Vec::new(),
            None => {
                return Err(Error::input("to verify the database, sslmode needs a CA's certificate")
                    .hint("sslrootcert=FILE or PGSSLROOTCERT names it; sslrootcert=system trusts the system's CAs"));
            }
        };
        // As in libpq, a CA's certificate is used in each mode, once there is one.
        let mut chain = None;
        if mode >= SslMode::VerifyCa || !roots.is_empty() {
            let mut store = RootCertStore::empty();
            store.add_parsable_certificates(roots.iter().cloned());
            let builder =
                WebPkiServerVerifier::builder_with_provider(store.into(), provider.clone());
            let revoked = revoked.map(|path| read_all(&path)).transpose()?.unwrap_or_default();
            chain = Some(
                builder
                    .with_crls(revoked)
                    .enforce_revocation_expiration()
                    .build()
                    .map_err(|error| wrong(&error))?,
            );
        }
        let algorithms = provider.signature_verification_algorithms;
        let verifier =
            Verifier { chain, roots, checks_name: mode == SslMode::VerifyFull, algorithms };
        let builder = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&allowed(versions)?)
            .map_err(|error| wrong(&error))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        // libpq goes on without a certificate whose file is missing.
        let config = match (certificate.filter(|path| path.exists()), key) {
            (Some(certificate), Some(key)) => {
                let key =
                    PrivateKeyDer::from_pem_file(&key).map_err(|error| unreadable(&key, &error))?;
                let key =
                    provider.key_provider.load_private_key(key).map_err(|error| wrong(&error))?;
                // The library's own check reads no certificate of version 1, and only the server must verify it.
                let chain: Vec<CertificateDer<'static>> = read_all(&certificate)?;
                let named = parsed(&chain[0]).map_err(|error| unreadable(&certificate, &error))?;
                if key.public_key().is_some_and(|own| own.as_ref() != named.public_key().raw) {
                    return Err(Error::input("sslkey must be the key of sslcert, found another"));
                }
                let resolver = SingleCertAndKey::from(CertifiedKey::new(chain, key));
                builder.with_client_cert_resolver(Arc::new(resolver))
            }
            (Some(_), None) => return Err(Error::input("sslcert needs its key in sslkey")),
            (None, _) => builder.with_no_client_auth(),
        };
        Ok(Tls { mode, config: Arc::new(config) })
    }
}

/// The versions of TLS between these two.
fn allowed(
    [min, max]: [Option<&str>; 2],
) -> Result<Vec<&'static rustls::SupportedProtocolVersion>> {
    let minor = |text: Option<&str>, default| {
        let Some(text) = text else { return Ok(default) };
        let mut names = ["TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"].into_iter();
        names.position(|name| name.eq_ignore_ascii_case(text)).ok_or_else(|| {
            Error::input(format!(
                "a version of TLS is TLSv1, TLSv1.1, TLSv1.2 or TLSv1.3, found `{text}`"
            ))
        })
    };
    let wanted = minor(min, 2)?..=minor(max, 3)?;
    let all = [(3, &rustls::version::TLS13), (2, &rustls::version::TLS12)].into_iter();
    let versions: Vec<_> =
        all.filter(|(minor, _)| wanted.contains(minor)).map(|(_, one)| one).collect();
    match versions.is_empty() {
        true => Err(Error::input("the address must allow TLSv1.2 or TLSv1.3, and allows neither")),
        false => Ok(versions),
    }
}

fn read_all<T: PemObject>(path: &Path) -> Result<Vec<T>> {
    let all: std::result::Result<Vec<T>, _> = T::pem_file_iter(path).and_then(Iterator::collect);
    match all.map_err(|error| unreadable(path, &error))? {
        all if all.is_empty() => Err(unreadable(path, &"it has no PEM section of the right kind")),
        all => Ok(all),
    }
}

fn unreadable(path: &Path, why: &dyn std::fmt::Display) -> Error {
    Error::input(format!("cannot read `{}`: {why}", path.display()))
}

fn parsed<'a>(der: &'a [u8]) -> std::result::Result<X509Certificate<'a>, rustls::Error> {
    let parsed = x509_parser::parse_x509_certificate(der);
    parsed.map(|(_, certificate)| certificate).map_err(|_| CertificateError::BadEncoding.into())
}

/// `tls-server-end-point` of RFC 5929: the certificate's hash, by the function of its signature, and at least SHA-256.
pub(super) fn end_point(der: &[u8]) -> Option<Vec<u8>> {
    let algorithm = parsed(der).ok()?.signature_algorithm.algorithm.to_id_string();
    let rsa = algorithm.strip_prefix("1.2.840.113549.1.1.");
    match (rsa, algorithm.strip_prefix("1.2.840.10045.4.")) {
        (Some("4" | "5" | "11"), _) | (_, Some("1" | "3.2")) => Some(Sha256::digest(der).to_vec()),
        (Some("12"), _) | (_, Some("3.3")) => Some(Sha384::digest(der).to_vec()),
        (Some("13"), _) | (_, Some("3.4")) => Some(Sha512::digest(der).to_vec()),
        _ => None,
    }
}

#[derive(Debug)]
struct Verifier {
    /// Without it, each certificate is accepted.
    chain: Option<Arc<WebPkiServerVerifier>>,
    roots: Vec<CertificateDer<'static>>,
    checks_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

/// libpq takes the common name unless the certificate has another name of the host's kind: a DNS name, or an IP address.
/// It also finds an IP address that is written as a DNS name.
fn has_common_name(certificate: &X509Certificate<'_>, host: &str) -> bool {
    let fits = |name: &str| match name.strip_prefix("*.") {
        Some(domain) => {
            host.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain))
        }
        None => name.eq_ignore_ascii_case(host),
    };
    let common = certificate.subject().iter_common_name().next();
    let Ok(extension) = certificate.subject_alternative_name() else { return false };
    let is_address = host.parse::<std::net::IpAddr>().is_ok();
    let mut has_own_kind = false;
    for name in extension.iter().flat_map(|extension| &extension.value.general_names) {
        match name {
            GeneralName::DNSName(name) if is_address && *name == host => return true,
            GeneralName::DNSName(_) => has_own_kind |= !is_address,
            GeneralName::IPAddress(_) => has_own_kind |= is_address,
            _ => {}
        }
    }
    !has_own_kind && common.is_some_and(|name| name.as_str().is_ok_and(fits))
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        server: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> std::result::Result<ServerCertVerified, rustls::Error> {
        use CertificateError::{Expired, NotValidForName, NotValidForNameContext};
        let Some(chain) = &self.chain else { return Ok(ServerCertVerified::assertion()) };
        let certificate = parsed(server)?;
        if self.roots.iter().any(|root| root.as_ref() == server.as_ref()) {
            // `openssl req -x509` makes a CA's certificate, which the library refuses as a server's.
            let validity = certificate.validity();
            let valid = validity.not_before.timestamp()..=validity.not_after.timestamp();
            valid.contains(&now.as_secs().cast_signed()).ok_or(Expired)?;
        } else {
            // The library checks the name last.
            match chain.verify_server_cert(server, intermediates, name, ocsp, now) {
                Err(rustls::Error::InvalidCertificate(
                    NotValidForName | NotValidForNameContext { .. },
                )) => {}
                verified => return verified,
            }
        }
        if self.checks_name && !has_common_name(&certificate, &name.to_str()) {
            verify_server_name(&ParsedCertificate::try_from(server)?, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        server: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> std::result::Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls12_signature(message, server, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        server: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> std::result::Result<HandshakeSignatureValid, rustls::Error> {
        // By the bare key: the library reads no certificate of version 1, which `openssl x509 -req` makes.
        let key = parsed(server)?.tbs_certificate.subject_pki.raw.into();
        crypto::verify_tls13_signature_with_raw_key(message, &key, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
