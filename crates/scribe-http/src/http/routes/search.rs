//! Searches by a field: `GET /v1/find`, its answer with proof, and `GET /v1/evidence`.

use axum::extract::{Request, State};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Response};
use scribe_client::wire::{FindChart, FindPage, FoundEntry, Unsearched};
use scribe_proof::evidence::Asked;
use scribe_proof::field::parse_time_or_day;
use scribe_proof::field_index::Place;
use scribe_proof::index::TreeSize;
use scribe_proof::{Question, Search};

use super::convert::{self, View};
use super::indexes::{check_names, no_index};
use super::signed;
use crate::http::app::{App, caught_up, read_size, wait_applied};
use crate::http::reply::body::ReplyBody;
use crate::http::reply::error::{ApiError, Reply, fresh, json_reply};
use crate::http::reply::headers;
use crate::http::request::caller::{Caller, Needs};
use crate::http::request::cursor;
use crate::http::request::query::Query;
use crate::node::{Chart, Consistency, EvidenceRequest, Found, Paging, ReadError, SearchError};

/// Most bars of a chart. Each is a search in every run.
const BUCKETS_MAX: u64 = 500;

/// The search of a request, if the caller may read its prefix.
fn search_of(query: &Query<'_>, caller: &Caller) -> Result<Search, ApiError> {
    let (prefix, field) = (query.required("prefix")?, query.required("field")?);
    check_names(prefix, field, None)?;
    caller.reads_name(prefix)?;
    let time = |name| {
        let parse = |text| {
            parse_time_or_day(text).ok_or_else(|| {
                ApiError::invalid_argument(format!("{name} must be a day, or a time with a zone, not before 1970; found {text:?}"))
                    .hint("such as 2026-03-01 (UTC) or 2026-03-01T00:00:00+01:00; in a URL, `+` is written %2B")
            })
        };
        query.text(name)?.map(parse).transpose()
    };
    Ok(Search::new(prefix, field, query.required("value")?).between(time("from")?, time("until")?))
}

fn unsearched_of(query: &Query<'_>) -> Result<Option<Unsearched>, ApiError> {
    let Some(name) = query.text("unsearched")? else { return Ok(None) };
    let reason = Unsearched::ALL.iter().copied().find(|reason| reason.name() == name);
    reason.map(Some).ok_or_else(|| {
        ApiError::invalid_argument(format!(
            "unsearched is {name:?}, allowed are unreadable, erased and lost"
        ))
    })
}

fn cursor_of(query: &Query<'_>) -> Result<Option<Vec<u8>>, ApiError> {
    query
        .text("cursor")?
        .map(|text| URL_SAFE_NO_PAD.decode(text).map_err(|_| cursor::refused()))
        .transpose()
}

/// The cursor of a page: where it begins, and the size that all pages speak of.
fn page_cursor(place: Place, at: TreeSize) -> Vec<u8> {
    [&place.to_bytes()[..], &at.get().to_be_bytes()].concat()
}

fn page_of(query: &Query<'_>) -> Result<Option<(Place, TreeSize)>, ApiError> {
    let parse = |bytes: Vec<u8>| {
        let (place, at) = bytes.split_first_chunk()?;
        let at = TreeSize::new(u64::from_be_bytes(at.try_into().ok()?));
        (!at.is_empty()).then(|| (Place::from_bytes(place), at))
    };
    cursor_of(query)?.map(|bytes| parse(bytes).ok_or_else(cursor::refused)).transpose()
}

async fn refusal(
    app: &App,
    caller: &Caller,
    search: Option<&Search>,
    error: SearchError,
) -> ApiError {
    match (error, search) {
        // docs/api.md promises `tree_size` while an index is being built.
        (SearchError::Read(ReadError::NotReady { work, message }), _) if work.is_field_index() => {
            ApiError::not_ready(Some(work), message).about_tree_size(app.node.base().applied_size())
        }
        // The cursor may be from a node that is further.
        (SearchError::Read(ReadError::BeyondTree { asked, size }), _) => {
            ApiError::not_applied(asked.last_index().unwrap_or_default(), size)
        }
        (SearchError::Read(error), _) => error.into(),
        (_, Some(search)) => no_index(app, caller, &search.prefix, &search.field).await,
        (error, None) => ApiError::unavailable(error),
    }
}

