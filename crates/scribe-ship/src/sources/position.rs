//! What a source stores: positions, gaps, and the mark of `--from-end`. `docs/format-sources.md` describes each field.

use std::fmt;
use std::ops::Range;

use scribe_client::names;
use scribe_client::wire::TRANSACTION_OPERATIONS_MAX;
use scribe_convert::shell_word;
use serde::{Deserialize, Serialize};

use super::error::Error;

pub const PREFIX: &str = names::SOURCES;
/// The newest version of the records. Each record has the lowest one whose readers would send no event twice.
const VERSION: u32 = 3;
pub(super) const NAME_LENGTH_MAX: usize = 64;
/// Entries of events in one transaction. A check, a gap and the position take the rest.
pub(super) const ENTRIES_MAX: usize = TRANSACTION_OPERATIONS_MAX - 3;

/// Positions are numbered from 1, without holes.
pub(super) type Number = usize;

/// A source's name, and what all its positions have in common.
#[derive(Debug, Clone)]
pub struct Header {
    pub name: String,
    /// The stream's key, as `scribe list` prints it.
    pub stream: String,
    /// The flags that decide which events a file has.
    pub(super) splitting: String,
    /// The fields of `--row-key`, sorted by name.
    pub(super) row_key: Vec<String>,
    /// The name of the source's kind.
    pub(super) log_kind: Option<String>,
}

/// What the file system says about a file. While it stays the same, the file is not read again.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Stamp {
    pub(super) inode: u64,
    /// Not each file system has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) born_ns: Option<i64>,
    pub(super) modified_ns: i64,
    pub(super) size: u64,
}

/// A place in a file, after an event.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Cursor {
    pub(super) events: u64,
    /// The sum of their lengths. It does not depend on line ends or encoding.
    pub(super) bytes: u64,
    /// In the decompressed text; 0 unless the file is split into lines.
    pub(super) offset: u64,
    /// The last event is not the end of its line.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) inside_line: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum State {
    /// The file may have more events, so its loss is a gap.
    #[default]
    Open,
    /// The file is read to its end, and is not expected to grow.
    Closed,
    /// The file cannot be found. The gap is recorded.
    Missing,
    /// The file's inode has other content now. A gap is recorded if the position was open.
    Replaced,
}

/// How the events of a position's own transaction are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Batch {
    /// One entry for each.
    Events(u64),
    /// One event, in entries of this length.
    Pieces { entries: u64, length: u64 },
    /// `--from-end` has left them out.
    Skipped(u64),
    /// They were sent from another file. The position's `known` has their entries.
    Known(u64),
}

impl Batch {
    pub(super) fn events(self) -> u64 {
        match self {
            Batch::Events(events) | Batch::Skipped(events) | Batch::Known(events) => events,
            Batch::Pieces { .. } => 1,
        }
    }

    /// They directly precede the position.
    pub(super) fn entries(self) -> u64 {
        match self {
            Batch::Events(entries) | Batch::Pieces { entries, .. } => entries,
            Batch::Skipped(_) | Batch::Known(_) => 0,
        }
    }
}

impl Default for Batch {
    fn default() -> Batch {
        Batch::Events(0)
    }
}

/// Events that follow each other in a file and in the ledger.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Span {
    /// Of the first entry; 0 if there is none.
    pub(super) index: u64,
    /// Never `Known`.
    #[serde(flatten)]
    pub(super) batch: Batch,
}

impl Span {
    pub(super) fn indexes(self) -> Range<u64> {
        self.index..self.index + self.batch.entries()
    }

    /// The span without its first events, unless none is left.
    pub(super) fn after(self, events: u64) -> Option<Span> {
        let rest = self.batch.events().checked_sub(events).filter(|rest| *rest > 0)?;
        Some(match self.batch {
            Batch::Events(_) => Span { index: self.index + events, batch: Batch::Events(rest) },
            Batch::Pieces { .. } => self,
            Batch::Skipped(_) | Batch::Known(_) => Span { index: 0, batch: Batch::Skipped(rest) },
        })
    }

