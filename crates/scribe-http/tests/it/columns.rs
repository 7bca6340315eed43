//! A node with columns answers as one without, keeps no erased value in them, and reads the archive only for results.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use scribe_client::wire::{QueryPage, StreamDescription};
use scribe_node::node::{AppendError, Change, Node, NodeOptions, metrics};
use scribe_proof::description::LIST_KEY;
use scribe_proof::erasure::{Action, Keys};
use scribe_proof::filter::Filter;
use scribe_proof::query::{Query, Tally};
use scribe_scale::scaled;
use scribe_store::archive::keyring::{ArchiveKey, Keyring};
use scribe_store::store::view::index::IndexKind;
use scribe_store::world::World;
use scribe_store::world::disk::simulated::SimDisk;
use serde_json::json;

use crate::archive_erasure_support::{archive_all, erase, start_copy, wait_done};
use crate::archive_support::{archive, store};
use crate::clocks::{DAY_MS, move_clock, with_clock};
use crate::erasure_support::{self, erasure_of, files_in, files_with, order, set_rule};
use crate::signed_results::{all_announced, signed};
use crate::support::TestServer;
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{TestLedger, append_all, delete, options, put};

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

async fn pages_of(server: &TestServer, question: &str) -> Vec<QueryPage> {
    let (mut pages, mut cursor) = (Vec::new(), String::new());
    loop {
        let reply = server.get(&format!("/v1/query?{question}{cursor}")).await;
        assert_eq!(reply.status, 200, "{question}: {}", reply.text());
        let page: QueryPage = serde_json::from_slice(&reply.body).unwrap();
        let next = page.next.clone();
        pages.push(page);
        let Some(next) = next else { return pages };
        cursor = format!("&cursor={next}");
    }
}

fn sum_of(pages: Vec<QueryPage>) -> Answer {
    let mut all = Answer::default();
    for page in pages {
        all.indexes.extend(page.entries.iter().map(|listed| listed.entry.index));
        let mut query = Query::default();
        if let Some(streams) = &page.streams {
            query = Query::new(Filter::parse_described("").unwrap());
            query.streams = StreamDescription::validate(streams).unwrap();
        }
        all.tally.add(
            &page.counts.tally_with(page.coverage.as_ref(), page.names.as_ref(), &query).unwrap(),
        );
        for group in page.groups.into_iter().flat_map(|groups| groups.values) {
            *all.groups.entry(group.value).or_default() += group.count;
        }
        for (ms, count) in page.chart.into_iter().flat_map(|chart| chart.bars) {
            *all.by_day.entry(ms / 86_400_000).or_default() += count;
        }
        all.notes.extend(page.notes);
    }
    all
}

async fn ask(server: &TestServer, question: &str) -> Answer {
    sum_of(pages_of(server, question).await)
}

async fn answers_to(node: &Node, questions: &[&str]) -> Vec<Answer> {
    let (server, mut all) = (TestServer::over(node).await, Vec::new());
    for question in questions {
        all.push(ask(&server, question).await);
    }
    all
}

/// Of the questions or of their answers, a short run keeps a list, a count, one key and a described count.
fn sample<T>(all: impl IntoIterator<Item = T>) -> Vec<T> {
    let is_kept = |place: usize| scaled(matches!(place, 0 | 4 | 6 | 10), true);
    all.into_iter().enumerate().filter(|(place, _)| is_kept(*place)).map(|(_, one)| one).collect()
}

async fn answers(node: &Node) -> Vec<Answer> {
    answers_to(node, &sample(QUESTIONS)).await
}

fn column_metric(node: &Node, name: &str) -> usize {
    let (text, name) = (metrics::scrape(node).into_text(), format!("scribe_column_{name} "));
    text.lines().find_map(|line| line.strip_prefix(&name)?.parse().ok()).unwrap()
}

async fn restart_with(ledger: &mut TestLedger, setting: Option<bool>) {
    ledger.options.query_columns = setting;
    ledger.restart().await;
}

async fn with_columns(node: &Node, expected: impl Fn() -> usize) {
    eventually("the columns are built", async || column_metric(node, "segments") == expected())
        .await;
}

