//! What readers of evicted entries cost, in requests and bytes.

use std::sync::atomic::Ordering::Relaxed;

use scribe_node::node::api::watching::WatchPages;
use scribe_node::node::{Entry, Node, Paging};
use scribe_proof::erasure::Keys;
use scribe_proof::{LeafIndex, TreeSize};
use scribe_store::archive::Bucket;
use scribe_store::archive::progress::ArchiveOptions;

use crate::archive_erasure_support::{archive_all, erase};
use crate::archive_support::{archive, store};
use crate::search_support::{add_index, event, of_user};
use crate::sorting_support::when_sorted;
use crate::test_cluster::eventually;
use crate::test_ledger::{TestLedger, append_all, delete, put};

async fn evicting(compress: bool) -> TestLedger {
    let bucket = Bucket::in_store(store()).with_compression(Some(compress));
    TestLedger::start_with(|options| {
        options.archive =
            archive(&store()).map(|it| ArchiveOptions { bucket, keep_bytes: Some(1), ..it });
        (options.segment_leaves_max, options.segment_bytes_max) = (2_000, 512 << 10);
    })
    .await
}

/// Has all entries so far evicted, and returns them.
async fn evict(node: &Node) -> Vec<Entry> {
    let all = node.entries(LeafIndex::FIRST, usize::MAX, usize::MAX).unwrap();
    for number in 0..4 {
        node.append(put(&format!("ballast/{number}"), &"v".repeat(530_000))).await.unwrap();
    }
    archive_all(node).await;
    let is_evicted = async || {
        let (sealed, count) =
            (node.sealed_list(), node.components().archiving.evicted().unwrap().0);
        count > 0
            && count + 2 == sealed.len()
            && sealed[count - 1].footer.end_size.get() >= all.len() as u64
    };
    eventually("they are evicted", is_evicted).await;
    all
}

/// Reads of evicted segments, and requests to the store, during some work.
async fn cost(node: &Node, work: impl Future<Output = ()>) -> [u64; 2] {
    let stats = node.components().archiving.archive_stats().unwrap();
    let now = || {
        [&node.components().archiving.evicted().unwrap().1.reads, &stats.gets]
            .map(|it| it.load(Relaxed))
    };
    let before = now();
    work.await;
    std::array::from_fn(|at| now()[at] - before[at])
}

