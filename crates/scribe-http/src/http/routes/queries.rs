//! `GET /v1/query`: the versions that match a filter, page by page.

use std::ops::Range;
use std::sync::Arc;

use axum::Extension;
use axum::extract::{Request, State};
use bytes::Bytes;
use scribe_client::ErrorCode;
use scribe_client::wire::{
    EventRoles, QueryChart, QueryCoverage, QueryEntry, QueryNames, QueryNote, QueryPage,
    QuerySession, StreamDescription,
};
use scribe_proof::filter::{Content, Filter, Role, Version, parse_moment};
use scribe_proof::index::LeafIndex;
use scribe_proof::query::{Gap, Outcome, Question, Tally, TooManyValues, moment};

use super::convert::{self, View};
use super::query_cursor::{Cursor, context_of, expect_context, question_of};
use crate::http::app::{App, caught_up, read_size, wait_applied};
use crate::http::reply::error::{ApiError, Reply, fresh, json_reply};
use crate::http::request::caller::Caller;
use crate::http::request::cursor;
use crate::http::request::query::{Consistency, Query};
use crate::limits;
use crate::node::Entry;
use crate::node::reading::descriptions::DescriptionsError;
use crate::node::reading::query::{ListedVersions, Page, PageWanted, QueryError, Start};
use crate::node::reading::sessions::SessionsError;
use crate::world::blocking;

/// Gives a described query its descriptions, and returns their entry. A later page passes that entry in from its cursor.
pub(super) async fn add_descriptions(
    app: &App,
    prefix: &str,
    query: &mut scribe_proof::query::Query,
    list: Option<LeafIndex>,
    (consistency, fields): (Consistency, &http::HeaderMap),
) -> Result<Option<LeafIndex>, ApiError> {
    if !query.is_described() {
        return Ok(None);
    }
    match list {
        Some(index) => wait_applied(app, index).await.map(drop)?,
        // The current list applies, even to an earlier `at`.
        None => read_size(app, None, consistency, fields).await.map(drop)?,
    }
    let refusal = |error| {
        match error {
        DescriptionsError::Read(error) => error.into(),
        DescriptionsError::Erased => ApiError::invalid_argument(error.to_string())
            .hint("an operator must describe the streams again, with `scribe describe`"),
        // A forged cursor must learn nothing about the entry that it names.
        _ if list.is_some() => cursor::refused(),
        DescriptionsError::Missing => ApiError::new(ErrorCode::NotFound, error.to_string())
            .hint("`scribe describe STREAM` shows a stream's fields, and how to describe it"),
        _ => ApiError::invalid_argument(error.to_string())
            .hint("an operator must run `scribe describe` for any stream; it continues from the last version that no principal wrote"),
    }
    };
    let index;
    (index, query.streams) = caught_up!(
        app,
        app.node.components().reading.descriptions(prefix, list).await.map_err(refusal)
    )?;
    Ok(Some(index))
}

/// Gives a query its zone and its sessions, once it has its descriptions and its period. The query covers `leaves`, without
/// those that were appended before the time beside them.
pub(super) async fn add_context(
    (app, caller): (&App, &Caller),
    parameters: &Query<'_>,
    (prefix, query): (&str, &mut scribe_proof::query::Query),
    leaves: (Range<u64>, Option<u64>),
) -> Result<(), ApiError> {
    if let Some(name) = parameters.text("zone")?.map(str::to_owned) {
        let zone = blocking::run(move || scribe_client::zones::expand(&name)).await?;
        query.zone =
            Some(zone.map_err(|it| ApiError::invalid_argument(it.to_string()).hint(it.hint))?);
    }
    if !query.follows_sessions() {
        return Ok(());
    }
    query.sessions = caught_up!(app, {
        let turn = Arc::new(app.scans.take(caller.claimant()).await.ok_or_else(busy)?);
        let sessions =
            app.node.components().reading.sessions((prefix, query), leaves.clone(), turn);
        sessions.await.map_err(|error| match error {
            SessionsError::Unfinished(_) => ApiError::overloaded(error.to_string(), 100),
            SessionsError::TooMany => ApiError::invalid_argument(error.to_string())
                .hint("ask for a shorter time range; a filter with @who=NAME follows no sessions"),
            SessionsError::Query(error) => refusal_of(error),
        })
    })?;
    Ok(())
}

fn busy() -> ApiError {
    ApiError::overloaded("too many queries wait for this node", 1_000)
}

fn refusal_of(error: QueryError) -> ApiError {
    match error {
        QueryError::Read(error) => error.into(),
        QueryError::TooManyValues(rule) => {
            ApiError::invalid_argument(rule.to_string()).hint(TooManyValues::HINT)
        }
    }
}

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

