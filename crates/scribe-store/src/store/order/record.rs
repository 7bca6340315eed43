//! A record as its bytes. A busy ledger merges each record some fifteen times, so merges compare and copy it undecoded.

use std::cmp::Ordering;

use scribe_proof::leaf::KEY_LENGTH_MAX;

use crate::store::key_start::KeyStart;

/// Bytes before the key: version, subtype, length of the key.
const HEAD_LENGTH: usize = 5;
/// Bytes behind the key: leaf index, kind.
const TAIL_LENGTH: usize = 9;
pub(super) const RECORD_LENGTH_MAX: usize = record_length(KEY_LENGTH_MAX);

pub(crate) const fn record_length(key_length: usize) -> usize {
    HEAD_LENGTH + key_length + TAIL_LENGTH
}

/// The bytes of one [`Record`](scribe_proof::order::Record), as [`Encoded::first`] cuts them.
#[derive(Debug, Clone, Copy)]
pub(super) struct Encoded<'a>(pub(super) &'a [u8]);

impl<'a> Encoded<'a> {
    /// The record that `bytes` begin with; `None` if it is cut.
    pub(super) fn first(bytes: &'a [u8]) -> Option<Self> {
        let [.., high, low] = *bytes.first_chunk::<HEAD_LENGTH>()?;
        let key_length = usize::from(u16::from_be_bytes([high, low]));
        bytes.get(..HEAD_LENGTH + key_length + TAIL_LENGTH).map(Encoded)
    }

    /// All whole records in `bytes`.
    pub(super) fn all(mut bytes: &'a [u8]) -> impl Iterator<Item = Self> {
        std::iter::from_fn(move || {
            Self::first(bytes).inspect(|record| bytes = &bytes[record.0.len()..])
        })
    }

    fn subtype(self) -> u16 {
        u16::from_be_bytes([self.0[1], self.0[2]])
    }

    pub(super) fn key(self) -> &'a [u8] {
        &self.0[HEAD_LENGTH..self.0.len() - TAIL_LENGTH]
    }

    pub(super) fn index(self) -> u64 {
        let tail = self.0.last_chunk::<TAIL_LENGTH>();
        tail.map_or(0, |[index @ .., _]| u64::from_be_bytes(*index))
    }

    /// Where these differ, they give the [order](Self::order) of records.
    #[inline]
    pub(super) fn start(self) -> (u16, KeyStart) {
        (self.subtype(), KeyStart::of(self.key()))
    }

    /// The order of records: by subtype, key and leaf index.
    #[inline]
    pub(super) fn order(self, other: Self) -> Ordering {
        let by_key = (self.subtype(), self.key()).cmp(&(other.subtype(), other.key()));
        by_key.then_with(|| self.index().cmp(&other.index()))
    }
}
