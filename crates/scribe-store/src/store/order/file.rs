//! A run in a file. It is derived data: whatever is wrong with it, it is made again.
//!
//! ```text
//! header                    128 bytes, written last: magic, range of leaves, CRC-32C. If leaves have no record, also
//!                           u64 their number, CRC-32C. Zeros if the run is not durable
//! for each 32 records       u64 end of their bytes ‖ CRC-32C of these bytes ‖ CRC-32C of this entry without itself ‖
//!                           hash of each full subtree that they complete, smallest first
//! records                   as in scribe_proof::order
//! ```
//!
//! The table has space for a record of each leaf. So the place of every part is known before the first record is
//! written. These are the plain bytes: a finished file may be replaced by a compressed one.

use std::cell::RefCell;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::RwLock;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use scribe_proof::hash::{Hash, node_hash, root_of_few};
use scribe_proof::order::RunReader;
use scribe_proof::tree::HashReader;

use super::record::{Encoded, RECORD_LENGTH_MAX};
use crate::compress::file::{Blocks, Writer, plain};
use crate::compress::format::{Compression, compress, saves_enough};
use crate::store::damage::{corrupt, is_damage};
use crate::world::disk::{Disk, DiskFile, Open};

const MAGIC: [u8; 16] = *b"scribe run v2\n\0\0";
const HEADER_LENGTH: u64 = 128;
/// Where the header has the number of leaves without a record.
const LACKING_OFFSET: usize = 36;
/// Records of a block: a power of two, with this exponent.
const BLOCK_HEIGHT: u32 = 5;
const BLOCK_RECORDS: u64 = 1 << BLOCK_HEIGHT;
/// Most bytes and blocks that a merge reads from one run at once. The longest block fits.
pub(super) const SCAN_LENGTH: usize = 2 * BLOCK_RECORDS as usize * RECORD_LENGTH_MAX;
const SCAN_BLOCKS: u64 = 64;
/// A durable run is synced after so many bytes. One sync of a whole run would hold up the syncs of the log.
const SYNC_LENGTH: usize = 4 << 20;
const BUFFER_LENGTH: usize = 256 * 1_024;
/// Memory for a run's blocks, about 1 KiB each with short keys. A billion leaves have five runs in files.
const CACHED_BLOCKS_BYTES: u64 = 2 << 20;
/// Decompressed blocks that a compressed run keeps, 16 KiB each. They go with the run, so also with an erasure.
const DECOMPRESSED_BLOCKS: usize = 64;
/// Places among the records that tell whether a run is worth compressing.
const SAMPLES: u64 = 8;
/// Roots of a run's subtrees that stay in memory, about 100 bytes each.
const CACHED_NODES: usize = 8_192;
/// Records of the smallest run whose file has a [`Closer`].
const CLOSED_ASIDE_RECORDS: u64 = 1 << 18;
/// Bytes of a block's entry in the table without its hashes.
const ENTRY_LENGTH: u64 = 16;

/// Where the entry of a block begins in the table: each full block before it completes one subtree, and one more for
/// each that it is the right half of.
const fn table_offset(block: u64) -> u64 {
    let subtrees = 2 * block - block.count_ones() as u64;
    HEADER_LENGTH + ENTRY_LENGTH * block + Hash::LENGTH as u64 * subtrees
}

/// Where the records begin in the file of a run with `count` records.
const fn records_offset(count: u64) -> u64 {
    let partial = if count.is_multiple_of(BLOCK_RECORDS) { 0 } else { ENTRY_LENGTH };
    table_offset(count / BLOCK_RECORDS) + partial
}

/// What a run is made for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// To be merged into others. It has zeros for hashes.
    Part,
    /// Answers: a state names its root hash. A later state soon replaces it, so a restart does not keep it.
    State,
    /// Answers, also after a restart.
    DurableState,
}

/// `lacking` leaves have no record.
fn header(leaves: &Range<u64>, lacking: u64) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    bytes.extend_from_slice(&leaves.start.to_be_bytes());
    bytes.extend_from_slice(&leaves.end.to_be_bytes());
    let crc = crc32c::crc32c(&bytes);
    bytes.extend_from_slice(&crc.to_be_bytes());
    if lacking > 0 {
        bytes.extend_from_slice(&lacking.to_be_bytes());
        bytes.extend_from_slice(&crc32c::crc32c(&bytes).to_be_bytes());
    }
    bytes.resize(HEADER_LENGTH as usize, 0);
    bytes
}

