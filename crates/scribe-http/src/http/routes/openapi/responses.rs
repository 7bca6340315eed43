//! The statuses and headers of responses, by the id of their operation.

use http::StatusCode;
use utoipa::openapi::{HeaderBuilder, ResponseBuilder};

use super::parameters::ValueType::{self, Flag, Number, Text};

/// Stands for the refusals of all operations.
const REFUSAL: &str = "refusal";

/// Name, type, meaning, and the operations that can send it.
#[rustfmt::skip]
const HEADERS: &[(&str, ValueType, &str, &[&str])] = &[
    ("Content-Range", Text, "With 206: which bytes of the value follow.", &["get"]),
    ("ETag", Text, "For `If-Match` and `If-None-Match`.", &["put", "delete", "get", "checkpoint", "tile", "entry_bundle"]),
    ("Retry-After", Number, "Seconds to wait before a retry.", &[REFUSAL]),
    ("Scribe-Archived", Number, "The entries that the archive holds, if the ledger has one.", &["put", "delete", "transact", "get", "receipt", "receipts", "answer", "checkpoint"]),
    ("Scribe-Error", Text, "The code. A refusal without it is not the node's.", &[REFUSAL]),
    ("Scribe-Index", Number, "The index of the entry.", &["get", "receipt", "entry", "answer", REFUSAL]),
    ("Scribe-Leaf-Hash", Text, "The entry's leaf hash, in hex.", &["get"]),
    ("Scribe-Meta-*", Text, "One header `Scribe-Meta-NAME` for each pair of metadata.", &["get"]),
    ("Scribe-Next", Text, "The `cursor` of the next part, if there is one.", &["answer", "evidence"]),
    ("Scribe-Note", Text, "Unsigned remarks on a part of a signed result, one in each line, percent-encoded.", &["evidence"]),
    ("Scribe-Proof-Length", Number, "So many bytes of the body are a `Proof`. The value follows.", &["get"]),
    ("Scribe-Replayed", Flag, "An earlier request has appended this write.", &["put", "delete", "transact"]),
    ("Scribe-Timestamp", Number, "The entry's time, in milliseconds since 1970.", &["get"]),
    ("Scribe-Tree-Size", Number, "The tree size that the response covers.", &["get", "history", "receipt", "receipts", "answer", "list_keys", "entries", "checkpoint"]),
    ("X-Request-Id", Text, "Names the request in the node's log.", &[REFUSAL]),
];

/// The statuses besides the usual one that carry no problem.
pub(super) fn other_statuses(operation: &str) -> &'static [(StatusCode, &'static str)] {
    const UNCHANGED: (StatusCode, &str) = (StatusCode::NOT_MODIFIED, "The `ETag` is still current");
    match operation {
        "get" => &[(StatusCode::PARTIAL_CONTENT, "The `Range` of the value"), UNCHANGED],
        "checkpoint" | "tile" | "entry_bundle" => &[UNCHANGED],
        "add_index" => &[(StatusCode::OK, "The index exists already")],
        "erase" => &[(StatusCode::OK, "No new entry was written")],
        "ready" => &[(StatusCode::SERVICE_UNAVAILABLE, "The node is not ready")],
        _ => &[],
    }
}

pub(super) fn response(operation: &str, meaning: &str) -> ResponseBuilder {
    let mut response = ResponseBuilder::new().description(meaning);
    for (name, value_type, meaning, operations) in HEADERS {
        if operations.contains(&operation) {
            let header =
                HeaderBuilder::new().schema(Some(value_type.schema())).description(Some(*meaning));
            response = response.header(*name, header.build());
        }
    }
    response
}

pub(super) fn refusal() -> ResponseBuilder {
    response(REFUSAL, "A refusal, with one stable code")
}
