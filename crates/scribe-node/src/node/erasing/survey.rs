//! Counts what an erasure or a rule covers, from the key index.

use std::collections::BTreeSet;
use std::io;

use scribe_proof::erasure::{Action, Erasure, Ground, Keys};
use scribe_proof::index::{LeafIndex, TreeSize};
use scribe_proof::leaf::LeafKind;

use super::Erasing;
use super::borders::PermissionBorders;
use super::matching::Found;
use super::order::{OrderError, Ordered, invalid};
use super::value_set::ValueSet;
use super::view::LedgerView;
use crate::ledger::erasures::compact::CompactErasures as _;
use crate::limits;
use crate::node::error::ReadError;
use crate::store::{Put, Store};
use crate::world::blocking;

/// Keys that a count names.
const FIRST_KEYS_MAX: usize = 5;
/// Versions that are read at once, to find a value that stays.
const PAGE: usize = 256;

/// The values of some keys that are not erased yet.
#[derive(Debug, Default)]
pub(super) struct Survey {
    pub(super) values: u64,
    keys: u64,
    current: u64,
    /// Keys whose newest version is covered, also if it was erased before.
    pub(super) deletable: u64,
    /// The oldest and the newest value.
    pub(super) span: Option<(LeafIndex, LeafIndex)>,
    /// Some entries that have erased other values there.
    pub(super) earlier: BTreeSet<LeafIndex>,
    /// How many entries were looked at.
    pub(super) below: TreeSize,
    first_keys: Vec<Vec<u8>>,
    /// The key of the last value that was counted.
    last_key: Vec<u8>,
}

/// What a survey finds out about values that are erased already. Each costs more than the one before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Erased {
    Skip,
    /// Which of them are current.
    Current {
        counts_lost: bool,
    },
    /// Which entries have erased them.
    All,
}

/// Whether a value that is only recorded as lost counts. It does for an order to erase, which a copy of the ledger must
/// be able to repeat: that copy may have the value.
pub(super) fn counts_lost(erasure: &Erasure) -> bool {
    matches!(erasure.action, Action::Erase { ground, .. } if ground != Ground::Lost)
}

/// A part of a rule's range with values that are due.
#[derive(Debug)]
pub(super) struct Due {
    pub(super) keys: Keys,
    pub(super) below: TreeSize,
    pub(super) oldest: LeafIndex,
    pub(super) age_ms: u64,
}

impl Survey {
    /// The values of some keys among the first `below` entries, but not among the first `from`.
    pub(super) fn of_range(
        store: &impl LedgerView,
        keys: &Keys,
        (from, below): (TreeSize, TreeSize),
        erased: Erased,
    ) -> io::Result<Survey> {
        let counts_lost = erased == Erased::Current { counts_lost: true };
        let from = match erased {
            Erased::All => from,
            _ if counts_lost && store.with_erasures(|all| all.has_lost_range(keys))? => from,
            _ => from.max(store.with_erasures(|all| all.reached(keys))?),
        };
        let count = |sum: &mut Survey, put: Put<'_>| sum.count(store, put, counts_lost).map(drop);
        let found = store.fold_puts(
            keys,
            from.get()..below.get(),
            matches!(erased, Erased::Current { .. }),
            count,
        )?;
        Ok(Survey { below, ..found })
    }

    /// Counts some puts of one key, and returns those that are not erased yet.
    pub(super) fn count_versions(
        &mut self,
        store: &impl LedgerView,
        key: &[u8],
        indexes: &[u64],
        counts_lost: bool,
    ) -> io::Result<Vec<u64>> {
        let newest = store.newest(key)?;
        let mut left = Vec::new();
        for index in indexes.iter().copied().map(LeafIndex::new) {
            self.below = self.below.max(index.tree_size());
            if self.count(
                store,
                Put { key, index, is_current: newest == Some(index) },
                counts_lost,
            )? {
                left.push(index.get());
            }
        }
        Ok(left)
    }

    /// The values that a hold with this age keeps now.
    pub(super) fn of_hold(
        store: &Store,
        keys: &Keys,
        age_ms: u64,
        now_ms: u64,
    ) -> io::Result<Survey> {
        let from = if age_ms == 0 { TreeSize::EMPTY } else { size_at_age(store, age_ms, now_ms)? };
        Survey::of_range(store, keys, (from, store.applied_size()), Erased::Skip)
    }

