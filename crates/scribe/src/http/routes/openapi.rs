//! The table of routes, and `GET /openapi.json`, which shows it.

use std::sync::LazyLock;

use axum::Router;
use axum::routing::{MethodRouter, delete, get, post};
use bytes::Bytes;
use http::{Method, StatusCode};
use scribe_client::code::ErrorCode;
use scribe_client::wire;
use utoipa::OpenApi as _;
use utoipa::openapi::path::{OperationBuilder, ParameterBuilder, ParameterIn, PathItemBuilder};
use utoipa::openapi::request_body::RequestBodyBuilder;
use utoipa::openapi::schema::{ObjectBuilder, Type};
use utoipa::openapi::{
    ContentBuilder, HttpMethod, OpenApi, Ref, RefOr, Required, ResponseBuilder, Schema,
};

use super::{
    access, answer, bulk, cluster, entries, health, ledger, metrics, proofs, receipts,
    transactions, watch,
};
use crate::http::app::App;
use crate::http::reply::error::{ApiError, Reply, json_bytes};
use crate::http::request::caller::Needs;
use crate::http::request::query::Query;

/// The schemas; [`ROUTES`] adds the paths.
#[derive(utoipa::OpenApi)]
#[openapi(
    info(
        title = "Scribe Ledger",
        description = "A distributed, immutable, verifiable key-value ledger. docs/api.md explains the routes."
    ),
    components(schemas(
        ErrorCode,
        wire::Access,
        wire::AccessChange,
        wire::AccessChanged,
        wire::AccessLog,
        wire::AccessLogEntry,
        wire::AccessRecord,
        wire::AccessRequest,
        wire::AccessSelf,
        wire::AccessToken,
        wire::Appended,
        wire::ArchiveRecord,
        wire::ArchiveState,
        wire::BulkDone,
        wire::BulkLine<'_>,
        wire::CheckOperation,
        wire::CatchUp,
        wire::Cluster,
        wire::ClusterChanged,
        wire::ClusterToken,
        wire::ClusterTokenRequest,
        wire::ConsistencyProof,
        wire::DeleteOperation,
        wire::Diagnosis,
        wire::EntryPage,
        wire::EntryReceipt,
        wire::EntryView,
        wire::Format,
        wire::Health,
        wire::HexHash,
        wire::History,
        wire::InclusionProof,
        wire::KeyAnnouncement,
        wire::KeyEntry,
        wire::KeyList,
        wire::KeyPrefix,
        wire::KeyRotated,
        wire::KeyVersion,
        wire::KeysGetRequest,
        wire::KeysGetResponse,
        wire::Kind,
        wire::KnownPrincipal,
        wire::Leader,
        wire::LeaderRequest,
        wire::LedgerInfo,
        wire::Member,
        wire::MemberFormat,
        wire::Members,
        wire::Operation,
        wire::Principal,
        wire::Problem,
        wire::Public,
        wire::PutOperation,
        wire::ReceiptWanted,
        wire::ReceiptsRequest,
        wire::ReceiptsResponse,
        wire::ReplaceRequest,
        wire::TransactionEntry,
        wire::TransactionPlace,
        wire::TransactionRequest,
        wire::TransactionResponse,
        wire::Version,
        wire::WatchProgress,
        wire::WitnessState,
        wire::Witnesses,
    ))
)]
struct Schemas;

/// One operation. The router, this document and the tests of access are made from the table, so a route without
/// `needs` does not compile.
pub(crate) struct RouteSpec {
    method: HttpMethod,
    pub(crate) path: &'static str,
    id: &'static str,
    summary: &'static str,
    /// The right that a request needs on a closed ledger.
    pub(crate) needs: Needs,
    /// The handler; `None` for keys and tiles, which avoid the router.
    serve: Option<fn() -> MethodRouter<App>>,
    query: &'static [&'static str],
    headers: &'static [&'static str],
    /// Media type and schema; no schema name means bytes.
    body: Option<(&'static str, &'static str)>,
    status: StatusCode,
    /// Media type and schema; no schema name means bytes.
    answer: (&'static str, &'static str),
}

const JSON: &str = "application/json";
const BYTES: &str = "application/octet-stream";
const READ_HEADERS: &[&str] = &["Scribe-Min-Index"];
const WRITE_HEADERS: &[&str] =
    &["Idempotency-Key", "If-Match", "If-None-Match", "Content-Type", "Scribe-Meta-*"];

