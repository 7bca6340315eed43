//! Erasures meet field indexes: states, searches, evidence files, and what is left in the files.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use scribe_client::{Client, MemoryPin, VerifyingClient};
use scribe_node::node::{EvidenceRequest, Node, Paging};
use scribe_proof::evidence::{Asked, Verifier};
use scribe_proof::field_index::{FieldRecord, Rule};
use scribe_proof::order::{MemoryRun, Record};
use scribe_proof::{Hash, LeafIndex};
use scribe_scale::scaled;

use crate::erasure_support::{files_with, wait_done};
use crate::search_support::{add_index, erase, event, evidence, of_user};
use crate::sorting_support::{already_sorted, when_sorted};
use crate::support::TestServer;
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{TestLedger, append_all, policy, put};
use crate::test_witness::TestWitness;

fn all_of(user: u64) -> Asked {
    Asked::Find { search: of_user(user), all: true }
}

/// The proved results of a search, and its count of erased versions. The search without a proof gives the same.
async fn found(node: &Node, user: u64) -> (Vec<u64>, u64) {
    let (proved, indexes, _) = evidence(&[node], all_of(user), &policy(node)).await;
    let (erased, mut paging) = (proved.searched.unwrap().erased, Paging::default());
    paging.all = true;
    let page = when_sorted(|| async {
        node.components().proofs.find(&of_user(user), paging, proved.at).await
    })
    .await;
    assert_eq!((page.matches, page.erased), (indexes.len() as u64, erased));
    (indexes, erased)
}

async fn rule_of(node: &Node) -> Rule {
    node.components().proofs.indexes().await.unwrap().remove(0).rule
}

/// The record of a put that is not erased.
fn record(node: &Node, rule: &Rule, index: u64) -> FieldRecord {
    let entry = node.entry(LeafIndex::new(index)).unwrap().unwrap();
    let (private, leaf_ms) =
        (entry.private.as_ref().unwrap(), entry.parsed().unwrap().timestamp_ms);
    rule.record(entry.index, leaf_ms, &private.salt, rule.read(&private.value).as_ref())
}

/// Whether a file below a directory has one of these byte strings.
fn has_any(path: &Path, wanted: &[&[u8]]) -> bool {
    let wanted: Vec<Vec<u8>> = wanted.iter().map(|bytes| bytes.to_vec()).collect();
    !files_with(path, &wanted).is_empty()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "large: `.ci/run large` runs it"]
async fn nodes_agree_across_erasures_and_restarts_and_keep_no_record() {
    let mut cluster = TestCluster::with(3, |options| {
        (options.segment_bytes_max, options.segment_leaves_max) = (1 << 20, 5_000);
    })
    .await;
    let (leader, away) = (cluster.leader().await, cluster.follower().await);
    // Enough for a run in a file.
    append_all(
        cluster.node(leader),
        (0..10_000).map(|number| put("e/stream", &event(number % 500, 1))),
    )
    .await;
    append_all(cluster.node(leader), (0..31_000).map(|_| put("other", ""))).await;
    add_index(cluster.node(leader)).await;
    let (first, second) =
        (found(cluster.node(away), 1).await.0, found(cluster.node(leader), 2).await.0);
    assert_eq!((first.len(), second.len()), (20, 20));
    let rule = rule_of(cluster.node(leader)).await;
    let bytes = record(cluster.node(leader), &rule, first[0]).to_bytes();
    // Tag, time and blind; the tag; the blind.
    let traces = [&bytes[5..45], &bytes[5..21], &bytes[29..45]];
    for id in cluster.ids() {
        eventually("a run has the record", async || {
            has_any(&cluster.data_dir(id).join("fields"), &traces[..1])
        })
        .await;
    }

    // The first erasure needs all members.
    erase(cluster.node(leader), "e/", &second[..5]).await;
    cluster.stop_and_release(away).await;
    let erasure = erase(cluster.node(leader), "e/", &first).await;
    for id in cluster.all_but(away) {
        assert_eq!(found(cluster.node(id), 1).await, (Vec::new(), 25));
    }
    cluster.start(away).await;
    wait_done(cluster.node(leader), erasure).await;
    for id in cluster.ids() {
        assert!(!has_any(&cluster.data_dir(id), &traces), "node {id}");
    }
    // Each state needs the node that was down, and then the one that builds its index again.
    cluster.stop_and_release(leader).await;
    fs::remove_dir_all(cluster.data_dir(leader).join("fields")).unwrap();
    cluster.leader().await;
    assert_eq!(found(cluster.node(away), 2).await, (second[5..].to_vec(), 25));
    cluster.start(leader).await;
    cluster.stop_and_release(away).await;
    erase(cluster.node(cluster.leader().await), "e/", &second[5..6]).await;
    assert_eq!(found(cluster.node(leader), 2).await, (second[6..].to_vec(), 26));
}