pub(super) fn wanted_of(
    parameters: &Query<'_>,
    caller: &Caller,
    limit: usize,
) -> Result<PageWanted, ApiError> {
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
    let mut query = scribe_proof::query::Query::new(filter);
    let field = |name| {
        let field = parameters.text(name)?.map(|text| query.parse_field(text)).transpose();
        field.map_err(|error| {
            ApiError::invalid_argument(format!("{name}: {error}")).hint(error.hint)
        })
    };
    let (time, count_by) = (field("time")?, field("count_by")?);
    (query.time, query.count_by) = (query.time.take().or(time), count_by);
    query.set_prefix(prefix);
    let listing = if parameters.flag("undecided")? {
        ListedVersions::Undecided
    } else {
        ListedVersions::Results
    };
    let has_chart = parameters.flag("chart")?;
    let (prefix, newest_first) = (prefix.to_owned(), !parameters.flag("oldest_first")?);
    let may_read_all = caller.reads_range(&Bytes::new(), None).is_ok();
    Ok(PageWanted { prefix, query, limit, listing, has_chart, newest_first, may_read_all })
}

/// `from`, `until` and `appended_since`. An age counts back from now.
pub(super) fn times_of(app: &App, parameters: &Query<'_>) -> Result<[Option<u64>; 3], ApiError> {
    let moment_of = |name| moment_of(parameters, name, app.node.base().later_time_ms());
    let (from_ms, until_ms) = (moment_of("from")?, moment_of("until")?);
    if let Some(until_ms) = until_ms.filter(|until_ms| *until_ms <= from_ms.unwrap_or(0)) {
        let (from, until) = (moment(from_ms.unwrap_or(0)), moment(until_ms));
        let rule = format!("until must be after from, found {from} to {until}");
        return Err(ApiError::invalid_argument(rule)
            .hint("until is not included: 1 March is from=2026-03-01&until=2026-03-02"));
    }
    Ok([from_ms, until_ms, moment_of("appended_since")?])
}

async fn start_of(
    app: &App,
    parameters: &Query<'_>,
    fields: &http::HeaderMap,
    is_described: bool,
) -> Result<(Start, Cursor), ApiError> {
    let (question, consistency) = (question_of(parameters), parameters.consistency()?);
    if let Some(text) = parameters.text("cursor")? {
        let cursor = Cursor::parse(text, question, is_described).ok_or_else(|| {
            cursor::refused().hint("pass the `next` of a page unchanged, with the page's other parameters; compute a time such as `from` only once, before the first page")
        })?;
        // Each page must know the erasures before it. And the cursor may be from a node that is further.
        read_size(app, None, consistency, fields).await?;
        wait_applied(app, cursor.at.last_index().unwrap_or_default()).await?;
        return Ok((Start::Later(cursor.left.clone()), cursor));
    }
    let [from_ms, until_ms, appended_since_ms] = times_of(app, parameters)?;
    let since = parameters.number("since")?;
    let at = read_size(app, parameters.at()?, consistency, fields).await?;
    let left = since.unwrap_or(0).min(at.get())..at.get();
    let as_of_ms = app.node.components().reading.as_of_ms(parameters.at()?, at).await?;
    let cursor = Cursor {
        question,
        at,
        from_ms,
        until_ms,
        appended_since_ms,
        as_of_ms,
        left,
        ..Cursor::default()
    };
    Ok((Start::First { leaves: cursor.left.clone(), appended_since_ms }, cursor))
}

/// `GET /v1/query`
pub(crate) async fn query(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    request: Request,
) -> Reply {
    let (request, _) = request.into_parts();
    let request = http::Request::from_parts(request, ());
    let parameters = Query::of(&request)?;
    let limit = match parameters.number("limit")? {
        Some(0) => 0,
        _ => parameters.limit()?,
    };
    let mut wanted = wanted_of(&parameters, &caller, limit)?;
    let (start, mut cursor) =
        start_of(&app, &parameters, request.headers(), wanted.query.is_described()).await?;
    let reading = (parameters.consistency()?, request.headers());
    cursor.list =
        add_descriptions(&app, &wanted.prefix, &mut wanted.query, cursor.list, reading).await?;
    (wanted.query.from_ms, wanted.query.until_ms) = (cursor.from_ms, cursor.until_ms);
    let since = parameters.number("since")?;
    let leaves = (since.unwrap_or(0)..cursor.at.get(), cursor.appended_since_ms);
    add_context((&app, &caller), &parameters, (&wanted.prefix, &mut wanted.query), leaves).await?;
    if let Start::Later(_) = start {
        expect_context(cursor.context, &wanted.query)?;
    }
    let reading = &app.node.components().reading;
    let (mut found, turn) = caught_up!(app, {
        let turn = Arc::new(app.scans.take(caller.claimant()).await.ok_or_else(busy)?);
        let held = Box::new(Arc::clone(&turn));
        let found = reading.query(wanted.clone(), start.clone(), held).await;
        found.map(|found| (found, turn)).map_err(refusal_of)
    })?;
    if let Start::First { .. } = start {
        (cursor.total, cursor.context) = (found.leaves_before, context_of(&wanted.query));
    }
    let mut all = found.tally.clone();
    all.add_outline(&cursor.outline);
    cursor.outline = all.outline();
    let mut gaps = None;
    if found.left.is_empty() {
        let mut asked = signed_query(wanted.clone(), since);
        (asked.at, asked.as_of_ms) = (cursor.at.get(), cursor.as_of_ms);
        asked.appended_since_ms = cursor.appended_since_ms;
        let doubt = asked.query.filter.doubt_of_no_result().filter(|_| all.results == 0);
        found.notes.extend(doubt.map(|text| QueryNote::new("filter", text)));
        gaps = Some(reading.gaps(asked, all).await?);
    }
    let is_replica = app.node.base().is_read_replica();
    // A page may have megabytes, so the turn lasts until it is written.
    let write = move || {
        let _turn = turn;
        fresh(json_reply(&page_of(found, &wanted, cursor, gaps, is_replica)))
    };
    Ok(blocking::run(write).await?)
}

