//! The names in a data directory.

use std::path::{Path, PathBuf};

use super::segment::frame::LogIndex;

/// Directory of the segments, within the data directory.
pub const LOG_DIR: &str = "log";

/// Directory, within the data directory, of segments fetched from another node that do not count yet.
pub(crate) const INCOMING_DIR: &str = "incoming";

/// Mark in the data directory: this node resyncs and does not vote. An empty mark counts, too.
pub const RESTORING_NAME: &str = "restoring";

/// Directory, within the data directory, with copies of the segments that a resync cut.
pub const DAMAGED_DIR: &str = "damaged";

/// File allocated ahead in `log/`. A rename makes it the next segment.
pub const NEXT_NAME: &str = "next.seg";

/// File name of the segment whose first frame has this log index.
pub fn file_name(first: LogIndex) -> String {
    format!("{:016x}.seg", first.0)
}

/// Path of the segment whose first frame has this log index.
pub fn file_path(log_dir: &Path, first: LogIndex) -> PathBuf {
    log_dir.join(file_name(first))
}

/// Path of the footer that an evicted segment leaves.
pub(crate) fn evicted_path(log_dir: &Path, first: LogIndex) -> PathBuf {
    log_dir.join(format!("{:016x}{EVICTED_ENDING}", first.0))
}

/// Directory, within the data directory, with the system entries of evicted segments.
pub(crate) const SYSTEM_DIR: &str = "system";

/// Directory, within the data directory, with the sorted runs of field indexes.
pub const FIELDS_DIR: &str = "fields";

/// Directory, within the data directory, with the summaries of sealed segments.
pub const SUMMARIES_DIR: &str = "summaries";

/// How far erasures are carried out: in the data directory for its files, and in `index/` for the key index.
pub const ERASED_NAME: &str = "erased";

/// How far a running pass of erasure has come, in the data directory.
pub const PASS_NAME: &str = "erasing.pass";

/// Which segments an erasure need not read for strays, in the data directory.
pub const STRAY_FREE_NAME: &str = "stray-free";

/// Where the scrub of the archive continues, in the data directory.
pub const ARCHIVE_SCRUB_NAME: &str = "archive-scrub";

/// How far the logs of the other members reach, in the data directory.
pub const FLOORS_NAME: &str = "floors";

/// The copy of a segment that is being erased or compressed, in the data directory.
pub const ERASING_NAME: &str = "erasing.part";

/// Ends the names of these footers.
pub const EVICTED_ENDING: &str = ".evicted";

/// First log index of the segment with this file name; `None` for other files.
pub fn parse_file_name(name: &str) -> Option<LogIndex> {
    let digits = name.strip_suffix(".seg")?;
    let lower = digits.bytes().all(|b| b.is_ascii_digit() || (b'a'..=b'f').contains(&b));
    if digits.len() != 16 || !lower {
        return None;
    }
    u64::from_str_radix(digits, 16).ok().map(LogIndex)
}

/// The list of sealed segments.
pub const MANIFEST_NAME: &str = "MANIFEST";

/// This node's votes, and whose data directory this is.
pub const VOTE_NAME: &str = "vote";

/// How far the log is durable, committed and purged.
pub const WATERMARKS_NAME: &str = "watermarks";