    /// The span of one event, which so many others precede.
    pub(super) fn place(self, before: u64) -> Span {
        match self.batch {
            Batch::Events(_) => Span { index: self.index + before, batch: Batch::Events(1) },
            Batch::Pieces { .. } => self,
            Batch::Skipped(_) | Batch::Known(_) => Span { index: 0, batch: Batch::Skipped(1) },
        }
    }

    pub(super) fn places(self) -> impl Iterator<Item = Span> {
        (0..self.batch.events()).map(move |before| self.place(before))
    }

    /// Adds the events of `next` if they directly follow. Returns whether they do.
    pub(super) fn extend(&mut self, next: Span) -> bool {
        match (&mut self.batch, next.batch) {
            (Batch::Events(own), Batch::Events(more)) if self.index + *own == next.index => {
                *own += more
            }
            (Batch::Skipped(own), Batch::Skipped(more)) => *own += more,
            _ => return false,
        }
        true
    }

    /// Adds this span to a list, as part of the list's last span if it directly follows that one.
    pub(super) fn append_to(self, spans: &mut Vec<Span>) {
        if !spans.last_mut().is_some_and(|last| last.extend(self)) {
            spans.push(self);
        }
    }

    /// Whether its numbers make sense in a position at this index.
    pub(super) fn fits_before(self, index: u64) -> bool {
        let is_stored = match self.batch {
            Batch::Pieces { entries, length } => {
                length > 0 && (1..=ENTRIES_MAX as u64).contains(&entries)
            }
            Batch::Events(_) | Batch::Skipped(_) => true,
            Batch::Known(_) => false,
        };
        is_stored && self.index.checked_add(self.batch.entries()).is_some_and(|end| end <= index)
    }
}

/// How far one file is in the ledger.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Position {
    /// The absolute path. While a renamed file is open, it is still the old one.
    pub(super) file: String,
    #[serde(flatten)]
    pub(super) stamp: Stamp,
    #[serde(flatten)]
    pub(super) cursor: Cursor,
    /// The file of `stamp` has no event after `cursor`.
    pub(super) at_end: bool,
    pub(super) state: State,
    pub(super) batch: Batch,
    /// Where the events of a `Known` batch are.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) known: Vec<Span>,
    pub(super) first_length: u64,
    /// The entry of the first event, unless no single entry has it. Absent in the transaction that has that entry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) first_index: Option<u64>,
    /// The last entry of an event. Absent in a transaction that has entries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) last_index: Option<u64>,
    /// The positions that have some of the file's events after `cursor`, or may have some if the file grows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) shares_with: Vec<Number>,
    /// The position of this file before its lines were changed. Their common events are in the ledger twice. Only 0.1.5 and earlier wrote it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) repeats: Option<Number>,
    /// The hash of the row key of the only unsent row, which is waiting for its line end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) waiting_key: Option<[u8; 16]>,
    /// The run that wrote this has ended with the file's last line unsent, because that line had no line end.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) pending: bool,
    /// The file's rows were compared with the stored rows of their keys. Releases up to 0.1.5 skipped them unseen.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) compared: bool,
    /// Random for each process.
    pub(super) writer: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum GapKind {
    Cut,
    Missing,
    SplitLine,
}

/// A place in a file after which lines may be missing, or at which a line is broken.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    pub(super) kind: GapKind,
    pub(super) position: Number,
    pub(super) file: String,
    pub(super) events: u64,
    pub(super) offset: u64,
    /// At least so many bytes were never read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) unread_bytes: Option<u64>,
    /// The entry of a row that was cut off. The first row of this transaction is the whole one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) shorter_index: Option<u64>,
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Gap { events, offset, .. } = self;
        let file = scribe_proof::readable::line(&self.file);
        let place = format!("after event {events} (byte {offset})");
        match self.kind {
            GapKind::Cut => write!(f, "{file} was cut or rewritten; lines {place} may be missing"),
            GapKind::Missing => {
                write!(f, "{file} is gone or replaced; lines {place} may be missing")
            }
            GapKind::SplitLine if self.shorter_index.is_some() => {
                write!(
                    f,
                    "row {} of {file} is also stored cut off, without its line end",
                    events + 1
                )
            }
            GapKind::SplitLine => {
                write!(f, "a line of {file} is stored as two events: its rest came {place}")
            }
        }?;
        self.unread_bytes
            .map_or(Ok(()), |bytes| write!(f, "; at least {bytes} bytes were not read"))
    }
}

