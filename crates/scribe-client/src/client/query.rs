//! Queries by a filter, a page at a time. Nothing here is verified.

use bytes::Bytes;
use reqwest::Method;
use reqwest::header::{CONTENT_TYPE, HeaderValue};
use scribe_proof::field::{parse_time, show_time};
use scribe_proof::filter::{Field, Filter, FilterError};
use scribe_proof::query::{Groups, Query, Question, Report, Tally, TooManyValues};

use super::search::EvidenceParts;
use super::{Call, Client, not_understood};
use crate::code::ErrorCode;
use crate::error::Error;
use crate::retry::Safety;
use crate::wire::{
    At, CARRY_LENGTH_MAX, Problem, QueryPage, QueryProgress, QuerySession, QuerySummary,
    StreamDescription,
};

/// Most entries of one page.
const LIMIT_MAX: u64 = 1_000;

/// A question for [`Client::query`] and [`VerifyingClient::query`](crate::VerifyingClient::query).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueryRequest {
    /// One key, all keys under a name that ends in `/`, or all keys if it is empty.
    pub prefix: String,
    /// The filter and the period.
    pub query: Query,
    /// With a time field: the zone of times that do not have their own, such as `Europe/Berlin`, `UTC` or `+05:30`.
    pub zone: Option<String>,
    /// Only entries from this leaf index on.
    pub since: Option<u64>,
    /// Only entries that the ledger took from this millisecond on.
    pub appended_since_ms: Option<u64>,
    /// Only what the ledger had at this size or time. Without it, all that it has at the first page.
    pub at: Option<At>,
    /// The order is the ledger's, and without this, newest first.
    pub oldest_first: bool,
    /// Lists the versions that could match, in place of the results.
    pub undecided: bool,
}

impl QueryRequest {
    /// All versions below `prefix` that match a filter, such as `action:team.* -country:(DE OR US)`.
    ///
    /// # Errors
    /// [`Error::InvalidArgument`] for a wrong filter. [`Filter::parse`] says more about the mistake.
    pub fn new(prefix: impl Into<String>, filter: &str) -> Result<QueryRequest, Error> {
        let filter = Filter::parse(filter).map_err(|error| wrong("filter", &error))?;
        Ok(QueryRequest::of(prefix, Query::new(filter)))
    }

    /// As [`QueryRequest::new`], but each event's time and roles are those that `scribe describe` has recorded for its stream.
    /// The filter may name `@who`, `@what`, `@object` and `@time`.
    ///
    /// # Errors
    /// [`Error::InvalidArgument`] for a wrong filter.
    pub fn described(prefix: impl Into<String>, filter: &str) -> Result<QueryRequest, Error> {
        let filter = Filter::parse_described(filter).map_err(|error| wrong("filter", &error))?;
        Ok(QueryRequest::of(prefix, Query::new(filter)))
    }

    /// The events of a person in all described logs: those under one of these names, and in the sessions that these opened.
    /// [`Filter::with_names`] also takes objects and further conditions.
    ///
    /// # Errors
    /// [`Error::InvalidArgument`] without a name, or for one that is empty or has a star.
    pub fn who(
        prefix: impl Into<String>,
        names: &[impl AsRef<str>],
    ) -> Result<QueryRequest, Error> {
        if names.is_empty() {
            return Err(Error::InvalidArgument("the list of names is empty".to_owned()));
        }
        let filter =
            Filter::default().with_names(names, &[""; 0]).map_err(|error| wrong("name", &error))?;
        Ok(QueryRequest::of(prefix, Query::new(filter)))
    }

    /// As [`QueryRequest::new`], for a filter that is parsed.
    pub fn of(prefix: impl Into<String>, query: Query) -> QueryRequest {
        QueryRequest { prefix: prefix.into(), query, ..QueryRequest::default() }
    }

    /// Only events of a period, in milliseconds since 1970 and without its end.
    #[must_use]
    pub fn between(mut self, from_ms: Option<u64>, until_ms: Option<u64>) -> QueryRequest {
        (self.query.from_ms, self.query.until_ms) = (from_ms, until_ms);
        self
    }

