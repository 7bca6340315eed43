//! `POST /v1/streams/{key}`: appends each event of the body as a new version of one key.
//!
//! A shipper reads only the status. It drops a batch after a 4xx, and sends the same bytes again after 429 or 503. So
//! 200 means that every event is appended, whatever may pass is 429 or 503, and no event's content refuses the batch.
//!
//! [`events`] finds the events of a body; [`parts`] appends them, once and in order.

pub(crate) mod events;
pub(crate) mod found;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
mod message;
mod otlp;
mod parts;

use bytes::Bytes;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, Request, Response};
use hyper::body::Incoming;
use scribe_client::code::ErrorCode;
use scribe_client::wire::{MEDIA_NDJSON, Problem, STREAM_BODY_LENGTH_MAX};
use scribe_proof::index::LeafIndex;
use sha2::{Digest as _, Sha256};

use self::events::{Events, Format};
use self::found::{ROOM_MAX, Unreadable};
use self::parts::Stream;
use super::keys::{check_wait, wait_for};
use crate::http::app::App;
use crate::http::budget::BUDGET_UNIT;
use crate::http::patience::Watch;
use crate::http::reply::body::{Portion, ReplyBody};
use crate::http::reply::error::{ApiError, Reply, json_reply};
use crate::http::request::body::read_body;
use crate::http::request::caller::{Caller, Needs};
use crate::http::request::key_path;
use crate::http::request::query::{self, Query, Wait};
use crate::world::blocking;

pub(crate) const STREAMS_PREFIX: &str = "/v1/streams/";
const MEDIA_PROTOBUF: &str = "application/x-protobuf";
/// The longest `Retry-After`. A shipper that is told to wait for hours drops its batch, or misses that an operator
/// raised its limit.
const RETRY_AFTER_MAX_MS: u64 = 5_000;

/// What the head of a request asks for.
struct Head {
    key: Bytes,
    format: Format,
    is_packed: bool,
    idempotency_key: Option<String>,
    wait: Wait,
    /// Refuse the request where an event would be stored in pieces.
    whole: bool,
}

