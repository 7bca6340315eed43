//! Damaged sealed segments: the node notices, fetches them from its peers, and never returns a wrong byte.
//!
//! `SCRIBE_REPAIR_BYTES` sets how much the last test loses, in segments of full size. `--nocapture` shows the times.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Instant;

use scribe_proof::index::LeafIndex;
use sha2::{Digest, Sha256};

use crate::files::flip;
use crate::test_cluster::{TestCluster, eventually, eventually_within};
use crate::test_ledger::{append_all, check_log, put};

/// Minimum of sealed segments in each cluster.
const SEGMENTS: usize = 7;

/// A cluster with the same sealed segments on every node. `scrub` is in bytes per second.
async fn sealed_cluster(scrub: u64) -> TestCluster {
    // These tests compare files and damage them by offset. `compression.rs` repairs compressed ones.
    let cluster = TestCluster::with(3, |options| {
        (options.scrub_bytes_per_second, options.pack_files) = (scrub, Some(false));
    })
    .await;
    let through = cluster.leader().await;
    let mut round = 0;
    while cluster.node(through).sealed_segments() < SEGMENTS {
        let write =
            |n: usize| put(&format!("key {n}"), &format!("{round} {n} {}", "x".repeat(950)));
        append_all(cluster.node(through), (0..10).map(write)).await;
        round += 1;
    }
    cluster.same_everywhere().await;
    cluster.same_sealed().await;
    cluster
}

fn files(cluster: &TestCluster, id: u64) -> Vec<PathBuf> {
    let log = cluster.data_dir(id).join("log");
    let sealed = cluster.node(id).sealed_list();
    let name = |first: u64| log.join(format!("{first:016x}.seg"));
    sealed.iter().map(|segment| name(segment.first_log_index.0)).collect()
}

fn sha256(path: &Path) -> Option<[u8; 32]> {
    Some(Sha256::digest(fs::read(path).ok()?).into())
}

fn length(path: &Path) -> usize {
    fs::metadata(path).unwrap().len() as usize
}

/// Damages each of the first segments in another way. Returns how many.
fn damage_each(files: &[PathBuf]) -> usize {
    flip(&files[0], 20);
    flip(&files[1], length(&files[1]) / 2);
    flip(&files[2], length(&files[2]) - 100);
    let file = fs::File::options().write(true).open(&files[3]).unwrap();
    file.set_len(length(&files[3]) as u64 / 2).unwrap();
    fs::remove_file(&files[4]).unwrap();
    fs::write(&files[5], vec![0; length(&files[5])]).unwrap();
    6
}

/// The hashes of the good files, from an undamaged node.
fn good(cluster: &TestCluster, id: u64) -> Vec<[u8; 32]> {
    let files = files(cluster, id);
    files.iter().map(|path| sha256(path).unwrap()).collect()
}

/// Waits until a node's files have these hashes, and checks its ledger.
async fn wait_for_repair(cluster: &TestCluster, id: u64, files: &[PathBuf], good: &[[u8; 32]]) {
    eventually("every segment is repaired", async || {
        files.iter().zip(good).all(|(path, good)| sha256(path) == Some(*good))
    })
    .await;
    eventually("nothing is being repaired", async || {
        cluster.node(id).repair_stats().progress() == (0, 0)
    })
    .await;
    check_log(cluster.node(id), cluster.node(id).base().applied_size().get()).await;
}

fn repaired(cluster: &TestCluster, id: u64) -> u64 {
    cluster.node(id).repair_stats().segments_repaired.load(Ordering::Relaxed)
}

fn failures(cluster: &TestCluster, id: u64) -> u64 {
    cluster.node(id).repair_stats().failures.load(Ordering::Relaxed)
}

fn values(cluster: &TestCluster, id: u64) -> BTreeMap<u64, Vec<u8>> {
    let size = cluster.node(id).base().applied_size().get();
    let entry = |index| cluster.node(id).entry(LeafIndex::new(index)).unwrap().unwrap();
    (0..size).map(|index| (index, entry(index).value().to_vec())).collect()
}

