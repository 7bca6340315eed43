//! No ledger ever shows two checkpoints of one size: with old copies of data or keys, a suspended leader, or a
//! damaged tree.
//!
//! [`crate::checkpoints`] collects and compares all checkpoints of all nodes. The healthy majority must still
//! publish.

use std::path::Path;
use std::time::Duration;

use scribe_client::{Client, Wait};
use scribe_proof::policy::Policy;
use scribe_proof::{SignedCheckpoint, cosignature};
use scribe_scale::scaled;
use scribe_store::keys::LastSigned;

use crate::checkpoints::{Checkpoints, ledger_at, ledger_of};
use crate::files::copy_dir;
use crate::processes::{NodeProcess, Processes, command, ok, patient, signal};
use crate::publishing::{check_publishes, damage_tree_of, on_demand};
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::put;

async fn watched() -> (Processes, Checkpoints) {
    let cluster = Processes::start().await;
    let seen = Checkpoints::default();
    for (id, node) in &cluster.nodes {
        seen.watch_url(&format!("node {id}"), &node.url());
    }
    (cluster, seen)
}

/// Publishes `count` entries one by one, and collects their receipts.
async fn publish_some(client: &Client, seen: &Checkpoints, name: &str, count: usize) {
    for n in 0..count {
        let key = format!("{name}/{n}");
        let put = client.put(&key, key.clone()).wait(Wait::Published);
        put.send().await.unwrap();
        let receipt = client.receipt(&key).send().await.unwrap();
        seen.add_receipt(name, &receipt);
    }
}

fn client_of_others(cluster: &Processes, id: u64) -> Client {
    let others = cluster.nodes.iter().filter(|(other, _)| **other != id);
    let urls: Vec<String> = others.map(|(_, node)| node.url()).collect();
    Client::builder_for(urls).retry(patient()).build().unwrap()
}

/// Waits until the newest checkpoint has the cosignature of a node.
async fn cosigned_by(cluster: &Processes, id: u64, client: &Client) {
    let key = cosigning_key(cluster, id, client).await;
    eventually("the node's cosignature is on the newest checkpoint", async || {
        let signed = client.checkpoint().await;
        signed.is_ok_and(|signed| matches!(cosignature::find(signed.note(), &key), Ok(Some(_))))
    })
    .await;
}

async fn cosigning_key(cluster: &Processes, id: u64, client: &Client) -> scribe_proof::VerifierKey {
    assert!(cluster.nodes.contains_key(&id));
    let ledger = client.ledger().await.unwrap();
    let policy = Policy::parse(&ledger.policy).unwrap();
    let name = format!("node-{id}");
    let key = policy.witness_keys().find(|(found, _)| *found == name);
    key.unwrap().1.clone()
}

/// Compares all checkpoints, and checks the newest one against the policy.
async fn compare(seen: &Checkpoints, client: &Client, sizes_min: usize) {
    let newest: SignedCheckpoint = client.checkpoint().await.unwrap();
    let policy = Policy::parse(&client.ledger().await.unwrap().policy).unwrap();
    policy.evaluate(&newest).unwrap();
    let (hashes, keys) = ledger_at(client).await;
    let compared = seen.compare(&keys, &hashes);
    assert!(compared.sizes >= sizes_min, "{compared:?}");
    assert_eq!(compared.foreign, 0, "{compared:?}");
    println!("compared all pairs: {compared:?}");
}

fn replace_dir(dir: &Path, copy: &Path) {
    std::fs::remove_dir_all(dir).unwrap();
    copy_dir(copy, dir);
}

/// `last-signed` in the key directory shows that the log is too short.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "large: three processes, and two restarts"]
async fn node_with_an_old_copy_of_its_data_signs_nothing() {
    let (mut cluster, seen) = watched().await;
    // A leader has also signed with the ledger's key.
    let id = cluster.leader().await;
    let others = client_of_others(&cluster, id);
    publish_some(&others, &seen, "before", 3).await;
    cluster.node_mut(id).terminate().await;
    let (data, copy) = (cluster.node(id).data_dir(), cluster.node(id).home.join("copy"));
    copy_dir(&data, &copy);
    publish_some(&others, &seen, "away", 2).await;
    cluster.node_mut(id).start(&[]);
    cluster.all_ready().await;
    publish_some(&others, &seen, "back", 3).await;
    cosigned_by(&cluster, id, &others).await;
    cluster.node_mut(id).kill();
    replace_dir(&data, &copy);
    let (code, said) = cluster.node(id).refused(&["--member"]);
    assert_eq!(code, 1, "{said}");
    assert!(said.contains("it is an older copy"), "{said}");
    publish_some(&others, &seen, "without", 3).await;
    compare(&seen, &others, 8).await;
}

