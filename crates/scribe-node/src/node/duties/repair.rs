//! Repairs damaged sealed segments, tree files and the key index while the node runs.
//!
//! One segment at a time. Tree files are rebuilt from good segments; damaged segments are fetched from other members, or
//! else from the archive. A failed repair is logged and retried. Until it succeeds, reads of damaged entries fail and all
//! others are served.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::Instant;

use crate::archive::remote::Remote;
use crate::backoff::Backoff;
use crate::consensus::ConsensusNode;
use crate::node::base::duty::{Duty, Step, Wake};
use crate::node::stats::RepairStats;
use crate::node::{Inner, Node};
use crate::store::{SegmentCondition, Store};
use crate::world::blocking;

pub(crate) async fn resync(inner: Weak<Inner>) {
    let Some(consensus) = inner.upgrade().map(|inner| inner.base.consensus.clone()) else {
        return;
    };
    consensus.resync().await;
}

#[derive(Default)]
pub(crate) struct RepairSegments {
    damaged: BTreeSet<u32>,
    /// Segments whose tree hashes are damaged.
    trees: BTreeSet<u32>,
}

impl Duty<Node> for RepairSegments {
    const NAME: &'static str = "repair";

    fn first(&self, node: &Node) -> Wake {
        if let Err(error) = node.base().store.suspect_half_repaired() {
            tracing::warn!(%error, "cannot list half-repaired segments");
        }
        Wake::now()
    }

    async fn step(&mut self, node: &Node) -> Step {
        let (RepairSegments { damaged, trees }, inner) = (&mut *self, &node.inner);
        let repairer = Repairer {
            store: inner.base.store.clone(),
            consensus: inner.base.consensus.clone(),
            archive: inner.archiving.remote(),
            stats: Arc::clone(&inner.repaired),
        };
        let (mut fetched, mut is_current) = (BTreeSet::new(), true);
        while let Some(number) = repairer.store.next_suspect() {
            if repairer.store.log().is_evicted(number) && fetched.insert(number) {
                is_current = is_current && node.inner.archiving.learn_erasures().await;
                repairer.fetch_evicted(number).await;
            }
            repairer.check(number, damaged, trees).await;
        }
        // Tries again to rebuild the tree files that a damaged segment has blocked.
        for number in std::mem::take(trees) {
            repairer.check(number, damaged, trees).await;
        }
        let mut has_repaired = false;
        for number in damaged.clone() {
            // The operator may have replaced the file.
            repairer.check(number, damaged, trees).await;
            if damaged.contains(&number) && repairer.repair(number, damaged).await {
                damaged.remove(&number);
                has_repaired = true;
                // Its tree hashes may be damaged, too.
                repairer.check(number, damaged, trees).await;
            }
        }
        if damaged.is_empty() {
            repairer.show(damaged, 0);
            if let Err(error) = blocking::io(move || repairer.store.remove_old_parts()).await {
                tracing::warn!(%error, "cannot remove the part files of repaired segments");
            }
        }
        match damaged.len() + trees.len() {
            0 => Ok(self.retry(node)),
            _ if has_repaired => Ok(Wake::after(Duration::from_secs(1)).or(self.retry(node))),
            left => Err(format!("{left} segments are not repaired yet").into()),
        }
    }

    fn retry(&self, node: &Node) -> Wake {
        Wake::once(node.base().store.suspects(), |waiting| !waiting.is_empty())
    }
}

/// Repairs the key index from the segments.
pub(crate) struct RepairIndex;

impl Duty<Node> for RepairIndex {
    const NAME: &'static str = "repair key index";
    /// Short, because the damaged segments may be repaired at any time.
    const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(4));

    async fn step(&mut self, node: &Node) -> Step {
        if node.index_is_damaged() {
            let store = node.base().store.clone();
            let segments = blocking::io(move || store.repair_index()).await?;
            node.inner.repaired.indexes_repaired.fetch_add(1, Ordering::Relaxed);
            tracing::info!(segments, "key index repaired");
        }
        Ok(Wake::once(node.base().store.index_trouble(), |trouble| *trouble))
    }

    fn log(error: &str) {
        tracing::error!(error, "cannot repair the key index now, will retry");
    }
}

struct Repairer {
    store: Store,
    consensus: ConsensusNode,
    archive: Option<Arc<Remote>>,
    stats: Arc<RepairStats>,
}

