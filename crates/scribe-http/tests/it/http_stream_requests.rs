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
async fn equal_requests_all_count_unless_they_are_known_to_be_retries() {
    let server = TestServer::start().await;
    for event in ["grant", "revoke", "grant"] {
        ok(post(&server, "default", &[], event.as_bytes()).await);
        ok(post(&server, "by-body?keep_repeats=false", &[], event.as_bytes()).await);
        ok(post(&server, "named", &[("idempotency-key", event)], event.as_bytes()).await);
        let list = format!(r#"{{"kind":"EventList","items":[{{"auditID":"{event}"}}]}}"#) + "\n";
        ok(post(&server, "k8s", &[], list.as_bytes()).await);
        ok(post(&server, "all-k8s?keep_repeats=true", &[], list.as_bytes()).await);
    }
    let streams = ["default", "by-body", "named", "k8s", "all-k8s"];
    assert_eq!(streams.map(|key| stored(&server.node, key).len()), [3, 2, 2, 2, 3]);
    assert_metric(&server, "scribe_stream_repeats_dropped_total 2").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn request_that_cannot_be_retried_is_admitted_whole_or_appends_nothing() {
    let cluster = crate::test_cluster::TestCluster::new(3).await;
    let limited = Principal {
        write: vec!["s".to_owned()],
        write_bytes_per_day: Some(1_500_000),
        ..named("shipper")
    };
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    let token = admit(cluster.node(leader), 1, limited).await.1;
    let server = TestServer::over(cluster.node(follower)).await;
    let bearer = format!("Bearer {}", token.reveal());
    // Each event costs over 256 bytes, and 1,024 make a part.
    for (events, status, in_all) in [(6_000, 429, 0), (3_000, 200, 3_000), (3_000, 429, 3_000)] {
        let body = "event\n".repeat(events);
        let reply = post(&server, "s", &[("authorization", &bearer)], body.as_bytes()).await;
        assert_eq!(reply.status, status, "{}", reply.text());
        assert_eq!(stored(cluster.node(leader), "s").len(), in_all, "{}", reply.text());
    }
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
