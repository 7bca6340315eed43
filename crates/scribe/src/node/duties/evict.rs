//! Bounds the log on the disk: deletes segments that the archive holds, and fetches those again that are read often.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::archive::fetch::FetchError;
use crate::archive::progress::Archive;
use crate::archive::remote::Remote;
use crate::store::Store;
use crate::store::segment::format::SealedSegment;
use crate::world::blocking;

/// How often the size of the log is looked at.
const INTERVAL: Duration = Duration::from_secs(1);
/// Pause after the archive did not answer.
const PAUSE: Duration = Duration::from_secs(60);
/// How long a segment stays on the disk after its copy in the archive was found damaged. Others are evicted meanwhile.
const DAMAGED_PAUSE: Duration = Duration::from_secs(60 * 60);
/// A fetched segment needs room beside the newest two, which always stay. With less it would be evicted again at once.
const SEGMENTS_KEPT_MIN: u64 = 3;

pub(crate) async fn run(archive: Arc<Archive>, remote: Arc<Remote>, store: Store) {
    let mut damaged = BTreeMap::<u32, Instant>::new();
    loop {
        tokio::select! {
            () = tokio::time::sleep(INTERVAL) => {}
            () = remote.asked.notified() => {}
        }
        while let Some(number) = remote.next_wanted() {
            let length =
                store.log().sealed().get(number as usize).map_or(0, |segment| segment.file_length);
            if archive.options.keep_bytes.is_none_or(|keep| keep >= SEGMENTS_KEPT_MIN * length) {
                fetch(&remote, &store, number).await;
            }
        }
        // An archive that another copy has taken may be replaced by an empty one.
        let Some(keep_bytes) = archive.options.keep_bytes.filter(|_| !archive.is_taken()) else {
            continue;
        };
        damaged.retain(|_, found| found.elapsed() < DAMAGED_PAUSE);
        for segment in due(&store, &archive, keep_bytes, &damaged) {
            let number = segment.number;
            let remote = Arc::clone(&remote);
            let confirm = archive.background.run(async move { remote.confirm(&segment).await });
            // An error of the task means that the node stops.
            let Ok(confirmed) = confirm.await else { return };
            if let Err(error) = confirmed {
                tracing::error!(segment = number, %error, "a segment stays on the disk: the archive does not give it back");
                match error {
                    FetchError::Bucket(_) => tokio::time::sleep(PAUSE).await,
                    _ => drop(damaged.insert(number, Instant::now())),
                }
                break;
            }
            let store = store.clone();
            match blocking::io(move || store.log().evict(number)).await {
                Ok(()) => tracing::info!(segment = number, "segment evicted: it is in the archive"),
                Err(error) => tracing::error!(segment = number, %error, "cannot evict a segment"),
            }
        }
    }
}

/// The segments to evict, so that those left have at most `keep_bytes`.
fn due(
    store: &Store,
    archive: &Archive,
    keep_bytes: u64,
    damaged: &BTreeMap<u32, Instant>,
) -> Vec<SealedSegment> {
    let log = store.log();
    let sealed = log.sealed();
    let here = sealed.iter().filter(|segment| !log.is_evicted(segment.number));
    let mut bytes: u64 = here.map(|segment| segment.file_length).sum();
    let mut due = Vec::new();
    // Nearly always: then no segment is copied and sorted below.
    if bytes <= keep_bytes {
        return due;
    }
    let archived = archive.size();
    for segment in log.evictable() {
        if bytes <= keep_bytes {
            break;
        }
        if segment.footer.end_size <= archived && !damaged.contains_key(&segment.number) {
            bytes -= segment.file_length;
            due.push(segment);
        }
    }
    due
}

/// Fetches an evicted segment whole.
async fn fetch(remote: &Remote, store: &Store, number: u32) {
    let repairing = store.clone();
    let fetched = match blocking::io(move || repairing.repair(number)).await {
        Ok(repair) => remote.refill(repair).await.map_err(|error| error.to_string()),
        Err(error) => Err(error.to_string()),
    };
    match fetched {
        Ok(bytes) => tracing::info!(segment = number, bytes, "segment is back: it is read often"),
        // Its entries are still read from the archive.
        Err(error) => {
            tracing::warn!(segment = number, error, "an evicted segment cannot be fetched now")
        }
    }
}
