//! Samples of earlier files, which tell whether a new file is worth comparing with them.
//!
//! A stored event is known only by its salted commitment, so trying it against a row costs a hash. An export is
//! therefore represented by *probes*: rows 1, 2, 4, 8 and so on from both ends, and evenly spaced rows between them.
//! While the export's own file is unchanged, the probes are read from it, and any number of them costs one lookup.

use std::cell::RefCell;
use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use scribe_client::wire::RECEIPTS_MAX;
use scribe_events::input::InputFormat;

use super::catalog::{Catalog, KnownPosition};
use super::compare::FIRST_RECEIPTS;
use super::error::Error;
use super::ledger::{History, Ledger, Order, Spans, StoredEvent};
use super::listing::{ListedFile, private_hash};
use super::position::{Batch, Header, Number, Span};
use super::reading::{Events, Progress};
use super::snapshot::Snapshot;
use super::survey::SurveyedFile;

/// The probes of one export: either the private hashes of the rows, or the stored events with their numbers.
#[derive(Default)]
pub(super) struct Probes {
    rows: u64,
    hashes: HashSet<u64>,
    stored: Vec<(u64, StoredEvent)>,
}

impl Probes {
    /// Whether a row is a probe by its distance from either end: at the far end, there is one for each power of two.
    fn is_near_end(&self, row: u64) -> bool {
        row.is_power_of_two() || (self.rows - row) >> row.trailing_zeros() < 2
    }

    fn spacing(&self) -> u64 {
        self.rows.div_ceil(RECEIPTS_MAX as u64).max(1)
    }

    fn is_probe(&self, row: u64) -> bool {
        self.is_near_end(row) || row.is_multiple_of(self.spacing())
    }

    /// A test for each of `rows` rows, given with its private hash, that takes about `trials` hashes in all.
    ///
    /// Beyond that, it tries probes that lie a third of `rows` apart, so that a file inside the export cannot be missed.
    pub(super) fn matcher(&self, rows: u64, trials: u64) -> impl Fn(&[u8], u64) -> bool {
        let near = Vec::from_iter(self.stored.iter().filter(|(row, _)| self.is_near_end(*row)));
        let near_step = (near.len() as u64 * rows).div_ceil(trials).max(1) as usize;
        let spaced = self.stored.iter().filter(|(row, _)| row.is_multiple_of(self.spacing()));
        let spaced = spaced.step_by((rows / 3 / self.spacing()).max(1) as usize);
        let chosen = Vec::from_iter(near.into_iter().step_by(near_step).chain(spaced));
        move |row, hash| self.hashes.contains(&hash) || chosen.iter().any(|(_, it)| it.is_of(row))
    }
}

/// What this process has sampled, by the index of the position's version.
#[derive(Default)]
pub(super) struct SampleCache {
    probes: RefCell<HashMap<u64, Rc<Probes>>>,
    first_events: RefCell<HashMap<u64, Vec<(u64, StoredEvent)>>>,
}

/// Reads the entries and samples of a source's positions.
pub(super) struct Walker<'a> {
    pub(super) ledger: &'a dyn Ledger,
    pub(super) header: &'a Header,
    pub(super) format: &'a InputFormat,
    pub(super) catalog: &'a Catalog,
    pub(super) cache: &'a SampleCache,
}

impl<'a> Walker<'a> {
    pub(super) fn spans(&self, number: Number) -> Spans<'a> {
        let key = self.header.position_key(number);
        let versions = 0..self.catalog.get(number).index + 1;
        Spans::new(self.header, History::new(self.ledger, &key, versions, Order::OldestFirst))
    }

    /// The number, from 1, and the place of each wanted event among the first `events` of a position.
    pub(super) fn places(
        &self,
        number: Number,
        events: u64,
        is_wanted: impl Fn(u64) -> bool,
    ) -> Result<Vec<(u64, Span)>, Error> {
        let KnownPosition { index, position, .. } = self.catalog.get(number);
        let (mut numbers, mut places) = (1..=events.min(position.cursor.events), Vec::new());
        let mut add = |span: Span| {
            let numbered = span.places().zip(&mut numbers).map(|(place, event)| (event, place));
            places.extend(numbered.filter(|(event, _)| is_wanted(*event)));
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

    /// The probes of these positions. The cache drops those of all others.
    pub(super) fn probes(&self, numbers: &[Number]) -> Result<Vec<Rc<Probes>>, Error> {
        let mut cached = self.cache.probes.take();
        let of = |number: &Number| {
            let index = self.catalog.get(*number).index;
            let probes =
                cached.remove(&index).map_or_else(|| self.read_probes(*number).map(Rc::new), Ok)?;
            self.cache.probes.borrow_mut().insert(index, Rc::clone(&probes));
            Ok(probes)
        };
        numbers.iter().map(of).collect()
    }

    fn read_probes(&self, number: Number) -> Result<Probes, Error> {
        let position = &self.catalog.get(number).position;
        let mut probes = Probes { rows: position.cursor.events, ..Probes::default() };
        let from_file = || {
            let snapshot = Snapshot::take(&ListedFile::of(position)).ok();
            let snapshot = snapshot.filter(|snapshot| snapshot.file.stamp == position.stamp)?;
            let mut events = Events::open(&snapshot, self.format, Progress::default()).ok()?;
            let mut hashes = HashSet::new();
            for row in 1..=probes.rows {
                let event = events.read().ok()??;
                hashes.extend(probes.is_probe(row).then(|| private_hash(&event.bytes)));
            }
            Some(hashes)
        };
        match from_file() {
            Some(hashes) => probes.hashes = hashes,
            None => {
                probes.stored =
                    self.sample(&[number], u64::MAX, |row| probes.is_probe(row))?.remove(0)
            }
        }
        Ok(probes)
    }

    /// For each position, the wanted ones among its first `events` that are not erased or skipped, with their numbers.
    pub(super) fn sample(
        &self,
        numbers: &[Number],
        events: u64,
        is_wanted: impl Fn(u64) -> bool,
    ) -> Result<Vec<Vec<(u64, StoredEvent)>>, Error> {
        let mut wanted: Vec<((usize, u64), Span)> = Vec::new();
        for (owner, number) in numbers.iter().enumerate() {
            let places = self.places(*number, events, &is_wanted)?;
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
        let index = |number: &Number| self.catalog.get(*number).index;
        let mut cached = self.cache.first_events.borrow_mut();
        let new =
            Vec::from_iter(numbers.iter().copied().filter(|it| !cached.contains_key(&index(it))));
        cached.extend(new.iter().map(index).zip(self.sample(
            &new,
            FIRST_RECEIPTS as u64,
            |_| true,
        )?));
        let mut differing = HashSet::new();
        let mut candidates = HashSet::<Number>::from_iter(numbers.iter().copied());
        let mut events = Events::open(&file.snapshot, self.format, Progress::default())?;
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
