//! What writers, auditors and readers of a few keys get beside values.

use scribe_client::wire::Principal;
use serde_json::json;

use crate::access::send;
use crate::access_support::{admit, below_orders, named};
use crate::support::{TestServer, request};

#[tokio::test(flavor = "multi_thread")]
async fn author_gets_the_receipts_of_its_own_entries_and_no_others() {
    let server = TestServer::start().await;
    let writes = |name| Principal { read: Vec::new(), ..below_orders(name) };
    let (_, sensor) = admit(&server.node, 1, writes("sensor")).await;
    let (_, other) = admit(&server.node, 2, writes("other")).await;
    let path = "/v1/keys/orders%2F1";
    let mut indexes = Vec::new();
    for (token, method, body) in
        [(&sensor, "PUT", Some("1")), (&sensor, "DELETE", None), (&other, "PUT", Some("2"))]
    {
        indexes.push(send(&server, Some(token), method, path, body).await.json()["index"].clone());
    }
    let mut refusals = Vec::new();
    for (key, index, status) in [
        ("orders/1", &indexes[0], 200),
        ("orders/1", &indexes[1], 200),
        ("orders/1", &indexes[2], 403),
        ("orders/1", &json!(0), 403),
        ("orders/2", &indexes[0], 403),
    ] {
        let target = format!("/v1/keys/{}/receipt?index={index}", key.replace('/', "%2F"));
        let one = send(&server, Some(&sensor), "GET", &target, None).await;
        let body = json!({ "entries": [{ "key": key, "index": index }] }).to_string();
        let many = send(&server, Some(&sensor), "POST", "/v1/receipts", Some(&body)).await;
        assert_eq!((one.status, many.status), (status, status), "{target}: {}", one.text());
        match status {
            200 => assert!(many.json()["receipts"][0]["receipt"].is_string(), "{}", many.text()),
            _ => refusals.push(one.json()["detail"].clone()),
        }
    }
    assert_eq!(refusals[0], refusals[1], "a refusal does not tell whether the key is at the index");
    // Which version is the newest, and the value, are for readers.
    for target in [format!("{path}/receipt"), format!("{path}?index={}", indexes[0])] {
        send(&server, Some(&sensor), "GET", &target, None).await.problem(403, "forbidden");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn history_names_authors_and_tells_an_auditor_nothing_of_values() {
    let server = TestServer::start().await;
    server.must_put("orders%2F1", b"open").await;
    let (id, shop) = admit(&server.node, 1, below_orders("shop")).await;
    let (_, auditor) = admit(&server.node, 2, Principal { audit: true, ..named("auditor") }).await;
    send(&server, Some(&shop), "PUT", "/v1/keys/orders%2F1", Some("\"paid\"")).await;
    let history = "/v1/keys/orders%2F1/history";
    for (token, length, content_type, redacted) in [
        (&shop, 6, json!("application/json"), json!(null)),
        (&auditor, 0, json!(null), json!(true)),
    ] {
        let versions = send(&server, Some(token), "GET", history, None).await.json();
        let (newest, first) = (&versions["versions"][0], &versions["versions"][1]);
        assert_eq!((&newest["author"], &first["author"]), (&json!(format!("p{id}")), &json!(null)));
        assert_eq!(newest["value_length"], length);
        assert_eq!((&newest["content_type"], &newest["redacted"]), (&content_type, &redacted));
    }
    let list = send(&server, Some(&auditor), "GET", "/v1/keys?details=true", None).await.json();
    let key = &list["keys"][0];
    assert!(key["key"] == "orders/1" && key["timestamp_ms"].is_u64(), "{list}");
    assert!(key["value_length"].is_null() && key["content_type"].is_null(), "{list}");
}

#[tokio::test(flavor = "multi_thread")]
async fn state_entry_needs_the_permission_to_see_all_names() {
    let server = TestServer::start().await;
    assert_eq!(server.get("/v1/answer?proves=latest&key=a").await.status, 200);
    let state = format!("/v1/entries/{}?raw=true", server.node.base().applied_size().get() - 1);
    let (_, shop) = admit(&server.node, 1, below_orders("shop")).await;
    let (_, auditor) = admit(&server.node, 2, Principal { audit: true, ..named("auditor") }).await;
    send(&server, Some(&shop), "GET", &state, None).await.problem(403, "forbidden");
    assert_eq!(send(&server, Some(&auditor), "GET", &state, None).await.json()["kind"], "system");
}

#[tokio::test(flavor = "multi_thread")]
async fn path_that_the_table_of_routes_lacks_reaches_no_handler() {
    let server = TestServer::start().await;
    admit(&server.node, 1, below_orders("shop")).await;
    for target in ["/v1/cluster/members//promote", "/v1/cluster/members//replace"] {
        send(&server, None, "POST", target, Some("{}")).await.problem(404, "no_such_path");
    }
    send(&server, None, "PUT", "/v1/ledger", Some("{}")).await.problem(405, "method_not_allowed");
}

#[tokio::test(flavor = "multi_thread")]
async fn permission_to_one_key_watches_that_key_alone() {
    let server = TestServer::start().await;
    server.must_put("config2", b"hidden").await;
    server.must_put("config", b"shown").await;
    let (_, app) =
        admit(&server.node, 1, Principal { read: vec!["config".to_owned()], ..named("app") }).await;
    for (query, status) in
        [("key=config2", 403), ("prefix=config", 403), ("key=config&prefix=c", 400)]
    {
        let reply = send(&server, Some(&app), "GET", &format!("/v1/watch?{query}"), None).await;
        assert_eq!(reply.status, status, "{query}");
    }
    let bearer = format!("Bearer {}", app.reveal());
    let headers = [("authorization", bearer.as_str())];
    let mut watch = server.connect().await;
    watch.write(&request("GET", "/v1/watch?from=0&key=config", &headers, None)).await;
    assert_eq!(watch.head().await.status, 200);
    let events = String::from_utf8(watch.read_until(b"shown").await.unwrap()).unwrap();
    assert_eq!(events.matches("event: entry").count(), 1, "{events}");
}
