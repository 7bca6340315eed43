//! The HTTP API of a witness (<https://c2sp.org/tlog-witness>): `add-checkpoint`, and the newest cosigned checkpoint.
//!
//! Connections have the limits of the ledger's API; there is no node. Refusals of the specification are its status
//! with a line of text; all others are problems as JSON.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use http::header::{ACCESS_CONTROL_ALLOW_ORIGIN, CACHE_CONTROL, CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderValue, Method, Request, Response, StatusCode};
use hyper::body::Incoming;
use scribe_client::code::ErrorCode;
use scribe_client::metrics::Scrape;
use scribe_proof::witness::{REQUEST_LENGTH_MAX, SIZE_MEDIA_TYPE, size_text};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::metrics::metrics_reply;
use crate::http::log_limit::{LogLimit, LogLine, REQUESTS};
use crate::http::patience::Watch;
use crate::http::reply::body::ReplyBody;
use crate::http::reply::error::{ApiError, Reply};
use crate::http::reply::headers;
use crate::http::request::body::read_body;
use crate::http::server::connection::{self, Site};
use crate::http::server::counters::HttpMetrics;
use crate::http::{HttpTls, Listener, check_head};
use crate::limits;
use crate::node::base::budget::Budget;
use crate::observers::witness::{Outcome, Refused, Witness};

/// Serves a witness until `shutdown` resolves. Then requests have [`limits::HTTP_DRAIN_TIMEOUT_MS`] to finish. The
/// witness stays open.
///
/// # Errors
/// None today.
pub async fn serve_witness(
    listener: Listener,
    witness: Witness,
    tls: Option<Arc<HttpTls>>,
    shutdown: impl Future<Output = ()>,
) -> io::Result<()> {
    let site = WitnessSite(Arc::new(Inner {
        witness,
        tls,
        budget: Budget::new(crate::limits::HTTP_BODIES_BYTES_MAX, "request bodies"),
        permits: Semaphore::new(limits::WITNESS_REQUESTS_MAX),
        stopping: CancellationToken::new(),
        metrics: HttpMetrics::default(),
        log_limit: LogLimit::new(),
    }));
    connection::serve(listener.inner, None, site, shutdown).await
}

#[derive(Clone)]
struct WitnessSite(Arc<Inner>);

struct Inner {
    witness: Witness,
    tls: Option<Arc<HttpTls>>,
    budget: Budget,
    /// Limits the requests at work.
    permits: Semaphore,
    pub(crate) stopping: CancellationToken,
    metrics: HttpMetrics,
    log_limit: LogLimit,
}

impl Site for WitnessSite {
    async fn answer(
        &self,
        request: Box<Request<Incoming>>,
        watch: &Arc<Watch>,
    ) -> Response<ReplyBody> {
        let answered = match check_head(&request) {
            Ok(()) => self.0.route(*request, watch).await,
            Err(error) => Err(error),
        };
        answered.unwrap_or_else(ApiError::into_reply)
    }

    fn metrics(&self) -> &HttpMetrics {
        &self.0.metrics
    }

    fn tls(&self) -> Option<&Arc<HttpTls>> {
        self.0.tls.as_ref()
    }

    fn stopping(&self) -> &CancellationToken {
        &self.0.stopping
    }
}

impl Inner {
    async fn route(&self, request: Request<Incoming>, watch: &Watch) -> Reply {
        let reads = matches!(*request.method(), Method::GET | Method::HEAD);
        let path = request.uri().path();
        let monitored = path.strip_prefix('/').and_then(|path| path.strip_suffix("/checkpoint"));
        match path {
            "/add-checkpoint" if request.method() == Method::POST => {
                self.add_checkpoint(request, watch).await
            }
            "/add-checkpoint" => Err(not_allowed(&request, "POST")),
            "/metrics" if reads => Ok(metrics_reply(self.render())),
            "/health/live" if reads => Ok(text(StatusCode::OK, "ok\n".to_owned())),
            "/metrics" | "/health/live" => Err(not_allowed(&request, "GET, HEAD")),
            _ => match monitored {
                Some(id) if reads => self.checkpoint(id),
                Some(_) => Err(not_allowed(&request, "GET, HEAD")),
                None => Err(ApiError::no_such_path(
                    "a witness has the routes POST /add-checkpoint and GET /{hex of SHA-256 of an origin}/checkpoint",
                )
                .leaving_request_unread()),
            },
        }
    }

