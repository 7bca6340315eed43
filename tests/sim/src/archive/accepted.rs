//! The bytes of the log as the store has first accepted them, whatever it has lost since. Pure.

use std::collections::BTreeMap;

use bytes::Bytes;
use scribe_oracle::segment::differ_only_in_private;
use scribe_proof::index::TreeSize;
use scribe_store::archive::cursor::{Cursor, Place};
use scribe_store::store::segment::format::SegmentHeader;

#[derive(Debug, Default)]
pub struct Accepted {
    /// The files of the segments. The last one may be incomplete.
    segments: Vec<Vec<u8>>,
    /// Their end; `None` before the first piece.
    end: Option<Cursor>,
}

impl Accepted {
    /// Adds a piece. The error says why it cannot be of the same log as those before.
    pub fn add(&mut self, place: Place, bytes: &Bytes, may_be_erased: bool) -> Result<(), String> {
        let mut end = match self.end {
            Some(end) => end,
            None => {
                let header = SegmentHeader::parse(bytes).map_err(|error| error.to_string())?;
                Cursor::behind(None, header.cluster_id)
            }
        };
        if place > end.place {
            return Err(format!("the archive never had `{}`", end.place.name()));
        }
        let known = self.bytes(place, bytes.len() as u64);
        // Either copy may be the one from before an erasure.
        let both = (known, &bytes[..known.len()]);
        if both.0 != both.1
            && !(may_be_erased && differ_only_in_private(both, place.offset, |_| true))
        {
            return Err("an earlier object had other bytes there".to_owned());
        }
        let new = bytes.slice(known.len()..);
        if new.is_empty() {
            return Ok(());
        }
        end.advance(&new, false, |_, _, _| Ok(())).map_err(|error| error.to_string())?;
        self.segments.resize(place.segment as usize + 1, Vec::new());
        self.segments[place.segment as usize].extend_from_slice(&new);
        self.end = Some(end);
        Ok(())
    }

    /// Number of entries.
    pub fn size(&self) -> TreeSize {
        self.end.map_or(TreeSize::EMPTY, |end| end.tree_size)
    }

    /// At most `length` bytes from a place on, within its segment.
    pub fn bytes(&self, place: Place, length: u64) -> &[u8] {
        let file = self.segments.get(place.segment as usize);
        let rest = file.and_then(|file| file.get(place.offset as usize..)).unwrap_or_default();
        &rest[..rest.len().min(length as usize)]
    }

    pub fn header(&self, segment: u32) -> Option<SegmentHeader> {
        SegmentHeader::parse(self.segments.get(segment as usize)?).ok()
    }

    /// Beginning and length of each range that none of these pieces covers.
    pub fn holes(&self, pieces: &BTreeMap<Place, Bytes>) -> Vec<(Place, u64)> {
        let mut holes = Vec::new();
        for (segment, file) in (0..).zip(&self.segments) {
            let at = |offset| Place { segment, offset };
            let found = pieces.range(at(0)..at(u64::MAX));
            let found = found.map(|(place, bytes)| (place.offset, bytes.len() as u64));
            let mut covered = 0;
            for (offset, length) in found.chain([(file.len() as u64, 0)]) {
                if offset > covered {
                    holes.push((at(covered), offset - covered));
                }
                covered = covered.max(offset + length);
            }
        }
        holes
    }
}
