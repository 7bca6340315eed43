//! Names of the first release, for the programs that were written against it. New code uses the names on the right.
//!
//! Each module here is re-exported by the module that it is named after.

#![expect(missing_docs, reason = "the documentation shows today's names")]

use std::io;

use scribe_proof::leaf::{Leaf, LeafError};

use crate::consensus::{ConsensusNode, NodeId};
use crate::node::{Node, RepairStats};
use crate::store::{Entry, Repair, Store, Verdict};

pub(crate) mod in_root {
    pub use crate::cli::settings as config;
    pub use crate::cli::settings::units;
    pub use crate::consensus::barrier;
    pub use crate::node::{metrics, repair};
    pub use crate::observers::{audit, monitor, witness};
    pub mod error {
        pub use crate::node::{AppendError, PublishError, ReadError};
    }
    pub mod hex {
        pub use crate::codec::{Hex, hex};
    }
    pub mod peer {
        pub use crate::cluster::peer::{
            CallError, ClusterCa, Handler, JoinToken, Lane, NodeKey, PROTOCOL, PROTOCOL_MIN,
            PeerOptions, PeerStats, PeerTimeouts, PkiError, Pool, ProgressHandle, Redeem,
            RefusalCode, RemoteError, Request, Response, Security, Server, ServerStats, TlsError,
            TlsIdentity, TokenBook, TokenError, Wait, certificates as pki, join_call,
            join_call_plain, remote_code, tls,
        };
        pub use crate::cluster::token;
        pub use crate::consensus::NodeId;
        pub use crate::world::net;
    }
    pub mod roster {
        pub use crate::ledger::system::{key_body, parse_node_key};
        pub use crate::publisher::announced::{announcements, ledger_keys, node_keys};
        pub use crate::store::system_entries::{SystemEntry, system_entries};
    }
}

pub(crate) mod in_cluster {
    pub use crate::sequencer::forward;
    pub mod wire {
        pub use crate::cluster::messages::{
            AdminAnswer, AdminRequest, CheckpointMessage, CosignAnswer, CosignRequest, JoinAnswer,
            JoinRequest, LedgerKeysMessage, MalformedMessage as Malformed, PublishRequest,
            StatusAnswer, admin, code, kind, parts,
        };
        pub use crate::sequencer::job::{
            ForwardAnswer, ForwardRequest, Job, JobMessage, OutcomeMessage,
        };
    }
}

pub(crate) mod in_consensus {
    pub use crate::consensus::raft::membership;
    pub mod rpc {
        pub use crate::cluster::messages::MalformedMessage;
        pub use crate::consensus::peers::messages::kind;
    }
}

pub(crate) mod in_limits {
    pub use crate::limits::{
        FETCH_SYNC_BYTES as STAGING_SYNC_BYTES, REPAIR_RESERVE_BYTES as MEND_RESERVE_BYTES,
    };
}

pub(crate) mod in_node {
    pub use crate::node::RepairStats as MendStats;
    pub use crate::node::options::StartError;
    pub use crate::sequencer::ImportedEntry as CarriedEntry;
}

pub(crate) mod in_sequencer {
    pub use crate::sequencer::ImportedEntry as CarriedEntry;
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

impl Node {
    renamed! {
        mend_stats => repair_stats() -> &RepairStats;
    }
}

impl ConsensusNode {
    renamed! {
        forget_peer => close_peer(id: NodeId) -> ();
        is_welcome => may_connect(id: NodeId) -> bool;
    }

    #[doc(hidden)]
    pub const fn is_for_anyone(kind: u8) -> bool {
        Self::is_for_non_members(kind)
    }

    #[doc(hidden)]
    pub async fn mend_segment(
        &self,
        mend: Repair,
        fetched: impl FnMut(u64) + Send,
    ) -> Result<u64, String> {
        self.repair_segment(mend, fetched).await
    }

    #[doc(hidden)]
    pub async fn restore(&self) {
        self.resync().await;
    }
}
