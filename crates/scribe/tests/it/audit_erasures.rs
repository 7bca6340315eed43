//! The audit and the monitor tell erasure from loss, and check that each erasure obeyed the rules.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::http::Uri;
use bytes::Bytes;
use scribe_node::node::{ErasureOrder, Feature, Node, Order, Writer};
use scribe_proof::erasure::{Action, Erasure, Ground, Keys};
use scribe_proof::leaf::SystemKind;
use scribe_proof::{Leaf, LeafIndex, LeafKind, Prev, TreeSize};
use scribe_scale::variants;
use scribe_store::ledger::erasures::Erasures;
use scribe_store::ledger::filter::Filter;
use scribe_store::ledger::opening::ImportedEntry;
use scribe_store::store::segment::erased::filter_piece;
use scribe_store::store::segment::frame;
use serde_json::Value;

use crate::processes::{command, outcome};
use crate::support::TestServer;
use crate::test_ledger::{TestLedger, append_all, put, start_again, wait_until};

pub const SECRET: &str = "the-secret-marker";

/// Appends `count` puts. Every tenth is under `gone/`, and has the secret. All have an idempotency key.
pub async fn fill(node: &Node, count: u64) {
    let start = node.base().applied_size().get();
    let writes = (0..count).map(|n| {
        let mut write = match n % 10 {
            0 => put(&format!("gone/{}", n % 30), SECRET),
            _ => put(&format!("kept/{n}"), "kept"),
        };
        write.idempotency_key = Some(format!("{start}/{n}"));
        write
    });
    append_all(node, writes).await;
    node.base().publish(node.base().applied_size()).await.unwrap();
}

pub async fn order(node: &Node, what: Order) -> LeafIndex {
    let (reference, writer) = ("T-17".to_owned(), Writer::Operator(1));
    let order = ErasureOrder { what, reference, dry_run: false, idempotency_key: None, writer };
    node.order_erasure(order).await.unwrap().entries[0]
}

pub async fn erase(node: &Node) -> LeafIndex {
    let (keys, ground) = (Keys::prefix(b"gone/"), Ground::Request);
    order(node, Order::Erase { keys, indexes: None, ground, below: None, tombstones: true }).await
}

/// Erases `gone/`, and waits for a checkpoint with the done entry.
pub async fn erase_until_done(node: &Node) -> LeafIndex {
    let index = erase(node).await;
    wait_until(|| node.base().with_erasures(|all| all.done().contains(index)).unwrap()).await;
    node.base().publish(node.base().applied_size()).await.unwrap();
    index
}

/// The files below `path` that have the secret, and their bytes.
pub fn with_secret(path: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    if let Ok(names) = std::fs::read_dir(path) {
        return names.flat_map(|name| with_secret(&name.unwrap().path())).collect();
    }
    let bytes = std::fs::read(path).unwrap();
    let has =
        String::from_utf8_lossy(&scribe_oracle::compressed::searchable(&bytes)).contains(SECRET);
    has.then(|| (path.to_owned(), bytes)).into_iter().collect()
}

/// A server before `server` that erases `gone/` at the first request for raw entries: before it is answered, or after.
pub async fn erasing_meanwhile(server: &TestServer, node: &Node, is_before: bool) -> String {
    let (real, waiting) = (server.addr, Arc::new(Mutex::new(Some(node.clone()))));
    let front = Router::new().fallback(async move |uri: Uri| {
        let is_raw = uri.query().is_some_and(|query| query.contains("raw"));
        let mut node = waiting.lock().unwrap().take_if(|_| is_raw);
        if let Some(node) = node.take_if(|_| is_before) {
            erase(&node).await;
        }
        let client = scribe_client::http_builder(false, None).unwrap().no_proxy().build().unwrap();
        let response = client.get(format!("http://{real}{uri}")).send().await.unwrap();
        let response = (response.status(), response.bytes().await.unwrap());
        if let Some(node) = node {
            erase(&node).await;
        }
        response
    });
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, front).into_future());
    url
}

