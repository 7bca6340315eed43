//! A run in a file. It is derived data: whatever is wrong with it, it is made again.
//!
//! ```text
//! header                    128 bytes, written last: magic, range of leaves, CRC-32C
//! for each 32 records       u64 end of their bytes ‖ CRC-32C of these bytes ‖ CRC-32C of this entry without itself ‖
//!                           hash of each full subtree that they complete, smallest first
//! records                   as in scribe_proof::order
//! ```
//!
//! The number of records is known before the first is written, and so is the place of every part.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use scribe_proof::hash::{Hash, leaf_hash, node_hash};
use scribe_proof::leaf::KEY_LENGTH_MAX;
use scribe_proof::order::{Record, RunReader};
use scribe_proof::tree::{HashReader, subtree_root};

use crate::store::damage::corrupt;
use crate::world::disk::{Disk, DiskFile, Open};

const MAGIC: [u8; 16] = *b"scribe run v2\n\0\0";
/// Of a part, which has zeros for hashes.
const PART_MAGIC: [u8; 16] = *b"scribe part v2\n\0";
const HEADER_LENGTH: u64 = 128;
/// Records of a block: a power of two, with this exponent.
const BLOCK_HEIGHT: u32 = 5;
const BLOCK_RECORDS: u64 = 1 << BLOCK_HEIGHT;
/// Of a key with 1,024 bytes.
const RECORD_LENGTH_MAX: u64 = 14 + KEY_LENGTH_MAX as u64;
const BUFFER_LENGTH: usize = 256 * 1_024;
/// Memory for a run's blocks, about 1.5 KiB each with short keys. A billion leaves have five runs in files.
const CACHED_BLOCKS_BYTES: u64 = 2 << 20;
/// Roots of a run's subtrees that stay in memory, about 100 bytes each.
const CACHED_NODES: usize = 8_192;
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
    /// Answers: a state names its root hash.
    State,
    /// To be merged into others, and never read after a restart.
    Part,
}

fn header(leaves: &Range<u64>, purpose: Purpose) -> Vec<u8> {
    let magic = if purpose == Purpose::State { MAGIC } else { PART_MAGIC };
    let mut bytes = magic.to_vec();
    bytes.extend_from_slice(&leaves.start.to_be_bytes());
    bytes.extend_from_slice(&leaves.end.to_be_bytes());
    let crc = crc32c::crc32c(&bytes);
    bytes.extend_from_slice(&crc.to_be_bytes());
    bytes.resize(HEADER_LENGTH as usize, 0);
    bytes
}

/// What the table says about a block.
struct Entry {
    /// Where its records end, from the first record of the file on.
    end: u64,
    records_crc: u32,
    hashes: Vec<Hash>,
}

impl Entry {
    fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = self.end.to_be_bytes().to_vec();
        bytes.extend_from_slice(&self.records_crc.to_be_bytes());
        let crc = self
            .hashes
            .iter()
            .fold(crc32c::crc32c(&bytes), |crc, hash| crc32c::crc32c_append(crc, &hash.0));
        bytes.extend_from_slice(&crc.to_be_bytes());
        self.hashes.iter().for_each(|hash| bytes.extend_from_slice(&hash.0));
        bytes
    }

    /// `None` if it is damaged.
    fn parse(bytes: &[u8]) -> Option<Entry> {
        let (head, rest) = bytes.split_first_chunk::<{ ENTRY_LENGTH as usize }>()?;
        let (end, rest_of_head) = head.split_first_chunk::<8>()?;
        let records_crc = u32::from_be_bytes(*rest_of_head.first_chunk::<4>()?);
        let hashes = rest.as_chunks::<{ Hash::LENGTH }>().0.iter().map(|hash| Hash(*hash));
        let end = u64::from_be_bytes(*end);
        let (covered, crc) = head.split_last_chunk::<4>()?;
        let is_whole = crc32c::crc32c_append(crc32c::crc32c(covered), rest).to_be_bytes() == *crc;
        is_whole.then(|| Entry { end, records_crc, hashes: hashes.collect() })
    }
}

