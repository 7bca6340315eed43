//! Keeps the sorted runs up with the ledger, so that no answer waits for a large merge.

use std::io;
use std::ops::Range;
use std::sync::Weak;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use scribe_proof::index::LeafIndex;

use crate::node::{Inner, Node};
use crate::store::Store;
use crate::store::order::{Leaves, Merge, TakeLeaf};
use crate::world::blocking;

/// Least time between two looks at a ledger that grows.
const LOOK_INTERVAL: Duration = Duration::from_millis(20);
/// First and longest pause after a failure. A question sorts at once, whatever the pause.
const FAILURE_PAUSES: (Duration, Duration) =
    (Duration::from_secs(10), Duration::from_secs(60 * 60));

/// The leaves, for work that no client waits for.
#[derive(Clone)]
struct Unasked {
    store: Store,
    /// Free disk space that it leaves.
    free_min: u64,
    /// Reading the archive costs money, and the last question may be years old.
    reads_archive: bool,
}

impl Leaves for Unasked {
    fn scan_leaves(&self, leaves: Range<u64>, take: TakeLeaf<'_>) -> io::Result<()> {
        self.go_on()?;
        if !self.reads_archive && self.store.is_evicted(LeafIndex::new(leaves.start)) {
            return Err(io::Error::other(
                "they are evicted, and no client has asked since the start",
            ));
        }
        self.store.scan_leaves(leaves, take)
    }

    fn go_on(&self) -> io::Result<()> {
        self.store.go_on()?;
        match self.store.log().free_bytes() {
            free if free < self.free_min => Err(io::Error::other(format!(
                "{} bytes of the disk must stay free, found {free}",
                self.free_min
            ))),
            _ => Ok(()),
        }
    }
}

pub(crate) async fn run(inner: Weak<Inner>) {
    let Some((store, background)) =
        inner.upgrade().map(|inner| (inner.store.clone(), inner.publisher.background()))
    else {
        return;
    };
    // It fails only while the node stops.
    let _ = background.run(keep_up(inner, store)).await;
}

async fn keep_up(inner: Weak<Inner>, store: Store) -> Option<()> {
    let mut applied = store.watch_applied();
    let mut merges = FuturesUnordered::new();
    let (mut pause, mut next_try) = (FAILURE_PAUSES.0, tokio::time::Instant::now());
    loop {
        let size = applied.borrow_and_update().tree_size;
        if store.sorter().is_behind(size) && next_try <= tokio::time::Instant::now() {
            let source = inner.upgrade().map(|inner| Unasked {
                store: store.clone(),
                // More than the reserve, where writes are refused.
                free_min: inner.options.disk_reserve_bytes.saturating_mul(2),
                reads_archive: inner.publisher.has_sorted(),
            })?;
            let leaves = source.clone();
            match blocking::io(move || leaves.store.sorter().catch_up(size, &leaves)).await {
                Ok(found) => {
                    merges.extend(found.into_iter().map(|one| merge(source.clone(), one)));
                    Node::of(&inner)?.close_old_state();
                    pause = FAILURE_PAUSES.0;
                }
                Err(error) => {
                    report(&error);
                    next_try = tokio::time::Instant::now() + pause;
                    pause = (pause * 2).min(FAILURE_PAUSES.1);
                }
            }
        }
        let grown = async {
            tokio::time::sleep(LOOK_INTERVAL).await;
            // The store keeps the sender.
            let _ = applied.changed().await;
        };
        tokio::select! {
            // First: a merge begins when it is polled.
            biased;
            Some(()) = merges.next() => {}
            () = grown => {}
        }
    }
}

async fn merge(source: Unasked, merge: Merge) {
    let merged = blocking::io(move || {
        source.store.sorter().merge_ahead(&merge, &source).inspect_err(|error| {
            if error.kind() == io::ErrorKind::InvalidData {
                // Sorts again now, before a state needs the damaged run.
                source.store.forget_sorted();
            }
        })
    });
    if let Err(error) = merged.await {
        report(&error);
    }
}

fn report(error: &io::Error) {
    if error.kind() != io::ErrorKind::Interrupted {
        tracing::warn!(%error, "cannot sort entries ahead of need: the next answer may be slow");
    }
}
