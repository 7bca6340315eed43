//! Compressed segments on real nodes: who compresses, and that erasure, repair and a join see through it.

use std::fs;
use std::path::Path;

use object_store::ObjectStoreExt as _;
use scribe_node::node::Node;
use scribe_node::node::restore::{RestoreError, Until};

use crate::archive_support::{archive, restore, store};
use crate::compression_support::{
    COMPRESSED, compressed_files, compressed_ledger, fill, first_compressed, length, secret,
};
use crate::erasure_support::{erase, files_with, read_plain, wait_done};
use crate::files::{flip, segment_files};
use crate::test_cluster::{TestCluster, eventually};
use crate::test_ledger::{TestLedger, check_log, options};

/// Stored and plain bytes, by the metrics.
fn sealed_bytes(node: &Node) -> [u64; 2] {
    let text = scribe_node::node::metrics::scrape(node).into_text();
    ["scribe_sealed_stored_bytes ", "scribe_sealed_plain_bytes "]
        .map(|name| text.lines().find_map(|line| line.strip_prefix(name)).unwrap().parse().unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lone_node_compresses_at_level_6_with_an_archive_or_when_it_is_told_to() {
    let mut alone = TestLedger::start().await;
    let old = TestLedger::start_with(|options| {
        crate::test_ledger::from_level_2(options);
        options.pack_files = Some(true);
    })
    .await;
    let unwilling = TestLedger::start_with(|options| {
        (options.archive, options.pack_files) = (archive(&store()), Some(false));
    })
    .await;
    for ledger in [&alone, &old, &unwilling] {
        fill(&ledger.node).await;
    }
    // This one begins later, so the others have had their turn when it has compressed.
    compressed_ledger().await;
    for ledger in [&alone, &old, &unwilling] {
        assert_eq!(compressed_files(&ledger.options.data_dir), Vec::<&Path>::new());
        let [stored, plain] = sealed_bytes(&ledger.node);
        assert_eq!(stored, plain);
    }

    let files = segment_files(&alone.options.data_dir);
    let before = fs::read(&files[0]).unwrap();
    alone.options.pack_files = Some(true);
    alone.restart().await;
    let first = first_compressed(&alone.options.data_dir).await;
    assert!(read_plain(&first) == before && length(&first) < before.len() as u64 / 4);
    eventually("the metrics have the sizes of the files", async || {
        let sealed = files.iter().take(alone.node.sealed_segments());
        let plain: u64 = sealed.clone().map(|path| read_plain(path).len() as u64).sum();
        sealed_bytes(&alone.node) == [sealed.map(|path| length(path)).sum::<u64>(), plain]
    })
    .await;
    assert!(compressed_files(&alone.options.data_dir).len() <= alone.node.sealed_segments() - 2);
    alone.check_log(alone.node.base().applied_size().get()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn erased_value_leaves_a_compressed_file_and_the_file_shrinks() {
    let (ledger, first) = compressed_ledger().await;
    let (data_dir, secrets) = (&ledger.options.data_dir, [secret().into_bytes()]);
    let before = fs::read(&first).unwrap();
    assert_eq!(memchr::memmem::find(&before, &secrets[0]), None);
    assert!(files_with(data_dir, &secrets).contains(&first));

    wait_done(&ledger.node, erase(&ledger.node, "ada/").await).await;
    assert_eq!(files_with(data_dir, &secrets), Vec::<&Path>::new());
    assert!(files_with(data_dir, &["public ".repeat(100).into()]).contains(&first));
    assert!(length(&first) < before.len() as u64 * 9 / 10);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_compress_and_a_node_joins_from_their_files() {
    let mut cluster = TestCluster::new(3).await;
    let leader = cluster.leader().await;
    let is_raised =
        async || cluster.node(leader).components().members.raise_level(6, false).await.is_ok();
    eventually("the level rises", is_raised).await;
    fill(cluster.node(leader)).await;
    let mut firsts = Vec::new();
    for id in cluster.ids() {
        firsts.push(first_compressed(&cluster.data_dir(id)).await);
    }

    let joined = cluster.join_with(leader, |options| options.pack_files = Some(false)).await;
    let node = cluster.node(joined);
    eventually("its key is announced", async || node.ledger().verifier_keys.len() == 5).await;
    check_log(node, cluster.same_everywhere().await.0.get()).await;
    let its_first = fs::read(&segment_files(&cluster.data_dir(joined))[0]).unwrap();
    assert!(firsts.iter().all(|first| read_plain(first) == its_first));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn erase_interval_holds_the_next_pass_back_while_the_erasure_is_in_force() {
    let mut ledger = TestLedger::start_with(|options| options.erase_interval_ms = 3_600_000).await;
    let (data_dir, secrets) = (ledger.options.data_dir.clone(), [secret().into_bytes()]);
    ledger.put("bob/1", "x").await;
    ledger.put("ada/1", &secret()).await;
    wait_done(&ledger.node, erase(&ledger.node, "bob/").await).await;

    let (node, size) = (&ledger.node, ledger.node.base().applied_size());
    let second = erase(node, "ada/").await;
    let version = node.latest(b"ada/1", size).unwrap().unwrap();
    assert_eq!((version.erased_by, version.private.is_none()), (Some(second), true));
    eventually("the node names the setting", async || {
        let is_sealed = node.sealed_list().iter().any(|it| it.footer.end_size.contains(second));
        is_sealed
            && format!("{:?}", node.components().erasing.erasure_progress(second).await)
                .contains("erase_interval")
    })
    .await;
    // A ledger without the setting begins later, and ends two passes meanwhile.
    let other = TestLedger::start().await;
    for _ in 0..2 {
        other.put("ada/1", "x").await;
        wait_done(&other.node, erase(&other.node, "ada/").await).await;
    }
    assert!(!node.base().with_erasures(|all| all.done().contains(second)).unwrap());
    assert!(!files_with(&data_dir, &secrets).is_empty());

    ledger.options.erase_interval_ms = 0;
    ledger.restart().await;
    wait_done(&ledger.node, second).await;
    assert_eq!(files_with(&data_dir, &secrets), Vec::<&Path>::new());
}

/// With this reserve, each disk is too small for the plain segments.
const ALL_OF_THE_DISK: u64 = u64::MAX / 4;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_onto_a_small_disk_compresses_on_its_way() {
    let (ledger, first) = compressed_ledger().await;
    // The marks come before their erase entry.
    wait_done(&ledger.node, erase(&ledger.node, "ada/").await).await;
    let place = tempfile::tempdir().unwrap();
    let mut new = options(place.path());
    new.disk_reserve_bytes = ALL_OF_THE_DISK;
    let bucket = &ledger.options.archive.as_ref().unwrap().bucket;
    restore(&new, bucket, Until::END, |_, _| {}).await.unwrap();
    let compressed = compressed_files(&new.data_dir);
    assert!(compressed.len() >= COMPRESSED && read_plain(&compressed[0]) == read_plain(&first));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_with_a_small_disk_compresses_while_it_joins() {
    let mut cluster = TestCluster::with(3, crate::test_ledger::from_level_2).await;
    let leader = cluster.leader().await;
    fill(cluster.node(leader)).await;
    // The marks come before their erase entry, and the level's frame comes last.
    wait_done(cluster.node(leader), erase(cluster.node(leader), "ada/").await).await;
    let is_raised =
        async || cluster.node(leader).components().members.raise_level(6, false).await.is_ok();
    eventually("the level rises", is_raised).await;
    let sealed_level = || cluster.node(leader).sealed_list().last().unwrap().footer.level.get();
    eventually("a footer has the level", async || sealed_level() == 6).await;
    let joined = cluster.join_with(leader, |options| {
        // At this pace the background compresses only one segment.
        (options.disk_reserve_bytes, options.erase_bytes_per_second) = (ALL_OF_THE_DISK, 1);
    });
    let joined = joined.await;
    let first = first_compressed(&cluster.data_dir(joined)).await;
    assert!(read_plain(&first) == read_plain(&segment_files(&cluster.data_dir(leader))[0]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn good_blocks_of_a_damaged_piece_serve_a_repair_and_a_restore() {
    let objects = store();
    let mut ledger = TestLedger::start_with(|options| {
        (options.archive, options.segment_bytes_max) = (archive(&objects), 400_000);
        (options.segment_leaves_max, options.scrub_bytes_per_second) = (9_999, 1 << 30);
    })
    .await;
    fill(&ledger.node).await;
    let data_dir = ledger.options.data_dir.clone();
    let good = read_plain(&first_compressed(&data_dir).await);
    let bucket = ledger.options.archive.clone().unwrap().bucket;
    let pieces = bucket.pieces("log/0000000000").await.unwrap();
    let name = pieces.iter().max_by_key(|(_, length)| *length).unwrap().0.name().as_str().into();
    let whole = objects.get(&name).await.unwrap().bytes().await.unwrap();
    for (on_disk, in_archive) in [(7, 2), (2, 7)] {
        let (first, mut piece) = (first_compressed(&data_dir).await, whole.to_vec());
        ledger.node.shutdown().await;
        piece[whole.len() * in_archive / 10] ^= 1;
        objects.put(&name, piece.into()).await.unwrap();
        flip(&first, length(&first) as usize * on_disk / 10);
        let damaged = fs::read(&first).unwrap();
        ledger.restart().await;
        eventually("it is repaired", async || fs::read(&first).unwrap() != damaged).await;
        assert!(read_plain(&first) == good);
    }
    let place = tempfile::tempdir().unwrap();
    let half = ledger.node.sealed_list()[0].footer.end_size.get() / 2;
    match restore(&options(place.path()), &bucket, Until::END, |_, _| {}).await {
        Err(RestoreError::Partly { size, .. }) => assert!(size.get() > half, "{size}"),
        other => panic!("{other:?}"),
    }
}
