//! A CA and a server certificate in temporary files.

use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::sync::Arc;

use rcgen::{CertificateParams, CertifiedIssuer, IsCa, KeyPair, SanType};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use scribe_client::Client;
use scribe_http::http::{HttpOptions, HttpTls, HttpTlsError};
use tempfile::TempDir;
use tokio::net::TcpStream;

use crate::support::TestServer;

/// A test CA, and a server's certificate and key.
pub struct Certificates {
    dir: TempDir,
    pub ca_pem: String,
}

impl Certificates {
    pub fn generate() -> Certificates {
        let mut certificates = Certificates { dir: TempDir::new().unwrap(), ca_pem: String::new() };
        certificates.renew();
        certificates
    }

    /// Makes a new CA and a new certificate in the same files.
    pub fn renew(&mut self) {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let ca = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
        let own = SanType::IpAddress(IpAddr::V4(Ipv4Addr::LOCALHOST));
        params.subject_alt_names.push(own);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &ca).unwrap();
        std::fs::write(self.certificate(), certificate.pem()).unwrap();
        std::fs::write(self.key(), key.serialize_pem()).unwrap();
        self.ca_pem = ca.pem();
    }

    pub fn certificate(&self) -> PathBuf {
        self.dir.path().join("cert.pem")
    }

    pub fn key(&self) -> PathBuf {
        self.dir.path().join("key.pem")
    }

    pub fn load(&self) -> Result<HttpTls, HttpTlsError> {
        HttpTls::load(&self.certificate(), &self.key())
    }

    pub async fn serve(&self) -> (TestServer, Arc<HttpTls>) {
        let tls = Arc::new(self.load().unwrap());
        let options = HttpOptions { tls: Some(Arc::clone(&tls)), ..HttpOptions::default() };
        (TestServer::start_with(options).await, tls)
    }

    /// A client that trusts this CA only.
    pub fn client(&self, server: &TestServer) -> Client {
        let url = format!("https://{}", server.addr);
        let builder = Client::builder(url).ca_pem(self.ca_pem.clone());
        builder.build().unwrap()
    }

    /// Opens a TLS connection with these versions and protocols.
    pub async fn connect(
        &self,
        server: &TestServer,
        versions: &[&'static rustls::SupportedProtocolVersion],
        protocols: &[&[u8]],
    ) -> std::io::Result<tokio_rustls::client::TlsStream<TcpStream>> {
        let mut roots = rustls::RootCertStore::empty();
        let ca = CertificateDer::from_pem_slice(self.ca_pem.as_bytes()).unwrap();
        roots.add(ca).unwrap();
        let provider = scribe_client::tls_provider();
        let mut config = rustls::ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(versions)
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        config.alpn_protocols = protocols.iter().map(|name| name.to_vec()).collect();
        let name = ServerName::try_from("localhost").unwrap();
        let stream = TcpStream::connect(server.addr).await.unwrap();
        tokio_rustls::TlsConnector::from(Arc::new(config)).connect(name, stream).await
    }
}
