//! Commits events together with their position, in transactions that the ledger takes.

use scribe_client::wire::RECEIPTS_MAX;

use super::catalog::{FirstEvent, KnownPosition};
use super::error::Error;
use super::ledger::{Commit, ConditionalPut, StreamEntry, Transaction};
use super::listing::private_hash;
use super::position::{Batch, ENTRIES_MAX, Gap, GapKind, Number, Position, Span, Start};
use super::reading::{Event, Progress};
use super::row_keys::{KeyHash, KeyRecord};
use super::source::Source;

/// Bytes of a batch of several events. As JSON, it stays below nginx's default limit for a request body.
const BATCH_LENGTH_MAX: usize = 750_000;
/// More than an entry takes beside its value, also by the count of a principal's limit.
const ENTRY_LENGTH: usize = 320;
/// After so many changes by another writer, that writer is alive. One may be the last request of a process that has died.
const FOREIGN_CHANGES_MAX: u32 = 2;

pub(super) struct QueuedEvent {
    pub(super) event: Event,
    pub(super) content_type: &'static str,
    pub(super) key: Option<KeyHash>,
    /// Whether the event is the last row of a CSV file, and has no line end.
    pub(super) is_unterminated: bool,
    /// The entry of the unterminated row that this one continues.
    pub(super) shorter_index: Option<u64>,
}

/// The next version of a position.
pub(super) struct Update {
    pub(super) number: Number,
    pub(super) position: Position,
    pub(super) progress: Option<Progress>,
    pub(super) first_hash: Option<u64>,
    pub(super) gap: Option<Gap>,
}

pub(super) struct Committer {
    writer: String,
    batch_length_max: usize,
    /// The shortest value that the node has refused.
    refused_length: usize,
    /// A transaction that was refused, perhaps only because its first attempt had been appended.
    unconfirmed: Option<Update>,
    foreign_changes: u32,
}

impl Committer {
    /// `daily_limit` is that of the principal, in bytes.
    pub(super) fn new(daily_limit: Option<u64>) -> Committer {
        // A batch of nearly the whole limit would wait until the principal has written nothing for a day.
        let share = daily_limit
            .map_or(usize::MAX, |limit| usize::try_from(limit / 4).unwrap_or(usize::MAX));
        Committer {
            writer: format!("{:016x}", rand::random::<u64>()),
            batch_length_max: BATCH_LENGTH_MAX.min(share),
            refused_length: usize::MAX,
            unconfirmed: None,
            foreign_changes: 0,
        }
    }

