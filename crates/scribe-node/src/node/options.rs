//! Options of a node, and why it does not start.

use std::collections::BTreeMap;
use std::path::PathBuf;

use scribe_protocol::witness::WitnessAddress;

use crate::archive::Bucket;
use crate::archive::cursor::Cursor;
use crate::archive::progress::ArchiveOptions;
use crate::cluster::files::FilesError;
use crate::cluster::peer::PeerTimeouts;
use crate::consensus::{ConsensusError, ConsensusOptions, NodeId};
use crate::ledger::level::FormatLevel;
use crate::limits;
use crate::sequencer::error::AppendError;
use crate::store::error::StoreError;
use crate::store::log::test_segments::TestSegments;
use crate::world::World;
use crate::world::descriptors::Descriptors;

/// Options of a node.
#[derive(Debug, Clone)]
pub struct NodeOptions {
    /// Directory of the entries.
    pub data_dir: PathBuf,
    /// Directory of the keys and the last signed head. Must lie outside `data_dir` and its backups.
    pub key_dir: PathBuf,
    /// This node's `host:port` for other nodes. Port 0 takes a free one.
    pub raft_addr: String,
    /// `host:port` to listen on for other nodes. Empty means `raft_addr`.
    pub raft_listen: String,
    /// New `host:port` of peers that moved.
    pub peers: BTreeMap<NodeId, String>,
    /// Whether nodes talk in plain text. Then this node trusts everybody who can reach the port.
    pub raft_plaintext: bool,
    /// Whether this node stays a learner.
    pub stay_learner: bool,
    /// Longest waits for peers.
    pub peer_timeouts: PeerTimeouts,
    /// Log entries that may be unapplied while this node calls itself ready.
    pub ready_lag_max: u64,
    /// This node's `host:port` for clients.
    pub http_addr: String,
    /// Name of a new ledger. An existing ledger must have this name.
    pub origin: Option<String>,
    /// Longest value accepted, in bytes.
    pub value_length_max: usize,
    /// Time between two checkpoints.
    pub publish_interval_ms: u64,
    /// External witnesses that cosign checkpoints.
    pub witnesses: Vec<WitnessAddress>,
    /// Bytes at which a segment is sealed. Must be the same on every node, for ever.
    pub segment_bytes_max: u64,
    /// Leaves at which a segment is sealed. Must be the same on every node, for ever.
    pub segment_leaves_max: u64,
    /// For tests: a ledger that this start creates has small segments, on every node and for ever.
    #[doc(hidden)]
    pub test_segments: Option<TestSegments>,
    /// For tests of the older formats: the level of a ledger that this start creates.
    #[doc(hidden)]
    pub first_level: FormatLevel,
    /// The ledger's archive in an object store, if it has one. The same on every node.
    pub archive: Option<ArchiveOptions>,
    /// Whether the node may run without [`Self::archive`] although the ledger has recorded one: the operator is ending it.
    pub ends_archive: bool,
    /// The archive that this node follows, without a vote and without the ledger's keys.
    pub follow: Option<FollowOptions>,
    /// Free bytes below which writes are refused.
    pub disk_reserve_bytes: u64,
    /// Memory for the key index.
    pub index_cache_bytes: u64,
    /// Memory for recently read entries.
    pub entry_cache_bytes: u64,
    /// Limits for open files.
    pub descriptors: Descriptors,
    /// How fast the scrubber reads; 0 turns it off.
    pub scrub_bytes_per_second: u64,
    /// How fast an erasure goes through segments and archive, and how fast segments are compressed; 0 for no limit.
    pub erase_bytes_per_second: u64,
    /// Least time from the end of one pass of erasure to the start of the next.
    pub erase_interval_ms: u64,
    /// Whether files are compressed, from format level 6 on. `None`: derived files, and the segments that have a second copy.
    pub pack_files: Option<bool>,
    /// Whether sealed segments get columns, which speed up queries. `None`: yes, except those evicted to an encrypted archive.
    pub query_columns: Option<bool>,
    /// The period in which the whole archive is read and checked once; 0 turns that off.
    pub archive_scrub_ms: u64,
    /// Whether entries are imported. Then a new ledger gets no genesis entry of its own.
    pub importing: bool,
    /// Whether the operator confirms this machine's clock, however far it moved since the last start.
    pub clock_is_right: bool,
    /// Raft timers.
    pub consensus: ConsensusOptions,
    /// Clock and randomness.
    pub world: World,
}

