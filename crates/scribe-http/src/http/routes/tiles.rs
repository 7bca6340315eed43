//! `GET /checkpoint` and `GET /tile/…`: the static read side (<https://c2sp.org/tlog-tiles>).
//!
//! Tiles never change, so caches keep them for a year. Therefore only tiles under the newest checkpoint are served:
//! entries beyond it may still be lost. Web pages of any origin may read checkpoints and hashes, but not bundles,
//! which name keys and authors (see `pages`). A bundle has only leaves; for whole entries see `/v1/entries`.

use bytes::Bytes;
use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ALLOW, CACHE_CONTROL, CONTENT_TYPE,
    ETAG,
};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode};
use hyper::body::Incoming;
use scribe_proof::hash::{Hash, sha256};
use scribe_proof::tile::{Tile, TilePath};

use super::convert;
use crate::http::app::App;
use crate::http::reply::body::ReplyBody;
use crate::http::reply::error::{ApiError, Reply};
use crate::http::reply::headers;
use crate::http::request::caller::{Caller, Needs};
use crate::http::request::query::{self, Query};
use crate::node::{Published, StoredTile};

/// Tiles and entry bundles.
const TILE_PREFIX: &str = "/tile/";
/// Entry bundles alone.
const BUNDLE_PREFIX: &str = "/tile/entries";
const CHECKPOINT: &str = "/checkpoint";

const METHODS: &str = "GET, HEAD, OPTIONS";
const FOR_EVER: HeaderValue = HeaderValue::from_static("public, max-age=31536000, immutable");
const FOR_EVER_PRIVATE: HeaderValue =
    HeaderValue::from_static("private, max-age=31536000, immutable");
const BRIEFLY_PRIVATE: HeaderValue = HeaderValue::from_static("private, max-age=1");
/// There is a new checkpoint every second while entries are appended.
const BRIEFLY: HeaderValue = HeaderValue::from_static("public, max-age=1");
const ANYBODY: HeaderValue = HeaderValue::from_static("*");
/// Headers that a page may read, besides those that browsers always show.
const EXPOSED: HeaderValue =
    HeaderValue::from_static("ETag, Content-Length, Retry-After, Scribe-Tree-Size");
const CROSS_ORIGIN_RESOURCE_POLICY: HeaderName =
    HeaderName::from_static("cross-origin-resource-policy");
const CROSS_ORIGIN: HeaderValue = HeaderValue::from_static("cross-origin");

/// Whether this module answers the path.
pub(crate) fn serves(path: &str) -> bool {
    path == CHECKPOINT || path.starts_with(TILE_PREFIX)
}

/// Answers a request if [`serves`] accepts its path.
pub(crate) async fn answer(
    app: &App,
    caller: &Caller,
    request: &Request<Incoming>,
    needs: Needs,
    parameters: &[&'static str],
) -> Response<ReplyBody> {
    let path = request.uri().path();
    let answered = match *request.method() {
        Method::GET | Method::HEAD => match asked(caller, needs, request, parameters) {
            Err(error) => Err(error),
            Ok(_) if path == CHECKPOINT => checkpoint(app, request.headers()).await,
            Ok(_) => tile(app, path, request.headers()).await,
        },
        Method::OPTIONS => Ok(preflight()),
        ref method => Err(ApiError::method_not_allowed(method, METHODS).leaving_request_unread()),
    };
    let mut reply = answered.unwrap_or_else(ApiError::into_reply);
    // A shared cache must not hand to others what came for a token.
    if !caller.is_public(needs)
        && let Some(cache) = reply.headers_mut().get_mut(CACHE_CONTROL)
        && *cache != headers::NO_STORE
    {
        *cache = if *cache == FOR_EVER { FOR_EVER_PRIVATE } else { BRIEFLY_PRIVATE };
    }
    if path.starts_with(BUNDLE_PREFIX) {
        return reply;
    }
    // Also for refusals: a page must see "not published yet" and not "no such node".
    let fields = reply.headers_mut();
    fields.insert(ACCESS_CONTROL_ALLOW_ORIGIN, ANYBODY);
    fields.insert(ACCESS_CONTROL_EXPOSE_HEADERS, EXPOSED);
    fields.insert(CROSS_ORIGIN_RESOURCE_POLICY, CROSS_ORIGIN);
    reply
}

fn asked<'a>(
    caller: &Caller,
    needs: Needs,
    request: &'a Request<Incoming>,
    parameters: &[&'static str],
) -> Result<Query<'a>, ApiError> {
    caller.check(needs)?;
    Query::with_consistency(request.uri().query(), parameters)
}

