//! Reloading of certificates, and certificates that sign themselves.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};
use scribe_client::Client;
use scribe_http::http::HttpTls;
use scribe_http::http::options::HttpOptions;

use crate::support::TestServer;

const VALID: (i32, i32) = (2000, 2200);

const EXPIRED: (i32, i32) = (2000, 2001);

/// Writes `cert.pem` and `key.pem` as `openssl req -x509` makes them, valid in these years. Returns the certificate.
fn self_signed(dir: &Path, name: &str, (from, to): (i32, i32)) -> String {
    let mut params = CertificateParams::new([name.to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    (params.not_before, params.not_after) = (date_time_ymd(from, 1, 1), date_time_ymd(to, 1, 1));
    let key = KeyPair::generate().unwrap();
    let pem = params.self_signed(&key).unwrap().pem();
    fs::write(dir.join("cert.pem"), &pem).unwrap();
    fs::write(dir.join("key.pem"), key.serialize_pem()).unwrap();
    pem
}

fn load(dir: &Path) -> HttpTls {
    HttpTls::load(&dir.join("cert.pem"), &dir.join("key.pem")).unwrap()
}

#[test]
fn reload_keeps_a_valid_certificate() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let expired = self_signed(dir, "localhost", EXPIRED);
    let tls = load(dir);
    let expired_ms = tls.expires_ms();
    self_signed(dir, "localhost", VALID);
    tls.reload().unwrap();
    let valid_ms = tls.expires_ms();
    let refused = |says: &str| {
        let error = tls.reload().unwrap_err().to_string();
        assert!(error.contains(says), "{error}");
        assert_eq!(tls.expires_ms(), valid_ms);
    };
    self_signed(dir, "localhost", EXPIRED);
    refused("expired at 2001-01-01");
    self_signed(dir, "localhost", (2199, 2201));
    refused("begins at 2199-01-01");
    fs::write(dir.join("cert.pem"), self_signed(dir, "localhost", VALID) + &expired).unwrap();
    refused("has a CA that expired at 2001-01-01");
    assert_eq!(
        load(dir).expires_ms(),
        expired_ms,
        "warnings and the metric follow the whole chain"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn client_trusts_the_very_certificate_that_it_was_given() {
    let dir = tempfile::tempdir().unwrap();
    let other = self_signed(dir.path(), "127.0.0.1", VALID);
    for (name, years, trusted, refusal) in [
        ("127.0.0.1", VALID, None, None),
        ("127.0.0.1", VALID, Some(other), Some("CaUsedAsEndEntity")),
        ("127.0.0.1", EXPIRED, None, Some("expired")),
        ("127.0.0.1", (2199, 2201), None, Some("not valid yet")),
        ("ledger.example", VALID, None, Some("not valid for name")),
    ] {
        let own = self_signed(dir.path(), name, years);
        let options =
            HttpOptions { tls: Some(Arc::new(load(dir.path()))), ..HttpOptions::default() };
        let server = TestServer::start_with(options).await;
        let client =
            Client::builder(format!("https://{}", server.addr)).ca_pem(trusted.unwrap_or(own));
        match (client.build().unwrap().ledger().await, refusal) {
            (Ok(_), None) => {}
            (Err(error), Some(says)) => assert!(error.to_string().contains(says), "{error}"),
            (found, _) => panic!("{name}, {years:?}: {found:?}"),
        }
    }
}
