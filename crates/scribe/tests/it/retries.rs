//! A retry under a key that the sender named writes nothing, whatever the key's text, and also after an erasure.

use std::fs;
use std::sync::Arc;

use scribe_proof::LeafIndex;
use serde_json::json;

use crate::access_support::{admit, below_orders};
use crate::cli_files::{expect, versions};
use crate::cli_node::Served;
use crate::clocks::{MINUTE, Off, world};
use crate::erasure_support::{erase, files_with, wait_done};
use crate::order_support::order;
use crate::processes::{command, outcome};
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
    let line = "POST /v1/streams/s";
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

#[test]
fn named_import_holds_back_the_lines_of_erased_keys() {
    let node = Served::start();
    let import = |options: &str, code, text| {
        expect(
            &node,
            code,
            text,
            &format!("scribe import rows --format lines --idempotency-key n {options}"),
        );
    };
    fs::write(node.path("rows"), "a/1\tsecret\nb\tother\n").unwrap();
    import("", 0, "2 entries appended");
    node.ok(&["erase", "--prefix", "a/", "--yes", "--wait", "5m"]);
    node.ok(&["put", "a/1", "later"]);
    fs::write(node.path("rows"), "a/1\tsecret\nb\tother\na/2\tnew\n").unwrap();
    import("", 1, "line 1: held back: it may be an erased value of `a/1`");
    import("", 1, "0 entries appended, 2 were in already");
    import("--dry-run", 0, "values of `a/1` would be held back");
    assert_eq!([node.ok(&["get", "a/1"]), node.ok(&["get", "a/2"])], ["later", "new"]);
    import("--allow-erased", 0, "1 entries appended, 2 were in already");
    assert_eq!(node.ok(&["get", "a/1"]), "secret");

    expect(&node, 0, "", "scribe access add blind --write a/ --write b >blind");
    import("--token-file blind", 1, "found 2 of 3 lines");
}

#[test]
fn import_that_version_0_1_0_began_is_recognized_by_an_erased_line() {
    let node = Served::start();
    node.ok(&["put", "a", "1", "--idempotency-key", "jobs-1"]);
    fs::write(node.path("begun"), r#"{"key":"b","value":"2","idempotency_key":"jobs-2"}"#).unwrap();
    node.ok(&["import", "begun", "--format", "bulk"]);
    node.ok(&["erase", "a", "--yes", "--wait", "5m"]);
    let import = r"printf 'a\t1\nb\t2\n' | scribe import - --format lines --idempotency-key jobs";
    expect(&node, 1, "0 entries appended, 1 were in", import);
    assert_eq!(versions(&node, "b"), 1);
}

#[test]
fn converted_import_refuses_erased_records_without_times_or_the_right_to_read() {
    let node = Served::start();
    let import = |rows: &str, convert: &str, options: &str, code, text| {
        fs::write(node.path("rows"), format!("id,at\n{rows}\n")).unwrap();
        let convert = format!("scribe convert csv rows --key shop/{{id}} --value at {convert}");
        expect(&node, code, text, &format!("{convert} | scribe import - {options}"));
    };
    let refusal = "erased value back, found a record of `shop/a`";
    import("a,2024-03-01", "", "", 0, "3 entries appended");
    node.ok(&["erase", "--prefix", "shop/", "--yes"]);
    import("b,1\na,2024-03-01", "", "", 1, refusal);
    assert_eq!(node.ok(&["list", "--prefix", "shop/"]), "");
    import("b,1", "", "", 0, "3 entries appended");
    import("a,new", "", "--allow-erased", 0, "3 entries appended");
    // The ledger serves this record, so it is not the erased one.
    import("a,new\nb,2", "", "", 0, "4 entries appended");

    expect(
        &node,
        0,
        "",
        "scribe access add blind --write shop/ --read import/ --write import/ >blind",
    );
    import("a,2024-03-01", "--time at", "--token-file blind", 1, refusal);
    import("a,2224-03-01", "--time at", "--token-file blind", 0, "3 entries appended");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn named_import_takes_a_key_whose_erased_version_is_over_a_day_old() {
    let clock = Arc::new(Off::default());
    let mut ledger = TestLedger::start_with(|options| options.world = world(&clock)).await;
    ledger.put("a/old", "1").await;
    clock.set(25 * 60 * MINUTE);
    ledger.restart().await;
    let server = TestServer::over(&ledger.node).await;
    assert_eq!(server.put("/v1/keys/a%2Fnew?wait=published", b"1").await.status, 201);
    erase(&ledger.node, "a/").await;
    let (home, url) = (tempfile::tempdir().unwrap(), format!("--server=http://{}", server.addr));
    fs::write(home.path().join("rows"), "a/old\t2\na/new\t2\n").unwrap();
    let import = ["import", "rows", "--format=lines", "--idempotency-key=n", &url];
    let (code, _, said) = outcome(&mut command(home.path(), &import));
    assert!(code == 1 && said.contains("line 2: held back"), "{said}");
    assert_eq!(ledger.value("a/old").unwrap(), "2");
}