async fn checkpoint(app: &App, fields: &HeaderMap) -> Reply {
    let newest = newest(app)?;
    let published = super::prove::witnessed(app, fields, newest.size).await?.unwrap_or(newest);
    // By its bytes: late cosignatures change the note, but not the tree.
    let tag = etag(&sha256(published.note.as_bytes()));
    let mut reply =
        file(fields, tag, BRIEFLY, headers::NOTE, || Bytes::from(published.note.clone()));
    reply.headers_mut().insert(headers::SCRIBE_TREE_SIZE, HeaderValue::from(published.size.get()));
    reply.headers_mut().append(http::header::VARY, HeaderValue::from_static("Scribe-Witnessed"));
    Ok(reply)
}

/// `GET /tile/<L>/<N>[.p/<W>]` and `GET /tile/entries/<N>[.p/<W>]`
async fn tile(app: &App, path: &str, fields: &HeaderMap) -> Reply {
    let path = TilePath::parse(path.trim_start_matches('/')).map_err(|error| {
        ApiError::not_found(error.to_string()).hint(
            "tile 1234067 of level 0 is /tile/0/x001/x234/067, and the first 5 of its hashes are /tile/0/x001/x234/067.p/5; \
             its entries are at /tile/entries/x001/x234/067",
        )
    })?;
    let tile = match app.node.tile_in_memory(&path) {
        Some(tile) => tile,
        None => Box::pin(stored(app, path)).await?,
    };
    let StoredTile { bytes, identity } = tile;
    Ok(file(fields, etag(&identity), FOR_EVER, headers::OCTET_STREAM, || bytes))
}

/// Reads a tile from disk, on a thread that may wait.
async fn stored(app: &App, path: TilePath) -> Result<StoredTile, ApiError> {
    let published = newest(app)?;
    path.tile().exists_at(published.size).ok_or_else(|| beyond(&path, &published))?;
    let node = app.node.clone();
    Ok(app.read_tiles(move || node.tile(&path, &published)).await??)
}

fn newest(app: &App) -> Result<std::sync::Arc<Published>, ApiError> {
    app.node.checkpoint().ok_or_else(|| {
        ApiError::not_published("there is no checkpoint yet", None)
            .hint("the first one follows the first entry; ?wait=published on a write waits for it")
    })
}

fn beyond(path: &TilePath, published: &Published) -> ApiError {
    let tile = path.tile();
    let refused = ApiError::not_found(format!(
        "{path} goes beyond the newest checkpoint this node has, of tree size {}; allowed are tiles of the published tree",
        published.size
    ))
    .about_tree_size(published.size);
    match Tile::at(tile.level(), tile.index(), published.size) {
        Some(there) => refused.hint(format!("of this tile {} hashes are published", there.width())),
        None => refused.hint("read /checkpoint first: its tree size says which tiles there are"),
    }
}

/// The file, or 304 if the client has it.
pub(super) fn file(
    asked: &HeaderMap,
    tag: HeaderValue,
    cache: HeaderValue,
    content_type: HeaderValue,
    bytes: impl FnOnce() -> Bytes,
) -> Response<ReplyBody> {
    let known = query::none_match(asked, |given| given == tag.as_bytes());
    let mut reply = Response::new(match known {
        true => ReplyBody::empty(),
        false => ReplyBody::full(bytes()),
    });
    if known {
        *reply.status_mut() = StatusCode::NOT_MODIFIED;
    }
    let fields = reply.headers_mut();
    if !known {
        fields.insert(CONTENT_TYPE, content_type);
        fields.insert(headers::X_CONTENT_TYPE_OPTIONS, headers::NOSNIFF);
    }
    fields.insert(CACHE_CONTROL, cache);
    fields.insert(ETAG, tag);
    reply
}

/// The first 128 bits of the hash.
pub(super) fn etag(identity: &Hash) -> HeaderValue {
    let mut text = Vec::with_capacity(66);
    text.push(b'"');
    convert::write_hex(&mut text, identity);
    text.truncate(33);
    text.push(b'"');
    // Digits in quotes are a valid header value.
    HeaderValue::from_maybe_shared(Bytes::from(text)).unwrap_or(HeaderValue::from_static("\"\""))
}

/// Answers a browser's question whether a page may send headers such as `If-None-Match`.
fn preflight() -> Response<ReplyBody> {
    let mut reply = Response::new(ReplyBody::empty());
    *reply.status_mut() = StatusCode::NO_CONTENT;
    let fields = reply.headers_mut();
    fields.insert(ALLOW, HeaderValue::from_static(METHODS));
    fields.insert(ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static("GET, HEAD"));
    fields.insert(
        ACCESS_CONTROL_ALLOW_HEADERS,
        HeaderValue::from_static("If-None-Match, Cache-Control, Scribe-Witnessed"),
    );
    fields.insert(ACCESS_CONTROL_MAX_AGE, HeaderValue::from_static("86400"));
    reply
}
