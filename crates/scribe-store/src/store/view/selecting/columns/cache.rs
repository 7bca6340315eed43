//! Keeps the decoded parts of columns in memory, so that a further query or page pays only for the tokens that concern it.
//!
//! The key of an item has the CRC of its file's directory, so a rewritten file never meets the items of the one before. An
//! erasure replaces the whole cache, and a query that is still running then fills only the one that is being dropped.

use std::any::Any;
use std::cell::OnceCell;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use parking_lot::Mutex;
use quick_cache::Weighter;
use scribe_proof::Hash;
use scribe_proof::query::{Token, TokenTime};

use super::format::{ColumnEntry, ColumnReader, Directory, ReadAt};
use super::inverted::{InvertedColumn, KindRows, TimeGroup};
use super::probe::ColumnProbe;
use super::rows::RowBits;
use super::table::{Column, Status};
use crate::limits::MIB;

const BYTES_MAX: u64 = 48 * MIB as u64;

/// A table's first leaf, and the length and CRC that tell its files apart.
type TableId = (u64, u64, u32);

/// What is kept of a table. The numbers are positions in its directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Item {
    Directory,
    Statuses,
    LedgerTimes,
    Column(usize),
    Part(usize, u8),
    Probe(usize),
    Kinds(usize),
    /// With the hash of the formats and the zone by which its times are read.
    Times(usize, Hash),
}

/// An item with its size in bytes.
type Weighed = (Arc<dyn Any + Send + Sync>, usize);

#[derive(Debug, Clone)]
struct ItemBytes;

impl Weighter<(TableId, Item), Weighed> for ItemBytes {
    fn weight(&self, _: &(TableId, Item), (_, bytes): &Weighed) -> u64 {
        *bytes as u64 + 128
    }
}

/// It has one shard, because a single item can take a tenth of it.
#[derive(Debug)]
pub(crate) struct ColumnCache(
    Mutex<quick_cache::unsync::Cache<(TableId, Item), Weighed, ItemBytes>>,
);

impl Default for ColumnCache {
    fn default() -> Self {
        ColumnCache(Mutex::new(quick_cache::unsync::Cache::with_weighter(BYTES_MAX, ItemBytes)))
    }
}

impl ColumnCache {
    fn get<T: Any + Send + Sync>(&self, key: (TableId, Item)) -> Option<Arc<T>> {
        Arc::clone(&self.0.lock().get(&key)?.0).downcast().ok()
    }

    /// `make` also returns the item's size. It runs without the lock.
    fn get_or_make<T: Any + Send + Sync>(
        &self,
        key: (TableId, Item),
        make: impl FnOnce() -> Option<(Arc<T>, usize)>,
    ) -> Option<Arc<T>> {
        self.get(key).or_else(|| {
            let (item, bytes) = make()?;
            self.0.lock().insert(key, (Arc::clone(&item) as _, bytes));
            Some(item)
        })
    }
}

/// What a table knows of its rows besides their tokens.
#[derive(Debug)]
pub(super) struct StatusRows {
    /// In the order of [`Status::ALL`].
    by_status: [RowBits; 6],
    /// The earliest and the latest ledger time.
    pub(super) ledger_ms: RangeInclusive<u64>,
}

impl StatusRows {
    pub(super) fn with(&self, status: Status) -> &RowBits {
        &self.by_status[status as usize]
    }
}

/// The columns of some leaves, read through the cache. Each method returns `None` if the file is damaged.
pub(crate) struct CachedTable<'a> {
    cache: &'a ColumnCache,
    id: TableId,
    pub(super) reader: ColumnReader<'a>,
}

impl<'a> CachedTable<'a> {
    /// As [`ColumnReader::open`].
    pub(crate) fn open(
        cache: &'a ColumnCache,
        (read_at, length): (ReadAt<'a>, u64),
        segment: &[u8],
        leaves: &Range<u64>,
    ) -> Option<CachedTable<'a>> {
        let id = (leaves.start, length, Directory::crc_in(read_at)?);
        let directory = cache.get_or_make((id, Item::Directory), || {
            let directory = Directory::read(read_at, length, segment, leaves.end - leaves.start)?;
            let bytes = directory.byte_length();
            Some((Arc::new(directory), bytes))
        })?;
        Some(CachedTable { cache, id, reader: ColumnReader { read_at, directory } })
    }

    pub(super) fn rows(&self) -> usize {
        self.reader.directory.rows
    }

