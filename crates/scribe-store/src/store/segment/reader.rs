//! Reads a segment file frame by frame, through a window that moves over the file.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::Leaf;

use super::format::SegmentHeader;
use super::format::{SEGMENT_HEADER_LENGTH, SealedSegment};
use super::frame::{
    self, FRAME_LENGTH_MAX, Frame, FrameError, FrameHeader, FramePosition, HEADER_LENGTH, LogId,
    LogIndex, ParsedFrame,
};
use crate::ledger::batch::{Batch, IdempotencyDigest, parse_refusals};
use crate::store::damage::{CheckError, Damage, Suspects};
use crate::world::disk::{DiskFile, read_around};

/// Bytes read at once, unless a frame is longer.
const READ_LENGTH: usize = 1_024 * 1_024;
/// Bytes read at once for few frames, or for headers only.
pub(crate) const SMALL_READ_LENGTH: usize = 8 * 1_024;

/// The memory of a [`Scanner`], shared with the frames that were read from it.
struct Window(Arc<Vec<u8>>);

impl AsRef<[u8]> for Window {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

/// The buffer of a reader that has ended. A new one would be filled with zeros first.
#[derive(Debug, Default)]
pub(crate) struct ReadMemory(Arc<Vec<u8>>);

/// A window that moves over a file. Bytes it returned stay valid.
///
/// Unreadable bytes are no error here: no check accepts them, and [`FrameError::Unreadable`] names them.
#[derive(Debug)]
pub struct Scanner {
    file: Arc<dyn DiskFile>,
    pub(crate) end: u64,
    window: Bytes,
    window_start: u64,
    /// Whether the window begins with the rest of the one before.
    is_joined: bool,
    memory: Arc<Vec<u8>>,
    /// Ranges of the file in the window that are unreadable.
    gone: Vec<Range<u64>>,
    pub(crate) read_length: usize,
}

impl Scanner {
    /// Scans the first `end` bytes of `file`.
    pub fn new(file: &Arc<dyn DiskFile>, end: u64) -> Self {
        Self {
            file: Arc::clone(file),
            end,
            window: Bytes::new(),
            window_start: 0,
            is_joined: false,
            memory: Arc::default(),
            gone: Vec::new(),
            read_length: READ_LENGTH,
        }
    }

    /// As [`Scanner::new`], for a caller that needs about `read_length` bytes.
    pub(crate) fn with_read_length(file: &Arc<dyn DiskFile>, end: u64, read_length: usize) -> Self {
        Self { read_length: read_length.clamp(HEADER_LENGTH, READ_LENGTH), ..Self::new(file, end) }
    }

    /// Up to `length` bytes from `offset`; fewer at the end of the file.
    pub fn bytes(&mut self, offset: u64, length: usize) -> io::Result<Bytes> {
        let length = (self.end.saturating_sub(offset)).min(length as u64) as usize;
        let window_end = self.window_start + self.window.len() as u64;
        if offset < self.window_start || offset + length as u64 > window_end {
            let wanted = length.max(self.read_length) as u64;
            let wanted = wanted.min(self.end.saturating_sub(offset)) as usize;
            self.is_joined =
                self.gone.is_empty() && (self.window_start..window_end).contains(&offset);
            let kept = if self.is_joined { (window_end - offset) as usize } else { 0 };
            let rest = self.window.len() - kept..self.window.len();
            self.window = Bytes::new();
            // Reused unless a frame is still in use: new memory would cost a tenth of hashing the window.
            let mut memory = std::mem::take(&mut self.memory);
            let mut buffer = match Arc::get_mut(&mut memory).filter(|old| old.len() >= wanted) {
                Some(old) => {
                    old.copy_within(rest, 0);
                    std::mem::take(old)
                }
                None => {
                    let mut new = vec![0; wanted];
                    new[..kept].copy_from_slice(&memory[rest]);
                    new
                }
            };
            drop(memory);
            self.gone.clear();
            let (unread, from) = (&mut buffer[kept..wanted], offset + kept as u64);
            let read = kept + read_around(&*self.file, unread, from, &mut self.gone)?;
            self.memory = Arc::new(buffer);
            self.window = Bytes::from_owner(Window(Arc::clone(&self.memory))).slice(..read);
            self.window_start = offset;
        }
        let start = ((offset - self.window_start) as usize).min(self.window.len());
        let end = (start + length).min(self.window.len());
        Ok(self.window.slice(start..end))
    }

