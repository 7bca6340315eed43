//! Small background tasks: watch the disk, start the scrubber, move the purge watermark.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;

use crate::limits;
use crate::node::Node;
use crate::node::base::duty::{Duty, Step, Wake};
use crate::node::stats::ScrubStats;
use crate::store::Store;
use crate::store::check::scrub::{ScrubOptions, Scrubbed, Scrubber};
use crate::store::segment::frame::LogId;

const DISK_WATCH_INTERVAL: Duration = Duration::from_millis(250);
/// A leader that has sent so many bytes makes progress with a long entry. Heartbeats need minutes for that.
const PROGRESS_BYTES: u64 = 256 * 1_024;
const SEAL_WATCH_INTERVAL: Duration = Duration::from_secs(1);

/// Watches free space. Below the reserve, writes are refused until space returns. Without its directory, the node stops.
pub(crate) struct WatchSpace;

impl Duty<Node> for WatchSpace {
    const NAME: &'static str = "free space";

    async fn step(&mut self, node: &Node) -> Step {
        let base = node.base();
        if base.store.is_directory_gone() {
            base.tasks.stop_node(format!(
                "the data directory `{}` was removed, emptied or moved while the node ran",
                base.options.data_dir.display()
            ));
            return Ok(Wake::never());
        }
        let space = &node.inner.disk_space;
        let was_full = space.is_full();
        space.set_free(node.free_bytes());
        if space.is_full() && !was_full {
            let reason = space.refusal();
            tracing::warn!(%reason, "this node refuses writes while it leads, until there is space again");
        } else if was_full && !space.is_full() {
            tracing::info!("writes are accepted again: there is enough space");
        }
        Ok(Wake::after(DISK_WATCH_INTERVAL))
    }
}

/// As leader, asks the voters for their free space. A follower takes every entry until its disk refuses, and then stops.
pub(crate) struct WatchVotersSpace;

impl Duty<Node> for WatchVotersSpace {
    const NAME: &'static str = "free space of the voters";

    async fn step(&mut self, node: &Node) -> Step {
        let full = match node.base().leading_term() {
            Some(_) => node.inner.members.voters_without_space().await,
            None => Vec::new(),
        };
        if node.inner.disk_space.set_full_voters(&full) && !full.is_empty() {
            tracing::warn!(voters = ?full, "writes are refused until a majority has disk space again");
        }
        Ok(node.base().new_leadership().or(Wake::after(2 * DISK_WATCH_INTERVAL)))
    }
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

/// Notices that the disk finishes no write. Until it works again, this node does not stand for election.
pub(crate) struct WatchWrites(Progress);

impl WatchWrites {
    pub(crate) fn new() -> Self {
        Self(Progress { flushed: None, since: Instant::now() })
    }
}

impl Duty<Node> for WatchWrites {
    const NAME: &'static str = "watch writes";

    fn first(&self, _: &Node) -> Wake {
        Wake::after(DISK_WATCH_INTERVAL)
    }

    async fn step(&mut self, node: &Node) -> Step {
        let log = node.base().store.log();
        let stalled = self.0.is_stalled(log.last(), log.flushed(), Instant::now());
        node.base().consensus.stand_for_election(!stalled);
        if node.inner.is_disk_stalled.swap(stalled, Ordering::Relaxed) != stalled {
            if stalled {
                let seconds = limits::DISK_STALL_MS / 1_000;
                tracing::error!("the disk has finished no write for {seconds} s");
            } else {
                tracing::info!("the disk finishes writes again");
            }
        }
        Ok(Wake::after(DISK_WATCH_INTERVAL))
    }
}

/// Notices entries that wait without progress. Links that pass heartbeats may still drop long packets.
pub(crate) struct WatchReplication {
    /// The log index and the bytes sent at the last progress.
    mark: (u64, u64),
    since: Instant,
}

impl WatchReplication {
    pub(crate) fn new() -> Self {
        Self { mark: (0, 0), since: Instant::now() }
    }
}

impl Duty<Node> for WatchReplication {
    const NAME: &'static str = "watch replication";

    async fn step(&mut self, node: &Node) -> Step {
        let consensus = &node.base().consensus;
        let (metrics, peers) = (consensus.core_metrics(), consensus.peer_stats());
        let [committed, applied] =
            [metrics.local_committed, metrics.last_applied].map(|id| id.map_or(0, |id| id.index));
        let (waits, mark) = if consensus.is_leader() {
            let sent = peers.iter().map(|peer| peer.bytes_sent).sum();
            (metrics.last_log_index > Some(committed), (committed, sent))
        } else {
            (consensus.lag().0 > 0, (applied, 0))
        };
        if !waits || mark.0 != self.mark.0 || mark.1.abs_diff(self.mark.1) >= PROGRESS_BYTES {
            *self = Self { mark, since: Instant::now() };
        }
        *node.inner.stalled_for.lock() = self.since.elapsed();
        Ok(Wake::after(DISK_WATCH_INTERVAL))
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
pub(crate) struct Purge;

impl Duty<Node> for Purge {
    const NAME: &'static str = "purge";

    async fn step(&mut self, node: &Node) -> Step {
        let (log, consensus) = (node.base().store.log(), &node.base().consensus);
        if let Some(due) = log.purge_due()
            && consensus.core_metrics().purged.map(|id| id.index) < Some(due.index.0)
            && consensus.purge_log(due.index).await.is_err()
        {
            // The Raft core has stopped.
            return Ok(Wake::never());
        }
        Ok(Wake::after(SEAL_WATCH_INTERVAL))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
