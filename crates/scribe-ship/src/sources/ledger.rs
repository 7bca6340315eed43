//! What a source needs of a ledger. Each call waits out the faults that may pass.

use std::ops::Range;

use scribe_client::limits::MIB;
use scribe_client::wire::RECEIPTS_MAX;
use scribe_proof::{Hash, Leaf, Opening, Receipt, commitment};

use super::equality::{RowDigest, digest_of};
use super::error::Error;
use super::position::{Batch, Header, Position, Span};
use super::private_hash::private_hash;

pub(super) const PENDING_LENGTH_MAX: usize = 8 * MIB;
/// Stands for the first entry of a file that waits for its transaction. No ledger reaches it, nor does a dry run.
pub(super) const DEFERRED_INDEX: u64 = 1 << 63;

/// The commitments of these entries of the stream; `None` for an erased one.
///
/// # Errors
/// [`Error::Outdated`] if one of them is deferred.
pub(super) fn commitments_of(
    ledger: &dyn Ledger,
    indexes: &[u64],
) -> Result<Vec<Option<Commitment>>, Error> {
    if indexes.iter().any(|index| *index >= DEFERRED_INDEX) {
        return Err(Error::Outdated);
    }
    ledger.commitments(indexes)
}

/// One version of a key under `sources/`.
#[derive(Debug, Clone)]
pub struct Version {
    pub(super) index: u64,
    /// `None` if it is erased or a tombstone.
    pub(super) value: Option<Vec<u8>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Order {
    OldestFirst,
    NewestFirst,
}

/// Tells whether an entry has a given value, without the permission to read it.
#[derive(Debug, Clone)]
pub enum Commitment {
    Stored {
        opening: Opening,
        hash: Hash,
    },
    /// The private hash of a value that a dry run has appended in memory.
    Unsent(u64),
}

impl Commitment {
    /// `None` if the entry is erased.
    pub fn of(receipt: Receipt) -> Option<Commitment> {
        let hash = Leaf::parse(&receipt.leaf).ok()?.commitment;
        Some(Commitment::Stored { opening: receipt.opening?, hash })
    }

    pub fn is_of(&self, value: &[u8]) -> bool {
        match self {
            Commitment::Stored { opening, hash } => {
                commitment(&opening.salt, &opening.metadata, value) == *hash
            }
            Commitment::Unsent(hash) => private_hash(value) == *hash,
        }
    }
}

/// The first and the last event of an earlier file, unless they are erased.
pub(crate) struct Ends {
    pub(super) first: Option<EndEvent>,
    pub(super) last: Option<EndEvent>,
}

/// An event that is looked for in each line of a new file. A commitment for each line would cost more than the load.
pub(crate) enum EndEvent {
    /// Its private hash: this process has read it.
    Read(u64),
    Stored {
        commitment: Commitment,
        length: Option<u64>,
    },
}

impl EndEvent {
    /// `hash` is the private hash of `bytes`.
    pub(super) fn is_of(&self, bytes: &[u8], hash: u64) -> bool {
        match self {
            EndEvent::Read(own) => *own == hash,
            EndEvent::Stored { commitment, length } => {
                length.is_none_or(|own| own == bytes.len() as u64) && commitment.is_of(bytes)
            }
        }
    }
}

/// Tells whether an event in the ledger has given bytes.
pub struct StoredEvent {
    pub(super) place: Span,
    /// One for each of its entries; `None` for an erased one.
    commitments: Vec<Option<Commitment>>,
}

impl StoredEvent {
    /// Each place is that of one event.
    pub(super) fn fetch(ledger: &dyn Ledger, places: &[Span]) -> Result<Vec<StoredEvent>, Error> {
        let indexes: Vec<u64> = places.iter().flat_map(|place| place.indexes()).collect();
        let mut commitments = commitments_of(ledger, &indexes)?.into_iter();
        if commitments.len() != indexes.len() {
            return Err(Error::Outdated);
        }
        let stored = |place: &Span| StoredEvent {
            place: *place,
            commitments: commitments.by_ref().take(place.indexes().count()).collect(),
        };
        Ok(places.iter().map(stored).collect())
    }

    pub(super) fn is_erased(&self) -> bool {
        self.commitments.iter().all(Option::is_none)
    }

    pub(super) fn has_erased_part(&self) -> bool {
        self.commitments.iter().any(Option::is_none)
    }

