//! Sends the requests of the object store library with the HTTP client that the rest of the program uses.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use futures::stream;
use http::header::DATE;
use http_body_util::{BodyExt as _, StreamBody};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService,
};

use crate::limits;
use crate::world::{World, background};

/// Counters of a bucket since the start.
#[derive(Debug, Default)]
pub struct BucketStats {
    /// Objects created or replaced.
    pub puts: AtomicU64,
    /// Objects read, whole or in part.
    pub gets: AtomicU64,
    /// Lists read.
    pub lists: AtomicU64,
    /// Requests that failed.
    pub failures: AtomicU64,
    /// Bytes of objects sent.
    pub sent_bytes: AtomicU64,
    /// Bytes of objects received.
    pub received_bytes: AtomicU64,
    /// This machine's clock minus the store's, in seconds, at the last answer.
    pub clock_ahead_s: AtomicI64,
}

/// Makes clients for the object store library.
#[derive(Debug)]
pub(super) struct Connector {
    pub(super) world: World,
    pub(super) stats: Arc<BucketStats>,
}

#[derive(Debug)]
struct Service {
    http: Clients,
    /// For background work: it opens its own connections.
    background: Clients,
    world: World,
    stats: Arc<BucketStats>,
    /// Whether the last response came late or never. A store that is slow for every request gets more time.
    is_slow: AtomicBool,
}

#[derive(Debug)]
struct Clients {
    remote: reqwest::Client,
    /// For a store on this machine, which no proxy reaches.
    local: reqwest::Client,
}

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = |is_local: bool| -> Result<_, Box<dyn std::error::Error + Send + Sync>> {
            let builder = scribe_protocol::address::http_builder(true, None)?
                .connect_timeout(Duration::from_millis(limits::ARCHIVE_CONNECT_MS))
                .user_agent(concat!("scribe/", env!("CARGO_PKG_VERSION")));
            Ok(if is_local { builder.no_proxy() } else { builder }.build()?)
        };
        let clients = || {
            let both =
                client(false).and_then(|remote| Ok(Clients { remote, local: client(true)? }));
            both.map_err(|source| object_store::Error::Generic { store: "HTTP", source })
        };
        Ok(HttpClient::new(Service {
            http: clients()?,
            background: clients()?,
            world: self.world.clone(),
            stats: Arc::clone(&self.stats),
            is_slow: AtomicBool::new(false),
        }))
    }
}

#[async_trait]
impl HttpService for Service {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        // The store answers only after the whole upload, so reqwest's `read_timeout` would end a slow one.
        let sending = time_to_send(request.body().content_length() as u64);
        let wait = sending + if self.is_slow.load(Ordering::Relaxed) { PROGRESS } else { SILENCE };
        let began = tokio::time::Instant::now();
        let is_local = scribe_protocol::address::is_local(&request.uri().to_string());
        let request = reqwest::Request::try_from(request.map(reqwest::Body::wrap));
        let clients = if background::is_here() { &self.background } else { &self.http };
        let http = if is_local { &clients.local } else { &clients.remote };
        let response = tokio::time::timeout(wait, http.execute(request.map_err(refused)?)).await;
        self.is_slow.store(began.elapsed() >= sending + SILENCE, Ordering::Relaxed);
        let response = response.map_err(|_| silent(wait))?.map_err(refused)?;
        if let Some(date) = response.headers().get(DATE)
            && let Some(store_s) = date.to_str().ok().and_then(seconds)
        {
            let now_s = i64::try_from(self.world.now_ms() / 1_000).unwrap_or(i64::MAX);
            self.stats.clock_ahead_s.store(now_s - store_s, Ordering::Relaxed);
        }
        let lock = Lock::of(response.headers());
        let mut response: http::Response<reqwest::Body> = response.into();
        if let Some(lock) = lock {
            response.extensions_mut().insert(lock);
        }
        Ok(response.map(while_it_moves))
    }
}

