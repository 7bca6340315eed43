//! What the other crates of the node need from this one, and do not re-export. No release promises these names.

pub use crate::archive::ahead::{ReadAhead, SegmentPieces};
pub use crate::archive::bucket::listing::PieceRun;
pub use crate::archive::inner::{
    archive_level, claim_at, complete_table, encode_table, is_bucket_ignored, known_bytes,
    listed_length, load_table, object_places, piece_runs, places, salvage, with_packing,
};
pub use crate::archive::local_reads::without_archive;
pub use crate::archive::note_text::ErasedNote;
pub use crate::archive::notes::{mark_moved, moved_to};
pub use crate::archive::past_gaps::{ArchiveEnd, IntactEntries, archive_end, last_archived};
pub use crate::archive::restored::{RESTORE_UNFINISHED, is_unfinished_restore};
pub use crate::archive::scrub::{
    check_archived, check_objects, save_scrub_position, scrub_position,
};
pub use crate::bulk_hash::{bulk_commitment, bulk_sha256, bulk_sha256_of};
pub use crate::ledger::erasures::compact::CompactErasures;
pub use crate::pack::file::open_plain;
#[cfg(feature = "fuzzing")]
pub use crate::pack::fuzzing::{packed_bytes, seeds as packed_seeds};
pub use crate::store::directory::{is_directory_gone, probe_disk};
pub use crate::store::floors::{Floors, has_floors, load_floors, log_id_of, save_floors};
pub use crate::store::log::history::{
    DivergentSegment, FrameMatch, awaits_install, can_share_log, chain_of, compare_frame,
    forget_commit, has_frame, has_new_leaves, has_other_content, is_within_sealed, read_chain,
};
pub use crate::store::log::packed::{plain_bytes_here, stored_length};
pub use crate::store::order::packing::{has_run_to_pack, pack_run};
pub use crate::store::packing::{is_tight, next_to_pack, pack_ahead, pack_segment};
pub use crate::store::pass::Pass;
pub use crate::store::view::masking::sweeps::{is_sweep_due, may_have_forgotten};
pub use crate::store::view::running_root::running_root_confirms;
pub use crate::store::view::selecting::backlog::Backlog;
pub use crate::store::view::selecting::columns::evaluate::ColumnCounts;
#[cfg(feature = "fuzzing")]
pub use crate::store::view::selecting::columns::fuzzing::fuzz as column_bytes;
pub use crate::store::view::selecting::columns::inventory::{ColumnPolicy, ColumnStats};
pub use crate::store::view::selecting::keeping::{
    build_columns, column_stats, evicted_bytes_for_columns, make_room, next_for_columns,
    prepare_eviction, set_column_policy, set_whole_fields, tidy_columns,
};
pub use crate::store::view::selecting::page::ColumnsDisagree;
pub use crate::store::view::selecting::page::{Selected, Selection, Visitor};
pub use crate::store::view::selecting::picker::Stretch;
pub use crate::store::view::selecting::select::select;
#[cfg(feature = "fuzzing")]
pub use crate::store::view::selecting::summary::fuzzing::fuzz as summary_bytes;
pub use crate::world::task::spawn;

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use scribe_proof::erasure::Keys;
use scribe_proof::index::{LeafIndex, TreeSize};

use crate::ledger::level::{Feature, FormatLevel};
use crate::store::error::StoreError;
use crate::store::log::Log;
use crate::store::log::options::LogIdentity;
use crate::store::segment::format::SealedSegment;
use crate::store::view::options::{OpenReport, StoreOptions};
use crate::store::view::types::{Entry, Version};
use crate::store::{ProofTree, Store};
use crate::world::disk::Disk;

/// An erasure clears only the shared idempotency keys of its own streams, and sweeps clear the rest.
pub const SWEEPS: Feature<'static> = Feature::new("a sweep", FormatLevel::SWEEPS);

/// Files and pieces in zstd blocks.
pub const PACKING: Feature<'static> = Feature::new("packing", FormatLevel::PACKING);

