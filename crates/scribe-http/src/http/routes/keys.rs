//! `/v1/keys/{key}` and below: put, get, delete, history, receipt.
//!
//! Put and get are the most frequent requests: they avoid the router and allocate little.

use std::time::Duration;

use bytes::Bytes;
use http::header::{
    ACCEPT_RANGES, CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_RANGE, CONTENT_TYPE, ETAG, IF_MATCH,
    IF_RANGE, RANGE,
};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode};
use hyper::body::Incoming;
use scribe_client::code::ErrorCode;
use scribe_client::wire::{self, HEADER_META_PREFIX, ProofWanted};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::LeafKind;

use super::{convert, prove};
use crate::http::app::{App, caught_up, read_size, wait_applied};
use crate::http::patience::Watch;
use crate::http::reply::body::ReplyBody;
use crate::http::reply::error::{ApiError, Reply, json_bytes, json_reply};
use crate::http::reply::headers;
use crate::http::request::body::{read_body, within};
use crate::http::request::caller::{Caller, Sight};
use crate::http::request::cursor::{self, HistoryCursor};
use crate::http::request::key_path::{self, KeyResource};
use crate::http::request::query::{self, Consistency, Query, Wait, WriteHeaders};
use crate::http::request::range::{self, ByteRange};
use crate::limits;
use crate::node::base::budget::Portion;
use crate::node::writing::replay::WrittenKey;
use crate::node::{AppendError, Entry, ReadError};
use crate::sequencer::{Appended, Write, WriteKind};
use crate::world::blocking;

/// A value up to this length is copied out of the buffer that it was read into, which has 8 KiB.
const COPIED_LENGTH_MAX: usize = 2_048;
/// How long a refusal waits to learn what the first request did. The write may have used most of the client's timeout.
const FIRST_WRITE_WAIT: Duration = Duration::from_secs(2);

/// Answers a request whose path begins with [`key_path::KEYS_PREFIX`], unless it is for [`put`].
pub(crate) async fn answer(
    app: &App,
    caller: &Caller,
    watch: &Watch,
    request: Box<Request<Incoming>>,
    parameters: &[&'static str],
) -> Reply {
    let (mut parts, mut body) = request.into_parts();
    let rest = parts.uri.path().strip_prefix(key_path::KEYS_PREFIX).unwrap_or_default();
    let (segment, resource) = key_path::split(rest)?;
    let query = Query::parse(parts.uri.query(), parameters);
    let (fields, source) = (&mut parts.headers, IncomingWrite { caller, watch, body: &mut body });
    match (resource, &parts.method) {
        (KeyResource::Value, &Method::GET | &Method::HEAD) => {
            let proof = prove::wanted(fields).filter(|_| parts.method == Method::GET);
            get(app, caller, segment, query?, fields, proof).await
        }
        (KeyResource::Value, &Method::DELETE) => {
            Box::pin(delete(app, source, segment, query?, fields)).await
        }
        (KeyResource::Value, method) => {
            Err(ApiError::method_not_allowed(method, "GET, HEAD, PUT, DELETE"))
        }
        (KeyResource::History, &Method::GET | &Method::HEAD) => {
            Box::pin(history(app, caller, segment, query?, fields)).await
        }
        (KeyResource::Receipt, &Method::GET | &Method::HEAD) => {
            Box::pin(receipt(app, caller, segment, query?, fields)).await
        }
        (_, method) => Err(ApiError::method_not_allowed(method, "GET, HEAD")),
    }
}

/// Where a write comes from.
struct IncomingWrite<'a> {
    caller: &'a Caller,
    watch: &'a Watch,
    body: &'a mut Incoming,
}

