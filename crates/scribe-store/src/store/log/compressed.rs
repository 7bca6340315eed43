//! Which sealed files are compressed, and what they take on the disk. The files themselves say it: nothing records it.

use std::io;

use super::Log;
use super::queue::poisoned;
use crate::compress::file::compressed_length;
use crate::ledger::level::FormatLevel;
use crate::store::paths::file_path;
use crate::store::segment::format::SealedSegment;

impl Log {
    /// Makes programs that cannot decompress refuse the directory.
    pub(crate) fn allow_compression(&self) -> io::Result<()> {
        self.inner.queue.check()?;
        let raised = self.inner.manifest.lock().raise(FormatLevel::COMPRESSION);
        raised.map_err(|error| poisoned(&self.inner.poison(&error.to_string())))
    }

    /// Looks at the file of a segment, at the start or after another one took its place.
    pub(super) fn measure(&self, segment: &SealedSegment) {
        let path = file_path(&self.inner.log_dir, segment.first_log_index);
        // A file that cannot be read counts as plain, which is more. Its readers report it.
        let length = compressed_length(&*self.inner.disk, &path).ok().flatten();
        self.inner.local.lock().insert(segment, length);
    }

    /// Makes the next reader of a compressed file take its head and its blocks from the disk.
    pub(crate) fn reopen_compressed(&self, number: u32) {
        if self.is_compressed(number) {
            self.inner.files.lock().forget(number);
        }
    }

    /// Whether the segment is here, in a compressed file.
    pub(crate) fn is_compressed(&self, number: u32) -> bool {
        self.inner.local.lock().compressed_length(number).is_some()
    }

    /// Among the first `count` segments, the newest with a plain file that this process has not tried to compress.
    pub(crate) fn newest_uncompressed(&self, count: u32) -> Option<u32> {
        self.inner.local.lock().decompressed.range(..count).next_back().copied()
    }

    /// Runs work whose reads must not save a segment from eviction.
    pub(crate) fn unnoticed<T>(&self, number: u32, work: impl FnOnce() -> T) -> T {
        let before = self.inner.files.lock().last_read(number);
        let done = work();
        self.inner.files.lock().set_last_read(number, before);
        done
    }

    pub(crate) fn leave_plain(&self, number: u32) {
        self.inner.local.lock().decompressed.remove(&number);
    }

    /// Bytes of the sealed segments that are not evicted, without compressing.
    pub fn plain_bytes_here(&self) -> u64 {
        self.inner.local.lock().plain_bytes
    }

    /// Bytes on the disk of a sealed segment that is not evicted.
    pub fn stored_length(&self, segment: &SealedSegment) -> u64 {
        self.inner.local.lock().compressed_length(segment.number).unwrap_or(segment.file_length)
    }
}
