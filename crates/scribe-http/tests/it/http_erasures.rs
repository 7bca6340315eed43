//! Erasures over HTTP: what each route shows afterwards, who may erase and see, and bad requests.

use scribe_client::wire::{AccessChange, Principal, Public};
use scribe_proof::{LeafIndex, Receipt};
use serde_json::{Value, json};

use crate::access::send;
use crate::access_support::{admit, below_orders, change, named};
use crate::erasure_support::wait_done;
use crate::order_support::{ERASURES, order};
use crate::support::{TestServer, request};
use crate::test_ledger::policy;

/// The events of a watch, each with its name, up to the first one that `is_last`.
async fn events(server: &TestServer, query: &str, is_last: &str) -> Vec<(String, Value)> {
    let mut connection = server.connect().await;
    connection.write(&request("GET", &format!("/v1/watch?{query}"), &[], None)).await;
    assert_eq!(connection.head().await.status, 200);
    let mut text = String::new();
    while !text.contains(is_last) {
        text += &String::from_utf8(connection.chunk().await.unwrap().unwrap()).unwrap();
    }
    let event = |text: &str| {
        let (name, data) = text.split_once("event: ")?.1.split_once("\ndata: ")?;
        Some((name.to_owned(), serde_json::from_str(data).unwrap()))
    };
    text.split("\n\n").filter_map(event).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn no_route_shows_an_erased_value_or_passes_it_off_as_empty() {
    let server = TestServer::start().await;
    let headers =
        [("content-type", "text/secret"), ("scribe-meta-a", "secret"), ("idempotency-key", "1")];
    let put = async || server.send("PUT", "/v1/keys/a", &headers, Some(b"secret")).await;
    let index = put().await.json()["index"].as_u64().unwrap();
    server.must_put("empty", b"").await;
    let by = order(&server, json!({ "action": "erase", "key": "a", "tombstones": false })).await;

    let tag = format!("\"{index}\"");
    for header in
        [("accept", "*/*"), ("if-none-match", &tag), ("range", "bytes=0-1"), ("scribe-prove", "0")]
    {
        for target in ["/v1/keys/a".to_owned(), format!("/v1/keys/a?index={index}")] {
            let problem = server.send("GET", &target, &[header], None).await.problem(410, "erased");
            assert_eq!((&problem["index"], &problem["erased_by"]), (&json!(index), &json!(by)));
        }
    }
    let head = server.send("HEAD", "/v1/keys/a", &[], None).await;
    assert_eq!((head.status, head.header("scribe-error")), (410, Some("erased")));

    let many = server.post("/v1/keys:get", &json!({ "keys": ["a", "empty"] })).await.json();
    assert_eq!(many["entries"][1]["entry"]["value"], "");
    assert!(many["entries"][1]["entry"]["erased_by"].is_null());
    let details = server.get("/v1/keys?details=true").await.json()["keys"][0].clone();
    assert!(details["value_length"].is_null(), "{details}");
    for shown in [
        server.get("/v1/keys/a/history").await.json()["versions"][0].clone(),
        server.get(&format!("/v1/entries/{index}?raw=true")).await.json(),
        server.get(&format!("/v1/entries?from={index}")).await.json()["entries"][0].clone(),
        server.get(&format!("/v1/entries?from={index}&raw=true")).await.json()["entries"][0]
            .clone(),
        many["entries"][0]["entry"].clone(),
        details,
    ] {
        assert_eq!((&shown["index"], &shown["erased_by"]), (&json!(index), &json!(by)));
        assert!(shown["value"].is_null() && shown["salt_base64"].is_null(), "{shown}");
        assert!(!shown.to_string().contains("secret") && shown["value_length"] != 6, "{shown}");
    }

    let many = server.post("/v1/receipts", &json!({ "entries": [{ "key": "a" }] })).await.json();
    let many = many["receipts"][0]["receipt"].as_str().unwrap().to_owned();
    for text in [server.get("/v1/keys/a/receipt").await.text(), many] {
        assert_eq!(Receipt::parse(&text).unwrap().opening, None);
    }
    let answer = server.get("/v1/answer?proves=latest&key=a").await.text();
    let policy = policy(&server.node);
    let question = scribe_proof::Question::latest(b"a");
    let found = scribe_proof::Answer::parse(&answer).unwrap().verify(&policy, &question, None);
    assert!(found.unwrap().entry.as_ref().unwrap().is_redacted());

    wait_done(&server.node, LeafIndex::new(by)).await;
    assert!(put().await.problem(410, "erased")["erased_by"].is_null());
    assert_eq!(
        server.get("/v1/keys/a/history").await.json()["versions"].as_array().unwrap().len(),
        1
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_names_erased_puts_and_erasures_and_older_clients_learn_how_far_they_are() {
    let server = TestServer::start().await;
    let index = server.must_put("a%2F1", b"secret").await;
    server.must_put("b", b"other").await;
    order(&server, json!({ "action": "erase", "key": "b" })).await;
    order(&server, json!({ "action": "hold", "prefix": "c/" })).await;
    let by =
        order(&server, json!({ "action": "erase", "start": "a", "end": "b", "tombstones": false }))
            .await;
    for query in ["from=0&prefix=a/", "from=0&key=a/1"] {
        let seen = events(&server, query, "event: progress").await;
        let names: Vec<&str> = seen.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(names, ["erased", "erasure", "progress"], "{seen:?}");
        assert_eq!((&seen[0].1["index"], &seen[0].1["erased_by"]), (&json!(index), &json!(by)));
        assert_eq!((&seen[1].1["index"], &seen[1].1["prefix"]), (&json!(by), &json!("a")));
        assert!(seen[2].1["index"].as_u64().unwrap() >= by);
    }
    let all = events(&server, "from=0", &format!("id: {by}-")).await;
    let name_of = |index: u64| &all.iter().find(|(_, data)| data["index"] == index).unwrap().0;
    assert_eq!([name_of(index), name_of(by)], ["erased", "entry"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_request_erases_nothing() {
    let server = TestServer::start().await;
    let index = server.must_put("a", b"kept").await;
    let other = server.must_put("b", b"kept").await;
    let hold =
        order(&server, json!({ "action": "hold", "key": "b", "reference": "case-88" })).await;
    let size = server.node.base().applied_size();
    let invalid = |body, says| (body, 400, "invalid_argument", says);
    let held = format!("{hold}");
    for (body, status, code, says) in [
        invalid(json!({ "action": "erase", "prefix": "" }), "whole ledger"),
        invalid(json!({ "action": "erase", "start": "" }), "whole ledger"),
        invalid(json!({ "action": "erase", "key": "", "dry_run": true }), "empty"),
        invalid(json!({ "action": "retain", "prefix": "", "age_ms": 1 }), "whole ledger"),
        invalid(json!({ "action": "erase" }), "needs `key`"),
        invalid(json!({ "action": "erase", "key": "a", "prefix": "a" }), "one of"),
        invalid(json!({ "action": "erase", "start": "b", "end": "a" }), "after its start"),
        invalid(json!({ "action": "erase", "key": "a", "indexes": [] }), "found none"),
        invalid(
            json!({ "action": "erase", "key": "a", "indexes": vec![index; 1_025] }),
            "found more",
        ),
        invalid(json!({ "action": "erase", "key": "a", "index": other }), ""),
        invalid(json!({ "action": "erase", "key": "a", "age_ms": 1_000 }), "found age_ms"),
        invalid(json!({ "action": "erase", "key": "a", "ground": "retention" }), "ground must be"),
        invalid(json!({ "action": "erase", "key": "a", "reference": "Ann Lee" }), "reference"),
        invalid(json!({ "action": "hold", "key": "a", "except_held": true }), "found except_held"),
        invalid(json!({ "action": "erase", "key": "a", "all_versions": true }), "found neither"),
        invalid(json!({ "action": "wipe", "key": "a" }), "action must be"),
        (json!({ "action": "erase", "key": "a", "index": null }), 400, "bad_request", "null"),
        (json!({ "action": "erase", "start": "a", "end": null }), 400, "bad_request", "null"),
        invalid(json!({ "action": "hold", "key": "" }), "empty"),
        (json!({ "action": "erase", "key": "a", "dryrun": true }), 400, "bad_request", "dryrun"),
        (json!({ "action": "erase", "key": "b" }), 409, "held", &held),
        (json!({ "action": "erase", "start": "a", "dry_run": true }), 409, "held", &held),
    ] {
        let problem = server.post(ERASURES, &body).await.problem(status, code);
        assert!(problem["detail"].as_str().unwrap().contains(says), "{body}: {problem}");
    }
    // On a ledger without authentication, a proxy's clients may not erase.
    let headers = [("content-type", "application/json"), ("x-forwarded-for", "192.0.2.1")];
    let body = json!({ "action": "erase", "key": "a" }).to_string();
    server
        .send("POST", ERASURES, &headers, Some(body.as_bytes()))
        .await
        .problem(401, "unauthorized");
    assert_eq!(server.node.base().applied_size(), size);
    assert_eq!(server.get("/v1/keys/a").await.text(), "kept");
}

#[tokio::test(flavor = "multi_thread")]
async fn principal_erases_and_sees_erasures_only_within_its_permissions() {
    let server = TestServer::start().await;
    for key in ["orders%2F1", "orders%2F2", "staff%2Fann"] {
        server.must_put(key, b"value").await;
    }
    let hidden = order(&server, json!({ "action": "erase", "key": "staff/ann" })).await;
    let (_, shop) = admit(&server.node, 1, below_orders("shop")).await;
    let (id, privacy) = admit(&server.node, 2, named("privacy")).await;
    let (_, auditor) = admit(&server.node, 3, Principal { audit: true, ..named("auditor") }).await;
    let set = |closed| vec![AccessChange::Ledger { closed, public: Public::Proofs }];
    change(&server.node, set(false)).await;
    order(&server, json!({ "action": "allow", "prefix": "orders/", "principal": id })).await;
    change(&server.node, set(true)).await;

    let post = async |token, body: Value| {
        send(&server, token, "POST", ERASURES, Some(&body.to_string())).await
    };
    let erase = json!({ "action": "erase", "key": "orders/1" });
    post(None, erase.clone()).await.problem(401, "unauthorized");
    for (token, body) in [
        (&shop, erase.clone()),
        (&shop, json!({ "action": "erase", "key": "orders/1", "dry_run": true })),
        (&privacy, json!({ "action": "erase", "start": "orders", "end": "ordert" })),
        (&privacy, json!({ "action": "erase", "key": "orders/1", "ground": "lost" })),
        (&privacy, json!({ "action": "hold", "key": "orders/1" })),
        (&privacy, json!({ "action": "retain", "prefix": "orders/", "age_ms": 1 })),
        (&privacy, json!({ "action": "end", "basis": hidden })),
    ] {
        let refusal = post(Some(token), body).await.problem(403, "forbidden");
        assert!(!refusal.to_string().contains("staff"), "{refusal}");
    }
    let erased = post(Some(&privacy), erase).await.json();
    assert_eq!((&erased["values"], &erased["deleted"]), (&json!(1), &json!(1)), "{erased}");
    let own = erased["entries"][0].as_u64().unwrap();
    assert_eq!(
        send(&server, Some(&shop), "GET", "/v1/keys/orders%2F2", None).await.text(),
        "value"
    );

    for (token, statuses) in [
        (None, [401, 401]),
        (Some(&shop), [200, 403]),
        (Some(&privacy), [200, 403]),
        (Some(&auditor), [200, 200]),
    ] {
        for (index, status) in [own, hidden].into_iter().zip(statuses) {
            for target in [
                format!("{ERASURES}/{index}"),
                format!("{ERASURES}/{index}/receipt"),
                format!("/v1/entries/{index}"),
            ] {
                let reply = send(&server, token, "GET", &target, None).await;
                assert_eq!(reply.status, status, "{target}: {}", reply.text());
            }
        }
        let list = send(&server, token, "GET", ERASURES, None).await.text();
        assert_eq!(
            [list.contains("orders/1"), list.contains("staff")],
            statuses.map(|it| it == 200)
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn list_has_pages_and_each_entrys_state() {
    let server = TestServer::start().await;
    let hold =
        order(&server, json!({ "action": "hold", "prefix_base64": "/w==", "age_ms": 5 })).await;
    let other = order(&server, json!({ "action": "hold", "start": "a", "end": "c" })).await;
    let end = order(&server, json!({ "action": "end", "basis": hold })).await;
    let page = server.get("/v1/erasures?limit=1").await.json();
    let first = &page["erasures"][0];
    assert_eq!((&first["state"], &first["closed_by"]), (&json!("ended"), &json!(end)));
    assert_eq!((&first["prefix_base64"], &page["next"]), (&json!("/w=="), &json!(other)));
    let page = server.get(&format!("/v1/erasures?from={other}&action=hold")).await.json();
    assert_eq!((&page["erasures"][0]["end"], &page["erasures"][1]), (&json!("c"), &Value::Null));
    server.get("/v1/erasures?action=holds").await.problem(400, "invalid_argument");
    server.get("/v1/erasures/0").await.problem(404, "not_found");
}
