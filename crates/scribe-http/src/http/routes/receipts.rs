//! `POST /v1/receipts`: many receipts under one checkpoint. For a single one see [`super::keys`].

use std::sync::Arc;

use axum::extract::{Request, State};
use http::HeaderValue;
use scribe_client::code::ErrorCode;
use scribe_client::wire::bytes::{from_members, to_members};
use scribe_client::wire::{EntryReceipt, ReceiptWanted, ReceiptsRequest, ReceiptsResponse};
use scribe_proof::index::{LeafIndex, TreeSize};

use super::transactions::read_json;
use crate::http::app::{App, caught_up, read_size};
use crate::http::reply::error::{ApiError, Reply, json_reply};
use crate::http::reply::headers;
use crate::http::request::body::from_json;
use crate::http::request::caller::Caller;
use crate::http::request::key_path;
use crate::http::request::query::{self, Query};
use crate::limits;
use crate::node::{Node, Published};
use crate::world::blocking;

/// Memory reserved for each receipt; most are shorter.
const RECEIPT_LENGTH: usize = 2_048;

/// A requested version.
#[derive(Clone)]
struct Wanted {
    key: Vec<u8>,
    index: Option<LeafIndex>,
    /// The index again, if the caller must be the author there.
    own: Option<LeafIndex>,
}

pub(crate) async fn receipts(State(app): State<App>, caller: Caller, request: Request) -> Reply {
    let consistency = Query::of(&request)?.consistency()?;
    let fields = request.headers().clone();
    let body = read_json(&app, request, limits::JSON_BODY_LENGTH_MAX).await?;
    let wire: ReceiptsRequest = from_json(&body.bytes)?;
    drop(body);
    let count = wire.entries.len();
    if !(1..=limits::RECEIPTS_MAX).contains(&count) {
        let detail = format!(
            "at least {count} receipts were asked for, allowed are 1 to {}",
            limits::RECEIPTS_MAX
        );
        return Err(match count {
            0 => ApiError::invalid_argument(detail),
            _ => ApiError::new(ErrorCode::BodyTooLarge, detail),
        });
    }
    let wanted = wire
        .entries
        .into_iter()
        .enumerate()
        .map(|(place, entry)| wanted(&caller, entry).map_err(|error| error.about_operation(place)))
        .collect::<Result<Vec<_>, ApiError>>()?;

    let applied = app.node.base().applied_size();
    let settled = |wanted: &Wanted| wanted.index.is_some_and(|index| applied.contains(index));
    // An applied version never changes: no majority is needed.
    let size = match wanted.iter().all(settled) && !query::has_min_index(&fields) {
        true => applied,
        false => read_size(&app, None, consistency, &fields).await?,
    };
    let node = app.node.clone();
    let principal = caller.id();
    let reads_entries = wanted.iter().any(|wanted| wanted.own.is_some());
    let find_all = move || {
        let find = |(place, wanted): (usize, Wanted)| {
            if let Some(own) = wanted.own.filter(|own| size.contains(*own)) {
                let wrote = caller.wrote(&wanted.key, node.entry(own)?.as_ref());
                wrote.map_err(|error| error.about_operation(place))?;
            }
            let index = find(&node, &wanted, size);
            Ok((wanted.key, index))
        };
        wanted.into_iter().enumerate().map(find).collect::<Result<Vec<_>, ApiError>>()
    };
    // The check of an author reads the entry with its value.
    let found = match reads_entries {
        true => app.read_page(find_all).await?,
        false => blocking::run(find_all).await??,
    };
    let newest = found.iter().filter_map(|(_, index)| index.as_ref().ok()).max();
    let published = match newest.copied() {
        None => None,
        Some(newest) => Some(covering(&app, newest, &fields).await?),
    };
    let tree_size = published.as_ref().map(|published| published.size.get());
    let share = app.answers.of(principal).reserve(count * RECEIPT_LENGTH).await?;
    let found = Arc::new(found);
    let receipts = caught_up!(app, {
        let (node, found, published) = (app.node.clone(), Arc::clone(&found), published.clone());
        let prove = move || {
            let indexes = found.iter().filter_map(|(_, index)| index.as_ref().ok().copied());
            node.components().reading.read_ahead(indexes)?;
            let prove = |(key, index)| receipt(&node, key, index, published.as_deref());
            found.iter().cloned().map(prove).collect::<Result<Vec<_>, ApiError>>()
        };
        app.read_tiles(prove).await?
    })?;
    let mut reply = json_reply(&ReceiptsResponse { tree_size, receipts });
    reply.body_mut().hold(share);
    if let Some(size) = tree_size {
        let fields = reply.headers_mut();
        fields.insert(headers::SCRIBE_TREE_SIZE, HeaderValue::from(size));
    }
    Ok(reply)
}

