//! Knows a file again that has lost lines: a person's lines were removed, its head was cut off, or it came back from a
//! backup and then grew.
//!
//! Its lines are no longer at their places, so a comparison place by place finds little, and the file would be sent again
//! whole, erased lines included. Here the entries of a position are walked in order instead, and each is looked for
//! among the file's next lines. With the entries `a b c d` and the file `a c d x`, `b` is passed over, and `x` is new.

use std::collections::VecDeque;
use std::path::Path;

use super::catalog::Catalog;
use super::compare::SHARED_EVENTS_MAX;
use super::error::{Error, FileProblem, ProblemKind};
use super::ledger::{Commitment, History, Ledger, Order};
use super::listing::{FileListing, is_in_place};
use super::position::{Batch, Header, Number, State};
use super::reading::{Event, Events, Progress};
use super::survey::SurveyedFile;
use crate::events::input::InputFormat;
use crate::events::review::InputWarning;
use crate::limits::{MIB, RECEIPTS_MAX};

/// So many changed lines in a row are noticed as changes, and so many erased ones are passed.
const CHANGED_AHEAD: usize = 16;
const ERASED_AHEAD_MAX: usize = 200;
const AHEAD_LENGTH_MAX: usize = 8 * MIB;
/// So many entries are looked for beyond the next lines. Each such search may read the whole file.
const SEARCHES_MAX: u32 = 8;
/// A walk ends after so many entries that the file lacks, unless the file is known to have the last one.
const ABSENT_MAX: u64 = 2_000;

/// How the events of a position lie in a file.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Overlap {
    /// Events that both have, in the same order.
    pub(super) equal: u64,
    /// Lines in the place of erased entries.
    pub(super) erased: u64,
    /// Other lines among them.
    pub(super) changed: u64,
    /// Entries that the file lacks. Only those before the last common event count.
    pub(super) removed: u64,
    /// Erased entries after the last common one.
    pub(super) erased_after: u64,
    /// After the last common event.
    pub(super) end: Progress,
}

impl Overlap {
    /// The part of the file that is not sent again. With changed lines, the file is a new one, and there is none.
    ///
    /// # Errors
    /// Lines that are erased in the ledger would be sent.
    pub(super) fn known_part(
        &self,
        file: &SurveyedFile,
        earlier_name: &str,
    ) -> Result<Progress, FileProblem> {
        let has_more = file.length().0 > self.end.cursor().events;
        if self.erased > 0 && (self.changed > 0 || self.erased_after > 0 && has_more) {
            return Err(FileProblem::new(
                ProblemKind::Unfit,
                format!(
                    "it is a changed form of what was sent from {earlier_name}, and may have lines that are erased in the ledger"
                ),
                "remove those lines from it; or go on after it, with a new --source and --from-end",
            ));
        }
        Ok(if self.changed == 0 { self.end } else { Progress::default() })
    }

    /// Whether it is more than two files share by chance, as a banner or a footer.
    fn is_telling(&self, file: &SurveyedFile) -> bool {
        let is_all = self.end.cursor().events >= file.length().0;
        let has_lost_lines = self.removed + self.erased > 0;
        self.equal > SHARED_EVENTS_MAX
            || has_lost_lines && self.changed == 0 && (self.equal > 1 || is_all)
            || has_lost_lines && self.equal > self.removed + self.changed + 1
    }
}

/// The file's next lines, while entries are offered to them.
struct Walk<'a> {
    file: &'a SurveyedFile,
    format: &'a InputFormat,
    events: Events<'a>,
    ahead: VecDeque<Event>,
    /// The walk looks at no line after this one.
    last_event: u64,
    /// Entries that the file lacks. Only those after the last common event count.
    absent: u64,
    /// The file has the position's last event, so its first may be anywhere before that.
    is_thorough: bool,
    searches: u32,
    found: Overlap,
}

