//! Cursors: the place where the next page of a listing begins, as opaque text.
//!
//! A cursor holds the tree size of the first page, so that all pages show the same tree. It needs no signature: a
//! forged cursor can only ask for what any request may ask for.
//!
//! A cursor of keys names its prefix by a mark at the end of its position. The marked position still lies before the next
//! key, so a node that knows no marks reads the same page. A cursor without a mark is taken with any prefix that it has.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use scribe_proof::hash::sha256;
use scribe_proof::index::TreeSize;

use crate::http::reply::error::ApiError;
use crate::limits;

/// The next page of a listing of keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KeysCursor {
    pub size: TreeSize,
    /// The first key of the next page.
    pub start: Bytes,
}

/// The next page of a history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct HistoryCursor {
    /// The next page has the versions below this size.
    pub below: TreeSize,
}

const KEYS: u8 = 1;
const HISTORY: u8 = 2;

/// Begins a mark. The hash of the prefix follows.
const MARK: &[u8; 6] = b"\0\xffpfx\xfe";
const MARK_LENGTH: usize = MARK.len() + 6;

fn mark(prefix: &[u8]) -> Vec<u8> {
    [&MARK[..], &sha256(prefix).as_bytes()[..MARK_LENGTH - MARK.len()]].concat()
}

impl KeysCursor {
    /// The cursor of a page that begins with the key `next`. No key lies between `from` and `next`.
    pub(crate) fn before(size: TreeSize, prefix: &[u8], from: &[u8], next: Bytes) -> KeysCursor {
        let marked = [from, &mark(prefix)].concat();
        let fits = marked[..] <= next[..] && marked.len() <= limits::KEY_LENGTH_MAX;
        KeysCursor { size, start: if fits { marked.into() } else { next } }
    }

    /// # Errors
    /// The cursor is from a listing of another prefix.
    pub(crate) fn check_prefix(&self, prefix: &[u8]) -> Result<(), ApiError> {
        let last = self.start.last_chunk::<MARK_LENGTH>();
        let is_own = match last.filter(|last| last.starts_with(MARK)) {
            Some(found) => found[..] == mark(prefix),
            None => self.start.starts_with(prefix),
        };
        if is_own { Ok(()) } else { Err(refused()) }
    }

    pub(crate) fn encode(&self) -> String {
        encode(KEYS, self.size, &self.start)
    }

    /// # Errors
    /// Not a cursor of this listing.
    pub(crate) fn parse(text: &str) -> Result<KeysCursor, ApiError> {
        let (size, start) = parse(KEYS, text)?;
        // The position after the longest key has one byte more.
        if start.len() > limits::KEY_LENGTH_MAX + 1 {
            return Err(refused());
        }
        Ok(KeysCursor { size, start })
    }
}

impl HistoryCursor {
    pub(crate) fn encode(self) -> String {
        encode(HISTORY, self.below, b"")
    }

    /// # Errors
    /// Not a cursor of this listing.
    pub(crate) fn parse(text: &str) -> Result<HistoryCursor, ApiError> {
        match parse(HISTORY, text)? {
            (below, rest) if rest.is_empty() => Ok(HistoryCursor { below }),
            _ => Err(refused()),
        }
    }
}

fn encode(kind: u8, size: TreeSize, rest: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode([&[kind][..], &size.get().to_be_bytes(), rest].concat())
}

fn parse(kind: u8, text: &str) -> Result<(TreeSize, Bytes), ApiError> {
    if text.len() > limits::KEY_LENGTH_MAX * 2 {
        return Err(refused());
    }
    let bytes = Bytes::from(URL_SAFE_NO_PAD.decode(text).map_err(|_| refused())?);
    match bytes.split_first_chunk::<9>() {
        Some(([found, size @ ..], _)) if *found == kind => {
            Ok((TreeSize::new(u64::from_be_bytes(*size)), bytes.slice(9..)))
        }
        _ => Err(refused()),
    }
}

pub(crate) fn refused() -> ApiError {
    ApiError::invalid_argument("cursor is not from this listing")
        .hint("pass the `next` of a page unchanged, with the page's other parameters")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_cursors_of_the_same_listing_are_read() {
        let keys = KeysCursor { size: TreeSize::new(7), start: Bytes::from_static(b"a\0") };
        assert_eq!(KeysCursor::parse(&keys.encode()).unwrap(), keys);
        let history = HistoryCursor { below: TreeSize::new(u64::MAX) };
        assert_eq!(HistoryCursor::parse(&history.encode()).unwrap(), history);
        assert!(HistoryCursor::parse(&keys.encode()).is_err());
        assert!(KeysCursor::parse(&history.encode()).is_err());
        for wrong in ["", "AQ", "not a cursor", &"A".repeat(4_000)] {
            assert!(KeysCursor::parse(wrong).is_err(), "{wrong}");
        }
    }
}
