//! Files that a person has made from a log: an extract, joined logs, or a rotated log that `jq` has rewritten.
//!
//! Their bytes may match no event, and they may have erased lines. So names and times decide: rotation makes a file of
//! older lines, and gives it a number or a date. Files that are written within one tick of the clock have equal times,
//! which do not tell which file is older. The events decide in that case.

use std::cmp::Ordering;

use scribe_events::compressed_files::ENDINGS;

use super::catalog::Catalog;
use crate::sources::error::{Error, FileProblem, ProblemKind};
use crate::sources::files::listing::{FileId, FileListing, is_in_place};
use crate::sources::files::survey::SurveyedFile;
use crate::sources::ledger::{History, Order};
use crate::sources::position::{Number, State};
use crate::sources::settings::splitting::is_document;

const HINT: &str = "move it away. If it is an older log that was never sent, give it its time with `touch -d`; another log needs another name";

/// Whether a name is a log's with a word after it, as `audit.log.all`. `app-error.log` is no form of `app`.
fn adds_word(log: &str, name: &str) -> bool {
    let suffix = &name[log.len()..];
    let has_extension = log.rsplit('/').next().is_some_and(|name| name.contains('.'));
    let mut words = suffix.split(|letter: char| !letter.is_alphabetic());
    (has_extension || suffix.starts_with('.'))
        && words.any(|word| word.len() > 1 && word != "log" && !ENDINGS.contains(&word))
}

impl Catalog<'_> {
    /// Refuses a file that is named after a log, if no rotation can have made it.
    ///
    /// `is_known` says that the file begins with the events of a position, as a rotated file from a backup does.
    pub(crate) fn expect_not_handmade(
        &self,
        surveyed: &SurveyedFile,
        is_known: bool,
        listing: &FileListing,
    ) -> Result<(), Error> {
        if is_document(self.settings.format()) {
            return Ok(());
        }
        let file = &surveyed.snapshot.file;
        for log in file.earlier_names() {
            let is_followed = |number: &Number| {
                *number <= listing.earlier_positions && self.has_its_file(*number, listing)
            };
            let Some(number) = self.of_path(&log).filter(is_followed) else { continue };
            let position = &self.get(number).position;
            let has_word = adds_word(&log, &file.name());
            if !has_word && (is_known || position.state != State::Open || !is_in_place(position)) {
                continue;
            }
            let began_ns = self.first_seen_ns(number)?;
            let earlier = || self.all().take(number - 1).map(|(_, known)| &known.position);
            // Some loggers never rename a file: `audit.log.1` is then the successor of `audit.log`.
            let is_renamed_by_rotation = || {
                earlier().any(|old| old.file.starts_with(&log) && old.stamp.modified_ns <= began_ns)
            };
            // A process may still write to a file that was rotated unseen.
            let is_rewritten = earlier().any(|old| FileId::of(old) == file.id());
            let born_ns = file.stamp.born_ns.filter(|_| !is_rewritten).unwrap_or(i64::MAX);
            let is_handmade = match born_ns.min(file.stamp.modified_ns).cmp(&began_ns) {
                Ordering::Less => false,
                // Rotation explains a numbered file that ends in the tick in which the log begins.
                Ordering::Equal => has_word && self.may_repeat_events_of(&log, surveyed)?,
                Ordering::Greater => has_word || is_renamed_by_rotation(),
            };
            if is_handmade {
                let rule = format!(
                    "it is named after {}, but no rotation has made it, so it may have lines that were sent or erased",
                    self.name_of(number)
                );
                return Err(Error::File(FileProblem::new(ProblemKind::Derived, rule, HINT)));
            }
        }
        Ok(())
    }

    /// Whether the file contains an event of this log or its rotated files, or an erasure makes that impossible to tell.
    fn may_repeat_events_of(&self, log: &str, file: &SurveyedFile) -> Result<bool, Error> {
        for (number, _) in self.all().filter(|(_, it)| it.position.file.starts_with(log)) {
            let overlap = self.overlap(number, file, true)?;
            if overlap.equal > 0 || overlap.has_erased {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// When the position's file was last changed before its first events were sent.
    fn first_seen_ns(&self, number: Number) -> Result<i64, Error> {
        let (key, versions) =
            (self.settings.header().position_key(number), self.indexes_of(number));
        let mut history = History::new(self.ledger, &key, versions, Order::OldestFirst);
        let (_, first) = history.read_position(self.settings.header())?.ok_or(Error::Outdated)?;
        Ok(first.stamp.modified_ns)
    }
}
