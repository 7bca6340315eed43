//! The fuzz target for the files of summaries.

use scribe_proof::hash::Hash;

use super::{About, PathTag, ROW_LENGTH, Row, START_LENGTH};

/// Reads any bytes as a summary of the segment that they name, with the checksum of the head made right.
pub fn fuzz(data: &[u8]) {
    let Some((start, rest)) = data.split_first_chunk::<START_LENGTH>() else { return };
    let number = |at: usize| u64::from_be_bytes(start.as_chunks().0[at]);
    let end_root = Hash::from(start[24..].first_chunk::<32>().copied().unwrap_or_default());
    let about = About { leaves: number(1)..number(2), end_root };
    if about.leaves.is_empty()
        || about.leaves.end - about.leaves.start > crate::limits::SEGMENT_LEAVES_MAX
    {
        return;
    }
    let tag = PathTag(rest.first_chunk().copied().unwrap_or_default());
    let (mut mended, length) = (data.to_vec(), START_LENGTH + usize::from(start[59]) * ROW_LENGTH);
    if let Some((head, crc)) = mended.get_mut(..length + 4).map(|head| head.split_at_mut(length)) {
        crc.copy_from_slice(&crc32c::crc32c(head).to_be_bytes());
    }
    for file in [data, &mended] {
        let Some(Some(row)) = Row::find(file, &about, tag) else { continue };
        assert!(row.time_ms().1 > 0);
        let bits = file.get(row.set.clone()).unwrap_or_default().to_vec();
        if let Some(set) = row.leaves(&about, bits) {
            assert!(!set.contains(about.leaves.end));
            let _ = (set.contains(about.leaves.end - 1), set.is_whole_segment());
        }
    }
}
