//! The cursors of queries and signed results. They need no signature: a forged cursor can only ask for what any request may ask
//! for, and each voter checks what it signs.

use std::ops::Range;

use scribe_proof::index::{LeafIndex, TreeSize};

/// Stands for a number that is not set, such as an open end of the period.
const UNSET: u64 = u64::MAX;

/// What all pages of a query share, and where the next one begins.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Cursor {
    /// Stands for the parameters that make the question. A cursor is good only with the same ones.
    pub(super) question: u64,
    /// Stands for the sessions and the zone's table. They are too long for a cursor, so each page finds them again.
    pub(super) context: u64,
    pub(super) at: TreeSize,
    pub(super) as_of_ms: u64,
    pub(super) from_ms: Option<u64>,
    pub(super) until_ms: Option<u64>,
    pub(super) appended_since_ms: Option<u64>,
    /// In a described query: the entry with its descriptions.
    pub(super) list: Option<LeafIndex>,
    /// The leaves that no page has covered.
    pub left: Range<u64>,
    /// The number of leaves at the first page.
    pub(super) total: u64,
    /// In a signed result: the number of versions so far.
    pub rows: u64,
    /// In a signed result: the size of the last checkpoint.
    pub checkpoint_size: u64,
    /// In an unsigned query: [the outline](scribe_proof::query::Tally::outline) of the pages so far. With it, the last
    /// page has the reasons of the whole query, even without a carry.
    pub(super) outline: Vec<u8>,
}

impl Cursor {
    /// The bytes that a client returns.
    pub fn to_bytes(&self) -> Vec<u8> {
        let Cursor { question, context, at, as_of_ms, total, rows, checkpoint_size, .. } = *self;
        let numbers = [
            question,
            context,
            at.get(),
            as_of_ms,
            self.left.start,
            self.left.end,
            total,
            rows,
            checkpoint_size,
        ];
        let optional =
            [self.from_ms, self.until_ms, self.appended_since_ms, self.list.map(LeafIndex::get)];
        let all = numbers.into_iter().chain(optional.map(|it| it.unwrap_or(UNSET)));
        all.flat_map(u64::to_be_bytes).chain(self.outline.iter().copied()).collect()
    }

    pub(super) fn from_bytes(bytes: &[u8], asked: u64, is_described: bool) -> Option<Cursor> {
        let numbers = bytes.as_chunks().0.first_chunk::<13>()?.map(u64::from_be_bytes);
        let [
            question,
            context,
            at,
            as_of_ms,
            start,
            end,
            total,
            rows,
            checkpoint_size,
            optional @ ..,
        ] = numbers;
        let [from_ms, until_ms, appended_since_ms, list] =
            optional.map(|it| (it != UNSET).then_some(it));
        let fits = question == asked
            && start < end
            && end <= at
            && end - start <= total
            && list.is_some() == is_described;
        fits.then(|| Cursor {
            question,
            context,
            at: TreeSize::new(at),
            as_of_ms,
            from_ms,
            until_ms,
            appended_since_ms,
            list: list.map(LeafIndex::new),
            left: start..end,
            total,
            rows,
            checkpoint_size,
            outline: bytes[size_of_val(&numbers)..].to_vec(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursor_is_read_only_with_its_question_and_within_its_size() {
        let (at, outline) = (TreeSize::new(9), vec![1, 0, 1]);
        let good = Cursor {
            question: 7,
            at,
            from_ms: Some(0),
            total: 8,
            left: 1..5,
            outline,
            ..Cursor::default()
        };
        assert_eq!(Cursor::from_bytes(&good.to_bytes(), 7, false), Some(good.clone()));
        assert_eq!(Cursor::from_bytes(&good.to_bytes(), 8, false), None);
        let described = Cursor { list: Some(LeafIndex::new(3)), ..good.clone() };
        assert_eq!(Cursor::from_bytes(&described.to_bytes(), 7, true), Some(described.clone()));
        assert_eq!(Cursor::from_bytes(&described.to_bytes(), 7, false), None);
        assert_eq!(Cursor::from_bytes(&good.to_bytes(), 7, true), None);
        for left in [5..5, 3..10, 0..9] {
            assert_eq!(
                Cursor::from_bytes(&Cursor { left, ..good.clone() }.to_bytes(), 7, false),
                None
            );
        }
        assert!(
            ["", "AQ", "no cursor"].iter().all(|text| Cursor::from_bytes(
                text.as_bytes(),
                7,
                false
            )
            .is_none())
        );
    }
}
