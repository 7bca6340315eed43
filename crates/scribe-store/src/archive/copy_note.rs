//! The object `copied`: which sealed segments a copy has checked in both archives. A later run of that copy begins after
//! them, so the last run of a move is short. `docs/format-archive.md` has its bytes.

use std::collections::BTreeSet;

use scribe_proof::hash::{Hash, sha256};
use scribe_proof::tree::Frontier;

use super::bucket::{Bucket, COPIED_NAME, Owner};
use super::keyring::KeyId;
use super::walk::Seen;
use crate::ledger::level::FormatLevel;
use crate::store::segment::format::SealedSegment;

const MAGIC: &[u8; 8] = b"SCRCOPY1";

#[derive(Debug, Clone)]
pub(super) struct CopyNote {
    /// See [`settings_of`].
    settings: Hash,
    /// The newest segment that is copied whole, and the tree at its end.
    pub(super) last: SealedSegment,
    pub(super) tree: Frontier,
    /// The keys that the copied pieces need.
    pub(super) key_ids: BTreeSet<KeyId>,
    /// The tables of those pieces, in the source and in the copy.
    tables: [Vec<u8>; 2],
}

/// All that decides the bytes of a copy, apart from the source's objects.
pub(super) fn settings_of(from: &Bucket, owner: &Owner, level: FormatLevel, to: &Bucket) -> Hash {
    let keys = to.keys().map(|keys| super::keyring::show_ids(keys.ids())).unwrap_or_default();
    let compress = to.compress.map(|compress| compress.to_string()).unwrap_or_default();
    let cluster = crate::codec::hex(&owner.cluster_id);
    sha256(format!("{cluster}\n{level}\n{compress}\n{keys}\n{}\n", from.url()).as_bytes())
}

impl CopyNote {
    /// The note of an earlier run with these settings. Its tables spare the next lists a request for each compressed
    /// piece. A note that cannot be read only costs time.
    pub(super) async fn read(settings: Hash, buckets: [&Bucket; 2]) -> Option<Self> {
        let note = Self::parse(&buckets[1].read(COPIED_NAME).await.ok()??)?;
        if note.settings != settings {
            tracing::warn!(
                "the copy reads every object again, because its earlier run had other settings"
            );
            return None;
        }
        for (bucket, table) in buckets.iter().zip(&note.tables) {
            bucket.table().load(table);
        }
        Some(note)
    }

    /// After a run that has `seen` the source, and a list of the copy. `None` without a sealed segment, or without ETags.
    pub(super) fn after(settings: Hash, seen: &Seen, buckets: [&Bucket; 2]) -> Option<Self> {
        let last = seen.footers.last()?.clone();
        let tables = tables_through(&last, buckets)?;
        let key_ids = buckets[1].keys_used();
        Some(Self { settings, last, tree: seen.sealed_tree.clone(), key_ids, tables })
    }

    /// Whether the newest lists of both archives show the very objects that the note's run has checked.
    pub(super) fn is_current(&self, buckets: [&Bucket; 2]) -> bool {
        tables_through(&self.last, buckets).as_ref() == Some(&self.tables)
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let peaks: Vec<u8> = self.tree.peaks().iter().flat_map(|peak| peak.0).collect();
        let key_ids: Vec<u8> = self.key_ids.iter().flat_map(|id| id.0.to_be_bytes()).collect();
        let mut out = [&MAGIC[..], &self.settings.0[..]].concat();
        let summary = self.last.encode_summary();
        for part in [&summary[..], &peaks, &key_ids, &self.tables[0], &self.tables[1]] {
            out.extend((part.len() as u32).to_be_bytes());
            out.extend_from_slice(part);
        }
        out.extend(crc32c::crc32c(&out).to_be_bytes());
        out
    }

    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        let (covered, crc) = bytes.split_last_chunk::<4>()?;
        (crc32c::crc32c(covered).to_be_bytes() == *crc).then_some(())?;
        let (settings, mut rest) = covered.strip_prefix(MAGIC)?.split_first_chunk::<32>()?;
        let mut part = || {
            let (length, after) = rest.split_first_chunk::<4>()?;
            let (part, after) = after.split_at_checked(u32::from_be_bytes(*length) as usize)?;
            rest = after;
            Some(part)
        };
        let last = SealedSegment::parse_summary(part()?).ok()?;
        let peaks = part()?.as_chunks().0.iter().map(|peak| Hash(*peak)).collect();
        let tree = Frontier::from_peaks(last.footer.end_size, peaks)?;
        let key_ids =
            part()?.as_chunks().0.iter().map(|id| KeyId(u32::from_be_bytes(*id))).collect();
        let tables = [part()?.to_vec(), part()?.to_vec()];
        (tree.root() == last.footer.end_root && last.number < u32::MAX).then_some(Self {
            settings: Hash(*settings),
            last,
            tree,
            key_ids,
            tables,
        })
    }
}

fn tables_through(last: &SealedSegment, [from, to]: [&Bucket; 2]) -> Option<[Vec<u8>; 2]> {
    let of_source = from.table().encode_through(last.number)?;
    let of_copy = to.table().encode_through(last.number)?;
    Some([of_source, of_copy])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::hex;

    #[test]
    fn note_has_its_byte_map_and_notices_each_flipped_bit() {
        // A footer of level 1 whose numbers are all zero, at the root hash of one leaf.
        let (root, mut footer) = (Hash([3; 32]), [0; 256]);
        footer[..8].copy_from_slice(b"SCRFOOT1");
        footer[135] = 1;
        footer[136..168].copy_from_slice(&root.0);
        footer[242] = 1;
        let crc = crc32c::crc32c(&footer[..244]);
        footer[244..].copy_from_slice(&[&crc.to_be_bytes()[..], b"SCRFEND1"].concat());
        let last = SealedSegment::parse_footer(&footer).unwrap();
        let tree = Frontier::from_peaks(last.footer.end_size, vec![root]).unwrap();
        let key_ids = [KeyId(0x0102_0304)].into();
        let note = CopyNote {
            settings: Hash([9; 32]),
            last,
            tree,
            key_ids,
            tables: [vec![0xaa], vec![0xbb; 2]],
        };
        let bytes = note.encode();
        let expected = format!(
            "534352434f505931{}000001080000000000000100{}00000020{}000000040102030400000001aa00000002bbbb",
            "09".repeat(32),
            hex(&footer),
            "03".repeat(32)
        );
        assert_eq!(hex(&bytes[..bytes.len() - 4]), expected);
        assert_eq!(CopyNote::parse(&bytes).unwrap().encode(), bytes);
        for bit in 0..8 * bytes.len() {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(
                CopyNote::parse(&flipped).is_none() && CopyNote::parse(&bytes[..bit / 8]).is_none()
            );
        }
    }
}
