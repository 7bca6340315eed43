//! The first bytes of a key as a number. Sorts and merges compare these, and whole keys only if the numbers are equal.

/// Of two keys, the one with the lesser start is the lesser.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct KeyStart(u128);

impl KeyStart {
    #[inline]
    pub(super) fn of(key: &[u8]) -> Self {
        Self(u128::from_be_bytes(key.first_chunk().copied().unwrap_or_else(|| {
            let mut padded = [0; _];
            padded[..key.len()].copy_from_slice(key);
            padded
        })))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn starts_never_contradict_the_order_of_keys() {
        let mut keys = Vec::new();
        for length in 0..20 {
            for (byte, last) in [(0, 0), (0, 1), (1, 0), (1, 255), (255, 0), (255, 255)] {
                keys.extend([vec![byte; length], [vec![byte; length], vec![last]].concat()]);
            }
        }
        keys.sort();
        assert!(keys.is_sorted_by_key(|key| KeyStart::of(key)));
        assert!(KeyStart::of(b"0123456789abcdea") < KeyStart::of(b"0123456789abcdeb"));
    }
}
