//! Reads consecutive entries, page after page. What a page leaves of its frames waits in a cache for the page that begins
//! there. So a scan reads each frame once, and a reader that pauses holds no memory of its own.

use std::io;

use scribe_proof::index::{LeafIndex, TreeSize};

use super::cache::Rest;
use super::entry::Page;
use super::spans::{JOINED_BYTES, REQUESTS_MAX, Span, leaves_of};
use crate::limits::{self, MIB};
use crate::store::damage::{corrupt, is_damage};
use crate::store::segment::format::SealedSegment;
use crate::store::segment::frame::Frame;
use crate::store::segment::reader::ReadMemory;
use crate::store::view::View;
use crate::store::view::types::Entry;

/// What a scan that goes on asks the archive for, however small its pages are.
const AHEAD_BYTES: u64 = MIB as u64;

impl View {
    /// As [`crate::store::view::Store::entries`], before the mask.
    pub(in crate::store::view) fn scan(
        &self,
        from: LeafIndex,
        limit: usize,
        bytes_max: usize,
    ) -> io::Result<Vec<Entry>> {
        let mut page = Page { out: Vec::new(), limit, bytes_left: bytes_max, next: from };
        let kept = self.caches.take_rest(from);
        let (goes_on, mut rest) = (kept.is_some(), kept.unwrap_or_default());
        while !page.full() {
            let Some(frame) = rest.frames.front() else {
                let Some(next) = self.next_frames(&page, goes_on)? else { break };
                rest = next;
                continue;
            };
            let leaves = leaves_of(frame);
            if !leaves.contains(&page.next.get()) {
                return Err(corrupt(format!(
                    "leaf {} is not in the frame the index says",
                    page.next
                )));
            }
            page.take_from(frame, (page.next.get() - leaves.start) as u16)?;
            if page.next.get() == leaves.end {
                rest.frames.pop_front();
            }
        }
        if rest.bytes > 0 {
            // A frame keeps all bytes of its request in memory.
            let left: u64 = rest.frames.iter().map(|frame| frame.length() as u64).sum();
            rest.bytes = if left == 0 { 0 } else { rest.bytes.min(left + JOINED_BYTES) };
            self.caches.keep_rest(page.next, rest);
        }
        Ok(page.out)
    }

    /// Some entries from `from` on and below `end`, for a reader of leaves. `None` if they are on the disk, or damaged:
    /// a frame's leaves may be good without its values.
    pub(in crate::store::view) fn evicted_page(
        &self,
        from: LeafIndex,
        end: u64,
    ) -> io::Result<Option<Vec<Entry>>> {
        let Some(segment) =
            self.sealed_segment_of(from).filter(|one| self.log.is_evicted(one.number))
        else {
            return Ok(None);
        };
        let count = end.min(segment.footer.end_size.get()) - from.get();
        match self.scan(from, count as usize, limits::PAGE_BYTES_MAX) {
            Err(error) if is_damage(&error) => Ok(None),
            page => page.map(Some),
        }
    }

    /// The frame with the next leaf of a page, and some after it; `None` at the end of the tree.
    fn next_frames(&self, page: &Page, goes_on: bool) -> io::Result<Option<Rest>> {
        if !self.view.read().applied.tree_size.contains(page.next) {
            return Ok(None);
        }
        let Some(segment) = self.sealed_segment_of(page.next) else {
            let Some((position, _)) = self.locate(page.next)? else { return Ok(None) };
            return Ok(Some(match self.log.cached(position) {
                Some(frame) => Rest { frames: [frame].into(), bytes: 0 },
                None => Rest {
                    frames: [self.log.frame_at(position)?].into(),
                    bytes: position.length.into(),
                },
            }));
        };
        let (mut frames, span) = (Vec::new(), Span::of(&self.log, &segment, page.next));
        let read = match self.log.is_evicted(segment.number) {
            true => self.evicted_frames(&segment, page, goes_on, &mut frames),
            false => self.local_frames(&span, page.next, &mut frames, &mut ReadMemory::default()),
        };
        // Damage after the first frame is for the page that reaches it.
        if frames.is_empty() {
            let error = read
                .err()
                .unwrap_or_else(|| corrupt(format!("leaf {} is not in its segment", page.next)));
            if is_damage(&error) {
                self.log.suspects().add(segment.number);
            }
            return Err(error);
        }
        let bytes =
            frames.iter().map(|frame| frame.length() as u64).sum::<u64>().max(span.length());
        Ok(Some(Rest { frames: frames.into(), bytes }))
    }

    pub(in crate::store::view) fn local_frames(
        &self,
        span: &Span<'_>,
        next: LeafIndex,
        out: &mut Vec<Frame>,
        memory: &mut ReadMemory,
    ) -> io::Result<()> {
        let Some((position, slot)) = self.locate(next)? else { return Ok(()) };
        let size = TreeSize::new(next.get() - u64::from(slot));
        let frames = self.log.frames(span.segment, position.offset.into(), size)?;
        // A long frame at the end of a span would be read in two steps, and copied.
        let length = (span.length() as usize).min(2 * MIB);
        let mut frames = frames.up_to(span.bytes.end).reading_into(std::mem::take(memory), length);
        // A segment with a damaged footer is one span.
        let mut bytes = 0;
        while bytes < MIB
            && let Some(placed) = frames.next_frame()?
        {
            bytes += placed.raw.len();
            out.extend(placed.takes_leaves.then_some(placed.frame));
        }
        *memory = frames.into_memory();
        Ok(())
    }

    fn evicted_frames(
        &self,
        segment: &SealedSegment,
        page: &Page,
        goes_on: bool,
        out: &mut Vec<Frame>,
    ) -> io::Result<()> {
        let starts = self
            .log
            .elsewhere(segment.number)?
            .piece_starts(&[segment.number])?
            .pop()
            .unwrap_or_default();
        let end = page.next.get().saturating_add((page.limit - page.out.len()) as u64);
        let bytes_max = page.bytes_left.clamp(1, limits::PAGE_BYTES_MAX) as u64;
        let (mut spans, mut next, mut bytes, mut requests) = (Vec::new(), page.next, 0, 0);
        while segment.footer.end_size.contains(next)
            && requests < REQUESTS_MAX
            && ((next.get() < end && bytes < bytes_max) || (goes_on && bytes < AHEAD_BYTES))
        {
            let span = Span::of(&self.log, segment, next);
            next = LeafIndex::new(span.leaves.end);
            bytes += span.length();
            requests += span.cuts(&starts).len();
            spans.push(span);
        }
        let read = match self.read_spans(&spans, true) {
            Err(error) if is_damage(&error) && spans.len() > 1 => {
                self.read_spans(&spans[..1], true)
            }
            read => read,
        };
        for (span, bytes) in spans.iter().zip(read?) {
            span.frames(bytes, |leaves| leaves.end > page.next.get(), out)?;
        }
        Ok(())
    }
}