fn text_reply(
    text: String,
    content_type: HeaderValue,
    next: Option<Vec<u8>>,
) -> Response<ReplyBody> {
    let mut reply = fresh(Response::new(ReplyBody::full(text)));
    let fields = reply.headers_mut();
    fields.insert(CONTENT_TYPE, content_type);
    fields.insert(headers::X_CONTENT_TYPE_OPTIONS, headers::NOSNIFF);
    if let Some(next) =
        next.and_then(|next| HeaderValue::try_from(URL_SAFE_NO_PAD.encode(next)).ok())
    {
        fields.insert(headers::SCRIBE_NEXT, next);
    }
    reply
}

/// `GET /v1/find`
pub(crate) async fn find(State(app): State<App>, caller: Caller, request: Request) -> Reply {
    let query = Query::of(&request)?;
    let search = search_of(&query, &caller)?;
    let mut paging = Paging::default();
    (paging.all, paging.limit, paging.after) =
        (query.flag("all")?, query.limit()?, page_of(&query)?);
    paging.bars = match query.number("buckets")? {
        Some(found) if !(1..=BUCKETS_MAX).contains(&found) => {
            return Err(ApiError::invalid_argument(format!(
                "buckets must be 1 to {BUCKETS_MAX}, found {found}"
            )));
        }
        buckets => buckets.unwrap_or(0),
    };
    caught_up!(app, {
        let size = read_size(&app, None, query.consistency()?, request.headers()).await?;
        let proofs = &app.node.components().proofs;
        let found = match unsearched_of(&query)? {
            Some(reason) => proofs.unsearched(&search, reason, paging, size).await,
            None => app.node.components().proofs.find(&search, paging, size).await,
        };
        match found {
            Ok(found) => {
                let lost = match found.erased > 0 && paging.after.is_none() {
                    true => proofs.lost_versions(&search, found.at).await.ok().flatten(),
                    false => None,
                };
                app.make_page(move || Ok(fresh(json_reply(&page(found).with_lost(lost))))).await
            }
            Err(error) => Err(refusal(&app, &caller, Some(&search), error).await),
        }
    })
}

fn page(found: Found) -> FindPage {
    let mut page = FindPage::default();
    let entries = found
        .entries
        .iter()
        .map(|(entry, event_ms)| FoundEntry::new(convert::entry(entry, View::WHOLE), *event_ms));
    page.entries = entries.collect();
    page.next = found.next.map(|place| URL_SAFE_NO_PAD.encode(page_cursor(place, found.at)));
    (page.tree_size, page.time_field) =
        (found.at.get(), found.rule.time_field.map(|field| field.to_string()));
    (page.matches, page.unreadable, page.erased) = (found.matches, found.unreadable, found.erased);
    page.chart = found
        .chart
        .map(|Chart { from_ms, step_ms, counts, .. }| FindChart::new(from_ms, step_ms, counts));
    page
}

/// `GET /v1/answer?proves=find`
pub(super) async fn answer(
    app: &App,
    caller: &Caller,
    query: &Query<'_>,
    fields: &HeaderMap,
) -> Reply {
    query.refuse(&["key", "since", "start", "end", "key_encoding"], "proves=find")?;
    let (search, page, at) = (search_of(query, caller)?, page_of(query)?, query.at()?);
    let size = read_size(app, at, query.consistency()?, fields).await?;
    let at = page.map(|(_, at)| at).or(at.map(|_| size));
    caught_up!(app, {
        match app
            .node
            .components()
            .proofs
            .search_answer(&search, page.map(|(place, _)| place), at, size)
            .await
        {
            Ok((text, found)) => {
                let mut reply = text_reply(
                    text,
                    headers::NOTE,
                    found.next.map(|place| page_cursor(place, found.at)),
                );
                reply
                    .headers_mut()
                    .insert(headers::SCRIBE_TREE_SIZE, HeaderValue::from(found.at.get()));
                Ok(reply)
            }
            Err(error) => Err(refusal(app, caller, Some(&search), error).await),
        }
    })
}

