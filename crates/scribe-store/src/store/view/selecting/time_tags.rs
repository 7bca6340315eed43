//! Which row of a segment's summary speaks of the event times of a query.

use std::collections::BTreeSet;

use scribe_proof::description::Description;
use scribe_proof::erasure::Keys;
use scribe_proof::filter::DAY_MS;
use scribe_proof::query::Query;

use super::summary::PathTag;

/// The time fields of a query that summaries can serve. They know only the built-in time formats.
#[derive(Debug)]
pub(super) struct TimeTags<'a> {
    pub(super) query: &'a Query,
    /// See [`Query::lead_ms`].
    lead_ms: u64,
    /// Set if one field holds the time under all keys, so that a leaf can be ruled out without knowing its key.
    pub(super) shared: Option<PathTag>,
    /// Otherwise, for each description.
    by_stream: Vec<Option<PathTag>>,
}

impl<'a> TimeTags<'a> {
    /// Rules nothing out.
    pub(super) fn none(query: &'a Query) -> Self {
        TimeTags { query, lead_ms: query.lead_ms(), shared: None, by_stream: Vec::new() }
    }

    pub(super) fn new(query: &'a Query, keys: &Keys) -> Self {
        let none = Self::none(query);
        if !query.has_period() {
            return none;
        }
        if !query.is_described() {
            return TimeTags { shared: query.time.as_ref().and_then(PathTag::of), ..none };
        }
        let tag_of = |it: &Description| match (it.times(), it.formats()) {
            ([time], []) => PathTag::of(time),
            _ => None,
        };
        let mut tags = query.streams.iter().filter(|it| !it.is_ignored()).map(tag_of);
        let first = tags.next().flatten();
        let is_covered = query.streams.iter().any(|it| Keys::of_name(it.keys()).contains(keys));
        match is_covered && tags.all(|tag| tag == first) {
            true => TimeTags { shared: first, ..none },
            false => TimeTags { by_stream: query.streams.iter().map(tag_of).collect(), ..none },
        }
    }

    /// Each tag that a key can have, once.
    pub(super) fn distinct(&self) -> impl Iterator<Item = PathTag> + use<> {
        BTreeSet::from_iter(self.by_stream.iter().chain([&self.shared]).flatten().copied())
            .into_iter()
    }

    pub(super) fn of_key(&self, key: &[u8]) -> Option<PathTag> {
        match self.by_stream.is_empty() {
            true => self.shared,
            false => self.by_stream[self.query.streams.position_of(key)?],
        }
    }

    /// Whether these days of a summary lie outside the period. A summary reads a time without a zone as UTC, and its
    /// zone may move it by up to 14 hours.
    pub(super) fn misses(&self, first_ms: u64, last_ms: u64) -> bool {
        self.query.period_has(first_ms.saturating_sub(DAY_MS), last_ms + DAY_MS + self.lead_ms)
            == Some(false)
    }
}
