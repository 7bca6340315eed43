//! A filter of the runs of four bytes in a thinned column, by which a word can rule out rows without reading their events.
//!
//! Tokens fall into *buckets* by their hashes, and each run sets one bit for the bucket of its token. With half of the bits set, a
//! word of eleven letters passes by chance in one bucket of 256. A rare word that does occur leaves little more than its own bucket.

use scribe_proof::query::Token;

/// The largest filter. A column of 60,000 random tokens of 44 letters fills half of it.
const BYTES_MAX: usize = 512 << 10;
pub(super) const BUCKETS: u16 = 64;

/// One bit for each bucket.
pub(super) type BucketSet = u64;

/// An empty one rules out nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct GramFilter {
    /// Their number is a power of two.
    words: Vec<u64>,
    /// Whether a run has a word, with one bit for each bucket. Otherwise it has one bit for all of them.
    has_buckets: bool,
}

/// The hash of each run of a text.
fn hashes_of(text: &[u8]) -> impl Iterator<Item = usize> {
    text.array_windows().map(|run: &[u8; 4]| {
        let number = u32::from_be_bytes(run.map(|byte| byte.to_ascii_lowercase()));
        (u64::from(number).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) as usize
    })
}

impl GramFilter {
    /// The filter of a column with so many `rows`, from its distinct tokens and their hashes.
    ///
    /// It has buckets if they cost at most a byte for each row, or four if the column `has_sentences`, where words are sought most.
    /// They cost far more if the tokens draw on few runs, as UUIDs do.
    pub(super) fn of<'a>(
        tokens: impl Iterator<Item = (Token<'a>, u16)>,
        rows: usize,
        has_sentences: bool,
    ) -> GramFilter {
        let length = (16 * rows).next_power_of_two().min(BYTES_MAX).div_ceil(8);
        let (mut shared, mut divided) = (vec![0; length], vec![0; length]);
        for (token, token_hash) in tokens {
            token.each_form(&mut |text| {
                for hash in hashes_of(text) {
                    shared[(hash >> 6) & (length - 1)] |= 1 << (hash % 64);
                    divided[hash & (length - 1)] |= 1 << (token_hash % BUCKETS);
                }
            });
        }
        let (shared, divided) = (halved(shared, rows), halved(divided, rows));
        let extra_max = if has_sentences { 4 * rows } else { rows };
        let has_buckets = is_sparse(&divided) && 8 * divided.len() <= 8 * shared.len() + extra_max;
        GramFilter { words: if has_buckets { divided } else { shared }, has_buckets }
    }

    /// The buckets in which a token may contain this text.
    pub(super) fn buckets_with(&self, text: &[u8]) -> BucketSet {
        let Some(last) = self.words.len().checked_sub(1) else { return BucketSet::MAX };
        hashes_of(text).fold(BucketSet::MAX, |left, hash| match self.has_buckets {
            true => left & self.words[hash & last],
            false if self.words[(hash >> 6) & last] >> (hash % 64) & 1 == 1 => left,
            false => 0,
        })
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        out.extend((!self.words.is_empty()).then_some(u8::from(self.has_buckets)));
        out.extend(self.words.iter().flat_map(|word| word.to_be_bytes()));
    }

    pub(super) fn read(bytes: &[u8]) -> Option<GramFilter> {
        let Some((form, rest)) = bytes.split_first() else { return Some(GramFilter::default()) };
        (*form <= 1 && rest.len().is_power_of_two() && (8..=BYTES_MAX).contains(&rest.len()))
            .then(|| rest.as_chunks().0.iter().map(|word| u64::from_be_bytes(*word)).collect())
            .map(|words| GramFilter { words, has_buckets: *form == 1 })
    }

    pub(super) fn byte_length(&self) -> usize {
        size_of_val(&self.words[..])
    }
}

fn is_sparse(words: &[u64]) -> bool {
    words.iter().map(|word| word.count_ones() as usize).sum::<usize>() <= 32 * words.len()
}

/// Halves a filter while it takes over half a byte for each row, and stays half empty.
fn halved(mut words: Vec<u64>, rows: usize) -> Vec<u64> {
    while words.len() > 1 && 16 * words.len() > rows {
        let (low, high) = words.split_at(words.len() / 2);
        let half = Vec::from_iter(low.iter().zip(high).map(|(low, high)| low | high));
        if !is_sparse(&half) {
            break;
        }
        words = half;
    }
    words
}