/// Reads every entry and compares it with its value. Returns how many reads failed.
fn read_all(cluster: &TestCluster, id: u64, values: &BTreeMap<u64, Vec<u8>>) -> usize {
    let mut refused = 0;
    for (index, value) in values {
        match cluster.node(id).entry(LeafIndex::new(*index)) {
            Ok(Some(entry)) => assert_eq!(entry.value(), value[..], "entry {index}"),
            // Damaged, or not yet applied after the restart.
            Ok(None) | Err(_) => refused += 1,
        }
    }
    refused
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn segments_damaged_while_stopped_are_repaired() {
    let mut cluster = sealed_cluster(100_000_000).await;
    let values = values(&cluster, cluster.leader().await);
    for leads in [false, true] {
        let leader = cluster.leader().await;
        let id = if leads { leader } else { cluster.follower().await };
        let other = cluster.all_but(id)[0];
        let (files, good) = (files(&cluster, id), good(&cluster, other));
        cluster.stop_and_release(id).await;
        let damaged_count = damage_each(&files);
        cluster.start(id).await;
        read_all(&cluster, id, &values);
        wait_for_repair(&cluster, id, &files, &good).await;
        assert_eq!(repaired(&cluster, id), damaged_count as u64);
        assert_eq!(read_all(&cluster, id, &values), 0);
        cluster.same_everywhere().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_read_repairs_its_segment() {
    let cluster = sealed_cluster(0).await;
    let leader = cluster.leader().await;
    let follower = cluster.follower().await;
    let values = values(&cluster, leader);
    for id in [follower, leader] {
        let other = if id == leader { follower } else { leader };
        let (files, good) = (files(&cluster, id), good(&cluster, other));
        for at in [3, 5] {
            flip(&files[1], length(&files[1]) * at / 8);
        }
        flip(&files[2], length(&files[2]) / 3);
        assert_eq!(repaired(&cluster, id), 0, "no reader has found the damage yet");
        // Recent entries are read from memory. The check reads the disk.
        let refused = read_all(&cluster, id, &values);
        let damage = cluster.node(id).check(|_, _| {});
        assert!(refused > 0 || damage.is_err());
        while sha256(&files[1]) != Some(good[1]) || sha256(&files[2]) != Some(good[2]) {
            read_all(&cluster, id, &values);
            // The check stops at the first damage, so two segments may need two checks.
            let _ = cluster.node(id).check(|_, _| {});
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
        wait_for_repair(&cluster, id, &files, &good).await;
        assert_eq!(read_all(&cluster, id, &values), 0);
        assert_eq!(cluster.leader().await, leader, "the leader stays leader");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scrubber_repairs_segments_that_no_client_reads() {
    let mut cluster = sealed_cluster(100_000_000).await;
    let id = cluster.follower().await;
    let other = cluster.leader().await;
    let (files, good) = (files(&cluster, id), good(&cluster, other));
    // Before the start: the scrubber may begin with any segment, and rests for a day between two rounds.
    cluster.stop_and_release(id).await;
    let newest = files.len() - 1;
    flip(&files[newest], length(&files[newest]) / 2);
    cluster.start(id).await;
    wait_for_repair(&cluster, id, &files, &good).await;
    assert_eq!(repaired(&cluster, id), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn segments_damaged_on_every_node_are_all_repaired() {
    let mut cluster = sealed_cluster(100_000_000).await;
    let ids = cluster.ids();
    let good = good(&cluster, ids[0]);
    let all: Vec<Vec<PathBuf>> = ids.iter().map(|id| files(&cluster, *id)).collect();
    for id in &ids {
        cluster.stop(*id).await;
    }
    let mut damaged_count = [0; 3];
    for number in 0..SEGMENTS - 1 {
        // Each node has other damaged segments. One segment is damaged on every node, at different places.
        for (node, files) in all.iter().enumerate() {
            let everywhere = number == SEGMENTS - 2;
            if number % 3 == node || everywhere {
                let place = length(&files[number]) * (node + 2) / 7;
                flip(&files[number], place);
                damaged_count[node] += 1;
            }
        }
    }
    for id in &ids {
        cluster.start(*id).await;
    }
    for (id, files) in ids.iter().zip(&all) {
        wait_for_repair(&cluster, *id, files, &good).await;
    }
    for (id, damaged_count) in ids.iter().zip(damaged_count) {
        assert_eq!(repaired(&cluster, *id), damaged_count);
    }
    cluster.same_everywhere().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn segment_without_a_good_copy_is_left_unchanged() {
    let cluster = sealed_cluster(0).await;
    let ids = cluster.ids();
    let good = good(&cluster, ids[0]);
    let all: Vec<Vec<PathBuf>> = ids.iter().map(|id| files(&cluster, *id)).collect();
    let place = length(&all[0][1]) / 2;
    for files in &all {
        flip(&files[1], place);
    }
    let damaged = sha256(&all[0][1]);
    for id in &ids {
        cluster.node(*id).check(|_, _| {}).unwrap_err();
    }
    eventually("every node has tried to repair", async || {
        ids.iter().all(|id| failures(&cluster, *id) > 1)
    })
    .await;
    for (id, files) in ids.iter().zip(&all) {
        assert_eq!(sha256(&files[1]), damaged, "the damaged file is unchanged");
        cluster.node(*id).check(|_, _| {}).unwrap_err();
        assert_eq!(repaired(&cluster, *id), 0);
    }
    let statuses = cluster.node(ids[0]).components().members.cluster_status().await;
    for status in statuses {
        let said = status.status.unwrap();
        assert_eq!(said.mending_total, length(&all[0][1]) as u64);
        assert!(said.mending_done < said.mending_total);
    }
    // The ledger still accepts writes, and one good copy repairs all.
    let leader = cluster.leader().await;
    cluster.node(leader).append(put("still", "works")).await.unwrap();
    flip(&all[1][1], place);
    for (id, files) in ids.iter().zip(&all) {
        wait_for_repair(&cluster, *id, files, &good).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn peer_asked_for_a_damaged_segment_repairs_its_own() {
    let mut cluster = sealed_cluster(0).await;
    let leader = cluster.leader().await;
    let followers = cluster.all_but(leader);
    let (id, peer) = (followers[0], followers[1]);
    let good = good(&cluster, leader);
    let (own, theirs) = (files(&cluster, id), files(&cluster, peer));
    // Only the request for this segment can reveal the damage: the peer neither scrubs nor reads it.
    flip(&theirs[3], length(&theirs[3]) / 2);
    cluster.stop_and_release(id).await;
    fs::remove_file(&own[3]).unwrap();
    cluster.start(id).await;
    wait_for_repair(&cluster, id, &own, &good).await;
    // A node asks followers before the leader.
    wait_for_repair(&cluster, peer, &theirs, &good).await;
    assert_eq!(repaired(&cluster, id), 1);
    assert_eq!(repaired(&cluster, peer), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_segments_are_all_fetched_again() {
    let wanted = std::env::var("SCRIBE_REPAIR_BYTES");
    let full = wanted.is_ok();
    let wanted: u64 = wanted.map_or(2 << 20, |text| text.parse().unwrap());
    let mut cluster = TestCluster::with(3, |options| {
        // The test compares files, and a node compresses a segment some time after it is sealed.
        options.pack_files = Some(false);
        if full {
            options.segment_bytes_max = scribe_store::limits::SEGMENT_BYTES_MAX;
            options.segment_leaves_max = scribe_store::limits::SEGMENT_LEAVES_MAX;
        }
    })
    .await;
    let leader = cluster.leader().await;
    let sealed_bytes = |cluster: &TestCluster, id: u64| {
        let sealed = cluster.node(id).sealed_list();
        sealed.iter().map(|segment| segment.file_length).sum::<u64>()
    };
    let value = "x".repeat(2_000);
    let mut round = 0;
    while sealed_bytes(&cluster, leader) < wanted {
        let write = |n: usize| put(&format!("key {n}"), &format!("{round} {value}"));
        append_all(cluster.node(leader), (0..500).map(write)).await;
        round += 1;
    }
    let id = cluster.follower().await;
    eventually("the follower has sealed as much", async || sealed_bytes(&cluster, id) >= wanted)
        .await;
    // Segments may be sealed meanwhile. Read all three values at one moment.
    let (own, good, bytes) = loop {
        let bytes = sealed_bytes(&cluster, id);
        let found = (files(&cluster, id), good(&cluster, id), bytes);
        if sealed_bytes(&cluster, id) == bytes {
            break found;
        }
    };
    cluster.stop_and_release(id).await;
    for path in &own {
        fs::remove_file(path).unwrap();
    }
    let started = Instant::now();
    cluster.start(id).await;
    let stats = cluster.node(id).repair_stats();
    eventually_within(std::time::Duration::from_secs(600), "all is repaired", async || {
        stats.segments_repaired.load(Ordering::Acquire) == own.len() as u64
    })
    .await;
    let seconds = started.elapsed().as_secs_f64();
    println!(
        "{} segments, {bytes} bytes, repaired {seconds:.1} s after the start: {:.1} s for each GiB",
        own.len(),
        seconds * f64::from(1 << 30) / bytes as f64
    );
    assert_eq!(stats.repaired_bytes.load(Ordering::Relaxed), bytes);
    wait_for_repair(&cluster, id, &own, &good).await;
}
