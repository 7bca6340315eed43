//! Keeps the sorted runs up with the ledger, so that no answer waits for a large merge, and no search for the archive.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use scribe_proof::index::{LeafIndex, TreeSize};

use super::Proofs;
use crate::backoff::Backoff;
use crate::limits;
use crate::publisher::sorting::Subject;
use crate::store::order::{Erasing, Leaves, Merge, Sorter, Superseded, TakeLeaf};
use crate::store::{Applied, Store};
use crate::world::blocking;
use tokio::sync::watch;

/// Least time between two looks at a ledger that grows.
const LOOK_INTERVAL: Duration = Duration::from_millis(20);
/// A question sorts at once, whatever the pause. An attempt may read much of the archive.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(10), Duration::from_secs(24 * 60 * 60));

/// What limits work that no client waits for.
#[derive(Clone)]
struct Unasked {
    store: Store,
    subject: Subject,
    /// Free disk space that it leaves.
    free_min: u64,
}

impl Unasked {
    fn run<T>(&self, work: impl FnOnce(&Sorter, &dyn Leaves) -> T) -> T {
        let Unasked { store, subject, .. } = self;
        subject.with_source(store, |source| {
            work(subject.sorter(store), &Limited { limits: self, source })
        })
    }
}

struct Limited<'a> {
    limits: &'a Unasked,
    source: &'a dyn Leaves,
}

impl Leaves for Limited<'_> {
    fn scan_leaves(&self, leaves: Range<u64>, take: TakeLeaf<'_>) -> io::Result<()> {
        self.source.scan_leaves(leaves, take)
    }

    fn scan_records(&self, leaves: Range<u64>, out: &mut Vec<u8>) -> io::Result<u64> {
        self.go_on()?;
        let Unasked { store, subject, .. } = self.limits;
        // Reading the archive costs money, and the last question may be years old.
        if subject.field.is_none()
            && subject.unused_for().is_none()
            && store.is_evicted(LeafIndex::new(leaves.start))
        {
            return Err(io::Error::other(
                "they are evicted, and no client has asked since the start",
            ));
        }
        self.source.scan_records(leaves, out)
    }

    fn evicted_record_bytes(&self, leaves: Range<u64>) -> u64 {
        self.source.evicted_record_bytes(leaves)
    }

    fn erasing(&self) -> Option<&dyn Erasing> {
        self.source.erasing()
    }

    fn go_on(&self) -> io::Result<()> {
        self.source.go_on()?;
        match self.limits.store.free_up_space(self.limits.free_min) {
            free if free < self.limits.free_min => Err(io::Error::other(format!(
                "{} bytes of the disk must stay free, found {free}",
                self.limits.free_min
            ))),
            _ => Ok(()),
        }
    }
}

/// Gives the space for a moment; `None` once the node has stopped.
pub(crate) type WeakProofs = Arc<dyn Fn() -> Option<Proofs> + Send + Sync>;

/// Keeps the keys up, and each field index from its declaration to its drop.
pub(crate) async fn run(proofs: WeakProofs) -> Option<()> {
    let store = proofs()?.base.store.clone();
    let mut applied = store.watch_applied();
    let mut duties = FuturesUnordered::new();
    duties.push(keep_up(Arc::clone(&proofs), store.clone(), proofs()?.base.sorting().keys.clone()));
    let mut newest = 0;
    loop {
        applied.mark_unchanged();
        let sorting = Arc::clone(proofs()?.base.sorting());
        // A search reports an entry that cannot be read.
        for subject in sorting.fields().await.unwrap_or_default() {
            let Some(index) = subject.field.as_ref().filter(|_| subject.id() > newest) else {
                continue;
            };
            // A build from the archive is left to `keep_up`, which tries again while the store is unreachable.
            if index.read_size().is_empty() && store.log().evicted_segments() == 0 {
                sorting.begin(&subject);
            }
            newest = subject.id();
            duties.push(keep_up(Arc::clone(&proofs), store.clone(), subject));
        }
        drop(sorting);
        proofs()?.close_old_states();
        tokio::select! {
            // First: a duty begins when it is polled.
            biased;
            Some(_) = duties.next() => {}
            () = grown(&mut applied) => {}
        }
    }
}

async fn grown(applied: &mut watch::Receiver<Applied>) {
    tokio::time::sleep(LOOK_INTERVAL).await;
    // The store keeps the sender.
    let _ = applied.changed().await;
}

async fn keep_up(proofs: WeakProofs, store: Store, subject: Subject) -> Option<()> {
    let mut applied = store.watch_applied();
    let mut merges = FuturesUnordered::new();
    let (mut backoff, mut next_try) = (BACKOFF, tokio::time::Instant::now());
    // Eviction waits until each field index has read a segment.
    let evicts =
        proofs()?.base.options.archive.as_ref().is_some_and(|archive| archive.keep_bytes.is_some());
    while !subject.is_dropped() {
        let size = applied.borrow_and_update().tree_size;
        let sorter = subject.sorter(&store);
        let is_due = subject.field.as_ref().is_some_and(|index| {
            let step = TreeSize::new(size.get() / limits::RUN_AHEAD_MIN * limits::RUN_AHEAD_MIN);
            let full = if evicts {
                store.open_segment_start().max(index.declared.tree_size())
            } else {
                step
            };
            sorter.sorted_size() < full.max(step).min(size)
        });
        if (is_due || sorter.is_behind(size)) && next_try <= tokio::time::Instant::now() {
            // More than the reserve, where writes are refused.
            let free_min = proofs()?.base.options.disk_reserve_bytes.saturating_mul(2);
            let unasked = Unasked { store: store.clone(), subject: subject.clone(), free_min };
            let work = unasked.clone();
            match blocking::io(move || work.run(|sorter, source| sorter.catch_up(size, source)))
                .await
            {
                Ok(found) => {
                    merges.extend(found.into_iter().map(|one| merge(unasked.clone(), one)));
                    proofs()?.close_old_states();
                    backoff.reset();
                }
                // The erase entry has made the ledger grow, so the next round follows.
                Err(error) if Superseded::is(&error) => {}
                Err(error) => {
                    report(&error);
                    next_try = tokio::time::Instant::now() + backoff.next_pause();
                }
            }
        }
        tokio::select! {
            // First: a merge begins when it is polled.
            biased;
            Some(()) = merges.next() => {}
            () = tokio::time::sleep_until(next_try), if next_try > tokio::time::Instant::now() => {}
            () = grown(&mut applied) => {}
        }
    }
    Some(())
}

async fn merge(unasked: Unasked, merge: Merge) {
    let merged = blocking::io(move || {
        unasked.run(|sorter, source| {
            sorter.merge_ahead(&merge, source).inspect_err(|error| {
                if error.kind() == io::ErrorKind::InvalidData {
                    // Sorts again now, before a state needs the damaged run.
                    sorter.forget();
                }
            })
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