    /// Whether a batch of so many events and bytes takes no further one.
    pub(super) fn is_full(&self, events: usize, bytes: usize) -> bool {
        // The receipts of a batch then fit into one request.
        events >= RECEIPTS_MAX || bytes + events * ENTRY_LENGTH >= self.batch_length_max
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
    pub(super) fn commit(
        &mut self,
        source: &mut Source<'_>,
        mut update: Update,
        events: &[QueuedEvent],
    ) -> Result<bool, Error> {
        let entries = self.entries(events, &mut update.position)?;
        update.position.writer.clone_from(&self.writer);
        let longest = entries.iter().map(|entry| entry.value.len()).max().unwrap_or(0);
        let bytes: usize = entries.iter().map(|entry| entry.value.len() + ENTRY_LENGTH).sum();
        let keys = Vec::from_iter(events.iter().filter_map(|queued| queued.key));
        source.keys.expect_capacity_for(keys.len())?;
        let keys = events.last().filter(|_| !keys.is_empty()).map(|last| {
            let mut record = KeyRecord::of_batch(&keys, Some(update.position.batch));
            record.unterminated = last.is_unterminated.then_some(last.event.bytes.len());
            record
        });
        let Source { header, catalog, .. } = &*source;
        let transaction = Transaction {
            check: newest_other(source, Some(update.number)),
            gap: update.gap.as_ref().map(|gap| (header.gaps_key(), header.encode(gap))),
            keys: keys.as_ref().map(|keys| put_of_keys(source, keys)),
            entries,
            record: ConditionalPut {
                key: header.position_key(update.number),
                value: header.encode(&update.position),
                if_index: (update.number <= catalog.len())
                    .then(|| catalog.get(update.number).index),
            },
        };
        let has_long_keys = transaction.keys.as_ref().is_some_and(|put| put.value.len() > longest);
        // Crash here: the events, their keys and their position are all in the ledger, or none of them is.
        match source.ledger.commit(&transaction) {
            Ok(Commit::Appended(index)) => {
                if let Some(last) = transaction.entries.last() {
                    let sent = (index - 1, private_hash(last.value));
                    source.catalog.last_sent.insert(update.number, sent);
                }
                if let Some(keys) = keys {
                    source.keys.add(index - 1 - transaction.entries.len() as u64, &keys);
                }
                record(source, update, index);
                return Ok(true);
            }
            Ok(Commit::ValueTooLong(_)) if longest > 1 && !has_long_keys => {
                self.refused_length = longest
            }
            Ok(Commit::ValueTooLong(_) | Commit::TooLarge(_)) if events.len() > 1 => {
                self.batch_length_max = self.batch_length_max.min(bytes) / 2
            }
            Ok(Commit::ValueTooLong(error) | Commit::TooLarge(error)) => {
                return Err(Error::Ledger(error));
            }
            Err(error) => {
                self.unconfirmed = Some(update);
                return Err(error);
            }
        }
        Ok(false)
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
    pub(super) fn commit_start(source: &mut Source<'_>) -> Result<(), Error> {
        let skipped_events =
            source.catalog.all().map(|(_, known)| known.position.cursor.events).sum();
        let start = Start { skipped_files: source.catalog.len() as u64, skipped_events };
        let (key, value) = (source.header.start_key(), source.header.encode(&start));
        match commit_alone(source, ConditionalPut { key, value, if_index: None })? {
            Commit::Appended(_) => source.catalog.has_start = true,
            Commit::ValueTooLong(error) | Commit::TooLarge(error) => {
                return Err(Error::Ledger(error));
            }
        }
        Ok(())
    }

    /// Stores the keys of rows that are not sent now: `--from-end` skips them, or they were sent without a key.
    pub(super) fn commit_keys(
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
    pub(super) fn reload(&mut self, source: &mut Source<'_>) -> Result<(), Error> {
        let before = source.catalog.newest_index();
        source.load()?;
        if let Some(update) =
            self.unconfirmed.take().filter(|update| update.number <= source.catalog.len())
        {
            let known = source.catalog.get(update.number);
            if Some(known.index) > before && known.position.writer == self.writer {
                let index = known.index;
                record(source, update, index);
            }
        }
        if source.catalog.newest_index() < before {
            source.status.say("warning: the ledger has lost its newest positions, as by a restore; the lines after them are sent again");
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
    source.ledger.commit(&Transaction { check, gap: None, keys: None, entries: Vec::new(), record })
}

fn put_of_keys(source: &Source<'_>, keys: &KeyRecord) -> ConditionalPut {
    let Source { header, keys: known, .. } = source;
    ConditionalPut { key: header.keys_key(), value: header.encode(keys), if_index: known.newest }
}

/// The key and index of the newest position. If that is unchanged, no restore has taken any position back.
fn newest_other(source: &Source<'_>, written: Option<Number>) -> Option<(String, u64)> {
    let newest = source.catalog.newest().filter(|newest| Some(*newest) != written)?;
    Some((source.header.position_key(newest), source.catalog.get(newest).index))
}

/// Notes a transaction that is in the ledger.
fn record(source: &mut Source<'_>, update: Update, index: u64) {
    let Update { number, position, progress, first_hash, gap } = update;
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
    if let Some(gap) = gap.filter(|_| !source.is_dry_run) {
        source
            .status
            .say(format_args!("warning: gap: {gap}; {} records it", source.header.gaps_key()));
    }
    let first = first_hash.map_or(FirstEvent::NotAsked, FirstEvent::Hash);
    let known = KnownPosition::new(index, position.committed_at(index));
    source.catalog.set(number, KnownPosition { progress, first, ..known });
}