#[derive(Debug)]
pub(super) struct FileRun {
    file: Arc<dyn DiskFile>,
    count: u64,
    /// The block read last. A merge reads the records in order.
    last: Mutex<Arc<Block>>,
    /// Searches begin with the same blocks.
    blocks: Cache<u64, Arc<Block>, BlockBytes>,
    /// Proofs end with the same hashes. By height and number.
    nodes: Cache<(u32, u64), Hash>,
}

#[derive(Debug, Clone)]
struct BlockBytes;

impl Weighter<u64, Arc<Block>> for BlockBytes {
    fn weight(&self, _: &u64, block: &Arc<Block>) -> u64 {
        (block.bytes.len() + size_of_val(&block.ends[..])) as u64
    }
}

#[derive(Debug)]
struct Block {
    number: u64,
    /// Ends of its records.
    ends: Vec<usize>,
    bytes: Vec<u8>,
}

impl FileRun {
    /// Opens the run over these leaves. `None` if the file is not complete.
    pub(super) fn open(
        disk: &dyn Disk,
        path: &Path,
        leaves: &Range<u64>,
    ) -> io::Result<Option<FileRun>> {
        let file = disk.open(path, Open::READ)?;
        let mut found = vec![0; HEADER_LENGTH as usize];
        let is_complete =
            file.read_exact_at(&mut found, 0).is_ok() && found == header(leaves, Purpose::State);
        Ok(is_complete.then(|| FileRun::new(file, leaves.end - leaves.start)))
    }

    fn new(file: Arc<dyn DiskFile>, count: u64) -> FileRun {
        let none = Block { number: u64::MAX, ends: Vec::new(), bytes: Vec::new() };
        let blocks = Cache::with_weighter(1_024, CACHED_BLOCKS_BYTES, BlockBytes);
        let nodes = Cache::new(CACHED_NODES);
        FileRun { file, count, last: Mutex::new(Arc::new(none)), blocks, nodes }
    }

    /// The entries of these blocks, by one read.
    fn entries(&self, blocks: Range<u64>) -> io::Result<Vec<Entry>> {
        let start = table_offset(blocks.start);
        let within = |block| (table_offset(block).min(records_offset(self.count)) - start) as usize;
        let mut bytes = vec![0; within(blocks.end)];
        self.file.read_exact_at(&mut bytes, start)?;
        let entries = blocks.map(|block| Entry::parse(&bytes[within(block)..within(block + 1)]));
        let entries = entries.collect::<Option<_>>();
        entries.ok_or_else(|| corrupt("the table of a sorted run is damaged"))
    }

    fn read_block(&self, number: u64) -> io::Result<Block> {
        let entries = self.entries(number.saturating_sub(1)..number + 1)?;
        let start = if number == 0 { 0 } else { entries[0].end };
        let entry = &entries[entries.len() - 1];
        let length = entry.end.saturating_sub(start).min(BLOCK_RECORDS * RECORD_LENGTH_MAX);
        let mut bytes = vec![0; length as usize];
        self.file.read_exact_at(&mut bytes, records_offset(self.count) + start)?;
        if crc32c::crc32c(&bytes) != entry.records_crc {
            return Err(corrupt("a block of a sorted run is damaged"));
        }
        let mut ends = Vec::with_capacity(BLOCK_RECORDS as usize);
        let mut end = 0;
        while let Some(key) = bytes.get(end + 3..end + 5) {
            end += 14 + usize::from(u16::from_be_bytes([key[0], key[1]]));
            ends.push(end);
        }
        Ok(Block { number, ends, bytes })
    }

    fn node(&self, height: u32, number: u64) -> io::Result<Hash> {
        let Some(above) = height.checked_sub(BLOCK_HEIGHT) else {
            let places = number << height..(number + 1) << height;
            let mut hashes = Vec::with_capacity(1 << height);
            let mut record = Vec::new();
            for place in places {
                record.clear();
                self.record(place, &mut record)?;
                hashes.push(leaf_hash(&record));
            }
            return Ok(subtree_root(&hashes));
        };
        let behind = (number + 1) << above;
        let hash = self.entries(behind - 1..behind)?[0].hashes.get(above as usize).copied();
        hash.ok_or_else(|| corrupt("the table of a sorted run is cut"))
    }
}

impl HashReader for FileRun {
    type Error = io::Error;

    fn read(&self, level: u8, start: u64, count: usize, out: &mut Vec<Hash>) -> io::Result<()> {
        for number in start..start + count as u64 {
            out.push(self.node(8 * u32::from(level), number)?);
        }
        Ok(())
    }