    /// An erased entry passes for any bytes.
    pub(super) fn is_of(&self, bytes: &[u8]) -> bool {
        let pieces = bytes.chunks(match self.place.batch {
            Batch::Pieces { length, .. } => usize::try_from(length).unwrap_or(usize::MAX),
            _ => usize::MAX,
        });
        pieces.len() == self.commitments.len()
            && pieces
                .zip(&self.commitments)
                .all(|(piece, commitment)| commitment.as_ref().is_none_or(|it| it.is_of(piece)))
    }
}

#[derive(Default, Clone, Copy)]
pub(crate) struct RowCounts {
    pub(super) equal: u64,
    pub(super) differing: u64,
    /// The stored row is erased, or `--from-end` has left it out.
    pub(super) uncompared: u64,
}

/// Compares rows with stored ones, many in each request.
pub(crate) struct RowComparer<'a> {
    ledger: &'a dyn Ledger,
    rows: Vec<Vec<u8>>,
    places: Vec<Span>,
    length: usize,
    /// Without the rows that wait for the next request.
    pub(super) counts: RowCounts,
}

impl<'a> RowComparer<'a> {
    pub(super) fn new(ledger: &'a dyn Ledger) -> RowComparer<'a> {
        RowComparer {
            ledger,
            rows: Vec::new(),
            places: Vec::new(),
            length: 0,
            counts: RowCounts::default(),
        }
    }

    pub(super) fn add(&mut self, row: Vec<u8>, place: Span) -> Result<(), Error> {
        self.length += row.len();
        self.rows.push(row);
        self.places.push(place);
        if self.rows.len() == RECEIPTS_MAX || self.length >= PENDING_LENGTH_MAX {
            self.finish()?;
        }
        Ok(())
    }

    /// Compares the rows that wait.
    pub(super) fn finish(&mut self) -> Result<RowCounts, Error> {
        let stored = StoredEvent::fetch(self.ledger, &std::mem::take(&mut self.places))?;
        for (row, stored) in self.rows.drain(..).zip(stored) {
            if stored.is_erased() {
                self.counts.uncompared += 1;
            } else if stored.is_of(&row) {
                self.counts.equal += 1;
            } else {
                self.counts.differing += 1;
            }
        }
        self.length = 0;
        Ok(self.counts)
    }
}

/// One new version of the stream.
pub(crate) struct StreamEntry<'a> {
    pub(super) value: &'a [u8],
    pub(super) content_type: &'static str,
    /// Which piece of how many, from 1.
    pub(super) piece: Option<(usize, usize)>,
}

/// Appended whole or not at all, in the order of its fields.
pub struct Transaction<'a> {
    /// A key whose newest version must have this index.
    pub(super) check: Option<(String, u64)>,
    /// At least one.
    pub(super) parts: Vec<Part<'a>>,
}

/// What a transaction has of one file, in the order of its fields.
pub(crate) struct Part<'a> {
    /// Key and value.
    pub(super) gap: Option<(String, Vec<u8>)>,
    /// The hashes of the entries' row keys.
    pub(super) keys: Option<ConditionalPut>,
    pub(super) entries: Vec<StreamEntry<'a>>,
    /// A position, or another record of the source.
    pub(super) record: ConditionalPut,
}

impl Part<'_> {
    /// How many entries it appends.
    pub(super) fn length(&self) -> u64 {
        self.entries.len() as u64
            + u64::from(self.gap.is_some())
            + u64::from(self.keys.is_some())
            + 1
    }
}

pub(crate) struct ConditionalPut {
    pub(super) key: String,
    pub(super) value: Vec<u8>,
    /// The index of the key's newest version; `None` if it must have none.
    pub(super) if_index: Option<u64>,
}

pub enum Commit {
    /// The index of the transaction's last entry.
    Appended(u64),
    /// The longest entry is above the node's limit for a value.
    ValueTooLong(scribe_client::Error),
    /// The transaction is above a limit of a proxy or of the principal. A shorter one may pass.
    TooLarge(scribe_client::Error),
}

pub trait Ledger {
    /// The sources that this token can list.
    fn source_names(&self) -> Result<Vec<String>, Error>;

    /// The newest version of each key.
    fn latest(&self, keys: &[String]) -> Result<Vec<Option<Version>>, Error>;

    /// The first versions of a key among these indexes, at most `limit`. None only if there is none.
    /// If the indexes end inside a transaction, none of its entries is returned.
    fn history(
        &self,
        key: &str,
        indexes: Range<u64>,
        order: Order,
        limit: u64,
    ) -> Result<Vec<Version>, Error>;

    /// For each of these entries of the stream; `None` for an erased one.
    fn commitments(&self, indexes: &[u64]) -> Result<Vec<Option<Commitment>>, Error>;