#[rustfmt::skip]
pub(crate) const ROUTES: &[RouteSpec] = &[
    RouteSpec { method: HttpMethod::Put, path: "/v1/keys/{key}", id: "put", summary: "Append a version of a key",
        needs: Needs::Write, serve: None,
        query: &["wait", "key_encoding"], headers: WRITE_HEADERS, body: Some((BYTES, "")),
        status: StatusCode::CREATED, answer: (JSON, "Appended") },
    RouteSpec { method: HttpMethod::Get, path: "/v1/keys/{key}", id: "get", summary: "Read a key's value",
        needs: Needs::Read, serve: None,
        query: &["index", "at", "consistency", "key_encoding"],
        headers: &["Scribe-Min-Index", "If-None-Match", "If-Match", "Range", "If-Range"], body: None,
        status: StatusCode::OK, answer: (BYTES, "") },
    RouteSpec { method: HttpMethod::Delete, path: "/v1/keys/{key}", id: "delete", summary: "Append a tombstone",
        needs: Needs::Write, serve: None,
        query: &["wait", "key_encoding"], headers: &["Idempotency-Key", "If-Match", "If-None-Match"], body: None,
        status: StatusCode::CREATED, answer: (JSON, "Appended") },
    RouteSpec { method: HttpMethod::Get, path: "/v1/keys/{key}/history", id: "history", summary: "List a key's versions, newest first",
        needs: Needs::List, serve: None,
        query: &["limit", "cursor", "at", "consistency", "key_encoding"], headers: READ_HEADERS, body: None,
        status: StatusCode::OK, answer: (JSON, "History") },
    RouteSpec { method: HttpMethod::Get, path: "/v1/keys/{key}/receipt", id: "receipt", summary: "The receipt (tlog-proof) of a version",
        needs: Needs::Receipts, serve: None,
        query: &["index", "at", "consistency", "key_encoding"], headers: READ_HEADERS, body: None,
        status: StatusCode::OK, answer: ("text/plain", "") },
    RouteSpec { method: HttpMethod::Get, path: "/v1/answer", id: "answer", summary: "The latest version of a key, all of its versions, or all keys of a range, with proof",
        needs: Needs::Names, serve: Some(|| get(answer::answer)),
        query: &["proves", "key", "since", "prefix", "start", "end", "at", "consistency", "key_encoding"], headers: READ_HEADERS, body: None,
        status: StatusCode::OK, answer: ("text/plain", "") },
    RouteSpec { method: HttpMethod::Get, path: "/v1/keys", id: "list_keys", summary: "List keys in byte order",
        needs: Needs::List, serve: Some(|| get(transactions::list)),
        query: &["prefix", "start", "end", "delimiter", "details", "at", "limit", "cursor", "consistency", "key_encoding"], headers: READ_HEADERS, body: None,
        status: StatusCode::OK, answer: (JSON, "KeyList") },
    RouteSpec { method: HttpMethod::Post, path: "/v1/keys:get", id: "get_keys", summary: "Read many keys in one consistent read",
        needs: Needs::Read, serve: Some(|| post(transactions::keys_get)),
        query: &["consistency"], headers: READ_HEADERS, body: Some((JSON, "KeysGetRequest")),
        status: StatusCode::OK, answer: (JSON, "KeysGetResponse") },
    RouteSpec { method: HttpMethod::Post, path: "/v1/receipts", id: "receipts", summary: "The receipts of many versions under one checkpoint",
        needs: Needs::Receipts, serve: Some(|| post(receipts::receipts)),
        query: &["consistency"], headers: READ_HEADERS, body: Some((JSON, "ReceiptsRequest")),
        status: StatusCode::OK, answer: (JSON, "ReceiptsResponse") },
    RouteSpec { method: HttpMethod::Post, path: "/v1/transactions", id: "transact", summary: "Append several entries, all or nothing",
        needs: Needs::Write, serve: Some(|| post(transactions::transaction)),
        query: &["wait"], headers: &["Idempotency-Key"], body: Some((JSON, "TransactionRequest")),
        status: StatusCode::CREATED, answer: (JSON, "TransactionResponse") },
    RouteSpec { method: HttpMethod::Post, path: "/v1/entries", id: "upload", summary: "Append many entries, one line each",
        needs: Needs::Write, serve: Some(|| post(bulk::upload)),
        query: &["wait", "results"], headers: &[], body: Some((wire::MEDIA_NDJSON, "BulkLine")),
        status: StatusCode::OK, answer: (wire::MEDIA_NDJSON, "BulkDone") },
    RouteSpec { method: HttpMethod::Get, path: "/v1/entries/{index}", id: "entry", summary: "One entry by its leaf index",
        needs: Needs::Hashes, serve: Some(|| get(entries::entry)),
        query: &["raw", "consistency"], headers: READ_HEADERS, body: None,
        status: StatusCode::OK, answer: (JSON, "EntryView") },
    RouteSpec { method: HttpMethod::Get, path: "/v1/entries", id: "entries", summary: "The ledger in order",
        needs: Needs::Read, serve: Some(|| get(entries::page)),
        query: &["from", "from_time", "limit", "raw", "consistency"], headers: READ_HEADERS, body: None,
        status: StatusCode::OK, answer: (JSON, "EntryPage") },
    RouteSpec { method: HttpMethod::Get, path: "/v1/watch", id: "watch", summary: "Entries as server-sent events",
        needs: Needs::Read, serve: Some(|| get(watch::watch)),
        query: &["from", "prefix", "key", "key_encoding"], headers: &["Last-Event-ID"], body: None,
        status: StatusCode::OK, answer: ("text/event-stream", "") },
    RouteSpec { method: HttpMethod::Get, path: "/v1/proofs/inclusion", id: "inclusion", summary: "An inclusion proof (RFC 6962)",
        needs: Needs::Hashes, serve: Some(|| get(proofs::inclusion)),
        query: &["index", "tree_size", "consistency"], headers: &[], body: None,
        status: StatusCode::OK, answer: (JSON, "InclusionProof") },
    RouteSpec { method: HttpMethod::Get, path: "/v1/proofs/consistency", id: "consistency", summary: "A consistency proof (RFC 6962)",
        needs: Needs::Hashes, serve: Some(|| get(proofs::consistency)),
        query: &["old", "new", "consistency"], headers: &[], body: None,
        status: StatusCode::OK, answer: (JSON, "ConsistencyProof") },
    RouteSpec { method: HttpMethod::Get, path: "/v1/ledger", id: "ledger", summary: "Origin, verifier keys and policy",
        needs: Needs::Hashes, serve: Some(|| get(ledger::ledger)),
        query: &["consistency"], headers: &[], body: None, status: StatusCode::OK, answer: (JSON, "LedgerInfo") },
    RouteSpec { method: HttpMethod::Get, path: "/v1/witnesses", id: "witnesses", summary: "The outside witnesses, and what they cosigned last",
        needs: Needs::Hashes, serve: Some(|| get(ledger::witnesses)),
        query: &[], headers: &[], body: None, status: StatusCode::OK, answer: (JSON, "Witnesses") },
    RouteSpec { method: HttpMethod::Get, path: "/v1/archive", id: "archive", summary: "How far the archive is",
        needs: Needs::Status, serve: Some(|| get(ledger::archive)),
        query: &[], headers: &[], body: None, status: StatusCode::OK, answer: (JSON, "ArchiveState") },
    RouteSpec { method: HttpMethod::Post, path: "/v1/archive/record", id: "record_archive", summary: "Make the voters' archive settings facts of the ledger; from the node's own machine alone",
        needs: Needs::Operator, serve: Some(|| post(cluster::record_archive)),
        query: &[], headers: &[], body: None, status: StatusCode::OK, answer: (JSON, "ArchiveRecord") },
    RouteSpec { method: HttpMethod::Get, path: "/v1/cluster", id: "cluster", summary: "Every member of the cluster and how it is",
        needs: Needs::Status, serve: Some(|| get(cluster::cluster)),
        query: &[], headers: &[], body: None, status: StatusCode::OK, answer: (JSON, "Cluster") },
    RouteSpec { method: HttpMethod::Get, path: "/v1/cluster/members", id: "members", summary: "The members alone",
        needs: Needs::Status, serve: Some(|| get(cluster::members)),
        query: &[], headers: &[], body: None, status: StatusCode::OK, answer: (JSON, "Members") },
    RouteSpec { method: HttpMethod::Delete, path: "/v1/cluster/members/{id}", id: "remove_member", summary: "Remove a member for good; from the node's own machine alone",
        needs: Needs::Operator, serve: Some(|| delete(cluster::remove)),
        query: &[], headers: &[], body: None, status: StatusCode::OK, answer: (JSON, "ClusterChanged") },
    RouteSpec { method: HttpMethod::Post, path: "/v1/cluster/members/{id}/promote", id: "promote_member", summary: "Make a learner a voter; from the node's own machine alone",
        needs: Needs::Operator, serve: Some(|| post(cluster::promote)),
        query: &[], headers: &[], body: None, status: StatusCode::OK, answer: (JSON, "ClusterChanged") },
    RouteSpec { method: HttpMethod::Post, path: "/v1/cluster/members/{id}/replace", id: "replace_member", summary: "Put a learner in a voter's place; from the node's own machine alone",
        needs: Needs::Operator, serve: Some(|| post(cluster::replace)),
        query: &[], headers: &[], body: Some((JSON, "ReplaceRequest")),
        status: StatusCode::OK, answer: (JSON, "ClusterChanged") },
    RouteSpec { method: HttpMethod::Get, path: "/v1/cluster/leader", id: "leader", summary: "Who leads",
        needs: Needs::Status, serve: Some(|| get(cluster::leader)),
        query: &[], headers: &[], body: None, status: StatusCode::OK, answer: (JSON, "Leader") },
    RouteSpec { method: HttpMethod::Post, path: "/v1/cluster/leader", id: "transfer_leader", summary: "Hand leadership to a voter; from the node's own machine alone",
        needs: Needs::Operator, serve: Some(|| post(cluster::transfer)),
        query: &[], headers: &[], body: Some((JSON, "LeaderRequest")),
        status: StatusCode::OK, answer: (JSON, "ClusterChanged") },
    RouteSpec { method: HttpMethod::Post, path: "/v1/cluster/tokens", id: "join_token", summary: "Make a token with which one node can join; from the node's own machine alone",
        needs: Needs::Operator, serve: Some(|| post(cluster::token)),
        query: &[], headers: &[], body: Some((JSON, "ClusterTokenRequest")),
        status: StatusCode::CREATED, answer: (JSON, "ClusterToken") },
    RouteSpec { method: HttpMethod::Post, path: "/v1/cluster/ledger-key", id: "rotate_ledger_key", summary: "Put a new key in the place of the ledger's; from the node's own machine alone",
        needs: Needs::Operator, serve: Some(|| post(cluster::rotate_key)),
        query: &[], headers: &[], body: None, status: StatusCode::OK, answer: (JSON, "KeyRotated") },
    RouteSpec { method: HttpMethod::Get, path: "/v1/access", id: "access", summary: "Who may do what",
        needs: Needs::Operator, serve: Some(|| get(access::show)),
        query: &[], headers: &[], body: None, status: StatusCode::OK, answer: (JSON, "Access") },
    RouteSpec { method: HttpMethod::Post, path: "/v1/access", id: "change_access", summary: "Change who may do what; through the operator's socket alone",
        needs: Needs::Operator, serve: Some(|| post(access::change)),
        query: &[], headers: &[], body: Some((JSON, "AccessRequest")),
        status: StatusCode::CREATED, answer: (JSON, "AccessChanged") },
    RouteSpec { method: HttpMethod::Get, path: "/v1/access/log", id: "access_log", summary: "All changes of who may do what",
        needs: Needs::Operator, serve: Some(|| get(access::log)),
        query: &[], headers: &[], body: None, status: StatusCode::OK, answer: (JSON, "AccessLog") },
    RouteSpec { method: HttpMethod::Get, path: "/v1/access/self", id: "access_self", summary: "What the token in the request may do",
        needs: Needs::Hashes, serve: Some(|| get(access::own)),
        query: &[], headers: &[], body: None, status: StatusCode::OK, answer: (JSON, "AccessSelf") },
    RouteSpec { method: HttpMethod::Get, path: "/checkpoint", id: "checkpoint", summary: "The newest checkpoint (c2sp.org/tlog-checkpoint)",
        needs: Needs::Hashes, serve: None,
        query: &["consistency"], headers: &["If-None-Match"], body: None, status: StatusCode::OK, answer: ("text/plain", "") },
    RouteSpec { method: HttpMethod::Get, path: "/tile/{level}/{place}", id: "tile", summary: "256 hashes of a level of the tree, or .p/W of them (c2sp.org/tlog-tiles)",
        needs: Needs::Hashes, serve: None,
        query: &["consistency"], headers: &["If-None-Match"], body: None, status: StatusCode::OK, answer: (BYTES, "") },
    RouteSpec { method: HttpMethod::Get, path: "/tile/entries/{place}", id: "entry_bundle", summary: "256 leaves, or .p/W of them, each after its length (c2sp.org/tlog-tiles)",
        needs: Needs::Names, serve: None,
        query: &["consistency"], headers: &["If-None-Match"], body: None, status: StatusCode::OK, answer: (BYTES, "") },
    RouteSpec { method: HttpMethod::Get, path: "/health/live", id: "live", summary: "The process answers",
        needs: Needs::Nothing, serve: Some(|| get(health::live)),
        query: &[], headers: &[], body: None, status: StatusCode::OK, answer: (JSON, "Health") },
    RouteSpec { method: HttpMethod::Get, path: "/health/ready", id: "ready", summary: "The node takes reads and writes",
        needs: Needs::Nothing, serve: Some(|| get(health::ready)),
        query: &[], headers: &[], body: None, status: StatusCode::OK, answer: (JSON, "Health") },
    RouteSpec { method: HttpMethod::Get, path: "/metrics", id: "metrics", summary: "Prometheus text",
        needs: Needs::Status, serve: Some(|| get(metrics::metrics)),
        query: &[], headers: &[], body: None, status: StatusCode::OK, answer: ("text/plain", "") },
    RouteSpec { method: HttpMethod::Get, path: "/v1/diagnosis", id: "diagnosis", summary: "The node's version, its settings and the end of its log",
        needs: Needs::Operator, serve: Some(|| get(health::diagnosis)),
        query: &[], headers: &[], body: None, status: StatusCode::OK, answer: (JSON, "Diagnosis") },
    RouteSpec { method: HttpMethod::Get, path: "/openapi.json", id: "openapi", summary: "This document",
        needs: Needs::Nothing, serve: Some(|| get(openapi)),
        query: &[], headers: &[], body: None, status: StatusCode::OK, answer: (JSON, "") },
];

