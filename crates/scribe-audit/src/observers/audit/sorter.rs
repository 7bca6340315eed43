//! Sorts the records of a ledger of any size. It shares no code with the node's sorter, whose result the audit checks.
//!
//! Consecutive entries are sorted into a *piece*, and eight pieces of one width are merged into one. Small pieces stay
//! in memory, others are temporary files. A reader merges the pieces of its range, and skips the entries outside it.
//! An entry has one item, or none if a field index does not cover it.
//!
//! There are fewer than 13 pieces of each width, so memory is about 25 small pieces and a buffer for each file.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::fs::File;
use std::io::{self, Write as _};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;

use scribe_proof::order::Record;

use super::scratch::Scratch;

/// Pieces that are merged at once. Runs grow by the same factor, so they end where pieces end.
const MERGED: usize = 8;
/// Bytes of an item before the key: length of the attachment, version, subtype, length of the key.
const BEFORE_KEY: usize = 6;
/// Bytes of a record after the key: leaf index and kind.
const AFTER_KEY: usize = 9;

/// How much a sorter keeps in memory.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Sizes {
    /// Entries of the smallest piece.
    pub(crate) piece_entries: u64,
    /// A larger piece is a file.
    pub(crate) memory_bytes: usize,
    /// Read or written at once.
    pub(crate) buffer_bytes: usize,
}

impl Sizes {
    pub(crate) const DEFAULT: Sizes =
        Sizes { piece_entries: 4_096, memory_bytes: 2 << 20, buffer_bytes: 256 << 10 };
    /// Enough for about 25 million entries with short keys.
    pub(crate) const WITHOUT_DISK: Sizes = Sizes { memory_bytes: 128 << 20, ..Sizes::DEFAULT };
}

/// What is sorted: one byte with the length of the attachment, a record as a run hashes it, and the attachment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Item<'a>(&'a [u8]);

impl<'a> Item<'a> {
    /// Appends an item. The attachment has at most 255 bytes.
    pub(crate) fn encode(record: &Record<'_>, attachment: &[u8], out: &mut Vec<u8>) {
        out.push(attachment.len() as u8);
        record.encode_into(out);
        out.extend_from_slice(attachment);
    }

    /// The item at the front of `bytes`, if all of it is there.
    pub(crate) fn first(bytes: &'a [u8]) -> Option<Item<'a>> {
        let [attached, .., high, low] = *bytes.first_chunk::<BEFORE_KEY>()?;
        let key = usize::from(u16::from_be_bytes([high, low]));
        bytes.get(..BEFORE_KEY + key + AFTER_KEY + usize::from(attached)).map(Item)
    }

    /// The items of `bytes`, one behind the other.
    pub(crate) fn all(mut bytes: &'a [u8]) -> impl Iterator<Item = Item<'a>> {
        std::iter::from_fn(move || {
            let item = Item::first(bytes)?;
            bytes = &bytes[item.0.len()..];
            Some(item)
        })
    }

    pub(crate) fn bytes(self) -> &'a [u8] {
        self.0
    }

    pub(crate) fn record(self) -> &'a [u8] {
        &self.0[1..self.record_end()]
    }

    pub(crate) fn attachment(self) -> &'a [u8] {
        &self.0[self.record_end()..]
    }

    pub(crate) fn subtype(self) -> u16 {
        u16::from_be_bytes([self.0[2], self.0[3]])
    }

    pub(crate) fn key(self) -> &'a [u8] {
        &self.0[BEFORE_KEY..self.record_end() - AFTER_KEY]
    }

    pub(crate) fn index(self) -> u64 {
        let index = self.0[self.record_end() - AFTER_KEY..].first_chunk();
        index.map_or(0, |index| u64::from_be_bytes(*index))
    }

    pub(crate) fn is_put(self) -> bool {
        self.record().last() == Some(&(scribe_proof::LeafKind::Put as u8))
    }

    /// The order of a run.
    pub(crate) fn compare(self, other: Item<'_>) -> Ordering {
        let by_key = (self.subtype(), self.key()).cmp(&(other.subtype(), other.key()));
        by_key.then_with(|| self.index().cmp(&other.index()))
    }

    /// The subtype and the beginning of the key. Where these numbers differ, they give the order.
    fn rank(self) -> u128 {
        let (mut rank, key) = ([0; 16], self.key());
        rank[..2].copy_from_slice(&self.0[2..4]);
        match key.first_chunk::<14>() {
            Some(beginning) => rank[2..].copy_from_slice(beginning),
            None => rank[2..2 + key.len()].copy_from_slice(key),
        }
        u128::from_be_bytes(rank)
    }

    fn record_end(self) -> usize {
        self.0.len() - usize::from(self.0[0])
    }
}

