//! What the log keeps in memory: positions of the frames in unsealed segments, the newest frames, and how far the log
//! is written, committed and purged. No I/O here, and no I/O while its lock is held.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use super::options::LogOptions;
use crate::store::damage::invalid;
use crate::store::segment::format::{SEGMENT_HEADER_LENGTH, SealedSegment, SegmentHeader};
use crate::store::segment::frame::{
    Frame, FrameKind, FramePosition, HEADER_LENGTH, LogId, LogIndex, Vote, encode_header_with,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FrameMeta {
    pub(crate) term: u64,
    pub(crate) chain: u32,
    pub(crate) offset: u32,
    pub(crate) length: u32,
    pub(crate) count: u32,
}

impl FrameMeta {
    pub(crate) fn end(&self) -> u32 {
        self.offset + self.length
    }
}

/// A segment that is not sealed.
///
/// Invariant: at least one frame, the first at [`SEGMENT_HEADER_LENGTH`]; log indexes and offsets are consecutive.
#[derive(Debug, Clone)]
pub(crate) struct OpenSegment {
    pub(crate) number: u32,
    pub(crate) first: LogIndex,
    pub(crate) previous_chain: u32,
    pub(crate) frames: Vec<FrameMeta>,
    /// Leaves of all frames, void frames included.
    pub(crate) leaves: u64,
}

impl OpenSegment {
    pub(crate) fn new(header: &SegmentHeader) -> Self {
        Self {
            number: header.number,
            first: header.first_log_index,
            previous_chain: header.previous_chain,
            frames: Vec::new(),
            leaves: 0,
        }
    }

    pub(crate) fn push(&mut self, meta: FrameMeta) {
        self.leaves += u64::from(meta.count);
        self.frames.push(meta);
    }

    pub(crate) fn end(&self) -> u32 {
        self.frames.last().map_or(SEGMENT_HEADER_LENGTH as u32, FrameMeta::end)
    }

    pub(crate) fn meta(&self, index: LogIndex) -> Option<&FrameMeta> {
        self.frames.get(usize::try_from(index.0.checked_sub(self.first.0)?).ok()?)
    }

    pub(crate) fn last_index(&self) -> LogIndex {
        LogIndex(self.first.0 + self.frames.len().saturating_sub(1) as u64)
    }

    /// The frame whose bytes include `offset`.
    pub(crate) fn index_at(&self, offset: u32) -> Option<LogIndex> {
        let behind = self.frames.partition_point(|meta| meta.offset <= offset);
        let at = behind.checked_sub(1)?;
        (offset < self.frames[at].end()).then(|| LogIndex(self.first.0 + at as u64))
    }
}

#[derive(Debug, Clone)]
pub(crate) struct CachedFrame {
    pub(crate) frame: Frame,
    pub(crate) header: [u8; HEADER_LENGTH],
}

impl CachedFrame {
    /// Appends part of the frame's bytes to `out`; `None` beyond its end.
    pub(crate) fn slice(&self, start: usize, length: usize, out: &mut Vec<u8>) -> Option<()> {
        let end = start.checked_add(length)?;
        if end > self.frame.length() {
            return None;
        }
        let wanted = out.len() + length;
        let mut base = 0;
        for part in [&self.header[..], &self.frame.public, &self.frame.private] {
            let from = start.clamp(base, base + part.len()) - base;
            let to = end.clamp(base, base + part.len()) - base;
            out.extend_from_slice(&part[from..to]);
            base += part.len();
        }
        out.resize(wanted, 0); // padding
        Some(())
    }
}

/// What stays cached of frames that are on disk and committed: enough for apply, and for a follower that lags a little.
const SETTLED_BYTES_KEPT: usize = 4 * crate::limits::MIB;
const SETTLED_FRAMES_KEPT: usize = 64;

/// The newest frames, up to the last frame of the log.
///
/// Invariant: it has every frame that is not on disk yet.
#[derive(Debug, Default)]
pub(crate) struct FrameCache {
    frames: VecDeque<CachedFrame>,
    bytes: usize,
}

impl FrameCache {
    pub(crate) fn get(&self, index: LogIndex) -> Option<&CachedFrame> {
        let first = self.frames.front()?.frame.log_id.index;
        self.frames.get(usize::try_from(index.0.checked_sub(first.0)?).ok()?)
    }

    fn push(&mut self, frame: CachedFrame) {
        self.bytes += frame.frame.length();
        self.frames.push_back(frame);
    }

    /// Drops the oldest frames beyond `bytes_max`, but only frames that are on disk.
    pub(crate) fn shrink(&mut self, bytes_max: usize, flushed: Option<LogId>) {
        while self.bytes > bytes_max
            && let Some(first) = self.frames.front()
            && flushed.is_some_and(|flushed| first.frame.log_id.index <= flushed.index)
        {
            self.bytes -= first.frame.length();
            self.frames.pop_front();
        }
    }

    /// Drops old frames up to `settled` early. New frames then reuse memory that is still in the processor's cache.
    fn drop_settled(&mut self, settled: Option<LogIndex>) {
        while self.bytes > SETTLED_BYTES_KEPT
            && self.frames.len() > SETTLED_FRAMES_KEPT
            && let Some(first) = self.frames.front()
            && Some(first.frame.log_id.index) <= settled
        {
            self.bytes -= first.frame.length();
            self.frames.pop_front();
        }
    }

    fn cut(&mut self, keep: Option<LogId>) {
        while let Some(last) = self.frames.back()
            && keep.is_none_or(|keep| last.frame.log_id.index > keep.index)
        {
            self.bytes -= last.frame.length();
            self.frames.pop_back();
        }
    }
}

#[derive(Debug)]
pub(crate) struct Placed {
    pub(crate) frame: Frame,
    pub(crate) header: [u8; HEADER_LENGTH],
    pub(crate) segment: u32,
    pub(crate) offset: u32,
    /// The header of the segment, if the frame is its first.
    pub(crate) starts: Option<SegmentHeader>,
}

/// Where the next frame goes. Appending advances a copy while it encodes frames without the lock.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Cursor {
    pub(crate) last: Option<LogId>,
    pub(crate) chain: u32,
    /// Number of the last segment, sealed or not; `None` in an empty log.
    pub(crate) segment: Option<u32>,
    /// End of its last frame, and its leaves; `None` if no frame may be added to it.
    capacity: Option<(u32, u64)>,
}

