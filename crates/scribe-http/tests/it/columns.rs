//! A node with columns answers as one without, keeps no erased value in them, and reads the archive only for results.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;
use std::sync::atomic::Ordering::Relaxed;

use scribe_client::wire::QueryPage;
use scribe_node::node::{Node, NodeOptions, metrics};
use scribe_proof::description::LIST_KEY;
use scribe_proof::query::Tally;
use scribe_store::archive::keyring::{ArchiveKey, Keyring};
use scribe_store::world::World;
use serde_json::json;

use crate::archive_erasure_support::{archive_all, erase};
use crate::archive_support::{archive, store};
use crate::erasure_support::{files_in, files_with};
use crate::support::TestServer;
use crate::test_cluster::eventually;
use crate::test_ledger::{TestLedger, append_all, delete, put};

const QUESTIONS: [&str; 12] = [
    "prefix=e/&filter=user:rare",
    "prefix=e/&filter=user:u1&limit=7",
    "prefix=e/&filter=user:u1&limit=100&oldest_first=true&time=at&from=2026-03-03&until=2026-03-09",
    "prefix=e/&filter=id:id-1234&undecided=true",
    "prefix=e/&filter=user:u*+-n:(1+OR+2)&limit=0&count_by=user&chart=true&time=at",
    "prefix=e/&filter=rare&since=700",
    "prefix=e/&filter=@key:e/secret",
    "prefix=e/few&filter=n%3E3",
    "filter=user&limit=0",
    "prefix=e/&described=true&filter=@who:rare",
    "prefix=e/&described=true&filter=@who:u2&from=2026-03-02&until=2026-03-05&limit=0&count_by=@key",
    "prefix=e/&described=true&filter=@who:u2&from=2026-03-02&undecided=true",
];

/// All that the pages of a query report together.
#[derive(Debug, Default, PartialEq)]
struct Answer {
    indexes: Vec<u64>,
    tally: Tally,
    groups: BTreeMap<String, u64>,
    by_day: BTreeMap<u64, u64>,
    notes: BTreeSet<String>,
}

async fn ask(server: &TestServer, question: &str) -> Answer {
    let (mut all, mut cursor) = (Answer::default(), String::new());
    loop {
        let reply = server.get(&format!("/v1/query?{question}{cursor}")).await;
        assert_eq!(reply.status, 200, "{question}: {}", reply.text());
        let page: QueryPage = serde_json::from_slice(&reply.body).unwrap();
        all.indexes.extend(page.entries.iter().map(|listed| listed.entry.index));
        all.tally.add(&page.counts.tally());
        for group in page.groups.into_iter().flat_map(|groups| groups.values) {
            *all.groups.entry(group.value).or_default() += group.count;
        }
        for (ms, count) in page.chart.into_iter().flat_map(|chart| chart.bars) {
            *all.by_day.entry(ms / 86_400_000).or_default() += count;
        }
        all.notes.extend(page.notes);
        let Some(next) = page.next else { return all };
        cursor = format!("&cursor={next}");
    }
}

async fn answers(node: &Node) -> Vec<Answer> {
    let (server, mut all) = (TestServer::over(node).await, Vec::new());
    for question in QUESTIONS {
        all.push(ask(&server, question).await);
    }
    all
}

fn column_metric(node: &Node, name: &str) -> usize {
    let (text, name) = (metrics::render(node), format!("scribe_column_{name} "));
    text.lines().find_map(|line| line.strip_prefix(&name)?.parse().ok()).unwrap()
}

async fn with_columns(node: &Node, setting: Option<bool>, expected: impl Fn() -> usize) {
    node.keep_query_columns(setting);
    eventually("the columns are built", async || column_metric(node, "segments") == expected())
        .await;
}

fn summaries(ledger: &TestLedger) -> Vec<PathBuf> {
    let mut files = files_in(&ledger.options.data_dir.join("summaries"));
    files.retain(|path| !path.ends_with("checked"));
    files
}

