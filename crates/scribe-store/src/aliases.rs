//! Names of the first release, for the programs that were written against it. New code uses the names on the right.
//!
//! Each module here is re-exported by the module that it is named after.

#![expect(missing_docs, reason = "the documentation shows today's names")]

use std::io;

use scribe_proof::leaf::{Leaf, LeafError};

use crate::store::{Entry, Repair, Store, Verdict};

pub(crate) mod in_limits {
    pub use crate::limits::{
        FETCH_SYNC_BYTES as STAGING_SYNC_BYTES, REPAIR_RESERVE_BYTES as MEND_RESERVE_BYTES,
    };
}

pub(crate) mod in_store {
    pub use crate::ledger::AppliedLeaf as LeafEffect;
    pub use crate::ledger::rules::takes_leaves;
    pub use crate::store::check::scrub;
    pub use crate::store::segment::frame;
    pub use crate::store::view::{cache, index, open_segment, tree};
    pub use crate::store::{Entry as StoredEntry, Repair as Mend};
    pub use crate::world::disk;
    pub use crate::world::disk::{real as real_disk, simulated as sim_disk};
    pub mod manifest {
        pub use crate::store::log::files::manifest::{ManifestFile, ManifestRecord};
        pub use crate::store::paths::MANIFEST_NAME;
    }
    pub mod mend {
        pub use crate::store::damage::is_damage;
        pub use crate::store::{Finished, Repair as Mend, Verdict};
    }
    pub mod recovery {
        pub use crate::store::log::recovery::{RepairReport, repair_accept_loss};
        pub use crate::store::paths::LOG_DIR;
    }
    pub mod restore {
        pub use crate::store::paths::{DAMAGED_DIR, RESTORING_NAME};
        pub use crate::store::{KnownMembership, RestoreRule};
    }
    pub mod vote {
        pub use crate::store::log::files::vote::{SLOT_LENGTH, VoteFile, read_identity};
        pub use crate::store::paths::VOTE_NAME;
    }
    pub mod watermarks {
        pub use crate::store::log::files::watermarks::{Watermarks, WatermarksFile};
        pub use crate::store::paths::WATERMARKS_NAME;
    }
}

pub(crate) mod in_store_segment {
    pub use crate::store::paths::{NEXT_NAME, file_name, file_path, parse_file_name};
    pub use crate::store::segment::format::{
        FOOTER_LENGTH_MAX, FooterState, MEMBERSHIP_LENGTH_MAX, SEGMENT_FORMAT,
        SEGMENT_HEADER_LENGTH, SPARSE_BYTES, SPARSE_LEAVES, SealedSegment, SegmentError,
        SegmentHeader, SparseBuilder, SparseEntry, TRAILER_LENGTH, parse_trailer,
    };
}

pub(crate) mod in_store_view {
    pub use crate::ledger::AppliedLeaf as LeafEffect;
    pub use crate::store::Entry as StoredEntry;
}

/// Declares methods that call the method with today's name.
macro_rules! renamed {
    ($($old:ident => $new:ident($($argument:ident: $given:ty),*) -> $result:ty;)*) => {$(
        #[doc(hidden)]
        pub fn $old(&self, $($argument: $given),*) -> $result {
            self.$new($($argument),*)
        }
    )*};
}

impl Store {
    renamed! {
        clear_mended => remove_old_parts() -> io::Result<()>;
        complete_index => repair_index() -> io::Result<u64>;
        examine => check_segment(number: u32) -> io::Result<Verdict>;
        mend => repair(number: u32) -> io::Result<Repair>;
        mend_tree => rebuild_tree(number: u32) -> io::Result<u32>;
        suspect_half_mended => suspect_half_repaired() -> io::Result<()>;
    }
}

impl Repair {
    renamed! {
        write => append(offset: u64, bytes: &[u8]) -> io::Result<()>;
    }
}

impl Entry {
    #[doc(hidden)]
    pub fn parse(&self) -> Result<Leaf<'_>, LeafError> {
        Leaf::parse(&self.leaf)
    }
}
