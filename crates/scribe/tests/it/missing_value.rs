//! A backup must be whole: it has every acknowledged write, and each write has its value.

use axum::Router;
use axum::http::Uri;
use scribe_node::node::ReadError;
use scribe_proof::index::LeafIndex;
use serde_json::Value;

use crate::processes::{command, ok, outcome};
use crate::support::TestServer;
use crate::test_ledger::{options, start_again};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entry_without_its_value_is_damage_for_import_read_and_export() {
    let server = TestServer::start().await;
    let lost = server.must_put("lost", b"paid 40").await;
    server.must_put("kept", b"paid 50").await;
    let home = tempfile::tempdir().unwrap();
    let run = |arguments: &[&str]| outcome(&mut command(home.path(), arguments));
    let url = format!("http://{}", server.addr);
    assert_eq!(run(&["export", "--out", "whole", "--server", &url]).0, 0);
    let mut cut = String::new();
    for line in std::fs::read_to_string(home.path().join("whole")).unwrap().lines() {
        let mut line: serde_json::Map<String, Value> = serde_json::from_str(line).unwrap();
        if line.get("key").is_some_and(|key| key == "lost") {
            line.retain(|name, _| {
                !["salt_base64", "metadata_base64", "value"].contains(&&name[..])
            });
        }
        cut += &(serde_json::to_string(&line).unwrap() + "\n");
    }
    std::fs::write(home.path().join("cut"), cut).unwrap();
    let is_named = |(code, _, said): (i32, String, String)| {
        assert!(code == 3 && said.contains(&format!("entry {lost}")), "{said}");
    };
    for file in ["cut", "whole"] {
        is_named(run(&["import", file, "--data-dir", "data", "--key-dir", "keys"]));
    }

    std::fs::remove_file(home.path().join("data/IMPORTING")).unwrap();
    let node = start_again(&options(home.path())).await;
    let size = node.base().publish(node.base().applied_size()).await.unwrap().size;
    assert!(matches!(
        node.components().reading.read_latest(b"lost", size).await,
        Err(ReadError::Damaged(_))
    ));
    assert!(matches!(
        node.base().read_entry(LeafIndex::new(lost)).await,
        Err(ReadError::Damaged(_))
    ));
    assert_eq!(node.latest(b"kept", size).unwrap().unwrap().value(), "paid 50");
    let server = TestServer::over(&node).await;
    let url = format!("http://{}", server.addr);
    // No route passes the loss off as an empty or an erased value.
    for target in
        ["keys/lost", "keys/lost/history", "keys/lost/receipt", "keys?details=true", "entries"]
    {
        server.get(&format!("/v1/{target}")).await.problem(500, "damaged");
    }
    let many = server.post("/v1/keys:get", &serde_json::json!({ "keys": ["lost"] })).await;
    many.problem(500, "damaged");
    let watched = server.get("/v1/watch?from=0").await.text();
    assert!(watched.contains("\"damaged\"") && !watched.contains("\"lost\""), "{watched}");
    is_named(run(&["export", "--out", "again", "--server", &url]));
    is_named(run(&["export", "--tiles", "tiles", "--values", "--server", &url]));
    drop(server);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn export_from_a_node_that_lags_has_every_acknowledged_write() {
    let server = TestServer::start().await;
    let lagging = server.get("/v1/ledger").await.body;
    server.must_put("acknowledged", b"value").await;
    // A follower that lags answers so: only what waits for a read barrier is new.
    let real = server.addr;
    let front = Router::new().route("/v1/ledger", axum::routing::get(async || lagging)).fallback(
        async move |uri: Uri| {
            let client =
                scribe_client::http_builder(false, None).unwrap().no_proxy().build().unwrap();
            client.get(format!("http://{real}{uri}")).send().await.unwrap().bytes().await.unwrap()
        },
    );
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, front).into_future());
    let home = tempfile::tempdir().unwrap();
    let exported = ok(&mut command(home.path(), &["export", "--out", "-", "--server", &url]));
    assert!(exported.contains("acknowledged"), "{exported}");
}