/// JWTs, their issuers, and the entries that change the rules of access.
pub mod sign_in {
    pub use crate::access::changes::{
        InvalidChange, changes_rules, check_changes, encode_sign_in, fold_entry, is_safe_url,
        issuers_of, parse_sign_in, sign_in_rules, subtype_of,
    };
    pub use crate::access::jwk::{Jwk, KEY_SET_LENGTH_MAX, KeySetError, parse_key_set};
    pub use crate::access::jwt::{JWT_LENGTH_MAX, Jwt, JwtError};
    pub use crate::access::sign_in::{
        JwtRefusal, RefusalCause, SignedIn, is_in_customer_name, sign_in,
    };
    use crate::ledger::level::{Feature, FormatLevel};

    /// Sign-in entries.
    pub const FEATURE: Feature<'static> = Feature::new("an issuer of JWTs", FormatLevel::SIGN_IN);
}

/// The stored tree of `size` leaves, for one proof. It does not hash recently used tiles again.
pub fn stored_tree(store: &Store, size: TreeSize) -> ProofTree<'_> {
    ProofTree::stored(store, size)
}

/// The size at which this log seals a segment. A test ledger has its own.
pub fn segment_bytes_max(log: &Log) -> u64 {
    log.segment_bytes_max()
}

/// One of [`Log::sealed_records`] with its sparse table. Blocks.
pub fn with_sparse_table(log: &Log, segment: &SealedSegment) -> SealedSegment {
    log.with_sparse_table(segment)
}

/// The file in which an eviction notes that an erasure need not read a segment.
pub const STRAY_FREE_NAME: &str = crate::store::paths::STRAY_FREE_NAME;

/// The file of [`save_scrub_position`].
pub const ARCHIVE_SCRUB_NAME: &str = crate::store::paths::ARCHIVE_SCRUB_NAME;

/// The file of [`Pass::save`].
pub const PASS_NAME: &str = crate::store::paths::PASS_NAME;

/// The file of [`save_floors`].
pub const FLOORS_NAME: &str = crate::store::paths::FLOORS_NAME;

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

/// Whether it is certain that no applied write has used this idempotency key. Reads no file.
pub fn is_unused(store: &Store, key_hash: &[u8; 16]) -> bool {
    store.is_unused(key_hash)
}

/// As [`Store::open`], but a new key index is compressed if the ledger has the level of [`PACKING`].
///
/// # Errors
/// As [`Store::open`].
pub fn open_packing(
    disk: Arc<dyn Disk>,
    directory: &Path,
    identity: LogIdentity,
    options: StoreOptions,
) -> Result<(Store, OpenReport), StoreError> {
    Store::open_with(disk, directory, identity, options, true)
}

/// The entries at these indexes, in this order, each as [`Store::entry`] gives it. Evicted ones are read together, some
/// ahead of the caller and in bounded memory. For consecutive entries, page through [`Store::entries`]. Blocks.
pub fn read_many(
    store: &Store,
    indexes: Vec<LeafIndex>,
) -> impl Iterator<Item = io::Result<Option<Entry>>> {
    store.0.many(indexes.into_iter().map(|index| (index, None)))
}

/// As [`read_many`], for versions from the key index.
pub fn read_versions(
    store: &Store,
    versions: Vec<Version>,
) -> impl Iterator<Item = io::Result<Entry>> {
    let wanted = versions.into_iter().map(|version| (version.index, Some(version)));
    store.0.many(wanted).filter_map(Result::transpose)
}

/// The directory of the segments' days and columns.
pub const SUMMARIES_DIR: &str = crate::store::paths::SUMMARIES_DIR;

/// The store will get further erase entries. Until it has `size` entries, a mark without its erase entry is not damage.
pub fn await_erasures(store: &Store, size: TreeSize) {
    store.0.mask.awaited.store(size.get(), std::sync::atomic::Ordering::Release);
}