impl Repairer {
    /// An evicted segment is damaged only if the archive does not give it back. The check that follows reports that.
    async fn fetch_evicted(&self, number: u32) {
        let (Some(archive), store) = (&self.archive, self.store.clone()) else { return };
        // An erasure removes the part file of a segment that is not in doubt.
        store.suspect(number);
        if let Ok(repair) = blocking::io(move || store.repair(number)).await
            && let Err(error) = archive.refill(repair).await
        {
            tracing::error!(segment = number, %error, "the archive does not give an evicted segment back");
        }
    }

    /// Checks a segment. Notes in `damaged` and `trees` whether it or its tree hashes still need a repair.
    async fn check(&self, number: u32, damaged: &mut BTreeSet<u32>, trees: &mut BTreeSet<u32>) {
        let store = self.store.clone();
        match blocking::io(move || store.check_segment(number)).await {
            Ok(SegmentCondition::Sound) => {
                if damaged.remove(&number) {
                    tracing::info!(segment = number, "segment is good again");
                }
            }
            Ok(SegmentCondition::Tree(reason)) => {
                damaged.remove(&number);
                tracing::error!(segment = number, reason, "tree hashes damaged");
                if !self.rebuild_tree(number).await {
                    trees.insert(number);
                }
            }
            Ok(SegmentCondition::Segment(reason)) => {
                if damaged.insert(number) {
                    self.stats.segments_damaged.fetch_add(1, Ordering::Relaxed);
                    tracing::error!(segment = number, reason, "sealed segment damaged");
                }
            }
            Err(error) => {
                // Not known to be damaged. The next read that fails queues it again.
                tracing::error!(segment = number, %error, "cannot check a sealed segment");
            }
        }
        self.show(damaged, 0);
    }

    /// Rebuilds the tree hashes of a segment. Returns `false` if that fails now.
    async fn rebuild_tree(&self, number: u32) -> bool {
        let store = self.store.clone();
        match blocking::io(move || store.rebuild_tree(number)).await {
            Ok(segments) => {
                let stats = &self.stats.tree_segments_rebuilt;
                stats.fetch_add(u64::from(segments), Ordering::Relaxed);
                tracing::info!(segment = number, segments, "tree hashes rebuilt");
                true
            }
            Err(error) => {
                self.stats.failures.fetch_add(1, Ordering::Relaxed);
                // If another segment is damaged, the store has queued it for a check.
                tracing::error!(segment = number, %error, "cannot rebuild tree hashes now, will retry");
                false
            }
        }
    }

    /// Repairs a damaged segment. Returns `false` if that fails now.
    async fn repair(&self, number: u32, damaged: &BTreeSet<u32>) -> bool {
        let started = Instant::now();
        let store = self.store.clone();
        let repair = match blocking::io(move || store.repair(number)).await {
            Ok(repair) => repair,
            Err(error) => {
                self.stats.failures.fetch_add(1, Ordering::Relaxed);
                tracing::error!(segment = number, %error, "cannot begin the repair of a segment, will retry");
                return false;
            }
        };
        self.show(damaged, repair.have());
        let from_members =
            self.consensus.repair_segment(repair.clone(), |done| self.show(damaged, done));
        let repaired = match (from_members.await, &self.archive) {
            (Err(reasons), Some(archive)) => {
                archive.refill(repair).await.map_err(|error| format!("{reasons}; {error}"))
            }
            (repaired, _) => repaired,
        };
        match repaired {
            Ok(bytes) => {
                // In this order: a reader that sees the segment counted must also see its bytes counted.
                self.stats.repaired_bytes.fetch_add(bytes, Ordering::Relaxed);
                self.stats.segments_repaired.fetch_add(1, Ordering::Release);
                tracing::info!(
                    segment = number,
                    bytes,
                    seconds = started.elapsed().as_secs_f64(),
                    "segment repaired"
                );
                true
            }
            Err(reasons) => {
                self.stats.failures.fetch_add(1, Ordering::Relaxed);
                self.show(damaged, 0);
                tracing::error!(
                    segment = number,
                    reasons,
                    "cannot repair a damaged segment now, will retry: no good copy found"
                );
                false
            }
        }
    }

    /// Updates the progress: `done` bytes of the segment in repair.
    fn show(&self, damaged: &BTreeSet<u32>, done: u64) {
        let sealed = self.store.log().sealed_records();
        let lengths = damaged.iter().filter_map(|number| sealed.get(*number as usize));
        let total: u64 = lengths.map(|segment| segment.file_length).sum();
        self.stats.total_bytes.store(total, Ordering::Relaxed);
        self.stats.done_bytes.store(done.min(total), Ordering::Relaxed);
    }
}
