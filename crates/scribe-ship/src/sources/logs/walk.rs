//! Looks for stored events among the lines of a file, in order.
//!
//! A comparison place by place finds little once a line is removed or added. Here each stored event is looked for among
//! the file's next lines. With the stored events `a b c d` and the file `a c d x`, `b` is passed over, and `x` is new.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use scribe_client::limits::MIB;
use scribe_events::input::InputFormat;

use crate::sources::error::Error;
use crate::sources::files::reading::{Event, Events, Progress};
use crate::sources::files::survey::SurveyedFile;
use crate::sources::ledger::StoredEvent;
use crate::sources::position::{Batch, Span};

/// So many changed lines in a row are noticed as changes, and so many erased ones are passed.
const CHANGED_AHEAD: usize = 16;
const ERASED_AHEAD_MAX: usize = 200;
const AHEAD_LENGTH_MAX: usize = 8 * MIB;
/// So many stored events are looked for beyond the next lines. Each such search may read the whole file.
const SEARCHES_MAX: u32 = 8;
/// A walk that is not thorough ends after so many stored events that the file lacks.
const ABSENT_MAX: u64 = 2_000;

/// Where a file begins, beside the stored events.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum FileStart {
    /// With the first of them, or with other lines in its place.
    #[default]
    Level,
    /// With a later one.
    Later,
    /// With new lines, which the first of them follows.
    Earlier,
}

/// How stored events lie in a file.
#[derive(Debug, Clone, Default)]
pub(crate) struct Overlap {
    /// Events that both have.
    pub(crate) equal: u64,
    /// Lines in the place of events that are erased, or that `--from-end` has left out.
    pub(crate) uncompared: u64,
    /// Other lines before the last common event.
    pub(crate) changed: u64,
    /// Those of them that follow the first common event.
    pub(crate) late: u64,
    /// Stored events that the file lacks, before the last common event and after it.
    pub(crate) removed: u64,
    pub(crate) removed_after: u64,
    pub(crate) start: FileStart,
    /// The file goes on after the last common event.
    pub(crate) has_more: bool,
    /// Some of the stored events are erased.
    pub(crate) has_erased: bool,
    /// How many runs of events that cannot be compared lie before a common event.
    pub(crate) erased_runs: u64,
    /// Nothing tells whether some lines are new, or erased events.
    pub(crate) may_renew_erased: bool,
    /// The entries of the lines that are equal or uncompared. Each span follows so many events of the file.
    pub(crate) spans: Vec<(u64, Span)>,
    /// The numbers of the uncompared lines, ascending.
    uncompared_lines: Vec<RangeInclusive<u64>>,
}

impl Overlap {
    /// The number of the last event that has an entry, from 1.
    pub(crate) fn end(&self) -> u64 {
        self.spans.last().map_or(0, |(before, span)| before + span.batch.events())
    }

    /// Where the ledger has the file's event of this number, from 1.
    pub(crate) fn place_of(&self, event: u64) -> Option<Span> {
        let earlier = self.spans.partition_point(|(before, _)| *before < event);
        let (before, span) = self.spans[..earlier].last()?;
        (event - before <= span.batch.events()).then(|| span.place(event - before - 1))
    }

    /// Whether the file's event of this number stands in the place of one that cannot be compared.
    pub(crate) fn is_uncompared(&self, event: u64) -> bool {
        let next = self.uncompared_lines.partition_point(|lines| *lines.end() < event);
        self.uncompared_lines.get(next).is_some_and(|lines| lines.contains(&event))
    }

    /// As [`Overlap::place_of`], but `None` for a line that may be either new or an erased event.
    pub(crate) fn certain_place_of(&self, event: u64) -> Option<Span> {
        self.place_of(event).filter(|_| !(self.may_renew_erased && self.is_uncompared(event)))
    }

    /// Whether each of the two goes on with its own lines after the last common event.
    pub(crate) fn parts(&self) -> bool {
        self.has_more && self.removed_after > 0
    }