/// `GET /v1/evidence`
pub(crate) async fn evidence(State(app): State<App>, caller: Caller, request: Request) -> Reply {
    let query = Query::of(&request)?;
    if query.required("proves")? == "query" {
        let (part, next) =
            signed::part(&app, &caller, &query, cursor_of(&query)?, request.headers()).await?;
        let mut reply = text_reply(part.text, headers::NDJSON, next);
        reply
            .headers_mut()
            .extend(signed::note_header(&part.notes).map(|notes| (headers::SCRIBE_NOTE, notes)));
        return Ok(reply);
    }
    // The other files may hold a whole erasure entry, whose range can name another customer.
    if caller.is_customer() {
        return Err(ApiError::forbidden("a customer's token gets only signed results")
            .hint("ask with proves=query"));
    }
    let (asked, at) = (asked_of(&query, &caller)?, query.at()?);
    let (known, consistency) =
        (TreeSize::new(query.number("known")?.unwrap_or(0)), query.consistency()?);
    // Without a read barrier, this node may lack entries that the client knows.
    if let (Some(last), None, Consistency::Stale) = (known.last_index(), at, consistency) {
        wait_applied(&app, last).await?;
    }
    let mut wanted =
        EvidenceRequest::new(asked, read_size(&app, at, consistency, request.headers()).await?);
    (wanted.is_exact, wanted.cursor) = (at.is_some(), cursor_of(&query)?);
    wanted.known = known;
    wanted.sees_names = caller.check(Needs::Names).is_ok();
    let search = if let Asked::Find { search, .. } = &wanted.asked { Some(search) } else { None };
    caught_up!(app, {
        match app.node.components().proofs.evidence(&wanted).await {
            Ok(part) => Ok(text_reply(part.text, headers::NDJSON, part.next)),
            Err(error) => Err(refusal(&app, &caller, search, error).await),
        }
    })
}

/// The question of an evidence file, if the caller may see its results and their neighbours.
fn asked_of(query: &Query<'_>, caller: &Caller) -> Result<Asked, ApiError> {
    let (proves, values) = (query.required("proves")?, query.flag("values")?);
    let part = |name| query.key_part(name, query.key_encoding()?);
    let with = format!("proves={proves}");
    query.refuse(
        &[
            "filter",
            "time",
            "described",
            "since",
            "appended_since",
            "oldest_first",
            "undecided",
            "limit",
        ],
        &with,
    )?;
    if proves != "find" {
        query.refuse(&["field", "value", "all", "from", "until"], &with)?;
        caller.check(Needs::Names)?;
    }
    match proves {
        "find" => {
            query.refuse(&["key", "values", "at", "key_encoding"], &with)?;
            let (search, all) = (search_of(query, caller)?, query.flag("all")?);
            if !all {
                caller.check(Needs::Names).map_err(|refusal| {
                    refusal.hint("the proof that a version is current shows the names of other keys; a search for all versions needs only permission to read the prefix")
                })?;
            }
            Ok(Asked::Find { search, all })
        }
        "list" => {
            query.refuse(&["key"], &with)?;
            let prefix = part("prefix")?.unwrap_or_default();
            if values {
                caller.reads_range(
                    &prefix,
                    Question::prefix(&prefix).end().map(Bytes::copy_from_slice).as_ref(),
                )?;
            }
            Ok(Asked::List { prefix: prefix.into(), values })
        }
        "history" => {
            query.refuse(&["prefix"], &with)?;
            let key = query.required_key()?;
            if values {
                caller.reads(&key)?;
            }
            Ok(Asked::History { key: key.into(), values })
        }
        other => Err(ApiError::invalid_argument(format!(
            "proves is {other:?}, allowed are query, find, list and history"
        ))),
    }
}
