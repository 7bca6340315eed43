//! Reads the question that `/v1/query` and `GET /v1/evidence?proves=query` share, and puts its errors into words.

use std::sync::Arc;

use bytes::Bytes;
use http::HeaderMap;
use scribe_client::ErrorCode;
use scribe_proof::filter::{Field, Filter, parse_moment};
use scribe_proof::hash::sha256;
use scribe_proof::query::TooManyValues;

use crate::http::app::{App, caught_up, refusal_of_size, wait_min_index};
use crate::http::reply::error::ApiError;
use crate::http::request::caller::Caller;
use crate::http::request::cursor;
use crate::http::request::query::Query;
use crate::limits;
use crate::node::reading::descriptions::DescriptionsError;
use crate::node::reading::query::QueryError;
use crate::node::reading::question::{Assurance, QueryParameters, QuestionError, ResolvedQuery};
use crate::node::reading::sessions::SessionsError;

/// The parameters that make a question. A cursor is good only with the same ones.
const QUESTION: [&str; 11] = [
    "prefix",
    "filter",
    "time",
    "zone",
    "from",
    "until",
    "since",
    "appended_since",
    "at",
    "oldest_first",
    "undecided",
];

fn moment_of(parameters: &Query<'_>, name: &str, now_ms: u64) -> Result<Option<u64>, ApiError> {
    let parse = |text: &str| {
        parse_moment(text, now_ms).map_err(|rule| {
            let shown: String = text.chars().take(64).collect();
            ApiError::invalid_argument(format!("{name} is {shown:?}, but {rule}"))
                .hint("in a URL, `+` is written %2B")
        })
    };
    parameters.text(name)?.map(parse).transpose()
}

/// Also checks that the caller may read the prefix.
pub(super) fn parameters_of(
    app: &App,
    caller: &Caller,
    parameters: &Query<'_>,
    assurance: Assurance,
) -> Result<QueryParameters, ApiError> {
    let prefix = parameters.text("prefix")?.unwrap_or_default();
    match prefix.len() {
        0 => caller.reads_range(&Bytes::new(), None)?,
        length if length > limits::KEY_LENGTH_MAX => {
            return Err(ApiError::key_length(Some(length)));
        }
        _ => caller.reads_name(prefix)?,
    }
    let is_described = parameters.flag("described")?;
    if is_described && parameters.bytes("time").is_some() {
        return Err(ApiError::invalid_argument("time and described cannot be used together")
            .hint("leave out time: each description names its stream's time field"));
    }
    if parameters.bytes("zone").is_some() && parameters.bytes("time").is_none() {
        return Err(ApiError::invalid_argument("zone requires time")
            .hint("it applies to the times in that field; a described query takes each stream's zone from its description"));
    }
    let parse = if is_described { Filter::parse_described } else { Filter::parse };
    let filter = parse(parameters.text("filter")?.unwrap_or_default()).map_err(|error| {
        ApiError::invalid_argument(error.rule).hint(error.hint).about_filter(error.at)
    })?;
    let parse_field = if is_described { Field::parse_described } else { Field::parse };
    let field = |name| {
        parameters.text(name)?.map(parse_field).transpose().map_err(|error| {
            ApiError::invalid_argument(format!("{name}: {error}")).hint(error.hint)
        })
    };
    let now_ms = app.node.base().later_time_ms();
    let hash = |name| sha256(parameters.bytes(name).unwrap_or_default()).0;
    Ok(QueryParameters {
        prefix: prefix.to_owned(),
        filter,
        time: field("time")?,
        count_by: field("count_by")?,
        zone: parameters.text("zone")?.map(str::to_owned),
        from_ms: moment_of(parameters, "from", now_ms)?,
        until_ms: moment_of(parameters, "until", now_ms)?,
        appended_since_ms: moment_of(parameters, "appended_since", now_ms)?,
        since: parameters.number("since")?,
        at: parameters.at()?,
        oldest_first: parameters.flag("oldest_first")?,
        undecided: parameters.flag("undecided")?,
        assurance,
        fingerprint: QUESTION.map(hash).concat(),
    })
}

pub(super) async fn resolve(
    app: &App,
    caller: &Caller,
    asked: &QueryParameters,
    cursor: Option<&[u8]>,
    fields: &HeaderMap,
) -> Result<ResolvedQuery, ApiError> {
    wait_min_index(app, fields).await?;
    caught_up!(app, {
        let turn = async { Some(Arc::new(app.scans.take(caller.claimant()).await?) as _) };
        let resolved = app.node.components().reading.resolve(asked, cursor, Box::pin(turn));
        resolved.await.map_err(|error| refusal_of(app, error))
    })
}

pub(super) fn refusal_of(app: &App, error: QuestionError) -> ApiError {
    let invalid = ApiError::invalid_argument(error.to_string());
    match error {
        QuestionError::EmptyPeriod(..) => {
            invalid.hint("until is not included: 1 March is from=2026-03-01&until=2026-03-02")
        }
        QuestionError::Zone(unknown) => invalid.hint(unknown.hint),
        QuestionError::Cursor => cursor::refused().hint("pass the `next` of a page unchanged, with the page's other parameters; compute a time such as `from` only once, before the first page"),
        QuestionError::Extent(error) => refusal_of_size(app, error),
        QuestionError::Behind { index, size } => ApiError::not_applied(index, size),
        QuestionError::Changed(_) => invalid.hint("run the query again"),
        QuestionError::Descriptions(DescriptionsError::Erased) => {
            invalid.hint("an operator must describe the streams again, with `scribe describe`")
        }
        QuestionError::Descriptions(DescriptionsError::Missing) => {
            ApiError::new(ErrorCode::NotFound, error.to_string())
                .hint("`scribe describe STREAM` shows a stream's fields, and how to describe it")
        }
        QuestionError::Descriptions(_) => invalid.hint("an operator must run `scribe describe` for any stream; it continues from the last version that no principal wrote"),
        QuestionError::Sessions(SessionsError::Unfinished(_)) => {
            ApiError::overloaded(error.to_string(), 100)
        }
        QuestionError::Sessions(SessionsError::TooMany) => {
            invalid.hint("ask for a shorter time range; a filter with @who=NAME follows no sessions")
        }
        QuestionError::Sessions(SessionsError::Query(error)) => refusal_of_page(error),
        QuestionError::Busy => ApiError::overloaded(error.to_string(), 1_000),
        QuestionError::Read(error) => error.into(),
    }
}

pub(super) fn refusal_of_page(error: QueryError) -> ApiError {
    let hint = match error {
        QueryError::Read(error) => return error.into(),
        QueryError::TooManyValues(_) => TooManyValues::HINT,
        QueryError::Carry(_) => {
            "send the `carry` of a page unchanged, with its `next` as the cursor; or run the query again"
        }
    };
    ApiError::invalid_argument(error.to_string()).hint(hint)
}
