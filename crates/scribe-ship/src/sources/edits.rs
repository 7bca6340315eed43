//! Which events of a new file the source has sent from another one.
//!
//! People remove a person's lines from a log, cut its head off, or restore it from a backup. And exports of "the last
//! seven days" overlap. Such a file gets a position of its own, which names the entries of the events that it shares.

use std::collections::HashSet;
use std::path::Path;

use scribe_client::wire::RECEIPTS_MAX;
use scribe_events::input::InputFormat;

use super::catalog::Catalog;
use super::compare::SHARED_EVENTS_MAX;
use super::error::{Error, FileProblem, ProblemKind};
use super::ledger::{Ends, History, Ledger, Order, StoredEvent};
use super::listing::{FileListing, is_in_place, private_hash};
use super::position::{Batch, Header, Number, Span, State};
use super::reading::{Events, Progress, is_document};
use super::status::count_of;
use super::survey::SurveyedFile;
use super::walk::{FileStart, Overlap, Walk};

/// A new file may overlap so many newest positions.
pub(super) const RECENT_POSITIONS: usize = 8;
/// So many new columns at the end of a table are noticed.
const NEW_COLUMNS_MAX: usize = 3;
/// So many first events of a log are looked for in a file that may have lost the log's first line.
const EARLY_SAMPLES: usize = 8;
/// A file with lines of its own is the cleaned form of a log only if it has so many of the log's events.
const CLEANED_EVENTS_MIN: u64 = 10;
/// At least so many newest positions are searched for an erased first event.
const SEARCHED_POSITIONS_MIN: u64 = 64;
/// So many events of an export are searched for two equal ones.
const DISTINCT_SAMPLE: usize = 100_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kinship {
    /// The file is the earlier one, less some lines, and perhaps with more at its end.
    Edited,
    /// The two are exports of periods that overlap.
    Overlapping,
    /// The file is the earlier one, with changed lines. It is sent whole.
    Changed,
    /// As `Changed`, but the earlier file is a log with erased events. It is held back.
    ChangedAfterErasure,
    /// The two are exports with common rows, but also with changed rows, or with rows that are all alike. It is sent whole.
    Unclear,
}

/// What a new file has in common with an earlier one.
pub(super) struct Relation {
    pub(super) kinship: Kinship,
    /// The numbers of the earlier files, the closest first. There is at least one.
    pub(super) earlier: Vec<Number>,
    pub(super) overlap: Overlap,
}

impl Relation {
    /// Whether the common events are left out.
    pub(super) fn is_shared(&self) -> bool {
        matches!(self.kinship, Kinship::Edited | Kinship::Overlapping)
    }

    /// Whether the ledger has each of a file's events.
    pub(super) fn covers(&self, file: &SurveyedFile) -> bool {
        self.is_shared() && self.overlap.first_unknown() > file.length().0
    }

    /// Whether the common events are sent again, unless erased lines would return.
    pub(super) fn is_sent_whole(&self) -> bool {
        matches!(self.kinship, Kinship::Changed | Kinship::Unclear)
    }

    /// Whether the file is a log with erased events, less some lines, and has nothing else.
    pub(super) fn is_only_cleaned(&self) -> bool {
        self.kinship == Kinship::Edited && self.overlap.has_erased && !self.overlap.has_more
    }

    /// # Errors
    /// Lines that are erased in the ledger might be sent, or a log that was cleaned of them might be sent twice.
    pub(super) fn expect_no_erased_lines(&self, earlier_name: &str) -> Result<(), Error> {
        let overlap = &self.overlap;
        if overlap.may_renew_erased || !self.is_shared() && overlap.uncompared > 0 {
            return Err(erased_lines(earlier_name));
        }
        if self.kinship == Kinship::ChangedAfterErasure {
            return Err(Error::File(FileProblem::new(
                ProblemKind::Unfit,
                format!("it {}", self.in_words(earlier_name)),
                "remove the changed lines from it, or move it away; or go on after it, with a new --source and --from-end",
            )));
        }
        Ok(())
    }

