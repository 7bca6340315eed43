//! Which position a file belongs to.
//!
//! 1. A file with a position's inode, birth, size and time of change is that position's, and is not read.
//! 2. A log with that inode that has grown is the same if its first and its last known events are.
//! 3. Any other file is compared with each candidate in all its events. Name and first event only choose the candidates.
//!    A file that none has is searched for the events of an earlier file (`logs/edits.rs`).
//! 4. Where erasures have left nothing to compare, lengths must fit, and so must inode, name or time.
//!
//! A source with a row key needs only the first rule, because it reads any other file from its first row.

use std::collections::HashSet;
use std::path::Path;

use super::catalog::{Catalog, FirstEvent};
use super::compare::{Comparer, Comparison, SHARED_EVENTS_MAX};
use crate::sources::error::{Error, FileProblem, ProblemKind};
use crate::sources::files::listing::{FileListing, ListedFile};
use crate::sources::files::reading::{Events, Progress};
use crate::sources::files::survey::{FileLength, SurveyedFile};
use crate::sources::notice::Notice;
use crate::sources::position::{Number, Position, State};
use crate::sources::status::Status;

pub(crate) enum Identity {
    /// The position was last read from this very file, which still has the events up to this place.
    Own(Number, Progress),
    /// As far as both reach, the file has the events of this position.
    Known(Number, Comparison),
    /// With the position that has most of its events at the same places.
    New(Option<(Number, Comparison)>),
}

impl Identity {
    /// The position whose events the file begins with, and the place after them.
    pub(crate) fn continuation(&self) -> Option<(Number, Progress)> {
        match *self {
            Identity::Own(number, sent) => Some((number, sent)),
            Identity::Known(number, found) => Some((number, found.end)),
            Identity::New(_) => None,
        }
    }
}

#[derive(PartialEq, Eq)]
enum FileMatch {
    Same,
    /// Only the lengths fit.
    Undecidable,
    Other,
}

