//! The settings of the archive that must be the same on every member, in the form in which members compare them.

use scribe_proof::hash::sha256;

use super::progress::ArchiveOptions;
use crate::ledger::archive::ArchiveRecord;

/// `archive` and `archive_first` of one member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Settings {
    /// The first 8 bytes of the URL's SHA-256.
    pub place: u64,
    /// The setting `archive_first`.
    pub first: bool,
}

impl Settings {
    /// Of a member without an archive.
    pub const NONE: Self = Self { place: 0, first: false };

    /// The settings of a node with these options.
    pub fn of(options: &ArchiveOptions) -> Self {
        Self::new(options.bucket.url(), options.first)
    }

    /// The settings that the archive record asks for.
    pub fn recorded(record: &ArchiveRecord) -> Self {
        Self::new(&record.url, record.first)
    }

    /// What a member obeys: the ledger's `archive_first` counts also without the setting.
    pub fn in_force(self, record: Option<&ArchiveRecord>) -> Self {
        let recorded = record.map(Self::recorded).filter(|recorded| recorded.place == self.place);
        Self { first: self.first || recorded.is_some_and(|recorded| recorded.first), ..self }
    }

    fn new(url: &str, first: bool) -> Self {
        let hash = sha256(url.as_bytes());
        Self { place: hash.0.first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes)), first }
    }
}
