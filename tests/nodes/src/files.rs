//! Files of stopped nodes: their names, copies of them, and damage.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

/// Every file below a directory, relative to it, sorted.
pub fn files(directory: &Path) -> Vec<String> {
    let mut found = Vec::new();
    let mut left = vec![directory.to_owned()];
    while let Some(next) = left.pop() {
        for entry in fs::read_dir(next).unwrap() {
            let path = entry.unwrap().path();
            match path.is_dir() {
                true => left.push(path),
                false => {
                    found.push(path.strip_prefix(directory).unwrap().to_str().unwrap().to_owned())
                }
            }
        }
    }
    found.sort();
    found
}

/// The segment files of a data directory, oldest first, without the file allocated ahead.
pub fn segment_files(data_dir: &Path) -> Vec<PathBuf> {
    let log = data_dir.join("log");
    let names = files(&log).into_iter().filter(|name| name != "next.seg");
    names.map(|name| log.join(name)).collect()
}

/// Flips one bit of a file in place, as a disk does. The same call again repairs it.
pub fn flip(path: &Path, offset: usize) {
    let file = File::options().read(true).write(true).open(path).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset as u64).unwrap();
    file.write_all_at(&[byte[0] ^ 0x20], offset as u64).unwrap();
}

/// Returns a file's bytes without its trailing blocks of zeros, and its full length.
///
/// An open segment is preallocated, so nearly all of its 64 MiB are zeros that are expensive to copy or hash.
fn read_without_blank_end(path: &Path) -> (Vec<u8>, u64) {
    static BLANK: [u8; 65_536] = [0; 65_536];
    let file = File::open(path).unwrap();
    let mut block = BLANK.to_vec();
    let mut bytes = Vec::new();
    let mut length = 0;
    while let count @ 1.. = file.read_at(&mut block, length as u64).unwrap() {
        if block[..count] != BLANK[..count] {
            bytes.resize(length, 0);
            bytes.extend_from_slice(&block[..count]);
        }
        length += count;
    }
    (bytes, length as u64)
}

/// Copies a directory with its modes. Files that exist are overwritten.
pub fn copy_dir(from: &Path, to: &Path) {
    if from.ends_with("index") {
        wait_for_closed_index(from);
    }
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_dir(&entry.path(), &target);
        } else {
            let (bytes, length) = read_without_blank_end(&entry.path());
            let copy = File::create(target).unwrap();
            copy.set_permissions(entry.path().metadata().unwrap().permissions()).unwrap();
            copy.write_all_at(&bytes, 0).unwrap();
            copy.set_len(length).unwrap();
        }
    }
}

/// Waits until a stopped node has closed its key index. Its database closes later, on its own thread.
pub fn wait_for_closed_index(index: &Path) {
    let Ok(lock) = File::open(index.join("lock")) else {
        return;
    };
    lock.lock().unwrap();
}

/// Every file below a directory with a hash of its bytes and length, to show that a command changed nothing.
pub fn contents(directory: &Path) -> Vec<(String, scribe_proof::Hash)> {
    let with_hash = |name: String| {
        let (mut bytes, length) = read_without_blank_end(&directory.join(&name));
        bytes.extend(length.to_be_bytes());
        (name, scribe_proof::hash::sha256(&bytes))
    };
    files(directory).into_iter().map(with_hash).collect()
}

/// Deletes a file and creates it again with a later creation time. ext4 usually gives the new file the same inode.
pub fn recreate(path: &Path) {
    let created = || path.metadata().unwrap().created().ok();
    let bytes = fs::read(path).unwrap();
    let first = created();
    // Without creation times only the inode distinguishes the files, so the old one is kept in use.
    let _old = first.is_none().then(|| File::open(path).unwrap());
    loop {
        fs::remove_file(path).unwrap();
        fs::write(path, &bytes).unwrap();
        if first.is_none() || created() != first {
            return;
        }
    }
}

/// Copies both directories of a stopped node, as a snapshot of its machine would.
pub fn take_snapshot(directories: [&Path; 2]) {
    directories.iter().for_each(|directory| copy_dir(directory, &directory.with_extension("copy")));
}

/// Replaces both directories of a stopped node with the copies of [`take_snapshot`].
pub fn restore_snapshot(directories: [&Path; 2]) {
    for directory in directories {
        wait_for_closed_index(&directory.join("index"));
        fs::remove_dir_all(directory).unwrap();
        copy_dir(&directory.with_extension("copy"), directory);
    }
}
