//! `/v1/indexes`: the field indexes.

use axum::extract::{Request, State};
use http::StatusCode;
use scribe_client::code::ErrorCode;
use scribe_client::wire::{IndexList, IndexRequest, IndexView};
use scribe_convert::shell_word;
use scribe_proof::field_index::Rule;

use super::transactions::read_json;
use crate::http::app::{App, read_size};
use crate::http::reply::error::{ApiError, Reply, fresh, json_reply, json_with_status};
use crate::http::request::body::from_json;
use crate::http::request::caller::Caller;
use crate::http::request::operator::Operator;
use crate::http::request::query::Query;
use crate::node::IndexStatus;

/// Longest body, in bytes: a prefix and two fields, each byte of them as an escape.
const BODY_LENGTH_MAX: usize = 16 * 1_024;

fn view(status: IndexStatus) -> IndexView {
    let mut view = IndexView::default();
    (view.field, view.prefix) = (status.rule.field.to_string(), status.rule.prefix);
    view.time_field = status.rule.time_field.map(|field| field.to_string());
    (view.index, view.indexed_size) = (status.declared.get(), status.indexed_size.get());
    (view.building, view.problem) = (status.is_building, status.problem);
    view
}

/// The indexes that the caller may know of.
async fn visible(app: &App, caller: &Caller) -> Result<Vec<IndexStatus>, ApiError> {
    let mut indexes = app.node.components().proofs.indexes().await?;
    indexes.retain(|index| caller.or_audits(caller.reads_name(&index.rule.prefix)).is_ok());
    Ok(indexes)
}

/// The refusal of a search that has no index.
pub(super) async fn no_index(app: &App, caller: &Caller, prefix: &str, field: &str) -> ApiError {
    let name = |index: &IndexStatus| {
        format!("{} {}", shell_word(&index.rule.prefix), shell_word(index.rule.field.as_str()))
    };
    let known: Vec<String> =
        visible(app, caller).await.unwrap_or_default().iter().map(name).collect();
    let known = if known.is_empty() {
        String::new()
    } else {
        format!("; the ledger has: {}", known.join(", "))
    };
    ApiError::new(
        ErrorCode::NoIndex,
        format!("the ledger has no index of the field {field:?} for the prefix {prefix:?}"),
    )
    .hint(format!(
        "an operator adds it with `scribe index add {} {}`{known}",
        shell_word(prefix),
        shell_word(field)
    ))
}

/// Refuses a prefix or a field that no index can have.
pub(super) fn check_names(
    prefix: &str,
    field: &str,
    time_field: Option<&str>,
) -> Result<(), ApiError> {
    Rule::new(Default::default(), prefix, field, time_field).map(drop).map_err(|error| {
        ApiError::invalid_argument(error.to_string())
            .hint("a prefix is a key, or ends in `/` for all keys under it; a field is like user.name, or a JSON Pointer")
    })
}

/// `GET /v1/indexes`
pub(crate) async fn list(State(app): State<App>, caller: Caller, request: Request) -> Reply {
    let consistency = Query::of(&request)?.consistency()?;
    let mut list = IndexList::default();
    list.tree_size = read_size(&app, None, consistency, request.headers()).await?.get();
    list.indexes = visible(&app, &caller).await?.into_iter().map(view).collect();
    Ok(fresh(json_reply(&list)))
}

/// `POST /v1/indexes`
pub(crate) async fn add(State(app): State<App>, operator: Operator, request: Request) -> Reply {
    let body = read_json(&app, request, BODY_LENGTH_MAX).await?;
    let asked: IndexRequest = from_json(&body.bytes)?;
    check_names(&asked.prefix, &asked.field, asked.time_field.as_deref())?;
    operator.confirm(&app).await?;
    let (index, is_new) = app
        .node
        .components()
        .proofs
        .add_index(&asked.prefix, &asked.field, asked.time_field.as_deref())
        .await?;
    let status = if is_new { StatusCode::CREATED } else { StatusCode::OK };
    Ok(fresh(json_with_status(status, &view(index))))
}

/// `DELETE /v1/indexes?prefix=&field=`
pub(crate) async fn remove(
    State(app): State<App>,
    caller: Caller,
    operator: Operator,
    request: Request,
) -> Reply {
    let query = Query::of(&request)?;
    let (prefix, field) = (query.required("prefix")?, query.required("field")?);
    operator.confirm(&app).await?;
    match app.node.components().proofs.drop_index(prefix, field).await? {
        Some(index) => Ok(fresh(json_reply(&view(index)))),
        None => Err(no_index(&app, &caller, prefix, field)
            .await
            .hint("`scribe index list` shows the indexes")),
    }
}
