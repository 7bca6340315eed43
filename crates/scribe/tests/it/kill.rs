//! `kill -9` at random moments under load, on the real binary. `SCRIBE_KILL_ROUNDS` sets the rounds.
//!
//! The page cache survives a kill, so this finds no missing sync: [`crate::crash`] does.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rand::RngExt;
use scribe_client::{Client, RetryPolicy};
use scribe_scale::scaled;

use crate::processes::{command, ok};

const WRITERS: usize = 64;

struct Server {
    process: scribe_rig::Server,
    url: String,
    started_in: Duration,
}

impl Server {
    fn start(directory: &Path) -> Self {
        let started = Instant::now();
        let serve =
            ["serve", "--http-addr", "127.0.0.1:0", "--data-dir", "data", "--key-dir", "keys"];
        let mut process = scribe_rig::Server::new(directory.join("said"));
        process.start_as_typed(&mut command(directory, &serve)).unwrap();
        let url = process.greeting("URL").unwrap();
        Self { process, url, started_in: started.elapsed() }
    }
}

/// Leaf hashes of acknowledged writes, by index.
type Acknowledged = Arc<Mutex<BTreeMap<u64, String>>>;

fn client(url: &str) -> Client {
    // The client gives up soon after a kill. Its unanswered write has an unknown outcome.
    let retry = RetryPolicy { deadline: Duration::from_millis(500), ..RetryPolicy::default() };
    Client::builder(url).retry(retry).build().unwrap()
}

async fn write_until_killed(url: String, round: usize, writer: usize, acknowledged: Acknowledged) {
    let client = client(&url);
    for n in 0.. {
        let key = format!("writer {writer}/{}", n % 100);
        let value = format!("round {round} write {n} {}", "x".repeat(n % 300));
        match client.put(&key, value).send().await {
            Ok(appended) => {
                let before =
                    acknowledged.lock().insert(appended.index, appended.leaf_hash.to_string());
                assert_eq!(before, None, "index {} was given twice", appended.index);
            }
            Err(_) => return,
        }
    }
}

/// Checks that the ledger has every acknowledged write from `from` on, unchanged. Returns the tree size.
async fn verify(url: &str, from: u64, acknowledged: &Acknowledged) -> u64 {
    let client = client(url);
    let expected = acknowledged.lock().clone();
    let mut next = from;
    let mut found = 0;
    loop {
        let page = client.entries(next).limit(1_000).send().await.unwrap();
        if page.entries.is_empty() {
            break;
        }
        for entry in page.entries {
            assert_eq!(entry.index, next, "leaf indexes are contiguous");
            if let Some(leaf_hash) = expected.get(&next) {
                assert_eq!(
                    &entry.leaf_hash.to_string(),
                    leaf_hash,
                    "acknowledged write {next} was changed"
                );
                found += 1;
            }
            next += 1;
        }
    }
    assert_eq!(
        found,
        expected.range(from..).count(),
        "acknowledged writes are missing; the ledger ends at {next}"
    );
    next
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kill_9_loses_no_acknowledged_write() {
    let rounds: usize =
        std::env::var("SCRIBE_KILL_ROUNDS").map_or(scaled(2, 5), |text| text.parse().unwrap());
    let directory = tempfile::tempdir().unwrap();
    let acknowledged = Acknowledged::default();
    let mut verified = 0;
    let mut server = Server::start(directory.path());
    let mut starts = Vec::new();
    for round in 0..rounds {
        let before = acknowledged.lock().len();
        let writers: Vec<_> = (0..WRITERS)
            .map(|writer| {
                let acknowledged = Arc::clone(&acknowledged);
                tokio::spawn(write_until_killed(server.url.clone(), round, writer, acknowledged))
            })
            .collect();
        let has_begun = async || acknowledged.lock().len() > before;
        crate::test_cluster::eventually("a write is acknowledged", has_begun).await;
        // The random moment is the test: from the first write to sealing and publishing.
        let moment = Duration::from_millis(rand::rng().random_range(1..700));
        tokio::time::sleep(moment).await;
        server.process.kill();
        for writer in writers {
            writer.await.unwrap();
        }
        ok(&mut command(directory.path(), &["repair", "--check", "--data-dir", "data"]));
        server = Server::start(directory.path());
        starts.push(server.started_in);
        let size = verify(&server.url, verified, &acknowledged).await;
        let added = acknowledged.lock().len() - before;
        println!(
            "round {round}: killed after {moment:?}, {added} acknowledged, ledger {size}, started in {:?}",
            server.started_in
        );
        verified = size;
    }
    let total = verify(&server.url, 0, &acknowledged).await;
    starts.sort();
    println!(
        "{rounds} rounds, {} acknowledged, all present in a ledger of {total}; start p50 {:?}, max {:?}",
        acknowledged.lock().len(),
        starts[starts.len() / 2],
        starts[starts.len() - 1]
    );
    assert!(!acknowledged.lock().is_empty(), "the load must have been acknowledged something");
}
