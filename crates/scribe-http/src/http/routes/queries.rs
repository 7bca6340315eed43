//! `GET /v1/query`: the versions that match a filter, page by page.

use std::ops::Range;
use std::sync::Arc;

use axum::Extension;
use axum::extract::{Request, State};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use scribe_client::wire::{QueryChart, QueryEntry, QueryPage};
use scribe_node::internal::query::{ListedVersions, Page, PageWanted, QueryError, Start};
use scribe_node::internal::rooms;
use scribe_proof::filter::{Field, Filter, parse_moment};
use scribe_proof::hash::sha256;
use scribe_proof::index::TreeSize;
use scribe_proof::query::{Outcome, Tally, TooManyValues, moment};

use super::convert::{self, View};
use crate::http::app::{App, caught_up, read_size, wait_applied};
use crate::http::reply::error::{ApiError, Reply, fresh, json_reply};
use crate::http::request::caller::Caller;
use crate::http::request::cursor;
use crate::http::request::query::Query;
use crate::limits;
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
}

impl Cursor {
    fn encode(&self) -> String {
        let Cursor { question, at, from_ms, until_ms, total, left } = self.clone();
        let (from_ms, until_ms) = (from_ms.unwrap_or(OPEN), until_ms.unwrap_or(OPEN));
        let numbers = [question, at.get(), from_ms, until_ms, total, left.start, left.end];
        URL_SAFE_NO_PAD.encode(numbers.map(u64::to_be_bytes).concat())
    }

    fn parse(text: &str, asked: u64) -> Option<Cursor> {
        let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        let (numbers, []) = bytes.as_chunks() else { return None };
        let [question, at, from_ms, until_ms, total, start, end] =
            <[[u8; 8]; 7]>::try_from(numbers).ok()?.map(u64::from_be_bytes);
        let [from_ms, until_ms] = [from_ms, until_ms].map(|ms| (ms != OPEN).then_some(ms));
        (question == asked && start < end && end <= at && end - start <= total).then(|| Cursor {
            question,
            at: TreeSize::new(at),
            from_ms,
            until_ms,
            total,
            left: start..end,
        })
    }
}

pub(super) fn question_of(parameters: &Query<'_>) -> u64 {
    let hashes = QUESTION.map(|name| sha256(parameters.bytes(name).unwrap_or_default()).0);
    u64::from_be_bytes(sha256(&hashes.concat()).0.first_chunk().copied().unwrap_or_default())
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
    let filter =
        Filter::parse(parameters.text("filter")?.unwrap_or_default()).map_err(|error| {
            ApiError::invalid_argument(error.rule).hint(error.hint).about_filter(error.at)
        })?;
    let field = |name| {
        let field = parameters.text(name)?.map(Field::parse).transpose();
        field.map_err(|error| {
            ApiError::invalid_argument(format!("{name}: {error}")).hint(error.hint)
        })
    };
    let mut query = scribe_proof::query::Query::new(filter);
    (query.time, query.count_by) = (field("time")?, field("count_by")?);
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
    let moment_of = |name| moment_of(parameters, name, app.node.later_time_ms());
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
) -> Result<(Start, Cursor), ApiError> {
    let (question, consistency) = (question_of(parameters), parameters.consistency()?);
    if let Some(text) = parameters.text("cursor")? {
        let cursor = Cursor::parse(text, question).ok_or_else(cursor::refused)?;
        // Each page must know the erasures before it. And the cursor may be from a node that is further.
        read_size(app, None, consistency, fields).await?;
        wait_applied(app, cursor.at.last_index().unwrap_or_default()).await?;
        return Ok((Start::Later(cursor.left.clone()), cursor));
    }
    let [from_ms, until_ms, appended_since_ms] = times_of(app, parameters)?;
    let since = parameters.number("since")?;
    let at = read_size(app, parameters.at()?, consistency, fields).await?;
    let left = since.unwrap_or(0)..at.get();
    let cursor = Cursor { question, at, from_ms, until_ms, total: 0, left };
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
    let (start, mut cursor) = start_of(&app, &parameters, request.headers()).await?;
    (wanted.query.from_ms, wanted.query.until_ms) = (cursor.from_ms, cursor.until_ms);
    let (found, turn) = caught_up!(app, {
        let busy = || ApiError::overloaded("too many queries wait for this node", 1_000);
        let turn = Arc::new(app.scans.take(caller.claimant()).await.ok_or_else(busy)?);
        let held = Box::new(Arc::clone(&turn));
        match rooms(&app.node).reading.query(wanted.clone(), start.clone(), held).await {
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
    let is_replica = app.node.follows_archive();
    // A page may have megabytes, so the turn lasts until it is written.
    let write = move || {
        let _turn = turn;
        fresh(json_reply(&page_of(found, &wanted, cursor, is_replica)))
    };
    Ok(blocking::run(write).await?)
}

fn page_of(found: Page, wanted: &PageWanted, mut cursor: Cursor, is_replica: bool) -> QueryPage {
    let mut page = QueryPage::default();
    for (entry, judged, _) in found.listed {
        let mut listed = QueryEntry::new(convert::entry(&entry, View::WHOLE), judged.event_ms);
        listed.erased_by = convert::erased_by(&entry);
        if let Outcome::Undecided(reason) = judged.outcome {
            listed.undecided = Some(reason.name().to_owned());
        }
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
    page.notes.extend(found.note);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursor_is_read_only_with_its_question_and_within_its_size() {
        let at = TreeSize::new(9);
        let good =
            Cursor { question: 7, at, from_ms: Some(0), until_ms: None, total: 8, left: 1..5 };
        assert_eq!(Cursor::parse(&good.encode(), 7), Some(good.clone()));
        assert_eq!(Cursor::parse(&good.encode(), 8), None);
        for left in [5..5, 3..10, 0..9] {
            assert_eq!(Cursor::parse(&Cursor { left, ..good.clone() }.encode(), 7), None);
        }
        assert!(["", "AQ", "no cursor"].iter().all(|text| Cursor::parse(text, 7).is_none()));
    }
}
