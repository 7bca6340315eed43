//! What is done with one file. The run, `--dry-run` and `--check` all ask [`Source::decide`], which writes nothing.

use super::edits::Relation;
use super::error::{Error, FileProblem};
use super::listing::FileListing;
use super::position::Number;
use super::reading::is_document;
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
}

impl Source<'_> {
    pub(super) fn decide(
        &self,
        file: &SurveyedFile,
        identity: &Identity,
        listing: &FileListing,
    ) -> Result<Decision, Error> {
        let mut relation = None;
        let action = match self.choose_action(file, identity, listing, &mut relation) {
            Err(Error::File(problem)) => Action::Hold(problem),
            action => action?,
        };
        Ok(Decision { action, relation })
    }

    fn choose_action(
        &self,
        file: &SurveyedFile,
        identity: &Identity,
        listing: &FileListing,
        found: &mut Option<Relation>,
    ) -> Result<Action, Error> {
        let continued = identity.continuation();
        // A known log is not read before it is sent, so its length is unknown.
        let has_more = file.whole.is_none()
            || continued.is_none_or(|(_, sent)| file.length().1 > sent.cursor().bytes);
        if let Some(objection) =
            file.objection().filter(|_| continued.is_none() || self.has_row_key())
        {
            return Ok(Action::Hold(objection.clone()));
        }
        *found = match *identity {
            Identity::Known(number, compared)
                if compared.is_shorter
                    || !has_more && self.catalog.has_its_file(number, listing) =>
            {
                return Ok(Action::Copy(number));
            }
            Identity::New(_) if file.length().0 == 0 => return Ok(Action::Wait),
            _ if !has_more || self.has_row_key() || self.is_from_end => return Ok(Action::Send),
            Identity::New(similar) => {
                self.walker().relation(file, similar.map(|it| it.0), listing)?
            }
            _ => {
                let (own, sent) = continued.unwrap_or_default();
                self.walker().relation_of_growth(file, (own, sent.cursor().events), listing)?
            }
        };
        if !matches!(identity, Identity::Own(..))
            && found.as_ref().is_none_or(|relation| !relation.covers(file))
            && let Some(log) = self.log_of_handmade(file, continued.is_some(), listing)?
        {
            return Err(self.handmade_from(log));
        }
        let Some(relation) = found else { return Ok(Action::Send) };
        let (earlier, is_export) = (relation.earlier[0], is_document(&self.format));
        relation.expect_sendable(&self.name_of(earlier), is_export)?;
        // A cleaned log may still be being written. With a position, its next lines would count as new.
        let is_copy = relation.is_only_cleaned()
            && !is_export
            && (self.catalog.has_its_file(earlier, listing) || relation.overlap.removed_after > 0);
        Ok(if is_copy { Action::Copy(earlier) } else { Action::Send })
    }
}