/// The root of a full subtree within a block.
fn root_of<'a>(records: impl Iterator<Item = Encoded<'a>>) -> Hash {
    root_of_few::<{ BLOCK_RECORDS as usize }>(records.map(|record| record.0))
}

/// What the table says about a block.
struct Entry {
    /// Where its records end, from the first record of the file on.
    end: u64,
    records_crc: u32,
    hashes: Vec<[u8; Hash::LENGTH]>,
}

impl Entry {
    fn encode_into(&self, out: &mut Vec<u8>) {
        let (start, hashes) = (out.len(), self.hashes.as_flattened());
        out.extend_from_slice(&self.end.to_be_bytes());
        out.extend_from_slice(&self.records_crc.to_be_bytes());
        let crc = crc32c::crc32c_append(crc32c::crc32c(&out[start..]), hashes);
        out.extend_from_slice(&crc.to_be_bytes());
        out.extend_from_slice(hashes);
    }

    /// `None` if it is damaged.
    fn parse(bytes: &[u8]) -> Option<Entry> {
        let (head, rest) = bytes.split_first_chunk::<{ ENTRY_LENGTH as usize }>()?;
        let (end, rest_of_head) = head.split_first_chunk::<8>()?;
        let records_crc = u32::from_be_bytes(*rest_of_head.first_chunk::<4>()?);
        let end = u64::from_be_bytes(*end);
        let (covered, crc) = head.split_last_chunk::<4>()?;
        let is_whole = crc32c::crc32c_append(crc32c::crc32c(covered), rest).to_be_bytes() == *crc;
        is_whole.then(|| Entry { end, records_crc, hashes: rest.as_chunks().0.to_vec() })
    }
}

#[derive(Debug)]
pub(super) struct FileRun {
    /// Locked during each read: a replaced file is cut to nothing.
    stored: RwLock<Stored>,
    /// Whether it is compressed, or stays plain.
    is_settled: AtomicBool,
    pub(super) count: u64,
    /// Where the records begin in the file.
    records_offset: u64,
    /// Searches begin with the same blocks.
    blocks: Cache<u64, Block, BlockBytes>,
    /// Proofs end with the same hashes. By height and number.
    nodes: Cache<(u32, u64), Hash>,
}

/// The open file of a run.
#[derive(Debug)]
pub(super) struct Stored {
    file: Arc<dyn DiskFile>,
    /// After `file`, so that it is dropped later.
    _closer: Closer,
}

impl Stored {
    pub(super) fn new(file: Arc<dyn DiskFile>, records: u64) -> Stored {
        let _closer = Closer((records >= CLOSED_ASIDE_RECORDS).then(|| Arc::clone(&file)));
        Stored { file, _closer }
    }

    /// From now on, a compressed file reads as its plain bytes.
    pub(super) fn decompress_reads(&mut self, path: &Path) -> io::Result<()> {
        self.file = plain_bytes(&self.file, path)?;
        Ok(())
    }
}

fn plain_bytes(file: &Arc<dyn DiskFile>, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
    plain(Arc::clone(file), path, Some(&Blocks::new(DECOMPRESSED_BLOCKS)))
}

/// Closes a large file on a thread of its own. To free a removed file takes up to seconds, and
/// the last user of a run may be a request.
#[derive(Debug)]
struct Closer(Option<Arc<dyn DiskFile>>);

impl Drop for Closer {
    fn drop(&mut self) {
        if let Some(file) = self.0.take() {
            // Without a thread, or after an error, the system frees the file at once.
            let _ = std::thread::Builder::new()
                .name("run-close".into())
                .spawn(move || file.free_if_removed());
        }
    }
}

/// The records of a block.
type Block = Arc<[u8]>;

#[derive(Debug, Clone)]
struct BlockBytes;

impl Weighter<u64, Block> for BlockBytes {
    fn weight(&self, _: &u64, block: &Block) -> u64 {
        block.len() as u64
    }
}