impl Walk<'_> {
    /// `None` is an entry that cannot be compared.
    fn offer(&mut self, entry: Option<&Commitment>) -> Result<(), Error> {
        let Some(entry) = entry else {
            self.found.erased_after += 1;
            return Ok(());
        };
        let wanted = CHANGED_AHEAD + 1 + ERASED_AHEAD_MAX.min(self.found.erased_after as usize);
        while self.ahead.len() < wanted
            && self.ahead.iter().map(|event| event.bytes.len()).sum::<usize>() < AHEAD_LENGTH_MAX
        {
            let is_wanted = |event: &Event| {
                !self.file.is_unfinished(event) && event.after.cursor().events <= self.last_event
            };
            let Some(event) = self.events.read()?.filter(is_wanted) else { break };
            self.ahead.push_back(event);
        }
        let near = self.ahead.iter().take(wanted).position(|event| entry.is_of(&event.bytes));
        let end = match near {
            Some(place) => self.ahead.drain(..=place).next_back().map(|event| event.after),
            None => self.search(entry)?,
        };
        let Some(end) = end else {
            self.absent += 1;
            return Ok(());
        };
        let passed = end.cursor().events - self.found.end.cursor().events - 1;
        let found = &mut self.found;
        let erased = std::mem::take(&mut found.erased_after);
        found.erased += erased.min(passed);
        found.changed += passed.saturating_sub(erased);
        found.removed += std::mem::take(&mut self.absent) + erased.saturating_sub(passed);
        found.equal += 1;
        found.end = end;
        Ok(())
    }

    /// Looks further for an entry that follows many erased ones, or that new lines may precede. Goes on after it.
    fn search(&mut self, entry: &Commitment) -> Result<Option<Progress>, Error> {
        let from = self.found.end;
        let reach = match self.found.erased_after {
            _ if self.searches == SEARCHES_MAX => return Ok(None),
            _ if self.is_thorough && self.found.equal == 0 => u64::MAX,
            erased if erased > ERASED_AHEAD_MAX as u64 => erased + 1 + CHANGED_AHEAD as u64,
            _ => return Ok(None),
        };
        self.searches += 1;
        let last_event = self.last_event.min(from.cursor().events.saturating_add(reach));
        let mut events = Events::open(&self.file.snapshot, self.format, from)?;
        while let Some(event) =
            events.read()?.filter(|event| event.after.cursor().events <= last_event)
        {
            if entry.is_of(&event.bytes) && !self.file.is_unfinished(&event) {
                self.events = events;
                self.ahead.clear();
                return Ok(Some(event.after));
            }
        }
        Ok(None)
    }
}

/// Walks the entries of a source's positions.
pub(super) struct Walker<'a> {
    pub(super) ledger: &'a dyn Ledger,
    pub(super) header: &'a Header,
    pub(super) format: &'a InputFormat,
    pub(super) catalog: &'a Catalog,
}

