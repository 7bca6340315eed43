//! `GET /v1/watch`: sends entries as server-sent events while they are appended.
//!
//! An event's id is the leaf index and the beginning of the leaf hash. A client that reconnects with `Last-Event-ID`
//! gets every entry once, or an error if the ledger has another entry there: it may have been restored. The stream
//! reads the ledger as fast as its client reads the stream: a slow client costs one page in memory.

mod filter;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Request, State};
use bytes::Bytes;
use http::header::{CACHE_CONTROL, CONNECTION, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, Response};
use scribe_client::code::ErrorCode;
use scribe_client::wire::{
    EVENT_ENTRY, EVENT_ERASED, EVENT_ERASURE, EVENT_ERROR, EVENT_PROGRESS, WatchProgress,
};
use scribe_proof::index::{LeafIndex, TreeSize};
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

use self::filter::Filter;
use super::convert::{self, View};
use super::erasures;
use crate::http::app::{App, caught_up};
use crate::http::patience::Watch;
use crate::http::rates::Place;
use crate::http::reply::body::{ReplyBody, hold};
use crate::http::reply::error::{ApiError, Reply};
use crate::http::reply::headers;
use crate::http::request::body::within;
use crate::http::request::caller::Caller;
use crate::http::request::query::{self, Query};
use crate::ledger::erasures::compact::CompactErasures as _;
use crate::limits;
use crate::node::api::watching::WatchPages;
use crate::node::base::budget::{Permits, Portion};
use crate::node::{Applied, Entry, Purpose};

/// After this silence a comment keeps proxies from closing the connection, and detects a client that is gone.
const HEARTBEAT: Duration = Duration::from_secs(15);
/// Shortest time between two progress events of a filtered watch, except for the one that ends its backlog.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) async fn watch(State(app): State<App>, caller: Caller, request: Request) -> Reply {
    let query = Query::of(&request)?;
    let filter = Filter::of(&query, &caller)?;
    app.node.connected().map_err(ApiError::unavailable)?;
    let last = last_event_id(request.headers())?;
    let from = match &last {
        // A browser reconnects to the same URL: the last id it saw counts, not `from`.
        Some(last) => Some(last.index.next()),
        None => query.number("from")?.map(LeafIndex::new),
    };
    let is_from_now = from.is_none();
    let from = match from {
        None => app.node.base().barrier().await?.next_index(),
        Some(from) if from.get() <= app.node.base().applied_size().get() => from,
        Some(from) => {
            let newest = app.node.base().barrier().await?;
            if from.get() > newest.get() {
                return Err(ApiError::beyond_end(&app.node, format!("from is {from}"), newest));
            }
            from
        }
    };
    if let Some(last) = last {
        last.check(&app).await?;
    }
    let connection = request.extensions().get::<Arc<Watch>>().cloned();
    let Some(place) = app.watchers.take(caller.claimant()) else {
        return Err(ApiError::overloaded(
            format!("{} watches may run, half of them for one principal", limits::WATCHERS_MAX),
            1_000,
        ));
    };
    app.metrics.watchers.fetch_add(1, Relaxed);
    let backlog_end = app.node.base().applied_size();
    let watcher = Watcher {
        applied: app.node.watch_applied(),
        caller,
        app,
        connection,
        next: from,
        last: None,
        told: from,
        pages: WatchPages::new(filter.keys()),
        filter,
        backlog_end,
        unpaid: 0,
        last_event: Instant::now(),
        opening: Some(opening(from, is_from_now)),
        ended: false,
        page: Arc::new(Semaphore::new(1)),
        _place: place,
    };
    let stream = futures::stream::unfold(watcher, Watcher::next);
    let mut reply = Response::new(ReplyBody::streamed(Body::from_stream(stream)));
    let fields = reply.headers_mut();
    fields.insert(CONTENT_TYPE, headers::EVENT_STREAM);
    fields.insert(CACHE_CONTROL, headers::NO_STORE);
    fields.insert(headers::X_CONTENT_TYPE_OPTIONS, headers::NOSNIFF);
    // nginx would keep the events until its buffer is full.
    fields.insert(headers::X_ACCEL_BUFFERING, HeaderValue::from_static("no"));
    // Clients that read the socket directly see the end of the stream, too.
    fields.insert(CONNECTION, HeaderValue::from_static("close"));
    Ok(reply)
}