/// The routes of the table, but for keys and tiles.
pub(crate) fn router() -> Router<App> {
    let served = ROUTES.iter().filter_map(|route| Some((route.path, (route.serve?)())));
    served.fold(Router::new(), |router, (path, serve)| router.route(path, serve))
}

/// The operation that answers a request, if there is one.
pub(crate) fn route_of(method: &Method, path: &str) -> Option<&'static RouteSpec> {
    let method = if *method == Method::HEAD { &Method::GET } else { method };
    ROUTES.iter().find(|route| route.method_name() == method.as_str() && route.matches(path))
}

/// The methods of a path, as in `Allow`.
pub(crate) fn methods_of(path: &str) -> String {
    let routes = ROUTES.iter().filter(|route| route.matches(path));
    let mut methods: Vec<_> = routes
        .map(|route| match route.method {
            HttpMethod::Get => "GET, HEAD",
            _ => route.method_name(),
        })
        .collect();
    methods.sort_unstable();
    methods.join(", ")
}

static DOCUMENT: LazyLock<Bytes> =
    LazyLock::new(|| Bytes::from(document().to_json().unwrap_or_default()));

pub(crate) async fn openapi() -> Reply {
    Ok(json_bytes(StatusCode::OK, DOCUMENT.clone()))
}

fn document() -> OpenApi {
    let mut document = Schemas::openapi();
    // Released types gain no member, so these fields come from the types around them.
    for (name, schema) in document.components.iter_mut().flat_map(|all| &mut all.schemas) {
        let named = |name: &str| RefOr::<Schema>::from(Ref::from_schema_name(name));
        let plain = |kind: Type| RefOr::<Schema>::from(ObjectBuilder::new().schema_type(kind));
        let fields = match &**name {
            "Cluster" | "LedgerInfo" => vec![("format", named("Format"))],
            "ArchiveState" => vec![("recorded", named("ArchiveRecord"))],
            "Version" => vec![
                ("author", plain(Type::String)),
                ("author_base64", plain(Type::String)),
                ("redacted", plain(Type::Boolean)),
            ],
            _ => continue,
        };
        if let RefOr::T(Schema::Object(object)) = schema {
            object.properties.extend(fields.into_iter().map(|(name, of)| (name.to_owned(), of)));
        }
    }
    for route in ROUTES {
        let item =
            PathItemBuilder::new().operation(route.method.clone(), route.operation()).build();
        match document.paths.paths.get_mut(route.path) {
            Some(existing) => existing.merge_operations(item),
            None => {
                document.paths.paths.insert(route.path.to_owned(), item);
            }
        }
    }
    document
}