    /// Reads these rows of the stream, which are in the order of their indexes. `size` ends a transaction after them.
    ///
    /// # Errors
    /// The token may not read the stream. [`Error::Outdated`] if a row was erased since its receipt was fetched.
    fn digests(
        &self,
        stream: &str,
        rows: &[&StoredEvent],
        size: u64,
    ) -> Result<Vec<RowDigest>, Error> {
        let indexes = Vec::from_iter(rows.iter().flat_map(|row| row.place.indexes()));
        let mut page = Vec::<Version>::new();
        let mut value_at = |index: u64| {
            if page.last().is_none_or(|last| last.index < index) {
                // One request serves the rows that lie close together.
                let near = indexes.partition_point(|later| *later < index + RECEIPTS_MAX as u64);
                let limit = indexes[near - 1] - index + 1;
                page = self.history(stream, index..size, Order::OldestFirst, limit)?;
            }
            let place = page.binary_search_by_key(&index, |version| version.index);
            place.ok().and_then(|place| page[place].value.take()).ok_or(Error::Outdated)
        };
        let digest = |row: &&StoredEvent| {
            let pieces = row.place.indexes().map(&mut value_at).collect::<Result<Vec<_>, _>>()?;
            let value = pieces.concat();
            if row.is_of(&value) { Ok(digest_of(&value)) } else { Err(Error::Outdated) }
        };
        rows.iter().map(digest).collect()
    }

    /// May call `meanwhile` once, while the node works on the transaction.
    ///
    /// # Errors
    /// [`Error::Outdated`] if a condition fails. An earlier attempt of the same transaction may be the cause.
    fn commit(
        &self,
        transaction: &Transaction<'_>,
        meanwhile: &mut dyn FnMut(),
    ) -> Result<Commit, Error>;
}

/// The versions of a key, page by page. Pages grow, because many readers need only the first versions.
pub(crate) struct History<'a> {
    ledger: &'a dyn Ledger,
    key: String,
    indexes: Range<u64>,
    order: Order,
    limit: u64,
    page: std::vec::IntoIter<Version>,
}

impl<'a> History<'a> {
    pub(super) fn new(
        ledger: &'a dyn Ledger,
        key: &str,
        indexes: Range<u64>,
        order: Order,
    ) -> Self {
        History {
            ledger,
            key: key.to_owned(),
            indexes,
            order,
            limit: 8,
            page: Vec::new().into_iter(),
        }
    }

    pub(super) fn read(&mut self) -> Result<Option<Version>, Error> {
        if self.page.len() == 0 && !self.indexes.is_empty() {
            if self.indexes.end > DEFERRED_INDEX {
                return Err(Error::Outdated);
            }
            let page =
                self.ledger.history(&self.key, self.indexes.clone(), self.order, self.limit)?;
            match (page.last(), self.order) {
                (None, _) => self.indexes = 0..0,
                (Some(last), Order::OldestFirst) => self.indexes.start = last.index + 1,
                (Some(last), Order::NewestFirst) => self.indexes.end = last.index,
            }
            self.limit = (8 * self.limit).min(1_000);
            self.page = page.into_iter();
        }
        Ok(self.page.next())
    }

    /// The next version of a position's key, with its index.
    pub(super) fn read_position(
        &mut self,
        header: &Header,
    ) -> Result<Option<(u64, Position)>, Error> {
        let Some(Version { index, value }) = self.read()? else { return Ok(None) };
        Ok(Some((index, header.decode_position(&self.key, index, value.as_deref())?)))
    }
}

/// Where the events of one position are, in the order of its file.
pub(crate) struct Spans<'a> {
    header: &'a Header,
    history: History<'a>,
    /// The remaining spans of the version that was read last, and whether they were sent from another file.
    version: (std::vec::IntoIter<Span>, bool),
}

impl<'a> Spans<'a> {
    pub(super) fn new(header: &'a Header, history: History<'a>) -> Spans<'a> {
        Spans { header, history, version: Default::default() }
    }

    /// The next span, and whether this position has sent or skipped its events itself.
    pub(super) fn read(&mut self) -> Result<Option<(Span, bool)>, Error> {
        while self.version.0.len() == 0
            && let Some((index, position)) = self.history.read_position(self.header)?
        {
            self.version =
                (position.spans(index).into_iter(), matches!(position.batch, Batch::Known(_)));
        }
        Ok(self.version.0.next().map(|span| (span, !self.version.1)))
    }
}
