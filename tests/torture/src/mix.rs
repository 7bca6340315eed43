//! Sends the requests of [`scribe_oracle::mix`] to the nodes, each over a connection of its own.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use scribe_client::wire::EntryView;
use scribe_oracle::mix::{Ledger, Mix, Request, Response, Row};
use scribe_proof::VerifierKey;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::RwLock;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::load::Shared;
use crate::record::{kind_of, lock};
use crate::trouble::{Result, Trouble};

/// Pause between two new requests. None waits for another, so a leader that is cut off keeps getting its share.
const DRAW_EVERY: Duration = Duration::from_millis(25);
/// Longest wait for a response. It is longer than a slow commit.
const TIMEOUT: Duration = Duration::from_secs(6);
/// How long a client reads a watch, and how many bytes of it.
const WATCH: (Duration, u64) = (Duration::from_millis(400), 64 << 10);

#[derive(Debug, Default)]
pub struct MixedLoad {
    mix: Mutex<Mix>,
    ledger: Mutex<Ledger>,
    /// Each request on its way has a read lock.
    sending: RwLock<()>,
}

impl MixedLoad {
    /// Waits until no request is on its way. The load must be paused.
    pub async fn drain(&self) {
        drop(self.sending.write().await);
    }

    /// Keeps an entry of the ledger, if it is the next one.
    pub fn learn(&self, entry: &EntryView) {
        let mut ledger = lock(&self.ledger);
        if entry.index != ledger.size() {
            return;
        }
        ledger.push(Row {
            kind: kind_of(entry),
            key: entry.key.clone().unwrap_or_default(),
            timestamp_ms: entry.timestamp_ms,
            leaf_hash: entry.leaf_hash.into(),
            continues: entry.transaction.as_ref().is_some_and(|place| place.position > 0),
            value: entry.value.clone(),
            content_type: entry.content_type.clone().unwrap_or_default(),
            note: entry.metadata.get("note").cloned().unwrap_or_default(),
            // Torture erases nothing.
            erased_by: None,
            erases: None,
        });
    }

    /// Compares the responses since the last call with the ledger.
    pub fn check(&self, key: &VerifierKey) -> Result<()> {
        lock(&self.mix).check(&lock(&self.ledger), key).map_err(Trouble::Violation)
    }

    pub fn counts(&self) -> BTreeMap<String, u64> {
        lock(&self.mix).counts().clone()
    }
}

fn below(bound: u64) -> u64 {
    rand::random_range(0..bound)
}

/// Draws requests until its task is aborted.
pub async fn run(shared: Arc<Shared>) {
    let mut running = JoinSet::new();
    loop {
        sleep(DRAW_EVERY).await;
        while let Some(ended) = running.try_join_next() {
            if let Err(error) = ended {
                shared.record.violated(format!("a client of the mix has failed: {error}"));
            }
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let request = lock(&shared.mixed.mix).draw(&mut below, now.as_millis() as u64);
        running.spawn(converse(Arc::clone(&shared), request));
    }
}

/// Sends a request, and then its retries or next pages, each to any node.
async fn converse(shared: Arc<Shared>, request: Request) {
    let (mixed, mut next) = (&shared.mixed, Some(request));
    while let Some(request) = next {
        let sending = mixed.sending.read().await;
        if shared.is_paused() {
            return;
        }
        let urls = shared.urls();
        let url = &urls[below(urls.len() as u64) as usize];
        let sent = lock(&mixed.mix).send(request.clone(), url, shared.record.reached());
        let response = exchange(url, &request).await;
        next = lock(&mixed.mix).receive(sent, response, &mut below);
        drop(sending);
        sleep(Duration::from_millis(below(500))).await;
    }
}

async fn exchange(url: &str, request: &Request) -> Response {
    let (time_max, length_max) = if request.is_watch() { WATCH } else { (TIMEOUT, u64::MAX) };
    let mut bytes = Vec::new();
    let exchange = async {
        let mut stream = TcpStream::connect(url.trim_start_matches("http://")).await?;
        stream.write_all(&request.to_bytes(None)).await?;
        stream.take(length_max).read_to_end(&mut bytes).await
    };
    // After an error or a timeout, the response is what has come so far.
    drop(timeout(time_max, exchange).await);
    Response::parse(&bytes)
}
