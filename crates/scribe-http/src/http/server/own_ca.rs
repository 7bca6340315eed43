//! A certificate without homework: `http_tls_cert = "auto"`.
//!
//! The node makes a CA beside its keys, once, and with it a certificate for its addresses at each start, at each reload, and 30
//! days before it ends.
//! Clients know the CA by its fingerprint, which `scribe access add --url` prints, or by the file.
//!
//! ```text
//! <key dir>/http-ca.pem  http-ca.key     the CA; keep it, or clients must be told a new fingerprint
//! <key dir>/http.pem     http.key        the certificate in use
//! ```

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, SanType,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use scribe_client::wire::HexHash;

use crate::cluster::peer::PkiError;
use crate::cluster::peer::certificates::{fingerprint_of_pem, ia5, named, new_key, serial, valid};
use crate::keys::KeyError;
use crate::keys::{put_private, read_private};
use crate::limits;
use crate::world::World;

/// File with the CA's certificate, which is no secret: clients may trust it by `--cacert`.
pub const CA_FILE: &str = "http-ca.pem";
const CA_KEY_FILE: &str = "http-ca.key";
const CERTIFICATE_FILE: &str = "http.pem";
const KEY_FILE: &str = "http.key";

const CA_VALIDITY: Duration = Duration::from_secs(30 * 365 * 24 * 60 * 60);
/// Apple's systems refuse certificates that are valid for more than 825 days.
const VALIDITY: Duration = Duration::from_secs(800 * 24 * 60 * 60);

/// Why there is no certificate.
#[derive(Debug, thiserror::Error)]
pub enum OwnCaError {
    /// A file of the key directory cannot be read or written.
    #[error(transparent)]
    File(#[from] KeyError),
    /// A certificate cannot be made or read.
    #[error(transparent)]
    Certificate(#[from] PkiError),
}

/// The CA of one node for its clients.
#[derive(Debug)]
pub struct OwnCa {
    key_dir: PathBuf,
    names: Vec<String>,
    fingerprint: HexHash,
}

impl OwnCa {
    /// Opens or makes the CA in a key directory, for certificates with these host names and IP addresses.
    ///
    /// # Errors
    /// Only half of the CA is there, or the system refuses.
    pub fn open(key_dir: &Path, names: Vec<String>, world: &World) -> Result<OwnCa, OwnCaError> {
        let path = key_dir.join(CA_FILE);
        let certificate = match read_private(&path, limits::PEM_LENGTH_MAX)? {
            Some(certificate) => certificate,
            None => {
                let (certificate, key) = make_ca(world)?;
                // Crash here: a key without a certificate, which the next start replaces.
                put_private(&key_dir.join(CA_KEY_FILE), key.as_bytes())?;
                put_private(&path, certificate.as_bytes())?;
                certificate
            }
        };
        let fingerprint = HexHash(fingerprint_of_pem(&certificate)?);
        Ok(OwnCa { key_dir: key_dir.to_owned(), names, fingerprint })
    }

    /// SHA-256 of the CA's certificate.
    pub fn fingerprint(&self) -> HexHash {
        self.fingerprint
    }

    /// Makes a new certificate and its key; returns their files.
    ///
    /// # Errors
    /// As [`OwnCa::open`].
    pub fn issue(&self, world: &World) -> Result<(PathBuf, PathBuf), OwnCaError> {
        let read = |name| read_private(&self.key_dir.join(name), limits::PEM_LENGTH_MAX);
        let ca_pem = read(CA_FILE)?.unwrap_or_default();
        let malformed = |error: rcgen::Error| PkiError::Malformed {
            what: "CA of the HTTP API",
            text: error.to_string(),
        };
        let ca_key =
            KeyPair::from_pem(&read(CA_KEY_FILE)?.unwrap_or_default()).map_err(malformed)?;
        let ca = CertificateDer::from_pem_slice(ca_pem.as_bytes()).map_err(|error| {
            PkiError::Malformed { what: "CA of the HTTP API", text: error.to_string() }
        })?;
        let issuer = Issuer::from_ca_cert_der(&ca, ca_key).map_err(malformed)?;
        let key = new_key()?;
        let mut params = CertificateParams::default();
        params.distinguished_name = named("scribe node");
        params.subject_alt_names =
            self.names.iter().map(|name| alternative(name)).collect::<Result<_, _>>()?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        valid(&mut params, world.now_ms(), VALIDITY)?;
        params.serial_number = Some(serial(world));
        let certificate = params.signed_by(&key, &issuer).map_err(PkiError::from)?;
        let (path, key_path) = (self.key_dir.join(CERTIFICATE_FILE), self.key_dir.join(KEY_FILE));
        // Crash here: key and certificate do not match. The next start makes both again.
        put_private(&key_path, key.serialize_pem().as_bytes())?;
        // Clients that know only the fingerprint need the CA's certificate, too.
        put_private(&path, format!("{}{ca_pem}", certificate.pem()).as_bytes())?;
        Ok((path, key_path))
    }
}

fn make_ca(world: &World) -> Result<(String, String), PkiError> {
    let key = new_key()?;
    let mut params = CertificateParams::default();
    params.distinguished_name = named("scribe node, for its clients");
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    valid(&mut params, world.now_ms(), CA_VALIDITY)?;
    params.serial_number = Some(serial(world));
    let certificate = params.self_signed(&key)?;
    Ok((certificate.pem(), key.serialize_pem()))
}

fn alternative(name: &str) -> Result<SanType, PkiError> {
    match name.parse::<IpAddr>() {
        Ok(address) => Ok(SanType::IpAddress(address)),
        Err(_) => Ok(SanType::DnsName(ia5(name)?)),
    }
}
