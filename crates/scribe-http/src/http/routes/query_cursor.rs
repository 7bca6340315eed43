//! The cursors of queries and signed results. They need no signature: a forged cursor can only ask for what any request may ask
//! for, and each voter checks what it signs.

use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use scribe_proof::description::Zone;
use scribe_proof::hash::sha256;
use scribe_proof::index::{LeafIndex, TreeSize};

use crate::http::reply::error::ApiError;
use crate::http::request::query::Query;

/// The parameters that make a question. A cursor is good only with the same ones.
const QUESTION: [&str; 11] = [
    "prefix",
    "filter",
    "time",
    "zone",
    "from",
    "until",
    "since",
    "appended_since",
    "at",
    "oldest_first",
    "undecided",
];
/// Stands for a number that is not set, such as an open end of the period.
const UNSET: u64 = u64::MAX;

/// What all pages of a query share, and where the next one begins.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Cursor {
    pub(super) question: u64,
    /// See [`context_of`].
    pub(super) context: u64,
    pub(super) at: TreeSize,
    pub(super) as_of_ms: u64,
    pub(super) from_ms: Option<u64>,
    pub(super) until_ms: Option<u64>,
    pub(super) appended_since_ms: Option<u64>,
    /// In a described query: the entry with its descriptions.
    pub(super) list: Option<LeafIndex>,
    pub(super) left: Range<u64>,
    /// The number of leaves at the first page.
    pub(super) total: u64,
    /// In a signed result: the number of versions so far, and the size of the last checkpoint.
    pub(super) rows: u64,
    pub(super) checkpoint_size: u64,
    /// In an unsigned query: [the outline](scribe_proof::query::Tally::outline) of the pages so far.
    pub(super) outline: Vec<u8>,
}

impl Cursor {
    pub(super) fn to_bytes(&self) -> Vec<u8> {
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

    pub(super) fn encode(&self) -> String {
        URL_SAFE_NO_PAD.encode(self.to_bytes())
    }

    pub(super) fn parse(text: &str, asked: u64, is_described: bool) -> Option<Cursor> {
        Cursor::from_bytes(&URL_SAFE_NO_PAD.decode(text).ok()?, asked, is_described)
    }
}

fn short_hash(bytes: &[u8]) -> u64 {
    u64::from_be_bytes(sha256(bytes).0.first_chunk().copied().unwrap_or_default())
}

pub(super) fn question_of(parameters: &Query<'_>) -> u64 {
    short_hash(&QUESTION.map(|name| sha256(parameters.bytes(name).unwrap_or_default()).0).concat())
}

/// Stands for the sessions and the zone's table. They are too long for a cursor, so each page finds them again.
pub(super) fn context_of(query: &scribe_proof::query::Query) -> u64 {
    let zone = query.zone.as_ref().map(Zone::to_json).unwrap_or_default();
    short_hash((query.sessions.to_json() + &zone).as_bytes())
}

pub(super) fn expect_context(
    context: u64,
    query: &scribe_proof::query::Query,
) -> Result<(), ApiError> {
    let cause = match query.zone {
        _ if context == context_of(query) => return Ok(()),
        Some(_) => "this node has other rules for the zone than the node of the first page",
        None => "an event that opened one of its sessions has been erased since the first page",
    };
    Err(ApiError::invalid_argument(format!("the query cannot continue: {cause}"))
        .hint("run the query again"))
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
        assert_eq!(Cursor::parse(&good.encode(), 7, false), Some(good.clone()));
        assert_eq!(Cursor::parse(&good.encode(), 8, false), None);
        let described = Cursor { list: Some(LeafIndex::new(3)), ..good.clone() };
        assert_eq!(Cursor::parse(&described.encode(), 7, true), Some(described.clone()));
        assert_eq!(Cursor::parse(&described.encode(), 7, false), None);
        assert_eq!(Cursor::parse(&good.encode(), 7, true), None);
        for left in [5..5, 3..10, 0..9] {
            assert_eq!(Cursor::parse(&Cursor { left, ..good.clone() }.encode(), 7, false), None);
        }
        assert!(["", "AQ", "no cursor"].iter().all(|text| Cursor::parse(text, 7, false).is_none()));
    }
}
