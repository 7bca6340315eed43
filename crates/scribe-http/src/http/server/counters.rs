//! Counts requests and connections.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use parking_lot::Mutex;
use scribe_client::code::ErrorCode;
use scribe_client::metrics::{Histogram, Scrape};
use scribe_client::wire::StreamAppended;

/// The kind of a request, as a metrics label.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Route {
    /// `PUT /v1/keys/{key}`
    Put,
    /// `GET /v1/keys/{key}`
    Get,
    /// `DELETE /v1/keys/{key}`
    Delete,
    /// `GET /v1/keys/{key}/history`
    History,
    /// `GET /v1/keys/{key}/receipt`
    Receipt,
    /// `POST /v1/receipts`
    Receipts,
    /// `GET /v1/keys`
    List,
    /// `POST /v1/keys:get`
    KeysGet,
    /// `POST /v1/transactions`
    Transaction,
    /// `POST /v1/entries`
    Bulk,
    /// `GET /v1/entries…`
    Entries,
    /// `GET /v1/watch`
    Watch,
    /// `GET /v1/proofs/…`
    Proof,
    /// `GET /tile/…`
    Tile,
    /// `GET /checkpoint`
    Checkpoint,
    /// All others.
    Other,
    /// `POST /v1/streams/{key}`
    Stream,
}

impl Route {
    pub(crate) const ALL: [(Route, &'static str); 17] = [
        (Route::Put, "put"),
        (Route::Get, "get"),
        (Route::Delete, "delete"),
        (Route::History, "history"),
        (Route::Receipt, "receipt"),
        (Route::Receipts, "receipts"),
        (Route::List, "list"),
        (Route::KeysGet, "keys_get"),
        (Route::Transaction, "transaction"),
        (Route::Bulk, "bulk"),
        (Route::Entries, "entries"),
        (Route::Watch, "watch"),
        (Route::Proof, "proof"),
        (Route::Tile, "tile"),
        (Route::Checkpoint, "checkpoint"),
        (Route::Other, "other"),
        (Route::Stream, "stream"),
    ];

    /// Its name in metrics and logs.
    pub fn name(self) -> &'static str {
        Self::ALL[self as usize].1
    }
}

/// Upper bounds of the latency buckets, in microseconds.
const BUCKETS_US: [u64; 14] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 1_000_000,
    5_000_000, 30_000_000,
];

/// Status classes 2xx to 5xx; anything else counts as 5xx.
const CLASSES: [&str; 4] = ["2xx", "3xx", "4xx", "5xx"];
/// Each is shown from the start, because an alert sees no increase in a counter that begins at 1.
const BATCH_REFUSALS: [&str; 8] = ["400", "401", "403", "404", "413", "415", "422", "other"];

#[derive(Debug, Default)]
struct RouteCounters {
    classes: [AtomicU64; CLASSES.len()],
    buckets: [AtomicU64; BUCKETS_US.len() + 1],
    sum_us: AtomicU64,
}

impl RouteCounters {
    fn latency(&self) -> Histogram {
        let seconds = |us: u64| us as f64 / 1e6;
        let counts = self.buckets.each_ref().map(|bucket| bucket.load(Relaxed));
        Histogram {
            buckets: BUCKETS_US.into_iter().map(seconds).zip(counts).collect(),
            count: counts.iter().sum(),
            sum: seconds(self.sum_us.load(Relaxed)),
        }
    }
}

/// The counters of one server.
#[derive(Debug, Default)]
pub struct HttpMetrics {
    routes: [RouteCounters; Route::ALL.len()],
    /// Connections open now.
    pub connections: AtomicU64,
    /// Watchers connected now.
    pub watchers: AtomicU64,
    /// Connections closed because they stalled.
    pub stalled: AtomicU64,
    /// TLS handshakes that failed or took too long.
    pub handshakes_failed: AtomicU64,
    /// Requests without a token, but for health checks and the console's files.
    pub without_credential: AtomicU64,
    stream_events: AtomicU64,
    stream_events_replayed: AtomicU64,
    stream_events_not_json: AtomicU64,
    stream_events_split: AtomicU64,
    stream_repeats_dropped: AtomicU64,
    stream_lists_unopened: AtomicU64,
    stream_requests_refused: [AtomicU64; BATCH_REFUSALS.len()],
    bulk_lines_refused: Mutex<BTreeMap<ErrorCode, u64>>,
}

