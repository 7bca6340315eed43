//! What all handlers share.

use std::net::IpAddr;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use http::HeaderMap;
use scribe_proof::index::{LeafIndex, TreeSize};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::budget::Budget;
use super::options::HttpOptions;
use super::rates::{Places, Rates};
use super::reply::error::ApiError;
use super::request::query::{At, Consistency, min_index};
use super::server::counters::HttpMetrics;
use crate::limits;
use crate::node::Node;
use crate::node::error::ReadError;

#[derive(Debug, Clone)]
pub(crate) struct App(pub(crate) Arc<AppInner>);

#[derive(Debug)]
pub(crate) struct AppInner {
    pub(crate) node: Node,
    pub(crate) options: HttpOptions,
    /// Memory for request bodies.
    pub(crate) budget: Budget,
    /// Memory for writes handed to the sequencer.
    pub(crate) writes: Budget,
    /// Memory for answers that clients have not read yet.
    pub(crate) answers: Budget,
    pub(crate) bulk_streams: Arc<Places>,
    /// Bytes of unread results, of all uploads.
    pub(crate) bulk_results: Arc<AtomicUsize>,
    pub(crate) bulk_room: Arc<Semaphore>,
    pub(crate) watchers: Arc<Places>,
    pub(crate) tile_readers: Semaphore,
    pub(crate) page_readers: Semaphore,
    /// Requests of each principal that has a limit.
    pub(crate) requests: Rates<u64>,
    /// Wrong tokens from each address.
    pub(crate) wrong_tokens: Rates<IpAddr>,
    /// Failed requests that were logged.
    pub(crate) failures: Rates<()>,
    pub(crate) stopping: CancellationToken,
    pub(crate) metrics: HttpMetrics,
}

impl App {
    /// Reads tiles, perhaps from disk. Few requests do this at once.
    pub(crate) async fn read_tiles<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        // The semaphore is never closed.
        let _reading = self.tile_readers.acquire().await;
        tokio::task::spawn_blocking(read).await.map_err(ApiError::task_failed)
    }

    /// Reads several values. Few requests do this at once, because each value may have megabytes.
    pub(crate) async fn read_page<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> Result<T, ApiError> + Send + 'static,
    ) -> Result<T, ApiError> {
        let _reading = self.page_readers.acquire().await;
        tokio::task::spawn_blocking(read).await.map_err(ApiError::task_failed)?
    }
}

impl Deref for App {
    type Target = AppInner;

    fn deref(&self) -> &AppInner {
        &self.0
    }
}

/// The tree size that a read sees: `at`, or the newest one for `consistency`. Waits for `Scribe-Min-Index`.
///
/// # Errors
/// `at` is beyond the ledger's end, no majority answers in time, or a header is malformed.
pub(crate) async fn read_size(
    app: &App,
    at: Option<At>,
    consistency: Consistency,
    fields: &HeaderMap,
) -> Result<TreeSize, ApiError> {
    if let Some(index) = min_index(fields)? {
        wait_applied(app, index).await?;
    }
    match at {
        None => newest(app, consistency).await,
        // What is applied here never changes: no majority is needed.
        Some(At::Size(size)) if size <= app.node.applied_size() => {
            whole_transactions(app, size).await
        }
        Some(At::Size(size)) => {
            let newest = newest(app, consistency).await?;
            if size > newest {
                return Err(ApiError::beyond(
                    &app.node,
                    format!("at is tree size {size}, the ledger has {newest} entries"),
                    newest,
                ));
            }
            whole_transactions(app, size).await
        }
        Some(At::Time { timestamp_ms }) => {
            if let Err(ahead_ms) = app.node.wait_time(timestamp_ms).await {
                return Err(ApiError::beyond(
                    &app.node,
                    format!(
                        "at is {timestamp_ms} ms after 1970, which is {ahead_ms} ms ahead of the ledger's time"
                    ),
                    app.node.applied_size(),
                ));
            }
            // Only now has the time passed, so the answer has all entries up to it.
            let newest = newest(app, consistency).await?;
            let node = app.node.clone();
            let read = move || Ok(node.size_at_time(timestamp_ms)?);
            Ok(app.read_page(read).await?.min(newest))
        }
    }
}

async fn wait_applied(app: &App, index: LeafIndex) -> Result<(), ApiError> {
    let wait = Duration::from_millis(limits::MIN_INDEX_WAIT_MS);
    match app.node.wait_size(index.tree_size(), wait).await {
        Err(ReadError::BeyondTree { size, .. }) => Err(ApiError::not_applied(index, size)),
        other => Ok(other?),
    }
}

async fn newest(app: &App, consistency: Consistency) -> Result<TreeSize, ApiError> {
    match consistency {
        Consistency::Linearizable => Ok(app.node.barrier().await?),
        Consistency::Stale => Ok(app.node.applied_size()),
    }
}

/// The largest size up to `size` that does not end inside a transaction.
async fn whole_transactions(app: &App, size: TreeSize) -> Result<TreeSize, ApiError> {
    let Some(last) = size.last_index() else {
        return Ok(size);
    };
    if size >= app.node.applied_size() {
        return Ok(size);
    }
    let Some(entry) = app.node.read_entry(last).await? else {
        return Ok(size);
    };
    let Ok(leaf) = scribe_proof::leaf::Leaf::parse(&entry.leaf) else {
        // A leaf of a later version: its transaction is unknown.
        return Ok(size);
    };
    if leaf.transaction_position + 1 < leaf.transaction_length {
        let within = u64::from(leaf.transaction_position) + 1;
        return Ok(TreeSize::new(size.get().saturating_sub(within)));
    }
    Ok(size)
}
