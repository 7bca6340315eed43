//! Described queries over HTTP: whose list counts, who sees it, and that summaries change no result.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use scribe_client::Token;
use scribe_client::wire::Principal;
use scribe_node::node::Node;
use scribe_proof::description::LIST_KEY;
use scribe_proof::field::show_time;
use scribe_scale::scaled;
use scribe_store::archive::progress::ArchiveOptions;
use serde_json::{Value, json};

use crate::access::send;
use crate::access_support::{admit, named};
use crate::archive_erasure_support::archive_all;
use crate::archive_support::{archive, store};
use crate::erasure_support::{erase, files_in};
use crate::signed_results::{Download, all_announced, disagreements, signed};
use crate::support::TestServer;
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{append_all, policy, put};

const MARCH_MS: u64 = 1_772_323_200_000;

/// Returns the list's leaf index.
async fn describe(node: &Node, list: Value) -> u64 {
    append_all(node, [put(LIST_KEY, &list.to_string())].into_iter()).await;
    node.base().applied_size().get() - 1
}

fn by(field: &str) -> Value {
    json!([
        { "keys": "t/alder/", "time": "at", "who": ["secret_of_alder"] },
        { "keys": "t/birch/", "time": "at", "who": [field] },
    ])
}

async fn with_customers(events: usize) -> TestServer {
    let server = TestServer::start().await;
    let event = r#"{"at":"2026-03-02T00:00:00Z","user":"ann","target":"bob"}"#;
    append_all(&server.node, (0..events).map(|_| put("t/birch/log", event))).await;
    server
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn editing_the_list_changes_no_running_query() {
    let server = with_customers(1_100).await;
    let question = "prefix=t/birch/&described=true&filter=@who:ann";
    server.get(&format!("/v1/query?{question}")).await.problem(404, "not_found");
    describe(&server.node, by("user")).await;
    server.get(&format!("/v1/query?{question}&time=at")).await.problem(400, "invalid_argument");
    let first: Value = server.get(&format!("/v1/query?{question}&limit=1")).await.json();
    assert_eq!(first["entries"][0]["roles"], json!({ "who": ["ann"], "what": [], "object": [] }));
    let mut file = Download::of(question);
    file.part(&server).await;

    describe(&server.node, by("target")).await;
    let cursor = first["next"].as_str().unwrap();
    let second: Value =
        server.get(&format!("/v1/query?{question}&limit=1&cursor={cursor}")).await.json();
    assert_eq!((&second["streams"], &second["counts"]["results"]), (&first["streams"], &json!(1)));
    assert_eq!(file.finish(&server, &policy(&server.node)).await.1.tally.results, 1_100);
    // The current list applies even to an earlier size.
    assert_eq!(
        signed(&server, &format!("{question}&at=1000"), &policy(&server.node)).await.tally.results,
        0
    );

    erase(&server.node, LIST_KEY).await;
    for target in [format!("/v1/query?{question}"), format!("/v1/query?{question}&cursor={cursor}")]
    {
        let reply = server.get(&target).await;
        assert!(
            matches!(reply.status, 400 | 404) && reply.text().contains("descri"),
            "{}",
            reply.text()
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn list_of_a_principal_is_never_used_and_customers_see_only_their_own() {
    let server = with_customers(2).await;
    let node = &server.node;
    append_all(node, [put("t/alder/list", &by("target").to_string())].into_iter()).await;
    let elsewhere = node.base().applied_size().get() - 1;
    describe(node, json!([{ "keys": "t/alder/", "time": "at", "format": "alder" }])).await;
    let malformed = server.get("/v1/query?prefix=t/birch/&described=true").await.text();
    assert!(malformed.contains("malformed") && !malformed.contains("alder"), "{malformed}");
    describe(node, by("user")).await;
    let (_, birch) =
        admit(node, 1, Principal { read: vec!["t/birch/".into()], ..named("birch") }).await;
    let (_, sender) = admit(node, 2, Principal { write_all: true, ..named("sender") }).await;
    let get = async |token: &Token, target: &str| {
        let reply = send(&server, Some(token), "GET", target, None).await;
        assert!(!reply.text().contains("alder"), "{}", reply.text());
        reply
    };
    let page = "/v1/query?prefix=t/birch/&described=true&filter=@who:ann&limit=1";
    let file = "/v1/evidence?proves=query&prefix=t/birch/&described=true";
    let first: Value = get(&birch, page).await.json();
    assert_eq!(first["streams"], json!([by("user")[1]]));
    assert!(get(&birch, file).await.text().contains(r#""streams":[{"keys":"t/birch/""#));

    let written = send(
        &server,
        Some(&sender),
        "PUT",
        "/v1/keys/scribe%2Fdescriptions",
        Some(&by("target").to_string()),
    )
    .await;
    for target in [page, file] {
        let reply = get(&birch, target).await;
        assert!(
            reply.status == 400 && reply.text().contains("a principal wrote"),
            "{}",
            reply.text()
        );
    }
    let mut cursor = URL_SAFE_NO_PAD.decode(first["next"].as_str().unwrap()).unwrap();
    for index in [written.json()["index"].as_u64().unwrap(), elsewhere, 0] {
        cursor.splice(96..104, index.to_be_bytes());
        let reply =
            get(&birch, &format!("{page}&cursor={}", URL_SAFE_NO_PAD.encode(&cursor))).await;
        assert!(reply.status == 400 && reply.text().contains("cursor"), "{}", reply.text());
    }
}

/// One voter has summaries of evicted segments, one may build them, and one has none at first. All must sign each page.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn voters_with_and_without_summaries_agree_on_random_descriptions() {
    let shared = store();
    let mut cluster = TestCluster::with(3, |options| options.archive = archive(&shared)).await;
    let policy = all_announced(&cluster).await;
    let leader = cluster.node(cluster.leader().await).clone();
    // Both fields hold times, ten days apart, so the summary of the wrong field would rule out the wrong events.
    let event = |n: u64| {
        let local = |shift: u64| show_time(MARCH_MS + (n + shift) * 864_000).replace('Z', "");
        let inner = json!({ "a": local(500) }).to_string();
        put(
            ["e/x", "e/y", "e/z/1"][n as usize % 3],
            &json!({ "a": local(0), "b": local(1_000), "s": inner, "u": n % 5 }).to_string(),
        )
    };
    for day in 0..20 {
        append_all(&leader, (day * 100..(day + 1) * 100).map(event)).await;
    }
    archive_all(&leader).await;
    drop(leader);
    cluster.stop_and_release(1).await;
    cluster.change(1, |options| {
        options.archive =
            archive(&Arc::clone(&shared)).map(|it| ArchiveOptions { keep_bytes: Some(1), ..it });
    });
    cluster.start(1).await;
    eventually("node 1 has evicted", async || {
        cluster.node(1).components().archiving.evicted().unwrap().0 >= 4
    })
    .await;
    assert!(files_in(&cluster.data_dir(1).join("summaries")).len() >= 4);
    let server = TestServer::over(cluster.node(1)).await;
    let mut results = 0;
    for number in 0..scaled(16, 100_u64) {
        let dice = scribe_proof::sha256(&number.to_be_bytes()).0.map(usize::from);
        let stream = |keys: &str, at: usize| {
            let (time, offset_s) =
                (["a", "a", "b", "s.a"][dice[at] % 4], [-43_200, 0, 50_400][dice[at + 1] % 3]);
            json!({ "keys": keys, "time": time, "zone": { "name": "X", "offsets": [[0, offset_s]] }, "who": ["u"] })
        };
        let list = [stream("e/", 0), stream("e/x", 2), stream("e/z/", 4)];
        let list = &list[[0..1, 0..3, 1..3][dice[6] % 3].clone()];
        describe(cluster.node(1), json!(list)).await;
        let day = 1 + dice[7] % 27;
        let question = format!(
            "prefix=e/&described=true&filter=@who:1&from=2026-03-{day:02}&until=2026-03-{:02}",
            day + 1
        );
        let result = signed(&server, &question, &policy).await;
        // With a format, no node uses a summary.
        let scanned = list.iter().map(|it| {
            crate::access_support::with(it.clone(), &json!({ "format": "%Y-%m-%dT%H:%M:%S" }))
        });
        describe(cluster.node(1), scanned.collect()).await;
        assert_eq!(
            signed(&server, &question, &policy).await.tally,
            result.tally,
            "{question} {list:?}"
        );
        assert_eq!((result.signers.signed, disagreements(&server).await), (3, 0));
        results += result.tally.results;
    }
    assert!(results > 100, "{results}");
}
