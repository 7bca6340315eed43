//! A source's settings: as its flags say; else as it has recorded; else by its kind and its files; else JSON lines. Pure.

use scribe_events::input::InputFormat;
use scribe_proof::readable;

use super::recorded::{SourceRecords, expect_row_key_of_stream};
use super::splitting::{Splitting, is_document};
use super::{Depth, Settings};
use crate::kinds::{Form, Kind};
use crate::sources::error::Error;
use crate::sources::position::{Header, Record};

/// The value of `--row-key` for files that never overlap.
const NO_ROW_KEY: &str = "none";
/// Stands in a suggested command for the fields that the user must choose.
const ANY_FIELDS: &str = "FIELDS";

/// What the command line says. Its format may leave the splitting and the row key open.
#[derive(Clone)]
pub struct Flags {
    pub header: Header,
    pub format: InputFormat,
}

/// What [`resolve`] may ask about the files. Each answer reads them, so it asks only where nothing else decides.
pub(crate) trait FileFacts {
    /// Whether all have the name of a table.
    fn are_tables(&self) -> bool;

    /// Whether one of them is a single JSON array.
    fn has_array(&self, format: &InputFormat) -> bool;

    fn are_all_named_with(&self, part: &str) -> bool;

    /// The name of the newest file that has possible row keys, and the fields that have another value in each of its rows.
    fn unique_columns(&self, format: &InputFormat) -> Option<(String, Vec<String>)>;
}

enum RowKey {
    /// Empty for a source that needs none.
    Fields(Vec<String>),
    /// None is needed while the name of each file has this part.
    DeliveredOnce(&'static str),
    /// Neither a flag nor a kind says.
    Undecided,
}

/// # Errors
/// The flags contradict the source's kind or the stream's row key, or the files need `--row-key` and it is missing.
pub(crate) fn resolve(
    Flags { header, format }: Flags,
    recorded: &SourceRecords,
    named_kind: Option<&'static Kind>,
    files: &impl FileFacts,
) -> Result<Settings, Error> {
    let (kind, has_unrecorded_kind) = match recorded {
        SourceRecords::Existing { first_position: Some(first), .. } => match &first.log_kind {
            Some(name) => (Some(recorded_kind(&header.name, name, named_kind)?), false),
            None => (named_kind, named_kind.is_some()),
        },
        _ => (named_kind, false),
    };
    let (format, first_depth) = match recorded {
        SourceRecords::Existing { record, .. } => (recorded_format(format, record), Depth::Whole),
        SourceRecords::New { .. } => first_format(format, kind, files),
    };
    let choice = choose_row_key(&format, recorded, kind, files);
    let (row_key, required_name) = match &choice {
        RowKey::Fields(fields) => (fields.clone(), None),
        RowKey::DeliveredOnce(part) => (Vec::new(), Some(*part)),
        RowKey::Undecided => (Vec::new(), None),
    };
    if let SourceRecords::New { others } = recorded {
        expect_row_key_of_stream(others, &row_key)?;
    }
    let settings = Settings::new(header, InputFormat { row_key, ..format }, kind);
    if let RowKey::Undecided = choice {
        expect_no_need_of_row_key(&settings, recorded, files)?;
    }
    Ok(Settings { has_unrecorded_kind, required_name, first_depth, ..settings })
}

/// # Errors
/// `--kind` names another one, or this program does not know the recorded one.
fn recorded_kind(source: &str, name: &str, named: Option<&Kind>) -> Result<&'static Kind, Error> {
    let rule =
        format!("the source {source} reads its files with `--kind {}`", readable::line(name));
    match (Kind::named(name), named) {
        (Err(_), _) => Err(Error::refused(
            format!("{rule}, which this program does not know"),
            scribe_client::NEWER_HINT,
        )),
        (Ok(recorded), Some(named)) if named.name != recorded.name => Err(Error::refused(
            format!("{rule}, and cannot change to `--kind {}`", named.name),
            "files of another kind need a separate --source, and a separate stream",
        )),
        (Ok(recorded), _) => Ok(recorded),
    }
}

fn names_splitting(flags: &InputFormat) -> bool {
    is_document(flags) || flags.layout.only_lines
}

/// Fills in what the flags leave open. If they contradict the record, loading the source says so.
fn recorded_format(flags: InputFormat, record: &Record) -> InputFormat {
    let Some(stored) = Splitting::parse(&record.splitting) else { return flags };
    let flags = InputFormat { encoding: flags.encoding.or(stored.encoding()), ..flags };
    let is_any_table = Splitting::of(&flags) == Splitting::Csv { header: None };
    if !names_splitting(&flags) || is_any_table && stored.is_table() {
        stored.into_format(flags)
    } else {
        flags
    }
}

