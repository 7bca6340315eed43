//! What an import would append: for the dry run, and for the question at a terminal.

use std::collections::{BTreeSet, VecDeque};
use std::io::Write;
use std::ops::Bound;
use std::time::Duration;

use scribe_client::Client;
use scribe_client::wire::BulkLine;
use scribe_client::wire::bulk::{BulkChange, BulkOperation};
use scribe_convert::Checker;
use scribe_proof::readable;
use serde::Serialize;

use super::super::output::{Failure, say, show_key};
use super::super::transfer::read_line;
use super::lines::LineReader;
use super::{Input, REPORTED_MAX, copy_failed};
use crate::http::check_line;
use crate::limits::PAGE_LIMIT_MAX;

/// Entries shown from each end, and existing keys shown.
const SHOWN: usize = 3;
/// Characters shown of a value.
const SHOWN_LENGTH: usize = 100;
/// Keys that are kept in memory and compared with the ledger.
const KEYS_MAX: usize = 100_000;
/// A dry run needs no node, so it does not wait long for one.
const NODE_TIMEOUT: Duration = Duration::from_secs(3);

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
        let mut preview = Preview::default();
        let (mut line, mut number) = (Vec::new(), 1);
        while read_line(&mut input, &mut line, number)? {
            let from_source = checker.as_mut().map_or(Ok(true), |checker| checker.add(&line))?;
            match reader.read(number, &line).and_then(|read| read.map(check).transpose()) {
                Ok(None) => {}
                Ok(Some(operation)) => preview.add(number, operation, from_source),
                Err(error) => {
                    preview.refused += 1;
                    if preview.refused <= REPORTED_MAX {
                        preview.refusals.push(format!("line {number}: {error}"));
                    }
                }
            }
            // With this line end, a value that ends in a carriage return is read back unchanged.
            line.extend_from_slice(b"\r\n");
            copy.write_all(&line).map_err(copy_failed)?;
            number += 1;
        }
        copy.flush().map_err(copy_failed)?;
        checker.map_or(Ok(()), |checker| checker.finish())?;
        Ok(preview)
    }

    fn add(&mut self, number: u64, operation: BulkOperation<'static>, from_source: bool) {
        self.entries += 1;
        self.bytes += operation.key.len() as u64;
        match &operation.change {
            BulkChange::Put { value, .. } => self.bytes += value.len() as u64,
            BulkChange::Delete => self.deletes += 1,
        }
        if !from_source {
            self.own_entries += 1;
            return;
        }
        if self.keys.len() < KEYS_MAX {
            self.keys.insert(operation.key.to_vec());
        } else if !self.more_keys {
            self.more_keys = !self.keys.contains(&*operation.key);
        }
        if self.ends.len() == 2 * SHOWN {
            self.ends.remove(SHOWN);
        }
        self.ends.push_back((number, operation));
    }

    /// Shows the entries and which of their keys exist. Returns whether the node answered.
    pub(super) async fn show(&mut self, client: Result<&Client, &Failure>) -> bool {
        let own = if self.own_entries > 0 { ", 2 open and close the import" } else { "" };
        say(format_args!(
            "{} entries ({} deletes{own}), {} bytes of keys and values",
            self.entries, self.deletes, self.bytes
        ));
        let hidden = self.entries - self.own_entries - self.ends.len() as u64;
        for (position, (number, operation)) in self.ends.iter().enumerate() {
            if position == SHOWN && hidden > 0 {
                say(format_args!("  … {hidden} more"));
            }
            show_entry(*number, operation);
        }
        let existing = match client {
            Ok(client) => self.find_existing(client).await.map_err(|failure| failure.message),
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

    /// Scans the ledger's keys, so that no value is fetched. Each page starts at the file's next key.
    async fn find_existing(&self, client: &Client) -> Result<Vec<Vec<u8>>, Failure> {
        let answer = tokio::time::timeout(NODE_TIMEOUT, client.ledger()).await;
        answer.map_err(|_| Failure::unexpected("no node answers"))??;
        let mut existing = Vec::new();
        let (Some(mut start), Some(last)) = (self.keys.first(), self.keys.last()) else {
            return Ok(existing);
        };
        // A token may have the right to read this prefix only.
        let prefix =
            &last[..start.iter().zip(last).take_while(|(one, other)| one == other).count()];
        let mut cursor: Option<String> = None;
        loop {
            let mut request =
                client.list().prefix(prefix).start(start).limit(PAGE_LIMIT_MAX as u64);
            if let Some(cursor) = cursor.take() {
                request = request.cursor(cursor);
            }
            let page = request.send().await?;
            let mut reached = None;
            for version in &page.keys {
                let key =
                    version.key_bytes().map_err(|error| Failure::unexpected(error.to_string()))?;
                existing.extend(self.keys.get(&key).cloned());
                reached = Some(key);
            }
            let after =
                |key: Vec<u8>| self.keys.range((Bound::Excluded(key), Bound::Unbounded)).next();
            match (page.next, reached.map(after)) {
                (None, _) | (_, Some(None)) => return Ok(existing),
                (_, Some(Some(key))) => start = key,
                // The page covered deleted keys only.
                (next, None) => cursor = next,
            }
        }
    }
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