/// Runs the program in `home`, and demands an exit code. Returns stdout and stderr.
pub fn run(home: &Path, code: i32, arguments: &[&str]) -> (String, String) {
    loop {
        let (found, out, said) =
            tokio::task::block_in_place(|| outcome(&mut command(home, arguments)));
        // Another test's child process may hold the lock between fork and exec.
        if !said.contains("is open: a node runs") {
            assert_eq!(found, code, "{arguments:?}: {out}{said}");
            return (out, said);
        }
    }
}

pub fn audit(home: &Path, code: i32, what: &str) -> Value {
    serde_json::from_str(&run(home, code, &["audit", what, "--output", "json"]).0).unwrap()
}

fn fails_for(home: &Path, what: &str, reason: &str) -> Value {
    let finding = audit(home, 3, what)["finding"].take();
    assert!(finding["reason"].as_str().unwrap().contains(reason), "{what}: {finding}");
    finding
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn erased_values_are_counted_and_must_be_gone_when_done() {
    let ledger = TestLedger::start().await;
    let (node, home) = (&ledger.node, ledger.directory.path());
    let server = TestServer::over(node).await;
    let url = format!("http://{}", server.addr);
    for count in [100, 100, 500] {
        fill(node, count).await;
        run(home, 0, &["export", "--tiles", "tiles", "--values", "--server", &url]);
    }
    wait_until(|| node.sealed_segments() >= 1).await;
    let old_tiles = with_secret(&home.join("tiles"));
    assert_eq!(old_tiles.len(), 5);
    let first = with_secret(&home.join("data/log")).into_iter().min().unwrap();

    erase_until_done(node).await;
    // Without --values too, and in old partial bundles.
    run(home, 1, &["export", "--tiles", "tiles", "--server", &url]);
    assert_eq!(with_secret(&home.join("tiles")), []);
    run(home, 0, &["export", "--tiles", "tiles", "--values", "--server", &url]);
    let live = audit(home, 0, &url);
    drop(server);
    node.shutdown().await;
    for report in [live, audit(home, 0, "tiles"), audit(home, 0, "data")] {
        assert_eq!((&report["erased"], &report["erasures"]), (&70.into(), &1.into()), "{report}");
        assert_eq!(report["values"], 630 + 3, "{report}");
        assert!(!report["notes"].to_string().contains("no file of a ledger"), "{report}");
    }

    let (path, bytes) = old_tiles.iter().find(|(path, _)| path.ends_with("openings/001")).unwrap();
    std::fs::write(path, bytes).unwrap();
    fails_for(home, "tiles", "but the value is here");
    std::fs::write(first.0, first.1).unwrap();
    fails_for(home, "data", "but the value is here");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn audit_and_tiles_read_on_to_an_erasure_after_their_checkpoint() {
    for verb in ["audit", "export"] {
        let ledger = TestLedger::start().await;
        let (node, home) = (&ledger.node, ledger.directory.path());
        let server = TestServer::over(node).await;
        fill(node, 50).await;
        let size = node.base().applied_size().get();
        let mut what = erasing_meanwhile(&server, node, true).await;
        if verb == "export" {
            run(home, 0, &["export", "--tiles", "tiles", "--values", "--server", &what]);
            what = "tiles".to_owned();
        }
        let report = audit(home, 0, &what);
        assert!(
            report["erased"] == 5 && report["checkpoint_size"].as_u64() > Some(size),
            "{report}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn monitor_takes_the_receipt_of_an_erasure_after_its_checkpoint() {
    let ledger = TestLedger::start().await;
    let (node, home) = (&ledger.node, ledger.directory.path());
    let server = TestServer::over(node).await;
    let url = erasing_meanwhile(&server, node, true).await;
    let monitor = ["monitor", &url, "--state", "state", "--entries", "--once"];
    fill(node, 1).await;
    run(home, 0, &monitor);
    fill(node, 50).await;
    let (told, _) = run(home, 0, &monitor);
    assert!(told.contains("grown consistently") && !told.contains("an erasure"), "{told}");
    assert!(run(home, 0, &monitor).0.contains("is an erasure on the ground `request`"));
}

fn erasure_leaf(erasure: &Erasure, author: &str, timestamp_ms: u64) -> Vec<u8> {
    let (kind, subtype, body) = (LeafKind::System, SystemKind::Erasure as u16, erasure.to_body());
    let (key, author, prev) = (&erasure.keys.start[..], author.as_bytes(), Prev::None);
    let leaf = Leaf { kind, subtype, timestamp_ms, prev, key, author, body: &body, ..Leaf::PUT };
    leaf.encode().unwrap()
}

fn erasing(keys: Keys, below: TreeSize) -> Erasure {
    Erasure::new(Action::Erase { ground: Ground::Request, below, only_last: false }, keys)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn record_zeroed_with_correct_checksums_is_loss() {
    let ledger = TestLedger::start().await;
    let (node, home) = (&ledger.node, ledger.directory.path());
    fill(node, 20).await;
    let lost = ledger.put("victim", "paid 40").await.index;
    fill(node, 400).await;
    // The same segment has true marks.
    erase_until_done(node).await;
    let size = node.base().applied_size();
    node.shutdown().await;
    audit(home, 0, "data");

    // The node's own filter, under an erasure that the ledger does not have.
    let mut erasures = Erasures::default();
    let leaf = erasure_leaf(&erasing(Keys::one(b"victim"), size), "n1", 0);
    erasures.fold(size.next_index(), &Leaf::parse(&leaf).unwrap());
    let filter = Filter { erasures: &erasures, size: size.grown_by(1), strays: false };
    let files = std::fs::read_dir(home.join("data/log")).unwrap();
    let path = files.map(|file| file.unwrap().path()).min().unwrap();
    let whole = Bytes::from(std::fs::read(&path).unwrap());
    let zeroed = filter_piece(&whole, 0, TreeSize::EMPTY, &filter).unwrap().unwrap();
    std::fs::write(&path, zeroed).unwrap();
    assert_eq!(fails_for(home, "data", "no erasure covers")["index"], lost.get());

    let node = start_again(&ledger.options).await;
    node.base().publish(node.base().applied_size()).await.unwrap();
    let server = TestServer::over(&node).await;
    let url = format!("http://{}", server.addr);
    assert_eq!(fails_for(home, &url, "no erasure covers")["index"], lost.get());
    run(home, 3, &["export", "--tiles", "tiles", "--values", "--server", &url]);
    assert_eq!(fails_for(home, "tiles", "no erasure covers")["index"], lost.get());
    drop(server);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn digest_of_zeros_needs_an_erasure_that_explains_it() {
    let ledger = TestLedger::start().await;
    let home = ledger.directory.path();
    let keyed =
        scribe_node::node::Write { idempotency_key: Some("once".to_owned()), ..put("s", "event") };
    let write = ledger.node.append(keyed).await.unwrap().index;
    fill(&ledger.node, 400).await;
    wait_until(|| ledger.node.sealed_segments() > 0).await;
    ledger.node.shutdown().await;
    audit(home, 0, "data");

    let path = crate::files::segment_files(&home.join("data")).swap_remove(0);
    let mut bytes = std::fs::read(&path).unwrap();
    let mut at = 64;
    loop {
        let parsed = frame::parse(&Bytes::copy_from_slice(&bytes[at..])).unwrap();
        if parsed.frame.count > 0 && parsed.frame.first_leaf == write {
            let private = at + 64 + parsed.frame.public.len();
            bytes[private + 8..private + 40].fill(0);
            let crc = frame::private_crc(&bytes[private..private + parsed.frame.private.len()]);
            bytes[at + 56..at + 60].copy_from_slice(&crc.to_be_bytes());
            break;
        }
        at += parsed.length;
    }
    std::fs::write(&path, bytes).unwrap();
    assert_eq!(fails_for(home, "data", "no erasure can have cleared")["index"], write.get());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn erasure_that_broke_a_rule_fails_the_audit() {
    const HOUR: u64 = 3_600_000;
    let gone = || Keys::prefix(b"gone/");
    let cases = [
        ("held", Some("hold")),
        ("held while young", Some("hold")),
        ("old enough", None),
        ("early", Some("request")),
        ("in time", None),
        ("nobody", Some("no principal")),
        ("retention too soon", Some("breaks a rule")),
    ];
    for (step, (case, broken)) in (0..).zip(cases) {
        let mut ledger = TestLedger::start().await;
        fill(&ledger.node, 20).await;
        ledger.options.importing = true;
        ledger.restart().await;
        let (node, home) = (&ledger.node, ledger.directory.path());
        let size = node.base().applied_size();
        let (erase, at) = (erasing(gone(), size), |n| Some(size.grown_by(n).next_index()));
        let hold = |age_ms| Erasure::new(Action::Hold { age_ms }, gone());
        let guard = Action::Guard { delay_ms: HOUR, second_author: false };
        let guard = Erasure::new(guard, Keys::default());
        let (mut request, mut confirmed, mut due) = (erase.clone(), erase.clone(), erase.clone());
        (request.requested, confirmed.basis, due.basis) = (true, at(1), at(0));
        due.action = Action::Erase { ground: Ground::Retention, below: size, only_last: false };
        let retain = Erasure::new(Action::Retain { age_ms: HOUR }, gone());
        // The entries before the last one, the last one, its author, and how much later it comes.
        let (before, last, author, later_ms) = match case {
            "held" => (vec![hold(0)], erase, "n1", HOUR),
            "held while young" => (vec![hold(HOUR)], erase, "n1", HOUR - 1),
            "old enough" => (vec![hold(HOUR)], erase, "n1", HOUR),
            "early" => (vec![guard, request], confirmed, "n1", HOUR - 1),
            "in time" => (vec![guard, request], confirmed, "n1", HOUR),
            "nobody" => {
                (vec![Erasure::new(Action::Allow { principal: 3 }, gone())], erase, "p3", 0)
            }
            _ => (vec![retain], due, "", HOUR - 1),
        };
        let newest = node.entry(size.last_index().unwrap()).unwrap().unwrap();
        let now_ms = newest.parsed().unwrap().timestamp_ms;
        let mut leaves: Vec<_> = before.iter().map(|one| erasure_leaf(one, "n1", now_ms)).collect();
        leaves.push(erasure_leaf(&last, author, now_ms + later_ms));
        node.components().members.require_level(Feature::ERASURE).await.unwrap();
        let entries =
            leaves.into_iter().map(|leaf| ImportedEntry { leaf: leaf.into(), private: None });
        node.components().writing.import(entries.collect()).await.unwrap();
        node.shutdown().await;
        for what in variants(step, ["data", "tiles"]) {
            if what == "tiles" {
                // Leaves alone show it.
                run(
                    home,
                    0,
                    &["export", "--tiles", "tiles", "--data-dir", "data", "--key-dir", "keys"],
                );
            }
            match broken {
                Some(reason) => {
                    let index = size.get() + before.len() as u64;
                    assert_eq!(fails_for(home, what, reason)["index"], index, "{case}");
                }
                None => assert_eq!(audit(home, 0, what)["erasures"], 1, "{case}"),
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn monitor_reports_each_erasure_hold_guard_and_request() {
    let ledger = TestLedger::start().await;
    let (node, home) = (&ledger.node, ledger.directory.path());
    let server = TestServer::over(node).await;
    let url = format!("http://{}", server.addr);
    let monitor = ["monitor", &url, "--state", "state", "--entries", "--once"];
    fill(node, 1).await;
    run(home, 0, &monitor);
    fill(node, 30).await;
    let erasure = erase_until_done(node).await;
    order(node, Order::Rule(Action::Hold { age_ms: 0 }, Keys::prefix(b"kept/"))).await;
    let guard = Action::Guard { delay_ms: 72 * 3_600_000, second_author: true };
    order(node, Order::Rule(guard, Keys::default())).await;
    fill(node, 1).await;
    erase(node).await;
    node.base().publish(node.base().applied_size()).await.unwrap();
    let (told, _) = run(home, 0, &monitor);
    let warnings: Vec<_> = told.lines().filter(|line| line.starts_with("warning")).collect();
    let expected = [
        &format!(
            "entry {erasure} by n1 is an erasure on the ground `request`: the keys below `gone/`"
        ),
        "a hold on the keys below `kept/`; reference T-17",
        "a guard with a delay of 3 days, and a second author",
        "is a request for an erasure",
    ];
    assert_eq!(warnings.len(), expected.len(), "{told}");
    assert!(warnings.iter().zip(expected).all(|(line, part)| line.contains(part)), "{told}");
    assert!(!run(home, 0, &monitor).0.contains("warning"));
}