    /// The number of the first event that may lack an entry.
    pub(crate) fn first_unknown(&self) -> u64 {
        let mut known = 0;
        for (before, span) in &self.spans {
            known += if *before == known { span.batch.events() } else { 0 };
        }
        let unclear = self.uncompared_lines.first().filter(|_| self.may_renew_erased);
        (known + 1).min(unclear.map_or(u64::MAX, |lines| *lines.start()))
    }

    /// How many of the uncompared lines `--from-end` has left out.
    pub(crate) fn skipped(&self) -> u64 {
        let skipped = self.spans.iter().filter(|(_, span)| matches!(span.batch, Batch::Skipped(_)));
        skipped.map(|(_, span)| span.batch.events()).sum()
    }

    /// Adds the lines that only `other` knows, from another earlier file. Returns whether there are any.
    pub(crate) fn merge(&mut self, other: &Overlap) -> bool {
        let (mut all, known) = (Overlap::default(), self.equal + self.uncompared);
        for event in 1..=self.end().max(other.end()) {
            let own = self.place_of(event);
            let Some(place) = own.or(other.place_of(event)) else { continue };
            all.add(event - 1, place);
            let is_uncompared = if own.is_some() { &*self } else { other }.is_uncompared(event);
            all.uncompared_lines.extend(is_uncompared.then_some(event..=event));
            self.uncompared += u64::from(own.is_none() && is_uncompared);
            self.equal += u64::from(own.is_none() && !is_uncompared);
        }
        self.spans = all.spans;
        self.uncompared_lines = all.uncompared_lines;
        self.removed_after += other.removed_after;
        let has_added = self.equal + self.uncompared > known;
        self.may_renew_erased |= has_added && other.may_renew_erased;
        has_added
    }

    pub(crate) fn add(&mut self, before: u64, span: Span) {
        let is_next = self.end() == before;
        if !(is_next && self.spans.last_mut().is_some_and(|(_, last)| last.extend(span))) {
            self.spans.push((before, span));
        }
    }

    /// Gives the file's events after `before` the last places among `erased`.
    fn add_uncompared(&mut self, mut before: u64, events: u64, erased: &[Span]) {
        let mut unused = erased.iter().map(|span| span.batch.events()).sum::<u64>() - events;
        self.uncompared += events;
        self.uncompared_lines.extend((events > 0).then_some(before + 1..=before + events));
        for span in erased {
            let left_out = unused.min(span.batch.events());
            unused -= left_out;
            if let Some(rest) = span.after(left_out) {
                self.add(before, rest);
                before += rest.batch.events();
            }
        }
    }
}

/// The file's next lines, while stored events are offered to them.
pub(crate) struct Walk<'a> {
    file: &'a SurveyedFile,
    format: &'a InputFormat,
    events: Events<'a>,
    ahead: VecDeque<Event>,
    /// After the last common event.
    end: Progress,
    /// The stored events since then that cannot be compared, and their number.
    erased: Vec<Span>,
    erased_events: u64,
    /// The file lacks an erased event, and has the event before it, or there is none.
    has_lost_erased: bool,
    /// The file is known to have some of the stored events, so the first may be anywhere.
    is_thorough: bool,
    searches: u32,
    found: Overlap,
}

