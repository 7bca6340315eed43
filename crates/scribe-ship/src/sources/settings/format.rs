//! How a source splits its files: as its flags say; else as it has recorded; else by its kind and the files' names; else as JSON.

use std::collections::HashSet;
use std::io::BufRead as _;

use scribe_client::ErrorCode;
use scribe_convert::{rows, shell_word};
use scribe_events::envelope::is_path;
use scribe_events::input::InputFormat;
use scribe_events::text::{self, Scrutiny};
use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::kinds::Form;
use crate::sources::equality::Fields;
use crate::sources::error::Error;
use crate::sources::files::listing::{ListedFile, shown};
use crate::sources::files::reading::{Events, Progress, has_table_name, is_document, splitting};
use crate::sources::files::snapshot::Snapshot;
use crate::sources::files::survey::Depth;
use crate::sources::ledger::Ledger;
use crate::sources::position::Header;
use crate::sources::private_hash::private_hash;
use crate::sources::row_keys::fields_of;
use crate::sources::source::Source;

/// The value of `--row-key` for files that never overlap.
const NO_ROW_KEY: &str = "none";
/// Stands in a suggested command for the fields that the user must choose.
const ANY_FIELDS: &str = "FIELDS";

/// What each record of a source says about it.
#[derive(Deserialize)]
pub(crate) struct SourceSettings {
    pub(crate) stream: String,
    splitting: String,
    #[serde(default)]
    pub(crate) row_key: Vec<String>,
    pub(crate) log_kind: Option<String>,
}

impl SourceSettings {
    /// `None` for a new source, and for records that loading the source will reject.
    pub(crate) fn of(
        ledger: &dyn Ledger,
        header: &Header,
    ) -> Result<Option<SourceSettings>, Error> {
        // The keys come first, because a position may be older than the row key.
        SourceSettings::in_first_of(ledger, &[header.keys_key(), header.position_key(1)])
    }

    /// From the first of these keys that exists.
    pub(crate) fn in_first_of(
        ledger: &dyn Ledger,
        keys: &[String],
    ) -> Result<Option<SourceSettings>, Error> {
        for key in keys {
            if let Some(version) = ledger.latest(std::slice::from_ref(key))?.pop().flatten() {
                return Ok(version.value.and_then(|value| serde_json::from_slice(&value).ok()));
            }
        }
        Ok(None)
    }

    /// The names and settings of the sources that send to a stream, except for those that this token cannot read.
    pub(crate) fn of_stream(
        ledger: &dyn Ledger,
        header: &Header,
    ) -> Result<Vec<(String, SourceSettings)>, Error> {
        let mut sources = Vec::new();
        for name in ledger.source_names()? {
            let other = match SourceSettings::of(
                ledger,
                &Header { name: name.clone(), ..header.clone() },
            ) {
                Err(Error::Ledger(error)) if error.code() == Some(ErrorCode::Forbidden) => None,
                other => other?,
            };
            sources.extend(other.filter(|it| it.stream == header.stream).map(|it| (name, it)));
        }
        Ok(sources)
    }

    /// Refuses rows for a stream whose source has another row key: they would double its rows, and bring erased ones back.
    ///
    /// # Errors
    /// Such a source exists, or the ledger is unreachable.
    pub(crate) fn expect_row_key_of_stream(
        ledger: &dyn Ledger,
        header: &Header,
    ) -> Result<(), Error> {
        for (name, SourceSettings { stream, row_key, .. }) in
            SourceSettings::of_stream(ledger, header)?
        {
            if !row_key.is_empty() && row_key != header.row_key {
                let fields = shell_word(scribe_proof::readable::line(&row_key.join(",")));
                return Err(Error::refused(
                    format!(
                        "the source {name} sends rows to {stream} with --row-key {fields}, so no others may come with another key or none; nothing was written"
                    ),
                    format!(
                        "for the same table, name the file and use --source {name} --row-key {fields}; send other events to another stream"
                    ),
                ));
            }
        }
        Ok(())
    }

    /// Fills in what the flags leave open. It is the reverse of [`splitting`].
    fn complete(&self, format: &mut InputFormat) {
        if let Some(rest) = self.splitting.strip_prefix("--csv") {
            if !has_flag(format) {
                format.csv = Some(rows::Options::default());
            }
            let header = rest.strip_prefix(" --header ").map(str::to_owned);
            format.csv_header = format.csv_header.take().or(header);
            if format.csv.is_some() && format.csv_header.is_none() {
                format.layout.events_in = rest.strip_prefix(" --events-in ").map(str::to_owned);
            }
            return;
        }
        let (flag, encoding) =
            self.splitting.rsplit_once(" --encoding ").unwrap_or((&self.splitting, ""));
        format.encoding = format.encoding.or_else(|| encoding.parse().ok());
        if !has_flag(format) {
            format.layout.events_in = flag.strip_prefix("--events-in ").map(str::to_owned);
        }
    }
}

fn has_flag(format: &InputFormat) -> bool {
    is_document(format) || format.layout.only_lines
}

