//! Converted records with times are a history. An import appends only what the ledger lacks of it, and no older end.
//!
//! A record is known by its key, value and metadata, which has its time. The file and the token may be others.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Seek as _};

use futures::{StreamExt as _, TryStreamExt as _};
use scribe_client::Client;
use scribe_client::limits::PAGE_LIMIT_MAX;
use scribe_client::wire::bulk::{BulkChange, BulkOperation};
use scribe_client::wire::{BulkLine, EntryView, Kind, Text, Version};
use scribe_convert::{IMPORT_PREFIX, KeyTable, Summary};
use scribe_proof::field::show_time;
use sha2::{Digest as _, Sha256};

use super::ImportError;
use super::copy::{copy_line, read_line};
use super::earlier::KeyFile;
use super::erased_keys::ErasedKeys;

/// The metadata in which `scribe convert` keeps a record's time, and that it is a deletion.
pub const SOURCE_TIME: &str = "source-time";
pub const SOURCE_DELETED: &str = "source-deleted";
/// Keys whose earlier versions are read at the same time.
const READERS: usize = 16;

type Name = [u8; 32];

/// Where a record stands among its key's versions: below the last one with a time, that one, or above it.
const BELOW: u64 = 0;
const LAST: u64 = 1;
const ABOVE: u64 = 2;
/// Of a key: the file's last record is newer than the ledger's.
const IS_NEWER: u64 = 1;
/// Of a key: the ledger has versions above its last record with a time.
const IS_COVERED: u64 = 2;

/// The records that the ledger has under the keys of a file.
#[derive(Default)]
pub(super) struct Known {
    /// By [`Name`]: how often the ledger has it, and where its newest copy stands.
    records: KeyTable<2>,
    /// By key: its records in the file so far, how many of them are to be appended, its flags, and [`History::erased_ms`].
    keys: KeyTable<4>,
    is_filled: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    Append,
    /// The ledger has it, but it must become the latest.
    AppendAgain,
    LeaveOut,
}

/// The versions of one key.
struct History {
    key: Vec<u8>,
    /// Of the last one that has a time.
    time: Option<String>,
    /// All values, the last one first, and where each stands.
    records: Vec<(Name, u64)>,
    is_covered: bool,
    /// When its newest erased version was written, or 0.
    erased_ms: u64,
}

impl Known {
    /// Fails if the file would put an older record on top of a newer one.
    pub(super) async fn find(
        client: &Client,
        keys: KeyFile,
        summary: &mut Summary,
    ) -> Result<Known, ImportError> {
        let (mut known, mut latest) = (Known::default(), keys.look_up(client)?);
        while let Some(batch) = latest.next_batch().await? {
            // A single record that is newer than the latest version repeats none.
            let may_repeat = batch.iter().map(|(key, entry)| {
                let time = entry.metadata.get(SOURCE_TIME).map_or("", String::as_str);
                Ok(summary.records_of(key)? > 1 || !summary.is_newer(key, time)?)
            });
            let may_repeat =
                may_repeat.collect::<io::Result<Vec<_>>>().map_err(ImportError::Temporary)?;
            let reads = batch.into_iter().zip(may_repeat).map(|((key, entry), may_repeat)| {
                History::read(client, key, entry, may_repeat.then_some(&*summary))
            });
            let histories: Vec<_> =
                futures::stream::iter(reads).buffered(READERS).try_collect().await?;
            for history in histories {
                let time = history.time.as_deref().unwrap_or_default();
                if summary.is_older(&history.key, time).map_err(ImportError::Temporary)? {
                    return Err(ImportError::LaterRecord {
                        time: time.to_owned(),
                        key: history.key,
                    });
                }
                let is_newer =
                    summary.is_newer(&history.key, time).map_err(ImportError::Temporary)?;
                known.add(&history, is_newer).map_err(ImportError::Temporary)?;
            }
        }
        Ok(known)
    }

    /// Whether the ledger still serves this record to the token. Reads the versions of a key when it is first asked for.
    async fn has(
        &mut self,
        client: &Client,
        key: &[u8],
        record: &Name,
    ) -> Result<bool, ImportError> {
        if self.keys.get(key).map_err(ImportError::Temporary)?.is_none() {
            let latest = match client.get_many([key]).send().await {
                Err(scribe_client::Error::Server(problem)) if problem.status == 403 => None,
                response => response?.entries.into_iter().find_map(|found| found.entry),
            };
            let Some(latest) = latest else { return Ok(false) };
            let history = History::read(client, key.to_vec(), latest, None).await?;
            self.add(&history, false).map_err(ImportError::Temporary)?;
        }
        Ok(self.records.get(record).map_err(ImportError::Temporary)?.is_some())
    }