    /// The frame header at `offset`. No CRC is checked.
    pub fn header(&mut self, offset: u64) -> io::Result<Result<FrameHeader, FrameError>> {
        let bytes = self.bytes(offset, HEADER_LENGTH)?;
        if self.is_unreadable(offset, HEADER_LENGTH) {
            return Ok(Err(FrameError::Unreadable));
        }
        Ok(FrameHeader::parse(&bytes))
    }

    fn is_unreadable(&self, offset: u64, length: usize) -> bool {
        let end = offset + length as u64;
        self.gone.iter().any(|gone| gone.start < end && offset < gone.end)
    }

    /// The frame at `offset`, with all its CRCs checked.
    pub fn frame(&mut self, offset: u64) -> io::Result<Result<ParsedFrame, FrameError>> {
        let header = match self.header(offset)? {
            Ok(header) => header,
            Err(error) => return Ok(Err(error)),
        };
        debug_assert!(header.total_length() <= FRAME_LENGTH_MAX);
        let bytes = self.bytes(offset, header.total_length())?;
        if self.is_unreadable(offset, header.total_length()) {
            return Ok(Err(FrameError::Unreadable));
        }
        match frame::parse(&bytes) {
            // An erasure may have replaced a piece of the archive between two reads.
            Err(FrameError::Private { .. }) if self.is_joined => {
                self.window = Bytes::new();
                Ok(frame::parse(&self.bytes(offset, header.total_length())?))
            }
            parsed => Ok(parsed),
        }
    }

    /// End of the last byte from `offset` on that is not zero; `offset` if all are zero.
    pub(crate) fn content_end(&mut self, offset: u64) -> io::Result<u64> {
        let (mut at, mut end) = (offset, offset);
        while at < self.end {
            let piece = self.bytes(at, self.read_length)?;
            if piece.is_empty() {
                break;
            }
            // Most of an open segment is blank. This comparison is much faster than a search byte by byte.
            let is_blank = piece.strip_prefix(&[0]).is_some_and(|rest| piece.starts_with(rest));
            if !is_blank && let Some(last) = piece.iter().rposition(|byte| *byte != 0) {
                end = at + last as u64 + 1;
            }
            at += piece.len() as u64;
        }
        Ok(end)
    }
}

/// What the next frame of the log must match.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Expected {
    /// Its log index.
    pub index: LogIndex,
    /// The lowest term allowed.
    pub(crate) term: u64,
    /// Chain CRC of the frame before.
    pub(crate) chain: u32,
}

impl Expected {
    /// The frame behind `last`, which has this chain CRC.
    pub fn after(last: LogId, chain: u32) -> Self {
        Self { index: last.index.next(), term: last.term, chain }
    }

    /// The first frame of a segment with this header, after the `last` frame of the log.
    pub fn first(header: &SegmentHeader, last: Option<(LogId, u32)>) -> Self {
        let term = last.map_or(0, |(last, _)| last.term);
        Self { index: header.first_log_index, term, chain: header.previous_chain }
    }

    /// Checks a parsed frame. The error is the rule it breaks.
    pub fn check(&self, found: &ParsedFrame) -> Result<(), String> {
        let id = found.frame.log_id;
        if id.index != self.index {
            return Err(format!("log index is {}, allowed {}", id.index, self.index));
        }
        if id.term < self.term {
            return Err(format!("term is {}, allowed {} or later", id.term, self.term));
        }
        if found.previous_chain != self.chain {
            return Err(format!(
                "frame follows chain CRC {:08x}, the frame before has {:08x}",
                found.previous_chain, self.chain
            ));
        }
        Ok(())
    }

    pub(crate) fn may_be(&self, header: &FrameHeader) -> bool {
        header.log_id.index == self.index && header.previous_chain == self.chain
    }
}

#[derive(Debug)]
pub(crate) struct PlacedFrame {
    pub position: FramePosition,
    /// The bytes on disk, padding included.
    pub raw: Bytes,
    pub frame: Frame,
    pub chain: u32,
    /// Tree size before the frame.
    pub tree_size: TreeSize,
    /// Whether the tree takes its leaves; `false` if it has none or is void.
    pub takes_leaves: bool,
    path: Arc<Path>,
}

