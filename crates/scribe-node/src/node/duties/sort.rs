//! Keeps the sorted runs up with the ledger, so that no answer waits for a large merge.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;

use crate::store::Store;
use crate::store::order::Merge;
use crate::world::background::Background;
use crate::world::blocking;

/// Least time between two looks at a ledger that grows.
const LOOK_INTERVAL: Duration = Duration::from_millis(20);
const FAILURE_PAUSE: Duration = Duration::from_secs(60);

pub(crate) async fn run(store: Store, background: Arc<Background>) {
    // It fails only while the node stops.
    let _ = background.run(keep_up(store)).await;
}

async fn keep_up(store: Store) {
    let mut applied = store.watch_applied();
    let mut merges = FuturesUnordered::new();
    loop {
        let size = applied.borrow_and_update().tree_size;
        if store.sorter().is_behind(size) {
            let source = store.clone();
            match blocking::io(move || source.sorter().catch_up(size, &source)).await {
                Ok(found) => {
                    merges.extend(found.into_iter().map(|one| merge(store.clone(), one)));
                }
                Err(error) => {
                    report(&error);
                    tokio::time::sleep(FAILURE_PAUSE).await;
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

async fn merge(store: Store, merge: Merge) {
    let merged = blocking::io(move || {
        store.sorter().merge_ahead(&merge, &store).inspect_err(|error| {
            if error.kind() == io::ErrorKind::InvalidData {
                // Sorts again now, before a state needs the damaged run.
                store.forget_sorted();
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
