//! What a ledger records about its archive. It stands in a frame and in each later footer, never in a leaf.

use std::fmt;

use bytes::Bytes;

use crate::limits;

const FIRST: u8 = 0x01;

/// The archive record. It applies for every member, whatever its settings say.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ArchiveRecord {
    /// The archive's place.
    pub url: String,
    /// Whether the ledger signs only what the archive holds.
    pub first: bool,
}

impl ArchiveRecord {
    /// The record of an archive at this URL.
    pub fn new(url: &str, first: bool) -> Self {
        Self { url: url.to_owned(), first }
    }

    /// `flags ‖ URL`; no bytes for a ledger without an archive.
    pub fn encode(record: Option<&Self>) -> Bytes {
        let Some(Self { url, first }) = record else { return Bytes::new() };
        [&[if *first { FIRST } else { 0 }], url.as_bytes()].concat().into()
    }

    /// The reverse of [`Self::encode`].
    pub fn parse(bytes: &[u8]) -> Result<Option<Self>, String> {
        let Some((flags, url)) = bytes.split_first() else { return Ok(None) };
        if flags & !FIRST != 0 {
            return Err(format!("the archive's flags are {flags:#04x}, allowed 0x00 and 0x01"));
        }
        if !(1..=limits::ARCHIVE_URL_LENGTH_MAX).contains(&url.len()) {
            let (found, allowed) = (url.len(), limits::ARCHIVE_URL_LENGTH_MAX);
            return Err(format!("the archive's URL has {found} bytes, allowed 1 to {allowed}"));
        }
        let url = str::from_utf8(url).map_err(|_| "the archive's URL is not UTF-8")?;
        Ok(Some(Self { url: url.to_owned(), first: *flags == FIRST }))
    }
}

impl fmt::Display for ArchiveRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.url, if self.first { " with `archive_first`" } else { "" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_has_one_encoding() {
        let record = ArchiveRecord { url: "s3://b/l".to_owned(), first: true };
        assert_eq!(ArchiveRecord::encode(Some(&record)), &b"\x01s3://b/l"[..]);
        assert_eq!(ArchiveRecord::parse(b"\x01s3://b/l"), Ok(Some(record)));
        assert_eq!(ArchiveRecord::parse(&ArchiveRecord::encode(None)), Ok(None));
        let long = vec![0; limits::ARCHIVE_URL_LENGTH_MAX + 2];
        for wrong in [&b"\x02s3://b"[..], b"\x00", b"\x00\xff", &long] {
            ArchiveRecord::parse(wrong).unwrap_err();
        }
    }
}
