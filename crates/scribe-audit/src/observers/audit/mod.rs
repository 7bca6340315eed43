//! The audit: computes again, from raw entries, everything a ledger promises. It reads one of three sources:
//!
//! - [`live`](live::audit): a running node, through its HTTP API, up to its newest checkpoint;
//! - [`directory`](directory::audit): every file in the data directory of a stopped node;
//! - [`tiles`](tiles::audit): a tile directory, as a web server or a bucket serves it.
//!
//! Each audit checks every commitment, builds the tree, and compares it with what is signed or stored. The first
//! difference ends the audit as a [`Finding`]. An audit changes nothing, and its memory does not grow with the ledger.
//!
//! State entries, which answers rest on, and the previous versions that entries name are compared with the entries
//! sorted by key. A large ledger is sorted in temporary files: in `TMPDIR`, or else in `/var/tmp` or `/tmp`.
//!
//! If the ledger has index states, a second reading computes them again. [`evidence::compare`] checks one evidence file
//! in one reading, and nothing else.
//!
//! Each erasure entry must have obeyed the rules, and a put may lack its value only if an erasure covers it.
//!
//! Not proved: that a node hides no entry.

mod authors;
mod checkpoint;
pub mod directory;
mod entries;
mod erasures;
pub mod evidence;
mod indexes;
mod lineage;
pub mod live;
mod parallel;
mod roots;
mod scratch;
pub mod signed;
pub mod since;
mod sorter;
pub mod tiles;
mod values;

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use scribe_proof::policy::Policy;
use scribe_proof::{Hash, SignedCheckpoint, TreeSize};
use serde::Serialize;

pub use self::checkpoint::Signatures;
use super::later::NeedsNewerVersion;
use crate::world::disk::{PAGE_LENGTH, is_unreadable};

/// What the ledger is compared with.
#[derive(Debug, Clone, Default)]
pub struct AuditOptions {
    /// Whose signatures count. Without a policy, signatures are compared only with keys that the ledger announces.
    pub policy: Option<Policy>,
    /// An earlier checkpoint of the user's: the ledger must extend it.
    pub pinned: Option<SignedCheckpoint>,
    /// Key directory of the stopped node: the ledger must have the tree head in `last-signed`.
    pub key_dir: Option<PathBuf>,
    /// Whether to leave out the key index of a data directory, which saves time.
    pub skip_index: bool,
}

/// Called with the amount done and the total (bytes of files, entries of a live node), from several threads.
pub type Progress<'a> = &'a (dyn Fn(u64, u64) + Sync);

/// What an audit read and found right.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct AuditReport {
    /// `live`, `directory` or `tiles`.
    pub source: &'static str,
    /// Name of the ledger, if the source has it.
    pub origin: Option<String>,
    /// Entries read.
    pub tree_size: u64,
    /// Root hash computed from them, hexadecimal.
    pub root_hash: String,
    /// Values whose hash with salt and metadata is the commitment in the leaf. Tombstones count.
    pub values: u64,
    /// Puts without a value. An erasure covers each.
    #[serde(skip_serializing_if = "is_zero")]
    pub erased: u64,
    /// Those of them whose erase entry records a loss, and no order to erase.
    #[serde(skip_serializing_if = "is_zero")]
    pub lost: u64,
    /// Erase entries. These and all other erasure entries have obeyed permissions, holds, guard and retention.
    #[serde(skip_serializing_if = "is_zero")]
    pub erasures: u64,
    /// System entries, which have no value.
    pub system_entries: u64,
    /// Index states that the values give again.
    #[serde(skip_serializing_if = "is_zero")]
    pub index_states_computed: u64,
    /// Index states that have one record for each put. The source has no values, so their tags were not checked.
    #[serde(skip_serializing_if = "is_zero")]
    pub index_states_counted: u64,
    /// Index states with values that were erased later. Their runs with such a value were only counted.
    #[serde(skip_serializing_if = "is_zero")]
    pub index_states_erased: u64,
    /// Bytes read.
    pub bytes: u64,
    /// Files compared; 0 for a live node.
    pub files: u64,
    /// Tree heads agreed by the nodes, inside the ledger, that match the computed tree.
    pub agreed_heads: u64,
    /// Tree size of the checkpoint that was compared, if there was one.
    pub checkpoint_size: Option<u64>,
    /// Tree size of the earlier checkpoint that the ledger extends, if the user gave one.
    pub pinned_size: Option<u64>,
    /// Tree size in `last-signed`, if the user gave a key directory and the node has signed.
    pub last_signed_size: Option<u64>,
    /// Who signed the checkpoint.
    pub signatures: Signatures,
    /// What the audit left out, and what a reader must know; whole sentences.
    pub notes: Vec<String>,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// Progress in entries, as its part of `bytes`.
