//! The least that must be decoded of a column to learn that none of its tokens contains a text. Pure.

use memchr::memmem;
use scribe_proof::query::Token;

use super::grams::{BucketSet, GramFilter};

#[derive(Debug)]
pub(super) enum ColumnProbe {
    /// The tokens of a whole column, which are all [plain](Token::is_plain), in lower case.
    Text(Vec<u8>),
    Grams(GramFilter),
}

impl ColumnProbe {
    /// For a whole column with these bytes in its dictionary.
    pub(super) fn of_dictionary(mut bytes: Vec<u8>) -> ColumnProbe {
        if !Token::is_plain(&bytes) {
            return ColumnProbe::Grams(GramFilter::default());
        }
        bytes.make_ascii_lowercase();
        ColumnProbe::Text(bytes)
    }

    /// The buckets in which a token may contain this text. A whole column has all or none.
    pub(super) fn buckets_with(&self, text: &[u8]) -> BucketSet {
        match self {
            ColumnProbe::Text(all) => {
                memmem::find(all, &text.to_ascii_lowercase()).map_or(0, |_| BucketSet::MAX)
            }
            ColumnProbe::Grams(filter) => filter.buckets_with(text),
        }
    }

    pub(super) fn byte_length(&self) -> usize {
        match self {
            ColumnProbe::Text(all) => all.capacity(),
            ColumnProbe::Grams(filter) => filter.byte_length(),
        }
    }
}
