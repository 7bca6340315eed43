//! Which events of a new file the source has sent from another one.
//!
//! People remove a person's lines from a log, cut its head off, or restore it from a backup. And exports of "the last
//! seven days" overlap. Such a file gets a separate position, which names the entries of the events that it shares.

use std::collections::HashSet;
use std::path::Path;

use scribe_client::wire::RECEIPTS_MAX;

use super::compare::SHARED_EVENTS_MAX;
use super::error::{Error, FileProblem, ProblemKind};
use super::ledger::StoredEvent;
use super::listing::{FileListing, is_in_place, private_hash};
use super::position::{Batch, Number, Span, State};
use super::probes::Walker;
use super::reading::{Events, Progress, is_document};
use super::status::count_of;
use super::survey::{FileLength, SurveyedFile};
use super::walk::{FileStart, Overlap, TRIALS_MAX, Walk};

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
/// An export that has at least this many rows in common with an earlier one is never sent whole, unless it is a snapshot.
const COMMON_ROWS_MIN: u64 = 10;
pub(super) const ROW_KEY_HINT: &str = "add --row-key with the field that identifies a row, as in --row-key id; preview the result with --dry-run";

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
    /// The two are exports that overlap, but it cannot be determined which rows are new. The file is held back.
    Unresolved,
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
        self.is_shared() && self.overlap.first_unknown() > file.length().events
    }

    /// Whether the common events are sent again, unless erased lines would return.
    pub(super) fn is_sent_whole(&self) -> bool {
        matches!(self.kinship, Kinship::Changed | Kinship::Unclear)
    }

    /// Adds the lines that the file shares with another earlier file.
    fn merge(&mut self, other: &Relation) {
        if self.overlap.merge(&other.overlap) {
            self.earlier.extend(&other.earlier);
        }
    }

    /// Whether the file is a log with erased events, less some lines, and has nothing else.
    pub(super) fn is_only_cleaned(&self) -> bool {
        self.kinship == Kinship::Edited && self.overlap.has_erased && !self.overlap.has_more
    }

    /// # Errors
    /// Lines that are erased in the ledger might be sent, or the common lines might be sent twice.
    pub(super) fn expect_sendable(&self, earlier_name: &str, is_export: bool) -> Result<(), Error> {
        let overlap = &self.overlap;
        if overlap.may_renew_erased || !self.is_shared() && overlap.uncompared > 0 {
            let log_hint = "remove the erased lines from it, and those that were sent; or continue after it, with a new --source and --from-end";
            let rule = format!(
                "it has events that were sent from {earlier_name}, and may have lines that are erased in the ledger"
            );
            return Err(Error::unfit(rule, if is_export { ROW_KEY_HINT } else { log_hint }));
        }
        if self.kinship == Kinship::Unresolved {
            return Err(Error::unfit(format!("it {}", self.in_words(earlier_name)), ROW_KEY_HINT));
        }
        if self.kinship == Kinship::ChangedAfterErasure {
            return Err(Error::File(FileProblem::new(
                ProblemKind::Derived,
                format!("it {}", self.in_words(earlier_name)),
                "remove the changed lines from it, or move it away; or continue after it, with a new --source and --from-end",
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
            Kinship::Unresolved => format!(
                "overlaps {earlier_name} in at least {common}, but rows have changed or moved, so the new ones cannot be determined"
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
            let kinship = match overlap.changed + overlap.moved {
                0 if has_erased_lines && has_changed_end => Kinship::ChangedAfterErasure,
                0 => Kinship::Edited,
                _ => match self.kinship(file, &overlap)? {
                    Some(kinship @ (Kinship::Overlapping | Kinship::Unresolved)) => kinship,
                    _ if overlap.changed == 0 => Kinship::Edited,
                    _ if has_erased_lines => Kinship::ChangedAfterErasure,
                    _ => Kinship::Changed,
                },
            };
            return Ok(Some(Relation { kinship, earlier: vec![number], overlap }));
        }
        if !is_document(self.format) && file.length().events <= SHARED_EVENTS_MAX {
            return Ok(None);
        }
        let mut numbers = Vec::from_iter((1..=self.catalog.len()).rev().take(RECENT_POSITIONS));
        let same_name = self.catalog.of_same_name(&file.snapshot.file);
        for number in similar.into_iter().chain(same_name) {
            numbers.extend((!numbers.contains(&number)).then_some(number));
        }
        self.windows(file, &numbers, (0, 0), None, listing)
    }

    /// What a file that continues the position `own` after `sent` events shares with the other positions.
    pub(super) fn relation_of_growth(
        &self,
        file: &SurveyedFile,
        (own, sent): (Number, u64),
        listing: &FileListing,
    ) -> Result<Option<Relation>, Error> {
        // The position names them, so a run that has ended among the common events can go on.
        let named = &self.catalog.get(own).position.shares_with;
        let mut shared = None::<Relation>;
        for number in named.iter().filter(|number| (1..=self.catalog.len()).contains(*number)) {
            let overlap = self.overlap(*number, file, true)?;
            let is_unresolved = overlap.moved > 0 && overlap.is_partial;
            let kinship = if is_unresolved { Kinship::Unresolved } else { Kinship::Overlapping };
            let relation = Relation { kinship, earlier: vec![*number], overlap };
            match &mut shared {
                _ if is_unresolved => return Ok(Some(relation)),
                Some(known) => known.merge(&relation),
                None => shared = Some(relation),
            }
        }
        // A log whose rows repeat would otherwise be compared with the older ones whenever it grows.
        let is_candidate = |number: &Number| {
            is_document(self.format)
                && *number != own
                && !named.contains(number)
                && (*number > own || !file.has_equal_events())
        };
        let numbers =
            (1..=self.catalog.len()).rev().take(RECENT_POSITIONS + 1).filter(is_candidate);
        let related = self.windows(file, &Vec::from_iter(numbers), (own, sent), shared, listing)?;
        Ok(related.filter(|relation| !relation.is_sent_whole()))
    }

    /// What a file shares with the earlier ones that it overlaps, beyond `shared`.
    ///
    /// An earlier file is walked only if one of its ends or probes is among the file's unknown lines, or if an erasure has
    /// taken one of its ends. The first `sent` lines were already compared with the positions before `own`.
    fn windows(
        &self,
        file: &SurveyedFile,
        numbers: &[Number],
        (own, sent): (Number, u64),
        mut shared: Option<Relation>,
        listing: &FileListing,
    ) -> Result<Option<Relation>, Error> {
        if numbers.is_empty() {
            return Ok(shared);
        }
        let is_export = is_document(self.format);
        let compared = |number: Number| if number < own { sent } else { 0 };
        let ends = self.catalog.ends(self.ledger, numbers)?;
        let probes = self.probes(if is_export { numbers } else { &[] })?;
        let matchers = Vec::from_iter(probes.iter().zip(numbers).map(|(probes, number)| {
            probes.matcher(
                file.length().events.saturating_sub(compared(*number)),
                TRIALS_MAX / numbers.len() as u64,
            )
        }));
        let mut widened_line = None;
        // For each earlier file, the lines that equal its first event, its last event, and any of its probes.
        let mut hits = vec![[None; 3]; numbers.len()];
        let mut events = Events::open(&file.snapshot, self.format, Progress::default())?;
        while let Some(event) = events.read()? {
            let line = event.after.cursor().events;
            for row in self.narrower_rows(&event.bytes).into_iter().filter(|_| line > sent) {
                let hash = private_hash(&row);
                let mut all_ends = ends.iter().flat_map(|ends| ends.first.iter().chain(&ends.last));
                if all_ends.any(|end| end.is_of(&row, hash)) {
                    widened_line = Some(line);
                }
            }
            let hash = private_hash(&event.bytes);
            for place in (0..numbers.len()).filter(|place| line > compared(numbers[*place])) {
                let [first, last, probe] = &mut hits[place];
                for (end, hit) in [(&ends[place].first, first), (&ends[place].last, last)] {
                    if end.as_ref().is_some_and(|end| end.is_of(&event.bytes, hash)) {
                        hit.get_or_insert(line);
                    }
                }
                if probe.is_none() && matchers.get(place).is_some_and(|it| it(&event.bytes, hash)) {
                    *probe = Some(line);
                }
            }
        }
        let (mut unclear, mut unresolved) = (None, Vec::new());
        let is_new = |shared: &Option<Relation>, line: u64| {
            shared.as_ref().is_none_or(|known| known.overlap.place_of(line).is_none())
        };
        for ((number, ends), [first, last, probe]) in numbers.iter().zip(&ends).zip(hits) {
            // Logs often begin alike.
            let first = first.filter(|line| *line > 1 || is_export);
            let has_erased_end = (ends.first.is_none() || ends.last.is_none()) && *number > own;
            // A row of a snapshot can return to an earlier value, so probes count only until the newest relative is found.
            let has_probe = probe.is_some() && unclear.is_none() && unresolved.is_empty();
            // An export that was held back can lie wholly inside a newer one, beyond the rows of its nearest relative.
            let modified_ns = self.catalog.get(*number).position.stamp.modified_ns;
            let is_newer = modified_ns > file.snapshot.file.stamp.modified_ns;
            let may_be_inside =
                is_export && (shared.is_none() || is_newer) && (has_erased_end || has_probe);
            if !may_be_inside && !first.into_iter().chain(last).any(|line| is_new(&shared, line)) {
                continue;
            }
            let overlap = self.overlap(*number, file, true)?;
            if overlap.start == FileStart::Level && self.is_new_log(file, &overlap, listing) {
                continue;
            }
            let Some(kinship) = self.kinship(file, &overlap)? else { continue };
            let relation = Relation { kinship, earlier: vec![*number], overlap };
            match (kinship, &mut shared) {
                (Kinship::Overlapping, Some(known)) => known.merge(&relation),
                (Kinship::Overlapping, None) => shared = Some(relation),
                (Kinship::Unresolved, _) => unresolved.push(relation),
                _ => unclear = unclear.or(Some(relation)),
            }
        }
        if let Some(line) = widened_line.filter(|line| is_new(&shared, *line)) {
            let rule = format!(
                "its row {line} was sent with fewer columns, so the new rows cannot be determined"
            );
            return Err(Error::unfit(rule, ROW_KEY_HINT));
        }
        let would_double = |Relation { overlap, .. }: &Relation| {
            (sent + 1..=overlap.end())
                .any(|line| overlap.place_of(line).is_some() && is_new(&shared, line))
        };
        // A snapshot is sent whole, whatever it has in common with older exports.
        let is_snapshot = |relation: &Relation| relation.overlap.is_aligned && shared.is_none();
        let unresolved = unresolved
            .into_iter()
            .find(would_double)
            .filter(|_| !unclear.as_ref().is_some_and(is_snapshot));
        Ok(unresolved.or(shared).or(unclear))
    }

    /// As [`Walker::as_window`], but an export whose rows are all different is matched exactly or held back.
    fn kinship(&self, file: &SurveyedFile, overlap: &Overlap) -> Result<Option<Kinship>, Error> {
        let kinship = self.as_window(file, overlap)?;
        let is_window = kinship == Some(Kinship::Overlapping);
        // A snapshot of a table is a record of its own, and a few common rows may be a coincidence.
        let may_be_sent_whole = overlap.is_aligned || overlap.equal < COMMON_ROWS_MIN;
        Ok(match overlap.moved {
            _ if !is_document(self.format) || file.has_equal_events() => kinship,
            _ if !is_window && may_be_sent_whole => kinship,
            0 if is_window => kinship,
            1.. if !overlap.is_partial => Some(Kinship::Overlapping),
            _ => Some(Kinship::Unresolved),
        })
    }

    /// Whether rotation has begun this log, so that it shares lines with an earlier one only as errors share a stack trace.
    fn is_new_log(&self, file: &SurveyedFile, overlap: &Overlap, listing: &FileListing) -> bool {
        let has_all_events = overlap.removed + overlap.removed_after == 0;
        // A line in the place of an erased event proves nothing.
        let may_be_edited =
            !overlap.is_uncompared(1) && (overlap.place_of(1).is_some() || has_all_events);
        !is_document(self.format)
            && !may_be_edited
            && self.catalog.is_successor(&file.snapshot.file, listing)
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
        // A short table has few rows in common even with its own next export. Taken for a new one, it would bring erased rows back.
        let may_have_erased_rows = (overlap.uncompared > 0 || overlap.may_renew_erased)
            && overlap.equal >= overlap.changed.max(1);
        let unclear_if = |is_related: bool| (is_table && is_related).then_some(Kinship::Unclear);
        // Two files that begin alike and then differ are two records, each of which is kept whole.
        let differences = if is_table { overlap.replaced } else { overlap.changed };
        if is_level && differences > 0 || overlap.parts() || overlap.equal <= overlap.late {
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
        if is_table && !file.has_equal_events() {
            return Ok(Some(Kinship::Overlapping));
        }
        let mut common = HashSet::new();
        let mut events = Events::open(&file.snapshot, self.format, Progress::default())?;
        while let Some(event) = events.read()? {
            common.extend(
                overlap.place_of(event.after.cursor().events).map(|_| private_hash(&event.bytes)),
            );
            if common.len() as u64 > SHARED_EVENTS_MAX {
                return Ok(Some(Kinship::Overlapping));
            }
        }
        Ok(unclear_if(true))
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
            let FileLength { events, bytes } = file.length();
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
        if is_document(self.format) {
            return Ok(None);
        }
        for number in similar.into_iter().chain(self.with_erased_start(file, listing)?) {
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
        let events = |number: &Number| self.catalog.get(*number).position.cursor.events;
        // The search costs a receipt for each position, so a small file gets a short one.
        let most = file.length().events.clamp(SEARCHED_POSITIONS_MIN, RECEIPTS_MAX as u64) as usize;
        // A file is cleaned after an erasure, so its log was sent before the file was listed.
        let newest = (1..=listing.earlier_positions.min(self.catalog.len())).rev().take(most);
        let mut numbers = Vec::from_iter(newest.filter(|number| events(number) > 1));
        if !numbers.is_empty() {
            let firsts =
                self.catalog.commitments(self.ledger, &numbers, |position| position.first_index)?;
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
        let mut samples = self.sample(&[number], RECEIPTS_MAX as u64, |_| true)?.remove(0);
        samples.truncate(EARLY_SAMPLES);
        let mut events = Events::open(&file.snapshot, self.format, Progress::default())?;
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
                    return walk.finish(self.ledger);
                }
            }
        }
        self.offer_all(&mut walk, &mut places)?;
        let mut overlap = walk.finish(self.ledger)?;
        // An export that has its newest row first may have lost the erased one, and got another.
        if is_document(self.format) && overlap.begins_uncompared() {
            overlap.may_renew_erased |=
                file.first_length != self.catalog.get(number).position.first_length;
        }
        Ok(overlap)
    }

    fn offer_all(&self, walk: &mut Walk<'_>, places: &mut Vec<Span>) -> Result<(), Error> {
        let stored = StoredEvent::fetch(self.ledger, &std::mem::take(places))?;
        stored.iter().try_for_each(|stored| walk.offer(stored))
    }
}