/// The format of a new source, and what its files must be.
fn first_format(
    flags: InputFormat,
    kind: Option<&'static Kind>,
    files: &impl FileFacts,
) -> (InputFormat, Depth) {
    let (mut format, depth) = if names_splitting(&flags) {
        // With `--encoding utf-8`, the user says that other bytes are damage.
        let depth = if flags.encoding.is_some() { Depth::Whole } else { Depth::Text };
        (flags, depth)
    } else if files.are_tables() {
        (Splitting::Csv { header: None }.into_format(flags), Depth::Whole)
    } else if kind.is_some_and(|kind| kind.form != Form::JsonLog) {
        (flags, Depth::Whole)
    } else if files.has_array(&flags) {
        let array = Splitting::EventsIn { path: ".".to_owned(), encoding: flags.encoding };
        (array.into_format(flags), Depth::Whole)
    } else {
        (flags, Depth::Json)
    };
    if let Some(kind) = kind {
        kind.complete(&mut format);
    }
    (format, depth)
}

/// Without `--row-key`, a source of a kind keeps its key, and a new one follows the other sources of its stream.
fn choose_row_key(
    format: &InputFormat,
    recorded: &SourceRecords,
    kind: Option<&Kind>,
    files: &impl FileFacts,
) -> RowKey {
    let (own, earlier) = match recorded {
        SourceRecords::Existing { record, .. } => (Some(record), vec![record]),
        SourceRecords::New { others } => (None, others.iter().map(|(_, other)| other).collect()),
    };
    // A source of an earlier release may have a field of that name as its key.
    if format.row_key == [NO_ROW_KEY] && own.is_none_or(|own| own.row_key != [NO_ROW_KEY]) {
        return RowKey::Fields(Vec::new());
    }
    if !format.row_key.is_empty() {
        return RowKey::Fields(format.row_key.clone());
    }
    let Some(kind) = kind else { return RowKey::Undecided };
    if let Some(keyed) = earlier.iter().find(|record| !record.row_key.is_empty()) {
        RowKey::Fields(keyed.row_key.clone())
    } else if !is_document(format) || kind.row_key.is_empty() {
        // A growing log is recognized by its lines.
        RowKey::Fields(Vec::new())
    } else if let Some(part) = kind.delivered_name
        && (!earlier.is_empty() || files.are_all_named_with(part))
    {
        RowKey::DeliveredOnce(part)
    } else if own.is_some() {
        // The source has sent downloads without a key, so the user must choose.
        RowKey::Undecided
    } else {
        RowKey::Fields(kind.row_key.iter().map(|name| (*name).to_owned()).collect())
    }
}

fn expect_no_need_of_row_key(
    Settings { header, format, .. }: &Settings,
    recorded: &SourceRecords,
    files: &impl FileFacts,
) -> Result<(), Error> {
    if let SourceRecords::Existing { record, .. } = recorded {
        // Loading the source says what differs.
        if record.stream != header.stream || record.splitting != header.splitting {
            return Ok(());
        }
        if !record.row_key.is_empty() {
            let fields = readable::line(&record.row_key.join(","));
            let rule = format!("the source {} requires --row-key {fields}", header.name);
            return Err(Error::NeedsRowKey { rule, hints: Vec::new(), fields });
        }
    }
    if is_document(format) { Err(missing_row_key(files.unique_columns(format))) } else { Ok(()) }
}

fn missing_row_key(unique_columns: Option<(String, Vec<String>)>) -> Error {
    let (hint, fields) = match unique_columns {
        None => (None, ANY_FIELDS.to_owned()),
        Some((name, unique)) if unique.is_empty() => {
            let hint =
                format!("no single column is unique in {name}; name several that never change");
            (Some(hint), ANY_FIELDS.to_owned())
        }
        Some((name, unique)) => {
            let hint = format!(
                "these columns are unique in {name}: {}; choose an ID, and never a name or an email address",
                unique.join(", ")
            );
            // The key is permanent, and a column may be unique in one file by chance. So only a sole ID is filled in.
            let ids = Vec::from_iter(unique.iter().filter(|name| is_id(name)));
            (Some(hint), if let [id] = ids[..] { id.clone() } else { ANY_FIELDS.to_owned() })
        }
    };
    let none = "if no row is ever in two files, as in a log, use --row-key none".to_owned();
    Error::NeedsRowKey {
            rule: "a source of tables or of lists of events needs --row-key, so that a later export doubles no row and brings no erased one back; nothing was written".to_owned(),
            hints: hint.into_iter().chain([none]).collect(),
            fields,
        }
}

/// Whether a name ends in the word ID, as `id`, `event_id` and `RecordId` do, and `Paid` does not.
fn is_id(name: &str) -> bool {
    name.ends_with("ID")
        || name.ends_with("Id")
        || name.strip_suffix("id").is_some_and(|start| !start.ends_with(char::is_alphabetic))
}
