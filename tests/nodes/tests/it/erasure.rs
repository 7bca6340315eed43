//! Erasure on real nodes: the bytes go from every file, nothing else does, and nothing brings them back.

use std::path::Path;

use scribe_node::node::base::budget::Budget;
use scribe_node::node::options::FollowOptions;
use scribe_node::node::restore::follow;
use scribe_node::node::writing::stream::{EventList, StreamRequest};
use scribe_node::node::{
    AppendError, Condition, ErasureOrder, Node, Operation, Order, OrderError, ReadError,
    Transaction, Write, Writer,
};
use scribe_proof::erasure::{Action, Ground, Keys};
use scribe_proof::index::LeafIndex;
use scribe_store::archive::progress::ArchiveOptions;
use scribe_store::store::segment::frame::private_crc;

use crate::archive_support::in_directory;
use crate::clocks::{DAY_MS, move_clock, with_clock};
use crate::erasure_support::*;
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{TestLedger, options, put, uncompressed};

const MARKER: &str = "MARKER-7f3a";

fn keyed(key: &str, value: &str) -> Write {
    Write { idempotency_key: Some(format!("once/{key}/{}", value.len())), ..put(key, value) }
}

fn refused() -> Write {
    Write { condition: Condition::Version(LeafIndex::new(1)), ..keyed("ada/refused", MARKER) }
}

/// Ada's values among those of others, in `segments` segments and the open one.
async fn fill(node: &Node, segments: usize) {
    node.append(refused()).await.unwrap_err();
    let mut round = 0;
    while node.sealed_segments() < segments || round % 4 != 1 {
        round += 1;
        node.append(keyed(&format!("bob/{round}"), &format!("{round:>20000}"))).await.unwrap();
        node.append(keyed(&format!("ada/{round}"), &format!("{MARKER} {round}"))).await.unwrap();
        let operations =
            vec![Operation::put("ada/both", MARKER), Operation::put("adam", format!("{round}"))];
        let (idempotency_key, writer) = (Some(format!("both/{round}")), Writer::Anyone);
        node.components()
            .writing
            .append_transaction(Transaction { operations, idempotency_key, writer })
            .await
            .unwrap();
    }
}

/// Each put below `ada/` is erased, and each other one opens its commitment.
async fn expect_only_ada_erased(node: &Node, erasure: LeafIndex) {
    let mut counts = [0, 0];
    for index in (0..erasure.get()).map(LeafIndex::new) {
        let entry = node.base().read_entry(index).await.unwrap().unwrap();
        let leaf = entry.parsed().unwrap();
        if leaf.kind == scribe_proof::LeafKind::Put {
            let is_ada = leaf.key.starts_with(b"ada/");
            assert_eq!(entry.erased_by, is_ada.then_some(erasure), "entry {index}");
            let opened = entry
                .private
                .as_ref()
                .map(|it| scribe_proof::commitment(&it.salt, &it.metadata, &it.value));
            assert_eq!(opened, (!is_ada).then_some(leaf.commitment), "entry {index}");
            counts[usize::from(is_ada)] += 1;
        }
    }
    assert!(counts[0] > 0 && counts[1] > 0, "{counts:?}");
}

fn secrets_of(data_dir: &Path) -> Vec<Vec<u8>> {
    [salts_and_fingerprints(data_dir, MARKER), vec![MARKER.into()]].concat()
}