    fn subtree(&self, height: u32, number: u64) -> io::Result<Option<Hash>> {
        self.nodes.get_or_insert_with(&(height, number), || self.node(height, number)).map(Some)
    }
}

impl RunReader for FileRun {
    fn length(&self) -> u64 {
        self.count
    }

    fn record(&self, place: u64, out: &mut Vec<u8>) -> io::Result<()> {
        let number = place / BLOCK_RECORDS;
        let mut last = self.last.lock();
        if last.number != number {
            let read = || self.read_block(number).map(Arc::new);
            // A merge reads each block once: it must not take the memory of the searches.
            let is_next = place == last.number.wrapping_add(1).wrapping_mul(BLOCK_RECORDS);
            *last =
                if is_next { read()? } else { self.blocks.get_or_insert_with(&number, read)? };
        }
        let within = (place % BLOCK_RECORDS) as usize;
        let start = within.checked_sub(1).map_or(Some(0), |before| last.ends.get(before).copied());
        let record =
            start.zip(last.ends.get(within)).and_then(|(start, end)| last.bytes.get(start..*end));
        out.extend_from_slice(record.ok_or_else(|| corrupt("a block of a sorted run is cut"))?);
        Ok(())
    }
}

/// Writes a run record by record.
pub(super) struct RunWriter {
    file: Arc<dyn DiskFile>,
    leaves: Range<u64>,
    purpose: Purpose,
    table: Appender,
    records: Appender,
    /// Hashes of the records since the last full block, and the CRC-32C of their bytes.
    hashes: Vec<Hash>,
    records_crc: u32,
    blocks: u64,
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
            hashes: Vec::with_capacity(BLOCK_RECORDS as usize),
            records_crc: 0,
            blocks: 0,
            peaks: Vec::new(),
        })
    }

    pub(super) fn push(&mut self, record: &Record<'_>) -> io::Result<()> {
        let start = self.records.buffer.len();
        record.encode_into(&mut self.records.buffer);
        let bytes = &self.records.buffer[start..];
        self.hashes.push(match self.purpose {
            Purpose::State => leaf_hash(bytes),
            Purpose::Part => Hash::default(),
        });
        self.records_crc = crc32c::crc32c_append(self.records_crc, bytes);
        if self.hashes.len() as u64 == BLOCK_RECORDS {
            let subtrees = self.blocks.trailing_ones();
            let mut completed = vec![Hash::default(); 1 + subtrees as usize];
            if self.purpose == Purpose::State {
                let mut hash = subtree_root(&self.hashes);
                completed[0] = hash;
                for above in &mut completed[1..] {
                    if let Some(left) = self.peaks.pop() {
                        hash = node_hash(&left, &hash);
                    }
                    *above = hash;
                }
                self.peaks.push(hash);
            }
            self.hashes.clear();
            self.end_block(completed);
            self.blocks += 1;
        }
        if self.records.buffer.len() >= BUFFER_LENGTH {
            self.records.flush(&*self.file)?;
            self.table.flush(&*self.file)?;
        }
        Ok(())
    }

    fn end_block(&mut self, hashes: Vec<Hash>) {
        let begin = records_offset(self.leaves.end - self.leaves.start);
        let end = self.records.offset + self.records.buffer.len() as u64 - begin;
        let records_crc = std::mem::take(&mut self.records_crc);
        self.table.buffer.extend_from_slice(&Entry { end, records_crc, hashes }.to_bytes());
    }

    /// Makes the run durable. The header comes last: without it the file counts for nothing.
    pub(super) fn finish(mut self) -> io::Result<FileRun> {
        if !self.hashes.is_empty() {
            self.end_block(Vec::new());
        }
        self.records.flush(&*self.file)?;
        self.table.flush(&*self.file)?;
        if self.purpose == Purpose::State {
            self.file.sync_data()?;
        }
        // Crash here: a file without a header, which the next start removes.
        self.file.write_all_at(&header(&self.leaves, self.purpose), 0)?;
        if self.purpose == Purpose::State {
            self.file.sync_data()?;
        }
        Ok(FileRun::new(self.file, self.leaves.end - self.leaves.start))
    }
}