impl PlacedFrame {
    pub(crate) fn damage(&self, reason: impl ToString) -> Damage {
        Damage::new(&self.path, self.position.offset.into(), reason.to_string())
    }

    /// The refused writes whose idempotency keys this frame uses up.
    pub(crate) fn refusals(&self) -> Result<Vec<IdempotencyDigest>, Damage> {
        match self.frame.takes_refusals(self.tree_size) {
            true => parse_refusals(&self.frame.private).map_err(|error| self.damage(error)),
            false => Ok(Vec::new()),
        }
    }

    /// The entries of the frame; `None` if the tree takes none.
    pub(crate) fn entries(&self) -> Result<Option<Batch>, Damage> {
        if !self.takes_leaves {
            return Ok(None);
        }
        let frame = &self.frame;
        let (public, private) = (frame.public.clone(), frame.private.clone());
        let batch = Batch::parse(frame.count as usize, public, private);
        batch.map(Some).map_err(|error| self.damage(error))
    }

    /// Calls `visit` for each leaf that the tree takes: slot, leaf index, bytes, parsed leaf.
    pub(crate) fn for_each_leaf(
        &self,
        mut visit: impl FnMut(u16, LeafIndex, &Bytes, &Leaf<'_>) -> Result<(), CheckError>,
    ) -> Result<(), CheckError> {
        let Some(batch) = self.entries()? else {
            return Ok(());
        };
        for slot in 0..batch.count() {
            let index = self.tree_size.grown_by(slot as u64).next_index();
            let leaf = batch.leaf(slot).unwrap_or_default();
            let parsed = Leaf::parse(&leaf)
                .map_err(|error| self.damage(format!("leaf {index}: {error}")))?;
            visit(slot as u16, index, &leaf, &parsed)?;
        }
        Ok(())
    }
}

/// The frames of a segment file in order. Checks everything that follows from the file alone.
#[derive(Debug)]
pub(crate) struct Frames<'a> {
    scanner: Scanner,
    segment: u32,
    pub(crate) path: Arc<Path>,
    offset: u64,
    /// Tree size before the next frame.
    pub(crate) tree_size: TreeSize,
    /// `None` where the frame before is not known.
    pub(crate) expected: Option<Expected>,
    /// Gets the segment's number if it is damaged.
    suspects: Option<&'a Suspects>,
}

impl<'a> Frames<'a> {
    /// Reads the frames in a range of bytes. The range begins and ends between frames.
    pub(crate) fn new(
        file: &Arc<dyn DiskFile>,
        segment: u32,
        path: &Path,
        range: Range<u64>,
        tree_size: TreeSize,
    ) -> Self {
        Self {
            scanner: Scanner::new(file, range.end),
            segment,
            path: path.into(),
            offset: range.start,
            tree_size,
            expected: None,
            suspects: None,
        }
    }

    /// All frames of a sealed segment, from any copy of its file.
    pub(crate) fn of(file: &Arc<dyn DiskFile>, sealed: &SealedSegment, path: &Path) -> Self {
        let range = SEGMENT_HEADER_LENGTH as u64..sealed.body_length;
        Self::new(file, sealed.number, path, range, sealed.footer.start_size)
    }

    /// A second reader of the same frames.
    pub(crate) fn twin(&self) -> Self {
        let (file, range) = (&self.scanner.file, self.offset..self.scanner.end);
        let twin = Self::new(file, self.segment, &self.path, range, self.tree_size);
        Self { suspects: self.suspects, ..twin }
    }

    /// Reports the segment to `suspects` if it is damaged.
    pub(crate) fn reporting_to(mut self, suspects: &'a Suspects) -> Self {
        self.suspects = Some(suspects);
        self
    }

    pub(crate) fn with_read_length(mut self, bytes: usize) -> Self {
        self.scanner.read_length = bytes.clamp(SMALL_READ_LENGTH, READ_LENGTH);
        self
    }

    /// Reads `length` bytes at once, into `memory` unless a frame of its former reader is still in use.
    pub(crate) fn reading_into(mut self, memory: ReadMemory, length: usize) -> Self {
        self.scanner.memory = memory.0;
        self.scanner.read_length = length;
        self
    }