impl FileRun {
    /// Opens the run over these leaves. `None` if the file is not complete.
    pub(super) fn open(
        disk: &dyn Disk,
        path: &Path,
        leaves: &Range<u64>,
    ) -> io::Result<Option<FileRun>> {
        let raw = disk.open(path, Open::READ)?;
        let file = match plain_bytes(&raw, path) {
            Err(error) if is_damage(&error) => return Ok(None),
            file => file?,
        };
        let mut found = vec![0; HEADER_LENGTH as usize];
        let is_read = file.read_exact_at(&mut found, 0).is_ok();
        let lacking = found[LACKING_OFFSET..].first_chunk().copied().map_or(0, u64::from_be_bytes);
        let count = (leaves.end - leaves.start).checked_sub(lacking);
        let count = count.filter(|_| is_read && found == header(leaves, lacking));
        Ok(count.map(|count| {
            let is_compressed = !Arc::ptr_eq(&raw, &file);
            let stored = Stored { file, ..Stored::new(raw, count) };
            FileRun { is_settled: is_compressed.into(), ..FileRun::new(stored, leaves, count) }
        }))
    }

    fn new(stored: Stored, leaves: &Range<u64>, count: u64) -> FileRun {
        let records_offset = records_offset(leaves.end - leaves.start);
        let blocks = Cache::with_weighter(1_024, CACHED_BLOCKS_BYTES, BlockBytes);
        let (stored, nodes) = (RwLock::new(stored), Cache::new(CACHED_NODES));
        FileRun { stored, is_settled: false.into(), count, records_offset, blocks, nodes }
    }

    fn read(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.stored.read().file.read_exact_at(buffer, offset)
    }

    pub(super) fn is_settled(&self) -> bool {
        self.is_settled.load(Ordering::Relaxed)
    }

    pub(super) fn settle(&self) {
        self.is_settled.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_worth_compressing(&self) -> io::Result<bool> {
        let (bytes, block) = (self.bytes()?, u64::from(Compression::RUN.block_length));
        // With few records for its leaves, most of the file is a hole, which takes no space.
        if bytes < self.records_offset {
            return Ok(false);
        }
        let mut sample = vec![0; bytes.min(SAMPLES * block) as usize];
        for (number, part) in (0..).zip(sample.chunks_mut(block as usize)) {
            self.read(part, self.records_offset + number * block.max(bytes / SAMPLES))?;
        }
        Ok(saves_enough(sample.len() as u64, compress(&sample, Compression::RUN)?.len() as u64))
    }

    /// Fills an empty file, and syncs it. Ends if `go_on` fails.
    pub(super) fn compress_into(
        &self,
        copy: &dyn DiskFile,
        go_on: &dyn Fn() -> io::Result<()>,
    ) -> io::Result<()> {
        let length = self.records_offset + self.bytes()?;
        let (mut writer, mut bytes) =
            (Writer::new(copy, length, Some(Compression::RUN))?, Vec::new());
        for offset in (0..length).step_by(BUFFER_LENGTH) {
            go_on()?;
            bytes.resize((length - offset).min(BUFFER_LENGTH as u64) as usize, 0);
            self.read(&mut bytes, offset)?;
            writer.append(&bytes)?;
        }
        writer.finish()
    }

    /// Takes the compressed copy, and gives the plain file for it.
    pub(super) fn swap(&self, copy: &mut Stored) {
        std::mem::swap(&mut *self.stored.write(), copy);
        self.settle();
    }

    /// Length of all records.
    pub(super) fn bytes(&self) -> io::Result<u64> {
        Ok(self.stored.read().file.len()?.saturating_sub(self.records_offset))
    }

    /// The entries of these blocks, by one read.
    fn entries(&self, blocks: Range<u64>) -> io::Result<Vec<Entry>> {
        let start = table_offset(blocks.start);
        let within = |block| (table_offset(block).min(records_offset(self.count)) - start) as usize;
        let mut bytes = vec![0; within(blocks.end)];
        self.read(&mut bytes, start)?;
        let entries = blocks.map(|block| Entry::parse(&bytes[within(block)..within(block + 1)]));
        let entries = entries.collect::<Option<_>>();
        entries.ok_or_else(|| corrupt("the table of a sorted run is damaged"))
    }

    /// Replaces `out` by the records of as many of these blocks as fit into [`SCAN_LENGTH`]. Returns the next block.
    fn read_blocks(&self, blocks: Range<u64>, out: &mut Vec<u8>) -> io::Result<u64> {
        let damaged = || corrupt("a block of a sorted run is damaged");
        let mut entries = self.entries(blocks.start.saturating_sub(1)..blocks.end)?;
        let start = if blocks.start == 0 { 0 } else { entries.remove(0).end };
        let end_of = |entry: &Entry| entry.end.saturating_sub(start) as usize;
        entries.truncate(entries.partition_point(|entry| end_of(entry) <= SCAN_LENGTH));
        out.resize(end_of(entries.last().ok_or_else(damaged)?), 0);
        self.read(out, self.records_offset.saturating_add(start))?;
        let mut at = 0;
        for entry in &entries {
            if out.get(at..end_of(entry)).map(crc32c::crc32c) != Some(entry.records_crc) {
                return Err(damaged());
            }
            at = end_of(entry);
        }
        Ok(blocks.start + entries.len() as u64)
    }

    /// Replaces `out` by some records from `place` on, which is 0 or the result of the call before. Returns the place
    /// behind them. A merge reads each block once, so it leaves the cache to the searches.
    pub(super) fn scan(&self, place: u64, out: &mut Vec<u8>) -> io::Result<u64> {
        let first = place / BLOCK_RECORDS;
        let end = self.count.div_ceil(BLOCK_RECORDS).min(first + SCAN_BLOCKS);
        Ok(self.count.min(self.read_blocks(first..end, out)? * BLOCK_RECORDS))
    }

    /// With `memory_only`, the search fails with kind `WouldBlock` where it would read the disk.
    pub(super) fn search(&self, memory_only: bool) -> Search<'_> {
        Search { run: self, memory_only, last: RefCell::default() }
    }
}