/// The data of a member starts only with its own key directory.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copy_of_a_members_data_without_its_keys_does_not_start() {
    let (mut cluster, seen) = watched().await;
    let client = cluster.client(1);
    publish_some(&client, &seen, "before", 3).await;
    cluster.node_mut(3).terminate().await;
    let data = cluster.node(3).data_dir();
    let clone = cluster.new_node("clone");
    copy_dir(&data, &clone.data_dir());
    cluster.node_mut(3).start(&[]);
    cluster.all_ready().await;
    seen.watch_url("clone", &clone.url());
    let origin = client.ledger().await.unwrap().origin;

    for more in [&[][..], &["--origin", &origin]] {
        let (code, said) = clone.refused(more);
        assert_eq!(code, 1, "{said}");
        assert!(said.contains("no ledger.key"), "{said}");
        std::fs::create_dir_all(clone.key_dir()).unwrap();
        let key = scribe_store::keys::new_ledger_key(Some(&origin)).unwrap();
        scribe_store::keys::write_new_key(&clone.key_dir().join("ledger.key"), &key).unwrap();
        let (code, said) = clone.refused(more);
        assert_eq!(code, 1, "{said}");
        assert!(said.contains("is not that node's key directory"), "{said}");
        std::fs::remove_dir_all(clone.key_dir()).unwrap();
    }
    let token = cluster.ok(&["cluster", "token", "--server", &cluster.node(1).url()]);
    let (code, said) = clone.refused(&["--join", token.trim()]);
    assert_eq!(code, 1, "{said}");
    assert!(said.contains("holds the ledger of node 3"), "{said}");

    let mut joined = cluster.new_node("joined");
    joined.start(&["--join", token.trim()]);
    cluster.voters(4).await;
    publish_some(&client, &seen, "with a fourth", 2).await;
    joined.terminate().await;
    replace_dir(&joined.data_dir(), &clone.data_dir());
    let (code, said) = joined.refused(&["--member"]);
    assert_eq!(code, 1, "{said}");
    assert!(said.contains("the data directory is of node 3"), "{said}");
    publish_some(&client, &seen, "after", 3).await;
    compare(&seen, &client, 7).await;
}

/// The copy of a lone ledger starts with new keys. Clients of the first ledger refuse its checkpoints.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copy_of_a_lone_ledger_with_new_keys_is_another_ledger() {
    let directory = tempfile::tempdir().unwrap();
    let seen = Checkpoints::default();
    let mut first = NodeProcess::new(directory.path().join("first"));
    let mut clone = NodeProcess::new(directory.path().join("clone"));
    let client = |node: &NodeProcess| Client::builder(node.url()).retry(patient()).build().unwrap();
    let (first_client, clone_client) = (client(&first), client(&clone));
    first.start(&["--origin", "example.com/lone"]);
    publish_some(&first_client, &seen, "before", 3).await;
    first.terminate().await;
    copy_dir(&first.data_dir(), &clone.data_dir());
    first.start(&[]);
    let new_keys = ["repair", "--new-keys", "--data-dir", "data", "--key-dir", "keys"];
    ok(command(&clone.home, &new_keys).env("SCRIBE_ORIGIN", "example.com/lone"));
    clone.start(&["--origin", "example.com/lone"]);
    seen.watch_url("first", &first.url());
    seen.watch_url("clone", &clone.url());
    publish_some(&first_client, &seen, "first", 3).await;
    publish_some(&clone_client, &seen, "clone", 3).await;
    let trusted = Policy::parse(&first_client.ledger().await.unwrap().policy).unwrap();
    let forked = clone_client.checkpoint().await.unwrap();
    let refused = trusted.evaluate(&forked).unwrap_err().to_string();
    assert!(refused.contains("not signed"), "{refused}");
    let (hashes, keys) = ledger_at(&first_client).await;
    let compared = seen.compare(&keys, &hashes);
    assert!(compared.sizes >= 6 && compared.foreign > 0, "{compared:?}");
}

