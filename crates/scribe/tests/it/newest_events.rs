//! The metric of each described log's newest event: its value, its cost, and who sees it.

use scribe_node::node::Node;
use scribe_proof::description::LIST_KEY;
use scribe_scale::scaled;
use scribe_store::archive::progress::ArchiveOptions;

use crate::archive_erasure_support::archive_all;
use crate::archive_support::{archive, store};
use crate::cli_files::expect;
use crate::cli_node::Served;
use crate::test_cluster::eventually;
use crate::test_ledger::{TestLedger, append_all, put};

const LIST: &str = r#"[{"keys":"a/","time":"at"},{"keys":"a/own","time":"at"},{"keys":"none","time":"at"},{"keys":"x","ignore":true}]"#;

async fn newest(node: &Node) -> Vec<(String, u64)> {
    let all = node.components().reading.newest_events().await;
    all.into_iter()
        .filter(|log| !log.keys.starts_with("empty/"))
        .map(|log| (log.keys, log.appended_ms))
        .collect()
}

/// Appends a version at a later time than all others, and returns that time.
async fn append_later(node: &Node, key: &str) -> u64 {
    let before = node.append(put("x", "{}")).await.unwrap().timestamp_ms;
    loop {
        let time_ms = node.append(put(key, "{}")).await.unwrap().timestamp_ms;
        if time_ms > before {
            return time_ms;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_prefix_is_reported_only_after_a_whole_pass_and_without_its_inner_logs() {
    let ledger = TestLedger::start_with(|_| {}).await;
    let node = &ledger.node;
    assert_eq!(newest(node).await, []);
    // All prefixes share the 20,000 steps of one call, so with more of them a pass needs fewer keys to take two calls.
    let prefixes = scaled(20, 1);
    let empty = (1..prefixes).map(|number| format!(r#",{{"keys":"empty/{number}/","time":"at"}}"#));
    let list = format!("{}{}]", LIST.trim_end_matches(']'), String::from_iter(empty));
    node.append(put(LIST_KEY, &list)).await.unwrap();
    append_all(node, (0..25_000 / prefixes).map(|number| put(&format!("a/{number:05}"), "{}")))
        .await;
    let (outer_ms, own_ms) =
        (append_later(node, "a/last").await, append_later(node, "a/own").await);
    let others = [("a/own".to_owned(), own_ms), ("none".to_owned(), 0)];
    assert_eq!(newest(node).await, others);
    assert_eq!(newest(node).await[0], ("a/".to_owned(), outer_ms));
    let later_ms = append_later(node, "a/00000").await;
    assert_eq!(newest(node).await[0].1, later_ms);
    assert_eq!(newest(node).await[0].1, later_ms);
    ledger.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn evicted_event_is_dated_without_the_archive() {
    let ledger = TestLedger::start_with(|options| {
        options.archive = archive(&store()).map(|it| ArchiveOptions { keep_bytes: Some(1), ..it });
        (options.segment_leaves_max, options.entry_cache_bytes) = (100, 0);
        options.query_columns = Some(false);
    })
    .await;
    let node = &ledger.node;
    let old = node.append(put("a/own", "{}")).await.unwrap();
    for _ in 0..5 {
        append_all(node, (0..100).map(|_| put("x", "{}"))).await;
    }
    let list = node.append(put(LIST_KEY, LIST)).await.unwrap();
    archive_all(node).await;
    eventually("the event is evicted", async || node.store().is_evicted(old.index)).await;
    let reads = || {
        let all = scribe_client::metric_values::parse(
            &scribe_node::node::metrics::scrape(node).into_text(),
        );
        all["scribe_evicted_reads_total"]
    };
    let (before, found) = (reads(), newest(node).await);
    assert!((old.timestamp_ms..=list.timestamp_ms).contains(&found[1].1), "{found:?}");
    assert_eq!(reads(), before);
    ledger.node.shutdown().await;
}

#[tokio::test]
async fn scrape_names_only_the_logs_that_its_token_may_see() {
    let node = Served::start();
    for keys in ["t/alder/", "t/birch/", "t/"] {
        node.ok(&["describe", keys, "--time", "at"]);
    }
    for (name, permissions, logs) in [
        ("status", "", &[][..]),
        ("birch", "--read t/birch/", &["t/birch/"]),
        ("auditor", "--audit", &["t/", "t/alder/", "t/birch/"]),
    ] {
        let add = format!(
            "scribe access add {name} --status {permissions} --key-dir scribe-keys > token"
        );
        expect(&node, 0, "", &add);
        let token = std::fs::read_to_string(node.path("token")).unwrap().trim().parse().unwrap();
        let client = scribe_client::Client::builder(&node.url).token(token).build().unwrap();
        let text = client.metrics().await.unwrap();
        let seen = text.lines().filter_map(|line| {
            line.strip_prefix("scribe_newest_event_timestamp_seconds{keys=\"")?
                .strip_suffix("\"} 0")
        });
        assert_eq!(Vec::from_iter(seen), logs, "{name}");
    }
}