    pub(crate) fn into_memory(self) -> ReadMemory {
        ReadMemory(self.scanner.memory)
    }

    /// Ends at this byte, between two frames.
    pub(crate) fn up_to(mut self, end: u64) -> Self {
        self.scanner.end = end;
        self
    }

    pub(crate) fn header_bytes(&mut self) -> io::Result<Bytes> {
        self.scanner.bytes(0, SEGMENT_HEADER_LENGTH)
    }

    /// The next frame; `None` at the end. Never skips a damaged frame.
    pub(crate) fn next_frame(&mut self) -> Result<Option<PlacedFrame>, CheckError> {
        if self.offset >= self.scanner.end {
            return Ok(None);
        }
        let found = self.scanner.frame(self.offset)?;
        let found = found.map_err(|error| self.damage(error))?;
        self.take(found).map(Some)
    }

    /// After [`Self::next_frame`] has failed: that frame, if only its private CRC is wrong.
    pub(crate) fn next_with_damaged_values(&mut self) -> Result<Option<PlacedFrame>, CheckError> {
        let (Err(FrameError::Private { computed, .. }), Ok(header)) =
            (self.scanner.frame(self.offset)?, self.scanner.header(self.offset)?)
        else {
            return Ok(None);
        };
        let mut raw = self.scanner.bytes(self.offset, header.total_length())?.to_vec();
        raw[56..60].copy_from_slice(&computed.to_be_bytes());
        frame::parse(&raw.into()).ok().map(|found| self.take(found)).transpose()
    }

    fn take(&mut self, found: ParsedFrame) -> Result<PlacedFrame, CheckError> {
        if let Some(expected) = &self.expected {
            expected.check(&found).map_err(|rule| self.damage(rule))?;
        }
        let raw = self.scanner.bytes(self.offset, found.length)?;
        let (frame, tree_size) = (found.frame, self.tree_size);
        let takes_leaves = frame.takes_leaves(tree_size) && frame.count > 0;
        if takes_leaves {
            self.tree_size = tree_size.grown_by(u64::from(frame.count));
        }
        let position = self.step(found.length);
        self.expected = Some(Expected::after(frame.log_id, found.chain));
        Ok(PlacedFrame {
            position,
            raw,
            frame,
            chain: found.chain,
            tree_size,
            takes_leaves,
            path: Arc::clone(&self.path),
        })
    }

    /// The next header. Checks no CRC. `None` at the end.
    pub(crate) fn next_header(
        &mut self,
    ) -> Result<Option<(FramePosition, FrameHeader)>, CheckError> {
        if self.offset >= self.scanner.end {
            return Ok(None);
        }
        let header = self.scanner.header(self.offset)?;
        let header = header.map_err(|error| self.damage(error))?;
        let (length, left) = (header.total_length(), self.scanner.end - self.offset);
        if length as u64 > left {
            let reason = format!("frame needs {length} bytes, {left} are left");
            return Err(self.damage(reason).into());
        }
        Ok(Some((self.step(length), header)))
    }

    /// The next header and public part, with their chain CRC checked. Skips the private part. `None` at the end.
    pub(crate) fn next_public(&mut self) -> Result<Option<(FrameHeader, Bytes)>, CheckError> {
        let offset = self.offset;
        let Some((_, header)) = self.next_header()? else {
            return Ok(None);
        };
        let bytes = self.scanner.bytes(offset, header.private_start())?;
        frame::check_chain(&header, &bytes).map_err(|error| {
            self.offset = offset;
            self.damage(error)
        })?;
        Ok(Some((header, bytes.slice(HEADER_LENGTH..))))
    }

    /// Moves behind a frame of this length. Returns the frame's position.
    fn step(&mut self, length: usize) -> FramePosition {
        let position = FramePosition {
            segment: self.segment,
            offset: self.offset as u32,
            length: length as u32,
        };
        self.offset += length as u64;
        position
    }

    pub(crate) fn damage(&self, reason: impl ToString) -> Damage {
        if let Some(suspects) = self.suspects {
            suspects.add(self.segment);
        }
        Damage::new(&self.path, self.offset, reason.to_string())
    }
}