    /// What the user is told, after the file's name.
    pub(super) fn in_words(&self, earlier_name: &str) -> String {
        let overlap = &self.overlap;
        let common = count_of(overlap.equal, "event");
        let words = match self.kinship {
            Kinship::Edited => format!(
                "is what was sent from {earlier_name}, less some lines; its {common} from there are not sent again"
            ),
            Kinship::Overlapping => {
                format!("overlaps {earlier_name} in {common}; only its other events are sent")
            }
            Kinship::Changed => format!(
                "has {common} in common with what was sent from {earlier_name}, and {} among them; it is a new file, and is sent from its first line",
                count_of(overlap.changed, "other")
            ),
            Kinship::ChangedAfterErasure => format!(
                "has {common} that were sent from {earlier_name}, where some are erased, but also changed lines"
            ),
            Kinship::Unclear => format!(
                "has {common} in common with {earlier_name}, but also changed or repeated ones; it is sent whole"
            ),
        };
        match overlap.uncompared.saturating_sub(overlap.skipped()) {
            0 => words,
            lines => format!(
                "{words}. Neither compared nor sent: {} in the place of erased events",
                count_of(lines, "line")
            ),
        }
    }
}

/// The refusal of a file that would bring erased lines back.
pub(super) fn erased_lines(earlier_name: &str) -> Error {
    Error::File(FileProblem::new(
        ProblemKind::Unfit,
        format!(
            "it has events that were sent from {earlier_name}, and may have lines that are erased in the ledger"
        ),
        "remove the erased lines from it, and those that were sent; or go on after it, with a new --source and --from-end",
    ))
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

/// Walks the entries of a source's positions.
pub(super) struct Walker<'a> {
    pub(super) ledger: &'a dyn Ledger,
    pub(super) header: &'a Header,
    pub(super) format: &'a InputFormat,
    pub(super) catalog: &'a Catalog,
}

