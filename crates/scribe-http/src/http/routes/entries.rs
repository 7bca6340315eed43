//! `GET /v1/entries/{index}` and `GET /v1/entries`: the ledger in order. For uploads see [`super::bulk`].

use axum::extract::{Request, State};
use bytes::Bytes;
use http::HeaderValue;
use scribe_client::code::ErrorCode;
use scribe_client::wire::EntryPage;
use scribe_proof::erasure::{Erasure, Keys};
use scribe_proof::index::LeafIndex;
use scribe_proof::leaf::{Leaf, LeafKind, SystemKind};

use super::convert::{self, View};
use super::erasures;
use crate::http::app::{App, caught_up, read_size};
use crate::http::reply::error::{ApiError, Reply, json_reply};
use crate::http::reply::headers;
use crate::http::request::caller::{Caller, Needs};
use crate::http::request::query::{self, Query};
use crate::limits;
use crate::node::{Entry, Node};

/// Checks that the caller may read an entry found by its index. The refusal does not name the key.
fn check_reader(app: &App, caller: &Caller, entry: &Entry) -> Result<(), ApiError> {
    let Ok(leaf) = Leaf::parse(&entry.leaf) else {
        return caller.check(Needs::Names);
    };
    let allowed = match leaf.system_kind() {
        // Each checkpoint shows the list anyway.
        None if leaf.subtype == scribe_proof::leaf::SIGNERS_SUBTYPE => Ok(()),
        // Access entries say who may do what. A state's roots have no salt, so they confirm guesses of keys.
        Some(SystemKind::Access | SystemKind::State) => caller.check(Needs::Names),
        Some(SystemKind::Erasure) => match Erasure::of_leaf(&leaf, entry.index) {
            Ok(erasure)
                if app
                    .node
                    .base()
                    .with_erasures(|all| erasures::sees(caller, all, &erasure))? =>
            {
                Ok(())
            }
            _ => caller.check(Needs::Names),
        },
        Some(_) => Ok(()),
        // The entries of a field index name its prefix.
        None if leaf.kind == LeafKind::System => caller.check(Needs::Names),
        None => caller.reads(leaf.key),
    };
    allowed.map_err(|error| match error.code() {
        ErrorCode::Forbidden => ApiError::forbidden(format!(
            "the entry at index {} is outside your permissions",
            entry.index
        )),
        _ => error,
    })
}

/// `GET /v1/entries/{index}`
pub(crate) async fn entry(State(app): State<App>, caller: Caller, request: Request) -> Reply {
    let query = Query::of(&request)?;
    let raw = query.flag("raw")?;
    let text = request.uri().path().rsplit('/').next().unwrap_or_default();
    let index = query::parse_index(text)?;
    let consistency = query.consistency()?;
    if !app.node.base().applied_size().contains(index) || query::has_min_index(request.headers()) {
        let size = read_size(&app, None, consistency, request.headers()).await?;
        if !size.contains(index) {
            let detail =
                format!("there is no entry at index {index}, the ledger has {size} entries");
            return Err(match app.node.base().is_read_replica() {
                true => ApiError::beyond(&app.node, detail, size),
                false => ApiError::not_found(detail),
            });
        }
    }
    let Some(entry) = caught_up!(app, app.node.base().read_entry(index).await.map_err(Into::into))?
    else {
        return Err(ApiError::not_found(format!("there is no entry at index {index}")));
    };
    check_reader(&app, &caller, &entry)?;
    let mut reply = json_reply(&convert::shown(&app.node, &entry, View { raw, ..View::WHOLE })?);
    let fields = reply.headers_mut();
    fields.insert(headers::SCRIBE_INDEX, HeaderValue::from(index.get()));
    Ok(reply)
}

fn is_of(keys: &Keys, entry: &Entry) -> bool {
    Leaf::parse(&entry.leaf).is_ok_and(|leaf| keys.has(leaf.key))
}

