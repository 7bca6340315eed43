//! Gives a row key to a source that has sent rows without one.
//!
//! The keys of the earlier rows come from three places, the most reliable first: unchanged files, which still have the
//! erased rows; the stream, if the token may read it; and files that begin with the rows of a position.

use std::collections::{HashMap, HashSet};

use scribe_client::ErrorCode;
use scribe_convert::shell_word;

use super::commit::batches::Committer;
use super::error::Error;
use super::files::listing::{FileListing, shown};
use super::files::reading::{Events, Progress};
use super::files::snapshot::Snapshot;
use super::files::survey::SurveyedFile;
use super::ledger::{History, Order};
use super::logs::identity::Identity;
use super::notice::Notice;
use super::position::{Batch, Number, Span};
use super::row_keys::{KeyHash, KeylessRows, KnownKeys, key_of, numbered};
use super::settings::Depth;
use super::source::Source;

/// The earlier rows whose keys are found so far.
#[derive(Default)]
struct EarlierRows {
    names: Vec<String>,
    keys: KnownKeys,
    /// Each occurrence of each key.
    rows: Vec<(KeyHash, Span)>,
    /// The position and number of each row that `--from-end` has skipped, and 0 and the first entry of each other row.
    found: HashSet<(Number, u64)>,
    /// How often each key is stored, if more than once.
    counts: HashMap<KeyHash, usize>,
    repeated: u64,
}

impl EarlierRows {
    /// `origin` is the position and number of the row, which identify it if it has no entry.
    fn add(&mut self, row: &[u8], place: Span, origin: (Number, u64)) {
        let Some(key) = key_of(row, &self.names) else { return };
        let entry = place.indexes().next();
        if !self.found.insert(entry.map_or(origin, |index| (0, index))) {
            return;
        }
        if self.keys.insert(key, place) {
            self.rows.push((key, place));
        } else {
            self.repeated += 1;
            let number = self.counts.entry(key).and_modify(|count| *count += 1).or_insert(2);
            let repeat = numbered(key, *number);
            self.keys.insert(repeat, place);
            self.rows.push((repeat, place));
        }
    }
}

