//! What `--kind` adds to a source: a row key where the flags name none, and objections to files of other logs.

use scribe_convert::{rows, shell_word};
use scribe_events::input::InputFormat;
use scribe_events::reader::Layout;
use scribe_events::vendor::{Inspection, Vendor as _};

use super::format::SourceSettings;
use crate::kinds::{Kind, Mismatch};
use crate::sources::error::{Error, FileProblem, ProblemKind};
use crate::sources::files::listing::ListedFile;
use crate::sources::files::reading::{Events, Progress, has_table_name, is_document};
use crate::sources::files::survey::SurveyedFile;
use crate::sources::source::Source;

fn has_name_with(file: &ListedFile, part: &str) -> bool {
    file.path.file_name().is_some_and(|name| name.to_string_lossy().contains(part))
}

impl<'a> Source<'a> {
    /// The same source for the files of this kind. Call it before [`Source::with_settled_format`].
    #[must_use]
    pub fn with_kind(mut self, kind: Option<&'static Kind>) -> Source<'a> {
        self.kind = kind;
        self.format.vendor = kind.map(|kind| kind as _);
        self.header.log_kind = kind.map(|kind| kind.name.to_owned());
        self
    }

    /// The same source with the kind that its first position has, if any.
    ///
    /// # Errors
    /// `--kind` names another one, or this program does not know the recorded one.
    pub(crate) fn with_recorded_kind(mut self) -> Result<Source<'a>, Error> {
        let first = SourceSettings::in_first_of(self.ledger, &[self.header.position_key(1)])?;
        let Some(SourceSettings { log_kind, .. }) = first else { return Ok(self) };
        let Some(name) = log_kind else {
            self.has_unrecorded_kind = self.kind.is_some();
            return Ok(self);
        };
        let (source, shown) = (&self.header.name, scribe_proof::readable::line(&name));
        let rule = format!("the source {source} reads its files with `--kind {shown}`");
        match (Kind::named(&name), self.kind) {
            (Err(_), _) => Err(Error::refused(
                format!("{rule}, which this program does not know"),
                scribe_client::NEWER_HINT,
            )),
            (Ok(recorded), Some(named)) if named.name != recorded.name => Err(Error::refused(
                format!("{rule}, and cannot change to `--kind {}`", named.name),
                "files of another kind need a separate --source, and a separate stream",
            )),
            (Ok(recorded), _) => Ok(self.with_kind(Some(recorded))),
        }
    }

    /// Chooses the row key. A source keeps its own, and a new one follows the other sources of its stream.
    /// Returns `false` if the user must choose, because the source has sent downloads without a key.
    pub(crate) fn take_row_key_of_kind(
        &mut self,
        kind: &Kind,
        recorded: Option<&SourceSettings>,
    ) -> Result<bool, Error> {
        let earlier = match recorded {
            Some(own) => vec![own.row_key.clone()],
            None => Vec::from_iter(
                SourceSettings::of_stream(self.ledger, &self.header)?
                    .into_iter()
                    .map(|(_, other)| other.row_key),
            ),
        };
        if let Some(row_key) = earlier.iter().find(|row_key| !row_key.is_empty()) {
            self.format.row_key.clone_from(row_key);
        } else if !is_document(&self.format) || kind.row_key.is_empty() {
            // A growing log is recognized by its lines.
        } else if let Some(part) = kind.delivered_name
            && (!earlier.is_empty() || self.list().files.iter().all(|it| has_name_with(it, part)))
        {
            self.required_name = Some(part);
        } else if recorded.is_some() {
            return Ok(false);
        } else {
            self.format.row_key = kind.row_key.iter().map(|name| (*name).to_owned()).collect();
        }
        Ok(true)
    }

    /// Why a file must not be sent as a new one of this kind. The reader has already checked each event of a document.
    pub(crate) fn objection_of_kind(
        &self,
        kind: &Kind,
        file: &SurveyedFile,
    ) -> Result<Option<FileProblem>, Error> {
        if !is_document(&self.format) {
            return self.objection_to_log(kind, file);
        }
        let is_download = |part: &&str| !has_name_with(&file.snapshot.file, part);
        let part = self.required_name.filter(is_download).filter(|_| file.length().events > 0);
        Ok(part.map(|part| FileProblem::new(
            ProblemKind::Unfit,
            format!("it may overlap other files, because its name lacks `{part}`, and this stream's events have no row keys"),
            format!(
                "send it to a separate stream, or add --row-key {} to the source that sent the other files; if it overlaps none, add --row-key none",
                shell_word(kind.row_key.join(","))
            ),
        )))
    }

    /// The first event decides, because a log may have damaged lines.
    fn objection_to_log(
        &self,
        kind: &Kind,
        file: &SurveyedFile,
    ) -> Result<Option<FileProblem>, Error> {
        let mut lines = Events::open(&file.snapshot, &self.format, Progress::default())?;
        while let Some(line) = lines.read()?.filter(|line| !file.is_unfinished(line)) {
            match kind.inspect(&line.bytes) {
                Inspection::Event | Inspection::Wrapper(_) => break,
                Inspection::NoEvent | Inspection::Unknown => {}
                Inspection::Foreign { .. } => {
                    let mismatch = match first_value(file).map(|value| kind.mismatch(&value)) {
                        Some(
                            known @ (Mismatch::OtherKind { .. } | Mismatch::SavedError { .. }),
                        ) => known,
                        _ => kind.mismatch(&line.bytes),
                    };
                    let (rule, hint) = (mismatch.to_string(), mismatch.hint());
                    return Ok(Some(FileProblem::new(ProblemKind::Unfit, rule, hint)));
                }
            }
        }
        Ok(None)
    }
}

/// The first row or JSON value of a file. Unlike its first line, that shows the kind of a table or of indented JSON.
fn first_value(file: &SurveyedFile) -> Option<Vec<u8>> {
    let format = InputFormat {
        csv: has_table_name(&file.snapshot.file.path).then(rows::Options::default),
        layout: Layout { events_in: Some(".".to_owned()), ..Layout::default() },
        ..InputFormat::default()
    };
    Some(Events::open(&file.snapshot, &format, Progress::default()).ok()?.read().ok()??.bytes)
}