fn wanted(caller: &Caller, entry: ReceiptWanted) -> Result<Wanted, ApiError> {
    let key = from_members("key", entry.key.as_deref(), entry.key_base64.as_deref())
        .map_err(|error| ApiError::invalid_key(error.to_string()))?;
    key_path::check_length(&key)?;
    let index = entry.index.map(LeafIndex::new);
    Ok(Wanted { own: caller.proves(&key, index)?, key, index })
}

/// Finds the index of a version without reading its value.
fn find(node: &Node, wanted: &Wanted, size: TreeSize) -> Result<LeafIndex, ApiError> {
    if let Some(index) = wanted.index
        && !size.contains(index)
    {
        return Err(ApiError::beyond_end(node, format!("index {index} was asked for"), size));
    }
    match (node.components().reading.find_version(&wanted.key, wanted.index, size)?, wanted.index) {
        (Some(index), _) => Ok(index),
        (None, Some(index)) => Err(ApiError::not_found(format!(
            "the entry at index {index} is not a version of this key"
        ))),
        (None, None) => Err(ApiError::not_found("the key has no version")),
    }
}

/// A checkpoint that covers the entry at `index`, and so all entries before it.
async fn covering(
    app: &App,
    index: LeafIndex,
    fields: &http::HeaderMap,
) -> Result<Arc<Published>, ApiError> {
    let witnessed = super::prove::witnessed(app, fields, index.tree_size()).await?;
    match witnessed.or_else(|| app.node.checkpoint()) {
        Some(published) if published.size.contains(index) => Ok(published),
        _ => app.node.base().publish(index.tree_size()).await.map_err(|error| {
            ApiError::not_published(
                format!("the entries up to index {index} are safe, but: {error}"),
                Some(index.get()),
            )
        }),
    }
}

/// Makes a receipt, or says why there is none. Drops the entry and its value before the next one is read.
fn receipt(
    node: &Node,
    key: Vec<u8>,
    index: Result<LeafIndex, ApiError>,
    published: Option<&Published>,
) -> Result<EntryReceipt, ApiError> {
    let (text, base64) = to_members(&key);
    let mut answer =
        EntryReceipt { key: text, key_base64: base64, index: None, receipt: None, error: None };
    let (index, published) = match (index, published) {
        (Ok(index), Some(published)) => (index, published),
        (Err(error), _) => {
            // A failing disk concerns the whole request.
            if error.code().status() >= 500 {
                return Err(error);
            }
            answer.error = Some(error.into_problem());
            return Ok(answer);
        }
        (Ok(index), None) => {
            return Err(ApiError::not_published("there is no checkpoint", Some(index.get())));
        }
    };
    let entry = node
        .version(&key, index)?
        .ok_or_else(|| ApiError::not_found(format!("there is no entry at index {index}")))?;
    answer.index = Some(index.get());
    answer.receipt = Some(node.components().reading.receipt(&entry, published)?.to_text());
    Ok(answer)
}
