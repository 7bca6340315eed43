//! The ledger's key is replaced by an entry that both keys sign, after every voter has stored the new key.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use scribe_node::cluster::messages::{kind, parts};
use scribe_node::cluster::peer::{CallError, Lane, Wait};
use scribe_node::node::{AdminError, Node};
use scribe_node::sequencer::job::{ForwardRequest, Job, JobMessage};
use scribe_proof::checkpoint::SignedCheckpoint;
use scribe_proof::key::{KeyType, VerifierKey};
use scribe_proof::leaf::SystemKind;
use scribe_proof::rotation::{ROTATION_OVERLAP_MS, Rotation};
use scribe_proof::{Answer, Question};
use scribe_store::keys::{new_key, write_new_key};
use scribe_store::ledger::system::key_body;
use scribe_store::world::{SystemEntropy, World};

use crate::clocks::Later;
use crate::publishing::on_demand;
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{self, TestLedger, append_all, check_log, policy, put};

fn ledger_key(node: &Node) -> VerifierKey {
    policy(node).log_keys().next().unwrap().clone()
}

/// Publishes an entry. Returns the checkpoint, and which of these keys signed it.
async fn published(node: &Node, key: &str, keys: &[&VerifierKey]) -> (SignedCheckpoint, Vec<bool>) {
    let appended = node.append(put(key, "value")).await.unwrap();
    let published = node.base().publish(appended.tree_size).await.unwrap();
    let signed = SignedCheckpoint::parse(&published.note).unwrap();
    let by = keys.iter().map(|key| signed.verify(key).is_ok()).collect();
    (signed, by)
}

