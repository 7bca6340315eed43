//! Small segments for a test ledger, so that a test seals and evicts them within seconds.
//!
//! Every member, restore and copy must end its segments at the same frames. So the size is part of the cluster id, which
//! all of them get from the ledger. The setting counts only where that id is made.

/// Begins the id of a test ledger. The next byte is the size's logarithm. A random id begins so once in 2^56.
const MARK: [u8; 7] = *b"segment";
/// Logarithms of the sizes allowed: 4 KiB to 32 MiB.
const POWERS: std::ops::RangeInclusive<u32> = 12..=25;

/// The size of a test ledger's segments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TestSegments {
    power: u8,
}

impl TestSegments {
    /// The sizes that [`Self::new`] takes, in words.
    pub const RULE: &str = "allowed are the powers of two from 4KiB to 32MiB";

    /// `None` unless `bytes` is a power of two from 4 KiB to 32 MiB.
    pub fn new(bytes: u64) -> Option<Self> {
        let power = bytes.trailing_zeros();
        (bytes.is_power_of_two() && POWERS.contains(&power)).then_some(Self { power: power as u8 })
    }

    /// The id of a new ledger, from random bytes.
    pub fn cluster_id(segments: Option<Self>, mut random: [u8; 16]) -> [u8; 16] {
        if let Some(Self { power }) = segments {
            random[..MARK.len()].copy_from_slice(&MARK);
            random[MARK.len()] = power;
        }
        random
    }

    /// Bytes of a full segment, if this is the id of a test ledger.
    pub(crate) fn bytes_of(cluster_id: [u8; 16]) -> Option<u64> {
        let power = u32::from(cluster_id[MARK.len()]);
        (cluster_id.starts_with(&MARK) && POWERS.contains(&power)).then(|| 1 << power)
    }
}
