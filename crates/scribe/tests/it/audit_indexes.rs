//! The audit computes index states again, and compares evidence files with a scan: also if all nodes have lied.

use std::fs;
use std::path::Path;

use scribe_audit::export::lines::Line as ExportLine;
use scribe_client::wire::Principal;
use scribe_proof::evidence::{Asked, Line};
use scribe_proof::field_index::{FieldRecord, IndexState, UNREADABLE};
use scribe_proof::order::{MemoryRun, Record};
use scribe_proof::{
    Checkpoint, Leaf, LeafIndex, MemoryTree, Opening, Receipt, Search, SearchAnswer,
    SignedCheckpoint, SigningKey, inclusion, leaf_hash, search,
};
use scribe_scale::{scaled, variants};

use crate::access_support::{admit, named};
use crate::audit::{grow, with_other_leaf};
use crate::processes::{command, outcome};
use crate::support::TestServer;
use crate::test_ledger::{
    TestLedger, append_all, delete, options, policy, put, start_again, wait_until,
};

/// Runs a command line. Returns all that it printed.
#[track_caller]
pub(crate) fn run(place: &Path, line: &str, expected: i32) -> String {
    loop {
        let (code, printed, said) =
            outcome(&mut command(place, &line.split(' ').collect::<Vec<_>>()));
        // Another test's child process may hold the lock between fork and exec.
        if !said.contains("is open") {
            assert_eq!(code, expected, "{line}: {printed}{said}");
            return printed + &said;
        }
    }
}

#[track_caller]
pub(crate) fn says(place: &Path, line: &str, expected: i32, words: &str) {
    let said = run(place, line, expected);
    assert!(said.contains(words), "{line}: {said}");
}