impl Cursor {
    /// Places the next frame. Its position must follow from the frames of the log alone.
    pub(crate) fn place(
        &mut self,
        frame: Frame,
        private_crc: u32,
        options: &LogOptions,
        cluster_id: [u8; 16],
    ) -> Placed {
        let length = frame.length() as u64;
        let count = u64::from(frame.count);
        let (header, chain) = encode_header_with(&frame, self.chain, private_crc);
        let fits = self.capacity.filter(|(offset, leaves)| {
            frame.kind != FrameKind::Roll
                && u64::from(*offset) + length <= options.segment_bytes_max
                && leaves + count <= options.segment_leaves_max
        });
        let number = match (self.segment, fits) {
            (None, _) => 0,
            (Some(number), Some(_)) => number,
            (Some(number), None) => number + 1,
        };
        let starts = fits.is_none().then_some(SegmentHeader {
            number,
            first_log_index: frame.log_id.index,
            cluster_id,
            previous_chain: self.chain,
        });
        let (offset, leaves) = fits.unwrap_or((SEGMENT_HEADER_LENGTH as u32, 0));
        self.last = Some(frame.log_id);
        self.chain = chain;
        self.segment = Some(number);
        self.capacity = Some((offset + length as u32, leaves + count));
        Placed { frame, header, segment: number, offset, starts }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Cut {
    /// Segments to remove, oldest first.
    pub(crate) remove: Vec<(u32, LogIndex)>,
    /// In the last segment that stays: its number, where each removed frame starts, and where the last one ends.
    pub(crate) zero: Option<(u32, Vec<u32>, u32)>,
    /// Number and first log index of the last segment after the cut, if it is not sealed.
    pub(crate) tail: Option<(u32, LogIndex)>,
}

#[derive(Debug)]
pub(crate) struct LogState {
    /// Evicted segments have no sparse table here.
    pub(crate) sealed: Arc<Vec<SealedSegment>>,
    /// The sum of their `body_length`.
    pub(crate) sealed_body_bytes: u64,
    pub(crate) open: VecDeque<OpenSegment>,
    pub(crate) last: Option<LogId>,
    pub(crate) chain: u32,
    pub(crate) flushed: Option<LogId>,
    pub(crate) committed: Option<LogId>,
    pub(crate) purged: Option<LogId>,
    pub(crate) vote: Option<Vote>,
    /// End of the newest sealed segment with an unreadable log entry.
    pub(crate) unreadable: Option<LogId>,
    pub(crate) cache: FrameCache,
    /// See [`super::history::awaits_install`].
    pub(crate) awaits_install: bool,
    /// See [`super::history::has_new_leaves`].
    pub(crate) has_new_leaves: bool,
    /// The last log id that each queued cut keeps: appends before the cut must not raise `flushed` beyond it.
    pending_cuts: VecDeque<Option<LogId>>,
    cuts: u64,
}

impl LogState {
    pub(crate) fn new(
        sealed: Vec<SealedSegment>,
        open: VecDeque<OpenSegment>,
        last: Option<LogId>,
        chain: u32,
    ) -> Self {
        Self {
            sealed_body_bytes: sealed.iter().map(|segment| segment.body_length).sum(),
            sealed: Arc::new(sealed),
            open,
            last,
            chain,
            flushed: last,
            committed: None,
            purged: None,
            vote: None,
            unreadable: None,
            cache: FrameCache::default(),
            awaits_install: false,
            has_new_leaves: false,
            pending_cuts: VecDeque::new(),
            cuts: 0,
        }
    }

    pub(crate) fn cursor(&self) -> Cursor {
        let open = self.open.back();
        Cursor {
            last: self.last,
            chain: self.chain,
            segment: open.map(|open| open.number).or(self.sealed.last().map(|s| s.number)),
            capacity: open.map(|open| (open.end(), open.leaves)),
        }
    }

    /// Adds frames that were placed during the term `term`. They can be read from now on.
    pub(crate) fn commit(&mut self, placed: &[Placed], cursor: &Cursor, term: u64) {
        for item in placed {
            self.has_new_leaves |= item.frame.count > 0 && item.frame.log_id.term == term;
            if let Some(header) = &item.starts {
                self.open.push_back(OpenSegment::new(header));
            }
            let [a, b, c, d, ..] = item.header;
            if let Some(open) = self.open.back_mut() {
                open.push(FrameMeta {
                    term: item.frame.log_id.term,
                    chain: u32::from_be_bytes([a, b, c, d]),
                    offset: item.offset,
                    length: item.frame.length() as u32,
                    count: item.frame.count,
                });
            }
            self.cache.push(CachedFrame { frame: item.frame.clone(), header: item.header });
        }
        self.last = cursor.last;
        self.chain = cursor.chain;
    }

    pub(crate) fn open_segment(&self, number: u32) -> Option<&OpenSegment> {
        let first = self.open.front()?.number;
        self.open.get(number.checked_sub(first)? as usize)
    }

    pub(crate) fn open_segment_of(&self, index: LogIndex) -> Option<&OpenSegment> {
        let behind = self.open.partition_point(|open| open.first <= index);
        self.open.get(behind.checked_sub(1)?).filter(|open| index <= open.last_index())
    }

    pub(crate) fn sealed_segment_of(&self, index: LogIndex) -> Option<&SealedSegment> {
        let at = self.sealed.partition_point(|sealed| sealed.last_log_id.index < index);
        self.sealed.get(at).filter(|sealed| sealed.contains(index))
    }

    pub(crate) fn sealed_segment(&self, number: u32) -> Option<&SealedSegment> {
        let first = self.sealed.first()?.number;
        self.sealed.get(number.checked_sub(first)? as usize)
    }

    pub(crate) fn position(&self, index: LogIndex) -> Option<FramePosition> {
        let open = self.open_segment_of(index)?;
        let meta = open.meta(index)?;
        Some(FramePosition { segment: open.number, offset: meta.offset, length: meta.length })
    }

    /// Removes the frames behind `keep` from memory. Returns what to cut from the files.
    pub(crate) fn cut(&mut self, keep: Option<LogId>) -> io::Result<Cut> {
        let sealed_last = self.sealed.last().map(|sealed| sealed.last_log_id);
        if keep.map(|keep| keep.index) < sealed_last.map(|last| last.index) {
            return Err(invalid(format!(
                "log is cut behind {}, allowed {} and later, which is sealed",
                show(keep),
                show(sealed_last)
            )));
        }
        if keep.map(|keep| keep.index) < self.committed.map(|committed| committed.index) {
            return Err(invalid(format!(
                "log is cut behind {}, allowed {} and later, which is committed",
                show(keep),
                show(self.committed)
            )));
        }
        let chain = match keep.map(|keep| (keep, self.frame_mark(keep.index))) {
            None => 0,
            Some((keep, Some((own, chain)))) if own == keep => chain,
            Some((keep, _)) => {
                return Err(invalid(format!("log is cut behind {keep}, which it does not have")));
            }
        };
        let mut cut = Cut::default();
        while let Some(open) = self.open.back_mut() {
            if keep.is_none_or(|keep| open.first > keep.index) {
                cut.remove.insert(0, (open.number, open.first));
                self.open.pop_back();
                continue;
            }
            let kept = keep.map_or(0, |keep| keep.index.0 + 1 - open.first.0) as usize;
            let end = open.end();
            let dropped = open.frames.split_off(kept);
            open.leaves -= dropped.iter().map(|meta| u64::from(meta.count)).sum::<u64>();
            if !dropped.is_empty() {
                let starts = dropped.iter().map(|meta| meta.offset).collect();
                cut.zero = Some((open.number, starts, end));
            }
            break;
        }
        cut.tail = self.open.back().map(|open| (open.number, open.first));
        self.cache.cut(keep);
        self.last = keep;
        self.chain = chain;
        self.flushed = at_most(self.flushed, keep);
        self.pending_cuts.push_back(keep);
        self.cuts += 1;
        Ok(cut)
    }

    pub(crate) fn push_sealed(&mut self, segment: SealedSegment) {
        self.sealed_body_bytes += segment.body_length;
        Arc::make_mut(&mut self.sealed).push(segment);
    }

    /// Replaces all unsealed segments by installed ones, which are on disk.
    pub(crate) fn install(&mut self, segments: Vec<SealedSegment>) {
        let Some(last) = segments.last() else {
            return;
        };
        let (last, chain) = (last.last_log_id, last.last_chain);
        segments.into_iter().for_each(|segment| self.push_sealed(segment));
        self.open.clear();
        self.cache.cut(None);
        self.last = Some(last);
        self.chain = chain;
        self.flushed = Some(last);
        self.committed = Some(last);
        self.awaits_install = false;
        // Cuts queued before the install are done or superseded, and none was queued since.
        self.pending_cuts.clear();
        self.cuts += 1;
    }

    /// The log id of an unsealed frame, or of the last sealed frame.
    pub(crate) fn id_at(&self, index: LogIndex) -> Option<LogId> {
        self.frame_mark(index).map(|(id, _)| id)
    }

    /// As [`Self::id_at`], with the frame's chain CRC.
    pub(crate) fn frame_mark(&self, index: LogIndex) -> Option<(LogId, u32)> {
        if let Some(last) = self.sealed.last()
            && last.last_log_id.index == index
        {
            return Some((last.last_log_id, last.last_chain));
        }
        let meta = self.open_segment_of(index)?.meta(index)?;
        Some((LogId { term: meta.term, index }, meta.chain))
    }

    pub(crate) fn first_of(&self, number: u32) -> Option<LogIndex> {
        let open = self.open_segment(number).map(|open| open.first);
        let sealed = || self.sealed_segment(number).map(|sealed| sealed.first_log_index);
        open.or_else(sealed)
    }

    /// Number of cuts. Frames read from disk while it changed may be of two histories.
    pub(crate) fn cuts(&self) -> u64 {
        self.cuts
    }

    /// The frames up to `last` are on disk. Appends and cuts finish in the order of the queue.
    pub(crate) fn appended(&mut self, last: Option<LogId>, options: &LogOptions) {
        self.flushed = self.pending_cuts.iter().fold(last, |id, keep| at_most(id, *keep));
        self.cache.shrink(options.cache_bytes, self.flushed);
        let index = |id: Option<LogId>| id.map(|id| id.index);
        self.cache.drop_settled(index(self.flushed).min(index(self.committed)));
    }

    pub(crate) fn cut_done(&mut self) {
        self.pending_cuts.pop_front();
    }
}

/// The log id with the smaller log index; `None` is before the first.
pub(crate) fn at_most(id: Option<LogId>, limit: Option<LogId>) -> Option<LogId> {
    match (id, limit) {
        (Some(id), Some(limit)) if id.index <= limit.index => Some(id),
        (Some(_), Some(limit)) => Some(limit),
        _ => None,
    }
}

pub(crate) fn show(id: Option<LogId>) -> String {
    id.map_or_else(|| "the start".to_owned(), |id| id.to_string())
}