impl Default for NodeOptions {
    fn default() -> Self {
        Self {
            data_dir: PathBuf::from("scribe-data"),
            key_dir: PathBuf::from("scribe-keys"),
            raft_addr: "127.0.0.1:9001".to_owned(),
            raft_listen: String::new(),
            peers: BTreeMap::new(),
            raft_plaintext: false,
            stay_learner: false,
            peer_timeouts: PeerTimeouts::default(),
            ready_lag_max: limits::READY_LAG_MAX,
            http_addr: "127.0.0.1:8001".to_owned(),
            origin: None,
            value_length_max: limits::VALUE_LENGTH_DEFAULT_MAX,
            publish_interval_ms: 1_000,
            witnesses: Vec::new(),
            segment_bytes_max: limits::SEGMENT_BYTES_MAX,
            segment_leaves_max: limits::SEGMENT_LEAVES_MAX,
            test_segments: None,
            first_level: FormatLevel::NEW_LEDGER,
            archive: None,
            ends_archive: false,
            follow: None,
            disk_reserve_bytes: limits::DISK_RESERVE_BYTES,
            index_cache_bytes: limits::INDEX_CACHE_BYTES,
            entry_cache_bytes: limits::ENTRY_CACHE_BYTES,
            descriptors: Descriptors::default(),
            scrub_bytes_per_second: 8 * limits::MIB as u64,
            erase_bytes_per_second: 32 * limits::MIB as u64,
            erase_interval_ms: 0,
            pack_files: None,
            query_columns: None,
            archive_scrub_ms: 0,
            importing: false,
            clock_is_right: false,
            consensus: ConsensusOptions::default(),
            world: World::real(),
        }
    }
}

impl NodeOptions {
    /// The archive that this node keeps or follows.
    pub(crate) fn bucket(&self) -> Option<&Bucket> {
        let kept = self.archive.as_ref().map(|archive| &archive.bucket);
        kept.or(self.follow.as_ref().map(|follow| &follow.bucket))
    }

    /// The settings of the archive, if they name this place.
    pub(super) fn archive_at(&self, bucket: &Bucket) -> Option<&ArchiveOptions> {
        self.archive.as_ref().filter(|own| own.bucket.url() == bucket.url())
    }

    /// A restore or a catch-up compresses on its way if the plain segments would leave fewer free bytes than this.
    pub(super) fn compresses_ahead_below(&self) -> Option<u64> {
        let reserve = self.disk_reserve_bytes.max(limits::DISK_RESERVE_BYTES);
        (self.pack_files != Some(false)).then_some(reserve.saturating_mul(2))
    }

    /// An error of the disk, with the data directory as its path. `action` says what failed, such as `read the log in`.
    pub(super) fn disk_error(&self, action: &'static str, error: std::io::Error) -> StartError {
        StoreError::io(action, &self.data_dir, error).into()
    }
}

/// How a node follows an archive.
#[derive(Debug, Clone)]
pub struct FollowOptions {
    /// The archive.
    pub bucket: Bucket,
    /// Where the next piece begins: behind what the data directory has.
    pub cursor: Cursor,
    /// Pause between two questions for the next piece.
    pub interval_ms: u64,
}

/// Why a node does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The data directory cannot be used.
    #[error("{}", .0.rule())]
    Store(#[from] StoreError),
    /// The keys cannot be used.
    #[error(transparent)]
    Keys(#[from] crate::keys::KeyError),
    /// Data and keys do not belong together, or entries are missing.
    #[error("{rule}")]
    Identity {
        /// The rule and what was found.
        rule: String,
        /// What to do.
        hint: String,
    },
    /// Something outside the node is missing for now, such as an address or the archive. A later start may work.
    #[error("{rule}")]
    NotNow {
        /// What is missing.
        rule: String,
        /// What to do.
        hint: String,
    },
    /// The node would create a ledger, but its archive belongs to another one.
    #[error(
        "cannot create a new ledger: {url} is the archive of another ledger{}",
        origin.as_ref().map_or(String::new(), |origin| format!(", `{}`", origin.escape_debug()))
    )]
    OtherLedger {
        /// The archive.
        url: String,
        /// The other ledger's name. `None` if the archive has lost the object that records it.
        origin: Option<String>,
        /// Whether a restore needs the archive's keys.
        is_encrypted: bool,
    },
    /// The Raft core does not start.
    #[error(transparent)]
    Consensus(#[from] ConsensusError),
    /// The cluster files cannot be used.
    #[error(transparent)]
    Files(#[from] FilesError),
    /// The first entries cannot be written.
    #[error("the first entries cannot be written: {0}")]
    Genesis(#[from] AppendError),
    /// There is no thread for background work.
    #[error("the thread for background work cannot start: {0}")]
    Thread(#[source] std::io::Error),
}

impl StartError {
    /// The next step for the operator, if there is one.
    pub fn hint(&self) -> Option<String> {
        match self {
            Self::Store(error) => error.hint(),
            Self::Keys(error) => error.hint(),
            Self::Identity { hint, .. } | Self::NotNow { hint, .. } => Some(hint.clone()),
            Self::OtherLedger { .. } => Some(
                "to continue that ledger, run `scribe restore`; for a new ledger, set `archive` to an empty location".to_owned(),
            ),
            Self::Files(FilesError::Key(error)) => error.hint(),
            Self::Genesis(AppendError::DiskFull { .. }) => {
                Some("free some space, or lower the reserve: --disk-reserve 16MiB".to_owned())
            }
            Self::Consensus(_) | Self::Genesis(_) | Self::Files(_) | Self::Thread(_) => None,
        }
    }
}
