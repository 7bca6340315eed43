//! TLS for clients: loads and renews the node's certificate, and limits the time of a handshake.
//!
//! Clients need no certificate: TLS proves the node's name and encrypts, but does not say who may write. TLS 1.3 and
//! 1.2, HTTP/1.1. Connections between nodes have their own rules, see [`crate::cluster::peer`].
//!
//! A client that speaks plain HTTP gets an answer in plain HTTP, which says so.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use parking_lot::RwLock;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use scribe_client::wire::{HexHash, MEDIA_PROBLEM};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::own_ca::{OwnCa, OwnCaError};
use crate::http::reply::error::ApiError;
use crate::limits;
use crate::world::World;
use crate::world::files::read_document;

/// Why a certificate and its key cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum HttpTlsError {
    /// A file cannot be read.
    #[error("cannot read the {what} `{}`: {source}", path.display())]
    Read {
        /// `certificate` or `private key`.
        what: &'static str,
        /// The file.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// A file is not PEM, or has no certificate or key.
    #[error("the {what} must be PEM: `{}` is not, {text}", path.display())]
    Malformed {
        /// `certificate` or `private key`.
        what: &'static str,
        /// The file.
        path: PathBuf,
        /// What is wrong.
        text: String,
    },
    /// The new certificate is not valid now, and the one in use is.
    #[error("a new certificate must be valid now: `{}` {text}", path.display())]
    NotValid {
        /// The file.
        path: PathBuf,
        /// Which date is wrong.
        text: String,
    },
    /// The node's own CA fails.
    #[error(transparent)]
    OwnCa(#[from] OwnCaError),
    /// The key does not belong to the certificate, or its kind is not supported.
    #[error(
        "certificate and private key must belong together: `{}` and `{}` do not, {text}",
        certificate.display(),
        key.display()
    )]
    Mismatch {
        /// The certificate's file.
        certificate: PathBuf,
        /// The key's file.
        key: PathBuf,
        /// The TLS library's error.
        text: String,
    },
}

/// How the load generator connects to a node over TLS.
#[derive(Clone)]
pub struct TlsTarget {
    connector: TlsConnector,
    name: ServerName<'static>,
}

impl fmt::Debug for TlsTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TlsTarget({:?})", self.name)
    }
}

impl TlsTarget {
    /// A node with this host name or IP address, trusted if a CA in `ca_pem` signed its certificate.
    ///
    /// # Errors
    /// A text for people: the PEM has no certificate, or the name is malformed.
    pub fn new(host: &str, ca_pem: &[u8]) -> Result<Self, String> {
        let config = scribe_client::trusting_pem(ca_pem).map_err(|error| error.to_string())?;
        let name = ServerName::try_from(host.to_owned()).map_err(|error| error.to_string())?;
        Ok(Self { connector: TlsConnector::from(Arc::new(config)), name })
    }

    /// Makes a TLS connection.
    ///
    /// # Errors
    /// The other side speaks no TLS, or is not trusted.
    pub async fn connect(
        &self,
        stream: TcpStream,
    ) -> io::Result<impl AsyncRead + AsyncWrite + Send + Unpin + use<>> {
        self.connector.connect(self.name.clone(), stream).await
    }
}

/// The certificate of the HTTP API.
pub struct HttpTls {
    certificate: PathBuf,
    key: PathBuf,
    current: RwLock<Arc<Material>>,
    own_ca: Option<OwnCa>,
}

struct Material {
    config: Arc<ServerConfig>,
    dates: Dates,
}

impl HttpTls {
    /// Reads a certificate chain, the node's own first, and its private key. Both are PEM.
    ///
    /// # Errors
    /// A file cannot be read or is not PEM, or the two do not belong together.
    pub fn load(certificate: &Path, key: &Path) -> Result<HttpTls, HttpTlsError> {
        let material = read(certificate, key)?;
        Ok(HttpTls {
            certificate: certificate.to_path_buf(),
            key: key.to_path_buf(),
            current: RwLock::new(Arc::new(material)),
            own_ca: None,
        })
    }

    /// Makes a certificate with a CA of the node's own.
    ///
    /// # Errors
    /// The CA cannot issue it.
    pub fn own(ca: OwnCa) -> Result<HttpTls, HttpTlsError> {
        let (certificate, key) = ca.issue(&World::real())?;
        Ok(HttpTls { own_ca: Some(ca), ..HttpTls::load(&certificate, &key)? })
    }

