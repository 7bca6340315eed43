//! No value leaves without its record.

use scribe_node::node::Node;
use scribe_proof::erasure::Action;
use scribe_proof::index::LeafIndex;
use serde_json::{Value, json};

use super::{app, apply, ask, identity, token};
use crate::erasure_support::{erase, set_rule};
use crate::support::{TestServer, request};
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{TestLedger, publish, put};

const RECORDS: &str = "reads/staff";

async fn admit_staff(node: &Node) -> String {
    let staff = json!([{ "name": "staff", "read_all": true, "audit": true, "status": true }]);
    let issuer = app(&json!({ "record_reads": RECORDS }));
    apply(
        node,
        staff,
        json!([issuer, identity("staff", &json!({ "claims": { "/groups": "staff" } }))]),
    )
    .await;
    token(node, &json!({ "groups": ["staff"] }))
}

async fn last_record(node: &Node) -> Option<(LeafIndex, Value)> {
    let entry = node.get(RECORDS).await.unwrap()?;
    assert_eq!(entry.parsed().unwrap().author, b"n1");
    Some((entry.index, serde_json::from_slice(&entry.value()).unwrap()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_route_that_tells_of_entries_leaves_a_record_first() {
    let ledger = TestLedger::start().await;
    let node = &ledger.node;
    let server = TestServer::over(node).await;
    assert_eq!(
        server.post("/v1/indexes", &json!({ "prefix": "t/", "field": "user" })).await.status,
        201
    );
    ledger.put("t/hidden-old", "1").await;
    let erasure = erase(node, "t/hidden-old").await;
    let index = ledger.put("t/hidden", r#"{"user":"hidden"}"#).await.index.get();
    publish(node, "t/hidden-last").await;
    let ann = admit_staff(node).await;

    let key = json!({ "key": "t/hidden" });
    let routes = [
        ("GET /v1/keys/{key}", "/v1/keys/t%2Fhidden".to_owned(), None),
        ("GET /v1/keys/{key}/history", "/v1/keys/t%2Fhidden/history".to_owned(), None),
        ("GET /v1/keys/{key}/receipt", "/v1/keys/t%2Fhidden/receipt".to_owned(), None),
        ("GET /v1/keys", "/v1/keys?prefix=t/".to_owned(), None),
        ("POST /v1/keys:get", "/v1/keys:get".to_owned(), Some(json!({ "keys": ["t/hidden"] }))),
        ("POST /v1/receipts", "/v1/receipts".to_owned(), Some(json!({ "entries": [key] }))),
        ("GET /v1/answer", "/v1/answer?proves=latest&key=t/hidden".to_owned(), None),
        ("GET /v1/query", "/v1/query?prefix=t/&filter=user:hidden".to_owned(), None),
        ("GET /v1/find", "/v1/find?prefix=t/&field=user&value=hidden".to_owned(), None),
        ("GET /v1/evidence", "/v1/evidence?proves=query&prefix=t/".to_owned(), None),
        ("GET /v1/entries/{index}", format!("/v1/entries/{index}"), None),
        ("GET /v1/entries", "/v1/entries?from=0".to_owned(), None),
        ("GET /v1/watch", "/v1/watch?from=0".to_owned(), None),
        ("GET /v1/erasures", "/v1/erasures".to_owned(), None),
        ("GET /v1/erasures/{index}", format!("/v1/erasures/{erasure}"), None),
        ("GET /v1/erasures/{index}/receipt", format!("/v1/erasures/{erasure}/receipt"), None),
        ("GET /tile/entries/{place}", format!("/tile/entries/000.p/{}", index + 1), None),
    ];
    let bearer = format!("Bearer {ann}");
    let headers = [("authorization", bearer.as_str()), ("content-type", "application/json")];
    for (route, target, body) in &routes {
        let body = body.as_ref().map(Value::to_string);
        let sent = request(
            route.split(' ').next().unwrap(),
            target,
            &headers,
            body.as_deref().map(str::as_bytes),
        );
        eventually(route, async || {
            let mut connection = server.connect().await;
            connection.write(&sent).await;
            let status = connection.head().await.status;
            assert!(matches!(status, 200 | 503), "{route}: {status}");
            status == 200
        })
        .await;
        assert_eq!(last_record(node).await.unwrap().1["route"], *route);
    }

    let query = "GET /v1/query?prefix=t/&filter=user:%22a%5Cnb%22";
    assert_eq!(ask(&server, &ann, query, None).await.status, 200);
    let (at, record) = last_record(node).await.unwrap();
    let question = json!({ "prefix": "t/", "filter": r#"user:"a\nb""# });
    let expected = json!({
        "iss": super::APP, "sub": "ann", "principal": "staff", "route": "GET /v1/query", "question": question, "address": "127.0.0.1",
    });
    assert_eq!(record, expected);
    ask(&server, &ann, &format!("{query}&limit=7"), None).await;
    assert_eq!(last_record(node).await.unwrap().0, at, "the same reader and question");
    ask(&server, &token(node, &json!({ "groups": "staff", "sub": "bob" })), query, None).await;
    assert_eq!(last_record(node).await.unwrap().1["sub"], "bob");
    let first = ask(&server, &ann, "GET /v1/query?prefix=t/&since=1&limit=1", None).await.json();
    ask(
        &server,
        &ann,
        &format!("GET /v1/query?prefix=t/&since=1&cursor={}", first["next"].as_str().unwrap()),
        None,
    )
    .await;
    assert_eq!(
        last_record(node).await.unwrap().1["question"],
        json!({ "prefix": "t/", "continued": true })
    );
    let target = format!("/v1/query?prefix=t/&since=1&cursor={}", first["next"].as_str().unwrap());
    let carry = first["carry"].as_str().unwrap().as_bytes();
    assert_eq!(server.send("POST", &target, &headers[..1], Some(carry)).await.status, 200);
    let record = last_record(node).await.unwrap().1;
    assert_eq!(record["route"], "POST /v1/query");
    assert_eq!(
        record["question"],
        json!({ "prefix": "t/", "continued": true }),
        "without the carry"
    );
    let nameless = token(node, &json!({ "groups": "staff", "sub": null }));
    ask(&server, &nameless, query, None).await.problem(401, "unauthorized");

    // No other route that this token may ask tells of a key.
    let api = ask(&server, &ann, "GET /openapi.json", None).await.json();
    for (path, methods) in api["paths"].as_object().unwrap() {
        let line = format!("GET {path}");
        if methods.get("get").is_some()
            && !path.contains('{')
            && routes.iter().all(|(route, ..)| *route != line)
        {
            assert!(!ask(&server, &ann, &line, None).await.text().contains("hidden\""), "{line}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plan_to_forget_names_the_records_and_adds_no_name_to_them() {
    let server = TestServer::start().await;
    let node = &server.node;
    node.append(put("t/a", r#"{"user":"eve"}"#)).await.unwrap();
    let issuer = app(&json!({ "record_reads": RECORDS }));
    let by_sub = identity("privacy", &json!({ "claims": { "/sub": "ann" } }));
    apply(node, json!([{ "name": "privacy", "read_all": true }]), json!([issuer, by_sub])).await;
    let principal = *node.base().access().await.unwrap().principals().keys().next().unwrap();
    for prefix in ["t/", "reads/"] {
        set_rule(node, Action::Allow { principal }, prefix).await;
    }
    for (prefixes, is_named) in [(&["t/"][..], true), (&["t/", "reads/"], false)] {
        let searches = Vec::from_iter(
            prefixes.iter().map(|prefix| json!({ "prefix": prefix, "filter": "eve" })),
        );
        let order = json!({ "reference": "order-1", "searches": searches });
        let plan = ask(&server, &token(node, &json!({})), "POST /v1/erasures/plans", Some(&order))
            .await
            .json();
        assert_eq!(
            (&plan["values"], plan["notes"].to_string().contains(RECORDS)),
            (&json!(1), is_named),
            "{plan}"
        );
        let record = last_record(node).await.unwrap().1;
        assert_eq!(
            (&record["route"], &record["question"]),
            (&json!("POST /v1/erasures/plans"), &json!({}))
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_that_cannot_record_gives_no_value() {
    let mut cluster = TestCluster::new(3).await;
    let follower = cluster.follower().await;
    let node = cluster.node(follower).clone();
    node.append(put("t/a", "secret")).await.unwrap();
    let (ann, server) = (admit_staff(&node).await, TestServer::over(&node).await);
    assert_eq!(
        ask(&server, &ann, "GET /v1/keys/t%2Fa?consistency=stale", None).await.text(),
        "secret"
    );
    for id in cluster.all_but(follower) {
        cluster.stop(id).await;
    }
    let refused = ask(&server, &ann, "GET /v1/query?prefix=t/&consistency=stale", None).await;
    assert!(
        refused.problem(503, "unavailable").to_string().contains("must be recorded"),
        "{}",
        refused.text()
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn record_has_the_object_id_if_the_token_has_one() {
    let ledger = TestLedger::start().await;
    let (node, server) = (&ledger.node, TestServer::over(&ledger.node).await);
    ledger.put("a", "1").await;
    let without = admit_staff(node).await;
    let with = token(node, &json!({ "groups": ["staff"], "oid": "1111-2222" }));
    for (token, oid) in [(without, None), (with, Some(json!("1111-2222")))] {
        assert_eq!(ask(&server, &token, "GET /v1/keys/a", None).await.status, 200);
        assert_eq!(last_record(node).await.unwrap().1.get("oid").cloned(), oid);
    }
}
