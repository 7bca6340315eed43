//! Writes through the node's handle: order, conditions, transactions, idempotency, restarts.

use std::collections::HashSet;

use bytes::Bytes;
use scribe_node::node::{
    AppendError, Condition, Node, Operation, Transaction, Write, WriteKind, Writer,
};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::{LeafKind, Metadata, Prev};
use scribe_scale::scaled;

use crate::files::wait_for_closed_index;
use crate::test_ledger::{
    TestLedger, append_all, condition_failed, delete, publish, put, wait_until,
};

/// Genesis, the ledger's key, the node's key.
const SYSTEM_ENTRIES: u64 = 3;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_ledger_starts_with_its_keys_and_takes_writes() {
    let ledger = TestLedger::start().await;
    ledger.check_log(SYSTEM_ENTRIES).await;
    let first = ledger.put("a", "one").await;
    assert_eq!(first.index.get(), SYSTEM_ENTRIES);
    assert_eq!(first.tree_size.get(), SYSTEM_ENTRIES + 1);
    let second = ledger.put("a", "two").await;
    assert!(second.index > first.index);
    assert_eq!(ledger.value("a").unwrap(), "two");
    let at_first = ledger.node.latest(b"a", first.tree_size).unwrap().unwrap();
    assert_eq!(at_first.value(), "one", "nothing is overwritten");
    let gone = ledger.node.append(delete("a")).await.unwrap();
    assert_eq!(ledger.value("a"), None);
    let history = ledger.node.history(b"a", gone.tree_size, 10).unwrap();
    let kinds: Vec<_> = history.iter().map(|entry| entry.parsed().unwrap().kind).collect();
    assert_eq!(
        kinds,
        [LeafKind::Delete, LeafKind::Put, LeafKind::Put],
        "a tombstone keeps the history"
    );
    ledger.check_log(SYSTEM_ENTRIES + 3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_writes_survive_restarts_across_segments() {
    let mut ledger = TestLedger::start().await;
    let mut size = SYSTEM_ENTRIES;
    for round in 0..4 {
        let writes: Vec<Write> = (0..500)
            .map(|n| put(&format!("key {}", n % 97), &format!("round {round} value {n}")))
            .collect();
        for outcome in ledger.node.append_many(writes).await {
            assert_eq!(outcome.unwrap().index.get(), size);
            size += 1;
        }
        ledger.check_log(size).await;
        ledger.restart().await;
        ledger.check_log(size).await;
        assert_eq!(ledger.value("key 5").unwrap(), format!("round {round} value {}", 5 + 97 * 5));
    }
    // Wait for the sealer, so that the test covers sealed segments.
    wait_until(|| ledger.node.sealed_segments() > 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn concurrent_writers_get_distinct_contiguous_indexes() {
    let ledger = TestLedger::start().await;
    let writes = scaled(10, 40);
    let mut tasks = Vec::new();
    for writer in 0..32 {
        let node = ledger.node.clone();
        tasks.push(tokio::spawn(async move {
            let mut indexes = Vec::new();
            for n in 0..writes {
                let appended =
                    node.append(put(&format!("w{writer}"), &format!("{n}"))).await.unwrap();
                assert!(
                    indexes.last().is_none_or(|last| *last < appended.index),
                    "a writer's own order holds"
                );
                indexes.push(appended.index);
            }
            indexes
        }));
    }
    let mut seen = HashSet::new();
    for task in tasks {
        for index in task.await.unwrap() {
            assert!(seen.insert(index), "index {index} was given twice");
        }
    }
    ledger.check_log(SYSTEM_ENTRIES + 32 * writes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn condition_is_checked_and_recorded_in_the_leaf() {
    let ledger = TestLedger::start().await;
    let node = &ledger.node;
    let absent = |key: &str| Write { condition: Condition::Absent, ..put(key, "v") };
    let version =
        |key: &str, index| Write { condition: Condition::Version(index), ..put(key, "v") };

    let first = node.append(absent("k")).await.unwrap();
    let leaf = node.entry(first.index).unwrap().unwrap();
    assert_eq!(leaf.parsed().unwrap().prev, Prev::None);
    assert_eq!(
        condition_failed(node.append(absent("k")).await.unwrap_err()),
        Some(first.index.get())
    );

    let second = node.append(version("k", first.index)).await.unwrap();
    let leaf = node.entry(second.index).unwrap().unwrap();
    assert_eq!(leaf.parsed().unwrap().prev, Prev::Version(first.index));
    assert_eq!(
        condition_failed(node.append(version("k", first.index)).await.unwrap_err()),
        Some(second.index.get())
    );

    let tombstone = node.append(delete("k")).await.unwrap();
    let error = node.append(version("k", second.index)).await.unwrap_err();
    assert!(matches!(error, AppendError::ConditionFailed { deleted: true, .. }));
    let third = node.append(absent("k")).await.unwrap();
    let leaf = node.entry(third.index).unwrap().unwrap();
    assert_eq!(
        leaf.parsed().unwrap().prev,
        Prev::Version(tombstone.index),
        "absent after a tombstone names it"
    );
    assert_eq!(
        condition_failed(node.append(version("never", LeafIndex::new(1))).await.unwrap_err()),
        None
    );
    ledger.check_log(SYSTEM_ENTRIES + 4).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn one_of_many_concurrent_creates_succeeds() {
    let ledger = TestLedger::start().await;
    let rounds = scaled(5, 20);
    for round in 0..rounds {
        let mut tasks = Vec::new();
        for writer in 0..16 {
            let node = ledger.node.clone();
            tasks.push(tokio::spawn(async move {
                let write = Write {
                    condition: Condition::Absent,
                    ..put(&format!("round {round}"), &format!("{writer}"))
                };
                node.append(write).await
            }));
        }
        let mut won = Vec::new();
        let mut refused = Vec::new();
        for task in tasks {
            match task.await.unwrap() {
                Ok(appended) => won.push(appended.index),
                Err(error) => refused.push(condition_failed(error)),
            }
        }
        assert_eq!(won.len(), 1, "round {round}");
        assert!(
            refused.iter().all(|seen| *seen == Some(won[0].get())),
            "a refusal names the version it saw"
        );
    }
    ledger.check_log(SYSTEM_ENTRIES + rounds).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn compare_and_set_counter_loses_no_increment() {
    let ledger = TestLedger::start().await;
    ledger.put("counter", "0").await;
    let increments: u64 = scaled(5, 25);
    let mut tasks = Vec::new();
    for _ in 0..8 {
        let node = ledger.node.clone();
        tasks.push(tokio::spawn(async move {
            for _ in 0..increments {
                loop {
                    let size = node.base().barrier().await.unwrap();
                    let entry = node.latest(b"counter", size).unwrap().unwrap();
                    let value: u64 = std::str::from_utf8(&entry.value()).unwrap().parse().unwrap();
                    let write = Write {
                        condition: Condition::Version(entry.index),
                        ..put("counter", &(value + 1).to_string())
                    };
                    match node.append(write).await {
                        Ok(_) => break,
                        Err(AppendError::ConditionFailed { .. }) => {}
                        Err(other) => panic!("{other}"),
                    }
                }
            }
        }));
    }
    for task in tasks {
        task.await.unwrap();
    }
    assert_eq!(ledger.value("counter").unwrap(), (8 * increments).to_string());
    ledger.check_log(SYSTEM_ENTRIES + 1 + 8 * increments).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transaction_is_written_whole_or_not_at_all() {
    let ledger = TestLedger::start().await;
    let base = ledger.put("a", "1").await;
    let write = |key: &str, value: &str, condition| Operation::Write {
        key: Bytes::copy_from_slice(key.as_bytes()),
        kind: WriteKind::Put {
            metadata: Metadata::default(),
            value: Bytes::copy_from_slice(value.as_bytes()),
        },
        condition,
    };
    let check = |key: &str, condition| Operation::Check {
        key: Bytes::copy_from_slice(key.as_bytes()),
        condition,
    };
    let transaction =
        |operations| Transaction { operations, idempotency_key: None, writer: Writer::Anyone };

    let done = ledger
        .node
        .components()
        .writing
        .append_transaction(transaction(vec![
            check("a", Condition::Version(base.index)),
            write("b", "2", Condition::Absent),
            write("c", "3", Condition::None),
        ]))
        .await
        .unwrap();
    assert_eq!(done.entries.len(), 2);
    assert_eq!(
        done.entries[1].index.get(),
        done.entries[0].index.get() + 1,
        "its leaves are contiguous"
    );
    assert_eq!(done.tree_size.get(), done.entries[1].index.get() + 1);
    for (position, appended) in done.entries.iter().enumerate() {
        let entry = ledger.node.entry(appended.index).unwrap().unwrap();
        let leaf = entry.parsed().unwrap();
        assert_eq!((leaf.transaction_position, leaf.transaction_length), (position as u16, 2));
    }

    let error = ledger
        .node
        .components()
        .writing
        .append_transaction(transaction(vec![
            write("d", "4", Condition::None),
            write("b", "5", Condition::Absent),
        ]))
        .await
        .unwrap_err();
    assert!(matches!(error, AppendError::ConditionFailed { operation: 1, .. }), "{error:?}");
    assert_eq!(ledger.value("d"), None, "nothing of a refused transaction is there");

    for (operations, rule) in [
        (vec![], "1 to 1024"),
        (vec![write("x", "", Condition::None), write("x", "", Condition::Absent)], "appears twice"),
        (vec![check("x", Condition::Absent), write("x", "", Condition::None)], "appears twice"),
        (vec![check("a", Condition::Absent)], "at least one put or delete"),
        (vec![write("", "", Condition::None)], "a key has 1 to 1024 bytes"),
    ] {
        let error = ledger
            .node
            .components()
            .writing
            .append_transaction(transaction(operations))
            .await
            .unwrap_err();
        assert!(error.to_string().contains(rule), "{error} should name the rule `{rule}`");
    }
    ledger.check_log(SYSTEM_ENTRIES + 3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn same_idempotency_key_gives_one_outcome() {
    let mut ledger = TestLedger::start().await;
    let keyed =
        |value: &str| Write { idempotency_key: Some("request 1".to_owned()), ..put("k", value) };

    // One of these concurrent requests is written. The others get its outcome.
    let mut tasks = Vec::new();
    for _ in 0..16 {
        let node = ledger.node.clone();
        let write = keyed("v");
        tasks.push(tokio::spawn(async move { node.append(write).await.unwrap() }));
    }
    let mut outcomes = Vec::new();
    for task in tasks {
        outcomes.push(task.await.unwrap());
    }
    assert_eq!(outcomes.iter().filter(|outcome| !outcome.replayed).count(), 1);
    let first = outcomes[0].clone();
    assert!(
        outcomes
            .iter()
            .all(|outcome| outcome.index == first.index && outcome.leaf_hash == first.leaf_hash)
    );

    assert_eq!(
        ledger.node.append(keyed("other")).await.unwrap_err(),
        AppendError::IdempotencyMismatch
    );
    // The node checks the idempotency key before the condition, which would fail now.
    let conditional = Write {
        condition: Condition::Absent,
        idempotency_key: Some("request 2".to_owned()),
        ..put("new", "v")
    };
    let created = ledger.node.append(conditional.clone()).await.unwrap();
    let replayed = ledger.node.append(conditional.clone()).await.unwrap();
    assert_eq!((replayed.index, replayed.replayed), (created.index, true));

    // The node remembers keys across restarts, in open and in sealed segments.
    ledger.restart().await;
    assert_eq!(ledger.node.append(keyed("v")).await.unwrap().index, first.index);
    append_all(&ledger.node, (0..900).map(|n| put(&format!("filler {n}"), "x"))).await;
    ledger.restart().await;
    wait_until(|| ledger.node.sealed_segments() > 0).await;
    let replayed = ledger.node.append(keyed("v")).await.unwrap();
    assert_eq!(
        (replayed.index, replayed.replayed, replayed.leaf_hash),
        (first.index, true, first.leaf_hash)
    );
    assert_eq!(
        ledger.node.append(keyed("other")).await.unwrap_err(),
        AppendError::IdempotencyMismatch
    );
    ledger.check_log(SYSTEM_ENTRIES + 2 + 900).await;
}

/// A delayed attempt must not be written after its retry was refused.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn write_refused_under_idempotency_key_stays_refused() {
    let mut ledger = TestLedger::start().await;
    let lock = |owner: &str| Write {
        condition: Condition::Absent,
        idempotency_key: Some(format!("{owner} locks")),
        ..put("lock", owner)
    };
    let annas = ledger.node.append(lock("anna")).await.unwrap().index.get();
    let node = &ledger.node;
    let refused = futures::future::join_all((0..16).map(|_| node.append(lock("bob")))).await;
    for outcome in refused {
        assert_eq!(condition_failed(outcome.unwrap_err()), Some(annas));
    }
    let transaction = Transaction {
        operations: vec![
            Operation::Write {
                key: "other".into(),
                kind: put("other", "v").kind,
                condition: Condition::None,
            },
            Operation::Check { key: "lock".into(), condition: Condition::Absent },
        ],
        idempotency_key: Some("both".to_owned()),
        writer: Writer::Anyone,
    };
    let refused = node.components().writing.append_transaction(transaction.clone()).await;
    assert_eq!(condition_failed(refused.unwrap_err()), Some(annas));
    ledger.check_log(SYSTEM_ENTRIES + 1).await;
    node.append(delete("lock")).await.unwrap();

    let late = async |ledger: &TestLedger, size: u64| {
        let error = ledger.node.append(lock("bob")).await.unwrap_err();
        assert_eq!(condition_failed(error), Some(annas), "the same answer");
        let late = ledger.node.components().writing.append_transaction(transaction.clone()).await;
        assert_eq!(condition_failed(late.unwrap_err()), Some(annas));
        let other = Write { idempotency_key: lock("bob").idempotency_key, ..put("k", "v") };
        let other = ledger.node.append(other).await;
        assert_eq!(other.unwrap_err(), AppendError::IdempotencyMismatch);
        ledger.check_log(size).await;
    };
    late(&ledger, SYSTEM_ENTRIES + 2).await;
    ledger.restart().await;
    late(&ledger, SYSTEM_ENTRIES + 2).await;
    append_all(&ledger.node, (0..900).map(|n| put(&format!("filler {n}"), "x"))).await;
    wait_until(|| ledger.node.sealed_segments() > 0).await;
    late(&ledger, SYSTEM_ENTRIES + 902).await;
    ledger.node.shutdown().await;
    let index = ledger.options.data_dir.join("index");
    wait_for_closed_index(&index);
    std::fs::remove_dir_all(index).unwrap();
    ledger.restart().await;
    late(&ledger, SYSTEM_ENTRIES + 902).await;
    assert!(ledger.node.append(lock("carol")).await.is_ok());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn write_over_a_limit_is_refused() {
    let ledger = TestLedger::start().await;
    let long_key = "k".repeat(1_025);
    for (write, text) in [
        (put("", "v"), "a key has 1 to 1024 bytes, found 0"),
        (put(&long_key, "v"), "key is 1025 bytes, allowed 1024"),
        (put("k", &"v".repeat(8 * 1_024 * 1_024 + 1)), "value is 8388609 bytes, allowed 8388608"),
        (
            Write { idempotency_key: Some(String::new()), ..put("k", "v") },
            "an idempotency key has 1 to 255 bytes",
        ),
    ] {
        let error = ledger.node.append(write).await.unwrap_err();
        assert!(error.to_string().starts_with(text), "{error}");
    }
    let largest = ledger.node.append(put("big", &"v".repeat(8 * 1_024 * 1_024))).await.unwrap();
    assert_eq!(
        ledger.node.entry(largest.index).unwrap().unwrap().value_length(),
        8 * 1_024 * 1_024
    );
    ledger.check_log(SYSTEM_ENTRIES + 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_checkpoint_extends_the_one_before() {
    let mut ledger = TestLedger::start().await;
    let mut published = vec![ledger.node.base().publish(TreeSize::new(1)).await.unwrap()];
    for n in 0..5 {
        published.push(publish(&ledger.node, &format!("{n}")).await);
        if n == 2 {
            ledger.restart().await;
        }
    }
    for pair in published.windows(2) {
        let (old, new) = (&pair[0], &pair[1]);
        assert!(old.size <= new.size);
        let proof = ledger.node.components().reading.consistency(old.size, new.size).unwrap();
        scribe_proof::consistency::verify(old.size, &old.root, new.size, &new.root, &proof)
            .unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_nodes_cannot_share_a_data_directory() {
    let ledger = TestLedger::start().await;
    let error = Node::start(ledger.options.clone()).await.unwrap_err();
    assert!(error.hint().is_some(), "{error}");
    assert!(
        error.to_string().contains("lock") || error.to_string().contains("another process"),
        "{error}"
    );
    ledger.put("still", "works").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_or_foreign_data_directory_is_refused() {
    let ledger = TestLedger::start().await;
    publish(&ledger.node, "k").await;
    ledger.node.shutdown().await;

    let mut behind = ledger.options.clone();
    behind.data_dir = ledger.directory.path().join("empty");
    let error = Node::start(behind).await.unwrap_err();
    assert!(error.to_string().contains("a checkpoint of"), "{error}");

    let other = TestLedger::start().await;
    for n in 0..20 {
        other.put(&format!("{n}"), "v").await;
    }
    other.node.shutdown().await;
    let mut foreign = ledger.options.clone();
    foreign.data_dir = other.options.data_dir.clone();
    let error = Node::start(foreign).await.unwrap_err();
    assert!(error.to_string().contains("with another key"), "{error}");
    assert!(error.hint().is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_processes_cannot_sign_with_the_same_keys() {
    let ledger = TestLedger::start().await;
    let mut copy = ledger.options.clone();
    copy.data_dir = ledger.directory.path().join("copy");
    let error = Node::start(copy).await.unwrap_err();
    assert!(error.to_string().contains("keys/LOCK is locked by another process"), "{error}");
    ledger.put("still", "works").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_disk_refuses_new_writes_until_space_is_free() {
    let mut ledger = TestLedger::start().await;
    let keyed = Write { idempotency_key: Some("before".to_owned()), ..put("k", "v") };
    let first = ledger.node.append(keyed.clone()).await.unwrap();

    // No disk has this much space.
    ledger.options.disk_reserve_bytes = u64::MAX;
    ledger.restart().await;
    wait_until(|| ledger.node.disk_full()).await;
    let refused = ledger.node.append(put("k2", "v")).await.unwrap_err();
    assert!(matches!(refused, AppendError::DiskFull { free_bytes: 1.., .. }));
    assert!(refused.to_string().contains("`disk_reserve` keeps"), "{refused}");
    assert_eq!(ledger.value("k").unwrap(), "v", "a full disk refuses no reads");
    let replayed = ledger.node.append(keyed).await.unwrap();
    assert_eq!(
        (replayed.index, replayed.replayed),
        (first.index, true),
        "the outcome of an earlier write is answered all the same"
    );

    ledger.options.disk_reserve_bytes = 0;
    ledger.restart().await;
    ledger.put("k2", "v").await;
    ledger.check_log(SYSTEM_ENTRIES + 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unfinished_import_is_not_served() {
    let ledger = TestLedger::start().await;
    ledger.node.shutdown().await;
    let marker = ledger.options.data_dir.join(scribe_node::node::IMPORTING_FILE);
    std::fs::write(&marker, b"").unwrap();
    let error = Node::start(ledger.options.clone()).await.unwrap_err();
    assert!(error.to_string().contains("is not finished"), "{error}");
    assert!(error.hint().unwrap().contains("scribe import"));
    std::fs::remove_file(&marker).unwrap();
    Node::start(ledger.options.clone()).await.unwrap().shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_with_space_takes_a_write_only_if_a_majority_has_space() {
    let mut cluster = crate::test_cluster::TestCluster::new(3).await;
    let mut set_reserve = async |id, bytes| {
        cluster.stop_and_release(id).await;
        cluster.change(id, |options| options.disk_reserve_bytes = bytes);
        cluster.start(id).await;
        let expected = if (id, bytes) == (3, u64::MAX) { Some("2, 3") } else { None };
        crate::test_cluster::eventually("the leader knows of the disks", async || {
            match cluster.node(1).append(put("key", "value")).await {
                Err(AppendError::DiskFull { full_voters, .. }) => Some(&*full_voters) == expected,
                appended => appended.is_ok() && expected.is_none(),
            }
        })
        .await;
    };
    set_reserve(2, u64::MAX).await;
    set_reserve(3, u64::MAX).await;
    set_reserve(2, 0).await;
}