    fn add(&mut self, history: &History, is_newer: bool) -> io::Result<()> {
        self.is_filled = true;
        for (name, place) in &history.records {
            self.records.update(name, |earlier| {
                let [count, newest] = earlier.unwrap_or_default();
                [count + 1, newest.max(*place)]
            })?;
        }
        let flags = u64::from(is_newer) * IS_NEWER + u64::from(history.is_covered) * IS_COVERED;
        self.keys.update(&history.key, |_| [0, 0, flags, history.erased_ms]).map(drop)
    }

    /// The lines of `file`, with an empty line for each that the ledger has; and the number of those.
    pub(super) fn leave_out(
        mut self,
        file: File,
        summary: &mut Summary,
        allow_erased: bool,
    ) -> Result<(File, u64), ImportError> {
        if !self.is_filled {
            return Ok((file, 0));
        }
        let mut input = BufReader::new(file);
        let mut output = BufWriter::new(tempfile::tempfile().map_err(ImportError::Temporary)?);
        let (mut line, mut number, mut left_out, mut fate) = (Vec::new(), 1, 0, Fate::Append);
        while read_line(&mut input, &mut line, number)? && !line.is_empty() {
            let failed = |error| ImportError::unexpected(format!("line {number}: {error}"));
            let mut read = BulkLine::read(&line).map_err(failed)?;
            // A tombstone goes with the version before it.
            if !read.delete {
                let operation = read.clone().operation().map_err(failed)?;
                fate = self
                    .fate(&operation, summary)
                    .map_err(ImportError::Temporary)?
                    .ok_or_else(|| ImportError::LaterVersions { key: operation.key.to_vec() })?;
                if fate == Fate::Append
                    && !allow_erased
                    && let Some([.., erased_ms @ 1..=u64::MAX]) =
                        self.keys.get(&operation.key).map_err(ImportError::Temporary)?
                {
                    expect_newer(&operation, erased_ms)?;
                }
            }
            match fate {
                Fate::Append => copy_line(&line, &mut output).map_err(ImportError::Temporary)?,
                Fate::LeaveOut => copy_line(b"", &mut output).map_err(ImportError::Temporary)?,
                Fate::AppendAgain => {
                    // An interrupted import of this file may have used the line's own idempotency key.
                    let own = read.idempotency_key.take().map(|key| key.0).unwrap_or_default();
                    read.idempotency_key = Some(Text::from(format!("{own}-again")));
                    let again = serde_json::to_vec(&read)
                        .map_err(|error| ImportError::Temporary(error.into()));
                    copy_line(&again?, &mut output).map_err(ImportError::Temporary)?;
                }
            }
            left_out += u64::from(fate == Fate::LeaveOut);
            number += 1;
        }
        let mut file =
            output.into_inner().map_err(|error| ImportError::Temporary(error.into_error()))?;
        file.rewind().map_err(ImportError::Temporary)?;
        Ok((file, left_out))
    }

    /// Takes the file's next record. `None` if the file would bury a version that may be newer.
    fn fate(
        &mut self,
        operation: &BulkOperation<'_>,
        summary: &mut Summary,
    ) -> io::Result<Option<Fate>> {
        let key = &operation.key;
        let (Some([seen, appended, flags, erased_ms]), BulkChange::Put { value, metadata, .. }) =
            (self.keys.get(key)?, &operation.change)
        else {
            return Ok(Some(Fate::Append));
        };
        let name = name(key, value, metadata.iter());
        let fate = match self.records.get(&name)? {
            None | Some([0, _]) => Fate::Append,
            Some([count, place]) => {
                self.records.update(&name, |_| [count - 1, place])?;
                let is_overtaken = appended > 0 || place == BELOW;
                let buries = (place == BELOW && flags & IS_NEWER == 0)
                    || (place != ABOVE && flags & IS_COVERED != 0);
                match is_overtaken && seen + 1 == summary.records_of(key)? {
                    true if buries => return Ok(None),
                    true => Fate::AppendAgain,
                    false => Fate::LeaveOut,
                }
            }
        };
        let appended = appended + u64::from(fate != Fate::LeaveOut);
        self.keys.update(key, |_| [seen + 1, appended, flags, erased_ms])?;
        Ok(Some(fate))
    }
}

/// Nothing is left to compare with. So a record is new only if it was made after the erased versions were written.
fn expect_newer(operation: &BulkOperation<'_>, erased_ms: u64) -> Result<(), ImportError> {
    let BulkChange::Put { metadata, .. } = &operation.change else { return Ok(()) };
    let time = metadata.iter().find(|(name, _)| *name == SOURCE_TIME).unwrap_or_default().1;
    let mut record = Summary::default();
    record.add(&operation.key, false, time).map_err(ImportError::Temporary)?;
    if record.begins_after(&show_time(erased_ms)) {
        return Ok(());
    }
    Err(ImportError::MayBeErased { key: operation.key.to_vec() })
}