    /// Fingerprint of the node's own CA, by which clients know the node; `None` with a certificate of other origin.
    pub fn own_ca(&self) -> Option<HexHash> {
        self.own_ca.as_ref().map(OwnCa::fingerprint)
    }

    /// Reads the files again, or makes new ones with the node's own CA, for new connections. Open
    /// connections keep the old certificate.
    ///
    /// # Errors
    /// As [`HttpTls::load`], or the new certificate is not valid now and the old one is. Nothing changes then.
    pub fn reload(&self) -> Result<(), HttpTlsError> {
        if let Some(ca) = &self.own_ca {
            ca.issue(&World::real())?;
        }
        let material = read(&self.certificate, &self.key)?;
        material.dates.may_replace(&Dates::of(self), &self.certificate, World::real().now_ms())?;
        *self.current.write() = Arc::new(material);
        Ok(())
    }

    /// The earliest end of a certificate in the chain in use, in milliseconds since 1970.
    pub fn expires_ms(&self) -> u64 {
        Dates::of(self).expires_ms()
    }

    /// Makes a TLS connection with a client.
    ///
    /// # Errors
    /// The client speaks no TLS, does not trust the certificate, or takes longer than
    /// [`limits::HTTP_TLS_HANDSHAKE_TIMEOUT_MS`].
    pub(crate) async fn accept(&self, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        let acceptor = TlsAcceptor::from(Arc::clone(&self.current.read().config));
        let deadline = Duration::from_millis(limits::HTTP_TLS_HANDSHAKE_TIMEOUT_MS);
        let accepted = async {
            let mut first = [0];
            stream.peek(&mut first).await?;
            // A handshake begins with byte 0x16, a request with a letter.
            if first[0].is_ascii_alphabetic() {
                return Err(refuse_plain(stream).await);
            }
            acceptor.accept(stream).await
        };
        tokio::time::timeout(deadline, accepted).await.map_err(|_| io::ErrorKind::TimedOut)?
    }
}

impl fmt::Debug for HttpTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HttpTls").field("certificate", &self.certificate).finish_non_exhaustive()
    }
}

/// Tells a client in plain HTTP that this port speaks TLS. The caller limits the time.
async fn refuse_plain(mut stream: TcpStream) -> io::Error {
    let problem = ApiError::bad_request("this port speaks TLS, the request came in plain HTTP")
        .hint("use https:// in the URL")
        .into_problem();
    let body = serde_json::to_string(&problem).unwrap_or_default();
    let reply = format!(
        "HTTP/1.1 400 Bad Request\r\ncontent-type: {MEDIA_PROBLEM}\r\ncontent-length: {}\r\nconnection: close\r\n\
         cache-control: no-store\r\n\r\n{body}",
        body.len()
    );
    let told = async {
        stream.write_all(reply.as_bytes()).await?;
        stream.shutdown().await?;
        // Closing a socket with unread bytes sends a reset, which may overtake the answer.
        let mut discarded = [0_u8; 8_192];
        while stream.read(&mut discarded).await? > 0 {}
        Ok::<_, io::Error>(())
    };
    match told.await {
        Ok(()) => io::Error::other("the client spoke plain HTTP"),
        Err(error) => error,
    }
}

/// When the first certificate of a PEM file expires, in milliseconds since 1970.
///
/// # Errors
/// The file cannot be read, or has no certificate.
pub fn certificate_expires_ms(path: &Path) -> Result<u64, HttpTlsError> {
    Dates::read(path).map(|dates| dates.own.1)
}

/// When a chain of certificates begins and ends, in milliseconds since 1970.
#[derive(Debug, Clone, Copy)]
pub struct Dates {
    /// Of the node's own certificate.
    pub own: (u64, u64),
    /// The time in which all certificates of the chain are valid.
    chain: (u64, u64),
}

/// A certificate may begin this far in the future: the clock of its issuer may be ahead.
const EARLY_MS: u64 = 5 * 60 * 1_000;

impl Dates {
    /// The dates of the chain that a server currently presents.
    pub fn of(tls: &HttpTls) -> Dates {
        tls.current.read().dates
    }

