//! Compressed files. They read as their plain bytes, and a damaged block reads as a lost sector does: [`Unreadable`].

use std::hash::{BuildHasherDefault, DefaultHasher};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quick_cache::UnitWeighter;
use quick_cache::sync::Cache;

use super::format::{
    BlockCompressor, Compression, CompressionError, Head, START_LENGTH, is_compressed,
};
use crate::limits::MIB;
use crate::world::disk::{Disk, DiskFile, Open, Unreadable, read_around, read_full_at};

/// Bytes that a [`Writer`] writes at once, and syncs: the log's own syncs must not wait behind a whole file.
const STEP_BYTES: usize = 2 * MIB;
/// Blocks that a file keeps if it shares no cache. One entry needs up to four.
const OWN_BLOCKS: usize = 8;

/// What a full cache drops depends on its hashes, and a simulated run must repeat.
type FixedCache<K, V> = Cache<K, V, UnitWeighter, BuildHasherDefault<DefaultHasher>>;

/// Decompressed blocks of some files.
#[derive(Debug)]
pub(crate) struct Blocks {
    /// By a number that no other content gets, and the block.
    cache: FixedCache<(u64, usize), Arc<Vec<u8>>>,
    numbers: AtomicU64,
}

impl Blocks {
    pub(crate) fn new(count: usize) -> Arc<Self> {
        let cache =
            Cache::with(count, count as u64, UnitWeighter, Default::default(), Default::default());
        Arc::new(Self { cache, numbers: AtomicU64::new(0) })
    }

    pub(crate) fn clear(&self) {
        self.cache.clear();
    }

    fn next_number(&self) -> u64 {
        self.numbers.fetch_add(1, Ordering::Relaxed)
    }
}

/// Opens a file that may be compressed, to read its plain bytes.
///
/// # Errors
/// What the disk refuses; [`Unreadable`] if the head is damaged.
pub fn open_plain(disk: &dyn Disk, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
    plain(disk.open(path, Open::READ)?, path, None)
}

/// As [`open_plain`], for a file that is open already.
pub(crate) fn plain(
    file: Arc<dyn DiskFile>,
    path: &Path,
    blocks: Option<&Arc<Blocks>>,
) -> io::Result<Arc<dyn DiskFile>> {
    let Some(start) = compressed_start(&*file)? else { return Ok(file) };
    let damaged = |error| unreadable(path, 0, error);
    // The file's own length bounds what a damaged head can ask for.
    let length = file.len()?.min(Head::length_of(&start).map_err(damaged)? as u64);
    let head = Head::parse(&read_up_to(&*file, 0..length)?).map_err(damaged)?;
    let blocks = blocks.cloned().unwrap_or_else(|| Blocks::new(OWN_BLOCKS));
    let number = blocks.next_number().into();
    Ok(Arc::new(CompressedFile { file, path: path.to_owned(), head, blocks, number }))
}

/// The stored length of a compressed file; `None` for a plain one.
pub(crate) fn compressed_length(disk: &dyn Disk, path: &Path) -> io::Result<Option<u64>> {
    let file = disk.open(path, Open::READ)?;
    compressed_start(&*file)?.map(|_| file.len()).transpose()
}

fn compressed_start(file: &dyn DiskFile) -> io::Result<Option<[u8; START_LENGTH]>> {
    let mut start = [0; START_LENGTH];
    // A plain file that has lost its first sector still serves the others.
    read_around(file, &mut start, 0, &mut Vec::new())?;
    Ok(is_compressed(&start).then_some(start))
}

fn read_up_to(file: &dyn DiskFile, range: Range<u64>) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; (range.end - range.start) as usize];
    let read = read_full_at(file, &mut bytes, range.start)?;
    bytes.truncate(read);
    Ok(bytes)
}

fn unreadable(path: &Path, offset: u64, error: CompressionError) -> io::Error {
    Unreadable::error(path.to_owned(), offset, error.into())
}

#[derive(Debug)]
struct CompressedFile {
    file: Arc<dyn DiskFile>,
    path: PathBuf,
    head: Head,
    blocks: Arc<Blocks>,
    number: AtomicU64,
}

