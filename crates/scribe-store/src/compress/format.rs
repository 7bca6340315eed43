//! The container: a head in a skippable zstd frame, then one zstd frame for each block.
//!
//! ```text
//! u32le 0x184d2a50 ‖ u32le length of the rest of the head ‖ "SCRPACK1" ‖ u64 plain length ‖ u32 block length ‖
//! for each block: u32 stored length ‖ u32 CRC-32C of its stored bytes ‖ u32 CRC-32C of all before
//! ```

use std::cell::RefCell;
use std::io;
use std::ops::{Range, RangeInclusive};

use zstd::bulk::{Compressor, Decompressor};
use zstd::zstd_safe::CParameter;

use crate::world::disk::GONE;

const SKIPPABLE: [u8; 4] = 0x184d_2a50_u32.to_le_bytes();
/// Magic and length of a skippable frame.
const SKIPPABLE_LENGTH: usize = 8;
const MAGIC: [u8; 8] = *b"SCRPACK1";
/// The part of a head before its table. It tells [`is_compressed`] and [`Head::length_of`].
pub(crate) const START_LENGTH: usize = 28;
const ENTRY_LENGTH: usize = 8;
const CRC_LENGTH: usize = 4;
const BLOCK_LENGTHS: RangeInclusive<u32> = 1 << 10..=1 << 20;
/// Bounds a head at 128 MiB. That is enough for a sorted run of 256 GiB.
const BLOCKS_MAX: u64 = 1 << 24;

/// How to compress. A reader needs to know neither number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Compression {
    pub(crate) block_length: u32,
    pub(crate) level: i32,
}

impl Compression {
    /// Segments and pieces. Blocks of four times the size save a tenth more, and triple the time of a read.
    pub(crate) const LOG: Self = Self { block_length: 64 << 10, level: 3 };
    /// Sorted runs, which are searched in many places.
    pub(crate) const RUN: Self = Self { block_length: 16 << 10, level: 1 };
}

/// Why bytes are no container. Each is damage.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CompressionError {
    #[error("the head of the packed bytes is damaged: {0}")]
    Head(&'static str),
    #[error("packed block {0} is damaged: {1}")]
    Block(usize, &'static str),
    #[error("the packed bytes unpack to {found} bytes, allowed {allowed}")]
    TooLong { found: u64, allowed: u64 },
    #[error("the bytes after the last packed block are no padding")]
    Rest,
}

impl From<CompressionError> for io::Error {
    fn from(error: CompressionError) -> Self {
        io::Error::new(io::ErrorKind::InvalidData, error)
    }
}

/// Whether these bytes begin a container. It takes both magics: a plain piece begins with a CRC, which may be anything.
pub(crate) fn is_compressed(start: &[u8]) -> bool {
    start.starts_with(&SKIPPABLE) && start.get(SKIPPABLE_LENGTH..16) == Some(&MAGIC)
}

/// Compression that saves less than a quarter is not worth the slower reads.
pub(crate) fn saves_enough(plain: u64, stored: u64) -> bool {
    stored <= plain - plain / 4
}

/// Where the blocks of a container are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Head {
    plain_length: u64,
    block_length: u32,
    /// Where each block ends, from the first byte of the head on.
    ends: Vec<u64>,
    crcs: Vec<u32>,
}

impl Head {
    /// A head without its blocks yet.
    fn new(plain_length: u64, block_length: u32) -> Result<Self, CompressionError> {
        if !BLOCK_LENGTHS.contains(&block_length) {
            return Err(CompressionError::Head("a block must have 1 KiB to 1 MiB"));
        }
        let allowed = BLOCKS_MAX * u64::from(block_length);
        if plain_length > allowed {
            return Err(CompressionError::TooLong { found: plain_length, allowed });
        }
        Ok(Self { plain_length, block_length, ends: Vec::new(), crcs: Vec::new() })
    }

    fn parse_start(bytes: &[u8]) -> Result<Self, CompressionError> {
        let start =
            bytes.first_chunk::<START_LENGTH>().ok_or(CompressionError::Head("it is cut"))?;
        is_compressed(start).ok_or(CompressionError::Head("it has another magic"))?;
        let words = start.as_chunks::<4>().0;
        let word = |at: usize| u32::from_be_bytes(words[at]);
        let head = Self::new(u64::from(word(4)) << 32 | u64::from(word(5)), word(6))?;
        match u32::from_le_bytes(words[1]) as usize == head.length() - SKIPPABLE_LENGTH {
            true => Ok(head),
            false => Err(CompressionError::Head("its length does not fit its number of blocks")),
        }
    }