/// `--from-end` has given each old file a position.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Start {
    pub(super) skipped_files: u64,
    pub(super) skipped_events: u64,
}

/// Any value of a source.
#[derive(Serialize, Deserialize)]
struct StoredRecord<T> {
    version: u32,
    stream: String,
    splitting: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    row_key: Vec<String>,
    /// A gap has a field `kind` of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    log_kind: Option<String>,
    #[serde(flatten)]
    record: T,
}

impl Header {
    /// # Errors
    /// The name breaks its rule, or the stream lies among the positions.
    pub fn new(name: &str, stream: &[u8]) -> Result<Header, Error> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        if name.len() > NAME_LENGTH_MAX
            || !name.starts_with(|first: char| first.is_ascii_alphanumeric())
            || !name.bytes().all(is_allowed)
        {
            return Err(Error::refused(
                format!(
                    "--source has 1 to {NAME_LENGTH_MAX} letters, digits, `-`, `_` and `.`, and begins with a letter or digit, found `{name}`"
                ),
                "it is a name for this sender, such as its machine's; the files follow the key",
            ));
        }
        let shown = scribe_proof::readable::show_key(stream);
        if stream.starts_with(PREFIX.as_bytes()) {
            let rule = format!("cannot use the stream {shown}: {PREFIX} is reserved for positions");
            return Err(Error::refused(rule, "choose another key, such as audit/app"));
        }
        Ok(Header {
            name: name.to_owned(),
            stream: shown,
            splitting: String::new(),
            row_key: Vec::new(),
            log_kind: None,
        })
    }

    pub fn prefix(&self) -> String {
        format!("{PREFIX}{}/", self.name)
    }

    pub(super) fn position_key(&self, number: Number) -> String {
        format!("{}{number}", self.prefix())
    }

    pub fn gaps_key(&self) -> String {
        self.prefix() + names::GAPS
    }

    pub(super) fn keys_key(&self) -> String {
        self.prefix() + "keys"
    }

    pub(super) fn start_key(&self) -> String {
        self.prefix() + "start"
    }

    pub(super) fn encode(&self, record: &impl Serialize) -> Vec<u8> {
        self.encode_as(if self.row_key.is_empty() { 1 } else { 2 }, record)
    }

    /// A reader of version 2 ignores a kind, and sees no history of a position that does not end its transaction.
    pub(super) fn encode_position(&self, position: &Position, ends_transaction: bool) -> Vec<u8> {
        match ends_transaction && self.log_kind.is_none() {
            true => self.encode(position),
            false => self.encode_as(VERSION, position),
        }
    }

    fn encode_as(&self, version: u32, record: &impl Serialize) -> Vec<u8> {
        let Header { stream, splitting, row_key, log_kind, .. } = self.clone();
        // Numbers and texts always have a JSON form.
        serde_json::to_vec(&StoredRecord { version, stream, splitting, row_key, log_kind, record })
            .unwrap_or_default()
    }

    /// `value` is `None` for an erased or deleted version.
    ///
    /// # Errors
    /// The value is gone, is of another format, or belongs to another stream or splitting.
    pub(super) fn decode<T: for<'a> Deserialize<'a>>(
        &self,
        key: &str,
        value: Option<&[u8]>,
    ) -> Result<T, Error> {
        #[derive(Deserialize)]
        struct Versioned {
            version: u32,
        }
        let value = value.ok_or_else(|| self.erased(key))?;
        if let Ok(Versioned { version }) = serde_json::from_slice(value)
            && version > VERSION
        {
            let rule = format!("{key} has version {version}, this program reads version {VERSION}");
            return Err(Error::refused(rule, scribe_client::NEWER_HINT));
        }
        let stored: StoredRecord<T> =
            serde_json::from_slice(value).map_err(|error| foreign(key, error))?;
        let name = &self.name;
        let [stream, splitting] =
            [&stored.stream, &stored.splitting].map(|text| scribe_proof::readable::line(text));
        if stored.stream != self.stream {
            return Err(Error::refused(
                format!("the source {name} sends to {stream}, found {}", self.stream),
                "each stream needs a separate --source; a new one sends all files again",
            ));
        }
        if stored.splitting != self.splitting {
            return Err(Error::refused(
                format!(
                    "the source {name} splits its files with `{splitting}` since its first run, and cannot change to `{}`",
                    self.splitting
                ),
                "files of another kind need a separate --source. If the first run was a mistake, send the files \
                 to a new stream with a new source; `scribe describe OLD_STREAM --ignore` then hides the old one from --who",
            ));
        }
        if !stored.row_key.is_empty() && stored.row_key != self.row_key {
            let names = scribe_proof::readable::line(&stored.row_key.join(","));
            return Err(Error::refused(
                format!("the source {name} requires --row-key {}", shell_word(&names)),
                "a source keeps its row key permanently; for another key, start a new --source with --from-end on only the files that were sent, and then add the others",
            ));
        }
        Ok(stored.record)
    }

    /// Decodes the version of a position at `index`, and fills in the indexes of its own transaction.
    ///
    /// # Errors
    /// As [`Header::decode`], or its numbers contradict each other.
    pub(super) fn decode_position(
        &self,
        key: &str,
        index: u64,
        value: Option<&[u8]>,
    ) -> Result<Position, Error> {
        let position: Position = self.decode(key, value)?;
        let Position { batch, cursor, .. } = position;
        let events_in = |spans: &[Span]| {
            spans.iter().try_fold(0_u64, |sum, span| sum.checked_add(span.batch.events()))
        };
        if batch.entries() > index.min(ENTRIES_MAX as u64)
            || !position.spans(index).iter().all(|span| span.fits_before(index))
            || events_in(&position.spans(index)) != Some(batch.events())
            || batch.events() > cursor.events
            || cursor.events > cursor.bytes
            || position.first_index.max(position.last_index) >= Some(index)
        {
            return Err(foreign(key, "its numbers contradict each other"));
        }
        Ok(position.committed_at(index))
    }

    pub(super) fn erased(&self, key: &str) -> Error {
        Error::refused(
            format!(
                "a version of {key} is erased or deleted, so the source cannot tell which lines it has sent"
            ),
            format!(
                "start a new --source with --from-end, and keep its positions: scribe hold add --prefix {PREFIX}"
            ),
        )
    }
}

