//! Describes the routes as an OpenAPI document.

use http::StatusCode;
use scribe_client::code::ErrorCode;
use scribe_client::wire;
use utoipa::OpenApi as _;
use utoipa::openapi::path::{OperationBuilder, ParameterBuilder, ParameterIn, PathItemBuilder};
use utoipa::openapi::request_body::RequestBodyBuilder;
use utoipa::openapi::schema::{ObjectBuilder, Type};
use utoipa::openapi::{
    ContentBuilder, HttpMethod, OpenApi, Ref, RefOr, Required, ResponseBuilder, Schema,
};

/// The schemas; [`document`] adds the paths.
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
        wire::ArchiveErasure,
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
        wire::ErasureList,
        wire::ErasureOutcome,
        wire::ErasureRequest,
        wire::ErasureView,
        wire::FindChart,
        wire::FindPage,
        wire::ForgetPlan,
        wire::ForgetRequest,
        wire::Format,
        wire::OrderFilePage,
        wire::OrderFileRequest,
        wire::OrderRequest,
        wire::OrderStatus,
        wire::FoundEntry,
        wire::Health,
        wire::HeldValues,
        wire::HexHash,
        wire::History,
        wire::InclusionProof,
        wire::IndexList,
        wire::IndexRequest,
        wire::IndexView,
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
        wire::LevelRequest,
        wire::LedgerInfo,
        wire::Member,
        wire::MemberFormat,
        wire::MemberLink,
        wire::Abilities,
        wire::Members,
        wire::NodeErasure,
        wire::NotReady,
        wire::NotReadyCause,
        wire::Operation,
        wire::Principal,
        wire::Problem,
        wire::Proof,
        wire::ProofConsistency,
        wire::Public,
        wire::PutOperation,
        wire::QueryChart,
        wire::QueryCounts,
        wire::QueryEntry,
        wire::QueryField,
        wire::QueryGroup,
        wire::QueryGroups,
        wire::QueryPage,
        wire::QueryProgress,
        wire::ReceiptWanted,
        wire::ReceiptsRequest,
        wire::ReceiptsResponse,
        wire::ReplaceRequest,
        wire::StreamAppended,
        wire::StreamGap,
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

const PROVE: &str = "The tree size of the checkpoint that the client remembers, or 0. Asks for a `Proof`: a write's \
    response has it as `proof`; a read's body begins with it, and `Scribe-Proof-Length` counts its bytes.";

/// What the document says of a route.
pub(super) struct Described {
    pub(super) method: HttpMethod,
    pub(super) path: &'static str,
    pub(super) id: &'static str,
    pub(super) summary: &'static str,
    pub(super) needs: Option<&'static str>,
    pub(super) query: &'static [&'static str],
    pub(super) headers: &'static [&'static str],
    pub(super) body: Option<(&'static str, &'static str)>,
    pub(super) status: StatusCode,
    pub(super) answer: (&'static str, &'static str),
}

pub(super) fn document(routes: impl Iterator<Item = Described>) -> OpenApi {
    let mut document = Schemas::openapi();
    // Released types gain no member, so these fields come from the types around them.
    for (name, schema) in document.components.iter_mut().flat_map(|all| &mut all.schemas) {
        let named = |name: &str| RefOr::<Schema>::from(Ref::from_schema_name(name));
        let plain = |kind: Type| RefOr::<Schema>::from(ObjectBuilder::new().schema_type(kind));
        let fields = match &**name {
            "Cluster" => {
                let links = utoipa::openapi::Array::new(named("MemberLink"));
                vec![("format", named("Format")), ("links", RefOr::T(Schema::Array(links)))]
            }
            "LedgerInfo" => vec![("format", named("Format"))],
            "Appended" | "TransactionResponse" => vec![("proof", named("Proof"))],
            "StreamAppended" => vec![("warning", plain(Type::String))],
            "ArchiveState" => vec![
                ("recorded", named("ArchiveRecord")),
                ("stored_bytes", plain(Type::Integer)),
                ("plain_bytes", plain(Type::Integer)),
            ],
            "Version" => vec![
                ("author", plain(Type::String)),
                ("author_base64", plain(Type::String)),
                ("redacted", plain(Type::Boolean)),
                ("erased_by", plain(Type::Integer)),
                ("lost", plain(Type::Boolean)),
            ],
            "EntryView" | "KeyVersion" => {
                vec![("erased_by", plain(Type::Integer)), ("lost", plain(Type::Boolean))]
            }
            "Problem" => vec![
                ("index", plain(Type::Integer)),
                ("erased_by", plain(Type::Integer)),
                ("lost", plain(Type::Boolean)),
                ("not_ready", named("NotReady")),
            ],
            _ => continue,
        };
        if let RefOr::T(Schema::Object(object)) = schema {
            object.properties.extend(fields.into_iter().map(|(name, of)| (name.to_owned(), of)));
        }
    }
    for route in routes {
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

impl Described {
    fn operation(&self) -> OperationBuilder {
        let mut operation = OperationBuilder::new()
            .operation_id(Some(self.id))
            .summary(Some(self.summary))
            .description(self.needs)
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
                        .description((*name == "Scribe-Prove").then_some(PROVE))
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
