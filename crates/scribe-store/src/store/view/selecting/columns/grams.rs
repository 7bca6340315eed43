//! A filter of the runs of four bytes in a thinned column, by which a word can rule out that column without reading an event.
//!
//! Each run sets one bit. With half of the bits set, a word of eleven letters passes by chance in one column of 256.

use scribe_proof::query::Token;

/// The largest filter. A column of 60,000 random tokens of 44 letters fills a quarter of it.
pub(super) const BYTES_MAX: usize = 512 << 10;

/// Its length is a power of two. An empty one rules out nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct GramFilter(pub(super) Vec<u8>);

/// The byte and the bit of each run of a text, in a filter of this length.
fn places(text: &[u8], length: usize) -> impl Iterator<Item = (usize, u8)> {
    text.array_windows().map(move |run: &[u8; 4]| {
        let number = u32::from_be_bytes(run.map(|byte| byte.to_ascii_lowercase()));
        let hash = u64::from(number).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        ((hash >> 3) as usize & (length - 1), 1 << (hash % 8))
    })
}

impl GramFilter {
    /// The filter of a column with so many `rows`. It is halved while it takes over half a byte for each, and stays half empty.
    pub(super) fn of<'a>(tokens: impl Iterator<Item = Token<'a>>, rows: usize) -> GramFilter {
        let mut bytes = vec![0_u8; (16 * rows).next_power_of_two().min(BYTES_MAX)];
        for token in tokens {
            token.each_form(&mut |text| {
                places(text, bytes.len()).for_each(|(at, bit)| bytes[at] |= bit)
            });
        }
        while 2 * bytes.len() > rows.max(2) {
            let (low, high) = bytes.split_at(bytes.len() / 2);
            let half = Vec::from_iter(low.iter().zip(high).map(|(low, high)| low | high));
            if half.iter().map(|byte| byte.count_ones() as usize).sum::<usize>() > 4 * half.len() {
                break;
            }
            bytes = half;
        }
        GramFilter(bytes)
    }

    /// Whether a token may contain this text.
    pub(super) fn may_have(&self, text: &[u8]) -> bool {
        self.0.is_empty() || places(text, self.0.len()).all(|(at, bit)| self.0[at] & bit != 0)
    }
}