/// The items of all entries so far.
#[derive(Debug)]
pub(crate) struct Sorter {
    sizes: Sizes,
    pub(crate) scratch: Scratch,
    /// Oldest and widest first, without gaps from entry 0 on.
    pieces: Vec<Piece>,
    /// The items after the pieces in the ledger's order, and where each begins.
    newest: Vec<u8>,
    starts: Vec<usize>,
    /// Whether an entry had no item.
    has_gaps: bool,
}

/// The sorted items of consecutive entries.
#[derive(Debug, Default)]
struct Piece {
    leaves: Range<u64>,
    file: Option<File>,
    file_length: u64,
    items: u64,
    /// Without a file, all items. With one, those that are not written yet.
    memory: Vec<u8>,
}

impl Sorter {
    pub(crate) fn new(sizes: Sizes, scratch: Scratch) -> Sorter {
        Sorter {
            sizes,
            scratch,
            pieces: Vec::new(),
            newest: Vec::new(),
            starts: Vec::new(),
            has_gaps: false,
        }
    }

    /// Number of entries.
    pub(crate) fn length(&self) -> u64 {
        self.in_pieces() + self.starts.len() as u64
    }

    fn in_pieces(&self) -> u64 {
        self.pieces.last().map_or(0, |last| last.leaves.end)
    }

    /// Takes the item of the next entry.
    pub(crate) fn push(&mut self, item: Item<'_>) -> io::Result<()> {
        self.add(item.0)
    }

    /// Takes the next entry, which has no item.
    pub(crate) fn skip(&mut self) -> io::Result<()> {
        self.has_gaps = true;
        self.add(&[])
    }

    fn add(&mut self, item: &[u8]) -> io::Result<()> {
        self.starts.push(self.newest.len());
        self.newest.extend_from_slice(item);
        if (self.starts.len() as u64) < self.sizes.piece_entries {
            return Ok(());
        }
        let leaves = self.in_pieces()..self.length();
        let mut piece = self.sort_newest(&leaves);
        piece.finish(self.sizes, &mut self.scratch)?;
        self.pieces.push(piece);
        self.newest.clear();
        self.starts.clear();
        while let Some((at, leaves)) = self.due() {
            let mut piece = Piece { leaves: leaves.clone(), ..Piece::default() };
            let parts = self.pieces[at..at + MERGED].iter().map(|part| part.read(self.sizes));
            merge(parts, &leaves, self.has_gaps, |item| {
                piece.push(item, self.sizes, &mut self.scratch)
            })?;
            piece.finish(self.sizes, &mut self.scratch)?;
            self.pieces.drain(at + 1..at + MERGED);
            self.pieces[at] = piece;
        }
        Ok(())
    }

    /// The first of the pieces to merge next, and the entries of all of them. They wait until half as many entries have
    /// followed. Runs stop ending between them at a quarter, so a state has no need for a part of a piece.
    fn due(&self) -> Option<(usize, Range<u64>)> {
        self.pieces.windows(MERGED).enumerate().find_map(|(at, parts)| {
            let leaves = parts[0].leaves.start..parts[MERGED - 1].leaves.end;
            let width = (parts[0].leaves.end - leaves.start) * MERGED as u64;
            let is_whole = leaves.end - leaves.start == width && leaves.start.is_multiple_of(width);
            (is_whole && self.length() >= leaves.end + width / 2).then_some((at, leaves))
        })
    }

    /// Visits the items of `leaves` in the order of a run. `leaves` ends at [`Sorter::length`] or before.
    pub(crate) fn visit(
        &self,
        leaves: &Range<u64>,
        mut visit: impl FnMut(Item<'_>),
    ) -> io::Result<()> {
        let newest = self.sort_newest(leaves);
        let overlaps =
            |piece: &&Piece| piece.leaves.start < leaves.end && leaves.start < piece.leaves.end;
        let pieces = self.pieces.iter().filter(overlaps).chain([&newest]);
        merge(pieces.map(|piece| piece.read(self.sizes)), leaves, self.has_gaps, |item| {
            visit(item);
            Ok(())
        })
    }

    /// The sorted items of those `leaves` that are in no piece yet.
    fn sort_newest(&self, leaves: &Range<u64>) -> Piece {
        let offset = |index: u64| {
            let start = self.starts.get(index.saturating_sub(self.in_pieces()) as usize);
            start.copied().unwrap_or(self.newest.len())
        };
        let bytes = &self.newest[offset(leaves.start)..offset(leaves.end)];
        let mut items: Vec<_> = Item::all(bytes).map(|item| (item.rank(), item)).collect();
        items.sort_unstable_by(|one, next| one.0.cmp(&next.0).then_with(|| one.1.compare(next.1)));
        let mut sorted = Vec::with_capacity(bytes.len());
        items.iter().for_each(|(_, item)| sorted.extend_from_slice(item.0));
        Piece {
            leaves: leaves.clone(),
            items: items.len() as u64,
            memory: sorted,
            ..Piece::default()
        }
    }

    /// The temporary files.
    #[cfg(test)]
    pub(crate) fn files(&self) -> impl Iterator<Item = &File> {
        self.pieces.iter().filter_map(|piece| piece.file.as_ref())
    }
}

impl Piece {
    fn push(&mut self, item: Item<'_>, sizes: Sizes, scratch: &mut Scratch) -> io::Result<()> {
        self.memory.extend_from_slice(item.0);
        self.items += 1;
        let capacity = if self.file.is_some() { sizes.buffer_bytes } else { sizes.memory_bytes };
        if self.memory.len() > capacity {
            self.write(scratch)?;
        }
        Ok(())
    }

