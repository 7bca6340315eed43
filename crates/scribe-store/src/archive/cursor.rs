//! A place in the series of pieces, and what must follow there.

use bytes::Bytes;
use scribe_proof::index::TreeSize;

use crate::store::segment::format::{
    SEGMENT_HEADER_LENGTH, SealedSegment, SegmentHeader, is_footer,
};
use crate::store::segment::frame::{self, FrameError, FrameHeader, LogId, ParsedFrame};
use crate::store::segment::reader::Expected;

/// Directory of the pieces.
pub const LOG_PREFIX: &str = "log";

/// Where a piece begins: a byte of a segment file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// Segment number.
    pub segment: u32,
    /// Bytes from the start of the file.
    pub offset: u64,
}

impl Place {
    /// Name of the piece that begins here. Names sort in the order of the log.
    pub fn name(&self) -> String {
        format!("{}{:010}", Self::directory(self.segment), self.offset)
    }

    /// Beginning of the names of a segment's pieces.
    pub fn directory(segment: u32) -> String {
        format!("{LOG_PREFIX}/{segment:010}/")
    }

    /// A place after all pieces of the earlier segments, if there are any.
    pub(super) fn before(segment: u32) -> Option<Self> {
        segment.checked_sub(1).map(|segment| Self { segment, offset: u32::MAX.into() })
    }

    /// The place that a name stands for; `None` for other names.
    pub fn parse(name: &str) -> Option<Self> {
        let (segment, offset) =
            name.strip_prefix(LOG_PREFIX)?.strip_prefix('/')?.split_once('/')?;
        let place = Self { segment: segment.parse().ok()?, offset: offset.parse().ok()? };
        (place.name() == name).then_some(place)
    }
}

/// Bytes that cannot be at a place of the series.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("segment {} is wrong at byte {}, in `{}`: {reason}", place.segment, place.offset, piece.name())]
pub struct Misfit {
    /// Where the piece begins.
    pub piece: Place,
    /// Where.
    pub place: Place,
    /// The rule, the value found, the value allowed.
    pub reason: String,
}