fn segment_path(data_dir: &Path, node: &Node, number: usize) -> std::path::PathBuf {
    scribe_store::store::paths::file_path(
        &data_dir.join("log"),
        node.sealed_list()[number].first_log_index,
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bytes_go_from_members_archive_and_copy_and_nothing_else_does() {
    let (bucket, home) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let archive = in_directory(bucket.path(), false).unwrap();
    let mut cluster = TestCluster::with(3, |options| options.archive = Some(archive.clone())).await;
    let node = cluster.node(cluster.follower().await).clone();
    fill(&node, 8).await;
    node.components().archiving.wait_archived(node.base().applied_size()).await.unwrap();
    let receipt = node.prove(node.get("ada/1").await.unwrap().unwrap().index).await.unwrap();
    cluster.same_everywhere().await;
    let secrets = secrets_of(&cluster.data_dir(1));
    assert!(
        !files_with(&cluster.data_dir(1).join("index"), &secrets).is_empty(),
        "fingerprints are in the index"
    );
    assert!(!files_with(bucket.path(), &secrets).is_empty());
    drop(node);

    // What a leader leaves that is killed during an upload.
    std::fs::write(bucket.path().join("log/0000000001/0000000000#1"), MARKER).unwrap();

    // One member evicts, and one is down.
    cluster.stop_and_release(2).await;
    cluster.change(2, |options| {
        options.archive = Some(ArchiveOptions { keep_bytes: Some(128 << 10), ..archive.clone() })
    });
    cluster.start(2).await;
    eventually("it evicts", async || {
        cluster.node(2).components().archiving.evicted().unwrap().0 > 2
    })
    .await;
    let mut copy = options(home.path());
    let cursor = follow(&copy, &archive.bucket, |_, _| {}).await.unwrap();
    copy.follow = Some(FollowOptions { bucket: archive.bucket.clone(), cursor, interval_ms: 10 });
    let copy = Node::start(copy).await.unwrap();
    cluster.make_leader(2).await;
    set_rule(cluster.node(1), Action::Hold { age_ms: 0 }, "other/").await;
    cluster.stop_and_release(3).await;

    let erasure = erase(cluster.node(1), "ada/").await;
    expect_only_ada_erased(cluster.node(1), erasure).await;
    assert_eq!(cluster.node(1).get("ada/1").await.unwrap(), None, "a tombstone came first");
    let holders = async || {
        let progress = cluster.node(1).components().erasing.erasure_progress(erasure).await;
        let left = progress.nodes.into_iter().chain(progress.archive).filter(|holder| !holder.done);
        left.map(|holder| holder.node_id).collect::<Vec<_>>()
    };
    eventually("only the stopped member has the bytes", async || holders().await == [3]).await;
    assert!(!cluster.node(1).base().with_erasures(|all| all.done().contains(erasure)).unwrap());
    cluster.start(3).await;
    wait_done(cluster.node(1), erasure).await;

    let nowhere =
        |directory: &Path| assert_eq!(files_with(directory, &secrets), Vec::<&Path>::new());
    nowhere(bucket.path());
    (1..=3).for_each(|id| nowhere(&cluster.data_dir(id)));
    let joined = cluster.join_with(1, |options| options.archive = Some(archive.clone())).await;
    eventually("it has caught up", async || {
        cluster.node(joined).base().applied_size() > erasure.tree_size()
    })
    .await;
    nowhere(&cluster.data_dir(joined));
    eventually("the copy has erased", async || files_with(home.path(), &secrets).is_empty()).await;
    cluster.same_everywhere().await;
    for node in cluster.ids().into_iter().map(|id| cluster.node(id)).chain([&copy]) {
        expect_only_ada_erased(node, erasure).await;
        node.check(|_, _| {}).unwrap();
    }
    receipt.verify(&cluster.node(1).verifier_key().await.unwrap()).unwrap();
    for number in 0..cluster.node(joined).sealed_segments() {
        let mut pieces = files_in(&bucket.path().join(format!("log/{number:010}")));
        pieces.sort();
        let pieces: Vec<u8> = pieces.iter().flat_map(|piece| read_plain(piece)).collect();
        for id in [1, 3, joined] {
            let path = segment_path(&cluster.data_dir(id), cluster.node(id), number);
            assert!(read_plain(&path) == pieces, "segment {number} of node {id}");
        }
    }

    // A retry writes nothing, and a new leader takes the changed archive for its own.
    cluster.make_leader(3).await;
    let node = cluster.node(1);
    assert_eq!(node.append(keyed("ada/1", &format!("{MARKER} 1"))).await, Err(AppendError::Erased));
    assert!(matches!(node.append(refused()).await, Err(AppendError::ConditionFailed { .. })));
    assert!(node.append(keyed("bob/1", &format!("{:>20000}", 1))).await.unwrap().replayed);
    let later = node.append(put("ada/1", "a new value")).await.unwrap();
    assert_eq!(node.get("ada/1").await.unwrap().unwrap().value(), "a new value");
    node.components().archiving.wait_archived(later.tree_size).await.unwrap();
    copy.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_file_rebuilt_index_and_lost_object_bring_nothing_back() {
    let bucket = tempfile::tempdir().unwrap();
    let mut ledger = TestLedger::start_with(|options| {
        (options.archive, options.scrub_bytes_per_second) =
            (in_directory(bucket.path(), false), 1 << 30);
    })
    .await;
    fill(&ledger.node, 3).await;
    let data_dir = ledger.options.data_dir.clone();
    let (secrets, path) = (secrets_of(&data_dir), segment_path(&data_dir, &ledger.node, 1));
    let old = std::fs::read(&path).unwrap();
    let erasure = erase(&ledger.node, "ada/").await;
    wait_done(&ledger.node, erasure).await;
    let new = read_plain(&path);

    ledger.node.shutdown().await;
    std::fs::write(&path, old).unwrap();
    std::fs::remove_dir_all(data_dir.join("index")).unwrap();
    std::fs::remove_file(data_dir.join("MANIFEST")).unwrap();
    std::fs::remove_dir_all(bucket.path().join("log/0000000001")).unwrap();
    ledger.restart().await;
    expect_only_ada_erased(&ledger.node, erasure).await;
    eventually("no file has the bytes", async || files_with(&data_dir, &secrets).is_empty()).await;
    assert!(read_plain(&path) == new);
    eventually("the object is back", async || {
        bucket.path().join("log/0000000001/0000000000").exists()
    })
    .await;
    assert_eq!(files_with(bucket.path(), &secrets), Vec::<&Path>::new());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mark_without_an_erasure_is_damage_and_is_repaired() {
    let mut cluster = TestCluster::with(3, uncompressed).await;
    let lone = cluster.node(1).append(put("carol", "a value of her own")).await.unwrap().index;
    fill(cluster.node(1), 1).await;
    wait_done(cluster.node(1), erase(cluster.node(1), "ada/").await).await;
    let paths = [1, 2, 3].map(|id| segment_path(&cluster.data_dir(id), cluster.node(id), 0));
    let good = std::fs::read(&paths[0]).unwrap();
    // The record is all that follows the tables of its frame, so the CRC is made to fit.
    let end = memchr::memmem::find(&good, b"a value of her own").unwrap() + 18;
    let private = cluster.node(1).entry(lone).unwrap().unwrap().private.unwrap();
    let (record, mut forged) = (end - 18 - private.metadata.len() - 18, good.clone());
    let before = private_crc(&forged[record - 8..end]).to_be_bytes();
    let crc = memchr::memmem::rfind(&forged[..record], &before).unwrap();
    forged[record..end].fill(0);
    forged[record + 16..record + 18].fill(0xff);
    let after = private_crc(&forged[record - 8..end]).to_be_bytes();
    forged[crc..crc + 4].copy_from_slice(&after);

    for id in 1..=3 {
        cluster.stop_and_release(id).await;
        std::fs::write(&paths[id as usize - 1], &forged).unwrap();
    }
    for id in 1..=3 {
        cluster.start(id).await;
    }
    cluster.leader().await;
    for id in 1..=3 {
        let node = cluster.node(id);
        assert!(matches!(node.get("carol").await, Err(ReadError::Damaged(_))));
        assert!(node.check(|_, _| {}).unwrap_err().to_string().contains("no erasure covers it"));
    }
    cluster.stop_and_release(3).await;
    std::fs::write(&paths[2], &good).unwrap();
    cluster.start(3).await;
    eventually("it is repaired", async || std::fs::read(&paths[0]).unwrap() == good).await;
    eventually("it is served", async || cluster.node(1).get("carol").await.is_ok()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stream_loses_some_events_and_the_hash_of_their_idempotency_key() {
    let ledger = TestLedger::start().await;
    let body = (0..6).map(|number| format!("event {number}")).collect::<String>().into();
    let spans = (0..6).map(|number| (7 * number, 7 * number + 7)).collect();
    let memory = Budget::new(1 << 20, "writes");
    let request = StreamRequest {
        key: "events".into(),
        events: &EventList { body, made: Default::default(), spans },
        name: [0xab; 32],
        naming: scribe_node::node::writing::stream::RequestNameSource::ByBody,
        value_length_max: 1_024,
        whole: true,
        writer: Writer::Anyone,
        limit: None,
        memory: memory.of(None),
        stopping: &Default::default(),
    };
    let (appended, outcome) = ledger.node.components().writing.append_stream(&request).await;
    outcome.unwrap();
    let written: Vec<_> = (appended.first_index.unwrap()..).take(6).map(LeafIndex::new).collect();
    let key = format!("stream {} at 0", "ab".repeat(32));
    let hash = scribe_proof::sha256(format!("\0{key}").as_bytes()).as_bytes()[..16].to_vec();
    let secrets = [hash, b"event 1".to_vec(), b"event 5".to_vec()];
    assert_eq!(files_with(&ledger.options.data_dir, &secrets[..1]).len(), 1);

    let versions = |indexes| Order::Erase {
        keys: Keys::one(b"events"),
        indexes: Some(indexes),
        ground: Ground::Mistake,
        below: None,
        tombstones: false,
    };
    let wrong = order(&ledger.node, versions(vec![written[0], LeafIndex::FIRST])).await;
    assert!(wrong.unwrap_err().to_string().starts_with("entry 0 is no value of the key `events`"));
    let ordered = order(&ledger.node, versions(vec![written[5], written[1]])).await.unwrap();
    assert_eq!((ordered.values, ordered.keys, ordered.current, ordered.deleted), (2, 1, 1, 0));
    wait_done(&ledger.node, ordered.entries[1]).await;
    assert_eq!(files_with(&ledger.options.data_dir, &secrets), Vec::<&Path>::new());
    let history = ledger.node.history(b"events", ledger.node.base().applied_size(), 10).unwrap();
    let values: Vec<_> = history.iter().map(|entry| entry.value()).collect();
    assert_eq!(values, ["", "event 4", "event 3", "event 2", "", "event 0"]);
    let (index, by) = (written[5], ordered.entries[1]);
    assert_eq!(ledger.node.get("events").await, Err(ReadError::Erased { index, by }));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn order_erases_no_more_than_its_dry_run_showed_also_when_repeated() {
    let ledger = TestLedger::start_with(crate::test_ledger::from_level_2).await;
    let node = &ledger.node;
    ledger.put("ada/1", "old").await;
    ledger.put("ada/2", "old").await;
    let mut asked = ErasureOrder {
        dry_run: true,
        ..ErasureOrder::new(erasure_of(Keys::prefix(b"ada/")), Writer::Operator(1))
    };
    let shown = node.order_erasure(asked.clone()).await.unwrap();
    assert_eq!((shown.values, shown.current, shown.written), (2, 2, false));
    assert!(node.base().format_level().get() < 5, "a dry run leaves the way back open");

    ledger.put("ada/2", "new").await;
    let Order::Erase { below, .. } = &mut asked.what else { unreachable!() };
    (*below, asked.dry_run) = (Some(shown.below), false);
    let done = node.order_erasure(asked).await.unwrap();
    assert_eq!((done.values, done.deleted), (2, 1));
    assert_eq!(ledger.value("ada/2").unwrap(), "new");

    let once = ErasureOrder {
        idempotency_key: Some("T-17".into()),
        ..ErasureOrder::new(erasure_of(Keys::one(b"ada/2")), Writer::Operator(1))
    };
    let first = node.order_erasure(once.clone()).await.unwrap();
    ledger.put("ada/2", "newest").await;
    assert_eq!(node.order_erasure(once).await.unwrap().entries, first.entries);
    assert_eq!(ledger.value("ada/2").unwrap(), "newest");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retry_confirms_no_guess_before_the_pass_has_ended() {
    let ledger = TestLedger::start_with(|options| options.erase_bytes_per_second = 1).await;
    let node = &ledger.node;
    for key in ["ada/pin", "bob/pin"] {
        node.append(keyed(key, "1234")).await.unwrap();
    }
    erase(node, "ada/").await;
    for guess in ["1234", "0000"] {
        assert_eq!(node.append(keyed("ada/pin", guess)).await, Err(AppendError::Erased));
    }
    assert!(node.append(keyed("bob/pin", "1234")).await.unwrap().replayed);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retention_goes_around_holds_and_longer_rules_and_stops_at_a_wrong_clock() {
    let (mut ledger, ahead) = with_clock().await;
    let keys = ["logs/a", "logs/held/a", "logs/long/a", "logs/z", "other"];
    for key in keys {
        ledger.put(key, "old").await;
    }
    set_rule(&ledger.node, Action::Retain { age_ms: 90 * DAY_MS }, "logs/").await;
    set_rule(&ledger.node, Action::Retain { age_ms: 365 * DAY_MS }, "logs/long/").await;
    set_rule(&ledger.node, Action::Hold { age_ms: 0 }, "logs/held/").await;
    move_clock(&mut ledger, &ahead, 10).await;
    ledger.put("logs/young", "new").await;
    let erased = async |node: &Node| {
        let mut found = Vec::new();
        for key in keys.into_iter().chain(["logs/young"]) {
            found.extend(node.get(key).await.is_err().then_some(key));
        }
        found
    };

    move_clock(&mut ledger, &ahead, 81).await;
    eventually("the rule runs", async || erased(&ledger.node).await == ["logs/a", "logs/z"]).await;
    wait_done(
        &ledger.node,
        ledger.node.base().with_erasures(|all| all.newest_erase()).unwrap().unwrap(),
    )
    .await;

    move_clock(&mut ledger, &ahead, 3_650).await;
    eventually("retention stops", async || {
        ledger.node.components().erasing.retention_problem().is_some()
    })
    .await;
    // As a script does that sets the machine up.
    set_rule(&ledger.node, Action::Retain { age_ms: 90 * DAY_MS }, "logs/").await;
    assert_eq!(erased(&ledger.node).await, ["logs/a", "logs/z"]);
    assert_eq!(order(&ledger.node, Order::RunRetention).await.unwrap().values, 2);
    assert_eq!(erased(&ledger.node).await, ["logs/a", "logs/long/a", "logs/z", "logs/young"]);
    eventually("the alert ends", async || {
        ledger.node.components().erasing.retention_problem().is_none()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn guard_delays_and_a_hold_that_comes_meanwhile_wins() {
    let (mut ledger, ahead) = with_clock().await;
    ledger.put("ada/1", "value").await;
    set_rule(&ledger.node, Action::Guard { delay_ms: 3 * DAY_MS, second_author: false }, "").await;
    let request = erase(&ledger.node, "ada/").await;
    assert_eq!(erase(&ledger.node, "ada/").await, request, "the same request is not made twice");
    let confirm = async |node: &Node, request| {
        order(node, Order::Confirm { request, tombstones: true }).await
    };
    assert!(confirm(&ledger.node, request).await.unwrap_err().to_string().contains("must wait"));

    let hold = set_rule(&ledger.node, Action::Hold { age_ms: 0 }, "ada/1").await;
    let end = order(&ledger.node, Order::End(hold)).await.unwrap();
    assert!(end.requested);
    move_clock(&mut ledger, &ahead, 3).await;
    let held = confirm(&ledger.node, request).await;
    assert!(
        matches!(held, Err(OrderError::Append(AppendError::Held { hold: found, .. })) if found == hold)
    );
    assert_eq!(ledger.value("ada/1").unwrap(), "value");

    confirm(&ledger.node, end.entries[0]).await.unwrap();
    assert_eq!(confirm(&ledger.node, request).await.unwrap().deleted, 1);
    confirm(&ledger.node, request).await.unwrap_err();
}