/// Raft agrees on a tree head before the leader signs it. The leader of an older term signs nothing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn suspended_leader_signs_no_second_history() {
    let (cluster, seen) = watched().await;
    let rounds = scaled(1, 3);
    for round in 0..rounds {
        let sleeper = cluster.leader().await;
        let others = client_of_others(&cluster, sleeper);
        let pid = cluster.node(sleeper).pid();
        let busy = cluster.client(sleeper);
        // Keep the leader busy, so that it is suspended in the middle of its work.
        let load = tokio::spawn(async move {
            for n in 0.. {
                let key = format!("asleep {round}/{n}");
                let put = busy.put(&key, "value").wait(Wait::Published);
                if put.send().await.is_err() {
                    return;
                }
            }
        });
        let before = seen.largest();
        eventually("the leader publishes", async || seen.largest() > before + 2).await;
        signal(pid, "STOP");
        publish_some(&others, &seen, &format!("while it sleeps {round}"), 3).await;
        signal(pid, "CONT");
        publish_some(&others, &seen, &format!("awake {round}"), 2).await;
        load.abort();
        cluster.all_ready().await;
    }
    cluster.same_everywhere().await;
    compare(&seen, &cluster.client(1), 5 * rounds).await;
}

/// The voters compute the root themselves, and outvote the leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_with_a_damaged_tree_publishes_nothing() {
    let mut cluster = TestCluster::with(3, on_demand).await;
    let seen = Checkpoints::default();
    for id in cluster.ids() {
        seen.watch_node(&format!("node {id}"), cluster.node(id));
    }
    let damaged = cluster.leader().await;
    check_publishes(&cluster, damaged).await;
    let fatal = cluster.node(damaged).fatal();
    damage_tree_of(&cluster, damaged).await;
    let node = cluster.node(damaged);
    let appended = node.append(put("one more", "value")).await.unwrap();
    node.base().publish(appended.tree_size).await.unwrap_err();
    tokio::time::timeout(Duration::from_secs(30), fatal).await.unwrap();
    cluster.stop(damaged).await;
    let healthy = cluster.leader().await;
    check_publishes(&cluster, healthy).await;
    check_publishes(&cluster, cluster.follower().await).await;
    // The restart rebuilds the tree from the segments.
    cluster.start(damaged).await;
    seen.watch_node("the node after its restart", cluster.node(damaged));
    cluster.same_everywhere().await;
    check_publishes(&cluster, damaged).await;
    let (hashes, keys) = ledger_of(cluster.node(healthy));
    let compared = seen.compare(&keys, &hashes);
    assert!(compared.sizes >= 3, "{compared:?}");
    assert_eq!(compared.foreign, 0);
}

/// Both directories are old, so the node cannot notice by itself. It stands aside at a hello that names a later entry of its
/// own, or stops at a checkpoint with a cosignature that it does not remember, whichever comes first. The leader stays leader.
async fn signs_nothing_with_old_data_and_keys(change_leader: bool) {
    let (mut cluster, seen) = watched().await;
    let leader = cluster.leader().await;
    let followers = cluster.all_but(leader);
    let (id, other) = (followers[0], followers[1]);
    let others = client_of_others(&cluster, id);
    publish_some(&others, &seen, "before", 3).await;
    cluster.node_mut(id).terminate().await;
    let home = cluster.node(id).home.clone();
    for name in ["data", "keys"] {
        copy_dir(&home.join(name), &home.join("copy").join(name));
    }
    cluster.node_mut(id).start(&["--member"]);
    cluster.all_ready().await;
    publish_some(&others, &seen, "back", 3).await;
    cosigned_by(&cluster, id, &others).await;
    cluster.node_mut(id).kill();
    let record = |dir: &Path| LastSigned::load(dir).unwrap().unwrap().size;
    let signed = record(&home.join("keys"));
    for name in ["data", "keys"] {
        replace_dir(&home.join(name), &home.join("copy").join(name));
    }
    let old = record(&home.join("keys"));
    assert!(old < signed, "{old} {signed}");
    if change_leader {
        // The new leader never heard of this node's log.
        cluster.client(leader).transfer(other).await.unwrap();
        eventually("another leads", async || {
            let said = others.leader().await;
            said.is_ok_and(|said| said.node_id == Some(other))
        })
        .await;
    }
    let before = cluster.node(id).said().len();
    let node = cluster.node_mut(id);
    node.start(&["--member"]);
    eventually("the node knows that it is a copy", async || {
        let said = &node.said()[before..];
        said.contains("started from an older copy") || said.contains("and remembers none larger")
    })
    .await;
    // The leader may or may not have seen the older log. It stays leader in both cases.
    publish_some(&others, &seen, "without", 3).await;
    assert_eq!(record(&home.join("keys")), old);
    compare(&seen, &others, 9).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "large: three processes, and two restarts"]
async fn node_with_old_data_and_keys_signs_nothing() {
    signs_nothing_with_old_data_and_keys(false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_with_old_data_and_keys_signs_nothing_under_another_leader() {
    signs_nothing_with_old_data_and_keys(true).await;
}
