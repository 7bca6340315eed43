//! Sets of the rows of one table, as words of bits.

use std::ops::Range;

/// One bit for each row. Two sets that meet must be of the same table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct RowBits(Vec<u64>);

/// The positions of the bits that are set in a word, from either end.
struct SetBits(u64);

impl Iterator for SetBits {
    type Item = u32;

    fn next(&mut self) -> Option<u32> {
        let bit = (self.0 != 0).then(|| self.0.trailing_zeros())?;
        self.0 &= self.0 - 1;
        Some(bit)
    }
}

impl DoubleEndedIterator for SetBits {
    fn next_back(&mut self) -> Option<u32> {
        let bit = self.0.checked_ilog2()?;
        self.0 ^= 1 << bit;
        Some(bit)
    }
}

impl RowBits {
    /// None of so many rows.
    pub(crate) fn none(rows: usize) -> RowBits {
        RowBits(vec![0; rows.div_ceil(64)])
    }

    pub(crate) fn of(rows: usize, members: impl IntoIterator<Item = u32>) -> RowBits {
        let mut all = RowBits::none(rows);
        members.into_iter().for_each(|row| all.insert(row));
        all
    }

    /// As [`Self::of`], but faster, because a word is stored without being loaded.
    pub(crate) fn of_ascending(rows: usize, members: impl Iterator<Item = u32>) -> RowBits {
        let (mut all, mut last, mut word) = (RowBits::none(rows), 0, 0);
        for row in members {
            word = if row / 64 == last { word } else { 0 } | 1 << (row % 64);
            last = row / 64;
            all.0[last as usize] = word;
        }
        all
    }

    pub(crate) fn of_range(rows: usize, range: Range<usize>) -> RowBits {
        let below = |end: usize, at: usize| {
            u64::MAX.unbounded_shr(64 - end.saturating_sub(64 * at).min(64) as u32)
        };
        RowBits(
            (0..rows.div_ceil(64))
                .map(|at| below(range.end, at) & !below(range.start, at))
                .collect(),
        )
    }

    /// Reads one bit for each row, the lowest bit of a byte first.
    pub(crate) fn of_bytes(bytes: &[u8]) -> RowBits {
        let word = |bytes: &[u8]| bytes.iter().rfold(0, |word, byte| word << 8 | u64::from(*byte));
        RowBits(bytes.chunks(8).map(word).collect())
    }

    #[inline]
    pub(crate) fn insert(&mut self, row: u32) {
        self.0[row as usize / 64] |= 1 << (row % 64);
    }

    #[inline]
    pub(crate) fn contains(&self, row: u32) -> bool {
        self.0[row as usize / 64] >> (row % 64) & 1 == 1
    }

    pub(crate) fn add(&mut self, other: &RowBits) {
        self.0.iter_mut().zip(&other.0).for_each(|(own, other)| *own |= other);
    }

    pub(crate) fn remove(&mut self, other: &RowBits) {
        self.0.iter_mut().zip(&other.0).for_each(|(own, other)| *own &= !other);
    }

    /// The rows that both have.
    #[must_use]
    pub(crate) fn and(&self, other: &RowBits) -> RowBits {
        RowBits(self.0.iter().zip(&other.0).map(|(own, other)| own & other).collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.iter().all(|word| *word == 0)
    }

    pub(crate) fn has_all(&self, other: &RowBits) -> bool {
        self.0.iter().zip(&other.0).fold(0, |missing, (own, other)| missing | other & !own) == 0
    }

    pub(crate) fn count(&self) -> u64 {
        self.0.iter().map(|word| u64::from(word.count_ones())).sum()
    }

    pub(crate) fn count_in(&self, other: &RowBits) -> u64 {
        self.0.iter().zip(&other.0).map(|(own, other)| u64::from((own & other).count_ones())).sum()
    }

    /// The rows, ascending.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = u32> {
        let words = self.0.iter().enumerate();
        words.flat_map(|(at, word)| SetBits(*word).map(move |bit| 64 * at as u32 + bit))
    }

    pub(crate) fn byte_length(&self) -> usize {
        size_of_val(&self.0[..])
    }
}

/// Only the words that have a row, each after its position. Disjoint sets together never have more words than the table has rows,
/// however many sets there are. A position may occur twice, but no row does.
#[derive(Debug, Clone, Default)]
pub(crate) struct RowSet(Vec<(u32, u64)>);

impl RowSet {
    pub(crate) fn of(bits: &RowBits) -> RowSet {
        RowSet((0..).zip(bits.0.iter().copied()).filter(|(_, word)| *word != 0).collect())
    }

    /// Adds a row that it does not have. That is cheapest in ascending order.
    pub(crate) fn push(&mut self, row: u32) {
        match self.0.last_mut() {
            Some((at, word)) if *at == row / 64 => *word |= 1 << (row % 64),
            _ => self.0.push((row / 64, 1 << (row % 64))),
        }
    }

    /// Adds rows that it does not have.
    pub(crate) fn append(&mut self, mut other: RowSet) {
        if self.0.is_empty() { *self = other } else { self.0.append(&mut other.0) }
    }

    /// Removes the rows that `other` has, and returns them.
    pub(crate) fn split_off(&mut self, other: &RowBits) -> RowSet {
        let (inside, outside) = self.0.iter().fold((0, 0), |(inside, outside), (at, word)| {
            let other = other.0[*at as usize];
            (inside | word & other, outside | word & !other)
        });
        if inside == 0 || outside == 0 {
            return if inside == 0 { RowSet::default() } else { std::mem::take(self) };
        }
        let mut taken = Vec::new();
        self.0.retain_mut(|(at, word)| {
            let common = *word & other.0[*at as usize];
            taken.extend((common != 0).then_some((*at, common)));
            *word ^= common;
            *word != 0
        });
        RowSet(taken)
    }

    pub(crate) fn add_to(&self, bits: &mut RowBits) {
        self.0.iter().for_each(|(at, word)| bits.0[*at as usize] |= word);
    }

    /// Removes its rows from `bits`. Returns whether there were any.
    pub(crate) fn remove_from(&self, bits: &mut RowBits) -> bool {
        let removed = self.0.iter().fold(0, |removed, (at, word)| {
            let before = bits.0[*at as usize];
            bits.0[*at as usize] &= !word;
            removed | before & word
        });
        removed != 0
    }

    pub(crate) fn count_in(&self, bits: &RowBits) -> u64 {
        self.0.iter().map(|(at, word)| u64::from((word & bits.0[*at as usize]).count_ones())).sum()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn byte_length(&self) -> usize {
        self.0.capacity() * size_of::<(u32, u64)>()
    }
}
