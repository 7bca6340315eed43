//! `GET /v1/query`: the versions that match a filter, page by page.

use std::ops::Range;
use std::sync::Arc;

use axum::Extension;
use axum::extract::{Request, State};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use scribe_client::ErrorCode;
use scribe_client::wire::{EventRoles, QueryChart, QueryEntry, QueryPage, StreamDescription};
use scribe_proof::filter::{Content, Filter, Version, parse_moment};
use scribe_proof::hash::sha256;
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::query::{Outcome, Tally, TooManyValues, moment};

use super::convert::{self, View};
use crate::http::app::{App, caught_up, read_size, wait_applied};
use crate::http::reply::error::{ApiError, Reply, fresh, json_reply};
use crate::http::request::caller::Caller;
use crate::http::request::cursor;
use crate::http::request::query::{Consistency, Query};
use crate::limits;
use crate::node::Entry;
use crate::node::reading::descriptions::DescriptionsError;
use crate::node::reading::query::{ListedVersions, Page, PageWanted, QueryError, Start};
use crate::world::blocking;

/// The parameters that make a question. A cursor is good only with the same ones.
const QUESTION: [&str; 10] = [
    "prefix",
    "filter",
    "time",
    "from",
    "until",
    "since",
    "appended_since",
    "at",
    "oldest_first",
    "undecided",
];
/// Stands for an open end of the period.
pub(super) const OPEN: u64 = u64::MAX;

/// What all pages of a query share, and where the next one begins. It needs no signature: a forged cursor can only ask for
/// what any request may ask for.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Cursor {
    question: u64,
    at: TreeSize,
    from_ms: Option<u64>,
    until_ms: Option<u64>,
    /// The number of leaves at the first page.
    total: u64,
    left: Range<u64>,
    /// In a described query: the entry with its descriptions.
    list: Option<LeafIndex>,
}

impl Cursor {
    fn encode(&self) -> String {
        let Cursor { question, at, from_ms, until_ms, total, left, list } = self.clone();
        let (from_ms, until_ms) = (from_ms.unwrap_or(OPEN), until_ms.unwrap_or(OPEN));
        let numbers = [question, at.get(), from_ms, until_ms, total, left.start, left.end];
        URL_SAFE_NO_PAD.encode(cursor_bytes(&numbers, list))
    }

    fn parse(text: &str, asked: u64, is_described: bool) -> Option<Cursor> {
        let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        let ([question, at, from_ms, until_ms, total, start, end], list) =
            cursor_numbers(&bytes, is_described)?;
        let [from_ms, until_ms] = [from_ms, until_ms].map(|ms| (ms != OPEN).then_some(ms));
        (question == asked && start < end && end <= at && end - start <= total).then(|| Cursor {
            question,
            at: TreeSize::new(at),
            from_ms,
            until_ms,
            total,
            left: start..end,
            list,
        })
    }
}

/// A cursor's numbers, and then the entry with the descriptions, if the query has any.
pub(super) fn cursor_bytes(numbers: &[u64], list: Option<LeafIndex>) -> Vec<u8> {
    numbers.iter().copied().chain(list.map(LeafIndex::get)).flat_map(u64::to_be_bytes).collect()
}

pub(super) fn cursor_numbers<const N: usize>(
    bytes: &[u8],
    is_described: bool,
) -> Option<([u64; N], Option<LeafIndex>)> {
    let (mut numbers, []) = bytes.as_chunks() else { return None };
    let list =
        if is_described { Some(u64::from_be_bytes(*numbers.split_off_last()?)) } else { None };
    Some((
        <[[u8; 8]; N]>::try_from(numbers).ok()?.map(u64::from_be_bytes),
        list.map(LeafIndex::new),
    ))
}

pub(super) fn question_of(parameters: &Query<'_>, is_described: bool) -> u64 {
    let mut hashes =
        QUESTION.map(|name| sha256(parameters.bytes(name).unwrap_or_default()).0).concat();
    // Cursors of releases without descriptions remain valid.
    hashes.extend(is_described.then_some(1));
    u64::from_be_bytes(sha256(&hashes).0.first_chunk().copied().unwrap_or_default())
}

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
    let listing = if parameters.flag("undecided")? {
        ListedVersions::Undecided
    } else {
        ListedVersions::Results
    };
    let has_chart = parameters.flag("chart")?;
    let (prefix, newest_first) = (prefix.to_owned(), !parameters.flag("oldest_first")?);
    Ok(PageWanted { prefix, query, limit, listing, has_chart, newest_first })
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
    let (question, consistency) =
        (question_of(parameters, is_described), parameters.consistency()?);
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
    let left = since.unwrap_or(0)..at.get();
    let cursor = Cursor { question, at, from_ms, until_ms, total: 0, left, list: None };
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
    let (found, turn) = caught_up!(app, {
        let busy = || ApiError::overloaded("too many queries wait for this node", 1_000);
        let turn = Arc::new(app.scans.take(caller.claimant()).await.ok_or_else(busy)?);
        let held = Box::new(Arc::clone(&turn));
        match app.node.components().reading.query(wanted.clone(), start.clone(), held).await {
            Ok(found) => Ok((found, turn)),
            Err(QueryError::Read(error)) => Err(error.into()),
            Err(QueryError::TooManyValues(rule)) => {
                Err(ApiError::invalid_argument(rule.to_string()).hint(TooManyValues::HINT))
            }
        }
    })?;
    if let Start::First { .. } = start {
        cursor.total = found.leaves_before;
    }
    let is_replica = app.node.base().is_read_replica();
    // A page may have megabytes, so the turn lasts until it is written.
    let write = move || {
        let _turn = turn;
        fresh(json_reply(&page_of(found, &wanted, cursor, is_replica)))
    };
    Ok(blocking::run(write).await?)
}

fn page_of(found: Page, wanted: &PageWanted, mut cursor: Cursor, is_replica: bool) -> QueryPage {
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
    page.notes = wanted.query.filter.notes();
    page.notes.extend((found.tally.in_names > 0).then(|| Tally::IN_NAMES.to_owned()));
    page.notes.extend(found.notes);
    page.streams =
        wanted.query.is_described().then(|| StreamDescription::list_of(&wanted.query.streams));
    if is_replica {
        page.notes.push(format!(
            "This node is a read replica, which lags: it has looked at the first {} entries, and the ledger may have more.",
            page.tree_size
        ));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursor_is_read_only_with_its_question_and_within_its_size() {
        let at = TreeSize::new(9);
        let good = Cursor {
            question: 7,
            at,
            from_ms: Some(0),
            until_ms: None,
            total: 8,
            left: 1..5,
            list: None,
        };
        assert_eq!(Cursor::parse(&good.encode(), 7, false), Some(good.clone()));
        assert_eq!(Cursor::parse(&good.encode(), 8, false), None);
        let described = Cursor { list: Some(LeafIndex::new(3)), ..good.clone() };
        assert_eq!(Cursor::parse(&described.encode(), 7, true), Some(described.clone()));
        assert_eq!(Cursor::parse(&described.encode(), 7, false), None);
        assert_eq!(Cursor::parse(&good.encode(), 7, true), None);
        for left in [5..5, 3..10, 0..9] {
            assert_eq!(Cursor::parse(&Cursor { left, ..good.clone() }.encode(), 7, false), None);
        }
        assert!(["", "AQ", "no cursor"].iter().all(|text| Cursor::parse(text, 7, false).is_none()));
    }
}
