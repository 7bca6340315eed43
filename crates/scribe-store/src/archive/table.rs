//! The table of pieces: for each segment, which objects were seen to follow each other without a gap. Pure.
//!
//! While a list shows the same objects, each ends where the next begins, and no head must be read. A row has only a digest
//! of them, because a quiet ledger makes half a million pieces a year. A row that does not fit the list means nothing.

use std::collections::{BTreeMap, BTreeSet};

use scribe_proof::hash::sha256;

use super::cursor::Place;

const MAGIC: &[u8; 8] = b"SCRPIEC1";

/// One version of a piece, as a list shows it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Stored {
    pub(super) place: Place,
    pub(super) length: u64,
    /// Differs between versions; 0 if the store gives no ETag.
    mark: u64,
}

impl Stored {
    pub(super) fn new(place: Place, length: u64, e_tag: Option<&str>) -> Self {
        // Some stores quote an ETag in a header, and not in a list.
        let text = e_tag.map(|tag| format!("{} {length} {}", place.offset, tag.trim_matches('"')));
        let mark = text.and_then(|text| sha256(text.as_bytes()).0.first_chunk().copied());
        Self { place, length, mark: mark.map_or(0, u64::from_be_bytes) }
    }

    pub(super) fn is_beside(&self, other: &Self) -> bool {
        self.place.segment == other.place.segment
    }
}

/// The first pieces of a segment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Row {
    count: u64,
    /// XOR of their marks.
    digest: u64,
    plain: u64,
    stored: u64,
    /// The segment has at least so many plain bytes in the store.
    seen: u64,
    /// Counts replacements: a list that began before one is out of date.
    edits: u64,
}

impl Row {
    fn push(&mut self, piece: Stored, plain_length: u64) {
        if piece.place.offset == self.plain && plain_length > 0 {
            self.count += 1;
            self.digest ^= piece.mark;
            self.plain += plain_length;
            self.stored += piece.length;
        }
        self.seen = self.seen.max(piece.place.offset.saturating_add(plain_length));
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Table(BTreeMap<u32, Row>);

impl Table {
    pub(super) fn row(&self, segment: u32) -> Row {
        self.0.get(&segment).copied().unwrap_or_default()
    }

    /// The plain lengths of the first of a segment's listed pieces, as far as they are known.
    pub(super) fn lengths(&self, listed: &[Stored]) -> Vec<u64> {
        let row = listed.first().map(|first| self.row(first.place.segment)).unwrap_or_default();
        let known = listed.get(..row.count as usize).unwrap_or_default();
        let digest =
            known.iter().try_fold(0, |all, piece| (piece.mark != 0).then_some(all ^ piece.mark));
        if digest != Some(row.digest) {
            return Vec::new();
        }
        let ends = known.iter().skip(1).map(|next| next.place.offset).chain([row.plain]);
        known.iter().zip(ends).map(|(piece, end)| end.saturating_sub(piece.place.offset)).collect()
    }

    /// A whole piece was read.
    pub(super) fn read(&mut self, piece: Stored, plain_length: u64) {
        self.0.entry(piece.place.segment).or_default().push(piece, plain_length);
    }

    /// A piece was replaced while its row was `before`. Without `new`, the outcome is unknown.
    pub(super) fn replaced(&mut self, before: Row, old: Stored, new: Option<Stored>) {
        let row = self.0.entry(old.place.segment).or_default();
        let after = new.filter(|_| old.place.offset < before.plain).map(|new| Row {
            digest: before.digest ^ old.mark ^ new.mark,
            stored: (before.stored + new.length).saturating_sub(old.length),
            ..before
        });
        *row = Row { seen: row.seen, edits: row.edits + 1, ..after.unwrap_or_default() };
    }

    /// All pieces of a segment, and the plain lengths of the first ones. The table was `before` when the list began.
    pub(super) fn listed(
        &mut self,
        before: &Self,
        pieces: &[Stored],
        lengths: impl Iterator<Item = u64>,
    ) {
        let Some(Place { segment, offset }) = pieces.last().map(|last| last.place) else { return };
        let (before, now) = (before.row(segment), self.row(segment));
        let mut row = Row { seen: offset.saturating_add(1), edits: now.edits, ..Row::default() };
        if now.edits == before.edits {
            pieces.iter().zip(lengths).for_each(|(piece, length)| row.push(*piece, length));
        }
        if now != before {
            row.seen = row.seen.max(now.seen);
        }
        self.0.insert(segment, row);
    }

    /// Forgets the segments that a list of the whole archive lacks.
    pub(super) fn keep_listed(&mut self, before: &Self, listed: &BTreeSet<u32>) {
        self.0.retain(|segment, row| listed.contains(segment) || *row != before.row(*segment));
    }

    /// The segments that have more pieces than their rows.
    pub(crate) fn incomplete(&self) -> Vec<u32> {
        self.0.iter().filter(|(_, row)| row.plain < row.seen).map(|(segment, _)| *segment).collect()
    }

    /// Stored and plain bytes, if no row is incomplete.
    pub(crate) fn bytes(&self) -> Option<(u64, u64)> {
        self.0.values().try_fold((0, 0), |(stored, plain), row| {
            (row.plain >= row.seen).then_some((stored + row.stored, plain + row.plain))
        })
    }

    /// `None` with fewer pieces than `pieces_min`.
    pub(crate) fn encode(&self, pieces_min: u64) -> Option<Vec<u8>> {
        let mut out = MAGIC.to_vec();
        for (segment, row) in &self.0 {
            let words = [u64::from(*segment), row.count, row.digest, row.plain, row.stored];
            out.extend(words.into_iter().flat_map(u64::to_be_bytes));
        }
        out.extend(crc32c::crc32c(&out).to_be_bytes());
        (self.0.values().map(|row| row.count).sum::<u64>() >= pieces_min).then_some(out)
    }

    /// The rows up to this segment; `None` unless each has all its pieces, and their ETags.
    pub(super) fn encode_through(&self, last: u32) -> Option<Vec<u8>> {
        let is_whole = |row: &Row| row.plain >= row.seen && row.digest != 0;
        let rows = (0..=last)
            .map(|segment| Some((segment, *self.0.get(&segment).filter(|row| is_whole(row))?)));
        Self(rows.collect::<Option<_>>()?).encode(0)
    }

    /// Takes the encoded rows that know more than its own. Stops at damage.
    pub(crate) fn load(&mut self, bytes: &[u8]) -> Option<()> {
        let (covered, crc) = bytes.split_last_chunk::<4>()?;
        let rows = covered
            .strip_prefix(MAGIC)
            .filter(|_| crc32c::crc32c(covered).to_be_bytes() == *crc)?;
        for words in rows.as_chunks::<8>().0.as_chunks::<5>().0 {
            let [segment, count, digest, plain, stored] = words.map(u64::from_be_bytes);
            u32::try_from(segment | count | plain | stored).ok()?;
            let row = self.0.entry(segment as u32).or_default();
            if row.count < count {
                *row = Row { count, digest, plain, stored, ..*row };
            }
        }
        Some(())
    }
}