impl Source<'_> {
    /// Whether the source has a row key now, and rows whose keys are not recorded yet.
    pub(super) fn has_keyless_rows(&self) -> bool {
        self.has_row_key()
            && self.keys.complete_at.is_none()
            && self.catalog.all().any(|(_, known)| known.position.cursor.events > 0)
    }

    /// # Errors
    /// The key does not fit each listed file, or no file has rows. The key is permanent, so a wrong one must not be recorded.
    pub(super) fn expect_fitting_key(&self, listing: &FileListing) -> Result<(), Error> {
        let refusal = |cause: &str| {
            Error::refused(
                format!("cannot add --row-key to this source: {cause}; nothing was written"),
                "check the field names; if they are right, move that file away",
            )
        };
        let mut rows = 0;
        for listed in &listing.files {
            let file = match Snapshot::take(listed).and_then(|it| self.survey(it, Depth::Whole)) {
                Err(Error::File(_)) => continue,
                file => file?,
            };
            if let Some(problem) = file.objection() {
                return Err(refusal(&format!("{}: {}", shown(&listed.path), problem.rule)));
            }
            rows += file.length().events;
        }
        if rows == 0 { Err(refusal("no file has a complete row")) } else { Ok(()) }
    }

    /// Finds the keys of the keyless rows, and adds them to those in memory. Returns them for [`Source::record_keys`].
    pub(super) fn find_earlier_keys(
        &mut self,
        listing: &FileListing,
    ) -> Result<Vec<(KeyHash, Span)>, Error> {
        // The files are matched with their positions in the way that they were sent: without the key.
        let keyless = self.catalog.settings().without_row_key();
        let keyed = self.catalog.replace_settings(keyless);
        let names = keyed.format().row_key.clone();
        let mut earlier = EarlierRows { names, ..EarlierRows::default() };
        let searched = self.search_earlier_rows(listing, &mut earlier);
        self.catalog.replace_settings(keyed);
        let unknown = searched?.saturating_sub(earlier.found.len() as u64);
        earlier.keys.newest = self.keys.newest;
        self.keys = earlier.keys;
        self.keys.keyless_rows = Some(KeylessRows { unknown, repeated: earlier.repeated });
        Ok(earlier.rows)
    }

    /// Stores what [`Source::find_earlier_keys`] has found, and reports it.
    pub(super) fn record_keys(&mut self, rows: &[(KeyHash, Span)]) -> Result<(), Error> {
        self.keys.expect_capacity_for(0)?;
        Committer::commit_keys(self, rows)?;
        let KeylessRows { unknown, repeated } = self.keys.keyless_rows.unwrap_or_default();
        self.status.report(Notice::RowKeyAdded { found: rows.len() as u64 - repeated, unknown });
        Ok(())
    }

    /// Returns the number of rows that the source has sent or skipped.
    fn search_earlier_rows(
        &mut self,
        listing: &FileListing,
        earlier: &mut EarlierRows,
    ) -> Result<u64, Error> {
        let (unchanged, others): (Vec<_>, Vec<_>) =
            listing.files.iter().partition(|file| self.complete_position(file).is_some());
        let search = |source: &mut Self, files: Vec<_>, earlier: &mut EarlierRows| {
            files.into_iter().try_for_each(|listed| {
                let file = Snapshot::take(listed).and_then(|it| source.survey(it, Depth::Whole));
                match file.and_then(|file| source.search_file(&file, listing, earlier)) {
                    Err(Error::File(_)) => Ok(()),
                    searched => searched,
                }
            })
        };
        search(self, unchanged, earlier)?;
        let (mut rows, mut may_read) = (0, true);
        for number in 1..=self.catalog.len() {
            let mut spans = self.catalog.spans(number);
            while let Some((span, is_own)) = spans.read()? {
                rows += if is_own { span.batch.events() } else { 0 };
                may_read = may_read && (!is_own || self.search_stream(span, earlier)?);
            }
        }
        search(self, others, earlier)?;
        if !may_read && rows > earlier.found.len() as u64 {
            let stream = &self.header().stream;
            return Err(Error::refused(
                format!(
                    "cannot add --row-key to this source: some of its rows are in no file, and this token may not read {stream}; nothing was written"
                ),
                format!(
                    "add --read {} to this principal with `scribe access change`",
                    shell_word(stream)
                ),
            ));
        }
        Ok(rows)
    }

    fn search_file(
        &mut self,
        file: &SurveyedFile,
        listing: &FileListing,
        earlier: &mut EarlierRows,
    ) -> Result<(), Error> {
        let listed = &file.snapshot.file;
        let identity = match self.complete_position(listed) {
            Some(number) => {
                Identity::Own(number, Progress::at(self.catalog.get(number).position.cursor))
            }
            None if self.is_from_end => return Ok(()),
            None => self.catalog.identify(file, listing)?,
        };
        let Some((number, sent)) = identity.continuation() else { return Ok(()) };
        let mut events = Events::open(&file.snapshot, self.format(), Progress::default())?;
        for (row, place) in self.catalog.places(number, sent.cursor().events)? {
            let Some(event) = events.read()? else { break };
            earlier.add(&event.bytes, place, (number, row));
        }
        Ok(())
    }

    /// Reads the rows of a span from the stream, unless all are found. Returns `false` if the token may not read it.
    fn search_stream(&self, span: Span, earlier: &mut EarlierRows) -> Result<bool, Error> {
        if span
            .places()
            .flat_map(|place| place.indexes().next())
            .all(|index| earlier.found.contains(&(0, index)))
        {
            return Ok(true);
        }
        // The rows' transaction can go on with other files, and the newest position ends one.
        let indexes = span.index..self.catalog.newest_index().map_or(0, |index| index + 1);
        let mut history =
            History::new(self.ledger, &self.header().stream, indexes, Order::OldestFirst);
        let mut pieces = Vec::new();
        loop {
            match history.read() {
                Ok(Some(version)) if !span.indexes().contains(&version.index) => break,
                Ok(Some(version)) if span.batch.events() == 1 => {
                    pieces.extend(version.value.unwrap_or_default())
                }
                Ok(Some(version)) => {
                    let place = Span { index: version.index, batch: Batch::Events(1) };
                    earlier.add(&version.value.unwrap_or_default(), place, (0, 0));
                }
                Ok(None) => break,
                Err(Error::Ledger(error)) if error.code() == Some(ErrorCode::Forbidden) => {
                    return Ok(false);
                }
                Err(error) => return Err(error),
            }
        }
        earlier.add(&pieces, span, (0, 0));
        Ok(true)
    }
}
