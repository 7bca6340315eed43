//! What all handlers share.

use std::net::IpAddr;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use http::HeaderMap;
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_store::archive::local_reads::without_archive;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::log_limit::LogLimit;
use super::options::HttpOptions;
use super::rates::{Places, Rates, Turns};
use super::reply::error::ApiError;
use super::request::query::{At, Consistency, min_index};
use super::server::counters::HttpMetrics;
use crate::limits;
use crate::node::Node;
use crate::node::base::budget::Budget;
use crate::node::error::ReadError;
use crate::world::blocking;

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
    pub(crate) bulk_permits: Arc<Semaphore>,
    pub(crate) watchers: Arc<Places>,
    pub(crate) tile_readers: Semaphore,
    pub(crate) page_readers: Semaphore,
    pub(crate) evicted_page_readers: Semaphore,
    /// Pages of queries.
    pub(crate) scans: Turns,
    /// Parts of signed results.
    pub(crate) signed_parts: Turns,
    /// Requests of each principal that has a limit, and of each of its customers.
    pub(crate) requests: Rates<(u64, Option<u64>)>,
    /// Wrong tokens from each address.
    pub(crate) wrong_tokens: Rates<IpAddr>,
    pub(crate) log_limit: LogLimit,
    pub(crate) stopping: CancellationToken,
    pub(crate) metrics: HttpMetrics,
}

impl App {
    /// Counts a token that this node cannot admit by itself. Each costs a question to the leader.
    ///
    /// # Errors
    /// 429 if the address has sent too many.
    pub(crate) fn count_wrong_token(&self, peer: IpAddr) -> Result<(), ApiError> {
        let taken = self.wrong_tokens.take(peer, limits::WRONG_TOKENS_PER_SECOND);
        taken.map_err(|retry_after_ms| {
            ApiError::rate_limited("too many wrong tokens come from this address", retry_after_ms)
        })
    }

    /// A read replica that could not look at its archive in time cannot tell damage from an erasure.
    pub(crate) fn unless_replica(&self, damage: ApiError) -> ApiError {
        if !self.node.base().is_read_replica() {
            return damage;
        }
        ApiError::unavailable(format!(
            "this read replica cannot read the newest part of its archive now, which may have an erasure that explains this: {}",
            damage.into_problem().detail
        ))
    }

    /// Reads tiles, perhaps from disk. Few requests do this at once.
    pub(crate) async fn read_tiles<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        // The semaphore is never closed.
        let _reading = self.tile_readers.acquire().await;
        Ok(blocking::run(read).await?)
    }

    /// Reads several values. Few requests do this at once, because each value may have megabytes.
    ///
    /// A read that needs the archive begins again among its kind. So a store that hangs holds up no other read.
    pub(crate) async fn read_page<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> Result<T, ApiError> + Clone + Send + 'static,
    ) -> Result<T, ApiError> {
        if self.node.components().archiving.evicted().is_none() {
            return self.make_page(read).await;
        }
        let first = read.clone();
        if let Some(found) = self.make_page(move || without_archive(first).transpose()).await? {
            return Ok(found);
        }
        let _reading = self.evicted_page_readers.acquire().await;
        blocking::run(read).await?
    }

    /// As [`App::read_page`], for work that needs no archive.
    pub(crate) async fn make_page<T: Send + 'static>(
        &self,
        make: impl FnOnce() -> Result<T, ApiError> + Send + 'static,
    ) -> Result<T, ApiError> {
        let _reading = self.page_readers.acquire().await;
        blocking::run(make).await?
    }
}

impl Deref for App {
    type Target = AppInner;

    fn deref(&self) -> &AppInner {
        &self.0
    }
}

/// Evaluates a read, and if it finds damage, once more after a catch-up. A node may have fetched a segment with erased
/// values, and not yet have applied the entry that erases them.
macro_rules! caught_up {
    ($app:expr, $read:expr) => {{
        let mut is_first = true;
        loop {
            let read: Result<_, ApiError> = $read;
            let is_damaged = matches!(&read, Err(error) if error.is_damage());
            if !(is_damaged && std::mem::take(&mut is_first)) {
                break read;
            }
            let archiving = &$app.node.components().archiving;
            if !Box::pin(archiving.learn_erasures()).await {
                break read.map_err(|damage| $app.unless_replica(damage));
            }
        }
    }};
}
pub(crate) use caught_up;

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
    wait_min_index(app, fields).await?;
    let size = app.node.components().reading.read_size(at, consistency).await;
    size.map_err(|error| refusal_of_size(app, error))
}

/// For an error in finding the size that a read sees.
pub(crate) fn refusal_of_size(app: &App, error: ReadError) -> ApiError {
    match error {
        ReadError::BeyondTree { asked, size } => {
            ApiError::beyond_end(&app.node, format!("at is tree size {asked}"), size)
        }
        ReadError::Invalid(detail) => {
            ApiError::beyond(&app.node, detail, app.node.base().applied_size())
        }
        other => other.into(),
    }
}

pub(crate) async fn wait_min_index(app: &App, fields: &HeaderMap) -> Result<(), ApiError> {
    match min_index(fields)? {
        Some(index) => wait_applied(app, index).await,
        None => Ok(()),
    }
}

pub(crate) async fn wait_applied(app: &App, index: LeafIndex) -> Result<(), ApiError> {
    let wait = Duration::from_millis(limits::MIN_INDEX_WAIT_MS);
    match app.node.base().wait_size(index.tree_size(), wait).await {
        Err(ReadError::BeyondTree { size, .. }) => Err(ApiError::not_applied(index, size)),
        other => Ok(other?),
    }
}
