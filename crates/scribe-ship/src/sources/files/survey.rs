//! Reads a file through before it is sent: how many events it has, whether it is complete, and what is wrong with it.

use std::time::Duration;

use scribe_client::wire::{MEDIA_JSON, event_content_type};
use scribe_events::input::InputFormat;
use scribe_events::reader::{list_in_line, opens_json_of_several_lines};
use scribe_events::review::{InputWarning, excerpt};

use super::lines::EventEnd;
use super::reading::{Event, Events, Progress, has_table_name};
use super::snapshot::Snapshot;
use crate::sources::error::{Error, FileProblem, ProblemKind};
use crate::sources::file_keys::FileKeys;
use crate::sources::private_hash::private_hash;
use crate::sources::row_keys::{KeyHash, ends_in_key, key_of};
use crate::sources::settings::Depth;
use crate::sources::settings::splitting::is_document;

/// A single run waits so long for a document that was just saved, before it takes the document's end as final.
const SAVED_AFTER: Duration = Duration::from_secs(2);
pub(crate) const LINE_END_HINT: &str =
    "if the export is complete, add a line end (`echo >> FILE`); otherwise export it again";
const LINES_HINT: &str = "--lines says that each line is one event";

/// A file that can be read.
pub(crate) struct SurveyedFile {
    pub(crate) snapshot: Snapshot,
    pub(crate) first_length: u64,
    pub(crate) first_hash: u64,
    /// Its last line will not get longer.
    pub(crate) is_final: bool,
    /// It is compressed, a document or an export with row keys, and so not expected to grow.
    pub(crate) is_written_once: bool,
    pub(crate) is_compressed: bool,
    pub(crate) is_verbatim: bool,
    /// `None` for a known log, which is read only from its position on.
    pub(crate) whole: Option<WholeFile>,
}

#[derive(Default)]
pub(crate) struct WholeFile {
    /// After the last event that can be sent now.
    pub(crate) end: Progress,
    pub(crate) has_unfinished_line: bool,
    /// The number of the last row, if a source with a row key can send it although it has no line end.
    pub(crate) unterminated_row: Option<u64>,
    /// The key of a row that is waiting for its line end, unless the key itself may be incomplete.
    pub(crate) waiting_key: Option<KeyHash>,
    pub(crate) keys: FileKeys,
    pub(crate) warnings: Vec<InputWarning>,
    /// Why the file must not be sent as a new one.
    pub(crate) objection: Option<FileProblem>,
}

/// The events of a file that can be sent now.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FileLength {
    pub(crate) events: u64,
    /// The sum of their lengths.
    pub(crate) bytes: u64,
}

impl SurveyedFile {
    /// `may_sleep` is for a command that will not come back to the file.
    ///
    /// # Errors
    /// The file has changed, is incomplete, or cannot be read.
    pub(crate) fn new(
        snapshot: Snapshot,
        format: &InputFormat,
        depth: Depth,
        may_sleep: bool,
    ) -> Result<SurveyedFile, Error> {
        let is_quiet = snapshot.is_quiet();
        if !is_quiet && is_document(format) && snapshot.read_from(0)?.next_hole().is_some() {
            let rule = "some of its parts have not been written yet";
            return Err(Error::File(FileProblem::incomplete(rule)));
        }
        let surveyed = SurveyedFile::read(snapshot.clone(), format, depth, is_quiet);
        // A fault in a document that was just changed may be its unfinished end.
        let problem = match &surveyed {
            Err(Error::File(problem)) if is_document(format) && !is_quiet => problem,
            _ => return surveyed,
        };
        if !matches!(problem.kind, ProblemKind::Incomplete | ProblemKind::OtherSplitting) {
            return surveyed;
        }
        if may_sleep {
            std::thread::sleep(SAVED_AFTER.saturating_sub(snapshot.age()));
            if Snapshot::take(&snapshot.file)?.file.stamp == snapshot.file.stamp {
                return SurveyedFile::read(snapshot, format, depth, true);
            }
        }
        Err(Error::File(FileProblem { kind: ProblemKind::Incomplete, ..problem.clone() }))
    }

