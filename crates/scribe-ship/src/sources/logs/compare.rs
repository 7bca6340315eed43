//! Compares a file with a position, event by event.
//!
//! Each version of a position directly follows the entries of its events. So its history says which entry has the
//! file's first event, its second, and so on. An entry's receipt tells whether it has an event's bytes.

use scribe_client::wire::RECEIPTS_MAX;

use super::catalog::{Catalog, KnownPosition};
use crate::sources::error::Error;
use crate::sources::files::lines::EventEnd;
use crate::sources::files::reading::{Events, Progress};
use crate::sources::files::survey::SurveyedFile;
use crate::sources::ledger::{History, Ledger, Order, PENDING_LENGTH_MAX, StoredEvent};
use crate::sources::position::{Batch, Cursor, Number, Position, Span};
use crate::sources::settings::Settings;

/// Files can share so many events by chance: a banner, a header, a footer.
pub(crate) const SHARED_EVENTS_MAX: u64 = 100;
/// A known log that has grown is compared in so many of its last events.
const SAMPLE_EVENTS: u64 = 1_000;
/// Most candidates differ at once, so the first request for receipts is small.
pub(crate) const FIRST_RECEIPTS: usize = 32;

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Comparison {
    pub(crate) equal: u64,
    pub(crate) erased: u64,
    /// The number of the last event in the place of an erased one, from 1.
    pub(crate) last_erased: Option<u64>,
    /// Whether the first event stands in the place of an erased one.
    pub(crate) begins_erased: bool,
    /// The position has no entries for them.
    pub(crate) skipped: u64,
    pub(crate) differing: u64,
    /// The number of the first event that differs, from 1.
    pub(crate) first_difference: Option<u64>,
    /// The events of a transaction had other lengths. Only that tells of events that are erased or skipped.
    pub(crate) has_other_lengths: bool,
    /// The file ends before the position.
    pub(crate) is_shorter: bool,
    /// After the last event that was compared.
    pub(crate) end: Progress,
}

impl Comparison {
    pub(crate) fn uncompared(&self) -> u64 {
        self.erased + self.skipped
    }

    /// Whether the file has no other events than the position, as far as both reach.
    pub(crate) fn agrees(&self) -> bool {
        self.differing == 0 && !self.has_other_lengths
    }

    /// Whether some events differ, and later ones are equal again. A removed line would have moved those.
    pub(crate) fn has_lines_changed_in_place(&self) -> bool {
        !self.is_shorter
            && self.equal > SHARED_EVENTS_MAX.max(self.differing)
            && self.first_difference.is_some_and(|first| self.equal >= first)
    }

    /// Whether the file is plainly another one, and not the same with a few changes.
    fn is_hopeless(&self) -> bool {
        self.differing > self.equal.max(FIRST_RECEIPTS as u64 / 2)
            || self.differing == 0 && !self.agrees()
    }
}

/// An event whose receipts are not fetched yet.
struct PendingEvent {
    bytes: Vec<u8>,
    number: u64,
    place: Span,
    /// The file ends inside its line, and the ledger's line was whole.
    may_be_cut: bool,
}

pub(crate) struct Comparer<'a> {
    ledger: &'a dyn Ledger,
    settings: &'a Settings,
    key: String,
    known: &'a KnownPosition,
    file: &'a SurveyedFile,
}

impl<'a> Comparer<'a> {
    pub(crate) fn new(catalog: &'a Catalog<'_>, number: Number, file: &'a SurveyedFile) -> Self {
        let (ledger, settings, known) = (catalog.ledger, catalog.settings(), catalog.get(number));
        Comparer { ledger, settings, key: settings.header().position_key(number), known, file }
    }

    /// Compares all events that both have. It gives up early on a file that has little in common with the position.
    pub(crate) fn all(&self) -> Result<Comparison, Error> {
        self.after(Cursor::default(), 0)
    }

    /// Compares at least the last 1,000 events of the position, at their offsets. The work does not grow with the file.
    pub(crate) fn last_events(&self) -> Result<Comparison, Error> {
        let events = self.known.position.cursor.events;
        if events > SAMPLE_EVENTS {
            let mut history =
                History::new(self.ledger, &self.key, 0..self.known.index, Order::NewestFirst);
            while let Some((index, earlier)) = history.read_position(self.settings.header())? {
                if earlier.cursor.events + SAMPLE_EVENTS <= events {
                    return self.after(earlier.cursor, index + 1);
                }
            }
        }
        self.all()
    }

