//! Commits events together with their position, in transactions that the ledger takes.
//!
//! A new file that is sent whole is *deferred*, so that many small files share a transaction. Its position is in the
//! catalog at once, because the next file may be a copy of it, but has no real index yet. Whatever would ask the ledger
//! about such an index gets [`Error::Outdated`]. Any other write first sends the deferred files, which keeps the order.

use scribe_client::wire::RECEIPTS_MAX;

use crate::sources::error::Error;
use crate::sources::files::reading::{Event, Progress};
use crate::sources::ledger::{
    Commit, ConditionalPut, DEFERRED_INDEX, Part, StreamEntry, Transaction,
};
use crate::sources::logs::catalog::{FirstEvent, KnownPosition};
use crate::sources::notice::Notice;
use crate::sources::position::{Batch, ENTRIES_MAX, Gap, GapKind, Number, Position, Span, Start};
use crate::sources::row_keys::{KeyHash, KeyRecord};
use crate::sources::source::Source;

/// Bytes of a batch of several events. In base64, it stays below nginx's default limit for a request body.
pub(crate) const BATCH_LENGTH_MAX: usize = 775_000;
/// So many bytes take more of a request, in base64, than an entry does beside its key and its value.
const ENTRY_LENGTH: usize = 80;
/// More than a principal's limit counts for an entry beside its value.
const COUNTED_ENTRY_LENGTH: usize = 320;
/// After so many changes by another writer, that writer is alive. One may be the last request of a process that has died.
const FOREIGN_CHANGES_MAX: u32 = 2;

pub(crate) struct QueuedEvent {
    pub(crate) event: Event,
    pub(crate) content_type: &'static str,
    pub(crate) key: Option<KeyHash>,
    /// Whether the event is the last row of a CSV file, and has no line end.
    pub(crate) is_unterminated: bool,
    /// The entry of the unterminated row that this one continues.
    pub(crate) shorter_index: Option<u64>,
}

/// The next version of a position.
#[derive(Clone)]
pub(crate) struct Update {
    pub(crate) number: Number,
    pub(crate) position: Position,
    pub(crate) progress: Option<Progress>,
    pub(crate) first_hash: Option<u64>,
    pub(crate) gap: Option<Gap>,
}

/// A whole new file that waits for its transaction.
struct DeferredFile {
    update: Update,
    events: Vec<QueuedEvent>,
    /// Of its events and its position.
    bytes: usize,
    longest_event: usize,
}

pub(crate) struct Committer {
    writer: String,
    batch_length_max: usize,
    /// What an entry adds to a batch beside its value.
    entry_length: usize,
    /// The shortest value that the node has refused.
    refused_length: usize,
    /// They fit into one transaction.
    deferred: Vec<DeferredFile>,
    /// A transaction that was refused, perhaps only because its first attempt had been appended.
    unconfirmed: Vec<Update>,
    foreign_changes: u32,
    taken_events: usize,
}

impl Committer {
    /// `daily_limit` is that of the principal, in bytes.
    pub(crate) fn new(stream: &str, daily_limit: Option<u64>) -> Committer {
        // A batch of nearly the whole limit would wait until the principal has written nothing for a day.
        let share = daily_limit
            .map_or(usize::MAX, |limit| usize::try_from(limit / 4).unwrap_or(usize::MAX));
        let counted_length = daily_limit.map_or(0, |_| COUNTED_ENTRY_LENGTH);
        Committer {
            writer: format!("{:016x}", rand::random::<u64>()),
            batch_length_max: BATCH_LENGTH_MAX.min(share),
            entry_length: counted_length.max(ENTRY_LENGTH + stream.len()),
            refused_length: usize::MAX,
            deferred: Vec::new(),
            unconfirmed: Vec::new(),
            foreign_changes: 0,
            taken_events: 0,
        }
    }

    /// How many events it has appended or deferred.
    pub(crate) fn taken_events(&self) -> usize {
        self.taken_events
    }

    /// Whether a batch of so many entries and bytes takes no further one.
    pub(super) fn is_full(&self, entries: usize, bytes: usize) -> bool {
        // The receipts of a batch then fit into one request.
        entries >= RECEIPTS_MAX || bytes + entries * self.entry_length >= self.batch_length_max
    }