    fn read(
        snapshot: Snapshot,
        format: &InputFormat,
        depth: Depth,
        is_quiet: bool,
    ) -> Result<SurveyedFile, Error> {
        let mut events = Events::open(&snapshot, format, Progress::default())?;
        let is_final = is_quiet || events.is_compressed;
        let is_written_once =
            events.is_compressed || is_document(format) || !format.row_key.is_empty();
        let first = events.read()?;
        let (first_length, first_hash) = first
            .as_ref()
            .map_or((0, 0), |first| (first.bytes.len() as u64, private_hash(&first.bytes)));
        let whole = if depth == Depth::Known && !is_written_once {
            None
        } else if is_document(format) {
            Some(read_document(&mut events, first, &snapshot, format, is_final)?)
        } else {
            Some(read_lines(&mut events, first, &snapshot, format, depth, is_final)?)
        };
        let is_verbatim = events.is_verbatim && !is_written_once;
        let is_compressed = events.is_compressed;
        drop(events);
        Ok(SurveyedFile {
            snapshot,
            first_length,
            first_hash,
            is_final,
            is_written_once,
            is_compressed,
            is_verbatim,
            whole,
        })
    }

    pub(crate) fn events(&self, format: &InputFormat) -> Result<Events<'_>, Error> {
        Events::open(&self.snapshot, format, Progress::default())
    }

    /// Zero unless the whole file was read.
    pub(crate) fn length(&self) -> FileLength {
        let end = self.whole.as_ref().map(|whole| whole.end.cursor()).unwrap_or_default();
        FileLength { events: end.events, bytes: end.bytes }
    }

    /// Whether an event must wait for the rest of its line.
    pub(crate) fn is_unfinished(&self, event: &Event) -> bool {
        let is_after_end = |whole: &WholeFile| {
            whole.has_unfinished_line && event.after.cursor().events > whole.end.cursor().events
        };
        event.may_be_incomplete && !self.is_final
            || self.is_written_once && self.whole.as_ref().is_some_and(is_after_end)
    }

    pub(crate) fn objection(&self) -> Option<&FileProblem> {
        self.whole.as_ref()?.objection.as_ref()
    }
}

fn read_document(
    events: &mut Events<'_>,
    mut next: Option<Event>,
    snapshot: &Snapshot,
    format: &InputFormat,
    is_final: bool,
) -> Result<WholeFile, Error> {
    let InputFormat { csv, csv_header, row_key, .. } = format;
    let mut whole = WholeFile::default();
    let mut has_good_row = false;
    while let Some(event) = next {
        next = events.read()?;
        // A row that is still being written would be stored twice, so it waits as long as a line of a log does.
        if next.is_none() && !row_key.is_empty() && events.has_open_end() {
            whole.has_unfinished_line = !snapshot.is_quiet()
                && !events.is_compressed
                && (csv.is_some() || key_of(&event.bytes, row_key).is_none());
            let has_open_key = csv.is_some() && ends_in_key(&event.bytes, row_key);
            if whole.has_unfinished_line {
                whole.waiting_key = key_of(&event.bytes, row_key).filter(|_| !has_open_key);
                break;
            }
            whole.objection = has_open_key.then(|| {
                FileProblem::new(
                    ProblemKind::Unfit,
                    "its last row has no line end, so the --row-key in its last column may be cut off",
LINE_END_HINT,
                )
            });
            whole.unterminated_row = csv.is_some().then_some(event.after.cursor().events);
        }
        whole.keys.add(&event.bytes, format);
        has_good_row |= event.bytes.starts_with(b"{\"");
        whole.end = event.after;
    }
    whole.warnings.extend(events.take_warnings());
    // A table without a header line is taken for a log. If all its rows are bad, the flags must be wrong.
    let keeps_bad_rows = csv_header.is_some() && row_key.is_empty() && has_good_row;
    let fault = whole.warnings.iter().find(|warning| warning.instead.is_some() && !keeps_bad_rows);
    let fault = fault.map(|fault| FileProblem {
        kind: ProblemKind::OtherSplitting,
        rule: fault.rule.clone(),
        hint: fault.hint.clone(),
    });
    let may_be_cut = fault.is_some() || csv.is_some() && !whole.has_unfinished_line;
    whole.objection = fault.or(whole.objection).or(whole.keys.finish()?);
    // JSON shows by itself that it is complete. A row does not.
    if !is_final && events.has_open_end() && may_be_cut {
        return Err(Error::File(FileProblem::incomplete("its last line has no line end")));
    }
    Ok(whole)
}