/// Reads a run for one answer.
pub(super) struct Search<'a> {
    run: &'a FileRun,
    memory_only: bool,
    /// The block read last, with its number.
    last: RefCell<Option<(u64, Block)>>,
}

impl Search<'_> {
    fn disk(&self) -> io::Result<&FileRun> {
        if self.memory_only { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(self.run) }
    }

    /// Passes the records from `place` to the end of its block to `take`.
    fn records<T>(
        &self,
        place: u64,
        take: impl FnOnce(&mut dyn Iterator<Item = Encoded<'_>>) -> T,
    ) -> io::Result<T> {
        let number = place / BLOCK_RECORDS;
        let last = self.last.take().filter(|(last, _)| *last == number).map(|(_, block)| block);
        let block = match last.or_else(|| self.run.blocks.get(&number)) {
            Some(block) => block,
            None => {
                let mut bytes = Vec::new();
                self.disk()?.read_blocks(number..number + 1, &mut bytes)?;
                let block = Block::from(bytes);
                self.run.blocks.insert(number, Arc::clone(&block));
                block
            }
        };
        let taken = take(&mut Encoded::all(&block).skip((place % BLOCK_RECORDS) as usize));
        self.last.replace(Some((number, block)));
        Ok(taken)
    }

    fn node(&self, height: u32, number: u64) -> io::Result<Hash> {
        if let Some(hash) = self.run.nodes.get(&(height, number)) {
            return Ok(hash);
        }
        let hash = match height.checked_sub(BLOCK_HEIGHT) {
            None => self.records(number << height, |records| root_of(records.take(1 << height)))?,
            Some(above) => {
                let behind = (number + 1) << above;
                let entries = self.disk()?.entries(behind - 1..behind)?;
                let hash = entries[0].hashes.get(above as usize);
                Hash(*hash.ok_or_else(|| corrupt("the table of a sorted run is cut"))?)
            }
        };
        self.run.nodes.insert((height, number), hash);
        Ok(hash)
    }
}

impl HashReader for Search<'_> {
    type Error = io::Error;

    fn read(&self, level: u8, start: u64, count: usize, out: &mut Vec<Hash>) -> io::Result<()> {
        for number in start..start + count as u64 {
            out.push(self.node(8 * u32::from(level), number)?);
        }
        Ok(())
    }

    fn subtree(&self, height: u32, number: u64) -> io::Result<Option<Hash>> {
        self.node(height, number).map(Some)
    }
}

impl RunReader for Search<'_> {
    fn length(&self) -> u64 {
        self.run.count
    }

    fn record(&self, place: u64, out: &mut Vec<u8>) -> io::Result<()> {
        self.records(place, |records| records.next().map(|record| out.extend_from_slice(record.0)))?
            .ok_or_else(|| corrupt("a block of a sorted run is cut"))
    }
}