    /// Compares the events after a cursor. The versions that have them begin at the index `since`.
    fn after(&self, mut cursor: Cursor, since: u64) -> Result<Comparison, Error> {
        let KnownPosition { index, position, .. } = self.known;
        let events =
            Events::open(&self.file.snapshot, self.settings.format(), Progress::at(cursor))?;
        let mut run = Run {
            comparer: self,
            events,
            pending: Vec::new(),
            length: 0,
            wanted: FIRST_RECEIPTS,
            found: Comparison::default(),
        };
        let has_earlier_events = position.cursor.events - position.batch.events() > cursor.events;
        let earlier = since..if has_earlier_events { *index } else { since };
        let mut history = History::new(self.ledger, &self.key, earlier, Order::OldestFirst);
        loop {
            let (at, version) = history
                .read_position(self.settings.header())?
                .unwrap_or_else(|| (*index, position.clone()));
            if version.cursor.events - version.batch.events() != cursor.events {
                return Err(self.settings.header().erased(&self.key));
            }
            let goes_on =
                run.add_batch(at, &version, version.cursor.bytes.saturating_sub(cursor.bytes))?;
            cursor = version.cursor;
            if !goes_on || at == *index {
                run.fetch()?;
                return Ok(Comparison { end: run.events.progress(), ..run.found });
            }
        }
    }
}

struct Run<'a> {
    comparer: &'a Comparer<'a>,
    events: Events<'a>,
    pending: Vec<PendingEvent>,
    /// Bytes in `pending`.
    length: usize,
    /// So many events are pending before their receipts are fetched.
    wanted: usize,
    found: Comparison,
}

impl Run<'_> {
    /// Reads the events of the version at `index`, whose lengths add up to `length`. Returns whether to go on.
    fn add_batch(&mut self, index: u64, version: &Position, length: u64) -> Result<bool, Error> {
        let (batch, mut read) = (version.batch, 0);
        for (place, number) in version.spans(index).into_iter().flat_map(Span::places).zip(1..) {
            let was_cut = number == batch.events() && version.cursor.inside_line;
            let event = if was_cut {
                self.events.read_up_to(length.saturating_sub(read))
            } else {
                self.events.read()
            };
            let Some(event) = event? else {
                self.found.is_shorter = true;
                return Ok(false);
            };
            read += event.bytes.len() as u64;
            if let Batch::Skipped(_) = place.batch {
                self.found.skipped += 1;
                continue;
            }
            self.length += event.bytes.len();
            let may_be_cut = event.ending == EventEnd::File && !was_cut;
            self.pending.push(PendingEvent {
                number: event.after.cursor().events,
                bytes: event.bytes,
                place,
                may_be_cut,
            });
            if (self.pending.len() >= self.wanted || self.length >= PENDING_LENGTH_MAX)
                && !self.fetch()?
            {
                return Ok(false);
            }
        }
        if read != length {
            self.fetch()?;
            self.found.has_other_lengths |= !self.found.is_shorter;
            return Ok(!self.found.is_hopeless() && !self.found.is_shorter);
        }
        Ok(true)
    }

    /// Compares the pending events. Returns whether to go on.
    fn fetch(&mut self) -> Result<bool, Error> {
        let places: Vec<Span> = self.pending.iter().map(|event| event.place).collect();
        let stored = StoredEvent::fetch(self.comparer.ledger, &places)?;
        for (event, stored) in self.pending.drain(..).zip(stored) {
            let (is_equal, found) = (stored.is_of(&event.bytes), &mut self.found);
            if is_equal && stored.is_erased() {
                found.erased += 1;
                found.last_erased = Some(event.number);
                found.begins_erased |= event.number == 1;
            } else if is_equal {
                found.equal += 1;
            } else if event.may_be_cut
                && (!self.comparer.file.is_final || found.equal > SHARED_EVENTS_MAX)
            {
                // A copy that was made while its last line was written.
                found.is_shorter = true;
            } else {
                found.differing += 1;
                found.first_difference.get_or_insert(event.number);
            }
        }
        self.length = 0;
        // Two requests at once keep both the node and this process at work.
        self.wanted = (8 * self.wanted).min(2 * RECEIPTS_MAX);
        Ok(!self.found.is_hopeless())
    }
}