    fn finish(&mut self, sizes: Sizes, scratch: &mut Scratch) -> io::Result<()> {
        if self.file.is_some() || self.memory.len() > sizes.memory_bytes {
            self.write(scratch)?;
        }
        self.memory.shrink_to_fit();
        Ok(())
    }

    fn write(&mut self, scratch: &mut Scratch) -> io::Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(scratch.file()?),
        };
        file.write_all(&self.memory)?;
        self.file_length += self.memory.len() as u64;
        self.memory.clear();
        Ok(())
    }

    fn read(&self, sizes: Sizes) -> Reader<'_> {
        Reader {
            file: self.file.as_ref(),
            unread: 0..self.file_length,
            items: (0, self.items),
            buffer_bytes: sizes.buffer_bytes,
            buffer: Cow::Borrowed(&self.memory),
            item: 0..0,
            rank: 0,
        }
    }
}

/// Stands at one item of a piece. The reader with the smallest item is the greatest, so that a heap has it on top.
struct Reader<'a> {
    file: Option<&'a File>,
    unread: Range<u64>,
    /// How many were read, and how many the piece has.
    items: (u64, u64),
    buffer_bytes: usize,
    buffer: Cow<'a, [u8]>,
    /// Where the item is in the buffer.
    item: Range<usize>,
    rank: u128,
}

impl Reader<'_> {
    fn item(&self) -> Item<'_> {
        Item(&self.buffer[self.item.clone()])
    }

    /// Goes to the next item of `leaves`, if there is one.
    fn advance(&mut self, leaves: &Range<u64>) -> io::Result<bool> {
        loop {
            let start = self.item.end;
            if let Some(item) = Item::first(&self.buffer[start..]) {
                self.item = start..start + item.0.len();
                self.items.0 += 1;
                if leaves.contains(&item.index()) {
                    self.rank = item.rank();
                    return Ok(true);
                }
                continue;
            }
            let Some(file) = self.file.filter(|_| !self.unread.is_empty()) else {
                return expect_all(self.items.0, self.items.1).map(|()| false);
            };
            // The beginning of an item moves to the front.
            let buffer = self.buffer.to_mut();
            let kept = buffer.len() - start;
            buffer.copy_within(start.., 0);
            let more = (self.unread.end - self.unread.start).min(self.buffer_bytes as u64);
            buffer.resize(kept + more as usize, 0);
            file.read_exact_at(&mut buffer[kept..], self.unread.start)?;
            self.unread.start += more;
            self.item = 0..0;
        }
    }
}

impl Ord for Reader<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        other.rank.cmp(&self.rank).then_with(|| other.item().compare(self.item()))
    }
}

impl PartialOrd for Reader<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Reader<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Reader<'_> {}

/// Visits the items of `leaves` in order. The readers must have each of them once, unless entries may have no item.
fn merge<'a>(
    readers: impl Iterator<Item = Reader<'a>>,
    leaves: &Range<u64>,
    has_gaps: bool,
    mut visit: impl FnMut(Item<'_>) -> io::Result<()>,
) -> io::Result<()> {
    let mut heap = BinaryHeap::new();
    for mut reader in readers {
        if reader.advance(leaves)? {
            heap.push(Box::new(reader));
        }
    }
    let (mut found, expected) = (0, leaves.end - leaves.start);
    while let Some(mut least) = heap.peek_mut() {
        visit(least.item())?;
        found += 1;
        if !least.advance(leaves)? {
            PeekMut::pop(least);
        }
    }
    if has_gaps { Ok(()) } else { expect_all(found, expected) }
}

/// A full disk may lose a write that it has accepted. That must not look like a false state.
fn expect_all(found: u64, expected: u64) -> io::Result<()> {
    match found == expected {
        true => Ok(()),
        false => Err(io::Error::other(format!("it has {found} records, {expected} were written"))),
    }
}
