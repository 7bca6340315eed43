//! The mark in a data directory that is being restored from an archive.

use std::path::Path;

/// The text of the file `RESTORED` while the restore is not finished.
pub const RESTORE_UNFINISHED: &str = "unfinished\n";

/// Whether a restore into this data directory has begun, and has not ended. Its log is then whole, but too short.
pub fn is_unfinished_restore(data_dir: &Path) -> bool {
    std::fs::read_to_string(data_dir.join("RESTORED")).is_ok_and(|text| text == RESTORE_UNFINISHED)
}
