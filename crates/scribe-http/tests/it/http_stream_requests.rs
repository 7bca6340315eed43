//! Retried, equal and refused requests of a stream: no event is lost in silence.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use scribe_client::wire::Principal;

use crate::access_support::{admit, named};
use crate::stream_support::{assert_metric, ok, post, stored};
use crate::support::TestServer;

#[tokio::test(flavor = "multi_thread")]
async fn retry_of_a_batch_that_an_older_node_misread_is_appended() {
    let server = TestServer::start().await;
    let (name, body) = (("idempotency-key", "k"), br#"[{"a":NaN},{}]"#);
    ok(post(&server, "s", &[name, ("content-type", "application/x-ndjson")], body).await);
    assert_eq!(ok(post(&server, "s", &[name], body).await)["events"], 2);
    assert_eq!(ok(post(&server, "s", &[name], body).await)["replayed"], 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn equal_requests_all_count_if_the_sender_asks() {
    let server = TestServer::start().await;
    for event in ["grant", "revoke", "grant"] {
        ok(post(&server, "default", &[], event.as_bytes()).await);
        ok(post(&server, "all?keep_repeats=true", &[], event.as_bytes()).await);
        ok(post(
            &server,
            "named?keep_repeats=true",
            &[("idempotency-key", event)],
            event.as_bytes(),
        )
        .await);
    }
    assert_eq!(["default", "all", "named"].map(|key| stored(&server.node, key).len()), [2, 3, 2]);
    assert_metric(&server, "scribe_stream_repeats_dropped_total 1").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn basic_carries_a_token_and_each_refusal_is_counted() {
    let server = TestServer::start().await;
    let writer = Principal { write: vec!["s".to_owned()], status: true, ..named("shipper") };
    let (_, token) = admit(&server.node, 1, writer).await;
    let basic =
        |pair: &str| format!("Basic {}", BASE64_STANDARD.encode(pair.replace('T', token.reveal())));
    for (pair, key, status) in
        [("any:T", "s", 200), ("T:", "s", 200), ("any:T", "t", 403), ("any:x", "s", 401)]
    {
        assert_eq!(
            post(&server, key, &[("authorization", &basic(pair))], b"{}").await.status,
            status
        );
    }
    let right = basic(":T");
    let of_a_page = [
        ("authorization", &*right),
        ("origin", "https://example.com"),
        ("sec-fetch-site", "cross-site"),
    ];
    post(&server, "s", &of_a_page, b"{}").await.problem(401, "unauthorized");
    let metrics = server.send("GET", "/metrics", &of_a_page[..1], None).await.text();
    for (status, count) in [(401, 2), (403, 1), (413, 0)] {
        let line = format!("scribe_stream_requests_refused_total{{status=\"{status}\"}} {count}\n");
        assert!(metrics.contains(&line), "{line}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn brackets_that_never_close_are_not_read_again_for_each_line() {
    let server = TestServer::start().await;
    let elements: Vec<_> = (0..20_000).map(|n| format!(r#"{{"{n}":[1,{{"{n}":1}}"#)).collect();
    for (body, events) in [("[\n".repeat(200_000), 1), (format!("[{}", elements.join(",")), 2)] {
        assert_eq!(ok(post(&server, "s", &[], body.as_bytes()).await)["events"], events);
    }
}