/// The attacker has an old index state, all other values, the erased event's leaf and time, and a list of users.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_root_hash_confirms_a_guess_only_with_the_salt() {
    let ledger = TestLedger::start().await;
    let node = &ledger.node;
    add_index(node).await;
    let mut indexes = Vec::new();
    for user in [3, 197, 5, 8] {
        indexes.push(ledger.put("e/stream", &event(user, 1)).await.index.get());
    }
    let (_, old) = when_sorted(|| async {
        node.components()
            .proofs
            .search_answer(&of_user(3), None, None, node.base().applied_size())
            .await
    })
    .await;
    let (rule, old_root) = (old.state.rule, old.state.runs[0].1);
    let secret = node.entry(LeafIndex::new(indexes.remove(1))).unwrap().unwrap();
    let (salt, leaf_ms) =
        (secret.private.as_ref().unwrap().salt, secret.parsed().unwrap().timestamp_ms);
    let blind = record(node, &rule, secret.index.get()).place.blind;
    assert!(has_any(&ledger.options.data_dir, &[&salt]));
    wait_done(node, erase(node, "e/", &[secret.index.get()]).await).await;
    assert!(!has_any(&ledger.options.data_dir, &[&salt, &blind]));

    let others: Vec<FieldRecord> =
        indexes.iter().map(|index| record(node, &rule, *index)).collect();
    let root_with = |guess: FieldRecord| -> Hash {
        let bytes: Vec<_> = others.iter().chain([&guess]).map(FieldRecord::to_bytes).collect();
        MemoryRun::of(bytes.iter().map(|bytes| Record::parse(bytes).unwrap()).collect()).root()
    };
    let guess = |user: u64, salt: &[u8; 16]| {
        rule.record(secret.index, leaf_ms, salt, rule.read(event(user, 1).as_bytes()).as_ref())
    };
    let confirmed = |record: &dyn Fn(u64) -> FieldRecord| {
        (0..500).find(|user| root_with(record(*user)) == old_root)
    };
    assert_eq!(confirmed(&|user| guess(user, &salt)), Some(197));
    // What is left of salt and blind is zeros.
    assert_eq!(confirmed(&|user| guess(user, &[0; 16])), None);
    let unblinded = |user| {
        let mut record = guess(user, &salt);
        record.place.blind = [0; 16];
        record
    };
    assert_eq!(confirmed(&unblinded), None);
    let (_, new) = when_sorted(|| async {
        node.components().proofs.search_answer(&of_user(197), None, Some(old.at), old.at).await
    })
    .await;
    assert_eq!((new.records.len(), new.erased), (0, 1));
    assert_eq!(new.state.runs[0].1, root_with(FieldRecord::erased(secret.index, leaf_ms)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn erasure_between_two_pages_is_counted() {
    let ledger = TestLedger::start_with(|options| options.segment_leaves_max = 5_000).await;
    let node = &ledger.node;
    add_index(node).await;
    append_all(node, (0..1_000).map(|_| put("e/stream", &event(1, 1)))).await;
    let late = ledger.put("e/stream", &event(1, 2)).await.index.get();
    let (size, mut paging) =
        (ledger.put("e/stream", &event(1, 3)).await.tree_size, Paging::default());
    paging.all = true;
    let mut request = EvidenceRequest::new(all_of(1), size);
    let part = when_sorted(|| node.components().proofs.evidence(&request)).await;
    let page =
        when_sorted(|| async { node.components().proofs.find(&of_user(1), paging, size).await })
            .await;
    erase(node, "e/", &[late]).await;

    paging.after = Some((page.next.unwrap(), page.at));
    let page =
        when_sorted(|| async { node.components().proofs.find(&of_user(1), paging, size).await })
            .await;
    assert_eq!((page.entries.len(), page.matches, page.erased), (1, 1_001, 1));
    request.cursor = part.next;
    let text = part.text + &when_sorted(|| node.components().proofs.evidence(&request)).await.text;
    let mut verifier = Verifier::new(policy(node));
    text.lines().for_each(|line| drop(verifier.line(line.as_bytes())));
    let proved = verifier.finish().unwrap();
    assert_eq!((proved.results, proved.searched.unwrap().erased), (1_001, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn match_that_is_erased_after_its_state_has_the_receipt_of_its_erasure() {
    for _ in 0..20 {
        // It answers only after the erasure, so the part waits between its state and its values.
        let mut witness = TestWitness::prepare("witness.example/w").await;
        let address = witness.address.clone();
        let ledger =
            TestLedger::start_with(|options| options.witnesses = vec![address.clone()]).await;
        let (node, keys) = (&ledger.node, ledger.node.ledger().verifier_keys);
        add_index(node).await;
        let written = ledger.put("e/stream", &event(1, 1)).await;
        let request = EvidenceRequest::new(all_of(1), written.tree_size);
        let erasing = async {
            let has_state =
                || node.checkpoint().is_some_and(|newest| newest.size > written.tree_size);
            crate::test_ledger::wait_until(has_state).await;
            let erasure = erase(node, "e/", &[written.index.get()]).await;
            witness.start(&keys[..1]).await;
            erasure
        };
        let witnessed = format!("log {}\nwitness w {}\nquorum w\n", keys[0], address.key);
        let witnessed = scribe_proof::Policy::parse(&witnessed).unwrap();
        let (part, erasure) = tokio::join!(node.components().proofs.evidence(&request), erasing);
        let (mut verifier, mut shown) = (Verifier::new(witnessed), None);
        for line in part.unwrap().text.lines() {
            verifier.line(line.as_bytes()).unwrap();
            shown = shown.or(verifier.erased().map(|erased| erased.erasure_receipt.index));
        }
        let proved = verifier.finish().unwrap();
        assert_eq!(proved.results + proved.searched.unwrap().erased, 1);
        if shown.is_some() {
            return assert_eq!((shown, proved.results), (Some(erasure), 0));
        }
    }
    panic!("no erasure fell between a state and its values");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn searches_go_on_while_their_results_are_erased() {
    let cluster = TestCluster::new(3).await;
    let leader = cluster.node(cluster.leader().await);
    add_index(leader).await;
    append_all(leader, (0..40).map(|_| put("e/stream", &event(1, 1)))).await;
    let indexes = found(leader, 1).await.0;
    for id in 1..=3 {
        assert_eq!(found(cluster.node(id), 1).await.0, indexes);
    }
    let erasures = scaled(4, 12);
    let gone = parking_lot::Mutex::new(BTreeSet::new());
    let read = async |id: u64| {
        let node = cluster.node(id);
        let server = TestServer::over(node).await;
        let client = Client::new(format!("http://{}", server.addr)).unwrap();
        let ledger = VerifyingClient::new(client, policy(node), MemoryPin::default()).unwrap();
        while gone.lock().len() < erasures {
            let before = gone.lock().clone();
            let (proved, results, _) =
                already_sorted(evidence(&[node], all_of(1), &policy(node))).await;
            assert_eq!(proved.results + proved.searched.unwrap().erased, 40);
            let included = ledger.find(of_user(1)).all(true).send().await.unwrap().results;
            let included = included.iter().map(|found| found.version.index().get());
            assert!(included.chain(results).all(|index| !before.contains(&index)));
        }
        // Its drop blocks this thread, and would take a wake-up from the other joined futures.
        server
    };
    let erasing = async {
        for index in &indexes[..erasures] {
            erase(leader, "e/", &[*index]).await;
            gone.lock().insert(*index);
            // One more state, at least.
            leader
                .components()
                .proofs
                .search_answer(&of_user(1), None, None, leader.base().applied_size())
                .await
                .unwrap();
        }
    };
    tokio::join!(erasing, read(1), read(2), read(3));
}
