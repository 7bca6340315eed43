//! What an import would append: for the dry run, and for the question at a terminal.

use std::collections::{BTreeSet, VecDeque};
use std::fs::File;
use std::io::{self, Write};

use scribe_audit::import_files::ImportFileError;
use scribe_audit::import_files::lines::{LineReader, parse_export};
use scribe_audit::import_files::reading::read_line;
use scribe_audit::import_files::whole::ExportCheck;
use scribe_client::Client;
use scribe_client::wire::BulkLine;
use scribe_client::wire::bulk::{BulkChange, BulkOperation};
use scribe_convert::{Checker, Summary};
use scribe_http::http::routes::bulk::check_line;
use scribe_proof::readable;
use scribe_ship::importing::conversion::{self, CheckedConversion, Waivers};
use scribe_ship::importing::copy::copy_line;
use scribe_ship::importing::earlier::KeyFile;
use scribe_ship::importing::erased_keys::ErasedKeys;
use scribe_ship::importing::existing::find_existing;
use scribe_ship::importing::known::{SOURCE_DELETED, SOURCE_TIME};
use serde::Serialize;

use super::super::output::{Failure, say, show_key};
use super::{Arguments, Input, REPORTED_MAX, copy_failed};
use crate::world::World;

/// Entries shown from each end, and existing keys shown.
const SHOWN: usize = 3;
/// Characters shown of a value.
const SHOWN_LENGTH: usize = 100;
/// Keys that are kept in memory and compared with the ledger.
const KEYS_MAX: usize = 100_000;

#[derive(Default, Serialize)]
pub(super) struct Preview {
    pub(super) entries: u64,
    deletes: u64,
    /// Of keys and values.
    bytes: u64,
    pub(super) refused: u64,
    /// `None` if no node answered.
    existing_keys: Option<usize>,
    /// Whether the file has more than [`KEYS_MAX`] keys.
    more_keys: bool,
    /// The closing entry of an earlier import of the same conversion.
    pub(super) imported_as: Option<String>,
    /// Converted entries that the ledger has from other imports.
    pub(super) known_entries: u64,
    #[serde(flatten, serialize_with = "write_summary")]
    summary: Summary,
    /// All keys, if the file comes from `scribe convert`.
    #[serde(skip)]
    converted_keys: Option<KeyFile>,
    #[serde(skip)]
    keys: BTreeSet<Vec<u8>>,
    #[serde(skip)]
    ends: VecDeque<(u64, BulkOperation<'static>)>,
    /// Opening and closing entries, which are counted but not shown.
    #[serde(skip)]
    own_entries: u64,
    #[serde(skip)]
    refusals: Vec<String>,
}

impl Preview {
    /// Checks every line as a node would, and writes it to `copy`.
    pub(super) fn read(
        mut input: Input,
        reader: &LineReader,
        mut checker: Option<&mut Checker>,
        copy: &mut dyn Write,
    ) -> Result<Preview, Failure> {
        let converted_keys =
            checker.as_ref().map(|_| KeyFile::new()).transpose().map_err(copy_failed)?;
        let mut preview = Preview { converted_keys, ..Preview::default() };
        let mut export = ExportCheck::expected_by(reader);
        let (mut line, mut number) = (Vec::new(), 1);
        while read_line(&mut input, &mut line, number)? {
            // Else the checks below would call another encoding a change.
            if checker.is_some() || export.is_some() {
                reader
                    .check_text(&line)
                    .map_err(|fault| ImportFileError::NotText(number, fault))?;
            }
            reader.find_erasures(&line);
            let from_source = checker.as_mut().map_or(Ok(true), |checker| checker.add(&line))?;
            if let Some(export) = &mut export
                && let Ok(parsed) = parse_export(&line)
            {
                export.add(number, parsed)?;
            }
            match reader.read(&line).and_then(|read| read.map(check).transpose()) {
                Ok(None) => {}
                Ok(Some(operation)) => {
                    preview.add(number, operation, from_source).map_err(copy_failed)?
                }
                Err(error) => {
                    preview.refused += 1;
                    if preview.refused <= REPORTED_MAX {
                        preview.refusals.push(format!("line {number}: {error}"));
                    }
                }
            }
            copy_line(&line, copy).map_err(copy_failed)?;
            number += 1;
        }
        copy.flush().map_err(copy_failed)?;
        checker.map_or(Ok(()), |checker| checker.finish())?;
        export.map_or(Ok(()), |export| export.finish())?;
        Ok(preview)
    }

    fn add(
        &mut self,
        number: u64,
        operation: BulkOperation<'static>,
        from_source: bool,
    ) -> io::Result<()> {
        self.entries += 1;
        self.bytes += operation.key.len() as u64;
        match &operation.change {
            BulkChange::Put { value, .. } => self.bytes += value.len() as u64,
            BulkChange::Delete => self.deletes += 1,
        }
        if !from_source {
            self.own_entries += 1;
            return Ok(());
        }
        self.count(&operation)?;
        if self.keys.len() < KEYS_MAX {
            self.keys.insert(operation.key.to_vec());
        } else if !self.more_keys {
            self.more_keys = !self.keys.contains(&*operation.key);
        }
        if self.ends.len() == 2 * SHOWN {
            self.ends.remove(SHOWN);
        }
        self.ends.push_back((number, operation));
        Ok(())
    }

