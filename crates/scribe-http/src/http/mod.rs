//! The HTTP API. It translates between requests and the [`Node`], which makes all decisions about the ledger.
//!
//! The contract is `docs/api.md`; its types and error codes are in `scribe-protocol`, for servers and clients alike.
//!
//! ```text
//! server/      accepts connections, closes those that stall
//! request/     what a request says, and who sends it
//! routes/      the table of routes, and one file per resource.
//!              Keys, streams and tiles avoid the router: for speed, and to read raw keys from paths
//! reply/       bodies, headers and errors
//! recording.rs a read that must be recorded before its response leaves
//! ```

pub(crate) mod app;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod log_limit;
pub mod options;
pub(crate) mod patience;
mod rates;
mod recording;
pub(crate) mod reply;
pub(crate) mod request;
pub mod routes;
pub mod server;

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use axum::Router;
use axum::body::Body;
use http::{Method, Request, Response};
use hyper::body::Incoming;
use scribe_client::code::ErrorCode;
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tower::ServiceExt as _;

use self::app::{App, AppInner};
use self::log_limit::{LogLimit, LogLine, REQUESTS};
pub use self::options::HttpOptions;
use self::patience::Watch;
use self::rates::{Places, Rates};
use self::recording::UnrecordedRead;
use self::reply::body::ReplyBody;
use self::reply::error::{ApiError, Reply, name_request};
use self::request::body::within;
use self::request::caller::{Caller, Needs};
use self::request::query::Parameters;
use self::routes::table::{self, RouteSpec};
use self::server::connection::Site;
use self::server::counters::{HttpMetrics, Route};
use self::server::operators::Operators;
use crate::limits;
use crate::node::base::budget::Budget;
use crate::node::{Node, Purpose};

pub use self::routes::witness::serve_witness;
#[cfg(feature = "simulation")]
pub use self::server::connection::simulated::serve_in_memory;
pub use self::server::tls::{HttpTls, HttpTlsError, TlsTarget, certificate_expires_ms};

/// Connections that wait in the kernel until the server accepts them.
const LISTEN_BACKLOG: u32 = 4_096;

/// A bound socket that does not answer yet.
#[derive(Debug)]
pub struct Listener {
    inner: TcpListener,
    local_addr: SocketAddr,
}

impl Listener {
    /// The bound address, with the port that was chosen.
    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }
}

/// Binds the address of `options`. Clients can connect from now on; [`serve`] answers them.
///
/// # Errors
/// The address is in use, or is not this machine's.
pub async fn bind(options: &HttpOptions) -> io::Result<Listener> {
    bind_at(options.addr).await
}

