//! A request means one thing or is refused: repeated keys and names, cursors, tags that a proxy has changed.

use serde_json::{Value, json};

use crate::support::TestServer;
use crate::test_ledger::check_log;

#[tokio::test(flavor = "multi_thread")]
async fn key_without_conditions_may_repeat_in_a_transaction() {
    let server = TestServer::start().await;
    let level = server.node.base().format_level();
    let put = |key, value| json!({ "put": { "key": key, "value": value } });
    let body = json!({ "operations": [
        put("a", "1"), put("b", "1"), { "delete": { "key": "a" } }, put("a", "2"), { "delete": { "key": "b" } },
        { "put": { "key": "c", "value": "1", "if_absent": true } },
    ] });
    let written = server.post("/v1/transactions", &body).await.json();
    let first = written["entries"][0]["index"].as_u64().unwrap();
    assert_eq!(server.get("/v1/keys/a").await.text(), "2");
    server.get("/v1/keys/b").await.problem(404, "deleted");
    server.get(&format!("/v1/keys/a?at={}", first + 1)).await.problem(404, "not_found");
    let history = server.get("/v1/keys/a/history").await.json();
    let indexes: Vec<&Value> =
        history["versions"].as_array().unwrap().iter().map(|version| &version["index"]).collect();
    assert_eq!(indexes, [first + 3, first + 2, first].map(Value::from).each_ref());
    check_log(&server.node, first + 6).await;
    // The node verifies each answer before it sends it.
    let latest = server.get("/v1/answer?proves=latest&key=a").await;
    assert_eq!(latest.header("scribe-index"), Some((first + 3).to_string().as_str()));
    assert_eq!(server.get("/v1/answer?proves=history&key=a").await.status, 200);
    for (index, status) in [(first, 412), (first + 3, 201)] {
        let tag = format!("\"{index}\"");
        assert_eq!(
            server.send("PUT", "/v1/keys/a", &[("if-match", &tag)], Some(b"3")).await.status,
            status
        );
    }
    assert_eq!(
        server.node.base().format_level(),
        level,
        "released programs read such a transaction"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn name_of_metadata_is_given_once() {
    let server = TestServer::start().await;
    let body =
        br#"{"operations":[{"put":{"key":"a","value":"1","metadata":{"by":"x","by":"y"}}}]}"#;
    let refused = server.send("POST", "/v1/transactions", &[], Some(body)).await;
    assert!(refused.problem(400, "bad_request")["detail"].as_str().unwrap().contains("twice"));
}

#[tokio::test(flavor = "multi_thread")]
async fn cursor_belongs_to_its_key_or_prefix() {
    let server = TestServer::start().await;
    for (key, value) in [("a%2F1", b"x"), ("a%2F1", b"y"), ("a%2F2", b"x"), ("b%2F1", b"x")] {
        server.must_put(key, value).await;
    }
    for (own, others) in [
        ("/v1/keys/a%2F1/history?", &["/v1/keys/b%2F1/history?"][..]),
        ("/v1/keys?prefix=a/&", &["/v1/keys?", "/v1/keys?prefix=a&", "/v1/keys?prefix=b/&"]),
    ] {
        let page = server.get(&format!("{own}limit=1")).await.json();
        let cursor = page["next"].as_str().unwrap();
        assert_eq!(server.get(&format!("{own}cursor={cursor}")).await.status, 200);
        for other in others {
            server.get(&format!("{other}cursor={cursor}")).await.problem(400, "invalid_argument");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_leave_out_no_key_that_lies_close_behind_another() {
    let server = TestServer::start().await;
    let keys = ["a", "a%00", "a%00%00", "a%00%01", "a%01", "b"];
    let mut written = Vec::new();
    for key in keys {
        written.push(server.must_put(key, b"x").await);
    }
    let (mut listed, mut target) = (Vec::new(), Some("/v1/keys?limit=1".to_owned()));
    while let Some(next) = target {
        let page = server.get(&next).await.json();
        listed.push(page["keys"][0]["index"].as_u64().unwrap());
        target = page["next"].as_str().map(|cursor| format!("/v1/keys?limit=1&cursor={cursor}"));
    }
    assert_eq!(listed, written);
}

#[tokio::test(flavor = "multi_thread")]
async fn tag_that_a_compressing_proxy_changed_names_the_same_version() {
    let server = TestServer::start().await;
    for form in ["W/\"N\"", "\"N-gzip\""] {
        let tag = form.replace('N', &server.must_put("a", b"old").await.to_string());
        let unchanged = server.send("GET", "/v1/keys/a", &[("if-none-match", &tag)], None).await;
        assert_eq!(unchanged.status, 304, "{tag}");
        for status in [201, 412] {
            let reply = server.send("PUT", "/v1/keys/a", &[("if-match", &tag)], Some(b"new")).await;
            assert_eq!(reply.status, status, "{tag}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn write_ignores_no_range_and_no_condition() {
    let server = TestServer::start().await;
    let transaction = r#"{"operations":[{"put":{"key":"a","value":"1"}}]}"#;
    for (method, target, header, body) in [
        ("PUT", "/v1/keys/a", ("Content-Range", "bytes 6-9/10"), "tail"),
        ("PUT", "/v1/keys/a", ("Content-Range", "bytes 0-3/10"), "head"),
        ("POST", "/v1/streams/a", ("If-Match", "\"1\""), "event"),
        ("POST", "/v1/transactions", ("If-Match", "\"1\""), transaction),
        ("POST", "/v1/entries", ("If-None-Match", "*"), r#"{"key":"a","value":"1"}"#),
    ] {
        let reply = server.send(method, target, &[header], Some(body.as_bytes())).await;
        reply.problem(400, "invalid_argument");
    }
    assert_eq!(server.get("/v1/keys/a").await.status, 404);
    let whole = [("Content-Range", "bytes 0-2/3")];
    assert_eq!(server.send("PUT", "/v1/keys/a", &whole, Some(b"all")).await.status, 201);
}