fn summaries(ledger: &TestLedger) -> Vec<PathBuf> {
    let mut files = files_in(&ledger.options.data_dir.join("summaries"));
    files.retain(|path| !path.ends_with("checked") && !path.ends_with("new"));
    files
}

fn has_in_summaries(ledger: &TestLedger, text: &str) -> bool {
    !files_with(&ledger.options.data_dir.join("summaries"), &[text.into()]).is_empty()
}

fn with_larger_segments(options: &mut NodeOptions) {
    (options.segment_leaves_max, options.segment_bytes_max) = (600, 1 << 20);
}

/// For tests that count reads of the archive: compression reads on there if its segment is evicted meanwhile.
fn without_compression(options: &mut NodeOptions) {
    options.pack_files = Some(false);
}

async fn filled(change: impl FnOnce(&mut NodeOptions)) -> TestLedger {
    let ledger = TestLedger::start_with(|options| {
        with_larger_segments(options);
        change(options);
    })
    .await;
    fill(&ledger.node).await;
    ledger
}

async fn fill(node: &Node) {
    append_events(node).await;
    eventually("five segments are sealed", async || node.sealed_segments() >= 5).await;
}

/// Three logs and a few odd events.
async fn append_events(node: &Node) {
    let list = json!([
        { "keys": "e/", "time": "at", "who": ["user"] },
        { "keys": "e/inner", "time": "data.at", "format": "%d.%m.%Y", "zone": { "name": "UTC", "offsets": [[0, 0]] }, "who": ["data.user"] },
        { "keys": "e/few", "ignore": true },
    ]);
    node.append(put(LIST_KEY, &list.to_string())).await.unwrap();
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
        append_all(node, (100 * hundred..100 * hundred + 100).map(event)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn columns_change_no_answer_even_if_damaged_or_foreign() {
    let mut ledger = filled(|_| {}).await;
    let scanned = answers_to(&ledger.node, &QUESTIONS).await;
    assert!(scanned.iter().all(|answer| answer.tally.events > 0) && scanned[9].notes.len() == 2);
    assert_eq!(scanned[9].tally.names.last_part, 1);
    restart_with(&mut ledger, None).await;
    with_columns(&ledger.node, || ledger.node.sealed_segments()).await;
    assert_eq!(answers_to(&ledger.node, &QUESTIONS).await, scanned);
    let scanned = sample(scanned);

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

    restart_with(&mut ledger, Some(false)).await;
    eventually("the columns are removed", async || !has_in_summaries(&ledger, "SCRCOL1")).await;
    assert_eq!(answers(&ledger.node).await, scanned);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn evicted_segments_are_counted_without_the_archive_also_after_an_erasure() {
    let mut ledger = filled(|options| options.archive = archive(&store())).await;
    without_compression(&mut ledger.options);
    restart_with(&mut ledger, None).await;
    with_columns(&ledger.node, || ledger.node.sealed_segments()).await;
    archive_all(&ledger.node).await;
    ledger.options.archive.as_mut().unwrap().keep_bytes = Some(1);
    ledger.restart().await;
    with_columns(&ledger.node, || ledger.node.sealed_segments()).await;
    let is_evicted = async || {
        ledger.node.components().archiving.evicted().unwrap().0 + 2 == ledger.node.sealed_segments()
    };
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

    let reads = || ledger.node.components().archiving.evicted().unwrap().1.reads.load(Relaxed);
    let (server, reads_before) = (TestServer::over(&ledger.node).await, reads());
    let counted =
        ask(&server, "prefix=e/&described=true&filter=@who%3Du2&from=2026-03-02&limit=0").await;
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
    restart_with(&mut ledger, None).await;
    with_columns(&ledger.node, || ledger.node.sealed_segments()).await;
    assert!(has_in_summaries(&ledger, "role/rare"));
    archive_all(&ledger.node).await;
    ledger.options.archive.as_mut().unwrap().keep_bytes = Some(1);
    ledger.restart().await;
    with_columns(&ledger.node, || 2).await;
    eventually("the older segments are evicted", async || {
        ledger.node.components().archiving.evicted().unwrap().0 + 2 == ledger.node.sealed_segments()
    })
    .await;
    assert!(!has_in_summaries(&ledger, "role/rare"));

    restart_with(&mut ledger, Some(true)).await;
    with_columns(&ledger.node, || ledger.node.sealed_segments()).await;
    assert!(has_in_summaries(&ledger, "role/rare"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn binary_values_get_no_columns() {
    let ledger = TestLedger::start_with(|options| options.query_columns = None).await;
    for hundred in 0..10 {
        append_all(&ledger.node, (0..100).map(|n| put("blob", &format!("\0{hundred}{n}")))).await;
    }
    eventually("segments are sealed", async || ledger.node.sealed_segments() >= 2).await;
    let is_settled = async || {
        summaries(&ledger).len() >= 2 && column_metric(&ledger.node, "missing_segments") == 0
    };
    eventually("each segment is looked at", is_settled).await;
    assert_eq!(column_metric(&ledger.node, "bytes"), 0);
    assert!(column_metric(&ledger.node, "unsuited_segments") >= 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn open_segment_gets_columns_once_it_is_queried_and_loses_them_in_an_erasure() {
    let mut ledger = TestLedger::start_with(|options| {
        (options.segment_leaves_max, options.segment_bytes_max) = (10_000, 4 << 20);
    })
    .await;
    append_events(&ledger.node).await;
    let scanned = answers(&ledger.node).await;
    restart_with(&mut ledger, None).await;
    let open_bytes = |ledger: &TestLedger| column_metric(&ledger.node, "open_bytes");
    assert_eq!((ledger.node.sealed_segments(), open_bytes(&ledger)), (0, 0));
    assert_eq!(answers(&ledger.node).await, scanned);
    eventually("the open segment has columns", async || open_bytes(&ledger) > 0).await;
    assert_eq!(answers(&ledger.node).await, scanned);

    let ordered = order(&ledger.node, erasure_of(Keys::one(b"e/secret"))).await.unwrap();
    erasure_support::wait_done(&ledger.node, ordered.entries[0]).await;
    assert_eq!(open_bytes(&ledger), 0);

    // The erasure has sealed that segment. A query now meets a file, a block and newer events.
    append_events(&ledger.node).await;
    answers(&ledger.node).await;
    eventually("the next segment has columns", async || open_bytes(&ledger) > 0).await;
    ledger.node.append(put("e/a", r#"{"user":"rare","at":"2026-03-12"}"#)).await.unwrap();
    let by_columns = answers(&ledger.node).await;
    assert_eq!(ledger.node.sealed_segments(), 1);
    assert_eq!(by_columns[0].tally.results, 2 * scanned[0].tally.results + 1);
    restart_with(&mut ledger, Some(false)).await;
    assert_eq!(answers(&ledger.node).await, by_columns);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "large: `.ci/run large` runs it"]
async fn page_ends_when_its_groups_are_full_and_the_pages_add_up() {
    const EVENTS: u64 = 75_000;
    let mut ledger = TestLedger::start_with(|options| {
        (options.segment_leaves_max, options.segment_bytes_max) = (EVENTS - 2_000, 64 << 20);
        options.query_columns = Some(true);
    })
    .await;
    // Values that compress well keep their columns whole. The events with two users must be read nevertheless.
    let users_of = |n: u64| match n % 1_000 {
        7 => vec![n, 0],
        8 => vec![],
        _ => vec![n % 70_000],
    };
    let note_of = |n: u64| n.is_multiple_of(50).then(|| format!("{n:x>9000}"));
    for thousand in 0..EVENTS / 1_000 {
        let event = |n| put("e/a", &json!({ "user": users_of(n), "note": note_of(n) }).to_string());
        append_all(&ledger.node, (1_000 * thousand..1_000 * thousand + 1_000).map(event)).await;
    }
    with_columns(&ledger.node, || 1).await;
    let (mut users, mut notes) = (BTreeMap::new(), BTreeMap::new());
    (0..EVENTS)
        .flat_map(users_of)
        .for_each(|user| *users.entry(user.to_string()).or_default() += 1);
    notes.extend((0..EVENTS).filter_map(note_of).map(|note| (note, 1)));

    for uses_columns in [true, false] {
        restart_with(&mut ledger, Some(uses_columns)).await;
        let server = TestServer::over(&ledger.node).await;
        for (field, expected) in [("user", &users), ("note", &notes)] {
            for oldest_first in [false, true] {
                let question =
                    format!("prefix=e/&limit=0&count_by={field}&oldest_first={oldest_first}");
                let pages = pages_of(&server, &question).await;
                for values in pages.iter().map(|page| &page.groups.as_ref().unwrap().values) {
                    let bytes: usize = values.iter().map(|group| group.value.len()).sum();
                    // A page that is not yet full takes a whole part of a table. Of users, it has only the open segment's 3,000 by then.
                    assert!(
                        values.len() < 36_000 && bytes < (8 << 20) + 9_000,
                        "{question}: {} values, {bytes} bytes",
                        values.len()
                    );
                }
                if field == "user" && !oldest_first {
                    // Only columns take a page beyond its limit, so this shows that they have counted the values.
                    let first = &pages[0].groups.as_ref().unwrap().values;
                    assert_eq!(first.len() > 33_000, uses_columns, "{} values", first.len());
                }
                assert!((2..=4).contains(&pages.len()), "{question}: {} pages", pages.len());
                let all = sum_of(pages);
                assert!(all.groups == *expected && all.tally.results == EVENTS, "{question}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_replica_erases_in_its_columns() {
    let objects = store();
    let ledger = filled(|options| options.archive = archive(&objects)).await;
    archive_all(&ledger.node).await;
    let mut copy_options = options(&ledger.directory.path().join("replica"));
    with_larger_segments(&mut copy_options);
    copy_options.query_columns = None;
    let replica = start_copy(&mut copy_options, &archive(&objects).unwrap().bucket).await;
    with_columns(&replica, || ledger.node.sealed_segments()).await;
    let holds_secret = || {
        !files_with(&copy_options.data_dir.join("summaries"), &["confidential".into()]).is_empty()
    };
    assert!(holds_secret());

    erase(&ledger.node, "e/secret").await;
    let size = ledger.node.base().applied_size();
    eventually("the replica erases", async || {
        replica.base().applied_size() >= size && !holds_secret()
    })
    .await;
    // A rewritten file is counted again at the next look.
    eventually("the columns stay", async || column_metric(&replica, "segments") >= 5).await;
    let (question, copy) =
        ("prefix=e/&filter=user:*&limit=0&count_by=user", TestServer::over(&replica).await);
    let counted = ask(&copy, &format!("{question}&consistency=stale")).await;
    let scanned = ask(&TestServer::over(&ledger.node).await, question).await;
    assert_eq!((&counted.tally, &counted.groups), (&scanned.tally, &scanned.groups));
    assert_eq!(counted.tally.erased, 2);
    replica.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn daily_retention_keeps_the_columns_and_held_events_are_still_found() {
    let (mut ledger, ahead) = with_clock().await;
    restart_with(&mut ledger, None).await;
    set_rule(&ledger.node, Action::Hold { age_ms: 0 }, "e/held/").await;
    set_rule(&ledger.node, Action::Retain { age_ms: 5 * DAY_MS / 2 }, "e/").await;
    for day in 0..5_u64 {
        let event = |n: u64| match n % 2 {
            0 => put("e/held/a", &json!({ "user": format!("held-{day}") }).to_string()),
            _ => put("e/free", &json!({ "user": format!("expiring-{day}") }).to_string()),
        };
        for hundred in 0..7 {
            append_all(&ledger.node, (100 * hundred..100 * hundred + 100).map(event)).await;
        }
        // Each erasure seals a segment early, so the number of segments does not tell whose events have columns.
        let has_all = async || {
            column_metric(&ledger.node, "segments") >= 2 * (day as usize + 1)
                && has_in_summaries(&ledger, &format!("expiring-{day}"))
        };
        eventually("the day has columns", has_all).await;
        let files = summaries(&ledger);
        move_clock(&mut ledger, &ahead, 1).await;
        let Some(expired) = day.checked_sub(2) else { continue };
        eventually("the rule runs", async || {
            !has_in_summaries(&ledger, &format!("expiring-{expired}"))
        })
        .await;
        wait_erasures(&ledger.node).await;
        assert_eq!(files.iter().find(|path| !path.exists()), None);
        assert!(has_in_summaries(&ledger, "held-0"));
    }
    let question = "prefix=e/&filter=user:*&limit=0&count_by=user";
    eventually("the columns are known", async || column_metric(&ledger.node, "segments") >= 10)
        .await;
    let counted = ask(&TestServer::over(&ledger.node).await, question).await;
    restart_with(&mut ledger, Some(false)).await;
    let scanned = ask(&TestServer::over(&ledger.node).await, question).await;
    assert_eq!(
        (counted.groups["held-0"], counted.groups.len(), counted.tally.erased),
        (350, 7, 1_050)
    );
    assert_eq!(counted, scanned);
}

async fn wait_erasures(node: &Node) {
    let is_done = async || node.base().with_erasures(|all| all.oldest_pending().is_none()).unwrap();
    eventually("the erasures are done", is_done).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disk_that_is_full_only_of_columns_takes_writes_and_erasures() {
    let (directory, disk) = (tempfile::tempdir().unwrap(), SimDisk::new());
    let mut options = NodeOptions {
        disk_reserve_bytes: 128 << 20,
        query_columns: None,
        ..options(directory.path())
    };
    with_larger_segments(&mut options);
    let node = Node::start_on(options, Arc::new(disk.clone()), IndexKind::Memory).await.unwrap();
    fill(&node).await;
    with_columns(&node, || node.sealed_segments()).await;
    let bytes = column_metric(&node, "bytes") as u64;
    disk.set_capacity(Some(disk.used_bytes() + (128 << 20) - bytes / 4));
    eventually("the columns give way", async || column_metric(&node, "bytes") == 0).await;
    let is_accepted = async || match node.append(put("later", "value")).await {
        Err(AppendError::DiskFull { .. }) => false,
        appended => appended.map(|_| true).unwrap(),
    };
    eventually("a write is accepted", is_accepted).await;
    crate::erasure_support::erase(&node, "e/secret").await;
    wait_erasures(&node).await;
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replaced_voter_signs_a_described_result_without_reading_evicted_segments() {
    let objects = store();
    let evicting = |options: &mut NodeOptions| {
        with_larger_segments(options);
        without_compression(options);
        options.query_columns = None;
        options.archive = archive(&objects);
        options.archive.iter_mut().for_each(|it| it.keep_bytes = Some(1));
    };
    let mut cluster = TestCluster::with(3, evicting).await;
    let leader = cluster.leader().await;
    let (gone, other) = (cluster.all_but(leader)[0], cluster.all_but(leader)[1]);
    fill(cluster.node(leader)).await;
    wait_done(cluster.node(leader)).await;
    cluster.stop(gone).await;
    let learner = |options: &mut NodeOptions| {
        evicting(options);
        // Otherwise it may promote itself first, and a voter replaces no other.
        options.stay_learner = true;
    };
    let new = cluster.join_with(leader, learner).await;
    cluster.same_sealed().await;
    let replace = async || {
        cluster
            .node(leader)
            .components()
            .members
            .administer(Change::Replace { old: gone, by: new })
            .await
            .is_ok()
    };
    eventually("the voter is replaced", replace).await;
    let policy = all_announced(&cluster).await;
    // Only the new voter can complete the majority.
    cluster.stop(other).await;
    let voters = [cluster.node(leader), cluster.node(new)];
    for node in voters {
        eventually("segments are evicted", async || {
            node.components().archiving.evicted().unwrap().0 >= 3
        })
        .await;
        with_columns(node, || node.sealed_segments()).await;
    }

    let server = TestServer::over(voters[0]).await;
    let reads =
        || voters.map(|node| node.components().archiving.evicted().unwrap().1.reads.load(Relaxed));
    let reads_for = async |person: &str| {
        let (question, before) = (
            format!("prefix=e/inner&described=true&filter=@who:{person}&from=2026-03-01"),
            reads(),
        );
        let results = signed(&server, &question, &policy).await.tally.results;
        (results, reads()[1] - before[1])
    };
    // The first result also proves the descriptions and the bounds of its range.
    reads_for("absent").await;
    let (none, without_results) = reads_for("absent").await;
    let (all, by_scan) = reads_for("u*").await;
    assert!(none == 0 && all > 800, "{none} {all}");
    assert!(without_results == 0 && by_scan > 0, "{without_results} {by_scan}");
}
