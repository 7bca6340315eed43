//! What the other crates of the node need from this one, and do not re-export. No release promises these names.

pub use crate::archive::note_text::ErasedNote;
pub use crate::archive::notes::{mark_moved, moved_to};
pub use crate::ledger::erasures::compact::CompactErasures;
pub use crate::store::pass::Pass;

use std::io;
use std::ops::Range;

use scribe_proof::erasure::Keys;
use scribe_proof::index::LeafIndex;

use crate::ledger::level::{Feature, FormatLevel};
use crate::store::Store;

/// An erasure clears only the shared idempotency keys of its own streams, and sweeps clear the rest.
pub const SWEEPS: Feature<'static> = Feature::new("a sweep", FormatLevel::SWEEPS);

/// The file of [`Pass::save`].
pub const PASS_NAME: &str = crate::store::paths::PASS_NAME;

/// A put that [`fold_puts`] has found.
#[derive(Debug, Clone, Copy)]
pub struct Put<'a> {
    /// Its key.
    pub key: &'a [u8],
    /// Its entry.
    pub index: LeafIndex,
    /// Whether it is the newest version of its key.
    pub is_current: bool,
}

/// Folds the puts of some keys among some leaves: keys ascending, the newest first. With `all_current`, also the
/// current puts before these leaves. Blocks.
///
/// # Errors
/// What the key index cannot read; the first error of `add`.
pub fn fold_puts<T: Default>(
    store: &Store,
    keys: &Keys,
    leaves: Range<u64>,
    all_current: bool,
    mut add: impl FnMut(&mut T, Put<'_>) -> io::Result<()>,
) -> io::Result<T> {
    store.fold_puts(keys, leaves, all_current, &mut |sum, key, index, is_current| {
        add(sum, Put { key, index, is_current })
    })
}

/// Whether the leader should append a sweep at this ledger time.
///
/// # Errors
/// The erasures are not known now.
pub fn is_sweep_due(store: &Store, now_ms: u64) -> io::Result<bool> {
    store.is_sweep_due(now_ms)
}

/// Whether it is certain that no applied write has used this idempotency key. Reads no file.
pub fn is_unused(store: &Store, key_hash: &[u8; 16]) -> bool {
    store.is_unused(key_hash)
}

/// Makes the disk of the log finish one write, and changes no content. Blocks.
///
/// # Errors
/// What the disk refuses.
pub fn probe_disk(store: &Store) -> io::Result<()> {
    store.log().probe_disk()
}