pub(crate) async fn answer(
    app: &App,
    caller: &Caller,
    watch: &Watch,
    request: Request<Incoming>,
    parameters: &[&'static str],
) -> Reply {
    let append = async {
        let head = Head::parse(app, caller, &request, parameters)
            .map_err(ApiError::leaving_request_unread)?;
        let (mut body, limit) = (request.into_body(), STREAM_BODY_LENGTH_MAX);
        let too_large = |found| ApiError::body_too_large(found, limit).hint("send smaller batches");
        let body =
            read_body(&mut body, limit, app.budget.of(caller.id()), watch, too_large).await?;
        let (events, name, _room) = read_events(app, caller, &head, &body.bytes).await?;
        let by_body = head.idempotency_key.is_none();
        let stream =
            Stream::new(app, caller, head.key.clone(), &events, name, by_body, head.whole)?;
        let appended = stream.append().await?;
        app.metrics.count_events(&appended);
        if let Some(last) = appended.last_index.map(LeafIndex::new) {
            wait_for(app, head.wait, last.tree_size(), last).await?;
        }
        Ok(match head.format {
            // The message `ExportLogsServiceResponse` of a full success has no bytes.
            Format::Protobuf => as_protobuf(Response::new(ReplyBody::empty()), Vec::new()),
            Format::Lines | Format::Any => json_reply(&appended),
        })
    };
    append.await.map_err(|error: ApiError| error.for_shippers(RETRY_AFTER_MAX_MS))
}

impl Head {
    fn parse(
        app: &App,
        caller: &Caller,
        request: &Request<Incoming>,
        parameters: &[&'static str],
    ) -> Result<Head, ApiError> {
        caller.check(Needs::Write)?;
        let query = Query::parse(request.uri().query(), parameters)?;
        let key = key_path::decode(encoded_key(request.uri().path())?, query.key_encoding()?)?;
        caller.writes(&key)?;
        let fields = request.headers();
        // Split into lines, such a body would be stored as garbage, and its sender would be told of success.
        let media = media_type(fields).to_ascii_lowercase();
        if media.ends_with("msgpack") || media.starts_with("multipart/") {
            let rule = format!("a body must be JSON, text or OTLP logs, found {media}");
            return Err(ApiError::new(ErrorCode::UnsupportedMediaType, rule)
                .hint("set the shipper's format to JSON lines"));
        }
        Ok(Head {
            key,
            format: format_of(fields),
            is_packed: is_packed(fields)?,
            idempotency_key: query::idempotency_key(fields)?,
            wait: check_wait(app, query.wait()?)?,
            whole: query.flag("whole")?,
        })
    }
}

/// The key in a path. It may have bare slashes, because some shippers decode `%2F` before they send a request.
fn encoded_key(path: &str) -> Result<&str, ApiError> {
    let rest = path.strip_prefix(STREAMS_PREFIX).unwrap_or_default();
    // An OTLP exporter adds the signal to the address that it was given.
    if let Some(signal) = ["/v1/traces", "/v1/metrics"].iter().find(|end| rest.ends_with(**end)) {
        return Err(ApiError::no_such_path(format!("a stream takes /v1/logs, found {signal}"))
            .hint("give this address only to the exporter of logs"));
    }
    Ok(rest.strip_suffix("/v1/logs").unwrap_or(rest))
}

fn media_type(fields: &HeaderMap) -> &str {
    let given = fields.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    given.split(';').next().unwrap_or_default().trim()
}

fn format_of(fields: &HeaderMap) -> Format {
    let media = media_type(fields);
    let is = |names: &[&str]| names.iter().any(|name| name.eq_ignore_ascii_case(media));
    if is(&[MEDIA_PROTOBUF, "application/protobuf"]) {
        Format::Protobuf
    } else if is(&[MEDIA_NDJSON, "application/ndjson", "application/jsonl"]) {
        Format::Lines
    } else {
        Format::Any
    }
}

fn is_packed(fields: &HeaderMap) -> Result<bool, ApiError> {
    let names = fields.get_all(CONTENT_ENCODING).iter().map(HeaderValue::as_bytes);
    let names: Vec<_> = names.map(|name| name.trim_ascii().to_ascii_lowercase()).collect();
    match &names.join(&b',')[..] {
        b"" | b"identity" => Ok(false),
        b"gzip" | b"x-gzip" => Ok(true),
        found => Err(ApiError::new(
            ErrorCode::UnsupportedEncoding,
            format!("Content-Encoding must be gzip or absent, found `{}`", found.escape_ascii()),
        )
        .hint("set the shipper's compression to gzip or none")),
    }
}

/// The events of a body, the name of the request, and the memory that the events take beside the body.
///
/// How much that is shows only afterwards, so the work begins again with more if a guess was too small. It is taken
/// from the memory for responses: requests that hold bodies and wait for more of that memory would block each other.
async fn read_events(
    app: &App,
    caller: &Caller,
    head: &Head,
    body: &Bytes,
) -> Result<(Events, [u8; 32], Portion), ApiError> {
    let (format, is_packed) = (head.format, head.is_packed);
    let grows = is_packed || format == Format::Protobuf;
    let mut room = if grows { body.len() * 16 } else { body.len() / 8 };
    loop {
        room = room.clamp(BUDGET_UNIT, ROOM_MAX);
        let share = app.answers.of(caller.id()).reserve(room).await?;
        let is_short = room.max(body.len()) <= BUDGET_UNIT;
        let (body, key, given) = (body.clone(), head.key.clone(), head.idempotency_key.clone());
        let read = move || {
            let events = Events::read(body, format, is_packed, room)?;
            let name = name_of(&key, given.as_deref(), format, events.body());
            Ok((events, name, share))
        };
        let read = match is_short {
            true => read(),
            false => blocking::run(read).await.map_err(ApiError::task_failed)?,
        };
        match read {
            Ok(read) => return Ok(read),
            Err(Unreadable::NoRoom) if room < ROOM_MAX => room *= 4,
            Err(unreadable) => return Err(refusal(unreadable)),
        }
    }
}

/// What makes two requests the same one. The body counts unpacked, because gzip may hold the time of packing.
fn name_of(key: &[u8], idempotency_key: Option<&str>, format: Format, body: &[u8]) -> [u8; 32] {
    let (kind, rest) = match (idempotency_key, format) {
        (Some(given), _) => (b'k', given.as_bytes()),
        (None, Format::Any) => (b'a', body),
        (None, Format::Lines) => (b'l', body),
        (None, Format::Protobuf) => (b'p', body),
    };
    let hash = Sha256::new().chain_update([kind]).chain_update((key.len() as u64).to_be_bytes());
    hash.chain_update(key).chain_update(rest).finalize().into()
}

fn refusal(unreadable: Unreadable) -> ApiError {
    let (code, hint) = match unreadable {
        Unreadable::NoRoom | Unreadable::TooLong | Unreadable::TooMany => {
            (ErrorCode::BodyTooLarge, "send smaller batches")
        }
        Unreadable::Gzip(_) => (ErrorCode::BadRequest, "send the whole body again"),
        Unreadable::Utf16 => {
            (ErrorCode::UnsupportedMediaType, "`scribe append` reads such a file, and sends UTF-8")
        }
        Unreadable::Malformed => {
            (ErrorCode::BadRequest, "this Content-Type is for `ExportLogsServiceRequest` alone")
        }
    };
    ApiError::new(code, format!("{unreadable}; nothing was appended")).hint(hint)
}

/// Whether a request is one of OTLP in protobuf, whose sender cannot read a refusal in JSON.
pub(crate) fn wants_protobuf<B>(request: &Request<B>) -> bool {
    request.uri().path().starts_with(STREAMS_PREFIX)
        && format_of(request.headers()) == Format::Protobuf
}

/// Turns a refusal into the message `google.rpc.Status`, as OTLP demands. Status and headers stay.
pub(crate) fn refuse_in_protobuf(
    reply: Response<ReplyBody>,
    problem: &Problem,
) -> Response<ReplyBody> {
    let hint = problem.hint.as_ref().map(|hint| format!("; hint: {hint}")).unwrap_or_default();
    let text = format!("{}: {}{hint}", problem.code, problem.detail);
    as_protobuf(reply, message::text_field(2, &text))
}

fn as_protobuf(mut reply: Response<ReplyBody>, message: Vec<u8>) -> Response<ReplyBody> {
    *reply.body_mut() = ReplyBody::full(message);
    reply.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(MEDIA_PROTOBUF));
    reply
}