/// The browser's pause before it reconnects. A watch from now also gets an id: without one, it would begin at a later "now".
fn opening(from: LeafIndex, is_from_now: bool) -> String {
    match from.get().checked_sub(1).filter(|_| is_from_now) {
        // Some libraries keep an id only with data. Without a colon, scripts that look for `data:` skip the line.
        Some(last) => format!("retry: 1000\nid: {last}\nevent: start\ndata\n\n"),
        None => "retry: 1000\n\n".to_owned(),
    }
}

/// An entry and its identity: another ledger may have another entry at this index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct EventId {
    index: LeafIndex,
    /// The first bytes of the leaf hash; older ids have none.
    leaf: Option<[u8; 8]>,
}

impl EventId {
    fn of(entry: &Entry) -> EventId {
        EventId { index: entry.index, leaf: entry.leaf_hash().0.first_chunk().copied() }
    }

    fn parse(text: &str) -> Result<EventId, ApiError> {
        let (index, leaf) = match text.split_once('-') {
            Some((index, leaf)) => (index, Some(leaf)),
            None => (text, None),
        };
        let index = LeafIndex::new(query::parse_number("Last-Event-ID", index)?);
        let leaf = leaf.map(|leaf| match leaf.len() {
            16 => u64::from_str_radix(leaf, 16).ok(),
            _ => None,
        });
        match leaf {
            Some(None) => Err(ApiError::invalid_argument(format!(
                "Last-Event-ID is {text:?}, allowed is the id of an event"
            ))),
            leaf => Ok(EventId { index, leaf: leaf.flatten().map(u64::to_be_bytes) }),
        }
    }

    /// Checks that this ledger has the entry.
    async fn check(self, app: &App) -> Result<(), ApiError> {
        match caught_up!(app, app.node.base().read_entry(self.index).await.map_err(Into::into))? {
            Some(entry) if self.leaf.is_some() && EventId::of(&entry) != self => {
                Err(ApiError::new(
                    ErrorCode::ConditionFailed,
                    format!(
                        "Last-Event-ID names an entry that this ledger does not have: it has another one at index {}",
                        self.index
                    ),
                )
                .hint("the ledger was restored from an older copy, or is another one: begin again with ?from="))
            }
            _ => Ok(()),
        }
    }

    fn write(self, text: &mut Vec<u8>) {
        convert::write_number(text, self.index.get());
        if let Some(leaf) = self.leaf {
            text.extend_from_slice(format!("-{:016x}", u64::from_be_bytes(leaf)).as_bytes());
        }
    }
}

fn last_event_id(fields: &HeaderMap) -> Result<Option<EventId>, ApiError> {
    match fields.get(headers::LAST_EVENT_ID) {
        None => Ok(None),
        // A browser that has seen no event sends an empty id.
        Some(value) if value.is_empty() => Ok(None),
        Some(value) => EventId::parse(value.to_str().unwrap_or("?")).map(Some),
    }
}

struct Watcher {
    app: App,
    caller: Caller,
    applied: watch::Receiver<Applied>,
    connection: Option<Arc<Watch>>,
    /// The next entry to read.
    next: LeafIndex,
    /// The last entry read.
    last: Option<EventId>,
    /// The client knows that all entries below were read.
    told: LeafIndex,
    filter: Filter,
    pages: WatchPages,
    /// The entries below this size were there when the watch began.
    backlog_end: TreeSize,
    /// How much of them was read and not yet counted as a request, in bytes.
    unpaid: usize,
    last_event: Instant,
    /// The first piece, until it is sent. It also sends the reply's head.
    opening: Option<String>,
    ended: bool,
    /// Held by a page until it is written to the connection: otherwise hyper would ask for more and keep it.
    page: Arc<Semaphore>,
    _place: Place,
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.app.metrics.watchers.fetch_sub(1, Relaxed);
    }
}

