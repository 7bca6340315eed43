//! An audit can check the new entries of a ledger without reading the older ones.

use std::path::Path;

use axum::Router;
use axum::http::Uri;
use serde_json::Value;

use crate::audit_erasures::{self, run};
use crate::support::TestServer;
use crate::test_ledger::TestLedger;

/// A server before `server` that changes each raw entry.
async fn changing(server: &TestServer, change: fn(&mut Value)) -> String {
    let real = server.addr;
    let front = Router::new().fallback(async move |uri: Uri| {
        let client = scribe_client::http_builder(false, None).unwrap().no_proxy().build().unwrap();
        let response = client.get(format!("http://{real}{uri}")).send().await.unwrap();
        let (status, mut body) = (response.status(), response.bytes().await.unwrap());
        if uri.path() == "/v1/entries" {
            let mut page: Value = serde_json::from_slice(&body).unwrap();
            page["entries"].as_array_mut().unwrap().iter_mut().for_each(change);
            body = page.to_string().into();
        }
        (status, body)
    });
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, front).into_future());
    url
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn audit_since_a_checkpoint_reads_only_newer_entries_and_leaves_no_gap() {
    let (ledger, other) = (TestLedger::start().await, TestLedger::start().await);
    let (node, home) = (&ledger.node, ledger.directory.path());
    let server = TestServer::over(node).await;
    let url = format!("http://{}", server.addr);
    audit_erasures::fill(node, 300).await;
    std::fs::write(home.join("audited"), server.get("/checkpoint").await.body).unwrap();
    let (first, vkey) =
        (node.base().applied_size().get(), run(home, 0, &["vkey", "--server", &url]).0);
    audit_erasures::fill(node, 1_200).await;
    audit_erasures::erase_until_done(node).await;
    let audit = |home: &Path, code, url: &str, file: &str| {
        run(
            home,
            code,
            &["audit", url, "--since", file, "--advance", "--vkey", vkey.trim(), "--output=json"],
        )
    };
    let other_value: fn(&mut Value) = |entry| {
        if entry["value"] == "kept" {
            entry["value"] = "KEPT".into();
        }
    };
    let other_erasure: fn(&mut Value) = |entry| {
        if entry["erased_by"].is_u64() {
            entry["erased_by"] = 5.into();
        }
    };
    for change in [other_value, other_erasure] {
        audit(home, 3, &changing(&server, change).await, "audited");
    }
    let report: Value = serde_json::from_str(&audit(home, 0, &url, "audited").0).unwrap();
    assert_eq!((&report["since_size"], &report["erased"]), (&first.into(), &120.into()));
    assert_eq!(report["not_checked"].as_array().unwrap().len(), 4);
    let next: Value = serde_json::from_str(&audit(home, 0, &url, "audited").0).unwrap();
    assert_eq!(next["since_size"], report["tree_size"]);

    audit_erasures::fill(&other.node, 10).await;
    std::fs::write(
        home.join("foreign"),
        TestServer::over(&other.node).await.get("/checkpoint").await.body,
    )
    .unwrap();
    assert!(audit(home, 3, &url, "foreign").1.contains("root hash"));
    assert!(audit(home, 1, "data", "audited").1.contains("needs the URL"));
    run(home, 1, &["audit", &url, "--since", "audited", "--advance"]);
}