/// Writes a run record by record.
pub(super) struct RunWriter {
    file: Arc<dyn DiskFile>,
    leaves: Range<u64>,
    purpose: Purpose,
    table: Appender,
    records: Appender,
    /// Records so far.
    count: u64,
    /// Where the records since the last full block begin in their buffer.
    block_start: usize,
    unsynced_bytes: usize,
    /// Roots of the largest full subtrees so far.
    peaks: Vec<Hash>,
}

/// Writes at the end of a part of the file, many bytes at once.
struct Appender {
    offset: u64,
    buffer: Vec<u8>,
}

impl Appender {
    fn flush(&mut self, file: &dyn DiskFile) -> io::Result<()> {
        file.write_all_at(&self.buffer, self.offset)?;
        self.offset += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }
}

impl RunWriter {
    /// Begins the run over these leaves in a new file.
    pub(super) fn create(
        disk: &dyn Disk,
        path: &Path,
        leaves: Range<u64>,
        purpose: Purpose,
    ) -> io::Result<RunWriter> {
        if disk.exists(path)? {
            disk.remove(path)?;
        }
        let file = disk.open(path, Open::CREATE_NEW)?;
        let count = leaves.end - leaves.start;
        Ok(RunWriter {
            file,
            leaves,
            purpose,
            table: Appender { offset: HEADER_LENGTH, buffer: Vec::new() },
            records: Appender { offset: records_offset(count), buffer: Vec::new() },
            count: 0,
            block_start: 0,
            unsynced_bytes: 0,
            peaks: Vec::new(),
        })
    }

    #[inline]
    pub(super) fn push(&mut self, record: Encoded<'_>) -> io::Result<()> {
        self.records.buffer.extend_from_slice(record.0);
        self.count += 1;
        if self.count.is_multiple_of(BLOCK_RECORDS) { self.end_full_block() } else { Ok(()) }
    }

    fn end_full_block(&mut self) -> io::Result<()> {
        let subtrees = 1 + (self.count / BLOCK_RECORDS).trailing_zeros();
        let mut completed = vec![[0; Hash::LENGTH]; subtrees as usize];
        if self.purpose != Purpose::Part {
            let mut hash = root_of(Encoded::all(&self.records.buffer[self.block_start..]));
            completed[0] = hash.0;
            for above in &mut completed[1..] {
                if let Some(left) = self.peaks.pop() {
                    hash = node_hash(&left, &hash);
                }
                *above = hash.0;
            }
            self.peaks.push(hash);
        }
        self.end_block(completed);
        if self.records.buffer.len() >= BUFFER_LENGTH {
            self.flush()?;
        }
        if self.purpose == Purpose::DurableState && self.unsynced_bytes >= SYNC_LENGTH {
            self.unsynced_bytes = 0;
            self.file.sync_data()?;
        }
        Ok(())
    }

    fn end_block(&mut self, hashes: Vec<[u8; Hash::LENGTH]>) {
        let begin = records_offset(self.leaves.end - self.leaves.start);
        let end = self.records.offset + self.records.buffer.len() as u64 - begin;
        let records_crc = crc32c::crc32c(&self.records.buffer[self.block_start..]);
        Entry { end, records_crc, hashes }.encode_into(&mut self.table.buffer);
        self.block_start = self.records.buffer.len();
    }

    /// Call it between two blocks.
    fn flush(&mut self) -> io::Result<()> {
        self.unsynced_bytes += std::mem::take(&mut self.block_start);
        self.records.flush(&*self.file)?;
        self.table.flush(&*self.file)
    }

    /// Completes the file. The header comes last: without it, the file counts for nothing after a restart.
    pub(super) fn finish(mut self) -> io::Result<FileRun> {
        if !self.count.is_multiple_of(BLOCK_RECORDS) {
            self.end_block(Vec::new());
        }
        self.flush()?;
        if self.purpose == Purpose::DurableState {
            self.file.sync_data()?;
            // Crash here: a file without a header, which the next start removes.
            let lacking = self.leaves.end - self.leaves.start - self.count;
            self.file.write_all_at(&header(&self.leaves, lacking), 0)?;
            self.file.sync_data()?;
        }
        Ok(FileRun::new(Stored::new(self.file, self.count), &self.leaves, self.count))
    }
}