impl Watcher {
    async fn next(mut self) -> Option<(Result<Bytes, std::io::Error>, Watcher)> {
        let (text, share) = self.text().await?;
        // Without spare capacity, because a slow client keeps the whole allocation.
        Some((Ok(hold(Bytes::from(text.into_boxed_slice()), share)), self))
    }

    /// The next piece of the stream; `None` at its end.
    async fn text(&mut self) -> Option<(Vec<u8>, Portion)> {
        if self.ended {
            return None;
        }
        if let Some(opening) = self.opening.take() {
            return Some((opening.into_bytes(), None));
        }
        loop {
            if self.app.stopping.is_cancelled() {
                return None;
            }
            let size = self.applied.borrow_and_update().tree_size;
            if size.contains(self.next) {
                if let Some(wait) = self.pay() {
                    tokio::select! {
                        () = tokio::time::sleep(wait) => continue,
                        () = self.app.stopping.cancelled() => return None,
                    }
                }
                // The rules are those of `size` or later, so nothing behind a revocation is sent.
                if let Err(error) = self.caller.check_again(&self.app, Purpose::Other).await {
                    return Some((self.end(error), None));
                }
                let written = tokio::select! {
                    written = Arc::clone(&self.page).acquire_owned() => written.ok(),
                    () = self.app.stopping.cancelled() => return None,
                };
                match self.page(size).await {
                    Ok((text, _)) if text.is_empty() => continue,
                    Ok((text, share)) => {
                        self.last_event = Instant::now();
                        if let Some(connection) = &self.connection {
                            connection.sends_large(share.is_some());
                        }
                        return Some((
                            text,
                            share.or(written.map(|page| Permits::new(page, None))),
                        ));
                    }
                    Err(error) => return Some((self.end(error), None)),
                }
            }
            let owes_progress = self.told < self.next;
            let patience = if owes_progress { PROGRESS_INTERVAL } else { HEARTBEAT };
            tokio::select! {
                changed = self.applied.changed() => if changed.is_err() {
                    return None;
                },
                () = self.app.stopping.cancelled() => return None,
                () = tokio::time::sleep_until(self.last_event + patience) => {
                    // Perhaps nothing happens, or this node is cut off from the others.
                    if let Err(reason) = self.app.node.connected() {
                        return Some((self.end(ApiError::unavailable(reason)), None));
                    }
                    if let Err(error) = self.caller.check_again(&self.app, Purpose::Other).await {
                        return Some((self.end(error), None));
                    }
                    self.last_event = Instant::now();
                    let mut text = Vec::new();
                    if owes_progress {
                        self.write_progress(&mut text);
                    } else {
                        text.extend_from_slice(b": heartbeat\n\n");
                    }
                    return Some((text, None));
                }
            }
        }
    }

    /// Counts old entries against the principal's requests, as pages of `GET /v1/entries` would count. Returns how long
    /// the watch must wait.
    fn pay(&mut self) -> Option<Duration> {
        if self.unpaid < limits::PAGE_BYTES_MAX {
            return None;
        }
        let wait_ms = self.caller.count_request(&self.app).err();
        if wait_ms.is_none() {
            self.unpaid -= limits::PAGE_BYTES_MAX;
        }
        wait_ms.map(Duration::from_millis)
    }

    /// The last event, with the reason for the end.
    fn end(&mut self, error: ApiError) -> Vec<u8> {
        self.ended = true;
        let mut text = Vec::new();
        let json = serde_json::to_vec(&error.into_problem()).unwrap_or_default();
        write_event(&mut text, EVENT_ERROR, None, &json);
        text
    }