    /// How many of these files one transaction takes whole.
    fn fitting<'f>(&self, files: impl IntoIterator<Item = &'f DeferredFile>) -> usize {
        let (mut entries, mut bytes) = (0, 0);
        let fits = |file: &&DeferredFile| {
            (entries, bytes) = (entries + file.events.len() + 1, bytes + file.bytes);
            file.longest_event < self.refused_length && !self.is_full(entries, bytes)
        };
        files.into_iter().take_while(fits).count()
    }

    /// Takes all events of a file for a transaction with the next files, if it can share one. Returns whether it has.
    pub(super) fn defer(
        &mut self,
        source: &mut Source<'_>,
        update: &Update,
        events: &mut Vec<QueuedEvent>,
    ) -> Result<bool, Error> {
        // A gap and a record of keys each begin a transaction.
        let is_whole_and_new = update.position.at_end && update.number > source.catalog.len();
        if !is_whole_and_new || update.gap.is_some() || source.has_row_key() {
            return Ok(false);
        }
        let mut update = update.clone();
        update.position.batch = Batch::Events(events.len() as u64);
        let lengths = || events.iter().map(|queued| queued.event.bytes.len());
        let file = DeferredFile {
            bytes: lengths().sum::<usize>() + source.header().encode(&update.position).len(),
            longest_event: lengths().max().unwrap_or(0),
            events: std::mem::take(events),
            update,
        };
        if self.fitting(self.deferred.iter().chain([&file])) <= self.deferred.len() {
            self.send_deferred(source)?;
        }
        if self.fitting([&file]) == 0 {
            *events = file.events;
            return Ok(false);
        }
        let index = DEFERRED_INDEX + file.events.len() as u64;
        let last = file.events.last().map(|it| &it.event.bytes[..]);
        source.catalog.note_last_entry(file.update.number, index, last);
        set_position(source, file.update.clone(), index);
        self.taken_events += file.events.len();
        self.deferred.push(file);
        Ok(true)
    }

    /// # Errors
    /// [`Error::Outdated`] also if a file turns out to need several transactions. The next pass reads it again.
    pub(crate) fn send_deferred(&mut self, source: &mut Source<'_>) -> Result<(), Error> {
        let deferred = std::mem::take(&mut self.deferred);
        let mut rest = &deferred[..];
        while !rest.is_empty() {
            let (files, later) = rest.split_at(self.fitting(rest));
            if files.is_empty() {
                return Err(Error::Outdated);
            }
            let files = files.iter().map(|file| (file.update.clone(), &file.events[..]));
            if self.append(source, files.collect(), &mut || ())? {
                rest = later;
            }
        }
        Ok(())
    }

    /// How many of these events the next transaction takes. An event in pieces travels alone.
    pub(super) fn next_batch(&self, queue: &[QueuedEvent]) -> usize {
        let mut bytes = 0;
        let fits = |(place, queued): &(usize, &QueuedEvent)| {
            bytes += queued.event.bytes.len();
            queued.event.bytes.len() < self.refused_length && !self.is_full(*place, bytes)
        };
        queue.iter().enumerate().take_while(fits).count().max(1).min(queue.len())
    }

    /// Appends events and their position. Returns `false` if the ledger wants them in smaller parts.
    ///
    /// # Errors
    /// Also if one event alone is too large.
    pub(crate) fn commit(
        &mut self,
        source: &mut Source<'_>,
        update: Update,
        events: &[QueuedEvent],
        meanwhile: &mut dyn FnMut(),
    ) -> Result<bool, Error> {
        self.send_deferred(source)?;
        // A position that was copied from a deferred one must not be stored.
        if update.position.last_index >= Some(DEFERRED_INDEX) {
            return Err(Error::Outdated);
        }
        let is_appended = self.append(source, vec![(update, events)], meanwhile)?;
        self.taken_events += if is_appended { events.len() } else { 0 };
        Ok(is_appended)
    }

    /// One transaction, in which each position follows its events. After a refusal, it lowers a limit and returns `false`.
    fn append(
        &mut self,
        source: &mut Source<'_>,
        mut files: Vec<(Update, &[QueuedEvent])>,
        meanwhile: &mut dyn FnMut(),
    ) -> Result<bool, Error> {
        let check = newest_other(source, files.first().map(|(update, _)| update.number));
        let count = files.len();
        let parts = (1..)
            .zip(&mut files)
            .map(|(number, (update, events))| self.part(source, update, events, number == count));
        let (parts, keys): (Vec<_>, Vec<_>) = parts.collect::<Result<_, _>>()?;
        let transaction = Transaction { check, parts };
        // Crash here: the events, their keys and their positions are all in the ledger, or none of them is.
        let (error, is_value_too_long) = match source.ledger.commit(&transaction, meanwhile) {
            Ok(Commit::Appended(last)) => {
                let mut next = last + 1 - transaction.parts.iter().map(Part::length).sum::<u64>();
                for (((update, _), part), keys) in
                    files.into_iter().zip(&transaction.parts).zip(keys)
                {
                    next += part.length();
                    let index = next - 1;
                    let last = part.entries.last().map(|it| it.value);
                    source.catalog.note_last_entry(update.number, index, last);
                    if let Some(keys) = keys {
                        source.keys.add(index - 1 - part.entries.len() as u64, &keys);
                    }
                    record(source, update, index);
                }
                return Ok(true);
            }
            Ok(Commit::ValueTooLong(error)) => (error, true),
            Ok(Commit::TooLarge(error)) => (error, false),
            Err(error) => {
                self.unconfirmed = files.into_iter().map(|(update, _)| update).collect();
                return Err(error);
            }
        };
        let lengths =
            || transaction.parts.iter().flat_map(|part| &part.entries).map(|it| it.value.len());
        let longest = lengths().max().unwrap_or(0);
        let mut keys = transaction.parts.iter().flat_map(|part| &part.keys);
        if is_value_too_long && longest > 1 && keys.all(|put| put.value.len() <= longest) {
            self.refused_length = longest;
        } else if files.iter().map(|(_, events)| events.len()).sum::<usize>() > 1 {
            let records = transaction.parts.iter().skip(1).map(|part| part.record.value.len());
            let bytes = lengths().chain(records).map(|length| length + self.entry_length).sum();
            self.batch_length_max = self.batch_length_max.min(bytes) / 2;
        } else {
            return Err(Error::Ledger(error));
        }
        Ok(false)
    }

    /// Also completes the position, and returns the record of the events' row keys.
    fn part<'e>(
        &self,
        source: &Source<'_>,
        update: &mut Update,
        events: &'e [QueuedEvent],
        is_last: bool,
    ) -> Result<(Part<'e>, Option<KeyRecord>), Error> {
        let entries = self.entries(events, &mut update.position)?;
        update.position.writer.clone_from(&self.writer);
        let keys = Vec::from_iter(events.iter().filter_map(|queued| queued.key));
        source.keys.expect_capacity_for(keys.len())?;
        let keys = events.last().filter(|_| !keys.is_empty()).map(|last| {
            let mut record = KeyRecord::of_batch(&keys, Some(update.position.batch));
            record.unterminated = last.is_unterminated.then_some(last.event.bytes.len());
            record
        });
        let (header, catalog) = (source.header(), &source.catalog);
        let known = (update.number <= catalog.len()).then(|| catalog.get(update.number));
        let part = Part {
            gap: update.gap.as_ref().map(|gap| (header.gaps_key(), header.encode(gap))),
            keys: keys.as_ref().map(|keys| put_of_keys(source, keys)),
            entries,
            record: ConditionalPut {
                key: header.position_key(update.number),
                value: header.encode_position(&update.position, is_last),
                if_index: known.filter(|known| !known.is_deferred()).map(|known| known.index),
            },
        };
        Ok((part, keys))
    }

    /// Also notes in the position how they are stored.
    fn entries<'a>(
        &self,
        events: &'a [QueuedEvent],
        position: &mut Position,
    ) -> Result<Vec<StreamEntry<'a>>, Error> {
        if !events.is_empty() {
            position.batch = Batch::Events(events.len() as u64);
            position.last_index = None;
        }
        let whole = |queued: &'a QueuedEvent| StreamEntry {
            value: &queued.event.bytes,
            content_type: queued.content_type,
            piece: None,
        };
        let long = match events {
            [only] if only.event.bytes.len() >= self.refused_length => &only.event.bytes,
            _ => return Ok(events.iter().map(whole).collect()),
        };
        // The node does not say its limit. It is mostly a power of two.
        let length = 1 << (self.refused_length - 1).ilog2();
        let all = long.len().div_ceil(length);
        if all > ENTRIES_MAX {
            let rule = format!(
                "an event has at most {ENTRIES_MAX} pieces, found one of {} bytes, and the node takes about {length}",
                long.len()
            );
            let hint = "raise the node's `value_length_max`, and start this command again";
            return Err(Error::unfit(rule, hint));
        }
        position.batch = Batch::Pieces { entries: all as u64, length: length as u64 };
        let piece =
            |(value, number)| StreamEntry { value, content_type: "", piece: Some((number, all)) };
        Ok(long.chunks(length).zip(1..).map(piece).collect())
    }

    /// Writes the mark of `--from-end`.
    pub(crate) fn commit_start(source: &mut Source<'_>) -> Result<(), Error> {
        let skipped_events =
            source.catalog.all().map(|(_, known)| known.position.cursor.events).sum();
        let start = Start { skipped_files: source.catalog.len() as u64, skipped_events };
        let (key, value) = (source.header().start_key(), source.header().encode(&start));
        match commit_alone(source, ConditionalPut { key, value, if_index: None })? {
            Commit::Appended(_) => source.catalog.note_start(),
            Commit::ValueTooLong(error) | Commit::TooLarge(error) => {
                return Err(Error::Ledger(error));
            }
        }
        Ok(())
    }

    /// Stores the keys of rows that are not sent now: `--from-end` skips them, or they were sent without a key.
    pub(crate) fn commit_keys(
        source: &mut Source<'_>,
        mut rows: &[(KeyHash, Span)],
    ) -> Result<(), Error> {
        let mut length = RECEIPTS_MAX;
        loop {
            let (part, rest) = rows.split_at(length.min(rows.len()));
            let mut keys = KeyRecord::of_known(part);
            keys.partial = !rest.is_empty();
            keys.keyless_rows = source.keys.keyless_rows.filter(|_| rest.is_empty());
            // Crash here: the next run finds no record that is not partial, and stores all keys again.
            match commit_alone(source, put_of_keys(source, &keys))? {
                Commit::Appended(index) => {
                    source.keys.add(index, &keys);
                    rows = rest;
                }
                _ if part.len() > 1 => length = part.len() / 2,
                Commit::ValueTooLong(error) | Commit::TooLarge(error) => {
                    return Err(Error::Ledger(error));
                }
            }
            if rows.is_empty() {
                return Ok(());
            }
        }
    }

    /// Loads the positions again, and learns what became of the last transaction.
    ///
    /// # Errors
    /// Also if another process keeps writing them.
    pub(crate) fn reload(&mut self, source: &mut Source<'_>) -> Result<(), Error> {
        let before = source.catalog.newest_index();
        self.deferred.clear();
        source.load()?;
        self.unconfirmed.retain(|update| update.number <= source.catalog.len());
        for update in self.unconfirmed.drain(..) {
            let known = source.catalog.get(update.number);
            if Some(known.index) > before && known.position.writer == self.writer {
                let index = known.index;
                record(source, update, index);
            }
        }
        if source.catalog.newest_index() < before {
            source.status.report(Notice::PositionsLost);
        }
        let is_foreign = |known: &KnownPosition| {
            Some(known.index) > before && known.position.writer != self.writer
        };
        self.foreign_changes += u32::from(source.catalog.all().any(|(_, known)| is_foreign(known)));
        if self.foreign_changes >= FOREIGN_CHANGES_MAX { Err(Error::SecondSender) } else { Ok(()) }
    }
}

