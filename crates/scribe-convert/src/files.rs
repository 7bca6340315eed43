//! Files that a user names on the command line.

use std::fs::File;
use std::io;
use std::path::Path;

use crate::input::Document;

/// A file of at most `length_max` bytes, however an editor saved it.
pub fn read_document(path: &Path, length_max: u64) -> io::Result<Document> {
    Document::read(File::open(path)?, length_max)
}

/// As [`read_document`], for a file that must be text throughout.
pub fn read_text(path: &Path, length_max: u64) -> io::Result<String> {
    read_document(path, length_max)?.into_string()
}

/// Whether the path is a device, a pipe, or a link such as `/dev/stdout`. A rename would put a file in its place.
pub fn is_stream(path: &Path) -> bool {
    let is_special = path.metadata().is_ok_and(|found| !found.is_file() && !found.is_dir());
    is_special || path.is_symlink() && path.parent() == Some(Path::new("/dev"))
}

/// The directory of a file.
pub fn parent_of(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}