/// The question of a signed result, without what depends on when it is asked.
pub(super) fn signed_query(wanted: PageWanted, since: Option<u64>) -> Question {
    let mut asked = Question::default();
    (asked.prefix, asked.query, asked.since) = (wanted.prefix, wanted.query, since);
    asked.oldest_first = !wanted.newest_first;
    asked.undecided = wanted.listing == ListedVersions::Undecided;
    asked
}

/// `gaps` are those of the whole query, if this is its last page.
fn page_of(
    found: Page,
    wanted: &PageWanted,
    mut cursor: Cursor,
    gaps: Option<Vec<Gap>>,
    is_replica: bool,
) -> QueryPage {
    let mut page = QueryPage::default();
    for (entry, evaluated, _) in found.listed {
        let mut listed = QueryEntry::new(convert::entry(&entry, View::WHOLE), evaluated.event_ms);
        if let Outcome::Undecided(reason) = evaluated.outcome {
            listed.undecided = Some(reason.name().to_owned());
        }
        listed.roles = roles_of(&wanted.query, &entry);
        page.entries.push(listed);
    }
    page.empty = found.is_empty;
    cursor.left = found.left;
    page.next = (!cursor.left.is_empty()).then(|| cursor.encode());
    (page.tree_size, page.from_ms, page.until_ms) =
        (cursor.at.get(), cursor.from_ms, cursor.until_ms);
    page.progress.total = cursor.total;
    page.progress.done = cursor.total - (cursor.left.end - cursor.left.start);
    let (query, tally) = (&wanted.query, &found.tally);
    let notes = &mut page.coded_notes;
    notes.extend(query.filter.notes().into_iter().map(|text| QueryNote::new("filter", text)));
    notes.extend((tally.in_names > 0).then(|| QueryNote::new("in_names", Tally::IN_NAMES)));
    notes.extend(found.notes);
    if is_replica {
        let text = format!(
            "This node is a read replica, which lags: it has looked at the first {} entries, and the ledger may have more.",
            page.tree_size
        );
        notes.push(QueryNote::new("read_replica", text));
    }
    page.notes = notes.iter().map(|note| note.text.clone()).collect();
    (page.as_of_ms, page.zone) = (cursor.as_of_ms, query.zone.as_ref().map(Into::into));
    page.reasons = gaps.map(|gaps| gaps.iter().map(|gap| gap.name().to_owned()).collect());
    if query.is_described() {
        page.streams = Some(StreamDescription::list_of(&query.streams));
        page.sessions = QuerySession::list_of(&query.sessions);
        page.coverage = Some(QueryCoverage::new(&tally.coverage, &query.streams));
        let has_names = Role::ALL.iter().any(|role| !query.names(*role).is_empty());
        page.names = has_names.then(|| QueryNames::new(&tally.names, &query.streams));
    }
    page.counts = (&found.tally).into();
    page.groups = wanted.query.count_by.is_some().then(|| (&found.groups).into());
    let (step_ms, bars) = (found.bars.step_ms(), found.bars.counts);
    page.chart = wanted.has_chart.then(|| QueryChart::new(step_ms, Vec::from_iter(bars)));
    page
}

fn roles_of(query: &scribe_proof::query::Query, entry: &Entry) -> Option<EventRoles> {
    query.is_described().then_some(())?;
    // The page has parsed both already.
    let (leaf, metadata, value) =
        (entry.parsed().ok()?, entry.metadata().unwrap_or_default(), entry.value());
    query.roles(&Version::of(&leaf, Content::Value(&value, &metadata))).map(Into::into)
}
