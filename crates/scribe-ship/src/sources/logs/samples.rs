//! Samples of earlier files, which tell whether a new file is worth comparing with them.

use std::collections::HashSet;

use scribe_client::wire::RECEIPTS_MAX;

use super::catalog::{Catalog, KnownPosition};
use super::compare::FIRST_RECEIPTS;
use crate::sources::error::Error;
use crate::sources::files::survey::SurveyedFile;
use crate::sources::ledger::{History, Order, Spans, StoredEvent};
use crate::sources::position::{Batch, Number, Span};

impl Catalog<'_> {
    pub(crate) fn spans(&self, number: Number) -> Spans<'_> {
        let header = self.settings.header();
        let (key, versions) = (header.position_key(number), self.indexes_of(number));
        Spans::new(header, History::new(self.ledger, &key, versions, Order::OldestFirst))
    }

    /// The number, from 1, and the place of each of the first `events` of a position.
    pub(crate) fn places(&self, number: Number, events: u64) -> Result<Vec<(u64, Span)>, Error> {
        let KnownPosition { index, position, .. } = self.get(number);
        let (mut numbers, mut places) = (1..=events.min(position.cursor.events), Vec::new());
        let mut add = |span: Span| {
            places.extend(span.places().zip(&mut numbers).map(|(place, event)| (event, place)));
            !numbers.is_empty()
        };
        // A file that was sent in one transaction needs no request.
        if position.batch == Batch::Events(position.cursor.events) {
            add(position.spans(*index)[0]);
        } else {
            let mut spans = self.spans(number);
            while spans.read()?.is_some_and(|(span, _)| add(span)) {}
        }
        Ok(places)
    }

    /// For each position, those of its first `events` that are not erased or skipped, with their numbers.
    pub(super) fn sample(
        &self,
        numbers: &[Number],
        events: u64,
    ) -> Result<Vec<Vec<(u64, StoredEvent)>>, Error> {
        let mut wanted: Vec<((usize, u64), Span)> = Vec::new();
        for (owner, number) in numbers.iter().enumerate() {
            let places = self.places(*number, events)?;
            wanted.extend(places.into_iter().map(|(event, place)| ((owner, event), place)));
        }
        wanted.retain(|(_, place)| !matches!(place.batch, Batch::Skipped(_)));
        let mut samples = Vec::from_iter(numbers.iter().map(|_| Vec::new()));
        for part in wanted.chunks(2 * RECEIPTS_MAX) {
            let stored =
                StoredEvent::fetch(self.ledger, &Vec::from_iter(part.iter().map(|it| it.1)))?;
            for (((owner, event), _), stored) in part.iter().zip(stored) {
                samples[*owner].extend((!stored.is_erased()).then_some((*event, stored)));
            }
        }
        Ok(samples)
    }

    /// The positions among these that differ from the file in all their first events that can be compared.
    pub(super) fn differing_at_start(
        &self,
        numbers: &[Number],
        file: &SurveyedFile,
    ) -> Result<HashSet<Number>, Error> {
        let index = |number: &Number| self.get(*number).index;
        let mut cached = self.samples.borrow_mut();
        let new =
            Vec::from_iter(numbers.iter().copied().filter(|it| !cached.contains_key(&index(it))));
        cached.extend(new.iter().map(index).zip(self.sample(&new, FIRST_RECEIPTS as u64)?));
        let mut differing = HashSet::new();
        let mut candidates = HashSet::<Number>::from_iter(numbers.iter().copied());
        let mut events = file.events(self.settings.format())?;
        for row in 1..=FIRST_RECEIPTS as u64 {
            let Some(event) = events.read()? else { break };
            candidates.retain(|number| {
                let stored = cached[&index(number)].iter().find(|(own, _)| *own == row);
                differing.extend(stored.map(|_| *number));
                stored.is_none_or(|(_, stored)| !stored.is_of(&event.bytes))
            });
        }
        Ok(&differing & &candidates)
    }
}
