//! Limits of speed: how much one principal may do in a time.

/// What is left of a limit. A bucket of `capacity` fills in `period_ms`, and begins full.
#[derive(Debug, Clone, Copy, Default)]
pub struct Bucket {
    /// What was taken and has not come back, times the period. It is no time, so a new capacity counts at once.
    used: u128,
    /// When `used` was right, by the caller's clock.
    at_ms: u64,
}

impl Bucket {
    /// Takes `amount`, or returns how many milliseconds until there is space for it.
    pub fn take(
        &mut self,
        amount: u64,
        capacity: u64,
        period_ms: u64,
        now_ms: u64,
    ) -> Result<(), u64> {
        let (capacity, period_ms) = (u128::from(capacity.max(1)), u128::from(period_ms));
        let used =
            self.used.saturating_sub(u128::from(now_ms.saturating_sub(self.at_ms)) * capacity);
        let wanted = used.saturating_add(u128::from(amount) * period_ms);
        // An amount above the capacity passes when the bucket is full: it could never pass otherwise.
        let over = wanted.saturating_sub(capacity * period_ms).min(used);
        if over > 0 {
            return Err(u64::try_from(over.div_ceil(capacity)).unwrap_or(u64::MAX));
        }
        *self = Bucket { used: wanted, at_ms: now_ms.max(self.at_ms) };
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_gives_its_capacity_at_once_and_then_its_rate() {
        let mut bucket = Bucket::default();
        for _ in 0..10 {
            assert_eq!(bucket.take(1, 10, 1_000, 5_000), Ok(()));
        }
        assert_eq!(bucket.take(1, 10, 1_000, 5_000), Err(100));
        assert_eq!(bucket.take(1, 10, 1_000, 5_100), Ok(()));
        assert_eq!(bucket.take(1, 10, 1_000, 5_100), Err(100));
        assert_eq!(bucket.take(5, 10, 1_000, 60_000), Ok(()));
    }

    #[test]
    fn more_than_the_capacity_passes_once_the_bucket_is_full() {
        let mut bucket = Bucket::default();
        assert_eq!(bucket.take(30, 10, 1_000, 1), Ok(()));
        assert_eq!(bucket.take(1, 10, 1_000, 1), Err(2_100));
        assert_eq!(bucket.take(30, 10, 1_000, 2_000), Err(1_001));
        assert_eq!(bucket.take(30, 10, 1_000, 3_001), Ok(()));
    }
}
