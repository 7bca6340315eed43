//! Which position a file belongs to.
//!
//! 1. A file with a position's inode, birth, size and time of change is that position's, and is not read.
//! 2. A log with that inode that has grown is the same if its first and its last known events are.
//! 3. Any other file is compared with each candidate in all its events. Name and first event only choose the candidates.
//!    A file that none has is searched for the events of an earlier file (`logs/edits.rs`).
//! 4. Where erasures have left nothing to compare, lengths must fit, and so must inode, name or time.
//!
//! A source with a row key needs only the first rule, because it reads any other file from its first row.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use scribe_events::input::InputFormat;

use super::error::{Error, FileProblem, ProblemKind};
use super::files::facts::facts_of;
use super::files::listing::{FileId, FileListing, ListedFile, Lister, is_in_place, shown};
use super::files::objections::objection_of_kind;
use super::files::reading::{Events, Progress};
use super::files::snapshot::Snapshot;
use super::files::survey::{FileLength, SurveyedFile};
use super::ledger::Ledger;
use super::logs::catalog::{Catalog, FirstEvent, KnownPosition};
use super::logs::compare::{Comparer, Comparison, SHARED_EVENTS_MAX};
use super::logs::samples::{SampleCache, Walker};
use super::notice::Notice;
use super::position::{Batch, Gap, GapKind, Header, Number, Position, State};
use super::row_keys::{KnownKeys, key_of, numbered};
use super::settings::recorded::SourceRecords;
use super::settings::resolve::{Flags, resolve};
use super::settings::{Depth, Settings};
use super::status::Status;
use crate::kinds::Kind;

