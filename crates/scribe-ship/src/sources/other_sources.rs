//! A mistyped name makes a new source, which would send all files again. So a new source looks at the others first.

use super::error::Error;
use super::files::listing::{FileListing, shown};
use super::files::reading::{Events, Progress};
use super::files::snapshot::Snapshot;
use super::ledger::{RowComparer, RowCounts};
use super::logs::catalog::Catalog;
use super::logs::compare::{Comparer, SHARED_EVENTS_MAX};
use super::position::Header;
use super::row_keys::{KnownKeys, key_of};
use super::settings::{Depth, Settings};
use super::source::Source;

impl Source<'_> {
    /// # Errors
    /// This source is new, and another one has sent one of its files to the same stream.
    pub(super) fn expect_no_other_sender(&mut self) -> Result<(), Error> {
        if !self.catalog.is_new() {
            return Ok(());
        }
        let listing = self.list();
        self.ask_others(|other| match self.file_sent_by(other, &listing)? {
            Some(file) => Ok(Some(format!(
                "a file is sent once, found that the source {} has sent {file}",
                other.name
            ))),
            None => Ok(None),
        })
    }

    /// Looks for the rows of these files in the other sources of the same stream and row key. Two shops can have the same IDs.
    ///
    /// # Errors
    /// A row equals a stored one, or cannot be compared with a stored row of its key.
    pub(super) fn expect_no_keys_of_others(&self, listing: &FileListing) -> Result<(), Error> {
        if !self.has_row_key() || self.is_from_end {
            return Ok(());
        }
        self.ask_others(|other| {
            let (name, mut keys) = (&other.name, KnownKeys::default());
            keys.load(self.ledger, other)?;
            Ok(match self.compare_rows(&keys, listing) {
                Ok(RowCounts { equal: 1.., .. }) => {
                    Some(format!("a row is sent once, found that the source {name} has sent rows of these files"))
                }
                // The rows are erased, or this token may not fetch their receipts.
                Ok(RowCounts { uncompared: 1.., .. }) | Err(Error::Refused { .. }) => Some(format!(
                    "some rows cannot be compared, and may be erased ones: the source {name} has sent rows with their keys"
                )),
                counts => counts.map(|_| None)?,
            })
        })
    }

    /// `duplicate_of` returns the beginning of an error if that source has sent the same events.
    fn ask_others(
        &self,
        duplicate_of: impl Fn(&Header) -> Result<Option<String>, Error>,
    ) -> Result<(), Error> {
        let Header { name: own, stream, .. } = self.header();
        for name in self.ledger.source_names()?.into_iter().filter(|name| name != own) {
            match duplicate_of(&Header { name: name.clone(), ..self.header().clone() }) {
                Ok(Some(found)) => {
                    return Err(Error::refused(
                        format!("{found} to {stream}, and {own} is a new source"),
                        match self.has_row_key() {
                            // With --from-end, the new rows of this export would never be sent.
                            true => format!(
                                "use --source {name}; send another table to a separate stream"
                            ),
                            false => format!(
                                "use --source {name}; or continue under the new name with --from-end"
                            ),
                        },
                    ));
                }
                // That source has another stream, splitting or row key, or this token may not look at it.
                Ok(None) | Err(Error::Refused { .. }) => {}
                Err(Error::Ledger(error))
                    if error.code() == Some(scribe_client::ErrorCode::Forbidden) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Compares the rows that have one of these keys with the stored ones, until one is equal.
    fn compare_rows(&self, keys: &KnownKeys, listing: &FileListing) -> Result<RowCounts, Error> {
        let mut comparer = RowComparer::new(self.ledger);
        for listed in listing.files.iter().filter(|_| !keys.is_empty()) {
            let mut compare = || {
                let snapshot = Snapshot::take(listed)?;
                let mut events = Events::open(&snapshot, self.format(), Progress::default())?;
                while let Some(row) = events.read()?.filter(|_| comparer.counts.equal == 0) {
                    let key = key_of(&row.bytes, &self.format().row_key);
                    for place in key.into_iter().flat_map(|key| keys.places_of(key)) {
                        comparer.add(row.bytes.clone(), place)?;
                    }
                }
                Ok(())
            };
            match compare() {
                // The pass reports this file.
                Ok(()) | Err(Error::File(_)) => {}
                Err(error) => return Err(error),
            }
        }
        comparer.finish()
    }

    /// The name of a file that has the inode or name, and the last events of one of that source's positions.
    fn file_sent_by(
        &self,
        header: &Header,
        listing: &FileListing,
    ) -> Result<Option<String>, Error> {
        let settings =
            Settings::new(header.clone(), self.format().clone(), self.catalog.settings().kind());
        let mut catalog = Catalog::new(self.ledger, settings);
        catalog.load()?;
        for listed in &listing.files {
            // Machines that are made from one image have the same inodes, and all have the same names.
            let own = catalog.of_file(listed).map(|number| (number, 0));
            let copy = || catalog.of_same_name(listed).map(|number| (number, SHARED_EVENTS_MAX));
            let Some((number, by_chance)) = own.or_else(copy) else { continue };
            // The positions of a source with a row key do not name the entries of their rows.
            if by_chance == 0 && self.has_row_key() {
                return Ok(Some(shown(&listed.path)));
            }
            let compare = || {
                let file = &self.survey(Snapshot::take(listed)?, Depth::Known)?;
                Comparer::new(&catalog, number, file).last_events()
            };
            let found = match compare() {
                // The other files may still tell. The first pass reports this one.
                Err(Error::File(_) | Error::FileChanged) => continue,
                found => found?,
            };
            if found.agrees() && !found.is_shorter && found.equal + found.erased > by_chance {
                return Ok(Some(shown(&listed.path)));
            }
        }
        Ok(None)
    }
}
