//! Searches by a field: each result is compared with a plain scan of the ledger.

use std::ops::Range;
use std::{fs, io};

use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use scribe_client::wire::Principal;
use scribe_client::{Client, MemoryPin, VerifyingClient};
use scribe_node::node::{EvidenceRequest, FormatLevel, Node, Paging, SearchError};
use scribe_proof::evidence::Asked;
use scribe_proof::leaf::LeafKind;
use scribe_proof::{LeafIndex, Policy, Search, SearchAnswer};
use scribe_store::store::fields::FieldIndex;
use scribe_store::store::order::{Leaves, TakeLeaf};
use serde_json::{Value, json};

use crate::access::send;
use crate::access_support::{admit, below_orders, named};
use crate::search_support::{add_index, event, evidence, of_user};
use crate::sorting_support::{already_sorted, when_sorted};
use crate::support::TestServer;
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{TestLedger, append_all, delete, policy, put};
use crate::test_witness::TestWitness;

/// 2026-03-01T00:00:00Z
const MARCH: u64 = 1_772_323_200_000;
const DAY: u64 = 86_400_000;

/// An entry as a search sees it.
struct Scanned {
    key: Vec<u8>,
    is_match: bool,
    is_unreadable: bool,
}

/// Reads every entry.
fn scan(node: &Node, search: &Search) -> Vec<Scanned> {
    let entries = node.entries(LeafIndex::FIRST, usize::MAX, usize::MAX).unwrap();
    let scanned = entries.iter().map(|entry| {
        let leaf = entry.parsed().unwrap();
        let mut scanned = Scanned { key: leaf.key.to_vec(), is_match: false, is_unreadable: false };
        if leaf.kind == LeafKind::Put && leaf.key.starts_with(b"e/") {
            let value: Value = serde_json::from_slice(&entry.value()).unwrap_or_default();
            match (value["user"]["id"].as_u64(), value["day"].as_u64()) {
                (Some(user), Some(day)) => {
                    scanned.is_match = search.value.parse() == Ok(user)
                        && (search.from_ms..search.until_ms).contains(&(MARCH + day * DAY));
                }
                _ => scanned.is_unreadable = true,
            }
        }
        scanned
    });
    scanned.collect()
}

/// Leaf indexes of the results among the first entries of a ledger.
fn results(entries: &[Scanned], all: bool) -> Vec<u64> {
    let is_latest = |at: usize| entries[at + 1..].iter().all(|later| later.key != entries[at].key);
    let found = (0..entries.len()).filter(|at| entries[*at].is_match && (all || is_latest(*at)));
    found.map(|at| at as u64).collect()
}

/// Compares the evidence of a search, and the search without a proof, with a scan.
async fn compare(nodes: &[&Node], search: &Search, all: bool) -> usize {
    let (node, size) = (nodes[0], nodes[0].base().barrier().await.unwrap());
    let (proved, proved_indexes, _) =
        evidence(nodes, Asked::Find { search: search.clone(), all }, &policy(node)).await;
    let (mut paging, mut found) = (Paging::default(), Vec::new());
    (paging.all, paging.limit) = (all, 700);
    let found_at = loop {
        let page = when_sorted(|| node.components().proofs.find(search, paging, size)).await;
        found.extend(page.entries.iter().map(|(entry, event_ms)| (*event_ms, entry.index.get())));
        paging.after = page.next.map(|next| (next, page.at));
        if paging.after.is_none() {
            break page.at;
        }
    };
    assert!(found.is_sorted_by_key(|(event_ms, _)| *event_ms));
    let mut found_indexes: Vec<u64> = found.into_iter().map(|(_, index)| index).collect();
    found_indexes.sort_unstable();

    // Another node may have proved the last part.
    node.base().barrier().await.unwrap();
    let scanned = scan(node, search);
    let [proved_among, acknowledged, found_among] =
        [proved.at, size, found_at].map(|at| &scanned[..at.get() as usize]);
    let unreadable = proved_among.iter().filter(|entry| entry.is_unreadable).count() as u64;
    assert_eq!(
        (proved_indexes, proved.searched.unwrap().unreadable),
        (results(proved_among, all), unreadable),
        "{search:?} {all}"
    );
    assert!(
        !all || proved.results as usize >= results(acknowledged, all).len(),
        "an acknowledged event is missing"
    );
    assert_eq!(found_indexes, results(found_among, all), "{search:?} {all}");
    found_indexes.len()
}

