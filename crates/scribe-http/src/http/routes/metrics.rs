//! `GET /metrics`: the node's metrics, then those of the HTTP server.

use std::sync::atomic::Ordering::Relaxed;

use axum::extract::State;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Response};
use scribe_client::metrics::{MEDIA_METRICS, Scrape};

use crate::http::app::App;
use crate::http::reply::body::ReplyBody;
use crate::http::reply::error::Reply;
use crate::http::request::caller::{Caller, Needs};
use crate::world::blocking;
use crate::world::process::Usage;

/// When the certificates in use expire, in seconds since 1970.
fn add_certificates(out: &mut Scrape, app: &App) {
    let node = app.options.node_certificate_expires_ms.load(Relaxed);
    let http = app.options.tls.as_ref().map_or(0, |tls| tls.expires_ms());
    let used = [("node", node / 1_000), ("http", http / 1_000)];
    out.add_each("scribe_certificate_expires_timestamp_seconds When the certificate in use towards nodes or clients ends",
        "certificate",
        used.into_iter().filter(|(_, expires_s)| *expires_s > 0),
    );
}

/// When each principal's last token expires. The label is its id: the permission to read metrics does not show names.
async fn add_tokens(out: &mut Scrape, app: &App) {
    let Ok(rules) = app.node.base().access().await else { return };
    let principals = rules.to_wire().principals;
    let ends = principals.iter().filter_map(|known| {
        let mut tokens = known.principal.tokens.iter();
        let last_ms = tokens.try_fold(0, |last, token| Some(token.expires_ms?.max(last)))?;
        (last_ms > 0).then(|| (format!("p{}", known.id), last_ms / 1_000))
    });
    let head = "scribe_token_expires_timestamp_seconds When the last token of a principal ends, if all its tokens end";
    out.add_each(head, "principal", ends);
}

/// When each described log last received an event. The label is a key, so the permission to read metrics is not enough.
async fn add_newest_events(out: &mut Scrape, app: &App, caller: &Caller) {
    let sees_all = caller.check(Needs::Names).is_ok();
    if !sees_all && caller.check(Needs::Read).is_err() {
        return;
    }
    let logs = app.node.components().reading.newest_events().await.into_iter();
    let visible = logs.filter(|log| sees_all || caller.reads_name(&log.keys).is_ok());
    let head = "scribe_newest_event_timestamp_seconds When a described log's newest event was appended; 0 if it has none";
    out.add_each(head, "keys", visible.map(|log| (log.keys, log.appended_ms / 1_000)));
}

/// The version, and the metrics of the process under the names that all Prometheus libraries use.
async fn add_process(out: &mut Scrape) {
    let version = [(env!("CARGO_PKG_VERSION"), 1_u64)];
    out.add_each(
        "scribe_build_info Always 1; the label is the program's version",
        "version",
        version,
    );
    let Ok(Some(usage)) = blocking::run(Usage::read).await else { return };
    for (head, value) in [
        ("process_resident_memory_bytes Memory in use", usage.resident_bytes),
        ("process_virtual_memory_bytes Address space in use", usage.virtual_bytes),
        ("process_open_fds Open file descriptors", usage.descriptors),
        ("process_max_fds Limit of open file descriptors", usage.descriptors_max),
        ("process_threads Threads", usage.threads),
        ("process_start_time_seconds When the process started, since 1970", usage.started_s),
    ] {
        out.add(head, value);
    }
    out.add("process_cpu_seconds_total Processor time", usage.cpu_s);
}

pub(crate) async fn metrics(State(app): State<App>, caller: Caller) -> Reply {
    let mut scrape = crate::node::metrics::scrape(&app.node);
    app.metrics.add_to(&mut scrape);
    add_certificates(&mut scrape, &app);
    add_tokens(&mut scrape, &app).await;
    add_newest_events(&mut scrape, &app, &caller).await;
    add_process(&mut scrape).await;
    Ok(metrics_reply(scrape.into_text()))
}

/// A reply in the Prometheus text format.
pub(crate) fn metrics_reply(text: String) -> Response<ReplyBody> {
    let mut reply = Response::new(ReplyBody::full(text));
    reply.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(MEDIA_METRICS));
    reply
}

#[cfg(test)]
mod tests {
    use crate::http::server::counters::HttpMetrics;
    use crate::http::server::counters::Route;
    use scribe_client::metrics::Scrape;
    use std::time::Duration;

    #[test]
    fn route_names_are_in_the_order_of_the_enum() {
        for (place, (route, _)) in Route::ALL.iter().enumerate() {
            assert_eq!(*route as usize, place);
        }
    }

    #[test]
    fn counted_answers_are_rendered() {
        let metrics = HttpMetrics::default();
        metrics.record(Route::Put, 201, Duration::from_micros(100));
        metrics.record(Route::Put, 201, Duration::from_micros(101));
        metrics.record(Route::Put, 412, Duration::from_secs(60));
        let mut scrape = Scrape::default();
        metrics.add_to(&mut scrape);
        let text = scrape.into_text();
        for line in [
            "scribe_http_requests_total{route=\"put\",status=\"2xx\"} 2",
            "scribe_http_requests_total{route=\"put\",status=\"4xx\"} 1",
            "scribe_http_request_seconds_bucket{route=\"put\",le=\"0.0001\"} 1",
            "scribe_http_request_seconds_bucket{route=\"put\",le=\"0.00025\"} 2",
            "scribe_http_request_seconds_bucket{route=\"put\",le=\"30\"} 2",
            "scribe_http_request_seconds_bucket{route=\"put\",le=\"+Inf\"} 3",
            "scribe_http_request_seconds_count{route=\"put\"} 3",
        ] {
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
    }
}