    /// Events of the next page of entries; perhaps none match.
    async fn page(&mut self, size: TreeSize) -> Result<(Vec<u8>, Portion), ApiError> {
        let from = self.next;
        let app = self.app.clone();
        let (page, share) = within!(app.answers.of(self.caller.id()), |page| page.text.len(), {
            caught_up!(app, {
                let (node, pages) = (app.node.clone(), self.pages.clone());
                let read = move || Ok(pages.read(&node, from, size)?);
                // A few new entries are in memory: no other thread is needed.
                let entries = match size.get() - from.get() <= 16 {
                    true => read()?,
                    false => app.read_page(read).await?,
                };
                // Here, because a slow client keeps the text, and with it the memory of the thread that made it.
                page_of(&app, &self.caller, &entries, &self.filter)
            })?
        });
        let Page { mut text, last, matched, ends_unknown, cost } = page;
        if self.backlog_end.contains(from) {
            self.unpaid += cost;
        }
        let Some(last) = last else {
            return Err(ApiError::new(
                ErrorCode::Damaged,
                format!("the entry at index {from} cannot be read"),
            ));
        };
        self.next = last.index.next();
        self.last = Some(last);
        if let Some(matched) = matched {
            self.told = matched.next();
        }
        // A client that reads until now cannot stop before it learns that the backlog is read.
        let ends_backlog = self.backlog_end.contains(from) && !self.backlog_end.contains(self.next);
        let is_due = ends_backlog || self.last_event.elapsed() >= PROGRESS_INTERVAL;
        if ends_unknown || self.told < self.next && is_due {
            self.write_progress(&mut text);
        }
        Ok((text, share))
    }

    fn write_progress(&mut self, text: &mut Vec<u8>) {
        let Some(last) = self.last else {
            return;
        };
        self.told = self.next;
        let index = last.index.get();
        let json = serde_json::to_vec(&WatchProgress { index }).unwrap_or_default();
        write_event(text, EVENT_PROGRESS, Some(last), &json);
    }
}

struct Page {
    text: Vec<u8>,
    /// The last entry read.
    last: Option<EventId>,
    /// The last entry that matched.
    matched: Option<LeafIndex>,
    /// The last event is of an erasure. Older clients skip it, and learn from a progress event how far they are.
    ends_unknown: bool,
    /// Bytes read. A short entry counts as its part of a full page.
    cost: usize,
}

fn page_of(
    app: &App,
    caller: &Caller,
    mut entries: &[Entry],
    filter: &Filter,
) -> Result<Page, ApiError> {
    let (mut text, mut matched, mut ends_unknown) = (Vec::new(), None, false);
    for (place, entry) in entries.iter().enumerate() {
        let (name, json) = if filter.matches(entry) {
            match convert::check_value(entry) {
                Ok(()) => {}
                Err(error) if place == 0 => return Err(error),
                // The client gets the entries before the damage.
                Err(_) => {
                    entries = &entries[..place];
                    break;
                }
            }
            let view = View { raw: false, value_length_max: limits::WATCH_VALUE_LENGTH_MAX };
            // An older client would take an `entry` without a value for a long one, and fail to fetch it.
            let name = if entry.erased_by.is_some() { EVENT_ERASED } else { EVENT_ENTRY };
            (name, serde_json::to_vec(&convert::shown(&app.node, entry, view)?))
        } else if filter.is_erasure(caller, entry) {
            let view = app.node.base().with_erasures(|all| {
                all.entry(entry.index).map(|logged| erasures::view(all, &logged))
            })?;
            let unread = || ApiError::unavailable(format!("entry {} is not applied", entry.index));
            (EVENT_ERASURE, serde_json::to_vec(&view.ok_or_else(unread)?))
        } else {
            continue;
        };
        write_event(&mut text, name, Some(EventId::of(entry)), &json.unwrap_or_default());
        (matched, ends_unknown) = (Some(entry.index), name != EVENT_ENTRY);
    }
    let least = limits::PAGE_BYTES_MAX / limits::PAGE_LIMIT_MAX;
    let cost = entries.iter().map(|entry| entry.value().len().max(least)).sum();
    Ok(Page { text, last: entries.last().map(EventId::of), matched, ends_unknown, cost })
}

/// JSON has no plain newlines, so one `data` line is enough.
fn write_event(text: &mut Vec<u8>, name: &str, id: Option<EventId>, json: &[u8]) {
    if let Some(id) = id {
        text.extend_from_slice(b"id: ");
        id.write(text);
        text.push(b'\n');
    }
    text.extend_from_slice(b"event: ");
    text.extend_from_slice(name.as_bytes());
    text.extend_from_slice(b"\ndata: ");
    text.extend_from_slice(json);
    text.extend_from_slice(b"\n\n");
}