impl Catalog<'_> {
    /// Where a position's own file goes on; `None` if it has other content now.
    pub(crate) fn resume(
        &mut self,
        number: Number,
        file: &SurveyedFile,
        status: &Status,
    ) -> Result<Option<Progress>, Error> {
        let known = self.get(number);
        let (progress, stamp) = (known.progress, known.position.stamp);
        if stamp == file.snapshot.file.stamp {
            return Ok(Some(progress.unwrap_or(Progress::at(known.position.cursor))));
        }
        let has_grown = file.snapshot.file.stamp.size > stamp.size;
        if has_grown && !file.is_written_once && !self.beginning_like(&[number], file)?.is_empty() {
            let found = match progress {
                // The same progress, if the file still has its last event there.
                Some(progress @ Progress { before_last: Some(end), .. }) => {
                    let from = Progress { end, before_last: None, ..progress };
                    self.read_again(file, from, progress)?
                }
                _ => Some(Comparer::new(self, number, file).last_events()?)
                    .filter(|sample| sample.agrees() && !sample.is_shorter)
                    .map(|sample| sample.end),
            };
            if found.is_some() {
                return Ok(found);
            }
        }
        let comparison = self.compare(number, file)?;
        let is_same = comparison.agrees() && !comparison.is_shorter;
        if is_same && !has_grown {
            self.report_if_uncompared(number, &file.snapshot.file, &comparison, status);
        }
        Ok(is_same.then_some(comparison.end))
    }

    /// Reports if only lengths tell that a file is a position's.
    pub(crate) fn report_if_uncompared(
        &self,
        number: Number,
        file: &ListedFile,
        found: &Comparison,
        status: &Status,
    ) {
        if found.equal == 0 && found.uncompared() > 0 {
            status.report(Notice::Uncompared {
                file: file.path.clone(),
                earlier: self.name_of(number),
                events: found.uncompared(),
            });
        }
    }

    /// Reads the events between two places again. Returns the later one, if they are the same as before.
    pub(crate) fn read_again(
        &self,
        file: &SurveyedFile,
        from: Progress,
        to: Progress,
    ) -> Result<Option<Progress>, Error> {
        let mut events = Events::open(&file.snapshot, self.settings.format(), from)?;
        let end = to.cursor();
        for number in from.cursor().events + 1..=end.events {
            let left = end.bytes.saturating_sub(events.progress().cursor().bytes);
            let event = if number == end.events && end.inside_line {
                events.read_up_to(left)
            } else {
                events.read()
            };
            // A line that had its line end must still have it.
            if event?.is_none_or(|event| {
                number == end.events && event.after.cursor().inside_line && !end.inside_line
            }) {
                return Ok(None);
            }
        }
        Ok(Some(events.progress()).filter(|found| found.end.digest == to.end.digest))
    }

    /// The positions among these whose first event may be the file's.
    fn beginning_like(
        &mut self,
        numbers: &[Number],
        file: &SurveyedFile,
    ) -> Result<Vec<Number>, Error> {
        self.ask_for_first_events(numbers)?;
        let mut first_event = None;
        let mut alike = Vec::new();
        for number in numbers {
            let known = self.get(*number);
            let is_alike = match &known.first {
                FirstEvent::Hash(hash) => *hash == file.first_hash,
                _ if known.position.first_length != file.first_length => false,
                FirstEvent::Commitment(commitment) => {
                    if first_event.is_none() {
                        first_event = file.events(self.settings.format())?.read()?;
                    }
                    first_event.as_ref().is_some_and(|event| commitment.is_of(&event.bytes))
                }
                FirstEvent::NotAsked | FirstEvent::Opaque { .. } => true,
            };
            alike.extend(is_alike.then_some(*number));
        }
        Ok(alike)
    }

    /// Compares all events. A file that this process has read before, under any name, needs no receipts.
    fn compare(&self, number: Number, file: &SurveyedFile) -> Result<Comparison, Error> {
        let known = self.get(number);
        if let Some(progress) = known.progress.filter(|progress| !progress.is_partial)
            && matches!(known.first, FirstEvent::Hash(hash) if hash == file.first_hash)
            && let Some(end) = self.read_again(file, Progress::default(), progress)?
        {
            return Ok(Comparison { equal: end.cursor().events, end, ..Comparison::default() });
        }
        Comparer::new(self, number, file).all()
    }

    /// `file` must be surveyed whole.
    ///
    /// # Errors
    /// Also if erasures leave it open whether the file is new.
    pub(crate) fn identify(
        &mut self,
        file: &SurveyedFile,
        listing: &FileListing,
    ) -> Result<Identity, Error> {
        let (listed, FileLength { events, bytes }) = (&file.snapshot.file, file.length());
        if events == 0 || self.settings.has_row_key() {
            return Ok(Identity::New(None));
        }
        let mut candidates = Vec::from_iter(self.of_file(listed));
        candidates.extend(self.of_earlier_names(listed));
        candidates.extend(self.of_same_name(listed));
        candidates.extend(self.of_first_hash(file.first_hash));
        let (mut tried, mut is_undecidable) = (HashSet::new(), false);
        let (mut same, mut similar) = (None::<(Number, Comparison)>, None::<(Number, Comparison)>);
        for is_second_round in [false, true] {
            // These cost a receipt and a hash each, so a file that its name has found does without them.
            if is_second_round {
                candidates = self.beginning_like(&self.of_first_length(file.first_length), file)?;
                // Of a file that is wholly erased, only a copy can be known.
                candidates.retain(|number| {
                    let known = self.get(*number);
                    !matches!(known.first, FirstEvent::Opaque { has_last: false })
                        || known.position.cursor.bytes == bytes
                        || self.may_be_compressed_form(*number, file, listing)
                });
                // A comparison takes requests for each position, so those with an erased first event are sampled together.
                let is_opaque = |number: &Number| {
                    matches!(self.get(*number).first, FirstEvent::Opaque { has_last: true })
                };
                let opaque = Vec::from_iter(candidates.iter().copied().filter(is_opaque));
                if !opaque.is_empty() {
                    let differing = self.differing_at_start(&opaque, file)?;
                    candidates.retain(|number| !differing.contains(number));
                }
            }
            for number in candidates.drain(..).filter(|number| tried.insert(*number)) {
                let found = self.compare(number, file)?;
                let reach =
                    |found: &Comparison| (found.equal + found.uncompared(), !found.is_shorter);
                match self.evaluate(number, file, &found, listing) {
                    FileMatch::Same
                        if reach(&found) >= (events, true) && found.end.cursor().bytes >= bytes =>
                    {
                        return Ok(Identity::Known(number, found));
                    }
                    FileMatch::Same
                        if same.is_none_or(|(_, best)| reach(&best) < reach(&found)) =>
                    {
                        same = Some((number, found))
                    }
                    FileMatch::Undecidable => is_undecidable = true,
                    FileMatch::Other if found.equal > similar.map_or(0, |(_, best)| best.equal) => {
                        similar = Some((number, found))
                    }
                    FileMatch::Same | FileMatch::Other => {}
                }
            }
        }
        match same {
            // An erased entry matches any line. So a file that has lost lines can look like a shorter copy.
            Some((number, found))
                if found.is_shorter
                    && found.erased > 0
                    && self
                        .earlier_form(file, Some(number), listing)?
                        .is_some_and(|(_, overlap)| overlap.equal > found.equal) =>
            {
                Ok(Identity::New(same))
            }
            Some((number, found)) if self.ends_in_erased_end(number, &found, listing)? => {
                Err(Error::unfit(
                    format!(
                        "it is shorter than what was sent from {}, and its last lines stand in the place of erased events, so they may be new",
                        self.name_of(number)
                    ),
                    "if they are new, pipe them to the command without --source; then remove them from the file",
                ))
            }
            // It may be a new error with the stack trace of an erased one, or a copy that is still being written.
            Some((number, found))
                if found.is_shorter
                    && found.begins_erased
                    && self.is_successor(listed, listing) =>
            {
                let rule = format!("it may be a partial copy of {}", self.name_of(number));
                let problem = FileProblem::incomplete(rule);
                if file.is_final { Ok(Identity::New(None)) } else { Err(Error::File(problem)) }
            }
            Some((number, found)) => Ok(Identity::Known(number, found)),
            // An edited file is known by its later events, if only the first ones are erased.
            None if is_undecidable && self.earlier_form(file, None, listing)?.is_none() => {
                Err(Error::File(FileProblem::new(
                    ProblemKind::Derived,
                    "by its length or its name, it may be an earlier file whose events are erased or left out",
                    "if it is, move it away; if it is new, send it with another --source",
                )))
            }
            None => Ok(Identity::New(similar)),
        }
    }

    /// Whether a shorter file stands in for a log, and ends among its erased last events. It is a copy, or cleaned and continued.
    fn ends_in_erased_end(
        &self,
        number: Number,
        found: &Comparison,
        listing: &FileListing,
    ) -> Result<bool, Error> {
        let last = |position: &Position| position.last_index;
        Ok(found.is_shorter
            && found.last_erased == Some(found.end.cursor().events)
            && !self.has_its_file(number, listing)
            && self.commitments(&[number], last)?.is_empty())
    }

    /// Whether the file may be what rotation has made of an open position's file, under any name.
    fn may_be_compressed_form(
        &self,
        number: Number,
        file: &SurveyedFile,
        listing: &FileListing,
    ) -> bool {
        let position = &self.get(number).position;
        file.is_compressed
            && position.state == State::Open
            && !self.has_its_file(number, listing)
            && Path::new(&position.file).parent() == file.snapshot.file.path.parent()
    }

    fn evaluate(
        &self,
        number: Number,
        file: &SurveyedFile,
        found: &Comparison,
        listing: &FileListing,
    ) -> FileMatch {
        let (listed, position) = (&file.snapshot.file, &self.get(number).position);
        if !found.agrees() || found.equal == 0 && found.is_shorter {
            // Lines were perhaps removed from it. An export, in contrast, is expected to be replaced by a shorter one.
            let may_be_edited = found.equal + found.differing == 0
                && (position.state == State::Closed || file.is_compressed)
                && position.file == listed.name()
                && self.settings.format().csv.is_none()
                && file.length().events < position.cursor.events
                && (self.of_file(listed) == Some(number) || !self.has_its_file(number, listing));
            return if may_be_edited { FileMatch::Undecidable } else { FileMatch::Other };
        }
        let is_all = file.length().bytes == position.cursor.bytes;
        let has_moved = !self.has_its_file(number, listing);
        // A log that has only its start lines is rotated, and its successor begins with the same ones.
        let is_successor = !has_moved
            && position.cursor.events <= SHARED_EVENTS_MAX
            && position.file.starts_with(&*listed.name())
            && listed.stamp.born_ns > position.stamp.born_ns;
        if is_successor {
            return FileMatch::Other;
        }
        let is_same = found.equal > 0
            || self.may_be_compressed_form(number, file, listing)
            || self.of_file(listed) == Some(number)
            || is_all && listed.stamp.has_time_of(&position.stamp)
            || has_moved && is_all && self.of_same_name(listed) == Some(number)
            || has_moved && self.of_earlier_names(listed).contains(&number);
        if is_same {
            FileMatch::Same
        } else if is_all && position.cursor.events > SHARED_EVENTS_MAX {
            FileMatch::Undecidable
        } else {
            FileMatch::Other
        }
    }
}
