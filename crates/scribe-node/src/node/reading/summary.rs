//! One page of an unsigned query, with the summary of all pages so far. Clients show that summary, and add up only groups and bars.

use std::io;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use futures::future::BoxFuture;
use scribe_proof::index::TreeSize;
use scribe_proof::query::{EvaluatedVersion, Question, Report, Tally, reasons_of};
use scribe_protocol::wire::{
    QueryChart, QueryCoverage, QueryNames, QueryNote, QueryPage, QuerySession, QuerySummary,
    StreamDescription,
};

use super::carry::Totals;
use super::query::{Page, PageWanted, QueryError, Start, page, size_before};
use super::question::ResolvedQuery;
use super::sources::count_gaps;
use super::tables::table_notes;
use super::{Reading, has_no_version};
use crate::node::{Entry, ReadError};
use crate::store::Store;

/// A page of an unsigned query.
#[derive(Debug)]
pub struct SummarizedPage {
    /// All of the response but its entries.
    pub page: QueryPage,
    /// The versions that it lists.
    pub listed: Vec<(Entry, EvaluatedVersion)>,
}

impl Reading {
    /// Reads the page at the query's cursor. An empty `carry` is none. `turn` is kept as long as the work lasts, even if the caller
    /// has gone. Damage is an error, never a count.
    pub fn query(
        &self,
        resolved: ResolvedQuery,
        wanted: PageWanted,
        carry: Bytes,
        turn: Box<dyn Send>,
    ) -> BoxFuture<'_, Result<SummarizedPage, QueryError>> {
        let is_replica = self.base.is_read_replica();
        let read = move |store: &Store| read_page(store, resolved, &wanted, &carry, is_replica);
        Box::pin(async move { self.in_plain_turn(turn, read).await? })
    }
}

/// Blocks.
fn read_page(
    store: &Store,
    ResolvedQuery { question, mut cursor, is_first_page, names_its_end }: ResolvedQuery,
    wanted: &PageWanted,
    carry: &[u8],
    is_replica: bool,
) -> Result<SummarizedPage, QueryError> {
    let mut totals = match carry {
        [] => Totals { is_continued: !is_first_page, ..Totals::default() },
        carry => Totals::from_carry(carry, &question, &cursor.to_bytes())?,
    };
    let start = if is_first_page { Start::First } else { Start::Later };
    let mut found = page(store, wanted, start(cursor.left.clone()))?;
    if is_first_page {
        found.tally.add(&count_gaps(store, &question, &cursor.left)?);
        cursor.total = found.leaves_before;
    }
    totals.tally.add(&found.tally);
    totals.stream_gaps.add_all(std::mem::take(&mut found.stream_gaps));
    totals.connector_names.append(&mut found.connector_names);
    let mut outlined = found.tally.clone();
    outlined.add_outline(&cursor.outline);
    (cursor.left, cursor.outline) = (found.left.clone(), outlined.outline());

    let is_last = cursor.left.is_empty();
    let has_no_result = is_last && outlined.results == 0;
    let notes = notes_of(store, &question, &mut totals, has_no_result, is_replica)?;
    let mut report = Report::of(&question, totals.tally.clone());
    (report.is_empty, report.at) = (found.is_empty, names_its_end.then_some(question.at));
    (report.is_partial, report.is_continued) = (!is_last, totals.is_continued);
    report.notes = notes.iter().map(|note| note.text.clone()).collect();
    // The search by time may ask the archive, so only the last page makes it.
    let is_empty = is_last && is_empty(store, &question).map_err(ReadError::from)?;

    let mut page = own_counts(&found, wanted);
    (page.progress.total, page.progress.done) =
        (cursor.total, cursor.total - (cursor.left.end - cursor.left.start));
    if is_last {
        let reasons = reasons_of(&question, &outlined, is_empty, false);
        page.reasons = Some(reasons.iter().map(|(gap, _)| gap.name().to_owned()).collect());
    } else {
        let next = cursor.to_bytes();
        page.carry = Some(totals.to_carry(&question, &next));
        page.next = Some(URL_SAFE_NO_PAD.encode(next));
    }
    let reasons = reasons_of(&question, &report.tally, is_empty, !report.is_whole());
    let lister = if question.undecided { "The output" } else { "--undecided" };
    page.summary = Some(QuerySummary::new(&report, reasons, notes.clone(), lister));
    (page.notes, page.coded_notes) = (report.notes, notes);
    let listed = found.listed.into_iter().map(|(entry, evaluated, _)| (entry, evaluated));
    Ok(SummarizedPage { page, listed: listed.collect() })
}

/// The parts of a response that do not depend on the other pages.
fn own_counts(found: &Page, wanted: &PageWanted) -> QueryPage {
    let (Question { query, at, as_of_ms, .. }, tally) = (&*wanted.question, &found.tally);
    let mut page = QueryPage::default();
    (page.tree_size, page.as_of_ms, page.empty) = (*at, *as_of_ms, found.is_empty);
    (page.from_ms, page.until_ms) = (query.from_ms, query.until_ms);
    (page.counts, page.zone) = (tally.into(), query.zone.as_ref().map(Into::into));
    if query.is_described() {
        page.streams = Some(StreamDescription::list_of(&query.streams));
        page.sessions = QuerySession::list_of(&query.sessions);
        page.coverage = Some(QueryCoverage::new(&tally.coverage, &query.streams));
        page.names = QueryNames::if_asked(&tally.names, query);
    }
    page.groups = query.count_by.is_some().then(|| (&found.groups).into());
    let bars = || found.bars.counts.iter().map(|(ms, count)| (*ms, *count)).collect();
    page.chart = wanted.has_chart.then(|| QueryChart::new(found.bars.step_ms(), bars()));
    page
}

/// Also drops from the totals the names that are no connector's, which any writer could add without limit. Blocks.
fn notes_of(
    store: &Store,
    Question { prefix, query, at, .. }: &Question,
    totals: &mut Totals,
    has_no_result: bool,
    is_replica: bool,
) -> Result<Vec<QueryNote>, ReadError> {
    let tables = table_notes(store, prefix, query, &totals.tally, &totals.connector_names)?;
    totals.connector_names.retain(|name| tables.connectors.0.contains_key(name));
    let mut notes = Vec::new();
    notes.extend(query.filter.notes().into_iter().map(|text| QueryNote::new("filter", text)));
    notes.extend((totals.tally.in_names > 0).then(|| QueryNote::new("in_names", Tally::IN_NAMES)));
    let of_tables = tables.defect.into_iter().chain(tables.advice);
    notes.extend(of_tables.map(|text| QueryNote::new("table", text)));
    notes.extend(totals.stream_gaps.notes(&query.streams));
    let doubt = query.filter.doubt_of_no_result().filter(|_| has_no_result);
    notes.extend(doubt.map(|text| QueryNote::new("filter", text)));
    if is_replica {
        let text = format!(
            "This node is a read replica, which lags: it has looked at the first {at} entries, and the ledger may have more."
        );
        notes.push(QueryNote::new("read_replica", text));
    }
    Ok(notes)
}

/// Whether the prefix has no version that the question could cover. Blocks.
pub(crate) fn is_empty(store: &Store, asked: &Question) -> io::Result<bool> {
    let end = match asked.query.until_ms.filter(|_| asked.query.time.is_none()) {
        Some(until_ms) => asked.at.min(size_before(store, until_ms)?),
        None => asked.at,
    };
    has_no_version(store, asked.keys(), TreeSize::new(end))
}