    fn count(&mut self, operation: &BulkOperation<'_>) -> io::Result<()> {
        let known = self.summary.keys;
        match &operation.change {
            BulkChange::Put { metadata, .. } => {
                let find = |wanted| {
                    metadata.iter().find(|(name, _)| *name == wanted).map(|(_, value)| value)
                };
                let deleted = self.converted_keys.is_some() && find(SOURCE_DELETED) == Some("true");
                self.summary.add(&operation.key, deleted, find(SOURCE_TIME).unwrap_or_default())?;
            }
            // A converted deletion is two entries, and was counted with the first.
            BulkChange::Delete if self.converted_keys.is_some() => {}
            BulkChange::Delete => self.summary.add(&operation.key, true, "")?,
        }
        match &mut self.converted_keys {
            Some(keys) if self.summary.keys > known => keys.push(&operation.key),
            _ => Ok(()),
        }
    }

    /// Compares a conversion with the ledger, and sets `imported_as`.
    ///
    /// Takes the conversion's lines, and returns them with an empty line for each that the ledger has.
    pub(super) async fn compare(
        &mut self,
        client: &Client,
        checker: &Checker,
        arguments: &Arguments,
        lines: File,
    ) -> Result<File, Failure> {
        let keys = self
            .converted_keys
            .take()
            .ok_or_else(|| Failure::unexpected("the file is not a conversion"))?;
        let checked = CheckedConversion { checker, summary: &mut self.summary, keys, lines };
        let waivers = Waivers { older: arguments.older, erased: arguments.allow_erased };
        let comparison =
            conversion::compare(client, checked, waivers, World::real().now_ms()).await?;
        self.known_entries = comparison.known_entries;
        self.imported_as = comparison.imported_as;
        Ok(comparison.lines)
    }

    /// Names the keys whose values an import with `--idempotency-key` would hold back.
    pub(super) async fn warn_of_erased(&self, client: &Client) -> Result<(), Failure> {
        let mut erased = ErasedKeys::recent(client).await?;
        for key in &self.keys {
            if erased.written_ms(key).await?.is_some() {
                say(format_args!(
                    "warning: values of `{}` would be held back: they may be erased ones",
                    show_key(key)
                ));
            }
        }
        Ok(())
    }

    /// Shows the entries and which of their keys exist. Returns whether the node answered.
    pub(super) async fn show(&mut self, client: Result<&Client, &Failure>) -> bool {
        let own = if self.own_entries > 0 { ", 2 open and close the import" } else { "" };
        say(format_args!(
            "{} entries ({} deletes{own}), {} bytes of keys and values",
            self.entries, self.deletes, self.bytes
        ));
        say(&self.summary);
        let hidden = self.entries - self.own_entries - self.ends.len() as u64;
        for (position, (number, operation)) in self.ends.iter().enumerate() {
            if position == SHOWN && hidden > 0 {
                say(format_args!("  … {hidden} more"));
            }
            show_entry(*number, operation);
        }
        let existing = match client {
            Ok(client) => find_existing(client, &self.keys)
                .await
                .map_err(|error| Failure::from(error).message),
            Err(failure) => Err(failure.message.clone()),
        };
        match existing {
            Err(reason) => say(format_args!("not checked which keys exist already: {reason}")),
            Ok(existing) => {
                let first = if self.more_keys { "the first " } else { "" };
                let mut text =
                    format!("{} of {first}{} keys exist already", existing.len(), self.keys.len());
                if !existing.is_empty() {
                    let keys: Vec<_> =
                        existing.iter().take(SHOWN).map(|key| show_key(key)).collect();
                    text += &format!(", such as {}", keys.join(", "));
                }
                say(text);
                self.existing_keys = Some(existing.len());
            }
        }
        self.existing_keys.is_some()
    }

    /// Shows the first refused lines, and fails if there are any.
    pub(super) fn report_refused(&self) -> Result<(), Failure> {
        self.refusals.iter().for_each(say);
        if self.refused == 0 {
            return Ok(());
        }
        let failure = Failure::user(format!(
            "{} of {} lines would be refused; nothing was written",
            self.refused,
            self.entries + self.refused
        ));
        Err(match self.entries {
            0 => failure.hint("for CSV and files of other systems, run `scribe convert` first"),
            _ => failure,
        })
    }
}

fn write_summary<S: serde::Serializer>(
    summary: &Summary,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let (first_time, last_time) = summary.times().unzip();
    serde_json::json!({
        "records": summary.records,
        "keys": summary.keys,
        "keys_with_versions": summary.keys_with_versions,
        "first_time": first_time,
        "last_time": last_time,
    })
    .serialize(serializer)
}

fn check(line: BulkLine<'static>) -> Result<BulkOperation<'static>, String> {
    let text = serde_json::to_vec(&line).map_err(|error| error.to_string())?;
    check_line(&text.into())?;
    line.operation().map_err(|error| error.to_string())
}

fn show_entry(number: u64, operation: &BulkOperation<'_>) {
    let key = show_key(&operation.key);
    let BulkChange::Put { value, metadata, .. } = &operation.change else {
        return say(format_args!("  line {number}: delete {key}"));
    };
    let value =
        str::from_utf8(value).map_or_else(|_| format!("({} bytes)", value.len()), shortened);
    say(format_args!("  line {number}: put {key} = {value}"));
    if !metadata.is_empty() {
        let pairs: Vec<_> =
            metadata.iter().map(|(name, value)| format!("{name}: {}", shortened(value))).collect();
        say(format_args!("      {}", pairs.join(", ")));
    }
}

fn shortened(text: &str) -> String {
    match text.char_indices().nth(SHOWN_LENGTH) {
        Some((end, _)) => readable::line(&text[..end]) + "…",
        None => readable::line(text),
    }
}