impl RouteSpec {
    /// Refuses all parameters on a route that has none. The other handlers read theirs themselves.
    pub(crate) fn check_query(&self, query: Option<&str>) -> Result<(), ApiError> {
        if self.query.is_empty() {
            Query::parse(query, &[])?;
        }
        Ok(())
    }

    fn method_name(&self) -> &'static str {
        match self.method {
            HttpMethod::Put => "PUT",
            HttpMethod::Post => "POST",
            HttpMethod::Delete => "DELETE",
            _ => "GET",
        }
    }

    fn matches(&self, path: &str) -> bool {
        let mut asked = path.split('/');
        let same = self.path.split('/').all(|part| {
            asked
                .next()
                .is_some_and(|asked| part == asked || (part.starts_with('{') && !asked.is_empty()))
        });
        same && asked.next().is_none()
    }

    fn operation(&self) -> OperationBuilder {
        let mut operation = OperationBuilder::new()
            .operation_id(Some(self.id))
            .summary(Some(self.summary))
            .description(self.needs.in_words())
            .response(
                self.status.as_str(),
                ResponseBuilder::new()
                    .description(self.status.canonical_reason().unwrap_or_default())
                    .content(self.answer.0, content(self.answer.1)),
            )
            .response(
                "default",
                ResponseBuilder::new()
                    .description("A refusal, with one stable code")
                    .content(wire::MEDIA_PROBLEM, content("Problem")),
            );
        for segment in self.path.split('/') {
            if let Some(name) = segment.strip_prefix('{').and_then(|name| name.strip_suffix('}')) {
                operation = operation.parameter(
                    ParameterBuilder::new()
                        .name(name)
                        .parameter_in(ParameterIn::Path)
                        .required(Required::True)
                        .schema(Some(text())),
                );
            }
        }
        for (names, place) in
            [(self.query, ParameterIn::Query), (self.headers, ParameterIn::Header)]
        {
            for name in names {
                operation = operation.parameter(
                    ParameterBuilder::new()
                        .name(*name)
                        .parameter_in(place.clone())
                        .required(Required::False)
                        .schema(Some(text())),
                );
            }
        }
        if let Some((media, schema)) = self.body {
            operation = operation.request_body(Some(
                RequestBodyBuilder::new()
                    .content(media, content(schema))
                    .required(Some(Required::True))
                    .build(),
            ));
        }
        operation
    }
}

fn text() -> RefOr<Schema> {
    ObjectBuilder::new().schema_type(Type::String).build().into()
}

fn content(schema: &str) -> utoipa::openapi::Content {
    let schema: RefOr<Schema> = match schema {
        "" => text(),
        name => Ref::from_schema_name(name).into(),
    };
    ContentBuilder::new().schema(Some(schema)).build()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_reference_has_its_schema() {
        let json: serde_json::Value = serde_json::from_slice(&DOCUMENT).unwrap();
        let schemas = json["components"]["schemas"].as_object().unwrap();
        let text = std::str::from_utf8(&DOCUMENT).unwrap();
        let mut references = 0;
        for rest in text.split("\"#/components/schemas/").skip(1) {
            let name = rest.split('"').next().unwrap();
            assert!(schemas.contains_key(name), "{name}");
            references += 1;
        }
        assert!(references > ROUTES.len());
        let operations: usize = json["paths"]
            .as_object()
            .unwrap()
            .values()
            .map(|item| item.as_object().unwrap().len())
            .sum();
        assert_eq!(operations, ROUTES.len());
    }
}