/// A part of a segment file that is never cut.
#[derive(Debug)]
pub enum Unit<'a> {
    /// The header, which begins the file.
    Header(&'a SegmentHeader),
    /// A frame.
    Frame(&'a ParsedFrame),
    /// The footer, which ends the file.
    Footer(&'a SealedSegment),
}

/// A place in the series, with what the units before it say about the next one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cursor {
    /// The next byte.
    pub place: Place,
    /// Leaves before it.
    pub tree_size: TreeSize,
    /// The last frame before it, with its chain CRC.
    pub last: Option<(LogId, u32)>,
    pub(super) cluster_id: [u8; 16],
    /// Set within a segment.
    expected: Option<Expected>,
}

impl Cursor {
    /// The start of a segment behind the sealed segment `previous`; `None`: the start of the ledger.
    pub fn behind(previous: Option<&SealedSegment>, cluster_id: [u8; 16]) -> Self {
        Self {
            place: Place { segment: previous.map_or(0, |previous| previous.number + 1), offset: 0 },
            tree_size: previous.map_or(TreeSize::EMPTY, |previous| previous.footer.end_size),
            last: previous.map(|previous| (previous.last_log_id, previous.last_chain)),
            cluster_id,
            expected: None,
        }
    }

    /// Checks the units at the start of `bytes`, which begin at this place, and moves behind them. Returns their length.
    /// `visit` gets each unit with its own bytes, before the cursor moves.
    ///
    /// With `cut`, the last unit may be incomplete, and is left.
    ///
    /// # Errors
    /// The first unit that cannot be here. The cursor is behind the good units then.
    pub fn advance(
        &mut self,
        bytes: &Bytes,
        cut: bool,
        mut visit: impl FnMut(&Self, &Bytes, Unit<'_>) -> Result<(), String>,
    ) -> Result<usize, Misfit> {
        let (piece, mut at) = (self.place, 0);
        while at < bytes.len() {
            let rest = bytes.slice(at..);
            let length = if self.place.offset == 0 {
                match self.header(&rest, &mut visit) {
                    Err(_) if cut && rest.len() < SEGMENT_HEADER_LENGTH => break,
                    length => length,
                }
            } else if is_footer(&rest) {
                match SealedSegment::parse_footer(&rest) {
                    Err(_) if cut => break,
                    Err(error) => Err(error.to_string()),
                    Ok(footer) => {
                        self.footer(&footer)
                            .and_then(|()| visit(self, &rest, Unit::Footer(&footer)))
                            .map_err(|reason| Misfit { piece, place: self.place, reason })?;
                        self.place = Place { segment: self.place.segment + 1, offset: 0 };
                        self.expected = None;
                        return Ok(bytes.len());
                    }
                }
            } else {
                match frame::parse(&rest) {
                    Err(FrameError::Short { .. }) if cut => break,
                    Err(error) => Err(error.to_string()),
                    Ok(found) => self.frame(&found, &rest, &mut visit),
                }
            };
            let length = length.map_err(|reason| Misfit { piece, place: self.place, reason })?;
            at += length;
            self.place.offset += length as u64;
        }
        Ok(at)
    }

    fn header(
        &mut self,
        bytes: &Bytes,
        visit: &mut impl FnMut(&Self, &Bytes, Unit<'_>) -> Result<(), String>,
    ) -> Result<usize, String> {
        let found = SegmentHeader::parse(bytes).map_err(|error| error.to_string())?;
        let wanted = SegmentHeader {
            number: self.place.segment,
            first_log_index: self.last.map_or(found.first_log_index, |(last, _)| last.index.next()),
            cluster_id: self.cluster_id,
            previous_chain: self.last.map_or(0, |(_, chain)| chain),
        };
        if found != wanted {
            return Err(format!("segment header is {found:?}, allowed {wanted:?}"));
        }
        visit(self, &bytes.slice(..SEGMENT_HEADER_LENGTH), Unit::Header(&found))?;
        self.expected = Some(Expected::first(&found, self.last));
        Ok(SEGMENT_HEADER_LENGTH)
    }

    fn frame(
        &mut self,
        found: &ParsedFrame,
        bytes: &Bytes,
        visit: &mut impl FnMut(&Self, &Bytes, Unit<'_>) -> Result<(), String>,
    ) -> Result<usize, String> {
        if let Some(expected) = &self.expected {
            expected.check(found)?;
        }
        visit(self, &bytes.slice(..found.length), Unit::Frame(found))?;
        if found.frame.takes_leaves(self.tree_size) {
            self.tree_size = self.tree_size.grown_by(u64::from(found.frame.count));
        }
        self.last = Some((found.frame.log_id, found.chain));
        self.expected = Some(Expected::after(found.frame.log_id, found.chain));
        Ok(found.length)
    }

    fn footer(&self, footer: &SealedSegment) -> Result<(), String> {
        let here = (self.place.segment, self.place.offset, self.tree_size, self.last);
        let last = Some((footer.last_log_id, footer.last_chain));
        let says = (footer.number, footer.body_length, footer.footer.end_size, last);
        if here == says && footer.cluster_id == self.cluster_id {
            return Ok(());
        }
        Err(format!("the footer is of {says:?}, allowed {here:?}"))
    }
}

/// The footer in a segment's last piece, which begins at byte `offset`; `None` if the piece ends with a frame.
///
/// A value may look like a footer, so the units are counted off from the start of the piece.
pub fn find_footer(piece: &[u8], offset: u64) -> Option<SealedSegment> {
    let mut at = if offset == 0 { SEGMENT_HEADER_LENGTH } else { 0 };
    loop {
        let rest = piece.get(at..).filter(|rest| !rest.is_empty())?;
        if is_footer(rest) {
            return SealedSegment::parse_footer(rest).ok();
        }
        at += FrameHeader::parse(rest).ok()?.total_length();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_sort_like_places_and_have_one_form() {
        let places = [(0, 0), (0, 64), (0, 2_000_000_000), (9, 1), (10, 0), (u32::MAX, 7)];
        let places = places.map(|(segment, offset)| Place { segment, offset });
        let names = places.map(|place| place.name());
        assert!(names.is_sorted(), "{names:?}");
        assert_eq!(names[3], "log/0000000009/0000000001");
        assert_eq!(names.each_ref().map(|name| Place::parse(name)), places.map(Some));
        for wrong in
            ["", "log", "log/9/1", "log/0000000009/1", "log/0000000009/+000000001", "ledger"]
        {
            assert_eq!(Place::parse(wrong), None, "{wrong}");
        }
    }
}