fn in_bytes(progress: Progress<'_>, bytes: u64) -> impl Fn(u64, u64) + Sync {
    move |done, all| {
        progress((u128::from(bytes) * u128::from(done) / u128::from(all.max(1))) as u64, bytes)
    }
}

/// The first difference, and where it is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, thiserror::Error)]
pub struct Finding {
    /// File (relative to the directory), or route of a live node.
    pub place: String,
    /// Byte in that file, as exactly as the audit knows it.
    pub offset: Option<u64>,
    /// Leaf index of the entry concerned.
    pub index: Option<u64>,
    /// Its key, readable.
    pub key: Option<Box<str>>,
    /// The rule, the value found, the value allowed.
    pub reason: String,
    /// What may explain it, and what to do.
    pub hint: Option<Box<str>>,
    /// The entry has no value, and no erasure covers it.
    #[serde(skip)]
    is_missing_value: bool,
}

impl Finding {
    pub(crate) fn new(place: impl Into<String>, reason: impl Into<String>) -> Finding {
        Finding { place: place.into(), reason: reason.into(), ..Finding::default() }
    }

    pub(crate) fn at(mut self, offset: u64) -> Finding {
        self.offset = Some(offset);
        self
    }

    pub(crate) fn entry(mut self, index: u64) -> Finding {
        self.index = Some(index);
        self
    }

    pub(crate) fn key(mut self, key: &[u8]) -> Finding {
        if !key.is_empty() {
            self.key = Some(scribe_proof::readable::show_key(key).into());
        }
        self
    }

    pub(crate) fn hint(mut self, hint: impl Into<Box<str>>) -> Finding {
        self.hint = Some(hint.into());
        self
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.place)?;
        if let Some(offset) = self.offset {
            write!(f, ", byte {offset}")?;
        }
        if let Some(index) = self.index {
            write!(f, ", entry {index}")?;
        }
        if let Some(key) = &self.key {
            write!(f, ", key {key:?}")?;
        }
        write!(f, ": {}", self.reason)
    }
}