pub struct Source<'a> {
    pub(super) ledger: &'a dyn Ledger,
    pub(super) settings: Rc<Settings>,
    pub(super) catalog: Catalog,
    pub(super) keys: KnownKeys,
    pub(super) status: Status,
    pub(super) is_following: bool,
    /// Whether `--from-end` still has to give the old files their positions.
    pub(super) is_from_end: bool,
    samples: SampleCache,
    pub(super) lister: Lister,
}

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
    pub(super) fn continuation(&self) -> Option<(Number, Progress)> {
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

/// The files of a listing that have content, or had it.
#[derive(Default)]
pub(crate) struct SortedFiles<'a> {
    /// Each with the position that was last read from it, in the order of the positions.
    pub(super) with_position: Vec<(Number, &'a ListedFile)>,
    /// Oldest first.
    pub(super) others: Vec<&'a ListedFile>,
}

impl<'a> Source<'a> {
    /// Decides the source's settings. Its positions are not loaded yet.
    ///
    /// # Errors
    /// The ledger refuses, the flags contradict its records, or the files are tables or lists and `--row-key` is missing.
    pub fn open(
        ledger: &'a dyn Ledger,
        flags: Flags,
        kind: Option<&'static Kind>,
        mut lister: Lister,
        status: Status,
    ) -> Result<Source<'a>, Error> {
        let recorded = SourceRecords::read(ledger, &flags.header)?;
        let settings = resolve(flags, &recorded, kind, &facts_of(&mut lister))?;
        Ok(Source::new(ledger, settings, lister, status))
    }

    pub(super) fn new(
        ledger: &'a dyn Ledger,
        settings: Settings,
        lister: Lister,
        status: Status,
    ) -> Source<'a> {
        Source {
            ledger,
            settings: Rc::new(settings),
            catalog: Catalog::default(),
            keys: KnownKeys::default(),
            status,
            is_following: false,
            is_from_end: false,
            samples: SampleCache::default(),
            lister,
        }
    }

    pub(super) fn header(&self) -> &Header {
        self.settings.header()
    }

    pub(super) fn format(&self) -> &InputFormat {
        self.settings.format()
    }

    /// The same source on another ledger, before it is loaded.
    pub(super) fn redirected(self, ledger: &'a dyn Ledger, status: Status) -> Source<'a> {
        Source { ledger, status, ..self }
    }

    pub(super) fn load(&mut self) -> Result<(), Error> {
        // After a restore, an index may be that of another position.
        self.samples = SampleCache::default();
        self.catalog.load(self.ledger, self.settings.header())?;
        if self.has_row_key() {
            self.keys.load(self.ledger, self.settings.header())
        } else {
            Ok(())
        }
    }

    pub(super) fn has_row_key(&self) -> bool {
        self.settings.has_row_key()
    }

    /// Whether a last line without a line end is left to the next run. A follower comes back to it by itself.
    pub(super) fn leaves_pending_lines(&self) -> bool {
        !self.is_following && !self.is_from_end
    }

    /// Whether the source has recorded nothing yet.
    pub(super) fn is_new(&self) -> bool {
        self.catalog.len() == 0 && !self.catalog.has_start
    }

    /// The name of a position's file, for a message.
    pub(super) fn name_of(&self, number: Number) -> String {
        shown(self.catalog.get(number).position.file.as_ref())
    }

    /// Whether `--from-end` applies: the source has sent nothing yet. A service repeats the flag at each start.
    pub(super) fn begins_at_end(&self) -> bool {
        !self.catalog.has_start
            && self.catalog.all().all(|(_, known)| known.position.last_index.is_none())
    }

    pub(super) fn list(&mut self) -> FileListing {
        let mut listing = self.lister.list();
        listing.earlier_positions = self.catalog.len();
        for (_, position) in self.catalog.open() {
            if !listing.has(FileId::of(position)) && !is_in_place(position) {
                listing.add_renamed(position);
            }
        }
        listing
    }

    /// Adds the files whose last line an earlier run has left pending, although the user may not name them again.
    ///
    /// A file of another size has more than the user has asked for, and is only reported.
    pub(super) fn add_pending(&self, listing: &mut FileListing) {
        for (number, position) in self.catalog.open() {
            let is_pending = position.pending || position.waiting_key.is_some();
            if !is_pending || listing.has(FileId::of(position)) {
                continue;
            }
            match ListedFile::of(position).refreshed() {
                Ok(file) if file.id() != FileId::of(position) => {}
                Ok(file) if file.stamp.size == position.stamp.size => listing.add_first(file),
                Ok(_) if self.has_waiting_row(number) => {}
                Ok(file) => self.status.report(Notice::PendingFileChanged { file: file.path }),
                // The pass records a gap for a file that is gone.
                Err(_) => {}
            }
        }
    }

    /// # Errors
    /// An argument names nothing. A pattern may, once the source has files.
    pub(super) fn expect_matches(&self, listing: &FileListing) -> Result<(), Error> {
        let seems_mistyped = || {
            listing.files.is_empty()
                && self.catalog.open().any(|(_, position)| is_in_place(position))
        };
        let is_known = |argument: &PathBuf| {
            let path = std::path::absolute(argument).unwrap_or_default();
            self.catalog.len() > 0
                && super::files::listing::pattern(argument).is_some()
                && !seems_mistyped()
                || self
                    .catalog
                    .open()
                    .any(|(_, position)| Path::new(&position.file).starts_with(&path))
        };
        for argument in &listing.unmatched {
            if !self.is_following && !is_known(argument) {
                return Err(Error::refused(
                    format!("no file matches `{}`", argument.display()),
                    "check the name; with --follow, the command waits for files",
                ));
            }
            self.status.report(Notice::NoMatch { argument: argument.clone() });
        }
        Ok(())
    }

    /// # Errors
    /// An argument names nothing, so it may be mistyped.
    pub(super) fn expect_old_files(listing: &FileListing) -> Result<(), Error> {
        let found = match listing.unmatched.first() {
            Some(argument) => format!("none for `{}`", argument.display()),
            None if listing.files.is_empty() => "none".to_owned(),
            None => return Ok(()),
        };
        Err(Error::refused(
            format!("--from-end starts after the files that are there now, found {found}"),
            "check the name; if there are no old lines, leave --from-end out",
        ))
    }

    pub(super) fn sort<'b>(&self, listing: &'b FileListing) -> SortedFiles<'b> {
        let mut sorted = SortedFiles::default();
        let mut own: HashMap<Number, &ListedFile> = HashMap::new();
        for file in &listing.files {
            // A snapshot of a file system has files with the same inodes. The newest is the file itself.
            let other =
                self.catalog.of_file(file).map_or(Some(file), |number| own.insert(number, file));
            sorted.others.extend(other.filter(|other| other.stamp.size > 0));
        }
        sorted.with_position.extend(own);
        sorted.with_position.sort_unstable_by_key(|(number, _)| *number);
        sorted
    }

    /// Whether the position says that this file has nothing new.
    pub(super) fn is_sent(&self, number: Number, file: &ListedFile) -> bool {
        let KnownPosition { index, position, .. } = self.catalog.get(number);
        // A file is read once more if it was read without the key, or its rows were not compared.
        let is_compared = position.compared || matches!(position.batch, Batch::Skipped(_));
        let is_current = !self.has_row_key()
            || is_compared && self.keys.complete_at.is_some_and(|at| at < *index);
        position.at_end && position.stamp == file.stamp && is_current
    }

    /// The file's own position, if that says that the file has nothing new.
    pub(super) fn complete_position(&self, file: &ListedFile) -> Option<Number> {
        self.catalog.of_file(file).filter(|number| self.is_sent(*number, file))
    }

    pub(super) fn survey(&self, snapshot: Snapshot, depth: Depth) -> Result<SurveyedFile, Error> {
        let mut file = SurveyedFile::new(snapshot, self.format(), depth, !self.is_following)?;
        if let Some(kind) = self.settings.kind().filter(|_| file.whole.is_some())
            && let Some(objection) = objection_of_kind(&self.settings, kind, &file)?
            && let Some(whole) = &mut file.whole
        {
            whole.objection = Some(objection);
        }
        Ok(file)
    }

    pub(super) fn walker(&self) -> Walker<'_> {
        Walker {
            ledger: self.ledger,
            header: self.header(),
            format: self.format(),
            catalog: &self.catalog,
            cache: &self.samples,
        }
    }

    /// The open positions whose files cannot be found. A file that cannot be read yet may be one of them.
    pub(super) fn lost(
        &self,
        listing: &FileListing,
        problems: &[(PathBuf, FileProblem)],
    ) -> Vec<Number> {
        let may_hide = |(path, problem): &(PathBuf, FileProblem), old: &Path| match problem.kind {
            ProblemKind::Incomplete => path.parent() == old.parent(),
            ProblemKind::Unreadable => {
                old.starts_with(path) || path.to_string_lossy().starts_with(&*old.to_string_lossy())
            }
            ProblemKind::Unfit | ProblemKind::OtherSplitting | ProblemKind::Derived => false,
        };
        let lost = self.catalog.open().filter(|(_, position)| {
            !listing.has(FileId::of(position))
                && !is_in_place(position)
                && !problems.iter().any(|problem| may_hide(problem, position.file.as_ref()))
        });
        lost.map(|(number, _)| number).collect()
    }

    /// The gap after a position.
    pub(super) fn gap(&self, kind: GapKind, number: Number) -> Gap {
        let known = self.catalog.get(number);
        let position = &known.position;
        // An offset counts the bytes of decompressed text, so the two compare only for a plain log.
        let read = if position.at_end { position.stamp.size } else { position.cursor.offset };
        let unread_bytes = known
            .size_seen
            .checked_sub(read)
            .filter(|unread| *unread > 0 && read > 0 && kind != GapKind::SplitLine);
        let (events, offset) = (position.cursor.events, position.cursor.offset);
        let file = position.file.clone();
        Gap { kind, position: number, file, events, offset, unread_bytes, shorter_index: None }
    }

    /// Where a position's own file goes on; `None` if it has other content now.
    pub(super) fn resume(
        &mut self,
        number: Number,
        file: &SurveyedFile,
    ) -> Result<Option<Progress>, Error> {
        if self.has_row_key() {
            return Ok((!self.has_lost_unsent_rows(number, file)?).then(Progress::default));
        }
        let known = self.catalog.get(number);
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
                _ => Some(self.comparer(number, file).last_events()?)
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
            self.report_if_uncompared(number, &file.snapshot.file, &comparison);
        }
        Ok(is_same.then_some(comparison.end))
    }

    /// Whether the only row that this position has not sent has arrived from another file.
    pub(super) fn has_waiting_row(&self, number: Number) -> bool {
        let KnownPosition { index, position, .. } = self.catalog.get(number);
        // An earlier row with its key may be another row.
        let place = position.waiting_key.and_then(|key| self.keys.place_of(&key));
        place.is_some_and(|place| place.index > *index)
    }

    /// Whether an export with row keys was overwritten before its last row was sent. If the key of that row is not known,
    /// only lengths can be compared.
    fn has_lost_unsent_rows(&self, number: Number, file: &SurveyedFile) -> Result<bool, Error> {
        let Position { at_end, stamp, cursor, waiting_key, .. } = self.catalog.get(number).position;
        if at_end || stamp == file.snapshot.file.stamp || self.has_waiting_row(number) {
            return Ok(false);
        }
        let mut events = Events::open(&file.snapshot, self.format(), Progress::default())?;
        if waiting_key.is_some() {
            let mut counts = HashMap::new();
            while let Some(row) = events.read()? {
                let Some(key) = key_of(&row.bytes, &self.format().row_key) else { continue };
                let number = *counts.entry(key).and_modify(|count| *count += 1).or_insert(1);
                if Some(numbered(key, number)) == waiting_key {
                    return Ok(false);
                }
            }
            return Ok(true);
        }
        while events.progress().cursor().events < cursor.events && events.read()?.is_some() {}
        Ok(file.snapshot.file.stamp.size < stamp.size
            || events.progress().cursor().bytes != cursor.bytes)
    }

    /// Reports if only lengths tell that a file is a position's.
    pub(super) fn report_if_uncompared(
        &self,
        number: Number,
        file: &ListedFile,
        found: &Comparison,
    ) {
        if found.equal == 0 && found.uncompared() > 0 {
            self.status.report(Notice::Uncompared {
                file: file.path.clone(),
                earlier: self.name_of(number),
                events: found.uncompared(),
            });
        }
    }

    /// Reads the events between two places again. Returns the later one, if they are the same as before.
    pub(super) fn read_again(
        &self,
        file: &SurveyedFile,
        from: Progress,
        to: Progress,
    ) -> Result<Option<Progress>, Error> {
        let mut events = Events::open(&file.snapshot, self.format(), from)?;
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
        self.catalog.ask_for_first_events(self.ledger, numbers)?;
        let mut first_event = None;
        let mut alike = Vec::new();
        for number in numbers {
            let known = self.catalog.get(*number);
            let is_alike = match &known.first {
                FirstEvent::Hash(hash) => *hash == file.first_hash,
                _ if known.position.first_length != file.first_length => false,
                FirstEvent::Commitment(commitment) => {
                    if first_event.is_none() {
                        first_event =
                            Events::open(&file.snapshot, self.format(), Progress::default())?
                                .read()?;
                    }
                    first_event.as_ref().is_some_and(|event| commitment.is_of(&event.bytes))
                }
                FirstEvent::NotAsked | FirstEvent::Opaque { .. } => true,
            };
            alike.extend(is_alike.then_some(*number));
        }
        Ok(alike)
    }

    fn comparer<'b>(&'b self, number: Number, file: &'b SurveyedFile) -> Comparer<'b> {
        let (header, format) = (self.header(), self.format());
        Comparer {
            ledger: self.ledger,
            header,
            format,
            key: header.position_key(number),
            known: self.catalog.get(number),
            file,
        }
    }

    /// Compares all events. A file that this process has read before, under any name, needs no receipts.
    pub(super) fn compare(&self, number: Number, file: &SurveyedFile) -> Result<Comparison, Error> {
        let known = self.catalog.get(number);
        if let Some(progress) = known.progress.filter(|progress| !progress.is_partial)
            && matches!(known.first, FirstEvent::Hash(hash) if hash == file.first_hash)
            && let Some(end) = self.read_again(file, Progress::default(), progress)?
        {
            return Ok(Comparison { equal: end.cursor().events, end, ..Comparison::default() });
        }
        self.comparer(number, file).all()
    }

    /// `file` must be surveyed whole.
    ///
    /// # Errors
    /// Also if erasures leave it open whether the file is new.
    pub(super) fn identify(
        &mut self,
        file: &SurveyedFile,
        listing: &FileListing,
    ) -> Result<Identity, Error> {
        let (listed, FileLength { events, bytes }) = (&file.snapshot.file, file.length());
        if events == 0 || self.has_row_key() || self.is_from_end {
            return Ok(Identity::New(None));
        }
        let mut candidates = Vec::from_iter(self.catalog.of_file(listed));
        candidates.extend(self.catalog.of_earlier_names(listed));
        candidates.extend(self.catalog.of_same_name(listed));
        candidates.extend(self.catalog.of_first_hash(file.first_hash));
        let (mut tried, mut is_undecidable) = (HashSet::new(), false);
        let (mut same, mut similar) = (None::<(Number, Comparison)>, None::<(Number, Comparison)>);
        for is_second_round in [false, true] {
            // These cost a receipt and a hash each, so a file that its name has found does without them.
            if is_second_round {
                candidates =
                    self.beginning_like(&self.catalog.of_first_length(file.first_length), file)?;
                // Of a file that is wholly erased, only a copy can be known.
                candidates.retain(|number| {
                    let known = self.catalog.get(*number);
                    !matches!(known.first, FirstEvent::Opaque { has_last: false })
                        || known.position.cursor.bytes == bytes
                        || self.may_be_compressed_form(*number, file, listing)
                });
                // A comparison takes requests for each position, so those with an erased first event are sampled together.
                let is_opaque = |number: &Number| {
                    matches!(self.catalog.get(*number).first, FirstEvent::Opaque { has_last: true })
                };
                let opaque = Vec::from_iter(candidates.iter().copied().filter(is_opaque));
                if !opaque.is_empty() {
                    let differing = self.walker().differing_at_start(&opaque, file)?;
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
                        .walker()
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
                    && self.catalog.is_successor(listed, listing) =>
            {
                let rule = format!("it may be a partial copy of {}", self.name_of(number));
                let problem = FileProblem::incomplete(rule);
                if file.is_final { Ok(Identity::New(None)) } else { Err(Error::File(problem)) }
            }
            Some((number, found)) => Ok(Identity::Known(number, found)),
            // An edited file is known by its later events, if only the first ones are erased.
            None if is_undecidable
                && self.walker().earlier_form(file, None, listing)?.is_none() =>
            {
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
            && !self.catalog.has_its_file(number, listing)
            && self.catalog.commitments(self.ledger, &[number], last)?.is_empty())
    }

    /// Whether the file may be what rotation has made of an open position's file, under any name.
    fn may_be_compressed_form(
        &self,
        number: Number,
        file: &SurveyedFile,
        listing: &FileListing,
    ) -> bool {
        let position = &self.catalog.get(number).position;
        file.is_compressed
            && position.state == State::Open
            && !self.catalog.has_its_file(number, listing)
            && Path::new(&position.file).parent() == file.snapshot.file.path.parent()
    }

    fn evaluate(
        &self,
        number: Number,
        file: &SurveyedFile,
        found: &Comparison,
        listing: &FileListing,
    ) -> FileMatch {
        let (listed, position) = (&file.snapshot.file, &self.catalog.get(number).position);
        if !found.agrees() || found.equal == 0 && found.is_shorter {
            // Lines were perhaps removed from it. An export, in contrast, is expected to be replaced by a shorter one.
            let may_be_edited = found.equal + found.differing == 0
                && (position.state == State::Closed || file.is_compressed)
                && position.file == listed.name()
                && self.format().csv.is_none()
                && file.length().events < position.cursor.events
                && (self.catalog.of_file(listed) == Some(number)
                    || !self.catalog.has_its_file(number, listing));
            return if may_be_edited { FileMatch::Undecidable } else { FileMatch::Other };
        }
        let is_all = file.length().bytes == position.cursor.bytes;
        let has_moved = !self.catalog.has_its_file(number, listing);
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
            || self.catalog.of_file(listed) == Some(number)
            || is_all && listed.stamp.has_time_of(&position.stamp)
            || has_moved && is_all && self.catalog.of_same_name(listed) == Some(number)
            || has_moved && self.catalog.of_earlier_names(listed).contains(&number);
        if is_same {
            FileMatch::Same
        } else if is_all && position.cursor.events > SHARED_EVENTS_MAX {
            FileMatch::Undecidable
        } else {
            FileMatch::Other
        }
    }
}