impl<'a> Walk<'a> {
    pub(crate) fn new(
        file: &'a SurveyedFile,
        format: &'a InputFormat,
        is_thorough: bool,
    ) -> Result<Walk<'a>, Error> {
        Ok(Walk {
            file,
            format,
            events: Events::open(&file.snapshot, format, Progress::default())?,
            ahead: VecDeque::new(),
            end: Progress::default(),
            erased: Vec::new(),
            erased_events: 0,
            has_lost_erased: false,
            is_thorough,
            searches: 0,
            found: Overlap::default(),
        })
    }

    /// Whether further events need not be offered.
    pub(crate) fn is_hopeless(&self) -> bool {
        self.found.removed_after > ABSENT_MAX && !self.is_thorough
    }

    /// Offers events that cannot be compared.
    pub(crate) fn offer_erased(&mut self, span: Span) {
        self.erased_events += span.batch.events();
        span.append_to(&mut self.erased);
    }

    pub(crate) fn offer(&mut self, stored: &StoredEvent) -> Result<(), Error> {
        if stored.is_erased() {
            self.found.has_erased = true;
            self.offer_erased(stored.place);
            return Ok(());
        }
        let wanted = CHANGED_AHEAD + 1 + ERASED_AHEAD_MAX.min(self.erased_events as usize);
        while self.ahead.len() < wanted
            && self.ahead.iter().map(|event| event.bytes.len()).sum::<usize>() < AHEAD_LENGTH_MAX
        {
            let Some(event) = self.read()? else { break };
            self.ahead.push_back(event);
        }
        let near = self.ahead.iter().take(wanted).position(|event| stored.is_of(&event.bytes));
        let end = match near {
            Some(place) => self.ahead.drain(..=place).next_back().map(|event| event.after),
            None => self.search(stored)?,
        };
        let Some(end) = end else {
            self.found.removed_after += 1;
            return Ok(());
        };
        let before = end.cursor().events - 1;
        let passed = before - self.end.cursor().events;
        let (erased, found) = (std::mem::take(&mut self.erased_events), &mut self.found);
        let (uncompared, absent) = (erased.min(passed), std::mem::take(&mut found.removed_after));
        if found.equal == 0 {
            found.start = match (absent + erased > uncompared, passed > uncompared) {
                (true, false) => FileStart::Later,
                (false, true) => FileStart::Earlier,
                _ => FileStart::Level,
            };
        }
        found.add_uncompared(before - uncompared, uncompared, &std::mem::take(&mut self.erased));
        found.erased_runs += u64::from(erased > 0);
        found.may_renew_erased |= erased > 0 && passed > erased;
        self.has_lost_erased |= erased > passed && absent == 0;
        found.changed += passed - uncompared;
        found.late += if found.equal > 0 { passed - uncompared } else { 0 };
        found.removed += absent + erased - uncompared;
        found.equal += 1;
        found.add(before, stored.place);
        self.end = end;
        Ok(())
    }

    /// Decides about the lines after the last common event.
    pub(crate) fn finish(mut self) -> Result<Overlap, Error> {
        let mut lines = self.ahead.len() as u64;
        while lines <= self.erased_events && self.read()?.is_some() {
            lines += 1;
        }
        let mut found = std::mem::take(&mut self.found);
        // A file that gets its new lines at the top gets none at its end.
        if found.start == FileStart::Earlier && lines <= self.erased_events {
            found.add_uncompared(self.end.cursor().events, lines, &self.erased);
        } else if lines > 0 {
            found.has_more = true;
            // A file that has lost the other erased lines is taken to have lost the last ones, too.
            let is_unchanged =
                found.start == FileStart::Level && found.changed + found.removed_after == 0;
            let is_cleaned = found.uncompared == 0 && (is_unchanged || self.has_lost_erased);
            found.may_renew_erased |= self.erased_events > 0 && !is_cleaned;
        }
        Ok(found)
    }

    fn read(&mut self) -> Result<Option<Event>, Error> {
        Ok(self.events.read()?.filter(|event| !self.file.is_unfinished(event)))
    }

    /// Looks further for an event that follows many erased ones, or that new lines may precede. Goes on after it.
    fn search(&mut self, stored: &StoredEvent) -> Result<Option<Progress>, Error> {
        let reach = match self.erased_events {
            _ if self.searches == SEARCHES_MAX => return Ok(None),
            _ if self.is_thorough && self.found.equal == 0 => u64::MAX,
            erased if erased > ERASED_AHEAD_MAX as u64 => erased + 1 + CHANGED_AHEAD as u64,
            _ => return Ok(None),
        };
        self.searches += 1;
        let last_event = self.end.cursor().events.saturating_add(reach);
        let mut events = Events::open(&self.file.snapshot, self.format, self.end)?;
        while let Some(event) =
            events.read()?.filter(|event| event.after.cursor().events <= last_event)
        {
            if stored.is_of(&event.bytes) && !self.file.is_unfinished(&event) {
                self.events = events;
                self.ahead.clear();
                return Ok(Some(event.after));
            }
        }
        Ok(None)
    }
}
