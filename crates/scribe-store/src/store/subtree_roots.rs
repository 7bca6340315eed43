//! The roots of all full subtrees over a list of hashes, computed with the help of an earlier list.
//!
//! The last tile of the tree and the newest sorted run change little from one checkpoint to the next. A subtree whose
//! hashes are the same in both lists has the same root, so only the other subtrees are hashed. For example, if a list
//! of six hashes grows to eight, the roots of `0..2`, `2..4`, `4..6` and `0..4` are copied, and those of `6..8`, `4..8`
//! and `0..8` are computed.
//!
//! The result depends on the new list alone. Both lists are compared byte by byte, and the earlier one is used only
//! if its checksum still holds. So a bit that flips in it costs time, and changes no root.

use std::sync::Arc;

use scribe_proof::hash::Hash;

use crate::bulk_hash::bulk_node_hash;

/// Hashes as plain bytes, so that one call computes the checksum of many.
type Row = Vec<[u8; Hash::LENGTH]>;

#[derive(Debug, Clone, Default)]
pub(crate) struct SubtreeRoots {
    /// Row `k` has the root of every 2^k hashes. Row 0 is the list itself.
    rows: Vec<Row>,
    checksum: u32,
}

impl SubtreeRoots {
    pub(crate) fn over(hashes: &[Hash], earlier: Option<&Self>) -> Self {
        let known = earlier.filter(|earlier| earlier.is_intact()).map_or(&[][..], |it| &it.rows);
        let mut row: Row = hashes.iter().map(|hash| hash.0).collect();
        let pairs = row.iter().zip(known.first().into_iter().flatten());
        let shared = pairs.take_while(|(new, old)| new == old).count();
        let mut rows = Vec::new();
        while !row.is_empty() {
            let height = rows.len() + 1;
            let mut above = Row::with_capacity(row.len() / 2);
            above.extend_from_slice(known.get(height).map_or(&[], |it| &it[..shared >> height]));
            let (pairs, _) = row[2 * above.len()..].as_chunks::<2>();
            above.extend(pairs.iter().map(|children| bulk_node_hash(children).0));
            rows.push(std::mem::replace(&mut row, above));
        }
        Self { checksum: checksum(&rows), rows }
    }

    /// As [`Self::over`], but returns `earlier` itself if its list begins with these hashes.
    pub(crate) fn covering(hashes: &[Hash], earlier: Option<Arc<Self>>) -> Arc<Self> {
        let covers = |it: &Self| it.hashes().take(hashes.len()).eq(hashes.iter().copied());
        match earlier {
            Some(earlier) if covers(&earlier) && earlier.is_intact() => earlier,
            earlier => Arc::new(Self::over(hashes, earlier.as_deref())),
        }
    }

    /// Whether no bit has changed since the roots were computed.
    pub(crate) fn is_intact(&self) -> bool {
        checksum(&self.rows) == self.checksum
    }

    /// The root of the `number`th 2^`height` hashes, if the list has them all.
    pub(crate) fn node(&self, height: usize, number: usize) -> Option<Hash> {
        self.rows.get(height)?.get(number).copied().map(Hash)
    }

    pub(crate) fn hashes(&self) -> impl Iterator<Item = Hash> {
        self.rows.first().into_iter().flatten().copied().map(Hash)
    }

    pub(crate) fn byte_length(&self) -> u64 {
        self.rows.iter().map(|row| (size_of::<Row>() + row.len() * Hash::LENGTH) as u64).sum()
    }

    #[cfg(test)]
    pub(crate) fn flip(&mut self, height: usize, number: usize) {
        self.rows[height][number][7] ^= 1;
    }
}

fn checksum(rows: &[Row]) -> u32 {
    rows.iter().fold(0, |sum, row| crc32c::crc32c_append(sum, row.as_flattened()))
}

#[cfg(test)]
mod tests {
    use scribe_proof::hash::leaf_hash;
    use scribe_proof::tree::subtree_root;

    use super::*;

    fn hashes(count: usize) -> Vec<Hash> {
        (0..count).map(|number| leaf_hash(&number.to_be_bytes())).collect()
    }

    fn check(hashes: &[Hash], earlier: Option<&SubtreeRoots>) {
        let roots = SubtreeRoots::over(hashes, earlier);
        let covering = SubtreeRoots::covering(hashes, earlier.cloned().map(Arc::new));
        for height in 0..10 {
            let span = 1 << height;
            for number in 0..=hashes.len().div_ceil(span) {
                let expected = hashes.get(number * span..(number + 1) * span).map(subtree_root);
                assert_eq!(roots.node(height, number), expected, "{height} {number}");
                assert!(expected.is_none() || covering.node(height, number) == expected);
            }
        }
    }

    #[test]
    fn has_every_full_subtree_and_no_other_after_a_list_of_any_length() {
        let widths = [0, 1, 2, 3, 7, 100, 255, 256];
        for width in widths {
            check(&hashes(width), None);
            for earlier in widths {
                check(&hashes(width), Some(&SubtreeRoots::over(&hashes(earlier), None)));
            }
        }
    }

    #[test]
    fn changed_hash_changes_each_root_above_it() {
        let earlier = SubtreeRoots::over(&hashes(21), None);
        for place in 0..21 {
            let mut changed = hashes(24);
            changed[place].0[0] ^= 1;
            check(&changed, Some(&earlier));
            check(&changed[..21], Some(&earlier));
        }
    }

    #[test]
    fn flipped_bit_in_the_earlier_roots_changes_no_root() {
        for height in 0..5 {
            for number in 0..21 >> height {
                let mut earlier = SubtreeRoots::over(&hashes(21), None);
                earlier.flip(height, number);
                check(&hashes(24), Some(&earlier));
                check(&hashes(21), Some(&earlier));
            }
        }
    }

    #[test]
    fn shared_subtree_is_not_hashed_again() {
        let mut earlier = SubtreeRoots::over(&hashes(6), None);
        earlier.flip(1, 2);
        earlier.checksum = checksum(&earlier.rows);
        assert_eq!(SubtreeRoots::over(&hashes(8), Some(&earlier)).node(1, 2), earlier.node(1, 2));
    }
}
