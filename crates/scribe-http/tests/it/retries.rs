//! A retry under a key that the sender named writes nothing, whatever the key's text, and also after an erasure.

use scribe_proof::LeafIndex;
use serde_json::json;

use crate::access_support::{admit, below_orders};
use crate::erasure_support::{erase, files_with, wait_done};
use crate::order_support::order;
use crate::support::{Reply, TestServer};
use crate::test_cluster::TestCluster;
use crate::test_ledger::TestLedger;

async fn send(server: &TestServer, line: &str, name: &str, body: &str) -> Reply {
    let (method, target) = line.split_once(' ').unwrap();
    let media =
        if target.contains("streams") { "application/x-ndjson" } else { "application/json" };
    let headers = [("content-type", media), ("idempotency-key", name)];
    let headers = &headers[..if name.is_empty() { 1 } else { 2 }];
    server.send(method, target, headers, Some(body.as_bytes())).await
}

fn events(count: usize) -> String {
    (0..count).map(|number| format!("event {number}\n")).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_text_of_a_named_key_brings_an_erased_value_back() {
    let cluster = TestCluster::new(2).await;
    let server = TestServer::over(cluster.node(cluster.follower().await)).await;
    let transaction = json!({ "operations": [{ "put": { "key": "a", "value": "secret" } }] });
    let mut requests = Vec::new();
    for start in ["import-1", "stream ", &format!("stream {} at ", "ab".repeat(32))] {
        let line = json!({ "key": "a", "value": "secret", "idempotency_key": format!("{start}3") });
        requests.extend([
            ("PUT /v1/keys/a", format!("{start}1"), "secret".to_owned()),
            ("POST /v1/transactions", format!("{start}2"), transaction.to_string()),
            ("POST /v1/entries", String::new(), format!("{line}\n")),
        ]);
    }
    for (line, name, body) in &requests {
        let text = send(&server, line, name, body).await.text();
        assert!(text.contains("leaf_hash"), "{line} {name}: {text}");
    }
    wait_done(&server.node, erase(&server.node, "a").await).await;
    for (line, name, body) in &requests {
        let text = send(&server, line, name, body).await.text();
        assert!(text.contains(r#""code":"erased""#), "{line} {name}: {text}");
    }
    server.get("/v1/keys/a").await.problem(404, "deleted");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_erasure_order_gets_its_first_outcome() {
    let server = TestServer::start().await;
    for name in ["import-17", &format!("import-{}-0", "ab".repeat(16))] {
        server.must_put("a", b"old").await;
        let erase = || send(&server, "POST /v1/erasures", name, r#"{"action":"erase","key":"a"}"#);
        let first = erase().await;
        assert_eq!(first.status, 201);
        server.must_put("a", b"new").await;
        assert_eq!(erase().await.json()["entries"], first.json()["entries"]);
        assert_eq!(server.get("/v1/keys/a").await.text(), "new");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn named_stream_request_appends_only_what_is_missing_after_an_erasure() {
    let cluster = TestCluster::new(2).await;
    let leader = TestServer::over(cluster.node(cluster.leader().await)).await;
    let follower = TestServer::over(cluster.node(cluster.follower().await)).await;
    let line = "POST /v1/streams/s?keep_repeats=false";
    // As if the request had failed after its first part.
    let first = send(&follower, line, "logs", &events(1_024)).await.json()["first_index"].clone();
    let unnamed = send(&follower, line, "", "secret\n").await.json()["first_index"].clone();
    let name =
        scribe_client::wire::HexHash::from(scribe_proof::sha256(b"l\0\0\0\0\0\0\0\x01ssecret\n"));
    let derived = [scribe_proof::sha256(format!("\0stream {name} at 0").as_bytes()).as_bytes()
        [..16]
        .to_vec()];
    let data_dir = cluster.data_dir(cluster.leader().await);
    assert!(!files_with(&data_dir, &derived).is_empty());

    let erasure =
        json!({ "action": "erase", "key": "s", "indexes": [first, unnamed], "tombstones": false });
    wait_done(&leader.node, LeafIndex::new(order(&leader, erasure).await + 1)).await;
    assert!(files_with(&data_dir, &derived).is_empty());
    for (server, replayed) in [(&follower, 1_024), (&leader, 1_030)] {
        let told = send(server, line, "logs", &events(1_030)).await.json();
        assert_eq!(
            (&told["events"], &told["replayed"], &told["first_index"]),
            (&json!(1_030), &json!(replayed), &first)
        );
        for other in [events(1_030).replace("event 7\n", "other\n"), events(9)] {
            send(server, line, "logs", &other).await.problem(422, "idempotency_mismatch");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn named_stream_request_confirms_no_guess_before_the_pass_has_ended() {
    let ledger = TestLedger::start_with(|options| options.erase_bytes_per_second = 1).await;
    let server = TestServer::over(&ledger.node).await;
    let append = |body| send(&server, "POST /v1/streams/s", "logs", body);
    let first = append("1234\nkept\n").await.json()["first_index"].clone();
    order(&server, json!({ "action": "erase", "key": "s", "index": first })).await;
    for guess in ["1234\nkept\n", "0000\nkept\n"] {
        assert_eq!(append(guess).await.json()["replayed"], 2);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retry_with_a_first_token_brings_no_erased_value_back() {
    let server = TestServer::start().await;
    assert_eq!(send(&server, "PUT /v1/keys/orders%2F1", "n", "secret").await.status, 201);
    assert_eq!(send(&server, "POST /v1/streams/orders/log", "n", "secret").await.status, 200);
    wait_done(&server.node, erase(&server.node, "orders/").await).await;
    let bearer =
        format!("Bearer {}", admit(&server.node, 1, below_orders("shop")).await.1.reveal());
    let headers = [("authorization", bearer.as_str()), ("idempotency-key", "n")];
    let retry = |method, target| server.send(method, target, &headers, Some(b"secret"));
    retry("PUT", "/v1/keys/orders%2F1").await.problem(410, "erased");
    assert_eq!(retry("POST", "/v1/streams/orders/log").await.json()["replayed"], 1);
    // Another request: the name was another client's.
    assert_eq!(retry("PUT", "/v1/keys/orders%2F2").await.status, 201);
}