impl Walker<'_> {
    /// The position with which a new file shares events. `similar` has some of them at the same places.
    pub(super) fn relation(
        &self,
        file: &SurveyedFile,
        similar: Option<Number>,
        listing: &FileListing,
    ) -> Result<Option<Relation>, Error> {
        if let Some((number, overlap)) = self.earlier_form(file, similar, listing)? {
            let has_erased_lines = overlap.has_erased && !is_document(self.format);
            // Beside its original, it may be half written, and end with a changed line.
            let has_changed_end = overlap.parts() && self.catalog.has_its_file(number, listing);
            let kinship = match overlap.changed {
                0 if has_erased_lines && has_changed_end => Kinship::ChangedAfterErasure,
                0 => Kinship::Edited,
                _ if self.as_window(file, &overlap)? == Some(Kinship::Overlapping) => {
                    Kinship::Overlapping
                }
                _ if has_erased_lines => Kinship::ChangedAfterErasure,
                _ => Kinship::Changed,
            };
            return Ok(Some(Relation { kinship, earlier: vec![number], overlap }));
        }
        if !is_document(self.format) && file.length().0 <= SHARED_EVENTS_MAX {
            return Ok(None);
        }
        let mut numbers = Vec::from_iter((1..=self.catalog.len()).rev().take(RECENT_POSITIONS));
        let same_name = self.catalog.of_same_name(&file.snapshot.file);
        for number in similar.into_iter().chain(same_name) {
            numbers.extend((!numbers.contains(&number)).then_some(number));
        }
        self.overlaps(file, numbers)
    }

    /// What a table that continues a position shares with the newer ones.
    pub(super) fn later_overlaps(
        &self,
        file: &SurveyedFile,
        own: Number,
    ) -> Result<Option<Relation>, Error> {
        let newer = (own + 1..=self.catalog.len()).rev().take(RECENT_POSITIONS);
        let newer = newer.filter(|_| is_document(self.format)).collect();
        Ok(self.overlaps(file, newer)?.filter(Relation::is_shared))
    }

    fn overlaps(
        &self,
        file: &SurveyedFile,
        numbers: Vec<Number>,
    ) -> Result<Option<Relation>, Error> {
        let ends = self.catalog.ends(self.ledger, &numbers)?;
        let earlier = Vec::from_iter(numbers.into_iter().zip(&ends));
        self.windows(
            file,
            &earlier,
            |number| self.overlap(number, file, true),
            |number| self.has_inner_row(number, file),
        )
    }

    /// As [`Walker::relation`], with the files that a dry run would have sent before. Their numbers count from 0.
    pub(super) fn relation_to_files(
        &self,
        file: &SurveyedFile,
        unsent: &[(&SurveyedFile, &Ends)],
    ) -> Result<Option<Relation>, Error> {
        let overlap = |number: Number| {
            let (earlier, mut walk) = (unsent[number].0, Walk::new(file, self.format, true)?);
            let mut events = Events::open(&earlier.snapshot, self.format, Progress::default())?;
            while let Some(event) = events.read()?.filter(|event| !earlier.is_unfinished(event)) {
                walk.offer(&StoredEvent::unsent(event.after.cursor().events, &event.bytes))?;
            }
            walk.finish()
        };
        self.windows(
            file,
            &Vec::from_iter(unsent.iter().map(|(_, ends)| *ends).enumerate()),
            overlap,
            |number| Ok(unsent[number].0.length().0 > file.length().0),
        )
    }

    /// What this file shares with the earlier ones that it overlaps. Only one with an end among its unknown lines is walked, or
    /// one that `may_contain` it.
    fn windows(
        &self,
        file: &SurveyedFile,
        earlier: &[(Number, &Ends)],
        overlap_with: impl Fn(Number) -> Result<Overlap, Error>,
        may_contain: impl Fn(Number) -> Result<bool, Error>,
    ) -> Result<Option<Relation>, Error> {
        let mut widened_line = None;
        let mut lines_of_ends = vec![[None; 2]; earlier.len()];
        let mut events = Events::open(&file.snapshot, self.format, Progress::default())?;
        while !earlier.is_empty()
            && let Some(event) = events.read()?
        {
            for row in self.narrower_rows(&event.bytes) {
                let hash = private_hash(&row);
                let mut all_ends =
                    earlier.iter().flat_map(|(_, ends)| ends.first.iter().chain(&ends.last));
                if all_ends.any(|end| end.is_of(&row, hash)) {
                    widened_line = Some(event.after.cursor().events);
                }
            }
            let hash = private_hash(&event.bytes);
            for ((_, ends), lines) in earlier.iter().zip(&mut lines_of_ends) {
                for (end, line) in [&ends.first, &ends.last].into_iter().zip(lines) {
                    if end.as_ref().is_some_and(|end| end.is_of(&event.bytes, hash)) {
                        line.get_or_insert(event.after.cursor().events);
                    }
                }
            }
        }
        let (mut shared, mut unclear) = (None::<Relation>, None);
        let is_new = |shared: &Option<Relation>, line: u64| {
            shared.as_ref().is_none_or(|known| known.overlap.place_of(line).is_none())
        };
        for ((number, ends), [first, last]) in earlier.iter().zip(lines_of_ends) {
            // Logs often begin alike.
            let first = first.filter(|line| *line > 1 || is_document(self.format));
            let may_be_inside = is_document(self.format)
                && shared.is_none()
                && (ends.first.is_none()
                    || ends.last.is_none()
                    || self.format.csv.is_some()
                        && first.or(last).is_none()
                        && may_contain(*number)?);
            if !may_be_inside && !first.into_iter().chain(last).any(|line| is_new(&shared, line)) {
                continue;
            }
            let overlap = overlap_with(*number)?;
            match (self.as_window(file, &overlap)?, &mut shared) {
                (None, _) => {}
                (Some(Kinship::Overlapping), Some(known)) => {
                    known.earlier.extend(known.overlap.merge(&overlap).then_some(*number));
                }
                (Some(kinship), _) => {
                    let found =
                        if kinship == Kinship::Overlapping { &mut shared } else { &mut unclear };
                    found.get_or_insert(Relation { kinship, earlier: vec![*number], overlap });
                }
            }
        }
        if let Some(line) = widened_line.filter(|line| is_new(&shared, *line)) {
            return Err(Error::File(FileProblem::new(
                ProblemKind::Unfit,
                format!(
                    "a row is sent once, found that its row {line} was sent with fewer columns"
                ),
                "leave the new columns out, or begin the export after the rows that were sent",
            )));
        }
        Ok(shared.or(unclear))
    }

    /// A row of CSV as it was before its table got further columns.
    fn narrower_rows(&self, row: &[u8]) -> Vec<Vec<u8>> {
        // Inside a text, a quote is escaped.
        let field_ends = memchr::memmem::rfind_iter(row, br#"",""#);
        let columns = if self.format.csv.is_some() { NEW_COLUMNS_MAX } else { 0 };
        field_ends.take(columns).map(|end| [&row[..=end], b"}"].concat()).collect()
    }

    /// Whether the two go on together from the beginning of one to the end of one.
    fn as_window(&self, file: &SurveyedFile, overlap: &Overlap) -> Result<Option<Kinship>, Error> {
        let (is_table, is_level) = (is_document(self.format), overlap.start == FileStart::Level);
        let late_rows = overlap.changed - overlap.spans.first().map_or(0, |(before, _)| *before);
        // A short table has few rows in common even with its own next export. Taken for a new one, it would bring erased rows back.
        let may_have_erased_rows = (overlap.uncompared > 0 || overlap.may_renew_erased)
            && overlap.equal >= overlap.changed.max(1);
        let unclear_if = |is_related: bool| (is_table && is_related).then_some(Kinship::Unclear);
        // Two files that begin alike and then differ are two records, each of which is kept whole.
        let differences = if is_table { overlap.replaced } else { overlap.changed };
        if is_level && differences > 0 || overlap.parts() || overlap.equal <= late_rows {
            if !is_table && overlap.changed > 0 && is_cleaned(overlap) {
                return Ok(Some(Kinship::ChangedAfterErasure));
            }
            return Ok(unclear_if(may_have_erased_rows || is_telling(overlap)));
        }
        // A header and a footer alone make no overlap.
        if is_level && overlap.equal <= 2 {
            return Ok(unclear_if(may_have_erased_rows));
        }
        // Equal bytes are the same event only where events differ, as rows with an id or a time do.
        let (mut all, mut common, mut has_equal_events) = (HashSet::new(), HashSet::new(), false);
        let mut events = Events::open(&file.snapshot, self.format, Progress::default())?;
        while let Some(event) = events.read()? {
            let hash = private_hash(&event.bytes);
            has_equal_events |= all.len() < DISTINCT_SAMPLE && !all.insert(hash);
            common.extend(overlap.place_of(event.after.cursor().events).map(|_| hash));
            if common.len() as u64 > SHARED_EVENTS_MAX {
                return Ok(Some(Kinship::Overlapping));
            }
        }
        let kinship = if has_equal_events { Kinship::Unclear } else { Kinship::Overlapping };
        Ok(is_table.then_some(kinship))
    }

    /// The position of which this new file is a later form: its own file is gone, or this one is its cleaned form.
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
            let (events, bytes) = file.length();
            // A mask can be longer than the text that it hides.
            let may_be_masked = !is_document(self.format)
                && (CLEANED_EVENTS_MIN..=position.cursor.events).contains(&events);
            (position.cursor.bytes > bytes || may_be_masked)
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
            let overlap = self.overlap(number, file, with_last_event == Some(number))?;
            if is_telling(&overlap) {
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
        if is_document(self.format) {
            return Ok(None);
        }
        for number in similar.into_iter().chain(self.with_erased_start(file, listing)?) {
            if Some(number) == similar || self.has_early_event(number, file)? {
                let overlap = self.overlap(number, file, false)?;
                if is_cleaned(&overlap) {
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
        let events = |number: &Number| self.catalog.get(*number).position.cursor.events;
        // The search costs a receipt for each position, so a small file gets a short one.
        let most = file.length().0.clamp(SEARCHED_POSITIONS_MIN, RECEIPTS_MAX as u64) as usize;
        // A file is cleaned after an erasure, so its log was sent before the file was listed.
        let newest = (1..=listing.earlier_positions.min(self.catalog.len())).rev().take(most);
        let mut numbers = Vec::from_iter(newest.filter(|number| events(number) > 1));
        if !numbers.is_empty() {
            let firsts =
                self.catalog.commitments(self.ledger, &numbers, |position| position.first_index)?;
            numbers.retain(|number| !firsts.contains_key(number));
        }
        if let Some(older) = numbers.get_mut(RECENT_POSITIONS..) {
            older.sort_by_key(|number| events(number).abs_diff(file.length().0));
        }
        numbers.truncate(2 * RECENT_POSITIONS);
        Ok(numbers)
    }

    /// Whether the file's first lines have one of a position's first events that are not erased.
    fn has_early_event(&self, number: Number, file: &SurveyedFile) -> Result<bool, Error> {
        let places = self.places_of(number, 1, RECEIPTS_MAX)?;
        let mut samples = StoredEvent::fetch(self.ledger, &places)?;
        samples.retain(|sample| !sample.is_erased());
        samples.truncate(EARLY_SAMPLES);
        self.has_any_of(&samples, file, RECEIPTS_MAX as u64)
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

    /// Looks for the events of a position in the file.
    pub(super) fn overlap(
        &self,
        number: Number,
        file: &SurveyedFile,
        is_thorough: bool,
    ) -> Result<Overlap, Error> {
        let mut walk = Walk::new(file, self.format, is_thorough)?;
        let (key, versions) =
            (self.header.position_key(number), 0..self.catalog.get(number).index + 1);
        let mut history = History::new(self.ledger, &key, versions, Order::OldestFirst);
        let mut places = Vec::new();
        while let Some(version) = history.read()? {
            let position =
                self.header.decode_position(&key, version.index, version.value.as_deref())?;
            for span in position.spans(version.index) {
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
        }
        self.offer_all(&mut walk, &mut places)?;
        let mut overlap = walk.finish()?;
        // An export that has its newest row first may have lost the erased one, and got another.
        if is_document(self.format) && overlap.begins_uncompared() {
            overlap.may_renew_erased |=
                file.first_length != self.catalog.get(number).position.first_length;
        }
        Ok(overlap)
    }

    /// Whether a table has a row from the middle of a longer position. It looks for rows that lie a third of its length apart.
    fn has_inner_row(&self, number: Number, file: &SurveyedFile) -> Result<bool, Error> {
        let (stored_rows, rows) =
            (self.catalog.get(number).position.cursor.events, file.length().0);
        if stored_rows <= rows {
            return Ok(false);
        }
        let step = (rows / 3).max(stored_rows.div_ceil(RECEIPTS_MAX as u64));
        let mut samples =
            StoredEvent::fetch(self.ledger, &self.places_of(number, step, usize::MAX)?)?;
        samples.retain(|sample| !sample.is_erased());
        self.has_any_of(&samples, file, u64::MAX)
    }

    /// The entries of a position's events that lie `step` apart, from the first on.
    fn places_of(&self, number: Number, step: u64, most: usize) -> Result<Vec<Span>, Error> {
        let (key, versions) =
            (self.header.position_key(number), 0..self.catalog.get(number).index + 1);
        let mut history = History::new(self.ledger, &key, versions, Order::OldestFirst);
        let mut numbers = 0_u64..;
        let mut places = Vec::new();
        while places.len() < most
            && let Some(version) = history.read()?
        {
            let position =
                self.header.decode_position(&key, version.index, version.value.as_deref())?;
            let sent = position
                .spans(version.index)
                .into_iter()
                .filter(|span| !matches!(span.batch, Batch::Skipped(_)));
            places.extend(
                sent.flat_map(Span::places)
                    .zip(&mut numbers)
                    .filter(|(_, number)| number % step == 0)
                    .map(|(place, _)| place),
            );
        }
        places.truncate(most);
        Ok(places)
    }

    /// Whether one of the samples is among the file's first `lines` events.
    fn has_any_of(
        &self,
        samples: &[StoredEvent],
        file: &SurveyedFile,
        lines: u64,
    ) -> Result<bool, Error> {
        let mut events = Events::open(&file.snapshot, self.format, Progress::default())?;
        while let Some(event) = events.read()?.filter(|event| event.after.cursor().events <= lines)
        {
            if samples.iter().any(|sample| sample.is_of(&event.bytes)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn offer_all(&self, walk: &mut Walk<'_>, places: &mut Vec<Span>) -> Result<(), Error> {
        let stored = StoredEvent::fetch(self.ledger, &std::mem::take(places))?;
        stored.iter().try_for_each(|stored| walk.offer(stored))
    }
}