fn read_lines(
    events: &mut Events<'_>,
    first: Option<Event>,
    snapshot: &Snapshot,
    format: &InputFormat,
    depth: Depth,
    is_final: bool,
) -> Result<WholeFile, Error> {
    let mut whole = WholeFile::default();
    let Some(first) = first else { return Ok(whole) };
    let objection = |rule: &str, hint: &str| {
        Some(FileProblem::new(ProblemKind::OtherSplitting, rule, format!("{hint}; {LINES_HINT}")))
    };
    let guesses = !format.layout.only_lines;
    // A log's first line may be a list by chance. Each of its lines is not.
    let mut list = list_in_line(&first.bytes).filter(|_| guesses);
    // A line of a log has a line end. An array that a program has saved seldom has one.
    let may_be_log = first.ending == EventEnd::Whole && !snapshot.file.name().contains(".json")
        || snapshot.file.name().contains(".jsonl");
    list.take_if(|path| path == "." && may_be_log && first.bytes.trim_ascii().starts_with(b"["));
    if guesses && has_table_name(&snapshot.file.path) {
        whole.objection = objection(
            "a source takes each line as one event, found the name of a table",
            "send tables with a separate --source, and name only them",
        );
    } else if guesses
        && first.bytes.contains(&0)
        && first.bytes.iter().any(|byte| matches!(byte, 1..=8 | 0xf8..))
    {
        let hint = format!("name only the logs, as in 'FOLDER/*.log*'; {LINES_HINT}");
        whole.objection = Some(FileProblem::new(
            ProblemKind::Unfit,
            "binary data is not supported by --source",
            hint,
        ));
    } else if guesses
        && first.ending == EventEnd::Whole
        && opens_json_of_several_lines(&first.bytes)
    {
        whole.objection = objection(
            "a source takes each line as one event, found JSON of several lines",
            "--events-in . takes each element of an array, or each object, and --events-in FIELD those of the list in that field",
        );
    }
    let mut next = Some(first);
    while let Some(event) = next {
        let is_unfinished = event.may_be_incomplete && !is_final;
        if matches!(depth, Depth::Text | Depth::Json) && whole.objection.is_none() {
            whole.objection = objection_to_line(&event, depth, is_unfinished);
        }
        if is_unfinished {
            whole.has_unfinished_line = true;
            break;
        }
        whole.end = event.after;
        whole.keys.add(&event.bytes, format);
        list.take_if(|_| list_in_line(&event.bytes).is_none());
        if event.ending == EventEnd::Limit && whole.warnings.is_empty() {
            let rule = format!(
                "a line has more than {} bytes, and is stored as several events",
                event.bytes.len()
            );
            whole.warnings.push(InputWarning::new(rule));
        }
        next = events.read()?;
    }
    if let Some(path) = list {
        whole.objection = objection(
            "a source takes each line as one event, found that each line seems to be a list of events",
            &format!("--events-in {path} opens such a list, and drops all fields around it"),
        );
    }
    whole.objection = whole.objection.or(whole.keys.finish()?);
    Ok(whole)
}

/// A line that is not whole may end inside a character, and need only begin as a JSON object does.
fn objection_to_line(event: &Event, depth: Depth, is_unfinished: bool) -> Option<FileProblem> {
    let is_part = is_unfinished || event.is_remainder || event.ending == EventEnd::Limit;
    let (rule, hint) = match event_content_type(&event.bytes) {
        MEDIA_JSON => return None,
        "" if !is_part => (
            "UTF-8",
            "name the file's encoding, as in --encoding windows-1252; if only some lines are damaged, --lines --encoding utf-8 stores their bytes",
        ),
        _ if depth == Depth::Text => return None,
        _ if is_unfinished && event.bytes.trim_ascii_start().starts_with(b"{") => return None,
        _ => (
            "JSON",
            "for a table, add --csv; for plain text or a log with damaged lines, add --lines",
        ),
    };
    let (line, start) = (event.after.cursor().events, excerpt(&event.bytes));
    let rule = format!("line {line} is not {rule}: {start}");
    Some(FileProblem::new(ProblemKind::OtherSplitting, rule, hint))
}