async fn write_some(node: &Node, chance: &mut SmallRng, count: usize) {
    let writes = (0..count).map(|_| {
        let key = format!(
            "{}{}",
            ["e/", "e/", "e/", "e", "f/"][chance.random_range(0..5)],
            chance.random_range(0..60)
        );
        match chance.random_range(0..20) {
            0 => delete(&key),
            1 => put(&key, ["text", "{}", r#"{"user":{"id":[1]}}"#][chance.random_range(0..3)]),
            _ => put(&key, &event(chance.random_range(0..3), chance.random_range(0..28))),
        }
    });
    append_all(node, writes.collect::<Vec<_>>().into_iter()).await;
}

fn large_segments(options: &mut scribe_node::node::NodeOptions) {
    (options.segment_bytes_max, options.segment_leaves_max) = (1 << 20, 3_000);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn search_gives_what_a_scan_gives_in_each_run_and_after_a_restart() {
    let older = TestLedger::start_with(|options| {
        large_segments(options);
        crate::test_ledger::from_level_2(options);
    });
    let (mut ledger, mut chance) = (older.await, SmallRng::seed_from_u64(1));
    // The first run has no record.
    append_all(&ledger.node, (0..4_100).map(|key| put(&format!("other/{key}"), ""))).await;
    write_some(&ledger.node, &mut chance, 1_500).await;
    assert_eq!(ledger.node.base().format_level(), FormatLevel::BASE);
    add_index(&ledger.node).await;
    assert_eq!(ledger.node.base().format_level(), FormatLevel::FIELD_INDEXES);
    for round in 0..2 {
        let node = &ledger.node;
        assert!(compare(&[node], &of_user(round), true).await > [200, 1_000][round as usize]);
        assert!(
            compare(
                &[node],
                &of_user(2).between(Some(MARCH + 3 * DAY), Some(MARCH + 9 * DAY)),
                false
            )
            .await
                > 0
        );
        assert_eq!(compare(&[node], &of_user(7), true).await, 0);
        write_some(node, &mut chance, 5_000 * (1 - round as usize)).await;
        ledger.restart().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_node_writes_the_next_part_while_writers_and_other_readers_go_on() {
    let cluster = TestCluster::with(3, large_segments).await;
    let nodes = [1, 2, 3].map(|id| cluster.node(id));
    add_index(cluster.node(cluster.follower().await)).await;
    nodes[0].components().proofs.add_index("e/", "day", None).await.unwrap();
    append_all(nodes[0], (0..2_100).map(|number| put("e/stream", &event(1, number % 28)))).await;
    let of_day = Search::new("e/", "day", "99");
    let latest = scribe_proof::Question::latest(b"e/other");
    let search = of_user(1);
    // Each node finishes its first sort here. After that, no read may be refused.
    for node in nodes {
        let size = node.base().barrier().await.unwrap();
        when_sorted(|| node.components().proofs.search_answer(&search, None, None, size)).await;
        when_sorted(|| node.components().proofs.search_answer(&of_day, None, None, size)).await;
        when_sorted(|| node.components().proofs.answer(latest.clone(), None, size)).await;
    }
    let others = async {
        for number in 0..usize::MAX {
            let node = nodes[number % 3];
            node.append(put("e/other", &event(1, 5))).await.unwrap();
            let size = node.base().barrier().await.unwrap();
            node.components().proofs.search_answer(&of_day, None, None, size).await.unwrap();
            node.components().proofs.answer(latest.clone(), None, size).await.unwrap();
        }
    };
    tokio::select! {
        () = others => unreachable!(),
        count = already_sorted(compare(&nodes, &search, true)) => assert!(count >= 2_100),
    }
    assert_eq!(compare(&nodes, &of_user(1).between(Some(MARCH + 27 * DAY), None), false).await, 1);
}

/// The records of an index, with one version under the tag of user 9.
struct Hiding<'a>(&'a Node, &'a FieldIndex, LeafIndex);

impl Leaves for Hiding<'_> {
    fn scan_leaves(&self, _: Range<u64>, _: TakeLeaf<'_>) -> io::Result<()> {
        unreachable!()
    }

    fn scan_records(&self, leaves: Range<u64>, out: &mut Vec<u8>) -> io::Result<u64> {
        let Hiding(node, index, hidden) = *self;
        let entry = node.entry(LeafIndex::new(leaves.start)).unwrap().unwrap();
        if let Some(mut record) = index.record_of(&entry)? {
            if entry.index == hidden {
                record.tag = index.rule.tag("9");
            }
            out.extend(record.to_bytes());
        }
        Ok(leaves.start + 1)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_with_a_wrong_tag_gets_no_majority() {
    let cluster = TestCluster::new(3).await;
    let leader = cluster.node(cluster.leader().await);
    add_index(leader).await;
    let hidden =
        leader.append(put("e/1", &event(1, 1))).await.unwrap().tree_size.last_index().unwrap();
    let size = leader.append(put("e/2", &event(1, 2))).await.unwrap().tree_size;
    let index = leader.components().proofs.field_index("e/", "user.id").await.unwrap();
    // The build that the declaration began must not come in between.
    when_sorted(|| async {
        leader.components().proofs.find(&of_user(1), Paging::default(), size).await
    })
    .await;
    index.sorter.forget();
    index.sorter.at(size, &Hiding(leader, &index, hidden)).unwrap();
    assert_eq!(
        leader
            .components()
            .proofs
            .find(&of_user(1), Paging::default(), size)
            .await
            .unwrap()
            .entries
            .len(),
        1
    );
    assert_eq!(compare(&[leader], &of_user(1), true).await, 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn parts_end_early_for_large_values_and_long_keys() {
    let ledger = TestLedger::start_with(|options| options.segment_bytes_max = 64 << 20).await;
    let (node, policy) = (&ledger.node, policy(&ledger.node));
    add_index(node).await;
    let large = format!("{}{}", event(1, 1), " ".repeat(3 << 20));
    append_all(
        node,
        ["e/a", "e/b", "e/b", "e/b", "e/b", "e/c", "e/d"].map(|key| put(key, &large)).into_iter(),
    )
    .await;
    for (asked, results) in [
        (Asked::Find { search: of_user(1), all: false }, 4),
        (Asked::List { prefix: b"e/".to_vec(), values: true }, 4),
        (Asked::History { key: b"e/b".to_vec(), values: true }, 4),
    ] {
        let (proved, _, parts) = evidence(&[node], asked.clone(), &policy).await;
        assert!(
            proved.results == results && parts > 1,
            "{asked:?}: {} results in {parts} parts",
            proved.results
        );
    }
    // Two records of each key make more than an answer may have.
    append_all(node, (0..2_000).map(|number| put(&format!("long/{:01000}", number / 2), ""))).await;
    let (proved, _, parts) =
        evidence(&[node], Asked::List { prefix: b"long/".to_vec(), values: false }, &policy).await;
    assert!(proved.results == 1_000 && parts > 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_alone_stop_appending() {
    let server = TestServer::start().await;
    let node = &server.node;
    add_index(node).await;
    node.components().proofs.add_index("e/", "day", None).await.unwrap();
    node.append(put("e/1", &event(1, 1))).await.unwrap();
    let client = Client::new(format!("http://{}", server.addr)).unwrap();
    let ledger = VerifyingClient::new(client, policy(node), MemoryPin::default()).unwrap();
    let mut sizes = Vec::new();
    for _ in 0..4 {
        for (search, all) in [(of_user(1), false), (Search::new("e/", "day", "1"), true)] {
            assert_eq!(
                ledger.find(search).all(all).complete().send().await.unwrap().results.len(),
                1
            );
            ledger.latest("e/1", None).await.unwrap();
        }
        sizes.push(node.base().applied_size());
    }
    assert_eq!(sizes[1..], [sizes[0]; 3]);

    let (search, mut answered) = (of_user(1), 0);
    let refusal = loop {
        let size = node.base().applied_size();
        match node.components().proofs.search_answer(&search, None, Some(size), size).await {
            Ok(_) if answered < 50 => answered += 1,
            other => break other.unwrap_err().to_string(),
        }
    };
    assert!(refusal.contains("40 in a row"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cursor_with_too_long_a_key_is_no_damage() {
    let server = TestServer::start().await;
    let size = server.node.append(put("e/1", "1")).await.unwrap().tree_size;
    let mut request =
        EvidenceRequest::new(Asked::List { prefix: b"e/".to_vec(), values: false }, size);
    let sizes = [size.get(), size.get(), size.get(), 0].map(u64::to_be_bytes);
    request.cursor = Some([sizes.as_flattened(), &b"e/".repeat(1_000)].concat());
    let refusal = server.node.components().proofs.evidence(&request).await.unwrap_err().to_string();
    assert!(refusal.contains("the cursor is of another question"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn runs_survive_a_restart_are_made_again_after_damage_and_go_with_their_index() {
    let mut ledger = TestLedger::start_with(|options| options.segment_bytes_max = 64 << 20).await;
    append_all(&ledger.node, (0..13_000).map(|number| put("e/stream", &event(number % 100, 1))))
        .await;
    append_all(&ledger.node, (0..28_000).map(|_| put("other", ""))).await;
    add_index(&ledger.node).await;
    assert_eq!(compare(&[&ledger.node], &of_user(1), true).await, 130);
    let fields = ledger.options.data_dir.join("fields");
    let mut files = fs::read_dir(&fields).unwrap().map(|file| file.unwrap().path());
    let run = files.find(|file| file.to_str().unwrap().ends_with("-0-32768.run")).unwrap();
    // In place: the node has the file open.
    let run = fs::File::options().write(true).open(run).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&run, &vec![7; 600_000], 10_000).unwrap();
    assert_eq!(compare(&[&ledger.node], &of_user(2), true).await, 130);
    ledger.restart().await;
    assert_eq!(compare(&[&ledger.node], &of_user(3), true).await, 130);

    ledger.node.components().proofs.drop_index("e/", "user.id").await.unwrap().unwrap();
    eventually("the runs are removed", async || fs::read_dir(&fields).unwrap().count() == 0).await;
    let refused = ledger
        .node
        .components()
        .proofs
        .find(&of_user(1), Paging::default(), ledger.node.base().applied_size())
        .await;
    assert_eq!(refused.unwrap_err(), SearchError::NoIndex);
    ledger.restart().await;
    assert!(ledger.node.components().proofs.indexes().await.unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn evidence_waits_for_an_external_witness() {
    let mut witness = TestWitness::prepare("witness.example/w").await;
    let address = witness.address.clone();
    let ledger = TestLedger::start_with(|options| options.witnesses = vec![address.clone()]).await;
    let (node, key) = (&ledger.node, ledger.node.ledger().verifier_keys[0].clone());
    witness.start(std::slice::from_ref(&key)).await;
    let policy =
        Policy::parse(&format!("log {key}\nwitness w {}\nquorum w\n", address.key)).unwrap();
    add_index(node).await;
    for count in 1..4 {
        ledger.put(&format!("e/{count}"), &event(1, 1)).await;
        assert_eq!(
            evidence(&[node], Asked::Find { search: of_user(1), all: false }, &policy)
                .await
                .0
                .results,
            count
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn search_needs_the_permission_to_read_its_prefix_and_shows_no_other() {
    let server = TestServer::start().await;
    let node = &server.node;
    for prefix in ["orders/", "secret/"] {
        node.components().proofs.add_index(prefix, "day", None).await.unwrap();
        node.append(put(&format!("{prefix}1"), &event(1, 1))).await.unwrap();
    }
    let tenant = admit(node, 1, below_orders("tenant")).await.1;
    let auditor = admit(node, 2, Principal { audit: true, ..named("auditor") }).await.1;
    let reader = admit(node, 3, Principal { read_all: true, ..named("reader") }).await.1;
    let (own, other) = ("prefix=orders/&field=day&value=1", "prefix=secret/&field=day&value=1");
    for (target, statuses) in [
        (format!("find?{own}"), [200, 403, 200]),
        (format!("find?{other}"), [403, 403, 200]),
        ("find?prefix=secret/&field=none&value=1".to_owned(), [403, 403, 404]),
        (format!("answer?proves=find&{own}"), [200, 403, 200]),
        (format!("answer?proves=find&{other}"), [403, 403, 200]),
        ("answer?proves=list&prefix=orders/".to_owned(), [403, 200, 200]),
        (format!("evidence?proves=find&{own}&all=true"), [200, 403, 200]),
        (format!("evidence?proves=find&{own}"), [403, 403, 200]),
        (format!("evidence?proves=find&{other}&all=true"), [403, 403, 200]),
        ("evidence?proves=list&prefix=orders/".to_owned(), [403, 200, 200]),
        ("evidence?proves=list&prefix=orders/&values=true".to_owned(), [403, 403, 200]),
        ("evidence?proves=history&key=orders/1&values=true".to_owned(), [403, 403, 200]),
        // The declaration of the first index.
        ("entries/3".to_owned(), [403, 200, 200]),
    ] {
        let target = format!("/v1/{target}");
        assert_eq!(send(&server, None, "GET", &target, None).await.status, 401, "{target}");
        for (token, status) in [&tenant, &auditor, &reader].into_iter().zip(statuses) {
            assert_eq!(
                send(&server, Some(token), "GET", &target, None).await.status,
                status,
                "{target}"
            );
        }
    }
    let ask = async |target: &str| send(&server, Some(&tenant), "GET", target, None).await.text();
    for target in ["/v1/indexes", "/v1/find?prefix=orders/&field=none&value=1"] {
        let text = ask(target).await;
        assert!(text.contains("orders/") && !text.contains("secret"), "{text}");
    }
    // The state of the other index follows that of the tenant's, and the file must not show it.
    let text = ask(&format!(
        "/v1/evidence?proves=find&{own}&all=true&known={}",
        node.base().applied_size()
    ))
    .await;
    assert!(!text.contains("\"state\"") && text.ends_with("{\"end\":true}\n"), "{text}");
    for (method, target) in
        [("POST", "/v1/indexes"), ("DELETE", "/v1/indexes?prefix=orders/&field=day")]
    {
        let body = (method == "POST").then_some(r#"{"prefix":"orders/","field":"x"}"#);
        assert_eq!(send(&server, Some(&reader), method, target, body).await.status, 403);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_name_what_is_wrong() {
    let server = TestServer::start().await;
    let add = async |prefix: &str, field: &str, time: Option<&str>| {
        server
            .post("/v1/indexes", &json!({"prefix": prefix, "field": field, "time_field": time}))
            .await
    };
    let refused = server.get("/v1/find?prefix=a+b&field=f&value=1").await.problem(404, "no_index");
    assert!(refused["hint"].as_str().unwrap().contains("scribe index add 'a b' f"), "{refused}");
    assert_eq!(
        (add("e/", "day", Some("at")).await.status, add("e/", "day", Some("at")).await.status),
        (201, 200)
    );
    add("e/", "day", None).await.problem(409, "cluster_refused");
    for (prefix, field, time) in
        [("", "f", None), ("e/", "a..b", None), ("e/", "/~2", None), ("e/", "f", Some(""))]
    {
        add(prefix, field, time).await.problem(400, "invalid_argument");
    }
    for number in 1..16 {
        assert_eq!(add("k", &number.to_string(), None).await.status, 201);
    }
    add("k", "16", None).await.problem(409, "cluster_refused");
    append_all(&server.node, (0..1_001).map(|day| put("e/stream", &event(day % 2, 3)))).await;
    let search = "prefix=e/&field=day&value=3";
    for wrong in [
        "from=yesterday",
        "from=2026-03-01T00:00:00",
        "from=2026-03-02&until=2026-03-02",
        "buckets=501",
        "cursor=AAAA",
    ] {
        server.get(&format!("/v1/find?{search}&{wrong}")).await.problem(400, "invalid_argument");
    }
    for wrong in [
        "find?prefix=e/&field=day",
        "evidence?proves=list&from=2026-03-01",
        "evidence?proves=list&at=0",
        "answer?proves=list&field=day",
    ] {
        server.get(&format!("/v1/{wrong}")).await.problem(400, "invalid_argument");
    }
    let page = server
        .get(&format!("/v1/find?{search}&from=2026-03-01&until=2026-03-08&buckets=7&limit=1"))
        .await
        .json();
    assert_eq!(
        page["chart"],
        json!({"from_ms": MARCH, "step_ms": DAY, "counts": [0, 0, 0, 1_001, 0, 0, 0]})
    );

    let (policy, asked) = (policy(&server.node), Search::new("e/", "day", "3"));
    let first = server.get(&format!("/v1/answer?proves=find&{search}")).await;
    let one = SearchAnswer::parse(&first.text())
        .unwrap()
        .verify(&policy, &asked, asked.places().start, None)
        .unwrap();
    let second = server
        .get(&format!(
            "/v1/answer?proves=find&{search}&cursor={}",
            first.header("scribe-next").unwrap()
        ))
        .await;
    let two = SearchAnswer::parse(&second.text())
        .unwrap()
        .verify(&policy, &asked, one.next.unwrap(), Some(one.at))
        .unwrap();
    assert_eq!((one.records.len(), two.records.len(), two.next), (1_000, 1, None));

    // Pages of another index would look like a forgery.
    let target = format!("/v1/evidence?proves=find&{search}&all=true");
    let cursor = server.get(&target).await.header("scribe-next").unwrap().to_owned();
    assert_eq!(
        server.send("DELETE", "/v1/indexes?prefix=e/&field=day", &[], None).await.status,
        200
    );
    assert_eq!(add("e/", "day", None).await.status, 201);
    server.get(&format!("{target}&cursor={cursor}")).await.problem(400, "invalid_argument");
}