/// A page in which other keys have only their leaves. Its length must not tell of their values either. Blocks.
fn with_values_of(
    node: &Node,
    keys: &Keys,
    from: LeafIndex,
    limit: usize,
) -> Result<Vec<Entry>, ApiError> {
    let mut page = Vec::<Entry>::new();
    let mut bytes = 0;
    while page.len() < limit {
        let next = page.last().map_or(from, |last| last.index.next());
        let entries = node.entries(next, limit - page.len(), limits::PAGE_BYTES_MAX)?;
        if entries.is_empty() {
            break;
        }
        for mut entry in entries {
            if !is_of(keys, &entry) {
                // The copy frees the buffer that the leaf shares with its value.
                entry.leaf = Bytes::copy_from_slice(&entry.leaf);
                entry.private = None;
            }
            bytes += entry.private.as_ref().map_or(0, |private| private.value.len());
            if bytes > limits::PAGE_BYTES_MAX && !page.is_empty() {
                return Ok(page);
            }
            page.push(entry);
        }
    }
    Ok(page)
}

/// `GET /v1/entries`
pub(crate) async fn page(State(app): State<App>, caller: Caller, request: Request) -> Reply {
    let query = Query::of(&request)?;
    let values_below = query.text("values_below")?;
    match values_below {
        Some(name) => caller.check(Needs::Names).and_then(|()| caller.reads_name(name))?,
        None => caller.reads_range(&Bytes::new(), None).map_err(|error| {
            error.hint("/tile/entries has the leaves, for tokens that may audit")
        })?,
    }
    let from_time_ms = query.time("from_time")?;
    let from = query.number("from")?;
    if from.is_some() && from_time_ms.is_some() {
        return Err(ApiError::invalid_argument("from and from_time exclude each other"));
    }
    let limit = query.limit()?;
    let raw = query.flag("raw")?;
    let size = read_size(&app, None, query.consistency()?, request.headers()).await?;
    let from = match from_time_ms {
        None | Some(0) => LeafIndex::new(from.unwrap_or(0)),
        // The first entry of that time follows those of all earlier times.
        Some(time_ms) => {
            let node = app.node.clone();
            let earlier = app.read_page(move || Ok(node.size_at_time(time_ms - 1)?)).await?;
            earlier.min(size).next_index()
        }
    };
    if from.get() > size.get() {
        return Err(ApiError::beyond_end(&app.node, format!("from is {from}"), size));
    }
    let limit = limit.min(usize::try_from(size.get() - from.get()).unwrap_or(limit));
    let read = |is_checked: bool| {
        let node = app.node.clone();
        let keys = values_below.map(Keys::of_name);
        app.read_page(move || -> Reply {
            let mut entries = match &keys {
                _ if limit == 0 => Vec::new(),
                Some(keys) => with_values_of(&node, keys, from, limit)?,
                None => node.entries(from, limit, limits::PAGE_BYTES_MAX)?,
            };
            // Entries appended after `size` was read do not belong to this page.
            entries.retain(|entry| size.contains(entry.index));
            let needs_value = |entry: &&Entry| keys.as_ref().is_none_or(|keys| is_of(keys, entry));
            entries
                .iter()
                .filter(|_| is_checked)
                .filter(needs_value)
                .try_for_each(convert::check_value)?;
            let next = entries.last().map_or(from, |last| last.index.next());
            let view = View { raw, ..View::WHOLE };
            let mut page = EntryPage::default();
            let shown = entries.iter().map(|entry| convert::shown(&node, entry, view));
            page.entries = shown.collect::<Result<_, _>>()?;
            (page.next, page.tree_size) = (size.contains(next).then_some(next.get()), size.get());
            Ok(json_reply(&page))
        })
    };
    let mut reply = match caught_up!(app, read(true).await) {
        // An audit or an export reads on, and names each entry that lacks its salt.
        Err(error) if raw && error.is_damage() => read(false).await?,
        reply => reply?,
    };
    reply.headers_mut().insert(headers::SCRIBE_TREE_SIZE, HeaderValue::from(size.get()));
    Ok(reply)
}