fn commit_alone(source: &Source<'_>, record: ConditionalPut) -> Result<Commit, Error> {
    let check = newest_other(source, None);
    let parts = vec![Part { gap: None, keys: None, entries: Vec::new(), record }];
    source.ledger.commit(&Transaction { check, parts }, &mut || ())
}

fn put_of_keys(source: &Source<'_>, keys: &KeyRecord) -> ConditionalPut {
    let (header, known) = (source.header(), &source.keys);
    ConditionalPut { key: header.keys_key(), value: header.encode(keys), if_index: known.newest }
}

/// The key and index of the newest position. If that is unchanged, no restore has taken any position back.
fn newest_other(source: &Source<'_>, written: Option<Number>) -> Option<(String, u64)> {
    let newest = source.catalog.newest().filter(|newest| Some(*newest) != written)?;
    Some((source.header().position_key(newest), source.catalog.get(newest).index))
}

/// Notes a position that is in the ledger.
fn record(source: &mut Source<'_>, update: Update, index: u64) {
    let Update { position, gap, .. } = &update;
    {
        let mut counts = source.status.counts();
        let (events, entries) = (position.batch.events(), position.batch.entries());
        if entries > 0 {
            counts.events += events;
            counts.first_index.get_or_insert(index - entries);
            counts.last_index = Some(index - 1);
        } else if let Batch::Skipped(_) = position.batch {
            counts.skipped += events;
        }
        counts.gaps += u64::from(gap.as_ref().is_some_and(|gap| gap.kind != GapKind::SplitLine));
    }
    if let Some(gap) = gap.clone() {
        source.status.report(Notice::Gap { gap, key: source.header().gaps_key() });
    }
    set_position(source, update, index);
}

fn set_position(source: &mut Source<'_>, update: Update, index: u64) {
    let Update { number, position, progress, first_hash, .. } = update;
    let first = first_hash.map_or(FirstEvent::NotAsked, FirstEvent::Hash);
    let known = KnownPosition::new(index, position.committed_at(index));
    source.catalog.set(number, KnownPosition { progress, first, ..known });
}
