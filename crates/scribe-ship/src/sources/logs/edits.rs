//! Which events of a new file the source has sent from another one.
//!
//! People remove a person's lines from a log, cut its head off, or restore it from a backup. Such a file gets a
//! separate position, which names the entries of the events that it shares.

use std::collections::HashSet;
use std::path::Path;

use scribe_client::wire::RECEIPTS_MAX;
use scribe_events::review::seems_json;
use scribe_proof::readable;

use super::catalog::Catalog;
use super::compare::SHARED_EVENTS_MAX;
use super::walk::{FileStart, Overlap, Walk};
use crate::sources::error::{Error, FileProblem, ProblemKind};
use crate::sources::files::listing::{FileListing, is_in_place};
use crate::sources::files::survey::{FileLength, SurveyedFile};
use crate::sources::ledger::StoredEvent;
use crate::sources::notice::{Kinship, Resemblance, count_of};
use crate::sources::position::{Batch, Number, Span, State};
use crate::sources::private_hash::private_hash;
use crate::sources::settings::splitting::is_document;

/// A new file may overlap so many newest positions.
const RECENT_POSITIONS: usize = 8;
/// So many first events of a log are looked for in a file that may have lost the log's first line.
const EARLY_SAMPLES: usize = 8;
/// A file with lines of its own is the cleaned form of a log only if it has so many of the log's events.
const CLEANED_EVENTS_MIN: u64 = 10;
/// At least so many newest positions are searched for an erased first event.
const SEARCHED_POSITIONS_MIN: u64 = 64;

/// What a new file has in common with an earlier one.
pub(crate) struct Relation {
    pub(crate) kinship: Kinship,
    /// The numbers of the earlier files, the closest first. There is at least one.
    pub(crate) earlier: Vec<Number>,
    pub(crate) overlap: Overlap,
}

impl Relation {
    /// Whether the common events are left out.
    pub(crate) fn is_shared(&self) -> bool {
        matches!(self.kinship, Kinship::Edited | Kinship::Overlapping)
    }

    /// Whether the ledger has each of a file's events.
    pub(crate) fn covers(&self, file: &SurveyedFile) -> bool {
        self.is_shared() && self.overlap.first_unknown() > file.length().events
    }

    /// Adds the lines that the file shares with another earlier file.
    fn merge(&mut self, other: &Relation) {
        if self.overlap.merge(&other.overlap) {
            self.earlier.extend(&other.earlier);
        }
    }

    /// Whether the file is a log with erased events, less some lines, and has nothing else.
    pub(crate) fn is_only_cleaned(&self) -> bool {
        self.kinship == Kinship::Edited && self.overlap.has_erased && !self.overlap.has_more
    }

    /// # Errors
    /// Lines that are erased in the ledger might be sent, or the common lines might be sent twice.
    pub(crate) fn expect_sendable(&self, earlier_name: &str) -> Result<(), Error> {
        let overlap = &self.overlap;
        if overlap.may_renew_erased || !self.is_shared() && overlap.uncompared > 0 {
            let hint = "for downloads of JSON lines, add --row-key; otherwise remove the erased lines from it, and those that were sent; or continue after it, with a new --source and --from-end";
            let rule = format!(
                "it has events that were sent from {earlier_name}, and may have lines that are erased in the ledger"
            );
            return Err(Error::unfit(rule, hint));
        }
        if !self.is_shared() {
            return Err(Error::File(FileProblem::new(
                ProblemKind::Derived,
                format!("it {}", self.summary(earlier_name)),
                "remove the changed lines from it, or move it away; or continue after it, with a new --source and --from-end",
            )));
        }
        Ok(())
    }

    pub(crate) fn summary(&self, earlier_name: &str) -> Resemblance {
        Resemblance {
            kinship: self.kinship,
            earlier: earlier_name.to_owned(),
            common: self.overlap.equal,
            uncompared: self.overlap.uncompared.saturating_sub(self.overlap.skipped()),
        }
    }
}

/// Whether it is more than two files share by chance, as a banner or a footer.
fn is_telling(overlap: &Overlap) -> bool {
    let has_lost_lines = overlap.removed + overlap.uncompared > 0;
    overlap.equal > SHARED_EVENTS_MAX
        || has_lost_lines && overlap.changed == 0 && (overlap.equal > 1 || !overlap.has_more)
        || has_lost_lines && overlap.equal > overlap.removed + overlap.changed + 1
}