    fn count(
        &mut self,
        store: &impl LedgerView,
        Put { key, index, is_current }: Put<'_>,
        counts_lost: bool,
    ) -> io::Result<bool> {
        if store.is_requested(key, index) {
            return Ok(false);
        }
        self.deletable += u64::from(is_current);
        if let Some(by) = store.with_erasures(|all| {
            all.erased_by(key, index).filter(|_| !(counts_lost && all.is_only_lost(key, index)))
        })? {
            self.earlier.insert(by);
            if self.earlier.len() > limits::ERASURES_AT_ONCE_MAX {
                self.earlier.pop_first();
            }
            return Ok(false);
        }
        if self.last_key != key {
            key.clone_into(&mut self.last_key);
            self.keys += 1;
            if self.first_keys.len() < FIRST_KEYS_MAX {
                self.first_keys.push(key.to_vec());
            }
        }
        self.values += 1;
        self.current += u64::from(is_current);
        let (oldest, newest) = self.span.unwrap_or((index, index));
        self.span = Some((oldest.min(index), newest.max(index)));
        Ok(true)
    }

    /// Adds the counts of other keys.
    pub(super) fn add(&mut self, other: Survey) {
        self.values += other.values;
        self.keys += other.keys;
        self.current += other.current;
        self.deletable += other.deletable;
        self.below = self.below.max(other.below);
        self.span =
            self.span.into_iter().chain(other.span).reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)));
        // Single versions of the same key may follow.
        self.last_key = other.last_key;
        self.first_keys.extend(other.first_keys);
        self.first_keys.truncate(FIRST_KEYS_MAX);
        self.earlier.extend(other.earlier);
        while self.earlier.len() > limits::ERASURES_AT_ONCE_MAX {
            self.earlier.pop_first();
        }
    }

    pub(super) fn shown(&self) -> Ordered {
        let Survey { values, keys, current, below, .. } = *self;
        Ordered {
            values,
            keys,
            current,
            below,
            first_keys: self.first_keys.clone(),
            ..Ordered::default()
        }
    }
}

/// How many entries have this age.
pub(super) fn size_at_age(
    store: &impl LedgerView,
    age_ms: u64,
    now_ms: u64,
) -> io::Result<TreeSize> {
    now_ms.checked_sub(age_ms).map_or(Ok(TreeSize::EMPTY), |until_ms| store.size_at_time(until_ms))
}

impl Erasing {
    /// What the entries of one order erase, protect, or stop protecting.
    pub(super) async fn survey_entries(&self, entries: Vec<Erasure>) -> Result<Survey, ReadError> {
        let (store, now_ms) = (self.base.store.clone(), self.base.ledger_time_ms());
        let found = blocking::io(move || {
            let (mut total, mut has_lost) = (Survey::default(), false);
            let mut ranges = ValueSet::default();
            for mut erasure in entries {
                let mut has_ended = false;
                // The end of a request for the end of a hold is about that hold's keys.
                while let Action::End { of } = erasure.action {
                    let ended = store.with_erasures(|all| Some(all.entry(of)?.erasure.clone()))?;
                    let Some(ended) = ended else { break };
                    (has_ended, erasure) = (!ended.requested, ended);
                }
                has_lost |= counts_lost(&erasure);
                let Erasure { action, keys, .. } = erasure;
                match action {
                    // It repeats a version of an earlier range: see `keep_keys` in `transaction.rs`.
                    Action::Erase { below, only_last: true, .. }
                        if below
                            .last_index()
                            .is_some_and(|index| ranges.has(&keys.start, index)) => {}
                    Action::Erase { below, only_last: true, .. } => {
                        let keys_before = total.keys;
                        total.count_versions(&store, &keys.start, &[below.get() - 1], has_lost)?;
                        if ranges.ranges.contains_key(&keys) {
                            total.keys = keys_before;
                            total.first_keys.truncate(keys_before as usize);
                        }
                    }
                    Action::Erase { below, .. } => {
                        let erased = Erased::Current { counts_lost: has_lost };
                        total.add(Survey::of_range(
                            &store,
                            &keys,
                            (TreeSize::EMPTY, below),
                            erased,
                        )?);
                        ranges.ranges.insert(keys, below);
                    }
                    Action::Retain { age_ms } if !has_ended => total
                        .add(due(&store, &keys, age_ms, now_ms, &PermissionBorders::default())?.1),
                    Action::Hold { age_ms } => {
                        total.add(Survey::of_hold(&store, &keys, age_ms, now_ms)?)
                    }
                    Action::Retain { .. } | Action::Allow { .. } => {
                        total.add(Survey::of_hold(&store, &keys, 0, now_ms)?)
                    }
                    _ => {}
                }
            }
            Ok(total)
        });
        Ok(found.await?)
    }

    pub(super) async fn permission_borders(&self) -> Result<PermissionBorders, ReadError> {
        Ok(PermissionBorders::of(&*self.base.access().await?))
    }