pub(super) fn foreign(key: &str, cause: impl fmt::Display) -> Error {
    Error::refused(
        format!("{key} must be a record of a source, found another value: {cause}"),
        "another program has written this key; choose another --source",
    )
}

impl Position {
    /// Where the events of this version are, if it is the entry at `index`.
    pub(super) fn spans(&self, index: u64) -> Vec<Span> {
        match self.batch {
            Batch::Known(_) => self.known.clone(),
            Batch::Skipped(_) => vec![Span { index: 0, batch: self.batch }],
            batch => vec![Span { index: index - batch.entries(), batch }],
        }
    }

    /// The next version, so far without events.
    pub(super) fn next(&self) -> Position {
        Position { batch: Batch::default(), known: Vec::new(), ..self.clone() }
    }

    /// Makes this the version for events that the ledger has from another file.
    pub(super) fn set_known(&mut self, spans: Vec<Span>) {
        let events = spans.iter().map(|span| span.batch.events()).sum();
        if let Some(Span { index, batch: Batch::Events(_) }) = spans.first()
            && events == self.cursor.events
        {
            self.first_index = Some(*index);
        }
        self.last_index =
            spans.iter().rev().find_map(|span| span.indexes().last()).or(self.last_index);
        self.batch = Batch::Known(events);
        self.known = spans;
    }

    /// The position with the indexes that its transaction has got.
    pub(super) fn committed_at(mut self, index: u64) -> Position {
        let entries = self.batch.entries();
        if entries > 0 {
            self.last_index = Some(index - 1);
        }
        if self.batch == Batch::Events(self.cursor.events) && entries > 0 {
            self.first_index = Some(index - entries);
        }
        self
    }
}