    /// Only entries from this leaf index on.
    #[must_use]
    pub fn from_index(mut self, index: u64) -> QueryRequest {
        self.since = Some(index);
        self
    }

    /// Only events from this time on, in milliseconds since 1970.
    #[must_use]
    pub fn from_time(mut self, time_ms: u64) -> QueryRequest {
        self.query.from_ms = Some(time_ms);
        self
    }

    /// The field with the event's time. Without it, the ledger's time counts.
    ///
    /// # Errors
    /// [`Error::InvalidArgument`] for a wrong name, and in a described query.
    pub fn time(mut self, field: &str) -> Result<QueryRequest, Error> {
        if self.query.is_described() {
            let text = "a described query takes each stream's time field from its description";
            return Err(Error::InvalidArgument(text.to_owned()));
        }
        self.query.time = Some(Field::parse(field).map_err(|error| wrong("time field", &error))?);
        Ok(self)
    }

    /// Counts the results for each value of a field: see [`QueryPages::groups`].
    ///
    /// # Errors
    /// [`Error::InvalidArgument`] for a wrong name.
    pub fn count_by(mut self, field: &str) -> Result<QueryRequest, Error> {
        self.query.count_by =
            Some(self.query.parse_field(field).map_err(|error| wrong("field", &error))?);
        Ok(self)
    }

    /// Whether a signed result answers this question, with this limit. Also look at its `as_of_ms`: an old file is true, too.
    /// The descriptions of a described file are compared only if this request has some in `query.streams`. Of a zone, only the name
    /// is compared. A file with older rules answers no request.
    pub fn is_answered_by(&self, found: &Question, limit: Option<u64>) -> bool {
        let has_point = match &self.at {
            None => true,
            // A node rounds a size down to the end of a transaction.
            Some(At::Size(size)) => found.at <= *size,
            Some(At::Time(time)) => parse_time(time) == Some(found.as_of_ms),
        };
        let mut query = self.query.clone();
        if query.streams.is_empty() {
            query.streams = found.query.streams.clone();
        }
        (query.sessions, query.zone) = (found.query.sessions.clone(), found.query.zone.clone());
        query.set_prefix(&self.prefix);
        has_point
            && self.has_zone_of(&found.query)
            && (&found.prefix, &found.query, found.limit) == (&self.prefix, &query, limit)
            && (found.since, found.appended_since_ms) == (self.since, self.appended_since_ms)
            && (found.oldest_first, found.undecided) == (self.oldest_first, self.undecided)
    }

    fn has_zone_of(&self, query: &Query) -> bool {
        let found = query.zone.as_ref().map(|zone| zone.name().to_ascii_lowercase());
        found == self.zone.as_deref().map(str::to_ascii_lowercase)
    }

    fn call(&self, path: &str) -> Result<Call, Error> {
        let Query { filter, time, from_ms, until_ms, count_by, .. } = &self.query;
        if let Some(until_ms) = until_ms.filter(|until_ms| *until_ms <= from_ms.unwrap_or(0)) {
            let (from, until) = (show_time(from_ms.unwrap_or(0)), show_time(until_ms));
            let text = format!("a period ends after it begins, found {from} until {until}");
            return Err(Error::InvalidArgument(text));
        }
        let set = |is_set: bool| is_set.then(|| "true".to_owned());
        let mut call = Call::get(path);
        for (name, value) in [
            ("prefix", Some(self.prefix.clone())),
            ("filter", Some(filter.to_string())),
            ("time", time.as_ref().filter(|time| **time != Field::Time).map(Field::to_string)),
            ("zone", self.zone.clone()),
            ("described", set(self.query.is_described())),
            ("from", from_ms.map(show_time)),
            ("until", until_ms.map(show_time)),
            ("since", self.since.map(|index| index.to_string())),
            ("appended_since", self.appended_since_ms.map(show_time)),
            ("at", self.at.as_ref().map(At::to_string)),
            ("oldest_first", set(self.oldest_first)),
            ("undecided", set(self.undecided)),
            ("count_by", count_by.as_ref().map(|field| self.query.name_of(field))),
        ] {
            if let Some(value) = value.filter(|value| !value.is_empty()) {
                call.query(name, value);
            }
        }
        Ok(call)
    }
}

