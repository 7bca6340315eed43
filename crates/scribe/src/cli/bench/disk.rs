//! The disk's own limit: one append and one fdatasync after another.

use std::fs::OpenOptions;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use tempfile::TempPath;

use super::load::{Measured, random_text};
use crate::cli::output::Failure;

/// Length of the test file. It is allocated first and overwritten in a loop, as a log is: a growing file would
/// measure the file system, too.
const FILE_LENGTH: u64 = 256 * 1_024 * 1_024;

/// Appends `length` bytes (at least 1) and syncs, again and again, in a temporary file in `dir`.
pub(super) fn measure(dir: &Path, length: usize, duration: Duration) -> Result<Measured, Failure> {
    let path = dir.join(format!("scribe-bench-{}.tmp", std::process::id()));
    let failed = |error: std::io::Error| Failure::file("write", &path, &error);
    let file = OpenOptions::new().write(true).create_new(true).open(&path).map_err(failed)?;
    let _temporary = TempPath::try_from_path(&path).map_err(failed)?;
    let bytes = random_text(length.max(1));
    let length = bytes.len() as u64;
    let file_length = FILE_LENGTH.max(length);
    if rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), 0, file_length).is_err() {
        file.set_len(file_length).map_err(failed)?;
    }
    file.sync_all().map_err(failed)?;

    let mut measured = Measured::new(duration)?;
    let (start, mut offset) = (Instant::now(), 0);
    while start.elapsed() < duration {
        let begun = Instant::now();
        file.write_all_at(&bytes, offset).map_err(failed)?;
        file.sync_data().map_err(failed)?;
        measured.latency_us.saturating_record(begun.elapsed().as_micros().max(1) as u64);
        measured.operations += 1;
        offset += length;
        if offset + length > file_length {
            offset = 0;
        }
    }
    Ok(Measured { elapsed: start.elapsed(), ..measured })
}