impl Walker<'_> {
    /// The position of which this new file is a later form, if that position's own file is gone. `similar` has some of
    /// its events at the same places.
    pub(super) fn earlier_form(
        &self,
        file: &SurveyedFile,
        similar: Option<Number>,
        listing: &FileListing,
    ) -> Result<Option<(Number, Overlap)>, Error> {
        let has_no_file = |number: &Number| {
            let position = &self.catalog.get(*number).position;
            // Before a dry run or a check, no sender has noted that this very file is rewritten.
            self.catalog.of_file(&file.snapshot.file) == Some(*number)
                || !self.catalog.has_its_file(*number, listing)
                    && (position.state == State::Replaced || !is_in_place(position))
        };
        let same_name = self.catalog.of_same_name(&file.snapshot.file).filter(has_no_file);
        // A rotated file has another name than its position knows.
        let is_longer_neighbour = |number: &Number| {
            let position = &self.catalog.get(*number).position;
            position.cursor.bytes > file.length().1
                && Path::new(&position.file).parent() == file.snapshot.file.path.parent()
        };
        let newest = (1..=self.catalog.len()).rev().take(RECEIPTS_MAX);
        let neighbours: Vec<Number> =
            newest.filter(is_longer_neighbour).filter(has_no_file).collect();
        let with_last_event = self.with_last_event_in(file, same_name, neighbours)?;
        let mut candidates = Vec::from_iter(
            with_last_event.into_iter().chain(similar.filter(has_no_file)).chain(same_name),
        );
        candidates.dedup();
        for number in candidates {
            let overlap = self.overlap(number, file, u64::MAX, with_last_event == Some(number))?;
            if overlap.is_telling(file) {
                return Ok(Some((number, overlap)));
            }
        }
        Ok(None)
    }

    /// The newest position, if a new table has its last row. Exports of "the last seven days" overlap like that.
    pub(super) fn overlapping_export(&self, file: &SurveyedFile) -> Result<Option<Number>, Error> {
        let newest =
            Some(self.catalog.len()).filter(|number| *number > 0 && self.format.csv.is_some());
        self.with_last_event_in(file, newest, Vec::new())
    }

    /// `same_name` if its last event is any line of the file, or else a neighbour whose last event is the file's last.
    fn with_last_event_in(
        &self,
        file: &SurveyedFile,
        same_name: Option<Number>,
        mut neighbours: Vec<Number>,
    ) -> Result<Option<Number>, Error> {
        neighbours.extend(same_name);
        let lasts =
            self.catalog.commitments(self.ledger, &neighbours, |position| position.last_index)?;
        if lasts.is_empty() {
            return Ok(None);
        }
        let (mut events, mut last) =
            (Events::open(&file.snapshot, self.format, Progress::default())?, None);
        let own = same_name.and_then(|number| lasts.get(&number));
        while let Some(event) = events.read()? {
            if own.is_some_and(|own| own.is_of(&event.bytes)) {
                return Ok(same_name);
            }
            last = Some(event.bytes);
        }
        let ends_file = |number: &Number| {
            lasts.get(number).zip(last.as_ref()).is_some_and(|(entry, last)| entry.is_of(last))
        };
        Ok(neighbours.into_iter().find(ends_file))
    }

    /// Looks for the events of a position among the file's first `last_event` ones.
    pub(super) fn overlap(
        &self,
        number: Number,
        file: &SurveyedFile,
        last_event: u64,
        is_thorough: bool,
    ) -> Result<Overlap, Error> {
        let events = Events::open(&file.snapshot, self.format, Progress::default())?;
        let mut walk = Walk {
            file,
            format: self.format,
            is_thorough,
            searches: 0,
            events,
            ahead: VecDeque::new(),
            last_event,
            absent: 0,
            found: Overlap::default(),
        };
        // A file that was edited before has its first events in earlier positions.
        let earlier = |number: &Number| {
            self.catalog
                .get(*number)
                .position
                .edited_from
                .filter(|earlier| (1..*number).contains(earlier))
        };
        let chain: Vec<Number> = std::iter::successors(Some(number), earlier).collect();
        let mut indexes = Vec::new();
        for number in chain.into_iter().rev() {
            let key = self.header.position_key(number);
            let mut history = History::new(
                self.ledger,
                &key,
                0..self.catalog.get(number).index + 1,
                Order::OldestFirst,
            );
            while let Some(version) = history.read()? {
                let batch = self
                    .header
                    .decode_position(&key, version.index, version.value.as_deref())?
                    .batch;
                let entries = version.index - batch.entries()..version.index;
                match batch {
                    Batch::Events(_) => indexes.extend(entries),
                    Batch::Known(_) => {}
                    Batch::Pieces { .. } | Batch::Skipped(_) => {
                        self.offer_all(&mut walk, &mut indexes)?;
                        walk.found.erased_after += batch.events();
                    }
                }
                if indexes.len() >= RECEIPTS_MAX {
                    self.offer_all(&mut walk, &mut indexes)?;
                    if walk.absent > ABSENT_MAX && !is_thorough {
                        return Ok(walk.found);
                    }
                }
            }
        }
        self.offer_all(&mut walk, &mut indexes)?;
        Ok(walk.found)
    }

    fn offer_all(&self, walk: &mut Walk<'_>, indexes: &mut Vec<u64>) -> Result<(), Error> {
        let commitments = self.ledger.commitments(&std::mem::take(indexes))?;
        commitments.iter().try_for_each(|entry| walk.offer(entry.as_ref()))
    }
}

/// The warning for [`Walker::overlapping_export`].
pub(super) fn overlap_warning(earlier_name: &str) -> InputWarning {
    InputWarning::new(format!("it has the last row of {earlier_name}, too; the rows that two exports share are stored twice"))
        .hint("export each row once, or let one file grow at its end")
}
