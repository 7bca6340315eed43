//! What a pass must visit from format level 6 on, beside the puts that are newly covered.

use std::collections::BTreeMap;
use std::io;

use scribe_proof::erasure::{Action, Ground, Keys};
use scribe_proof::index::{LeafIndex, TreeSize};

use crate::ledger::erasures::compact::CompactErasures as _;
use crate::ledger::erasures::{Erasures, Logged};
use crate::ledger::filter::{SHARED, is_derived};
use crate::ledger::level::FormatLevel;
use crate::limits::IDEMPOTENCY_WINDOW_MS;
use crate::store::segment::erased::{sealed_filter, sweeps_from};
use crate::store::view::Store;
use crate::store::view::types::Covered;

impl Store {
    /// The writes that lose a shared idempotency key to the level 6 erase entries from leaf `from` up to `below`: the
    /// earlier puts of their keys. Puts before an earlier entry of these keys have lost theirs already.
    pub(crate) fn of_erased_streams(&self, from: TreeSize, below: TreeSize) -> io::Result<Covered> {
        let sealed = self.log().sealed_records();
        let first = from.max(sweeps_from(&sealed)).min(below).next_index();
        let (mut ranges, mut puts) = (BTreeMap::<Keys, LeafIndex>::new(), Covered::default());
        let shared_below = self.with_erasures(|all| {
            let entries = all.entries_from(first).take_while(|it| below.contains(it.index));
            ranges.extend(
                entries
                    .filter(|it| it.erasure.erases())
                    .map(|it| (it.erasure.keys.clone(), it.index)),
            );
            sealed_filter(all, &sealed, from).shared_below
        })?;
        for (keys, by) in ranges {
            let earlier = self.with_erasures(|all| all.newest_erase_of(&keys, from))?;
            let leaves = shared_below.get().max(earlier.map_or(0, LeafIndex::get))..by.get();
            let found: Covered =
                self.fold_puts(&keys, leaves, false, |found: &mut Covered, put| {
                    found.insert(put.index);
                    Ok(())
                })?;
            puts.add(&found);
        }
        Ok(puts)
    }

    /// The puts, erased before leaf `from`, whose key hashes may have become old enough for the sweeps up to `below`.
    pub(crate) fn swept(&self, from: TreeSize, below: TreeSize) -> io::Result<Covered> {
        let sealed = self.log().sealed_records();
        let (first, before_ms, until_ms) = self.with_erasures(|all| {
            let [before_ms, until_ms] = [from, below].map(|size| {
                sealed_filter(all, &sealed, size).swept_ms.saturating_sub(IDEMPOTENCY_WINDOW_MS)
            });
            (all.first_since(before_ms), before_ms, until_ms)
        })?;
        // The segments with writes of that time.
        let start = sealed.partition_point(|segment| segment.footer.last_timestamp_ms < before_ms);
        let end = sealed.partition_point(|segment| segment.footer.last_timestamp_ms < until_ms);
        let (Some(first), Some(start), true) = (first, sealed.get(start), until_ms > before_ms)
        else {
            return Ok(Covered::default());
        };
        let end = sealed.get(end).map_or(u64::MAX, |segment| segment.footer.end_size.get());
        self.covered_among(TreeSize::new(first.get()), from, start.footer.start_size.get()..end)
    }
}

/// Whether an erased write may have a key hash that no retry needs any more. Level 6 begins at `from`.
fn is_due(all: &Erasures, from: TreeSize, now_ms: u64) -> bool {
    let is_old = |ms: u64| now_ms.saturating_sub(ms) > IDEMPOTENCY_WINDOW_MS;
    let time = |index: Option<LeafIndex>| index.and_then(|index| all.time_of(index)).unwrap_or(0);
    let swept_ms = time(all.newest_sweeping(from, TreeSize::new(u64::MAX)));
    let Some(first) = all.first_since(swept_ms.saturating_sub(IDEMPOTENCY_WINDOW_MS)) else {
        return false;
    };
    // A rule of retention for old values removes their key hashes itself.
    let takes_old = |order: &Logged| {
        let rule = order.erasure.basis.and_then(|rule| all.entry(rule));
        matches!(order.erasure.action, Action::Erase { ground: Ground::Retention, .. })
            && rule.is_some_and(|rule| {
                matches!(rule.erasure.action, Action::Retain { age_ms } if age_ms > IDEMPOTENCY_WINDOW_MS)
            })
    };
    let oldest = all.orders_from(first).iter().find(|it| it.erasure.erases() && !takes_old(it));
    let last_sweep = all.newest_sweep().filter(|sweep| !from.contains(*sweep));
    oldest.is_some_and(|oldest| is_old(oldest.timestamp_ms)) && is_old(time(last_sweep))
}

impl Store {
    /// Whether the leader should append a sweep at this ledger time.
    ///
    /// # Errors
    /// The erasures are not known now.
    pub fn is_sweep_due(&self, now_ms: u64) -> io::Result<bool> {
        if self.applied().level < FormatLevel::SWEEPS {
            return Ok(false);
        }
        // A segment that is not sealed yet will have the level, too.
        let sealed = self.log().sealed_records();
        let from = sweeps_from(&sealed)
            .min(sealed.last().map_or(TreeSize::EMPTY, |last| last.footer.end_size));
        self.with_erasures(|all| is_due(all, from, now_ms))
    }

    /// Whether an erasure can have removed the idempotency key of a put of `key` that was appended at tree size `since` or later.
    ///
    /// Applies the filter's rules for derived idempotency keys to a put whose index is only known to be `since` or later.
    pub fn may_have_forgotten(
        &self,
        key: &[u8],
        fingerprint: &[u8; 16],
        since: TreeSize,
    ) -> io::Result<bool> {
        if !is_derived(fingerprint) {
            return Ok(false);
        }
        let sealed = self.log().sealed_records();
        let size = self.applied_size();
        self.with_erasures(|all| {
            if fingerprint.ends_with(&SHARED) {
                return sealed_filter(all, &sealed, size).shared_below > since
                    || all.erases_key(key, since.next_index(), size);
            }
            all.entries_from(since.next_index()).any(|entry| {
                entry.erasure.erases()
                    && entry.erasure.keys.has(key)
                    && matches!(entry.erasure.action, Action::Erase { below, .. } if below > since)
            })
        })
    }
}