fn key_files(dir: &Path) -> usize {
    std::fs::read_dir(dir)
        .unwrap()
        .filter(|entry| {
            let name = entry.as_ref().unwrap().file_name();
            let name = name.to_string_lossy();
            name.starts_with("ledger") && name.ends_with(".key")
        })
        .count()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_keys_sign_for_thirty_days_then_only_the_new_one() {
    let clock = Arc::new(Later::default());
    let directory = tempfile::tempdir().unwrap();
    let mut options = test_ledger::options(directory.path());
    options.world = World::new(clock.clone(), Arc::new(SystemEntropy));
    let node = Node::start(options.clone()).await.unwrap();
    let mut ledger = TestLedger { node, options, directory };
    let (old_policy, old) = (policy(&ledger.node), ledger_key(&ledger.node));
    let (_, by) = published(&ledger.node, "before", &[&old]).await;
    assert_eq!(by, [true]);

    let rotated = ledger.node.components().rotation.rotate_ledger_key().await.unwrap();
    let new = VerifierKey::parse(&rotated.verifier_key).unwrap();
    assert_ne!(new, old);
    // The entry contains the signed rotation and its own index.
    let entry = ledger.node.entry(rotated.index).unwrap().unwrap();
    let leaf = entry.parsed().unwrap();
    assert_eq!(leaf.system_kind(), Some(SystemKind::LedgerKey));
    let note = String::from_utf8(leaf.body.to_vec()).unwrap();
    let rotation = Rotation::parse(&note).unwrap();
    assert_eq!((rotation.old(), rotation.new_key()), (&old, &new));
    assert_eq!(rotation.index(), rotated.index);
    let info = ledger.node.ledger();
    assert_eq!(info.rotations, [note]);
    assert_eq!(info.verifier_keys[..2], [new.to_text(), old.to_text()]);
    assert_eq!(ledger_key(&ledger.node), new);

    let (signed, by) = published(&ledger.node, "after", &[&old, &new]).await;
    assert_eq!(by, [true, true]);
    old_policy.evaluate(&signed).unwrap();
    policy(&ledger.node).evaluate(&signed).unwrap();
    ledger.restart().await;
    let (_, by) = published(&ledger.node, "after a restart", &[&old, &new]).await;
    assert_eq!(by, [true, true]);

    let minute = 60_000;
    clock.0.store(ROTATION_OVERLAP_MS - minute, Ordering::Relaxed);
    let (signed, by) = published(&ledger.node, "on the last day", &[&old, &new]).await;
    assert_eq!(by, [true, true]);
    old_policy.evaluate(&signed).unwrap();
    clock.0.store(ROTATION_OVERLAP_MS + minute, Ordering::Relaxed);
    for round in 0..2 {
        let (signed, by) = published(&ledger.node, &format!("later {round}"), &[&old, &new]).await;
        assert_eq!(by, [false, true]);
        old_policy.evaluate(&signed).unwrap_err();
        policy(&ledger.node).evaluate(&signed).unwrap();
        assert_eq!(ledger.node.ledger().verifier_keys[0], new.to_text());
        // The node keeps the retired key, but does not sign with it.
        assert_eq!(key_files(&ledger.options.key_dir), 2);
        ledger.restart().await;
    }
    let again = ledger.node.components().rotation.rotate_ledger_key().await.unwrap();
    let newest = VerifierKey::parse(&again.verifier_key).unwrap();
    let (_, by) = published(&ledger.node, "again", &[&old, &new, &newest]).await;
    assert_eq!(by, [false, true, true]);
    check_log(&ledger.node, ledger.node.base().applied_size().get()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_voter_signs_with_both_keys_after_a_rotation() {
    let mut cluster = TestCluster::with(3, on_demand).await;
    let leader = cluster.leader().await;
    let old_policy = policy(cluster.node(leader));
    let old = ledger_key(cluster.node(leader));
    let follower = cluster.follower().await;
    let rotated = cluster.node(follower).components().rotation.rotate_ledger_key().await.unwrap();
    let new = VerifierKey::parse(&rotated.verifier_key).unwrap();
    let joined = cluster.join(follower).await;
    eventually("the new node is a voter", async || {
        cluster.node(leader).consensus().voters().contains(&joined)
    })
    .await;
    for id in cluster.ids() {
        assert_eq!(key_files(&cluster.key_dir(id)), 2, "node {id}");
        cluster.make_leader(id).await;
        let key = format!("led by {id}");
        let (signed, by) = published(cluster.node(id), &key, &[&old, &new]).await;
        assert_eq!(by, [true, true], "node {id}");
        old_policy.evaluate(&signed).unwrap();
        for other in cluster.ids() {
            let shown = cluster.node(other).base().publish(signed.checkpoint().size).await;
            assert_eq!(shown.unwrap().root, signed.checkpoint().root);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rotation_needs_every_voter() {
    let mut cluster = TestCluster::with(3, on_demand).await;
    let leader = cluster.leader().await;
    let gone = cluster.follower().await;
    cluster.stop(gone).await;
    let old = ledger_key(cluster.node(leader));
    let refused = cluster.node(leader).components().rotation.rotate_ledger_key().await.unwrap_err();
    assert!(
        matches!(&refused, AdminError::Refused { rule, .. } if rule.contains(&format!("not stored by [{gone}]"))),
        "{refused}"
    );
    assert_eq!(cluster.node(leader).ledger().rotations, [""; 0]);
    assert_eq!(key_files(&cluster.key_dir(leader)), 1, "no key was made");
    let (_, by) = published(cluster.node(leader), "goes on", &[&old]).await;
    assert_eq!(by, [true]);
    cluster.start(gone).await;
    eventually("the key rotates with all voters", async || {
        cluster.node(leader).components().rotation.rotate_ledger_key().await.is_ok()
    })
    .await;
    let new = ledger_key(cluster.node(leader));
    let (signed, by) = published(cluster.node(leader), "rotated", &[&old, &new]).await;
    assert_eq!(by, [true, true]);
    let by_ledger = |name: &str| name == old.name();
    let signatures = signed.note().signatures.iter();
    assert_eq!(signatures.filter(|line| by_ledger(&line.name)).count(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_without_a_key_of_its_ledger_is_not_ready() {
    let mut ledger = TestLedger::start().await;
    ledger.node.components().rotation.rotate_ledger_key().await.unwrap();
    assert_eq!(ledger.node.ready(), Ok(()));
    // As from a backup made before the rotation.
    let new = ledger_key(&ledger.node);
    let file = format!("ledger-{:08x}.key", new.key_id());
    std::fs::remove_file(ledger.options.key_dir.join(file)).unwrap();
    ledger.restart().await;
    let reason = ledger.node.ready().unwrap_err();
    assert!(reason.contains("nothing can be published"), "{reason}");
}

/// Crashes at every step: the new key is on one disk, on two, on all, and finally in an entry.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crash_during_a_rotation_leaves_a_working_ledger() {
    let mut cluster = TestCluster::with(3, on_demand).await;
    let leader = cluster.leader().await;
    let old = ledger_key(cluster.node(leader));
    for stored in 1..=3 {
        let ids = cluster.ids();
        let stray = new_key(old.name(), KeyType::Ed25519).unwrap();
        for id in &ids {
            cluster.stop(*id).await;
        }
        for id in &ids[..stored] {
            let name = format!("ledger-{:08x}.key", stray.verifier_key().key_id());
            write_new_key(&cluster.key_dir(*id).join(name), &stray).unwrap();
        }
        for id in &ids {
            cluster.start(*id).await;
        }
        let leader = cluster.leader().await;
        let key = format!("stored {stored}");
        let keys = [&old, stray.verifier_key()];
        let (_, by) = published(cluster.node(leader), &key, &keys).await;
        assert_eq!(by, [true, false], "a key on {stored} disks that no entry names");
    }
    // Crash here: the entry is committed, but its leader has signed nothing with the new key.
    let leader = cluster.leader().await;
    let rotated = cluster.node(leader).components().rotation.rotate_ledger_key().await.unwrap();
    let new = VerifierKey::parse(&rotated.verifier_key).unwrap();
    cluster.stop(leader).await;
    let next = cluster.leader().await;
    let (_, by) = published(cluster.node(next), "named", &[&old, &new]).await;
    assert_eq!(by, [true, true]);
    cluster.start(leader).await;

    // A node may be promoted before it has the key. It fetches the key before it signs.
    let poor = cluster.follower().await;
    cluster.stop(poor).await;
    let name = format!("ledger-{:08x}.key", new.key_id());
    let path = cluster.key_dir(poor).join(name);
    std::fs::remove_file(&path).unwrap();
    cluster.start(poor).await;
    eventually("the key is fetched", async || path.exists()).await;
    cluster.make_leader(poor).await;
    let (_, by) = published(cluster.node(poor), "fetched", &[&old, &new]).await;
    assert_eq!(by, [true, true]);
    cluster.same_everywhere().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_cannot_announce_keys_of_others() {
    let cluster = TestCluster::with(3, on_demand).await;
    let leader = cluster.leader().await;
    let member = cluster.follower().await;
    let node = cluster.node(member);
    let thief = new_key("x", KeyType::Ed25519).unwrap();
    let public_key = thief.verifier_key().public_key();
    let before = cluster.node(leader).base().applied_size();
    for (subtype, body) in [
        (SystemKind::LedgerKey, key_body(None, 1, &public_key)),
        (SystemKind::NodeKey, key_body(Some(leader), 4, &public_key)),
        (SystemKind::NodeKey, key_body(Some(99), 4, &public_key)),
        (SystemKind::Restore, bytes::Bytes::new()),
    ] {
        let job = Job::System { subtype: subtype as u16, body };
        let request =
            ForwardRequest { jobs: vec![JobMessage::new(&job).unwrap()], ..Default::default() };
        let wait = Wait::Deadline(std::time::Duration::from_secs(10));
        let told = node
            .consensus()
            .call(leader, Lane::Forward, kind::FORWARD, parts(&request), wait)
            .await;
        let Err(CallError::Remote { text, .. }) = told else {
            panic!("{subtype:?}: {told:?}");
        };
        assert!(text.contains("announces its own key"), "{text}");
    }
    assert_eq!(cluster.node(leader).base().applied_size(), before);
}

/// The third cosignature arrives later, without a new checkpoint.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn late_cosignature_is_added_and_shown_by_every_node() {
    let mut cluster = TestCluster::with(3, on_demand).await;
    let late = cluster.follower().await;
    cluster.stop(late).await;
    let leader = cluster.leader().await;
    let cosigners = |node: &Node| {
        let shown = node.checkpoint().unwrap();
        let signed = SignedCheckpoint::parse(&shown.note).unwrap();
        policy(node).evaluate(&signed).unwrap().cosigners.len()
    };
    let (signed, _) = published(cluster.node(leader), "two of three", &[]).await;
    let size = signed.checkpoint().size;
    assert_eq!(cosigners(cluster.node(leader)), 2);
    cluster.start(late).await;
    eventually("every node shows all three", async || {
        cluster.ids().iter().all(|id| {
            let node = cluster.node(*id);
            let shown = node.checkpoint();
            shown.is_some_and(|shown| shown.size == size) && cosigners(node) == 3
        })
    })
    .await;
}

/// Neither the announcement of a key nor a promotion is a user's write.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quiet_ledger_satisfies_its_new_policy_after_nodes_have_joined() {
    let mut cluster = TestCluster::new(1).await;
    let size = published(cluster.node(1), "the last write", &[]).await.0.checkpoint().size.get();
    let mut learners = Vec::new();
    for _ in 0..2 {
        learners.push(cluster.join_with(1, |options| options.stay_learner = true).await);
    }
    eventually("a checkpoint covers their keys", async || {
        cluster.node(1).checkpoint().is_some_and(|shown| shown.size.get() == size + 2)
    })
    .await;
    for id in learners {
        cluster.stop(id).await;
        cluster.change(id, |options| options.stay_learner = false);
        cluster.start(id).await;
    }
    eventually("all three voters have cosigned it", async || {
        cluster.ids().iter().all(|id| {
            let node = cluster.node(*id);
            let signed =
                node.checkpoint().map(|shown| SignedCheckpoint::parse(&shown.note).unwrap());
            signed.is_some_and(|signed| {
                policy(node).evaluate(&signed).is_ok_and(|report| report.cosigners.len() == 3)
            })
        })
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn answers_go_on_after_a_rotation() {
    let cluster = TestCluster::with(3, on_demand).await;
    let leader = cluster.leader().await;
    let follower = cluster.ids().into_iter().find(|id| *id != leader).unwrap();
    let question = Question::latest(b"k");
    append_all(cluster.node(leader), std::iter::once(put("k", "v"))).await;
    let at = cluster.node(leader).base().barrier().await.unwrap();
    let before =
        cluster.node(leader).components().proofs.answer(question.clone(), None, at).await.unwrap();
    cluster.node(follower).base().publish(before.found.state().tree_size()).await.unwrap();
    let rotated = cluster.node(leader).components().rotation.rotate_ledger_key().await.unwrap();
    let new = VerifierKey::parse(&rotated.verifier_key).unwrap();
    append_all(cluster.node(leader), std::iter::once(put("k", "w"))).await;
    // The state from before the rotation covers this, but the new key did not sign for it.
    let after = cluster
        .node(follower)
        .components()
        .proofs
        .answer(question.clone(), Some(at), at)
        .await
        .unwrap();
    let answer = Answer::parse(&after.text).unwrap();
    answer.verify(&new, &question, Some(at)).unwrap();
}
