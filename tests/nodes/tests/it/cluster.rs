//! Clusters of whole nodes: writes, members, leadership, catch-up, damage and addresses.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use scribe_node::consensus::PeerAddress;
use scribe_node::node::{AdminError, AppendError, Change, Condition, Write};
use scribe_proof::checkpoint::SignedCheckpoint;
use scribe_proof::index::TreeSize;
use scribe_scale::scaled;
use scribe_store::keys::LastSigned;

use crate::files::copy_dir;
use crate::publishing::{check_publishes, damage_tree_of, on_demand};
use crate::test_cluster::{TestCluster, eventually, free_address, short_lease};
use crate::test_ledger::{append_all, check_log, delete, policy, put};

fn keyed(write: Write, key: &str) -> Write {
    Write { idempotency_key: Some(key.to_owned()), ..write }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_node_takes_writes_and_answers_linearizable_reads() {
    let cluster = TestCluster::new(3).await;
    for id in cluster.ids() {
        let key = format!("through {id}");
        let appended = cluster.node(id).append(put(&key, "value")).await.unwrap();
        for reader in cluster.ids() {
            let node = cluster.node(reader);
            let size = node.base().barrier().await.unwrap();
            assert!(size > TreeSize::new(appended.index.get()));
            let entry = node.latest(key.as_bytes(), size).unwrap().unwrap();
            assert_eq!(entry.index, appended.index);
        }
    }
    let (size, _) = cluster.same_everywhere().await;
    for id in cluster.ids() {
        check_log(cluster.node(id), size.get()).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_gives_the_answers_of_the_leader() {
    let cluster = TestCluster::new(3).await;
    let follower = cluster.node(cluster.follower().await);
    let first = follower.append(put("key", "1")).await.unwrap();
    let absent = Write { condition: Condition::Absent, ..put("key", "2") };
    match follower.append(absent).await {
        Err(AppendError::ConditionFailed { current_index, .. }) => {
            assert_eq!(current_index, Some(first.index));
        }
        other => panic!("{other:?}"),
    }
    let once = follower.append(keyed(put("key", "3"), "k")).await.unwrap();
    let again = follower.append(keyed(put("key", "3"), "k")).await.unwrap();
    assert_eq!((again.index, again.replayed), (once.index, true));
    let other = follower.append(keyed(put("key", "4"), "k")).await;
    assert_eq!(other, Err(AppendError::IdempotencyMismatch));
    let changes = Write { condition: Condition::Changes, ..put("key", "3") };
    let repeated = follower.append(changes).await.unwrap();
    assert_eq!((repeated.index, repeated.replayed), (once.index, true));
    let writes = (0..500).map(|n| put("bulk", &n.to_string())).collect();
    let outcomes = follower.append_many(writes).await;
    let indexes: Vec<u64> =
        outcomes.into_iter().map(|outcome| outcome.unwrap().index.get()).collect();
    assert!(indexes.is_sorted(), "a bulk upload enters in its order");
}

/// Found by the Go client's tests. The refused write is sent again, and would become the newest version of its key.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_write_of_a_call_overtakes_one_that_was_refused_while_leadership_changed() {
    let cluster = TestCluster::new(3).await;
    let stop = AtomicBool::new(false);
    let uploads = cluster.ids().into_iter().map(|id| {
        let (node, stop) = (cluster.node(id), &stop);
        async move {
            let mut calls = 0;
            while !stop.load(Ordering::Relaxed) {
                let key = format!("{id}-{calls}");
                let writes =
                    (0..200).map(|n| keyed(put(&key, &n.to_string()), &format!("{key}-{n}")));
                let outcomes = node.append_many(writes.collect()).await;
                let refused = outcomes.iter().position(Result::is_err).unwrap_or(outcomes.len());
                let later = outcomes[refused..].iter().find(|outcome| outcome.is_ok());
                assert!(later.is_none(), "{:?} was overtaken by {later:?}", outcomes[refused]);
                calls += 1;
            }
            calls
        }
    });
    let transfers = async {
        for round in 0..scaled(4, 30) {
            cluster.make_leader(round % 3 + 1).await;
        }
        stop.store(true, Ordering::Relaxed);
    };
    let (calls, ()) = tokio::join!(futures::future::join_all(uploads), transfers);
    assert!(calls.iter().all(|calls| *calls > 0), "{calls:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refused_write_stays_refused_under_the_next_leader() {
    let mut cluster = TestCluster::new(3).await;
    let leader = cluster.leader().await;
    let through = cluster.follower().await;
    let absent = Write { condition: Condition::Absent, ..keyed(put("lock", "bob"), "bob") };
    let node = cluster.node(through);
    node.append(put("lock", "anna")).await.unwrap();
    let refused = node.append(absent.clone()).await.unwrap_err();
    assert!(matches!(refused, AppendError::ConditionFailed { .. }));
    node.append(delete("lock")).await.unwrap();
    cluster.stop(leader).await;
    let late = cluster.node(through).append(absent).await;
    assert_eq!(late, Err(refused));
}

/// A cluster is ready before its nodes have announced their cosigning keys.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn first_checkpoint_is_cosigned_by_a_majority() {
    for _ in 0..scaled(1, 3) {
        let cluster = TestCluster::begin(3, |_| {}).await;
        let leader = cluster.leader().await;
        let mut first = None;
        eventually("there is a checkpoint", async || {
            first = cluster.node(leader).base().publish(TreeSize::new(1)).await.ok();
            first.is_some()
        })
        .await;
        let first = SignedCheckpoint::parse(&first.unwrap().note).unwrap();
        eventually("every node's key is announced", async || {
            cluster.node(leader).ledger().verifier_keys.len() == 4
        })
        .await;
        let report = policy(cluster.node(leader)).evaluate(&first).unwrap();
        assert!(report.cosigners.len() >= 2, "{report:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stopped_leader_is_replaced_and_no_write_is_lost() {
    let mut cluster = TestCluster::new(3).await;
    let mut last = TreeSize::EMPTY;
    for round in 0..scaled(2, 3) {
        let leader = cluster.leader().await;
        let through = cluster.follower().await;
        for n in 0..scaled(5, 50) {
            let write = put(&format!("{round}/{n}"), "value");
            last = cluster.node(through).append(write).await.unwrap().tree_size;
        }
        cluster.stop(leader).await;
        let appended =
            cluster.node(through).append(put(&format!("{round}/after"), "value")).await.unwrap();
        assert!(appended.tree_size > last);
        cluster.start(leader).await;
    }
    let (size, _) = cluster.same_everywhere().await;
    for id in cluster.ids() {
        check_log(cluster.node(id), size.get()).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn minority_refuses_writes_and_linearizable_reads() {
    let mut cluster = TestCluster::new(3).await;
    let leader = cluster.leader().await;
    cluster.node(leader).append(put("key", "1")).await.unwrap();
    cluster.same_everywhere().await;
    for id in cluster.all_but(leader) {
        cluster.stop(id).await;
    }
    let node = cluster.node(leader);
    let (written, read) = tokio::join!(node.append(put("key", "2")), node.base().barrier());
    assert!(
        matches!(
            written,
            Err(AppendError::UnknownOutcome
                | AppendError::Unavailable(_)
                | AppendError::NotLeader { .. })
        ),
        "{written:?}"
    );
    assert!(read.is_err(), "{read:?}");
    // A read of the applied entries needs no majority.
    let size = node.base().applied_size();
    assert!(node.latest(b"key", size).unwrap().is_some());
    for id in [1, 2, 3] {
        if id != leader {
            cluster.start(id).await;
        }
    }
    cluster.leader().await;
    cluster.node(leader).append(put("key", "3")).await.unwrap();
    cluster.same_everywhere().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_node_catches_up_by_identical_segments() {
    let mut cluster = TestCluster::new(3).await;
    let away = cluster.follower().await;
    let lacks_from = cluster.node(away).health().last_log_index.unwrap();
    cluster.stop(away).await;
    let through = cluster.leader().await;
    for round in 0..30 {
        let write = |n: usize| put(&format!("key {n}"), &format!("{round} {}", "x".repeat(1_000)));
        append_all(cluster.node(through), (0..18).map(write)).await;
    }
    eventually("the missing entries are sealed and purged", async || {
        let purged = cluster.node(through).consensus().metrics().purged;
        purged.is_some_and(|index| index > lacks_from.0)
    })
    .await;
    cluster.start(away).await;
    let (size, _) = cluster.same_everywhere().await;
    check_log(cluster.node(away), size.get()).await;
    let (fetched, _) = cluster.node(away).consensus().catch_up().bytes();
    assert!(fetched > 0, "the node caught up by entries alone");
    cluster.same_sealed().await;
    let hashes = |id: u64| -> Vec<String> {
        let segments = cluster.node(id).sealed_list();
        segments
            .iter()
            .map(|segment| format!("{} {}", segment.number, segment.body_sha256))
            .collect()
    };
    let first = hashes(1);
    assert!(first.len() > 5);
    assert_eq!(first, hashes(2));
    assert_eq!(first, hashes(3));
    for id in cluster.ids() {
        tokio::time::timeout(Duration::from_secs(30), cluster.stop(id)).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn joined_node_becomes_a_voter_and_replaces_a_dead_one() {
    let mut cluster = TestCluster::new(3).await;
    let dead = cluster.follower().await;
    let through = cluster.leader().await;
    append_all(cluster.node(through), (0..100).map(|n| put(&format!("key {n}"), "value"))).await;
    cluster.stop(dead).await;
    let new = cluster.join(through).await;
    assert!(new > 3, "ids are never reused");
    eventually("the new node is a voter", async || {
        cluster.node(through).consensus().voters().contains(&new)
    })
    .await;
    cluster.node(new).components().members.administer(Change::Remove(dead)).await.unwrap();
    let voters = cluster.node(through).consensus().voters();
    assert!(!voters.contains(&dead) && voters.len() == 3, "{voters:?}");
    // Three voters are left, so one may fail.
    let leader = cluster.leader().await;
    cluster.stop(leader).await;
    let left = cluster.ids()[0];
    let appended = cluster.node(left).append(put("after", "value")).await.unwrap();
    let (size, _) = cluster.same_everywhere().await;
    assert!(size >= appended.tree_size);
    check_log(cluster.node(new), size.get()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_voter_becomes_three_and_never_two() {
    let mut cluster = TestCluster::new(1).await;
    let voters = |cluster: &TestCluster| cluster.node(1).consensus().voters();
    let second = cluster.join(1).await;
    eventually("the second node was told that it has to wait", async || {
        let waits = cluster.node(second).waits_for();
        assert_eq!(voters(&cluster).len(), 1);
        waits.is_some_and(|reason| reason.contains("never added automatically"))
    })
    .await;
    // An operator who tries a second node and deletes it must keep the ledger.
    cluster.stop(second).await;
    cluster.node(1).append(put("key", "1")).await.unwrap();
    cluster.start(second).await;
    cluster.join(1).await;
    eventually("both new nodes vote", async || {
        let count = voters(&cluster).len();
        assert_ne!(count, 2);
        count == 3
    })
    .await;
    cluster.same_everywhere().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removed_node_is_refused_and_causes_no_election() {
    let mut cluster = TestCluster::with(3, short_lease).await;
    let removed = cluster.follower().await;
    let leader = cluster.leader().await;
    cluster.node(leader).components().members.administer(Change::Remove(removed)).await.unwrap();
    let term = cluster.node(leader).health().current_term;
    cluster.stop(removed).await;
    cluster.start(removed).await;
    let mut appended = 0;
    let refused = cluster.node(removed).consensus();
    eventually("the removed node was refused", async || {
        cluster.node(leader).append(put(&format!("key {appended}"), "value")).await.unwrap();
        appended += 1;
        let failures: u64 = refused.peer_stats().iter().map(|peer| peer.failures).sum();
        failures > 5
    })
    .await;
    assert_eq!(cluster.node(leader).health().current_term, term);
    assert!(cluster.node(leader).health().is_leader);
    eventually("the removed node knows that it is no member", async || {
        cluster.node(removed).ready().is_err_and(|reason| reason.contains("not a member"))
    })
    .await;
    let written = cluster.node(removed).append(put("late", "value")).await;
    assert!(matches!(written, Err(AppendError::Unavailable(_))), "{written:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn change_that_would_stop_the_ledger_is_refused() {
    let mut cluster = TestCluster::new(3).await;
    let leader = cluster.leader().await;
    let followers = cluster.all_but(leader);
    let refused = |outcome: Result<(), AdminError>| match outcome {
        Err(AdminError::Refused { rule, .. }) => rule,
        other => panic!("{other:?}"),
    };
    let node = cluster.node(leader);
    assert!(
        refused(node.components().members.administer(Change::Remove(77)).await)
            .contains("is not a member")
    );
    assert!(
        refused(node.components().members.administer(Change::Promote(77)).await)
            .contains("is not a member")
    );
    assert!(
        refused(node.components().members.administer(Change::Transfer(77)).await)
            .contains("only a voter can lead")
    );
    // Without `followers[0]`, removing `followers[1]` would leave the leader without a majority. `followers[0]`
    // answered a moment ago, so the leader must check who is reachable now.
    cluster.stop(followers[0]).await;
    let node = cluster.node(leader);
    let rule = refused(node.components().members.administer(Change::Remove(followers[1])).await);
    assert!(rule.contains("a majority of the voters must be reachable"), "{rule}");
    node.components().members.administer(Change::Remove(followers[0])).await.unwrap();
    node.components().members.administer(Change::Remove(followers[1])).await.unwrap();
    assert!(
        refused(node.components().members.administer(Change::Remove(leader)).await)
            .contains("is the last")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_moves_on_request_and_on_removal() {
    let cluster = TestCluster::new(3).await;
    let leader = cluster.leader().await;
    let to = cluster.follower().await;
    // The follower forwards the request to the leader.
    cluster.node(to).components().members.administer(Change::Transfer(to)).await.unwrap();
    eventually("the node asked for leads", async || cluster.leader().await == to).await;
    // The leader hands over before it is removed.
    cluster.node(leader).components().members.administer(Change::Remove(to)).await.unwrap();
    let voters = cluster.node(leader).consensus().voters();
    assert!(!voters.contains(&to), "{voters:?}");
    cluster.node(leader).append(put("key", "value")).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transfer_of_leadership_to_a_stopped_node_fails() {
    let mut cluster = TestCluster::new(3).await;
    let leader = cluster.leader().await;
    let gone = cluster.follower().await;
    cluster.stop(gone).await;
    let handed = cluster.node(leader).components().members.administer(Change::Transfer(gone));
    let refused = handed.await.unwrap_err();
    assert!(refused.to_string().contains("did not take"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_with_a_damaged_tree_stops_only_itself() {
    let mut cluster = TestCluster::with(3, on_demand).await;
    let damaged = cluster.follower().await;
    let fatal = cluster.node(damaged).fatal();
    damage_tree_of(&cluster, damaged).await;
    let leader = cluster.leader().await;
    check_publishes(&cluster, leader).await;
    let reason = tokio::time::timeout(Duration::from_secs(30), fatal).await.unwrap();
    assert!(reason.contains("the agreed one is"), "{reason}");
    cluster.stop(damaged).await;
    check_publishes(&cluster, cluster.ids()[0]).await;
    check_publishes(&cluster, cluster.ids()[1]).await;
    // The restart rebuilds the tree from the segments.
    cluster.start(damaged).await;
    let (size, _) = cluster.same_everywhere().await;
    check_log(cluster.node(damaged), size.get()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_with_a_damaged_tree_hands_over_and_stops() {
    let mut cluster = TestCluster::with(3, on_demand).await;
    let damaged = cluster.leader().await;
    let fatal = cluster.node(damaged).fatal();
    damage_tree_of(&cluster, damaged).await;
    let node = cluster.node(damaged);
    let appended = node.append(put("one more", "value")).await.unwrap();
    node.base().publish(appended.tree_size).await.unwrap_err();
    let reason = tokio::time::timeout(Duration::from_secs(30), fatal).await.unwrap();
    // The leader may notice in three ways: its peers outvote it, they agree without it, or it signed another root
    // before.
    let reasons = ["agree on", "the agreed one is", "was signed for it"];
    assert!(reasons.iter().any(|expected| reason.contains(expected)), "{reason}");
    cluster.stop(damaged).await;
    let healthy = cluster.leader().await;
    assert_ne!(healthy, damaged);
    check_publishes(&cluster, healthy).await;
    check_publishes(&cluster, cluster.follower().await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_node_is_found_at_its_new_address() {
    let mut cluster = TestCluster::new(3).await;
    for round in 0..2 {
        for id in cluster.ids() {
            cluster.stop(id).await;
            cluster.start_elsewhere(id).await;
            // The other two are a majority. The next node is stopped only when this one is known again.
            let leader = cluster.leader().await;
            eventually("the new address is known", async || {
                let members = cluster.node(leader).members();
                members.iter().any(|member| {
                    member.node_id == id && member.address.raft_addr == cluster.node(id).raft_addr()
                })
            })
            .await;
            let key = format!("{round} {id}");
            let appended = cluster.node(id).append(put(&key, "v")).await;
            assert!(appended.is_ok(), "{appended:?}");
        }
    }
    cluster.same_everywhere().await;
}

/// Waits until a write succeeds and all nodes know each other's addresses.
async fn wait_for_known_addresses(cluster: &TestCluster) {
    let through = cluster.node(cluster.ids()[0]);
    eventually("a write is taken", async || through.append(put("after", "value")).await.is_ok())
        .await;
    eventually("all addresses are replicated", async || {
        let members = through.members();
        cluster.ids().into_iter().all(|id| {
            let raft_addr = cluster.node(id).raft_addr();
            members.iter().any(|member| {
                (member.node_id, member.address.raft_addr.as_str()) == (id, raft_addr)
            })
        })
    })
    .await;
    cluster.same_everywhere().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_address_is_learned_when_its_node_is_needed_to_commit() {
    for leader_moves in [true, false] {
        let mut cluster = TestCluster::new(3).await;
        let leader = cluster.leader().await;
        let followers = cluster.all_but(leader);
        let moves = if leader_moves { leader } else { followers[0] };
        cluster.stop(followers[1]).await;
        cluster.stop(moves).await;
        // One of the two remaining nodes has moved. It moves again before and after its address is committed.
        cluster.start_elsewhere(moves).await;
        cluster.stop(moves).await;
        cluster.start_elsewhere(moves).await;
        wait_for_known_addresses(&cluster).await;
        cluster.stop(moves).await;
        cluster.start_elsewhere(moves).await;
        wait_for_known_addresses(&cluster).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_all_moved_find_each_other_by_one_peers_setting() {
    let mut cluster = TestCluster::new(3).await;
    for id in [1, 2] {
        cluster.stop(id).await;
    }
    for id in [1, 2] {
        cluster.start_elsewhere(id).await;
    }
    wait_for_known_addresses(&cluster).await;
    // All three move at once. Only node 3 is told the new addresses.
    for id in [1, 2, 3] {
        cluster.stop(id).await;
        cluster.change(id, |options| options.raft_addr = free_address());
    }
    let peers = [1, 2, 3].map(|id| (id, cluster.raft_addr(id)));
    cluster.change(3, |options| options.peers = peers.into());
    for id in [1, 2, 3] {
        cluster.start(id).await;
    }
    wait_for_known_addresses(&cluster).await;
}

/// Four of five nodes run. The leader reaches one of them. The other two reach all but the leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_without_a_majority_does_not_block_an_election() {
    let mut cluster = TestCluster::with(5, short_lease).await;
    let leader = cluster.leader().await;
    let others = cluster.all_but(leader);
    cluster.stop(others[0]).await;
    let nowhere =
        |id: u64| PeerAddress { raft_addr: format!("127.0.0.1:{id}"), http_addr: String::new() };
    for cut in &others[1..3] {
        let (one, other) = (cluster.node(leader), cluster.node(*cut));
        one.consensus().register_peer(*cut, nowhere(*cut));
        other.consensus().register_peer(leader, nowhere(leader));
    }
    eventually("the majority takes a write", async || {
        let written = cluster.node(others[1]).append(put("key", "value")).await;
        written.is_ok()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_with_an_older_copy_of_its_data_does_not_start() {
    let mut cluster = TestCluster::new(3).await;
    let id = cluster.follower().await;
    let data = cluster.data_dir(id);
    let copy = data.with_file_name("copy");
    cluster.stop(id).await;
    copy_dir(&data, &copy);
    cluster.start(id).await;
    let appended = cluster.node(id).append(put("promised", "value")).await.unwrap();
    // The node signs for the entry, so it may never lose it.
    cluster.node(id).base().publish(appended.tree_size).await.unwrap();
    eventually("the node has cosigned it", async || {
        let signed = LastSigned::load(cluster.key_dir(id).as_path()).unwrap();
        signed.is_some_and(|signed| signed.size >= appended.tree_size)
    })
    .await;
    cluster.stop(id).await;
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(&copy, &data).unwrap();
    let refused = cluster.try_start(id).await.unwrap_err();
    assert!(refused.to_string().contains("it is an older copy"), "{refused}");
    assert!(refused.hint().unwrap().contains("cluster remove"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_with_missing_or_foreign_data_does_not_start() {
    let mut cluster = TestCluster::new(3).await;
    let id = cluster.follower().await;
    let other = cluster.leader().await;
    cluster.stop(id).await;
    let data = cluster.data_dir(id);
    let kept = data.with_file_name("kept");
    std::fs::rename(&data, &kept).unwrap();
    let wiped = cluster.try_start(id).await.unwrap_err();
    assert!(wiped.to_string().contains("is gone"), "{wiped}");
    cluster.stop(other).await;
    let _ = std::fs::remove_dir_all(&data);
    copy_dir(&cluster.data_dir(other), &data);
    let foreign = cluster.try_start(id).await.unwrap_err();
    assert!(foreign.to_string().contains("the key directory of node"), "{foreign}");
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(&kept, &data).unwrap();
    let vote = std::fs::read(data.join("vote")).unwrap();
    std::fs::write(data.join("vote"), vec![0xa5; vote.len()]).unwrap();
    let damaged = cluster.try_start(id).await.unwrap_err();
    assert!(damaged.to_string().contains("`vote`"), "{damaged}");
    std::fs::write(data.join("vote"), vote).unwrap();
    cluster.start(id).await;
    cluster.start(other).await;
    cluster.same_everywhere().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn join_at_the_address_of_a_running_member_is_rejected_and_keeps_the_token() {
    let cluster = TestCluster::new(3).await;
    cluster.leader().await;
    let token = cluster.node(1).components().members.join_token(Duration::from_secs(600)).unwrap();
    let home = tempfile::tempdir().unwrap();
    let key_dir = home.path().join("keys");
    let join = async |raft_addr| {
        let address = PeerAddress { raft_addr, http_addr: "127.0.0.1:1".to_owned() };
        scribe_node::cluster::join::join(&key_dir, &token, &address).await
    };
    for id in [1, 2] {
        let error = join(cluster.raft_addr(id)).await.unwrap_err().to_string();
        assert!(error.contains(&format!("already in use by node {id}")), "{error}");
    }
    assert!(join("127.0.0.1:2".to_owned()).await.unwrap().node_id > 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn join_waits_for_an_election() {
    let mut cluster = TestCluster::with(3, short_lease).await;
    let follower = cluster.follower().await;
    for id in [1, 2, 3] {
        cluster.stop(id).await;
    }
    for id in [1, 2, 3] {
        cluster.start(id).await;
    }
    assert!(cluster.join(follower).await > 3);
}