impl HttpMetrics {
    /// Counts an answer. The time of a streamed answer ends with its head.
    pub fn record(&self, route: Route, status: u16, elapsed: Duration) {
        let Some(counters) = self.routes.get(route as usize) else {
            return;
        };
        let class = match status {
            200..=299 => 0,
            300..=399 => 1,
            400..=499 => 2,
            _ => 3,
        };
        let us = u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX);
        counters.classes[class].fetch_add(1, Relaxed);
        counters.sum_us.fetch_add(us, Relaxed);
        counters.buckets[BUCKETS_US.partition_point(|bound| *bound < us)].fetch_add(1, Relaxed);
    }

    /// Counts the events of a request that are in the ledger.
    pub(crate) fn count_events(&self, appended: &StreamAppended) {
        self.stream_events.fetch_add(appended.events - appended.replayed, Relaxed);
        self.stream_events_replayed.fetch_add(appended.replayed, Relaxed);
        self.stream_events_not_json.fetch_add(appended.not_json, Relaxed);
        self.stream_events_split.fetch_add(appended.split, Relaxed);
    }

    /// Counts events that got 200, but may not be stored as their sender meant.
    pub(crate) fn count_doubts(&self, repeats: u64, unopened: u64) {
        self.stream_repeats_dropped.fetch_add(repeats, Relaxed);
        self.stream_lists_unopened.fetch_add(unopened, Relaxed);
    }

    pub(crate) fn count_refused_batch(&self, status: u16) {
        let place = BATCH_REFUSALS.iter().position(|known| known.parse() == Ok(status));
        self.stream_requests_refused[place.unwrap_or(BATCH_REFUSALS.len() - 1)]
            .fetch_add(1, Relaxed);
    }

    pub(crate) fn count_refused_line(&self, code: ErrorCode) {
        *self.bulk_lines_refused.lock().entry(code).or_default() += 1;
    }

    /// Adds the current values of the counters. A route is omitted until it has had a request.
    pub fn add_to(&self, out: &mut Scrape) {
        let routes = || Route::ALL.into_iter().map(|(_, route)| route).zip(&self.routes);
        let answers = routes().flat_map(|(route, counters)| {
            let classes = CLASSES.into_iter().zip(&counters.classes);
            classes.map(move |(class, count)| ([route, class], count.load(Relaxed)))
        });
        out.add_table(
            "scribe_http_requests_total Answers by route and status class.",
            ["route", "status"],
            answers.filter(|(_, count)| *count > 0),
        );
        let latencies = routes().map(|(route, counters)| (route, counters.latency()));
        out.add_histograms(
            "scribe_http_request_seconds Time from the request's head to the answer's.",
            "route",
            latencies.filter(|(_, latency)| latency.count > 0),
        );
        for (head, value) in [
            ("scribe_http_connections Connections open now.", &self.connections),
            ("scribe_http_watchers Watchers connected now.", &self.watchers),
            (
                "scribe_http_connections_stalled_total Connections closed because they stalled.",
                &self.stalled,
            ),
            (
                "scribe_http_tls_handshakes_failed_total TLS handshakes that failed or took too long.",
                &self.handshakes_failed,
            ),
            (
                "scribe_requests_without_credential_total Requests without a token: a closed ledger refuses them, but for \
                 what is public.",
                &self.without_credential,
            ),
            ("scribe_stream_events_total Events that streams appended.", &self.stream_events),
            (
                "scribe_stream_events_replayed_total Events that came again, and were not appended again.",
                &self.stream_events_replayed,
            ),
            (
                "scribe_stream_events_not_json_total Events that are not JSON, including resent ones.",
                &self.stream_events_not_json,
            ),
            (
                "scribe_stream_events_split_total Events that are stored in pieces, also those that came again.",
                &self.stream_events_split,
            ),
            (
                "scribe_stream_repeats_dropped_total Events that were not appended, because a request without an idempotency key had the body of an earlier one.",
                &self.stream_repeats_dropped,
            ),
            (
                "scribe_stream_lists_unopened_total Events that seem to hold a list of events, or lack the list that their sender named.",
                &self.stream_lists_unopened,
            ),
        ] {
            out.add(head, value.load(Relaxed));
        }
        let head = "scribe_stream_requests_refused_total Batches that got a refusal which shippers do not repeat.";
        let counts = self.stream_requests_refused.iter().map(|count| count.load(Relaxed));
        out.add_each(head, "status", BATCH_REFUSALS.into_iter().zip(counts));
        let head = "scribe_bulk_lines_refused_total Lines of bulk uploads that were refused.";
        out.add_each(head, "code", self.bulk_lines_refused.lock().clone());
    }
}
