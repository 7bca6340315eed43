//! Spans: the frames between two entries of a segment's sparse table. They are what a reader can ask the archive for
//! without a look at the file.

use std::io;
use std::ops::Range;

use bytes::Bytes;
use scribe_proof::index::{LeafIndex, TreeSize};

use crate::limits::MIB;
use crate::store::damage::corrupt;
use crate::store::log::Log;
use crate::store::segment::format::{SEGMENT_HEADER_LENGTH, SealedSegment};
use crate::store::segment::frame::{self, Frame, FrameError, FrameHeader};
use crate::store::view::View;

/// Neighbours are joined up to this length. Several requests at once are faster than one long one.
pub(in crate::store::view) const JOINED_BYTES: u64 = 2 * MIB as u64;
/// A reader asks for no further span once it needs so many requests.
pub(in crate::store::view) const REQUESTS_MAX: usize = 256;

#[derive(Debug, Clone)]
pub(in crate::store::view) struct Span<'a> {
    pub(in crate::store::view) segment: &'a SealedSegment,
    pub(in crate::store::view) bytes: Range<u64>,
    pub(in crate::store::view) leaves: Range<u64>,
}

impl<'a> Span<'a> {
    /// The span with a leaf of this segment. May read the footer of an evicted one.
    pub(in crate::store::view) fn of(
        log: &Log,
        segment: &'a SealedSegment,
        index: LeafIndex,
    ) -> Self {
        let table = log.inner.sparse_table(segment);
        let after = table.partition_point(|entry| entry.first_leaf <= index.get());
        let at = |at: usize| table.get(at).map(|entry| (u64::from(entry.offset), entry.first_leaf));
        let start = after.checked_sub(1).and_then(at);
        let start =
            start.unwrap_or((SEGMENT_HEADER_LENGTH as u64, segment.footer.start_size.get()));
        let end = at(after).unwrap_or((segment.body_length, segment.footer.end_size.get()));
        Self { segment, bytes: start.0..end.0, leaves: start.1..end.1 }
    }

    pub(in crate::store::view) fn length(&self) -> u64 {
        self.bytes.end.saturating_sub(self.bytes.start)
    }

    /// Those beginnings of pieces that lie inside it.
    pub(in crate::store::view) fn cuts<'b>(&self, starts: &'b [u64]) -> &'b [u64] {
        let before_end = &starts[..starts.partition_point(|start| *start < self.bytes.end)];
        &before_end[before_end.partition_point(|start| *start <= self.bytes.start)..]
    }

    /// Checks the frames in its bytes whose leaves are wanted, and adds them to `out`, up to the first damage.
    pub(in crate::store::view) fn frames(
        &self,
        mut bytes: Bytes,
        is_wanted: impl Fn(Range<u64>) -> bool,
        out: &mut Vec<Frame>,
    ) -> io::Result<()> {
        let mut size = self.leaves.start;
        while size < self.leaves.end && is_wanted(size..self.leaves.end) {
            let (number, offset) = (self.segment.number, self.bytes.end - bytes.len() as u64);
            let damaged = |error: FrameError| {
                corrupt(format!(
                    "segment {number} is damaged in the archive at byte {offset}: {error}"
                ))
            };
            let header = FrameHeader::parse(&bytes).map_err(damaged)?;
            let own = bytes.split_to(header.total_length().min(bytes.len()));
            if header.count > 0 && header.takes_leaves(TreeSize::new(size)) {
                let end = size + u64::from(header.count);
                if is_wanted(size..end) {
                    out.push(frame::parse(&own).map_err(damaged)?.frame);
                }
                size = end;
            }
        }
        Ok(())
    }
}

/// The leaves of a frame that is not void.
pub(in crate::store::view) fn leaves_of(frame: &Frame) -> Range<u64> {
    frame.first_leaf.get()..frame.first_leaf.get().saturating_add(frame.count.into())
}

impl View {
    /// The bytes of spans of evicted segments. Joins those that touch or overlap, so each byte is read once.
    pub(in crate::store::view) fn read_spans(
        &self,
        spans: &[Span<'_>],
        is_scan: bool,
    ) -> io::Result<Vec<Bytes>> {
        let Some(first) = spans.first() else { return Ok(Vec::new()) };
        let mut order: Vec<_> = spans.iter().enumerate().collect();
        order.sort_by_key(|(_, span)| (span.segment.number, span.bytes.start));
        let (mut ranges, mut homes) =
            (Vec::<(&SealedSegment, Range<u64>)>::new(), vec![0; spans.len()]);
        for (at, Span { segment, bytes, .. }) in order {
            match ranges.last_mut() {
                Some((of, last))
                    if of.number == segment.number
                        && bytes.start <= last.end
                        && bytes.end <= last.end.max(last.start + JOINED_BYTES) =>
                {
                    last.end = last.end.max(bytes.end);
                }
                _ => ranges.push((segment, bytes.start..bytes.end.max(bytes.start))),
            }
            homes[at] = ranges.len() - 1;
        }
        let found = self.log.elsewhere(first.segment.number)?.read_ranges(&ranges, is_scan)?;
        let own = |(span, home): (&Span<'_>, usize)| {
            let start = (span.bytes.start - ranges[home].1.start) as usize;
            found[home].slice(start..start + span.length() as usize)
        };
        Ok(spans.iter().zip(homes).map(own).collect())
    }
}
