//! Names and values of headers.

use http::{HeaderName, HeaderValue};
use scribe_client::wire;

pub(crate) const SCRIBE_INDEX: HeaderName = HeaderName::from_static(wire::HEADER_INDEX);
pub(crate) const SCRIBE_TIMESTAMP: HeaderName = HeaderName::from_static(wire::HEADER_TIMESTAMP);
pub(crate) const SCRIBE_LEAF_HASH: HeaderName = HeaderName::from_static(wire::HEADER_LEAF_HASH);
pub(crate) const SCRIBE_TREE_SIZE: HeaderName = HeaderName::from_static(wire::HEADER_TREE_SIZE);
/// The answer repeats the outcome of an earlier request with the same idempotency key.
pub(crate) const SCRIBE_REPLAYED: HeaderName = HeaderName::from_static(wire::HEADER_REPLAYED);
pub(crate) const SCRIBE_ERROR: HeaderName = HeaderName::from_static(wire::HEADER_ERROR);
/// The read must see this index: clients read their own writes.
pub(crate) const SCRIBE_MIN_INDEX: HeaderName = HeaderName::from_static(wire::HEADER_MIN_INDEX);
/// The client asks for the proof of its write or read.
pub(crate) const SCRIBE_PROVE: HeaderName = HeaderName::from_static(wire::HEADER_PROVE);
/// So many bytes of proof stand before the value.
pub(crate) const SCRIBE_PROOF_LENGTH: HeaderName =
    HeaderName::from_static(wire::HEADER_PROOF_LENGTH);
/// The cursor of what follows a response that is no JSON.
pub(crate) const SCRIBE_NEXT: HeaderName = HeaderName::from_static(wire::HEADER_NEXT);
pub(crate) const SCRIBE_NOTE: HeaderName = HeaderName::from_static(wire::HEADER_NOTE);
/// The principal that a JWT acts as; in a refusal, those that it could.
pub(crate) const SCRIBE_PRINCIPAL: HeaderName = HeaderName::from_static(wire::HEADER_PRINCIPAL);
/// The name that proxies use, too.
pub(crate) const X_REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
pub(crate) const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");
/// Asks nginx not to hold a streamed answer back.
pub(crate) const X_ACCEL_BUFFERING: HeaderName = HeaderName::from_static("x-accel-buffering");
/// With `nosniff`: a browser must not guess another content type …
pub(crate) const X_CONTENT_TYPE_OPTIONS: HeaderName = http::header::X_CONTENT_TYPE_OPTIONS;
/// … and with `sandbox`: a page stored as a value must not act in the ledger's origin.
pub(crate) const CONTENT_SECURITY_POLICY: HeaderName = http::header::CONTENT_SECURITY_POLICY;

pub(crate) const NOSNIFF: HeaderValue = HeaderValue::from_static("nosniff");
pub(crate) const SANDBOX: HeaderValue = HeaderValue::from_static("sandbox");
pub(crate) const BYTES: HeaderValue = HeaderValue::from_static("bytes");
pub(crate) const TRUE: HeaderValue = HeaderValue::from_static("true");
pub(crate) const NO_STORE: HeaderValue = HeaderValue::from_static("no-store");
/// Caches may keep the answer, but must ask whether it is current.
pub(crate) const NO_CACHE: HeaderValue = HeaderValue::from_static("no-cache");
pub(crate) const JSON: HeaderValue = HeaderValue::from_static("application/json");
pub(crate) const OCTET_STREAM: HeaderValue = HeaderValue::from_static("application/octet-stream");
/// Receipts, checkpoints and other signed notes.
pub(crate) const NOTE: HeaderValue = HeaderValue::from_static(wire::MEDIA_NOTE);
/// Bulk answers.
pub(crate) const NDJSON: HeaderValue = HeaderValue::from_static(wire::MEDIA_NDJSON);
pub(crate) const EVENT_STREAM: HeaderValue = HeaderValue::from_static("text/event-stream");
