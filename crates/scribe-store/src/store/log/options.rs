//! Options of a log, and what its opening reports.

use std::sync::Arc;

use crate::limits;
use crate::store::segment::format::SealedSegment;
use crate::store::segment::frame::{LogId, LogIndex};

/// Whose data directory this is. Written into the vote file, and checked at every open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogIdentity {
    /// Id of the cluster.
    pub cluster_id: [u8; 16],
    /// Id of this node. Never used again for another one.
    pub node_id: u64,
}

/// Sizes of a log. The segment limits decide where segments end: they must be the same on every node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogOptions {
    /// Bytes after which a segment is full.
    pub segment_bytes_max: u64,
    /// Leaves after which a segment is full.
    pub segment_leaves_max: u64,
    /// Bytes of one synced group; a longer frame is a group of its own. Recovery cuts at most this much as a torn
    /// end: never lower it below the value that the files were written with.
    pub group_bytes_max: usize,
    /// Bytes of frames kept in memory.
    pub cache_bytes: usize,
    /// Whether a background thread allocates the next segment ahead.
    pub preallocate: bool,
    /// Segment files kept open at once.
    pub files_open_max: usize,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self {
            segment_bytes_max: limits::SEGMENT_BYTES_MAX,
            segment_leaves_max: limits::SEGMENT_LEAVES_MAX,
            group_bytes_max: limits::SYNC_GROUP_BYTES_MAX,
            cache_bytes: limits::FRAME_CACHE_BYTES,
            preallocate: true,
            files_open_max: limits::SEGMENT_FILES_OPEN_MAX,
        }
    }
}

/// What the opening of a log found.
#[derive(Debug, Clone, Default)]
pub struct RecoveredLog {
    /// Sealed segments, oldest first.
    pub sealed: Arc<Vec<SealedSegment>>,
    /// Log index of the first frame behind the sealed segments, even if there is none yet.
    pub first_unsealed: LogIndex,
    /// Last frame of the log.
    pub last: Option<LogId>,
    /// Bytes that were cut from a torn end.
    pub cut_bytes: u64,
    /// Sealed segments with a missing file or a damaged footer.
    pub sealed_damage: Vec<SealedDamage>,
    /// The damaged acknowledged frames, if the log was cut to resync.
    pub lost: Option<String>,
    /// Warnings for the operator.
    pub warnings: Vec<String>,
}

/// A damaged sealed segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SealedDamage {
    /// Segment number.
    pub segment: u32,
    /// What was found.
    pub reason: String,
}

/// The end of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogTail {
    /// Number of the last segment.
    pub segment: u32,
    /// End of its last frame, bytes; 0 if there is no segment yet.
    pub offset: u32,
    /// Last frame of the log.
    pub last: Option<LogId>,
}

/// Counters since the log was opened.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogStats {
    /// Bytes written to segment files.
    pub bytes_written: u64,
    /// Frames written.
    pub frames_written: u64,
    /// Syncs of segment files on the write path.
    pub syncs: u64,
    /// Time spent in these syncs, microseconds.
    pub sync_us_total: u64,
    /// Syncs by duration: bucket `i` counts those of less than 2^i microseconds that are in no bucket before.
    pub sync_us_buckets: [u64; 32],
}
