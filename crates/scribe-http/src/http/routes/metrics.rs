//! `GET /metrics`: the node's metrics, then those of the HTTP server.

use std::sync::atomic::Ordering::Relaxed;

use axum::extract::State;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Response};

use crate::http::app::App;
use crate::http::reply::body::ReplyBody;
use crate::http::reply::error::Reply;
use crate::node::metrics::{family, metric};
use crate::world::blocking;
use crate::world::process::Usage;

/// When the certificates in use expire, in seconds since 1970.
fn render_certificates(text: &mut String, app: &App) {
    let node = app.options.node_certificate_expires_ms.load(Relaxed);
    let http = app.options.tls.as_ref().map_or(0, |tls| tls.expires_ms());
    let used = [("node", node / 1_000), ("http", http / 1_000)];
    family(
        text,
        "scribe_certificate_expires_timestamp_seconds When the certificate in use towards nodes or clients ends",
        "certificate",
        used.into_iter().filter(|(_, expires_s)| *expires_s > 0),
    );
}

/// When each principal's last token expires. The label is its id: the right to read metrics does not show names.
async fn render_tokens(text: &mut String, app: &App) {
    let Ok(rules) = app.node.base().access().await else { return };
    let principals = rules.to_wire().principals;
    let ends = principals.iter().filter_map(|known| {
        let mut tokens = known.principal.tokens.iter();
        let last_ms = tokens.try_fold(0, |last, token| Some(token.expires_ms?.max(last)))?;
        (last_ms > 0).then(|| (format!("p{}", known.id), last_ms / 1_000))
    });
    let head = "scribe_token_expires_timestamp_seconds When the last token of a principal ends, if all its tokens end";
    family(text, head, "principal", ends);
}

/// The version, and the metrics of the process under the names that all Prometheus libraries use.
async fn render_process(text: &mut String) {
    let version = [(env!("CARGO_PKG_VERSION"), 1)];
    family(
        text,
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
        metric(text, head, value);
    }
    // The only counter with a fraction.
    let (name, cpu_s) = ("process_cpu_seconds_total", usage.cpu_s);
    *text += &format!("# HELP {name} Processor time\n# TYPE {name} counter\n{name} {cpu_s}\n");
}

pub(crate) async fn metrics(State(app): State<App>) -> Reply {
    let mut text = crate::node::metrics::render(&app.node);
    if !text.is_empty() && !text.ends_with('\n') {
        text.push('\n');
    }
    app.metrics.render(&mut text);
    render_certificates(&mut text, &app);
    render_tokens(&mut text, &app).await;
    render_process(&mut text).await;
    Ok(metrics_reply(text))
}

/// A reply in the Prometheus text format.
pub(crate) fn metrics_reply(text: String) -> Response<ReplyBody> {
    let mut reply = Response::new(ReplyBody::full(text));
    reply
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8"));
    reply
}

#[cfg(test)]
mod tests {
    use crate::http::server::counters::HttpMetrics;
    use crate::http::server::counters::Route;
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
        let mut text = String::new();
        metrics.render(&mut text);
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