fn wrong(what: &str, error: &FilterError) -> Error {
    let FilterError { at, hint, .. } = error;
    Error::InvalidArgument(format!("wrong {what} at byte {}: {error}; hint: {hint}", at.start))
}

impl Client {
    /// Fetches the result of a query as a file that a majority of the voters has signed, part by part. With `limit`, it
    /// has at most so many versions, and with 0 only the counts. [`scribe_proof::evidence::signed::Verifier`] verifies it.
    ///
    /// # Errors
    /// [`Error::InvalidArgument`] for an empty period, and for `count_by`, which is not signed.
    pub fn signed_result(
        &self,
        request: &QueryRequest,
        limit: Option<u64>,
    ) -> Result<EvidenceParts<'_>, Error> {
        if request.query.count_by.is_some() {
            return Err(Error::InvalidArgument(
                "a signed result has no count_by: count the file's results".to_owned(),
            ));
        }
        let mut call = request.call("/v1/evidence")?;
        call.query("proves", "query");
        if let Some(limit) = limit {
            call.query("limit", limit.to_string());
        }
        Ok(EvidenceParts::of(self, call))
    }

    /// The versions under a prefix that match a filter, by one node's unverified statement. It needs no index, and only
    /// the permission to read the prefix.
    ///
    /// ```no_run
    /// # async fn run(client: scribe_client::Client) -> Result<(), scribe_client::Error> {
    /// let request = scribe_client::QueryRequest::new("audit/", "action:team.* -country:DE")?;
    /// let mut pages = client.query(&request);
    /// while let Some(page) = pages.next(1_000).await? {
    ///     page.entries.iter().for_each(|found| println!("{}", found.entry.index));
    /// }
    /// // It names a mistyped field, and counts what could not be decided.
    /// println!("{}", pages.report().sentences("`undecided`").join("\n"));
    /// # Ok(())
    /// # }
    /// ```
    pub fn query(&self, request: &QueryRequest) -> QueryPages {
        let mut report = Report::new(request.prefix.clone(), request.query.clone());
        (report.is_partial, report.oldest_first) = (true, request.oldest_first);
        report.query.set_prefix(&request.prefix);
        (report.since, report.appended_since_ms) = (request.since, request.appended_since_ms);
        QueryPages {
            client: self.clone(),
            request: request.clone(),
            cursor: None,
            carry: None,
            has_summary: true,
            last: None,
            tree_size: None,
            progress: QueryProgress::default(),
            report,
            groups: Groups::default(),
            reasons: None,
            summary: None,
        }
    }
}

/// A query, and how far it has come; see [`Client::query`].
#[derive(Clone, Debug)]
#[must_use = "nothing happens before `next`"]
#[non_exhaustive]
pub struct QueryPages {
    client: Client,
    pub(crate) request: QueryRequest,
    cursor: Option<String>,
    carry: Option<Bytes>,
    has_summary: bool,
    /// The index of the last entry of the pages so far.
    pub(crate) last: Option<u64>,
    tree_size: Option<u64>,
    progress: QueryProgress,
    pub(crate) report: Report,
    summary: Option<QuerySummary>,
    groups: Groups,
    reasons: Option<Vec<String>>,
}

impl QueryPages {
    /// Continues the same request after an earlier page, for example in another process or another language's client. The
    /// report then counts only the pages from here.
    pub fn cursor(mut self, cursor: &str) -> Self {
        let (next, last) = cursor.split_once('.').unwrap_or((cursor, ""));
        self.cursor = (!next.is_empty()).then(|| next.to_owned());
        (self.last, self.carry) = (last.parse().ok(), None);
        self.report.is_continued = self.cursor.is_some();
        self
    }