const SILENCE: Duration = Duration::from_millis(limits::ARCHIVE_SILENCE_MS);
const PROGRESS: Duration = Duration::from_millis(limits::ARCHIVE_PROGRESS_MS);

/// The time that the slowest allowed link needs for this many bytes.
pub(super) fn time_to_send(bytes: u64) -> Duration {
    Duration::from_millis(bytes * 1_000 / limits::ARCHIVE_BYTES_PER_SECOND_MIN)
}

/// A body that fails when the store sends nothing for too long.
fn while_it_moves(body: reqwest::Body) -> HttpResponseBody {
    let frames = stream::try_unfold(body, |mut body| async move {
        let frame = tokio::time::timeout(PROGRESS, body.frame()).await;
        let frame = frame.map_err(|_| silent(PROGRESS))?.transpose().map_err(refused)?;
        Ok::<_, HttpError>(frame.map(|frame| (frame, body)))
    });
    HttpResponseBody::new(StreamBody::new(frames))
}

fn silent(wait: Duration) -> HttpError {
    let reason = format!("no answer within {} s", wait.as_secs());
    // The library would not repeat a create after `Timeout`.
    HttpError::new(HttpErrorKind::Request, std::io::Error::other(reason))
}

/// An object that cannot be deleted for a while, as S3 says it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Lock {
    /// Until when, an RFC 3339 time.
    pub until: String,
    /// `COMPLIANCE`, or `GOVERNANCE`, which some users may lift.
    pub mode: String,
}

impl Lock {
    fn of(headers: &http::HeaderMap) -> Option<Self> {
        let text = |name| Some(headers.get(name)?.to_str().ok()?.to_owned());
        let until = text("x-amz-object-lock-retain-until-date")?;
        Some(Self { until, mode: text("x-amz-object-lock-mode")? })
    }
}

/// Seconds since 1970 of an HTTP date.
fn seconds(date: &str) -> Option<i64> {
    let date = jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(date).ok()?;
    Some(date.as_second())
}

fn refused(error: reqwest::Error) -> HttpError {
    let kind = if error.is_timeout() && error.is_connect() {
        // The library does not repeat this kind. The system has already repeated the attempt to connect.
        HttpErrorKind::Unknown
    } else if error.is_timeout() {
        HttpErrorKind::Timeout
    } else if error.is_connect() {
        HttpErrorKind::Connect
    } else {
        // The library repeats `Interrupted` only for reads and replacements. Our creates may be repeated, too.
        HttpErrorKind::Request
    };
    HttpError::new(kind, error.without_url())
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};

    use object_store::aws::AmazonS3Builder;

    use super::*;
    use crate::archive::Bucket;

    /// A store that never answers its first request, and has no object.
    fn store_that_loses_a_request() -> Bucket {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            let _lost = listener.accept().unwrap();
            let (mut stream, _) = listener.accept().unwrap();
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            let status = if head[0].starts_with("PUT") { "200 OK" } else { "404 Not Found" };
            write!(stream, "HTTP/1.1 {status}\r\netag: \"1\"\r\ncontent-length: 0\r\n\r\n")
                .unwrap();
        });
        let store = AmazonS3Builder::new()
            .with_bucket_name("bucket")
            .with_access_key_id("dummy")
            .with_secret_access_key("dummy")
            .with_endpoint(endpoint)
            .with_allow_http(true)
            .with_http_connector(Connector { world: World::real(), stats: Arc::default() });
        Bucket::in_store(Arc::new(store.build().unwrap()))
    }

    #[tokio::test]
    async fn request_without_a_response_is_repeated() {
        let (one, other) = (store_that_loses_a_request(), store_that_loses_a_request());
        let (created, found) = tokio::join!(one.create("a", "".into()), other.has("a"));
        assert_eq!((created, found), (Ok(true), Ok(false)));
    }

    #[test]
    fn dates_of_answers_are_read() {
        assert_eq!(seconds("Thu, 01 Jan 1970 00:01:05 GMT"), Some(65));
        assert_eq!(seconds("yesterday"), None);
    }
}
