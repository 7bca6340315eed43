//! What is done with one file. The run, `--dry-run` and `--check` all ask [`Source::decide`], which writes nothing.

use super::edits::Relation;
use super::error::{Error, FileProblem};
use super::listing::FileListing;
use super::position::Number;
use super::reading::is_document;
use super::repeats::RowNumbers;
use super::source::{Identity, Source};
use super::survey::SurveyedFile;

pub(super) enum Action {
    /// Send the events after those of the file's position, except for those that it shares with other files.
    Send,
    /// Leave the file alone, because it has only events of this position.
    Copy(Number),
    /// The file has no complete event yet.
    Wait,
    /// Send nothing of the file until a person acts.
    Hold(FileProblem),
}

pub(super) struct Decision {
    pub(super) action: Action,
    /// What the file's unsent events have in common with other files.
    pub(super) relation: Option<Relation>,
    pub(super) numbers: RowNumbers,
    /// Doubts about the file's row keys, each as the rest of a sentence about the file.
    pub(super) warnings: Vec<String>,
}

impl From<Action> for Decision {
    fn from(action: Action) -> Decision {
        Decision { action, relation: None, numbers: RowNumbers::default(), warnings: Vec::new() }
    }
}

/// A problem of the file holds it back. Any other error ends the pass.
fn or_hold<T: From<Action>>(chosen: Result<T, Error>) -> Result<T, Error> {
    match chosen {
        Err(Error::File(problem)) => Ok(Action::Hold(problem).into()),
        chosen => chosen,
    }
}

impl Source<'_> {
    pub(super) fn decide(
        &self,
        file: &SurveyedFile,
        identity: &Identity,
        listing: &FileListing,
    ) -> Result<Decision, Error> {
        let is_new = matches!(identity, Identity::New(_));
        if let Some(objection) = file.objection().filter(|_| is_new || self.has_row_key()) {
            return Ok(Action::Hold(objection.clone()).into());
        }
        if is_new && file.length().events == 0 {
            return Ok(Action::Wait.into());
        }
        or_hold(match self.has_row_key() {
            true => self.decide_by_keys(file),
            false => self.decide_by_events(file, identity, listing),
        })
    }

    fn decide_by_keys(&self, file: &SurveyedFile) -> Result<Decision, Error> {
        let whole = file.whole.as_ref().ok_or(Error::FileChanged)?;
        let mut numbers = self.number_repeats(file, whole)?;
        // Rounding makes keys repeat, and `--keep-repeats` would be the wrong advice for that.
        let rounded = self.check_rounded_keys(&whole.keys, &numbers)?;
        if let Some(objection) = self.objection_to_repeats(file) {
            return Err(Error::File(objection));
        }
        let respelled = self.check_respelled_keys(file, &whole.keys)?;
        let warnings = [numbers.warning.take(), rounded, respelled].into_iter().flatten().collect();
        Ok(Decision { numbers, warnings, ..Action::Send.into() })
    }

    fn decide_by_events(
        &self,
        file: &SurveyedFile,
        identity: &Identity,
        listing: &FileListing,
    ) -> Result<Decision, Error> {
        let continued = identity.continuation();
        // A known log is not read before it is sent, so its length is unknown.
        let has_more = file.whole.is_none()
            || continued.is_none_or(|(_, sent)| file.length().bytes > sent.cursor().bytes);
        let relation = match *identity {
            Identity::Known(number, compared)
                if compared.is_shorter
                    || !has_more && self.catalog.has_its_file(number, listing) =>
            {
                return Ok(Action::Copy(number).into());
            }
            _ if !has_more || self.is_from_end => return Ok(Action::Send.into()),
            Identity::New(similar) => {
                self.walker().relation(file, similar.map(|it| it.0), listing)?
            }
            _ => {
                let (own, sent) = continued.unwrap_or_default();
                self.walker().relation_of_growth(file, (own, sent.cursor().events), listing)?
            }
        };
        let action = or_hold(self.action_for(file, identity, relation.as_ref(), listing))?;
        Ok(Decision { relation, ..action.into() })
    }

    fn action_for(
        &self,
        file: &SurveyedFile,
        identity: &Identity,
        relation: Option<&Relation>,
        listing: &FileListing,
    ) -> Result<Action, Error> {
        let is_continued = identity.continuation().is_some();
        if !matches!(identity, Identity::Own(..))
            && relation.is_none_or(|relation| !relation.covers(file))
            && let Some(log) = self.log_of_handmade(file, is_continued, listing)?
        {
            return Err(self.handmade_from(log));
        }
        let Some(relation) = relation else { return Ok(Action::Send) };
        let (earlier, is_export) = (relation.earlier[0], is_document(&self.format));
        relation.expect_sendable(&self.name_of(earlier), is_export)?;
        // A cleaned log may still be being written. With a position, its next lines would count as new.
        let is_copy = relation.is_only_cleaned()
            && !is_export
            && (self.catalog.has_its_file(earlier, listing) || relation.overlap.removed_after > 0);
        Ok(if is_copy { Action::Copy(earlier) } else { Action::Send })
    }
}