fn has_in_summaries(ledger: &TestLedger, text: &str) -> bool {
    !files_with(&ledger.options.data_dir.join("summaries"), &[text.into()]).is_empty()
}

/// Three logs and a few odd events, in five sealed segments or more.
async fn filled(change: impl FnOnce(&mut NodeOptions)) -> TestLedger {
    let ledger = TestLedger::start_with(|options| {
        (options.segment_leaves_max, options.segment_bytes_max) = (600, 1 << 20);
        change(options);
    })
    .await;
    let list = json!([
        { "keys": "e/", "time": "at", "who": ["user"] },
        { "keys": "e/inner", "time": "data.at", "format": "%d.%m.%Y", "zone": { "name": "UTC", "offsets": [[0, 0]] }, "who": ["data.user"] },
        { "keys": "e/few", "ignore": true },
    ]);
    ledger.put(LIST_KEY, &list.to_string()).await;
    let event = |n: u64| {
        let (day, user) =
            (1 + n / 300, if n % 997 == 5 { "rare".to_owned() } else { format!("u{}", n % 3) });
        match n {
            150 => put("e/a", "no JSON, but rare"),
            450 => put("e/a", r#"{"user":"role/rare","at":["2026-03-05","soon"]}"#),
            750 => delete("e/a"),
            760 => put("e/a", r#"{"user":"","at":"2026-03-03"}"#),
            1_050 | 2_050 => {
                put("e/secret", r#"{"user":"confidential","secret_name":1,"at":"2026-03-11"}"#)
            }
            _ if n % 100 == 9 => put("e/few", &json!({ "n": n % 7 }).to_string()),
            _ if n % 4 == 1 => {
                let inner = json!({ "user": user, "at": format!("{day}.3.2026") });
                put("e/inner", &json!({ "data": inner.to_string() }).to_string())
            }
            _ => {
                let at = format!("2026-03-{day:02}T10:00:00Z");
                let random = n.wrapping_mul(0x9e37_79b9_7f4a_7c15);
                put("e/a", &json!({ "user": user, "n": n % 5, "at": at, "id": format!("id-{n}"), "token": format!("{random:x}") }).to_string())
            }
        }
    };
    for hundred in 0..36 {
        append_all(&ledger.node, (100 * hundred..100 * hundred + 100).map(event)).await;
    }
    eventually("five segments are sealed", async || ledger.node.sealed_segments() >= 5).await;
    ledger
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn columns_change_no_answer_even_if_damaged_or_foreign() {
    let mut ledger = filled(|_| {}).await;
    let scanned = answers(&ledger.node).await;
    assert!(scanned.iter().all(|answer| answer.tally.events > 0) && scanned[9].notes.len() > 2);
    with_columns(&ledger.node, None, || ledger.node.sealed_segments()).await;
    assert_eq!(answers(&ledger.node).await, scanned);

    let files =
        Vec::from_iter(summaries(&ledger).into_iter().map(|path| (fs::read(&path).unwrap(), path)));
    for (number, (bytes, path)) in files.iter().enumerate() {
        let mut harmed = bytes.clone();
        match number {
            0 => harmed.clone_from(&files[1].0),
            1 => harmed.truncate(bytes.len() - 1),
            _ => harmed[bytes.len() * (number - 1) / files.len()] ^= 1,
        }
        fs::write(path, harmed).unwrap();
    }
    assert_eq!(answers(&ledger.node).await, scanned);

    ledger.restart().await;
    ledger.node.keep_query_columns(Some(false));
    eventually("the columns are removed", async || !has_in_summaries(&ledger, "SCRCOL1")).await;
    assert_eq!(answers(&ledger.node).await, scanned);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn evicted_segments_are_counted_without_the_archive_also_after_an_erasure() {
    let mut ledger = filled(|options| options.archive = archive(&store())).await;
    with_columns(&ledger.node, None, || ledger.node.sealed_segments()).await;
    archive_all(&ledger.node).await;
    ledger.options.archive.as_mut().unwrap().keep_bytes = Some(1);
    ledger.restart().await;
    with_columns(&ledger.node, None, || ledger.node.sealed_segments()).await;
    let is_evicted = async || ledger.node.evicted().unwrap().0 + 2 == ledger.node.sealed_segments();
    eventually("the older segments are evicted", is_evicted).await;
    let has_all = async || column_metric(&ledger.node, "segments") == ledger.node.sealed_segments();
    eventually("all segments have columns", has_all).await;

    assert!(has_in_summaries(&ledger, "confidential") && has_in_summaries(&ledger, "secret_name"));
    let before =
        Vec::from_iter(summaries(&ledger).into_iter().map(|path| (fs::read(&path).unwrap(), path)));
    let checked = ledger.options.data_dir.join("summaries/checked");
    let old_mark = fs::read(&checked).unwrap();
    erase(&ledger.node, "e/secret").await;
    assert!(
        !has_in_summaries(&ledger, "confidential") && !has_in_summaries(&ledger, "secret_name")
    );
    assert!(before.iter().all(|(_, path)| path.exists()));

    let reads = || ledger.node.evicted().unwrap().1.reads.load(Relaxed);
    let (server, reads_before) = (TestServer::over(&ledger.node).await, reads());
    let counted =
        ask(&server, "prefix=e/&described=true&filter=@who:u2&from=2026-03-02&limit=0").await;
    assert!(counted.tally.results > 1_000 && counted.tally.erased == 2);
    assert_eq!(reads(), reads_before);
    drop(server);
    let by_columns = answers(&ledger.node).await;

    // Release 0.1.1 would leave the files as they were.
    ledger.node.shutdown().await;
    before.iter().for_each(|(bytes, path)| fs::write(path, bytes).unwrap());
    fs::write(checked, old_mark).unwrap();
    ledger.restart().await;
    assert_eq!(answers(&ledger.node).await, by_columns);
    assert!(!has_in_summaries(&ledger, "confidential"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn evicted_values_of_an_encrypted_archive_stay_in_columns_only_if_asked() {
    let keys = Keyring::parse(&ArchiveKey::new([7; 32]).to_line(), &World::real()).unwrap();
    let mut ledger = filled(|options| {
        options.archive = archive(&store());
        options
            .archive
            .iter_mut()
            .for_each(|it| it.bucket = it.bucket.with_keys(Some(keys.clone())));
    })
    .await;
    with_columns(&ledger.node, None, || ledger.node.sealed_segments()).await;
    assert!(has_in_summaries(&ledger, "role/rare"));
    archive_all(&ledger.node).await;
    ledger.options.archive.as_mut().unwrap().keep_bytes = Some(1);
    ledger.restart().await;
    with_columns(&ledger.node, None, || 2).await;
    eventually("the older segments are evicted", async || {
        ledger.node.evicted().unwrap().0 + 2 == ledger.node.sealed_segments()
    })
    .await;
    assert!(!has_in_summaries(&ledger, "role/rare"));

    ledger.restart().await;
    with_columns(&ledger.node, Some(true), || ledger.node.sealed_segments()).await;
    assert!(has_in_summaries(&ledger, "role/rare"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn binary_values_get_no_columns() {
    let ledger = TestLedger::start().await;
    for hundred in 0..10 {
        append_all(&ledger.node, (0..100).map(|n| put("blob", &format!("\0{hundred}{n}")))).await;
    }
    eventually("segments are sealed", async || ledger.node.sealed_segments() >= 2).await;
    ledger.node.keep_query_columns(None);
    let is_settled = async || {
        summaries(&ledger).len() >= 2 && column_metric(&ledger.node, "missing_segments") == 0
    };
    eventually("each segment is looked at", is_settled).await;
    assert_eq!(column_metric(&ledger.node, "bytes"), 0);
}