/// A ledger with sealed segments, whose index comes after its events, and whose last entry is an index state.
pub(crate) async fn indexed() -> (TestLedger, TestServer, String) {
    let ledger = TestLedger::start().await;
    let event = |n: usize| match (format!("log/{}", n % 400), n % 50) {
        (_, 0) => delete(&format!("log/{}", n - 397)),
        (key, 1) => put(&key, "no JSON"),
        (_, 2) => put("other", r#"{"user":"u3"}"#),
        (key, _) => put(
            &key,
            &format!(r#"{{"user":"u{}","t":"2026-03-{:02}T00:00:00Z"}}"#, n % 7, 1 + n % 28),
        ),
    };
    append_all(&ledger.node, (1..700).filter(|n| n % 50 > 0 || *n > 400).map(event)).await;
    wait_until(|| ledger.node.sealed_segments() > 0).await;
    let server = TestServer::over(&ledger.node).await;
    let (place, url) = (ledger.directory.path(), format!("http://{}", server.addr));
    fs::write(place.join("policy"), policy(&ledger.node).to_text()).unwrap();
    run(place, &format!("index add log/ user --time t --server {url}"), 0);
    run(place, &format!("prove --prefix log/ --where user=u3 --all --out all --server {url}"), 0);
    (ledger, server, url)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn honest_index_states_and_evidence_hold_in_every_source() {
    let (ledger, server, url) = indexed().await;
    let place = ledger.directory.path();
    ledger.put("log/3", r#"{"user":"u4"}"#).await;
    for question in [
        "--prefix log/ --where user=u3 --from 2026-03-05 --until 2026-03-20 --out current",
        "--prefix log/1 --values --out list",
        "log/3 --history --values --out history",
    ] {
        run(place, &format!("prove {question} --server {url}"), 0);
    }
    // Later than every file, and no part of their results.
    ledger.put("log/10", r#"{"user":"u3","t":"2026-03-10T00:00:00Z"}"#).await;
    run(place, &format!("index drop log/ user --server {url}"), 0);
    grow(&ledger.node, "later", 1).await;
    run(place, &format!("export --tiles values --values --server {url}"), 0);
    run(place, &format!("export --tiles leaves --server {url}"), 0);
    // A short run shares the files among the sources.
    let with_values = |source: &str, share: &[&str]| {
        says(place, &format!("audit {source} --policy policy"), 0, "2 index states computed again");
        for file in scaled(share, &["all", "current", "list", "history"]) {
            says(
                place,
                &format!("audit {source} --policy policy --evidence {file}"),
                0,
                "finds the same results",
            );
        }
    };
    let without_values = |source: &str| {
        says(
            place,
            &format!("audit {source} --policy policy"),
            0,
            "tags and times were not checked",
        );
        says(
            place,
            &format!("audit {source} --policy policy --output json"),
            0,
            "index_states_counted",
        );
        says(place, &format!("audit {source} --policy policy --evidence all"), 1, "--read-all");
        run(place, &format!("audit {source} --policy policy --evidence list"), 0);
    };
    with_values(&url, &["current", "history"]);
    with_values("values", &["list"]);
    without_values("leaves");
    let (_, token) = admit(&ledger.node, 1, Principal { audit: true, ..named("auditor") }).await;
    fs::write(place.join("token"), token.reveal()).unwrap();
    without_values(&format!("{url} --token-file token"));
    drop(server);
    ledger.node.shutdown().await;
    with_values("data", &["all"]);

    says(place, "audit data --evidence all", 1, "--policy");
    let file = fs::read_to_string(place.join("all")).unwrap();
    fs::write(place.join("cut"), &file[..file.len() / 2]).unwrap();
    says(place, "audit data --policy policy --evidence cut", 3, "do not trust this file");
    let other = TestLedger::start().await;
    let server = TestServer::over(&other.node).await;
    let of_other = format!("audit http://{} --policy policy --evidence all", server.addr);
    grow(&other.node, "log", 10).await;
    says(place, &of_other, 1, "the node may lag");
    grow(&other.node, "log", 800).await;
    says(place, &of_other, 3, "another ledger, or a fork");
}

/// An export whose last index state has lied about one event of `u3`, the leaf indexes of that state and that event, and
/// evidence that rests on the lie. `key` signs it.
fn forge(
    export: &str,
    lie: fn(&mut Vec<FieldRecord>, usize),
    key: &SigningKey,
) -> (String, usize, u64, String) {
    let lines = export.lines().filter_map(|line| serde_json::from_str::<ExportLine>(line).ok());
    let entries: Vec<_> = lines.map(|line| line.entry().unwrap()).collect();
    let leaves: Vec<Leaf<'_>> =
        entries.iter().map(|entry| Leaf::parse(&entry.leaf).unwrap()).collect();
    let last = leaves.iter().rposition(|leaf| leaf.subtype == 9).unwrap();
    let mut state = IndexState::parse(leaves[last].body, LeafIndex::new(last as u64)).unwrap();
    let rule = state.rule.clone();
    let record = |index: u64| {
        let (leaf, private) = (&leaves[index as usize], entries[index as usize].private.as_ref()?);
        let record = rule.record(
            LeafIndex::new(index),
            leaf.timestamp_ms,
            &private.salt,
            rule.read(&private.value).as_ref(),
        );
        rule.has(leaf).then_some(record)
    };
    let mut records: Vec<FieldRecord> = (0..state.covered.get()).filter_map(record).collect();
    let at = records.iter().rposition(|record| record.tag == rule.tag("u3")).unwrap();
    let hidden = records[at].place.index.get();
    lie(&mut records, at);
    records.sort();
    let bytes: Vec<_> = records.iter().map(FieldRecord::to_bytes).collect();
    let sorted = MemoryRun::of(bytes.iter().map(|bytes| Record::parse(bytes).unwrap()).collect());
    state.runs = vec![(records.len() as u64, sorted.root())];
    let forged = Leaf { body: &state.to_body(), ..leaves[last] }.encode().unwrap();

    let mut tree = MemoryTree::new();
    entries[..last].iter().for_each(|entry| tree.append(leaf_hash(&entry.leaf)));
    tree.append(leaf_hash(&forged));
    let receipt = |index: LeafIndex, leaf: &[u8], opening| {
        let proof = inclusion::prove(&tree, index, tree.size()).unwrap();
        Receipt { leaf: leaf.to_vec(), opening, index, proof, checkpoint_note: String::new() }
    };
    let (question, mut shown) = (Search::new("log/", "user", "u3"), Vec::new());
    search::show(&sorted, &question.bounds(&rule, &question.places()), &mut shown).unwrap();
    let page = SearchAnswer::new(
        receipt(LeafIndex::new(last as u64), &forged, None),
        &question,
        question.places(),
        state.covered,
        shown,
    );
    let note =
        SignedCheckpoint::sign(Checkpoint::new(key.name(), tree.size(), tree.root()), &[key])
            .unwrap()
            .to_text();
    let mut file = String::new();
    Line::First(Asked::Find { search: question, all: true }).write(&mut file);
    Line::Checkpoint(note.into(), Vec::new()).write(&mut file);
    Line::Answer(page.to_text().into()).write(&mut file);
    for FieldRecord { place, .. } in records.iter().filter(|record| record.tag == rule.tag("u3")) {
        let entry = &entries[place.index.get() as usize];
        let private = entry.private.as_ref().unwrap();
        let opening = Opening { salt: private.salt, metadata: private.metadata.to_vec() };
        let proof = receipt(place.index, &entry.leaf, Some(opening)).to_text();
        Line::Entry(proof.into(), Some(private.value.to_vec().into())).write(&mut file);
    }
    Line::End.write(&mut file);
    (with_other_leaf(export, last, |_| forged.clone()), last, hidden, file)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_state_that_hides_an_event_verifies_and_fails_the_audit() {
    let (ledger, server, _) = indexed().await;
    drop(server);
    ledger.node.shutdown().await;
    run(ledger.directory.path(), "export --out export --data-dir data --key-dir keys", 0);
    let export = fs::read_to_string(ledger.directory.path().join("export")).unwrap();
    let key = SigningKey::from_seed("example.com/liars", &[1; 32]).unwrap();
    let trust = format!("--vkey {}", key.verifier_key());

    type Lie = fn(&mut Vec<FieldRecord>, usize);
    let lies: [(Lie, &str, i32); 3] = [
        (|records, at| records[at].tag[0] ^= 1, "their values give", 0),
        (|records, at| _ = records.remove(at), "records for entries 0 to", 3),
        // It hides no result, but that an event could not be searched.
        (
            |records, _| {
                records.iter_mut().find(|record| record.tag == UNREADABLE).unwrap().tag = [7; 16]
            },
            "their values give",
            0,
        ),
    ];
    for (number, (lie, reason, by_counting)) in lies.into_iter().enumerate() {
        let home = tempfile::tempdir().unwrap();
        let (place, (forged, state, hidden, evidence)) = (home.path(), forge(&export, lie, &key));
        fs::write(place.join("forged"), forged).unwrap();
        fs::write(place.join("evidence"), evidence).unwrap();
        // No reader of the file can know.
        says(place, &format!("verify evidence {trust}"), 4, "No others");

        run(place, "import forged --data-dir data --key-dir keys", 0);
        let is_caught = |source: &str| {
            let said = run(place, &format!("audit {source}"), 3);
            assert!(
                said.contains(&format!("entry {state}: the index state of user in log/"))
                    && said.contains(reason),
                "{said}"
            );
            let words = if number == 2 {
                "unreadable and 0 erased versions, found".to_owned()
            } else {
                format!("entry {hidden}, key")
            };
            says(place, &format!("audit {source} --evidence evidence {trust}"), 3, &words);
        };
        let sources = Vec::from_iter(variants(number as u64, ["data", "node", "tiles"]));
        if sources.contains(&"data") {
            is_caught("data");
        }
        let node = start_again(&options(place)).await;
        let server = TestServer::over(&node).await;
        let url = format!("http://{}", server.addr);
        grow(&node, "later", 1).await;
        if sources.contains(&"node") {
            is_caught(&url);
        }
        if sources.contains(&"tiles") {
            run(place, &format!("export --tiles values --values --server {url}"), 0);
            is_caught("values");
        }
        run(place, &format!("export --tiles leaves --server {url}"), 0);
        run(place, "audit leaves", by_counting);
        drop(server);
        node.shutdown().await;
    }
}
