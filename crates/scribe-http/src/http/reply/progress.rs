//! The reply to work that may take longer than a client or a proxy waits in silence.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use futures::future::BoxFuture;
use http::header::{ACCEPT, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, StatusCode};
use parking_lot::Mutex;
use scribe_client::wire::{MEDIA_NDJSON, QueryProgress};
use serde_json::json;

use super::body::ReplyBody;
use super::error::{ApiError, Reply, json_bytes};
use super::headers;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// Whether the client reads lines of progress.
pub(crate) fn accepts_progress(fields: &HeaderMap) -> bool {
    fields
        .get_all(ACCEPT)
        .iter()
        .any(|value| value.to_str().is_ok_and(|text| text.contains(MEDIA_NDJSON)))
}

/// Replies with the JSON that `work` makes. With `progress`, work that takes over a second gets 200, a line of progress each
/// second, and then that JSON or `{"error":…}` as its last line.
pub(crate) async fn reply_when_done(
    mut work: BoxFuture<'static, Result<Vec<u8>, ApiError>>,
    progress: Option<Arc<Mutex<QueryProgress>>>,
) -> Reply {
    let Some(progress) = progress else { return Ok(json_bytes(StatusCode::OK, work.await?)) };
    if let Ok(outcome) = tokio::time::timeout(PROGRESS_INTERVAL, &mut work).await {
        return Ok(json_bytes(StatusCode::OK, outcome?));
    }
    // The work has a task of its own, so a client that reads nothing cannot keep it waiting with a lock.
    let (sender, mut lines) = tokio::sync::mpsc::channel(1);
    crate::world::task::spawn(async move {
        let outcome = loop {
            let _ = sender.try_send(json!({"progress": *progress.lock()}).to_string().into_bytes());
            match tokio::time::timeout(PROGRESS_INTERVAL, &mut work).await {
                Ok(outcome) => break outcome,
                Err(_) if sender.is_closed() => return,
                Err(_) => {}
            }
        };
        let last = outcome.unwrap_or_else(|error| {
            json!({"error": error.into_problem()}).to_string().into_bytes()
        });
        let _ = sender.send(last).await;
    });
    let with_end = |mut line: Vec<u8>| {
        line.push(b'\n');
        Ok::<_, Infallible>(line)
    };
    let lines = futures::stream::poll_fn(move |context| {
        lines.poll_recv(context).map(|line| line.map(with_end))
    });
    let mut reply = json_bytes(StatusCode::OK, "");
    *reply.body_mut() = ReplyBody::streamed(Body::from_stream(lines));
    reply.headers_mut().insert(CONTENT_TYPE, headers::NDJSON);
    reply.headers_mut().insert(headers::X_ACCEL_BUFFERING, HeaderValue::from_static("no"));
    Ok(reply)
}