    /// What a rule of retention for these keys makes due now.
    pub(super) async fn due(
        &self,
        keys: &Keys,
        age_ms: u64,
    ) -> Result<(Vec<Due>, Survey), ReadError> {
        let (store, keys, now_ms) =
            (self.base.store.clone(), keys.clone(), self.base.ledger_time_ms());
        let borders = self.permission_borders().await?;
        Ok(blocking::io(move || due(&store, &keys, age_ms, now_ms, &borders)).await?)
    }

    /// The oldest value of a part that no hold and no narrower rule has kept until after `since_ms`.
    pub(super) async fn oldest_unkept(
        &self,
        part: &Due,
        since_ms: u64,
    ) -> Result<Option<LeafIndex>, ReadError> {
        let parts = self.base.with_erasures(|all| all.unkept_since(&part.keys, since_ms))?;
        if parts == [part.keys.clone()] {
            return Ok(Some(part.oldest));
        }
        let (store, leaves) = (self.base.store.clone(), (TreeSize::EMPTY, part.below));
        let oldest = blocking::io(move || {
            let oldest = |keys| Ok(Survey::of_range(&store, keys, leaves, Erased::Skip)?.span);
            let spans = parts.iter().map(oldest).collect::<io::Result<Vec<_>>>()?;
            Ok(spans.into_iter().flatten().map(|(oldest, _)| oldest).min())
        });
        Ok(oldest.await?)
    }
}

fn due(
    store: &Store,
    keys: &Keys,
    age_ms: u64,
    now_ms: u64,
    borders: &PermissionBorders,
) -> io::Result<(Vec<Due>, Survey)> {
    let (mut due, mut total) = (Vec::new(), Survey::default());
    for (keys, age_ms) in
        borders.cut_all(store, store.with_erasures(|all| all.retention_ranges(keys, age_ms))?)?
    {
        let leaves = (TreeSize::EMPTY, size_at_age(store, age_ms, now_ms)?);
        let found = Survey::of_range(store, &keys, leaves, Erased::Skip)?;
        let part = |(oldest, newest): (_, LeafIndex)| Due {
            keys,
            below: newest.tree_size(),
            oldest,
            age_ms,
        };
        due.extend(found.span.map(part));
        total.add(found);
    }
    Ok((due, total))
}

/// The key of the entry at `index`, if it is a put of one of these keys.
pub(super) fn key_of_put(
    store: &Store,
    keys: &Keys,
    index: LeafIndex,
) -> io::Result<Option<Vec<u8>>> {
    // The key index saves a request to the archive for each event of a stream.
    if let Some(key) = keys.as_one() {
        let version = store.is_version(key, index)?;
        return Ok(version.filter(|version| version.kind == LeafKind::Put).map(|_| key.to_vec()));
    }
    let Some(entry) = store.entry(index)? else { return Ok(None) };
    let leaf = entry.parsed()?;
    Ok((leaf.kind == LeafKind::Put && keys.has(leaf.key)).then(|| leaf.key.to_vec()))
}

/// Sorts some puts by their keys, or names the first index that is not a put of these keys among the first `below` entries.
pub(super) fn puts_by_key(
    store: &Store,
    keys: &Keys,
    indexes: impl Iterator<Item = LeafIndex>,
    below: TreeSize,
) -> io::Result<Result<Found, OrderError>> {
    let mut versions = Found::new();
    for index in BTreeSet::from_iter(indexes) {
        let Some(key) = key_of_put(store, keys, index)?.filter(|_| below.contains(index)) else {
            let rule = format!("entry {index} is no value of {keys} below entry {below}");
            return Ok(Err(invalid(rule, None)));
        };
        versions.entry(key).or_default().push(index.get());
    }
    Ok(Ok(versions))
}

/// Whether a key has a value that is not erased, after the first `from` entries and other than these sorted versions.
pub(super) fn has_other_value(
    store: &Store,
    key: &[u8],
    from: TreeSize,
    going: &[u64],
) -> io::Result<bool> {
    let mut below = store.applied_size();
    let reached = from.max(store.with_erasures(|all| all.reached(&Keys::one(key)))?);
    while below > reached {
        let page = store.history(key, below, PAGE)?;
        let puts = page.iter().filter(|it| it.kind == LeafKind::Put && !from.contains(it.index));
        let mut others = puts.filter(|put| going.binary_search(&put.index.get()).is_err());
        if store.with_erasures(|all| others.any(|put| all.erased_by(key, put.index).is_none()))? {
            return Ok(true);
        }
        below = page.get(PAGE - 1).map_or(TreeSize::EMPTY, |last| TreeSize::new(last.index.get()));
    }
    Ok(false)
}