/// Binds an address, also for other servers than the API.
///
/// # Errors
/// As [`bind`].
pub async fn bind_at(addr: SocketAddr) -> io::Result<Listener> {
    let socket = match addr {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    // Without it, a restart waits for the old connections to time out.
    socket.set_reuseaddr(true)?;
    socket.bind(addr)?;
    let inner = socket.listen(LISTEN_BACKLOG)?;
    let local_addr = inner.local_addr()?;
    Ok(Listener { inner, local_addr })
}

/// Serves until `shutdown` resolves. Then watches end at once, and requests have [`limits::HTTP_DRAIN_TIMEOUT_MS`] to
/// finish. The node keeps running.
///
/// # Errors
/// None today.
pub async fn serve(
    listener: Listener,
    node: Node,
    mut options: HttpOptions,
    shutdown: impl Future<Output = ()>,
) -> io::Result<()> {
    if options.http_addr.is_empty() {
        options.http_addr = listener.local_addr.to_string();
    }
    let server = Server::new(node, options);
    let operators = server.app.options.key_dir.as_deref().and_then(|key_dir| {
        Operators::listen(key_dir)
            .inspect_err(|error| {
                tracing::warn!(target: "scribe::http", %error, "operators cannot reach this node: its key directory takes no socket");
            })
            .ok()
    });
    server::connection::serve(listener.inner, operators, server, shutdown).await
}

/// Answers the requests of a connection. The router holds the app, so the app cannot hold the router.
#[derive(Debug, Clone)]
struct Server {
    app: App,
    router: Router,
}

impl Site for Server {
    async fn answer(
        &self,
        request: Box<Request<Incoming>>,
        watch: &Arc<Watch>,
    ) -> Response<ReplyBody> {
        let started = Instant::now();
        let trace_id = request::id::trace_id(request.headers()).map(str::to_owned);
        let id = request::id::given_id(request.headers(), trace_id.as_deref());
        let spec = table::route_of(request.method(), request.uri().path());
        let purpose = table::purpose_of(spec, request.method(), request.uri());
        let otlp_encoding = routes::streams::otlp_encoding(&request);
        let (brings_events, mut principal) = (routes::streams::brings_events(&request), None);
        let label = spec
            .map_or_else(|| Route::of(request.method(), request.uri().path()), |spec| spec.label);
        let (route, answer) = match self.caller(&request, watch, purpose).await {
            Ok(caller) => {
                principal = caller.principal().map(|(id, _)| id);
                (label, self.answer_to(&caller, request, watch, spec, purpose).await)
            }
            Err(error) => (Route::Other, Err(error.leaving_request_unread())),
        };
        let mut reply = answer.unwrap_or_else(ApiError::into_reply);
        let (status, elapsed) = (reply.status().as_u16(), started.elapsed());
        self.app.metrics.record(route, status, elapsed);
        let id = id.unwrap_or_else(request::id::random_id);
        let request_id = id.to_str().unwrap_or_default();
        let problem = name_request(&mut reply, request_id);
        if let Some((problem, encoding)) = problem.as_ref().zip(otlp_encoding) {
            reply = routes::streams::refuse_as_otlp(reply, problem, encoding);
        }
        // Never the path, and no detail of a client's mistake: both may name a key.
        let (route, elapsed_us) = (label.name(), elapsed.as_micros() as u64);
        let (code, detail) = problem.map(|problem| (problem.code, problem.detail)).unzip();
        let failed = status >= 500 && code.is_some();
        // A shipper repeats only these two.
        let drops_events = brings_events && status >= 400 && !matches!(status, 429 | 503);
        if drops_events {
            self.app.metrics.count_refused_batch(status);
        }
        // The connection's address, because any client can send a header that claims another.
        let (address, limit) = (watch.peer(), &self.app.log_limit);
        let is_rejected = matches!(status, 401 | 403) && !drops_events;
        if drops_events && limit.admits(LogLine::RejectedBatch, status) {
            tracing::warn!(target: REQUESTS, request_id, trace_id, %address, route, status, code, principal, "a stream refused a batch, and its sender may drop the events");
        } else if is_rejected && limit.admits(LogLine::Rejected, status) {
            let operation = spec.map(|spec| spec.id);
            tracing::info!(target: REQUESTS, request_id, trace_id, %address, route, operation, status, code, principal, "request rejected");
        } else if failed && limit.admits(LogLine::Failed, status) {
            tracing::warn!(target: REQUESTS, request_id, trace_id, route, status, code, elapsed_us, detail, "request failed");
        } else {
            tracing::debug!(target: REQUESTS, request_id, trace_id, route, status, code, elapsed_us, "request answered");
        }
        // Only after a success: the size of a closed ledger is not for strangers.
        if let Some(size) = self.app.node.components().archiving.archived_size()
            && status < 300
            && spec.is_some_and(|spec| spec.needs != Needs::Nothing)
        {
            reply.headers_mut().insert(scribe_client::wire::HEADER_ARCHIVED, size.get().into());
        }
        reply.headers_mut().insert(reply::headers::X_REQUEST_ID, id);
        reply
    }

    fn metrics(&self) -> &HttpMetrics {
        &self.app.metrics
    }

    fn tls(&self) -> Option<&Arc<HttpTls>> {
        self.app.options.tls.as_ref()
    }

    fn waits_for_memory(&self) -> bool {
        self.app.answers.is_wanted()
    }

    fn stopping(&self) -> &CancellationToken {
        &self.app.stopping
    }
}

impl Server {
    fn new(node: Node, options: HttpOptions) -> Server {
        let app = App(Arc::new(AppInner {
            node,
            options,
            budget: Budget::new(limits::HTTP_BODIES_BYTES_MAX, "request bodies"),
            writes: Budget::new(limits::HTTP_WRITES_BYTES_MAX, "writes"),
            answers: Budget::new(limits::HTTP_ANSWERS_BYTES_MAX, "answers"),
            bulk_streams: Places::new(limits::BULK_STREAMS_MAX),
            bulk_results: Arc::default(),
            bulk_permits: Arc::new(Semaphore::new(limits::BULK_CAPACITY_FRAMES)),
            watchers: Places::new(limits::WATCHERS_MAX),
            tile_readers: Semaphore::new(limits::TILE_READERS_MAX),
            page_readers: Semaphore::new(limits::PAGE_READERS_MAX),
            evicted_page_readers: Semaphore::new(limits::PAGE_READERS_MAX),
            scans: rates::Turns::new(rates::SCANS_MAX, rates::SCAN_WAIT_MS),
            signed_parts: rates::Turns::new(rates::SCANS_MAX, rates::SCAN_WAIT_MS),
            requests: Rates::new(),
            wrong_tokens: Rates::new(),
            log_limit: LogLimit::new(),
            stopping: CancellationToken::new(),
            metrics: HttpMetrics::default(),
        }));
        Server { router: table::router().with_state(app.clone()), app }
    }

    async fn caller(
        &self,
        request: &Request<Incoming>,
        watch: &Watch,
        purpose: Purpose,
    ) -> Result<Caller, ApiError> {
        check_head(request)?;
        let (path, version) = (request.uri().path(), request.version());
        Caller::identify(&self.app, watch, path, version, request.headers(), purpose).await
    }

    async fn answer_to(
        &self,
        caller: &Caller,
        mut request: Box<Request<Incoming>>,
        watch: &Arc<Watch>,
        spec: Option<&'static RouteSpec>,
        purpose: Purpose,
    ) -> Reply {
        if request::pages::is_console(request.uri().path()) {
            return Box::pin(routes::ui::answer(&self.app, request.into_parts().0)).await;
        }
        let unrecorded = UnrecordedRead::of(caller, spec, &mut request, watch);
        let path = request.uri().path();
        let reads = purpose != Purpose::Other || request.method().is_safe();
        if let Some(spec) = spec.filter(|_| !reads) {
            spec.check_write_headers(request.headers())
                .map_err(ApiError::leaving_request_unread)?;
        }
        let parameters = spec.map_or(&[][..], |spec| spec.query);
        let mut answer = if spec.is_some_and(|spec| spec.label == Route::Put) {
            routes::keys::put(&self.app, caller, watch, request, parameters).await
        } else if path.starts_with(request::key_path::KEYS_PREFIX) {
            routes::keys::answer(&self.app, caller, watch, request, parameters).await
        } else if spec.is_some_and(|spec| spec.label == Route::Stream) {
            Box::pin(routes::streams::answer(&self.app, caller, watch, *request, parameters)).await
        } else if routes::tiles::serves(path) {
            // Without a row it is a preflight, or no tile has this path.
            let needs = spec.map_or(Needs::Hashes, |spec| spec.needs);
            Ok(Box::pin(routes::tiles::answer(&self.app, caller, &request, needs, parameters))
                .await)
        } else {
            self.route(caller, *request, watch, spec).await
        };
        let status = match &answer {
            Ok(reply) => reply.status().as_u16(),
            Err(error) => error.code().status(),
        };
        if matches!(status, 401 | 403)
            && let Err(error) = Box::pin(caller.confirm_refusal(&self.app)).await
        {
            return Err(error.leaving_request_unread());
        }
        if let Some(read) = unrecorded {
            Box::pin(read.record(&self.app, status)).await?;
        }
        // A revocation that was answered while this node read must show, also in a refusal: it may tell of a key.
        // After a 503 the node has waited already.
        let purpose = if status == 503 { Purpose::Other } else { purpose };
        if reads && let Err(error) = caller.check_again(&self.app, purpose).await {
            answer = Err(error);
        }
        answer
    }

    /// Boxed, because the router's futures are large, and those of keys must stay small.
    fn route(
        &self,
        caller: &Caller,
        request: Request<Incoming>,
        watch: &Arc<Watch>,
        spec: Option<&'static RouteSpec>,
    ) -> std::pin::Pin<Box<dyn Future<Output = Reply> + Send>> {
        let mut request = request.map(Body::new);
        // What the table lacks never reaches the router, which reads some paths differently.
        let allowed = match spec {
            Some(route) => {
                request.extensions_mut().insert(Parameters(route.query));
                caller.check(route.needs).and_then(|()| route.check_query(request.uri().query()))
            }
            None => Err(no_route(request.method(), request.uri().path())),
        };
        request.extensions_mut().insert(Arc::clone(watch));
        request.extensions_mut().insert(caller.clone());
        let Server { router, app } = self.clone();
        let principal = caller.id();
        Box::pin(async move {
            allowed.map_err(ApiError::leaving_request_unread)?;
            if request.method() != Method::GET {
                return ask(&router, request).await;
            }
            let (head, _) = request.into_parts();
            let (mut reply, share) =
                within!(app.answers.of(principal), |reply| reply.body().length(), {
                    ask(&router, Request::from_parts(head.clone(), Body::empty())).await?
                });
            reply.body_mut().hold(share);
            Ok(reply)
        })
    }
}

async fn ask(router: &Router, request: Request<Body>) -> Reply {
    let Ok(reply) = router.clone().oneshot(request).await;
    Ok(reply.map(ReplyBody::streamed))
}

/// Refuses heads over the limits, which are below hyper's own.
fn check_head(request: &Request<Incoming>) -> Result<(), ApiError> {
    let target = request.uri().path_and_query().map_or(0, |target| target.as_str().len());
    // The longest filter needs 12 KiB in a URL. The limit of the whole head still applies.
    if target > limits::HTTP_URI_LENGTH_MAX && request.uri().path() != "/v1/query" {
        return Err(ApiError::new(
            ErrorCode::UriTooLong,
            format!(
                "the request target is {target} bytes long, allowed are {}",
                limits::HTTP_URI_LENGTH_MAX
            ),
        )
        .hint("long keys fit as base64url: ?key_encoding=base64url")
        .leaving_request_unread());
    }
    let fields = request.headers();
    if fields.len() > limits::HTTP_HEADERS_MAX {
        return Err(ApiError::new(
            ErrorCode::HeadersTooLarge,
            format!(
                "the request has {} header fields, allowed are {}",
                fields.len(),
                limits::HTTP_HEADERS_MAX
            ),
        )
        .leaving_request_unread());
    }
    // Name, value, colon, space and line end.
    let length: usize =
        fields.iter().map(|(name, value)| name.as_str().len() + value.len() + 4).sum();
    if length + target > limits::HTTP_HEAD_LENGTH_MAX {
        return Err(ApiError::new(
            ErrorCode::HeadersTooLarge,
            format!(
                "the request head is {} bytes long, allowed are {}",
                length + target,
                limits::HTTP_HEAD_LENGTH_MAX
            ),
        )
        .leaving_request_unread());
    }
    Ok(())
}

/// The refusal of a request that the table of routes lacks.
fn no_route(method: &Method, path: &str) -> ApiError {
    let allowed = table::methods_of(path);
    if !allowed.is_empty() {
        return ApiError::method_not_allowed(method, &allowed);
    }
    let shown: String = path.chars().take(200).collect();
    ApiError::no_such_path(format!("{shown} is not a route"))
        .hint("/openapi.json lists the routes; keys are at /v1/keys/{key}")
}