    pub(super) fn statuses(&self) -> Option<Arc<StatusRows>> {
        self.cache.get_or_make((self.id, Item::Statuses), || {
            let mut by_status = Status::ALL.map(|_| RowBits::none(self.rows()));
            (0..)
                .zip(self.reader.statuses()?)
                .for_each(|(row, it)| by_status[it as usize].insert(row));
            let times = self.reader.ledger_ms()?.into_iter();
            let (first, last) =
                times.fold((u64::MAX, 0), |(first, last), ms| (ms.min(first), ms.max(last)));
            let bytes = by_status.iter().map(RowBits::byte_length).sum();
            Some((Arc::new(StatusRows { by_status, ledger_ms: first..=last }), bytes))
        })
    }

    pub(super) fn ledger_ms(&self) -> Option<Arc<Vec<u64>>> {
        let read = || Some((Arc::new(self.reader.ledger_ms()?), 8 * self.rows()));
        self.cache.get_or_make((self.id, Item::LedgerTimes), read)
    }

    /// The column at this position in the directory.
    pub(super) fn column(&'a self, position: usize) -> CachedColumn<'a> {
        CachedColumn { table: self, position, decoded: OnceCell::new() }
    }
}

/// One column. It is decoded in full at most once, and only the forms that are asked for enter the cache.
pub(super) struct CachedColumn<'a> {
    table: &'a CachedTable<'a>,
    position: usize,
    decoded: OnceCell<Option<Column>>,
}

impl CachedColumn<'_> {
    pub(super) fn entry(&self) -> &ColumnEntry {
        &self.table.reader.directory.entries[self.position]
    }

    fn decoded(&self) -> Option<&Column> {
        self.decoded.get_or_init(|| self.table.reader.column(self.entry())).as_ref()
    }

    fn weighed(&self, column: &Column) -> (Arc<InvertedColumn>, usize) {
        let column = InvertedColumn::new(column, self.table.rows());
        let bytes = column.byte_length();
        (Arc::new(column), bytes)
    }

    pub(super) fn inverted(&self) -> Option<Arc<InvertedColumn>> {
        let make = || Some(self.weighed(self.decoded()?));
        self.table.cache.get_or_make((self.table.id, Item::Column(self.position)), make)
    }

    /// One part of a split column.
    pub(super) fn inverted_part(&self, number: u8) -> Option<Arc<InvertedColumn>> {
        let make = || Some(self.weighed(&self.table.reader.column_part(self.entry(), number)?));
        self.table.cache.get_or_make((self.table.id, Item::Part(self.position, number)), make)
    }

    /// Whether a query has needed its rows lately, so that a probe would save nothing.
    pub(super) fn is_inverted(&self) -> bool {
        self.table.cache.0.lock().contains_key(&(self.table.id, Item::Column(self.position)))
    }

    pub(super) fn probe(&self) -> Option<Arc<ColumnProbe>> {
        let CachedTable { cache, id, reader } = self.table;
        cache.get_or_make((*id, Item::Probe(self.position)), || {
            let probe = reader.probe(self.entry())?;
            let bytes = probe.byte_length();
            Some((Arc::new(probe), bytes))
        })
    }

    pub(super) fn kinds(&self) -> Option<Arc<KindRows>> {
        self.table.cache.get_or_make((self.table.id, Item::Kinds(self.position)), || {
            let (entry, rows) = (self.entry(), self.table.rows());
            let kinds = match entry.kind {
                Some(kind) => KindRows::of_one(kind, &self.table.reader.rows_of(entry)?, rows),
                None => KindRows::of(self.decoded()?, rows),
            };
            let bytes = kinds.byte_length();
            Some((Arc::new(kinds), bytes))
        })
    }

    /// The times of a whole column. `reader` identifies the function `read`.
    pub(super) fn times(
        &self,
        reader: Hash,
        read: impl Fn(&Token<'_>) -> Option<TokenTime>,
    ) -> Option<Arc<Vec<TimeGroup>>> {
        self.table.cache.get_or_make((self.table.id, Item::Times(self.position, reader)), || {
            let (first_ms, ledger_ms) =
                (*self.table.statuses()?.ledger_ms.start(), OnceCell::new());
            let is_ahead = |time: &TokenTime, row: u32| {
                let all = || ledger_ms.get_or_init(|| self.table.reader.ledger_ms()).as_ref();
                Some(time.is_ahead_of(first_ms) && time.is_ahead_of(all()?[row as usize]))
            };
            let groups = TimeGroup::all_of(self.decoded()?, read, is_ahead)?;
            let bytes = groups.iter().map(|it| size_of_val(it) + it.rows.byte_length()).sum();
            Some((Arc::new(groups), bytes))
        })
    }
}