/// Whether the stored log has erased events, and the file is made from it, or from its beginning.
fn is_cleaned(overlap: &Overlap) -> bool {
    // Two different logs may begin with the same banner, and then part. A banner has at most one place for a person.
    let is_same_log = match overlap.equal {
        equal if equal > SHARED_EVENTS_MAX.max(overlap.removed_after) => true,
        CLEANED_EVENTS_MIN.. => !overlap.parts() || overlap.erased_runs > 1,
        _ => !overlap.has_more && (overlap.removed_after == 0 || overlap.uncompared == 0),
    };
    overlap.has_erased && overlap.equal > overlap.changed && is_same_log
}

impl Catalog<'_> {
    /// The position with which a new file shares events. `similar` has some of them at the same places.
    pub(crate) fn relation(
        &self,
        file: &SurveyedFile,
        similar: Option<Number>,
        listing: &FileListing,
    ) -> Result<Option<Relation>, Error> {
        if let Some((number, overlap)) = self.earlier_form(file, similar, listing)? {
            // Beside its original, it may be half written, and end with a changed line.
            let has_changed_end = overlap.parts() && self.has_its_file(number, listing);
            let kinship = match overlap.changed {
                0 if overlap.has_erased && has_changed_end => Kinship::Changed,
                0 => Kinship::Edited,
                _ => match self.as_window(file, &overlap)? {
                    Some(Kinship::Overlapping) => Kinship::Overlapping,
                    _ => Kinship::Changed,
                },
            };
            return Ok(Some(Relation { kinship, earlier: vec![number], overlap }));
        }
        // Tables and lists overlap only if they have a row key.
        let is_short = file.length().events <= SHARED_EVENTS_MAX && !self.has_objects(file)?;
        if is_document(self.settings.format()) || is_short {
            return Ok(None);
        }
        let mut numbers = Vec::from_iter((1..=self.len()).rev().take(RECENT_POSITIONS));
        let same_name = self.of_same_name(&file.snapshot.file);
        for number in similar.into_iter().chain(same_name) {
            numbers.extend((!numbers.contains(&number)).then_some(number));
        }
        self.windows(file, &numbers, listing)
    }

    /// Whether the file is taken as JSON lines. Unlike a line of text, an object in two files is likely to be one event.
    fn has_objects(&self, file: &SurveyedFile) -> Result<bool, Error> {
        let first = file.events(self.settings.format())?.read()?;
        Ok(!self.settings.format().layout.only_lines
            && first.is_some_and(|first| seems_json(&first.bytes)))
    }

    /// What a file that continues the position `own` shares with the other positions.
    pub(crate) fn relation_of_growth(
        &self,
        file: &SurveyedFile,
        own: Number,
    ) -> Result<Option<Relation>, Error> {
        // The position names them, so a run that has ended among the common events can go on.
        let named = &self.get(own).position.shares_with;
        let mut shared = None::<Relation>;
        for number in named.iter().filter(|number| (1..=self.len()).contains(*number)) {
            let overlap = self.overlap(*number, file, true)?;
            let relation =
                Relation { kinship: Kinship::Overlapping, earlier: vec![*number], overlap };
            match &mut shared {
                Some(known) => known.merge(&relation),
                None => shared = Some(relation),
            }
        }
        Ok(shared)
    }

    /// What a log shares with the earlier ones that it overlaps.
    ///
    /// An earlier file is walked only if one of its ends is among the file's unknown lines.
    fn windows(
        &self,
        file: &SurveyedFile,
        numbers: &[Number],
        listing: &FileListing,
    ) -> Result<Option<Relation>, Error> {
        if numbers.is_empty() {
            return Ok(None);
        }
        let ends = self.ends(numbers)?;
        // For each earlier file, the lines that equal its first event and its last event.
        let mut hits = vec![[None; 2]; numbers.len()];
        let mut events = file.events(self.settings.format())?;
        while let Some(event) = events.read()? {
            let hash = private_hash(&event.bytes);
            for (ends, [first, last]) in ends.iter().zip(&mut hits) {
                for (end, hit) in [(&ends.first, first), (&ends.last, last)] {
                    if end.as_ref().is_some_and(|end| end.is_of(&event.bytes, hash)) {
                        hit.get_or_insert(event.after.cursor().events);
                    }
                }
            }
        }
        let (mut shared, mut changed) = (None::<Relation>, None);
        let has_objects = self.has_objects(file)?;
        for ((number, [first, last]), ends) in numbers.iter().zip(hits).zip(&ends) {
            // Logs often begin alike.
            let first = first.filter(|line| *line > 1);
            let is_new =
                |line| shared.as_ref().is_none_or(|it| it.overlap.place_of(line).is_none());
            // An erased end cannot be looked for, and the file may bring it back.
            let has_erased_end = has_objects && (ends.first.is_none() || ends.last.is_none());
            if !has_erased_end && !first.into_iter().chain(last).any(is_new) {
                continue;
            }
            let overlap = self.overlap(*number, file, true)?;
            if overlap.start == FileStart::Level && self.is_new_log(file, &overlap, listing) {
                continue;
            }
            let Some(kinship) = self.as_window(file, &overlap)? else {
                if has_objects && overlap.equal > 0 && !self.is_new_log(file, &overlap, listing) {
                    let earlier = &self.get(*number).position.file;
                    return Err(Error::File(FileProblem::new(
                        ProblemKind::OtherSplitting,
                        format!(
                            "it has {} in common with {}",
                            count_of(overlap.equal, "event"),
                            readable::line(earlier)
                        ),
                        "if these files are downloads that overlap, add --row-key with the field that identifies an event; if equal lines are separate events, add --lines",
                    )));
                }
                continue;
            };
            let relation = Relation { kinship, earlier: vec![*number], overlap };
            match (kinship, &mut shared) {
                (Kinship::Overlapping, Some(known)) => known.merge(&relation),
                (Kinship::Overlapping, None) => shared = Some(relation),
                _ => changed = changed.or(Some(relation)),
            }
        }
        Ok(shared.or(changed))
    }

    /// Whether rotation has begun this log, so that it shares lines with an earlier one only as errors share a stack trace.
    fn is_new_log(&self, file: &SurveyedFile, overlap: &Overlap, listing: &FileListing) -> bool {
        let has_all_events = overlap.removed + overlap.removed_after == 0;
        // A line in the place of an erased event proves nothing.
        let may_be_edited =
            !overlap.is_uncompared(1) && (overlap.place_of(1).is_some() || has_all_events);
        !may_be_edited && self.is_successor(&file.snapshot.file, listing)
    }

    /// Whether the two go on together from the beginning of one to the end of one.
    fn as_window(&self, file: &SurveyedFile, overlap: &Overlap) -> Result<Option<Kinship>, Error> {
        let is_level = overlap.start == FileStart::Level;
        // Two files that begin alike and then differ are two records, each of which is kept whole.
        if is_level && overlap.changed > 0 || overlap.parts() || overlap.equal <= overlap.late {
            let is_changed = overlap.changed > 0 && is_cleaned(overlap);
            return Ok(is_changed.then_some(Kinship::Changed));
        }
        // Equal bytes are the same event only where events differ, as lines with an ID or a time do.
        let mut common = HashSet::new();
        let mut events = file.events(self.settings.format())?;
        while let Some(event) = events.read()? {
            common.extend(
                overlap.place_of(event.after.cursor().events).map(|_| private_hash(&event.bytes)),
            );
            if common.len() as u64 > SHARED_EVENTS_MAX {
                return Ok(Some(Kinship::Overlapping));
            }
        }
        Ok(None)
    }

    /// The position of which this new file is a later form: its own file is gone, or this one is its cleaned form.
    pub(super) fn earlier_form(
        &self,
        file: &SurveyedFile,
        similar: Option<Number>,
        listing: &FileListing,
    ) -> Result<Option<(Number, Overlap)>, Error> {
        let own = self.of_file(&file.snapshot.file);
        let has_no_file = |number: &Number| {
            let position = &self.get(*number).position;
            // Before a dry run or a check, no sender has noted that this very file is rewritten.
            own == Some(*number)
                || !self.has_its_file(*number, listing)
                    && (position.state == State::Replaced || !is_in_place(position))
        };
        let same_name = self.of_same_name(&file.snapshot.file).filter(has_no_file);
        // A rotated file has another name than its position knows.
        let directory = file.snapshot.file.path.parent();
        let is_longer_neighbour = |number: &Number| {
            let position = &self.get(*number).position;
            let FileLength { events, bytes } = file.length();
            // A mask can be longer than the text that it hides.
            let may_be_masked = (CLEANED_EVENTS_MIN..=position.cursor.events).contains(&events);
            (position.cursor.bytes > bytes || may_be_masked)
                && Path::new(&position.file).parent() == directory
        };
        let newest = (1..=self.len()).rev().take(RECEIPTS_MAX);
        // A position that is younger than the listing was read from one of its files.
        let newest = newest.filter(|it| *it <= listing.earlier_positions || own == Some(*it));
        let neighbours: Vec<Number> =
            newest.filter(is_longer_neighbour).filter(has_no_file).collect();
        let with_last_event = self.with_last_event_in(file, same_name, neighbours)?;
        let mut candidates = Vec::from_iter(
            with_last_event.into_iter().chain(similar.filter(has_no_file)).chain(same_name),
        );
        candidates.dedup();
        for number in candidates {
            let overlap = self.overlap(number, file, with_last_event == Some(number))?;
            if is_telling(&overlap) && !self.is_new_log(file, &overlap, listing) {
                return Ok(Some((number, overlap)));
            }
        }
        self.cleaned_form(file, similar, listing)
    }

    /// The log with erased events that this file is made from, in whole or in part.
    ///
    /// People clean a log in many ways: under any name, beside the original, and while the sender reads. So only the events decide.
    fn cleaned_form(
        &self,
        file: &SurveyedFile,
        similar: Option<Number>,
        listing: &FileListing,
    ) -> Result<Option<(Number, Overlap)>, Error> {
        // The search costs receipts for each file, and a source of lists can have very many small ones.
        let searched = match is_document(self.settings.format()) {
            true => Vec::new(),
            false => self.with_erased_start(file, listing)?,
        };
        for number in similar.into_iter().chain(searched) {
            if Some(number) == similar || self.has_early_event(number, file)? {
                let overlap = self.overlap(number, file, false)?;
                if is_cleaned(&overlap) && !self.is_new_log(file, &overlap, listing) {
                    return Ok(Some((number, overlap)));
                }
            }
        }
        Ok(None)
    }

    /// Logs whose first event cannot be compared: the newest ones, and those whose number of events is closest to the file's.
    fn with_erased_start(
        &self,
        file: &SurveyedFile,
        listing: &FileListing,
    ) -> Result<Vec<Number>, Error> {
        let events = |number: &Number| self.get(*number).position.cursor.events;
        // The search costs a receipt for each position, so a small file gets a short one.
        let most = file.length().events.clamp(SEARCHED_POSITIONS_MIN, RECEIPTS_MAX as u64) as usize;
        // A file is cleaned after an erasure, so its log was sent before the file was listed.
        let newest = (1..=listing.earlier_positions.min(self.len())).rev().take(most);
        let mut numbers = Vec::from_iter(newest.filter(|number| events(number) > 1));
        if !numbers.is_empty() {
            let firsts = self.commitments(&numbers, |position| position.first_index)?;
            numbers.retain(|number| !firsts.contains_key(number));
        }
        if let Some(older) = numbers.get_mut(RECENT_POSITIONS..) {
            older.sort_by_key(|number| events(number).abs_diff(file.length().events));
        }
        numbers.truncate(2 * RECENT_POSITIONS);
        Ok(numbers)
    }

    /// Whether the file's first lines have one of a position's first events that are not erased.
    fn has_early_event(&self, number: Number, file: &SurveyedFile) -> Result<bool, Error> {
        let mut samples = self.sample(&[number], RECEIPTS_MAX as u64)?.remove(0);
        samples.truncate(EARLY_SAMPLES);
        let mut events = file.events(self.settings.format())?;
        for _ in 0..RECEIPTS_MAX {
            let Some(event) = events.read()? else { break };
            if samples.iter().any(|(_, sample)| sample.is_of(&event.bytes)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// `same_name` if its last event is any line of the file, or else a neighbour whose last event is the file's last.
    fn with_last_event_in(
        &self,
        file: &SurveyedFile,
        same_name: Option<Number>,
        mut neighbours: Vec<Number>,
    ) -> Result<Option<Number>, Error> {
        neighbours.extend(same_name);
        let lasts = self.commitments(&neighbours, |position| position.last_index)?;
        if lasts.is_empty() {
            return Ok(None);
        }
        let (mut events, mut last) = (file.events(self.settings.format())?, None);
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

    /// Looks for the events of a position in the file.
    pub(crate) fn overlap(
        &self,
        number: Number,
        file: &SurveyedFile,
        is_thorough: bool,
    ) -> Result<Overlap, Error> {
        let mut walk = Walk::new(file, self.settings.format(), is_thorough)?;
        let mut spans = self.spans(number);
        let mut places = Vec::new();
        while let Some((span, _)) = spans.read()? {
            if let Batch::Skipped(_) = span.batch {
                self.offer_all(&mut walk, &mut places)?;
                walk.offer_erased(span);
                continue;
            }
            for place in span.places() {
                places.push(place);
                if places.len() >= RECEIPTS_MAX {
                    self.offer_all(&mut walk, &mut places)?;
                }
                if walk.is_hopeless() {
                    return walk.finish();
                }
            }
        }
        self.offer_all(&mut walk, &mut places)?;
        walk.finish()
    }

    fn offer_all(&self, walk: &mut Walk<'_>, places: &mut Vec<Span>) -> Result<(), Error> {
        let stored = StoredEvent::fetch(self.ledger, &std::mem::take(places))?;
        stored.iter().try_for_each(|stored| walk.offer(stored))
    }
}