    /// The length of the head that begins with these [`START_LENGTH`] bytes.
    pub(crate) fn length_of(start: &[u8]) -> Result<usize, CompressionError> {
        Ok(Self::parse_start(start)?.length())
    }

    /// Reads the head at the start of `bytes`.
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, CompressionError> {
        let mut head = Self::parse_start(bytes)?;
        let whole = bytes.get(..head.length()).and_then(<[u8]>::split_last_chunk::<CRC_LENGTH>);
        let (covered, crc) = whole.ok_or(CompressionError::Head("it is cut"))?;
        if crc32c::crc32c(covered).to_be_bytes() != *crc {
            return Err(CompressionError::Head("its CRC is wrong"));
        }
        // No version of zstd needs more for bytes that it cannot shorten.
        let allowed = 1..=head.block_length + head.block_length / 8;
        for [length, crc] in covered[START_LENGTH..].as_chunks::<4>().0.as_chunks::<2>().0 {
            let length = u32::from_be_bytes(*length);
            if !allowed.contains(&length) {
                return Err(CompressionError::Head(
                    "a block is empty, or longer than zstd makes it",
                ));
            }
            head.push(length, u32::from_be_bytes(*crc));
        }
        Ok(head)
    }

    fn push(&mut self, length: u32, crc: u32) {
        self.ends.push(self.stored_length() + u64::from(length));
        self.crcs.push(crc);
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.length());
        out.extend(SKIPPABLE);
        out.extend(((self.length() - SKIPPABLE_LENGTH) as u32).to_le_bytes());
        out.extend(MAGIC);
        out.extend(self.plain_length.to_be_bytes());
        out.extend(self.block_length.to_be_bytes());
        for (block, crc) in self.crcs.iter().enumerate() {
            let stored = self.stored_range(block..block + 1);
            out.extend(((stored.end - stored.start) as u32).to_be_bytes());
            out.extend(crc.to_be_bytes());
        }
        out.extend(crc32c::crc32c(&out).to_be_bytes());
        out
    }

    /// Bytes of the head itself.
    pub(crate) fn length(&self) -> usize {
        START_LENGTH + ENTRY_LENGTH * self.blocks(0..self.plain_length).len() + CRC_LENGTH
    }

    pub(crate) fn plain_length(&self) -> u64 {
        self.plain_length
    }

    /// Bytes of head and blocks.
    pub(crate) fn stored_length(&self) -> u64 {
        self.ends.last().copied().unwrap_or(self.length() as u64)
    }

    /// The blocks that have these plain bytes, as far as they exist.
    pub(crate) fn blocks(&self, plain: Range<u64>) -> Range<usize> {
        let (length, end) = (u64::from(self.block_length), plain.end.min(self.plain_length));
        match plain.start < end {
            true => (plain.start / length) as usize..end.div_ceil(length) as usize,
            false => 0..0,
        }
    }

    /// Which plain bytes some of the [blocks](Self::blocks) have.
    pub(crate) fn plain_range(&self, blocks: Range<usize>) -> Range<u64> {
        let at = |block: usize| self.plain_length.min(block as u64 * u64::from(self.block_length));
        at(blocks.start)..at(blocks.end)
    }

    /// Where they are in the container.
    pub(crate) fn stored_range(&self, blocks: Range<usize>) -> Range<u64> {
        let at = |block: usize| match block.checked_sub(1) {
            Some(before) => self.ends[before],
            None => self.length() as u64,
        };
        at(blocks.start)..at(blocks.end)
    }

    /// Decompresses blocks. `stored` begins with the first one, and `out` is as long as their [`Self::plain_range`].
    pub(crate) fn decompress_into(
        &self,
        blocks: Range<usize>,
        mut stored: &[u8],
        mut out: &mut [u8],
    ) -> Result<(), CompressionError> {
        thread_local! {
            // A new context costs about as much as a block.
            static ZSTD: RefCell<Decompressor<'static>> = RefCell::default();
        }
        let length = |range: Range<u64>| (range.end - range.start) as usize;
        for block in blocks {
            let damaged = |rule| CompressionError::Block(block, rule);
            let from = stored.split_off(..length(self.stored_range(block..block + 1)));
            let to = out.split_off_mut(..length(self.plain_range(block..block + 1)));
            let (from, to) = from.zip(to).ok_or(damaged("it is cut"))?;
            // zstd's own checksum misses a changed bit that does not change the output.
            if crc32c::crc32c(from) != self.crcs[block] {
                return Err(damaged("its CRC is wrong"));
            }
            // This call writes only into `to`, and allocates no window, whatever the frame asks for.
            let decompressed =
                ZSTD.with_borrow_mut(|zstd| zstd.decompress_to_buffer(from, &mut *to));
            if decompressed.ok() != Some(to.len()) {
                return Err(damaged("it does not unpack to the length that the head names"));
            }
        }
        Ok(())
    }

    /// The plain bytes of a whole container. In place of each damaged block are bytes that fail every check.
    pub(crate) fn salvage(&self, stored: &[u8]) -> Vec<u8> {
        let mut out = vec![0; self.plain_length as usize];
        for (block, to) in out.chunks_mut(self.block_length as usize).enumerate() {
            let from = stored.get(self.stored_range(block..block + 1).start as usize..);
            if self.decompress_into(block..block + 1, from.unwrap_or_default(), to).is_err() {
                to.fill(GONE);
            }
        }
        out
    }

    /// As [`Self::decompress_into`], into new memory.
    pub(crate) fn decompress(
        &self,
        blocks: Range<usize>,
        stored: &[u8],
    ) -> Result<Vec<u8>, CompressionError> {
        let plain = self.plain_range(blocks.clone());
        let mut out = vec![0; (plain.end - plain.start) as usize];
        self.decompress_into(blocks, stored, &mut out)?;
        Ok(out)
    }
}