    async fn add_checkpoint(&self, request: Request<Incoming>, watch: &Watch) -> Reply {
        // Refuse before reading anything: this costs nothing under load.
        let Ok(_permit) = self.permits.try_acquire() else {
            return Err(ApiError::overloaded("too many requests are in progress", 1_000)
                .leaving_request_unread());
        };
        let too_large = |found: Option<u64>| {
            let found = found.map_or_else(String::new, |found| format!(", found {found}"));
            ApiError::new(
                ErrorCode::BodyTooLarge,
                format!("a request may have {REQUEST_LENGTH_MAX} bytes{found}"),
            )
        };
        let mut body = request.into_body();
        let body = read_body(&mut body, REQUEST_LENGTH_MAX, self.budget.of(None), watch, too_large)
            .await?;
        Ok(match self.witness.add_checkpoint(&body.bytes).await {
            Outcome::Cosigned(signature) => text(StatusCode::OK, signature.to_line()),
            Outcome::Refused(Refused::Conflict { size, .. }) => {
                let mut reply = text(StatusCode::CONFLICT, size_text(size));
                reply.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(SIZE_MEDIA_TYPE));
                reply
            }
            Outcome::Refused(refused) => {
                let status = refused.status();
                if status == 403 && self.log_limit.admits(LogLine::Rejected, status) {
                    let (address, route) = (watch.peer(), "add_checkpoint");
                    tracing::info!(target: REQUESTS, %address, route, status, "request rejected");
                }
                let status = StatusCode::from_u16(status);
                text(status.unwrap_or(StatusCode::BAD_REQUEST), format!("{refused}\n"))
            }
            Outcome::Busy => {
                let mut reply = text(
                    StatusCode::TOO_MANY_REQUESTS,
                    format!(
                        "{} requests for this log are waiting already\n",
                        limits::WITNESS_WAITING_PER_LOG_MAX
                    ),
                );
                reply.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("1"));
                reply
            }
            // The log has the reason, which names paths.
            Outcome::Failed(_) => text(
                StatusCode::SERVICE_UNAVAILABLE,
                "the checkpoint could not be stored and was not cosigned\n".to_owned(),
            ),
        })
    }

    fn checkpoint(&self, id: &str) -> Reply {
        let note = self.witness.newest(id).ok_or_else(|| {
            ApiError::not_found("this witness has cosigned no log whose origin has this SHA-256")
                .hint("the path is /{64 lowercase hexadecimal digits}/checkpoint")
        })?;
        let mut reply = text(StatusCode::OK, note.to_string());
        let fields = reply.headers_mut();
        fields.insert(CONTENT_TYPE, headers::NOTE);
        // Monitors may be web pages, and all of this is public.
        fields.insert(ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));
        Ok(reply)
    }

    fn render(&self) -> String {
        let mut out = Scrape::default();
        let stats = self.witness.stats();
        for (head, counter) in [
            ("scribe_witness_cosigned_total Cosignatures given", &stats.cosigned),
            (
                "scribe_witness_refused_total Requests refused, by the rules of tlog-witness",
                &stats.refused,
            ),
            (
                "scribe_witness_forks_total Requests refused because the log signed a checkpoint that does not extend the \
                 one cosigned",
                &stats.forks,
            ),
            (
                "scribe_witness_failed_total Requests not answered for lack of room or because the disk failed",
                &stats.failed,
            ),
        ] {
            out.add(head, counter.load(Relaxed));
        }
        let sizes = self.witness.sizes().into_iter().map(|(origin, size)| (origin, size.get()));
        out.add_each("scribe_witness_log_size_leaves Size cosigned last, by log", "log", sizes);
        self.metrics.add_to(&mut out);
        out.into_text()
    }
}

fn not_allowed(request: &Request<Incoming>, allowed: &'static str) -> ApiError {
    ApiError::method_not_allowed(request.method(), allowed).leaving_request_unread()
}

fn text(status: StatusCode, body: String) -> Response<ReplyBody> {
    let mut reply = Response::new(ReplyBody::full(body));
    *reply.status_mut() = status;
    let fields = reply.headers_mut();
    fields.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    fields.insert(CACHE_CONTROL, headers::NO_STORE);
    fields.insert(headers::X_CONTENT_TYPE_OPTIONS, headers::NOSNIFF);
    reply
}
