//! `GET /v1/query` gives the same results and counts however a node keeps the entries, and shows only the caller's own.

use std::sync::atomic::Ordering::Relaxed;

use scribe_client::wire::{Principal, QueryPage};
use scribe_node::node::Node;
use scribe_proof::query::Tally;
use scribe_store::archive::Bucket;
use scribe_store::archive::progress::ArchiveOptions;
use serde_json::json;

use crate::access::send;
use crate::access_support::{admit, named};
use crate::archive_erasure_support::{archive_all, erase};
use crate::archive_support::{archive, store};
use crate::support::TestServer;
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{TestLedger, append_all, delete, put};

async fn page(server: &TestServer, question: &str, cursor: Option<&str>) -> QueryPage {
    let cursor = cursor.map(|cursor| format!("&cursor={cursor}")).unwrap_or_default();
    let reply = server.get(&format!("/v1/query?{question}{cursor}")).await;
    assert_eq!(reply.status, 200, "{question}: {}", reply.text());
    serde_json::from_slice(&reply.body).unwrap()
}

/// The indexes and the counts of all pages.
pub async fn ask(server: &TestServer, question: &str) -> (Vec<u64>, Tally) {
    let (mut indexes, mut tally, mut cursor, mut done) = (Vec::new(), Tally::default(), None, 0);
    loop {
        let page = page(server, question, cursor.as_deref()).await;
        indexes.extend(page.entries.iter().map(|listed| listed.entry.index));
        tally.add(&page.counts.tally());
        assert_eq!(page.next.is_none(), page.progress.done == page.progress.total);
        if page.next.is_none() {
            return (indexes, tally);
        }
        assert!(std::mem::replace(&mut done, page.progress.done) < page.progress.done);
        cursor = page.next;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_layout_of_keys_gives_its_versions_in_order_from_both_ends() {
    let ledger = TestLedger::start_with(|options| {
        (options.segment_leaves_max, options.segment_bytes_max) = (9_000, 8 << 20);
    })
    .await;
    // A stream, a few rare versions, and so many keys that the log is the shorter way, until a long gap.
    let key_of = |n: usize| match n {
        _ if n.is_multiple_of(997) => format!("rare/{}", n % 3),
        _ if (4_000..16_000).contains(&n) || n.is_multiple_of(9) => "stream".to_owned(),
        _ => format!("many/{n}"),
    };
    let mut written = Vec::new();
    for batch in Vec::from_iter(0..20_000).chunks(2_000) {
        let writes = batch.iter().map(|n| put(&key_of(*n), &format!("{{\"n\":{}}}", n % 10)));
        let appended = ledger.node.append_many(writes.collect()).await;
        written.extend(batch.iter().zip(appended).map(|(n, it)| (*n, it.unwrap().index.get())));
    }
    let server = TestServer::over(&ledger.node).await;
    for prefix in ["stream", "rare/", "rare/1", "many/", ""] {
        let is_own =
            |key: String| key == prefix || (key.starts_with(prefix) && !prefix.ends_with('1'));
        let own = Vec::from_iter(written.iter().filter(|(n, _)| is_own(key_of(*n))));
        let mut expected = Vec::from_iter(own.iter().filter(|it| it.0 % 10 == 7).map(|it| it.1));
        for oldest_first in [true, false] {
            let question =
                format!("prefix={prefix}&filter=n:7&limit=700&oldest_first={oldest_first}");
            let (found, tally) = ask(&server, &question).await;
            assert!(found == expected, "{question}: {} of {}", found.len(), expected.len());
            assert_eq!((tally.results, tally.events), (found.len() as u64, own.len() as u64));
            expected.reverse();
        }
    }
    assert!(page(&server, "prefix=rare", None).await.empty);
    let groups = page(&server, "count_by=@key&prefix=many/&limit=0", None).await.groups.unwrap();
    assert_eq!(
        groups.values.len(),
        (0..20_000).filter(|n| key_of(*n).starts_with("many/")).count()
    );
    let wide = format!("{{\"n\":{:?}}}", Vec::from_iter(0..10_001));
    ledger.node.append(put("many/wide", &wide)).await.unwrap();
    let refusal = server.get("/v1/query?count_by=n&prefix=many/&limit=0").await;
    assert!(refusal.problem(400, "invalid_argument")["detail"].to_string().contains("10000"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_cores_change_no_page() {
    let ledger = TestLedger::start_with(|options| {
        (options.segment_leaves_max, options.segment_bytes_max) = (9_000, 8 << 20);
    })
    .await;
    let event = |n: u64| match n % 1_000 {
        0 => put("e/a", "no JSON"),
        1 => put("e/gone", "{}"),
        _ => put("e/a", &json!({"n": n % 10, "user": n % 7, "at": 1_770_000_000 + n}).to_string()),
    };
    for thousand in 0..36 {
        append_all(&ledger.node, (1_000 * thousand..1_000 * thousand + 1_000).map(event)).await;
    }
    crate::erasure_support::order(
        &ledger.node,
        scribe_node::node::Order::Erase {
            keys: scribe_proof::erasure::Keys::one(b"e/gone"),
            indexes: None,
            ground: scribe_proof::erasure::Ground::Request,
            below: None,
            tombstones: false,
        },
    )
    .await
    .unwrap();
    let server = TestServer::over(&ledger.node).await;
    // The node takes other cores only once it has seen that no client writes, so the first answer is made on one core in part.
    for _ in 0..3 {
        let question =
            "prefix=e/&filter=n:7&time=at&count_by=user&chart=true&limit=0&oldest_first=true";
        let first = page(&server, question, None).await;
        // A page has 32,768 versions, and 16 erased ones count as one.
        let results = || (0..32_799).filter(|n| n % 10 == 7);
        let tally = first.counts.tally();
        assert_eq!(
            (tally.results, tally.unreadable + tally.erased),
            (results().count() as u64, 66)
        );
        let grouped = first.groups.unwrap().values.iter().map(|group| group.count).sum::<u64>();
        let chart = first.chart.unwrap();
        let charted = chart.bars.iter().map(|(_, count)| count).sum::<u64>();
        assert_eq!((grouped, charted, chart.step_ms), (tally.results, tally.results, 600_000));
        let listed =
            page(&server, "prefix=e/&filter=n:7&limit=1000&oldest_first=true", None).await.entries;
        let start = listed[0].entry.index - 7;
        assert!(listed.iter().map(|it| it.entry.index - start).eq(results().take(1_000)));
    }
}

fn summaries(ledger: &TestLedger) -> Vec<std::path::PathBuf> {
    let files = std::fs::read_dir(ledger.options.data_dir.join("summaries")).into_iter().flatten();
    files.map(|file| file.unwrap().path()).filter(|path| !path.ends_with("checked")).collect()
}

fn reads(node: &Node) -> u64 {
    node.components().archiving.archive_stats().unwrap().gets.load(Relaxed)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn summaries_eviction_and_compression_change_no_result_and_no_count() {
    for compress in [false, true] {
        let bucket = Bucket::in_store(store()).with_compression(Some(compress));
        let mut ledger = TestLedger::start_with(|options| {
            options.archive = archive(&store()).map(|it| ArchiveOptions { bucket, ..it });
            options.pack_files = Some(compress);
        })
        .await;
        // One day for each 100 events. One event is late, and some cannot be evaluated.
        let event = |n: u64| match n {
            150 => put("e/a", "no JSON"),
            450 => put("e/a", r#"{"user":1,"at":["2026-03-05","soon"]}"#),
            750 => delete("e/a"),
            1_050 => put("e/secret", r#"{"user":0,"at":"2026-03-11"}"#),
            _ => {
                let day = if n == 2_101 { 7 } else { 1 + n / 100 };
                put(
                    "e/a",
                    &json!({"user": n % 2, "at": format!("2026-03-{day:02} 10:00:00")}).to_string(),
                )
            }
        };
        for hundred in 0..30 {
            append_all(&ledger.node, (100 * hundred..100 * hundred + 100).map(event)).await;
        }
        let question = "prefix=e/&filter=user:1&time=at&zone=UTC&from=2026-03-07&until=2026-03-08";
        let both = async |node: &Node| {
            let server = TestServer::over(node).await;
            [
                ask(&server, question).await,
                ask(&server, &format!("{question}&undecided=true")).await,
            ]
        };
        assert!(summaries(&ledger).is_empty());
        // With a position in its name, the same field uses no summary.
        let plain =
            ask(&TestServer::over(&ledger.node).await, "prefix=e/&time=at.0&from=1h&limit=0").await;
        assert_eq!((plain.1.events, summaries(&ledger).len()), (2_998, 0));
        let first = both(&ledger.node).await;
        let [(results, tally), (undecided, _)] = &first;
        assert_eq!((results.len(), undecided.len()), (51, 2));
        assert_eq!((tally.events, tally.unreadable, tally.untimed, tally.erased), (103, 1, 1, 0));
        assert!(summaries(&ledger).len() >= 8, "the first scan makes them");
        assert_eq!(both(&ledger.node).await, first);

        // The eviction makes them, too.
        archive_all(&ledger.node).await;
        ledger.node.shutdown().await;
        std::fs::remove_dir_all(ledger.options.data_dir.join("summaries")).unwrap();
        ledger.options.archive.as_mut().unwrap().keep_bytes = Some(1);
        ledger.restart().await;
        let is_evicted = async || {
            ledger.node.components().archiving.evicted().unwrap().0 + 2
                == ledger.node.sealed_segments()
        };
        eventually("the older segments are evicted", is_evicted).await;
        assert_eq!(
            summaries(&ledger).len(),
            ledger.node.components().archiving.evicted().unwrap().0
        );
        assert_eq!(both(&ledger.node).await, first);
        let (server, before) = (TestServer::over(&ledger.node).await, reads(&ledger.node));
        let late =
            format!("prefix=e/&time=at&zone=UTC&from=2026-03-30&since={}", undecided[0] + 400);
        assert_eq!(ask(&server, &late).await.0.len(), 100);
        assert_eq!(reads(&ledger.node), before, "other days need no read of the archive");
        drop(server);

        // A damaged summary counts as none.
        for path in summaries(&ledger) {
            let mut bytes = std::fs::read(&path).unwrap();
            *bytes.last_mut().unwrap() ^= 0x10;
            std::fs::write(path, bytes).unwrap();
        }
        assert_eq!(both(&ledger.node).await, first);

        // An erased event could have had any time. An earlier release would leave its summary behind.
        let kept = Vec::from_iter(
            summaries(&ledger).into_iter().map(|it| (std::fs::read(&it).unwrap(), it)),
        );
        let checked = ledger.options.data_dir.join("summaries/checked");
        let old_mark = std::fs::read(&checked).unwrap();
        erase(&ledger.node, "e/secret").await;
        assert_eq!(summaries(&ledger).len(), kept.len() - 1);
        let after = both(&ledger.node).await;
        assert_eq!((&after[0].0, after[0].1.erased, after[1].0.len()), (results, 1, 3));
        ledger.node.shutdown().await;
        kept.iter().for_each(|(bytes, path)| std::fs::write(path, bytes).unwrap());
        std::fs::write(checked, old_mark).unwrap();
        ledger.restart().await;
        assert_eq!(both(&ledger.node).await, after);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn customer_gets_no_key_value_or_count_of_another() {
    let server = TestServer::start().await;
    let event = |n: u64| {
        put(
            &format!("c{}/e", n % 500),
            &json!({"org": n % 500, format!("f{}", n % 500): 1}).to_string(),
        )
    };
    append_all(&server.node, (0..2_000).map(event)).await;
    let (_, token) =
        admit(&server.node, 1, Principal { read: vec!["c4/".into()], ..named("c4") }).await;
    let get = async |question: &str| {
        send(&server, Some(&token), "GET", &format!("/v1/query?{question}"), None).await
    };
    let own = get("prefix=c4/&filter=-f5:*&count_by=org&chart=true").await.json();
    assert_eq!(own["groups"], json!({"values": [{"value": "4", "count": 4}], "without": 0}));
    assert_eq!(
        (&own["counts"]["events"], &own["counts"]["fields"][0]["events"]),
        (&json!(4), &json!(0))
    );
    assert!(own["entries"].as_array().unwrap().iter().all(|entry| entry["key"] == "c4/e"));
    // The same refusal, whether the prefix has events or not.
    for question in
        ["", "prefix=c4", "prefix=c42/", "prefix=c5/e", "prefix=none/", "filter=@key:c4/*"]
    {
        get(question).await.problem(403, "forbidden");
    }
    let cursor = get("prefix=c4/&limit=1").await.json()["next"].as_str().unwrap().to_owned();
    get(&format!("prefix=c5/&cursor={cursor}")).await.problem(403, "forbidden");
    get(&format!("prefix=c4/&filter=org:5&cursor={cursor}")).await.problem(400, "invalid_argument");
    let (_, auditor) = admit(&server.node, 2, Principal { audit: true, ..named("auditor") }).await;
    send(&server, Some(&auditor), "GET", "/v1/query?prefix=c4/", None)
        .await
        .problem(403, "forbidden");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mistakes_are_refused_with_their_place() {
    let server = TestServer::start().await;
    let problem = server.get("/v1/query?filter=a:1+b!=2").await.problem(400, "invalid_argument");
    assert_eq!((&problem["filter_at"], problem["hint"].is_string()), (&json!([5, 6]), true));
    assert!(page(&server, "filter=a:%22x*%22", None).await.notes[0].contains("only a star"));
    let longest = format!("filter=%22{}%22", "%21".repeat(4_094));
    assert_eq!(page(&server, &longest, None).await.counts.results, 0);
    let too_long = format!("{longest}+");
    for question in
        [&too_long, "from=March", "from=1h&until=2h", "time=", "limit=1001", "cursor=AAAA"]
    {
        server.get(&format!("/v1/query?{question}")).await.problem(400, "invalid_argument");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_node_continues_the_cursor_of_a_stopped_one_beside_writes_and_an_erasure() {
    let mut cluster = TestCluster::new(3).await;
    let first = cluster.leader().await;
    append_all(cluster.node(first), (0..30).map(|n| put(&format!("e/{n}"), r#"{"a":1}"#))).await;
    let question = "prefix=e/&filter=a:1&from=1h&limit=20";
    let one = page(&TestServer::over(cluster.node(first)).await, question, None).await;
    cluster.node(first).components().members.raise_level(5, false).await.unwrap();
    cluster.stop(first).await;
    let other = cluster.leader().await;
    let node = cluster.node(other);
    node.append(put("e/new", r#"{"a":1}"#)).await.unwrap();
    let server = TestServer::over(node).await;
    let order = json!({"action": "erase", "key": "e/3", "ground": "request"});
    let erased = server.post("/v1/erasures", &order).await;
    assert_eq!(erased.status, 201, "{}", erased.text());
    let two = page(&server, question, one.next.as_deref()).await;
    assert_eq!((two.tree_size, two.from_ms, &two.next), (one.tree_size, one.from_ms, &None));
    let keys = one.entries.iter().chain(&two.entries).map(|it| it.entry.key.clone().unwrap());
    assert!(keys.eq((0..30).rev().filter(|n| *n != 3).map(|n| format!("e/{n}"))));
    assert_eq!((two.counts.results, two.counts.erased), (9, 1));
}