/// Makes a container block by block.
pub(super) struct BlockCompressor {
    zstd: Compressor<'static>,
    /// Complete after the last block.
    pub(super) head: Head,
}

impl BlockCompressor {
    pub(super) fn new(plain_length: u64, compression: Compression) -> io::Result<Self> {
        let head = Head::new(plain_length, compression.block_length).map_err(io::Error::other)?;
        let mut zstd = Compressor::new(compression.level)?;
        zstd.set_parameter(CParameter::ChecksumFlag(true))?;
        Ok(Self { zstd, head })
    }

    /// Appends the next blocks to `out`, as far as `plain` has them whole. Returns the bytes that it took.
    pub(super) fn compress(&mut self, plain: &[u8], out: &mut Vec<u8>) -> io::Result<usize> {
        let mut rest = plain;
        loop {
            let next = self.head.plain_range(self.head.ends.len()..self.head.ends.len() + 1);
            let block = rest.split_off(..(next.end - next.start) as usize);
            let Some(block) = block.filter(|block| !block.is_empty()) else {
                return Ok(plain.len() - rest.len());
            };
            let stored = self.zstd.compress(block)?;
            self.head.push(stored.len() as u32, crc32c::crc32c(&stored));
            out.extend_from_slice(&stored);
        }
    }
}

/// A whole container.
pub(crate) fn compress(plain: &[u8], compression: Compression) -> io::Result<Vec<u8>> {
    let mut compressor = BlockCompressor::new(plain.len() as u64, compression)?;
    let mut out = vec![0; compressor.head.length()];
    compressor.compress(plain, &mut out)?;
    out[..compressor.head.length()].copy_from_slice(&compressor.head.encode());
    Ok(out)
}

/// Fills a container up to a multiple of `unit`, so that its length tells less of its content.
pub(crate) fn pad(stored: &mut Vec<u8>, unit: usize) {
    let start = stored.len() + SKIPPABLE_LENGTH;
    let end = start.next_multiple_of(unit);
    stored.extend(SKIPPABLE);
    stored.extend(((end - start) as u32).to_le_bytes());
    stored.resize(end, 0);
}

/// The plain bytes of a whole container, which may be padded.
pub(crate) fn decompress(
    stored: &[u8],
    plain_length_max: u64,
) -> Result<Vec<u8>, CompressionError> {
    let head = Head::parse(stored)?;
    if head.plain_length > plain_length_max {
        return Err(CompressionError::TooLong {
            found: head.plain_length,
            allowed: plain_length_max,
        });
    }
    let plain = head.decompress(head.blocks(0..head.plain_length), &stored[head.length()..])?;
    let rest = &stored[head.stored_length() as usize..];
    let padding = rest.strip_prefix(&SKIPPABLE).and_then(<[u8]>::split_first_chunk::<4>);
    let is_padding = padding.is_some_and(|(length, zeros)| {
        u32::from_le_bytes(*length) as usize == zeros.len() && zeros.iter().all(|byte| *byte == 0)
    });
    if rest.is_empty() || is_padding { Ok(plain) } else { Err(CompressionError::Rest) }
}
