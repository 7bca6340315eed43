//! Checks of the lengths that the database trusts when it opens.
//!
//! The database reserves memory for a stored length before it compares a checksum. After one flipped bit, that can be
//! more memory than there is. The process then aborts, at each start, and no caller can catch that.
//!
//! Two kinds of file have such lengths: lists of tables, and tables. A block's length has a checksum that is compared
//! first, and the journal is blank.

use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use super::options::damaged;
use crate::store::damage::corrupt;

/// The end of a table: `SFA!`, 2 bytes of versions, a checksum of 16, then position and length of the list of sections.
const TRAILER_LENGTH: usize = 38;
/// Where the trailer has the position of the list of sections.
const SECTIONS_POSITION_AT: usize = 22;
/// The start of the list of sections: `TOC!`, and their count.
const SECTIONS_HEAD_LENGTH: usize = 8;
/// A section's entry in that list: position, length, and the length of its name.
const SECTION_LENGTH_MIN: u64 = 18;

/// Checks each keyspace of the database in `directory`. `Ok(false)` while another instance has it open.
pub(super) fn check_lengths(directory: &Path) -> io::Result<bool> {
    // Without its lock file, the database is created, or refused before it reads anything.
    let Some(lock) = unless_missing(File::open(directory.join("lock")))? else {
        return Ok(true);
    };
    match lock.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => return Ok(false),
        Err(TryLockError::Error(error)) => return Err(error),
    }
    for keyspace in fs::read_dir(directory.join("keyspaces"))? {
        let keyspace = keyspace?.path();
        // A keyspace without this file was never finished: the database deletes it.
        let Some(current) = unless_missing(fs::read(keyspace.join("current")))? else {
            continue;
        };
        check_list(&keyspace, &current)?;
        for table in unless_missing(fs::read_dir(keyspace.join("tables")))?.into_iter().flatten() {
            check_table(&table?.path())?;
        }
    }
    Ok(true)
}

/// Compares a keyspace's list of tables with the checksum in its file `current`.
fn check_list(keyspace: &Path, current: &[u8]) -> io::Result<()> {
    let (number, rest) =
        current.split_first_chunk::<8>().ok_or_else(|| damaged("a list of tables"))?;
    let list = keyspace.join(format!("v{}", u64::from_le_bytes(*number)));
    let list = fs::read(&list).map_err(|_| damaged("the name of a list of tables"))?;
    let checksum = xxhash_rust::xxh3::xxh3_128(&list).to_le_bytes();
    // 0 is the kind of checksum.
    (rest == [&checksum[..], &[0]].concat()).ok_or_else(|| damaged("a list of tables"))
}

/// Refuses a table that counts more sections than its file has capacity for.
///
/// A file without a count passes. The database deletes it if a crash left it unfinished, and else refuses it.
fn check_table(path: &Path) -> io::Result<()> {
    let Some(file) = unless_missing(File::open(path))? else {
        return Ok(());
    };
    let length = file.metadata()?.len();
    let Some(trailer_at) = length.checked_sub(TRAILER_LENGTH as u64) else {
        return Ok(());
    };
    let mut trailer = [0; TRAILER_LENGTH];
    file.read_exact_at(&mut trailer, trailer_at)?;
    let position = u64::from_le_bytes(std::array::from_fn(|at| trailer[SECTIONS_POSITION_AT + at]));
    let capacity = length.saturating_sub(position).checked_sub(SECTIONS_HEAD_LENGTH as u64);
    let Some(capacity) = capacity.filter(|_| trailer.starts_with(b"SFA!")) else {
        return Ok(());
    };
    let mut head = [0; SECTIONS_HEAD_LENGTH];
    file.read_exact_at(&mut head, position)?;
    let [b'T', b'O', b'C', b'!', count @ ..] = head else {
        return Ok(());
    };
    let (count, count_max) = (u32::from_le_bytes(count), capacity / SECTION_LENGTH_MIN);
    if u64::from(count) > count_max {
        return Err(corrupt(format!(
            "key index: a table counts {count} sections, and has room for {count_max}"
        )));
    }
    Ok(())
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
