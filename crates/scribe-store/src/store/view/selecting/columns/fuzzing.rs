//! The fuzz target for columns.

use scribe_proof::erasure::Keys;
use scribe_proof::filter::{Content, Field, Filter, Version};
use scribe_proof::query::{Outcome, Query};

use super::build::TableBuilder;
use super::cache::{CachedTable, ColumnCache};
use super::decision::{ColumnCounts, UncountedVersion};
use super::evaluate::{Evaluation, Question};
use super::format::{ColumnReader, encode, read_from, with_any_sections};
use super::plan::Plan;
use super::table::Table;

pub(super) const SEGMENT: &[u8] = b"a segment";

/// Passes the columns in these bytes to `read`.
pub(super) fn with_reader<T>(
    bytes: &[u8],
    rows: usize,
    read: impl FnOnce(&ColumnReader<'_>) -> Option<T>,
) -> Option<T> {
    read(&ColumnReader::open(&read_from(bytes), bytes.len() as u64, SEGMENT, rows as u64)?)
}

/// Applies a query to all rows, and lists the results if `lists_results` is set.
pub(super) fn evaluate(
    bytes: &[u8],
    rows: usize,
    (keys, may_read_all): (&Keys, bool),
    query: &Query,
    lists_results: bool,
) -> Option<(Vec<UncountedVersion>, ColumnCounts)> {
    let question = Question {
        keys,
        query,
        may_read_all,
        first_leaf: 0,
        leaves: 0..rows as u64,
        outside: &[],
        outside_of_key: &|_| None,
        erased_by: &|_, _| None,
        is_stale: false,
        lists: &|outcome| lists_results && outcome == Outcome::Result,
        wants_times: true,
        noted_metadata: Some("note"),
    };
    let (cache, read_at, mut plan) = (ColumnCache::default(), read_from(bytes), Plan::new(query)?);
    let table =
        CachedTable::open(&cache, (&read_at, bytes.len() as u64), SEGMENT, &question.leaves)?;
    let decision = Evaluation::new(&table, &question, &mut plan)?.decide()?;
    Some((decision.uncounted().collect(), decision.count(question.leaves.clone())))
}

fn check(bytes: &[u8], rows: usize) {
    let mut query = Query::new(Filter::parse("a:1 OR word OR b.0>2").expect("it is a filter"));
    (query.time, query.count_by) = (Field::parse("t").ok(), Field::parse("a").ok());
    evaluate(bytes, rows, (&Keys::of_name(""), true), &query, false);
    let Some(mut table) = with_reader(bytes, rows, |file| file.table()) else { return };
    table.erase(|_, row| row % 2 == 0);
    check_round_trip(&table);
}

fn check_round_trip(table: &Table) -> Vec<u8> {
    let bytes = encode(table, SEGMENT, u64::MAX).expect("a small table has an encoding");
    assert_eq!(
        with_reader(&bytes, table.statuses.len(), |file| file.table()).as_ref(),
        Some(table)
    );
    bytes
}

/// Reads any bytes as a file. Also splits them at each line feed, and reads the parts as the head of a column and its sections,
/// and as the values of a segment.
pub fn fuzz(data: &[u8]) {
    let parts = Vec::from_iter(data.split(|byte| *byte == b'\n'));
    check(data, 3);
    if let [head, sections @ ..] = &parts[..] {
        check(
            &with_any_sections(SEGMENT, head, sections),
            sections.first().map_or(0, |statuses| statuses.len()),
        );
    }
    let (mut builder, metadata) = (TableBuilder::default(), Default::default());
    parts.iter().for_each(|value| {
        builder.add(&Version::new(b"key", b"", 1, Content::Value(value, &metadata)))
    });
    let mut table = builder.finish();
    table.thin(&[]);
    check(&check_round_trip(&table), parts.len());
}