impl CompressedFile {
    fn decompress(&self, block: usize, out: &mut [u8]) -> io::Result<()> {
        let range = self.head.stored_range(block..block + 1);
        let stored = read_up_to(&*self.file, range.clone())?;
        let decompressed = self.head.decompress_into(block..block + 1, &stored, out);
        decompressed.map_err(|error| unreadable(&self.path, range.start, error))
    }
}

fn read_only() -> io::Result<()> {
    Err(io::Error::new(io::ErrorKind::Unsupported, "a packed file is never written"))
}

impl DiskFile for CompressedFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let wanted = offset..offset.saturating_add(buffer.len() as u64);
        let Some(block) = self.head.blocks(wanted).next() else { return Ok(0) };
        let plain = self.head.plain_range(block..block + 1);
        let (start, length) = ((offset - plain.start) as usize, (plain.end - plain.start) as usize);
        let count = buffer.len().min(length - start);
        // A scan takes whole blocks, and leaves the cache to the reads of single entries.
        if count == length {
            return self.decompress(block, &mut buffer[..count]).map(|()| count);
        }
        let key = (self.number.load(Ordering::Relaxed), block);
        let cached = self.blocks.cache.get_or_insert_with(&key, || {
            let mut bytes = vec![0; length];
            self.decompress(block, &mut bytes).map(|()| Arc::new(bytes))
        })?;
        buffer[..count].copy_from_slice(&cached[start..][..count]);
        Ok(count)
    }

    /// Bytes after the last block count, so that a check of the length finds them.
    fn len(&self) -> io::Result<u64> {
        Ok(self.head.plain_length() + self.file.len()?.saturating_sub(self.head.stored_length()))
    }

    fn drop_cache(&self) {
        self.number.store(self.blocks.next_number(), Ordering::Relaxed);
        self.file.drop_cache();
    }

    fn free_if_removed(&self) -> io::Result<()> {
        self.file.free_if_removed()
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.file.sync_all()
    }

    fn write_all_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        read_only()
    }

    fn write_all_vectored_at(&self, _: &[IoSlice<'_>], _: u64) -> io::Result<()> {
        read_only()
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        read_only()
    }

    fn allocate(&self, _: u64, _: u64) -> io::Result<()> {
        read_only()
    }

    fn zero_range(&self, _: u64, _: u64) -> io::Result<()> {
        read_only()
    }
}

/// Fills an empty file from front to back, compressed or plain.
pub(crate) struct Writer<'a> {
    file: &'a dyn DiskFile,
    compressor: Option<BlockCompressor>,
    /// Less than a block, which waits for its rest.
    plain: Vec<u8>,
    step: Vec<u8>,
    offset: u64,
}

impl<'a> Writer<'a> {
    pub(crate) fn new(
        file: &'a dyn DiskFile,
        plain_length: u64,
        compression: Option<Compression>,
    ) -> io::Result<Self> {
        let compressor = compression
            .map(|compression| BlockCompressor::new(plain_length, compression))
            .transpose()?;
        let offset = compressor.as_ref().map_or(0, |compressor| compressor.head.length() as u64);
        Ok(Self { file, compressor, plain: Vec::new(), step: Vec::new(), offset })
    }

    pub(crate) fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        match &mut self.compressor {
            Some(compressor) => {
                self.plain.extend_from_slice(bytes);
                let taken = compressor.compress(&self.plain, &mut self.step)?;
                self.plain.drain(..taken);
            }
            None => self.step.extend_from_slice(bytes),
        }
        if self.step.len() >= STEP_BYTES {
            self.file.write_all_at(&self.step, self.offset)?;
            self.file.sync_data()?;
            self.offset += self.step.len() as u64;
            self.step.clear();
        }
        Ok(())
    }

    /// Makes the content durable. Until then the file must not have a name that counts.
    pub(crate) fn finish(self) -> io::Result<()> {
        self.file.write_all_at(&self.step, self.offset)?;
        if let Some(BlockCompressor { head, .. }) = &self.compressor {
            let encoded = head.encode();
            if !self.plain.is_empty() || encoded.len() != head.length() {
                let rule = format!("the copy does not have {} bytes", head.plain_length());
                return Err(io::Error::new(io::ErrorKind::InvalidData, rule));
            }
            self.file.write_all_at(&encoded, 0)?;
        }
        self.file.sync_all()
    }
}
