//! The settings of the archive that must be the same on every member, in the form in which members compare them.

use scribe_proof::hash::sha256;

use super::progress::ArchiveOptions;

/// `archive` and `archive_first` of one member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Settings {
    /// The first 8 bytes of the URL's SHA-256.
    pub(crate) place: u64,
    pub(crate) first: bool,
}

impl Settings {
    /// Of a member without an archive.
    pub(crate) const NONE: Self = Self { place: 0, first: false };

    pub(crate) fn of(options: &ArchiveOptions) -> Self {
        let hash = sha256(options.bucket.url().as_bytes());
        let place = hash.0.first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes));
        Self { place, first: options.first }
    }
}
