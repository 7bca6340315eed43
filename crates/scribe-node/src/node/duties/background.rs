//! Small background tasks: watch the disk, start the scrubber, move the purge watermark.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::consensus::ConsensusNode;
use crate::limits;
use crate::node::stats::ScrubStats;
use crate::node::{Inner, Node};
use crate::sequencer::DiskRoom;
use crate::store::Store;
use crate::store::check::scrub::{ScrubOptions, Scrubbed, Scrubber};
use crate::store::segment::frame::LogId;

const DISK_WATCH_INTERVAL: Duration = Duration::from_millis(250);
const SEAL_WATCH_INTERVAL: Duration = Duration::from_secs(1);

/// Watches free space. Below the reserve, writes are refused until space returns.
pub(crate) fn watch_disk(store: Store, room: Arc<DiskRoom>) -> JoinHandle<()> {
    tokio::spawn(async move {
        let mut tick = tokio::time::interval(DISK_WATCH_INTERVAL);
        loop {
            tick.tick().await;
            let was_full = room.is_full();
            room.set_free(store.log().free_bytes());
            if room.is_full() != was_full {
                if room.is_full() {
                    let reason = room.refusal();
                    tracing::warn!(%reason, "this node refuses writes while it leads, until there is space again");
                } else {
                    tracing::info!("writes are accepted again: there is enough space");
                }
            }
        }
    })
}

/// The last write that the disk finished, and when.
#[derive(Debug)]
struct Progress {
    flushed: Option<LogId>,
    since: Instant,
}

impl Progress {
    /// Whether a frame waits for the disk, which has finished no write for too long.
    fn is_stalled(&mut self, last: Option<LogId>, flushed: Option<LogId>, now: Instant) -> bool {
        if last == flushed || flushed != self.flushed {
            *self = Self { flushed, since: now };
        }
        now - self.since >= Duration::from_millis(limits::DISK_STALL_MS)
    }
}

/// Hands leadership over while the disk finishes no write, because a leader with such a disk delays every write.
/// Until the disk works again, this node does not stand for election.
pub(crate) async fn watch_writes(inner: Weak<Inner>) {
    let mut progress = Progress { flushed: None, since: Instant::now() };
    loop {
        tokio::time::sleep(DISK_WATCH_INTERVAL).await;
        let Some(node) = Node::of(&inner) else { return };
        let log = node.inner.store.log();
        let stalled = progress.is_stalled(log.last(), log.flushed(), Instant::now());
        node.inner.consensus.stand_for_election(!stalled);
        if node.inner.disk_stalled.swap(stalled, Ordering::Relaxed) != stalled {
            if stalled {
                let seconds = limits::DISK_STALL_MS / 1_000;
                tracing::error!("the disk has finished no write for {seconds} s");
            } else {
                tracing::info!("the disk finishes writes again");
            }
        }
        if stalled {
            node.hand_over().await;
        }
    }
}

/// Starts the scrubber, which checks sealed segments so that damage is found before a client reads them.
pub(crate) fn start_scrubber(
    store: &Store,
    bytes_per_second: u64,
    stats: Arc<ScrubStats>,
) -> Option<Scrubber> {
    if bytes_per_second == 0 {
        return None;
    }
    let options = ScrubOptions { bytes_per_second, ..ScrubOptions::default() };
    let started = store.start_scrubber(options, move |scrubbed| match scrubbed {
        Scrubbed::Good { bytes, .. } => {
            stats.bytes.fetch_add(bytes, Ordering::Relaxed);
        }
        Scrubbed::Damaged { segment, damage } => {
            stats.damaged.fetch_add(1, Ordering::Relaxed);
            tracing::error!(segment, %damage, "the scrubber found a damaged segment");
        }
        Scrubbed::Unreadable { segment, error } => {
            stats.unreadable.fetch_add(1, Ordering::Relaxed);
            tracing::error!(segment, %error, "the scrubber cannot read a segment");
        }
    });
    match started {
        Ok(scrubber) => Some(scrubber),
        Err(error) => {
            tracing::warn!(%error, "cannot start the scrubber");
            None
        }
    }
}

/// Moves the purge watermark: followers get all but the newest sealed segments as files, not as log entries. The core
/// may delay a purge while it sends those entries, so its own watermark is compared each time.
pub(crate) fn follow_seals(store: Store, consensus: ConsensusNode) -> JoinHandle<()> {
    tokio::spawn(async move {
        let mut tick = tokio::time::interval(SEAL_WATCH_INTERVAL);
        let mut warned = 0;
        loop {
            tick.tick().await;
            if let Some(warning) = size_warning(store.log().sealed().len(), &mut warned) {
                tracing::warn!(hint = "begin another ledger: see docs/performance.md", "{warning}");
            }
            let Some(due) = store.log().purge_due() else {
                continue;
            };
            let purged = consensus.metrics().purged.map(|id| id.index);
            if purged < Some(due.index.0) && consensus.purge_log(due.index).await.is_err() {
                return;
            }
        }
    })
}

/// A warning for each percent that a ledger nears its largest size. `warned` is the percent of the last one.
fn size_warning(segments: usize, warned: &mut usize) -> Option<String> {
    let most = limits::SNAPSHOT_SEGMENTS_MAX;
    let percent = segments * 100 / most;
    (segments >= limits::SEGMENTS_WARNED && std::mem::replace(warned, percent) < percent).then(
        || format!("the ledger has {segments} segments; with more than {most}, no node can join"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warning_comes_at_half_of_the_largest_size_and_at_each_further_percent() {
        let mut warned = 0;
        let sizes = [99_999, 100_000, 101_999, 102_000];
        let warns = sizes.map(|segments| size_warning(segments, &mut warned).is_some());
        assert_eq!(warns, [false, true, false, true]);
    }

    #[test]
    fn disk_is_stalled_only_if_a_write_waits_and_none_finishes() {
        let began = Instant::now();
        let id = |index| Some(LogId::new(1, index));
        let mut progress = Progress { flushed: None, since: began };
        let mut stalled = |last, flushed, seconds| {
            let now = began + Duration::from_secs(seconds);
            progress.is_stalled(id(last), id(flushed), now)
        };
        // No write waits.
        assert!(!stalled(5, 5, 0));
        assert!(!stalled(5, 5, 100));
        // A slow disk finishes a write now and then.
        assert!(!stalled(7, 5, 104));
        assert!(!stalled(9, 6, 108));
        assert!(!stalled(9, 6, 112));
        assert!(stalled(20, 6, 113));
        assert!(!stalled(20, 20, 114));
    }
}