/// Checks the lines that [`Known`] does not: those of a snapshot, and those of keys that the token may not read.
pub(super) async fn expect_none_erased(
    client: &Client,
    mut lines: &File,
) -> Result<(), ImportError> {
    let (mut erased, mut known) = (ErasedKeys::all(client), Known::default());
    let (mut input, mut line, mut number) = (BufReader::new(lines), Vec::new(), 0);
    while read_line(&mut input, &mut line, number + 1)? {
        number += 1;
        if line.is_empty() {
            continue;
        }
        let operation = BulkLine::read(&line).and_then(BulkLine::operation);
        let operation = operation
            .map_err(|error| ImportError::unexpected(format!("line {number}: {error}")))?;
        let key = &*operation.key;
        if let BulkChange::Put { value, metadata, .. } = &operation.change
            && !key.starts_with(IMPORT_PREFIX.as_bytes())
            && let Some(erased_ms) = erased.written_ms(key).await?
            && !known.has(client, key, &name(key, value, metadata.iter())).await?
        {
            expect_newer(&operation, erased_ms)?;
        }
    }
    lines.rewind().map_err(ImportError::Temporary)
}

impl History {
    /// Reads back from the latest version to the last record. With a `file`, reads all that it may repeat.
    async fn read(
        client: &Client,
        key: Vec<u8>,
        mut entry: EntryView,
        file: Option<&Summary>,
    ) -> Result<History, ImportError> {
        let mut history =
            History { key, time: None, records: Vec::new(), is_covered: false, erased_ms: 0 };
        let (mut before_tombstone, mut earlier) = (false, Earlier::default());
        for depth in 0.. {
            if entry.kind == Kind::Put && entry.value.is_none() && entry.value_base64.is_none() {
                history.erased_ms = history.erased_ms.max(entry.timestamp_ms);
            }
            // An import may have stopped between a deletion and its tombstone.
            let is_whole = before_tombstone || !entry.metadata.contains_key(SOURCE_DELETED);
            if is_whole && entry.kind == Kind::Put {
                let place = match (&history.time, entry.metadata.get(SOURCE_TIME)) {
                    (Some(_), _) => BELOW,
                    (None, None) => ABOVE,
                    (None, Some(time)) => {
                        history.time = Some(time.clone());
                        // A deletion's own tombstone is above it.
                        let own = usize::from(entry.metadata.contains_key(SOURCE_DELETED));
                        history.is_covered = depth > own;
                        LAST
                    }
                };
                let pairs =
                    entry.metadata.iter().map(|(name, text)| (name.as_str(), text.as_str()));
                let value = entry.value_bytes().unwrap_or_default();
                history.records.push((name(&history.key, &value, pairs), place));
            }
            let continues = match &history.time {
                None => true,
                Some(time) => file.is_some_and(|file| !file.begins_after(time)),
            };
            if !continues {
                break;
            }
            let Some(index) = earlier.before(client, &history.key, entry.index).await? else {
                break;
            };
            before_tombstone = entry.kind == Kind::Delete;
            entry = client.entry(index).send().await?;
        }
        Ok(history)
    }
}

/// The indexes of a key's versions, newest first.
#[derive(Default)]
struct Earlier {
    page: std::vec::IntoIter<Version>,
    cursor: Option<String>,
    is_last_page: bool,
}

impl Earlier {
    async fn before(
        &mut self,
        client: &Client,
        key: &[u8],
        index: u64,
    ) -> Result<Option<u64>, ImportError> {
        loop {
            let found = self.page.find(|version| version.index < index);
            if found.is_some() || self.is_last_page {
                return Ok(found.map(|version| version.index));
            }
            let mut request = client.history(key).limit(PAGE_LIMIT_MAX as u64);
            if let Some(cursor) = self.cursor.take() {
                request = request.cursor(cursor);
            }
            let page = request.send().await?;
            let is_last_page = page.next.is_none();
            *self = Earlier { page: page.versions.into_iter(), cursor: page.next, is_last_page };
        }
    }
}

/// `metadata` is sorted by name.
fn name<'a>(key: &[u8], value: &[u8], metadata: impl Iterator<Item = (&'a str, &'a str)>) -> Name {
    let mut hasher = Sha256::new();
    let mut add = |part: &[u8]| {
        hasher.update(part.len().to_le_bytes());
        hasher.update(part);
    };
    add(key);
    add(value);
    metadata.flat_map(|(name, text)| [name, text]).for_each(|text| add(text.as_bytes()));
    hasher.finalize().into()
}
