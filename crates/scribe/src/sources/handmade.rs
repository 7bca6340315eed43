//! Files that a person has made from a log: an extract, joined logs, or a rotated log that `jq` has rewritten.
//!
//! Their bytes may match no event, and they may have erased lines. So names and times decide: rotation makes a file of
//! older lines, and gives it a number or a date.

use super::error::{Error, FileProblem, ProblemKind};
use super::ledger::{History, Order};
use super::listing::{FileId, FileListing, ListedFile, is_in_place, shown};
use super::position::{Number, State};
use super::reading::is_document;
use super::source::Source;
use crate::events::compressed_files::ENDINGS;

/// Whether a name is a log's with a word after it, as `audit.log.all`. `app-error.log` is no form of `app`.
fn adds_word(log: &str, name: &str) -> bool {
    let suffix = &name[log.len()..];
    let has_extension = log.rsplit('/').next().is_some_and(|name| name.contains('.'));
    let mut words = suffix.split(|letter: char| !letter.is_alphabetic());
    (has_extension || suffix.starts_with('.'))
        && words.any(|word| word.len() > 1 && word != "log" && !ENDINGS.contains(&word))
}

impl Source<'_> {
    /// The position of the log after which this file is named, if no rotation can have made it.
    ///
    /// `is_known` says that the file begins with the events of a position, as a rotated file from a backup does.
    pub(super) fn log_of_handmade(
        &self,
        file: &ListedFile,
        is_known: bool,
        listing: &FileListing,
    ) -> Result<Option<Number>, Error> {
        if is_document(&self.format) {
            return Ok(None);
        }
        for log in file.earlier_names() {
            let is_followed = |number: &Number| {
                *number <= listing.earlier_positions && self.catalog.has_its_file(*number, listing)
            };
            let Some(number) = self.catalog.of_path(&log).filter(is_followed) else { continue };
            let position = &self.catalog.get(number).position;
            let has_word = adds_word(&log, &file.name());
            if !has_word && (is_known || position.state != State::Open || !is_in_place(position)) {
                continue;
            }
            let began_ns = self.first_seen_ns(number)?;
            let earlier = || self.catalog.all().take(number - 1).map(|(_, known)| &known.position);
            // Some loggers never rename a file: `audit.log.1` is then the successor of `audit.log`.
            let is_renamed_by_rotation = || {
                earlier().any(|old| old.file.starts_with(&log) && old.stamp.modified_ns <= began_ns)
            };
            // A process may still write to a file that was rotated unseen.
            let is_fresh = file.stamp.born_ns.is_none_or(|born| born > began_ns)
                || earlier().any(|old| FileId::of(old) == file.id());
            if file.stamp.modified_ns > began_ns
                && is_fresh
                && (has_word || is_renamed_by_rotation())
            {
                return Ok(Some(number));
            }
        }
        Ok(None)
    }

    /// The refusal of a file for which [`Source::log_of_handmade`] has found this position.
    pub(super) fn handmade_from(&self, number: Number) -> Error {
        let log = shown(self.catalog.get(number).position.file.as_ref());
        Error::File(FileProblem::new(
            ProblemKind::Unfit,
            format!(
                "it is named after {log}, but no rotation has made it, so it may have lines that were sent or erased"
            ),
            "move it away. If it is an older log that was never sent, give it its time with `touch -d`; another log needs another name",
        ))
    }

    /// When the position's file was last changed before its first events were sent.
    fn first_seen_ns(&self, number: Number) -> Result<i64, Error> {
        let (key, versions) =
            (self.header.position_key(number), 0..self.catalog.get(number).index + 1);
        let mut history = History::new(self.ledger, &key, versions, Order::OldestFirst);
        let first = history.read()?.ok_or(Error::Outdated)?;
        Ok(self
            .header
            .decode_position(&key, first.index, first.value.as_deref())?
            .stamp
            .modified_ns)
    }
}