/// `PUT /v1/keys/{key}`
pub(crate) async fn put(
    app: &App,
    caller: &Caller,
    watch: &Watch,
    request: Box<Request<Incoming>>,
    parameters: &[&'static str],
) -> Reply {
    // The request is freed before the wait, and the write is moved on: with many connections, each byte that a waiting
    // future holds is a miss of the processor's cache.
    let (named, appending, wait, proof, memory) = {
        let Put { write, wait, proof, memory } =
            read_put(app, caller, watch, request, parameters).await?;
        let late = watch.sleep(limits::REQUEST_TIMEOUT_MS);
        let named = write.idempotency_key.clone().map(|name| (name, write.key.clone()));
        (named, app.node.append_until(write, late), wait, proof, memory)
    };
    let wish = prove::announce(app, wait, proof);
    let appended = appending.await;
    drop((memory, wish));
    let appended = match appended {
        Ok(appended) => appended,
        // Boxed, so that the future of a plain write stays small.
        Err(error) => return Err(Box::pin(refusal(app, caller, error, named, false)).await),
    };
    if wait != Wait::Appended {
        wait_for(app, wait, appended.tree_size, appended.index).await?;
    }
    Ok(appended_reply(app, caller, &appended, proof).await)
}

/// The refusal of a put or delete. `named` has its idempotency key and its key.
async fn refusal(
    app: &App,
    caller: &Caller,
    error: AppendError,
    named: Option<(String, Bytes)>,
    deletes: bool,
) -> ApiError {
    let has_version = matches!(error, AppendError::ConditionFailed { current_index: Some(_), .. });
    let refused = ApiError::from_append(error, false);
    // Without an idempotency key, the node cannot tell a proxy's second attempt from another client's write.
    if has_version && named.is_none() {
        return refused.hint(
            "if a proxy or library has repeated this request, that version may be yours; an Idempotency-Key tells",
        );
    }
    let named = named.map(|(name, key)| (name, vec![(key, deletes)]));
    explain_mismatch(app, caller, refused, named).await
}

/// Adds to `idempotency_mismatch` what the first request did. Each principal has its own idempotency keys, so it learns
/// only of its own requests.
pub(super) async fn explain_mismatch(
    app: &App,
    caller: &Caller,
    refused: ApiError,
    named: Option<(String, Vec<WrittenKey>)>,
) -> ApiError {
    let Some((key, written)) = named.filter(|_| refused.code() == ErrorCode::IdempotencyMismatch)
    else {
        return refused;
    };
    let writer = caller.writer(app);
    match tokio::time::timeout(
        FIRST_WRITE_WAIT,
        app.node.components().writing.first_write(&key, &writer, written),
    )
    .await
    {
        Ok(Some(first)) => refused.about_first_request(first),
        _ => refused,
    }
}

/// A PUT that is read. It shares no memory with a short request.
struct Put {
    write: Write,
    wait: Wait,
    proof: Option<ProofWanted>,
    memory: (Portion, Portion),
}

async fn read_put(
    app: &App,
    caller: &Caller,
    watch: &Watch,
    mut request: Box<Request<Incoming>>,
    parameters: &[&'static str],
) -> Result<Put, ApiError> {
    // Refuse what is wrong before reading the body.
    let checked = Query::parse(request.uri().query(), parameters).and_then(|query| {
        let wait = check_wait(app, query.wait()?)?;
        let segment = request.uri().path().strip_prefix(key_path::KEYS_PREFIX).unwrap_or_default();
        let key = key_path::decode(segment, query.key_encoding()?)?;
        caller.writes(&key)?;
        Ok((key, wait, WriteHeaders::parse(request.headers())?))
    });
    let (key, wait, write) = checked.map_err(ApiError::leaving_request_unread)?;
    let limit = app.options.value_length_max;
    let value = read_body(request.body_mut(), limit, app.budget.of(caller.id()), watch, |found| {
        ApiError::value_too_large(found, limit)
    });
    let (value, share) = value.await?.into_parts();
    // Wait for memory. If the node refused instead, small writes would starve large ones.
    let capacity = app.writes.of(caller.id()).reserve(value.len()).await?;
    let value =
        if value.len() <= COPIED_LENGTH_MAX { Bytes::copy_from_slice(&value) } else { value };
    let write = Write {
        key,
        kind: WriteKind::Put { metadata: write.metadata, value },
        condition: write.condition,
        idempotency_key: write.idempotency_key,
        writer: caller.writer(app),
    };
    Ok(Put { write, wait, proof: prove::wanted(request.headers()), memory: (share, capacity) })
}

async fn delete(
    app: &App,
    IncomingWrite { caller, watch, body }: IncomingWrite<'_>,
    segment: &str,
    query: Query<'_>,
    fields: &mut HeaderMap,
) -> Reply {
    let wait = check_wait(app, query.wait()?)?;
    let key = key_path::decode(segment, query.key_encoding()?)?;
    caller.writes(&key)?;
    let write = WriteHeaders::parse(fields)?;
    if !write.metadata.pairs.is_empty() {
        return Err(ApiError::invalid_argument(
            "a delete carries no metadata, found Scribe-Meta headers",
        ));
    }
    read_body(body, 0, app.budget.of(caller.id()), watch, |found| {
        let found = found.map_or_else(|| "one".to_owned(), |found| format!("{found} bytes"));
        ApiError::invalid_argument(format!("a delete takes no body, found {found}"))
    })
    .await?;
    let named = write.idempotency_key.clone().map(|name| (name, key.clone()));
    let wish = prove::announce(app, wait, prove::wanted(fields));
    let appended = app
        .node
        .append(Write {
            key,
            kind: WriteKind::Delete,
            condition: write.condition,
            idempotency_key: write.idempotency_key,
            writer: caller.writer(app),
        })
        .await;
    drop(wish);
    let appended = match appended {
        Ok(appended) => appended,
        Err(error) => return Err(refusal(app, caller, error, named, true).await),
    };
    wait_for(app, wait, appended.tree_size, appended.index).await?;
    Ok(appended_reply(app, caller, &appended, prove::wanted(fields)).await)
}

/// Empties the request's header map for the reply; hyper reuses it for the next request. So nothing is allocated.
fn recycled(fields: &mut HeaderMap) -> HeaderMap {
    let mut map = std::mem::take(fields);
    map.clear();
    map
}

async fn appended_reply(
    app: &App,
    caller: &Caller,
    appended: &Appended,
    proof: Option<ProofWanted>,
) -> Response<ReplyBody> {
    let mut json = Vec::with_capacity(192);
    convert::write_appended(&mut json, appended);
    let share = match proof {
        None => None,
        // Boxed, so that the future of a plain write stays small.
        Some(wanted) => {
            let entries = std::slice::from_ref(appended);
            Box::pin(prove::add_to_write(app, caller, wanted, entries, &mut json)).await
        }
    };
    let mut reply = json_bytes(StatusCode::CREATED, json);
    reply.body_mut().hold(share);
    let fields = reply.headers_mut();
    fields.insert(ETAG, etag(appended.index));
    if appended.replayed {
        fields.insert(headers::SCRIBE_REPLAYED, headers::TRUE);
    }
    reply
}

/// Refuses to wait for an archive that does not exist, before anything is written.
pub(crate) fn check_wait(app: &App, wait: Wait) -> Result<Wait, ApiError> {
    if wait == Wait::Archived && app.node.components().archiving.archived_size().is_none() {
        return Err(ApiError::no_archive());
    }
    Ok(wait)
}

/// Waits for the moment that the client asked for, after a durable write.
///
/// # Errors
/// It does not come in time; the refusal names the entry, which is durable.
pub(crate) async fn wait_for(
    app: &App,
    wait: Wait,
    size: TreeSize,
    index: LeafIndex,
) -> Result<(), ApiError> {
    reach(app, wait, size).await.map_err(|error| late(index, &error))
}

/// Waits until `size` leaves are published or archived. The error says why they are not.
pub(crate) async fn reach(app: &App, wait: Wait, size: TreeSize) -> Result<(), String> {
    match wait {
        Wait::Appended => Ok(()),
        // Boxed, so that the future of a plain write stays small.
        Wait::Published => Box::pin(app.node.base().publish(size))
            .await
            .map(drop)
            .map_err(|error| error.to_string()),
        Wait::Archived => Box::pin(app.node.components().archiving.wait_archived(size))
            .await
            .map_err(|error| error.to_string()),
    }
}

/// The entry is durable, and what the client waits for is late.
pub(crate) fn late(index: LeafIndex, error: &str) -> ApiError {
    ApiError::not_published(
        format!("the entry was appended at index {index}, but: {error}"),
        Some(index.get()),
    )
    .hint("the entry is safe; read it later, or retry with the same Idempotency-Key")
}

async fn get(
    app: &App,
    caller: &Caller,
    segment: &str,
    query: Query<'_>,
    fields: &mut HeaderMap,
    proof: Option<ProofWanted>,
) -> Reply {
    let key = key_path::decode(segment, query.key_encoding()?)?;
    caller.reads(&key)?;
    let ((entry, size), share) = within!(
        app.answers.of(caller.id()),
        |found| found.0.value().len(),
        caught_up!(app, find(app, &key, &query, fields).await)?
    );
    // Before any 304: a cache must not keep what is erased.
    if let Some(by) = entry.erased_by {
        return Err(ApiError::of_read(&app.node, ReadError::Erased { index: entry.index, by }));
    }
    if let Some(value) = fields.get(IF_MATCH)
        && value.as_bytes() != b"*"
        && query::parse_if_match(value)? != entry.index
    {
        return Err(ApiError::condition_failed(Some(entry.index.get()), false));
    }
    if query::none_match_names(fields, entry.index) {
        let mut reply = Response::new(ReplyBody::empty());
        *reply.status_mut() = StatusCode::NOT_MODIFIED;
        *reply.headers_mut() = recycled(fields);
        entry_headers(reply.headers_mut(), &entry, size)?;
        return Ok(reply);
    }
    if let Some(wanted) = proof
        && !fields.contains_key(RANGE)
    {
        let mut head = HeaderMap::with_capacity(16);
        entry_headers(&mut head, &entry, size)?;
        if let Some(reply) = Box::pin(prove::read_reply(app, caller, wanted, &entry, head)).await {
            return Ok(reply);
        }
    }
    let value = entry.value();
    let range = match fields.get(RANGE) {
        Some(asked) if if_range_holds(fields, entry.index) => range::parse(asked, value.len()),
        _ => ByteRange::Whole,
    };
    let (status, slice) = match range {
        ByteRange::Whole => (StatusCode::OK, value.clone()),
        ByteRange::Part { start, end } => (StatusCode::PARTIAL_CONTENT, value.slice(start..end)),
        ByteRange::Unsatisfiable => return Err(ApiError::range_not_satisfiable(value.len())),
    };
    let mut reply = Response::new(ReplyBody::full(slice));
    reply.body_mut().hold(share);
    *reply.status_mut() = status;
    *reply.headers_mut() = recycled(fields);
    let fields = reply.headers_mut();
    entry_headers(fields, &entry, size)?;
    value_headers(fields, &entry)?;
    if let ByteRange::Part { start, end } = range
        && let Ok(text) =
            HeaderValue::from_str(&format!("bytes {start}-{}/{}", end - 1, value.len()))
    {
        fields.insert(CONTENT_RANGE, text);
    }
    Ok(reply)
}

/// The requested version, and the tree size it was read at.
async fn find(
    app: &App,
    key: &Bytes,
    query: &Query<'_>,
    fields: &HeaderMap,
) -> Result<(Entry, TreeSize), ApiError> {
    let index = query.number("index")?.map(LeafIndex::new);
    let at = query.at()?;
    if index.is_some() && at.is_some() {
        return Err(ApiError::invalid_argument(
            "index and at are both given, allowed is one of them",
        ));
    }
    let consistency = query.consistency()?;
    let applied = app.node.base().applied_size();
    let size = match index {
        // An applied version never changes: no majority is needed.
        Some(index) if applied.contains(index) && !query::has_min_index(fields) => applied,
        _ => read_size(app, at, consistency, fields).await?,
    };
    let entry = match index {
        None => app.node.components().reading.read_latest(key, size).await?,
        Some(index) if !size.contains(index) => {
            return Err(ApiError::beyond_end(
                &app.node,
                format!("index {index} was asked for"),
                size,
            ));
        }
        Some(index) => {
            let version = app.node.read_version(key, index).await?;
            let Some(version) = version else {
                return Err(ApiError::not_found(format!(
                    "the entry at index {index} is not a version of this key"
                ))
                .hint("the key's history lists its versions"));
            };
            Some(version)
        }
    };
    match entry {
        None => Err(ApiError::not_found("the key has no version")),
        Some(entry) if entry.parsed().map_err(ReadError::from)?.kind == LeafKind::Delete => {
            Err(ApiError::deleted(entry.index.get()))
        }
        Some(entry) => Ok((entry, size)),
    }
}

fn etag(index: LeafIndex) -> HeaderValue {
    // Exactly as long as the text: `Bytes` allocates once more for a vector with spare capacity.
    let mut text = Vec::with_capacity(3 + index.get().checked_ilog10().unwrap_or(0) as usize);
    text.push(b'"');
    convert::write_number(&mut text, index.get());
    text.push(b'"');
    // Digits in quotes are a valid header value.
    HeaderValue::from_maybe_shared(Bytes::from(text)).unwrap_or(HeaderValue::from_static("\"\""))
}

fn entry_headers(fields: &mut HeaderMap, entry: &Entry, size: TreeSize) -> Result<(), ApiError> {
    let timestamp_ms = entry.parsed().map_err(ReadError::from)?.timestamp_ms;
    let mut hash = Vec::with_capacity(64);
    convert::write_hex(&mut hash, &entry.leaf_hash());
    fields.insert(ETAG, etag(entry.index));
    fields.insert(headers::SCRIBE_INDEX, HeaderValue::from(entry.index.get()));
    fields.insert(headers::SCRIBE_TIMESTAMP, HeaderValue::from(timestamp_ms));
    if let Ok(hash) = HeaderValue::from_maybe_shared(Bytes::from(hash)) {
        fields.insert(headers::SCRIBE_LEAF_HASH, hash);
    }
    fields.insert(headers::SCRIBE_TREE_SIZE, HeaderValue::from(size.get()));
    fields.insert(CACHE_CONTROL, headers::NO_CACHE);
    fields.insert(headers::X_CONTENT_TYPE_OPTIONS, headers::NOSNIFF);
    fields.insert(headers::CONTENT_SECURITY_POLICY, headers::SANDBOX);
    Ok(())
}

fn value_headers(fields: &mut HeaderMap, entry: &Entry) -> Result<(), ApiError> {
    let metadata = entry.metadata().map_err(ReadError::from)?;
    let content_type = if metadata.content_type.is_empty() {
        None
    } else {
        HeaderValue::from_bytes(metadata.content_type.as_bytes()).ok()
    };
    fields.insert(CONTENT_TYPE, content_type.unwrap_or(headers::OCTET_STREAM));
    fields.insert(ACCEPT_RANGES, headers::BYTES);
    for (name, value) in &metadata.pairs {
        let name = format!("{HEADER_META_PREFIX}{name}");
        if let (Ok(name), Ok(value)) =
            (HeaderName::from_bytes(name.as_bytes()), HeaderValue::from_bytes(value.as_bytes()))
        {
            fields.append(name, value);
        }
    }
    Ok(())
}

/// `If-Range`: the range applies only to this version (RFC 9110, 13.1.5: strong comparison).
fn if_range_holds(fields: &HeaderMap, index: LeafIndex) -> bool {
    fields.get(IF_RANGE).is_none_or(|value| query::strong_tag(value.as_bytes()) == Some(index))
}

async fn history(
    app: &App,
    caller: &Caller,
    segment: &str,
    query: Query<'_>,
    fields: &HeaderMap,
) -> Reply {
    let key = key_path::decode(segment, query.key_encoding()?)?;
    let sight = caller.or_audits(caller.reads(&key))?;
    let limit = query.limit()?;
    let cursor = query.text("cursor")?.map(HistoryCursor::parse).transpose()?;
    if let (Some(cursor), Consistency::Stale) = (cursor, query.consistency()?) {
        // The cursor may be from a node that is further. This one would skip the versions that it lacks.
        wait_applied(app, cursor.below.next_index()).await?;
    }
    let size = read_size(app, query.at()?, query.consistency()?, fields).await?;
    // A cursor is the index of the last version that was shown.
    let applied = app.node.base().applied_size();
    if let Some(last) = cursor.map(|cursor| cursor.below.next_index())
        && applied.contains(last)
        && app.node.components().reading.find_version(&key, Some(last), applied)?.is_none()
    {
        return Err(cursor::refused());
    }
    let below = cursor.map_or(size, |cursor| cursor.below.min(size));
    let (mut versions, more) = caught_up!(app, {
        let (node, key) = (app.node.clone(), key.clone());
        blocking::run(move || versions_below(&node, &key, below, limit)).await?
    })?;
    if versions.is_empty() && cursor.is_none() {
        return Err(ApiError::not_found("the key has no version"));
    }
    let next = match versions.last() {
        Some(last) if more => Some(HistoryCursor { below: TreeSize::new(last.index) }.encode()),
        _ => None,
    };
    if sight == Sight::Leaves {
        versions.iter_mut().for_each(wire::Version::redact);
    }
    let mut page = wire::History::default();
    (page.versions, page.next) = (versions, next);
    let mut reply = json_reply(&page);
    reply.headers_mut().insert(headers::SCRIBE_TREE_SIZE, HeaderValue::from(size.get()));
    Ok(reply)
}

/// Up to `limit` versions, newest first, and whether there are more. Reads a few at a time, so that a thousand values
/// of 8 MiB are never in memory at once.
fn versions_below(
    node: &crate::node::Node,
    key: &[u8],
    mut below: TreeSize,
    limit: usize,
) -> Result<(Vec<wire::Version>, bool), ApiError> {
    let mut versions = Vec::new();
    let mut step = 16;
    // One more than `limit` shows whether there is a next page.
    while versions.len() <= limit {
        let wanted = step.min(limit + 1 - versions.len());
        let entries = node.history(key, below, wanted)?;
        let Some(last) = entries.last() else { break };
        below = TreeSize::new(last.index.get());
        let bytes: usize = entries.iter().map(|entry| entry.value().len()).sum();
        let found = entries.len();
        for entry in &entries {
            versions.push(convert::version(node, entry)?);
        }
        if found < wanted {
            break;
        }
        step = (limits::PAGE_BYTES_MAX / (bytes / found).max(1)).clamp(1, 256);
    }
    let more = versions.len() > limit;
    versions.truncate(limit);
    Ok((versions, more))
}

async fn receipt(
    app: &App,
    caller: &Caller,
    segment: &str,
    query: Query<'_>,
    fields: &HeaderMap,
) -> Reply {
    let key = key_path::decode(segment, query.key_encoding()?)?;
    if let Some(index) = caller.proves(&key, query.number("index")?.map(LeafIndex::new))? {
        if !app.node.base().applied_size().contains(index) {
            read_size(app, None, query.consistency()?, fields).await?;
        }
        // An entry that arrives after this check must not be shown unchecked.
        let size = app.node.base().applied_size();
        if !size.contains(index) {
            return Err(ApiError::beyond_end(
                &app.node,
                format!("index {index} was asked for"),
                size,
            ));
        }
        let entry = caught_up!(app, app.node.base().read_entry(index).await.map_err(Into::into))?;
        caller.wrote(&key, entry.as_ref())?;
    }
    let entry = caught_up!(app, find_any(app, &key, &query, fields).await)?;
    let entry = entry.ok_or_else(|| ApiError::not_found("the key has no version"))?;
    receipt_of(app, entry, fields).await
}

/// As [`find`], but also finds a tombstone: its receipt proves the deletion.
async fn find_any(
    app: &App,
    key: &Bytes,
    query: &Query<'_>,
    fields: &HeaderMap,
) -> Result<Option<Entry>, ApiError> {
    match find(app, key, query, fields).await {
        Ok((entry, _)) => Ok(Some(entry)),
        Err(error) => match error.deleted_index() {
            Some(index) => Ok(app.node.read_version(key, LeafIndex::new(index)).await?),
            None => Err(error),
        },
    }
}

pub(super) async fn receipt_of(app: &App, entry: Entry, fields: &HeaderMap) -> Reply {
    let witnessed = prove::witnessed(app, fields, entry.index.tree_size()).await?;
    let published =
        match witnessed.or_else(|| app.node.checkpoint_covering(entry.index.tree_size())) {
            Some(published) => published,
            None => app.node.base().publish(entry.index.tree_size()).await.map_err(|error| {
                ApiError::not_published(
                    format!("the entry at index {} is safe, but: {error}", entry.index),
                    Some(entry.index.get()),
                )
            })?,
        };
    let (index, size) = (entry.index, published.size);
    // Most receipts need no disk, and so no other thread.
    let receipt = match app.node.components().reading.receipt_in_memory(&entry, &published)? {
        Some(receipt) => receipt,
        None => {
            let node = app.node.clone();
            app.read_tiles(move || node.components().reading.receipt(&entry, &published)).await??
        }
    };
    let text = receipt.to_text();
    let mut reply = Response::new(ReplyBody::full(text));
    let fields = reply.headers_mut();
    fields.insert(CONTENT_TYPE, headers::NOTE);
    fields.insert(headers::SCRIBE_INDEX, HeaderValue::from(index.get()));
    fields.insert(headers::SCRIBE_TREE_SIZE, HeaderValue::from(size.get()));
    fields.insert(CACHE_CONTROL, headers::NO_CACHE);
    fields.insert(headers::X_CONTENT_TYPE_OPTIONS, headers::NOSNIFF);
    if let Ok(name) =
        HeaderValue::from_str(&format!("inline; filename=\"entry-{index}.tlog-proof\""))
    {
        fields.insert(CONTENT_DISPOSITION, name);
    }
    Ok(reply)
}
