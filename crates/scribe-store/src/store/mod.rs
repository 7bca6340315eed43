//! The local disk: the Raft log, which is the ledger, and the view, which is derived from it.
//!
//! From top to bottom; each directory uses only what is below it:
//!
//! | Directory | What it does |
//! |---|---|
//! | `incoming` | segments fetched from other nodes: checked, then installed, or put in the place of damaged files |
//! | `erasing` | rewrites sealed segments and the key index without what was erased |
//! | `compression` | compresses sealed segments. `rewrite` makes the copy, for erasures too |
//! | [`check`] | compares every byte with what it was derived from, on request and in the background |
//! | [`system_entries`] | reads the entries that the ledger writes about itself; `system_copies` keeps them on the disk |
//! | [`view`] | what applied frames mean: tree, versions of keys, idempotency keys. Has [`Store`], the handle to all |
//! | [`order`] | the same leaves sorted by key: what answers are proved with |
//! | [`log`] | the Raft log: frames appended, synced, cut, sealed |
//! | [`segment`] | the bytes of a segment file |
//! | [`damage`], [`error`], [`paths`] | what "damaged" means, what an operator can do, the names in a data directory |
//!
//! The view of sealed segments is on disk, that of open ones in memory: a start applies the frames behind the last
//! sealed segment again. All of the view can be rebuilt from the segments; [`Store::check`] compares the two.
//!
//! ```text
//! apply -> open segment (memory) -> complete (frozen) -> sealer: footer, tree files, index, MANIFEST -> dropped
//! ```

pub mod check;
pub(crate) mod compression;
pub mod damage;
pub(crate) mod directory;
pub(crate) mod erasing;
pub mod error;
pub mod fields;
pub mod floors_file;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
pub(crate) mod incoming;
mod key_start;
pub mod log;
pub mod order;
pub mod pass;
pub mod paths;
pub mod progress;
mod rewrite;
pub mod segment;
mod stray_free;
mod subtree_roots;
mod system_copies;
pub mod system_entries;
pub mod view;

pub mod lock;
#[cfg(test)]
mod tests;

pub use self::check::CheckReport;
pub use self::damage::{CheckError, Damage};
pub use self::incoming::fetch::{Missing, Staging};
pub use self::incoming::replace::{Finished, Repair, SegmentCondition};
pub use self::log::lost_end::{KnownMembership, RestoreRule};
pub use self::view::Store;
pub use self::view::index::ScanRange;
pub use self::view::masking::covered::Put;
pub use self::view::options::{OpenReport, StoreOptions};
pub use self::view::proofs::ProofTree;
pub use self::view::types::Covered;
pub use self::view::types::{
    Applied, ApplyTicket, Effects, Entry, Remembered, StoredTile, Version,
};