/// What a watch reads.
fn watched(node: &Node, keys: Option<Keys>, mut from: LeafIndex, size: TreeSize) -> Vec<Entry> {
    let (pages, mut all) = (WatchPages::new(keys), Vec::new());
    while size.contains(from) {
        all.extend(pages.read(node, from, size).unwrap());
        from = all.last().unwrap().index.next();
    }
    all
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn search_history_and_scan_read_each_byte_once() {
    for compress in [false, true] {
        let ledger = evicting(compress).await;
        let node = &ledger.node;
        add_index(node).await;
        append_all(node, (0..5_000).map(|n| put(&format!("e/{}", n % 50), &event(n % 50, n % 23))))
            .await;
        let all = evict(node).await;
        assert!(
            node.components().proofs.indexes().await.unwrap()[0].indexed_size.get()
                >= all.len() as u64,
            "the index must keep up without a search"
        );
        let is_right = |entry: &Entry| *entry == all[entry.index.get() as usize];
        let search = async {
            let mut paging = Paging::default();
            paging.all = true;
            let found = when_sorted(|| async {
                node.components().proofs.find(&of_user(7), paging, node.base().applied_size()).await
            })
            .await;
            assert_eq!(found.entries.iter().filter(|(entry, _)| is_right(entry)).count(), 100);
        };
        assert_eq!(cost(node, search).await[0], 1);
        let history = async {
            let found = node.history(b"e/8", node.base().applied_size(), 1_000).unwrap();
            assert_eq!(found.into_iter().filter(is_right).count(), 100);
        };
        assert_eq!(cost(node, history).await[0], 1);
        let scan = async {
            assert!(watched(node, None, LeafIndex::FIRST, TreeSize::new(all.len() as u64)) == all)
        };
        let [reads, ..] = cost(node, scan).await;
        assert!(reads <= 5, "{reads} reads of three segments");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entry_among_small_pieces_takes_few_requests() {
    let mut ledger = evicting(true).await;
    for number in 0..100 {
        append_all(
            &ledger.node,
            (0..=number / 40).map(|_| put("quiet", &"v".repeat(300 + number))),
        )
        .await;
    }
    let all = evict(&ledger.node).await;
    ledger.node.shutdown().await;
    // As a quiet ledger leaves it: a piece for each write, which may begin with a frame without leaves.
    let bucket = ledger.options.archive.as_ref().unwrap().bucket.clone();
    let mut cursor = scribe_store::archive::cursor::Cursor::behind(
        None,
        ledger.node.sealed_list()[0].cluster_id,
    );
    for (place, _) in bucket.pieces("log/0000000000").await.unwrap() {
        let (bytes, mut size) = (bucket.read(&place.name()).await.unwrap().unwrap(), None);
        let mut pieces: Vec<(String, Vec<u8>)> = Vec::new();
        let cut = cursor.advance(&bytes, false, |before, unit, _| {
            if size.replace(before.tree_size) != Some(before.tree_size) {
                pieces.push((before.place.name(), Vec::new()));
            }
            pieces.last_mut().unwrap().1.extend_from_slice(unit);
            Ok(())
        });
        cut.unwrap();
        for (name, piece) in pieces {
            bucket.replace(&name, piece.into()).await.unwrap();
        }
    }
    ledger.restart().await;
    let node = &ledger.node;
    eventually("the leader has listed", async || {
        node.components().archiving.archive_bytes().is_some()
    })
    .await;
    eventually("the table is saved", async || ledger.options.data_dir.join("PIECES").exists())
        .await;
    let read = async {
        all.iter()
            .for_each(|entry| assert_eq!(node.entry(entry.index).unwrap().as_ref(), Some(entry)))
    };
    let [_, requests] = cost(node, read).await;
    // Timing cuts the frames, so there are 100 to 183 pieces. A binary search among them takes up to 8 requests.
    assert!(requests <= 8 * all.len() as u64, "{requests} requests for {} entries", all.len());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watch_of_few_keys_reads_only_their_entries_and_misses_none() {
    let ledger = evicting(true).await;
    let (node, mut erasures) = (&ledger.node, Vec::new());
    for part in 0..3 {
        let key = |n: u32| match n {
            _ if n.is_multiple_of(97) => format!("few/{}", n % 3),
            _ if n.is_multiple_of(7) => format!("many/{n}"),
            _ => format!("burst/{part}"),
        };
        append_all(node, (0..3_000).map(|n| put(&key(n), &n.to_string()))).await;
        node.append(delete("few/2")).await.unwrap();
        if part == 1 {
            erasures.push(erase(node, "few/1").await);
        }
    }
    let size = node.base().applied_size();
    let all = watched(node, None, LeafIndex::FIRST, size);
    for (prefix, from) in [("few/", 0), ("few/1", 1_500), ("many/", 0), ("burst/2", 0), ("none", 0)]
    {
        let keys = Keys::prefix(prefix.as_bytes());
        let is_wanted = |entry: &&Entry| {
            keys.has(entry.parsed().unwrap().key)
                || (keys.has(b"few/1") && erasures.contains(&entry.index))
        };
        let read = watched(node, Some(keys.clone()), LeafIndex::new(from), size);
        let all = all.iter().skip_while(|entry| entry.index.get() < from);
        assert!(read.iter().filter(is_wanted).eq(all.filter(is_wanted)), "{prefix}");
        if prefix.starts_with(['f', 'n']) {
            assert!(
                read.len() <= read.iter().filter(is_wanted).count() + 1_024,
                "{prefix}: {}",
                read.len()
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_that_hangs_holds_up_no_write_and_no_recent_page() {
    use object_store::throttle::{ThrottleConfig, ThrottledStore};

    let throttled = std::sync::Arc::new(ThrottledStore::new(store(), ThrottleConfig::default()));
    let bucket = Bucket::in_store(throttled.clone());
    let mut ledger = TestLedger::start_with(|options| {
        options.archive =
            archive(&store()).map(|it| ArchiveOptions { bucket, keep_bytes: Some(1), ..it });
        (options.segment_leaves_max, options.segment_bytes_max) = (2_000, 512 << 10);
    })
    .await;
    append_all(&ledger.node, (0..100).map(|number| put(&format!("old/{number}"), "open"))).await;
    evict(&ledger.node).await;
    ledger.restart().await;
    let server = crate::support::TestServer::over(&ledger.node).await;
    let status = async |method, path: &str, body| server.send(method, path, &[], body).await.status;
    assert_eq!(status("GET", "/v1/entries?from=5&limit=2", None).await, 200);
    throttled.config_mut(|config| config.wait_get_per_call = std::time::Duration::from_secs(15));
    let gets = || ledger.node.components().archiving.archive_stats().unwrap().gets.load(Relaxed);
    let before = gets();
    let old_pages = (0..12).map(|_| status("GET", "/v1/entries?from=50&limit=2", None));
    let recent = async {
        eventually("old pages wait for the store", async || gets() >= before + 8).await;
        let newest = format!("/v1/entries?from={}", ledger.node.base().applied_size().get());
        [status("PUT", "/v1/keys/old%2F7", Some(b"paid")).await, status("GET", &newest, None).await]
    };
    tokio::select! {
        statuses = recent => assert_eq!(statuses, [201, 200]),
        _ = futures::future::select_all(old_pages.map(Box::pin)) => panic!("an old page has ended first"),
    }
}