    /// The dates of the chain in a PEM file.
    pub fn read(path: &Path) -> Result<Dates, HttpTlsError> {
        read_chain(path).map(|(_, dates)| dates)
    }

    /// The earliest expiry in the chain.
    pub fn expires_ms(&self) -> u64 {
        self.chain.1
    }

    /// Refuses the dates of the file at `path` if they are wrong now where those in use are right.
    pub fn may_replace(
        &self,
        in_use: &Dates,
        path: &Path,
        now_ms: u64,
    ) -> Result<(), HttpTlsError> {
        let wrong = |(begins_ms, expires_ms): (u64, u64)| {
            let shown = |ms: u64| {
                jiff::Timestamp::from_millisecond(ms as i64).unwrap_or(jiff::Timestamp::MAX)
            };
            let early =
                (begins_ms > now_ms + EARLY_MS).then(|| format!("begins at {}", shown(begins_ms)));
            early.or_else(|| {
                (expires_ms < now_ms).then(|| format!("expired at {}", shown(expires_ms)))
            })
        };
        // Apart, because clients may not need every certificate of a chain.
        for (new, old, which) in
            [(self.own, in_use.own, ""), (self.chain, in_use.chain, "has a CA that ")]
        {
            if let (Some(text), None) = (wrong(new), wrong(old)) {
                return Err(HttpTlsError::NotValid {
                    path: path.to_path_buf(),
                    text: format!("{which}{text}"),
                });
            }
        }
        Ok(())
    }
}

const CERTIFICATE: &str = "certificate";
const KEY: &str = "private key";

fn malformed(what: &'static str, path: &Path, text: String) -> HttpTlsError {
    HttpTlsError::Malformed { what, path: path.to_path_buf(), text }
}

/// The certificates of a file, and their dates.
fn read_chain(path: &Path) -> Result<(Vec<CertificateDer<'static>>, Dates), HttpTlsError> {
    let pem = read_file(CERTIFICATE, path)?;
    let chain = CertificateDer::pem_slice_iter(&pem)
        .collect::<Result<Vec<_>, _>>()
        .map_err(|error| malformed(CERTIFICATE, path, error.to_string()))?;
    let Some(first) = chain.first() else {
        let text = "it holds no certificate".to_owned();
        return Err(malformed(CERTIFICATE, path, text));
    };
    let validity = |certificate: &CertificateDer<'_>| {
        let (_, parsed) = x509_parser::parse_x509_certificate(certificate)
            .map_err(|error| malformed(CERTIFICATE, path, error.to_string()))?;
        let ms = |seconds: i64| u64::try_from(seconds).unwrap_or(0).saturating_mul(1_000);
        let validity = parsed.validity();
        Ok::<_, HttpTlsError>((
            ms(validity.not_before.timestamp()),
            ms(validity.not_after.timestamp()),
        ))
    };
    let own = validity(first)?;
    // Clients check a further certificate that this library cannot read.
    let all =
        chain.iter().flat_map(validity).fold(own, |all, one| (all.0.max(one.0), all.1.min(one.1)));
    Ok((chain, Dates { own, chain: all }))
}

fn read(certificate: &Path, key: &Path) -> Result<Material, HttpTlsError> {
    let (chain, dates) = read_chain(certificate)?;
    let private_key = PrivateKeyDer::from_pem_slice(&read_file(KEY, key)?)
        .map_err(|error| malformed(KEY, key, error.to_string()))?;
    let mismatch = |error: rustls::Error| HttpTlsError::Mismatch {
        certificate: certificate.to_path_buf(),
        key: key.to_path_buf(),
        text: error.to_string(),
    };
    let provider = scribe_client::tls_provider();
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13, &rustls::version::TLS12])
        .map_err(mismatch)?
        .with_no_client_auth()
        .with_single_cert(chain, private_key)
        .map_err(mismatch)?;
    // A client that offers only HTTP/2 is refused in the handshake, and can say why.
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Material { config: Arc::new(config), dates })
}

/// Reads a file of at most [`limits::PEM_LENGTH_MAX`] bytes.
fn read_file(what: &'static str, path: &Path) -> Result<Vec<u8>, HttpTlsError> {
    read_document(path, limits::PEM_LENGTH_MAX)
        .map(|document| document.bytes)
        .map_err(|source| HttpTlsError::Read { what, path: path.to_path_buf(), source })
}