/// Whether the file is one JSON array. The survey reports a file that cannot be read.
fn is_one_array(file: &ListedFile, format: &InputFormat) -> bool {
    let parse = || {
        let bytes = Snapshot::take(file).ok()?.read_from(0).ok()?;
        let mut text = text::open(bytes, format.encoding, Scrutiny::File).ok()?.text;
        text.fill_buf().ok()?.trim_ascii_start().starts_with(b"[").then_some(())?;
        serde_json::from_reader::<_, IgnoredAny>(text).ok()
    };
    parse().is_some()
}

impl<'a> Source<'a> {
    /// The same source, with the kind, the format and the row key that it will use.
    ///
    /// # Errors
    /// The ledger refuses, or the files are tables or lists and `--row-key` is missing.
    pub fn with_settled_format(mut self) -> Result<Source<'a>, Error> {
        let recorded = SourceSettings::of(self.ledger, &self.header)?;
        if recorded.is_some() {
            self = self.with_recorded_kind()?;
        }
        let mut is_row_key_chosen = self.has_row_key();
        // A source of an earlier release may have a field of that name as its key.
        if self.format.row_key == [NO_ROW_KEY]
            && recorded.as_ref().is_none_or(|recorded| recorded.row_key != [NO_ROW_KEY])
        {
            self.format.row_key.clear();
        }
        match &recorded {
            Some(recorded) => recorded.complete(&mut self.format),
            // With `--encoding utf-8`, the user says that other bytes are damage.
            None if has_flag(&self.format) && self.format.encoding.is_some() => {}
            None if has_flag(&self.format) => self.first_depth = Depth::Text,
            None => self.take_format_of_files(),
        }
        if let Some(kind) = self.kind.filter(|_| recorded.is_none()) {
            kind.complete(&mut self.format);
        }
        if let Some(kind) = self.kind.filter(|_| !is_row_key_chosen) {
            is_row_key_chosen = self.take_row_key_of_kind(kind, recorded.as_ref())?;
        }
        self.header.splitting = splitting(&self.format);
        self.header.row_key.clone_from(&self.format.row_key);
        if recorded.is_none() {
            SourceSettings::expect_row_key_of_stream(self.ledger, &self.header)?;
        }
        match recorded {
            _ if is_row_key_chosen => Ok(self),
            // Loading the source says what differs.
            Some(it)
                if it.stream != self.header.stream || it.splitting != self.header.splitting =>
            {
                Ok(self)
            }
            Some(SourceSettings { row_key, .. }) if !row_key.is_empty() => {
                let fields = scribe_proof::readable::line(&row_key.join(","));
                let rule = format!("the source {} requires --row-key {fields}", self.header.name);
                Err(Error::NeedsRowKey { rule, hints: Vec::new(), fields })
            }
            _ if is_document(&self.format) => Err(self.demand_for_row_key()),
            _ => Ok(self),
        }
    }

    fn take_format_of_files(&mut self) {
        let files = self.list().files;
        // A follower may start before its first file.
        let are_tables = match files.is_empty() {
            true => self.lister.arguments.iter().all(|argument| has_table_name(argument)),
            false => files.iter().all(|file| has_table_name(&file.path)),
        };
        if are_tables {
            self.format.csv = Some(rows::Options::default());
        } else if self.kind.is_some_and(|kind| kind.form != Form::JsonLog) {
            // The kind decides.
        } else if files.iter().any(|file| is_one_array(file, &self.format)) {
            self.format.layout.events_in = Some(".".to_owned());
        } else {
            self.first_depth = Depth::Json;
        }
    }

    fn demand_for_row_key(&mut self) -> Error {
        let files = self.list().files;
        let columns = |file: &ListedFile| Some((shown(&file.path), self.columns_of(file).ok()??));
        let (hint, fields) = match files.iter().rev().find_map(columns) {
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

    /// The fields that have another value in each row. `None` if the file has no row with a field that can be a key.
    fn columns_of(&self, file: &ListedFile) -> Result<Option<Vec<String>>, Error> {
        let snapshot = Snapshot::take(file)?;
        let mut events = Events::open(&snapshot, &self.format, Progress::default())?;
        let mut next = events.read()?;
        let first = next.as_ref().and_then(|row| serde_json::from_slice(&row.bytes).ok());
        let Some(Fields(fields)) = first else { return Ok(None) };
        let is_usable = |name: &String| {
            let value =
                next.as_ref().and_then(|row| fields_of(&row.bytes, std::slice::from_ref(name)));
            is_path(name)
                && !name.contains(|it: char| it == ',' || it.is_control())
                && value.is_some()
        };
        let all = Vec::from_iter(fields.into_iter().map(|(name, _)| name).filter(is_usable));
        let mut unique = Vec::from_iter(all.iter().map(|name| (name.clone(), HashSet::new())));
        while let Some(row) = next.filter(|_| !unique.is_empty()) {
            unique.retain_mut(|(name, seen)| {
                fields_of(&row.bytes, std::slice::from_ref(name))
                    .is_some_and(|value| seen.insert(private_hash(value)))
            });
            next = events.read()?;
        }
        let unique = unique.into_iter().map(|(name, _)| name).collect();
        Ok((!all.is_empty()).then_some(unique))
    }
}

/// Whether a name ends in the word ID, as `id`, `event_id` and `RecordId` do, and `Paid` does not.
fn is_id(name: &str) -> bool {
    name.ends_with("ID")
        || name.ends_with("Id")
        || name.strip_suffix("id").is_some_and(|start| !start.ends_with(char::is_alphabetic))
}
