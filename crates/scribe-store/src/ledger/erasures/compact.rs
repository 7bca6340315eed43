//! Questions to the fold whose cost does not grow with the events that it has erased.

use std::borrow::Cow;

use scribe_proof::erasure::{Action, Ground, Keys};
use scribe_proof::index::{LeafIndex, TreeSize};

use super::{Erasures, Logged};

/// A node asks these in place of [`Erasures::get`] and [`Erasures::since`], which keep each entry in full from then on.
pub trait CompactErasures {
    /// The erasure entry at this index.
    fn entry(&self, index: LeafIndex) -> Option<Cow<'_, Logged>>;

    /// The erasure entries from this index on, oldest first.
    fn entries_from(&self, index: LeafIndex) -> impl Iterator<Item = Cow<'_, Logged>>;

    /// The same, but the first entry stands for a transaction that erases single versions, or requests that.
    fn orders_from(&self, index: LeafIndex) -> &[Logged];

    /// Each put of these keys among so many leaves is erased.
    fn reached(&self, keys: &Keys) -> TreeSize;

    /// Whether an entry records the loss of a range that has some of these keys.
    fn has_lost_range(&self, keys: &Keys) -> bool;

    /// Whether a put is recorded as lost, and no entry orders its erasure. An older copy of the ledger may still have it.
    fn is_only_lost(&self, key: &[u8], index: LeafIndex) -> bool;

    /// The parts of a range that no hold covers for good, each with the age at which its values may go.
    fn unheld(&self, keys: &Keys) -> Vec<(Keys, u64)>;

    /// The parts of a range that no hold and no narrower rule has kept until a time after `since_ms`.
    fn unkept_since(&self, keys: &Keys, since_ms: u64) -> Vec<Keys>;

    /// The newest sweep, or other done entry that reports nothing new.
    fn newest_sweep(&self) -> Option<LeafIndex>;
}

impl CompactErasures for Erasures {
    fn entry(&self, index: LeafIndex) -> Option<Cow<'_, Logged>> {
        self.entries.find(index).map(|found| found.logged())
    }

    fn entries_from(&self, index: LeafIndex) -> impl Iterator<Item = Cow<'_, Logged>> {
        self.entries.iter_from(index).map(|found| found.logged())
    }

    fn orders_from(&self, index: LeafIndex) -> &[Logged] {
        self.entries.heads_from(index)
    }

    fn reached(&self, keys: &Keys) -> TreeSize {
        self.ranges.least(keys).max(self.retention.least(keys))
    }

    fn has_lost_range(&self, keys: &Keys) -> bool {
        self.lost_ranges.iter().any(|lost| lost.overlaps(keys))
    }

    fn is_only_lost(&self, key: &[u8], index: LeafIndex) -> bool {
        let is_loss = |entry: &Logged| {
            matches!(entry.erasure.action, Action::Erase { ground: Ground::Lost, .. })
        };
        let Some(by) = self.erased_by(key, index).filter(|by| self.head(*by).is_some_and(is_loss))
        else {
            return false;
        };
        let orders = |entry: &Logged| !is_loss(entry) && entry.erasure.covers_put(key, index);
        let mut of_version = self.versions.range((index, by)..(index.next(), index));
        !self.orders_from(by).iter().any(orders)
            && !of_version.any(|(_, entry)| self.entry(*entry).is_some_and(|entry| orders(&entry)))
    }

    fn unheld(&self, keys: &Keys) -> Vec<(Keys, u64)> {
        let holds: Vec<_> = self.holds().map(|(hold, age)| (&hold.erasure.keys, age)).collect();
        super::retention::without(keys, 0, &holds)
    }

    fn unkept_since(&self, keys: &Keys, since_ms: u64) -> Vec<Keys> {
        let ends = self.orders_from(LeafIndex::FIRST).iter().rev();
        let ended = ends.take_while(|end| end.timestamp_ms >= since_ms).filter_map(|end| {
            let Action::End { of } = end.erasure.action else { return None };
            let rule = &self.head(of).filter(|_| self.closed.by(of) == Some(end.index))?.erasure;
            let has_kept = matches!(rule.action, Action::Hold { .. } | Action::Retain { .. });
            (has_kept && !rule.requested).then_some((&rule.keys, 0))
        });
        let parts = super::retention::without(keys, 0, &ended.collect::<Vec<_>>());
        parts.into_iter().map(|(keys, _)| keys).collect()
    }

    fn newest_sweep(&self) -> Option<LeafIndex> {
        self.sweeps.last().copied()
    }
}
