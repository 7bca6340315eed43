//! HTTPS: trust, handshakes, and a certificate that is replaced under open connections.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use futures::stream::BoxStream;
use scribe_client::wire::WatchEvent;
use scribe_client::{Client, Error, TransportError};
use scribe_http::http::HttpTlsError;
use scribe_http::http::options::HttpOptions;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::support::{TestServer, VALUE_LENGTH_MAX};
use crate::test_certificates::Certificates;

const BOTH: &[&rustls::SupportedProtocolVersion] =
    &[&rustls::version::TLS13, &rustls::version::TLS12];

async fn next_value(events: &mut BoxStream<'static, Result<WatchEvent, Error>>) -> Option<String> {
    loop {
        if let WatchEvent::Entry(entry) = events.next().await.unwrap().unwrap() {
            return entry.value;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn api_works_over_tls() {
    let certificates = Certificates::generate();
    let (server, _) = certificates.serve().await;
    let client = certificates.client(&server);
    let mut events = client.watch().from(1).prefix("k").open().await.unwrap();
    let value: Vec<u8> = (0..VALUE_LENGTH_MAX).map(|n| (n % 251) as u8).collect();
    let appended = client.put("k", value.clone()).send().await.unwrap();
    let read = client.get("k").send().await.unwrap().unwrap();
    assert_eq!(read.bytes, value);
    let event = loop {
        if let WatchEvent::Entry(entry) = events.next().await.unwrap().unwrap() {
            break entry;
        }
    };
    assert_eq!(event.index, appended.index);
    let receipt = client.receipt("k").send().await.unwrap();
    assert_eq!(receipt.index.get(), appended.index);
    drop(events);
    let started = Instant::now();
    drop(server);
    assert!(started.elapsed() < Duration::from_secs(5), "idle connections end at once");
}

#[tokio::test(flavor = "multi_thread")]
async fn client_refuses_a_certificate_of_an_unknown_ca() {
    let (certificates, others) = (Certificates::generate(), Certificates::generate());
    let (server, _) = certificates.serve().await;
    let url = format!("https://{}", server.addr);
    for client in [others.client(&server), Client::new(url).unwrap()] {
        let started = Instant::now();
        let error = client.put("k", "v").send().await.unwrap_err();
        let disbelieved = Error::Transport(TransportError::Certificate(String::new()));
        assert_eq!(std::mem::discriminant(&error), std::mem::discriminant(&disbelieved));
        assert!(error.to_string().contains("certificate"), "{error}");
        assert!(started.elapsed() < Duration::from_secs(5), "it was not repeated");
    }
    // A client without TLS gets an answer that names https.
    let mut plain = server.connect().await;
    plain.write(b"GET /health/live HTTP/1.1\r\nhost: x\r\n\r\n").await;
    let mut answer = Vec::new();
    let _ = plain.stream.read_to_end(&mut answer).await;
    let answer = String::from_utf8(answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 400 "), "{answer}");
    let plain = Client::new(format!("http://{}", server.addr)).unwrap();
    let started = Instant::now();
    // The client can read the answer although the server does not read the body.
    let error = plain.put("k", vec![0; VALUE_LENGTH_MAX]).send().await.unwrap_err();
    assert_eq!(error.code(), Some(scribe_client::ErrorCode::BadRequest), "{error}");
    assert!(error.to_string().contains("https://"), "{error}");
    assert!(started.elapsed() < Duration::from_secs(5), "it was not repeated");
    let client = certificates.client(&server);
    assert_eq!(client.health().await.unwrap().status, "ok");
}

#[tokio::test(flavor = "multi_thread")]
async fn tls_1_2_is_served_and_http_2_is_not() {
    let certificates = Certificates::generate();
    let (server, _) = certificates.serve().await;
    for (versions, protocols) in
        [(&BOTH[1..], &[&b"http/1.1"[..]][..]), (BOTH, &[]), (BOTH, &[&b"h2"[..], b"http/1.1"])]
    {
        let stream = certificates.connect(&server, versions, protocols).await;
        let mut stream = stream.unwrap();
        stream
            .write_all(b"GET /health/live HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n")
            .await
            .unwrap();
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).await.unwrap();
        assert!(answer.starts_with(b"HTTP/1.1 200 "), "{versions:?}");
    }
    assert!(certificates.connect(&server, BOTH, &[b"h2"]).await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn expiry_of_certificates_is_a_metric() {
    let certificates = Certificates::generate();
    let tls = Arc::new(certificates.load().unwrap());
    let expires_s = tls.expires_ms() / 1_000;
    let from_file = scribe_http::http::certificate_expires_ms(&certificates.certificate()).unwrap();
    assert_eq!(from_file / 1_000, expires_s);
    let options = HttpOptions {
        tls: Some(tls),
        node_certificate_expires_ms: Arc::new(1_900_000_000_123.into()),
        ..HttpOptions::default()
    };
    let server = TestServer::start_with(options).await;
    let mut stream = certificates.connect(&server, BOTH, &[]).await.unwrap();
    stream
        .write_all(b"GET /metrics HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n")
        .await
        .unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    let name = "scribe_certificate_expires_timestamp_seconds";
    for line in [
        format!("{name}{{certificate=\"node\"}} 1900000000"),
        format!("{name}{{certificate=\"http\"}} {expires_s}"),
    ] {
        assert!(answer.lines().any(|found| found == line), "{line}\n{answer}");
    }
    let plain = TestServer::start().await;
    assert!(!plain.get("/metrics").await.text().contains(name));
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_handshake_is_closed() {
    let certificates = Certificates::generate();
    let (server, _) = certificates.serve().await;
    let started = Instant::now();
    let mut silent = server.connect().await;
    let mut begun = server.connect().await;
    // A handshake record without its body.
    begun.write(&[0x16, 0x03, 0x01, 0x02, 0x00]).await;
    let closed = async { tokio::join!(silent.closes(), begun.closes()) };
    let closed = tokio::time::timeout(Duration::from_secs(15), closed).await;
    assert_eq!(closed.unwrap(), (true, true));
    assert!(started.elapsed() >= Duration::from_secs(4));
    // An open handshake does not delay the stop.
    let _silent = server.connect().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reloaded_certificate_closes_no_connection() {
    let mut certificates = Certificates::generate();
    let (server, tls) = certificates.serve().await;
    let old = certificates.client(&server);
    let mut events = old.watch().from(1).prefix("k").open().await.unwrap();
    old.put("k", "before").send().await.unwrap();
    assert_eq!(next_value(&mut events).await.as_deref(), Some("before"));
    certificates.renew();
    tls.reload().unwrap();
    let new = certificates.client(&server);
    new.put("k", "after").send().await.unwrap();
    // The watch kept its connection: a new one would see an unknown certificate.
    assert_eq!(next_value(&mut events).await.as_deref(), Some("after"));

    let others = Certificates::generate();
    std::fs::copy(others.key(), certificates.key()).unwrap();
    let error = tls.reload().unwrap_err();
    assert!(matches!(error, HttpTlsError::Mismatch { .. }), "{error}");
    std::fs::write(certificates.certificate(), "nothing").unwrap();
    assert!(matches!(tls.reload(), Err(HttpTlsError::Malformed { .. })));
    std::fs::remove_file(certificates.key()).unwrap();
    assert!(tls.reload().is_err());
    assert!(certificates.load().is_err());
    let fresh = certificates.client(&server);
    let read = fresh.get("k").send().await.unwrap().unwrap();
    assert_eq!(read.bytes, "after");
    drop(events);
}