/// Why an audit ended early.
#[derive(Debug, thiserror::Error)]
pub enum AuditError {
    /// The ledger breaks a promise.
    #[error("{0}")]
    Finding(Box<Finding>),
    /// The ledger is of a later format: nothing is known about it.
    #[error(transparent)]
    Newer(#[from] NeedsNewerVersion),
    /// The request makes no sense; the same request fails again.
    #[error("{message}")]
    User {
        /// The rule, the value found, the value allowed.
        message: String,
        /// A next step.
        hint: String,
    },
    /// The system or the network failed: nothing is known about the ledger.
    #[error("{0}")]
    Unexpected(String),
    /// As [`Self::Unexpected`], but the user can remove the cause.
    #[error("{message}; hint: {hint}")]
    Unfinished {
        /// What has failed.
        message: String,
        /// A next step.
        hint: String,
    },
    /// The node gave no valid answer.
    #[error(transparent)]
    Client(#[from] scribe_client::Error),
}

impl From<Finding> for AuditError {
    fn from(finding: Finding) -> AuditError {
        AuditError::Finding(Box::new(finding))
    }
}

impl AuditError {
    /// A read that the system refused: an unreadable sector is damage, any other error says nothing about the file.
    pub(crate) fn io(place: impl fmt::Display, error: &std::io::Error) -> AuditError {
        match is_unreadable(error) {
            true => Finding::new(place.to_string(), format!("it cannot be read: {error}"))
                .hint("the disk has lost these bytes: docs/troubleshooting.md, Damage, says what that means for each file")
                .into(),
            false => AuditError::Unexpected(format!("cannot read `{place}`: {error}")),
        }
    }

    /// As [`Self::io`], for a file that must exist.
    pub(crate) fn unread(name: &str, error: &std::io::Error) -> AuditError {
        match error.kind() {
            std::io::ErrorKind::NotFound => Finding::new(name, "the file is missing").into(),
            _ => AuditError::io(name, error),
        }
    }

    /// As [`AuditError::io`], for a read of `length` bytes at `offset`. Finds the first unreadable byte.
    pub(crate) fn read(
        file: &File,
        name: &str,
        offset: u64,
        length: usize,
        error: &std::io::Error,
    ) -> AuditError {
        let mut failed = AuditError::io(name, error);
        if let AuditError::Finding(finding) = &mut failed {
            let pages = offset - offset % PAGE_LENGTH as u64..offset + length as u64;
            let mut pages = pages.step_by(PAGE_LENGTH);
            let gone = pages.find(|at| file.read_at(&mut [0; PAGE_LENGTH], *at).is_err());
            finding.offset = gone.map(|at| at.max(offset));
        }
        failed
    }
}

/// Roots the computed tree must have at certain sizes, each with its source.
#[derive(Debug, Default)]
pub(crate) struct Expected {
    roots: BTreeMap<u64, Vec<(Hash, String)>>,
    /// The smallest size that is not compared yet.
    next: u64,
}

impl Expected {
    fn add(&mut self, size: TreeSize, root: Hash, who: impl Into<String>) {
        let at = self.roots.entry(size.get()).or_default();
        at.push((root, who.into()));
        self.next = self.roots.keys().next().copied().unwrap_or(u64::MAX);
    }

    /// Whether a root is expected at this size. Cheap: called for every entry.
    fn awaits(&self, size: TreeSize) -> bool {
        !self.roots.is_empty() && self.next == size.get()
    }

    /// Compares the root of this size, if one is expected. Sizes must grow from call to call.
    fn check(
        &mut self,
        size: TreeSize,
        root: impl FnOnce() -> Hash,
        place: &str,
    ) -> Result<(), Finding> {
        if !self.awaits(size) {
            return Ok(());
        }
        let (roots, root) = (self.roots.remove(&size.get()).unwrap_or_default(), root());
        self.next = self.roots.keys().next().copied().unwrap_or(u64::MAX);
        for (expected, who) in roots {
            if expected != root {
                return Err(Finding::new(
                    place,
                    format!(
                        "the entries do not give the root hash of {who}: at tree size {size} they give {root}, it has {expected}"
                    ),
                )
                .hint("keep both: if the checkpoint's signatures are good, the ledger was rewritten, or lost entries in a recovery"));
            }
        }
        Ok(())
    }

    /// Fails if a root is expected for a larger tree than the ledger has.
    fn finish(&self, size: TreeSize, place: &str) -> Result<(), Finding> {
        match self.roots.first_key_value() {
            None => Ok(()),
            Some((awaited, who)) => Err(Finding::new(
                place,
                format!(
                    "the ledger ends at tree size {size}; {} has tree size {awaited}",
                    who.first().map_or("a checkpoint", |(_, who)| who)
                ),
            )
            .hint("signed entries are missing: an older copy, a node that lags, or a loss")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finding_names_its_place() {
        let finding = Finding::new("log/x.seg", "wrong").at(7).entry(3).key(b"k");
        assert_eq!(finding.to_string(), "log/x.seg, byte 7, entry 3, key \"k\": wrong");
        assert_eq!(Finding::new("vote", "gone").to_string(), "vote: gone");
        let key = Finding::default().key(b"\xff").key;
        assert_eq!(key.as_deref(), Some("base64:/w=="));
    }

    #[test]
    fn every_expected_root_is_compared() {
        let root = |byte| Hash([byte; 32]);
        let mut expected = Expected::default();
        assert!(!expected.awaits(TreeSize::new(0)));
        expected.add(TreeSize::new(5), root(1), "one");
        expected.add(TreeSize::new(5), root(1), "two");
        expected.add(TreeSize::new(3), root(2), "three");
        assert!(expected.awaits(TreeSize::new(3)) && !expected.awaits(TreeSize::new(5)));
        expected.check(TreeSize::new(3), || root(2), "x").unwrap();
        assert!(expected.finish(TreeSize::new(4), "x").unwrap_err().reason.contains("one"));
        assert!(expected.awaits(TreeSize::new(5)));
        assert!(expected.check(TreeSize::new(5), || root(9), "x").is_err());
        expected.finish(TreeSize::new(5), "x").unwrap();
    }

    #[test]
    fn unreadable_sector_is_damage_and_other_errors_are_not() {
        let lost = std::io::Error::from_raw_os_error(5);
        let refused = std::io::ErrorKind::PermissionDenied.into();
        assert!(matches!(
            AuditError::io("vote", &lost),
            AuditError::Finding(finding) if finding.place == "vote" && finding.hint.is_some()
        ));
        assert!(matches!(AuditError::io("vote", &refused), AuditError::Unexpected(_)));
    }
}