    /// For a caller that needs only the pages' entries. Each request is then a `GET` without a carry, and the report counts nothing.
    pub fn without_summary(mut self) -> Self {
        self.has_summary = false;
        self
    }

    /// The [cursor](Self::cursor) of the next page; `None` after the last page.
    pub fn next_cursor(&self) -> Option<String> {
        let next = self.cursor.clone()?;
        Some(self.last.map(|last| format!("{next}.{last}")).unwrap_or(next))
    }

    /// The next page, with at most `limit` entries, and never more than 1,000; `None` after the last. A page may be
    /// empty. With 0 it only counts. After an error, or if you drop the future, call it again to go on.
    ///
    /// # Errors
    /// See [`Error`]. The code is `invalid_argument` if the field of `count_by` has too many values. For a described
    /// query, it is `not_found` if the ledger has no descriptions.
    pub async fn next(&mut self, limit: u64) -> Result<Option<QueryPage>, Error> {
        let Some(page) = self.fetch(limit).await? else { return Ok(None) };
        self.add(&page)?;
        Ok(Some(page))
    }

    /// The node's summary of the pages so far, with what they leave open; `None` before the first page. It is unverified.
    pub fn summary(&self) -> Option<&QuerySummary> {
        self.summary.as_ref()
    }

    /// The counts of that summary, with their question. After the first page, its query has the descriptions of a described request.
    pub fn report(&self) -> &Report {
        &self.report
    }

    /// After the last page: why a signed result of this query would be inconclusive, as [`QueryPage::reasons`] says it.
    pub fn reasons(&self) -> Option<&[String]> {
        self.reasons.as_deref()
    }

    /// With `count_by`: the results so far, by their values.
    pub fn groups(&self) -> &Groups {
        &self.groups
    }

    /// The number of entries that the query looks at; `None` before the first page.
    pub fn tree_size(&self) -> Option<u64> {
        self.tree_size
    }

    /// How far the query has come.
    pub fn progress(&self) -> QueryProgress {
        self.progress
    }

    /// The next page. It comes again, until it is [added](Self::add).
    pub(crate) async fn fetch(&self, limit: u64) -> Result<Option<QueryPage>, Error> {
        if !self.report.is_partial {
            return Ok(None);
        }
        let (mut call, limit) = (self.request.call("/v1/query")?, limit.min(LIMIT_MAX));
        call.query("limit", limit.to_string());
        if let Some(cursor) = &self.cursor {
            call.query("cursor", cursor);
        }
        if let Some(carry) = &self.carry {
            (call.method, call.body) = (Method::POST, Some(carry.clone()));
            call.headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain"));
        }
        let page = self.client.call_json(&call, Safety::Read).await?;
        match self.broken_rule(&page, limit) {
            Some(rule) => Err(not_understood(&call, &rule)),
            None => Ok(Some(page)),
        }
    }

    fn broken_rule(&self, page: &QueryPage, limit: u64) -> Option<&'static str> {
        let QueryRequest { query, at, undecided, .. } = &self.request;
        let (counts, listed) = (page.counts.tally(), page.entries.len() as u64);
        let counted = if *undecided { counts.undecided() } else { counts.results };
        // A node rounds a size down to the end of a transaction.
        let has_size = self.tree_size.is_none_or(|size| size == page.tree_size)
            && !matches!(at, Some(At::Size(size)) if *size < page.tree_size);
        let told = self.query_of(page).filter(|told| self.request.has_zone_of(told));
        let has_carry = page.carry.as_ref().is_some_and(|it| it.len() <= CARRY_LENGTH_MAX);
        let is_partial = page.next.is_some() || self.report.is_continued;
        let rules = [
            (listed <= limit, "it has more entries than were asked for"),
            (limit == 0 || listed == counted, "its entries are not those that it counts"),
            (has_size, "it has another tree size"),
            (self.report.as_of_ms.is_none_or(|ms| ms == page.as_of_ms), "it has another as_of_ms"),
            (
                (page.from_ms.unwrap_or(0), page.until_ms)
                    == (query.from_ms.unwrap_or(0), query.until_ms),
                "it has another period",
            ),
            (
                told.as_ref()
                    .is_some_and(|told| self.tree_size.is_none() || *told == self.report.query),
                "its descriptions, sessions or zone are missing, are invalid, or have changed",
            ),
            (
                !self.has_summary || page.summary.is_some(),
                "it has no summary; hint: upgrade the node to 0.1.7 or later",
            ),
            (
                !self.has_summary || told.is_some_and(|told| tally_of(page, &told).is_some()),
                "the coverage of its summary is missing or invalid",
            ),
            (
                !self.has_summary || page.next.is_none() || has_carry,
                "it has a next page, and no carry of at most 16 MiB",
            ),
            (
                page.streams.is_none() || query.is_described(),
                "it has descriptions, although the query is not described",
            ),
            (query.count_by.is_none() || page.groups.is_some(), "it has no groups"),
            // So a query has no more pages than the ledger has entries.
            (
                page.next.is_none()
                    || (self.progress.done < page.progress.done
                        && page.progress.done <= page.tree_size),
                "it has a next page, and makes no progress",
            ),
            // Without its carry, a node counts only this page, and that count would pass for the total.
            (
                !self.has_summary
                    || page.summary.as_ref().is_none_or(|it| it.partial == is_partial),
                "its summary covers other pages than were read; hint: a proxy may have dropped the body of POST /v1/query",
            ),
        ];
        rules.into_iter().find_map(|(holds, rule)| (!holds).then_some(rule))
    }

    /// The query with the descriptions, sessions and zone of a page, unless they are invalid.
    pub(crate) fn query_of(&self, page: &QueryPage) -> Option<Query> {
        let mut query = self.report.query.clone();
        query.zone = page.zone.as_ref().map(|zone| zone.validate()).transpose().ok()?;
        if query.is_described() {
            query.streams = StreamDescription::validate(page.streams.as_ref()?).ok()?;
            query.sessions = QuerySession::validate(&page.sessions)?;
        }
        Some(query)
    }

    /// Keeps the summary of a page, and moves on to the next.
    pub(crate) fn add(&mut self, page: &QueryPage) -> Result<(), Error> {
        // `fetch` has rejected a page without a valid query and tally.
        let query = self.query_of(page).unwrap_or_default();
        if let Some(groups) = &page.groups {
            // A node refuses in the same way if one result has too many.
            groups.add_to(&mut self.groups).map_err(|error| {
                refusal(ErrorCode::InvalidArgument, error.to_string(), TooManyValues::HINT)
            })?;
        }
        let report = &mut self.report;
        if let Some(summary) = page.summary.as_ref().filter(|_| self.has_summary) {
            report.tally = tally_of(page, &query).unwrap_or_default();
            report.notes = summary.notes.iter().map(|note| note.text.clone()).collect();
            (self.summary, self.carry) =
                (Some(summary.clone()), page.carry.clone().map(Bytes::from));
        }
        report.is_empty = page.empty && report.tally.results == 0 && report.tally.undecided() == 0;
        (report.query, report.is_partial) = (query, page.next.is_some());
        report.at = self.request.at.as_ref().map(|_| page.tree_size);
        report.as_of_ms = Some(page.as_of_ms);
        self.reasons.clone_from(&page.reasons);
        self.cursor.clone_from(&page.next);
        self.last = page.entries.last().map(|found| found.entry.index).or(self.last);
        (self.tree_size, self.progress) = (Some(page.tree_size), page.progress);
        Ok(())
    }
}

/// All counts of a page's summary, unless they are missing or invalid.
fn tally_of(page: &QueryPage, query: &Query) -> Option<Tally> {
    let QuerySummary { counts, coverage, names, .. } = page.summary.as_ref()?;
    counts.tally_with(coverage.as_ref(), names.as_ref(), query)
}

fn refusal(code: ErrorCode, detail: String, hint: &str) -> Error {
    let mut problem = Problem::new(code, detail);
    problem.hint = Some(hint.to_owned());
    Error::Server(Box::new(problem))
}
